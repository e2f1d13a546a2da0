//! Subqueries in expressions that DataFusion cannot turn into joins.
//!
//! DataFusion runs `EXISTS` and `IN` in WHERE, and correlated scalar subqueries that are aggregates
//! over equality with the outer row. This pass over an analysed plan rewrites all others:
//!
//! - a correlated scalar subquery without aggregate becomes `array_agg` of its rows, and
//!   [`SingleRow`] takes the one element or raises 21000;
//! - `EXISTS` outside WHERE becomes `count(*) > 0`;
//! - what is left becomes a [`NestedQuery`], which runs once for each distinct outer row, in a
//!   projection below the step that needs it.

use super::case_branches::Branches;
use super::comparisons::array_comparison;
use super::decorrelation::{Use, is_sound};
use super::errors::{external, from_datafusion};
use super::expressions::binary_expr;
use super::functions::FunctionUdf;
use super::nested_function::{ListOf, NestedQuery, Shape, SingleRow, Slot};
use super::quantified::subquery_of;
use crate::arrow_bridge::{field, list_of, sql_type_of};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, Result as DfResult, UnnestOptions};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Exists, SetQuantifier};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, Filter, Join, JoinType, LogicalPlan, LogicalPlanBuilder,
    Operator, Projection, Subquery, check_subquery_expr,
};
use datafusion::optimizer::decorrelate::PullUpCorrelatedExpr;
use datafusion::scalar::ScalarValue;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// DataFusion's check of a plan takes twice as long with each level of subqueries, and cannot be canceled: 0.1 s at this depth.
const MAX_DEPTH: usize = 13;

/// The plan with only subqueries that DataFusion can run.
pub(crate) fn settle(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut any = false;
    plan.apply_with_subqueries(|node| {
        any |= has_subquery(node);
        Ok(match any {
            true => TreeNodeRecursion::Stop,
            false => TreeNodeRecursion::Continue,
        })
    })
    .map_err(from_datafusion)?;
    if !any {
        return Ok(plan);
    }
    let mut names = 0;
    settle_plan(plan, &mut names).map_err(from_datafusion)
}

/// What a plan takes from the queries around it, each once.
pub(crate) fn free_references(plan: &LogicalPlan) -> Vec<Expr> {
    let mut own: BTreeSet<Column> = BTreeSet::new();
    let mut found: Vec<Expr> = Vec::new();
    let walked = plan.apply_with_subqueries(|node| {
        own.extend(node.schema().columns());
        node.apply_expressions(|expr| {
            expr.apply(|e| {
                if matches!(e, Expr::OuterReferenceColumn(..)) && !found.contains(e) {
                    found.push(e.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    found.retain(|e| matches!(e, Expr::OuterReferenceColumn(_, c) if !own.contains(c)));
    found
}

pub(super) fn subquery_in(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

pub(crate) fn contains_subquery(expr: &Expr) -> bool {
    expr.exists(|e| Ok(subquery_in(e).is_some()))
        .unwrap_or(false)
}

fn has_subquery(node: &LogicalPlan) -> bool {
    node.expressions().iter().any(contains_subquery)
}

fn settle_plan(plan: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    plan.transform_up(|node| {
        if has_subquery(&node) {
            settle_node(node, names).map(Transformed::yes)
        } else {
            Ok(Transformed::no(node))
        }
    })
    .data()
}

fn settle_node(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    let node = settle_inner(node, names)?;
    match node {
        LogicalPlan::Projection(projection) => settle_projection(projection),
        LogicalPlan::Filter(filter) => settle_filter(filter, names),
        LogicalPlan::Join(mut join) if join.join_type == JoinType::Inner => {
            let condition = join.filter.take();
            let plan = LogicalPlan::Join(join);
            match condition {
                Some(condition) => {
                    settle_filter(Filter::try_new(condition, Arc::new(plan))?, names)
                }
                None => Ok(plan),
            }
        }
        LogicalPlan::Join(join) => settle_outer_join(join, names),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Sort(_) => {
            hoist(node, |_| false, names)
        }
        other => Ok(other),
    }
}

/// Settles the subqueries' own plans.
fn settle_inner(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    let preserver = NamePreserver::new(&node);
    node.map_expressions(|expr| {
        let name = preserver.save(&expr);
        let settled = expr.transform_up(|e| {
            let mut settled = |subquery: Subquery| -> DfResult<Subquery> {
                let plan = settle_plan(subquery.subquery.as_ref().clone(), names)?;
                Ok(Subquery {
                    outer_ref_columns: free_references(&plan),
                    subquery: Arc::new(plan),
                    spans: subquery.spans,
                })
            };
            Ok(match e {
                Expr::ScalarSubquery(subquery) => {
                    Transformed::yes(aggregates_alone(settled(subquery)?)?)
                }
                Expr::Exists(mut exists) => {
                    exists.subquery = settled(exists.subquery)?;
                    Transformed::yes(Expr::Exists(exists))
                }
                Expr::InSubquery(mut within) => {
                    within.subquery = settled(within.subquery)?;
                    Transformed::yes(Expr::InSubquery(within))
                }
                Expr::SetComparison(mut comparison) => {
                    comparison.subquery = settled(comparison.subquery)?;
                    Transformed::yes(Expr::SetComparison(comparison))
                }
                other => Transformed::no(other),
            })
        })?;
        Ok(settled.update_data(|e| name.restore(e)))
    })
    .data()
}

/// A subquery that depends on the outer row and computes with aggregates, such as `count(*)::int`, gives the
/// aggregates, and the rest is computed outside. DataFusion makes a join of it, and for that asks for its value over no
/// rows, at a time at which functions of ours have no statement to run in.
fn aggregates_alone(subquery: Subquery) -> DfResult<Expr> {
    let computed = match subquery.subquery.as_ref() {
        LogicalPlan::Projection(projection) if !subquery.outer_ref_columns.is_empty() => {
            match (projection.input.as_ref(), projection.expr.as_slice()) {
                (LogicalPlan::Aggregate(aggregate), [expr])
                    if aggregate.group_expr.is_empty() && computes_by_itself(expr)? =>
                {
                    Some((projection.input.clone(), expr.clone().unalias()))
                }
                _ => None,
            }
        }
        _ => None,
    };
    let Some((aggregate, expr)) = computed else {
        return Ok(Expr::ScalarSubquery(subquery));
    };
    expr.transform_up(|e| {
        Ok(match e {
            Expr::Column(_) => {
                let one = Projection::try_new(vec![e], aggregate.clone())?;
                let one = subquery_of(LogicalPlan::Projection(one));
                Transformed::yes(Expr::ScalarSubquery(one))
            }
            other => Transformed::no(other),
        })
    })
    .data()
}

/// Whether an expression has calls, and takes one column of its own input only: for each it would be another join.
fn computes_by_itself(expr: &Expr) -> DfResult<bool> {
    if expr.column_refs().len() != 1 {
        return Ok(false);
    }
    let calls = expr.exists(|e| Ok(matches!(e, Expr::ScalarFunction(_))))?;
    let reaches_out = expr.exists(|e| {
        let outer = matches!(e, Expr::OuterReferenceColumn(..));
        Ok(outer || subquery_in(e).is_some())
    })?;
    Ok(calls && !reaches_out)
}

fn settle_projection(projection: Projection) -> DfResult<LogicalPlan> {
    let node = LogicalPlan::Projection(projection.clone());
    let mut exprs = Vec::with_capacity(projection.expr.len());
    let preserver = NamePreserver::new_for_projection();
    for expr in projection.expr {
        let name = preserver.save(&expr);
        let branches = Branches::of(&expr);
        let expr = expr
            .transform_up(|e| {
                if subquery_in(&e).is_none() {
                    return Ok(Transformed::no(e));
                }
                let wanted = branches.wanted(&e);
                Ok(
                    match in_projection(&e, &node, projection.input.schema(), wanted)? {
                        Some(other) => Transformed::yes(other),
                        None => Transformed::no(e),
                    },
                )
            })
            .data()?;
        exprs.push(name.restore(expr));
    }
    Projection::try_new(exprs, projection.input).map(LogicalPlan::Projection)
}

fn settle_filter(mut filter: Filter, names: &mut usize) -> DfResult<LogicalPlan> {
    let schema = filter.input.schema().clone();
    filter.predicate = filter
        .predicate
        .transform_up(|e| not_in_as_not_exists(e, &schema))
        .data()?;
    let node = LogicalPlan::Filter(filter.clone());
    let native = |e: &Expr| runs_in_filter(e, &node);
    let (plain, nested): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate)
        .into_iter()
        .partition(|e| {
            is_told_by_marks(e)
                && !(contains_subquery(e) && super::in_order::has_waiting_call(e))
                && !e
                    .exists(|e| Ok(subquery_in(e).is_some() && !native(e)))
                    .unwrap_or(false)
        });
    let mut plan = filter.input;
    if let Some(plain) = conjunction(plain) {
        plan = Arc::new(LogicalPlan::Filter(Filter::try_new(plain, plan)?));
    }
    match conjunction(nested) {
        None => Ok(Arc::unwrap_or_clone(plan)),
        Some(nested) => {
            let shown: Vec<Expr> = plan
                .schema()
                .columns()
                .into_iter()
                .map(Expr::Column)
                .collect();
            let filter = LogicalPlan::Filter(Filter::try_new(nested, plan)?);
            let filtered = hoist(filter, |_| false, names)?;
            Projection::try_new(shown, Arc::new(filtered)).map(LogicalPlan::Projection)
        }
    }
}

/// `x NOT IN (SELECT y …)` that depends on the outer row, as a search for a row with `y = x`: the same where neither can be
/// NULL, and a join for DataFusion.
fn not_in_as_not_exists(expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    let Expr::InSubquery(within) = &expr else {
        return Ok(Transformed::no(expr));
    };
    let query = &within.subquery.subquery;
    let may_be_null = within.expr.nullable(schema)? || query.schema().field(0).is_nullable();
    if !within.negated || may_be_null || free_references(query).is_empty() {
        return Ok(Transformed::no(expr));
    }
    let value = seen_from_inside(within.expr.as_ref().clone(), schema)?;
    let column = query.schema().columns().swap_remove(0);
    let equal = binary_expr(Expr::Column(column), Operator::Eq, value);
    let found = LogicalPlan::Filter(Filter::try_new(equal, query.clone())?);
    Ok(Transformed::yes(Expr::Exists(Exists {
        subquery: subquery_of(found),
        negated: true,
    })))
}

/// The expression as a subquery of its row has it.
fn seen_from_inside(expr: Expr, schema: &DFSchema) -> DfResult<Expr> {
    expr.transform(|e| {
        Ok(match e {
            Expr::Column(column) if schema.has_column(&column) => {
                let field = schema.field_from_column(&column)?.clone();
                Transformed::yes(Expr::OuterReferenceColumn(field, column))
            }
            other => Transformed::no(other),
        })
    })
    .data()
}

/// Subqueries in the condition of an outer join: each is computed below the side whose columns it names. If one names
/// both sides, the other side's rows are found for each row of the side that stays whole.
fn settle_outer_join(mut join: Join, names: &mut usize) -> DfResult<LogicalPlan> {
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
    let by_row = rest.iter().any(contains_subquery);
    let condition = conjunction(rest);
    let plan = match (by_row, condition, join.join_type) {
        (true, Some(condition), JoinType::Left) => rows_that_meet(left, right, condition)?,
        (true, Some(condition), JoinType::Right) => rows_that_meet(right, left, condition)?,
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

/// Whether an expression, or a subquery in it, names a column of `schema`.
fn names_any(expr: &Expr, schema: &DFSchema) -> bool {
    expr.exists(|e| {
        Ok(match e {
            Expr::Column(column) => schema.has_column(column),
            other => subquery_in(other).is_some_and(|subquery| {
                free_references(&subquery.subquery)
                    .iter()
                    .any(|r| matches!(r, Expr::OuterReferenceColumn(_, c) if schema.has_column(c)))
            }),
        })
    })
    .unwrap_or(true)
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

/// `left` and, beside each of its rows, those of `right` that meet a condition on both, or else NULLs.
pub(super) fn rows_that_meet(
    left: LogicalPlan,
    right: LogicalPlan,
    condition: Expr,
) -> DfResult<LogicalPlan> {
    let schema = left.schema().clone();
    let condition = seen_from_inside(condition, &schema)?;
    let shown = right.schema().clone();
    let query = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(right))?);
    rows_beside(left, &query, &shown, true)
}

/// Computes the node's subqueries, but those to `keep`, in a projection below it.
fn hoist(
    node: LogicalPlan,
    keep: impl Fn(&Expr) -> bool,
    names: &mut usize,
) -> DfResult<LogicalPlan> {
    let [input] = node.inputs()[..] else {
        return Ok(node);
    };
    let input = input.clone();
    let mut below: Vec<Expr> = Vec::new();
    let mut known: Vec<(Expr, Expr)> = Vec::new();
    let preserver = NamePreserver::new(&node);
    let mut exprs = Vec::new();
    for expr in node.expressions() {
        let name = preserver.save(&expr);
        let expr = expr
            .transform_down(|e| {
                if subquery_in(&e).is_none() || keep(&e) {
                    return Ok(Transformed::no(e));
                }
                let column = match known.iter().find(|(from, _)| *from == e) {
                    Some((_, column)) => column.clone(),
                    None => {
                        *names += 1;
                        let alias = format!("nested#{names}");
                        let column = Expr::Column(Column::new_unqualified(alias.clone()));
                        below.push(e.clone().alias(alias));
                        known.push((e, column.clone()));
                        column
                    }
                };
                Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
            })
            .data()?;
        exprs.push(name.restore(expr));
    }
    if below.is_empty() {
        return Ok(node);
    }
    let mut all: Vec<Expr> = input
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    all.extend(below);
    let input = settle_projection(Projection::try_new(all, Arc::new(input))?)?;
    node.with_new_exprs(exprs, vec![input])
}

/// Whether a condition's IN subqueries may say FALSE where SQL says NULL, as DataFusion's do unless they are the
/// whole condition: they may below AND and OR, and not below NOT.
fn is_told_by_marks(condition: &Expr) -> bool {
    fn positive(expr: &Expr) -> bool {
        match expr {
            Expr::InSubquery(within) => !within.negated,
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: Operator::And | Operator::Or,
                right,
            }) => positive(left) && positive(right),
            other => !other
                .exists(|e| Ok(matches!(e, Expr::InSubquery(_))))
                .unwrap_or(true),
        }
    }
    match condition {
        Expr::InSubquery(_) | Expr::SetComparison(_) => true,
        Expr::Not(inner) if matches!(inner.as_ref(), Expr::InSubquery(_)) => true,
        other => positive(other),
    }
}

/// Whether DataFusion runs this subquery in the filter `node`.
fn runs_in_filter(expr: &Expr, node: &LogicalPlan) -> bool {
    let Some(subquery) = subquery_in(expr) else {
        return true;
    };
    match expr {
        Expr::ScalarSubquery(_) => scalar_runs(expr, node),
        // Its join that heeds NULL has one key: none for what ties the rows together.
        Expr::InSubquery(within) if within.negated && !subquery.outer_ref_columns.is_empty() => {
            false
        }
        Expr::InSubquery(within) => {
            let output = subquery.subquery.head_output_expr().ok().flatten();
            let predicate = output.map(|o| binary_expr(*within.expr.clone(), Operator::Eq, o));
            predicate.is_some() && pulls_up(&subquery.subquery, predicate, false)
        }
        Expr::SetComparison(_) => subquery.outer_ref_columns.is_empty(),
        _ => pulls_up(&subquery.subquery, None, false),
    }
}

/// Whether DataFusion runs this scalar subquery in `node`.
fn scalar_runs(expr: &Expr, node: &LogicalPlan) -> bool {
    let Expr::ScalarSubquery(subquery) = expr else {
        return false;
    };
    subquery.outer_ref_columns.is_empty()
        || (check_subquery_expr(node, &subquery.subquery, expr).is_ok()
            && pulls_up(&subquery.subquery, None, true))
}

/// Whether the conditions on outer columns can be pulled up into a join.
fn pulls_up(plan: &LogicalPlan, predicate: Option<Expr>, scalar: bool) -> bool {
    let usage = match (scalar, &predicate) {
        (true, _) => Use::Rows,
        (false, Some(_)) => Use::In,
        (false, None) => Use::Exists,
    };
    if super::in_order::is_needed(plan) && !free_references(plan).is_empty()
        || !is_sound(plan, usage)
    {
        return false;
    }

    // A subquery further in that reaches out beyond this one stays where it is.
    let mut reaches_out = false;
    let walked = plan.apply(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|e| {
                if let Some(inner) = subquery_in(e) {
                    let free = free_references(plan);
                    reaches_out |= free_references(&inner.subquery)
                        .iter()
                        .any(|r| free.contains(r));
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    if walked.is_err() || reaches_out {
        return false;
    }
    let mut pull = PullUpCorrelatedExpr::new()
        .with_exists_sub_query(!scalar && predicate.is_none())
        .with_in_predicate_opt(predicate)
        .with_need_handle_count_bug(scalar);
    plan.clone().rewrite(&mut pull).is_ok() && pull.can_pull_up
}

/// What stands for a subquery in a projection; `None` if it may stay.
///
/// One that runs for each row does so only where `wanted`, if given, is true.
fn in_projection(
    expr: &Expr,
    node: &LogicalPlan,
    input: &DFSchema,
    wanted: Option<Expr>,
) -> DfResult<Option<Expr>> {
    Ok(Some(match expr {
        Expr::ScalarSubquery(subquery) => {
            if scalar_runs(expr, node) {
                return Ok(None);
            }
            let Some(returns) = first_field(&subquery.subquery) else {
                return Ok(None);
            };
            if let Some(joined) = rows_as_array(&subquery.subquery, node, &returns)? {
                return Ok(Some(joined));
            }
            nested(&subquery.subquery, Shape::Value, returns, input, wanted)
        }
        Expr::Exists(exists) => {
            let plan = exists.subquery.subquery.as_ref();
            let counted = counted(plan, node)?;
            let found = match counted {
                Some(counted) => counted,
                None => {
                    let one = LogicalPlanBuilder::from(plan.clone())
                        .limit(0, Some(1))?
                        .build()?;
                    let returns = Arc::new(field("exists", &SqlType::Bool, false));
                    nested(&Arc::new(one), Shape::Exists, returns, input, wanted)
                }
            };
            match exists.negated {
                true => Expr::Not(Box::new(found)),
                false => found,
            }
        }
        Expr::InSubquery(within) => {
            let value = within.expr.as_ref().clone();
            let rows = &within.subquery;
            let any = with_rows(value, Operator::Eq, false, rows, input, wanted)?;
            match (any, within.negated) {
                (None, _) => return Ok(None),
                (Some(any), true) => Expr::Not(Box::new(any)),
                (Some(any), false) => any,
            }
        }
        Expr::SetComparison(comparison) => {
            let value = comparison.expr.as_ref().clone();
            let all = matches!(comparison.quantifier, SetQuantifier::All);
            let rows = &comparison.subquery;
            match with_rows(value, comparison.op, all, rows, input, wanted)? {
                Some(holds) => holds,
                None => return Ok(None),
            }
        }
        _ => return Ok(None),
    }))
}

fn first_field(plan: &LogicalPlan) -> Option<FieldRef> {
    let field = plan.schema().fields().first()?;
    Some(Arc::new(field.as_ref().clone().with_nullable(true)))
}

/// The rows of a subquery as an array in a join, and the one of them out of it.
fn rows_as_array(
    plan: &LogicalPlan,
    node: &LogicalPlan,
    returns: &FieldRef,
) -> DfResult<Option<Expr>> {
    let Some(value) = plan.schema().columns().into_iter().next() else {
        return Ok(None);
    };
    let rows = super::aggregates::array_agg(Expr::Column(value), Vec::new());
    let plan = LogicalPlanBuilder::from(plan.clone())
        .aggregate(Vec::<Expr>::new(), vec![rows])?
        .build()?;
    let plan = super::array_forms::collected_in(plan, &sql_type_of(returns))?;
    let rows = Expr::ScalarSubquery(subquery_of(plan));
    Ok(scalar_runs(&rows, node).then(|| SingleRow::call(rows, returns.clone())))
}

/// `EXISTS` as a comparison of a count.
fn counted(plan: &LogicalPlan, node: &LogicalPlan) -> DfResult<Option<Expr>> {
    let one = Expr::Literal(ScalarValue::Int64(Some(1)), None);
    let mut builder = LogicalPlanBuilder::from(plan.clone());
    if free_references(plan).is_empty() {
        builder = builder.limit(0, Some(1))?;
    }
    let count = AggregateFunction::new_udf(count_udaf(), vec![one], false, None, Vec::new(), None);
    let plan = builder
        .aggregate(Vec::<Expr>::new(), vec![Expr::AggregateFunction(count)])?
        .build()?;
    let count = Expr::ScalarSubquery(subquery_of(plan));
    let zero = Expr::Literal(ScalarValue::Int64(Some(0)), None);
    Ok(scalar_runs(&count, node).then(|| binary_expr(count, Operator::Gt, zero)))
}

/// A value compared with any or all rows of a subquery.
fn with_rows(
    value: Expr,
    operator: Operator,
    all: bool,
    subquery: &Subquery,
    input: &DFSchema,
    wanted: Option<Expr>,
) -> DfResult<Option<Expr>> {
    let Some(element) = first_field(&subquery.subquery) else {
        return Ok(None);
    };
    let value_type = match value.to_field(input) {
        Ok((_, field)) => sql_type_of(&field),
        Err(_) => sql_type_of(&element),
    };
    let list = SqlType::Array(Box::new(sql_type_of(&element)));
    let returns = Arc::new(Field::new("rows", list_of(&sql_type_of(&element)), false));
    let rows = nested(&subquery.subquery, Shape::Array, returns, input, wanted);
    let function = array_comparison(operator, all);
    let call = FunctionUdf::new(Arc::new(function), vec![value_type, list], SqlType::Bool);
    Ok(Some(call.call(vec![value, rows])))
}

/// The call of a query that runs for each row of `input`, or only where `wanted` is true.
fn nested(
    plan: &Arc<LogicalPlan>,
    shape: Shape,
    returns: FieldRef,
    input: &DFSchema,
    wanted: Option<Expr>,
) -> Expr {
    let mut slots = Vec::new();
    let mut arguments = Vec::new();
    for reference in free_references(plan) {
        if let Expr::OuterReferenceColumn(_, column) = &reference {
            slots.push(Slot::Outer(column.clone()));
            arguments.push(match input.has_column(column) {
                true => Expr::Column(column.clone()),
                false => reference,
            });
        }
    }
    let mut parameters = BTreeSet::new();
    let walked = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|e| {
                if let Expr::Placeholder(parameter) = e
                    && parameters.insert(parameter.id.clone())
                {
                    slots.push(Slot::Parameter(parameter.id.clone()));
                    arguments.push(e.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    if let Some(wanted) = wanted {
        slots.push(Slot::Wanted);
        arguments.push(wanted);
    }
    NestedQuery::call(plan.clone(), slots, arguments, shape, returns)
}

/// 54001 if subqueries lie within each other more than [`MAX_DEPTH`] levels deep.
pub(super) fn check_depth(plan: &LogicalPlan, depth: usize) -> DfResult<TreeNodeRecursion> {
    if depth > MAX_DEPTH {
        let message = format!("subqueries are nested more than {MAX_DEPTH} levels deep");
        return Err(external(
            Error::new(SqlState::STATEMENT_TOO_COMPLEX, message)
                .hint("Write some of them as joins."),
        ));
    }
    plan.apply(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|e| {
                subquery_in(e).map_or(Ok(TreeNodeRecursion::Continue), |it| {
                    check_depth(&it.subquery, depth + 1)
                })
            })
        })
    })
}

/// Whether DataFusion turns a lateral query into a join.
pub(super) fn joins_laterally(plan: &LogicalPlan) -> bool {
    let references = free_references(plan);
    references.is_empty() || (!has_subqueries(plan) && pulls_up(plan, None, true))
}

fn has_subqueries(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(has_subquery(node))).unwrap_or(true)
}

/// `left` and, beside each of its rows, those of a query that runs for it, with the names in `shown`: all columns of the
/// query's rows come as arrays out of one call and are taken apart in step.
pub(super) fn rows_beside(
    left: LogicalPlan,
    query: &LogicalPlan,
    shown_as: &DFSchema,
    keep: bool,
) -> DfResult<LogicalPlan> {
    let mut names = 0;
    let settled = settle_plan(query.clone(), &mut names)?;
    let lists: Vec<FieldRef> = settled
        .schema()
        .fields()
        .iter()
        .map(|own| Arc::new(Field::new(own.name(), list_of(&sql_type_of(own)), true)))
        .collect();
    let returns = DataType::Struct(lists.iter().cloned().collect());
    let returns = Arc::new(Field::new("rows", returns, false));
    let (plan, schema) = (Arc::new(settled), left.schema());
    let call = nested(&plan, Shape::Rows, returns, schema, None);
    let rows = "rows beside".to_string();
    let shown = left.schema().columns().into_iter().map(Expr::Column);
    let mut all: Vec<Expr> = shown.clone().collect();
    all.push(call.alias(rows.clone()));
    let with_rows = LogicalPlanBuilder::from(left.clone())
        .project(all)?
        .build()?;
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
    LogicalPlanBuilder::from(with_rows)
        .project(parts)?
        .unnest_columns_with_options(arrays, UnnestOptions::new().with_preserve_nulls(keep))?
        .project(named)?
        .build()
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

/// Whether a settled plan has a [`NestedQuery`].
pub(crate) fn runs_for_each_row(plan: &LogicalPlan) -> bool {
    let is_nested =
        |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if NestedQuery::is(&call.func)));
    let walked = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            Ok(if expr.exists(is_nested)? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    });
    matches!(walked, Ok(TreeNodeRecursion::Stop))
}
