//! Calls that must be made for row after row, and may have to be waited for: `nextval` and its kin
//! inside of plans ([`crate::waiting`]).
//!
//! DataFusion computes a column at a time, all branches of some expressions, and the rows on several
//! cores. So an expression with such a call becomes a part of an [`function::InOrder`], which runs all of them on
//! one row after the other with the direct executor's expressions, in a projection of its own:
//!
//! ```text
//! Projection: a, nextval('q') + 1           Projection: a, part 0 of "in order#1"
//!   Scan: t                                   Projection: *, in order(nextval('q') + 1) AS "in order#1"
//!                                               Scan: t
//! ```
//!
//! A plan with one runs on one core.

mod function;
mod placing;
mod settings;

pub(crate) use placing::for_first_rows;
pub(crate) use settings::reads_settings;
pub(super) use settings::{changes_settings, follow_settings, is_custom_setting};

use super::functions::FunctionUdf;
use super::nested_function::SingleRow;
use super::scope::Typed;
use super::statement::Statement;
use super::subquery_calls::SubqueryCall;
use crate::functions::random::follows_seed;
use crate::functions::{ScalarFunction, Volatility};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, Result as DfResult};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use placing::place;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, SqlType};

/// Whether an expression has a call that is to be waited for, outside of its subqueries.
pub(crate) fn has_waiting_call(expr: &Expr) -> bool {
    has_call(expr, ScalarFunction::waits)
}

/// Whether it has an advisory lock or `pg_sleep`, or a subquery that has become a call and may hide one.
pub(super) fn has_blocking_call(expr: &Expr) -> bool {
    let hides =
        |it: &Expr| matches!(it, Expr::ScalarFunction(call) if super::runs_a_query(&call.func));
    has_call(expr, ScalarFunction::blocks) || expr.exists(|it| Ok(hides(it))).unwrap_or(true)
}

/// Whether it has such a call, or one of `pg_notify`. Those are made also if nothing reads their values.
pub(super) fn has_kept_call(expr: &Expr) -> bool {
    has_blocking_call(expr) || has_call(expr, |it| it.name == "pg_notify")
}

/// The names of the items in a query's own select list that pass the test.
pub(super) fn items_with(plan: &LogicalPlan, test: fn(&Expr) -> bool) -> Vec<&str> {
    let mut names = match plan {
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Join(_) => return Vec::new(),
        other => Vec::from_iter(
            other
                .inputs()
                .into_iter()
                .flat_map(|it| items_with(it, test)),
        ),
    };
    if let LogicalPlan::Projection(it) = plan {
        let items = it.expr.iter().zip(it.schema.fields());
        names.extend(
            items
                .filter(|(item, _)| test(item))
                .map(|(_, field)| field.name().as_str()),
        );
    }
    names
}

pub(super) fn has_volatile_call(expr: &Expr) -> bool {
    has_call(expr, |it| it.volatility == Volatility::Volatile)
}

pub(super) fn has_call(expr: &Expr, test: fn(&ScalarFunction) -> bool) -> bool {
    call_in(expr, test).is_some()
}

/// The site of the first call that passes the test, outside of subqueries.
fn call_in(expr: &Expr, test: fn(&ScalarFunction) -> bool) -> Option<usize> {
    let mut site = None;
    let walked = expr.exists(|expr| {
        let Expr::ScalarFunction(call) = expr else {
            return Ok(false);
        };
        let own = FunctionUdf::of(&call.func).map(|own| &own.function);
        let own = own.or_else(|| SubqueryCall::of(&call.func).map(|it| &it.function));
        let rules = super::CastUdf::of(&call.func).and_then(|cast| cast.rules.as_ref());
        site = match (own, rules) {
            (Some(own), _) if test(own) => Some(Arc::as_ptr(own).addr()),
            (_, Some(rules)) if rules.calls(test) => Some(Arc::as_ptr(&call.func).addr()),
            _ => None,
        };
        Ok(site.is_some())
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    site
}

/// See [`for_copies`].
pub(crate) const ONCE: &str = "once";

/// An operand that the binder is about to copy. A volatile one is evaluated row by row, where its copies are one call.
pub(super) fn for_copies(value: Typed) -> Typed {
    if !has_call(&value.expr, |it| {
        it.volatility == Volatility::Volatile
            && it.name != super::series::NAME
            && it.callee.is_none()
    }) {
        return value;
    }
    once(value)
}

/// The same value, computed in its turn and kept for the row.
fn once(value: Typed) -> Typed {
    let function = ScalarFunction {
        evaluate: |_, arguments| Ok(arguments[0].clone()),
        ..crate::functions::signature("once(anyelement) anyelement", Volatility::Volatile)
    };
    Typed::new(
        FunctionUdf::new(Arc::new(function), vec![value.ty.clone()], value.ty.clone())
            .call(vec![value.expr]),
        value.ty,
    )
}

/// Whether a plan has calls that do more than give a value, so that it matters how often they are made. Those that block do not
/// count: the binder keeps their columns, and only those ([`has_kept_call`]).
pub(crate) fn has_effects(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| {
        it.waits() && it.volatility == Volatility::Volatile && !it.blocks() || settings::sets(it)
    })
}

/// Whether a query as it was bound calls volatile routines for its own rows, and not only within the subqueries and WITH queries in its FROM clause.
pub(crate) fn has_own_effects(plan: &LogicalPlan) -> bool {
    let mut left = vec![plan];
    while let Some(node) = left.pop() {
        let in_subquery = |part: &Expr| {
            let query = super::nested::subquery_in(part);
            Ok(query.is_some_and(|it| calls_volatile_routine(&it.subquery)))
        };
        let calls =
            |it: &Expr| has_call(it, is_volatile_routine) || it.exists(in_subquery).unwrap_or(true);
        if node.expressions().iter().any(calls) {
            return true;
        }
        if !matches!(node, LogicalPlan::SubqueryAlias(_)) {
            left.extend(node.inputs());
        }
    }
    false
}

/// Whether a plan has calls that may give another value each time.
pub(super) fn is_volatile(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| {
        it.volatility == Volatility::Volatile && it.name != super::series::NAME
    })
}

/// Whether one evaluation may serve for all copies of the expression in a row.
pub(crate) fn is_repeatable(expr: &Expr) -> bool {
    let varies = |part: &Expr| {
        let query = super::nested::subquery_in(part);
        Ok(part.is_volatile_node() || query.is_some_and(|it| is_volatile(&it.subquery)))
    };
    !expr.exists(varies).unwrap_or(true)
}

pub(super) fn is_volatile_routine(function: &ScalarFunction) -> bool {
    function.callee.is_some() && function.waits() && function.volatility == Volatility::Volatile
}

/// Whether the expression itself, not a part of it, is the call of a volatile routine.
pub(super) fn is_volatile_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call)
        if FunctionUdf::of(&call.func).is_some_and(|it| is_volatile_routine(&it.function)))
}

/// The same for any routine that may need the session.
pub(super) fn is_routine_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call)
        if FunctionUdf::of(&call.func).is_some_and(|it| it.function.callee.is_some() && it.function.waits()))
}

pub(super) fn calls_volatile_routine(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, is_volatile_routine)
}

/// The same, also in the WITH queries that it reads.
pub(crate) fn leads_to_volatile_routine(plan: &LogicalPlan) -> bool {
    leads_to_call(plan, is_volatile_routine)
}

/// Whether a query, or a WITH query that it reads, has a call that does more than give a value.
pub(crate) fn may_act(plan: &LogicalPlan) -> bool {
    leads_to_call(plan, |it| {
        it.waits() && it.volatility == Volatility::Volatile
            || it.name == "pg_notify"
            || settings::sets(it)
    })
}

/// Whether a query, or a WITH query that it reads, takes or releases advisory locks.
pub(crate) fn has_advisory_call(plan: &LogicalPlan) -> bool {
    leads_to_call(plan, ScalarFunction::is_advisory)
}

/// [`plan_has_call`], also in its LATERAL queries and the WITH queries that are kept for it.
fn leads_to_call(plan: &LogicalPlan, test: fn(&ScalarFunction) -> bool) -> bool {
    let (mut left, mut seen) = (vec![plan.clone()], BTreeSet::new());
    while let Some(next) = left.pop() {
        if plan_has_call(&next, test) {
            return true;
        }
        let walked = next.apply_throughout(|node| {
            left.extend(super::nested::lateral_join_of(node).map(|(_, query, _)| query.clone()));
            if let LogicalPlan::TableScan(scan) = node
                && let Some(query) = super::common_rows::query_of(&scan.source)
                && seen.insert(scan.table_name.to_string())
            {
                left.push(query.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        });
        debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    }
    false
}

/// Whether a query can make its calls for one row at a time. The parts of a union run by themselves.
pub(crate) fn can_take_turns(plan: &LogicalPlan) -> bool {
    !plan
        .exists(|node| Ok(matches!(node, LogicalPlan::Union(_))))
        .unwrap_or(true)
}

/// Whether it matters for which rows a condition is evaluated: it calls a volatile routine, or takes an advisory lock.
pub(super) fn is_acting(condition: &Expr) -> bool {
    has_call(condition, is_volatile_routine) || has_blocking_call(condition)
}

/// Whether it is the call of a VOLATILE routine that only reads. Its author may not expect calls for rows behind a LIMIT.
fn only_reads(function: &ScalarFunction) -> bool {
    (function.callee.as_ref()).is_some_and(|it| it.only_reads && it.body.is_none())
}

pub(super) fn calls_reading_routine(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, only_reads)
}

/// Whether a query has a condition that acts or calls a routine that only reads, or one above a select list that takes locks, outside of the
/// subqueries in its expressions. A LATERAL query that takes locks counts as one.
pub(crate) fn has_acting_filter(plan: &LogicalPlan) -> bool {
    let is_filter = |node: &LogicalPlan| {
        if let Some((_, query, _)) = super::nested::lateral_join_of(node) {
            return Ok(has_acting_filter(query) || plan_has_call(query, |it| it.blocks()));
        }
        Ok(
            matches!(node, LogicalPlan::Filter(it) if is_acting(&it.predicate) || has_call(&it.predicate, only_reads) || !items_with(&it.input, has_blocking_call).is_empty()),
        )
    };
    plan.exists(is_filter).unwrap_or(false)
}

/// Whether LIMIT may end a query, or one within it, before such a condition has seen all rows.
pub(super) fn may_end_early(plan: &LogicalPlan) -> bool {
    let walked = plan.apply_throughout(|node| {
        Ok(
            match matches!(node, LogicalPlan::Limit(_)) && has_acting_filter(node) {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            },
        )
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}

/// Whether LIMIT 0 or a condition such as `1 = 0` may have to keep a query from taking changes out of a slot.
pub(crate) fn may_spare_slot(plan: &LogicalPlan) -> bool {
    let may_spare = |node: &LogicalPlan| {
        let may_want_none = match node {
            LogicalPlan::Filter(it) => !it.predicate.any_column_refs(),
            other => matches!(other, LogicalPlan::Limit(_)),
        };
        Ok(may_want_none && plan_has_call(node, ScalarFunction::acts_on_streams))
    };
    plan.exists(may_spare).unwrap_or(false)
}

/// The physical plan, with such calls where they are waited for.
pub(super) async fn physical_plan(
    plan: LogicalPlan,
    state: &SessionState,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    super::nested::check_depth(&plan, 0)?;
    let context = Statement::of(state.config().options()).ok();
    let plan = match context {
        Some(context) => super::limit::with_constant_counts(plan, context)?,
        None => plan,
    };
    let plan = super::kept_order::sorted_again(plan)?;
    let plan = super::computed_keys::as_columns(plan)?;
    let plan = super::maybe_null::despite_optimiser(plan)?;
    // Several cores would deal the numbers of a seed out in another way each time.
    let seeded = context.and_then(|it| it.effects.seeded());
    let draws_by_seed =
        seeded.is_some_and(|it| it.lock().is_some()) && plan_has_call(&plan, follows_seed);
    if !is_needed(&plan) && !draws_by_seed && !leads_to_call(&plan, settings::sets) {
        return optimised(&plan, state).await;
    }
    let mut one_core = state.clone();
    one_core
        .config_mut()
        .options_mut()
        .execution
        .target_partitions = 1;
    optimised(&place(settings::read_in_turn(plan)?)?, &one_core).await
}

async fn optimised(plan: &LogicalPlan, state: &SessionState) -> DfResult<Arc<dyn ExecutionPlan>> {
    let plan = super::constant_arrays::as_calls(state.optimize(plan)?)?;
    let plan = super::nested::unstacked(plan)?;
    let plan = super::short_circuit::guarded(plan)?;
    super::join_costs::load_statistics(&plan, state.config().options()).await?;
    state
        .query_planner()
        .create_physical_plan(&plan, state)
        .await
}

/// Whether [`place`] has something to do.
pub(super) fn is_needed(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| it.waits() || settings::sets(it))
}

fn plan_has_call(plan: &LogicalPlan, test: fn(&ScalarFunction) -> bool) -> bool {
    site_of_call(plan, test).is_some()
}

/// The site ([`crate::waiting`]) of the first call that passes the test, also in subqueries.
pub(super) fn site_of_call(plan: &LogicalPlan, test: fn(&ScalarFunction) -> bool) -> Option<usize> {
    let mut site = None;
    let walked = plan.apply_throughout(|node| {
        site = super::common_rows::call_of(node).and_then(|call| site_of_call(call, test));
        if site.is_some() {
            return Ok(TreeNodeRecursion::Stop);
        }
        node.apply_to_expressions(|expr| {
            site = call_in(expr, test);
            Ok(match site {
                Some(_) => TreeNodeRecursion::Stop,
                None => TreeNodeRecursion::Continue,
            })
        })
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    site
}

/// The function of [`columns_needed`].
pub(crate) const NEEDED: &str = "needed";

/// The same rows, under a condition that reads all columns. A volatile call is made even if its value is of no use.
pub(super) fn all_columns_needed(input: Arc<LogicalPlan>) -> DfResult<LogicalPlan> {
    columns_needed(input.schema().columns(), input)
}

/// The same for some of them.
pub(super) fn columns_needed(
    columns: Vec<Column>,
    input: Arc<LogicalPlan>,
) -> DfResult<LogicalPlan> {
    let function = ScalarFunction {
        strict: false,
        evaluate: |_, _| Ok(Datum::Bool(true)),
        ..crate::functions::signature("needed() bool", Volatility::Volatile)
    };
    let columns = columns
        .into_iter()
        // Of a column that is never NULL the answer would be known without it.
        .map(|it| super::maybe_null::maybe_null(Expr::Column(it)).is_null())
        .collect::<Vec<_>>();
    let condition = FunctionUdf::new(
        Arc::new(function),
        vec![SqlType::Bool; columns.len()],
        SqlType::Bool,
    )
    .call(columns);
    Filter::try_new(condition, input).map(LogicalPlan::Filter)
}

/// Whether it is a subquery that runs before the row's expression, and so is no part of that.
pub(crate) fn runs_before(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) if SubqueryCall::of(&call.func).is_some() => false,
        Expr::ScalarFunction(call) => super::runs_a_query(&call.func) || SingleRow::is(&call.func),
        other => super::nested::subquery_in(other).is_some(),
    }
}
