//! The keys of a join's build side: the step that notes them, and the place where scans find them.

use super::set::{KeySet, append_keys};
use crate::query::one_input::Passing;
use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::select;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use types::env::Clock;

/// A build side with more rows filters nothing: its set would be too full.
const MAX_KEYS: usize = 1 << 20;
/// Between two looks of a waiting scan at the build side.
const LOOK: Duration = Duration::from_millis(50);
/// Looks after which a scan begins without the keys if only some partitions of the build side have begun: the others may
/// not begin before the scan has given rows.
const UNEVEN_LOOKS: u32 = 4;
/// Looks after which it begins in any case, once the build side has.
const MAX_LOOKS: u32 = 600;

/// One key column of one join.
#[derive(Debug, Default)]
pub(crate) struct JoinKeys {
    /// Of the build side.
    partitions: usize,
    progress: Mutex<Progress>,
    /// Set once. `None`: there will be no set.
    outcome: OnceLock<Option<KeySet>>,
    settled: Notify,
    were_used: AtomicBool,
}

#[derive(Debug, Default)]
struct Progress {
    begun: usize,
    ended: usize,
    keys: Vec<i64>,
}

impl JoinKeys {
    pub(super) fn new(partitions: usize) -> Self {
        JoinKeys {
            partitions,
            ..JoinKeys::default()
        }
    }

    /// Keys that were collected by another node.
    pub fn known(set: KeySet) -> Self {
        JoinKeys {
            outcome: OnceLock::from(Some(set)),
            ..JoinKeys::default()
        }
    }

    /// All keys, if the build side has ended.
    pub fn set(&self) -> Option<&KeySet> {
        self.outcome.get()?.as_ref()
    }

    /// Rows with other keys are about to be left out.
    pub fn note_use(&self) {
        self.were_used.store(true, Relaxed);
    }

    pub fn were_used(&self) -> bool {
        self.were_used.load(Relaxed)
    }

    /// Waits for the end of the build side, for a limited time from its beginning.
    pub async fn wait(&self, clock: &dyn Clock) {
        let mut looks = 0;
        loop {
            let settled = pin!(self.settled.notified());
            let begun = self.progress.lock().begun;
            let most = match begun < self.partitions {
                true => UNEVEN_LOOKS,
                false => MAX_LOOKS,
            };
            if self.outcome.get().is_some() || looks >= most {
                return;
            }
            looks += u32::from(begun > 0);
            select(settled, clock.sleep(LOOK)).await;
        }
    }

    fn begin(&self) -> Result<()> {
        let mut progress = self.progress.lock();
        progress.begun += 1;
        match progress.begun <= self.partitions {
            true => Ok(()),
            false => Err(DataFusionError::Internal(
                "the build side of a join whose keys are collected runs twice".into(),
            )),
        }
    }

    fn add(&self, keys: &dyn Array, memory: &MemoryReservation) {
        let mut progress = self.progress.lock();
        if self.outcome.get().is_some() {
            return;
        }
        // Twice: a vector doubles.
        let fits = progress.keys.len() + keys.len() <= MAX_KEYS
            && memory.try_grow(2 * size_of::<i64>() * keys.len()).is_ok();
        if !fits || append_keys(keys, &mut progress.keys).is_none() {
            self.settle(&mut progress, false);
        }
    }

    /// `is_whole`: the partition has given all its rows.
    fn end(&self, is_whole: bool) {
        let mut progress = self.progress.lock();
        progress.ended += 1;
        if !is_whole || progress.ended == self.partitions {
            self.settle(&mut progress, is_whole);
        }
    }

    fn settle(&self, progress: &mut Progress, is_whole: bool) {
        let keys = std::mem::take(&mut progress.keys);
        self.outcome
            .get_or_init(|| is_whole.then(|| KeySet::of(&keys)));
        self.settled.notify_waiters();
    }
}

/// Gives its input's batches, and notes the keys in these columns.
#[derive(Clone, Debug)]
pub(super) struct CollectKeys(pub Arc<[(usize, Arc<JoinKeys>)]>);

impl Passing for CollectKeys {
    const NAME: &'static str = "CollectKeysExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let collector = Collector {
            columns: self.clone(),
            memory: MemoryConsumer::new("the keys of a join").register(context.memory_pool()),
            input: input.execute(partition, context)?,
            has_begun: false,
            is_whole: false,
        };
        let batches = stream::try_unfold(collector, |mut collector| async move {
            let batch = collector.next().await?;
            Ok(batch.map(|batch| (batch, collector)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches,
        )))
    }
}

/// One partition of the step. It is dropped at its end.
struct Collector {
    columns: CollectKeys,
    memory: MemoryReservation,
    input: SendableRecordBatchStream,
    has_begun: bool,
    is_whole: bool,
}

impl Collector {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if !std::mem::replace(&mut self.has_begun, true) {
            let mut columns = self.columns.0.iter();
            columns.try_for_each(|(_, keys)| keys.begin())?;
        }
        let batch = self.input.next().await.transpose()?;
        match &batch {
            Some(batch) => {
                for (column, keys) in self.columns.0.iter() {
                    keys.add(batch.column(*column), &self.memory);
                }
            }
            None => self.is_whole = true,
        }
        Ok(batch)
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        for (_, keys) in self.columns.0.iter() {
            keys.end(self.is_whole);
        }
    }
}
