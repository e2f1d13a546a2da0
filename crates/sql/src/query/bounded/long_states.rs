//! Lets groupings go to disk whose states grow with their rows, as those of `array_agg` do.
//!
//! DataFusion reads states back from disk a batch at a time, and a full batch may be all groups. So such a step runs with
//! batches of [`STATE_ROWS`]. The steps below and above it keep theirs.

use super::widths::batch_bytes;
use super::{BATCH_BYTES, Plan, with_config};
use crate::query::one_input::{OneInput, Passing};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::BatchCoalescer;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateOutputMode};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{InputOrderMode, replace_children_if_necessary};
use futures::stream::Fuse;
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

const STATE_ROWS: usize = 64;

/// Any other step stays as it is.
pub(super) fn in_small_batches(step: Plan) -> Result<Plan> {
    let Some(grouping) = step.downcast_ref::<AggregateExec>() else {
        return Ok(step);
    };
    let mut states = Vec::new();
    for call in grouping.aggr_expr() {
        states.extend(call.state_fields()?);
    }
    let grows = |it: &FieldRef| matches!(it.data_type(), DataType::List(_) | DataType::LargeUtf8);
    let may_spill = grouping.mode().output_mode() == AggregateOutputMode::Final
        && *grouping.input_order_mode() == InputOrderMode::Linear
        && !grouping.group_expr().is_empty();
    if !may_spill || !states.iter().any(grows) {
        return Ok(step);
    }
    let input = Arc::new(OneInput::new(UsualBatches, Arc::clone(grouping.input())));
    let step = replace_children_if_necessary(step, vec![input])?;
    Ok(Arc::new(OneInput::new(SmallBatches, step)))
}

/// Runs its input with small batches, and puts them together again.
#[derive(Clone, Debug)]
struct SmallBatches;

impl Passing for SmallBatches {
    const NAME: &'static str = "SmallBatchesExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        usual: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let config = usual.session_config().clone();
        let rows = config.batch_size();
        let config = config
            .with_batch_size(STATE_ROWS.min(rows))
            .with_extension(Arc::clone(&usual));
        let small = input
            .execute(partition, with_config(&usual, config))?
            .fuse();
        let state = (small, BatchCoalescer::new(input.schema(), rows));
        let batches = stream::try_unfold(state, |(mut small, mut whole)| async move {
            let batch = next_whole(&mut small, &mut whole).await?;
            Ok::<_, DataFusionError>(batch.map(|it| (it, (small, whole))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches.fuse(),
        )))
    }
}

async fn next_whole(
    small: &mut Fuse<SendableRecordBatchStream>,
    whole: &mut BatchCoalescer,
) -> Result<Option<RecordBatch>> {
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && !whole.has_completed_batch()
        && let Some(batch) = small.try_next().await?
    {
        bytes += batch_bytes(&batch);
        whole.push_batch(batch)?;
    }
    if !whole.has_completed_batch() {
        whole.finish_buffered_batch()?;
    }
    Ok(whole.next_completed_batch())
}

/// Runs its input as it would run without the [`SmallBatches`] above.
#[derive(Clone, Debug)]
struct UsualBatches;

impl Passing for UsualBatches {
    const NAME: &'static str = "UsualBatchesExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let usual = context.session_config().get_extension::<TaskContext>();
        input.execute(partition, usual.unwrap_or(context))
    }
}
