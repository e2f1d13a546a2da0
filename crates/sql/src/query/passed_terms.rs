//! Conditions that pass two steps of our own making, at which DataFusion's rule stops.
//!
//! One is the window that numbers sorted rows only to keep their order ([`super::row_order`]). The other is a grouping by
//! [`sort_key`], which shows the first value of each group as an aggregate ([`super::equality`]).

use super::equality::first_of_group;
use super::key_function::{keyed_argument, sort_key};
use super::nested::contains_subquery;
use super::row_order::is_place;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Aggregate, Expr, Filter, LogicalPlan, Window};
use std::sync::Arc;

/// Moves the terms of a filter below its input, if that is such a step and they can pass it.
pub(super) fn pass(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &plan else {
        return Ok(Transformed::no(plan));
    };
    let mut step = match &*filter.input {
        LogicalPlan::Window(it) if it.window_expr.iter().all(is_place) => {
            LogicalPlan::Window(it.clone())
        }
        LogicalPlan::Aggregate(it)
            if it.aggr_expr.iter().any(|it| first_of_group(it).is_some()) =>
        {
            LogicalPlan::Aggregate(it.clone())
        }
        _ => return Ok(Transformed::no(plan)),
    };
    let (mut above, mut below) = (Vec::new(), Vec::new());
    for term in split_conjunction(&filter.predicate) {
        let passed = match &step {
            LogicalPlan::Window(window) => below_places(term, window),
            LogicalPlan::Aggregate(aggregate) => below_groups(term, aggregate)?,
            _ => None,
        };
        match passed
            .filter(|it| !it.is_volatile() && !it.contains_outer() && !contains_subquery(it))
        {
            Some(passed) => below.push(passed),
            None => above.push(term.clone()),
        }
    }
    let Some(below) = conjunction(below) else {
        return Ok(Transformed::no(plan));
    };
    if let LogicalPlan::Window(Window { input, .. })
    | LogicalPlan::Aggregate(Aggregate { input, .. }) = &mut step
    {
        *input = Arc::new(LogicalPlan::Filter(Filter::try_new(
            below,
            Arc::clone(input),
        )?));
    }
    Ok(Transformed::yes(match conjunction(above) {
        Some(above) => LogicalPlan::Filter(Filter::try_new(above, Arc::new(step))?),
        None => step,
    }))
}

fn below_places(term: &Expr, window: &Window) -> Option<Expr> {
    let mut columns = term.column_refs().into_iter();
    (columns.all(|it| window.input.schema().has_column(it))).then(|| term.clone())
}

/// The term over the rows of a group, if it is the same for all: it has no aggregates, and first values only by their keys.
fn below_groups(term: &Expr, aggregate: &Aggregate) -> Result<Option<Expr>> {
    let (keys, aggregates) = (&aggregate.group_expr, &aggregate.aggr_expr);
    if matches!(keys.first(), None | Some(Expr::GroupingSet(_))) {
        return Ok(None);
    }
    let place_of = |part: &Expr| aggregate.schema.maybe_index_of_column(part.try_as_col()?);
    let key_of = |part: &Expr| {
        let Some(place) = keyed_argument(part).and_then(place_of) else {
            return keys.get(place_of(part)?).map(|it| it.clone().unalias());
        };
        let first = aggregates.get(place.checked_sub(keys.len())?)?;
        first_of_group(first).cloned().map(sort_key)
    };
    let mut is_alike = true;
    let passed = term.clone().transform_down(|part| {
        Ok(match key_of(&part) {
            Some(key) => Transformed::new(key, true, TreeNodeRecursion::Jump),
            None => {
                is_alike &= !matches!(part, Expr::Column(_));
                Transformed::no(part)
            }
        })
    })?;
    Ok((is_alike && passed.transformed).then_some(passed.data))
}
