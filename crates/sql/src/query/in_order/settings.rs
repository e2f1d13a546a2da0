//! Settings that a query both changes and reads.
//!
//! `current_setting` is stable, so DataFusion computes it while it plans. Beside a call that may change settings it takes its turn
//! in each row instead. In a select list above such a call, and in a condition above `set_config`, it is computed when the rows arrive. Other conditions keep the
//! constant, by which they find their keys.
//!
//! Other stable functions and casts read the statement's copy of the search path, the time zone, the styles and the role. In a select
//! list beside or above `set_config` they get a new copy for each call, and count as `current_setting` does.

use super::{has_call, is_volatile_routine, leads_to_call, once, plan_has_call};
use crate::direct::Scalar;
use crate::functions::extensions::AVAILABLE;
use crate::functions::random::SET_SEED;
use crate::functions::{ScalarFunction, Volatility};
use crate::query::CastUdf;
use crate::query::formulas::{PRESENT, with_present_settings};
use crate::query::functions::FunctionUdf;
use crate::query::scope::Typed;
use crate::routines::Evaluation;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{self as logical, Expr, LogicalPlan};
use std::sync::Arc;

pub(in crate::query) fn changes_settings(items: &[Expr]) -> bool {
    items.iter().any(|it| has_call(it, sets))
}

/// Also within a function of one expression.
pub(crate) fn reads_settings(function: &ScalarFunction) -> bool {
    match function.callee.as_ref().map(|it| &it.evaluation) {
        Some(Evaluation::Inline(body)) => body
            .any(&mut |it| matches!(it, Scalar::Call { function, .. } if reads_settings(function))),
        _ => matches!(function.name, "current_setting" | PRESENT),
    }
}

/// The seed of random numbers counts as a setting.
pub(super) fn sets(function: &ScalarFunction) -> bool {
    matches!(function.name, "set_config" | SET_SEED)
}

/// Whether it is a constant such as `'app.tenant'`. Only `current_setting` reads those, so other calls need no new copies.
pub(in crate::query) fn is_custom_setting(name: &Typed) -> bool {
    let Expr::Literal(value, _) = &name.expr else {
        return false;
    };
    let parts = value
        .try_as_str()
        .flatten()
        .and_then(|it| it.split_once('.'));
    let mut taken = AVAILABLE.iter().map(|it| it.name).chain(["phantom"]);
    parts.is_some_and(|(prefix, _)| !taken.any(|it| it.eq_ignore_ascii_case(prefix)))
}

/// Makes the stable calls of a select list follow a `set_config` in it or in its input.
pub(in crate::query) fn follow_settings(items: &mut [Expr], input: &LogicalPlan) -> Result<()> {
    if changes_settings(items) || plan_has_call(input, sets) {
        for item in items {
            *item = std::mem::take(item).transform_up(following).data()?;
        }
    }
    Ok(())
}

fn following(part: Expr) -> Result<Transformed<Expr>> {
    let Expr::ScalarFunction(call) = &part else {
        return Ok(Transformed::no(part));
    };
    let is_stable = call.func.signature().volatility == logical::Volatility::Stable;
    // As in PostgreSQL, constants and parameters are read before the statement runs.
    let is_given = matches!(call.args[..], [Expr::Literal(..) | Expr::Placeholder(_)]);
    let (types, returns) = match (FunctionUdf::of(&call.func), CastUdf::of(&call.func)) {
        (Some(own), _) if is_stable && reads_copy(&own.function) => {
            (&own.argument_types[..], &own.return_type)
        }
        (_, Some(cast)) if is_stable && (!is_given || cast.to.uncollated().is_string()) => {
            (std::slice::from_ref(&cast.from), &cast.to)
        }
        _ => return Ok(Transformed::no(part)),
    };
    with_present_settings(call, types, returns).map(Transformed::yes)
}

/// Of a stable function. Routines that the session runs have its settings anyway.
fn reads_copy(function: &ScalarFunction) -> bool {
    match &function.callee {
        Some(callee) => matches!(callee.evaluation, Evaluation::Inline(_)),
        None => !function.waits() && !reads_settings(function),
    }
}

/// See the module.
pub(super) fn read_in_turn(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !plan_has_call(&plan, reads_settings) {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match &node {
        LogicalPlan::Projection(list)
            if list.expr.iter().any(|it| has_call(it, reads_settings))
                && plan_has_call(&node, may_set) =>
        {
            let is_beside = list.expr.iter().any(|it| has_call(it, may_set));
            node.transform_expressions(|item| {
                let name = NamePreserver::new_for_projection().save(&item);
                Ok(Transformed::yes(name.restore(read_late(item, is_beside)?)))
            })
        }
        LogicalPlan::Filter(filter) if has_call(&filter.predicate, sets) => {
            node.transform_expressions(|all| in_terms_that_set(all).map(Transformed::yes))
        }
        LogicalPlan::Filter(logical::Filter {
            predicate: condition,
            ..
        })
        | LogicalPlan::Join(logical::Join {
            filter: Some(condition),
            join_type: logical::JoinType::Inner,
            ..
        }) if has_call(condition, reads_settings)
            && node.inputs().iter().any(|it| leads_to_call(it, sets)) =>
        {
            node.transform_expressions(|all| read_late(all, false).map(Transformed::yes))
        }
        _ => Ok(Transformed::no(node)),
    });
    changed.data()
}

fn may_set(function: &ScalarFunction) -> bool {
    sets(function) || is_volatile_routine(function)
}

fn in_terms_that_set(condition: Expr) -> Result<Expr> {
    let mut terms = split_conjunction_owned(condition);
    for term in terms.iter_mut().filter(|it| has_call(it, sets)) {
        *term = read_late(std::mem::take(term), true)?;
    }
    Ok(conjunction(terms).expect("a condition has a term"))
}

fn read_late(expr: Expr, takes_turn: bool) -> Result<Expr> {
    let changed = expr.transform_up(|part| {
        let Expr::ScalarFunction(call) = &part else {
            return Ok(Transformed::no(part));
        };
        let Some(own) = FunctionUdf::of(&call.func).filter(|it| reads_settings(&it.function))
        else {
            return Ok(Transformed::no(part));
        };
        let returns = own.return_type.clone();
        if takes_turn {
            return Ok(Transformed::yes(once(Typed::new(part, returns)).expr));
        }
        let function = Arc::new(ScalarFunction {
            volatility: Volatility::Volatile,
            ..(*own.function).clone()
        });
        let late = FunctionUdf::new(function, own.argument_types.clone(), returns);
        Ok(Transformed::yes(late.call(call.args.clone())))
    });
    changed.data()
}
