//! The rows of a join's build side, noted on their way to the gateway's join for as long as they are few.

use super::Plan;
use super::join::MAX_ROW_BYTES;
use super::slice::batch_bytes;
use crate::query::bounded::row_bytes;
use crate::query::one_input::{OneInput, Passing};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlanProperties, replace_children_if_necessary};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Poll, ready};

/// A build side with more is not sent. No budget counts them here: the join does.
const MAX_BYTES: usize = 2 << 20;

/// See the module. `None`: they are too many, or some are missing.
#[derive(Clone, Debug)]
pub(super) struct BuildSide(Arc<Mutex<Option<Noted>>>);

#[derive(Debug)]
struct Noted {
    open_partitions: usize,
    bytes: usize,
    batches: Vec<RecordBatch>,
}

impl BuildSide {
    /// The same plan with a step that notes its rows.
    pub fn of(plan: &Plan) -> Result<(Plan, BuildSide)> {
        // Below it, all rows have passed when the first partition of the join begins to probe.
        if let Some(exchange) = plan.downcast_ref::<RepartitionExec>() {
            let (input, side) = BuildSide::of(exchange.input())?;
            return Ok((
                replace_children_if_necessary(plan.clone(), vec![input])?,
                side,
            ));
        }
        let side = BuildSide(Arc::new(Mutex::new(Some(Noted {
            open_partitions: plan.output_partitioning().partition_count(),
            bytes: 0,
            batches: Vec::new(),
        }))));
        Ok((Arc::new(OneInput::new(side.clone(), plan.clone())), side))
    }

    /// Of all rows, if they are here.
    pub fn bytes(&self) -> Option<usize> {
        let noted = self.0.lock();
        Some(noted.as_ref().filter(|it| it.open_partitions == 0)?.bytes)
    }

    /// All rows, if they are here and narrow.
    pub fn rows(&self, schema: &SchemaRef) -> Option<RecordBatch> {
        let noted = self.0.lock();
        let noted = noted.as_ref().filter(|it| it.open_partitions == 0)?;
        let rows = concat_batches(schema, &noted.batches).ok()?;
        row_bytes(&rows)
            .iter()
            .all(|it| *it <= MAX_ROW_BYTES)
            .then_some(rows)
    }

    /// `None`: a partition has ended.
    fn note(&self, next: Option<&Result<RecordBatch>>) {
        let mut noted = self.0.lock();
        *noted = noted.take().and_then(|mut noted| {
            match next.map(Result::as_ref).transpose().ok()? {
                Some(batch) if batch.num_rows() == 0 => {}
                Some(batch) => {
                    noted.bytes += batch_bytes(batch).max(batch.num_rows());
                    noted.batches.push(batch.clone());
                }
                None => noted.open_partitions = noted.open_partitions.checked_sub(1)?,
            }
            (noted.bytes <= MAX_BYTES).then_some(noted)
        });
    }
}

impl Passing for BuildSide {
    const NAME: &'static str = "BroadcastExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (side, mut batches) = (self.clone(), input.execute(partition, context)?);
        let noted = stream::poll_fn(move |cx| {
            let next = ready!(batches.poll_next_unpin(cx));
            side.note(next.as_ref());
            Poll::Ready(next)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            noted.fuse(),
        )))
    }
}
