//! Makes a plan keep within the memory of queries, however wide its rows are.
//!
//! DataFusion measures batches in rows, and counts none that are on their way: 8,192 rows of 10 kB are 80 MB at each
//! step. This rule, the last of the physical optimiser's, guesses how wide the rows of each step are ([`widths`]) and
//!
//! - gives steps with wide rows batches of fewer ([`Batched`]); a plan of narrow rows gets no such step,
//! - puts [`sort`] in the place of DataFusion's, which measures every row and goes to disk when it is refused memory,
//! - has hash joins go to disk, too ([`join`]),
//! - gives aggregates of many groups compact states ([`groups`]), and those that collect rows small batches ([`long_states`]),
//! - counts the rows that window functions hold ([`held`]), and what they collect for each ([`copies`]).

mod copies;
mod groups;
mod held;
mod join;
mod long_states;
mod merge;
mod sort;
mod widths;

use super::one_input::{OneInput, Passing};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use datafusion::prelude::SessionConfig;
use futures::{TryStreamExt, stream};
use std::sync::Arc;
use widths::Widths;
pub(super) use widths::mean_row_bytes;
pub(crate) use widths::row_bytes;

type Plan = Arc<dyn ExecutionPlan>;

/// Rows in a batch: large enough to amortise a kernel's call, small enough for the cache.
pub(super) const BATCH_ROWS: usize = 8192;
/// Bytes of a batch whose rows are wide.
const BATCH_BYTES: usize = 1 << 20;
/// Up to this width, in bytes, rows come in full batches.
const NARROW_BYTES: usize = 512;
/// The first rows of an order are picked in memory if they are at most so many batches.
const PICKED_BATCHES: usize = 4;

/// An aggregate of more grouping sets gets smaller batches: it groups each once for each set, before it counts memory or pauses.
const FEW_SETS: usize = 16;

/// The rule.
#[derive(Debug)]
pub(crate) struct Bounded;

impl PhysicalOptimizerRule for Bounded {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let top = bounded(plan, &mut Widths::default())?;
        Ok(top.below(BATCH_ROWS, false))
    }

    fn name(&self) -> &str {
        "bounded"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A step that the rule has seen.
struct Step {
    plan: Plan,
    /// Of the rows that it gives.
    row_bytes: usize,
    batch_rows: usize,
}

impl Step {
    /// As the input of a step with batches of `rows`. One that `widens` rows must not be given more at a time.
    fn below(self, rows: usize, widens: bool) -> Plan {
        let cut_rows = (widens && rows < BATCH_ROWS).then_some(rows);
        if rows == self.batch_rows && cut_rows.is_none() {
            return self.plan;
        }
        let rows = self.batch_rows;
        Arc::new(OneInput::new(Batched { rows, cut_rows }, self.plan))
    }
}

fn bounded(node: Plan, widths: &mut Widths) -> Result<Step> {
    // Subqueries are the last inputs, and the first one uses their values.
    let mut inputs = Vec::new();
    for input in node.children().into_iter().rev() {
        inputs.push(bounded(Arc::clone(input), widths)?);
    }
    inputs.reverse();
    let width = widths.of(&node, inputs.iter().map(|input| input.row_bytes))?;
    let batch_rows = match width.within {
        0..=NARROW_BYTES => BATCH_ROWS,
        bytes => (BATCH_BYTES / bytes).max(1),
    };
    // These repeat a row of the left side for a whole batch of the right one.
    let repeats = node.is::<CrossJoinExec>() || node.is::<NestedLoopJoinExec>();
    let sets = node.downcast_ref::<AggregateExec>();
    let sets = sets.map_or(1, |it| it.group_expr().groups().len());
    let inputs = inputs.into_iter().enumerate().map(|(place, input)| {
        if sets > FEW_SETS {
            return input.below((batch_rows * FEW_SETS / sets).max(1), true);
        }
        input.below(
            batch_rows,
            width.made > NARROW_BYTES || repeats && place == 1,
        )
    });
    let node = replace_children_if_necessary(node, inputs.collect())?;
    Ok(Step {
        plan: replacement(node, batch_rows)?,
        row_bytes: width.given,
        batch_rows,
    })
}

fn replacement(node: Plan, batch_rows: usize) -> Result<Plan> {
    if let Some(filter) = node.downcast_ref::<FilterExec>()
        && batch_rows < BATCH_ROWS
    {
        return Ok(Arc::new(
            filter.with_batch_size(batch_rows.min(filter.batch_size()))?,
        ));
    }
    if node.is::<WindowAggExec>() || node.is::<BoundedWindowAggExec>() {
        return held::counted(node);
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join::instead_of(join);
    }
    if let Some(step) = node.downcast_ref::<AggregateExec>() {
        return long_states::in_small_batches(groups::instead_of(step)?);
    }
    let fetch = node.fetch();
    if fetch.is_some_and(|rows| rows <= PICKED_BATCHES * batch_rows) {
        return Ok(node);
    }
    let sorted = if let Some(sort) = node.downcast_ref::<SortExec>() {
        sort::instead_of(sort)
    } else if let Some(merge) = node.downcast_ref::<SortPreservingMergeExec>() {
        merge::instead_of(merge)
    } else {
        return Ok(node);
    };
    Ok(match fetch {
        Some(rows) => Arc::new(LocalLimitExec::new(sorted, rows)),
        None => sorted,
    })
}

fn with_config(context: &TaskContext, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        context.task_id(),
        context.session_id(),
        config,
        context.scalar_functions().clone(),
        context.higher_order_functions().clone(),
        context.aggregate_functions().clone(),
        context.window_functions().clone(),
        context.runtime_env(),
    ))
}

/// Runs its input with batches of `rows`, and gives at most `cut_rows` at a time.
#[derive(Clone, Debug)]
struct Batched {
    rows: usize,
    cut_rows: Option<usize>,
}

impl Passing for Batched {
    const NAME: &'static str = "BatchedExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let config = context.session_config().clone();
        let rows = self.rows.min(config.batch_size());
        let context = with_config(&context, config.with_batch_size(rows));
        let batches = input.execute(partition, context)?;
        let Some(rows) = self.cut_rows else {
            return Ok(batches);
        };
        let cut = move |batch: RecordBatch| {
            let all = batch.num_rows();
            let starts = (0..all).step_by(rows);
            stream::iter(starts.map(move |start| {
                crate::cancel::check().map_err(super::errors::external)?;
                Ok(batch.slice(start, rows.min(all - start)))
            }))
        };
        let pieces = batches.map_ok(cut).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            pieces,
        )))
    }
}
