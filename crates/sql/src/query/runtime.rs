//! Execution of analysed queries by DataFusion.
//!
//! One [`Runtime`] per instance owns what queries share: the memory pool, the configuration, the
//! optimiser's rules. A query gets a session state of its own, whose options carry the statement's
//! context to all functions and scans.

use super::apart::{Apart, Rows};
use super::bounded::{BATCH_ROWS, Bounded};
use super::columns::ColumnCache;
use super::common_rows::CommonRows;
use super::errors::from_datafusion;
use super::fallback;
use super::in_order;
use super::measured::{BatchSteps, counted, with_probes};
use super::memory::{KeptRows, LargeValues};
use super::planner::AnalyzedQuery;
use super::pool::QueryMemory;
use super::session_pool::SessionMemory;
use super::statement::Statement;
use crate::arrow_bridge::scalar_value;
use crate::context::StatementContext;
use crate::explain::profile::{Part, Profile};
use crate::functions::Volatility;
use crate::monitor::databases::Spills;
use crate::response::{RowChunk, RowSet, RowSource};
use crate::spool::Spool;
use datafusion::common::ParamValues;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::Analyzer;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::SessionConfig;
use futures::StreamExt;
use futures::future::Either;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

/// Files that a grouping merges at a time. It would otherwise take all the memory that it is granted.
const MERGED_FILES: usize = 8;

/// What all queries of an instance share.
#[derive(Clone)]
pub struct Runtime {
    environment: Arc<RuntimeEnv>,
    columns: Arc<ColumnCache>,
    memory_bytes: usize,
    template: Arc<SessionState>,
    pub statistics: Arc<crate::statistics::Statistics>,
}

impl Runtime {
    /// `memory_bytes` bounds what all queries together and the columns kept between them may hold, and
    /// `column_bytes` the columns alone; `partitions` is the number of cores that one query may use.
    pub fn new(memory_bytes: usize, column_bytes: usize, partitions: usize) -> Result<Self> {
        super::pauses::share_tokens_with_tasks();
        let columns = Arc::new(ColumnCache::new(column_bytes, memory_bytes));
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryMemory::new(memory_bytes, columns.clone()));
        let environment = RuntimeEnvBuilder::new()
            .with_memory_pool(pool)
            .with_max_spill_merge_fan_in(MERGED_FILES)
            .build_arc()
            .map_err(from_datafusion)?;
        let mut config = SessionConfig::new()
            .with_target_partitions(partitions.max(1))
            .with_batch_size(BATCH_ROWS)
            .with_information_schema(false)
            .with_collect_statistics(true);
        let options = config.options_mut();
        // Rows of a small table or a series come in its order where nothing else is asked for, as in PostgreSQL. Scans of
        // large tables have several partitions by themselves.
        options.optimizer.enable_round_robin_repartition = false;
        // It would take two scans of a table for the same, though each may have only the rows of its index (`index_scans`).
        options.optimizer.enable_unions_to_filter = false;
        // It would keep only the first groups also below a window, and for a sort by another column of the same name
        // (`findings/datafusion-limits-and-windows.sh`).
        options.optimizer.enable_topk_aggregation = false;
        // No scan here takes the bounds that `min` and `max` have found so far, and it fails to compare those of arrays and records.
        options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
        // The plan below an aggregate may say that a column can be NULL where the logical plan says that it cannot
        // (a cast of `row_number()`). That costs nothing, and the check makes it an error.
        options.execution.skip_physical_aggregate_schema_check = true;
        options.sql_parser.parse_float_as_decimal = true;
        options.sql_parser.default_null_ordering = "nulls_max".into();
        options.execution.time_zone = Some("UTC".into());
        let mut rules = Analyzer::new().rules;
        rules.insert(0, Arc::new(super::equality::SqlEquality));
        super::grouping_sets::NamedKeys::insert_in(&mut rules);
        let mut physical = PhysicalOptimizer::new().rules;
        super::join_sides::JoinsByFacts::replace_in(&mut physical);
        super::safeguards::Safeguards::insert_in(&mut physical);
        physical.insert(0, Arc::new(super::set_order::SetOrder));
        physical.insert(0, Arc::new(super::grouping_sets::GroupingSets));
        physical.push(Arc::new(super::union_order::UnionOrder));
        physical.push(Arc::new(super::join_keys::FilterByJoinKeys));
        physical.push(Arc::new(crate::cross_shard::PushToNodes));
        physical.push(Arc::new(crate::cross_shard::BroadcastJoins));
        physical.push(Arc::new(super::join_costs::CountSides));
        physical.push(Arc::new(super::text_comparisons::CompareTexts));
        physical.push(Arc::new(super::pauses::Pauses));
        physical.push(Arc::new(Bounded));
        physical.push(Arc::new(super::working_table::Rounds));
        let template = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(environment.clone())
            // Plans bring their functions along. This is the only one that DataFusion looks up by name, for DISTINCT ON.
            .with_aggregate_functions(vec![first_value_udaf()])
            .with_analyzer_rules(rules)
            .with_optimizer_rules(super::join_order::optimizer_rules())
            .with_physical_optimizer_rules(physical)
            .build();
        Ok(Runtime {
            environment,
            columns,
            memory_bytes,
            template: Arc::new(template),
            statistics: Arc::default(),
        })
    }

    /// Bytes that running queries hold now, and decoded columns.
    pub fn memory_used(&self) -> usize {
        self.environment.memory_pool.reserved() + self.columns.bytes()
    }

    /// Whether running queries hold so much that another large one would hardly find room.
    pub fn lacks_memory(&self) -> bool {
        self.environment.memory_pool.reserved() > self.memory_bytes / 4 * 3
    }

    /// The budget of a session whose queries may hold so many bytes.
    pub fn limited_to(&self, bytes: usize) -> LargeValues {
        let all = Arc::clone(&self.environment.memory_pool);
        let pool: Arc<dyn MemoryPool> = Arc::new(SessionMemory::new(all, bytes));
        LargeValues::new(&pool)
    }

    /// For rows that a session collects.
    pub fn kept_rows(&self) -> KeptRows {
        KeptRows::new(&self.environment.memory_pool)
    }

    /// For functions of large values.
    pub fn large_values(&self) -> LargeValues {
        LargeValues::new(&self.environment.memory_pool)
    }

    /// What is kept between queries.
    pub fn columns(&self) -> &ColumnCache {
        &self.columns
    }

    /// A session state in the name of a statement.
    pub fn state(&self, context: &Arc<StatementContext>) -> SessionState {
        self.state_of(
            context,
            Statement::new(context.clone(), Some(self.columns.clone())),
        )
    }

    /// The same for one query. `common_rows` must stay while it runs.
    pub fn query_state(
        &self,
        context: &Arc<StatementContext>,
        query: &AnalyzedQuery,
        params: &[Datum],
        common_rows: &Arc<CommonRows>,
    ) -> SessionState {
        let statement = Statement::new(context.clone(), Some(self.columns.clone()));
        let types = &query.parameter_types;
        self.state_of(
            context,
            statement.with_common_rows(types, params, common_rows),
        )
    }

    /// What a plan that is made without a planner runs in.
    pub(crate) fn task_context(&self, context: &Arc<StatementContext>) -> Arc<TaskContext> {
        let mut config = self.template.config().clone();
        let statement = Statement::new(context.clone(), Some(self.columns.clone()));
        config.options_mut().extensions.insert(statement);
        Arc::new(TaskContext::new(
            None,
            String::new(),
            config,
            Default::default(),
            Default::default(),
            Default::default(),
            Default::default(),
            self.own_environment(context)
                .unwrap_or_else(|| self.environment.clone()),
        ))
    }

    /// Of a session whose memory is limited.
    fn own_environment(&self, context: &StatementContext) -> Option<Arc<RuntimeEnv>> {
        Some(Arc::new(RuntimeEnv {
            memory_pool: Arc::clone(context.large_values.session_pool()?),
            ..RuntimeEnv::clone(&self.environment)
        }))
    }

    fn state_of(&self, context: &StatementContext, statement: Statement) -> SessionState {
        let mut state = SessionState::clone(&self.template);
        if let Some(environment) = self.own_environment(context) {
            let builder = SessionStateBuilder::new_from_existing(state);
            state = builder.with_runtime_env(environment).build();
        }
        let extensions = &mut state.config_mut().options_mut().extensions;
        extensions.insert(statement.with_template(&self.template));
        // Functions find the statement through the execution properties also while planning.
        state.mark_start_execution();
        state
    }

    /// The optimised physical plan of a query with its parameters filled in.
    pub async fn physical_plan(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        state: &SessionState,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut plan = query.plan.clone();
        // Fewer rows would mean fewer calls.
        if query.volatility != Volatility::Volatile && !query.has_effects {
            plan = super::index_scans::with_paths(plan, params).map_err(from_datafusion)?;
        }
        let plan = bind_parameters(&plan, &query.parameter_types, params)?;
        in_order::physical_plan(plan, state)
            .await
            .map_err(from_datafusion)
    }

    /// Runs a query on the executor that suits it.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        query: &'a AnalyzedQuery,
        params: &'a [Datum],
        mut context: StatementContext,
    ) -> futures::future::BoxFuture<'a, Result<RowSet>> {
        context.calls = None;
        Box::pin(async move {
            match query.by_rows(params, &context, self).run().await? {
                crate::rows::Outcome::Rows(rows) => Ok(RowSet {
                    columns: query.columns.clone(),
                    rows,
                }),
                _ => Box::pin(self.execute_in_batches(query, params, context)).await,
            }
        })
    }

    /// Starts a query in DataFusion and streams its rows. The query runs apart from the caller, and owns the snapshot.
    pub async fn execute_in_batches(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: StatementContext,
    ) -> Result<RowSet> {
        let is_foreign = |oid| {
            context
                .catalog
                .table(oid)
                .is_some_and(|it| it.foreign.is_some())
        };
        if !query.tables.iter().any(|(oid, _)| is_foreign(*oid)) {
            return self.start_batches(query, params, context).await;
        }
        // The rows may be read after the remote transaction has ended, and its scans must not see what is done with them.
        let set = self.start_batches(query, params, context.clone()).await?;
        let rows = Box::pin(Spool::collect(set, self.kept_rows(), &context)).await?;
        Ok(RowSet {
            columns: query.columns.clone(),
            rows,
        })
    }

    async fn start_batches(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: StatementContext,
    ) -> Result<RowSet> {
        if !query.locking.is_empty() {
            return Err(Error::unsupported("FOR UPDATE in this kind of query"));
        }
        context.effects.note_batches();
        let profile = context.profile.clone();
        let timer = profile.as_deref().map(Profile::timer);
        let parts = context.parts.as_ref();
        let common_rows = parts
            .and_then(|parts| parts.common_rows())
            .unwrap_or_default();
        let context = StatementContext {
            calls: None,
            ..context
        };
        let cancel = context.cancel.clone();
        cancel.check()?;
        let started = Box::pin(query.by_rows(params, &context, self).run_subplans()).await?;
        let started = started.unwrap_or_else(|| query.clone());
        let (runtime, params) = (self.clone(), params.to_vec());
        let home = context.effects.take_moved();
        let home = home.then(|| context.env.spawn.come_back());
        let mut rows = Apart::start(
            context,
            query.has_effects,
            move |context, rows| async move {
                let run = runtime.run(&started, &params, context, common_rows, &rows);
                run.await
            },
        );
        // Among the threads that compute the session might not hear a cancel request until the query pauses.
        if let Some(home) = home {
            home.await;
        }
        // What planning finds wrong is the statement's error, and not its first row's.
        let canceled = Box::pin(cancel.canceled());
        match futures::future::select(rows.next(), canceled).await {
            Either::Left((Some(Err(error)), _)) => return Err(error),
            Either::Left(_) => {}
            Either::Right(_) => return Err(cancel.error()),
        }
        let stop = cancel.clone();
        let rows = rows
            .take_until(async move { stop.canceled().await })
            .chain(futures::stream::once(futures::future::lazy(move |_| {
                // The batches may have ended because of a cancel: then the rows are not all.
                cancel.check().map(|()| RowChunk::Rows(Vec::new()))
            })))
            .filter(|chunk| {
                let empty = matches!(chunk, Ok(RowChunk::Rows(rows)) if rows.is_empty());
                futures::future::ready(!empty)
            });
        let mut rows = rows.boxed();
        if let Some((timer, profile)) = timer.zip(profile.clone()) {
            let part = Part::Batches(query.address());
            timer.end(part, 0);
            rows = counted(rows, part, profile);
        }
        Ok(RowSet {
            columns: query.columns.clone(),
            rows: RowSource::Stream(rows),
        })
    }

    /// Gives an empty chunk once the plan is made, and then the rows.
    async fn run(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: StatementContext,
        common_rows: Arc<CommonRows>,
        rows: &Rows,
    ) -> Result<()> {
        let context = Arc::new(context);
        let mut has_rows = false;
        let batches = self.give_batches(query, params, &context, common_rows, rows, &mut has_rows);
        match batches.await {
            Err(error) if !has_rows && fallback::applies(&error, query, &context) => {
                Box::pin(self.fall_back(error, query, params, &context, rows)).await
            }
            outcome => outcome,
        }
    }

    /// Sets `has_rows` with the first row that it gives.
    async fn give_batches(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: &Arc<StatementContext>,
        common_rows: Arc<CommonRows>,
        rows: &Rows,
        has_rows: &mut bool,
    ) -> Result<()> {
        let mut state = self.query_state(context, query, params, &common_rows);
        if query.takes_turns {
            *state.config_mut() = state
                .config()
                .clone()
                .with_batch_size(1)
                .with_target_partitions(1);
        }
        let mut plan = self.physical_plan(query, params, &state).await?;
        if query.takes_turns {
            plan = super::single_rows::before_calls(plan).map_err(from_datafusion)?;
        }
        let shown = || {
            let plan = datafusion::physical_plan::displayable(plan.as_ref());
            crate::monitor::written_beginning(&plan.indent(false))
        };
        context.effects.note_batch_plan(query.address(), &shown);
        let plan = with_probes(plan, context).map_err(from_datafusion)?;
        let _watch = BatchSteps::watch(query, &plan, context);
        let _spills = Spills::OfPlan(Arc::clone(&context.session), Arc::clone(&plan));
        let mut batches = execute_stream(plan, state.task_ctx()).map_err(from_datafusion)?;
        rows.give(RowChunk::Rows(Vec::new())).await?;
        while let Some(batch) = batches.next().await {
            let batch = batch.map_err(from_datafusion)?;
            *has_rows |= batch.num_rows() > 0;
            rows.give(RowChunk::Batch(batch)).await?;
            if query.takes_turns {
                rows.wanted().await?;
            }
        }
        Ok(())
    }
}

/// Parameter values as DataFusion takes them.
fn parameter_values(types: &[SqlType], params: &[Datum]) -> Result<ParamValues> {
    if params.len() < types.len() {
        return Err(Error::new(
            types::SqlState::PROTOCOL_VIOLATION,
            format!(
                "bind message supplies {} parameters, but prepared statement requires {}",
                params.len(),
                types.len()
            ),
        ));
    }
    let mut values = Vec::with_capacity(types.len());
    for (ty, value) in types.iter().zip(params) {
        // A value of another type is for another part of the statement: this query has no use for
        // the parameter, so its type was never found.
        let unused = || crate::arrow_bridge::null_scalar(ty);
        let value = scalar_value(value, ty).unwrap_or_else(|_| unused());
        values.push(ScalarAndMetadata::new(value, super::binder::told_type(ty)));
    }
    Ok(ParamValues::List(values))
}

pub(super) fn bind_parameters(
    plan: &LogicalPlan,
    types: &[SqlType],
    params: &[Datum],
) -> Result<LogicalPlan> {
    if types.is_empty() {
        return Ok(plan.clone());
    }
    let values = parameter_values(types, params)?;
    plan.clone()
        .replace_params_with_values(&values)
        .map_err(from_datafusion)
}
