//! The order of a sorted subquery whose rows get the elements of sets, or the values of volatile calls.
//!
//! SQL promises none for `unnest(tags) FROM (SELECT … ORDER BY …) s`, but PostgreSQL keeps it and programs rely on that. DataFusion's
//! Unnest step keeps it too, but does not say so, and so the sort is dropped. This rule of the physical optimiser asks for the sort.
//! It does the same for the calls that come after a sort ([`super::after_sort`]), and for OFFSET without LIMIT, whose sort would
//! be dropped if its key is not shown (`findings/datafusion-sorts-moved-and-dropped.sh`).

use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

type Step = Arc<dyn ExecutionPlan>;

/// The rule. It comes before those that place sorts.
#[derive(Debug)]
pub(super) struct SetOrder;

impl PhysicalOptimizerRule for SetOrder {
    fn optimize(&self, plan: Step, config: &ConfigOptions) -> Result<Step> {
        plan.transform_up(|step| {
            let projection = step.downcast_ref::<ProjectionExec>();
            let calls =
                projection.is_some_and(|it| it.expr().iter().any(|it| is_volatile(&it.expr)));
            let only_skips = step.is::<GlobalLimitExec>() && step.fetch().is_none();
            match calls || only_skips || step.is::<AsyncFuncExec>() || step.is::<UnnestExec>() {
                true => with_sorted_input(step, calls, config).map(Transformed::yes),
                false => Ok(Transformed::no(step)),
            }
        })
        .data()
    }

    fn name(&self) -> &str {
        "set_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The step, now asking for the sort that its rows come from, if there is one. `hides`: the optimiser would move the step below it.
fn with_sorted_input(step: Step, hides: bool, config: &ConfigOptions) -> Result<Step> {
    let [input] = step.children()[..] else {
        return Ok(step);
    };
    let input = Arc::clone(input);
    let input = if input.is::<SortExec>() {
        let sorted = OutputRequirements::new_add_mode().optimize(input, config)?;
        match hides {
            true => super::safeguards::unknown(&sorted),
            false => sorted,
        }
    } else if input.maintains_input_order() == [true] || input.is::<AsyncFuncExec>() {
        with_sorted_input(input, hides, config)?
    } else {
        input
    };
    replace_children_if_necessary(step, vec![input])
}
