//! The end of a window: conflicts that appear through unique keys and foreign keys, and the records of all conflicts.
//!
//! | what is wrong | what is written |
//! | --- | --- |
//! | two rows have one unique value | the one that [`replication::Resolution::outranks`] the other stays, the other is removed |
//! | a row's parent is gone, and its key says ON DELETE SET NULL | that |
//! | a row's parent is gone | the row is removed, and then its own children |
//!
//! These are writes of this cluster, so all clusters end with the same states, and with rows that depend on their own states alone. They
//! take the earliest time that they can, to win against no client. A removed row is in its conflict's record, and can be replayed.
//!
//! A parent is *gone* if its state says so. One that this cluster has rejected, or that never was, is no reason to touch the row in
//! other clusters: the same is done to it here alone, and recorded as a rejection. Nor are the values that a row has only because
//! this cluster has rejected its change: it does not lose its state for them, and a row that needs one of them is rejected, too.

use super::applying::{Applier, Doubtful, Slot, forbids, misfit, states_of};
use super::states::{CONFLICTS, STYLE, States, state_of};
use crate::access::Actor;
use crate::catalog::descriptor::{ObjectId, ReferentialAction};
use crate::ddl::columns_needed;
use crate::dml::key_types::Link;
use crate::dml::prepared::{Outgoing, Prepared};
use replication::conflict::{Kind, Status};
use replication::{Conflict, Life, Resolution, Rule, Rules, State, Version};
use txn::kv::{Key, LockMode};
use types::{Datum, Error, Result, Row, SqlState, SqlType, key};

impl Applier<'_> {
    pub(super) async fn repair(&mut self) -> Result<()> {
        for (table, row, old) in std::mem::take(&mut self.displaced) {
            let prepared = self.set.get(table)?;
            let ctx = self.context(prepared);
            ctx.pace().await?;
            let _actor = ctx.call_as(Actor::Owner(prepared.table.owner));
            self.put_back(prepared, row, old).await?;
        }
        if !self.doubtful.is_empty() {
            self.txn.restart_statement().await?;
        }
        while let Some(doubtful) = self.doubtful.pop_front() {
            let prepared = self.set.get(doubtful.table)?;
            let ctx = self.context(prepared);
            ctx.pace().await?;
            let _actor = ctx.call_as(Actor::Owner(prepared.table.owner));
            self.look_for_parents(prepared, doubtful).await?;
        }
        Ok(())
    }

    /// A displaced row. Those that have its unique values now have them for good.
    async fn put_back(&mut self, prepared: &Prepared, row: Row, old: Option<Row>) -> Result<()> {
        let states = states_of(prepared);
        let slot = self
            .slot(prepared, prepared.codec.row_key(&row).into())
            .await?;
        let (key, state) = self.state_of_row(prepared, &row).await?;
        let mut losers = Vec::new();
        for (holder, index) in self.holders(prepared, &slot, &row).await? {
            let held = self.slot(prepared, holder).await?;
            let other = held
                .row
                .clone()
                .ok_or_else(|| Error::corrupt("an index entry has no row"))?;
            let (other_key, other_state) = self.state_of_row(prepared, &other).await?;
            let [own, others] = [&state, &other_state].map(|it| standing(it, &states.rules));
            let index = &prepared.table.indexes[index];
            let (name, columns) = (&index.name, columns_needed(&prepared.table, index)?);
            if states.is_behind(&other, &other_state, |at| columns.contains(at)) {
                let holder = states.key_text(&states.cells(&other));
                let message = format!("row {holder} still has its value in unique index {name}");
                let error = Error::new(SqlState::UNIQUE_VIOLATION, message);
                self.reject(prepared, &key, own.winner, &error).await?;
                return self.restore(prepared, slot, old, key).await;
            }
            let outcome = |winner: &Row| {
                let winner = states.key_text(&states.cells(winner));
                format!(
                    "row {winner} has the same value in unique index {name}, so this one is removed, and can be replayed"
                )
            };
            if !own.outranks(&others, &states.rules, [&key, &other_key]) {
                return self
                    .remove(
                        prepared,
                        slot,
                        &row,
                        (Kind::Unique, Status::Open, outcome(&other)),
                    )
                    .await;
            }
            losers.push((held, other, outcome(&row)));
        }
        for (held, other, outcome) in losers {
            self.remove(
                prepared,
                held,
                &other,
                (Kind::Unique, Status::Open, outcome),
            )
            .await?;
        }
        self.write(prepared, slot, Some(row), &(prepared.table.oid, key))
            .await
    }

    /// Gives the empty place of a displaced row what it had, if the table still takes that. `key`: of its state.
    async fn restore(
        &mut self,
        prepared: &Prepared,
        slot: Slot,
        old: Option<Row>,
        key: Key,
    ) -> Result<()> {
        if let Some(mut old) = old
            && misfit(self.complete(prepared, &mut old).await)?.is_ok()
            && self.holders(prepared, &slot, &old).await?.is_empty()
        {
            let cause = (prepared.table.oid, key);
            self.write(prepared, slot, Some(old), &cause).await?;
        }
        Ok(())
    }

    async fn look_for_parents(&mut self, prepared: &Prepared, doubtful: Doubtful) -> Result<()> {
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            let slot = self.slot(prepared, doubtful.key.clone()).await?;
            let Some(row) = slot.row.clone() else { break };
            if self
                .writer(prepared)
                .has_parent(prepared, number, &row)
                .await?
            {
                continue;
            }
            let is_rejected = self.reject_unless_gone(prepared, outgoing, &row).await?;
            let is_shared = prepared.states.is_some() && !is_rejected;
            let gone = format!("its parent in table {} is gone", outgoing.parent.name);
            let mut new = row.clone();
            for position in outgoing.key.columns_set_on_delete() {
                new[position] = Datum::Null;
            }
            let sets_null = outgoing.key.on_delete == ReferentialAction::SetNull;
            if sets_null
                && misfit(self.complete(prepared, &mut new).await)?.is_ok()
                && self.holders(prepared, &slot, &new).await?.is_empty()
            {
                if is_shared {
                    let why = (
                        Kind::ForeignKey,
                        Status::Resolved,
                        format!("{gone}, so it refers to none"),
                    );
                    self.overrule(prepared, &row, Some(&new), why).await?;
                }
                self.write(prepared, slot, Some(new), &doubtful.cause)
                    .await?;
                continue;
            }
            let is_expected = !forbids(outgoing.key.on_delete) && !sets_null;
            if is_shared {
                let status = if is_expected {
                    Status::Resolved
                } else {
                    Status::Open
                };
                let outcome = format!("{gone}, so it is removed, and can be replayed");
                return self
                    .remove(prepared, slot, &row, (Kind::ForeignKey, status, outcome))
                    .await;
            }
            if !is_expected && !is_rejected {
                self.note_local_loss(prepared, &doubtful, &row).await?;
            }
            return self.write(prepared, slot, None, &doubtful.cause).await;
        }
        Ok(())
    }

    /// Of a row without its parent. `true`: it is replicated, and is recorded as rejected.
    async fn reject_unless_gone(
        &mut self,
        prepared: &Prepared,
        outgoing: &Outgoing,
        row: &Row,
    ) -> Result<bool> {
        let Some(states) = &prepared.states else {
            return Ok(false);
        };
        let (key, state) = self.state_of_row(prepared, row).await?;
        if !states.is_behind(row, &state, |at| outgoing.key.columns.contains(at))
            && self.may_be_gone(prepared, outgoing, row).await?
        {
            return Ok(false);
        }
        let message = format!("its parent is not in table \"{}\"", outgoing.parent.name);
        let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, message);
        let version = standing(&state, &states.rules).winner;
        self.reject(prepared, &key, version, &error).await
    }

    /// Whether a row's parent may have been deleted or removed. Its state is found only by its primary key.
    async fn may_be_gone(
        &mut self,
        child: &Prepared,
        outgoing: &Outgoing,
        row: &Row,
    ) -> Result<bool> {
        let (key, set) = (&outgoing.key, self.set);
        let is_named = |states: &States| {
            let mut own = states.key.iter();
            own.len() == key.referenced_columns.len()
                && own.all(|(_, at)| key.referenced_columns.contains(at))
        };
        let parent = set.get(outgoing.parent.oid).ok();
        let Some(parent) = parent.filter(|it| it.states.as_deref().is_some_and(is_named)) else {
            return Ok(true);
        };
        let link = Link {
            key,
            child: &child.table,
            parent: &parent.table,
        };
        let values = Vec::from_iter(key.columns.iter().map(|at| row[*at].clone()));
        let Some(values) = link.in_parent(&values) else {
            return Ok(false);
        };
        let mut named = vec![Datum::Null; parent.table.columns.len()];
        for (at, value) in key.referenced_columns.iter().zip(values.iter()) {
            named[*at] = value.clone();
        }
        let states = states_of(parent);
        let state = state_of(
            self.lock(parent, &states.state_key(&named), LockMode::Update)
                .await?,
        )?;
        let is_decided = states.rules.row == Rule::Function && state.versions().len() > 1;
        Ok(is_decided || !state.versions().is_empty() && state.resolve(&states.rules).is_none())
    }

    /// Takes a replicated row out of all clusters. `slot` may have it or not.
    async fn remove(
        &mut self,
        prepared: &Prepared,
        slot: Slot,
        row: &Row,
        why: (Kind, Status, String),
    ) -> Result<()> {
        let key = self.overrule(prepared, row, None, why).await?;
        self.write(prepared, slot, None, &(prepared.table.oid, key))
            .await
    }

    /// Records a row as it is, and gives it a new state. Returns the key of that.
    async fn overrule(
        &mut self,
        prepared: &Prepared,
        row: &Row,
        new: Option<&Row>,
        (kind, status, outcome): (Kind, Status, String),
    ) -> Result<Key> {
        let states = states_of(prepared);
        let (key, state) = self.state_of_row(prepared, row).await?;
        let version = standing(&state, &states.rules).winner;
        let conflict = Conflict {
            status,
            ..Conflict::of_row(kind, version, &states.cells(row), outcome)
        };
        self.record(prepared, &key, &conflict).await?;
        let policy = self.context(prepared).wait_policy();
        states
            .change(self.txn, policy, (Some(row), new), (0, Life::Removed))
            .await?;
        Ok(key)
    }

    /// A table that is not replicated has no conflicts, so its row is written into one of the row that it depended on.
    async fn note_local_loss(
        &mut self,
        prepared: &Prepared,
        doubtful: &Doubtful,
        row: &Row,
    ) -> Result<()> {
        let (table, key): &(ObjectId, Key) = &doubtful.cause;
        let cause = self.set.get(*table)?;
        let state = state_of(self.lock(cause, key, LockMode::Update).await?)?;
        let row_type = prepared.table.row_type();
        let record = row_type.record(prepared.live.iter().map(|at| row[*at].clone()).collect());
        let text = record.to_text(&SqlType::Composite(row_type), &STYLE);
        let outcome = format!(
            "row {text} of table {}, which depended on it, is removed",
            prepared.table.name
        );
        let version = standing(&state, &states_of(cause).rules).winner;
        let conflict = Conflict::of_row(Kind::ForeignKey, version, &version.cells, outcome);
        self.record(cause, &[&key[..], &doubtful.key].concat(), &conflict)
            .await
    }

    /// Records what the rules have made of a state with several versions, if that is worth a word.
    pub(super) async fn note_rivals(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        state: &State,
        shown: Option<&Resolution<'_>>,
    ) -> Result<()> {
        let states = states_of(prepared);
        let name = |column| match states.position(column) {
            Some(position) => states.replicated().columns[&position].name.clone(),
            None => "?".to_owned(),
        };
        let Some(mut conflict) = Conflict::of_writes(state, &states.rules, shown, name) else {
            return Ok(());
        };
        conflict
            .kept
            .take_if(|_| states.rules.row == Rule::Function);
        self.record(prepared, key, &conflict).await
    }

    /// The table's row stays as it is. Returns `true`, as something was written.
    pub(super) async fn reject(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        version: &Version,
        error: &Error,
    ) -> Result<bool> {
        let outcome = format!(
            "a cluster cannot take that ({}), and keeps what it had until this is replayed there",
            error.message
        );
        let conflict = Conflict::of_row(Kind::Rejected, version, &version.cells, outcome);
        self.record(prepared, key, &conflict).await.map(|()| true)
    }

    /// `key`: of the row's state.
    pub(super) async fn record(
        &mut self,
        prepared: &Prepared,
        key: &[u8],
        conflict: &Conflict,
    ) -> Result<()> {
        let id = conflict.id(&key[key::INDEX_PREFIX_LEN..]);
        let mut record = Vec::new();
        conflict.encode(&mut record);
        let key = states_of(prepared).key_in(CONFLICTS, &id);
        let is_new = self.put_conflict(prepared, key, 0, &record).await?;
        self.applied.conflicts += u64::from(is_new);
        Ok(())
    }

    /// With its key. A row that a rejected deletion has left in its table may have outlived its state.
    async fn state_of_row(&mut self, prepared: &Prepared, row: &Row) -> Result<(Key, State)> {
        let states = states_of(prepared);
        let key = states.state_key(row);
        if self.lock(prepared, &key, LockMode::Update).await?.is_none() {
            states.begin(self.txn, row, 0)?;
        }
        let state = state_of(self.lock(prepared, &key, LockMode::Update).await?)?;
        Ok((key, state))
    }
}

/// What a stored state says of a row that is there, although only a function or a rejection may have kept it.
fn standing<'s>(state: &'s State, rules: &Rules) -> Resolution<'s> {
    state.resolve(rules).unwrap_or_else(|| {
        let newest = state
            .versions()
            .iter()
            .max_by_key(|it| (it.is_live(), it.dot));
        newest.expect("a stored state has a version").as_written()
    })
}
