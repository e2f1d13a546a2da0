//! Counts for the steps that work but do not count, or not their time.
//!
//! Under EXPLAIN ANALYZE a probe listens above and below such a step. Its time is the difference of the waits there.

use crate::context::StatementContext;
use crate::query::common_rows::ReadExec;
use crate::query::one_input::{OneInput, Passing};
use crate::query::series::SeriesExec;
use crate::query::statement::Statement;
use crate::query::working_table::RoundExec;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use futures::StreamExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

type Plan = Arc<dyn ExecutionPlan>;

/// Of all partitions, and all rounds of a recursion.
#[derive(Debug, Default)]
pub(super) struct Probe {
    rows: AtomicUsize,
    nanos: AtomicUsize,
    input_nanos: AtomicUsize,
}

/// Changes nothing without EXPLAIN ANALYZE.
pub(in crate::query) fn with_probes(plan: Plan, ctx: &StatementContext) -> Result<Plan> {
    if ctx.profile.is_none() {
        return Ok(plan);
    }
    plan.transform_up(|mut step| {
        let probe = Arc::new(Probe::default());
        // DataFusion's own sort counts.
        if step.is::<AsyncFuncExec>() || step.name() == "SortExec" && step.metrics().is_none() {
            let below = Side::Below(Arc::clone(&probe));
            let input = Arc::new(OneInput::new(below, Arc::clone(step.children()[0])));
            step = replace_children_if_necessary(step, vec![input])?;
        } else if !(step.is::<SeriesExec>() || step.is::<ReadExec>() || step.is::<RoundExec>()) {
            return Ok(Transformed::no(step));
        }
        let probed: Plan = Arc::new(OneInput::new(Side::Above(probe), step));
        Ok(Transformed::yes(probed))
    })
    .data()
}

impl Probe {
    /// The first step from here down that is no probe, and the probe right above it.
    pub(super) fn skip(mut step: &dyn ExecutionPlan) -> (&dyn ExecutionPlan, Option<&Probe>) {
        let mut last = None;
        while let Some(probe) = step.downcast_ref::<OneInput<Side>>() {
            last = match &probe.does {
                Side::Above(it) => Some(it.as_ref()),
                Side::Below(_) => None,
            };
            step = step.children()[0].as_ref();
        }
        (step, last)
    }

    pub(super) fn rows(&self) -> usize {
        self.rows.load(Relaxed)
    }

    pub(super) fn own_nanos(&self) -> usize {
        (self.nanos.load(Relaxed)).saturating_sub(self.input_nanos.load(Relaxed))
    }
}

/// Where a probe listens, seen from its step.
#[derive(Clone, Debug)]
enum Side {
    Above(Arc<Probe>),
    Below(Arc<Probe>),
}

impl Side {
    fn count(&self, rows: usize, nanos: usize) {
        match self {
            Side::Above(probe) => {
                probe.rows.fetch_add(rows, Relaxed);
                probe.nanos.fetch_add(nanos, Relaxed);
            }
            Side::Below(probe) => {
                probe.input_nanos.fetch_add(nanos, Relaxed);
            }
        }
    }
}

impl Passing for Side {
    const NAME: &'static str = "ProbeExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let ctx = Arc::clone(Statement::of(context.session_config().options())?);
        let state = (input.execute(partition, context)?, self.clone(), ctx);
        let batches = futures::stream::unfold(state, |(mut batches, side, ctx)| async move {
            let timer = ctx.timer();
            let batch = batches.next().await;
            let rows = match &batch {
                Some(Ok(batch)) => batch.num_rows(),
                Some(Err(_)) | None => 0,
            };
            side.count(rows, timer.nanos() as usize);
            Some((batch?, (batches, side, ctx)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches.fuse(),
        )))
    }
}
