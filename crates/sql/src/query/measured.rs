//! EXPLAIN ANALYZE of DataFusion's plans: each step is shown with what it has counted.
//!
//! A step's time is what it has computed itself, summed over its partitions; that of a scan includes its waits for the store.
//! Steps that only pass batches on count nothing.

mod probes;

pub(super) use probes::with_probes;

use super::AnalyzedQuery;
use super::common_rows::ReadExec;
use crate::context::StatementContext;
use crate::cross_shard::SpreadExec;
use crate::explain::Measured;
use crate::explain::profile::{Part, Profile};
use crate::response::RowChunk;
use datafusion::physical_plan::{DisplayFormatType, ExecutionPlan};
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use probes::Probe;
use std::collections::BTreeSet;
use std::fmt;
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
        match &*self.state.lock() {
            State::Running(plan) => describe(
                plan.as_ref(),
                Shown::Counts {
                    timing: self.timing,
                },
            ),
            State::Ended(known) => known.clone(),
        }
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

/// What is told of each step.
#[derive(Clone, Copy)]
pub enum Shown {
    Plan { verbose: bool },
    Counts { timing: bool },
}

/// A step a line. The steps of a WITH query stand below its first reader.
pub fn describe(plan: &dyn ExecutionPlan, shown: Shown) -> Vec<String> {
    let (mut lines, mut sources) = (Vec::new(), BTreeSet::new());
    let mut left = vec![(plan, 0)];
    while let Some((step, depth)) = left.pop() {
        let (step, probe) = Probe::skip(step);
        let indent = "  ".repeat(depth);
        let line = format!("{indent}{}", Label(step, shown));
        if let Shown::Counts { timing } = shown {
            lines.push(line + &counts(step, probe, timing).unwrap_or_default());
            if let Some(spread) = step.downcast_ref::<SpreadExec>() {
                let nodes = spread.node_lines(timing).into_iter();
                lines.extend(nodes.map(|node| format!("{indent}  {node}")));
            }
        } else {
            lines.push(line);
        }
        let mut inputs = step.children();
        let source = step.downcast_ref::<ReadExec>().map(ReadExec::source);
        inputs.extend(source.filter(|it| sources.insert(Arc::as_ptr(*it).addr())));
        left.extend(inputs.into_iter().rev().map(|it| (it.as_ref(), depth + 1)));
    }
    lines
}

struct Label<'a>(&'a dyn ExecutionPlan, Shown);

impl fmt::Display for Label<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.1 {
            Shown::Plan { verbose: true } => self.0.fmt_as(DisplayFormatType::Verbose, f),
            _ => self.0.fmt_as(DisplayFormatType::Default, f),
        }
    }
}

fn counts(step: &dyn ExecutionPlan, probe: Option<&Probe>, timing: bool) -> Option<String> {
    let metrics = step.metrics().unwrap_or_default();
    let (rows, nanos) = match probe {
        Some(probe) => (probe.rows(), Some(probe.own_nanos())),
        None => (metrics.output_rows()?, metrics.elapsed_compute()),
    };
    let mut text = " (actual".to_owned();
    if let Some(nanos) = nanos.filter(|_| timing) {
        text += &format!(" time={:.3}", nanos as f64 / 1e6);
    }
    text += &format!(" rows={rows}");
    if let Some(bytes) = metrics.spilled_bytes().filter(|bytes| *bytes > 0) {
        text += &format!(" disk={bytes}");
    }
    Some(text + ")")
}
