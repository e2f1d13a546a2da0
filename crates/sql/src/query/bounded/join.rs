//! A hash join that goes to disk when its build side is larger than its memory.
//!
//! The build side is collected: that of each partition, or the one that all share. If it fits, DataFusion's join runs on it. If not,
//! both sides are written into files by a hash of their keys, and each pair of files is joined in the same way, with another hash
//! (Kitsuregawa, Tanaka and Moto-oka, "Application of hash to data base machine and its architecture", 1983). Equal keys meet in one
//! pair, so this holds for outer, semi and anti joins too.
//!
//! Where no hash parts the rows, as those of one key or of NOT IN, one side is built a part at a time, and the other one is read for
//! each part ([`joiner`]). Where steps above may rely on the order or the partitions of the probe side, those are restored ([`places`]).
//!
//! **Still in memory,** or 53200: the rows of one key of a FULL JOIN.

mod files;
mod joiner;
mod places;

use super::Plan;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{FutureExt, Stream, TryFutureExt, TryStreamExt, stream};
use joiner::Joiner;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

type Batches = SendableRecordBatchStream;

/// The step that takes the place of a hash join.
pub(super) fn instead_of(join: &HashJoinExec) -> Result<Plan> {
    let step = Arc::new(JoinExec::new(join.builder().build()?));
    Ok(match join.fetch() {
        Some(rows) => Arc::new(LocalLimitExec::new(step, rows)),
        None => step,
    })
}

/// See the module.
struct JoinExec {
    /// Never run itself.
    join: Arc<HashJoinExec>,
    /// Of the joins that are made of it, and of their files.
    metrics: ExecutionPlanMetricsSet,
    /// Partitions that share a build side begin together. These have not been asked for yet.
    begun: Mutex<BTreeMap<usize, Batches>>,
}

impl JoinExec {
    fn new(join: HashJoinExec) -> Self {
        JoinExec {
            join: Arc::new(join),
            metrics: ExecutionPlanMetricsSet::new(),
            begun: Mutex::default(),
        }
    }

    /// The results of all partitions with the same build side as this one. Whichever is read first collects it.
    fn begin(&self, partition: usize, context: Arc<TaskContext>) -> Result<Vec<(usize, Batches)>> {
        let count = self.properties().partitioning.partition_count();
        let (partitions, builds) = match self.join.partition_mode() {
            PartitionMode::Partitioned => (partition..partition + 1, count),
            _ => (0..count, 1),
        };
        let build = self
            .join
            .left()
            .execute(partitions.start, context.clone())?;
        let probe = |it| self.join.right().execute(it, context.clone());
        let probes = partitions.clone().map(probe).collect::<Result<_>>()?;
        let joiner = Joiner::new(self.join.clone(), context, &self.metrics, builds)?;
        let results = (joiner.begin(build, probes))
            .map_ok(|all| Arc::new(Mutex::new(Vec::from_iter(all.into_iter().map(Some)))))
            .map_err(Arc::new)
            .boxed()
            .shared();
        let result = |(place, partition): (usize, usize)| {
            let own = results.clone().map(move |all| {
                let own = all.map_err(DataFusionError::Shared)?.lock()[place].take();
                Ok(own.expect("each partition takes its own result"))
            });
            (partition, later(self.schema(), own))
        };
        Ok(partitions.enumerate().map(result).collect())
    }
}

impl fmt::Debug for JoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt(f)
    }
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

    fn maintains_input_order(&self) -> Vec<bool> {
        self.join.maintains_input_order()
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
        let join = self.join.builder().with_new_children(children)?;
        Ok(Arc::new(JoinExec::new(join.build()?)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let mut begun = self.begun.lock();
        if !begun.contains_key(&partition) {
            begun.extend(self.begin(partition, context)?);
        }
        Ok(begun.remove(&partition).expect("the partition has begun"))
    }
}

fn batches(
    schema: SchemaRef,
    rows: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> Batches {
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

fn later(
    schema: SchemaRef,
    rows: impl Future<Output = Result<Batches>> + Send + 'static,
) -> Batches {
    batches(schema, stream::once(rows).try_flatten())
}
