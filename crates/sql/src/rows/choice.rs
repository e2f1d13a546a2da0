//! Which plan and which executor run a query.
//!
//! A plan is made for the parameters of one execution and kept for the next ones, as long as its statistics are the newest.
//! An execution that takes [`WRONG_BY`] times what was expected is planned again for its own parameters. One that takes
//! [`PATIENCE`] times what DataFusion would is left to that.

use super::attempts::Attempts;
use super::calls::Calls;
use super::planner::{Plan, Planned, Planner};
use super::run::reads::Reads;
use super::run::{Answer, Given, Limits, Stop};
use super::subplans::Subplans;
use super::tables::Tables;
use super::turns;
use crate::context::StatementContext;
use crate::direct::scalar::is_large;
use crate::explain::profile::Part;
use crate::query::{AnalyzedQuery, Runtime, virtual_table};
use crate::response::RowSource;
use crate::statistics::{TableStatistics, WRONG_BY};
use crate::table_codec::{Spans, prefix_span};
use datafusion::logical_expr::LogicalPlan;
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use txn::kv::{Key, Value};
use types::{Datum, MaybeReady, Result, key};

pub(super) const PATIENCE: f64 = 3.0;
/// A query with so many may take long to plan, which is work for the threads that compute.
const MANY_SCANS: usize = 8;
/// Work that may be done on the thread of a session.
pub(super) const SHORT_WORK: f64 = 2000.0;
/// A query is not planned a second time to spare less.
const WORTH_PLANNING: f64 = 500.0;
/// What DataFusion is taken to need for a recursion: it plans and reads anew for each round.
const RECURSION_WORK: f64 = 2_000_000.0;
/// A plan that cannot be given up after its calls is not chosen for more, whatever DataFusion would take. It is for up to so much where
/// DataFusion might make calls that a LIMIT spares.
const MAX_ACTING_WORK: f64 = 200_000.0;
/// How often a plan's statistics are looked at.
const CHECK_MICROS: i64 = 1_000_000;
/// They are also looked at when executions grow beyond so many times their estimate, as in a routine that fills its table.
const OUTGROWN_BY: f64 = 4.0;
/// After two executions in a row that were given up, only one in so many is tried.
const RETRY_EVERY: u32 = 16;

/// The setting `phantom.executor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Executor {
    /// The one with the lower estimate.
    #[default]
    Auto,
    /// Whatever the estimates, for all queries that this executor can run.
    Rows,
    /// For all queries that the direct executor does not take.
    DataFusion,
}

/// What the row executor has made of a query.
pub enum Outcome {
    Rows(RowSource),
    /// DataFusion will be quicker.
    TooMany,
    Unsupported,
}

/// What the row executor keeps of one query.
pub struct RowPlans {
    /// The query as it was bound, without what is done to its subqueries for DataFusion.
    pub(super) bound: LogicalPlan,
    /// DataFusion would run a part of the query again and again.
    repeats: bool,
    tables: OnceLock<Tables>,
    /// Why no execution can run here.
    pub(super) refusal: OnceLock<&'static str>,
    /// It was planned, and has calls that may have to wait. If DataFusion runs it, that is as if it were refused.
    pub(super) calls_routines: AtomicBool,
    /// Of a query that is refused.
    pub(super) subplans: OnceLock<Subplans>,
    kept: RwLock<Option<Arc<Kept>>>,
    /// Executions since the last one that was not given up.
    misses: AtomicU32,
}

/// A plan, and what is known of its executions.
pub(super) struct Kept {
    pub plan: Plan,
    statistics: Vec<(u32, Arc<TableStatistics>)>,
    /// When they were last seen to be the newest, and the version of all statistics then.
    checked_micros: AtomicI64,
    version: AtomicU32,
    /// Work of an execution: the estimate, then about that of the last one.
    expected: AtomicU32,
}

/// One execution of a query.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub(super) query: &'a AnalyzedQuery,
    pub(super) params: &'a [Datum],
    pub(super) ctx: &'a StatementContext,
    runtime: &'a Runtime,
    pub(super) purpose: Purpose,
    rows: usize,
    known: Option<&'a (Key, Option<Value>)>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Run,
    Explain,
}

/// What has come of a request.
pub(super) enum Verdict {
    Ran(Arc<Kept>, Answer),
    /// It was only to be planned.
    Chosen(Arc<Kept>),
    Costly(Arc<Kept>),
    GivenUp,
    Refused(&'static str),
}

impl std::fmt::Debug for RowPlans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RowPlans")
    }
}

impl AnalyzedQuery {
    /// An execution that is offered to the row executor.
    pub fn by_rows<'a>(
        &'a self,
        params: &'a [Datum],
        ctx: &'a StatementContext,
        runtime: &'a Runtime,
    ) -> Request<'a> {
        Request {
            query: self,
            params,
            ctx,
            runtime,
            purpose: Purpose::Run,
            rows: usize::MAX,
            known: None,
        }
    }
}

impl<'a> Request<'a> {
    /// Only so many of the first rows are wanted.
    pub fn first(self, rows: usize) -> Self {
        Request { rows, ..self }
    }

    /// This key has this value at the snapshot: see [`RowPlans::first_key`].
    pub fn knowing(self, known: Option<&'a (Key, Option<Value>)>) -> Self {
        Request { known, ..self }
    }

    /// Runs it, if the row executor is the one for it.
    pub async fn run(self) -> Result<Outcome> {
        let mut verdict = self.query.row_plans.decide(self).await?;
        if !matches!(verdict, Verdict::Ran(..)) {
            let reason = super::Choice::of(&mut verdict);
            tracing::debug!(
                reason = reason.reason(true),
                "the row executor leaves a query"
            );
        }
        if let Some(profile) = &self.ctx.profile {
            let choice = super::Choice::of(&mut verdict);
            profile.note_query(self.query, |it| {
                it.choice = Some(choice.after(it.choice.take()))
            });
        }
        Ok(match verdict {
            Verdict::Ran(_, answer) => Outcome::Rows(match answer.source {
                Some(source) => source,
                None => RowSource::counted(answer.rows, answer.memory),
            }),
            Verdict::Refused(_) => Outcome::Unsupported,
            // The direct executor may have a way.
            Verdict::Costly(kept) if kept.plan.acts => Outcome::Unsupported,
            _ => Outcome::TooMany,
        })
    }

    /// Whether the plan's rows may be pulled. Calls that act must all be wanted, and nothing may force the execution to DataFusion
    /// after them.
    fn may_pull(&self, plan: &Plan, of: &RowPlans) -> bool {
        let (query, parts, queue) = (self.query, self.ctx.parts.as_ref(), self.ctx.queue.as_ref());
        // A reader that does not take turns may lend the transaction only for the rows of DataFusion, which come later.
        let is_lent =
            || query.turns.is_some() || queue.is_none_or(|it| !it.lent.lock().has_ended());
        let is_whole = self.rows == usize::MAX && std::ptr::eq(of, Arc::as_ptr(&query.row_plans));
        let common = parts.and_then(|it| it.common_rows());
        let can_share = |calls: &Calls| {
            common.is_none_or(|all| {
                of.tables().common.is_empty() || !calls.stops_in_common && !all.has_batches()
            })
        };
        plan.calls.as_ref().is_some_and(can_share)
            && (!plan.acts || is_whole && (!plan.calls_routines || is_lent()))
    }

    /// For EXPLAIN: it is planned, and does not run.
    pub(super) fn explained(self) -> Self {
        Request {
            purpose: Purpose::Explain,
            ..self
        }
    }
}

impl RowPlans {
    /// `repeats`: DataFusion would run a part of the query for each row. `has_effects`: it locks rows or has effects that
    /// this executor cannot have.
    pub fn new(bound: LogicalPlan, repeats: bool, has_effects: bool) -> RowPlans {
        RowPlans {
            bound,
            repeats,
            tables: OnceLock::new(),
            refusal: if has_effects {
                "effects".into()
            } else {
                OnceLock::new()
            },
            calls_routines: AtomicBool::default(),
            subplans: OnceLock::new(),
            kept: RwLock::default(),
            misses: AtomicU32::default(),
        }
    }

    /// Those of another query, which `change` makes of this one by a step without effects.
    pub fn changed(
        &self,
        change: impl FnOnce(LogicalPlan) -> Result<LogicalPlan>,
    ) -> Result<RowPlans> {
        Ok(RowPlans {
            refusal: self.refusal.clone(),
            ..RowPlans::new(change(self.bound.clone())?, self.repeats, false)
        })
    }

    /// The key of the row that an execution is likely to read first. It may come with the snapshot, in one exchange.
    pub fn first_key(&self, params: &[Datum], ctx: &StatementContext) -> Option<Vec<u8>> {
        let kept = self
            .kept
            .read()
            .clone()
            .filter(|kept| params.len() >= kept.plan.parameters)?;
        let scan = kept.plan.output.node.first_scan()?;
        let is_known = scan.bounds.iter().all(|bound| bound.subqueries.is_empty());
        is_known.then(|| scan.path.point_ahead(params, ctx))?
    }

    /// All keys that can matter to an execution, if the plan of the last ones tells.
    pub fn spans_ahead(&self, params: &[Datum], ctx: &StatementContext) -> Option<Spans> {
        let kept = self.kept.read().clone()?;
        super::with_stack(|| kept.plan.spans_ahead(params, ctx))
    }

    pub(crate) fn bound(&self) -> &LogicalPlan {
        &self.bound
    }

    /// The plan of the last executions, as EXPLAIN shows it.
    pub(crate) fn kept_plan(&self) -> Option<crate::explain::PlanNode> {
        let (kept, catalogs) = (self.kept.read().clone()?, &self.tables().catalogs);
        Some(super::with_stack(|| {
            super::explain::tree(&kept.plan, catalogs, &[], &[])
        }))
    }

    pub(super) fn tables(&self) -> &Tables {
        self.tables.get_or_init(|| Tables::of(&self.bound))
    }

    pub(super) async fn decide(&self, request: Request<'_>) -> Result<Verdict> {
        let Request {
            params,
            ctx,
            runtime,
            ..
        } = request;
        if let Some(queue) = &ctx.queue
            && self.calls_routines.load(Relaxed)
        {
            queue.answers.forget();
        }
        if let Some(what) = self.obstacle(&request) {
            return Ok(Verdict::Refused(what));
        }
        // EXPLAIN does not take the turn of an execution.
        let turns = u32::from(request.purpose == Purpose::Run);
        if ctx.settings.executor == Executor::Auto
            && self.misses.load(Relaxed) >= 2
            && !self
                .misses
                .fetch_add(turns, Relaxed)
                .is_multiple_of(RETRY_EVERY)
        {
            return Ok(Verdict::GivenUp);
        }
        let mut known = self.kept.read().clone();
        if let Some(kept) = &known
            && !kept.is_recent(ctx, runtime)
            && !Box::pin(self.is_current(kept, ctx, runtime)).await
        {
            known = None;
        }
        let mut reads = Reads::knowing(request.known);
        let mut catalogs = Vec::new();
        for table in &self.tables().catalogs {
            catalogs.push(Box::pin(virtual_table::source(table, ctx, runtime.columns())).await?);
        }
        let (mut is_second, mut exceeded) = (false, None);
        // Each turn but the last makes a catalog current, or is the first to take too long.
        loop {
            let given = Given {
                ctx,
                params,
                catalogs: &catalogs,
                rows: request.rows,
            };
            let kept = match known
                .take()
                .filter(|kept| params.is_empty() || kept.is_cheaper(ctx))
                .filter(|kept| kept.plan.fits(params, ctx))
            {
                Some(kept) => kept,
                None => match Box::pin(self.plan(&request, &given, is_second)).await {
                    Ok(kept) => kept,
                    Err(what) => return Ok(Verdict::Refused(self.refusal.get_or_init(|| what))),
                },
            };
            // DataFusion computes apart from the session, which then hears a cancel request at once. But it follows no index,
            // and plans long for the rows that it takes from a constant, and again for each round or outer row.
            let has_rows = !self.tables().stored.is_empty() || self.tables().has_sets;
            let may_pull = request.may_pull(&kept.plan, self);
            let plans_often = self.repeats || self.tables().has_recursion;
            if !plans_often && kept.plan.growing.iter().any(|it| it.grows(params))
                || !has_rows && kept.has_large_value(params)
            {
                return Ok(Verdict::Refused("large values"));
            } else if kept.plan.acts && !may_pull {
                return Ok(Verdict::Refused("effects"));
            } else if !kept.is_cheaper(ctx) {
                return Ok(Verdict::Costly(kept));
            } else if request.purpose == Purpose::Explain {
                return Ok(Verdict::Chosen(kept));
            } else if kept.plan.calls_routines && ctx.queue.is_none() {
                return Ok(Verdict::Refused("routines"));
            }
            let limits = kept.limits(ctx, is_second);
            // The same plan would run into the same limit again.
            let attempt = Some([kept.plan.work, limits.rival].map(f64::to_bits));
            if attempt == exceeded && !kept.plan.acts {
                break;
            }
            // Once it has had effects, it could not begin again for that.
            let outdated = catalogs.iter().position(|it| it.is_outdated);
            let flow = match outdated.filter(|_| kept.plan.acts) {
                Some(number) => Err(Stop::Outdated(number)),
                None if kept.plan.acts && request.query.turns.is_some() => {
                    let (kept, reads) = (Arc::clone(&kept), std::mem::take(&mut reads));
                    Box::pin(turns::start(request.query, kept, &given, reads, limits)).await
                }
                None => {
                    let attempts = Attempts::new(&kept, given, &mut reads, limits);
                    attempts.run(may_pull, None).await
                }
            };
            match flow {
                Ok(answer) => {
                    kept.note_work(answer.work);
                    if self.misses.load(Relaxed) > 0 {
                        self.misses.store(0, Relaxed);
                    }
                    return Ok(Verdict::Ran(kept, answer));
                }
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::TooMuchWork) if !is_second => is_second = true,
                Err(Stop::Outdone) if !is_second => (is_second, exceeded) = (true, attempt),
                Err(Stop::Outdated(number)) => {
                    let table = &self.tables().catalogs[number];
                    let current = virtual_table::current(table, ctx, runtime.columns());
                    catalogs[number] = Box::pin(current).await?;
                    known = Some(kept).filter(|it| it.plan.acts);
                }
                // The direct executor may have a way.
                Err(_) if kept.plan.acts => return Ok(Verdict::Refused("effects")),
                Err(_) => break,
            }
        }
        self.misses.fetch_add(1, Relaxed);
        Ok(Verdict::GivenUp)
    }

    fn obstacle(&self, request: &Request<'_>) -> Option<&'static str> {
        if request.ctx.settings.executor == Executor::DataFusion {
            Some("phantom.executor set to datafusion")
        } else if request.params.len() < request.query.parameter_types.len()
            && request.purpose != Purpose::Explain
        {
            Some("missing parameters")
        } else {
            self.refusal.get().copied()
        }
    }

    /// `is_doubted`: the last plan was far from its estimates.
    async fn plan(
        &self,
        request: &Request<'_>,
        given: &Given<'_>,
        is_doubted: bool,
    ) -> Planned<Arc<Kept>> {
        let Request {
            query,
            ctx,
            runtime,
            ..
        } = *request;
        let (types, timer) = (&query.parameter_types, ctx.timer());
        let version = runtime.statistics.version();
        let statistics = runtime
            .statistics
            .of_tables(&self.tables().stored, ctx, is_doubted)
            .await;
        if self.tables().scans >= MANY_SCANS {
            ctx.env.spawn.make_way().await;
        }
        let planner = |runs_bodies, keeps_sets, has_few_loops| Planner {
            runs_bodies,
            keeps_sets,
            has_few_loops,
            ctx,
            // A generic plan has none.
            params: request.params.get(..types.len()).unwrap_or_default(),
            statistics: &statistics,
            catalogs: given.catalogs,
            common: &self.tables().common,
            made: Default::default(),
        };
        let is_whole = std::ptr::eq(self, Arc::as_ptr(&query.row_plans));
        let rows = match query.turns {
            Some(rows) if is_whole && request.rows == usize::MAX => rows,
            _ => request.rows,
        };
        let plan = |runs_bodies, keeps_sets| {
            let plan = |few| planner(runs_bodies, keeps_sets, few).plan(&self.bound, types, rows);
            let first = plan(false)?;
            // Subqueries are planned before the rows around them are known.
            let second =
                (first.work_for_loops > WORTH_PLANNING.max(first.work / 2.0)).then(|| plan(true));
            match second {
                Some(Ok(second)) if second.work < first.work / 2.0 => Ok(second),
                _ => Planned::Ok(first),
            }
        };
        // A function that is called chooses an executor for itself.
        let mut plan = match self.tables().has_bodies.then(|| plan(true, false)) {
            Some(Ok(it)) if it.work <= it.batch_work || ctx.settings.executor == Executor::Rows => {
                it
            }
            _ => match plan(false, false) {
                Err(super::bind::REPEATED) => plan(false, true).or(Err(super::bind::REPEATED))?,
                planned => planned?,
            },
        };
        self.calls_routines
            .store(plan.calls_routines || plan.acts, Relaxed);
        if self.repeats {
            plan.batch_work = f64::INFINITY;
        } else if self.tables().has_recursion {
            plan.batch_work = plan.batch_work.max(RECURSION_WORK);
        }
        let kept = Arc::new(Kept {
            expected: (plan.work as u32).into(),
            plan,
            statistics,
            checked_micros: ctx.settings.statement_micros.into(),
            version: version.into(),
        });
        *self.kept.write() = Some(Arc::clone(&kept));
        timer.end(Part::Planning, 0);
        Ok(kept)
    }

    async fn is_current(&self, kept: &Kept, ctx: &StatementContext, runtime: &Runtime) -> bool {
        kept.checked_micros
            .store(ctx.settings.statement_micros, Relaxed);
        kept.version.store(runtime.statistics.version(), Relaxed);
        let newest = runtime
            .statistics
            .of_tables(&self.tables().stored, ctx, false)
            .await;
        let is_same = newest
            .iter()
            .zip(&kept.statistics)
            .all(|(new, old)| Arc::ptr_eq(&new.1, &old.1));
        if !is_same {
            // Otherwise an execution that is canceled now would leave it as checked.
            *self.kept.write() = None;
        }
        is_same
    }
}

impl Kept {
    fn is_recent(&self, ctx: &StatementContext, runtime: &Runtime) -> bool {
        self.version.load(Relaxed) == runtime.statistics.version()
            && (ctx.settings.statement_micros - self.checked_micros.load(Relaxed)).abs()
                < CHECK_MICROS
    }

    pub(super) fn has_large_value(&self, params: &[Datum]) -> bool {
        params.iter().any(is_large)
            || self
                .plan
                .growing
                .iter()
                .any(|it| it.makes_large_value(params))
    }

    pub(super) fn expected(&self) -> f64 {
        f64::from(self.expected.load(Relaxed))
    }

    fn note_work(&self, work: f64) {
        let expected = self.expected();
        if !(expected * 0.75..=expected / 0.75 + 20.0).contains(&work) {
            self.expected.store(work as u32, Relaxed);
            if work > expected.max(OUTGROWN_BY * self.plan.work) {
                self.checked_micros.store(0, Relaxed);
            }
        }
    }

    pub(super) fn rival_work(&self, ctx: &StatementContext) -> f64 {
        match &self.plan.calls {
            _ if ctx.settings.executor == Executor::Rows => f64::INFINITY,
            Some(calls) if calls.ends_early => MAX_ACTING_WORK,
            _ if self.plan.acts => self.plan.batch_work.min(MAX_ACTING_WORK),
            _ => self.plan.batch_work,
        }
    }

    /// `is_second`: the plan was made because another took too long.
    fn limits(&self, ctx: &StatementContext, is_second: bool) -> Limits {
        let rival = self.rival_work(ctx);
        Limits {
            work: match is_second {
                true => f64::INFINITY,
                false => SHORT_WORK.max(WRONG_BY * self.expected()),
            },
            // The cost of pairs has its margin already.
            rival: PATIENCE * rival - (PATIENCE - 1.0) * rival.min(self.plan.output.pair_work),
        }
    }

    fn is_cheaper(&self, ctx: &StatementContext) -> bool {
        self.plan.work <= self.rival_work(ctx)
    }

    pub(super) fn catch_up(&self, given: &Given<'_>, reads: &Reads, work: f64) -> MaybeReady<()> {
        let narrow = super::with_stack(|| self.plan.spans_ahead(given.params, given.ctx));
        let spans = narrow.unwrap_or_else(|| {
            // Of partitions, only a sample has statistics.
            let planned = self.statistics.iter().map(|(data_id, _)| *data_id);
            let tables = BTreeSet::from_iter(planned.chain(reads.far_tables()));
            let whole = |data_id| prefix_span(&key::table_prefix(data_id));
            tables.into_iter().map(whole).collect()
        });
        let (view, saving) = (&given.ctx.view, Duration::from_micros(work as u64));
        view.shards.catch_up(&spans, view.at, saving)
    }
}
