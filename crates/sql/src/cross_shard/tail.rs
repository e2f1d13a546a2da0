//! The steps that a node may run after a fragment, and the way on which their rows pass those steps at the gateway.
//!
//! ```text
//! JoinedAtNodes ◄───────────────────┐
//!   Aggregate (partial)             │ slices that a node has joined
//!     HashJoin                      │
//!       Broadcast ── its rows ──┐   │
//!         Scan: shops           ▼   │
//!       Spread: sales ──────────────┘ all other slices go to the join
//! ```
//!
//! The gateway's steps run as they would without a tail, on fewer rows. So each slice may take either way, and nothing waits for a
//! build side.
//!
//! **No row is left behind.** A scan gives its joined rows before it ends. A partition of the gateway's steps that might get rows of
//! that scan does not end before it, and [`JoinedAtNodes`] looks for joined rows once more after that.

use super::Plan;
use super::build_side::BuildSide;
use super::fragment::Step;
use super::join::Join;
use super::slice::{Output, with_schema};
use super::wire;
use crate::functions::Registry;
use crate::query::one_input::Passing;
use crate::query::scan::PAGE_ROWS;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::{Either, select};
use futures::stream::Fuse;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// From the bottom up, each join with its build side. They are never run.
    steps: Vec<(Plan, Option<BuildSide>)>,
    /// The last one is an aggregate, or picks the first rows.
    pub reduces: bool,
    encoded: OnceLock<Option<Vec<u8>>>,
    /// It is sent no more.
    is_given_up: AtomicBool,
    /// Partitions of [`JoinedAtNodes`] that were begun.
    begun: AtomicUsize,
    /// On its way to any of them.
    joined: Mutex<Option<RecordBatch>>,
    /// That was given or taken.
    changed: Notify,
}

impl Tail {
    pub fn new(steps: Vec<(Plan, Option<BuildSide>)>, reduces: bool) -> Self {
        Tail {
            steps,
            reduces,
            ..Tail::default()
        }
    }

    /// Of all build sides; `None`: it cannot be sent, or not yet.
    pub fn build_bytes(&self) -> Option<usize> {
        let sides = self.steps.iter().filter_map(|(_, side)| side.as_ref());
        let bytes: Option<usize> = sides.map(BuildSide::bytes).sum();
        bytes.filter(|_| !self.is_given_up.load(Relaxed))
    }

    /// As it travels, once [`Tail::build_bytes`] are known.
    pub fn encoded(&self, registry: &Registry) -> Option<&[u8]> {
        let step = |(step, side): &(Plan, Option<BuildSide>)| {
            let Some(join) = step.downcast_ref::<HashJoinExec>() else {
                return Step::of(step.as_ref(), registry, false);
            };
            let rows = side.as_ref()?.rows(&join.left().schema())?;
            Some(Step::Join(Box::new(Join::of(join, rows, registry, false)?)))
        };
        let encode =
            || wire::encode_tail(&self.steps.iter().map(step).collect::<Option<Vec<_>>>()?);
        self.encoded.get_or_init(encode).as_deref()
    }

    /// A node that was sent the tail has answered. If that was of no use for many rows, it will be of none for the others.
    pub fn note(&self, output: &Output) {
        if output.joined_bytes.is_none() && output.rows() >= PAGE_ROWS {
            self.is_given_up.store(true, Relaxed);
        }
    }

    /// Hands on rows that have passed the tail at a node, when those before them are taken.
    pub async fn give(&self, batch: RecordBatch) {
        loop {
            let changed = self.changed.notified();
            if let free @ None = &mut *self.joined.lock() {
                *free = Some(batch);
                break;
            }
            changed.await;
        }
        self.changed.notify_waiters();
    }

    /// The next batch of the nodes, or of the gateway's own steps.
    async fn next(&self, own: &mut Fuse<SendableRecordBatchStream>) -> Option<Result<RecordBatch>> {
        loop {
            let changed = pin!(self.changed.notified());
            let joined = self.joined.lock().take();
            if let Some(batch) = joined {
                self.changed.notify_waiters();
                return Some(with_schema(&batch, own.get_ref().schema()));
            }
            if own.is_done() {
                return None;
            }
            if let Either::Left((Some(batch), _)) = select(own.next(), changed).await {
                return Some(batch);
            }
        }
    }
}

/// Gives its input's batches, and those that nodes have made by the same steps.
#[derive(Clone, Debug)]
pub(super) struct JoinedAtNodes(pub Arc<Tail>);

impl Passing for JoinedAtNodes {
    const NAME: &'static str = "JoinedAtNodesExec";

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let tail = self.0.clone();
        // The plan runs again, perhaps with other build sides.
        if tail.begun.fetch_add(1, Relaxed) >= input.output_partitioning().partition_count() {
            tail.is_given_up.store(true, Relaxed);
            return input.execute(partition, context);
        }
        let own = input.execute(partition, context)?.fuse();
        let batches = stream::unfold((tail, own), |(tail, mut own)| async move {
            let batch = tail.next(&mut own).await?;
            Some((batch, (tail, own)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches.fuse(),
        )))
    }
}
