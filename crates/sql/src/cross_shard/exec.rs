//! The step of a plan that stands for a scan over several nodes, and for the steps that those nodes run above it.

use super::Plan;
use super::counts::NodeCounts;
use super::gather::gather;
use super::tail::Tail;
use crate::context::StatementContext;
use crate::instance::Instance;
use crate::query::TableData;
use crate::query::join_costs::Mark;
use crate::query::join_keys::KeyFilter;
use crate::query::scan::{Scanned, guessed_statistics};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ColumnStatistics, DataFusionError, Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, displayable,
};
use std::fmt;
use std::sync::{Arc, OnceLock};
use txn::kv::{Key, Span};
use types::StoreId;

/// The rows that are read.
pub(super) struct Source {
    pub instance: Arc<Instance>,
    pub context: Arc<StatementContext>,
    pub data: Arc<TableData>,
    /// Places in the table's schema.
    pub projection: Vec<usize>,
    /// Of those columns.
    pub schema: SchemaRef,
    /// One for each column: what joins are chosen by.
    pub facts: Vec<ColumnStatistics>,
    /// Conditions on the key narrow the spans.
    pub bounded: bool,
    /// In key order; each lay in one shard when the plan was made.
    pub spans: Vec<Span>,
    /// See [`txn::kv::Shards::scanners`]; empty: the lease holders scan.
    pub scanners: Vec<(Key, Option<StoreId>)>,
    /// The gateway had all leases when the plan was made.
    pub is_held_here: bool,
    /// Guessed.
    pub rows: usize,
    /// Of a stored row; guessed, too.
    pub row_bytes: usize,
    /// Rows are to come in key order, as those of a scan with one partition do.
    pub keeps_order: bool,
}

impl Source {
    /// Guessed rows of a span.
    pub fn span_rows(&self) -> usize {
        self.rows / self.spans.len().max(1)
    }
}

/// See the module.
#[derive(Clone)]
pub(crate) struct SpreadExec {
    pub(super) source: Arc<Source>,
    pub(super) key_filters: Vec<KeyFilter>,
    /// What the nodes run above the scan, from the bottom up. The inputs of these steps are never run.
    pub(super) steps: Vec<Plan>,
    pub(super) tail: Option<Arc<Tail>>,
    pub(super) counts: Arc<NodeCounts>,
    tells_facts: bool,
    mark: Arc<OnceLock<Mark>>,
    properties: Arc<PlanProperties>,
}

impl SpreadExec {
    pub(super) fn new(source: Source, partitions: usize) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(source.schema.clone()),
            Partitioning::UnknownPartitioning(partitions.min(source.spans.len()).max(1)),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        SpreadExec {
            source: Arc::new(source),
            key_filters: Vec::new(),
            steps: Vec::new(),
            tail: None,
            counts: Arc::default(),
            tells_facts: false,
            mark: Arc::default(),
            properties: Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative)),
        }
    }

    /// The same with one more step, and with the properties of `output`.
    pub(super) fn with_step(&self, step: Plan, output: &dyn ExecutionPlan) -> Self {
        let mut spread = self.clone();
        spread.properties = output.properties().clone();
        spread.steps.push(step);
        spread
    }

    /// The same scan, which may leave out the rows that a join has no use for.
    pub fn with_key_filter(&self, filter: KeyFilter) -> Self {
        assert!(self.steps.is_empty(), "filters name columns of the scan");
        let mut spread = self.clone();
        spread.key_filters.push(filter);
        spread
    }

    pub fn scanned(&self) -> Scanned<'_> {
        let source = &self.source;
        Scanned {
            table: &source.data.table,
            positions: source
                .projection
                .iter()
                .map(|it| source.data.position(*it))
                .collect(),
            rows: source.rows,
            bounded: source.bounded,
            key_filters: &self.key_filters,
            mark: &self.mark,
        }
    }

    /// The same scan, whose statistics have facts of its columns or not.
    pub fn telling_facts(&self, tells_facts: bool) -> Self {
        SpreadExec {
            tells_facts,
            // Steps above compute theirs again only if these are others.
            properties: Arc::new(self.properties.as_ref().clone()),
            ..self.clone()
        }
    }

    /// Guessed bytes of a stored row.
    pub fn row_bytes(&self) -> usize {
        self.source.row_bytes
    }

    /// What each node has done so far, a line each; with its time if `timing`.
    pub fn node_lines(&self, timing: bool) -> Vec<String> {
        self.counts.lines(timing)
    }

    fn partitions(&self) -> usize {
        self.properties.partitioning.partition_count()
    }
}

impl fmt::Debug for SpreadExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SpreadExec({})", self.source.data.table.name)
    }
}

impl DisplayAs for SpreadExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = &self.source;
        let (table, spans) = (&source.data.table.name, source.spans.len());
        write!(f, "Spread: table={table}, spans={spans}")?;
        if source.bounded {
            write!(f, ", keys=bounded")?;
        }
        KeyFilter::show(&self.key_filters, &source.schema, f)?;
        for step in &self.steps {
            let line = displayable(step.as_ref()).one_line().to_string();
            write!(f, " -> {}", line.trim_end())?;
        }
        Ok(())
    }
}

impl ExecutionPlan for SpreadExec {
    fn name(&self) -> &str {
        "SpreadExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        for step in &self.steps {
            if step.apply_expressions(f)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        let rows = self.source.rows / partition.map_or(1, |_| self.partitions());
        let mut statistics = guessed_statistics(&self.schema(), rows);
        if self.tells_facts {
            statistics.column_statistics = self.source.facts.clone();
        }
        Ok(Arc::new(statistics))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (spans, partitions) = (&self.source.spans, self.partitions());
        let own = spans.len() * partition / partitions..spans.len() * (partition + 1) / partitions;
        let unknown = || DataFusionError::Internal("a scan without this partition".into());
        let spans = spans.get(own).ok_or_else(unknown)?.to_vec();
        let batches = gather(self.clone(), spans, context);
        let batches = RecordBatchStreamAdapter::new(self.schema(), batches);
        Ok(make_cooperative(Box::pin(batches)))
    }
}
