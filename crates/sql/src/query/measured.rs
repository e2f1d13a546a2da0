//! EXPLAIN ANALYZE of DataFusion's plans: each step is shown with what it has counted.
//!
//! A step's time is what it has computed itself, summed over its partitions; that of a scan includes its waits for the store.
//! Steps that only pass batches on count nothing.

use super::AnalyzedQuery;
use crate::context::StatementContext;
use crate::cross_shard::SpreadExec;
use crate::explain::Measured;
use crate::explain::profile::{Part, Profile};
use crate::response::RowChunk;
use datafusion::physical_plan::{ExecutionPlan, displayable};
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use std::sync::Arc;
use types::Result;

/// The steps of one run. A plan holds memory and its statement's context, so only its text outlives the run.
pub struct BatchSteps {
    timing: bool,
    state: Mutex<State>,
}

enum State {
    /// The statement may end first, if it takes only some of the rows.
    Running(Arc<dyn ExecutionPlan>),
    Ended(Vec<String>),
}

/// Lives as long as the run.
pub(super) struct Watch(Arc<BatchSteps>);

impl BatchSteps {
    /// `None` without EXPLAIN ANALYZE.
    pub(super) fn watch(
        query: &AnalyzedQuery,
        plan: &Arc<dyn ExecutionPlan>,
        ctx: &StatementContext,
    ) -> Option<Watch> {
        let profile = ctx.profile.as_ref()?;
        let steps = Arc::new(BatchSteps {
            timing: profile.timing,
            state: Mutex::new(State::Running(Arc::clone(plan))),
        });
        profile.note_query(query, |it| it.batch_steps = Some(Arc::clone(&steps)));
        Some(Watch(steps))
    }

    /// A step a line.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        match &*self.state.lock() {
            State::Running(plan) => describe(plan.as_ref(), 0, self.timing, &mut lines),
            State::Ended(known) => lines.clone_from(known),
        }
        lines
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let lines = self.0.lines();
        *self.0.state.lock() = State::Ended(lines);
    }
}

/// Counts the rows that are taken of a query, and the time that they are waited for.
pub(super) fn counted(
    chunks: BoxStream<'static, Result<RowChunk>>,
    part: Part,
    profile: Arc<Profile>,
) -> BoxStream<'static, Result<RowChunk>> {
    let state = (chunks, profile, true);
    let counted =
        futures::stream::unfold(state, move |(mut chunks, profile, is_first)| async move {
            let timer = profile.timer();
            let chunk = chunks.next().await;
            let rows = match &chunk {
                Some(Ok(RowChunk::Rows(rows))) => rows.len(),
                Some(Ok(RowChunk::Batch(batch))) => batch.num_rows(),
                Some(Err(_)) | None => 0,
            };
            let nanos = timer.nanos();
            let startup_nanos = if is_first { nanos } else { 0 };
            profile.add(
                part,
                Measured {
                    loops: 0,
                    rows: rows as u64,
                    nanos,
                    startup_nanos,
                },
            );
            Some((chunk?, (chunks, profile, is_first && rows == 0)))
        });
    counted.fuse().boxed()
}

fn describe(step: &dyn ExecutionPlan, depth: usize, timing: bool, lines: &mut Vec<String>) {
    let indent = "  ".repeat(depth);
    let text = displayable(step).one_line().to_string();
    let mut line = format!("{indent}{}", text.trim_end());
    let metrics = step.metrics().unwrap_or_default();
    if let Some(rows) = metrics.output_rows() {
        line += " (actual";
        if let Some(nanos) = metrics.elapsed_compute().filter(|_| timing) {
            line += &format!(" time={:.3}", nanos as f64 / 1e6);
        }
        line += &format!(" rows={rows}");
        if let Some(bytes) = metrics.spilled_bytes().filter(|bytes| *bytes > 0) {
            line += &format!(" disk={bytes}");
        }
        line.push(')');
    }
    lines.push(line);
    if let Some(spread) = step.downcast_ref::<SpreadExec>() {
        let nodes = spread.node_lines(timing).into_iter();
        lines.extend(nodes.map(|node| format!("{indent}  {node}")));
    }
    for input in step.children() {
        describe(input.as_ref(), depth + 1, timing, lines);
    }
}
