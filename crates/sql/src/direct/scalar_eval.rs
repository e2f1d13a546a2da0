//! The value of a compiled expression for one row.

use super::scalar::{LikeKind, Scalar, Truth};
use crate::context::StatementContext;
use crate::functions::{ScalarFunction, comparison};
use crate::query::casts::CastUdf;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

impl Scalar {
    /// The value for one row.
    #[inline]
    pub fn eval(&self, row: &[Datum], params: &[Datum], ctx: &StatementContext) -> Result<Datum> {
        match self.standing(row, params) {
            Some(value) => Ok(value.clone()),
            None => self.compute(row, params, ctx),
        }
    }

    /// The value, borrowed where it stands already.
    #[inline]
    pub fn eval_ref<'a>(
        &'a self,
        row: &'a [Datum],
        params: &'a [Datum],
        ctx: &StatementContext,
    ) -> Result<Cow<'a, Datum>> {
        match self.standing(row, params) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => self.compute(row, params, ctx).map(Cow::Owned),
        }
    }

    /// The value, at the place where it is needed: see [`store`].
    #[inline(always)]
    pub(crate) fn eval_into(
        &self,
        place: &mut Datum,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<()> {
        match self.standing(row, params) {
            Some(value) => copy(place, value),
            None => return store(place, self.compute(row, params, ctx)),
        }
        Ok(())
    }

    /// Gives one of the parameters the value. Unlike with [`Scalar::eval`], no two ways meet, at which it would be copied: see [`store`].
    #[inline(always)]
    pub(crate) fn assign(
        &self,
        params: &mut [Datum],
        at: usize,
        ctx: &StatementContext,
    ) -> Result<()> {
        if let Some(value) = self.standing(&[], params) {
            params[at] = value.clone();
            return Ok(());
        }
        let value = self.compute(&[], params, ctx);
        store(&mut params[at], value)
    }

    /// A condition: only TRUE is true.
    pub fn holds(&self, row: &[Datum], params: &[Datum], ctx: &StatementContext) -> Result<bool> {
        if let Some(holds) = self.integers_hold(row, params) {
            return Ok(holds);
        }
        // Policies rely on this: no term sees a row for which one before it is false or NULL.
        if let Scalar::And(terms) = self {
            for term in terms {
                if !term.holds(row, params, ctx)? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        Ok(self.truth(row, params, ctx)? == Some(true))
    }

    pub(super) fn truth(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<bool>> {
        match self {
            Scalar::Compare {
                comparison,
                blank_padded,
                left,
                right,
            } => {
                let left = left.eval_ref(row, params, ctx)?;
                let right = right.eval_ref(row, params, ctx)?;
                Ok(comparison::compare(&left, &right, *blank_padded)
                    .map(|ordering| comparison.holds(ordering)))
            }
            Scalar::Distinct {
                distinct,
                blank_padded,
                left,
                right,
            } => {
                let left = left.eval_ref(row, params, ctx)?;
                let right = right.eval_ref(row, params, ctx)?;
                Ok(Some(
                    comparison::same(&left, &right, *blank_padded) != *distinct,
                ))
            }
            Scalar::And(list) => {
                let mut result = Some(true);
                for item in list {
                    match item.truth(row, params, ctx)? {
                        Some(false) => return Ok(Some(false)),
                        None => result = None,
                        Some(true) => {}
                    }
                }
                Ok(result)
            }
            Scalar::Or(list) => {
                let mut result = Some(false);
                for item in list {
                    match item.truth(row, params, ctx)? {
                        Some(true) => return Ok(Some(true)),
                        None => result = None,
                        Some(false) => {}
                    }
                }
                Ok(result)
            }
            Scalar::Not(operand) => Ok(operand.truth(row, params, ctx)?.map(|truth| !truth)),
            Scalar::Is {
                truth,
                negated,
                operand,
            } => {
                let value = operand.eval_ref(row, params, ctx)?;
                let is = match truth {
                    Truth::Null => value.is_null(),
                    Truth::True => *value == Datum::Bool(true),
                    Truth::False => *value == Datum::Bool(false),
                };
                Ok(Some(is != *negated))
            }
            Scalar::InList {
                negated,
                blank_padded,
                operand,
                list,
            } => {
                let value = operand.eval_ref(row, params, ctx)?;
                let mut result = Some(false);
                for item in list {
                    let item = item.eval_ref(row, params, ctx)?;
                    match comparison::compare(&value, &item, *blank_padded) {
                        Some(Ordering::Equal) => {
                            result = Some(true);
                            break;
                        }
                        None => result = None,
                        Some(_) => {}
                    }
                }
                Ok(result.map(|found| found != *negated))
            }
            Scalar::Member(member) => member.truth(row, params, ctx),
            Scalar::Between {
                negated,
                blank_padded,
                operand,
                low,
                high,
            } => {
                let value = operand.eval_ref(row, params, ctx)?;
                let low = low.eval_ref(row, params, ctx)?;
                let high = high.eval_ref(row, params, ctx)?;
                let above = comparison::compare(&value, &low, *blank_padded).map(Ordering::is_ge);
                let below = comparison::compare(&value, &high, *blank_padded).map(Ordering::is_le);
                let within = match (above, below) {
                    (Some(false), _) | (_, Some(false)) => Some(false),
                    (Some(true), Some(true)) => Some(true),
                    _ => None,
                };
                Ok(within.map(|within| within != *negated))
            }
            Scalar::Like {
                kind,
                negated,
                escape,
                text,
                pattern,
            } => {
                let text = text.eval_ref(row, params, ctx)?;
                let pattern = pattern.eval_ref(row, params, ctx)?;
                match (text.as_ref(), pattern.as_ref()) {
                    (Datum::Null, _) | (_, Datum::Null) => Ok(None),
                    (Datum::Text(text), Datum::Text(pattern)) => {
                        let matched = match kind {
                            LikeKind::Sensitive => {
                                comparison::like(text, pattern, *escape, &ctx.cancel)?
                            }
                            LikeKind::Insensitive => {
                                comparison::ilike(text, pattern, *escape, &ctx.cancel)?
                            }
                        };
                        Ok(Some(matched != *negated))
                    }
                    _ => Err(Error::internal("LIKE on values that are not text")),
                }
            }
            _ => match self.eval_ref(row, params, ctx)?.as_ref() {
                Datum::Bool(value) => Ok(Some(*value)),
                Datum::Null => Ok(None),
                _ => Err(Error::internal("condition is not boolean")),
            },
        }
    }

    /// The value of what does not stand anywhere. Each branch ends in the call that makes it, so that it is not copied.
    pub(super) fn compute(
        &self,
        row: &[Datum],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Datum> {
        match self {
            Scalar::Call {
                integers: Some(operator),
                ..
            } => {
                let value = self.compute_integer(row, params, ctx)?;
                Ok(value.map_or(Datum::Null, |value| operator.datum(value)))
            }
            Scalar::Call {
                function,
                arguments,
                ..
            } => call(function, arguments, row, params, ctx),
            Scalar::Cast { operand, cast } => {
                let mut value = Datum::Null;
                operand.eval_into(&mut value, row, params, ctx)?;
                convert(value, cast, ctx)
            }
            _ => self.choose(row, params, ctx),
        }
    }

    /// The rarer kinds.
    #[inline(never)]
    fn choose(&self, row: &[Datum], params: &[Datum], ctx: &StatementContext) -> Result<Datum> {
        match self {
            Scalar::Column(place) => Err(Error::internal(format!("row has no column {place}"))),
            Scalar::Parameter(number) | Scalar::Field(number, _) => Err(Error::new(
                types::SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${}", number + 1),
            )),
            Scalar::Case {
                operand,
                blank_padded,
                branches,
                otherwise,
            } => {
                let subject = match operand {
                    Some(operand) => Some(operand.eval_ref(row, params, ctx)?),
                    None => None,
                };
                for (when, then) in branches {
                    let taken = match &subject {
                        Some(subject) => {
                            let candidate = when.eval_ref(row, params, ctx)?;
                            comparison::compare(subject, &candidate, *blank_padded)
                                == Some(Ordering::Equal)
                        }
                        None => when.holds(row, params, ctx)?,
                    };
                    if taken {
                        return then.eval(row, params, ctx);
                    }
                }
                match otherwise {
                    Some(otherwise) => otherwise.eval(row, params, ctx),
                    None => Ok(Datum::Null),
                }
            }
            Scalar::Coalesce(list) => {
                for item in list {
                    let value = item.eval(row, params, ctx)?;
                    if !value.is_null() {
                        return Ok(value);
                    }
                }
                Ok(Datum::Null)
            }
            Scalar::NullIf(left, right) => {
                let left = left.eval(row, params, ctx)?;
                let right = right.eval_ref(row, params, ctx)?;
                match comparison::compare(&left, &right, false) {
                    Some(Ordering::Equal) => Ok(Datum::Null),
                    _ => Ok(left),
                }
            }
            Scalar::Physical(physical) => physical.eval(row, params, ctx),
            _ => Ok(self
                .truth(row, params, ctx)?
                .map_or(Datum::Null, Datum::Bool)),
        }
    }
}

/// `*place = value?`. A processor stalls when it reads as a whole what it has just written in small parts, and that was a third
/// of the time of an expression. So the frequent small values are moved by their parts.
#[inline(always)]
pub(crate) fn store(place: &mut Datum, value: Result<Datum>) -> Result<()> {
    match value {
        Ok(Datum::Int4(value)) => put(place, Datum::Int4(value)),
        Ok(Datum::Int8(value)) => put(place, Datum::Int8(value)),
        Ok(Datum::Float8(value)) => put(place, Datum::Float8(value)),
        Ok(Datum::Text(value)) => put(place, Datum::Text(value)),
        other => *place = other?,
    }
    Ok(())
}

/// `*place = value`, for a value whose kind is known where this is inlined. What was there goes first, so that the value need not
/// wait on the stack.
#[inline(always)]
pub(crate) fn put(place: &mut Datum, value: Datum) {
    if !matches!(place, Datum::Null | Datum::Int4(_) | Datum::Int8(_)) {
        *place = Datum::Null;
    }
    // It owns nothing.
    std::mem::forget(std::mem::replace(place, value));
}

/// `*place = value.clone()`, by parts as in [`store`].
#[inline(always)]
pub(crate) fn copy(place: &mut Datum, value: &Datum) {
    match value {
        Datum::Int4(value) => put(place, Datum::Int4(*value)),
        Datum::Int8(value) => put(place, Datum::Int8(*value)),
        Datum::Float8(value) => put(place, Datum::Float8(*value)),
        Datum::Oid(value) => put(place, Datum::Oid(*value)),
        Datum::Bool(value) => put(place, Datum::Bool(*value)),
        Datum::Text(value) => put(place, Datum::Text(Arc::clone(value))),
        value => *place = value.clone(),
    }
}

/// The arguments of a strict function behind one that is NULL. Their values do not matter, but what they do does. PostgreSQL
/// drops a call with a constant NULL when it plans.
#[inline(never)]
pub(super) fn pass_over(
    null: &Scalar,
    rest: &[Scalar],
    row: &[Datum],
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<()> {
    if !matches!(null, Scalar::Constant(_)) {
        for argument in rest.iter().filter(|it| it.is_volatile()) {
            argument.eval(row, params, ctx)?;
        }
    }
    Ok(())
}

#[inline]
fn call(
    function: &ScalarFunction,
    arguments: &[Scalar],
    row: &[Datum],
    params: &[Datum],
    ctx: &StatementContext,
) -> Result<Datum> {
    let ends = |value: &Datum| function.strict && value.is_null();
    match arguments {
        [only] => {
            let mut computed = Datum::Null;
            let value = match only.standing(row, params) {
                Some(value) => value,
                None => {
                    store(&mut computed, only.compute(row, params, ctx))?;
                    &computed
                }
            };
            match ends(value) {
                true => Ok(Datum::Null),
                false => function.call(ctx, std::slice::from_ref(value)),
            }
        }
        [first, second] => {
            let mut values = [Datum::Null, Datum::Null];
            first.eval_into(&mut values[0], row, params, ctx)?;
            if ends(&values[0]) {
                return pass_over(first, &arguments[1..], row, params, ctx).map(|()| Datum::Null);
            }
            second.eval_into(&mut values[1], row, params, ctx)?;
            match ends(&values[1]) {
                true => Ok(Datum::Null),
                false => function.call(ctx, &values),
            }
        }
        _ => {
            let mut values: SmallVec<[Datum; 4]> = SmallVec::new();
            for argument in arguments {
                values.push(argument.eval(row, params, ctx)?);
                if values.last().is_some_and(ends) {
                    let rest = &arguments[values.len()..];
                    return pass_over(argument, rest, row, params, ctx).map(|()| Datum::Null);
                }
            }
            function.call(ctx, &values)
        }
    }
}

/// A cast; NULL stays NULL. The ones that point statements make often go without the settings.
pub fn convert(value: Datum, cast: &CastUdf, ctx: &StatementContext) -> Result<Datum> {
    match (&value, &cast.to) {
        _ if cast.rules.is_some() || cast.conversion.is_some() => cast.convert(&value, ctx),
        (Datum::Null, _) | (Datum::Numeric(_), SqlType::Numeric(None)) => Ok(value),
        // Sums and products take integers as numerics that have digits for all of them.
        (Datum::Int4(v), SqlType::Numeric(None | Some((10.., 0)))) => {
            Ok(Datum::Numeric(i64::from(*v).into()))
        }
        (Datum::Int8(v), SqlType::Numeric(None | Some((19.., 0)))) => {
            Ok(Datum::Numeric((*v).into()))
        }
        (Datum::Int4(v), SqlType::Int8) => Ok(Datum::Int8(i64::from(*v))),
        (Datum::Int4(v), SqlType::Float8) => Ok(Datum::Float8(f64::from(*v))),
        (Datum::Int4(v), SqlType::Text) if matches!(cast.from, SqlType::Int4) => {
            Ok(Datum::Text(itoa::Buffer::new().format(*v).into()))
        }
        (Datum::Int4(_), SqlType::Int4) | (Datum::Int8(_), SqlType::Int8) => Ok(value),
        (Datum::Text(_), SqlType::Text) if !matches!(cast.from, SqlType::Char(_)) => Ok(value),
        _ => cast.convert(&value, ctx),
    }
}
