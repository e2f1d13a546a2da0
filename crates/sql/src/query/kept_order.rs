//! The order of a sorted view or subquery, for a query over it that has no ORDER BY.
//!
//! SQL promises none, but PostgreSQL mostly keeps it, and `SELECT … FROM sorted_view WHERE id IN (…) LIMIT 10` is written for the first
//! rows. So does the row executor. DataFusion keeps it through select lists and conditions, but not through joins, which it also makes of
//! subqueries, nor below a window. Above the last such step the rows are sorted again, if a LIMIT or the client takes them.

use super::nested::contains_subquery;
use super::row_order::{is_total, with_sort_keys};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, LogicalPlanBuilder, Projection};
use std::sync::Arc;

/// The plan with those sorts.
pub(super) fn sorted_again(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut sorts = 0;
    let limited = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Limit(limit) => first_rows(limit, &mut sorts),
        other => Ok(Transformed::no(other)),
    });
    in_order(limited.data()?, &mut sorts).data()
}

fn first_rows(limit: Limit, sorts: &mut usize) -> Result<Transformed<LogicalPlan>> {
    // A select list is computed for the rows that are taken, and not for all that are sorted.
    if let LogicalPlan::Projection(list) = &*limit.input
        && disturbs(&limit.input)
        && is_pure(&limit.input)?
        && with_sort_keys(&list.input, "")?.is_some()
    {
        let input = Arc::clone(&list.input);
        let first = first_rows(Limit { input, ..limit }, sorts)?.data;
        let list = Projection::try_new(list.expr.clone(), Arc::new(first))?;
        return Ok(Transformed::yes(LogicalPlan::Projection(list)));
    }
    LogicalPlan::Limit(limit).map_children(|input| in_order(input, sorts))
}

/// `sorts` counts them, for the names of their keys.
fn in_order(plan: LogicalPlan, sorts: &mut usize) -> Result<Transformed<LogicalPlan>> {
    if !disturbs(&plan) {
        return match plan {
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
                plan.map_children(|input| in_order(input, sorts))
            }
            other => Ok(Transformed::no(other)),
        };
    }
    *sorts += 1;
    match with_sort_keys(&plan, &format!("sort#{sorts}"))? {
        Some((rows, keys)) if is_pure(&plan)? => {
            let shown = plan.schema().columns().into_iter().map(Expr::Column);
            let sorted = LogicalPlanBuilder::from(rows).sort(keys)?;
            sorted.project(shown)?.build().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(plan)),
    }
}

fn disturbs(step: &LogicalPlan) -> bool {
    match step {
        LogicalPlan::Join(_) => true,
        LogicalPlan::Window(window) => window.window_expr.iter().all(is_total),
        LogicalPlan::Filter(filter) => contains_subquery(&filter.predicate),
        LogicalPlan::Projection(list) => list.expr.iter().any(contains_subquery),
        _ => false,
    }
}

/// Whether it has no calls whose number or order shows.
fn is_pure(plan: &LogicalPlan) -> Result<bool> {
    let is_volatile = |step: &LogicalPlan| Ok(step.expressions().iter().any(Expr::is_volatile));
    Ok(!super::in_order::is_needed(plan) && !plan.exists(is_volatile)?)
}
