//! Expressions whose values go into columns.

use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::direct::{Input, Scalar, convert};
use crate::functions::arithmetic::{integer_out_of_range, smallint_out_of_range};
use crate::query::apart::value_apart;
use crate::query::casts::CastUdf;
use crate::query::coerce::CastContext;
use crate::query::planner::Planner;
use crate::waiting::settled;
use datafusion::common::DFSchema;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// An expression whose value goes into a column.
#[derive(Clone)]
pub struct Assigned {
    scalar: Scalar,
    /// What is left to do for the column's length or precision.
    cast: Option<Arc<CastUdf>>,
    /// It has calls that are to be waited for.
    waits: bool,
    /// One value may take long to compute.
    may_take_long: bool,
}

impl Assigned {
    /// The value for a row, which may have to be waited for.
    pub async fn value(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Datum> {
        if self.waits {
            return settled(ctx, |ctx| self.eval(row, params, ctx)).await;
        }
        if self.may_take_long && self.scalar.makes_large_value(params) {
            let (value, row, params) = (self.clone(), row.to_vec(), params.to_vec());
            let apart = value_apart(ctx, move |ctx| value.eval(&row, &params, ctx));
            return Box::pin(apart).await;
        }
        self.eval(row, params, ctx)
    }

    /// Computes its constant parts for one execution, unless they may read settings: a trigger can change those between rows.
    pub fn fold(&mut self, params: &[Datum], ctx: &StatementContext) {
        let may_read_settings = self.scalar.any(&mut |part| match part {
            Scalar::Call { function, .. } => {
                function.name == "current_setting"
                    || function.callee.is_some()
                        && function.volatility != crate::functions::Volatility::Immutable
            }
            _ => false,
        });
        if !(self.waits
            || may_read_settings
            || self.may_take_long && self.scalar.makes_large_value(params))
        {
            self.scalar = self.scalar.with_constants(params, ctx);
        }
    }

    /// The value that a row will get, if it is harmless and cheap to compute it twice.
    pub fn foreseen(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Datum> {
        let is_plain = !(self.waits || self.may_take_long || self.scalar.is_volatile());
        is_plain.then(|| self.eval(row, params, ctx).ok())?
    }

    pub(super) fn eval(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Datum> {
        let value = self.scalar.eval(row, params, ctx)?;
        match &self.cast {
            Some(cast) => convert(value, cast, ctx),
            None => Ok(value),
        }
    }

    pub fn scalar(&self) -> &Scalar {
        &self.scalar
    }

    pub fn null() -> Assigned {
        Assigned {
            scalar: Scalar::Constant(Datum::Null),
            cast: None,
            waits: false,
            may_take_long: false,
        }
    }
}

/// What a column gets when the statement says nothing of it.
#[derive(Clone)]
pub enum ColumnDefault {
    Null,
    Value(Assigned),
    /// The next value of an identity column's sequence.
    Sequence(ObjectId),
    /// The gateway's region, for the region column.
    Region(Datum),
}

/// A sequence's value in a column of an integer type.
pub fn sequence_value(value: i64, sql_type: &SqlType) -> Result<Datum> {
    Ok(match sql_type {
        SqlType::Int2 => Datum::Int2(value.try_into().map_err(|_| smallint_out_of_range())?),
        SqlType::Int4 => Datum::Int4(value.try_into().map_err(|_| integer_out_of_range())?),
        _ => Datum::Int8(value),
    })
}

/// An expression from the catalog's text.
pub fn parse_expression(text: &str) -> Result<ast::Expr> {
    syntax::expression(text)
        .map_err(|error| Error::internal(format!("stored expression {text}: {error}")))
}

/// The scalar of an expression over a table's columns by position. `None` if it needs a query.
pub fn compile_over(
    planner: &Planner<'_>,
    expr: &ast::Expr,
    schema: &DFSchema,
    places: &[usize],
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<(Scalar, SqlType)>> {
    let (expr, sql_type) = planner.typed_scalar(expr, schema, None, declared)?;
    let input = Input {
        schema,
        places: Some(places),
    };
    Ok(Scalar::compile(&expr, &input).map(|scalar| (scalar, sql_type)))
}

/// A value for `column`, with PostgreSQL's error if its type does not fit. `None` if it needs a query.
pub fn assigned(
    planner: &Planner<'_>,
    expr: &ast::Expr,
    column: &crate::catalog::descriptor::Column,
    schema: &DFSchema,
    places: &[usize],
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<Assigned>> {
    let target = &column.sql_type;
    let (expr, sql_type) = planner.typed_scalar(
        expr,
        schema,
        Some((target, CastContext::Assignment)),
        declared,
    )?;
    if !sql_type.same_base(target) {
        return Err(type_mismatch(&column.name, target, &sql_type));
    }
    let input = Input {
        schema,
        places: Some(places),
    };
    Ok(Scalar::compile(&expr, &input).map(|scalar| Assigned {
        waits: scalar.waits(),
        may_take_long: scalar.may_take_long(),
        scalar,
        cast: remaining_cast(&sql_type, target),
    }))
}

/// The conversion between types of one base that differ in their modifier.
pub fn remaining_cast(from: &SqlType, to: &SqlType) -> Option<Arc<CastUdf>> {
    if from == to || to.typmod() == -1 && from.same_base(to) {
        return None;
    }
    Some(Arc::new(CastUdf::new(from.clone(), to.clone(), false)))
}

/// postgres.js knows this error by the routine, and prepares anew: the column's type may have changed.
pub fn type_mismatch(column: &str, target: &SqlType, found: &SqlType) -> Error {
    Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!(
            "column \"{column}\" is of type {} but expression is of type {}",
            target.bare_name(),
            found.bare_name()
        ),
    )
    .hint("You will need to rewrite or cast the expression.")
    .routine("transformAssignedExpr")
}
