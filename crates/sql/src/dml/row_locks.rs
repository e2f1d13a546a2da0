//! Queries that lock rows: FOR UPDATE and its kin.
//!
//! A query of one table is run by the direct executor, unless that would sort rows which an index can spare.
//! Any other is traced: it runs without its LIMIT, and shows beside
//! its own columns which rows of which tables each of its rows is made of (`sources`). These are locked one after the other, in the
//! order of the result, until there are enough; so rows beyond LIMIT, and those behind a row that is skipped, stay free.
//! The row executor is asked for little more than LIMIT wants, and again for more if need be.
//! Cursors do the same with every query that can be traced, as they are read.
//!
//! A row that was changed after the snapshot is judged again, as READ COMMITTED wants it: see `changed`. If no row is left after
//! that, the query runs again at a newer snapshot: what picked the old row, as `id = (SELECT max(id) …)` did, may pick another now.

mod changed;
mod sources;

pub(crate) use sources::show_sources;

use super::insert::Rows;
use super::locked_parts::locks_inside;
use super::returning::select;
use super::{MAX_RESTARTS, adopt};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::direct::{DirectQuery, Input, Scalar, compile_query, limits};
use crate::explain::PlanNode;
use crate::explain::outline::Outline;
use crate::explain::profile::{Part, address};
use crate::query::coerce::CastContext;
use crate::query::planner::{AnalyzedQuery, LockStrength, LockWait, Planner};
use crate::query::{Runtime, in_order};
use crate::response::{ResultColumn, RowSource};
use crate::rows::Outcome;
use crate::streams::taken::Mark;
use crate::table_codec::row_lock_error;
use crate::walk::Walk;
use changed::Groups;
use datafusion::common::DFSchema;
use datafusion::logical_expr::LogicalPlan;
use sources::Source;
use sqlparser::ast;
use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use txn::kv::{Key, LockMode, WaitPolicy};
use txn::{LockedRow, RowWatch, Transaction};
use types::{Datum, Error, Result, Row, SqlState, SqlType};

/// Rows beyond its LIMIT that a traced query is asked for at first: others may have locked some.
const SPARE_ROWS: usize = 16;
/// Locks that other nodes are asked for in one exchange.
const KEYS_AHEAD: usize = 128;
/// If those were not enough, it is asked for so many times as many, and beyond the maximum for all.
const GROWTH: usize = 8;
const MAX_ASKED_ROWS: usize = 10_000;

pub struct RowLocks {
    /// What the client sees; its tables are those of the statement.
    pub analyzed: AnalyzedQuery,
    /// Of the tables whose rows it locks: nobody may have locked them as a whole.
    pub lock_keys: Vec<Vec<u8>>,
    way: Way,
}

enum Way {
    Direct(Box<DirectQuery>),
    Traced(Arc<TracedQuery>),
}

/// A query whose rows tell which rows of tables they are made of.
pub struct TracedQuery {
    /// Shows the identities of all sources after the client's columns.
    query: AnalyzedQuery,
    /// How many columns are the client's.
    width: usize,
    sources: Vec<Source>,
    /// No two of its rows are made of the same rows of the sources.
    is_of_tables: bool,
    /// It has a LIMIT, and calls volatile routines for a row only when that is asked for.
    calls_on_demand: bool,
    /// It has a LIMIT, and none of its calls acts: it may be asked for its first rows, and again for more.
    calls_only_read: bool,
    skip: Option<Count>,
    fetch: Option<Count>,
}

impl RowLocks {
    /// Analyses a query that has locking clauses. Parameter types that it finds are added to `declared`.
    pub fn plan(
        planner: &Planner<'_>,
        query: &ast::Query,
        declared: &mut Vec<Option<SqlType>>,
        written: &[ObjectId],
    ) -> Result<RowLocks> {
        let analyzed = planner.query(query, declared)?;
        adopt(declared, &analyzed.used_types);
        // The direct road reads through the transaction, and would see what earlier parts have written.
        let is_written = analyzed.tables.iter().any(|(oid, _)| written.contains(oid));
        let way = match compile_query(&analyzed).filter(|_| !is_written) {
            Some(direct) => Way::Direct(Box::new(direct)),
            None => {
                let traced = TracedQuery::plan(planner, query, &analyzed, declared)?;
                Way::Traced(Arc::new(traced))
            }
        };
        let lock_keys = analyzed.lock_keys(planner.catalog, planner.settings.region.as_deref());
        Ok(RowLocks {
            analyzed,
            lock_keys,
            way,
        })
    }

    /// For EXPLAIN.
    pub fn outline(&self) -> Outline<'_> {
        match &self.way {
            Way::Direct(direct) => Outline::Query(&self.analyzed, Some(direct)),
            Way::Traced(traced) => Outline::Step(
                Box::new(PlanNode::new("LockRows")),
                Some(Part::Locks(address(self))),
                vec![
                    match traced.fetch.is_some() && traced.is_of_tables && !traced.calls_on_demand {
                        true => Outline::FirstRows(&traced.query, SPARE_ROWS),
                        false => Outline::Query(&traced.query, None),
                    },
                ],
            ),
        }
    }

    pub fn columns(&self) -> &Arc<[ResultColumn]> {
        &self.analyzed.columns
    }

    pub async fn run(
        &self,
        txn: &mut Transaction,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
    ) -> Result<Vec<Row>> {
        match &self.way {
            Way::Direct(direct) => {
                let rows = direct.execute_in(txn, ctx, params).await?;
                rows.ok_or_else(|| Error::internal("a query that locks rows gave up"))
            }
            Way::Traced(traced) => {
                let timer = ctx.timer();
                let (mut all, mut newer) = (Vec::new(), None);
                for _ in 0..=MAX_RESTARTS {
                    let ctx = newer.as_ref().unwrap_or(ctx);
                    let mut rows = traced.open(ctx, runtime, params, txn, None).await?;
                    while let Some(mut row) = rows.next(txn, runtime).await? {
                        row.truncate(traced.width);
                        all.push(row);
                    }
                    if !all.is_empty() || !rows.has_met_change || !traced.may_run_again(ctx) {
                        break;
                    }
                    let now = Box::pin(rows.run.now(txn)).await?;
                    Box::pin(now.compute_constants(params)).await;
                    newer = Some(now);
                }
                timer.end(Part::Locks(address(self)), all.len());
                Ok(all)
            }
        }
    }
}

impl TracedQuery {
    /// The query of a cursor, if it can be traced. One that locks nothing must be of one table.
    pub fn for_cursor(
        planner: &Planner<'_>,
        query: &ast::Query,
        analyzed: &AnalyzedQuery,
    ) -> Result<Option<TracedQuery>> {
        if locks_inside(query) {
            return Ok(None);
        }
        let mut declared = analyzed.parameter_types.iter().cloned().map(Some).collect();
        if !analyzed.locking.is_empty() {
            return TracedQuery::plan(planner, query, analyzed, &mut declared).map(Some);
        }
        let is_simple = match query.body.as_ref() {
            ast::SetExpr::Select(select) => {
                let [item] = select.from.as_slice() else {
                    return Ok(None);
                };
                item.joins.is_empty() && select.distinct.is_none() && query.with.is_none()
            }
            _ => false,
        };
        if !is_simple {
            return Ok(None);
        }
        // Groups have no rows of tables behind them.
        let traced = TracedQuery::plan(planner, query, analyzed, &mut declared).ok();
        Ok(traced.filter(|traced| !traced.sources.is_empty()))
    }

    fn plan(
        planner: &Planner<'_>,
        query: &ast::Query,
        analyzed: &AnalyzedQuery,
        declared: &mut Vec<Option<SqlType>>,
    ) -> Result<TracedQuery> {
        let mut query = query.clone();
        // Without locks no row is passed over.
        let (skip, fetch) = match analyzed.locking.is_empty() {
            true => (None, None),
            false => take_limit(planner, &mut query, declared)?,
        };
        query.locks.clear();
        let mut sources = sources::trace(planner, &mut query, &analyzed.locking)?;
        let mut query = planner
            .query(&query, declared)
            .map_err(|error| match error.state {
                // The query itself was right, so an identity was added to one with aggregates.
                SqlState::GROUPING_ERROR => crate::query::not_with_aggregates(),
                _ => error,
            })?;
        // Items before may be stars: what was added stands at the end.
        let mut first = query.columns.len() - sources.width();
        for source in &mut sources.all {
            first = source.identity.begin_at(first);
        }
        let calls_on_demand = fetch.is_some()
            && in_order::has_own_effects(query.row_plans.bound())
            && in_order::can_take_turns(&query.plan);
        if calls_on_demand {
            let lifted = |plan| {
                in_order::for_first_rows(plan).map_err(crate::query::errors::from_datafusion)
            };
            query.row_plans = Arc::new(query.row_plans.changed(lifted)?);
            query.plan = lifted(query.plan)?;
        }
        query.takes_turns |=
            calls_on_demand || fetch.is_some() && in_order::has_acting_filter(&query.plan);
        if query.takes_turns || in_order::has_advisory_call(&query.plan) {
            query.turns = Some(fetch.as_ref().map_or(usize::MAX, |_| SPARE_ROWS));
        }
        let has_sets = query
            .plan
            .exists(|step| Ok(matches!(step, LogicalPlan::Unnest(_))));
        Ok(TracedQuery {
            is_of_tables: sources.is_complete && matches!(has_sets, Ok(false)),
            calls_on_demand,
            calls_only_read: fetch.is_some()
                && query.turns.is_none()
                && !in_order::may_act(query.row_plans.bound()),
            query,
            width: analyzed.columns.len(),
            sources: sources.all,
            skip,
            fetch,
        })
    }

    /// With SKIP LOCKED, no row is an answer like any other.
    fn may_run_again(&self, ctx: &StatementContext) -> bool {
        let skips = |it: &Source| matches!(it.lock, Some((_, LockWait::SkipLocked)));
        !self.query.has_effects
            && !self.sources.iter().any(skips)
            && ctx.parts.as_ref().is_none_or(|it| it.can_move_on())
    }

    /// Where a row of `table` is that one of this query's rows is made of. `None`: the query has none, or several.
    pub fn key_of(&self, table: ObjectId, row: &[Datum]) -> Option<Key> {
        let mut own = self.sources.iter().filter(|source| source.table == table);
        let source = own.next().filter(|_| own.next().is_none())?;
        source.identity.key(row)
    }

    /// `later`: the rows are read by statements after this one, too. Otherwise routines may write, unless they would be called
    /// for rows beyond LIMIT.
    pub async fn open(
        self: &Arc<Self>,
        ctx: &StatementContext,
        runtime: &Runtime,
        params: &[Datum],
        txn: &mut Transaction,
        later: Option<RowWatch>,
    ) -> Result<TracedRows> {
        let has_calls = later.is_none() && self.query.has_effects && ctx.queue.is_some();
        let skip = Count::scalar(self.skip.as_ref(), params, ctx, runtime).await?;
        let fetch = Count::scalar(self.fetch.as_ref(), params, ctx, runtime).await?;
        let (skip, left) = limits(skip.as_deref(), fetch.as_deref(), params, ctx)?;
        let wanted = left.filter(|_| self.is_of_tables && !self.calls_on_demand);
        let mut rows = TracedRows {
            found: Rows::new(RowSource::Ready(Vec::new()), &self.query),
            asked: None,
            groups: Groups::default(),
            locked: VecDeque::new(),
            was_last_given: false,
            has_met_change: false,
            seen: wanted.map(|_| BTreeSet::new()),
            run: Run {
                query: Arc::clone(self),
                params: params.to_vec(),
                ctx: ctx.clone(),
                later,
                lends: has_calls && self.calls_only_read,
                taken: Mark::before(ctx, self.query.has_effects),
            },
            skip,
            left,
        };
        if has_calls && !self.calls_only_read {
            if self.calls_on_demand {
                if left != Some(0) {
                    let _loan = ctx.lend(txn);
                    rows.start(runtime, None, None).await?;
                }
                return Ok(rows);
            } else if left.is_none() || !in_order::has_own_effects(self.query.row_plans.bound()) {
                rows.seen = None;
                rows.found = Box::pin(Rows::of(&self.query, params, ctx, txn, runtime)).await?;
                return Ok(rows);
            }
        }
        let asked = wanted.map(|rows| rows.saturating_add(skip).saturating_add(SPARE_ROWS));
        rows.start(runtime, asked, Some(txn)).await?;
        Ok(rows)
    }
}

/// Rows of a [`TracedQuery`], locked as they are read.
pub struct TracedRows {
    found: Rows,
    /// The query was asked for so many rows only, and has given that many.
    asked: Option<usize>,
    /// What the rows so far were made of, if the query may run again.
    seen: Option<BTreeSet<Vec<Option<Key>>>>,
    groups: Groups,
    /// Rows that are ready to be given.
    locked: VecDeque<Row>,
    /// Behind a row that was skipped, as at the head of a queue, the next one is likely to be.
    was_last_given: bool,
    /// A row was changed, gone or skipped when its turn came.
    has_met_change: bool,
    run: Run,
    skip: usize,
    left: Option<usize>,
}

/// One execution.
struct Run {
    query: Arc<TracedQuery>,
    params: Vec<Datum>,
    ctx: StatementContext,
    /// Statements after that of `ctx` read rows.
    later: Option<RowWatch>,
    /// Routines get the transaction whenever the query runs.
    lends: bool,
    taken: Mark,
}

impl TracedRows {
    pub fn query(&self) -> &TracedQuery {
        &self.run.query
    }

    /// Where the row is by now that had this key when a cursor was opened. `None`: the transaction has deleted it.
    pub fn key_now(&self, key: Key, txn: &Transaction) -> Result<Option<Key>> {
        self.run.key_now(key, txn)
    }

    /// The next row, with the columns that tell what it is made of.
    pub async fn next(&mut self, txn: &mut Transaction, runtime: &Runtime) -> Result<Option<Row>> {
        while self.left != Some(0) {
            if let Some(row) = self.locked.pop_front() {
                if self.skip > 0 {
                    self.skip -= 1;
                    continue;
                }
                self.left = self.left.map(|left| left - 1);
                return Ok(Some(row));
            }
            let found = if self.run.query.calls_on_demand && self.run.later.is_none() {
                let _loan = self.run.ctx.lend(txn);
                self.found.next().await?
            } else {
                self.unseen(txn, runtime).await?
            };
            let Some(row) = found else {
                break;
            };
            self.run.ctx.pace().await?;
            if let Some((keys, mode)) = self.locks_ahead(txn, &row) {
                txn.lock_ahead(keys, mode).await?;
            }
            let (run, locked) = (&self.run, &mut self.locked);
            let found = self.groups.lock(run, txn, runtime, row, locked).await?;
            self.has_met_change |= found >= Locked::Changed;
            self.was_last_given = !self.locked.is_empty();
        }
        Ok(None)
    }

    /// The locks of this row and the next ones, in the order in which they would be taken one by one. `None`: that would spare no exchange.
    fn locks_ahead(&self, txn: &Transaction, row: &Row) -> Option<(Vec<Key>, LockMode)> {
        let sources = || self.run.query.sources.iter().filter(|it| it.lock.is_some());
        let mut modes = sources().filter_map(|it| Some(it.lock?.0));
        let (ahead, mode) = (self.rows_ahead(), modes.next()?);
        let mut own = sources().filter_map(|it| it.identity.key(row));
        if ahead < 2 || modes.any(|it| it != mode) || !own.any(|key| txn.is_far(&key, mode)) {
            return None;
        }
        let rows = std::iter::once(row)
            .chain(self.found.ready())
            .take(ahead.min(KEYS_AHEAD));
        let keys = rows.flat_map(|row| sources().filter_map(|it| it.identity.key(row)));
        let mut seen = BTreeSet::new();
        let keys = Vec::from_iter(keys.filter(|key| seen.insert(key.clone())).take(KEYS_AHEAD));
        Some((keys, mode))
    }

    /// How many of the next rows may be locked together: none that could lie beyond the LIMIT.
    fn rows_ahead(&self) -> usize {
        let query = &self.run.query;
        let locks = query.sources.iter().filter(|it| it.lock.is_some());
        match self.left {
            _ if self.run.later.is_some() => 0,
            None => usize::MAX,
            Some(left) if self.was_last_given && query.is_of_tables && locks.count() == 1 => {
                left.saturating_add(self.skip)
            }
            Some(_) => 0,
        }
    }

    /// Runs the query, for its first `rows` if the row executor takes it.
    async fn start(
        &mut self,
        runtime: &Runtime,
        rows: Option<usize>,
        txn: Option<&mut Transaction>,
    ) -> Result<()> {
        let Run {
            query, params, ctx, ..
        } = &self.run;
        let mut txn = txn.filter(|_| self.run.lends);
        let (query, ctx) = (
            &query.query,
            StatementContext {
                calls: None,
                ..ctx.clone()
            },
        );
        if let Some(rows) = rows.filter(|rows| *rows <= MAX_ASKED_ROWS) {
            let _loan = txn.as_deref_mut().map(|txn| ctx.lend(txn));
            let request = query.by_rows(params, &ctx, runtime).first(rows);
            if let Outcome::Rows(RowSource::Ready(first)) = Box::pin(request.run()).await? {
                self.asked = Some(rows).filter(|rows| first.len() == *rows);
                self.found = Rows::new(RowSource::Ready(first), query);
                return Ok(());
            }
        }
        self.asked = None;
        self.found = match txn {
            Some(txn) => Box::pin(Rows::of(query, params, &self.run.ctx, txn, runtime)).await?,
            None => Rows::new(runtime.execute(query, params, ctx).await?.rows, query),
        };
        Ok(())
    }

    /// The query's next row. A later run has the same snapshot, but may give rows that sort alike in another order.
    async fn unseen(&mut self, txn: &mut Transaction, runtime: &Runtime) -> Result<Option<Row>> {
        loop {
            match (self.found.next().await?, self.asked) {
                (None, None) => return Ok(None),
                (None, Some(rows)) => self.start(runtime, Some(rows * GROWTH), Some(txn)).await?,
                (Some(row), asked) => {
                    let Some(seen) = &mut self.seen else {
                        return Ok(Some(row));
                    };
                    let keys = self
                        .run
                        .query
                        .sources
                        .iter()
                        .map(|it| it.identity.key(&row))
                        .collect();
                    let is_new = if asked.is_some() {
                        seen.insert(keys)
                    } else {
                        !seen.contains(&keys)
                    };
                    if is_new {
                        return Ok(Some(row));
                    }
                }
            }
        }
    }
}

impl Run {
    fn key_now(&self, key: Key, txn: &Transaction) -> Result<Option<Key>> {
        match &self.later {
            Some(watch) => txn.follow_row(watch, key),
            None => Ok(Some(key)),
        }
    }

    /// Locks the rows of tables that a row is made of.
    async fn lock(&self, txn: &mut Transaction, row: &[Datum]) -> Result<Locked> {
        let ctx = &self.ctx;
        let mut locked = Locked::Same;
        txn.note_explicit_locks();
        for source in &self.query.sources {
            let (Some((mode, wait)), Some(key)) = (source.lock, source.identity.key(row)) else {
                continue;
            };
            let policy = match wait {
                LockWait::Block => ctx.wait_policy(),
                LockWait::NoWait => WaitPolicy::NoWait,
                LockWait::SkipLocked => WaitPolicy::SkipLocked,
            };
            let found = txn.lock_seen_row(&key, mode, policy, ctx.view.at).await;
            match found.map_err(|it| row_lock_error(it, policy, &ctx.catalog, &key))? {
                // The query does not see what later statements have written.
                LockedRow::Unchanged(Some(_))
                    if self.later.is_some() && txn.has_written(&key)? =>
                {
                    if self.key_now(key.clone(), txn)? != Some(key) {
                        return Ok(Locked::Gone);
                    }
                    locked = locked.max(Locked::Written);
                }
                LockedRow::Unchanged(Some(_)) => {}
                LockedRow::Changed(Some(_)) => locked = Locked::Changed,
                LockedRow::Changed(None) => {
                    // As PostgreSQL does for a row that has moved to another partition.
                    for place in source.identity.other_places(&key) {
                        if ctx
                            .view
                            .shards
                            .get(&place, types::Timestamp::MAX)
                            .await?
                            .is_some()
                        {
                            return Err(Error::new(
                                SqlState::SERIALIZATION_FAILURE,
                                "tuple to be locked was already moved to another region due to concurrent update",
                            ));
                        }
                    }
                    return Ok(Locked::Gone);
                }
                LockedRow::Skipped | LockedRow::Unchanged(None) => return Ok(Locked::Gone),
            }
        }
        Ok(locked)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Locked {
    Same,
    /// The transaction has written something it is made of since the cursor was opened.
    Written,
    /// Something it is made of was committed after the snapshot.
    Changed,
    /// Deleted, or locked by another transaction and to be skipped.
    Gone,
}

fn lock_mode(strength: LockStrength) -> LockMode {
    match strength {
        LockStrength::KeyShare => LockMode::KeyShare,
        LockStrength::Share => LockMode::Share,
        LockStrength::NoKeyUpdate => LockMode::NoKeyUpdate,
        LockStrength::Update => LockMode::Update,
    }
}

/// Takes OFFSET and LIMIT out of a query.
fn take_limit(
    planner: &Planner<'_>,
    query: &mut ast::Query,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<(Option<Count>, Option<Count>)> {
    let (mut limit, mut offset) = (None, None);
    if let Some(ast::LimitClause::LimitOffset {
        limit: rows,
        offset: skipped,
        ..
    }) = query.limit_clause.take()
    {
        limit = rows;
        offset = skipped.map(|offset| offset.value);
    }
    if let Some(fetch) = query.fetch.take() {
        if fetch.with_ties {
            return Err(Error::unsupported("FOR UPDATE with FETCH … WITH TIES"));
        }
        let one = || ast::Expr::Value(ast::Value::Number("1".into(), false).into());
        limit = Some(fetch.quantity.unwrap_or_else(one));
    }
    let schema = DFSchema::empty();
    let mut compiled = |expr: Option<ast::Expr>| -> Result<Option<Count>> {
        let Some(expr) = expr else {
            return Ok(None);
        };
        let target = Some((&SqlType::Int8, CastContext::Assignment));
        let bound = planner.scalar(&expr, &schema, target, declared)?;
        let input = Input {
            schema: &schema,
            places: None,
        };
        if let Some(scalar) = Scalar::compile(&bound, &input) {
            return Ok(Some(Count::Scalar(scalar)));
        }
        let query = select(vec![ast::SelectItem::UnnamedExpr(expr)], Vec::new(), None)?;
        Ok(Some(Count::Query(Box::new(
            planner.query(&query, declared)?,
        ))))
    };
    Ok((compiled(offset)?, compiled(limit)?))
}

/// What LIMIT or OFFSET says.
enum Count {
    Scalar(Scalar),
    /// Of one value.
    Query(Box<AnalyzedQuery>),
}

impl Count {
    async fn scalar<'c>(
        count: Option<&'c Count>,
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Option<Cow<'c, Scalar>>> {
        Ok(match count {
            None => None,
            Some(Count::Scalar(scalar)) => Some(Cow::Borrowed(scalar)),
            Some(Count::Query(query)) => {
                let set = Box::pin(runtime.execute(query, params, ctx.clone())).await?;
                let row = Rows::new(set.rows, query).next().await?;
                let value = row.and_then(|mut row| row.pop());
                value.map(|value| Cow::Owned(Scalar::Constant(value)))
            }
        })
    }
}
