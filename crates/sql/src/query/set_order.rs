//! The order of a sorted subquery whose rows get the elements of sets.
//!
//! SQL promises none for `unnest(tags) FROM (SELECT … ORDER BY …) s`, but PostgreSQL keeps it and programs rely on that. DataFusion's
//! Unnest step keeps it too, but does not say so, and so the sort is dropped. This rule of the physical optimiser asks for the sort.

use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_plan::async_func::AsyncFuncExec;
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
        plan.transform_up(|step| match step.is::<UnnestExec>() {
            true => with_sorted_input(step, config).map(Transformed::yes),
            false => Ok(Transformed::no(step)),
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

/// The step, now asking for the sort that its rows come from, if there is one.
fn with_sorted_input(step: Step, config: &ConfigOptions) -> Result<Step> {
    let [input] = step.children()[..] else {
        return Ok(step);
    };
    let input = Arc::clone(input);
    let input = if input.is::<SortExec>() {
        OutputRequirements::new_add_mode().optimize(input, config)?
    } else if input.maintains_input_order() == [true] || input.is::<AsyncFuncExec>() {
        with_sorted_input(input, config)?
    } else {
        input
    };
    replace_children_if_necessary(step, vec![input])
}
