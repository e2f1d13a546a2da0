//! The target's part in a window: states are merged, and rows are written as they say ([`super::showing`]).
//!
//! A window has no order of statements, so constraints are judged at its end. A row whose unique value another one still has is taken out
//! of its table until then; a row without its parent is noted. What is still wrong then is a conflict ([`super::repairs`]).
//!
//! A window holds many rows, and would be part of many deadlocks if it waited for clients. So it only tries a lock, for a moment, and
//! else gives way. The next time it locks that whole table first, while it holds nothing.

use super::functions;
use super::states::{CONFLICTS, STATES, States, body, put_state, state_of};
use crate::access::{Actor, Authority};
use crate::catalog::descriptor::{ObjectId, ReferentialAction};
use crate::context::{ExprSettings, SessionContext, StatementContext};
use crate::dml::PreparedSet;
use crate::dml::prepared::{ColumnDefault, Prepared};
use crate::dml::writer::{Writer, found};
use crate::json_rows;
use crate::query::KeptRows;
use crate::table_codec::table_lock_key;
use bytes::Bytes;
use replication::protocol::{Applied, Apply, Progress, violation};
use replication::{Conflict, Origin, Plain, State};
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
    pub(super) tables: &'a [ObjectId],
    /// By the owners of tables, with whose rights their expressions run.
    contexts: &'a BTreeMap<ObjectId, StatementContext>,
    /// The table in which a lock was asked for last.
    current: ObjectId,
    /// Complete rows that are not in their tables, each with the one that was there.
    pub(super) displaced: Vec<(ObjectId, Row, Option<Row>)>,
    /// Rows that may have no parent.
    pub(super) doubtful: VecDeque<Doubtful>,
    pub(super) memory: KeptRows,
    pub(super) applied: Applied,
    /// Counts the records of conflicts that were written.
    pub(super) records: u64,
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
        let deadline_nanos = Some(clock.monotonic_nanos() + TABLE_WAIT.as_nanos() as u64);
        let mut locks = Vec::new();
        for table in self
            .crowded
            .iter()
            .filter_map(|oid| self.set.get(*oid).ok())
        {
            let keys = [table_lock_key(table.table.oid), table.lock_key.clone()];
            locks.extend(keys.map(|key| (table.table.oid, key, LockMode::Update)));
        }
        let oids = self.set.tables().map(|it| it.table.oid);
        locks.extend(oids.map(|oid| (oid, table_lock_key(oid), LockMode::KeyShare)));
        'locks: for (oid, key, mode) in locks {
            if self.crowded.first() == Some(&oid) {
                match txn
                    .lock(&key, mode, WaitPolicy::Wait { deadline_nanos })
                    .await
                {
                    Err(error) if is_crowded(&error) => return Ok(Err(oid)),
                    locked => locked?,
                };
                continue;
            }
            for _ in 0..LOCK_TRIES {
                if txn.lock(&key, mode, WaitPolicy::SkipLocked).await? {
                    continue 'locks;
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
        let stored: Option<Progress> = json_rows::lock(txn, &window.progress_key, policy).await?;
        if stored.unwrap_or_default().position != window.apply.before {
            let message = "the stream was dropped, or another node has gone on with it";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        json_rows::put(txn, window.progress_key, &window.apply.progress)?;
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
                        Some(state) => {
                            self.merge(prepared, key, (&state, &value), sender, renews)
                                .await?
                        }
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
        (incoming, encoded): (&State, &Value),
        sender: Origin,
        renews: bool,
    ) -> Result<()> {
        let states = states_of(prepared);
        let locks = self.txn.locks_asked();
        let stored = self.lock(prepared, &key, LockMode::Update).await?;
        let replaces_all = match &stored {
            Some(stored) => Plain::of(&body(stored)).is_some_and(|it| it.yields_to(incoming)),
            None => incoming.versions().len() == 1,
        };
        if replaces_all {
            let value = [&sender.to_le_bytes()[..], &encoded[..]].concat();
            self.txn.put(key.clone(), value)?;
            self.applied.rows += 1;
            let shown = incoming.resolve(&states.rules);
            self.show(prepared, &key, incoming, shown, true).await?;
            return Ok(());
        }
        let mut state = state_of(stored)?;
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
            self.records += 1;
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
            user: ctx.catalog.role_text(role).into(),
            ..(*ctx.settings).clone()
        }),
        session: Arc::new(SessionContext {
            lock_timeout_nanos: Some((LOCK_PAUSE * LOCK_TRIES).as_nanos() as u64),
            ..(*ctx.session).clone()
        }),
        ..ctx.with_calls()
    }
}
