//! The working table of a recursion in DataFusion: the rows that the last round has added.
//!
//! DataFusion gives them to one scan. A WITH query in the recursive term can have several readers, as where the edges of a graph
//! are followed in both directions. So [`RoundExec`], on top of that term, has the one scan, and keeps the rows for the others.

use super::async_methods::scan_by;
use super::key_function::is_keyed_field;
use crate::walk::Walk;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coop::cooperative;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// `None` before the first round, and for a scan that was planned apart from its recursion.
type RoundRows = Arc<Mutex<Option<Vec<RecordBatch>>>>;

#[derive(Debug)]
pub(super) struct WorkingTable {
    /// That of its recursion.
    pub name: String,
    pub schema: SchemaRef,
}

impl WorkingTable {
    async fn plan_scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Plan> {
        let like = WorkTableExec::new(self.name.clone(), self.schema.clone(), projection.cloned())?;
        Ok(Arc::new(WorkingScanExec {
            recursion: self.name.clone(),
            projection: projection.cloned(),
            properties: Arc::clone(like.properties()),
            rows: RoundRows::default(),
        }))
    }
}

impl TableProvider for WorkingTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    scan_by!(WorkingTable::plan_scan);
}

/// The last rule of the physical optimiser: it ties scans to their recursions.
#[derive(Debug)]
pub(super) struct Rounds;

impl PhysicalOptimizerRule for Rounds {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(with_round).map(|done| done.data)
    }

    fn name(&self) -> &str {
        "rounds"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn with_round(node: Plan) -> Result<Transformed<Plan>> {
    let Some(recursion) = node.downcast_ref::<RecursiveQueryExec>() else {
        return Ok(Transformed::no(node));
    };
    let (name, rows) = (recursion.name().to_string(), RoundRows::default());
    let term = Arc::clone(recursion.recursive_term()).transform_up(|step| {
        Ok(match step.downcast_ref::<WorkingScanExec>() {
            Some(scan) if scan.recursion == name => Transformed::yes(Arc::new(WorkingScanExec {
                rows: Arc::clone(&rows),
                ..scan.clone()
            }) as Plan),
            _ => Transformed::no(step),
        })
    })?;
    let mut round: Plan = Arc::new(RoundExec {
        added: Arc::new(WorkTableExec::new(name.clone(), node.schema(), None)?),
        term: term.data,
        rows,
    });
    let mut start = Arc::clone(recursion.static_term());
    let (schema, mut is_distinct) = (node.schema(), recursion.is_distinct());
    if is_distinct && schema.fields().iter().any(|it| is_keyed_field(it)) {
        [start, round] = super::new_rows::without_repeats(start, round, &schema);
        is_distinct = false;
    }
    let whole = RecursiveQueryExec::try_new(name, schema, start, round, is_distinct)?;
    Ok(Transformed::yes(Arc::new(whole)))
}

#[derive(Debug)]
pub(super) struct RoundExec {
    added: Plan,
    term: Plan,
    rows: RoundRows,
}

impl RoundExec {
    fn over(&self, children: &[Plan]) -> Plan {
        Arc::new(RoundExec {
            added: Arc::clone(&children[0]),
            term: Arc::clone(&children[1]),
            rows: Arc::clone(&self.rows),
        })
    }
}

impl DisplayAs for RoundExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for RoundExec {
    fn name(&self) -> &str {
        "RoundExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.term.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.added, &self.term]
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        _: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        Ok(self.over(&children))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(self.over(&children))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let mut added = self.added.execute(0, Arc::clone(&task))?;
        let (term, rows) = (Arc::clone(&self.term), Arc::clone(&self.rows));
        let round = futures::stream::once(async move {
            let mut batches = Vec::new();
            while let Some(batch) = added.next().await {
                batches.push(batch?);
            }
            *rows.lock() = Some(batches);
            // `added` has no more rows, but they count as its memory for as long as it lives.
            term.execute(partition, task).map(|next| next.chain(added))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            round.try_flatten(),
        )))
    }
}

#[derive(Clone, Debug)]
struct WorkingScanExec {
    recursion: String,
    projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
    rows: RoundRows,
}

impl DisplayAs for WorkingScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for WorkingScanExec {
    fn name(&self) -> &str {
        "WorkingScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = self.rows.lock().clone().ok_or_else(|| {
            DataFusionError::NotImplemented(
                "this subquery over the working table of a large recursive query".into(),
            )
        })?;
        let rows = MemoryStream::try_new(batches, self.schema(), self.projection.clone())?;
        Ok(Box::pin(cooperative(rows)))
    }
}
