//! How many bytes the rows of a table take, or the entries of an index. Monitors ask that of all tables every few seconds.
//!
//! What is small is counted by reading it. Of what is larger than [`COUNTED_BYTES`] the last analysis tells: it has seen the bytes of all
//! rows, and their number stands for that of an index's entries, whose size is the mean of those at both ends. If there is no analysis that
//! fits, one is waited for, which all nodes then have. An index that has not one entry for each row is always read.
//!
//! A size of more than a page is [`Kept`] until the table is analysed again, or this node has changed a part of its rows.

use super::store::{self, Analysed};
use crate::catalog::descriptor::Table;
use crate::catalog::store::span_of;
use crate::context::{ReadView, SessionContext};
use crate::table_codec::{Access, TableCodec};
use std::collections::VecDeque;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{ReadScope, ScanPage, Span};
use types::{Result, key};

/// The setting `block_size`. Programs estimate rows from the blocks of a table, so its size is a multiple of this.
pub(crate) const BLOCK_BYTES: u64 = 8192;
/// Of keys and values: some milliseconds of reading.
const COUNTED_BYTES: u64 = 4 << 20;
/// Read in one step. A page is also the sample of one end.
const PAGE_ROWS: usize = 1024;
const PAGE_BYTES: usize = 1 << 20;
/// The share of a table's rows that may be changed while a size is kept: one that was counted, and a larger one.
const FEW_CHANGES: f64 = 0.01;
const MANY_CHANGES: f64 = 0.1;
/// Between two looks at an analysis that is waited for.
const POLL: Duration = Duration::from_millis(20);

/// Of the rows of a table or the entries of an index.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    entries: u64,
    pub key_bytes: u64,
    pub value_bytes: u64,
}

/// A size, with the last analysis and this node's changes since that when it was found.
#[derive(Clone, Copy)]
pub(super) struct Kept {
    size: Size,
    analysed: Analysed,
    changes: u64,
}

/// Counts spans page by page.
struct Counter<'a> {
    view: &'a ReadView,
    session: &'a SessionContext,
    left: VecDeque<Span>,
    seen: Size,
}

impl Size {
    fn of_page(page: &ScanPage) -> Size {
        let rows = page.rows.iter();
        Size {
            entries: page.rows.len() as u64,
            key_bytes: rows.clone().map(|row| row.0.len() as u64).sum(),
            value_bytes: rows.map(|row| row.1.len() as u64).sum(),
        }
    }

    fn bytes(self) -> u64 {
        self.key_bytes + self.value_bytes
    }

    fn fills_a_page(self) -> bool {
        self.entries >= PAGE_ROWS as u64 || self.bytes() >= PAGE_BYTES as u64
    }

    /// Of so many entries like these.
    fn scaled(self, entries: f64) -> Size {
        let all = |bytes: u64| (bytes as f64 * entries / self.entries.max(1) as f64) as u64;
        Size {
            entries: entries as u64,
            key_bytes: all(self.key_bytes),
            value_bytes: all(self.value_bytes),
        }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        self.entries += other.entries;
        self.key_bytes += other.key_bytes;
        self.value_bytes += other.value_bytes;
    }
}

impl<'a> Counter<'a> {
    fn new(
        codec: &TableCodec,
        access: Access,
        view: &'a ReadView,
        session: &'a SessionContext,
    ) -> Self {
        Counter {
            view,
            session,
            left: codec.spans(access).into_iter().collect(),
            seen: Size::default(),
        }
    }

    /// Reads on until it has seen `enough`. Says whether that is all there is.
    async fn read(&mut self, enough: fn(Size) -> bool) -> Result<bool> {
        while !enough(self.seen)
            && let Some(span) = self.left.pop_front()
        {
            let end = span.end.clone();
            let page = self.view.scan(span, false, PAGE_ROWS, PAGE_BYTES).await?;
            self.seen += Size::of_page(&page);
            if let Some(start) = page.resume {
                self.left.push_front(Span { start, end });
            }
            self.session.pause().await?;
        }
        Ok(self.left.is_empty())
    }

    /// What was seen, and the last page.
    async fn sample(&self) -> Result<Size> {
        let mut sample = self.seen;
        if let Some(last) = self.left.back().cloned() {
            sample += Size::of_page(&self.view.scan(last, true, PAGE_ROWS, PAGE_BYTES).await?);
        }
        Ok(sample)
    }
}

/// The statement's snapshot is of what it names, and a relation that is named in a string may lie in other shards.
pub(crate) async fn view_of(tables: &[Arc<Table>], view: &ReadView) -> Result<ReadView> {
    let whole = |table: &Arc<Table>| span_of(&key::table_prefix(table.data_id));
    let spans = Vec::from_iter(tables.iter().map(whole));
    let now = view.shards.read_timestamp(ReadScope::Spans(&spans)).await?;
    Ok(ReadView {
        at: view.at.max(now),
        reads: None,
        ..view.clone()
    })
}

/// See the module.
pub(crate) async fn size(
    codec: &TableCodec,
    access: Access,
    view: &ReadView,
    session: &SessionContext,
) -> Result<Size> {
    let table = codec.table();
    let (instance, _) = session.effects.session()?;
    let entry = instance.runtime.statistics.entry(table);
    let id = match access {
        Access::Primary => None,
        Access::Secondary(index) => Some(table.indexes[index].id),
    };
    let (kept, changes) = {
        let entry = entry.lock();
        (entry.sizes.get(&id).copied(), entry.changes)
    };
    let has_own_writes = codec.spans(access).iter().any(|it| view.has_own_writes(it));
    if let Some(kept) = kept.filter(|_| !has_own_writes) {
        let share = match kept.size.bytes() > COUNTED_BYTES {
            true => MANY_CHANGES,
            false => FEW_CHANGES,
        };
        if changes.abs_diff(kept.changes) as f64 <= share * kept.analysed.rows
            && store::analysed(&view.shards, table.data_id).await? == Some(kept.analysed)
        {
            return Ok(kept.size);
        }
    }
    let mut counter = Counter::new(codec, access, view, session);
    if counter.read(Size::fills_a_page).await? {
        entry.lock().sizes.remove(&id);
        return Ok(counter.seen);
    }
    let analysed = store::analysed(&view.shards, table.data_id).await?;
    let size = beyond_a_page(codec, access, counter, analysed).await?;
    if let Some(analysed) = analysed.filter(|_| !has_own_writes) {
        let kept = Kept {
            size,
            analysed,
            changes,
        };
        entry.lock().sizes.insert(id, kept);
    }
    Ok(size)
}

/// `counter` has read the first page.
async fn beyond_a_page(
    codec: &TableCodec,
    access: Access,
    mut counter: Counter<'_>,
    mut analysed: Option<Analysed>,
) -> Result<Size> {
    let (table, view, session) = (codec.table(), counter.view, counter.session);
    let (instance, _) = session.effects.session()?;
    let entry = instance.runtime.statistics.entry(table);
    if let Access::Secondary(index) = access
        && let index = &table.indexes[index]
        && (index.predicate.is_some() || !index.is_ordered() || !index.is_usable())
    {
        counter.read(|_| false).await?;
        if analysed.is_none() && counter.seen.bytes() > COUNTED_BYTES {
            instance.analyze_now(table);
        }
        return Ok(counter.seen);
    }
    let sample = counter.sample().await?;
    let estimate = |it: Analysed| {
        let mut size = sample.scaled(it.rows);
        if let (Access::Primary, Some(bytes)) = (access, it.row_bytes) {
            size.value_bytes = bytes;
        }
        size
    };
    // A table that has been loaded since is not what it was.
    analysed = analysed.filter(|it| entry.lock().changes as f64 <= it.rows);
    if let Some(size) = analysed.map(estimate)
        && size.bytes() > COUNTED_BYTES
    {
        return Ok(size);
    }
    if counter.read(|it| it.bytes() > COUNTED_BYTES).await? {
        return Ok(counter.seen);
    }
    // No analysis sees the transaction's own writes.
    if !counter.left.iter().any(|span| view.has_own_writes(span)) {
        if analysed.is_none_or(|it| it.rows < counter.seen.entries as f64) {
            instance.analyze_now(table);
            while is_planned(&instance.runtime.statistics, table) {
                session.env.clock.sleep(POLL).await;
                session.pause().await?;
            }
            analysed = store::analysed(&view.shards, table.data_id).await?;
        }
        if let Some(fits) = analysed.filter(|it| it.rows >= counter.seen.entries as f64) {
            return Ok(estimate(fits));
        }
    }
    counter.read(|_| false).await?;
    Ok(counter.seen)
}

/// The rows of a table that was never analysed, if they are few. Else it is analysed soon.
pub(crate) async fn few_rows(
    table: &Arc<Table>,
    view: &ReadView,
    session: &SessionContext,
) -> Result<Option<u64>> {
    let codec = TableCodec::new(Arc::clone(table))?;
    let mut counter = Counter::new(&codec, Access::Primary, view, session);
    if counter.read(Size::fills_a_page).await? {
        return Ok(Some(counter.seen.entries));
    }
    session.effects.session()?.0.analyze_now(table);
    Ok(None)
}

/// A table that is gone has a new entry, without a plan.
fn is_planned(statistics: &super::Statistics, table: &Table) -> bool {
    statistics.entry(table).lock().planned.is_some()
}
