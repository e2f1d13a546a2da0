//! Rows that programs write as `SELECT 1, 'a' UNION ALL SELECT 2, 'b' …`.
//!
//! DataFusion plans a union in a time that grows with the square of its parts, so a long chain of them becomes a VALUES list.

use super::casts::CastUdf;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// The values of a query without FROM, if they are only literals and parameters with their casts.
pub(super) fn constant_row(plan: &LogicalPlan) -> Option<Vec<Expr>> {
    match plan {
        LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => Some(Vec::new()),
        LogicalPlan::Projection(list) if !list.expr.is_empty() => {
            let below = constant_row(&list.input)?;
            let values = list.expr.iter().map(|it| constant(it, &list.input, &below));
            values.collect()
        }
        _ => None,
    }
}

/// `row` has the values of the `input`.
fn constant(expr: &Expr, input: &LogicalPlan, row: &[Expr]) -> Option<Expr> {
    let inner = |it: &Expr| constant(it, input, row);
    match expr {
        Expr::Literal(..) | Expr::Placeholder(_) => Some(expr.clone()),
        Expr::Alias(alias) => inner(&alias.expr),
        Expr::Column(column) => row
            .get(input.schema().maybe_index_of_column(column)?)
            .cloned(),
        Expr::Cast(cast) => {
            let mut cast = cast.clone();
            *cast.expr = inner(&cast.expr)?;
            Some(Expr::Cast(cast))
        }
        Expr::ScalarFunction(call) if CastUdf::of(&call.func)?.rules.is_none() => {
            Some(call.func.call(vec![inner(call.args.first()?)?]))
        }
        _ => None,
    }
}
