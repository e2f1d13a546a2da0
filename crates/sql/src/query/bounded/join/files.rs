//! The rows of a join on disk.

use super::Batches;
use crate::context::CancelToken;
use crate::query::errors::external;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::SpillFile;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::{EmptyRecordBatchStream, SpillManager};
use futures::TryStreamExt;
use std::sync::Arc;

/// Files that a side is written into at a time.
const BUCKETS: usize = 16;

/// Writes the files of one join.
#[derive(Clone)]
pub(super) struct Disk {
    pub environment: Arc<RuntimeEnv>,
    pub metrics: SpillMetrics,
    pub cancel: CancelToken,
}

/// Rows in a file, which goes with it.
pub(super) struct Bucket {
    disk: SpillManager,
    /// `None`: there are none.
    file: Option<Arc<dyn SpillFile>>,
}

impl Disk {
    /// `choose` says which of `count` buckets each row of a batch goes to.
    pub async fn write(
        &self,
        mut rows: Batches,
        count: usize,
        choose: impl Fn(&RecordBatch) -> Result<Vec<usize>>,
    ) -> Result<Vec<Bucket>> {
        let disk = SpillManager::new(
            self.environment.clone(),
            self.metrics.clone(),
            rows.schema(),
        );
        let files = (0..count).map(|_| disk.create_in_progress_file("a join"));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        while let Some(batch) = rows.try_next().await? {
            self.cancel.check().map_err(external)?;
            let mut chosen = vec![Vec::<u32>::new(); count];
            for (row, bucket) in (0..).zip(choose(&batch)?) {
                chosen[bucket].push(row);
            }
            for (file, rows) in files.iter_mut().zip(chosen) {
                if !rows.is_empty() {
                    file.append_batch(&take_record_batch(&batch, &UInt32Array::from(rows))?)?;
                }
            }
        }
        let buckets = files.iter_mut().map(|file| {
            let (disk, file) = (disk.clone(), file.finish()?);
            Ok(Bucket { disk, file })
        });
        buckets.collect()
    }

    pub async fn write_whole(&self, rows: Batches) -> Result<Bucket> {
        let only = |batch: &RecordBatch| Ok(vec![0; batch.num_rows()]);
        Ok(self.write(rows, 1, only).await?.remove(0))
    }

    /// Each `depth` has a hash of its own.
    pub async fn write_by_keys(
        &self,
        rows: Batches,
        keys: &[Arc<dyn PhysicalExpr>],
        depth: u64,
    ) -> Result<Vec<Bucket>> {
        self.write(rows, BUCKETS, |batch| buckets_of(batch, keys, depth))
            .await
    }
}

impl Bucket {
    pub fn is_empty(&self) -> bool {
        self.file.is_none()
    }

    pub fn read(&self) -> Result<Batches> {
        match self.file.clone() {
            Some(file) => self.disk.read_spill_as_stream_unbuffered(file, None),
            None => Ok(Box::pin(EmptyRecordBatchStream::new(
                self.disk.schema().clone(),
            ))),
        }
    }
}

fn buckets_of(
    batch: &RecordBatch,
    keys: &[Arc<dyn PhysicalExpr>],
    depth: u64,
) -> Result<Vec<usize>> {
    /// Odd, and unlike the seeds by which DataFusion chooses partitions and places in a hash table.
    const SEED: u64 = 0x9e37_79b9_7f4a_7c15;
    let keys = keys.iter();
    let keys = keys.map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    let mut hashes = vec![0; batch.num_rows()];
    let state = RandomState::with_seed(SEED.wrapping_mul(depth + 1));
    create_hashes(&keys.collect::<Result<Vec<_>>>()?, &state, &mut hashes)?;
    let bucket = |hash: u64| (hash.wrapping_mul(SEED) >> 32) as usize % BUCKETS;
    Ok(hashes.into_iter().map(bucket).collect())
}
