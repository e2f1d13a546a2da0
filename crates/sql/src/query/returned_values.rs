//! What a part of a statement has returned, as values: `id = (SELECT id FROM part)`, `id IN (SELECT id FROM part)`.
//!
//! The part has run before, so its rows are known before the first row of the rest is read. Such a subquery is a
//! call, not a join, and a condition with it finds rows by their keys.

use super::binder::{Binder, literal};
use super::comparisons::type_of_value;
use super::functions::FunctionUdf;
use super::returned::returned_slot;
use super::scope::Typed;
use crate::context::StatementContext;
use crate::functions::{ArgType, Evaluate, ReturnType, ScalarFunction, Volatility};
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::sync::Arc;
use types::long_work::Many;
use types::{Array, Datum, Error, Result, Row, SqlState, SqlType};

/// The part and the column of it that a query without conditions of its own shows as its nth.
fn source_of(plan: &LogicalPlan, column: usize) -> Option<(usize, usize)> {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => source_of(&alias.input, column),
        LogicalPlan::Projection(projection) => {
            let mut expr = projection.expr.get(column)?;
            while let Expr::Alias(alias) = expr {
                expr = &alias.expr;
            }
            let Expr::Column(inner) = expr else {
                return None;
            };
            let column = projection.input.schema().maybe_index_of_column(inner)?;
            source_of(&projection.input, column)
        }
        LogicalPlan::TableScan(scan) if scan.filters.is_empty() && scan.fetch.is_none() => {
            let column = match &scan.projection {
                Some(projection) => *projection.get(column)?,
                None => column,
            };
            Some((returned_slot(&scan.source)?, column))
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// The one value of a subquery that shows a column of a part.
    pub(super) fn returned_value(&mut self, plan: &LogicalPlan, ty: &SqlType) -> Option<Typed> {
        self.returned_call(plan, "returned value", value, ty.clone())
    }

    /// The values of a subquery that shows a column of a part, as an array.
    pub(super) fn returned_array(&mut self, plan: &LogicalPlan, ty: &SqlType) -> Option<Typed> {
        if ty.is_array() {
            return None;
        }
        let array = SqlType::Array(Box::new(ty.without_typmod()));
        self.returned_call(plan, "returned values", values, array)
    }

    fn returned_call(
        &mut self,
        plan: &LogicalPlan,
        name: &'static str,
        evaluate: Evaluate,
        returns: SqlType,
    ) -> Option<Typed> {
        let (slot, column) = source_of(plan, 0)?;
        let number = |n: usize| literal(&Datum::Int4(i32::try_from(n).ok()?), &SqlType::Int4).ok();
        let arguments = vec![number(slot)?, number(column)?];
        let function = ScalarFunction {
            name,
            arguments: vec![ArgType::Exact(SqlType::Int4), ArgType::Exact(SqlType::Int4)],
            variadic: false,
            returns: ReturnType::Exact(returns.clone()),
            volatility: Volatility::Stable,
            strict: false,
            evaluate,
            kernel: None,
            formula: None,
            callee: None,
        };
        self.saw_volatility(Volatility::Stable);
        let types = vec![SqlType::Int4, SqlType::Int4];
        let call = FunctionUdf::new(Arc::new(function), types, returns.clone());
        Some(Typed::new(call.call(arguments), returns))
    }
}

fn rows(ctx: &StatementContext, arguments: &[Datum]) -> Result<(Arc<Many<Row>>, usize)> {
    let [Datum::Int4(slot), Datum::Int4(column)] = arguments else {
        return Err(Error::internal("a part of a statement without its number"));
    };
    let parts = ctx.parts.as_ref();
    let rows = parts.and_then(|parts| parts.returned(*slot as usize));
    let rows = rows.ok_or_else(|| Error::internal("a part of the statement has not run"))?;
    Ok((rows, *column as usize))
}

fn value(ctx: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
    let (rows, column) = rows(ctx, arguments)?;
    match rows.as_slice() {
        [] => Ok(Datum::Null),
        [row] => Ok(row[column].clone()),
        _ => Err(Error::new(
            SqlState::CARDINALITY_VIOLATION,
            "more than one row returned by a subquery used as an expression",
        )),
    }
}

fn values(ctx: &StatementContext, arguments: &[Datum]) -> Result<Datum> {
    let (rows, column) = rows(ctx, arguments)?;
    let elements: Vec<Datum> = rows.iter().map(|row| row[column].clone()).collect();
    let element = elements.iter().find_map(type_of_value);
    let element = element.unwrap_or(SqlType::Text);
    Ok(Datum::Array(Arc::new(Array::from_elements(
        element, elements,
    ))))
}
