//! A select list is computed only for the rows that its conditions and limits leave.
//!
//! DataFusion 55 moves a projection below a filter or a top-k sort whenever it has fewer columns, whatever it computes. So
//! `SELECT n, (a - b) / n FROM t WHERE n <> 0` would divide by zero (`findings/datafusion-projection-passes-filter.sh`).
//! Its rule cannot be told otherwise. A [`Fence`] stands above such steps while it runs, and only columns pass when that is taken away.

use super::one_input::{OneInput, Passing};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::{
    ProjectionExec, ProjectionExpr, remove_unnecessary_projections, try_embed_projection,
};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

type Step = Arc<dyn ExecutionPlan>;

/// Runs a rule that pushes projections down.
pub(super) fn push_down(plan: Step, rule: impl FnOnce(Step) -> Result<Step>) -> Result<Step> {
    let with_fences = fenced(&plan, false)?;
    if Arc::ptr_eq(&with_fences, &plan) {
        return rule(plan);
    }
    let plan = rule(with_fences)?.transform_down(pass_fence).data()?;
    plan.transform_up(
        |step| Ok(behind_fence(&step).map_or(Transformed::no(step), Transformed::yes)),
    )
    .data()
}

/// `is_exposed`: a projection that computes may come down to this step.
fn fenced(step: &Step, is_exposed: bool) -> Result<Step> {
    // The rule makes projections of the parts of such a join's condition.
    let exposes = computes(step)
        || step.is::<NestedLoopJoinExec>()
        || is_exposed && !step.is::<AggregateExec>() && !step.is::<HashJoinExec>();
    let inputs = step.children().into_iter().map(|it| fenced(it, exposes));
    let inputs = crate::rows::with_stack(|| inputs.collect::<Result<_>>())?;
    let step = replace_children_if_necessary(Arc::clone(step), inputs)?;
    let drops_rows = step.is::<FilterExec>() || step.fetch().is_some();
    Ok(match is_exposed && drops_rows {
        true => Arc::new(OneInput::new(Fence, step)),
        false => step,
    })
}

fn computes(step: &Step) -> bool {
    let is_plain = |it: &ProjectionExpr| {
        it.expr.downcast_ref::<Column>().is_some() || it.expr.downcast_ref::<Literal>().is_some()
    };
    (step.downcast_ref::<ProjectionExec>()).is_some_and(|it| !it.expr().iter().all(is_plain))
}

/// Goes on with a projection that has come to a fence. One that computes stays, and a filter gives it only the columns that it reads.
fn pass_fence(step: Step) -> Result<Transformed<Step>> {
    let projection = step.downcast_ref::<ProjectionExec>();
    let Some(input) = projection.and_then(|it| behind_fence(it.input())) else {
        return remove_unnecessary_projections(step);
    };
    let step = replace_children_if_necessary(step, vec![Arc::clone(&input)])?;
    if !computes(&step) {
        return remove_unnecessary_projections(step).map(|it| Transformed::yes(it.data));
    }
    let narrowed = match (step.downcast_ref(), input.downcast_ref::<FilterExec>()) {
        (Some(projection), Some(filter)) => try_embed_projection(projection, filter)?,
        _ => None,
    };
    let narrowed = narrowed.filter(|it| it.schema() == step.schema());
    Ok(Transformed::yes(narrowed.unwrap_or(step)))
}

fn behind_fence(step: &Step) -> Option<Step> {
    (step.is::<OneInput<Fence>>()).then(|| Arc::clone(step.children()[0]))
}

/// A step that DataFusion does not know, and so moves nothing through.
#[derive(Clone, Debug)]
struct Fence;

impl Passing for Fence {
    const NAME: &'static str = "FenceExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Step,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        input.execute(partition, context)
    }
}
