//! When the subqueries in the branches of a CASE are asked for.
//!
//! CASE computes only the branch that it takes. A subquery that runs once for each row is computed before the expression
//! around it, so it is told for which rows its branch is taken.

use super::expressions::binary_expr;
use super::nested::{contains_subquery, subquery_in};
use crate::walk::Walk;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, Operator};
use datafusion::scalar::ScalarValue;

/// The subqueries of an expression with the condition under which each is asked for.
#[derive(Default)]
pub(super) struct Branches(Vec<(Expr, Option<Expr>)>);

impl Branches {
    pub fn of(expr: &Expr) -> Branches {
        let mut branches = Branches::default();
        branches.walk(expr, None);
        branches
    }

    /// `None`: always.
    pub fn wanted(&self, subquery: &Expr) -> Option<Expr> {
        let (_, wanted) = self.0.iter().find(|(known, _)| known == subquery)?;
        wanted.clone()
    }

    fn walk(&mut self, expr: &Expr, wanted: Option<&Expr>) {
        if subquery_in(expr).is_some() {
            match self.0.iter_mut().find(|(known, _)| known == expr) {
                // One answer serves several places.
                Some((_, known)) => *known = None,
                None => self.0.push((expr.clone(), wanted.cloned())),
            }
            return;
        }
        let Expr::Case(case) = expr else {
            return self.walk_children(expr, wanted);
        };
        let mut conditions = case
            .expr
            .iter()
            .chain(case.when_then_expr.iter().map(|(w, _)| w));
        if conditions.any(|w| contains_subquery(w) || w.is_volatile()) {
            return self.walk_children(expr, None);
        }
        for (branch, (_, value)) in case.when_then_expr.iter().enumerate() {
            self.walk(value, Some(&taken(case, Some(branch), wanted)));
        }
        if let Some(value) = &case.else_expr {
            self.walk(value, Some(&taken(case, None, wanted)));
        }
    }

    fn walk_children(&mut self, expr: &Expr, wanted: Option<&Expr>) {
        let walked = expr.apply_children(|child| {
            self.walk(child, wanted);
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
}

/// Whether a CASE takes a branch, or ELSE; and all around it are taken.
fn taken(case: &Case, branch: Option<usize>, outer: Option<&Expr>) -> Expr {
    let flag = |holds: bool| Box::new(Expr::Literal(ScalarValue::from(holds), None));
    let conditions = case.when_then_expr.iter().enumerate();
    let branches = conditions.map(|(index, (when, _))| (when.clone(), flag(Some(index) == branch)));
    let own = Expr::Case(Case::new(
        case.expr.clone(),
        branches.collect(),
        Some(flag(branch.is_none())),
    ));
    match outer {
        Some(outer) => binary_expr(outer.clone(), Operator::And, own),
        None => own,
    }
}
