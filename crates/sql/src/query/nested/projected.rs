//! What stands for a subquery in a projection: a form that DataFusion can join, or else a [`NestedQuery`].

use super::finding::free_references;
use super::joinable::scalar_runs;
use crate::arrow_bridge::{field, list_of, sql_type_of};
use crate::query::comparisons::array_comparison;
use crate::query::expressions::binary_expr;
use crate::query::functions::FunctionUdf;
use crate::query::in_order::has_waiting_call;
use crate::query::nested_function::{NestedQuery, Shape, SingleRow, Slot};
use crate::query::quantified::subquery_of;
use crate::query::subquery_calls::{Site, SubqueryCall};
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, SetQuantifier};
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Subquery,
};
use datafusion::scalar::ScalarValue;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::SqlType;

/// When a subquery runs that DataFusion does not join.
pub(super) enum When {
    /// Before the expression around it, for each row or for those where the condition is true.
    Before(Option<Expr>),
    /// When that expression comes to it. Such a one is never joined.
    InTurn(Site),
}

/// What stands for a subquery in a projection; `None` if it may stay.
pub(super) fn in_projection(
    expr: &Expr,
    node: &LogicalPlan,
    input: &DFSchema,
    when: When,
) -> DfResult<Option<Expr>> {
    let may_join = matches!(when, When::Before(_));
    Ok(Some(match expr {
        Expr::ScalarSubquery(subquery) => {
            if may_join && scalar_runs(expr, node) {
                return Ok(None);
            }
            let Some(returns) = first_field(&subquery.subquery) else {
                return Ok(None);
            };
            if may_join && let Some(joined) = rows_as_array(&subquery.subquery, node, &returns)? {
                return Ok(Some(joined));
            }
            nested(&subquery.subquery, Shape::Value, returns, input, when)
        }
        Expr::Exists(exists) => {
            let plan = exists.subquery.subquery.as_ref();
            let counted = may_join.then(|| counted(plan, node)).transpose()?;
            let found = match counted.flatten() {
                Some(counted) => counted,
                None => {
                    let one = LogicalPlanBuilder::from(plan.clone())
                        .limit(0, Some(1))?
                        .build()?;
                    let returns = Arc::new(field("exists", &SqlType::Bool, false));
                    nested(&Arc::new(one), Shape::Exists, returns, input, when)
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
            let any = with_rows(value, Operator::Eq, false, rows, input, when)?;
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
            match with_rows(value, comparison.op, all, rows, input, when)? {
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
    let rows = crate::query::aggregates::array_agg(Expr::Column(value), Vec::new());
    let plan = LogicalPlanBuilder::from(plan.clone())
        .aggregate(Vec::<Expr>::new(), vec![rows])?
        .build()?;
    let plan = crate::query::array_forms::collected_in(plan, &sql_type_of(returns))?;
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
    let counted = builder.aggregate(Vec::<Expr>::new(), vec![Expr::AggregateFunction(count)])?;
    let count = Expr::Column(counted.schema().columns().swap_remove(0));
    let plan = counted.project([count.alias(super::AGGREGATE)])?.build()?;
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
    when: When,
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
    let rows = nested(&subquery.subquery, Shape::Array, returns, input, when);
    let function = array_comparison(operator, all);
    let call = FunctionUdf::new(Arc::new(function), vec![value_type, list], SqlType::Bool);
    Ok(Some(call.call(vec![value, rows])))
}

/// The call of a query that runs for the rows of `input`.
pub(super) fn nested(
    plan: &Arc<LogicalPlan>,
    shape: Shape,
    returns: FieldRef,
    input: &DFSchema,
    when: When,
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
    let walked = plan.apply_throughout(|node| {
        node.apply_to_expressions(|expr| {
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
    let when = match when {
        // Such a condition cannot be computed ahead of its expression.
        When::Before(Some(wanted)) if has_waiting_call(&wanted) => When::InTurn(Site::ANY),
        other => other,
    };
    if let When::Before(Some(wanted)) = &when {
        slots.push(Slot::Wanted);
        arguments.push(wanted.clone());
    }
    let query = NestedQuery::new(plan.clone(), slots, shape, returns);
    match when {
        When::Before(_) => query.call(arguments),
        When::InTurn(site) => SubqueryCall::call(query, arguments, site),
    }
}
