//! Which plan and which executor run a query.
//!
//! A plan is made for the parameters of one execution and kept for the next ones, as long as its statistics are the newest.
//! An execution that takes [`WRONG_BY`] times what was expected is planned again for its own parameters. One that takes
//! [`PATIENCE`] times what DataFusion would is left to that.

use super::planner::{Plan, Planned, Planner};
use super::run::reads::Reads;
use super::run::{Answer, Flow, Given, Stop, attempt};
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::direct::scalar::is_large;
use crate::pg_catalog::VirtualTable;
use crate::query::{AnalyzedQuery, Runtime, common_rows, nested, table_of, virtual_table};
use crate::response::RowSource;
use crate::statistics::TableStatistics;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use parking_lot::RwLock;
use std::sync::atomic::{AtomicI64, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use types::{Datum, Result};

const WRONG_BY: f64 = 100.0;
const PATIENCE: f64 = 3.0;
/// Work that may be done on the thread of a session, and at all.
const SHORT_WORK: f64 = 2000.0;
const MAX_WORK: f64 = 2_000_000.0;
/// Each exchange repeats the work before it.
const MAX_EXCHANGES: usize = 100;
/// How often a plan's statistics are looked at.
const CHECK_MICROS: i64 = 1_000_000;
/// After two executions in a row that were given up, only one in so many is tried.
const RETRY_EVERY: u32 = 16;

/// The setting `phantom.executor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Executor {
    #[default]
    Auto,
    /// Whatever the estimates, for all queries that this executor can run.
    Rows,
    DataFusion,
}

pub enum Outcome {
    Rows(RowSource),
    /// DataFusion will be quicker.
    TooMany,
    Unsupported,
}

/// What the row executor keeps of one query.
#[derive(Default)]
pub struct RowPlans {
    /// The query as it was bound, without what is done to its subqueries for DataFusion. `None`: it has effects.
    bound: Option<LogicalPlan>,
    inputs: OnceLock<Inputs>,
    refusal: OnceLock<&'static str>,
    kept: RwLock<Option<Arc<Kept>>>,
    /// Executions since the last one that was not given up.
    misses: AtomicU32,
}

#[derive(Default)]
struct Inputs {
    tables: Vec<Arc<Table>>,
    catalogs: Vec<Arc<VirtualTable>>,
    /// DataFusion would run a part of the query again and again.
    repeats: bool,
}

struct Kept {
    plan: Plan,
    statistics: Vec<(u32, Arc<TableStatistics>)>,
    /// When they were last seen to be the newest, and the version of all statistics then.
    checked_micros: AtomicI64,
    version: AtomicU32,
    /// Work of an execution: the estimate, then about that of the last one.
    expected: AtomicU32,
}

/// What has come of an execution.
enum Verdict {
    Ran(Arc<Kept>, Answer),
    /// It was only to be planned.
    Chosen(Arc<Kept>),
    Costly(Arc<Kept>),
    GivenUp,
    Refused(&'static str),
}

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Run,
    Explain,
    Measure,
}

impl std::fmt::Debug for RowPlans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RowPlans")
    }
}

impl AnalyzedQuery {
    /// Runs the query on the row executor, if that is the one for it.
    pub async fn run_by_rows(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> Result<Outcome> {
        Ok(
            match self
                .row_plans
                .decide(self, params, ctx, runtime, Purpose::Run)
                .await?
            {
                Verdict::Ran(_, answer) => {
                    Outcome::Rows(RowSource::counted(answer.rows, answer.memory))
                }
                Verdict::Refused(_) => Outcome::Unsupported,
                _ => Outcome::TooMany,
            },
        )
    }

    /// The lines of its plan, none if it is left to another executor, and the reason for the choice. `analyze`: it runs.
    pub async fn explain_rows(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
        analyze: bool,
    ) -> Result<(Vec<String>, String)> {
        let plans = &self.row_plans;
        let costs = |plan: &Plan| {
            format!(
                "estimated cost {:.0} by rows, {:.0} in DataFusion",
                plan.output.node.estimate.total(),
                plan.batch_work
            )
        };
        let shown = |plan: &Plan, answer| {
            (
                super::explain::lines(plan, &plans.inputs(self).catalogs, answer),
                costs(plan),
            )
        };
        Ok(
            match plans
                .decide(
                    self,
                    params,
                    ctx,
                    runtime,
                    if analyze {
                        Purpose::Measure
                    } else {
                        Purpose::Explain
                    },
                )
                .await?
            {
                Verdict::Ran(kept, answer) => shown(&kept.plan, Some(&answer)),
                Verdict::Chosen(kept) => shown(&kept.plan, None),
                Verdict::Costly(kept) => (Vec::new(), costs(&kept.plan)),
                Verdict::GivenUp => (
                    Vec::new(),
                    "the row executor met more rows than estimated".into(),
                ),
                Verdict::Refused(what) => (Vec::new(), format!("the query has {what}")),
            },
        )
    }
}

impl RowPlans {
    pub fn new(bound: Option<LogicalPlan>) -> RowPlans {
        RowPlans {
            bound,
            ..RowPlans::default()
        }
    }

    async fn decide(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        ctx: &StatementContext,
        runtime: &Runtime,
        purpose: Purpose,
    ) -> Result<Verdict> {
        if let Some(what) = self.obstacle(query, params, ctx) {
            return Ok(Verdict::Refused(what));
        }
        if self.misses.load(Relaxed) >= 2
            && !self
                .misses
                .fetch_add(1, Relaxed)
                .is_multiple_of(RETRY_EVERY)
        {
            return Ok(Verdict::GivenUp);
        }
        let mut catalogs = Vec::new();
        for table in &self.inputs(query).catalogs {
            catalogs.push(Box::pin(virtual_table::rows(table, ctx, runtime.columns())).await?);
        }
        let given = Given {
            ctx,
            params,
            catalogs: &catalogs,
            is_measured: purpose == Purpose::Measure,
        };
        let mut known = self.kept.read().clone();
        if let Some(kept) = &known
            && !kept.is_recent(ctx, runtime)
            && !Box::pin(self.is_current(kept, query, ctx, runtime)).await
        {
            known = None;
        }
        let mut reads = Reads::default();
        for is_second in [false, true] {
            let kept = match known
                .take()
                .filter(|kept| params.is_empty() || kept.is_cheaper(ctx))
            {
                Some(kept) => kept,
                None => match Box::pin(self.plan(query, &given, runtime, is_second)).await {
                    Ok(kept) => kept,
                    Err(what) => return Ok(Verdict::Refused(self.refusal.get_or_init(|| what))),
                },
            };
            if kept
                .plan
                .growing
                .iter()
                .any(|it| it.makes_large_value(params))
            {
                return Ok(Verdict::Refused("large values"));
            } else if !kept.is_cheaper(ctx) {
                return Ok(Verdict::Costly(kept));
            } else if purpose == Purpose::Explain {
                return Ok(Verdict::Chosen(kept));
            }
            let most = (PATIENCE * kept.rival_work(ctx)).min(MAX_WORK);
            let limit = if is_second {
                most
            } else {
                most.min(SHORT_WORK.max(WRONG_BY * f64::from(kept.expected.load(Relaxed))))
            };
            match kept.run(&given, &mut reads, limit).await {
                Ok(answer) => {
                    if self.misses.load(Relaxed) > 0 {
                        self.misses.store(0, Relaxed);
                    }
                    return Ok(Verdict::Ran(kept, answer));
                }
                Err(Stop::Failed(error)) => return Err(*error),
                Err(Stop::TooMuchWork) if limit < MAX_WORK => {}
                Err(_) => break,
            }
        }
        self.misses.fetch_add(1, Relaxed);
        Ok(Verdict::GivenUp)
    }

    fn obstacle(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<&'static str> {
        if self.bound.is_none() || !query.locking.is_empty() {
            Some("effects")
        } else if ctx.settings.executor == Executor::DataFusion {
            Some("phantom.executor set to datafusion")
        } else if params.len() < query.parameter_types.len() || params.iter().any(is_large) {
            Some("large or missing parameters")
        } else {
            self.refusal.get().copied()
        }
    }

    /// `is_doubted`: the last plan was far from its estimates.
    async fn plan(
        &self,
        query: &AnalyzedQuery,
        given: &Given<'_>,
        runtime: &Runtime,
        is_doubted: bool,
    ) -> Planned<Arc<Kept>> {
        let (
            Given {
                ctx,
                params,
                catalogs,
                ..
            },
            inputs,
        ) = (*given, self.inputs(query));
        let version = runtime.statistics.version();
        let statistics = runtime
            .statistics
            .of_tables(&inputs.tables, ctx, is_doubted)
            .await;
        let planner = Planner {
            ctx,
            params: &params[..query.parameter_types.len()],
            statistics: &statistics,
            catalogs,
            made: Default::default(),
        };
        let mut plan = planner.plan(
            self.bound.as_ref().ok_or("effects")?,
            &query.parameter_types,
        )?;
        if inputs.repeats {
            plan.batch_work = plan.batch_work.max(MAX_WORK);
        }
        let expected = (plan.output.node.estimate.total() as u32).into();
        let kept = Arc::new(Kept {
            plan,
            statistics,
            checked_micros: ctx.settings.statement_micros.into(),
            version: version.into(),
            expected,
        });
        *self.kept.write() = Some(Arc::clone(&kept));
        Ok(kept)
    }

    async fn is_current(
        &self,
        kept: &Kept,
        query: &AnalyzedQuery,
        ctx: &StatementContext,
        runtime: &Runtime,
    ) -> bool {
        kept.checked_micros
            .store(ctx.settings.statement_micros, Relaxed);
        kept.version.store(runtime.statistics.version(), Relaxed);
        let newest = runtime
            .statistics
            .of_tables(&self.inputs(query).tables, ctx, false)
            .await;
        newest
            .iter()
            .zip(&kept.statistics)
            .all(|(new, old)| Arc::ptr_eq(&new.1, &old.1))
    }

    fn inputs(&self, query: &AnalyzedQuery) -> &Inputs {
        self.inputs.get_or_init(|| {
            let mut inputs = Inputs {
                repeats: nested::runs_for_each_row(&query.plan),
                ..Inputs::default()
            };
            self.bound
                .iter()
                .for_each(|plan| inputs.add(plan, &mut Vec::new()));
            inputs
        })
    }
}

impl Inputs {
    /// `seen`: the names of WITH queries.
    fn add(&mut self, plan: &LogicalPlan, seen: &mut Vec<String>) {
        let walked = plan.apply_with_subqueries(|node| {
            self.repeats |= matches!(node, LogicalPlan::RecursiveQuery(_));
            if let Some((_, query, _)) = nested::lateral_join_of(node) {
                self.add(query, seen);
            }
            if let LogicalPlan::TableScan(scan) = node {
                self.tables.extend(
                    table_of(&scan.source)
                        .filter(|new| self.tables.iter().all(|it| it.data_id != new.data_id))
                        .cloned(),
                );
                self.catalogs.extend(
                    virtual_table::table_of(&scan.source)
                        .filter(|new| !self.catalogs.iter().any(|it| Arc::ptr_eq(it, new)))
                        .cloned(),
                );
                if let Some(query) = common_rows::query_of(&scan.source)
                    && !seen.contains(&scan.table_name.to_string())
                {
                    seen.push(scan.table_name.to_string());
                    self.add(query, seen);
                }
            }
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
}

impl Kept {
    fn is_recent(&self, ctx: &StatementContext, runtime: &Runtime) -> bool {
        self.version.load(Relaxed) == runtime.statistics.version()
            && (ctx.settings.statement_micros - self.checked_micros.load(Relaxed)).abs()
                < CHECK_MICROS
    }

    fn rival_work(&self, ctx: &StatementContext) -> f64 {
        if ctx.settings.executor == Executor::Rows {
            f64::INFINITY
        } else {
            self.plan.batch_work.min(MAX_WORK)
        }
    }

    fn is_cheaper(&self, ctx: &StatementContext) -> bool {
        self.plan.output.node.estimate.total() <= self.rival_work(ctx)
    }

    /// Makes attempts until one has all its reads. What takes long does so on the threads for that.
    async fn run(&self, given: &Given<'_>, reads: &mut Reads, limit: f64) -> Flow<Answer> {
        let expected = f64::from(self.expected.load(Relaxed));
        let mut is_long = expected > SHORT_WORK / 2.0;
        while reads.exchanges <= MAX_EXCHANGES {
            if is_long {
                given.ctx.pause().await?;
            }
            match attempt(
                &self.plan,
                given,
                reads,
                if is_long {
                    limit
                } else {
                    limit.min(SHORT_WORK)
                },
            ) {
                void if reads.is_waiting() => {
                    drop(void);
                    Box::pin(reads.exchange(given.ctx)).await?;
                }
                Err(Stop::TooMuchWork) if !is_long && limit > SHORT_WORK => is_long = true,
                Ok(answer) if !(expected / 2.0..=expected * 2.0 + 1.0).contains(&answer.work) => {
                    self.expected.store(answer.work as u32, Relaxed);
                    return Ok(answer);
                }
                done => return done,
            }
        }
        Err(Stop::Waiting)
    }
}
