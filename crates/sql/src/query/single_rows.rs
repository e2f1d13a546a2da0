//! Calls of routines and advisory locks for one row at a time ([`super::AnalyzedQuery::takes_turns`]).
//!
//! A batch size of one keeps DataFusion from collecting rows, but its steps pass larger batches on as they come. So they are cut
//! below each step that makes calls.

use super::one_input::{OneInput, Passing};
use super::{in_order, subquery_calls};
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use futures::TryStreamExt;
use std::sync::Arc;

pub(super) fn before_calls(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| match node.children()[..] {
        [input] if node.is::<AsyncFuncExec>() => {
            let cut = Arc::new(OneInput::new(SingleRows, Arc::clone(input)));
            replace_children_if_necessary(Arc::clone(&node), vec![cut]).map(Transformed::yes)
        }
        _ => Ok(Transformed::no(Arc::clone(&node))),
    })
    .data()
}

/// The physical plan of a subquery or WITH query that runs by itself. If a LIMIT ends its calls, also the context that it must run in.
pub(super) async fn inner_plan(
    plan: LogicalPlan,
    state: &SessionState,
) -> Result<(Arc<dyn ExecutionPlan>, Option<Arc<TaskContext>>)> {
    if in_order::site_of_call(&plan, subquery_calls::acts).is_none()
        || !in_order::may_end_early(&plan)
    {
        return Ok((in_order::physical_plan(plan, state).await?, None));
    }
    let mut state = Box::new(state.clone());
    let config = state.config().clone().with_batch_size(1);
    *state.config_mut() = config;
    let plan = in_order::physical_plan(plan, &state).await?;
    Ok((before_calls(plan)?, Some(state.task_ctx())))
}

#[derive(Clone, Debug)]
struct SingleRows;

impl Passing for SingleRows {
    const NAME: &'static str = "SingleRowsExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let rows = input.execute(partition, context)?.map_ok(|batch| {
            futures::stream::iter((0..batch.num_rows()).map(move |row| Ok(batch.slice(row, 1))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            rows.try_flatten(),
        )))
    }
}
