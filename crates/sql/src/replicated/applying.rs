//! The target's part in a window: states are merged, and rows are written as they say.
//!
//! A window has no order of statements, so constraints are judged at its end. A row whose unique value another one still has is taken out
//! of its table until then; a row without its parent is noted. What is still wrong then is a conflict ([`super::repairs`]).
//!
//! A window holds many rows, and would be part of many deadlocks if it waited for clients. So it only tries a lock, for a moment, and
//! else gives way. The next time it locks that whole table first, while it holds nothing.

use super::states::{CONFLICTS, STATES, States, body, put_state, state_of};
use super::{functions, stored};
use crate::access::{Actor, Authority};
use crate::catalog::descriptor::{ObjectId, ReferentialAction};
use crate::context::{ExprSettings, SessionContext, StatementContext};
use crate::dml::prepared::{ColumnDefault, Incoming, Prepared, PreparedSet};
use crate::dml::writer::{Writer, found, same_values};
use crate::query::KeptRows;
use crate::table_codec::table_lock_key;
use bytes::Bytes;
use replication::conflict::Kind;
use replication::protocol::{Applied, Apply, Progress, violation};
use replication::{Conflict, Origin, Resolution, State};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{Key, LockMode, Value, WaitPolicy};
use txn::{LockedRow, Sorter, Transaction};
use types::env::Clock;
use types::{Error, Result, Row, SqlState, key};

/// A lock is tried so many times, with this pause: as long as a short transaction takes.
const LOCK_TRIES: u32 = 8;
const LOCK_PAUSE: Duration = Duration::from_millis(1);
/// How long the lock of a crowded table is waited for. New writers of the table wait meanwhile.
const TABLE_WAIT: Duration = Duration::from_millis(100);
/// Entries whose keys are locked in one exchange, where another node has them.
const ENTRIES_AHEAD: usize = 64;

/// What is to be applied in one transaction.
pub(crate) struct Window {
    pub set: Arc<PreparedSet>,
    /// By their places in the stream.
    pub tables: Vec<ObjectId>,
    /// To be locked whole, in this order.
    pub crowded: Vec<ObjectId>,
    pub progress_key: Key,
    pub apply: Apply,
    pub entries: Sorter,
}

/// See the module.
pub(crate) struct Applier<'a> {
    pub(super) txn: &'a mut Transaction,
    pub(super) set: &'a PreparedSet,
    tables: &'a [ObjectId],
    /// By the owners of tables, with whose rights their expressions run.
    contexts: &'a BTreeMap<ObjectId, StatementContext>,
    /// The table in which a lock was asked for last.
    current: ObjectId,
    /// Complete rows that are not in their tables.
    pub(super) displaced: Vec<(ObjectId, Row)>,
    /// Rows that may have no parent.
    pub(super) doubtful: VecDeque<Doubtful>,
    pub(super) memory: KeptRows,
    pub(super) applied: Applied,
    /// Counts the records of conflicts that were written.
    records: u64,
}

/// A row, and the state of the replicated row whose change has put it in doubt, with its table.
pub(super) struct Doubtful {
    pub table: ObjectId,
    pub key: Key,
    pub cause: (ObjectId, Key),
}

/// A row's place in its table, which is locked, and what is there.
pub(super) struct Slot {
    pub key: Key,
    pub row: Option<Row>,
}

impl Window {
    /// Locks its tables. `Err(table)`: clients are in the way there.
    pub async fn lock_tables(
        &self,
        txn: &mut Transaction,
        clock: &dyn Clock,
    ) -> Result<Result<(), ObjectId>> {
        if let Some(first) = self.crowded.first() {
            let deadline_nanos = Some(clock.monotonic_nanos() + TABLE_WAIT.as_nanos() as u64);
            let policy = WaitPolicy::Wait { deadline_nanos };
            match txn
                .lock(&table_lock_key(*first), LockMode::Update, policy)
                .await
            {
                Err(error) if is_crowded(&error) => return Ok(Err(*first)),
                locked => drop(locked?),
            }
        }
        let whole = self.crowded.iter().map(|oid| (*oid, LockMode::Update));
        let shared = self
            .set
            .tables()
            .map(|it| (it.table.oid, LockMode::KeyShare));
        'tables: for (oid, mode) in Vec::from_iter(whole.chain(shared)) {
            for _ in 0..LOCK_TRIES {
                if txn
                    .lock(&table_lock_key(oid), mode, WaitPolicy::SkipLocked)
                    .await?
                {
                    continue 'tables;
                }
                clock.sleep(LOCK_PAUSE).await;
            }
            return Ok(Err(oid));
        }
        Ok(Ok(()))
    }

    /// Whether routines may be called.
    pub fn calls(&self) -> bool {
        self.set.tables().any(|it| {
            let waits =
                |it: &ColumnDefault| matches!(it, ColumnDefault::Value(it) if it.scalar().waits());
            it.waits
                || it.defaults.iter().any(waits)
                || it.states.as_deref().is_some_and(functions::are_used)
        })
    }
}

impl<'a> Applier<'a> {
    /// The window's tables are locked. `Err(table)`: clients are in the way there, and the transaction must not commit.
    pub async fn run(
        mut window: Window,
        txn: &mut Transaction,
        ctx: &StatementContext,
    ) -> Result<Result<Applied, ObjectId>> {
        let owners = window.set.tables().map(|it| it.table.owner);
        let contexts = owners
            .map(|owner| (owner, context_of(ctx, owner)))
            .collect();
        let mut applier = Applier {
            txn,
            set: &window.set,
            tables: &window.tables,
            contexts: &contexts,
            current: 0,
            displaced: Vec::new(),
            doubtful: VecDeque::new(),
            memory: ctx.large_values.kept_rows(),
            applied: Applied::default(),
            records: 0,
        };
        match applier.merge_all(&mut window.entries, &window.apply).await {
            Err(error) if is_crowded(&error) => return Ok(Err(applier.current)),
            merged => merged?,
        }
        let applied = applier.applied;
        let policy = context_of(ctx, 0).wait_policy();
        let stored: Option<Progress> = stored::lock(txn, &window.progress_key, policy).await?;
        if stored.unwrap_or_default().position != window.apply.before {
            let message = "the stream was dropped, or another node has gone on with it";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        stored::put(txn, window.progress_key, &window.apply.progress)?;
        Ok(Ok(applied))
    }

    async fn merge_all(&mut self, entries: &mut Sorter, apply: &Apply) -> Result<()> {
        while let Some(page) = entries.next_page()? {
            for chunk in page.chunks(ENTRIES_AHEAD) {
                let parsed = chunk.iter().map(|(key, value)| self.parse(key, value));
                let parsed = parsed.collect::<Result<Vec<_>>>()?;
                self.lock_ahead(&parsed).await?;
                for (place, key, state, value) in parsed {
                    let prepared = self.set.get(self.tables[place])?;
                    let (sender, renews) = (apply.progress.origins[place], apply.renews[place]);
                    let ctx = self.context(prepared);
                    ctx.pace().await?;
                    let _actor = ctx.call_as(Actor::Owner(prepared.table.owner));
                    match state {
                        Some(state) => self.merge(prepared, key, &state, sender, renews).await?,
                        None => drop(self.put_conflict(prepared, key, sender, &value).await?),
                    }
                }
            }
        }
        self.repair().await
    }

    /// The place of an entry's table, its key here, its state unless it is a conflict, and its value.
    fn parse(&self, key: &[u8], value: &Value) -> Result<(usize, Key, Option<State>, Value)> {
        let split = key::split_index_prefix(key).filter(|it| [STATES, CONFLICTS].contains(&it.1));
        let (place, index, rest) = split.ok_or_else(|| violation("an entry has no key"))?;
        let states = states_of(self.set.get(self.tables[place as usize])?);
        let state = match index {
            STATES => Some(State::decode(value.clone())?),
            _ => Conflict::decode(value.clone()).map(|_| None)?,
        };
        Ok((
            place as usize,
            states.key_in(index, rest),
            state,
            value.clone(),
        ))
    }

    async fn lock_ahead(&mut self, entries: &[(usize, Key, Option<State>, Value)]) -> Result<()> {
        let keys = self
            .txn
            .far_rows(entries.iter().map(|it| it.1.clone()), LockMode::Update);
        self.txn.lock_ahead(keys, LockMode::Update).await?;
        let (set, tables) = (self.set, self.tables);
        let keys = entries.iter().filter_map(|(place, _, state, _)| {
            let prepared = set.get(tables[*place]).ok()?;
            let row = states_of(prepared).key_row(&state.as_ref()?.versions()[0].cells);
            Some(Key::from(prepared.codec.row_key(&row.ok()?)))
        });
        let keys = self.txn.far_rows(keys, LockMode::Exclusive);
        self.txn.lock_ahead(keys, LockMode::Exclusive).await
    }

    async fn merge(
        &mut self,
        prepared: &Prepared,
        key: Key,
        incoming: &State,
        sender: Origin,
        renews: bool,
    ) -> Result<()> {
        let states = states_of(prepared);
        let locks = self.txn.locks_asked();
        let mut state = state_of(self.lock(prepared, &key, LockMode::Update).await?)?;
        let is_new = state.merge(incoming);
        if is_new {
            let is_as_sent = state == *incoming;
            put_state(
                self.txn,
                key.clone(),
                if is_as_sent { sender } else { 0 },
                &state,
            )?;
            self.applied.rows += 1;
        }
        let shown = state.resolve(&states.rules);
        // A conflict that the source knew of comes with its own record.
        if is_new && state.versions().len() > 1 && state != *incoming {
            self.note_rivals(prepared, &key, &state, shown.as_ref())
                .await?;
        }
        let has_written =
            (is_new || renews) && self.show(prepared, &key, &state, shown, is_new).await?;
        if !is_new && !has_written {
            self.txn.unlock_since(locks);
        }
        Ok(())
    }

    /// Makes the table's row what its state says, or notes why that cannot be. `false`: nothing was written.
    async fn show(
        &mut self,
        prepared: &Prepared,
        key: &Key,
        state: &State,
        shown: Option<Resolution<'_>>,
        is_new: bool,
    ) -> Result<bool> {
        let (states, newest) = (
            states_of(prepared),
            &state.versions()[state.versions().len() - 1],
        );
        let version = shown.as_ref().map_or(newest, |it| it.winner);
        let blank = match misfit(states.key_row(&newest.cells))? {
            Ok(blank) if states.state_key(&blank) == key => blank,
            Ok(_) => return Err(violation("a state has the key of another row")),
            Err(_) if shown.is_none() => return Ok(false),
            Err(error) => return self.reject(prepared, key, version, &error).await,
        };
        let slot = self
            .slot(prepared, prepared.codec.row_key(&blank).into())
            .await?;
        let (is_merged, records) = (state.versions().len() > 1, self.records);
        let mut new = self
            .row_of(
                prepared,
                &slot,
                &blank,
                shown.as_ref(),
                is_merged.then_some(state),
            )
            .await?;
        if let (Err(error), true) = (&new, is_merged) {
            let outcome = format!(
                "what the rules make of it is refused ({}), so one write is shown as it was",
                error.message
            );
            let plain = shown.as_ref().map(|it| it.winner.as_written());
            new = self
                .row_of(prepared, &slot, &blank, plain.as_ref(), None)
                .await?;
            if new.is_ok() {
                let conflict = Conflict {
                    state: state.clone(),
                    kept: state.versions().iter().position(|it| it == version),
                    ..Conflict::of_row(Kind::Check, version, &[], outcome)
                };
                self.record(prepared, key, &conflict).await?;
            }
        }
        let new = match new {
            Ok(new) => new,
            Err(error) => return self.reject(prepared, key, version, &error).await,
        };
        let encode = |row: &Option<Row>| {
            row.as_ref()
                .map(|it| prepared.codec.encode_row(it))
                .transpose()
        };
        if (is_merged || !is_new) && encode(&new)? == encode(&slot.row)? {
            return Ok(self.records > records);
        }
        if let Some(incoming) = self.restricting(prepared, &slot, new.as_ref()).await? {
            let message = format!("rows of table \"{}\" refer to it", incoming.child.name);
            let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, message);
            return self.reject(prepared, key, version, &error).await;
        }
        let cause = (prepared.table.oid, key.clone());
        match new {
            Some(new) if !self.holders(prepared, &slot, &new).await?.is_empty() => {
                self.write(prepared, slot, None, &cause).await?;
                self.memory.add(std::slice::from_ref(&new))?;
                self.displaced.push((prepared.table.oid, new));
            }
            new => self.write(prepared, slot, new, &cause).await?,
        }
        Ok(true)
    }

    /// The complete row of a resolution; the inner error says why the table does not take it. Functions are called for `merged`.
    async fn row_of(
        &mut self,
        prepared: &Prepared,
        slot: &Slot,
        blank: &Row,
        shown: Option<&Resolution<'_>>,
        merged: Option<&State>,
    ) -> Result<Result<Option<Row>>> {
        let (states, ctx) = (states_of(prepared), self.context(prepared));
        let made = async {
            let decided = match merged.filter(|_| functions::are_used(states)) {
                Some(state) => Some(functions::decide(states, ctx, state, shown).await?),
                None => None,
            };
            let cells = match &decided {
                Some(cells) => cells.as_deref(),
                None => shown.map(|it| &it.cells[..]),
            };
            let Some(cells) = cells else { return Ok(None) };
            let mut row = slot.row.as_ref().unwrap_or(blank).clone();
            // A column that no version has stays as it is.
            for position in states.fill(&mut row, cells)? {
                if slot.row.is_none() {
                    row[position] = prepared.default_value(position, ctx).await?;
                }
            }
            self.complete(prepared, &mut row).await?;
            Ok(Some(row))
        };
        misfit(made.await)
    }

    /// Fails if the table does not take the row, whatever else the window brings.
    pub(super) async fn complete(&mut self, prepared: &Prepared, row: &mut Row) -> Result<()> {
        let ctx = self.context(prepared);
        if prepared.waits {
            self.writer(prepared)
                .settle_calls(prepared, None, Some(row))
                .await?;
        }
        prepared.complete(row, ctx)?;
        for index in 0..prepared.indexes.len() {
            prepared.index_values(index, row, ctx)?;
        }
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if !self.brings(ctx, outgoing.parent.oid)
                && !self
                    .writer(prepared)
                    .has_parent(prepared, number, row)
                    .await?
            {
                let message = format!("its parent is not in table \"{}\"", outgoing.parent.name);
                return Err(Error::new(SqlState::FOREIGN_KEY_VIOLATION, message));
            }
        }
        Ok(())
    }

    /// Whether the stream has a table, or partitions of it.
    fn brings(&self, ctx: &StatementContext, oid: ObjectId) -> bool {
        let tables = self.tables.iter().filter_map(|it| ctx.catalog.table(*it));
        (tables.flat_map(|it| ctx.catalog.with_ancestors(it))).any(|it| it.oid == oid)
    }

    /// A foreign key of a table outside of the stream that forbids the change. Only this cluster can know of it.
    async fn restricting<'p>(
        &mut self,
        prepared: &'p Prepared,
        slot: &Slot,
        new: Option<&Row>,
    ) -> Result<Option<&'p Incoming>> {
        let Some(old) = &slot.row else {
            return Ok(None);
        };
        for incoming in abandoned(prepared, old, new) {
            if !self.tables.contains(&incoming.child.oid)
                && (new.is_some() || forbids(incoming.key.on_delete))
            {
                self.lock(prepared, &slot.key, LockMode::Update).await?;
                if !self
                    .writer(prepared)
                    .children_of(incoming, old)
                    .await?
                    .is_empty()
                {
                    return Ok(Some(incoming));
                }
            }
        }
        Ok(None)
    }

    /// The keys of the other rows that have one of a row's unique values, each with the place of the index.
    pub(super) async fn holders(
        &mut self,
        prepared: &Prepared,
        slot: &Slot,
        new: &Row,
    ) -> Result<Vec<(Key, usize)>> {
        let (ctx, mut holders) = (self.context(prepared), Vec::new());
        for index in (0..prepared.indexes.len()).filter(|it| prepared.table.indexes[*it].unique) {
            let entry = prepared.index_entry(index, new, &slot.key, ctx)?;
            if let Some(entry) = entry.filter(|it| it.unique)
                && let Some(suffix) = self.lock(prepared, &entry.key, LockMode::Exclusive).await?
            {
                let holder = Key::from(prepared.codec.row_key_of_suffix(&suffix));
                if holder != slot.key && holders.iter().all(|(other, _)| *other != holder) {
                    holders.push((holder, index));
                }
            }
        }
        Ok(holders)
    }

    /// Changes a row with its index entries, and notes the rows that may have no parent afterwards.
    pub(super) async fn write(
        &mut self,
        prepared: &Prepared,
        Slot { key, row: old }: Slot,
        new: Option<Row>,
        cause: &(ObjectId, Key),
    ) -> Result<()> {
        let mut doubtful = Vec::new();
        if old
            .as_ref()
            .zip(new.as_ref())
            .is_none_or(|(old, new)| !prepared.has_same_key(old, new))
        {
            self.lock(prepared, &key, LockMode::Exclusive).await?;
        }
        if let Some(old) = &old {
            for incoming in abandoned(prepared, old, new.as_ref()) {
                let children = self.writer(prepared).children_of(incoming, old).await?;
                doubtful.extend(children.into_iter().map(|key| (incoming.child.oid, key)));
            }
        }
        let mut writer = self.writer(prepared);
        let new = match (&old, new) {
            (Some(old), Some(new)) => Some(writer.update(prepared, &key, old, new).await?.1),
            (None, Some(new)) => Some(writer.insert(prepared, new).await?.1),
            (Some(old), None) => writer
                .delete(prepared, &key, old.clone())
                .await
                .map(|()| None)?,
            (None, None) => None,
        };
        for (number, outgoing) in prepared.outgoing.iter().enumerate() {
            if let Some(new) = &new
                && old
                    .as_ref()
                    .is_none_or(|old| !same_values(old, new, &outgoing.key.columns))
                && !writer.has_parent(prepared, number, new).await?
            {
                doubtful.push((prepared.table.oid, key.clone()));
            }
        }
        for (table, key) in doubtful {
            self.memory.add_bytes(size_of::<Doubtful>() + key.len())?;
            let cause = cause.clone();
            self.doubtful.push_back(Doubtful { table, key, cause });
        }
        Ok(())
    }

    /// Keeps the greater of two records of one conflict. `true`: it had none.
    pub(super) async fn put_conflict(
        &mut self,
        prepared: &Prepared,
        key: Key,
        sender: Origin,
        record: &[u8],
    ) -> Result<bool> {
        let stored = self.lock(prepared, &key, LockMode::Update).await?;
        if stored
            .as_ref()
            .is_none_or(|stored| body(stored)[..] < *record)
        {
            self.txn
                .put(key, [&sender.to_le_bytes(), record].concat())?;
        }
        Ok(stored.is_none())
    }

    pub(super) async fn slot(&mut self, prepared: &Prepared, key: Key) -> Result<Slot> {
        let stored = self.lock(prepared, &key, LockMode::NoKeyUpdate).await?;
        let row = stored
            .map(|it| prepared.codec.decode_whole_row(&it))
            .transpose()?;
        if prepared.waits
            && let Some(row) = &row
        {
            self.writer(prepared)
                .settle_calls(prepared, Some((&key, row)), None)
                .await?;
        }
        Ok(Slot { key, row })
    }

    /// Locks a key of a table or of its states, and reads it; 55P03 if a client keeps it.
    pub(super) async fn lock(
        &mut self,
        prepared: &Prepared,
        key: &[u8],
        mode: LockMode,
    ) -> Result<Option<Bytes>> {
        self.current = prepared.table.oid;
        for _ in 0..LOCK_TRIES {
            match self
                .txn
                .lock_and_get(key, mode, WaitPolicy::SkipLocked)
                .await?
            {
                LockedRow::Skipped => self.context(prepared).env.clock.sleep(LOCK_PAUSE).await,
                locked => return Ok(found(locked)),
            }
        }
        Err(Error::new(
            SqlState::LOCK_NOT_AVAILABLE,
            "a client holds the row",
        ))
    }

    pub(super) fn context(&self, prepared: &Prepared) -> &'a StatementContext {
        &self.contexts[&prepared.table.owner]
    }

    pub(super) fn writer(&mut self, prepared: &Prepared) -> Writer<'_> {
        let ctx = self.context(prepared);
        Writer::of_states(self.set, self.txn, ctx)
    }
}

/// Of a table that is known to be replicated.
pub(super) fn states_of(prepared: &Prepared) -> &States {
    prepared.states.as_deref().expect("the table is replicated")
}

/// Whether a foreign key keeps a parent rather than change its children.
pub(super) fn forbids(action: ReferentialAction) -> bool {
    !matches!(
        action,
        ReferentialAction::Cascade | ReferentialAction::SetNull
    )
}

/// Sets the errors apart that a row's values are the reason of, and that come again whenever it is tried.
pub(super) fn misfit<T>(result: Result<T>) -> Result<Result<T>> {
    match result {
        Err(error)
            if !matches!(
                &error.state.0[..2],
                b"08" | b"40" | b"53" | b"55" | b"57" | b"58" | b"72" | b"XX"
            ) =>
        {
            Ok(Err(error))
        }
        other => other.map(Ok),
    }
}

/// The foreign keys by which other rows may refer to values that a change gives up.
fn abandoned<'p>(prepared: &'p Prepared, old: &Row, new: Option<&Row>) -> Vec<&'p Incoming> {
    let keeps =
        |it: &Incoming| new.is_some_and(|new| same_values(old, new, &it.key.referenced_columns));
    prepared.incoming.iter().filter(|it| !keeps(it)).collect()
}

fn is_crowded(error: &Error) -> bool {
    [SqlState::LOCK_NOT_AVAILABLE, SqlState::DEADLOCK_DETECTED].contains(&error.state)
}

/// With a role's rights, and waiting for locks only briefly.
fn context_of(ctx: &StatementContext, role: ObjectId) -> StatementContext {
    let authority = Authority {
        role,
        ..ctx.settings.authority
    };
    StatementContext {
        settings: Arc::new(ExprSettings {
            authority,
            ..(*ctx.settings).clone()
        }),
        session: Arc::new(SessionContext {
            lock_timeout_nanos: Some((LOCK_PAUSE * LOCK_TRIES).as_nanos() as u64),
            ..(*ctx.session).clone()
        }),
        ..ctx.with_calls()
    }
}
