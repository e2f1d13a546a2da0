//! Finding the rows of a change by a query, as UPDATE … FROM, DELETE … USING and MERGE do.
//!
//! The query runs at a snapshot, and then the rows that it has found are locked. If one has changed meanwhile, the query runs again
//! at a newer snapshot, at most [`MAX_RESTARTS`] times. What its calls have written and notified is undone first ([`Undo`]).
//! If the statement has read something that stays as it was, a later run adds no rows that are newer than that (`writer::newer`).
//! The locks of changed rows that a later run does not find are released before it waits for others.
//! Many rows wait on disk ([`Backlog`]).

use super::backlog::Backlog;
use super::identity::RowIdentity;
use super::insert::Rows;
use super::writer::{Writer, require_same_partitions};
use super::{DmlPlan, MAX_RESTARTS};
use crate::context::StatementContext;
use crate::query::Runtime;
use crate::query::planner::AnalyzedQuery;
use crate::session::shared::SessionShared;
use crate::streams::taken::Mark;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use txn::kv::{Key, LockMode};
use txn::{KeySet, LockedRow, SavepointId, Transaction};
use types::{Datum, Error, Result, Row, SqlState};

/// The rows of a query in its order, each with the key of the table's row, unless an outer join has found none.
pub(super) type Found = Backlog<(Option<Key>, Row)>;

/// Changed rows of one run whose locks may be released. Each takes a search among the statement's locks.
const MAX_RELEASED: usize = 64;

pub(super) struct JoinSearch<'a> {
    pub query: &'a AnalyzedQuery,
    pub identity: &'a RowIdentity,
    pub mode: LockMode,
    /// Of MERGE: whether there is something to do for a row. Two such rows for one key are an error. Else the first counts,
    /// as in PostgreSQL.
    pub has_action: Option<&'a (dyn Fn(&Row) -> bool + Sync)>,
    /// Of MERGE: whether a row has one of the source. That needs its action, however new its match is.
    pub is_from_source: Option<&'a (dyn Fn(&Row) -> bool + Sync)>,
}

/// Where the transaction stood before a query with effects.
struct Undo {
    savepoint: SavepointId,
    session: Arc<SessionShared>,
    channel_requests: usize,
    /// How often the session held its advisory locks.
    advisory: BTreeMap<(Key, bool), u32>,
}

impl Undo {
    fn before(
        query: &AnalyzedQuery,
        ctx: &StatementContext,
        txn: &mut Transaction,
    ) -> Option<Undo> {
        if !query.has_effects {
            return None;
        }
        let (_, session) = ctx.effects.session().ok()?;
        Some(Undo {
            savepoint: txn.savepoint(),
            channel_requests: session.channel_requests.mark(),
            advisory: session.advisory.session_counts(),
            session,
        })
    }

    /// Locks stay, so the next run finds the same rows unchanged. So does all else if a WITH query is kept: it would not run again.
    fn apply(&self, ctx: &StatementContext, txn: &mut Transaction) -> Result<Option<Surplus>> {
        if ctx.parts.as_ref().is_some_and(|it| it.keeps_rows()) {
            return Ok(None);
        }
        let queue = ctx.queue.as_ref();
        if !queue.is_some_and(|it| it.is_beyond_undo.load(Ordering::Relaxed)) {
            txn.undo_writes_to(self.savepoint)?;
            self.session.channel_requests.undo_to(self.channel_requests);
        }
        Ok(Some(Surplus::since(self)))
    }
}

/// Advisory locks of the session that an earlier run has taken. No rollback would release them. They stay until this is dropped, so
/// that the next run gets them without waiting.
struct Surplus(Arc<SessionShared>, BTreeMap<(Key, bool), u32>);

impl Surplus {
    fn since(undo: &Undo) -> Surplus {
        let mut counts = undo.session.advisory.session_counts();
        for (lock, count) in &mut counts {
            *count = count.saturating_sub(undo.advisory.get(lock).copied().unwrap_or(0));
        }
        Surplus(Arc::clone(&undo.session), counts)
    }
}

impl Drop for Surplus {
    fn drop(&mut self) {
        for ((key, exclusive), count) in &self.1 {
            for _ in 0..*count {
                self.0.advisory.unlock(key, *exclusive);
            }
        }
    }
}

impl JoinSearch<'_> {
    /// 40001 if a row has changed and the query cannot run again.
    pub async fn run(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<Found> {
        let mut ctx = writer.ctx.clone();
        let mut taken = Mark::before(&ctx, self.query.has_effects);
        let undo = Undo::before(self.query, &ctx, writer.txn);
        let (mut first, mut surplus, mut changed) = (None, None, Vec::<Key>::new());
        for run in 0..=MAX_RESTARTS {
            let found = self.find(plan, writer, &ctx, runtime, params, first.as_ref());
            let (found, keys) = found.await?;
            drop(surplus.take());
            // A call of the query may rely on the same lock.
            for key in changed.iter().filter(|_| !self.query.has_effects) {
                if !keys.contains(key)? {
                    writer.txn.let_go(key);
                }
            }
            changed = self.lock(writer, &ctx, &found).await?;
            if changed.is_empty() {
                if let Some(undo) = undo {
                    writer.txn.release_savepoint(undo.savepoint)?;
                }
                if run > 0 && first.is_none() {
                    writer.go_on_with(ctx);
                }
                return Ok(found);
            }
            if !writer.look_again().await? {
                break;
            }
            let read = Vec::from_iter(self.query.tables.iter().map(|(oid, _)| *oid));
            Box::pin(require_same_partitions(&ctx, &read)).await?;
            ctx.view.at = writer.txn.read_timestamp()?;
            taken.repeat();
            if let Some(undo) = &undo {
                surplus = undo.apply(&ctx, writer.txn)?;
            }
            if plan.reads_alone(&ctx) {
                Box::pin(ctx.compute_constants(params)).await;
            } else if first.is_none() {
                first = Some(keys);
            }
        }
        Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        ))
    }

    /// Also gives the keys of the rows. `first`: those of the first run, if no others may be newer than the statement.
    async fn find(
        &self,
        plan: &DmlPlan,
        writer: &mut Writer<'_>,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
        first: Option<&KeySet>,
    ) -> Result<(Found, KeySet)> {
        let mut rows = Rows::of(self.query, params, ctx, writer.txn, runtime).await?;
        let (mut found, mut known) = (Found::default(), KeySet::default());
        while let Some(row) = rows.next().await? {
            ctx.pace().await?;
            if self.has_action.is_some_and(|has_action| !has_action(&row)) {
                continue;
            }
            let key = self.identity.key(&row);
            if let (Some(first), Some(key)) = (first, &key)
                && !self.is_from_source.is_some_and(|it| it(&row))
                && !first.contains(key)?
            {
                // An old row may have got a newer partner, which the other steps of a rule do not see.
                if plan.is_step || writer.ctx.view.get(key).await? != ctx.view.get(key).await? {
                    continue;
                }
            }
            if let Some(key) = &key
                && !known.insert(key, writer.txn)?
            {
                match self.has_action {
                    Some(_) => return Err(second_time()),
                    None => continue,
                }
            }
            found.push((key, row), writer.txn)?;
        }
        Ok((found, known))
    }

    /// Gives the first rows that have changed since the query's snapshot.
    async fn lock(
        &self,
        writer: &mut Writer<'_>,
        ctx: &StatementContext,
        found: &Found,
    ) -> Result<Vec<Key>> {
        let mut changed = Vec::new();
        for number in 0.. {
            let Some(page) = found.page(number)? else {
                break;
            };
            let mut keys = Vec::from_iter(page.iter().filter_map(|(key, _)| key.clone()));
            drop(page);
            if self.has_action.is_some() {
                // Two that merge up to a page of the same rows in different orders do not deadlock then.
                keys.sort_unstable();
            }
            for (at, key) in keys.iter().enumerate() {
                ctx.pace().await?;
                let next = writer.txn.far_rows(keys[at..].iter().cloned(), self.mode);
                writer.txn.lock_ahead(next, self.mode).await?;
                let policy = ctx.wait_policy();
                let locked = (writer.txn).lock_seen_row(key, self.mode, policy, ctx.view.at);
                if matches!(locked.await?, LockedRow::Changed(_)) && changed.len() < MAX_RELEASED {
                    changed.push(key.clone());
                }
            }
        }
        Ok(changed)
    }
}

pub(super) fn second_time() -> Error {
    let message = "MERGE command cannot affect row a second time";
    Error::new(SqlState::CARDINALITY_VIOLATION, message)
        .hint("Ensure that not more than one source row matches any one target row.")
}
