//! What a traced query gives for rows that were changed before it had their locks.
//!
//! The rows of a result that are made of the same locked rows are a *group*: an order with each of its lines, or with each
//! element of an array. Who has changed the order may have changed its lines too, so the old rows cannot be looked up one by one.
//! The query is run for the whole group at a new snapshot, and its rows take the places of the old ones. Those that are left
//! over follow the last. So a group is shown as one snapshot has it.

use super::{Locked, Rows, Run, Source};
use crate::context::StatementContext;
use crate::dml::writer::require_same_partitions;
use crate::query::Runtime;
use std::collections::{BTreeMap, VecDeque};
use txn::Transaction;
use txn::kv::{Key, LockMode, ReadScope};
use types::{Datum, Error, Result, Row, SqlState};

/// Groups of which more rows may come, by the keys of their locked rows.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<Vec<Option<Key>>, Group>);

enum Group {
    /// Begun as the statement's snapshot has it, under a lock that lets others change it.
    Kept,
    Replaced {
        rows: VecDeque<Row>,
        /// How many of the old rows are still to come.
        places: usize,
    },
}

impl Groups {
    /// Locks what `row` is made of, and adds to `out` what stands in its place. Returns how it has found that.
    pub(super) async fn lock(
        &mut self,
        run: &Run,
        txn: &mut Transaction,
        runtime: &Runtime,
        row: Row,
        out: &mut VecDeque<Row>,
    ) -> Result<Locked> {
        let locked = run.lock(txn, &row).await?;
        if locked == Locked::Gone {
            return Ok(locked);
        }
        let query = &run.query;
        let keys = run.locked_keys(&row);
        if let Some(group) = self.0.get_mut(&keys) {
            group.give(row, out);
            return Ok(locked);
        }
        let may_repeat = !query.is_of_tables || keys.len() < query.sources.len();
        let mut group = Group::Kept;
        if locked == Locked::Changed {
            let now = run.now(txn).await?;
            let rows = run.rows_like(&row, is_locked, now, runtime).await?;
            let mut places = 1;
            if rows.len() > 1 {
                let before = run.ctx.clone();
                places = run.rows_like(&row, is_locked, before, runtime).await?.len();
            }
            group = Group::Replaced { rows, places };
            group.give(row, out);
        } else if locked == Locked::Written && query.is_of_tables {
            let now = run.now(txn).await?;
            out.extend(run.rows_like(&row, |_| true, now, runtime).await?);
        } else {
            out.push_back(row);
        }
        if may_repeat && (locked == Locked::Changed || query.sources.iter().any(may_change)) {
            self.0.insert(keys, group);
        }
        Ok(locked)
    }
}

impl Group {
    fn give(&mut self, old: Row, out: &mut VecDeque<Row>) {
        match self {
            Group::Kept => out.push_back(old),
            Group::Replaced {
                rows,
                places: 0 | 1,
            } => out.append(rows),
            Group::Replaced { rows, places } => {
                *places -= 1;
                out.extend(rows.pop_front());
            }
        }
    }
}

impl Run {
    fn locked_keys(&self, row: &[Datum]) -> Vec<Option<Key>> {
        let sources = self.query.sources.iter().filter(|it| is_locked(it));
        sources.map(|it| it.identity.key(row)).collect()
    }

    /// Sees all that is committed in its tables, but not what other parts of the same statement have written.
    pub(super) async fn now(&self, txn: &mut Transaction) -> Result<StatementContext> {
        let mut ctx = self.ctx.clone();
        if self.later.is_some() {
            ctx.view.overlay = txn.overlay();
        }
        let read = Vec::from_iter(self.query.query.tables.iter().map(|(oid, _)| *oid));
        let spans = ctx.spans_of(read.iter().copied());
        let now = ctx.view.shards.read_timestamp(ReadScope::Spans(&spans));
        ctx.view.at = now.await?.max(ctx.view.at);
        Box::pin(require_same_partitions(&ctx, &read)).await?;
        Ok(ctx)
    }

    /// The query's rows that are made of the same rows as `row`, of those sources that count.
    async fn rows_like(
        &self,
        row: &[Datum],
        counts: fn(&Source) -> bool,
        ctx: StatementContext,
        runtime: &Runtime,
    ) -> Result<VecDeque<Row>> {
        let query = {
            let sources = self.query.sources.iter().filter(|it| counts(it));
            let columns = sources.flat_map(|it| it.identity.columns());
            let values = columns.map(|column| (column, &row[column]));
            self.query.query.with_values(values)?
        };
        let mut taken = self.taken.clone();
        taken.repeat();
        let set = Box::pin(runtime.execute(&query, &self.params, ctx)).await;
        let mut found = Rows::new(set.map_err(not_repeatable)?.rows, &query);
        let mut rows = VecDeque::new();
        while let Some(row) = found.next().await.map_err(not_repeatable)? {
            rows.push_back(row);
        }
        Ok(rows)
    }
}

/// Routines that write or lock must not do so a second time, and are refused here. The whole statement has to run again.
fn not_repeatable(error: Error) -> Error {
    if error.state != SqlState::READ_ONLY_SQL_TRANSACTION {
        return error;
    }
    let message = "could not serialize access due to concurrent update";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
        .hint("The transaction might succeed if retried.")
}

fn is_locked(source: &Source) -> bool {
    source.lock.is_some()
}

fn may_change(source: &Source) -> bool {
    matches!(source.lock, Some((LockMode::KeyShare, _)))
}
