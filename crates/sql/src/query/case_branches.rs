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
pub(super) struct Branches {
    found: Vec<(Expr, Option<Expr>)>,
    /// No condition is to be tested in a row that does not come to it.
    is_careful: bool,
}

impl Branches {
    pub fn of(expr: &Expr) -> Branches {
        let mut branches = Branches::default();
        branches.walk(expr, None);
        branches
    }

    /// The same for an expression that stays where it is, while its subqueries are computed below. Behind a part whose value is not
    /// known there, no further conditions count.
    pub fn for_hoisting(expr: &Expr) -> Branches {
        let mut branches = Branches {
            is_careful: true,
            ..Branches::default()
        };
        branches.walk(expr, None);
        branches
    }

    /// `None`: always.
    pub fn wanted(&self, subquery: &Expr) -> Option<Expr> {
        let (_, wanted) = self.found.iter().find(|(known, _)| known == subquery)?;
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
            return self.add(expr, wanted);
        }
        match expr {
            Expr::Case(case) => self.walk_case(case, wanted),
            // Its arguments are computed only for the rows that pass its FILTER.
            Expr::AggregateFunction(call) => match call.params.filter.as_deref() {
                filter if filter.is_none_or(is_plain) => self.walk_children(expr, filter),
                _ => self.walk_in_turn(children(expr), wanted),
            },
            Expr::BinaryExpr(both) if both.op.is_logic_operator() => {
                self.walk_in_turn(children(expr), wanted)
            }
            Expr::ScalarFunction(call) if call.name() == "coalesce" => {
                self.walk_in_turn(children(expr), wanted)
            }
            _ => self.walk_children(expr, wanted),
        }
    }

    fn add(&mut self, subquery: &Expr, wanted: Option<&Expr>) {
        match self.found.iter_mut().find(|(known, _)| known == subquery) {
            // One answer serves several places.
            Some((_, known)) => {
                let both = known.take().zip(wanted.cloned());
                *known = both.map(|(a, b)| binary_expr(a, Operator::Or, b));
            }
            None => self.found.push((subquery.clone(), wanted.cloned())),
        }
    }

    fn walk_case(&mut self, case: &Case, wanted: Option<&Expr>) {
        // Only these conditions can be tested before the subqueries run.
        let has_plain_operand = case.expr.as_deref().is_none_or(is_plain);
        let plain =
            (case.when_then_expr.iter()).take_while(|(it, _)| has_plain_operand && is_plain(it));
        let (first, later) = case.when_then_expr.split_at(plain.count());
        let known = Case::new(case.expr.clone(), first.to_vec(), None);
        for (branch, (_, value)) in first.iter().enumerate() {
            self.walk(value, Some(&taken(&known, Some(branch), wanted)));
        }
        let otherwise = (!first.is_empty()).then(|| taken(&known, None, wanted));
        let operand = case.expr.iter().filter(|_| !has_plain_operand);
        let rest = operand.chain(later.iter().flat_map(|(when, then)| [when, then]));
        let rest = rest.chain(&case.else_expr).map(|it| &**it);
        self.walk_in_turn(rest.collect(), otherwise.as_ref().or(wanted));
    }

    /// Parts of which only the first is sure to be computed.
    fn walk_in_turn(&mut self, parts: Vec<&Expr>, wanted: Option<&Expr>) {
        for (at, part) in parts.into_iter().enumerate() {
            match at > 0 && self.is_careful {
                true => self.add_all(part, wanted),
                false => self.walk(part, wanted),
            }
        }
    }

    fn add_all(&mut self, expr: &Expr, wanted: Option<&Expr>) {
        match subquery_in(expr) {
            Some(_) => self.add(expr, wanted),
            None => (children(expr).into_iter()).for_each(|it| self.add_all(it, wanted)),
        }
    }

    fn walk_children(&mut self, expr: &Expr, wanted: Option<&Expr>) {
        (children(expr).into_iter()).for_each(|it| self.walk(it, wanted));
    }
}

fn is_plain(expr: &Expr) -> bool {
    !contains_subquery(expr) && !expr.is_volatile()
}

/// The FILTER of an aggregate comes first.
fn children(expr: &Expr) -> Vec<&Expr> {
    let mut all = Vec::new();
    let walked = expr.apply_children(|child| {
        all.push(child);
        Ok(TreeNodeRecursion::Continue)
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    if let Expr::AggregateFunction(call) = expr
        && call.params.filter.is_some()
    {
        all.swap(0, call.params.args.len());
    }
    all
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
