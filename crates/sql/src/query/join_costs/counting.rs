//! Counts the rows of the sides of large joins for [`super::feedback`], and shows their estimates in EXPLAIN.

use super::Plan;
use super::estimate::scanned;
use super::feedback::{Feedback, Scans};
use crate::cross_shard::is_within_tail;
use crate::query::join_keys::{JoinKeys, keys_from_above};
use crate::query::one_input::{OneInput, Passing};
use crate::query::statement::Statement;
use crate::walk::Walk;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

/// The rule of the physical optimiser. It follows all rules that move steps, which could not see through its own.
#[derive(Debug)]
pub(crate) struct CountSides;

impl PhysicalOptimizerRule for CountSides {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let is_marked = |step: &Plan| Ok(scanned(step).is_some_and(|it| it.mark.get().is_some()));
        // The steps of a recursion run several times.
        if !plan.exists(is_marked)? || plan.exists(|it| Ok(it.is::<RecursiveQueryExec>()))? {
            return Ok(plan);
        }
        let with_counts = |step: Plan| match step.is::<HashJoinExec>() {
            true => step.map_children(counted),
            false => Ok(Transformed::no(step)),
        };
        plan.transform_up(with_counts).data()
    }

    fn name(&self) -> &str {
        "count_sides"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn counted(input: Plan) -> Result<Transformed<Plan>> {
    let (mut side, mut feedback) = (Scans::default(), None);
    let (mut is_limited, mut has_other_source) = (false, false);
    input.apply(|step| {
        match scanned(step).and_then(|it| it.mark.get()) {
            Some(mark) => (side, feedback) = (side.and(mark.scan), Some(&mark.feedback)),
            None => has_other_source |= step.children().is_empty(),
        }
        is_limited |= step.fetch().is_some();
        Ok(TreeNodeRecursion::Continue)
    })?;
    let feedback = feedback.filter(|_| !has_other_source);
    let Some((feedback, expected)) = feedback.and_then(|it| Some((it, it.expected(side)?))) else {
        return Ok(Transformed::no(input));
    };
    let count = Arc::new(Count {
        feedback: Arc::clone(feedback),
        side,
        expected,
        is_part: is_limited || is_within_tail(&input)?,
        keys: keys_from_above(&input)?,
        progress: Mutex::new(Progress {
            rows: 0,
            open_partitions: input.output_partitioning().partition_count(),
        }),
    });
    Ok(Transformed::yes(Arc::new(OneInput::new(count, input))))
}

/// Of one side, over all its partitions.
struct Count {
    feedback: Arc<Feedback>,
    side: Scans,
    expected: f64,
    /// Some of its rows may never come here,
    is_part: bool,
    /// or be left out for these.
    keys: Vec<Arc<JoinKeys>>,
    progress: Mutex<Progress>,
}

struct Progress {
    rows: usize,
    open_partitions: usize,
}

impl Count {
    /// `None`: a partition has ended. Each batch is noted at once, since the worst plans never end.
    fn add(&self, rows: Option<usize>) {
        let mut progress = self.progress.lock();
        match rows {
            // The plan runs again.
            _ if progress.open_partitions == 0 => return,
            Some(rows) => progress.rows += rows,
            None => progress.open_partitions -= 1,
        }
        let are_all = progress.open_partitions == 0
            && !self.is_part
            && !self.keys.iter().any(|it| it.were_used());
        let rows = progress.rows as f64;
        self.feedback.note(self.side, self.expected, rows, are_all);
    }
}

impl fmt::Debug for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Count")
    }
}

impl Passing for Arc<Count> {
    const NAME: &'static str = "JoinSideExec";
    const KEEPS_ORDER: bool = true;

    fn detail(&self) -> Option<String> {
        Some(format!("estimated_rows={:.0}", self.expected))
    }

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let cancel = Statement::of(context.session_config().options())?
            .cancel
            .clone();
        let state = (input.execute(partition, context)?, self.clone(), cancel);
        let batches = stream::try_unfold(state, |(mut batches, count, cancel)| async move {
            let batch = batches.try_next().await?;
            // A cancel request may end a stream early.
            if cancel.check().is_ok() {
                count.add(batch.as_ref().map(RecordBatch::num_rows));
            }
            Ok::<_, DataFusionError>(batch.map(|it| (it, (batches, count, cancel))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches.fuse(),
        )))
    }
}
