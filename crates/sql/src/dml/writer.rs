//! Writing rows with their index entries, and the foreign keys around them.
//!
//! A change of one row is checked and buffered at once ([`Writer::insert`], [`Writer::update`],
//! [`Writer::delete`]). What foreign keys demand is queued and done by [`Writer::finish`] at the
//! statement's end, as PostgreSQL's after-row triggers do: rows that the statement itself brings count,
//! and actions (CASCADE, SET NULL, SET DEFAULT) may queue more. The checks of constraints that are
//! deferred (`ConstraintModes`) are handed to the caller for the end of the transaction. A check looks
//! at the row as it is when it runs: one that is gone by then needs no parent.
//!
//! Invariant: a unique index entry comes or goes only under the `Exclusive` lock of its key, and so does a row;
//! a row is changed only under its key's lock.

pub mod ahead;
mod child_scans;
mod children;
mod early;
mod entries;
mod excluding;
mod firing;
mod foreign;
mod inserting;
mod load_keys;
mod lookups;
mod newer;
mod parents;
mod partitions;
mod pending;
mod periods;
mod regions;
mod replanning;
mod replicated;
mod settling;
mod unique;

use entries::ordered_indexes;
pub use firing::Begun;
pub use load_keys::{Load, LoadKeys, Loads};
pub use newer::NewerContexts;
use parents::Moved;
pub use pending::Pending;
use regions::Origin;
pub use replanning::{is_partition_changed, require_same_partitions};
pub use settling::Unfinished;

use super::PreparedSet;
use super::backlog::Backlog;
use super::permission::Guard;
use super::prepared::Prepared;
use crate::access::policy::Rows;
use crate::catalog::descriptor::{ObjectId, ReferentialAction, Table};
use crate::catalog::store::span_of;
use crate::context::{ReadView, StatementContext};
use crate::monitor::Use;
use crate::query::Runtime;
use crate::statistics::Changes;
use crate::table_codec::Access;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use txn::kv::{Key, LockMode, ReadScope, Value};
use txn::{KeySet, LockedRow, Transaction};
use types::key::table_prefix;
use types::packed::xid::Xid;
use types::{Datum, Result, Row};

/// The value a lock found, whichever way.
pub fn found(locked: LockedRow) -> Option<Value> {
    match locked {
        LockedRow::Skipped => None,
        LockedRow::Unchanged(value) | LockedRow::Changed(value) => value,
    }
}

/// Writes rows for one statement.
pub struct Writer<'a> {
    pub set: &'a PreparedSet,
    pub txn: &'a mut Transaction,
    pub ctx: &'a StatementContext,
    /// Where it can keep another context. `None`: it stays with the one that it has.
    pub(super) newer: Option<&'a NewerContexts>,
    /// Rows that a BEFORE trigger has kept from being changed. A second search passes them over.
    pub(super) refused: KeySet,
    /// Policies for the rows that the statement itself writes.
    pub(super) guard: Option<(&'a Guard, &'a Runtime)>,
    changes: Changes,
    /// What is due, oldest first: `in_turn`, `earlier`, `pending`. See `settling`.
    pending: VecDeque<Pending>,
    earlier: Backlog<Pending>,
    in_turn: VecDeque<Pending>,
    /// For the first of those in turn.
    lookups: Option<lookups::Lookups>,
    /// For all in turn.
    scanned: Option<child_scans::Scanned>,
    /// During a batch of COPY: the checks of rows whose parents a later batch may bring.
    pub(super) orphans: Option<Backlog<Pending>>,
    /// Calls of AFTER triggers that are made one by one, because a series was too short.
    calls_before_series: usize,
    /// Checks that wait for the end of the transaction.
    pub deferred: Backlog<Pending>,
    /// What is due was deferred by earlier statements.
    pub(super) is_late: bool,
    /// Those that concern triggers.
    pub events: Vec<Begun>,
    /// Tells whether routines have run statements of their own since it began.
    statement: u32,
    /// See [`Writer::xid`].
    xid: std::sync::OnceLock<Xid>,
    claims: regions::Claims,
    /// The partitions that rows have come to.
    entered: BTreeSet<ObjectId>,
    /// While the action of a foreign key updates a table: the columns that it sets there.
    set_by_action: Option<(Arc<Table>, Vec<usize>)>,
    /// The same for the statement's own target, if that has generated columns.
    pub(super) set_by_statement: Option<(Arc<Table>, Vec<usize>)>,
    /// They may not have been locked when the statement began: how many locks had been asked for then.
    pub(super) first_locks: Option<usize>,
    /// Its changes of replicated tables are writes of this cluster, and not what states say already.
    is_origin: bool,
    /// For the next rows of [`Writer::insert_all`].
    pub(super) load_keys: LoadKeys,
    /// The number of the row at which [`Writer::insert_all`] has failed, if one row is to blame.
    pub(super) failed_row: Option<usize>,
    /// The statement looks at the rows that it has written, so a foreign server must send them back.
    pub(super) returns_rows: bool,
}

fn values_at(row: &[Datum], positions: &[usize]) -> Vec<Datum> {
    positions
        .iter()
        .map(|position| row[*position].clone())
        .collect()
}

pub fn same_values(a: &[Datum], b: &[Datum], positions: &[usize]) -> bool {
    positions
        .iter()
        .all(|position| crate::functions::comparison::same(&a[*position], &b[*position], false))
}

/// Whether a value is written differently, though it may be equal: by `citext`, a nondeterministic collation, as `1.0` is to `1.00`,
/// `0` to `-0`, or a day to 24 hours.
fn is_respelled(a: &Datum, b: &Datum) -> bool {
    let in_part = |a: &[Datum], b: &[Datum]| a.iter().zip(b).any(|(a, b)| is_respelled(a, b));
    match (a, b) {
        (Datum::Packed(a), Datum::Packed(b)) => a.bytes != b.bytes,
        (Datum::Numeric(a), Datum::Numeric(b)) => a.scale() != b.scale(),
        (Datum::Float4(a), Datum::Float4(b)) => *a == 0.0 && a.to_bits() != b.to_bits(),
        (Datum::Float8(a), Datum::Float8(b)) => *a == 0.0 && a.to_bits() != b.to_bits(),
        (Datum::Jsonb(a), Datum::Jsonb(b)) => a.to_string() != b.to_string(),
        (Datum::Interval(a), Datum::Interval(b)) => (a.months, a.days) != (b.months, b.days),
        (Datum::Array(a), Datum::Array(b)) => in_part(&a.elements, &b.elements),
        (Datum::Record(a), Datum::Record(b)) => in_part(&a.values, &b.values),
        _ => false,
    }
}

impl<'a> Writer<'a> {
    pub fn new(
        set: &'a PreparedSet,
        txn: &'a mut Transaction,
        ctx: &'a StatementContext,
    ) -> Writer<'a> {
        Writer {
            events: Vec::new(),
            statement: txn.statements(),
            xid: Default::default(),
            is_origin: true,
            set,
            txn,
            ctx,
            newer: None,
            refused: KeySet::default(),
            guard: None,
            pending: VecDeque::new(),
            earlier: Backlog::default(),
            in_turn: VecDeque::new(),
            lookups: None,
            scanned: None,
            orphans: None,
            calls_before_series: 0,
            deferred: Backlog::default(),
            is_late: false,
            claims: Default::default(),
            entered: BTreeSet::new(),
            set_by_action: None,
            set_by_statement: None,
            first_locks: None,
            load_keys: LoadKeys::RowIds,
            failed_row: None,
            returns_rows: false,
            changes: Changes::new(ctx),
        }
    }

    /// The `xmin` of the rows that it writes. Not known before the first, whose values may ask for the transaction's id.
    fn xid(&self) -> Xid {
        *self.xid.get_or_init(|| self.ctx.xmin_of(self.txn.id()))
    }

    fn note_rows(&mut self, prepared: &Prepared, what: fn(u16) -> Use, rows: usize) {
        let table = &prepared.table;
        (self.ctx).note_use(table, what(table.next_index_id), rows as u64);
        self.changes.add(table, rows as u64);
    }

    async fn lock_and_get(&mut self, key: &[u8], mode: LockMode) -> Result<LockedRow> {
        self.txn
            .lock_and_get(key, mode, self.ctx.wait_policy())
            .await
    }

    /// Replaces the row at `key`, which is locked, by `new`. Returns the new key and row.
    pub async fn update(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        old: &Row,
        mut new: Row,
    ) -> Result<(Key, Row)> {
        if let Some((guard, runtime)) = self.guard {
            let _loan = self.ctx.lend(self.txn);
            Box::pin(
                guard
                    .updated
                    .require(prepared, &new, Rows::New, self.ctx, runtime),
            )
            .await?;
        }
        if let Some(routing) = &prepared.routing {
            return Box::pin(self.update_in_leaf(prepared, routing, key, old, new)).await;
        }
        if self.has_calls_to_settle(prepared) {
            Box::pin(self.settle_calls(prepared, Some((key, old)), Some(&new))).await?;
        }
        match (self.set_by_action.as_ref()).or(self.set_by_statement.as_ref()) {
            Some((table, set)) if prepared.has_generated() => {
                let set = prepared.table.positions_of(table, set);
                prepared.complete_update(old, &set, &mut new, self.ctx)?;
            }
            _ => prepared.complete_change(Some(old), &mut new, self.ctx)?,
        }
        let (table, codec) = (&prepared.table, &prepared.codec);
        let primary = table.primary_key.as_ref();
        if primary.is_none() {
            self.ctx.row_ids.loads.forget(table.data_id);
        }
        let keeps_key = primary.is_none_or(|primary| same_values(old, &new, &primary.columns));
        let keeps_region = (table.region_column()).is_none_or(|at| same_values(old, &new, &[at]));
        let new_key: Key = match primary {
            _ if keeps_key && keeps_region => key.clone(),
            Some(_) => codec.row_key(&new).into(),
            None => codec.with_row_id_of(&new, key).into(),
        };
        let moved = new_key != *key;
        let place = match moved {
            false => Moved::No,
            true if self.txn.has_written(key)? => Moved::Own,
            true => Moved::Stored,
        };
        if moved {
            let origin = Origin::of_update(keeps_key);
            if self
                .is_taken(prepared, Access::Primary, &new_key, origin)
                .await?
            {
                return Err(self.duplicate_primary_key(prepared, &new));
            }
            self.txn.delete_row(key, Some(&new_key))?;
        }
        let value = codec.encode_row(&new, self.xid())?;
        codec.set_xmin(&mut new, self.xid());
        self.txn.put(new_key.clone(), value)?;
        self.note_rows(prepared, Use::Update, 1);
        self.change_entries(prepared, Some((key, old)), Some((&new_key, &new)))?;
        for index in ordered_indexes(prepared) {
            let before = prepared.index_entry(index, old, key, self.ctx)?;
            let after = prepared.index_entry(index, &new, &new_key, self.ctx)?;
            if !moved && before == after {
                continue;
            }
            let was_own = table.indexes[index].valid
                && before.as_ref().zip(after.as_ref()).is_some_and(|(a, b)| {
                    codec.behind_prefix(&a.key) == codec.behind_prefix(&b.key)
                });
            if let Some(before) = before {
                self.delete_entry(prepared, index, before, old, key).await?;
            }
            if after.is_some() {
                self.insert_entry(prepared, index, &new, &new_key, Origin::of_update(was_own))
                    .await?;
            }
        }
        self.change_successor(prepared, Some(old), Some(&new))?;
        if prepared.states.is_some() {
            Box::pin(self.change_state(prepared, Some(old), Some(&new))).await?;
        }
        let checks = self.pending.len();
        for (number, incoming) in prepared.incoming.iter().enumerate() {
            let columns = &incoming.key.referenced_columns;
            if !same_values(old, &new, columns)
                || incoming.key.on_update != ReferentialAction::NoAction
                    && columns.iter().any(|at| is_respelled(&old[*at], &new[*at]))
            {
                self.pending.push_back(Pending::Parent {
                    table: prepared.table.oid,
                    key: number,
                    old: old.clone(),
                    new: Some(new.clone()),
                });
            }
        }
        // After the actions: one of them may mend a row that refers to itself.
        self.queue_children(prepared, Some((old, place)), &new, &new_key);
        if !self.events.is_empty() {
            Box::pin(self.after_checks(checks, prepared, Some(old), Some(&new))).await?;
        }
        self.settle_early().await?;
        Ok((new_key, new))
    }

    /// Removes the row at `key`, which is locked.
    pub async fn delete(&mut self, prepared: &Prepared, key: &Key, old: &Row) -> Result<()> {
        match &prepared.routing {
            Some(routing) => Box::pin(self.delete_from_leaf(prepared, routing, key, old)).await,
            None => self.delete_stored(prepared, key, old, None).await,
        }
    }

    /// `moved`: what the row becomes in another partition. To a foreign key that refers to a table above both, that is an UPDATE.
    async fn delete_stored(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        old: &Row,
        moved: Option<&Row>,
    ) -> Result<()> {
        if self.has_calls_to_settle(prepared) {
            Box::pin(self.settle_calls(prepared, Some((key, old)), None)).await?;
        }
        if prepared.table.primary_key.is_none() {
            self.ctx.row_ids.loads.forget(prepared.table.data_id);
        }
        self.txn.delete_row(key, None)?;
        self.note_rows(prepared, Use::Delete, 1);
        self.change_entries(prepared, Some((key, old)), None)?;
        for index in ordered_indexes(prepared) {
            if let Some(entry) = prepared.index_entry(index, old, key, self.ctx)? {
                self.delete_entry(prepared, index, entry, old, key).await?;
            }
        }
        self.change_successor(prepared, Some(old), None)?;
        if prepared.states.is_some() {
            Box::pin(self.change_state(prepared, Some(old), None)).await?;
        }
        let checks = self.pending.len();
        for (number, incoming) in prepared.incoming.iter().enumerate() {
            self.pending.push_back(Pending::Parent {
                table: prepared.table.oid,
                key: number,
                old: old.clone(),
                new: moved
                    .filter(|_| incoming.key.referenced_table != prepared.table.oid)
                    .cloned(),
            });
        }
        if !self.events.is_empty() {
            Box::pin(self.after_checks(checks, prepared, Some(old), None)).await?;
        }
        self.settle_early().await
    }

    /// Changes a row in its second place, too. The locks of the first one cover both.
    fn change_successor(
        &mut self,
        prepared: &Prepared,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        let Some(successor) = &prepared.successor else {
            return Ok(());
        };
        if let Some(mark) = successor.mark(self.txn.id()) {
            return self.txn.put(mark, Value::new());
        }
        let (xid, ctx) = (self.xid(), self.ctx);
        let entries =
            |row: &Row| successor.entries(row, xid, |index| prepared.index_values(index, row, ctx));
        let old = old.map(entries).transpose()?.unwrap_or_default();
        let mut new = new.map(entries).transpose()?.unwrap_or_default();
        new.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (key, _) in old {
            if new.binary_search_by(|(other, _)| other.cmp(&key)).is_err() {
                self.txn.delete(key)?;
            }
        }
        for (key, value) in new {
            self.txn.put(key, value)?;
        }
        Ok(())
    }

    /// What is committed in the table by now, with the transaction's own writes.
    async fn newest_view(&self, table: &Table) -> Result<ReadView> {
        self.newest_view_of(&[span_of(&table_prefix(table.data_id))])
            .await
    }

    /// The same for some spans.
    async fn newest_view_of(&self, spans: &[txn::kv::Span]) -> Result<ReadView> {
        let shards = Arc::clone(&self.ctx.view.shards);
        let at = shards.read_timestamp(ReadScope::Spans(spans)).await?;
        Ok(ReadView {
            shards,
            at,
            overlay: self.txn.overlay(),
            reads: None,
            // The transaction's own snapshot is older.
            guard: None,
        })
    }
}
