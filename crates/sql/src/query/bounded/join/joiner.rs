//! Joins one build side: in memory, by pairs of files, or a part at a time.

use super::files::{Bucket, Disk};
use super::{Batches, Plan, batches, later, places};
use crate::query::errors::external;
use crate::query::statement::Statement;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, JoinType, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryReservation, UnboundedMemoryPool,
};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

/// How often rows are written at most: 4,096 buckets in all.
const MAX_DEPTH: u64 = 3;
/// Of the hash table, for each row; like the rows, it counts twice ([`crate::query::pool`]).
const TABLE_BYTES_PER_ROW: usize = 20;
/// The rows of all partitions take at most this part (1/n) of the memory for queries, and twice that as they are counted.
const MEMORY_SHARE: usize = 4;

/// See the module.
#[derive(Clone)]
pub(super) struct Joiner {
    pub join: Arc<HashJoinExec>,
    pub context: Arc<TaskContext>,
    pub disk: Disk,
    metrics: ExecutionPlanMetricsSet,
    /// A build side with more goes to disk.
    share_bytes: usize,
}

/// The first rows of a side, in memory.
struct Part {
    rows: Batches,
    /// All that DataFusion's join will hold for them, but for a last batch that did not fit.
    memory: MemoryReservation,
    /// What follows such a batch.
    rest: Option<Batches>,
}

impl Joiner {
    /// For one of so many `builds` of a join.
    pub fn new(
        join: Arc<HashJoinExec>,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
        builds: usize,
    ) -> Result<Joiner> {
        let statement = Statement::of(context.session_config().options())?;
        Ok(Joiner {
            join,
            disk: Disk {
                environment: context.runtime_env(),
                metrics: SpillMetrics::new(metrics, 0),
                cancel: statement.cancel.clone(),
            },
            metrics: metrics.clone(),
            share_bytes: match context.memory_pool().memory_limit() {
                MemoryLimit::Finite(bytes) => bytes / MEMORY_SHARE / builds,
                _ => usize::MAX,
            },
            context,
        })
    }

    /// A result for each partition of the probe side.
    pub async fn begin(self, build: Batches, probes: Vec<Batches>) -> Result<Vec<Batches>> {
        let Part { rows, memory, rest } = self.collect(build, true).await?;
        let Some(rest) = rest else {
            return self.run(&self.over(rows, probes)?, memory);
        };
        let (build, count) = (rejoined(rows, memory, rest), probes.len());
        if places::matter(&self.join, count) {
            return Box::pin(places::joined(self, build, probes)).await;
        }
        let schema = self.join.schema();
        let probe = batches(self.join.right().schema(), stream::select_all(probes));
        let mut results = vec![self.on_disk(build, probe, 0)];
        results.resize_with(count, || batches(schema.clone(), stream::empty()));
        Ok(results)
    }

    /// `depth`: how often these rows have been written.
    pub fn on_disk(self, build: Batches, probe: Batches, depth: u64) -> Batches {
        later(self.join.schema(), async move {
            // One NULL on the probe side decides for all rows.
            if self.join.null_aware {
                let build = self.disk.write_whole(build).await?;
                let probe = self.disk.write_whole(probe).await?;
                return self.in_parts(build, probe);
            }
            let (build_keys, probe_keys): (Vec<_>, Vec<_>) = self.join.on().iter().cloned().unzip();
            let build = self.disk.write_by_keys(build, &build_keys, depth).await?;
            let probe = self.disk.write_by_keys(probe, &probe_keys, depth).await?;
            // Rows that have stayed together have one key, most likely: to write them again would not help.
            let filled = build.iter().filter(|it| !it.is_empty()).count();
            let depth = if filled > 1 { depth + 1 } else { MAX_DEPTH };
            let schema = self.join.schema();
            let pairs = stream::iter(build.into_iter().zip(probe))
                .then(move |(build, probe)| self.clone().pair(build, probe, depth));
            Ok(batches(schema, pairs.try_flatten()))
        })
    }

    async fn pair(self, build: Bucket, probe: Bucket, depth: u64) -> Result<Batches> {
        let may_stop = depth < MAX_DEPTH || *self.join.join_type() != JoinType::Full;
        let Part { rows, memory, rest } = self.collect(build.read()?, may_stop).await?;
        match rest {
            None => Ok(self
                .run(&self.over(rows, vec![probe.read()?])?, memory)?
                .remove(0)),
            Some(_) if depth == MAX_DEPTH => self.in_parts(build, probe),
            Some(rest) => Ok(self.on_disk(rejoined(rows, memory, rest), probe.read()?, depth)),
        }
    }

    /// The side that is parted is the one whose rows must know whether they have a partner: each meets the whole other side.
    fn in_parts(self, build: Bucket, probe: Bucket) -> Result<Batches> {
        use JoinType as J;
        let swaps = matches!(
            self.join.join_type(),
            J::Right | J::RightSemi | J::RightAnti | J::RightMark
        );
        let (parted, whole) = if swaps {
            (probe, build)
        } else {
            (build, probe)
        };
        let schema = self.join.schema();
        let state = (self, Some(parted.read()?), whole);
        let parts = stream::try_unfold(state, move |(joiner, rest, whole)| async move {
            let Some(rest) = rest else {
                return Ok::<_, DataFusionError>(None);
            };
            let Part { rows, memory, rest } = joiner.collect(rest, true).await?;
            let join: Plan = match swaps {
                true => joiner
                    .over(whole.read()?, vec![rows])?
                    .swap_inputs(PartitionMode::CollectLeft)?,
                false => Arc::new(joiner.over(rows, vec![whole.read()?])?),
            };
            let joined = joiner.run(join.as_ref(), memory)?.remove(0);
            Ok(Some((joined, (joiner, rest, whole))))
        });
        Ok(batches(schema, parts.try_flatten()))
    }

    /// Unless it `may_stop`, a side that does not fit is an error.
    async fn collect(&self, mut side: Batches, may_stop: bool) -> Result<Part> {
        let memory = MemoryConsumer::new("HashJoinInput").register(self.context.memory_pool());
        let (mut rows, mut counter) = (Vec::<RecordBatch>::new(), RecordBatchMemoryCounter::new());
        let mut fits = true;
        while fits && let Some(batch) = side.try_next().await? {
            self.disk.cancel.check().map_err(external)?;
            let bytes = counter.count_batch(&batch) + batch.num_rows() * TABLE_BYTES_PER_ROW;
            rows.push(batch);
            if may_stop {
                fits = memory.size() + bytes <= self.share_bytes && memory.try_grow(bytes).is_ok();
            } else {
                memory.try_grow(bytes)?;
            }
        }
        Ok(Part {
            rows: batches(side.schema(), stream::iter(rows).map(Ok)),
            memory,
            rest: (!fits).then_some(side),
        })
    }

    /// DataFusion's join of these rows.
    fn over(&self, build: Batches, probes: Vec<Batches>) -> Result<HashJoinExec> {
        // It keeps rows without a partner in their places only if it knows of an order.
        let order = self.join.right().output_ordering().cloned();
        let inputs = vec![Given::plan(vec![build], None)?, Given::plan(probes, order)?];
        let join = self.join.builder().reset_state();
        let join = join.with_partition_mode(PartitionMode::CollectLeft);
        join.with_new_children(inputs)?.build()
    }

    /// Begins all partitions of such a join, which is not to ask for `memory` again.
    fn run(&self, join: &dyn ExecutionPlan, memory: MemoryReservation) -> Result<Vec<Batches>> {
        let uncounted = RuntimeEnv {
            memory_pool: Arc::new(UnboundedMemoryPool::default()),
            ..self.context.runtime_env().as_ref().clone()
        };
        let context = Arc::new(TaskContext::new(
            None,
            String::new(),
            self.context.session_config().clone(),
            Default::default(),
            Default::default(),
            Default::default(),
            Default::default(),
            Arc::new(uncounted),
        ));
        let (memory, mut results) = (Arc::new(memory), Vec::new());
        for partition in 0..join.properties().partitioning.partition_count() {
            let memory = Arc::clone(&memory);
            let rows = join.execute(partition, context.clone())?.inspect(move |_| {
                let _counted = &memory;
            });
            results.push(batches(self.join.schema(), rows));
        }
        for metric in join.metrics().unwrap_or_default().iter() {
            self.metrics.register(Arc::clone(metric));
        }
        Ok(results)
    }
}

/// A whole side again. The memory is free once its first rows have been read.
fn rejoined(first: Batches, memory: MemoryReservation, rest: Batches) -> Batches {
    let freed = stream::once(async move { drop(memory) }).filter_map(async |()| None);
    batches(rest.schema(), first.chain(freed).chain(rest))
}

/// A stream as the input of a step.
struct Given {
    schema: SchemaRef,
    batches: Mutex<Option<Batches>>,
}

impl Given {
    fn plan(partitions: Vec<Batches>, order: Option<LexOrdering>) -> Result<Plan> {
        let schema = partitions[0].schema();
        let given = |rows: Batches| -> Arc<dyn PartitionStream> {
            Arc::new(Given {
                schema: schema.clone(),
                batches: Mutex::new(Some(rows)),
            })
        };
        let partitions = partitions.into_iter().map(given).collect();
        let plan = StreamingTableExec::try_new(schema, partitions, None, order, false, None)?;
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
