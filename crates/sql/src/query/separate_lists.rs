//! DataFusion's simplification of expressions, without its wrong merges of IN lists.
//!
//! DataFusion 55 merges two lists over one operand as sets of *expressions* (`findings/datafusion-merges-in-lists.sh`). So
//! `1 IN (a, b) AND 1 IN (c, d)` is false for it, a NULL in a list or as the operand gives true or false, and it does the same to
//! the lists that it makes of `a = 1 OR a = 2`. No setting turns that off. So each operand has an alias of its own while the rule
//! runs, and no two different tests have equal ones. Only tests that merge rightly are left as they are: see [`merges_rightly`].

use super::expressions::{balanced, binary_expr};
use super::predicates::operators_of_in;
use super::uniform_constants::{self, is_comparison};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// No name from a client has a zero byte.
const ALIAS_PREFIX: &str = "\0tested ";
/// Each term is compared with so many of the first ones.
const MAX_ORIGINALS: usize = 64;

/// The rule.
#[derive(Debug)]
pub(super) struct SeparateLists;

impl OptimizerRule for SeparateLists {
    fn name(&self) -> &str {
        "simplify_expressions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let plan = super::short_circuit::with_own_guards(plan)?.data;
        let plan = super::long_cases::kept_whole(plan)?;
        let is_filter = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::TableScan(_));
        let (names, mut aliases) = (NamePreserver::new(&plan), 0);
        let mut separate = |expr: Expr| {
            if !expr.exists(|it| Ok(is_comparison(it)))? {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            let mut expr = uniform_constants::in_expression(expr, config)?;
            if has_several_tests(&expr)? {
                expr = with_aliases(expr, is_filter, &mut aliases)?.data;
            }
            Ok(Transformed::yes(name.restore(expr)))
        };
        let separated = plan.transform_expressions(|expr| match expr {
            Expr::GroupingSet(_) => expr.map_children(&mut separate),
            _ => separate(expr),
        })?;
        let simplified = SimplifyExpressions::new().rewrite(separated.data, config)?;
        if aliases == 0 {
            return Ok(simplified);
        }
        simplified.map_data(|plan| Ok(plan.transform_expressions(without_aliases)?.data))
    }
}

/// Whether this is a list, or may become part of one.
fn is_test(expr: &Expr) -> bool {
    match expr {
        Expr::InList(_) => !is_constant(expr),
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Eq | Operator::NotEq,
            right,
        }) => is_constant(left) != is_constant(right),
        _ => false,
    }
}

pub(super) fn is_constant(expr: &Expr) -> bool {
    let varies = |it: &Expr| {
        Ok(it.is_volatile_node()
            || matches!(
                it,
                Expr::Column(_)
                    | Expr::OuterReferenceColumn(..)
                    | Expr::Placeholder(_)
                    | Expr::ScalarSubquery(_)
                    | Expr::InSubquery(_)
                    | Expr::Exists(_)
            ))
    };
    !expr.exists(varies).unwrap_or(true)
}

fn has_several_tests(expr: &Expr) -> Result<bool> {
    let mut tests = 0;
    expr.apply(|it| {
        tests += usize::from(is_test(it));
        Ok(match tests {
            0 | 1 => TreeNodeRecursion::Continue,
            _ => TreeNodeRecursion::Stop,
        })
    })?;
    Ok(tests > 1)
}

/// Of a test where NULL is as good as false: merged with others of this sort, it lets the same rows pass.
fn merges_rightly(test: &Expr) -> bool {
    let is_value = |it: &Expr| matches!(it, Expr::Literal(value, _) if !value.is_null());
    match test {
        Expr::InList(list) => !list.negated && list.list.iter().all(is_value),
        _ => true,
    }
}

/// `is_filter`: NULL is as good as false for the whole of `expr`.
///
/// Terms that are repeated within the same ANDs and ORs get the same aliases. Otherwise DataFusion would find only `b` to be common in
/// `a AND b OR a AND b`, and take it out to the front of its guard.
fn with_aliases(expr: Expr, is_filter: bool, aliases: &mut usize) -> Result<Transformed<Expr>> {
    let (mut originals, mut starts) = (originals(&expr)?.into_iter(), Vec::new());
    expr.transform_down(|term| {
        if is_junction(&term) {
            return Ok(Transformed::no(term));
        }
        starts.push(*aliases);
        let mut again = originals.next().flatten().map(|at| starts[at]);
        let aliases = again.as_mut().unwrap_or(&mut *aliases);
        let stays = is_filter && merges_rightly(&term);
        let mut term = term
            .map_children(|it| with_aliases(it, false, aliases))?
            .data;
        if !stays {
            term = with_alias(term, aliases).data;
        }
        Ok(Transformed::new(term, true, TreeNodeRecursion::Jump))
    })
}

/// For each term of ANDs and ORs, the place of an earlier one that is equal.
fn originals(expr: &Expr) -> Result<Vec<Option<usize>>> {
    let mut terms: Vec<&Expr> = Vec::new();
    expr.apply(|part| {
        if is_junction(part) {
            return Ok(TreeNodeRecursion::Continue);
        }
        terms.push(part);
        Ok(TreeNodeRecursion::Jump)
    })?;
    let original = |(at, term): (usize, &&Expr)| {
        let earlier = &terms[..at.min(MAX_ORIGINALS)];
        (earlier.iter().position(|it| it == term)).filter(|_| !term.is_volatile())
    };
    Ok(terms.iter().enumerate().map(original).collect())
}

fn is_junction(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(pair) if matches!(pair.op, Operator::And | Operator::Or))
}

fn with_alias(mut expr: Expr, aliases: &mut usize) -> Transformed<Expr> {
    if !is_test(&expr) {
        return Transformed::no(expr);
    }
    let operand = match &mut expr {
        // A constant would lose its alias.
        Expr::InList(list) if is_constant(&list.expr) => {
            let (test, joint) = operators_of_in(list.negated);
            let tests = std::mem::take(&mut list.list).into_iter().map(|item| {
                with_alias(binary_expr(item, test, (*list.expr).clone()), aliases).data
            });
            return Transformed::yes(balanced(tests.collect(), joint));
        }
        Expr::InList(list) => &mut list.expr,
        Expr::BinaryExpr(pair) => match is_constant(&pair.left) {
            true => &mut pair.right,
            false => &mut pair.left,
        },
        _ => return Transformed::no(expr),
    };
    *aliases += 1;
    **operand = std::mem::take(&mut **operand).alias(format!("{ALIAS_PREFIX}{aliases}"));
    Transformed::yes(expr)
}

fn without_aliases(expr: Expr) -> Result<Transformed<Expr>> {
    expr.transform_up(|it| {
        Ok(match it {
            Expr::Alias(Alias { expr, name, .. }) if name.starts_with(ALIAS_PREFIX) => {
                Transformed::yes(*expr)
            }
            other => Transformed::no(other),
        })
    })
}
