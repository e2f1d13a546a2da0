//! Where a plan has subqueries, and what they take from the queries around them.

use crate::query::errors::external;
use crate::query::nested_function::NestedQuery;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use std::sync::Arc;
use types::{Error, SqlState};

/// DataFusion's check of a plan takes twice as long with each level of subqueries, and cannot be canceled: 0.1 s at this depth.
const MAX_DEPTH: usize = 13;

/// What a plan takes from the queries around it, each once.
pub(crate) fn free_references(plan: &LogicalPlan) -> Vec<Expr> {
    let mut schemas = Vec::new();
    let mut found: Vec<Expr> = Vec::new();
    let walked = plan.apply_throughout(|node| {
        schemas.push(Arc::clone(node.schema()));
        node.apply_to_expressions(|expr| {
            expr.apply(|e| {
                if matches!(e, Expr::OuterReferenceColumn(..)) && !found.contains(e) {
                    found.push(e.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    let is_own = |column: &Column| {
        let mut all = schemas.iter().flat_map(|it| it.iter());
        all.any(|(of, field)| *field.name() == column.name && of == column.relation.as_ref())
    };
    found.retain(|e| matches!(e, Expr::OuterReferenceColumn(_, c) if !is_own(c)));
    found
}

pub(in crate::query) fn subquery_in(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

pub(crate) fn contains_subquery(expr: &Expr) -> bool {
    expr.exists(|e| Ok(subquery_in(e).is_some()))
        .unwrap_or(false)
}

pub(super) fn has_subquery(node: &LogicalPlan) -> bool {
    node.expressions().iter().any(contains_subquery)
}

pub(super) fn has_subqueries(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(has_subquery(node))).unwrap_or(true)
}

/// Whether an expression, or a subquery in it, names a column of `schema`.
pub(in crate::query) fn names_any(expr: &Expr, schema: &DFSchema) -> bool {
    expr.exists(|e| {
        Ok(match e {
            Expr::Column(column) => schema.has_column(column),
            other => subquery_in(other).is_some_and(|subquery| {
                free_references(&subquery.subquery)
                    .iter()
                    .any(|r| matches!(r, Expr::OuterReferenceColumn(_, c) if schema.has_column(c)))
            }),
        })
    })
    .unwrap_or(true)
}

/// 54001 if subqueries lie within each other more than [`MAX_DEPTH`] levels deep.
pub(in crate::query) fn check_depth(
    plan: &LogicalPlan,
    depth: usize,
) -> DfResult<TreeNodeRecursion> {
    if depth > MAX_DEPTH {
        let message = format!("subqueries are nested more than {MAX_DEPTH} levels deep");
        return Err(external(
            Error::new(SqlState::STATEMENT_TOO_COMPLEX, message)
                .hint("Write some of them as joins."),
        ));
    }
    plan.apply(|node| {
        node.apply_to_expressions(|expr| {
            expr.apply(|e| {
                subquery_in(e).map_or(Ok(TreeNodeRecursion::Continue), |it| {
                    check_depth(&it.subquery, depth + 1)
                })
            })
        })
    })
}

/// Whether a settled plan has a [`NestedQuery`].
pub(crate) fn runs_for_each_row(plan: &LogicalPlan) -> bool {
    let is_nested =
        |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if NestedQuery::is(&call.func)));
    let walked = plan.apply_throughout(|node| {
        if crate::query::common_rows::runs_for_each_row(node) {
            return Ok(TreeNodeRecursion::Stop);
        }
        node.apply_to_expressions(|expr| {
            Ok(if expr.exists(is_nested)? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

/// Whether a step of a bound plan passes the test, also one of a subquery or of a lateral query. Other walks see only the call that
/// stands for the latter.
pub(in crate::query) fn any_step(
    plan: &LogicalPlan,
    test: &mut dyn FnMut(&LogicalPlan) -> bool,
) -> bool {
    let walked = plan.apply_throughout(|step| {
        let lateral = super::lateral_join_of(step).map(|(_, query, _)| query);
        Ok(
            match test(step) || lateral.is_some_and(|it| any_step(it, test)) {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            },
        )
    });
    !matches!(walked, Ok(TreeNodeRecursion::Continue))
}
