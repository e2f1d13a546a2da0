//! Keys of windows and of ordered aggregates that have a constant array, as in `ORDER BY array_position('{b,a}', x)`, and
//! keys of windows that have a comparison, as in `PARTITION BY a < coalesce(b, 0)`.
//!
//! DataFusion 55 sorts by such a key, and then refuses its own plan as not sorted by it. It has no such doubt about a column,
//! so these keys are computed in a projection below.

use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection};
use std::sync::Arc;

/// The plan with columns in the place of such keys.
pub(super) fn as_columns(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut names = 0;
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Window(_) | LogicalPlan::Aggregate(_) => in_step(node, &mut names),
        other => Ok(Transformed::no(other)),
    });
    changed.data()
}

fn in_step(step: LogicalPlan, names: &mut usize) -> DfResult<Transformed<LogicalPlan>> {
    let input = step.inputs()[0];
    let preserver = NamePreserver::new(&step);
    let (mut exprs, mut below) = (Vec::new(), Vec::<(Expr, Expr)>::new());
    for expr in step.expressions() {
        let name = preserver.save(&expr);
        let changed = expr.transform_down(|mut e| {
            let is_window = matches!(e, Expr::WindowFunction(_));
            for key in keys_of(&mut e) {
                let is_doubted =
                    has_constant_array(key, input.schema())? || is_window && has_comparison(key)?;
                if !is_doubted {
                    continue;
                }
                let known = below.iter().position(|(known, _)| known == key);
                let place = known.unwrap_or_else(|| {
                    *names += 1;
                    let column = Column::new_unqualified(format!("key#{names}"));
                    below.push((key.clone(), Expr::Column(column)));
                    below.len() - 1
                });
                *key = below[place].1.clone();
            }
            let next = match e {
                Expr::Alias(_) => TreeNodeRecursion::Continue,
                _ => TreeNodeRecursion::Jump,
            };
            Ok(Transformed::new(e, true, next))
        });
        exprs.push(name.restore(changed.data()?));
    }
    if below.is_empty() {
        return Ok(Transformed::no(step));
    }
    let shown = input.schema().columns().into_iter().map(Expr::Column);
    let keys = below
        .into_iter()
        .map(|(key, it)| key.alias(it.schema_name().to_string()));
    let input = Projection::try_new(shown.chain(keys).collect(), Arc::new(input.clone()))?;
    let step = step.with_new_exprs(exprs, vec![LogicalPlan::Projection(input)]);
    step.map(Transformed::yes)
}

fn keys_of(call: &mut Expr) -> Vec<&mut Expr> {
    match call {
        Expr::WindowFunction(call) => {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            call.params.partition_by.iter_mut().chain(order).collect()
        }
        // With DISTINCT the keys must be its arguments.
        Expr::AggregateFunction(call) if !call.params.distinct => call
            .params
            .order_by
            .iter_mut()
            .map(|key| &mut key.expr)
            .collect(),
        _ => Vec::new(),
    }
}

fn has_constant_array(key: &Expr, input: &DFSchema) -> DfResult<bool> {
    key.exists(|part| {
        Ok(!part.any_column_refs() && part.get_type(input).is_ok_and(|it| it.is_nested()))
    })
}

/// DataFusion asks for the bounds of both sides, and gives up if it knows none for one, as for a CASE.
fn has_comparison(key: &Expr) -> DfResult<bool> {
    key.exists(|part| {
        Ok(matches!(
            part,
            Expr::BinaryExpr(_) | Expr::Between(_) | Expr::InList(_) | Expr::Not(_)
        ))
    })
}
