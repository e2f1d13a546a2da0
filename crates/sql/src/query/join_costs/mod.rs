//! The order and the build sides of large hash joins, by the statistics of their tables (decision 77).
//!
//! DataFusion joins tables as they are written, and takes most conditions to keep a fifth of the rows. This rule follows its choice:
//! it estimates the rows of each step (`estimate`), puts neighbouring inner joins into a new order (`graph`), and has each join
//! build on its smaller side. Where an estimate was far off, the next execution takes what was counted (`counting`, `feedback`).
//!
//! Joins of small tables stay as they are, and with them the order of their rows. So does a join with an input that has no estimate.

mod counting;
mod estimate;
mod feedback;
mod graph;
mod origin;

pub(super) use counting::CountSides;
pub(super) use estimate::scanned;
pub(crate) use feedback::{CountedRows, Mark};

use super::partitions::leaves_read_by;
use super::provider::table_of;
use super::scan::MIN_PARTITION_ROWS;
use super::statement::Statement;
use crate::statistics::Statistics;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use estimate::Estimate;
use feedback::Feedback;
use graph::Graph;
use origin::SAMPLED_PARTS;
use std::cell::Cell;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;
type Term = Arc<dyn PhysicalExpr>;
type Side<'s> = (&'s Plan, &'s Estimate);

/// Of a plan that is looked at. The search takes time by their cube.
const MAX_JOINS: usize = 40;
/// A join is large if a table below it has so many rows.
const LARGE_ROWS: f64 = MIN_PARTITION_ROWS as f64;
/// The most rows of a build side that all partitions share. One thread builds it, and the probe side need not be partitioned.
const SHARED_ROWS: f64 = 200_000.0;
/// On disk, a shared build side is joined by one thread. So it must fit into this part (1/n) of the memory even if no condition drops a row.
/// So must those of a plan together, as they are estimated.
const SHARED_MEMORY_PART: f64 = 8.0;

/// Reads the statistics that a [`Chooser`] will want for this plan, unless the node has them.
pub(super) async fn load_statistics(plan: &LogicalPlan, options: &ConfigOptions) -> Result<()> {
    let Ok(context) = Statement::of(options) else {
        return Ok(());
    };
    let (mut tables, mut joins) = (Vec::new(), 0);
    plan.apply_throughout(|node| {
        match node {
            LogicalPlan::TableScan(scan) => {
                tables.extend(table_of(&scan.source).cloned());
                // A join is met before its inputs.
                if joins > 0 {
                    let leaves = leaves_read_by(scan, context)?;
                    let step = leaves.len().div_ceil(SAMPLED_PARTS).max(1);
                    tables.extend(leaves.into_iter().step_by(step));
                }
            }
            LogicalPlan::Join(_) => joins += 1,
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if (1..=MAX_JOINS).contains(&joins)
        && let Ok((instance, _)) = context.effects.session()
    {
        let statistics = &instance.runtime.statistics;
        statistics.of_tables(&tables, context, false).await;
    }
    Ok(())
}

/// What a scan reads, or all those of a union.
fn table_rows(step: &Plan) -> Result<usize> {
    let mut rows = 0;
    step.apply(|below| {
        rows += scanned(below).map_or(0, |it| it.rows);
        Ok(match step.is::<UnionExec>() {
            true => TreeNodeRecursion::Continue,
            false => TreeNodeRecursion::Stop,
        })
    })?;
    Ok(rows)
}

/// See the module.
pub(super) struct Chooser {
    statistics: Arc<Statistics>,
    feedback: Arc<Feedback>,
    shared_bytes: f64,
    /// By the shared build sides so far.
    taken_bytes: Cell<f64>,
    partitions: usize,
}

impl Chooser {
    /// For a plan whose joins are still as they were written. `None`: they are left to DataFusion.
    pub fn new(plan: &Plan, options: &ConfigOptions) -> Result<Option<Chooser>> {
        let (mut joins, mut is_large) = (0, false);
        plan.apply(|node| {
            joins += usize::from(node.is::<HashJoinExec>());
            is_large |= table_rows(node)? as f64 >= LARGE_ROWS;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !is_large || !(1..=MAX_JOINS).contains(&joins) {
            return Ok(None);
        }
        let context = Statement::of(options)?;
        let Ok((instance, _)) = context.effects.session() else {
            return Ok(None);
        };
        let statistics = Arc::clone(&instance.runtime.statistics);
        let memory_bytes = context.large_values.kept_rows().budget_bytes();
        Ok(Some(Chooser {
            feedback: Feedback::new(plan, &context.settings.user, &statistics)?,
            statistics,
            shared_bytes: memory_bytes as f64 / SHARED_MEMORY_PART,
            taken_bytes: Cell::new(0.0),
            partitions: options.execution.target_partitions,
        }))
    }

    pub fn choose(self, plan: Plan) -> Result<Plan> {
        Ok(self.visit(plan)?.0)
    }

    /// The estimate of a step as the side of a join.
    fn side(&self, estimate: Estimate) -> Estimate {
        let rows = self.feedback.corrected(estimate.scans, estimate.rows);
        self.feedback.expect(estimate.scans, rows);
        estimate.with_rows(rows)
    }

    /// A plan with the same columns and rows.
    fn visit(&self, plan: Plan) -> Result<(Plan, Option<Estimate>)> {
        if let Some(graph) = Graph::of(&plan)? {
            return Ok(match graph.joined(self)? {
                Some((joined, it)) if it.table_rows >= LARGE_ROWS => (joined, Some(it)),
                other => (plan, other.map(|it| it.1)),
            });
        }
        let visit = |input: &Plan| crate::rows::with_stack(|| self.visit(Arc::clone(input)));
        let (inputs, estimates): (Vec<_>, Vec<_>) = plan
            .children()
            .into_iter()
            .map(visit)
            .collect::<Result<_>>()?;
        let mut plan = replace_children_if_necessary(plan, inputs)?;
        let Some(mut inputs) = estimates.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok((plan, None));
        };
        if plan.is::<HashJoinExec>() {
            inputs = inputs.into_iter().map(|it| self.side(it)).collect();
        }
        let estimate = Estimate::of(&plan, &inputs, &self.statistics);
        if let (Some(join), [left, right]) = (plan.downcast_ref::<HashJoinExec>(), &inputs[..])
            && estimate
                .as_ref()
                .is_some_and(|it| it.table_rows >= LARGE_ROWS)
            && !join.null_aware
        {
            let (left, right) = ((join.left(), left), (join.right(), right));
            plan = match join.join_type().supports_swap()
                && self.builds_right([left, right], join.on())
            {
                true => join.swap_inputs(self.mode(right))?,
                false => Arc::new(
                    join.builder()
                        .with_partition_mode(self.mode(left))
                        .build()?,
                ),
            };
        }
        Ok((plan, estimate))
    }

    /// The smaller side is built. But the rows of one key are slow on disk: a side that may have too many gives way to one that fits.
    fn builds_right(&self, [left, right]: [Side<'_>; 2], on: &[(Term, Term)]) -> bool {
        let left_share = left.1.share_of_one(on.iter().map(|it| &it.0));
        let right_share = right.1.share_of_one(on.iter().map(|it| &it.1));
        match right.1.bytes() < left.1.bytes() {
            true => self.fits(right, right_share) || !self.fits(left, 1.0),
            false => !self.fits(left, left_share) && self.fits(right, 1.0),
        }
    }

    /// Whether this share of a side can be counted on to stay in memory.
    fn fits(&self, (plan, estimate): Side<'_>, share: f64) -> bool {
        estimate.most_bytes(plan) * share <= self.shared_bytes
    }

    fn mode(&self, build: Side<'_>) -> PartitionMode {
        let taken_bytes = self.taken_bytes.get() + build.1.bytes();
        let fits = self.fits(build, 1.0) && taken_bytes <= self.shared_bytes;
        match self.partitions == 1 || fits && build.1.rows <= SHARED_ROWS {
            true => {
                self.taken_bytes.set(taken_bytes);
                PartitionMode::CollectLeft
            }
            false => PartitionMode::Partitioned,
        }
    }
}
