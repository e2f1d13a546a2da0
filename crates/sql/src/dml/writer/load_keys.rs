//! Rows that are loaded into an empty table without primary key get the keys that they will probably have.
//!
//! Dumps and bulk loads fill a table first and add its primary key afterwards, which gives each row another key. So where a column
//! of integers ascends from row to row, its values stand in for the hidden row ids. If that column becomes the primary key, the rows
//! are in their places already (`ddl::online`'s `bulk`). Until then the keys mean nothing: an UPDATE of the column leaves them alone.
//!
//! # Why no key is taken
//! These keys lie below all row ids. They are written only under the table's [`load_lock_key`], by a statement that found the table
//! empty after it got that lock, and in ascending order. From the first batch that is otherwise, rows get row ids; so the table is still
//! read in the order in which it was filled. A table with deleted rows does not count as empty: a cursor, or a statement that has
//! waited, would take a new row for the one that had its key.
//!
//! # When the rows need not be read again
//! The node remembers its loads ([`Loads`]), and forgets one when any of its own sessions updates or deletes a row of the table. So a load that is
//! remembered has committed its rows as it keyed them, if at all. Whether others have written the table since, its shards know.

use super::Writer;
use crate::catalog::descriptor::Table;
use crate::catalog::ids::is_below_row_ids;
use crate::dml::prepared::Prepared;
use crate::statistics::LoadSample;
use crate::table_codec::{Access, load_lock_key};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use txn::FreshRows;
use txn::kv::{LockMode, WaitPolicy};
use types::packed::xid::Xid;
use types::{Datum, Result, Row};

/// A load that begins with fewer rows is small, and copied sooner than its table is looked at.
const LEAST_ROWS: usize = 1000;

/// Loads that are remembered: a restore adds its keys after the rows of all tables.
const MOST_LOADS: usize = 4096;
/// Samples that are kept: each has some MiB.
const MOST_SAMPLES: usize = 8;

/// A transaction has keyed rows by the column at this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    pub writer: Xid,
    pub position: usize,
}

/// See the module. By data id.
#[derive(Default)]
pub struct Loads {
    loads: Mutex<BTreeMap<u32, Load>>,
    /// Of the latest ones, until their tables are analysed.
    samples: Mutex<BTreeMap<u32, LoadSample>>,
}

impl Loads {
    pub fn of(&self, data_id: u32) -> Option<Load> {
        self.loads.lock().get(&data_id).copied()
    }

    pub(super) fn forget(&self, data_id: u32) {
        if self.loads.lock().remove(&data_id).is_some() {
            self.take_sample(data_id);
        }
    }

    pub fn take_sample(&self, data_id: u32) -> Option<LoadSample> {
        self.samples.lock().remove(&data_id)
    }

    /// The table's load has written these rows, too.
    pub(super) fn sample(&self, data_id: u32, rows: &FreshRows) {
        if let Some(sample) = self.take_sample(data_id).and_then(|it| it.with(rows)) {
            insert_within(&mut self.samples.lock(), MOST_SAMPLES, data_id, sample);
        }
    }

    fn note(&self, table: &Table, load: Load) {
        insert_within(&mut self.loads.lock(), MOST_LOADS, table.data_id, load);
        let sample = LoadSample::new(table, load.writer);
        insert_within(
            &mut self.samples.lock(),
            MOST_SAMPLES,
            table.data_id,
            sample,
        );
    }
}

/// In place of the oldest table's, if there are so many: data ids are given in order.
fn insert_within<T>(all: &mut BTreeMap<u32, T>, most: usize, data_id: u32, new: T) {
    if all.len() >= most {
        all.pop_first();
    }
    all.insert(data_id, new);
}

/// What the next rows of a statement get, if their table has no primary key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoadKeys {
    #[default]
    RowIds,
    /// The first rows of a load decide.
    Undecided,
    /// The values of this column, while they are above `last`.
    Column { position: usize, last: i64 },
}

impl Writer<'_> {
    /// What these rows get, after earlier ones got `before`.
    pub(super) async fn keys_of_load(
        &mut self,
        before: LoadKeys,
        prepared: &Prepared,
        rows: &[Row],
    ) -> Result<LoadKeys> {
        let found = match before {
            LoadKeys::Column { position, last } => ascending(rows, position, last),
            LoadKeys::Undecided if rows.len() >= LEAST_ROWS => {
                let mut positions = 0..prepared.table.columns.len();
                match positions.find_map(|position| ascending(rows, position, i64::MIN)) {
                    Some(keys @ LoadKeys::Column { position, .. })
                        if self.claim_empty(prepared).await? =>
                    {
                        let (loads, writer) = (&self.ctx.row_ids.loads, self.xid());
                        loads.note(&prepared.table, Load { writer, position });
                        Some(keys)
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        Ok(found.unwrap_or(LoadKeys::RowIds))
    }

    /// Whether the table is empty for all snapshots, and no other transaction can write keys of a load into it.
    async fn claim_empty(&mut self, prepared: &Prepared) -> Result<bool> {
        let table = &prepared.table;
        let [rows] = &prepared.codec.spans(Access::Primary)[..] else {
            return Ok(false);
        };
        // The lock would lie in another region.
        if table.locality.is_some() {
            return Ok(false);
        }
        let lock = load_lock_key(table.oid);
        let locked = self
            .txn
            .lock(&lock, LockMode::Update, WaitPolicy::SkipLocked);
        if !locked.await? {
            return Ok(false);
        }
        let view = self.newest_view(table).await?;
        // The scan waits for commits that are under way.
        Ok(!view.has_own_writes(rows)
            && view.scan(rows.clone(), false, 1, 1).await?.rows.is_empty()
            && view.shards.is_unwritten(rows).await?)
    }
}

/// `None` unless the column's values can be keys, and each is above the one before it.
fn ascending(rows: &[Row], position: usize, before: i64) -> Option<LoadKeys> {
    let last = rows.iter().try_fold(before, |last, row| {
        let value = match row[position] {
            Datum::Int4(value) => value.into(),
            Datum::Int8(value) => value,
            _ => return None,
        };
        (value > last && is_below_row_ids(&row[position])).then_some(value)
    })?;
    Some(LoadKeys::Column { position, last })
}
