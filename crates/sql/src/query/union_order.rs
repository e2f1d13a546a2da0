//! The rows of a UNION ALL's parts in the order of the parts.
//!
//! SQL promises none, but PostgreSQL keeps it and programs rely on that: a header before its rows, the best match before
//! the others. DataFusion runs the parts side by side and takes what comes first. This rule of the physical optimiser
//! puts an [`InTurn`] step where their rows meet. Within a part, a large table is still read side by side.

use super::one_input::{OneInput, Passing};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::Partitioning;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct UnionOrder;

impl PhysicalOptimizerRule for UnionOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // The parts of the whole plan meet on their way to the client.
        let plan = match parts_of_union(&plan)? {
            Some(parts) => in_turn(parts, None),
            None => plan,
        };
        plan.transform_down(|node| {
            let Some(meeting) = node.downcast_ref::<CoalescePartitionsExec>() else {
                return Ok(Transformed::no(node));
            };
            Ok(match parts_of_union(meeting.input())? {
                Some(parts) => Transformed::yes(in_turn(parts, meeting.fetch())),
                None => Transformed::no(node),
            })
        })
        .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "union_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn in_turn(parts: Arc<dyn ExecutionPlan>, limit: Option<usize>) -> Arc<dyn ExecutionPlan> {
    let rows = Arc::new(OneInput::new(InTurn, parts));
    match limit {
        Some(_) => Arc::new(GlobalLimitExec::new(rows, 0, limit)),
        None => rows,
    }
}

/// A plan whose partitions are the parts of a union, with one partition for each; `None` if they are not.
fn parts_of_union(node: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if node.is::<UnionExec>() {
        let parts = node.children().into_iter().map(|part| {
            let part = Arc::clone(part);
            match part.output_partitioning().partition_count() {
                1 => part,
                _ => Arc::new(CoalescePartitionsExec::new(part)) as Arc<dyn ExecutionPlan>,
            }
        });
        return UnionExec::try_new(parts.collect()).map(Some);
    }
    let row_by_row = node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<LocalLimitExec>()
        || collects_in_order(node);
    match node.children().as_slice() {
        [input] if row_by_row => match parts_of_union(input)? {
            Some(input) => replace_children_if_necessary(Arc::clone(node), vec![input]).map(Some),
            None => Ok(None),
        },
        _ => Ok(None),
    }
}

/// Whether a step makes one value of each partition, which depends on the order of the rows (`string_agg`).
fn collects_in_order(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|step| {
        let ordered =
            |call: &Arc<AggregateFunctionExpr>| !call.fun().order_sensitivity().is_insensitive();
        *step.mode() == AggregateMode::Partial
            && step.group_expr().is_empty()
            && step.aggr_expr().iter().any(ordered)
    })
}

/// Gives the batches of one partition after the other, and begins each when it is its turn.
#[derive(Clone, Debug)]
struct InTurn;

impl Passing for InTurn {
    const NAME: &'static str = "InTurnExec";

    fn properties(&self, input: &Arc<dyn ExecutionPlan>) -> Arc<PlanProperties> {
        let below = input.properties();
        // The steps above were planned with the constants that all parts share: a window has no sort by those.
        let mut known = below.eq_properties.clone();
        known.clear_orderings();
        known.clear_per_partition_constants();
        Arc::new(PlanProperties::new(
            known,
            Partitioning::UnknownPartitioning(1),
            below.emission_type,
            below.boundedness,
        ))
    }

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        _: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (input, schema) = (Arc::clone(input), input.schema());
        let partitions = input.output_partitioning().partition_count();
        let batches = futures::stream::iter(0..partitions)
            .map(move |partition| input.execute(partition, Arc::clone(&context)))
            .try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
