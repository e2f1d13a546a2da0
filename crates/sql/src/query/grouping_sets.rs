//! Keeps DataFusion from taking for constant what grouping sets make NULL.
//!
//! In `WHERE a = 1 GROUP BY ROLLUP (a, b) ORDER BY a, b` the column `a` is 1 below the aggregate, and 1 or NULL above it.
//! DataFusion 55 takes it for 1 above, too: it sorts by `b` alone, and ends groups of the final aggregate where it should
//! not. This rule, the first of the physical optimiser's, puts a [`GroupedExec`] above each such aggregate, which says
//! nothing of its columns.

use super::one_input::{OneInput, Passing};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties};
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct GroupingSets;

impl PhysicalOptimizerRule for GroupingSets {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let has_sets = |node: &Arc<dyn ExecutionPlan>| {
            let aggregate = node.downcast_ref::<AggregateExec>();
            aggregate.is_some_and(|aggregate| aggregate.group_expr().has_grouping_set())
        };
        plan.transform_up(|node| {
            Ok(match has_sets(&node) {
                true => Transformed::yes(Arc::new(OneInput::new(Grouped, node))),
                false => Transformed::no(node),
            })
        })
        .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "grouping_sets"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Gives its input's batches.
#[derive(Clone, Debug)]
struct Grouped;

impl Passing for Grouped {
    const NAME: &'static str = "GroupedExec";

    fn properties(&self, input: &Arc<dyn ExecutionPlan>) -> Arc<PlanProperties> {
        let below = input.properties();
        Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            below.partitioning.clone(),
            below.emission_type,
            below.boundedness,
        ))
    }

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        input.execute(partition, context)
    }
}
