//! Which subqueries DataFusion can run by itself, as joins.

use super::finding::{free_references, has_subqueries, subquery_in};
use crate::query::decorrelation::{Use, is_sound};
use crate::query::expressions::binary_expr;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{self, TreeNodeRecursion};
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, check_subquery_expr};
use datafusion::optimizer::decorrelate::PullUpCorrelatedExpr;

/// Whether DataFusion turns a lateral query into a join.
pub(in crate::query) fn joins_laterally(plan: &LogicalPlan) -> bool {
    let references = free_references(plan);
    references.is_empty() || (!has_subqueries(plan) && pulls_up(plan, None, true))
}

/// Whether a condition's IN subqueries may say FALSE where SQL says NULL, as DataFusion's do unless they are the
/// whole condition: they may below AND and OR, and not below NOT.
pub(super) fn is_told_by_marks(condition: &Expr) -> bool {
    fn positive(expr: &Expr) -> bool {
        match expr {
            Expr::InSubquery(within) => !within.negated,
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: Operator::And | Operator::Or,
                right,
            }) => positive(left) && positive(right),
            other => !other
                .exists(|e| Ok(matches!(e, Expr::InSubquery(_))))
                .unwrap_or(true),
        }
    }
    match condition {
        Expr::InSubquery(_) | Expr::SetComparison(_) => true,
        other => positive(other),
    }
}

/// Whether DataFusion runs this subquery in the filter `node`.
pub(super) fn runs_in_filter(expr: &Expr, node: &LogicalPlan) -> bool {
    let Some(subquery) = subquery_in(expr) else {
        return true;
    };
    match expr {
        Expr::ScalarSubquery(_) => scalar_runs(expr, node),
        // It looks for no further subquery in the value that is compared.
        Expr::InSubquery(InSubquery { expr: value, .. })
        | Expr::SetComparison(SetComparison { expr: value, .. })
            if needs_join(value) =>
        {
            false
        }
        // Its join that heeds NULL has exactly one key: none for what ties the rows together, and a constant is none.
        Expr::InSubquery(within)
            if within.negated
                && (!subquery.outer_ref_columns.is_empty() || !within.expr.any_column_refs()) =>
        {
            false
        }
        Expr::InSubquery(within) => {
            let output = subquery.subquery.head_output_expr().ok().flatten();
            let predicate = output.map(|o| binary_expr(*within.expr.clone(), Operator::Eq, o));
            predicate.is_some() && pulls_up(&subquery.subquery, predicate, false)
        }
        Expr::SetComparison(_) => subquery.outer_ref_columns.is_empty(),
        _ => pulls_up(&subquery.subquery, None, false),
    }
}

/// Whether an expression has a subquery that is not one value for all rows.
fn needs_join(expr: &Expr) -> bool {
    let is_joined = |part: &Expr| match part {
        Expr::ScalarSubquery(subquery) => !subquery.outer_ref_columns.is_empty(),
        other => subquery_in(other).is_some(),
    };
    expr.exists(|it| Ok(is_joined(it))).unwrap_or(true)
}

/// Whether DataFusion runs this scalar subquery in `node`.
pub(super) fn scalar_runs(expr: &Expr, node: &LogicalPlan) -> bool {
    let Expr::ScalarSubquery(subquery) = expr else {
        return false;
    };
    subquery.outer_ref_columns.is_empty()
        || (check_subquery_expr(node, &subquery.subquery, expr).is_ok()
            && pulls_up(&subquery.subquery, None, true))
}

/// Whether the conditions on outer columns can be pulled up into a join.
fn pulls_up(plan: &LogicalPlan, predicate: Option<Expr>, scalar: bool) -> bool {
    let usage = match (scalar, &predicate) {
        (true, _) => Use::Rows,
        (false, Some(_)) => Use::In,
        (false, None) => Use::Exists,
    };
    if crate::query::in_order::is_needed(plan) && !free_references(plan).is_empty()
        || !is_sound(plan, usage)
    {
        return false;
    }

    // A subquery further in that reaches out beyond this one stays where it is.
    let mut reaches_out = false;
    let walked = plan.apply(|node| {
        node.apply_to_expressions(|expr| {
            expr.apply(|e| {
                if let Some(inner) = subquery_in(e) {
                    let free = free_references(plan);
                    reaches_out |= free_references(&inner.subquery)
                        .iter()
                        .any(|r| free.contains(r));
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    if walked.is_err() || reaches_out {
        return false;
    }
    let mut pull = PullUpCorrelatedExpr::new()
        .with_exists_sub_query(!scalar && predicate.is_none())
        .with_in_predicate_opt(predicate)
        .with_need_handle_count_bug(scalar);
    tree_node::TreeNode::rewrite(plan.clone(), &mut pull).is_ok() && pull.can_pull_up
}
