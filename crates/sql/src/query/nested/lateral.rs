//! Joins whose one side runs for each row of the other: LATERAL queries, and outer joins with subqueries in their conditions.

use super::finding::{contains_subquery, names_any, subquery_in};
use super::projected::{When, nested};
use super::{seen_from_inside, settle_filter, settle_plan, settle_projection};
use crate::arrow_bridge::{list_of, sql_type_of};
use crate::query::errors::external;
use crate::query::in_order::is_routine_call;
use crate::query::maybe_null::unnested;
use crate::query::nested_function::{ListOf, Shape};
use crate::walk::Walk;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, Filter, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Projection, lit,
};
use std::sync::Arc;
use types::Error;

/// `left` and, beside each of its rows, those of a query that runs for it, with the names in `shown`: all columns of the
/// query's rows come as arrays out of one call and are taken apart in step.
pub(in crate::query) fn rows_beside(
    left: LogicalPlan,
    query: &LogicalPlan,
    shown_as: &DFSchema,
    keep: bool,
) -> DfResult<LogicalPlan> {
    beside(left, query, shown_as, keep, &mut 0)
}

/// `names` counts the columns that stand for subqueries. Those in `query` must differ from those that it takes from `left`.
fn beside(
    left: LogicalPlan,
    query: &LogicalPlan,
    shown_as: &DFSchema,
    keep: bool,
    names: &mut usize,
) -> DfResult<LogicalPlan> {
    if query.schema().fields().is_empty() {
        // One array is needed to tell how many rows there are.
        let marked = Projection::try_new(vec![lit(true)], Arc::new(query.clone()))?;
        return beside(
            left,
            &LogicalPlan::Projection(marked),
            shown_as,
            keep,
            names,
        );
    }
    let settled = settle_plan(query.clone(), names)?;
    let lists: Vec<FieldRef> = settled
        .schema()
        .fields()
        .iter()
        .map(|own| Arc::new(Field::new(own.name(), list_of(&sql_type_of(own)), true)))
        .collect();
    let returns = DataType::Struct(lists.iter().cloned().collect());
    let returns = Arc::new(Field::new("rows", returns, false));
    let (plan, schema) = (Arc::new(settled), left.schema());
    let call = nested(&plan, Shape::Rows, returns, schema, When::Before(None));
    let rows = "rows beside".to_string();
    let shown = left.schema().columns().into_iter().map(Expr::Column);
    let mut all: Vec<Expr> = shown.clone().collect();
    all.push(call.alias(rows.clone()));
    let with_rows = projected(left.clone(), all)?;
    let mut parts: Vec<Expr> = shown.clone().collect();
    let mut arrays = Vec::with_capacity(lists.len());
    for (number, list) in lists.iter().enumerate() {
        let rows = Expr::Column(Column::new_unqualified(rows.clone()));
        let name = format!("column {number} beside");
        parts.push(
            ListOf::call(rows, number, list.clone(), Some(Arc::new(query.clone())))
                .alias(name.clone()),
        );
        arrays.push(Column::new_unqualified(name));
    }
    let mut named: Vec<Expr> = shown.collect();
    for (array, (qualifier, field)) in arrays.iter().zip(shown_as.iter()) {
        named.push(Expr::Column(array.clone()).alias_qualified(qualifier.cloned(), field.name()));
    }
    let parts = LogicalPlanBuilder::from(projected(with_rows, parts)?);
    projected(unnested(parts, arrays, keep)?.build()?, named)
}

/// The builder's `project` would walk the whole input for each column.
fn projected(input: LogicalPlan, items: Vec<Expr>) -> DfResult<LogicalPlan> {
    Projection::try_new(items, Arc::new(input)).map(LogicalPlan::Projection)
}

/// If [`rows_beside`] has made the plan: its `left`, `query` and `keep`.
pub(crate) fn lateral_join_of(plan: &LogicalPlan) -> Option<(&LogicalPlan, &LogicalPlan, bool)> {
    if let LogicalPlan::Unnest(unnest) = plan
        && let LogicalPlan::Projection(parts) = &*unnest.input
        && let (Some(Expr::Alias(last)), LogicalPlan::Projection(with_rows)) =
            (parts.expr.last(), &*parts.input)
        && let Expr::ScalarFunction(call) = &*last.expr
    {
        return Some((
            &with_rows.input,
            call.func.inner().downcast_ref::<ListOf>()?.query.as_ref()?,
            unnest.options.preserve_nulls(),
        ));
    }
    None
}

/// `left` and, beside each of its rows, those of `right` that meet a condition on both, or else NULLs.
pub(in crate::query) fn rows_that_meet(
    left: LogicalPlan,
    right: LogicalPlan,
    condition: Expr,
) -> DfResult<LogicalPlan> {
    meeting(left, right, condition, &mut 0)
}

fn meeting(
    left: LogicalPlan,
    right: LogicalPlan,
    condition: Expr,
    names: &mut usize,
) -> DfResult<LogicalPlan> {
    let schema = left.schema().clone();
    let condition = seen_from_inside(condition, &schema)?;
    let shown = right.schema().clone();
    let query = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(right))?);
    beside(left, &query, &shown, true, names)
}

/// Whether it is a left or right join whose condition calls a routine with columns of both sides. No join can wait for that.
pub(super) fn calls_for_pairs(node: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = node else {
        return false;
    };
    let sides = [join.left.schema(), join.right.schema()];
    let is_for_pairs =
        |part: &Expr| Ok(is_routine_call(part) && sides.iter().all(|it| names_any(part, it)));
    matches!(join.join_type, JoinType::Left | JoinType::Right)
        && (join.filter.as_ref()).is_some_and(|it| it.exists(is_for_pairs).unwrap_or(false))
}

/// Subqueries in the condition of an outer join: each is computed below the side whose columns it names. If one names
/// both sides, the other side's rows are found for each row of the side that stays whole. So they are for [`calls_for_pairs`].
pub(super) fn settle_outer_join(mut join: Join, names: &mut usize) -> DfResult<LogicalPlan> {
    let has_call = calls_for_pairs(&LogicalPlan::Join(join.clone()));
    let Some(condition) = join.filter.take() else {
        return Ok(LogicalPlan::Join(join));
    };
    let shown = join.schema.columns().into_iter().map(Expr::Column);
    let shown: Vec<Expr> = shown.collect();
    let mut left = Arc::unwrap_or_clone(join.left);
    let mut right = Arc::unwrap_or_clone(join.right);
    let mut rest = Vec::new();
    for condition in split_conjunction_owned(condition) {
        if !contains_subquery(&condition) {
            rest.push(condition);
            continue;
        }
        // A condition on the side that may be missing alone chooses among its rows.
        if join.join_type == JoinType::Left && !names_any(&condition, left.schema()) {
            right = settle_filter(Filter::try_new(condition, Arc::new(right))?, names)?;
            continue;
        }
        if join.join_type == JoinType::Right && !names_any(&condition, right.schema()) {
            left = settle_filter(Filter::try_new(condition, Arc::new(left))?, names)?;
            continue;
        }
        let (left_schema, right_schema) = (left.schema().clone(), right.schema().clone());
        let on_left = |e: &Expr| !names_any(e, &right_schema);
        let on_right = |e: &Expr| !names_any(e, &left_schema);
        let (input, condition) = computed_below(left, condition, on_left, names)?;
        left = input;
        let (input, condition) = computed_below(right, condition, on_right, names)?;
        right = input;
        rest.push(condition);
    }
    let by_row = has_call || rest.iter().any(contains_subquery);
    let condition = conjunction(rest);
    let plan = match (by_row, condition, join.join_type) {
        (true, Some(condition), JoinType::Left) => meeting(left, right, condition, names)?,
        (true, Some(condition), JoinType::Right) => meeting(right, left, condition, names)?,
        (true, _, JoinType::Full) => {
            let what = "in the condition of a FULL JOIN, a subquery that reads both sides";
            return Err(external(Error::unsupported(what)));
        }
        (_, condition, kind) => LogicalPlan::Join(Join::try_new(
            Arc::new(left),
            Arc::new(right),
            join.on,
            condition,
            kind,
            join.join_constraint,
            join.null_equality,
            join.null_aware,
        )?),
    };
    Projection::try_new(shown, Arc::new(plan)).map(LogicalPlan::Projection)
}

/// The expression with those of its subqueries that `fits` chooses as columns of a projection over `input`.
fn computed_below(
    input: LogicalPlan,
    expr: Expr,
    fits: impl Fn(&Expr) -> bool,
    names: &mut usize,
) -> DfResult<(LogicalPlan, Expr)> {
    let mut below = Vec::new();
    let expr = expr
        .transform_down(|e| {
            if subquery_in(&e).is_none() || !fits(&e) {
                return Ok(Transformed::no(e));
            }
            *names += 1;
            let alias = format!("nested#{names}");
            let column = Expr::Column(Column::new_unqualified(alias.clone()));
            below.push(e.alias(alias));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        })
        .data()?;
    if below.is_empty() {
        return Ok((input, expr));
    }
    let columns = input.schema().columns().into_iter().map(Expr::Column);
    let all = columns.chain(below).collect();
    let input = settle_projection(Projection::try_new(all, Arc::new(input))?)?;
    Ok((input, expr))
}
