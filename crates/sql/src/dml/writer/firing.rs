//! When triggers fire, and routines in a table's own expressions.
//!
//! ```text
//!   BEFORE STATEMENT ─► for each row: BEFORE ROW or INSTEAD OF, the write ─► foreign keys and AFTER ROW ─► AFTER STATEMENT
//! ```

use super::{Pending, Writer};
use crate::access::Actor;
use crate::catalog::descriptor::ObjectId;
use crate::dml::prepared::Prepared;
use crate::dml::triggers::{PreparedTrigger, TriggerRows};
use crate::query::KeptRows;
use crate::waiting::settled;
use smallvec::SmallVec;
use std::sync::Arc;
use txn::kv::{Key, LockMode};
use types::routine::{Event, Timing};
use types::{Array, Datum, Error, Result, Row, SqlState, SqlType};

/// Calls of one AFTER trigger that are offered to the session together: from where it pays, up to one batch of an INSERT.
pub(super) const SERIES_LEAST: usize = 16;
pub(super) const SERIES_MOST: usize = 256;

/// In PostgreSQL the checks and actions of foreign keys are triggers whose names begin so, and a row's triggers fire by name.
const FOREIGN_KEY_TRIGGERS: &str = "RI_ConstraintTrigger_";

/// One kind of change of one table within a statement.
pub struct Begun {
    table: ObjectId,
    event: Event,
    /// The triggers that it concerns, as places among the table's.
    triggers: SmallVec<[usize; 4]>,
    /// New and old rows so far, as arrays. Empty: no trigger has a transition table.
    tables: Vec<Datum>,
    memory: KeptRows,
    /// In whose name it began.
    role: ObjectId,
    /// Of a partitioned table whose leaves have triggers: the columns that are set. A leaf begins when its first row comes.
    in_leaves: Option<Vec<usize>>,
}

impl Begun {
    pub(super) fn is_like(&self, other: &Begun) -> bool {
        (self.table, self.event, self.role) == (other.table, other.event, other.role)
    }

    /// Takes over the triggers and rows of the same change by an earlier part of the statement.
    pub(super) fn absorb(&mut self, mut earlier: Begun) -> Result<()> {
        self.triggers.extend(earlier.triggers);
        self.triggers.sort_unstable();
        self.triggers.dedup();
        if earlier.tables.is_empty() {
            return Ok(());
        }
        for (all, own) in earlier.tables.iter_mut().zip(self.tables.drain(..)) {
            earlier.memory.add_bytes(own.memory_size())?;
            if let (Datum::Array(all), Datum::Array(own)) = (all, own) {
                append(all, Arc::unwrap_or_clone(own).elements);
            }
        }
        (self.tables, self.memory) = (earlier.tables, earlier.memory);
        Ok(())
    }
}

/// Adds rows to a transition table.
fn append(table: &mut Arc<Array>, rows: impl IntoIterator<Item = Datum>) {
    let table = Arc::make_mut(table);
    table.elements.extend(rows);
    *table = Array::from_elements(
        table.element_type.clone(),
        std::mem::take(&mut table.elements),
    );
}

impl Writer<'_> {
    /// To be called before rows are changed so. `columns`: those that an UPDATE sets.
    pub async fn begin_event(
        &mut self,
        prepared: &Prepared,
        event: Event,
        columns: &[usize],
    ) -> Result<()> {
        if prepared.routing.as_ref().is_some_and(|it| it.has_triggers) {
            let begun = self.begin(prepared.table.oid, event);
            let before = begun.in_leaves.as_ref().map(Vec::len);
            let known = begun.in_leaves.get_or_insert_default();
            let more = Vec::from_iter(columns.iter().filter(|it| !known.contains(it)));
            known.extend(more);
            if before != Some(known.len()) {
                // The action of a foreign key may come to a leaf in which other triggers are ready.
                self.entered.clear();
            }
        }
        self.begin_triggers(prepared, event, columns, false).await
    }

    /// Makes the row triggers of a leaf ready, for all that has begun in the partitioned table.
    pub(super) async fn begin_in_leaf(&mut self, parent: &Prepared, leaf: &Prepared) -> Result<()> {
        let own = self.events.iter().filter(|it| it.table == parent.table.oid);
        let own = own.filter_map(|it| Some((it.event, it.in_leaves.clone()?)));
        let own: Vec<(Event, Vec<usize>)> = own.collect();
        for (event, columns) in own {
            let columns = leaf.table.positions_of(&parent.table, &columns);
            self.begin_triggers(leaf, event, &columns, true).await?;
            // A row that moves is deleted and inserted.
            if event == Event::Update {
                self.begin_triggers(leaf, Event::Delete, &[], true).await?;
                self.begin_triggers(leaf, Event::Insert, &[], true).await?;
            }
        }
        Ok(())
    }

    fn begin(&mut self, table: ObjectId, event: Event) -> &mut Begun {
        if self.begun(table, event).is_none() {
            self.events.push(Begun {
                table,
                event,
                triggers: SmallVec::new(),
                tables: Vec::new(),
                memory: self.ctx.large_values.kept_rows(),
                role: self.ctx.calling_role(),
                in_leaves: None,
            });
        }
        self.begun(table, event).expect("it was just added")
    }

    /// `is_leaf`: the statement names a table above this one, whose statement triggers are the ones that fire.
    async fn begin_triggers(
        &mut self,
        prepared: &Prepared,
        event: Event,
        columns: &[usize],
        is_leaf: bool,
    ) -> Result<()> {
        let is_replica = self.ctx.is_replica();
        let columns = &with_generated(prepared, columns.to_vec());
        let concerned = prepared
            .triggers
            .iter()
            .enumerate()
            .filter(|(_, it)| match it.trigger.for_each_row {
                true => prepared.routing.is_none(),
                false => !is_leaf,
            })
            .filter(|(_, it)| it.concerns(event, columns, is_replica));
        for (number, trigger) in concerned.collect::<SmallVec<[_; 4]>>() {
            let begun = self.begin(prepared.table.oid, event);
            let Err(place) = begun.triggers.binary_search(&number) else {
                continue;
            };
            begun.triggers.insert(place, number);
            if trigger.trigger.new_table.is_some() || trigger.trigger.old_table.is_some() {
                let empty =
                    Array::from_elements(SqlType::Composite(trigger.row_type.clone()), Vec::new());
                begun.tables.resize(2, Datum::Array(Arc::new(empty)));
            }
            let parts = self.ctx.parts.as_ref();
            if !trigger.trigger.for_each_row
                && parts.is_none_or(|it| it.begin_trigger(trigger.trigger.oid, event))
            {
                let _loan = self.ctx.lend(self.txn);
                trigger
                    .fire_for_statement(Timing::Before, event, &[], self.ctx)
                    .await?;
            }
        }
        Ok(())
    }

    fn begun(&mut self, table: ObjectId, event: Event) -> Option<&mut Begun> {
        self.events
            .iter_mut()
            .find(|it| it.table == table && it.event == event)
    }

    /// The row triggers that fire after a write, or those that fire before or instead of it.
    fn row_triggers<'p>(
        &mut self,
        prepared: &'p Prepared,
        event: Event,
        after: bool,
    ) -> SmallVec<[(usize, &'p PreparedTrigger); 4]> {
        // What has begun is for all columns that the statement and its actions set.
        let action = self.set_by_action.as_ref();
        let set = action.map(|(table, set)| prepared.table.positions_of(table, set));
        let set = set.map(|set| with_generated(prepared, set));
        let is_replica = self.ctx.is_replica();
        let begun = self.begun(prepared.table.oid, event);
        let Some(begun) = begun.filter(|_| prepared.routing.is_none()) else {
            return SmallVec::new();
        };
        let numbers = begun.triggers.iter();
        let all = numbers.map(|number| (*number, &prepared.triggers[*number]));
        all.filter(|(_, it)| {
            it.trigger.for_each_row
                && after == (it.trigger.timing == Timing::After)
                && (set.as_ref()).is_none_or(|set| it.concerns(event, set, is_replica))
        })
        .collect()
    }

    /// Fires BEFORE ROW and INSTEAD OF triggers, which may change `new`. `false`: the row is to be passed over.
    pub async fn before_row(
        &mut self,
        prepared: &Prepared,
        old: Option<(&Key, &Row)>,
        new: Option<&mut Row>,
    ) -> Result<bool> {
        if self.events.is_empty() {
            return Ok(true);
        }
        if let Some(routing) = &prepared.routing {
            return Box::pin(self.before_row_in_leaf(prepared, routing, old, new)).await;
        }
        let event = event_of(old.is_some(), new.is_some());
        let triggers = self.row_triggers(prepared, event, false);
        if triggers.is_empty() {
            return Ok(true);
        }
        let needed = old.filter(|_| triggers.iter().any(|(_, it)| it.needs_old));
        let mut rows = records(prepared, needed.map(|(_, row)| row), new.as_deref());
        let xmins = xmins(prepared, old.map(|(_, row)| row), None);
        for (_, trigger) in triggers {
            let tried = xmins
                .is_empty()
                .then(|| trigger.tried(event, &rows, self.ctx));
            let returned = match tried.flatten() {
                Some(returned) => Some(returned),
                None => Box::pin(self.fire_before(trigger, event, &mut rows, &xmins)).await?,
            };
            match returned {
                Some(Datum::Null) => {
                    if let Some((key, _)) = old {
                        self.refused.insert(key, self.txn)?;
                    }
                    return Ok(false);
                }
                Some(returned) if new.is_some() => rows[0] = returned,
                _ => {}
            }
        }
        if let Some(new) = new {
            take_new(prepared, rows, new);
            // The row was locked for what the statement itself sets.
            if let Some((key, old)) = old
                && !prepared.has_same_key(old, new)
            {
                Box::pin(
                    self.txn
                        .lock(key, LockMode::Exclusive, self.ctx.wait_policy()),
                )
                .await?;
            }
        }
        Ok(true)
    }

    /// [`Writer::before_row`] of a new row, if trials tell: those read no table, so earlier rows need not be written yet. `None`:
    /// nothing is done.
    pub fn try_before_insert(&mut self, prepared: &Prepared, new: &mut Row) -> Option<bool> {
        if prepared.routing.as_ref().is_some_and(|it| it.has_triggers) {
            return None;
        }
        let triggers = self.row_triggers(prepared, Event::Insert, false);
        if triggers.is_empty() {
            return Some(true);
        }
        if prepared.table.has_xmin() {
            return None;
        }
        let mut rows = records(prepared, None, Some(&*new));
        for (_, trigger) in triggers {
            rows[0] = trigger.tried(Event::Insert, &rows, self.ctx)?;
            if rows[0].is_null() {
                return Some(false);
            }
        }
        take_new(prepared, rows, new);
        Some(true)
    }

    /// `None`: its WHEN does not hold. Else it has taken NEW.
    async fn fire_before(
        &mut self,
        trigger: &PreparedTrigger,
        event: Event,
        rows: &mut TriggerRows,
        xmins: &[Datum],
    ) -> Result<Option<Datum>> {
        let _loan = self.ctx.lend(self.txn);
        if !trigger.holds(rows, self.ctx).await? {
            return Ok(None);
        }
        let given = [
            std::mem::replace(&mut rows[0], Datum::Null),
            rows[1].clone(),
        ];
        let returned = trigger.fire(event, given, xmins.to_vec(), &[], self.ctx);
        returned.await.map(Some)
    }

    /// Whether an AFTER ROW trigger is concerned by what has begun.
    pub fn fires_after_rows(&self) -> Result<bool> {
        for begun in &self.events {
            let all = &self.set.get(begun.table)?.triggers;
            let mut own = begun.triggers.iter().map(|number| &all[*number].trigger);
            if own.any(|it| it.for_each_row && it.timing == Timing::After) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// [`Writer::after_row`] of a row for which foreign keys have queued what is pending from the place `checks` on.
    pub(super) async fn after_checks(
        &mut self,
        checks: usize,
        prepared: &Prepared,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        self.after_row(prepared, old, new).await?;
        self.pending.make_contiguous()[checks..].sort_by_key(|it| match it {
            Pending::Trigger { trigger, .. } => {
                *prepared.triggers[*trigger].trigger.name >= *FOREIGN_KEY_TRIGGERS
            }
            _ => true,
        });
        Ok(())
    }

    /// Queues the AFTER ROW triggers of a row that was written.
    pub(super) async fn after_row(
        &mut self,
        prepared: &Prepared,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        let (table, event) = (prepared.table.oid, event_of(old.is_some(), new.is_some()));
        let triggers = self.row_triggers(prepared, event, true);
        let Some(begun) = self
            .begun(table, event)
            .filter(|it| !it.tables.is_empty() || !triggers.is_empty())
        else {
            return Ok(());
        };
        let rows = records(prepared, old, new);
        for (table, row) in begun.tables.iter_mut().zip(&rows) {
            if let (Datum::Array(table), Datum::Record(_)) = (table, row) {
                begun.memory.add_bytes(row.memory_size())?;
                append(table, [row.clone()]);
            }
        }
        for (number, trigger) in triggers {
            if trigger.holds(&rows, self.ctx).await? {
                self.pending.push_back(Pending::Trigger {
                    table,
                    trigger: number,
                    event,
                    rows: [&rows[..], &xmins(prepared, old, new)[..]].concat(),
                    role: self.ctx.calling_role(),
                });
            }
        }
        Ok(())
    }

    pub(super) async fn fire_after(
        &mut self,
        table: ObjectId,
        trigger: usize,
        event: Event,
        mut rows: Row,
    ) -> Result<()> {
        let xmins = rows.split_off(2);
        let tables = self
            .begun(table, event)
            .map_or_else(Vec::new, |it| it.tables.clone());
        let rows = rows
            .try_into()
            .map_err(|_| Error::internal("a trigger without NEW and OLD"))?;
        let _loan = self.ctx.lend(self.txn);
        self.set.get(table)?.triggers[trigger]
            .fire(event, rows, xmins, &tables, self.ctx)
            .await
            .map(drop)
    }

    /// Fires a trigger for as many of the next rows as can be done together, and says how many.
    pub(super) async fn fire_series(
        &mut self,
        table: ObjectId,
        trigger: usize,
        event: Event,
        role: ObjectId,
    ) -> Result<usize> {
        let series = self
            .in_turn
            .iter()
            .take(SERIES_MOST)
            .map_while(|next| match next {
                Pending::Trigger {
                    table: of,
                    trigger: number,
                    event: on,
                    rows,
                    role: by,
                } if (*of, *number, *on, *by) == (table, trigger, event, role) => Some(rows),
                _ => None,
            });
        if series.clone().count() < SERIES_LEAST {
            return Ok(0);
        }
        let series = series.cloned().collect();
        let _loan = self.ctx.lend(self.txn);
        let trigger = &self.set.get(table)?.triggers[trigger];
        let done = trigger.fire_series(event, series, self.ctx).await?;
        self.in_turn.drain(..done);
        Ok(done)
    }

    /// Fires the AFTER STATEMENT triggers.
    pub async fn end_events(&mut self) -> Result<()> {
        let _loan = self.ctx.lend(self.txn);
        // ON CONFLICT ends its UPDATE before its INSERT.
        self.events.sort_by_key(|it| it.event == Event::Insert);
        for begun in self.events.drain(..) {
            let _actor = self.ctx.call_as(Actor::Role(begun.role));
            for number in &begun.triggers {
                let trigger = &self.set.get(begun.table)?.triggers[*number];
                trigger
                    .fire_for_statement(Timing::After, begun.event, &begun.tables, self.ctx)
                    .await?;
            }
        }
        Ok(())
    }

    pub(super) fn has_calls_to_settle(&self, prepared: &Prepared) -> bool {
        prepared.waits || self.ctx.queue.is_some() && self.txn.statements() != self.statement
    }

    /// Makes the calls that generated columns, checks and indexes need for these rows, so that they can be evaluated without
    /// waiting. 27000 if a routine has meanwhile changed the row that is about to be written.
    pub async fn settle_calls(
        &mut self,
        prepared: &Prepared,
        old: Option<(&Key, &Row)>,
        new: Option<&Row>,
    ) -> Result<()> {
        if prepared.waits {
            let _loan = self.ctx.lend(self.txn);
            let evaluate = settled(self.ctx, |ctx| {
                ctx.remember_calls();
                let mut new = new.cloned();
                new.iter_mut()
                    .try_for_each(|row| prepared.complete_change(old.map(|it| it.1), row, ctx))?;
                for row in old.map(|(_, row)| row).into_iter().chain(&new) {
                    (0..prepared.indexes.len())
                        .try_for_each(|index| prepared.index_values(index, row, ctx).map(drop))?;
                }
                Ok(())
            });
            evaluate.await?;
        }
        if let Some((key, old)) = old.filter(|_| self.txn.statements() != self.statement)
            && let Some(now) = self
                .txn
                .overlay()
                .map(|writes| writes.get(key))
                .transpose()?
                .flatten()
        {
            let now = now
                .map(|value| {
                    prepared
                        .codec
                        .encode_row(&prepared.codec.decode_whole_row(&value)?, self.xid())
                })
                .transpose()?;
            if now != Some(prepared.codec.encode_row(old, self.xid())?) {
                return Err(already_modified(new.is_some()));
            }
        }
        Ok(())
    }

    /// For a row to be updated that the statement's query has found: 27000 if a routine has written it since the statement began.
    /// The values that the query has computed would undo that.
    pub fn require_as_found(&self, key: &Key) -> Result<()> {
        if self.txn.statements() == self.statement {
            return Ok(());
        }
        let before = self.ctx.view.overlay.as_ref();
        let found = before.map(|it| it.get(key)).transpose()?.flatten();
        match self.txn.written(key)? {
            Some(now) if found.flatten().as_ref() != Some(&now) => Err(already_modified(true)),
            _ => Ok(()),
        }
    }
}

/// The columns that count for UPDATE OF if these are set.
fn with_generated(prepared: &Prepared, mut set: Vec<usize>) -> Vec<usize> {
    let generated = Vec::from_iter(prepared.generated_after(&set).map(|it| it.0));
    set.extend(generated);
    set
}

fn already_modified(updates: bool) -> Error {
    let verb = if updates { "updated" } else { "deleted" };
    let message = format!(
        "tuple to be {verb} was already modified by an operation triggered by the current command"
    );
    let hint = "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.";
    Error::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).hint(hint)
}

fn event_of(has_old: bool, has_new: bool) -> Event {
    match (has_old, has_new) {
        (false, _) => Event::Insert,
        (true, true) => Event::Update,
        (true, false) => Event::Delete,
    }
}

/// Those of NEW and OLD, if the table shows them.
fn xmins(prepared: &Prepared, old: Option<&Row>, new: Option<&Row>) -> Row {
    let Some(at) = prepared.table.xmin_column() else {
        return Row::new();
    };
    let xmin = |row: Option<&Row>| row.and_then(|row| row.get(at)).cloned();
    Vec::from([new, old].map(|row| xmin(row).unwrap_or(Datum::Null)))
}

/// Only for a table that has triggers.
fn records(prepared: &Prepared, old: Option<&Row>, new: Option<&Row>) -> TriggerRows {
    let record = |row: &Row| {
        prepared.triggers[0].row_type.record(
            prepared
                .shown
                .iter()
                .map(|position| row[*position].clone())
                .collect(),
        )
    };
    [new, old].map(|row| row.map_or(Datum::Null, record))
}

/// The reverse of [`records`], for NEW.
fn take_new(prepared: &Prepared, rows: TriggerRows, new: &mut Row) {
    if let [Datum::Record(record), _] = rows {
        let values = Arc::unwrap_or_clone(record).values;
        for (position, value) in prepared.shown.iter().zip(values) {
            new[*position] = value;
        }
    }
}
