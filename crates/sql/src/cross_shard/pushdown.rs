//! The rule of the physical optimiser that moves steps to the nodes that scan.
//!
//! A step moves if [`Step`] can say it, and if its results for any parts of the rows, put one after the other, are as good as its
//! result for all of them. Where that is not so, a part of the step moves and the gateway finishes:
//!
//! | Step | At the nodes | At the gateway |
//! | --- | --- | --- |
//! | projection, partial aggregate | all | |
//! | filter | the conditions that they can evaluate | the filter, unless all of it moved; its limit |
//! | aggregate of one partition | partial aggregate | final aggregate |
//! | first rows of an order | the same, of each slice | the same |

use super::Plan;
use super::exec::SpreadExec;
use super::expression::{Encoder, is_harmless};
use super::fragment::Step;
use crate::query::scan::PAGE_ROWS;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::utils::{conjunction_opt, split_conjunction};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

/// The first rows of an order are picked by the nodes if they are at most so many: few slices have more.
pub(super) const MAX_PICKED_ROWS: usize = 4 * PAGE_ROWS;

/// See the module.
#[derive(Debug)]
pub(crate) struct PushToNodes;

impl PhysicalOptimizerRule for PushToNodes {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let pushed = plan.transform_up(|node| {
            let input = match node.children()[..] {
                [input] => input.downcast_ref::<SpreadExec>(),
                _ => None,
            };
            let pushed = input.map(|input| push(&node, input)).transpose()?;
            Ok(match pushed.flatten() {
                Some(pushed) => Transformed::yes(pushed),
                None => Transformed::no(node),
            })
        });
        pushed.map(|done| done.data)
    }

    fn name(&self) -> &str {
        "push_to_nodes"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What takes the place of a step whose input is `spread`; `None`: it stays as it is.
fn push(node: &Plan, spread: &SpreadExec) -> Result<Option<Plan>> {
    let moved = |step: Plan, output: &dyn ExecutionPlan| {
        let registry = &spread.source.instance.registry;
        let is_portable = Step::is_portable(step.as_ref(), registry);
        is_portable.then(|| Arc::new(spread.with_step(step, output)) as Plan)
    };
    let below = |input: Option<Plan>| {
        let replaced = input.map(|input| replace_children_if_necessary(node.clone(), vec![input]));
        replaced.transpose()
    };
    if let Some(sort) = node.downcast_ref::<SortExec>() {
        let picks = sort.fetch().is_some_and(|rows| rows <= MAX_PICKED_ROWS);
        return below(picks.then(|| moved(node.clone(), spread)).flatten());
    }
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>()
        && *aggregate.mode() == AggregateMode::Single
    {
        let groups = aggregate.group_expr();
        let partial = phase(aggregate, AggregateMode::Partial, aggregate.input().clone())?;
        let Some(input) = moved(partial.clone(), partial.as_ref()).filter(|_| groups.is_single())
        else {
            return Ok(None);
        };
        let last = phase(aggregate, AggregateMode::Final, input)?;
        return Ok((last.schema() == node.schema()).then_some(last));
    }
    match (moved(node.clone(), node.as_ref()), node.fetch()) {
        (Some(input), Some(rows)) => Ok(Some(Arc::new(LocalLimitExec::new(input, rows)))),
        (Some(input), None) => Ok(Some(input)),
        (None, _) => {
            let filter = node.downcast_ref::<FilterExec>();
            let part = filter.map(|it| portable_part(it, spread)).transpose()?;
            below(part.flatten().and_then(|part| moved(part, spread)))
        }
    }
}

/// One half of an aggregate that was planned as a whole.
pub(super) fn phase(whole: &AggregateExec, mode: AggregateMode, input: Plan) -> Result<Plan> {
    let groups = match mode {
        AggregateMode::Partial => whole.group_expr().clone(),
        _ => whole.group_expr().as_final(),
    };
    let (calls, filters) = (whole.aggr_expr().to_vec(), whole.filter_expr().to_vec());
    let half = AggregateExec::try_new(mode, groups, calls, filters, input, whole.input_schema())?;
    Ok(Arc::new(half))
}

/// A filter of the conditions that nodes can evaluate. One that may fail does not overtake one that stays, which may guard it.
fn portable_part(filter: &FilterExec, spread: &SpreadExec) -> Result<Option<Plan>> {
    let schema = spread.schema();
    let encoder = Encoder::for_planning(&spread.source.instance.registry, &schema);
    let mut overtakes = false;
    let conditions = split_conjunction(filter.predicate()).into_iter();
    let conditions = conditions.filter(|condition| {
        let moves = encoder.encode(condition).is_some() && (!overtakes || is_harmless(condition));
        overtakes |= !moves;
        moves
    });
    let Some(predicate) = conjunction_opt(conditions.cloned()) else {
        return Ok(None);
    };
    let part = FilterExec::try_new(predicate, filter.input().clone())?;
    Ok(Some(Arc::new(part)))
}
