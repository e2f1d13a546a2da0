//! Which correlated subqueries DataFusion may turn into joins.
//!
//! It moves the conditions on outer columns up to the top of the subquery, and joins by them. That is wrong above a step that
//! looks at several rows together, and DataFusion 55 does not refuse all of those: it numbers the rows of a window over all
//! outer rows together, for example (`findings/datafusion-lateral-window.sh`). So only the forms that are listed here are left
//! to it. All others run for each outer row ([`super::nested`]), which in most cases the row executor does.

use super::equality::is_keyed_expr;
use super::functions::FunctionUdf;
use super::key_function::is_keyed_field;
use super::nested::{free_references, subquery_in};
use crate::walk::Walk;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, Expr, JoinType, LogicalPlan, Operator,
};
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// DataFusion's rule, which cannot run a lateral query whose outer columns have been simplified away, as by `a = outer.a AND $1`.
#[derive(Debug)]
pub(super) struct LateralJoins;

impl OptimizerRule for LateralJoins {
    fn name(&self) -> &str {
        "decorrelate_lateral_join"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::SubqueryAlias(alias) = &mut plan
            && let LogicalPlan::Subquery(lateral) = &*alias.input
            && free_references(&lateral.subquery).is_empty()
        {
            alias.input = Arc::clone(&lateral.subquery);
            return Ok(Transformed::yes(plan));
        }
        DecorrelateLateralJoin::new().rewrite(plan, config)
    }
}

/// What is made of a subquery's rows.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Use {
    /// Whether there is one.
    Exists,
    /// Whether one has a value.
    In,
    /// They are the result: of a scalar subquery, or a lateral one.
    Rows,
}

/// Whether the join means what the subquery does.
pub(super) fn is_sound(plan: &LogicalPlan, usage: Use) -> bool {
    // The conditions of a lateral query within it would be moved up with its own.
    let has_lateral = || {
        plan.exists(|step| Ok(matches!(step, LogicalPlan::Subquery(it) if !free_references(&it.subquery).is_empty())))
    };
    // The step that makes keys of the values (`equality`) would hide the columns of the conditions.
    let needs_keys = usage == Use::In && plan.schema().fields().iter().any(|it| is_keyed_field(it));
    free_references(plan).is_empty()
        || !needs_keys
            && !super::in_order::is_volatile(plan)
            && matches!(has_lateral(), Ok(false))
            && !compares_namesakes(plan)
            && is_sound_at_top(plan, usage)
}

/// Whether the conditions on outer columns read columns of one name from two relations. DataFusion takes those for the same once it has
/// moved them (`findings/datafusion-correlated-namesakes.sh`).
fn compares_namesakes(plan: &LogicalPlan) -> bool {
    let mut read: Vec<&Column> = Vec::new();
    let walked = plan.apply(|step| {
        let condition = match step {
            LogicalPlan::Filter(filter) => Some(&filter.predicate),
            LogicalPlan::Join(join) => join.filter.as_ref(),
            _ => None,
        };
        let terms = condition.into_iter().flat_map(split_conjunction);
        read.extend(
            terms
                .filter(|it| it.contains_outer())
                .flat_map(Expr::column_refs),
        );
        Ok(TreeNodeRecursion::Continue)
    });
    read.sort_by_key(|it| &it.name);
    let are_namesakes = |pair: &[&Column]| pair[0].name == pair[1].name && pair[0] != pair[1];
    walked.is_err() || read.windows(2).any(are_namesakes)
}

/// Whether a query has one row, whatever the rows that it reads.
pub(super) fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::Projection(projection) => has_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_one_row(&alias.input),
        LogicalPlan::Sort(sort) => has_one_row(&sort.input),
        _ => false,
    }
}

fn is_sound_at_top(plan: &LogicalPlan, usage: Use) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
            // DataFusion takes it for NULL where there are no rows.
            let is_zero = |it: &Expr| {
                Ok(matches!(it, Expr::AggregateFunction(call) if call.func.name() == "regr_count"))
            };
            usage == Use::Rows
                && (aggregate.aggr_expr.iter()).all(|it| matches!(it.exists(is_zero), Ok(false)))
                && passes(&aggregate.input, true)
        }
        LogicalPlan::Projection(projection) => match &*projection.input {
            LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
                projection
                    .expr
                    .iter()
                    .all(|it| has_value_for_no_rows(it, aggregate))
                    && is_sound_at_top(&projection.input, usage)
            }
            input if usage == Use::Rows => passes(input, false),
            input => is_sound_at_top(input, usage),
        },
        LogicalPlan::Limit(limit)
            if usage == Use::Exists
                && limit.skip.is_none()
                && matches!(limit.fetch.as_deref(), Some(Expr::Literal(..))) =>
        {
            is_sound_at_top(&limit.input, usage)
        }
        LogicalPlan::Distinct(Distinct::All(input)) if usage != Use::Rows => {
            is_sound_at_top(input, usage)
        }
        other => passes(other, false),
    }
}

/// Whether conditions on outer columns mean the same above the plan as where they are. `is_grouped`: a step above makes groups,
/// to whose keys the inner columns of those conditions are added.
fn passes(plan: &LogicalPlan, is_grouped: bool) -> bool {
    if free_references(plan).is_empty() {
        return true;
    }
    match plan {
        LogicalPlan::Filter(filter) => {
            let fits = |term: &Expr| {
                !term.contains_outer()
                    || can_move(term)
                        && (!is_grouped || is_key_equality(term, filter.input.schema()))
            };
            // DataFusion notes the inner columns of a condition at the step below, over what it has noted for that step itself.
            let hides_columns = filter.predicate.contains_outer()
                && matches!(
                    *filter.input,
                    LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_)
                )
                && !free_references(&filter.input).is_empty();
            // The join that it makes of a subquery here would not pass on the columns that the conditions below need.
            let is_join =
                has_tests(&filter.predicate) && !free_references(&filter.input).is_empty();
            !hides_columns
                && !is_join
                && split_conjunction(&filter.predicate).into_iter().all(fits)
                && passes(&filter.input, is_grouped)
        }
        LogicalPlan::Projection(projection) => passes(&projection.input, is_grouped),
        LogicalPlan::SubqueryAlias(alias) => passes(&alias.input, is_grouped),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => passes(&sort.input, is_grouped),
        LogicalPlan::Distinct(Distinct::All(input)) => passes(input, true),
        LogicalPlan::Aggregate(aggregate) => {
            aggregate
                .group_expr
                .first()
                .is_some_and(|key| !matches!(key, Expr::GroupingSet(_)))
                && passes(&aggregate.input, true)
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner => passes(&join.left, is_grouped) && passes(&join.right, is_grouped),
            JoinType::Left => {
                passes(&join.left, is_grouped) && free_references(&join.right).is_empty()
            }
            _ => false,
        },
        _ => false,
    }
}

/// Whether a condition on outer columns can leave its step. It cannot if a subquery in it is joined there by an outer column, or
/// is not yet joined when the condition moves.
fn can_move(term: &Expr) -> bool {
    let stays = |part: &Expr| {
        Ok(match part {
            Expr::InSubquery(within) => within.expr.contains_outer(),
            Expr::SetComparison(comparison) => comparison.expr.contains_outer(),
            Expr::ScalarSubquery(subquery) => !subquery.outer_ref_columns.is_empty(),
            _ => false,
        })
    };
    matches!(term.exists(stays), Ok(false))
}

/// Whether an expression has a subquery that is no scalar one.
fn has_tests(expr: &Expr) -> bool {
    let is_test = |it: &Expr| subquery_in(it).is_some() && !matches!(it, Expr::ScalarSubquery(_));
    expr.exists(|it| Ok(is_test(it))).unwrap_or(true)
}

/// `column = outer value`, where equal values have the same Arrow form.
fn is_key_equality(term: &Expr, schema: &DFSchema) -> bool {
    let Expr::BinaryExpr(BinaryExpr {
        left,
        op: Operator::Eq,
        right,
    }) = term
    else {
        return false;
    };
    let is_column = |side: &Expr| match side {
        Expr::Cast(cast) => {
            matches!(*cast.expr, Expr::Column(_)) && cast.field.data_type().is_integer()
        }
        other => matches!(other, Expr::Column(_)) && !is_keyed_expr(other, schema),
    };
    is_column(left) && !right.any_column_refs() || is_column(right) && !left.any_column_refs()
}

/// For outer rows without a match, DataFusion computes what stands above the aggregates while it plans, and only where that names
/// an aggregate. Subqueries cannot run then, nor most functions, unless a NULL spares them.
fn has_value_for_no_rows(expr: &Expr, aggregate: &Aggregate) -> bool {
    let cannot_run = |part: &Expr| {
        let Expr::ScalarFunction(call) = part else {
            return Ok(subquery_in(part).is_some());
        };
        let is_arithmetic = FunctionUdf::of(&call.func)
            .and_then(super::kernels::builtin)
            .is_some();
        Ok(!is_arithmetic && !is_null_for_no_rows(part, aggregate))
    };
    expr.any_column_refs() && matches!(expr.exists(cannot_run), Ok(false))
}

fn is_null_for_no_rows(expr: &Expr, aggregate: &Aggregate) -> bool {
    match expr {
        Expr::Column(column) => aggregate.schema.maybe_index_of_column(column).is_some_and(|at| {
            let is_count = |it: &Expr| Ok(matches!(it, Expr::AggregateFunction(call) if call.func.name().ends_with("count")));
            matches!(aggregate.aggr_expr[at].exists(is_count), Ok(false))
        }),
        Expr::Alias(alias) => is_null_for_no_rows(&alias.expr, aggregate),
        Expr::Cast(cast) => is_null_for_no_rows(&cast.expr, aggregate),
        Expr::ScalarFunction(call) => {
            FunctionUdf::of(&call.func).is_none_or(|own| own.function.strict) && call.args.iter().any(|it| is_null_for_no_rows(it, aggregate))
        }
        _ => false,
    }
}
