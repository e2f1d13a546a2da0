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

    /// A subquery that runs for each row as a CASE of its own, which keeps its condition when it is taken out of the expression.
    pub fn in_branch(&self, subquery: Expr) -> Expr {
        let is_for_each_row =
            subquery_in(&subquery).is_some_and(|it| !it.outer_ref_columns.is_empty());
        match self.wanted(&subquery).filter(|_| is_for_each_row) {
            Some(wanted) => Expr::Case(Case::new(
                None,
                vec![(wanted.into(), subquery.into())],
                None,
            )),
            None => subquery,
        }
    }

    fn walk(&mut self, expr: &Expr, wanted: Option<&Expr>) {
        if subquery_in(expr).is_some() {
            match self.0.iter_mut().find(|(known, _)| known == expr) {
                // One answer serves several places.
                Some((_, known)) => {
                    let both = known.take().zip(wanted.cloned());
                    *known = both.map(|(a, b)| binary_expr(a, Operator::Or, b));
                }
                None => self.0.push((expr.clone(), wanted.cloned())),
            }
            return;
        }
        let is_plain = |it: &Expr| !contains_subquery(it) && !it.is_volatile();
        let case = match expr {
            Expr::Case(case) => case,
            // Its arguments are computed only for the rows that pass its FILTER.
            Expr::AggregateFunction(call)
                if call.params.filter.as_deref().is_some_and(is_plain) =>
            {
                return self.walk_children(expr, call.params.filter.as_deref());
            }
            _ => return self.walk_children(expr, wanted),
        };
        if !case.expr.as_deref().is_none_or(is_plain) {
            return self.walk_children(expr, wanted);
        }
        // Only these conditions can be tested before the subqueries run.
        let plain = case
            .when_then_expr
            .iter()
            .take_while(|(it, _)| is_plain(it));
        let (first, later) = case.when_then_expr.split_at(plain.count());
        if first.is_empty() {
            return self.walk_children(expr, wanted);
        }
        let known = Case::new(case.expr.clone(), first.to_vec(), None);
        for (branch, (_, value)) in first.iter().enumerate() {
            self.walk(value, Some(&taken(&known, Some(branch), wanted)));
        }
        let otherwise = taken(&known, None, wanted);
        let rest = later.iter().flat_map(|(when, then)| [when, then]);
        for part in rest.chain(&case.else_expr) {
            self.walk(part, Some(&otherwise));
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
        // With AND, its conditions might be tested where it is not reached.
        Some(outer) => {
            let reached = vec![(Box::new(outer.clone()), Box::new(own))];
            Expr::Case(Case::new(None, reached, Some(flag(false))))
        }
        None => own,
    }
}
