//! Finding and replacing subexpressions of bound expressions.

use super::errors::from_datafusion;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

/// Of an operand that must be copied although it is large: see [`super::formulas`].
const MAX_REPEATED_PARTS: usize = 20_000;
/// A step of a subquery takes about as long to plan as so many parts of an expression.
const STEP_PARTS: usize = 10;

/// 54001 if an operand is too large to stand in several comparisons.
pub(super) fn check_repeatable(operand: &Expr) -> Result<()> {
    if has_more_parts(operand, MAX_REPEATED_PARTS) {
        let message = "an operand that is compared several times is too large";
        return Err(
            Error::new(SqlState::STATEMENT_TOO_COMPLEX, message).hint("Compute it in a subquery.")
        );
    }
    Ok(())
}

/// Those of its subqueries count too. Constants do not: lists of them may be long without any copy.
pub(super) fn has_more_parts(expr: &Expr, most: usize) -> bool {
    exceeds(expr, &mut 0, most)
}

fn exceeds(expr: &Expr, parts: &mut usize, most: usize) -> bool {
    let found = expr.exists(|part| {
        *parts += usize::from(!matches!(part, Expr::Literal(..) | Expr::Placeholder(_)));
        if let Some(query) = super::nested::subquery_in(part) {
            query.subquery.as_ref().apply(|step| {
                *parts += STEP_PARTS;
                step.apply_to_expressions(|it| {
                    Ok(match exceeds(it, parts, most) {
                        true => TreeNodeRecursion::Stop,
                        false => TreeNodeRecursion::Continue,
                    })
                })
            })?;
        }
        Ok(*parts > most)
    });
    found.unwrap_or(true)
}

/// All distinct subexpressions that fit, outermost first; subqueries are not entered.
pub(super) fn collect<'e>(
    exprs: impl Iterator<Item = &'e Expr>,
    fits: impl Fn(&Expr) -> bool,
) -> Vec<Expr> {
    let mut found: Vec<Expr> = Vec::new();
    for expr in exprs {
        let walked = expr.apply(|e| {
            if fits(e) {
                if !found.contains(e) {
                    found.push(e.clone());
                }
                return Ok(TreeNodeRecursion::Jump);
            }
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
    found
}

pub(super) fn mentions_column(expr: &Expr, column: &Expr) -> bool {
    expr.exists(|e| Ok(e == column)).unwrap_or(false)
}

/// Aggregate or window expressions as their step computes them, and what each is called above it.
///
/// DataFusion leaves casts out of names, so that two expressions may share one: the later gets another.
pub(super) fn named_columns(exprs: Vec<Expr>) -> (Vec<Expr>, Vec<(Expr, Expr)>) {
    let mut taken = BTreeSet::new();
    let mut computed = Vec::with_capacity(exprs.len());
    let mut map = Vec::with_capacity(exprs.len());
    for expr in exprs {
        let own = expr.schema_name().to_string();
        let mut name = own.clone();
        while !taken.insert(name.clone()) {
            name = format!("{own}#{}", taken.len());
        }
        computed.push(if name == own {
            expr.clone()
        } else {
            expr.clone().alias(&name)
        });
        map.push((expr, Expr::Column(Column::new_unqualified(name))));
    }
    (computed, map)
}

/// Replaces whole subexpressions, outermost first.
pub(super) fn replace(expr: Expr, map: &[(Expr, Expr)]) -> Result<Expr> {
    expr.transform_down(|e| {
        Ok(match map.iter().find(|(from, _)| *from == e) {
            Some((_, to)) => Transformed::new(to.clone(), true, TreeNodeRecursion::Jump),
            None => Transformed::no(e),
        })
    })
    .map(|t| t.data)
    .map_err(from_datafusion)
}
