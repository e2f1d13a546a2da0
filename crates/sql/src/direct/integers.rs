//! Arithmetic and comparisons of integers without datums in between: the bulk of what loops and conditions compute.

use super::Scalar;
use super::scalar_eval::pass_over;
use crate::context::StatementContext;
use crate::functions::{ArgType, ScalarFunction};
use types::{Datum, Error, Result, SqlType};

/// A built-in operator on two `integer`s or two `bigint`s.
#[derive(Clone, Copy)]
pub struct IntegerOperator {
    symbol: u8,
    is_wide: bool,
}

impl IntegerOperator {
    pub(super) fn of(function: &ScalarFunction) -> Option<IntegerOperator> {
        let is_wide = match &function.arguments[..] {
            [ArgType::Exact(SqlType::Int4), ArgType::Exact(SqlType::Int4)] => false,
            [ArgType::Exact(SqlType::Int8), ArgType::Exact(SqlType::Int8)] => true,
            _ => return None,
        };
        match function.name.strip_prefix("op ")?.as_bytes() {
            &[symbol @ (b'+' | b'-' | b'*' | b'/' | b'%')] => {
                Some(IntegerOperator { symbol, is_wide })
            }
            _ => None,
        }
    }

    pub(super) fn datum(self, value: i64) -> Datum {
        match self.is_wide {
            true => Datum::Int8(value),
            false => Datum::Int4(value as i32),
        }
    }

    #[inline(always)]
    fn apply(self, left: i64, right: i64) -> Option<i64> {
        let value = match self.symbol {
            b'+' => left.checked_add(right),
            b'-' => left.checked_sub(right),
            b'*' => left.checked_mul(right),
            b'/' => left.checked_div(right),
            _ => left.checked_rem(right),
        };
        value.filter(|value| self.is_wide || i32::try_from(*value).is_ok())
    }
}

impl Scalar {
    /// The value, if all parts are integers and nothing is NULL or fails. Otherwise the general way tells.
    #[inline]
    pub(crate) fn integer(&self, row: &[Datum], params: &[Datum]) -> Option<i64> {
        match self.standing(row, params) {
            Some(value) => integer_in(value),
            None => self.computed_integer(row, params),
        }
    }

    /// The same for a comparison.
    #[inline]
    pub(crate) fn integers_hold(&self, row: &[Datum], params: &[Datum]) -> Option<bool> {
        let Scalar::Compare {
            comparison,
            left,
            right,
            ..
        } = self
        else {
            return None;
        };
        let left = left.integer(row, params)?;
        Some(comparison.holds(left.cmp(&right.integer(row, params)?)))
    }

    /// The value of any expression whose type is an integer's; `None` is NULL.
    #[inline(always)]
    fn eval_integer(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<i64>> {
        match self.standing(row, params) {
            Some(value) => integer_or_null(value),
            None => self.compute_integer(row, params, ctx),
        }
    }

    /// Only the parts that are no arithmetic become datums.
    pub(super) fn compute_integer(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<i64>> {
        match self {
            Scalar::Call {
                integers: Some(operator),
                function,
                arguments,
            } => {
                let Some(left) = arguments[0].eval_integer(row, params, ctx)? else {
                    pass_over(&arguments[0], &arguments[1..], row, params, ctx)?;
                    return Ok(None);
                };
                let Some(right) = arguments[1].eval_integer(row, params, ctx)? else {
                    return Ok(None);
                };
                match operator.apply(left, right) {
                    Some(value) => Ok(Some(value)),
                    // The function has the error.
                    None => {
                        let both = [operator.datum(left), operator.datum(right)];
                        integer_or_null(&function.call(ctx, &both)?)
                    }
                }
            }
            Scalar::Cast { operand, cast }
                if matches!((&cast.from, &cast.to), (SqlType::Int4, SqlType::Int8))
                    && cast.rules.is_none()
                    && cast.conversion.is_none() =>
            {
                operand.eval_integer(row, params, ctx)
            }
            _ => match self.computed_integer(row, params) {
                Some(value) => Ok(Some(value)),
                None => match &self.compute(row, params, ctx) {
                    Ok(value) => integer_or_null(value),
                    Err(error) => Err(error.clone()),
                },
            },
        }
    }

    #[inline(never)]
    fn computed_integer(&self, row: &[Datum], params: &[Datum]) -> Option<i64> {
        match self {
            Scalar::Call {
                integers: Some(operator),
                arguments,
                ..
            } => {
                // In a chain of operators the left side is the long one, and need not be tried in vain.
                let right = arguments[1].integer(row, params)?;
                operator.apply(arguments[0].integer(row, params)?, right)
            }
            Scalar::Cast { operand, cast }
                if matches!(cast.to, SqlType::Int8) && cast.rules.is_none() =>
            {
                operand.integer(row, params)
            }
            Scalar::Call {
                function,
                arguments,
                ..
            } => {
                let [array, at] = &arguments[..] else {
                    return None;
                };
                let Datum::Array(array) = array.standing(row, params)? else {
                    return None;
                };
                let ([dimension], "array_subscript") = (&array.dims[..], function.name) else {
                    return None;
                };
                let at = at
                    .integer(row, params)?
                    .checked_sub(dimension.lower_bound.into())?;
                integer_in(array.elements.get(usize::try_from(at).ok()?)?)
            }
            _ => None,
        }
    }
}

#[inline(always)]
fn integer_in(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}

#[inline(always)]
fn integer_or_null(value: &Datum) -> Result<Option<i64>> {
    match value {
        Datum::Int4(value) => Ok(Some(i64::from(*value))),
        Datum::Null => Ok(None),
        other => match other.as_i64() {
            Some(value) => Ok(Some(value)),
            None => Err(Error::internal("an operand is no integer")),
        },
    }
}
