//! Rows of WITH queries that run once for all who read them.
//!
//! A WITH query that is named more than once, or says MATERIALIZED, becomes a table in the plan. Its
//! first scan starts it; each reader takes the batches that are there and asks for the next one at the end
//! of them, so that a LIMIT reads no more than it needs. The batches stay until the statement is over, in
//! the budget of all queries (53200 beyond it).
//!
//! The parts of a statement that changes rows ([`crate::dml::with`]) are planned one by one, each with
//! the WITH queries before it: there a query is known by its name. The executor that needs it first runs it. DataFusion reads
//! the rows of either; the row executor cannot wait for batches, and leaves their readers to DataFusion.

use super::async_methods::scan_by;
use super::binder::{Bound, OutputColumn};
use super::errors::{external, from_datafusion};
use super::in_order::is_volatile;
use super::join_sides::expected_rows;
use super::kernels::as_type;
use super::memory::KeptRows;
use super::nested::{any_step, free_references, settle};
use super::output_columns::unqualified;
use super::runtime::bind_parameters;
use super::scan::guessed_statistics;
use super::statement::Statement;
use super::with::depends_on_order;
use super::working_table::WorkingTable;
use crate::arrow_bridge::field;
use crate::context::StatementContext;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DataFusionError, Result as DfResult, Statistics, TableReference};
use datafusion::datasource::DefaultTableSource;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::TableSource;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{
    Boundedness, EmissionType, ReplaceChildrenOptions,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, execute_stream,
};
use futures::StreamExt;
use futures::task::{ArcWake, waker_ref};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use types::{Result, Row};

/// Begins the alias that is the mark of [`repeated`]. No name that a user writes begins so.
const REPEATED: &str = "\u{1}repeated ";

/// Which WITH query it is.
#[derive(Clone, Debug)]
pub enum Key {
    /// One of those in front of the whole statement.
    Outermost(String),
    /// One further in: the same for all that is bound from it.
    Inner(Arc<()>),
    /// The same for the call of a routine in FROM, which still counts as a call of the query that reads it.
    Call(Arc<()>),
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Key::Outermost(a), Key::Outermost(b)) => a == b,
            (Key::Inner(a), Key::Inner(b)) | (Key::Call(a), Key::Call(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

/// What the readers of one statement share. Plans only point to it: it holds plans.
#[derive(Default)]
pub struct CommonRows {
    queries: Mutex<Vec<(Key, Begun)>>,
}

/// A query that has had its first reader.
#[derive(Clone)]
pub(crate) enum Begun {
    InBatches(Arc<Shared>),
    Whole(Arc<Whole>),
}

/// All rows of a query that the row executor has run.
pub(crate) struct Whole {
    pub rows: Vec<Row>,
    _counted: KeptRows,
}

impl Whole {
    /// 53200 if there is no room for them.
    pub fn new(rows: Vec<Row>, ctx: &StatementContext) -> Result<Whole> {
        let mut memory = ctx.large_values.kept_rows();
        memory.add(&rows)?;
        Ok(Whole {
            rows,
            _counted: memory,
        })
    }
}

impl CommonRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.queries.lock().is_empty()
    }

    /// Whether DataFusion has begun one of the queries.
    pub(crate) fn has_batches(&self) -> bool {
        let queries = self.queries.lock();
        (queries.iter()).any(|(_, it)| matches!(it, Begun::InBatches(_)))
    }

    pub(crate) fn find(&self, key: &Key) -> Option<Begun> {
        let queries = self.queries.lock();
        let found = queries.iter().find(|(known, _)| known == key);
        found.map(|(_, shared)| shared.clone())
    }

    /// The query that stays under `key`: the first one.
    pub(crate) fn add(&self, key: &Key, query: Begun) -> Begun {
        let mut queries = self.queries.lock();
        if let Some((_, first)) = queries.iter().find(|(known, _)| known == key) {
            return first.clone();
        }
        queries.push((key.clone(), query.clone()));
        query
    }
}

/// A WITH query as a table. `outermost`: its name, if it stands in front of the whole statement.
///
/// A query that takes values from the query around it, or reads a working table, is no table. It may be [marked](repeated).
pub(super) fn table(
    qualifier: String,
    bound: Bound,
    outermost: Option<&str>,
    ctid_columns: &mut BTreeSet<String>,
) -> Result<Bound> {
    let is_correlated = !free_references(&bound.plan).is_empty();
    if is_correlated || reads_working_table(&bound.plan) {
        // Conditions may as well reach into a correlated one that gives each reader the same rows anyway.
        if is_volatile(&bound.plan) || is_correlated && !depends_on_order(&bound.plan) {
            return Ok(bound);
        }
        let plan = LogicalPlanBuilder::from(unqualified(bound.plan, &bound.columns)?)
            .alias(TableReference::bare(format!("{REPEATED}{qualifier}")))
            .and_then(|builder| builder.build())
            .map_err(from_datafusion)?;
        return Ok(Bound { plan, ..bound });
    }
    let key = match outermost {
        Some(name) => Key::Outermost(name.to_string()),
        None => Key::Inner(Arc::new(())),
    };
    kept(qualifier, bound, key, ctid_columns)
}

/// The same for a query that is known to take nothing from outside.
pub(super) fn kept(
    qualifier: String,
    bound: Bound,
    key: Key,
    ctid_columns: &mut BTreeSet<String>,
) -> Result<Bound> {
    let shown = bound
        .columns
        .iter()
        .map(|column| Expr::Column(Column::new_unqualified(&column.internal)));
    let ordered = LogicalPlanBuilder::from(bound.plan)
        .project(shown.collect::<Vec<_>>())
        .and_then(|builder| builder.build())
        .map_err(from_datafusion)?;
    let inner = settle(ordered.clone())?;
    let mut columns = Vec::with_capacity(bound.columns.len());
    let mut fields = Vec::with_capacity(bound.columns.len());
    for (number, column) in bound.columns.into_iter().enumerate() {
        let mut internal = format!("common#{number}");
        if ctid_columns.contains(&column.internal) {
            internal.push_str(" ctid");
            ctid_columns.insert(internal.clone());
        }
        let own = field(&internal, &column.ty, true);
        // The query's own type: a numeric of known scale comes as a decimal.
        let found = inner.schema().field(number).data_type().clone();
        fields.push(own.with_data_type(found));
        columns.push(OutputColumn { internal, ..column });
    }
    let rows = QueryRows {
        key,
        name: qualifier.clone(),
        runs_for_each_row: super::nested::runs_for_each_row(&inner),
        plan: inner,
        bound: ordered,
        schema: Arc::new(Schema::new(fields)),
    };
    let source = provider_as_source(Arc::new(rows));
    let plan = LogicalPlanBuilder::scan(TableReference::bare(qualifier), source, None)
        .and_then(|builder| builder.build())
        .map_err(from_datafusion)?;
    Ok(Bound { plan, columns })
}

/// The WITH query below a node that marks it as the same for all its readers in one round of a recursion, or for one outer row. The row
/// executor runs it once for each of those, DataFusion for each reader.
pub(crate) fn repeated(node: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    match node {
        LogicalPlan::SubqueryAlias(it) if it.alias.table().starts_with(REPEATED) => Some(&it.input),
        _ => None,
    }
}

/// Whether a node scans kept rows for which DataFusion would run a subquery again and again.
pub(crate) fn runs_for_each_row(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::TableScan(scan) if behind(&scan.source).is_some_and(|it| it.runs_for_each_row))
}

/// Whether a plan scans the working table of a recursion around it.
pub(super) fn reads_working_table(plan: &LogicalPlan) -> bool {
    let mut read = Vec::new();
    let mut own = Vec::new();
    any_step(plan, &mut |node| {
        match node {
            LogicalPlan::RecursiveQuery(query) => own.push(query.name.clone()),
            LogicalPlan::TableScan(scan) if is_working_table(scan) => {
                read.push(scan.table_name.table().to_string());
            }
            _ => {}
        }
        false
    });
    read.iter().any(|name| !own.contains(name))
}

fn is_working_table(scan: &TableScan) -> bool {
    source_as_provider(&scan.source)
        .is_ok_and(|table| table.downcast_ref::<WorkingTable>().is_some())
}

/// The WITH query behind a scan's source, as it was bound.
pub(crate) fn query_of(source: &Arc<dyn TableSource>) -> Option<&LogicalPlan> {
    behind(source).map(|rows| &rows.bound)
}

/// Whether a node scans kept rows that each part of a statement makes for itself.
pub(super) fn is_inner(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::TableScan(scan) if matches!(key_of(&scan.source), Some(Key::Inner(_))))
}

/// The call whose kept rows a node scans.
pub(super) fn call_of(node: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::TableScan(scan) = node else {
        return None;
    };
    let rows = behind(&scan.source)?;
    matches!(rows.key, Key::Call(_)).then_some(&rows.bound)
}

pub(crate) fn key_of(source: &Arc<dyn TableSource>) -> Option<Key> {
    behind(source).map(|rows| rows.key.clone())
}

fn behind(source: &Arc<dyn TableSource>) -> Option<&QueryRows> {
    let source = source.as_ref().downcast_ref::<DefaultTableSource>()?;
    source.table_provider.downcast_ref()
}

struct QueryRows {
    key: Key,
    name: String,
    plan: LogicalPlan,
    /// Before its subqueries were settled.
    bound: LogicalPlan,
    schema: SchemaRef,
    /// [`super::nested::runs_for_each_row`] of `plan`.
    runs_for_each_row: bool,
}

impl fmt::Debug for QueryRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rows of {}", self.name)
    }
}

impl QueryRows {
    async fn start(&self, state: &dyn Session) -> DfResult<Begun> {
        let statement = Statement::get(state.config_options())?;
        let known = statement.common_rows();
        if let Some(shared) = known.as_ref().and_then(|known| known.find(&self.key)) {
            return Ok(shared);
        }
        let state = state
            .as_any()
            .downcast_ref::<SessionState>()
            .ok_or_else(|| DataFusionError::Internal("a session of another kind".into()))?;
        let (types, values) = statement.parameters();
        let plan = bind_parameters(&self.plan, types, values).map_err(external)?;
        let (plan, task) = super::single_rows::inner_plan(plan, state).await?;
        let plan = super::measured::with_probes(plan, Statement::of(state.config_options())?)?;
        let shared = Begun::InBatches(Arc::new(Shared {
            name: self.name.clone(),
            expected_rows: expected_rows(&plan),
            plan,
            task,
            schema: self.schema.clone(),
            rows: Mutex::default(),
            readers: Arc::default(),
        }));
        Ok(match known {
            Some(known) => known.add(&self.key, shared),
            None => shared,
        })
    }

    async fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let shared = match self.start(state).await? {
            Begun::InBatches(shared) => shared,
            Begun::Whole(whole) => {
                return super::in_memory::scan_of(&whole.rows, &self.schema, projection);
            }
        };
        let wanted = match projection {
            Some(wanted) => wanted.clone(),
            None => (0..self.schema.fields().len()).collect(),
        };
        let schema = Arc::new(self.schema.project(&wanted)?);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(Arc::new(ReadExec {
            shared,
            wanted,
            schema,
            properties: Arc::new(properties),
        }))
    }
}

impl TableProvider for QueryRows {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    scan_by!(QueryRows::plan_scan);
}

/// A running query and the rows that it has given.
pub(crate) struct Shared {
    name: String,
    plan: Arc<dyn ExecutionPlan>,
    /// By which joins choose their sides.
    expected_rows: Option<usize>,
    /// In place of that of its first reader.
    task: Option<Arc<TaskContext>>,
    schema: SchemaRef,
    rows: Mutex<Rows>,
    readers: Arc<Readers>,
}

#[derive(Default)]
struct Rows {
    started: bool,
    /// `None` at its end.
    source: Option<SendableRecordBatchStream>,
    batches: Vec<RecordBatch>,
    memory: Option<MemoryReservation>,
    failed: Option<Arc<DataFusionError>>,
}

/// Those who wait for the next batch. Whichever of them runs first asks for it, so none depends on
/// another one being polled.
#[derive(Default)]
struct Readers {
    waiting: Mutex<Vec<Waker>>,
    /// One found the rows in use.
    turned_away: AtomicBool,
}

impl Readers {
    fn add(&self, waker: &Waker) {
        let mut waiting = self.waiting.lock();
        if !waiting.iter().any(|known| known.will_wake(waker)) {
            waiting.push(waker.clone());
        }
    }
}

impl ArcWake for Readers {
    fn wake_by_ref(readers: &Arc<Self>) {
        let waiting = std::mem::take(&mut *readers.waiting.lock());
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl Shared {
    /// The batch at `place`; `None` behind the last one. The first call starts the query.
    ///
    /// Nothing else may lock the rows: a reader that finds them in use is woken only from here.
    fn poll_batch(
        &self,
        place: usize,
        task: &Arc<TaskContext>,
        context: &mut Context<'_>,
    ) -> Poll<Option<DfResult<RecordBatch>>> {
        let mut rows = match self.rows.try_lock() {
            Some(rows) => rows,
            None => {
                // Another reader computes the next batch on its thread; this one need not wait there.
                self.readers.add(context.waker());
                self.readers.turned_away.store(true, Ordering::SeqCst);
                match self.rows.try_lock() {
                    Some(rows) => rows,
                    None => return Poll::Pending,
                }
            }
        };
        rows.start(self, task);
        let polled = rows.poll_batch(place, &self.schema, &self.readers, context);
        drop(rows);
        if self.readers.turned_away.swap(false, Ordering::SeqCst) {
            ArcWake::wake_by_ref(&self.readers);
        }
        polled
    }
}

impl Rows {
    fn start(&mut self, query: &Shared, task: &Arc<TaskContext>) {
        if std::mem::replace(&mut self.started, true) {
            return;
        }
        let task = query.task.as_ref().unwrap_or(task);
        match execute_stream(query.plan.clone(), task.clone()) {
            Ok(source) => self.source = Some(source),
            Err(error) => self.failed = Some(Arc::new(error)),
        }
        let consumer = MemoryConsumer::new(format!("rows of {}", query.name));
        self.memory = Some(consumer.register(task.memory_pool()));
    }

    fn poll_batch(
        &mut self,
        place: usize,
        schema: &SchemaRef,
        readers: &Arc<Readers>,
        context: &mut Context<'_>,
    ) -> Poll<Option<DfResult<RecordBatch>>> {
        if let Some(batch) = self.batches.get(place) {
            return Poll::Ready(Some(Ok(batch.clone())));
        }
        if let Some(error) = &self.failed {
            return Poll::Ready(Some(Err(DataFusionError::Shared(error.clone()))));
        }
        let Some(source) = &mut self.source else {
            return Poll::Ready(None);
        };
        readers.add(context.waker());
        let waker = waker_ref(readers);
        let next = ready!(source.poll_next_unpin(&mut Context::from_waker(&waker)));
        ArcWake::wake_by_ref(readers);
        let batch = next.map(|batch| batch.and_then(|batch| self.keep(batch, schema)));
        Poll::Ready(match batch {
            None => {
                self.source = None;
                None
            }
            Some(Ok(batch)) => Some(Ok(batch)),
            Some(Err(error)) => {
                let error = Arc::new(error);
                self.source = None;
                self.failed = Some(error.clone());
                Some(Err(DataFusionError::Shared(error)))
            }
        })
    }

    fn keep(&mut self, batch: RecordBatch, schema: &SchemaRef) -> DfResult<RecordBatch> {
        if let Some(memory) = &self.memory {
            memory.try_grow(batch.get_array_memory_size())?;
        }
        let columns = batch.columns().iter().zip(schema.fields());
        let columns = columns.map(|(array, own)| as_type(array.clone(), own.data_type()));
        let columns = columns.collect::<Result<Vec<_>>>().map_err(external)?;
        let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let batch = RecordBatch::try_new_with_options(schema.clone(), columns, &rows)?;
        self.batches.push(batch.clone());
        Ok(batch)
    }
}

/// One reader's place in a plan.
pub(super) struct ReadExec {
    shared: Arc<Shared>,
    wanted: Vec<usize>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl ReadExec {
    /// The plan of the query that it reads.
    pub(super) fn source(&self) -> &Arc<dyn ExecutionPlan> {
        &self.shared.plan
    }
}

impl fmt::Debug for ReadExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReadExec({})", self.shared.name)
    }
}

impl DisplayAs for ReadExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CTE Scan: {}", self.shared.name)
    }
}

impl ExecutionPlan for ReadExec {
    fn name(&self) -> &str {
        "ReadExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn replace_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn partition_statistics(&self, _partition: Option<usize>) -> DfResult<Arc<Statistics>> {
        Ok(Arc::new(match self.shared.expected_rows {
            Some(rows) => guessed_statistics(&self.schema, rows),
            None => Statistics::new_unknown(&self.schema),
        }))
    }

    fn execute(
        &self,
        _partition: usize,
        task: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let (shared, wanted) = (self.shared.clone(), self.wanted.clone());
        let mut place = 0;
        let mut over = false;
        let batches = futures::stream::poll_fn(move |context| {
            if over {
                return Poll::Ready(None);
            }
            let batch = ready!(shared.poll_batch(place, &task, context));
            place += 1;
            over = !matches!(batch, Some(Ok(_)));
            let project = |batch: DfResult<RecordBatch>| -> DfResult<RecordBatch> {
                Ok(batch?.project(&wanted)?)
            };
            Poll::Ready(batch.map(project))
        });
        let schema = self.schema.clone();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
