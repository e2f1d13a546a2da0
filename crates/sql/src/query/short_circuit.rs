//! AND and OR that compute a term with calls only for the rows that the terms before it leave open.
//!
//! Programs rely on that, as in `a <> 0 AND 10 / a > 1`. DataFusion computes both sides for a whole batch, unless few of its rows
//! are open (`findings/datafusion-guard-depends-on-share.sh`). But it computes a branch of CASE only for the rows that take it. So
//! such terms become branches, wherever they stand, when the logical optimiser has done its work.

use super::expressions::balanced;
use super::failures::has_guarded_call;
use super::subexpressions::has_more_parts;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{split_binary_owned, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit};

/// Where NULL matters, guards write a condition twice. A larger one stays as it is, or nested ones would double at each level.
const MAX_DOUBLED_PARTS: usize = 200;

/// The plan with such branches. It is not to be simplified any more.
pub(super) fn guarded(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up_throughout(guard_step).data()
}

/// A step of values in which `a AND f OR b AND f` stays so. The simplifier would make `f AND (a OR b)` of it, but does not look into
/// `CASE true WHEN`. In a condition on rows, PostgreSQL also takes `f` out.
pub(super) fn with_own_guards(step: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !has_values(&step) {
        return Ok(Transformed::no(step));
    }
    let shares_call = |part: &Expr| {
        let pair = junction(part).filter(|it| it.op == Operator::Or);
        pair.is_some_and(|pair| {
            let [left, right] = [&pair.left, &pair.right].map(|it| split_conjunction(it));
            (right.iter()).any(|it| left.contains(it) && has_guarded_call(it))
        })
    };
    let apart = |mut part: Expr| {
        let is_shared = shares_call(&part);
        if let (true, Expr::BinaryExpr(pair)) = (is_shared, &mut part) {
            let branch = (lit(true).into(), std::mem::take(&mut pair.right));
            *pair.right = Expr::Case(Case::new(Some(lit(true).into()), vec![branch], None));
        }
        Ok(Transformed::new_transformed(part, is_shared))
    };
    let is_needed = |item: &Expr| item.exists(|it| Ok(shares_call(it))).unwrap_or(false);
    change_values(step, is_needed, |item| item.transform_up(apart).data())
}

fn guard_step(step: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match step {
        LogicalPlan::Filter(mut filter) if needs_guard(&filter.predicate) => {
            filter.predicate = behind_plain_terms(filter.predicate)?;
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.map(as_test).transpose()?;
            let keys = (join.on.into_iter()).map(|(a, b)| Ok((as_value(a)?, as_value(b)?)));
            join.on = keys.collect::<Result<_>>()?;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        _ if has_values(&step) => change_values(step, needs_guard, as_value),
        _ => Ok(Transformed::no(step)),
    }
}

fn has_values(step: &LogicalPlan) -> bool {
    use LogicalPlan as P;
    matches!(
        step,
        P::Projection(_) | P::Aggregate(_) | P::Window(_) | P::Sort(_)
    )
}

/// The values keep their names.
pub(super) fn change_values(
    step: LogicalPlan,
    is_needed: impl Fn(&Expr) -> bool,
    change: impl Fn(Expr) -> Result<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&step);
    let mut item = |item: Expr| {
        if !is_needed(&item) {
            return Ok(Transformed::no(item));
        }
        let name = names.save(&item);
        Ok(Transformed::yes(name.restore(change(item)?)))
    };
    step.transform_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(&mut item),
        _ => item(expr),
    })
}

/// A filter's terms without calls also stand by themselves: so they have estimates, and can go to other nodes.
fn behind_plain_terms(condition: Expr) -> Result<Expr> {
    let terms = split_conjunction(&condition);
    if !terms.iter().skip(1).any(|it| has_guarded_call(it)) {
        return as_test(condition);
    }
    let mut all = Vec::from_iter(
        terms
            .into_iter()
            .filter(|it| !has_guarded_call(it))
            .cloned(),
    );
    all.push(as_test(condition)?);
    Ok(balanced(all, Operator::And))
}

/// A condition with guards, for a place where NULL is as good as false.
fn as_test(condition: Expr) -> Result<Expr> {
    Ok(in_turn(with_guarded_terms(condition)?, true))
}

/// An expression with guards, and with the same value.
fn as_value(expr: Expr) -> Result<Expr> {
    let done = |expr| Ok(Transformed::new(expr, true, TreeNodeRecursion::Jump));
    let test = |condition: Box<Expr>| as_test(*condition).map(Box::new);
    let guarded = expr.transform_down(|part| match part {
        Expr::Case(case) if case.expr.as_deref().is_none_or(|it| *it == lit(true)) => {
            let branches = case.when_then_expr.into_iter();
            let branches = branches.map(|(when, then)| Ok((test(when)?, as_value(*then)?.into())));
            let otherwise = case.else_expr.map(|it| as_value(*it).map(Box::new));
            let branches = branches.collect::<Result<_>>()?;
            let otherwise = otherwise.transpose()?;
            done(Expr::Case(Case::new(case.expr, branches, otherwise)))
        }
        Expr::AggregateFunction(mut call) if call.params.filter.is_some() => {
            let filter = call.params.filter.take();
            let mut part = as_value(Expr::AggregateFunction(call))?;
            if let Expr::AggregateFunction(call) = &mut part {
                call.params.filter = filter.map(test).transpose()?;
            }
            done(part)
        }
        part if junction(&part).is_some() => done(with_null(with_guarded_terms(part)?)?),
        part => Ok(Transformed::no(part)),
    });
    guarded.data()
}

/// The same ANDs and ORs, with guards within their terms.
fn with_guarded_terms(condition: Expr) -> Result<Expr> {
    let guarded = condition.transform_down(|part| match junction(&part) {
        Some(_) => Ok(Transformed::no(part)),
        None => Ok(Transformed::new(
            as_value(part)?,
            true,
            TreeNodeRecursion::Jump,
        )),
    });
    guarded.data()
}

/// Asks whether the condition is true, and then whether it is false. If it cannot be written twice, its sides may be.
fn with_null(condition: Expr) -> Result<Expr> {
    if junction(&condition).is_none() || !needs_guard(&condition) {
        return Ok(condition);
    }
    if condition.is_volatile() || has_more_parts(&condition, MAX_DOUBLED_PARTS) {
        let sides = condition.map_children(|side| with_null(side).map(Transformed::yes));
        return sides.data();
    }
    let branch = |value| (in_turn(condition.clone(), value).into(), lit(value).into());
    let branches = vec![branch(true), branch(false)];
    Ok(Expr::Case(Case::new(None, branches, None)))
}

/// What is true where the condition has this value, and otherwise false or NULL.
fn in_turn(condition: Expr, value: bool) -> Expr {
    let operator = junction(&condition).map(|it| it.op);
    let Some(operator) = operator.filter(|_| needs_guard(&condition)) else {
        return if value { condition } else { !condition };
    };
    // One term is enough to make an OR true, or an AND false.
    let one_settles = value == (operator == Operator::Or);
    let joint = if one_settles {
        Operator::Or
    } else {
        Operator::And
    };
    // Terms without calls are computed together with the one before them.
    let mut turns: Vec<Vec<Expr>> = Vec::new();
    for term in split_binary_owned(condition, operator) {
        match turns.last_mut() {
            Some(last) if !has_guarded_call(&term) => last.push(in_turn(term, value)),
            _ => turns.push(vec![in_turn(term, value)]),
        }
    }
    let turns = turns.into_iter().map(|terms| balanced(terms, joint));
    by_halves(turns.collect(), one_settles)
}

/// The time that DataFusion takes to make a CASE may double with each one that it is nested in. So the terms form no chain.
fn by_halves(mut turns: Vec<Expr>, one_settles: bool) -> Expr {
    if turns.len() == 1 {
        return turns.remove(0);
    }
    let second = turns.split_off(turns.len() / 2);
    let (left, right) = (
        by_halves(turns, one_settles),
        by_halves(second, one_settles),
    );
    let (then, otherwise) = match one_settles {
        true => (lit(true), right),
        false => (right, lit(false)),
    };
    let branches = vec![(left.into(), then.into())];
    Expr::Case(Case::new(None, branches, Some(otherwise.into())))
}

/// The expression, if it is an AND or an OR.
fn junction(expr: &Expr) -> Option<&BinaryExpr> {
    match expr {
        Expr::BinaryExpr(pair) if matches!(pair.op, Operator::And | Operator::Or) => Some(pair),
        _ => None,
    }
}

fn needs_guard(expr: &Expr) -> bool {
    let guards = |part: &Expr| Ok(junction(part).is_some_and(|pair| has_guarded_call(&pair.right)));
    expr.exists(guards).unwrap_or(true)
}
