//! A subquery that runs for each row and takes the value of another such one.
//!
//! They are bound in two projections. DataFusion's optimiser merges those, and then cannot run an asynchronous call in the argument
//! of another. So they are taken apart again.

use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use std::sync::Arc;

/// An optimised plan with each such argument in a projection below its call.
pub(in crate::query) fn unstacked(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut names = 0;
    let changed = plan.transform_down_throughout(|node| match node {
        LogicalPlan::Projection(it) if it.expr.iter().any(has_stacked_calls) => {
            taken_apart(it, &mut names).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    });
    changed.data()
}

fn taken_apart(projection: Projection, names: &mut usize) -> DfResult<LogicalPlan> {
    let columns = projection.input.schema().columns();
    let mut below = Vec::from_iter(columns.into_iter().map(Expr::Column));
    let mut items = Vec::with_capacity(projection.expr.len());
    for item in projection.expr {
        let name = NamePreserver::new_for_projection().save(&item);
        let changed = item.transform_down(|part| match part {
            Expr::ScalarFunction(mut call) if call.func.as_async().is_some() => {
                for argument in call.args.iter_mut().filter(|it| has_async_call(it)) {
                    *names += 1;
                    let alias = format!("argument#{names}");
                    let column = Expr::Column(Column::new_unqualified(alias.clone()));
                    below.push(std::mem::replace(argument, column).alias(alias));
                }
                let call = Expr::ScalarFunction(call);
                Ok(Transformed::new(call, true, TreeNodeRecursion::Jump))
            }
            other => Ok(Transformed::no(other)),
        });
        items.push(name.restore(changed.data()?));
    }
    let below = LogicalPlan::Projection(Projection::try_new(below, projection.input)?);
    Projection::try_new(items, Arc::new(below)).map(LogicalPlan::Projection)
}

fn has_stacked_calls(expr: &Expr) -> bool {
    let is_stacked =
        |part: &Expr| Ok(arguments_of(part).is_some_and(|it| it.iter().any(has_async_call)));
    matches!(expr.exists(is_stacked), Ok(true))
}

fn has_async_call(expr: &Expr) -> bool {
    matches!(expr.exists(|it| Ok(arguments_of(it).is_some())), Ok(true))
}

/// `None` if it is no asynchronous call.
fn arguments_of(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::ScalarFunction(call) if call.func.as_async().is_some() => Some(&call.args),
        _ => None,
    }
}
