//! Takes the calls that are to be waited for out of each kind of step, into an [`InOrder`] below it.

use super::function::InOrder;
use super::{
    all_columns_needed, has_call, has_effects, has_kept_call, has_waiting_call,
    is_volatile_routine, runs_before, settings, site_of_call,
};
use crate::functions::ScalarFunction;
use crate::query::barrier::is_harmless;
use crate::query::nested::contains_subquery;
use crate::query::nested_function::ListOf;
use crate::query::subquery_calls::{self, Subqueries, SubqueryCall};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, Filter, JoinType, LogicalPlan, LogicalPlanBuilder, Projection, Sort,
    Values,
};
use std::sync::Arc;

/// The plan with all calls that are to be waited for where that is done.
pub(super) fn place(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut names = 0;
    // The subqueries that a LIMIT reaches. A condition would keep it out.
    let mut limited = Vec::new();
    // Whether the next sort lies right below a LIMIT.
    let mut is_limited = false;
    let plan = plan.transform_down_throughout(|node| match node {
        LogicalPlan::Limit(ref limit) => {
            let mut below = node.inputs()[0];
            while let LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) = below {
                if let LogicalPlan::SubqueryAlias(alias) = below {
                    limited.push(alias.alias.clone());
                }
                below = below.inputs()[0];
            }
            is_limited = limit.fetch.is_some() && matches!(below, LogicalPlan::Sort(_));
            Ok(Transformed::no(node))
        }
        LogicalPlan::Sort(sort) => {
            match conditions_after_sort(&sort, std::mem::take(&mut is_limited), &mut names)? {
                Some(plan) => Ok(Transformed::yes(plan)),
                None => after_sort(sort, &mut names),
            }
        }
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

/// Which items of a select list are evaluated row after row: those with calls to wait for, and with them those that change
/// settings.
fn taking_turns(items: &[Expr]) -> Vec<bool> {
    let takes_turn = |it| has_waiting_call(it) || has_call(it, settings::sets);
    items.iter().map(takes_turn).collect()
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

/// The plan of a query whose reader has its LIMIT, with [`conditions_after_sort`].
pub(crate) fn for_first_rows(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(it) => {
            let input = for_first_rows(Arc::unwrap_or_clone(it.input))?;
            Projection::try_new(it.expr, Arc::new(input)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Sort(ref sort) => {
            Ok(conditions_after_sort(sort, true, &mut 0)?.unwrap_or(plan))
        }
        other => Ok(other),
    }
}

/// Conditions with advisory locks are tested on sorted rows, so that a LIMIT ends them. PostgreSQL does so where an index has the order,
/// and job queues rely on that. So are those with volatile routines if the sort `is_limited`, and its keys need no guard.
fn conditions_after_sort(
    sort: &Sort,
    is_limited: bool,
    names: &mut usize,
) -> DfResult<Option<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else {
        return Ok(None);
    };
    let LogicalPlan::Filter(filter) = projection.input.as_ref() else {
        return Ok(None);
    };
    // A subquery may become a join, which keeps no order.
    let outputs = projection.schema.columns();
    let is_early = |item: &Expr, output: &Column| {
        contains_subquery(item)
            || (sort.expr.iter()).any(|key| key.expr.column_refs().contains(output))
    };
    let items = || projection.expr.iter().zip(&outputs);
    let early = items().filter(|(item, output)| is_early(item, output));
    let mut below = Vec::from_iter(early.map(|(item, _)| item.clone()));
    let takes_routines = is_limited && below.iter().all(|it| is_harmless(&it.clone().unalias()));
    let (late, others): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate.clone())
        .into_iter()
        .partition(|it| {
            has_call(it, ScalarFunction::is_advisory)
                || takes_routines && has_call(it, is_volatile_routine)
        });
    let has_effects = |it: &Expr| has_waiting_call(it) || has_kept_call(it);
    let late = conjunction(late).filter(|it| !contains_subquery(it));
    let Some(late) = late.filter(|_| !below.iter().chain(&others).any(has_effects)) else {
        return Ok(None);
    };
    *names += 1;
    let mut over_sorted = |expr: Expr| {
        let moved = expr.transform_up(|part| match part {
            Expr::Column(_) => {
                let name = format!("unsorted#{names}.{}", below.len());
                below.push(part.alias(&name));
                Ok(Transformed::yes(Expr::Column(Column::new_unqualified(
                    name,
                ))))
            }
            other => Ok(Transformed::no(other)),
        });
        moved.data()
    };
    let (late, preserver) = (over_sorted(late)?, NamePreserver::new_for_projection());
    let shown = items().map(|(item, output)| match is_early(item, output) {
        true => Ok(Expr::Column(output.clone())),
        false => Ok(preserver.save(item).restore(over_sorted(item.clone())?)),
    });
    let shown = shown.collect::<DfResult<_>>()?;
    let mut rows = Arc::clone(&filter.input);
    if let Some(others) = conjunction(others) {
        rows = Arc::new(LogicalPlan::Filter(Filter::try_new(others, rows)?));
    }
    let sorted = LogicalPlan::Sort(Sort {
        input: Arc::new(LogicalPlan::Projection(Projection::try_new(below, rows)?)),
        ..sort.clone()
    });
    let met = LogicalPlan::Filter(Filter::try_new(late, Arc::new(sorted))?);
    Projection::try_new(shown, Arc::new(met)).map(|it| Some(LogicalPlan::Projection(it)))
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
