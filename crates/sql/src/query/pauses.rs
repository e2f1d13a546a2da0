//! Makes every plan pause and notice a cancel request.
//!
//! DataFusion's plans pause where their leaves give batches. Between two of those a join makes one output batch after
//! the other (a million rows out of two times a thousand), and a join whose condition holds for no pair
//! makes none at all. This rule of the physical optimiser puts a [`Pauser`] above each
//! join and each Unnest, which pauses and looks at the statement's cancel token, and has the conditions
//! of joins look at it too. On its way it lets series of constants stream ([`SeriesExec`]).

use super::errors::external;
use super::one_input::{OneInput, Passing};
use super::series::SeriesExec;
use super::statement::Statement;
use crate::context::{CancelToken, StatementContext};
use crate::walk::Walk;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{
    CrossJoinExec, HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder, SortMergeJoinExec,
};
use datafusion::physical_plan::unnest::UnnestExec;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use std::any::Any;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Batches between two pauses: some milliseconds of joining.
const BATCHES_PER_PAUSE: u32 = 8;

/// The rule.
#[derive(Debug)]
pub(crate) struct Pauses;

impl PhysicalOptimizerRule for Pauses {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let Ok(context) = Statement::of(config) else {
            return Ok(plan);
        };
        plan.transform_up(|node| with_pauses(node, context))
            .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "pauses"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn with_pauses(
    node: Arc<dyn ExecutionPlan>,
    context: &Arc<StatementContext>,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if let Some(series) = SeriesExec::instead_of(node.as_ref()) {
        return Ok(Transformed::yes(Arc::new(OneInput::new(
            Pauser,
            Arc::new(series),
        ))));
    }
    let node = looking_join(&node, &context.cancel)?.unwrap_or(node);
    let multiplies = node.is::<NestedLoopJoinExec>()
        || node.is::<CrossJoinExec>()
        || node.is::<HashJoinExec>()
        || node.is::<SortMergeJoinExec>()
        || node.is::<UnnestExec>();
    Ok(match multiplies {
        true => Transformed::yes(Arc::new(OneInput::new(Pauser, node))),
        false => Transformed::no(node),
    })
}

/// `None` if it is no join with a condition.
fn looking_join(
    node: &Arc<dyn ExecutionPlan>,
    cancel: &CancelToken,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>()
        && let Some(filter) = join.filter()
    {
        let builder = NestedLoopJoinExecBuilder::from(join);
        let join = builder.with_filter(Some(looking(filter, cancel))).build()?;
        return Ok(Some(Arc::new(join)));
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>()
        && let Some(filter) = join.filter()
    {
        let builder = join.builder().with_filter(Some(looking(filter, cancel)));
        return builder.build_exec().map(Some);
    }
    Ok(None)
}

/// The same condition of a join, which fails once the statement is canceled.
pub(crate) fn looking(filter: &JoinFilter, cancel: &CancelToken) -> JoinFilter {
    let looking = Looking {
        condition: Arc::clone(filter.expression()),
        cancel: cancel.clone(),
    };
    JoinFilter::new(
        Arc::new(looking),
        filter.column_indices().to_vec(),
        Arc::clone(filter.schema()),
    )
}

/// The condition that a join had before this rule.
pub(crate) fn as_written(condition: &Arc<dyn PhysicalExpr>) -> &Arc<dyn PhysicalExpr> {
    let looking = condition.downcast_ref::<Looking>();
    looking.map_or(condition, |it| &it.condition)
}

/// Has [`crate::cancel::check`] ask a query's token also in the tasks that DataFusion starts for it.
pub(super) fn share_tokens_with_tasks() {
    // It fails only if this was done before.
    let _ = set_join_set_tracer(&TokenSharing);
}

struct TokenSharing;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for TokenSharing {
    fn trace_future(&self, task: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        match crate::cancel::current() {
            Some(cancel) => Box::pin(async move { cancel.during(task).await }),
            None => task,
        }
    }

    /// Those only read and write files.
    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> Box<dyn FnOnce() -> Output + Send> {
        work
    }
}

/// Gives its input's batches, with pauses.
#[derive(Clone, Debug)]
struct Pauser;

impl Passing for Pauser {
    const NAME: &'static str = "PausingExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let statement = Statement::of(context.session_config().options())?;
        let cancel = statement.cancel.clone();
        let input = input.execute(partition, context)?;
        Ok(Box::pin(Pausing {
            input,
            cancel,
            batches: 0,
        }))
    }
}

struct Pausing {
    input: SendableRecordBatchStream,
    cancel: CancelToken,
    batches: u32,
}

impl Stream for Pausing {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.cancel.check().map_err(external)?;
        if self.batches == BATCHES_PER_PAUSE {
            self.batches = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let next = self.input.poll_next_unpin(cx);
        match next {
            Poll::Ready(_) => self.batches += 1,
            Poll::Pending => self.batches = 0,
        }
        next
    }
}

impl RecordBatchStream for Pausing {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}

/// A condition that fails once the statement is canceled.
#[derive(Clone)]
struct Looking {
    condition: Arc<dyn PhysicalExpr>,
    cancel: CancelToken,
}

impl fmt::Debug for Looking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt(f)
    }
}

impl fmt::Display for Looking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.condition)
    }
}

impl PartialEq for Looking {
    fn eq(&self, other: &Self) -> bool {
        self.condition.as_ref() == other.condition.as_ref()
    }
}

impl Eq for Looking {}

impl Hash for Looking {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl PhysicalExpr for Looking {
    fn return_field(&self, schema: &Schema) -> Result<FieldRef> {
        self.condition.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.cancel.check().map_err(external)?;
        self.condition.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        match children.pop() {
            Some(condition) if children.is_empty() => Ok(Arc::new(Looking {
                condition,
                cancel: self.cancel.clone(),
            })),
            _ => Err(DataFusionError::Internal(
                "one condition is looked at".into(),
            )),
        }
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}
