//! The rule of the physical optimiser that finds the tails of spread scans ([`super::tail`]).
//!
//! A tail leads from a scan through the probe sides of hash joins, and through filters and projections, up to
//!
//! - a partial aggregate,
//! - the first rows of an order, or
//! - a join that drops rows, unless the scan leaves those out already by the keys of joins.
//!
//! Its rows enter any partition of the step above, which must not rely on a hash of them.

use super::Plan;
use super::build_side::BuildSide;
use super::exec::SpreadExec;
use super::fragment::Step;
use super::join::Join;
use super::pushdown::{MAX_PICKED_ROWS, phase};
use super::tail::{JoinedAtNodes, Tail};
use crate::query::one_input::OneInput;
use crate::walk::Walk;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, Result};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{
    ExecutionPlanProperties, Partitioning, replace_children_if_necessary,
};
use std::sync::Arc;

/// See the module.
#[derive(Debug)]
pub(crate) struct BroadcastJoins;

impl PhysicalOptimizerRule for BroadcastJoins {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let applies = plan.exists(|node| Ok(node.is::<SpreadExec>()))?
            && !plan.exists(|node| Ok(node.is::<RecursiveQueryExec>()))?;
        match applies {
            true => with_tails(plan, true),
            false => Ok(plan),
        }
    }

    fn name(&self) -> &str {
        "broadcast_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether rows that nodes have joined may pass a step by.
pub(crate) fn is_within_tail(step: &Plan) -> Result<bool> {
    let (mut begun, mut ended) = (0, 0);
    step.apply(|below| {
        let spread = below.downcast_ref::<SpreadExec>();
        begun += usize::from(spread.is_some_and(|it| it.tail.is_some()));
        ended += usize::from(below.is::<OneInput<JoinedAtNodes>>());
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(begun > ended)
}

/// From the top, so that tails are as long as they can be. `is_mixed`: the step above mixes the partitions of this one.
fn with_tails(mut node: Plan, is_mixed: bool) -> Result<Plan> {
    let partitioning = node.output_partitioning();
    if is_mixed
        || partitioning.partition_count() == 1
        || matches!(partitioning, Partitioning::UnknownPartitioning(_))
    {
        node = ending_at(&node)?.unwrap_or(node);
    }
    let mixes = is_exchange(&node)
        || node.is::<SortPreservingMergeExec>()
        || is_mixed && node.is::<ProjectionExec>();
    let inputs = node.children().into_iter();
    let inputs = inputs.map(|input| with_tails(input.clone(), mixes));
    let inputs = inputs.collect::<Result<_>>()?;
    replace_children_if_necessary(node, inputs)
}

/// What takes the place of a step if a tail ends there.
fn ending_at(node: &Plan) -> Result<Option<Plan>> {
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        return match aggregate.mode() {
            AggregateMode::Partial => with_tail(node),
            AggregateMode::Single if probe_path(node).is_some() => {
                let partial = phase(aggregate, AggregateMode::Partial, aggregate.input().clone())?;
                let last =
                    with_tail(&partial)?.map(|it| phase(aggregate, AggregateMode::Final, it));
                Ok(last.transpose()?.filter(|it| it.schema() == node.schema()))
            }
            _ => Ok(None),
        };
    }
    let is_end = match node.downcast_ref::<HashJoinExec>() {
        Some(join) => {
            let drops = !matches!(join.join_type(), JoinType::Right | JoinType::RightMark);
            let gains = |it: &SpreadExec| it.key_filters.is_empty() && !it.source.keeps_order;
            drops && node.fetch().is_none() && probe_path(node).is_some_and(|(_, it)| gains(it))
        }
        None => node.is::<SortExec>() && node.fetch().is_some_and(|it| it <= MAX_PICKED_ROWS),
    };
    if is_end { with_tail(node) } else { Ok(None) }
}

/// The steps from a spread scan up to `top`, if each one below that takes its rows one by one, and there is a join.
fn probe_path(top: &Plan) -> Option<(Vec<&Plan>, &SpreadExec)> {
    let (mut path, mut step) = (Vec::new(), top);
    loop {
        path.insert(0, step);
        step = step.children().pop()?;
        if let Some(spread) = step.downcast_ref::<SpreadExec>() {
            let joins = path.iter().any(|it| it.is::<HashJoinExec>());
            return (joins && spread.tail.is_none()).then_some((path, spread));
        }
        let is_by_row =
            step.is::<HashJoinExec>() || step.is::<FilterExec>() || step.is::<ProjectionExec>();
        if !(is_by_row || only_passes(step)) || step.fetch().is_some() {
            return None;
        }
    }
}

/// `None`: the steps up to `top` cannot travel.
fn with_tail(top: &Plan) -> Result<Option<Plan>> {
    let Some((path, spread)) = probe_path(top) else {
        return Ok(None);
    };
    let registry = &spread.source.instance.registry;
    let (mut steps, mut builds) = (Vec::new(), Vec::new());
    for step in &path {
        let (build, side) = match step.downcast_ref::<HashJoinExec>() {
            Some(join) if Join::is_portable(join, registry) => {
                Some(BuildSide::of(join.left())?).unzip()
            }
            None if only_passes(step) || Step::is_portable(step.as_ref(), registry) => (None, None),
            _ => return Ok(None),
        };
        builds.push(build);
        if !only_passes(step) {
            steps.push((detached(step)?, side));
        }
    }
    let tail = Arc::new(Tail::new(steps, !top.is::<HashJoinExec>()));
    let mut spread = spread.clone();
    spread.tail = Some(tail.clone());
    let merged = |plan| Arc::new(OneInput::new(JoinedAtNodes(tail.clone()), plan)) as Plan;
    let mut plan: Plan = Arc::new(spread);
    for (step, build) in path.into_iter().zip(builds) {
        // The first rows of slices are sorted once more.
        let probe = if step.is::<SortExec>() {
            merged(plan)
        } else {
            plan
        };
        let inputs = build.into_iter().chain([probe]).collect();
        plan = replace_children_if_necessary(step.clone(), inputs)?;
    }
    Ok(Some(if top.is::<SortExec>() {
        plan
    } else {
        merged(plan)
    }))
}

/// A step without its inputs. They own the tasks that run the scan, which must not own them in turn.
fn detached(step: &Plan) -> Result<Plan> {
    let inputs = step.children().into_iter();
    let inputs = inputs.map(|input| Arc::new(EmptyExec::new(input.schema())) as Plan);
    replace_children_if_necessary(step.clone(), inputs.collect())?.reset_state()
}

fn is_exchange(step: &Plan) -> bool {
    step.is::<RepartitionExec>() || step.is::<CoalescePartitionsExec>()
}

fn only_passes(step: &Plan) -> bool {
    is_exchange(step) || step.is::<CooperativeExec>()
}
