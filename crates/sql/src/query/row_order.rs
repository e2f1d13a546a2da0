//! The order in which a sorted subquery hands its rows to an aggregate.
//!
//! SQL promises none for `string_agg(t, ',') FROM (SELECT … ORDER BY …) s`, but PostgreSQL keeps it and programs rely
//! on that. DataFusion forgets a sort that nothing asks for. So the rows are numbered where they are
//! sorted, and aggregates whose result shows an order are told to go by that number. Such *places* may have gaps, so
//! conditions go below the window that gives them, as they would go below the sort. They pass a join from its left side, which PostgreSQL
//! usually reads first, and from either side if the other has one row.

use super::errors::from_datafusion;
use crate::walk::Walk;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result as DfResult};
use datafusion::functions_window::row_number::{row_number, row_number_udwf};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, Filter, Join, JoinType, Limit, LogicalPlan, LogicalPlanBuilder,
    Projection, Sort, SortExpr, SubqueryAlias, Window, WindowFunctionDefinition, WindowUDF,
    build_join_schema, cast, lit,
};
use std::sync::Arc;
use types::Result;

/// Aggregates whose result depends on the order of their rows.
const ORDERED: [&str; 6] = [
    "array_agg",
    "string_agg",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
];

/// The common ones whose result does not.
const TOTALS: [&str; 5] = ["avg", "count", "max", "min", "sum"];

/// The other name of a `row_number` that gives places.
const PLACE: &str = "place in order";

/// Whether a call over a window gives places.
pub(crate) fn is_place(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => is_place(&alias.expr),
        Expr::WindowFunction(call) => {
            matches!(&call.fun, WindowFunctionDefinition::WindowUDF(it) if it.aliases() == [PLACE])
        }
        _ => false,
    }
}

/// Whether an aggregate takes its rows as they come and shows it.
pub(super) fn shows_order(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => {
            ORDERED.contains(&crate::functions::aggregates::plain_name(call.func.name()))
                && call.params.order_by.is_empty()
                && !call.params.distinct
                && !crate::functions::aggregates::is_distinct(&call.func)
        }
        _ => false,
    }
}

/// Whether a window such as `row_number() OVER ()` or `sum(a) OVER (ROWS 3 PRECEDING)` shows the order in which its rows come.
pub(super) fn counts_rows_as_they_come(window: &Expr) -> bool {
    without_keys(window).is_some() && !is_total(window)
}

/// Whether a call such as `count(*) OVER ()` has one value for all rows, in whatever order they come.
pub(super) fn is_total(window: &Expr) -> bool {
    without_keys(window).is_some_and(|call| {
        let frame = &call.params.window_frame;
        matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_))
            && TOTALS.contains(&call.fun.name())
            && frame.start_bound.is_unbounded()
            && frame.end_bound.is_unbounded()
    })
}

/// The call, if its window has no partitions and no order.
fn without_keys(window: &Expr) -> Option<&WindowFunction> {
    match window {
        Expr::Alias(alias) => without_keys(&alias.expr),
        Expr::WindowFunction(call) => {
            (call.params.order_by.is_empty() && call.params.partition_by.is_empty()).then_some(call)
        }
        _ => None,
    }
}

/// Rows with further columns, and the order by those that they had where they were sorted.
type Marked = (LogicalPlan, Vec<SortExpr>);

/// What tells the order of sorted rows further up, and its name.
#[derive(Clone, Copy)]
enum Mark<'n> {
    Place(&'n str),
    /// They spare a sort, but are several and of any type.
    Keys(&'n str),
}

/// The plan with columns for the keys by which it is sorted; `None` if it is not sorted. Their names begin with `name`.
pub(super) fn with_sort_keys(plan: &LogicalPlan, name: &str) -> DfResult<Option<Marked>> {
    carried(plan, Mark::Keys(name), Reach::BelowJoins)
}

/// The plan with a column called `name` that numbers its rows, and that column; `None` if it is not sorted.
pub(super) fn numbered(plan: &LogicalPlan, name: &str) -> Result<Option<(LogicalPlan, Expr)>> {
    numbered_within(plan, name, Reach::BelowJoins)
}

/// Where a sort is looked for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reach {
    AboveJoins,
    BelowJoins,
}

fn numbered_within(
    plan: &LogicalPlan,
    name: &str,
    reach: Reach,
) -> Result<Option<(LogicalPlan, Expr)>> {
    let found = carried(plan, Mark::Place(name), reach).map_err(from_datafusion)?;
    Ok(found.map(|(plan, mut order)| (plan, order.swap_remove(0).expr)))
}

/// The same, but `None` also below a limit, which asks for the sort itself and spares it most of its work.
pub(super) fn numbered_unless_limited(
    plan: &LogicalPlan,
    name: &str,
    reach: Reach,
) -> Result<Option<(LogicalPlan, Expr)>> {
    let mut below = plan;
    while let LogicalPlan::Projection(Projection { input, .. })
    | LogicalPlan::Filter(Filter { input, .. })
    | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. }) = below
    {
        below = input;
    }
    match below {
        LogicalPlan::Limit(Limit { fetch: Some(_), .. }) => Ok(None),
        _ => numbered_within(plan, name, reach),
    }
}

/// The plan with a sort that stays although no step above asks for it: that of a part of a UNION ALL, or below a window without an order.
pub(super) fn kept(plan: LogicalPlan, name: &str) -> Result<LogicalPlan> {
    let Some((rows, number)) = numbered_unless_limited(&plan, name, Reach::AboveJoins)? else {
        return Ok(plan);
    };
    let shown = plan.schema().columns().into_iter().map(Expr::Column);
    LogicalPlanBuilder::from(rows)
        .filter(number.gt(lit(0i64)))
        .and_then(|b| b.project(shown))
        .and_then(|b| b.build())
        .map_err(from_datafusion)
}

/// The same below a condition that acts, which would otherwise be put below the sort and see all rows.
pub(super) fn kept_below_condition(plan: LogicalPlan, name: &str) -> Result<LogicalPlan> {
    match numbered_unless_limited(&plan, name, Reach::AboveJoins)? {
        Some(_) => kept(plan, name).map(super::barrier::barrier),
        None => Ok(plan),
    }
}

fn carried(plan: &LogicalPlan, mark: Mark<'_>, reach: Reach) -> DfResult<Option<Marked>> {
    let below = match (plan, mark) {
        (LogicalPlan::Sort(sort), Mark::Place(name)) => return with_places(sort, name).map(Some),
        (LogicalPlan::Sort(sort), Mark::Keys(name)) => return with_keys(sort, name).map(Some),
        (LogicalPlan::Join(join), _) if reach == Reach::BelowJoins => return joined(join, mark),
        // Numbers below the sort would have the calls made for all rows. The limit asks for the sort.
        (
            LogicalPlan::Limit(Limit {
                fetch: Some(_),
                input,
                ..
            }),
            Mark::Place(name),
        ) if super::in_order::is_needed(input) => {
            let is_sorted = carried(input, mark, reach)?.is_some();
            let numbered = is_sorted.then(|| with_number(plan.clone(), row_number(), name));
            return Ok(numbered.transpose()?.map(|it| (it, by_number(name))));
        }
        (LogicalPlan::Window(window), _) if window.window_expr.iter().all(is_total) => {
            carried(&window.input, mark, reach)?
        }
        (
            LogicalPlan::Projection(Projection { input, .. })
            | LogicalPlan::Filter(Filter { input, .. })
            | LogicalPlan::Limit(Limit { input, .. })
            | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. }),
            _,
        ) => carried(input, mark, reach)?,
        _ => None,
    };
    let Some((input, mut order)) = below else {
        return Ok(None);
    };
    let input = Arc::new(input);
    let plan = match plan {
        LogicalPlan::Projection(projection) => {
            let mut outputs = projection.expr.clone();
            outputs.extend(order.iter().map(|key| key.expr.clone()));
            LogicalPlan::Projection(Projection::try_new(outputs, input)?)
        }
        LogicalPlan::Filter(filter) => {
            LogicalPlan::Filter(Filter::try_new(filter.predicate.clone(), input)?)
        }
        LogicalPlan::Window(window) => {
            LogicalPlan::Window(Window::try_new(window.window_expr.clone(), input)?)
        }
        LogicalPlan::Limit(limit) => LogicalPlan::Limit(Limit {
            input,
            ..limit.clone()
        }),
        LogicalPlan::SubqueryAlias(alias) => {
            for key in &mut order {
                if let Expr::Column(column) = &mut key.expr {
                    column.relation = Some(alias.alias.clone());
                }
            }
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias.clone())?)
        }
        _ => return Ok(None),
    };
    Ok(Some((plan, order)))
}

fn joined(join: &Join, mark: Mark<'_>) -> DfResult<Option<Marked>> {
    let side = match join.join_type {
        JoinType::Inner if join.left.max_rows() == Some(1) => 1,
        JoinType::Inner | JoinType::Left => 0,
        _ => return Ok(None),
    };
    let mut sides = [Arc::clone(&join.left), Arc::clone(&join.right)];
    let Some((input, order)) = carried(&sides[side], mark, Reach::BelowJoins)? else {
        return Ok(None);
    };
    sides[side] = Arc::new(input);
    let [left, right] = sides;
    let schema = build_join_schema(left.schema(), right.schema(), &join.join_type)?.into();
    let join = Join {
        left,
        right,
        schema,
        ..join.clone()
    };
    Ok(Some((LogicalPlan::Join(join), order)))
}

fn by_number(name: &str) -> Vec<SortExpr> {
    vec![Expr::Column(Column::new_unqualified(name)).sort(true, false)]
}

fn with_number(plan: LogicalPlan, number: Expr, name: &str) -> DfResult<LogicalPlan> {
    let computed = Column::new_unqualified(number.schema_name().to_string());
    let mut outputs = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
    // As SQL's integers are, so that all aggregates can read it.
    outputs.push(cast(Expr::Column(computed), DataType::Int64).alias(name));
    let numbered = LogicalPlanBuilder::window_plan(plan, vec![number])?;
    LogicalPlanBuilder::from(numbered).project(outputs)?.build()
}

fn with_places(sort: &Sort, name: &str) -> DfResult<Marked> {
    let place = WindowUDF::clone(&row_number_udwf()).with_aliases([PLACE]);
    let number = place.call(Vec::new()).order_by(sort.expr.clone()).build()?;
    let input = with_number(sort.input.as_ref().clone(), number, name)?;
    let plan = LogicalPlan::Sort(Sort {
        input: Arc::new(input),
        ..sort.clone()
    });
    Ok((plan, by_number(name)))
}

fn with_keys(sort: &Sort, name: &str) -> DfResult<Marked> {
    let mut outputs = Vec::from_iter(sort.input.schema().columns().into_iter().map(Expr::Column));
    let mut order = Vec::with_capacity(sort.expr.len());
    for (number, key) in sort.expr.iter().enumerate() {
        let name = format!("{name} key#{number}");
        outputs.push(key.expr.clone().alias(&name));
        order.push(key.with_expr(Expr::Column(Column::new_unqualified(name))));
    }
    let input = Projection::try_new(outputs, Arc::clone(&sort.input))?;
    let plan = LogicalPlan::Sort(Sort {
        expr: order.clone(),
        input: Arc::new(LogicalPlan::Projection(input)),
        fetch: sort.fetch,
    });
    Ok((plan, order))
}

/// The expression with its aggregates in the order of `number`.
pub(super) fn ordered(expr: Expr, number: &Expr) -> Result<Expr> {
    expr.transform_down(|e| {
        if !shows_order(&e) {
            return Ok(Transformed::no(e));
        }
        Ok(match e {
            Expr::AggregateFunction(mut call) => {
                call.params.order_by = vec![number.clone().sort(true, false)];
                Transformed::yes(Expr::AggregateFunction(call))
            }
            other => Transformed::no(other),
        })
    })
    .map(|done| done.data)
    .map_err(from_datafusion)
}
