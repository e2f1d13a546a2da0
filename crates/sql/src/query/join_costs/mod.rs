//! The order and the build sides of large hash joins, by the statistics of their tables (decision 78).
//!
//! DataFusion joins tables as they are written, and takes most conditions to keep a fifth of the rows. This rule follows its choice:
//! it estimates the rows of each step (`estimate`), puts neighbouring inner joins into a new order (`graph`), and has each join
//! build on its smaller side.
//!
//! Joins of small tables stay as they are, and with them the order of their rows. So does a join with an input that has no estimate.

mod estimate;
mod graph;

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
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use estimate::Estimate;
use graph::Graph;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;
type Term = Arc<dyn PhysicalExpr>;

/// Of a plan that is looked at. The search takes time by their cube.
const MAX_JOINS: usize = 40;
/// A join is large if a table below it has so many rows.
const LARGE_ROWS: f64 = MIN_PARTITION_ROWS as f64;
/// The most rows of a build side that all partitions share. One thread builds it, and the probe side need not be partitioned.
const SHARED_ROWS: f64 = 200_000.0;
/// A shared build side cannot go to disk. So it must fit into this part (1/n) of the memory even if no condition drops a row.
const SHARED_MEMORY_PART: f64 = 8.0;

/// Reads the statistics that [`choose`] will want for this plan, unless the node has them.
pub(super) async fn load_statistics(plan: &LogicalPlan, options: &ConfigOptions) -> Result<()> {
    let (mut tables, mut joins) = (Vec::new(), 0);
    plan.apply_throughout(|node| {
        match node {
            LogicalPlan::TableScan(scan) => tables.extend(table_of(&scan.source).cloned()),
            LogicalPlan::Join(_) => joins += 1,
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if (1..=MAX_JOINS).contains(&joins)
        && let Ok(context) = Statement::of(options)
        && let Some(chooser) = Chooser::new(options)
    {
        chooser.statistics.of_tables(&tables, context, false).await;
    }
    Ok(())
}

/// See the module.
pub(super) fn choose(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    let (mut joins, mut is_large) = (0, false);
    plan.apply(|node| {
        joins += usize::from(node.is::<HashJoinExec>());
        is_large |= estimate::scanned(node).is_some_and(|it| it.rows as f64 >= LARGE_ROWS);
        Ok(TreeNodeRecursion::Continue)
    })?;
    match Chooser::new(options).filter(|_| is_large && (1..=MAX_JOINS).contains(&joins)) {
        Some(chooser) => Ok(chooser.visit(plan)?.0),
        None => Ok(plan),
    }
}

struct Chooser {
    statistics: Arc<Statistics>,
    shared_bytes: f64,
    partitions: usize,
}

impl Chooser {
    fn new(options: &ConfigOptions) -> Option<Chooser> {
        let context = Statement::of(options).ok()?;
        let (instance, _) = context.effects.session().ok()?;
        let memory_bytes = context.large_values.kept_rows().budget_bytes();
        Some(Chooser {
            statistics: Arc::clone(&instance.runtime.statistics),
            shared_bytes: memory_bytes as f64 / SHARED_MEMORY_PART,
            partitions: options.execution.target_partitions,
        })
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
        let Some(inputs) = estimates.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok((plan, None));
        };
        let estimate = Estimate::of(&plan, &inputs, &self.statistics);
        if let (Some(join), [left, right]) = (plan.downcast_ref::<HashJoinExec>(), &inputs[..])
            && estimate
                .as_ref()
                .is_some_and(|it| it.table_rows >= LARGE_ROWS)
            && !join.null_aware
        {
            plan = match join.join_type().supports_swap() && right.bytes() < left.bytes() {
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

    fn mode(&self, build: &Estimate) -> PartitionMode {
        let fits = build.table_rows.max(build.rows) * build.row_bytes() <= self.shared_bytes;
        match self.partitions == 1 || fits && build.rows <= SHARED_ROWS {
            true => PartitionMode::CollectLeft,
            false => PartitionMode::Partitioned,
        }
    }
}
