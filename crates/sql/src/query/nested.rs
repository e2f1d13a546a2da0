//! Subqueries in expressions that DataFusion cannot turn into joins.
//!
//! DataFusion runs `EXISTS` and `IN` in WHERE, and correlated scalar subqueries that are aggregates
//! over equality with the outer row. This pass over an analysed plan rewrites all others:
//!
//! - a correlated scalar subquery without aggregate becomes `array_agg` of its rows, and
//!   [`SingleRow`](super::nested_function::SingleRow) takes the one element or raises 21000;
//! - `EXISTS` outside WHERE becomes `count(*) > 0`;
//! - what is left becomes a [`NestedQuery`](super::nested_function::NestedQuery), which runs once for each distinct outer row, in a
//!   projection below the step that needs it.
//!
//! A subquery in a select list whose calls must be made in their turn is none of these: see [`super::subquery_calls`].

mod finding;
mod joinable;
mod lateral;
mod projected;
mod stacked;

pub(super) use finding::{any_step, check_depth, names_any, subquery_in};
pub(crate) use finding::{contains_subquery, free_references, runs_for_each_row};
pub(super) use joinable::joins_laterally;
pub(crate) use lateral::lateral_join_of;
pub(super) use lateral::{rows_beside, rows_that_meet};
pub(super) use stacked::unstacked;

use super::case_branches::Branches;
use super::errors::from_datafusion;
use super::expressions::binary_expr;
use super::quantified::subquery_of;
use super::subquery_calls::SelectList;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, Result as DfResult};
use datafusion::logical_expr::expr::Exists;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, ExprSchemable, Filter, JoinType, LogicalPlan, Operator, Projection, Subquery,
};
use finding::has_subquery;
use joinable::{is_told_by_marks, runs_in_filter};
use lateral::{calls_for_pairs, settle_outer_join};
use projected::{When, in_projection};
use std::sync::Arc;
use types::Result;

/// The column of a subquery that is made here. Joined under its aggregate's own name, it would clash with a `count(*)` outside.
const AGGREGATE: &str = "aggregate#";
/// The column of an IN subquery that needs a name.
const VALUE: &str = "compared value#";

/// The plan with only subqueries that DataFusion can run.
pub(crate) fn settle(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut any = false;
    plan.apply_throughout(|node| {
        any |= has_subquery(node) || calls_for_pairs(node);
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

fn settle_plan(plan: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    plan.transform_up(|node| {
        if has_subquery(&node) || calls_for_pairs(&node) {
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
    node.transform_expressions(|expr| {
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
                let one = Projection::try_new(vec![e.alias(AGGREGATE)], aggregate.clone())?;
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
    let list = SelectList::of(&projection.expr);
    for expr in projection.expr {
        let name = preserver.save(&expr);
        let branches = Branches::of(&expr);
        let expr = expr
            .transform_up(|e| {
                if subquery_in(&e).is_none() {
                    return Ok(Transformed::no(e));
                }
                let when = match list.turn_of(&e) {
                    Some(site) => When::InTurn(site),
                    None => When::Before(branches.wanted(&e)),
                };
                Ok(
                    match in_projection(&e, &node, projection.input.schema(), when)? {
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
        .transform_up(|e| negation_inside(e).transform_data(|e| not_in_as_not_exists(e, &schema)))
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
    let plain = (plain.into_iter()).map(|it| heeding_null(with_named_values(it)?, &schema));
    if let Some(plain) = conjunction(plain.collect::<DfResult<Vec<_>>>()?) {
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

/// `NOT x IN (…)` as `x NOT IN (…)`, which DataFusion makes of it later.
fn negation_inside(expr: Expr) -> Transformed<Expr> {
    let Expr::Not(inner) = expr else {
        return Transformed::no(expr);
    };
    match *inner {
        Expr::InSubquery(mut within) => {
            within.negated = !within.negated;
            Transformed::yes(Expr::InSubquery(within))
        }
        other => Transformed::no(Expr::Not(Box::new(other))),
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

/// DataFusion's join for NOT IN heeds NULL only if its left side names a column, and some column in it may be NULL. But a computed
/// value may be simplified to a constant, and may be NULL although its columns never are.
fn heeding_null(mut condition: Expr, schema: &DFSchema) -> DfResult<Expr> {
    if let Expr::InSubquery(within) = &mut condition
        && within.negated
        && !matches!(*within.expr, Expr::Column(_))
        && let Some(column) = within.expr.column_refs().into_iter().min().cloned()
    {
        if within.expr.nullable(schema)? {
            within.subquery = super::maybe_null::nullable(within.subquery.clone())?;
        }
        *within.expr = super::maybe_null::depending_on(column, std::mem::take(&mut *within.expr));
    }
    Ok(condition)
}

/// Below OR, DataFusion takes the column of an IN subquery twice if it has no table's name, as that of a union or a DISTINCT, and
/// then refuses its own plan. A projection gives it another name.
fn with_named_values(condition: Expr) -> DfResult<Expr> {
    if matches!(condition, Expr::InSubquery(_)) {
        return Ok(condition);
    }
    let named = condition.transform_up(|mut e| {
        let Expr::InSubquery(within) = &mut e else {
            return Ok(Transformed::no(e));
        };
        let rows = &mut within.subquery.subquery;
        let is_named = matches!(&**rows, LogicalPlan::Projection(it) if matches!(it.expr[..], [Expr::Alias(_)]));
        if !is_named {
            let value = Expr::Column(rows.schema().columns().swap_remove(0));
            let value = Projection::try_new(vec![value.alias(VALUE)], Arc::clone(rows))?;
            *rows = Arc::new(LogicalPlan::Projection(value));
        }
        Ok(Transformed::new_transformed(e, !is_named))
    });
    named.data()
}

/// The expression as a subquery of its row has it.
pub(super) fn seen_from_inside(expr: Expr, schema: &DFSchema) -> DfResult<Expr> {
    expr.transform_up(|e| {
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

/// The arguments of aggregates that are computed where their subqueries are. There the value of one that reads no row is a constant; as a
/// column it would be copied and decoded for each row, however large it is.
fn arguments_with_subqueries(node: &LogicalPlan) -> Vec<&Expr> {
    let LogicalPlan::Aggregate(step) = node else {
        return Vec::new();
    };
    let calls = step.aggr_expr.iter().map(|call| match call {
        Expr::Alias(alias) => &alias.expr,
        other => other,
    });
    let arguments = calls.flat_map(|call| match call {
        Expr::AggregateFunction(call) if call.params.filter.is_none() => &call.params.args[..],
        _ => &[],
    });
    // The guards of other subqueries differ in a select list.
    let is_per_row = |part: &Expr| {
        Ok(match part {
            Expr::ScalarSubquery(subquery) => !subquery.outer_ref_columns.is_empty(),
            other => subquery_in(other).is_some(),
        })
    };
    let may_move = |it: &&Expr| {
        contains_subquery(it)
            && matches!(it.exists(is_per_row), Ok(false))
            && !it.is_volatile()
            && !it.contains_outer()
            && !super::in_order::has_waiting_call(it)
    };
    arguments.filter(may_move).collect()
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
    let whole = arguments_with_subqueries(&node);
    for expr in node.expressions() {
        let (name, branches) = (preserver.save(&expr), Branches::for_hoisting(&expr));
        let expr = expr
            .transform_down(|e| {
                let e = match subquery_in(&e) {
                    Some(_) if !keep(&e) => branches.in_branch(e),
                    None if whole.contains(&&e) => e,
                    _ => return Ok(Transformed::no(e)),
                };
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
