//! One spelling for comparisons with constants.
//!
//! DataFusion 55 takes constants for different if they are spelt differently. `a = 2 AND 2 = a` is then false, and so is
//! `a = 'x' AND a = lower('X')`, since a folded call has its type as metadata. Of `a >= 2 AND 2 < a` it keeps the first.
//! So before its rules see them, constants are folded, lose their metadata as if they had been written, and go to the right of columns.
//!
//! So do other expressions that equal a column. It puts the left side in the place of the right one, and after `lower(a) = a` it would
//! no longer know rows to be sorted by `a`.

use super::separate_lists::is_constant;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use std::sync::Arc;

/// In the filters at the top of a plan.
pub(super) fn in_filters(plan: &mut LogicalPlan, config: &dyn OptimizerConfig) -> Result<()> {
    if let LogicalPlan::Filter(filter) = plan {
        filter.predicate = in_expression(std::mem::take(&mut filter.predicate), config)?;
        if matches!(*filter.input, LogicalPlan::Filter(_)) {
            in_filters(Arc::make_mut(&mut filter.input), config)?;
        }
    }
    Ok(())
}

pub(super) fn in_expression(expr: Expr, config: &dyn OptimizerConfig) -> Result<Expr> {
    let uniform = |part: Expr| {
        if !is_comparison(&part) {
            return Ok(Transformed::no(part));
        }
        let mut part = part.map_children(|it| Ok(Transformed::yes(as_written(it, config))))?;
        if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &mut part.data
            && let (None, Some(_), Some(swapped)) =
                (left.try_as_col(), right.try_as_col(), op.swap())
            && (left.as_literal().is_some() || *op == Operator::Eq)
        {
            std::mem::swap(left, right);
            *op = swapped;
        }
        Ok(part)
    };
    expr.transform_up(uniform).data()
}

/// Or it may be simplified to one.
pub(super) fn is_comparison(expr: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(pair) => matches!(pair.op, Eq | NotEq | Lt | LtEq | Gt | GtEq),
        other => matches!(other, Expr::InList(_) | Expr::Between(_) | Expr::Like(_)),
    }
}

/// A constant that fails stays as it is: a CASE around it may never come to it.
fn as_written(operand: Expr, config: &dyn OptimizerConfig) -> Expr {
    if let Expr::Literal(value, _) = operand {
        return Expr::Literal(value, None);
    }
    if is_constant(&operand) {
        let context = SimplifyContext::builder().with_config_options(config.options());
        if let Ok(Expr::Literal(value, _)) =
            ExprSimplifier::new(context.build()).simplify(operand.clone())
        {
            return Expr::Literal(value, None);
        }
    }
    operand
}
