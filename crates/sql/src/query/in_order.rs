//! Calls that must be made for row after row, and may have to be waited for: `nextval` and its kin
//! inside of plans ([`crate::waiting`]).
//!
//! DataFusion computes a column at a time, all branches of some expressions, and the rows on several
//! cores. So an expression with such a call becomes a part of an [`InOrder`], which runs all of them on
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
mod settings;

pub(crate) use settings::reads_settings;
pub(super) use settings::{changes_settings, follow_settings, is_custom_setting};

use super::functions::FunctionUdf;
use super::nested_function::{ListOf, SingleRow};
use super::scope::Typed;
use super::statement::Statement;
use super::subquery_calls::{self, Subqueries, SubqueryCall};
use crate::functions::{ScalarFunction, Volatility};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, Filter, JoinType, LogicalPlan, LogicalPlanBuilder, Projection, Sort,
    Values,
};
use datafusion::physical_plan::ExecutionPlan;
use function::InOrder;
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

/// The names of the items that have one in a query's own select list.
pub(super) fn blocking_items(plan: &LogicalPlan) -> Vec<&str> {
    let mut names = match plan {
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Join(_) => return Vec::new(),
        other => Vec::from_iter(other.inputs().into_iter().flat_map(blocking_items)),
    };
    if let LogicalPlan::Projection(it) = plan {
        let items = it.expr.iter().zip(it.schema.fields());
        names.extend(
            items
                .filter(|(item, _)| has_blocking_call(item))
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
/// count: the binder keeps their columns, and only those ([`blocking_items`]).
pub(crate) fn has_effects(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| {
        it.waits() && it.volatility == Volatility::Volatile && !it.blocks() || settings::sets(it)
    })
}

/// Whether a query calls volatile routines for its own rows, and not only within the subqueries and WITH queries in its FROM clause.
pub(crate) fn has_own_effects(plan: &LogicalPlan) -> bool {
    let mut left = vec![plan];
    while let Some(node) = left.pop() {
        if node
            .expressions()
            .iter()
            .any(|it| has_call(it, is_volatile_routine))
        {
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

pub(crate) fn calls_volatile_routine(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, is_volatile_routine)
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

/// Whether a query has such a condition, or one above a select list that takes locks, outside of the subqueries in its expressions.
/// A LATERAL query that takes locks counts as one.
pub(crate) fn has_acting_filter(plan: &LogicalPlan) -> bool {
    let is_filter = |node: &LogicalPlan| {
        if let Some((_, query, _)) = super::nested::lateral_join_of(node) {
            return Ok(has_acting_filter(query) || plan_has_call(query, |it| it.blocks()));
        }
        Ok(
            matches!(node, LogicalPlan::Filter(it) if is_acting(&it.predicate) || !blocking_items(&it.input).is_empty()),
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
    let plan = match Statement::of(state.config().options()) {
        Ok(context) => super::limit::with_constant_counts(plan, context)?,
        Err(_) => plan,
    };
    let plan = super::array_keys::as_columns(plan)?;
    if !is_needed(&plan) {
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

/// The plan with all calls that are to be waited for where that is done.
fn place(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut names = 0;
    // The subqueries that a LIMIT reaches. A condition would keep it out.
    let mut limited = Vec::new();
    let plan = plan.transform_down_throughout(|node| match node {
        LogicalPlan::Limit(_) => {
            let mut below = node.inputs()[0];
            while let LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) = below {
                if let LogicalPlan::SubqueryAlias(alias) = below {
                    limited.push(alias.alias.clone());
                }
                below = below.inputs()[0];
            }
            Ok(Transformed::no(node))
        }
        LogicalPlan::Sort(sort) => after_sort(sort, &mut names),
        LogicalPlan::SubqueryAlias(mut alias)
            if !limited.contains(&alias.alias) && has_effects(&alias.input) =>
        {
            alias.input = Arc::new(all_columns_needed(alias.input)?);
            Ok(Transformed::yes(LogicalPlan::SubqueryAlias(alias)))
        }
        other => Ok(Transformed::no(other)),
    });
    // The binder's copies of a subquery stay equal, so that it runs and takes its locks or changes once.
    let mut locking: Vec<(usize, LogicalPlan, LogicalPlan)> = Vec::new();
    plan.data().and_then(|plan| {
        let placed = plan.transform_up_throughout(|node| {
            if !node.expressions().iter().any(has_waiting_call) {
                return Ok(Transformed::no(node));
            }
            let Some(site) = site_of_call(&node, |it| it.blocks() || it.acts_on_streams()) else {
                return place_node(node, &mut names).map(Transformed::yes);
            };
            if let Some((.., placed)) = locking.iter().find(|it| it.0 == site && it.1 == node) {
                return Ok(Transformed::yes(placed.clone()));
            }
            let placed = place_node(node.clone(), &mut names)?;
            locking.push((site, node, placed.clone()));
            Ok(Transformed::yes(placed))
        });
        placed.data()
    })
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

/// Which items of a select list are evaluated row after row: those with calls to wait for, and with them those that change
/// settings.
fn taking_turns(items: &[Expr]) -> Vec<bool> {
    let takes_turn = |it| has_waiting_call(it) || has_call(it, settings::sets);
    items.iter().map(takes_turn).collect()
}

/// Whether it is a subquery that runs before the row's expression, and so is no part of that.
pub(crate) fn runs_before(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) if SubqueryCall::of(&call.func).is_some() => false,
        Expr::ScalarFunction(call) => super::runs_a_query(&call.func) || SingleRow::is(&call.func),
        other => super::nested::subquery_in(other).is_some(),
    }
}

fn place_node(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    match node {
        LogicalPlan::Projection(projection) => {
            let turns = taking_turns(&projection.expr);
            let items = || projection.expr.iter().zip(&turns);
            let waiting = items().filter(|it| *it.1).map(|it| it.0.clone()).collect();
            let (input, values) = beside(Arc::clone(&projection.input), waiting, None, names)?;
            let (preserver, mut values) = (NamePreserver::new_for_projection(), values.into_iter());
            let exprs = items().map(|(expr, takes_turn)| {
                let value = takes_turn.then(|| values.next()).flatten();
                preserver
                    .save(expr)
                    .restore(value.unwrap_or_else(|| expr.clone()))
            });
            Projection::try_new(exprs.collect(), Arc::new(input)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Filter(filter) => place_filter(filter, names),
        LogicalPlan::Join(mut join)
            if join.join_type == JoinType::Inner
                && join.filter.as_ref().is_some_and(has_waiting_call) =>
        {
            match join.filter.take() {
                Some(condition) => {
                    let joined = Arc::new(LogicalPlan::Join(join));
                    place_filter(Filter::try_new(condition, joined)?, names)
                }
                None => Ok(LogicalPlan::Join(join)),
            }
        }
        LogicalPlan::Join(join) => place_outer_join(join, names),
        LogicalPlan::Values(values) => place_values(values, names),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Sort(_) => {
            place_below(node, names)
        }
        // The call itself refuses.
        other => Ok(other),
    }
}

/// Whether a condition with this call is for the rows that have met the others: a user's routine is expensive, and a lock stays.
fn comes_last(function: &ScalarFunction) -> bool {
    function.waits() && function.callee.is_some() || function.blocks()
}

/// Conditions are looked at in the order in which they are written, but for [`comes_last`], and only while they hold.
fn place_filter(filter: Filter, names: &mut usize) -> DfResult<LogicalPlan> {
    let mut has_waited = false;
    let (waiting, plain): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate)
        .into_iter()
        .partition(|condition| {
            has_waited |= has_call(condition, |function| {
                function.waits() && !comes_last(function)
            });
            has_waited || has_waiting_call(condition)
        });
    let mut plan = filter.input;
    if let Some(plain) = conjunction(plain) {
        plan = Arc::new(LogicalPlan::Filter(Filter::try_new(plain, plan)?));
    }
    let Some(waiting) = conjunction(waiting) else {
        return Ok(Arc::unwrap_or_clone(plan));
    };
    let shown = plan.schema().columns().into_iter().map(Expr::Column);
    let shown: Vec<Expr> = shown.collect();
    let (input, values) = beside(plan, vec![waiting], None, names)?;
    LogicalPlanBuilder::from(input)
        .filter(conjunction(values).unwrap_or_else(|| datafusion::logical_expr::lit(true)))?
        .project(shown)?
        .build()
}

/// Routines in the condition of an outer join are called for each row of the side that they read. A call that reads both refuses.
fn place_outer_join(
    mut join: datafusion::logical_expr::Join,
    names: &mut usize,
) -> DfResult<LogicalPlan> {
    let shown: Vec<Expr> = join
        .schema
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let Some(condition) = join.filter.take() else {
        return Ok(LogicalPlan::Join(join));
    };
    let condition = condition.transform_down(|e| {
        let is_within = |side: &&mut Arc<LogicalPlan>| {
            e.column_refs()
                .iter()
                .all(|it| side.schema().has_column(it))
        };
        let side = [&mut join.left, &mut join.right]
            .into_iter()
            .find(is_within);
        let Some(side) = side.filter(|_| has_call(&e, comes_last)) else {
            return Ok(Transformed::no(e));
        };
        let mut all: Vec<Expr> = side
            .schema()
            .columns()
            .into_iter()
            .map(Expr::Column)
            .collect();
        let (input, mut values) = beside(Arc::clone(side), vec![e], None, names)?;
        let name = format!("argument#{names}");
        all.push(values.remove(0).alias(&name));
        *side = Arc::new(LogicalPlan::Projection(Projection::try_new(
            all,
            Arc::new(input),
        )?));
        Ok(Transformed::yes(Expr::Column(Column::new_unqualified(
            name,
        ))))
    });
    join.filter = Some(condition.data()?);
    LogicalPlanBuilder::from(LogicalPlan::Join(join).recompute_schema()?)
        .project(shown)?
        .build()
}

/// Computes arguments, groups and sort keys before the step that needs them.
fn place_below(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    let [input] = node.inputs()[..] else {
        return Ok(node);
    };
    let input = Arc::new(input.clone());
    let preserver = NamePreserver::new(&node);
    let mut waiting: Vec<Expr> = Vec::new();
    let mut exprs = Vec::new();
    *names += 1;
    let prefix = format!("argument#{names}");
    for expr in node.expressions() {
        let name = preserver.save(&expr);
        let expr = expr.transform_down(|e| match e {
            // Not for the rows that FILTER leaves out.
            Expr::AggregateFunction(mut call) if call.params.filter.is_some() => {
                for argument in call
                    .params
                    .args
                    .iter_mut()
                    .filter(|it| has_waiting_call(it))
                {
                    let branch = call
                        .params
                        .filter
                        .clone()
                        .zip(Some(Box::new(argument.clone())));
                    *argument = Expr::Case(Case::new(None, Vec::from_iter(branch), None));
                }
                Ok(Transformed::yes(Expr::AggregateFunction(call)))
            }
            Expr::GroupingSet(_) => Ok(Transformed::new(e, false, TreeNodeRecursion::Jump)),
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Alias(_) => {
                Ok(Transformed::no(e))
            }
            e if has_waiting_call(&e) => {
                let column = Column::new_unqualified(format!("{prefix}.{}", waiting.len()));
                waiting.push(e);
                let column = Expr::Column(column);
                Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
            }
            e => Ok(Transformed::new(e, false, TreeNodeRecursion::Jump)),
        });
        exprs.push(name.restore(expr.data()?));
    }
    let mut all: Vec<Expr> = input
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let (input, values) = beside(input, waiting, None, names)?;
    let values = values.into_iter().enumerate();
    all.extend(values.map(|(number, value)| value.alias(format!("{prefix}.{number}"))));
    let input = Projection::try_new(all, Arc::new(input))?;
    node.with_new_exprs(exprs, vec![LogicalPlan::Projection(input)])
}

/// VALUES as a choice by the row's number.
fn place_values(values: Values, names: &mut usize) -> DfResult<LogicalPlan> {
    let number = |row: usize| Expr::Literal(ScalarValue::Int64(Some(row as i64)), None);
    let rows = (0..values.values.len()).map(|row| vec![number(row)]);
    let numbers = LogicalPlanBuilder::values(rows.collect())?.build()?;
    let Some(row) = numbers.schema().columns().into_iter().next() else {
        return Ok(LogicalPlan::Values(values));
    };
    let mut columns: Vec<Vec<(Box<Expr>, Box<Expr>)>> = Vec::new();
    columns.resize_with(values.schema.fields().len(), Vec::new);
    for (place, exprs) in values.values.into_iter().enumerate() {
        for (column, expr) in columns.iter_mut().zip(exprs) {
            column.push((Box::new(number(place)), Box::new(expr)));
        }
    }
    let choices = columns.into_iter().map(|branches| {
        let row = Expr::Column(row.clone());
        Expr::Case(Case::new(Some(Box::new(row)), branches, None))
    });
    let (input, parts) = beside(Arc::new(numbers), choices.collect(), None, names)?;
    let named = parts.into_iter().zip(values.schema.iter());
    let named = named.map(|(part, (table, own))| part.alias_qualified(table.cloned(), own.name()));
    Projection::try_new(named.collect(), Arc::new(input)).map(LogicalPlan::Projection)
}

/// A select list with such calls is computed on sorted rows, unless they are sorted by it. The calls take
/// the rows' number in that order, or the optimiser would see no use in it.
fn after_sort(sort: Sort, names: &mut usize) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    };
    let outputs = projection.schema.columns();
    let read = |column: &Column| {
        let mut keys = sort.expr.iter();
        keys.any(|key| key.expr.column_refs().contains(column))
    };
    // As in PostgreSQL, subqueries alone run before the sort.
    let calls = |item: &Expr| has_call(item, |it| it.waits() && it.name != subquery_calls::NAME);
    let turns = taking_turns(&projection.expr).into_iter().zip(&outputs);
    let waiting: Vec<bool> = turns.map(|(turn, column)| turn && !read(column)).collect();
    let mut items = projection.expr.iter().zip(&outputs);
    if !projection.expr.iter().any(calls) || items.any(|(item, column)| calls(item) && read(column))
    {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    *names += 1;
    let mut below: Vec<Expr> = Vec::new();
    let mut kept: Vec<(Expr, Column)> = Vec::new();
    let mut moved = Vec::new();
    for (expr, waits) in projection.expr.iter().zip(&waiting) {
        if !waits {
            below.push(expr.clone());
            continue;
        }
        let above = expr.clone().transform_down(|e| {
            if !matches!(e, Expr::Column(_)) && !runs_before(&e) {
                return Ok(Transformed::no(e));
            }
            if let Some((_, known)) = kept.iter().find(|(from, _)| *from == e) {
                return Ok(Transformed::yes(Expr::Column(known.clone())));
            }
            let alias = format!("unsorted#{names}.{}", kept.len());
            below.push(e.clone().alias(alias.clone()));
            let known = Column::new_unqualified(alias);
            kept.push((e, known.clone()));
            Ok(Transformed::yes(Expr::Column(known)))
        });
        moved.push(above.data()?);
    }
    if below.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    let below = Projection::try_new(below, projection.input.clone())?;
    let number = row_number().order_by(sort.expr).build()?;
    let place = Column::new_unqualified(number.schema_name().to_string());
    let below = LogicalPlan::Projection(below);
    let sorted = LogicalPlanBuilder::window_plan(below, vec![number])?;
    let (input, parts) = beside(Arc::new(sorted), moved, Some(place), names)?;
    let preserver = NamePreserver::new_for_projection();
    let mut parts = parts.into_iter();
    let above = projection.expr.iter().zip(outputs).zip(waiting);
    let above = above.map(|((expr, output), waits)| match waits {
        true => match parts.next() {
            Some(part) => preserver.save(expr).restore(part),
            None => Expr::Column(output),
        },
        false => Expr::Column(output),
    });
    let above = Projection::try_new(above.collect(), Arc::new(input))?;
    Ok(Transformed::yes(LogicalPlan::Projection(above)))
}

/// The rows of `input` with a column that holds all of `exprs`, and how each is taken out of it. `place`
/// is a column that the calls depend on without reading it.
fn beside(
    input: Arc<LogicalPlan>,
    exprs: Vec<Expr>,
    place: Option<Column>,
    names: &mut usize,
) -> DfResult<(LogicalPlan, Vec<Expr>)> {
    *names += 1;
    let shown: Vec<Expr> = input
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let mut subqueries = Subqueries::default();
    let mut queries = shown.clone();
    let mut plain = Vec::with_capacity(exprs.len());
    for expr in exprs {
        let expr = expr.transform_down(|e| {
            if let Expr::ScalarFunction(call) = &e
                && let Some(subquery) = SubqueryCall::of(&call.func)
            {
                let placed = subqueries.place(subquery, &call.args, input.schema())?;
                return Ok(Transformed::yes(placed));
            }
            if !runs_before(&e) {
                return Ok(Transformed::no(e));
            }
            let alias = format!("query#{names}.{}", queries.len());
            queries.push(e.alias(alias.clone()));
            let column = Expr::Column(Column::new_unqualified(alias));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        });
        plain.push(expr.data()?);
    }
    let input = match queries.len() > shown.len() {
        true => {
            let queries = Projection::try_new(queries, input)?;
            Arc::new(LogicalPlan::Projection(queries))
        }
        false => input,
    };
    let (call, fields) = InOrder::call(plain, subqueries, place, input.schema())?;
    let name = format!("in order#{names}");
    let mut all = shown;
    all.push(call.alias(name.clone()));
    let parts = fields.iter().enumerate().map(|(number, part)| {
        let all = Expr::Column(Column::new_unqualified(name.clone()));
        ListOf::call(all, number, part.clone(), None)
    });
    let parts = parts.collect();
    let input = Projection::try_new(all, input)?;
    Ok((LogicalPlan::Projection(input), parts))
}
