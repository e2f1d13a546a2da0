//! A hash join that goes to disk when its build side is larger than its memory.
//!
//! Each partition collects its build side. If that fits, DataFusion's join runs on it. If not, both sides are written into
//! [`BUCKETS`] files each by a hash of their keys, and each pair of files is joined in the same way, with another hash (Kitsuregawa,
//! Tanaka and Moto-oka, "Application of hash to data base machine and its architecture", 1983). Equal keys meet in one pair, so
//! this holds for outer, semi and anti joins too.
//!
//! **Still in memory,** or 53200: the rows of one key; a build side that was guessed to be small and is shared by the partitions;
//! that of NOT IN; that of a join whose rows must keep the order of its probe side.

use super::Plan;
use crate::context::CancelToken;
use crate::query::errors::external;
use crate::query::statement::Statement;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryReservation, UnboundedMemoryPool,
};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, EmptyRecordBatchStream, ExecutionPlan, ExecutionPlanProperties,
    PlanProperties, SpillManager,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

type Batches = SendableRecordBatchStream;

/// Files that a side is written into at a time.
const BUCKETS: usize = 16;
/// How often rows are written at most: 4,096 buckets in all.
const MAX_DEPTH: u64 = 3;
/// Of the hash table, for each row; like the rows, it counts twice ([`crate::query::pool`]).
const TABLE_BYTES_PER_ROW: usize = 20;
/// The rows of all partitions take at most this part (1/n) of the memory for queries, and twice that as they are counted.
const MEMORY_SHARE: usize = 4;

/// The step that takes the place of a hash join.
pub(super) fn instead_of(join: &HashJoinExec, node: &Plan) -> Result<Plan> {
    let is_partitioned = *join.partition_mode() == PartitionMode::Partitioned
        || node.output_partitioning().partition_count() == 1;
    if !is_partitioned || join.null_aware || node.output_ordering().is_some() {
        return Ok(node.clone());
    }
    let step = Arc::new(JoinExec {
        join: Arc::new(join.builder().build()?),
        disk: ExecutionPlanMetricsSet::new(),
    });
    Ok(match join.fetch() {
        Some(rows) => Arc::new(LocalLimitExec::new(step, rows)),
        None => step,
    })
}

/// See the module.
#[derive(Debug)]
struct JoinExec {
    /// Never run itself. The joins that are made of it share its metrics.
    join: Arc<HashJoinExec>,
    disk: ExecutionPlanMetricsSet,
}

impl DisplayAs for JoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt_as(format, f)
    }
}

impl ExecutionPlan for JoinExec {
    fn name(&self) -> &str {
        self.join.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let join = self.join.builder().reset_state();
        Ok(Arc::new(JoinExec {
            join: Arc::new(join.with_new_children(children)?.build()?),
            disk: ExecutionPlanMetricsSet::new(),
        }))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut metrics = self.join.metrics()?;
        for metric in self.disk.clone_inner().iter() {
            metrics.push(metric.clone());
        }
        Some(metrics)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let build = self.join.left().execute(partition, context.clone())?;
        let probe = self.join.right().execute(partition, context.clone())?;
        let partitions = self.properties().partitioning.partition_count();
        let statement = Statement::of(context.session_config().options())?;
        let joiner = Joiner {
            join: self.join.clone(),
            cancel: statement.cancel.clone(),
            disk: SpillMetrics::new(&self.disk, partition),
            share_bytes: match context.memory_pool().memory_limit() {
                MemoryLimit::Finite(bytes) => bytes / MEMORY_SHARE / partitions,
                _ => usize::MAX,
            },
            context,
        };
        Ok(Arc::new(joiner).joined(build, probe, 0))
    }
}

/// One partition.
struct Joiner {
    join: Arc<HashJoinExec>,
    context: Arc<TaskContext>,
    cancel: CancelToken,
    disk: SpillMetrics,
    /// A build side with more goes to disk.
    share_bytes: usize,
}

impl Joiner {
    /// `depth`: how often these rows have been written.
    fn joined(self: Arc<Self>, build: Batches, probe: Batches, depth: u64) -> Batches {
        let schema = self.join.schema();
        let batches = stream::once(self.begin(build, probe, depth)).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }

    async fn begin(
        self: Arc<Self>,
        mut build: Batches,
        probe: Batches,
        depth: u64,
    ) -> Result<Batches> {
        let memory = MemoryConsumer::new("HashJoinInput").register(self.context.memory_pool());
        let (mut batches, mut counter) = (Vec::new(), RecordBatchMemoryCounter::new());
        while let Some(batch) = build.try_next().await? {
            let bytes = counter.count_batch(&batch) + batch.num_rows() * TABLE_BYTES_PER_ROW;
            batches.push(batch);
            if depth == MAX_DEPTH {
                memory.try_grow(bytes)?;
            } else if memory.size() + bytes > self.share_bytes || memory.try_grow(bytes).is_err() {
                let schema = build.schema();
                let collected = stream::iter(batches.into_iter().map(Ok));
                // The memory is free once these are written.
                let freed = stream::once(async move { drop(memory) }).filter_map(async |()| None);
                let build =
                    RecordBatchStreamAdapter::new(schema, collected.chain(freed).chain(build));
                return self.on_disk(Box::pin(build), probe, depth).await;
            }
        }
        let schema = build.schema();
        drop(build);
        let build =
            RecordBatchStreamAdapter::new(schema, stream::iter(batches.into_iter().map(Ok)));
        self.in_memory(Box::pin(build), probe, memory)
    }

    /// `memory` counts all that DataFusion's join will hold, so that is not asked for again.
    fn in_memory(
        &self,
        build: Batches,
        probe: Batches,
        memory: MemoryReservation,
    ) -> Result<Batches> {
        let join = self.join.builder();
        let join = join.with_partition_mode(PartitionMode::Partitioned);
        let join = join.with_new_children(vec![Given::plan(build)?, Given::plan(probe)?])?;
        let uncounted = RuntimeEnv {
            memory_pool: Arc::new(UnboundedMemoryPool::default()),
            ..self.context.runtime_env().as_ref().clone()
        };
        let context = TaskContext::new(
            None,
            String::new(),
            self.context.session_config().clone(),
            Default::default(),
            Default::default(),
            Default::default(),
            Default::default(),
            Arc::new(uncounted),
        );
        let batches = join.build()?.execute(0, Arc::new(context))?;
        let batches = batches.inspect(move |_| {
            let _counted = &memory;
        });
        let schema = self.join.schema();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    async fn on_disk(
        self: Arc<Self>,
        build: Batches,
        probe: Batches,
        depth: u64,
    ) -> Result<Batches> {
        let (build_keys, probe_keys): (Vec<_>, Vec<_>) = self.join.on().iter().cloned().unzip();
        let build = self.write(build, &build_keys, depth).await?;
        let probe = self.write(probe, &probe_keys, depth).await?;
        // Rows that have stayed together have one key, most likely: to write them again would not help.
        let filled = build.iter().filter(|bucket| bucket.file.is_some()).count();
        let depth = if filled > 1 { depth + 1 } else { MAX_DEPTH };
        let schema = self.join.schema();
        let pairs = stream::iter(build.into_iter().zip(probe)).map(move |(build, probe)| {
            let batches = self.clone().joined(build.read()?, probe.read()?, depth);
            Ok::<_, DataFusionError>(batches)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema,
            pairs.try_flatten(),
        )))
    }

    async fn write(
        &self,
        mut side: Batches,
        keys: &[Arc<dyn PhysicalExpr>],
        depth: u64,
    ) -> Result<Vec<Bucket>> {
        let disk = SpillManager::new(self.context.runtime_env(), self.disk.clone(), side.schema());
        let files = (0..BUCKETS).map(|_| disk.create_in_progress_file("a join"));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        while let Some(batch) = side.try_next().await? {
            self.cancel.check().map_err(external)?;
            for (file, rows) in files.iter_mut().zip(by_bucket(&batch, keys, depth)?) {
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
}

/// For each bucket the numbers of its rows.
fn by_bucket(
    batch: &RecordBatch,
    keys: &[Arc<dyn PhysicalExpr>],
    depth: u64,
) -> Result<Vec<Vec<u32>>> {
    /// Odd, and unlike the seeds by which DataFusion chooses partitions and places in a hash table.
    const SEED: u64 = 0x9e37_79b9_7f4a_7c15;
    let keys = keys.iter();
    let keys = keys.map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    let mut hashes = vec![0; batch.num_rows()];
    let state = RandomState::with_seed(SEED.wrapping_mul(depth + 1));
    create_hashes(&keys.collect::<Result<Vec<_>>>()?, &state, &mut hashes)?;
    let mut buckets = vec![Vec::new(); BUCKETS];
    for (row, hash) in (0..).zip(hashes) {
        buckets[(hash.wrapping_mul(SEED) >> 32) as usize % BUCKETS].push(row);
    }
    Ok(buckets)
}

/// Rows of one side on disk.
struct Bucket {
    disk: SpillManager,
    /// `None`: there are none.
    file: Option<Arc<dyn SpillFile>>,
}

impl Bucket {
    fn read(self) -> Result<Batches> {
        let schema = self.disk.schema().clone();
        match self.file {
            Some(file) => self.disk.read_spill_as_stream_unbuffered(file, None),
            None => Ok(Box::pin(EmptyRecordBatchStream::new(schema))),
        }
    }
}

/// A stream as the input of a step.
struct Given {
    schema: SchemaRef,
    batches: Mutex<Option<Batches>>,
}

impl Given {
    fn plan(batches: Batches) -> Result<Plan> {
        let schema = batches.schema();
        let given = Arc::new(Given {
            schema: schema.clone(),
            batches: Mutex::new(Some(batches)),
        });
        let plan = StreamingTableExec::try_new(schema, vec![given], None, [], false, None)?;
        Ok(Arc::new(plan))
    }
}

impl fmt::Debug for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Given")
    }
}

impl PartitionStream for Given {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> Batches {
        let batches = self.batches.lock().take();
        batches.expect("a join runs each of its inputs once")
    }
}
