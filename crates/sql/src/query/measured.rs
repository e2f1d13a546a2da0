//! EXPLAIN ANALYZE of DataFusion's plans: the query runs, and each step is shown with what it has counted.
//!
//! A step's time is what it has computed itself, summed over its partitions; that of a scan includes its waits for the store.
//! Steps that only pass batches on count nothing.

use super::apart::Apart;
use super::common_rows::CommonRows;
use super::errors::from_datafusion;
use super::{AnalyzedQuery, Runtime};
use crate::context::StatementContext;
use crate::cross_shard::SpreadExec;
use crate::explain::{Measured, PlanNode};
use datafusion::physical_plan::{ExecutionPlan, displayable, execute_stream};
use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::{StreamExt, TryStreamExt};
use std::pin::pin;
use std::sync::Arc;
use types::{Datum, Error, Result};

impl Runtime {
    /// Runs a query that calls no routine and drops its rows. `shown` gets its steps with their rows, and their times if `timing`.
    pub(crate) async fn measure(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: &StatementContext,
        timing: bool,
        shown: &mut PlanNode,
    ) -> Result<()> {
        context.effects.note_batches();
        let began_nanos = context.env.clock.monotonic_nanos();
        let own = StatementContext {
            calls: None,
            ..context.clone()
        };
        let subplans = query.by_rows(params, &own, self).explain_subplans(true);
        let (rest, inputs) = subplans.await?;
        let rest = rest.unwrap_or_else(|| query.clone());
        let (runtime, params) = (self.clone(), params.to_vec());
        let (sender, outcome) = oneshot::channel();
        let mut run = Apart::start(own, query.has_effects, move |context, _| async move {
            let measured = runtime.run_measured(&rest, &params, context, timing);
            let _ = sender.send(measured.await?);
            Ok(())
        });
        match select(run.next(), pin!(context.cancel.canceled())).await {
            Either::Left((failure, _)) => drop(failure.transpose()?),
            Either::Right(_) => return Err(context.cancel.error()),
        }
        let lost = |_| Error::internal("a plan was not measured");
        let (notes, rows) = outcome.await.map_err(lost)?;
        (shown.notes, shown.inputs) = (notes, inputs);
        shown.measured = Some(Measured {
            loops: 1,
            rows,
            nanos: context.env.clock.monotonic_nanos() - began_nanos,
        });
        Ok(())
    }

    /// The plan, a step a line, and the number of its rows.
    async fn run_measured(
        &self,
        query: &AnalyzedQuery,
        params: &[Datum],
        context: StatementContext,
        timing: bool,
    ) -> Result<(Vec<String>, u64)> {
        let common_rows = Arc::<CommonRows>::default();
        let state = self.query_state(&Arc::new(context), query, params, &common_rows);
        let plan = self.physical_plan(query, params, &state).await?;
        let mut batches =
            execute_stream(plan.clone(), state.task_ctx()).map_err(from_datafusion)?;
        let (mut lines, mut rows) = (Vec::new(), 0);
        while let Some(batch) = batches.try_next().await.map_err(from_datafusion)? {
            rows += batch.num_rows() as u64;
        }
        drop(batches);
        describe(plan.as_ref(), 0, timing, &mut lines);
        Ok((lines, rows))
    }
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
