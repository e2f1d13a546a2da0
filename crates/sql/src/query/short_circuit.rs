//! AND and OR that compute a term with calls only for the rows that the terms before it leave open.
//!
//! Programs rely on that, as in `a <> 0 AND 10 / a > 1`. DataFusion computes both sides for a whole batch, unless few of its rows
//! are open (`findings/datafusion-guard-depends-on-share.sh`). But it computes a branch of CASE only for the rows that take it. So
//! such terms become branches, wherever they stand, when the logical optimiser has done its work.

use super::expressions::{balanced, binary_expr};
use super::subexpressions::has_more_parts;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{split_binary_owned, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit};

/// Calls that fail only by overflow. They are computed for all rows, which is faster than to pick some.
const ARITHMETIC: [&str; 3] = ["op +", "op -", "op *"];
/// A term of more parts is not written twice, and so has no guard where NULL matters. Nested terms would double at each level.
const MAX_DOUBLED_PARTS: usize = 2_000;

/// What is asked of a condition.
#[derive(Clone, Copy)]
enum Asked {
    /// NULL is as good as false.
    Passes,
    Value,
}

/// The plan with such branches. It is not to be simplified any more.
pub(super) fn guarded(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up_throughout(guard_step).data()
}

fn guard_step(step: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&step);
    let mut item = |item: Expr| {
        if !needs_guard(&item) {
            return Ok(Transformed::no(item));
        }
        let name = names.save(&item);
        Ok(Transformed::yes(name.restore(in_turn(item, Asked::Value)?)))
    };
    match step {
        LogicalPlan::Filter(mut filter) if needs_guard(&filter.predicate) => {
            filter.predicate = behind_plain_terms(filter.predicate)?;
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        LogicalPlan::Join(mut join) if join.filter.as_ref().is_some_and(needs_guard) => {
            let filter = join.filter.map(|it| in_turn(it, Asked::Passes));
            join.filter = filter.transpose()?;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::Aggregate(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Sort(_) => step.transform_expressions(|expr| match expr {
            Expr::GroupingSet(_) => expr.map_children(&mut item),
            _ => item(expr),
        }),
        _ => Ok(Transformed::no(step)),
    }
}

/// A filter's terms without calls also stand by themselves: so they have estimates, and can go to other nodes.
fn behind_plain_terms(condition: Expr) -> Result<Expr> {
    let terms = split_conjunction(&condition);
    if !terms.iter().skip(1).any(|it| has_call(it)) {
        return in_turn(condition, Asked::Passes);
    }
    let mut all = Vec::from_iter(terms.into_iter().filter(|it| !has_call(it)).cloned());
    all.push(in_turn(condition, Asked::Passes)?);
    Ok(balanced(all, Operator::And))
}

fn in_turn(expr: Expr, asked: Asked) -> Result<Expr> {
    let Some(operator) = junction(&expr).map(|it| it.op) else {
        let inner = expr.transform_down(|part| match junction(&part) {
            Some(_) => in_turn(part, Asked::Value)
                .map(|it| Transformed::new(it, true, TreeNodeRecursion::Jump)),
            None => Ok(Transformed::no(part)),
        });
        return inner.data();
    };
    // Terms without calls are computed together with the one before them.
    let mut turns: Vec<Vec<Expr>> = Vec::new();
    for term in split_binary_owned(expr, operator) {
        match turns.last_mut() {
            Some(last) if !has_call(&term) => last.push(term),
            _ => turns.push(vec![in_turn(term, asked)?]),
        }
    }
    let turns = turns.into_iter().map(|terms| balanced(terms, operator));
    Ok(by_halves(turns.collect(), operator, asked))
}

/// The time that DataFusion takes to make a CASE may double with each one that it is nested in. So the terms form no chain.
fn by_halves(mut turns: Vec<Expr>, operator: Operator, asked: Asked) -> Expr {
    if turns.len() == 1 {
        return turns.remove(0);
    }
    let second = turns.split_off(turns.len() / 2);
    let left = by_halves(turns, operator, asked);
    let right = by_halves(second, operator, asked);
    // The value of `left` that settles the matter.
    let settling = operator == Operator::Or;
    let case = |operand: Option<Expr>, branches: Vec<(Expr, Expr)>, otherwise: Expr| {
        let boxed = |(test, result)| (Box::new(test), Box::new(result));
        Expr::Case(Case::new(
            operand.map(Box::new),
            branches.into_iter().map(boxed).collect(),
            Some(Box::new(otherwise)),
        ))
    };
    match asked {
        Asked::Passes if settling => case(None, vec![(left, lit(true))], right),
        Asked::Passes => case(None, vec![(left, right)], lit(false)),
        Asked::Value if has_more_parts(&right, MAX_DOUBLED_PARTS) => {
            binary_expr(left, operator, right)
        }
        Asked::Value => {
            let null = Expr::Literal(ScalarValue::Boolean(None), None);
            let after_null = binary_expr(null, operator, right.clone());
            let branches = vec![(lit(settling), lit(settling)), (lit(!settling), right)];
            case(Some(left), branches, after_null)
        }
    }
}

/// The expression, if it is an AND or an OR.
fn junction(expr: &Expr) -> Option<&BinaryExpr> {
    match expr {
        Expr::BinaryExpr(pair) if matches!(pair.op, Operator::And | Operator::Or) => Some(pair),
        _ => None,
    }
}

fn needs_guard(expr: &Expr) -> bool {
    let guards = |part: &Expr| Ok(junction(part).is_some_and(|pair| has_call(&pair.right)));
    expr.exists(guards).unwrap_or(true)
}

fn has_call(term: &Expr) -> bool {
    let is_call = |part: &Expr| {
        Ok(matches!(part, Expr::ScalarFunction(call) if !ARITHMETIC.contains(&call.name())))
    };
    term.exists(is_call).unwrap_or(true)
}
