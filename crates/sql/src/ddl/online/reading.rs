//! Going through the rows that a table had when a definition began, page by page.

use super::super::DdlContext;
use super::super::rows::PAGE_BYTES;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::context::ReadView;
use crate::jobs::work::{LockedRead, StoredKey, TableRead};
use crate::table_codec::{Access, TableCodec, table_lock_key};
use std::sync::Arc;
use txn::LockedRow;
use txn::kv::{Key, LockMode, Span, Value, WaitPolicy};
use types::{Result, Row};

/// The fewest rows of a step in a table with regions: its time goes into round trips, and fewer rows would not shorten it.
const FAR_STEP_ROWS: usize = 512;

/// Locks a table against all definitions, and gives its newest definition, which stays until the step has committed.
pub(super) async fn hold(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<Arc<Table>> {
    d.txn
        .lock(&table_lock_key(oid), LockMode::Share, d.wait)
        .await?;
    d.hold_table(oid).await
}

/// Locks the first of these keys, and reads its newest version. `None`: somebody is in the way. The others are asked for next.
pub(super) async fn try_lock(
    d: &mut DdlContext<'_>,
    mut keys: impl Iterator<Item = Key>,
    mode: LockMode,
) -> Result<Option<Option<Value>>> {
    d.statement.pace().await?;
    let Some(key) = keys.next() else {
        return Ok(None);
    };
    if d.txn.is_far(&key, mode) {
        let all = std::iter::once(key.clone()).chain(keys);
        let ahead = d.txn.far_rows(all, mode);
        d.txn.lock_ahead(ahead, mode).await?;
    }
    let locked = d.txn.lock_and_get(&key, mode, WaitPolicy::SkipLocked);
    Ok(match locked.await? {
        LockedRow::Skipped => None,
        LockedRow::Unchanged(value) | LockedRow::Changed(value) => Some(value),
    })
}

/// The first of some ascending spans that ends behind `next`, from there on.
pub(super) fn left_of(
    mut spans: impl Iterator<Item = Span>,
    next: Option<&StoredKey>,
) -> Option<Span> {
    let Some(StoredKey(next)) = next else {
        return spans.next();
    };
    let mut span = spans.find(|span| *next < span.end)?;
    if *next > span.start {
        span.start = next.clone();
    }
    Some(span)
}

impl TableRead {
    /// Begins, also if the table's rows have got another place since. `false`: it goes on.
    pub(in crate::ddl) fn begin(&mut self, table: &Table) -> bool {
        let begins = self.data_id != table.data_id;
        if begins {
            *self = TableRead {
                data_id: table.data_id,
                ..TableRead::default()
            };
        }
        begins
    }

    /// The next rows; none at the end.
    pub(in crate::ddl) async fn page(
        &mut self,
        d: &DdlContext<'_>,
        codec: &TableCodec,
        view: &ReadView,
        rows: usize,
    ) -> Result<Vec<(Key, Value)>> {
        while let Some(span) = left_of(codec.spans(Access::Primary).into_iter(), self.next.as_ref())
        {
            d.statement.pause().await?;
            let end = span.end.clone();
            let page = view.scan(span, false, rows, PAGE_BYTES).await?;
            self.next = Some(StoredKey(page.resume.unwrap_or(end)));
            if !page.rows.is_empty() {
                if self.ends.is_none() {
                    let first = StoredKey(page.rows[0].0.clone());
                    self.ends = Some((first, last_key(codec, view).await?));
                }
                let rows = page.rows.into_iter().map(|(key, value, _)| (key, value));
                let rows: Vec<(Key, Value)> = rows.collect();
                self.rows += rows.len() as u64;
                let bytes = rows.iter().map(|(key, value)| key.len() + value.len());
                self.bytes += bytes.sum::<usize>() as u64;
                return Ok(rows);
            }
        }
        self.is_over = true;
        Ok(Vec::new())
    }

    /// The same, but it ends with the row that was the last when it began.
    pub(super) async fn old_rows(
        &mut self,
        d: &DdlContext<'_>,
        codec: &TableCodec,
        view: &ReadView,
        rows: usize,
    ) -> Result<Vec<(Key, Value)>> {
        let from = self.next.clone();
        let mut page = self.page(d, codec, view, rows).await?;
        if let (Some(StoredKey(next)), Some((_, StoredKey(last)))) = (&self.next, &self.ends)
            && next > last
        {
            page.truncate(page.partition_point(|(key, _)| key <= last));
            let end = Key::from([&last[..], b"\0"].concat());
            let end = from.map_or(end.clone(), |from| from.0.max(end));
            (self.next, self.is_over) = (Some(StoredKey(end)), true);
        }
        Ok(page)
    }
}

/// The key of a table's last row.
async fn last_key(codec: &TableCodec, view: &ReadView) -> Result<StoredKey> {
    for span in codec.spans(Access::Primary).into_iter().rev() {
        let page = view.scan(span, true, 1, PAGE_BYTES).await?;
        if let Some((key, _, _)) = page.rows.into_iter().next() {
            return Ok(StoredKey(key));
        }
    }
    Ok(StoredKey(Key::new()))
}

impl LockedRead {
    /// Locks the next rows against changes, and reads them as they are then. `None`: there are no more. Rows that others have
    /// locked come later.
    pub(super) async fn rows(
        &mut self,
        d: &mut DdlContext<'_>,
        codec: &TableCodec,
    ) -> Result<Option<Vec<(Key, Row)>>> {
        if self.read.begin(codec.table()) {
            self.late.clear();
        }
        if let Some(behind) = self.behind.take() {
            // Asked for and not only waited for, or a row that is locked all the time would never have its turn.
            d.txn.lock(&behind.0, LockMode::Share, d.wait).await?;
        }
        let keys: Vec<Key> = match self.late.is_empty() {
            false => self.late.drain(..).map(|key| key.0).collect(),
            true => {
                let view = d.newest_view_of(codec.table()).await?;
                let rows = match codec.table().locality {
                    Some(_) => self.step_rows().max(FAR_STEP_ROWS),
                    None => self.step_rows(),
                };
                let page = self.read.page(d, codec, &view, rows).await?;
                page.into_iter().map(|(key, _)| key).collect()
            }
        };
        if keys.is_empty() {
            return Ok(None);
        }
        let mut rows = Vec::with_capacity(keys.len());
        for (number, key) in keys.iter().enumerate() {
            let next = keys[number..].iter().cloned();
            match try_lock(d, next, LockMode::Share).await? {
                None => self.put_off(key, key),
                // It was deleted meanwhile.
                Some(None) => {}
                Some(Some(row)) => rows.push((key.clone(), codec.decode_whole_row(&row)?)),
            }
        }
        Ok(Some(rows))
    }

    /// Has a row come later, because somebody has locked a key that it needs.
    pub(super) fn put_off(&mut self, row: &[u8], behind: &[u8]) {
        let stored = |key: &[u8]| StoredKey(Key::copy_from_slice(key));
        self.behind.get_or_insert_with(|| stored(behind));
        self.late.push(stored(row));
        self.disturb();
    }
}
