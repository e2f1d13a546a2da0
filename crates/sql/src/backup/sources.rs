//! What a backup reads, and in which order.
//!
//! The changes of all its spans come first, since those are kept for a limited time. Then come, as of its beginning, the rows of the
//! spans that its parent does not have: all of them for a full backup; else those of new tables, which had no rows then unless a
//! restore or a rewrite was bringing them.

use super::format::{Records, Summary};
use super::selection::database_of;
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::store::{self, for_each_row, span_of};
use crate::catalog::temporary::is_temporary;
use crate::instance::Instance;
use crate::jobs::work::StoredKey;
use crate::{large_objects, statistics};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use txn::history::HistoryRequest;
use txn::kv::{Key, ScanRequest, Shards, Span};
use types::{Error, Result, Timestamp, key};

/// A file ends with the page that reaches so many records. A restore commits it at once.
const FILE_RECORDS: u64 = 64 << 10;
const PAGE_ROWS: usize = 4096;
const PAGE_BYTES: u64 = 512 << 10;
/// A step ends after so many pages, however few changes they had.
const STEP_PAGES: usize = 256;
/// Entries of a table that has no statistics, for the estimate of progress.
const UNKNOWN_ENTRIES: f64 = 1000.0;

/// What is read next.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub pass: Pass,
    key: Option<StoredKey>,
    /// Of that key's changes, those up to here are left.
    upto: Option<u64>,
    /// Records that the present span has given.
    records: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Pass {
    #[default]
    Changes,
    Rows,
    Over,
}

/// What a backup reads.
pub(super) struct Sources {
    shards: Arc<dyn Shards>,
    since: Timestamp,
    upto: Timestamp,
    database: Option<ObjectId>,
    /// Ascending, each with a guess at its entries.
    pub all: Vec<(Span, f64)>,
    /// Those of them that the parent does not have.
    new: Vec<(Span, f64)>,
}

impl Sources {
    /// The catalog, and the rows of all tables that it has had in the backup's time.
    pub async fn find(
        instance: &Instance,
        summary: &Summary,
        database: Option<ObjectId>,
        covered: &[StoredKey],
    ) -> Result<Sources> {
        let shards = Arc::clone(instance.coordinator.shards());
        let (since, upto) = (Timestamp(summary.since), Timestamp(summary.upto));
        let counts = statistics::store::all_analysed(&shards).await?;
        let (mut tables, mut temporary) = (BTreeMap::new(), BTreeSet::new());
        let mut see = |stored: &[u8]| {
            match store::decode(stored)? {
                Descriptor::Schema(schema) if is_temporary(&schema.name) => {
                    temporary.insert(schema.oid);
                }
                Descriptor::Table(table) if database.is_none_or(|it| it == table.database) => {
                    let rows = counts.get(&table.data_id).map(|it| it.rows);
                    let entries = rows.map(|rows| rows.max(1.0) * (1 + table.indexes.len()) as f64);
                    let entries = entries.unwrap_or(UNKNOWN_ENTRIES);
                    tables.insert(table.data_id, (table.schema, entries));
                }
                _ => {}
            }
            Ok::<(), Error>(())
        };
        let catalog = span_of(&key::table_prefix(key::CATALOG_TABLE_ID));
        for_each_row(&shards, catalog.clone(), since, |_, row, _| see(row)).await?;
        let mut request = HistoryRequest::new(vec![catalog], since, upto);
        let mut has_more = since < upto;
        while has_more {
            let page = shards.history(&request).await?;
            for row in page.changes.iter().filter_map(|it| it.after.as_ref()) {
                see(row)?;
            }
            has_more = page.resume.map(|resume| request.resume(resume)).is_some();
        }
        tables.retain(|_, (schema, _)| !temporary.contains(schema));
        let tables = tables.into_iter().map(|(id, (_, entries))| (id, entries));
        let tables = store::BACKED_UP
            .map(|id| (id, 1.0))
            .into_iter()
            .chain(tables);
        let mut all = Vec::from_iter(tables.map(|(id, it)| (span_of(&key::table_prefix(id)), it)));
        all.extend(large_objects::spans(database).map(|span| (span, 1.0)));
        all.sort_by(|a, b| a.0.cmp(&b.0));
        let covered = BTreeSet::from_iter(covered.iter().map(|prefix| &prefix.0));
        let new = all.iter().filter(|it| !covered.contains(&it.0.start));
        Ok(Sources {
            new: new.cloned().collect(),
            shards,
            since,
            upto,
            database,
            all,
        })
    }

    /// The spans of a cursor's pass, and the place of the one that it is in.
    fn place(&self, cursor: &Cursor) -> (&[(Span, f64)], usize) {
        let spans = match cursor.pass {
            Pass::Changes if self.since < self.upto => &self.all[..],
            Pass::Rows => &self.new[..],
            Pass::Changes | Pass::Over => &[],
        };
        let is_read = |span: &Span| cursor.key.as_ref().is_some_and(|key| span.end <= key.0);
        (spans, spans.partition_point(|(span, _)| is_read(span)))
    }

    /// The records of the next file, which are all of one pass.
    pub async fn read(&self, mut cursor: Cursor, most_bytes: u64) -> Result<(Records, Cursor)> {
        let mut records = Records::default();
        for _ in 0..STEP_PAGES {
            let (spans, place) = self.place(&cursor);
            let Some((whole, _)) = spans.get(place) else {
                let pass = match cursor.pass {
                    Pass::Changes => Pass::Rows,
                    Pass::Rows | Pass::Over => Pass::Over,
                };
                cursor = Cursor::default();
                cursor.pass = pass;
                break;
            };
            let from = cursor.key.take().map(|key| key.0).unwrap_or_default();
            let span = Span {
                start: from.max(whole.start.clone()),
                end: whole.end.clone(),
            };
            let before = records.count;
            let resume = match cursor.pass {
                Pass::Changes => self.changes(span, &mut cursor.upto, &mut records).await?,
                _ => self.rows(span, most_bytes, &mut records).await?,
            };
            let resume = resume.filter(|key| *key < whole.end);
            match resume {
                Some(_) => cursor.records += records.count - before,
                None => (cursor.records, cursor.upto) = (0, None),
            }
            cursor.key = Some(StoredKey(resume.unwrap_or_else(|| whole.end.clone())));
            if records.bytes.len() as u64 >= most_bytes || records.count >= FILE_RECORDS {
                break;
            }
        }
        Ok((records, cursor))
    }

    async fn rows(&self, span: Span, most_bytes: u64, out: &mut Records) -> Result<Option<Key>> {
        let page = self.shards.scan(ScanRequest {
            span,
            at: self.since,
            reverse: false,
            limit: PAGE_ROWS,
            limit_bytes: PAGE_BYTES.min(most_bytes) as usize,
        });
        let page = page.await?;
        for (key, value, _) in &page.rows {
            if self.takes(key, value) {
                out.push(key, 0, None, Some(value));
            }
        }
        Ok(page.resume)
    }

    async fn changes(
        &self,
        span: Span,
        first_upto: &mut Option<u64>,
        out: &mut Records,
    ) -> Result<Option<Key>> {
        let mut request = HistoryRequest::new(vec![span], self.since, self.upto);
        request.first_upto = first_upto.map_or(self.upto, Timestamp);
        let page = self.shards.history(&request).await?;
        for change in &page.changes {
            let (before, after) = (change.before.as_deref(), change.after.as_deref());
            if self.takes(&change.key, after.or(before).unwrap_or_default()) {
                out.push(&change.key, change.at.0, before, after);
            }
        }
        *first_upto = page.resume.as_ref().map(|(_, upto)| upto.0);
        Ok(page.resume.map(|(key, _)| key))
    }

    /// The backup of one database has no definitions of others.
    fn takes(&self, key: &[u8], value: &[u8]) -> bool {
        let own = self.database.filter(|_| key::is_catalog_key(key));
        own.is_none_or(|own| database_of(value).is_none_or(|database| database == own))
    }

    /// From 0 to below 1.
    pub fn progress(&self, cursor: &Cursor) -> f64 {
        let (spans, place) = self.place(cursor);
        let sum = |spans: &[(Span, f64)]| spans.iter().map(|it| it.1).sum::<f64>();
        let within = spans.get(place).map(|it| it.1.min(cursor.records as f64));
        let done = sum(&spans[..place]) + within.unwrap_or(0.0);
        let changes = f64::from(u8::from(self.since < self.upto)) * sum(&self.all);
        let done = match cursor.pass {
            Pass::Changes => done,
            Pass::Rows => changes + done,
            Pass::Over => f64::MAX,
        };
        (done / (changes + sum(&self.new)).max(1.0)).min(0.99)
    }
}
