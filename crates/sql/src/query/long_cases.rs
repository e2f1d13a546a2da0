//! A long CASE of constants stays a CASE in DataFusion.
//!
//! Its simplifier makes ANDs and ORs of one that is boolean or is compared with a constant. That takes seconds for the hundreds of
//! branches with which reports sort codes into groups, and cannot be canceled. It leaves `CASE true WHEN …` alone, which means the same.

use super::short_circuit::change_values;
use crate::walk::Walk;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};

/// Of a CASE that the simplifier may take apart.
const MAX_BRANCHES: usize = 16;

/// For a step that is about to be simplified.
pub(super) fn kept_whole(step: LogicalPlan) -> Result<LogicalPlan> {
    let keep = |mut part: Expr| {
        let is_long = is_long(&part);
        if let (true, Expr::Case(case)) = (is_long, &mut part) {
            case.expr = Some(lit(true).into());
        }
        Ok(Transformed::new_transformed(part, is_long))
    };
    let is_needed =
        |item: &Expr| !is_plain_value(item) && item.exists(|it| Ok(is_long(it))).unwrap_or(false);
    change_values(step, is_needed, |item| item.transform_up(keep).data()).data()
}

fn is_long(part: &Expr) -> bool {
    matches!(part, Expr::Case(case) if case.expr.is_none()
        && case.when_then_expr.len() > MAX_BRANCHES
        && case.when_then_expr.iter().all(|(_, then)| !then.any_column_refs()))
}

/// A CASE that is a whole value and no boolean, with no long one within it. It is faster as it is.
fn is_plain_value(item: &Expr) -> bool {
    let is_plain = |(when, then): &(Box<Expr>, Box<Expr>)| {
        matches!(&**then, Expr::Literal(value, _) if !matches!(value, ScalarValue::Boolean(_)))
            && !when.exists(|it| Ok(is_long(it))).unwrap_or(true)
    };
    match item {
        Expr::Alias(alias) => is_plain_value(&alias.expr),
        Expr::Case(case) => {
            case.when_then_expr.iter().all(is_plain)
                && (case.else_expr.iter()).all(|it| matches!(**it, Expr::Literal(..)))
        }
        _ => false,
    }
}
