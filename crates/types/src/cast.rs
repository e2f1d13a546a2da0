//! Casts between types: which are allowed where, and what they do.
//!
//! The table follows `pg_cast`: an *implicit* cast happens anywhere, an *assignment* cast when a value
//! is stored, an *explicit* cast only when it is written. Besides the table any type can be assigned
//! to a text type, and text can be cast explicitly to any type, both through the text form.

use crate::datetime::*;
use crate::interval::MICROS_PER_DAY;
use crate::packed::{self, citext::CITEXT};
use crate::text::{
    FormatContext, fit_char, fit_name, fit_varchar, internal_char, internal_char_byte,
};
use crate::{Array, Datum, Error, Jsonb, Numeric, Result, SqlState, SqlType, json};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Where a cast may happen. Ordered: what is allowed implicitly is allowed everywhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

/// Significant decimal digits that every double, or float, keeps.
const FLOAT8_DIGITS: usize = 15;
const FLOAT4_DIGITS: usize = 6;

/// The least explicit context in which `from` can be cast to `to`; `None` if there is no cast.
pub fn can_cast(from: &SqlType, to: &SqlType) -> Option<CastContext> {
    use CastContext::*;
    use SqlType as T;
    if from.same_base(to) || matches!(from, T::Unknown) {
        return Some(Implicit);
    }
    if from.collation().or(to.collation()).is_some() {
        return can_cast(&from.uncollated(), &to.uncollated());
    }
    // Whether the fields fit is seen when they are converted.
    if from.is_record() && to.is_record() {
        return (from.same_base(&T::Record) || to.same_base(&T::Record)).then_some(Implicit);
    }
    if matches!(to, T::Void | T::Record | T::Unknown) || *from == T::Void && !to.is_string() {
        return None;
    }
    if let Some(context) = number_cast(from, to) {
        return Some(context);
    }
    if let Some((context, _)) = packed::cast_between(from, to) {
        return Some(context);
    }
    let text_like = |t: &T| matches!(t, T::Text | T::Varchar(_) | T::Char(_));
    let context = match (from, to) {
        (T::Bool, T::Int4) | (T::Int4, T::Bool) => Explicit,
        (T::Int4, T::InternalChar) | (T::InternalChar, T::Int4) => Explicit,
        (T::Bytea, t) | (t, T::Bytea) if t.is_integer() => Explicit,
        (T::InternalChar, T::Text) | (T::Name, T::Text) => Implicit,
        (a, b) if text_like(a) && text_like(b) => Implicit,
        (a, T::Name) if text_like(a) => Implicit,
        (a, T::InternalChar) if text_like(a) => Assignment,
        (T::Text | T::Varchar(_), T::Regclass) => Implicit,
        (T::Date, T::Timestamp(_) | T::TimestampTz(_)) | (T::Timestamp(_), T::TimestampTz(_)) => {
            Implicit
        }
        (T::TimestampTz(_), T::Timestamp(_)) => Assignment,
        (T::Timestamp(_) | T::TimestampTz(_), T::Date | T::Time(_)) => Assignment,
        (T::Time(_), T::Interval(_)) => Implicit,
        (T::Interval(_), T::Time(_)) => Assignment,
        (T::Json, T::Jsonb) | (T::Jsonb, T::Json) => Assignment,
        (T::Jsonb, T::Bool) => Explicit,
        (T::Jsonb, t) if t.is_numeric() => Explicit,
        (T::Int2Vector, T::Array(e)) => return can_cast(&T::Int2, e),
        (T::OidVector, T::Array(e)) => return can_cast(&T::Oid, e),
        (T::Array(a), T::Array(b)) => return can_cast(a, b),
        (_, b) if b.is_string() || CITEXT.is(b) => Assignment,
        (a, _) if a.is_string() || CITEXT.is(a) => Explicit,
        _ => return None,
    };
    Some(context)
}

/// The casts among numbers and object ids.
fn number_cast(from: &SqlType, to: &SqlType) -> Option<CastContext> {
    use CastContext::*;
    let rank = |t: &SqlType| match t {
        SqlType::Int2 => Some(0),
        SqlType::Int4 => Some(1),
        SqlType::Int8 => Some(2),
        SqlType::Numeric(_) => Some(3),
        SqlType::Float4 => Some(4),
        SqlType::Float8 => Some(5),
        _ => None,
    };
    match (rank(from), rank(to)) {
        (Some(a), Some(b)) => Some(if a < b { Implicit } else { Assignment }),
        (Some(_), None) if from.is_integer() && to.is_oid() => Some(Implicit),
        (None, Some(_)) if from.is_oid() && matches!(to, SqlType::Int4 | SqlType::Int8) => {
            Some(Assignment)
        }
        _ if from.is_oid() && to.is_oid() => {
            let plain = matches!(from, SqlType::Oid) || matches!(to, SqlType::Oid);
            use SqlType::{Regoper, Regoperator, Regproc, Regprocedure};
            let is_same_kind = matches!(
                (from, to),
                (Regproc | Regprocedure, Regproc | Regprocedure)
                    | (Regoper | Regoperator, Regoper | Regoperator)
            );
            (plain || is_same_kind).then_some(Implicit)
        }
        _ => None,
    }
}

fn cannot(from: &SqlType, to: &SqlType) -> Error {
    Error::new(
        SqlState::CANNOT_COERCE,
        format!(
            "cannot cast type {} to {}",
            from.bare_name(),
            to.bare_name()
        ),
    )
}

fn out_of_range(type_name: &str) -> Error {
    Error::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("{type_name} out of range"),
    )
}

/// Casts a value of type `from` to `to`. NULL stays NULL. 42846 if there is no such cast in
/// `context`; 22003 and its kin if the value does not fit.
pub fn cast(
    datum: Datum,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    ctx: &FormatContext,
) -> Result<Datum> {
    if can_cast(from, to).is_none_or(|needed| needed > context) {
        return Err(cannot(from, to));
    }
    cast_value(datum, from, to, context, ctx)
}

fn cast_value(
    datum: Datum,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    ctx: &FormatContext,
) -> Result<Datum> {
    if datum.is_null() {
        return Ok(Datum::Null);
    }
    if from == to {
        return Ok(datum);
    }
    // A collation changes nothing in a cast.
    if let Datum::Packed(own) = &datum
        && let Some(plain) = datum.uncollated()
    {
        return cast_value(plain, &own.kind.sql_type().uncollated(), to, context, ctx);
    }
    if let (SqlType::Packed(own), Some(_)) = (to, to.collation()) {
        let text = cast_value(datum, from, &to.uncollated(), context, ctx)?;
        return Ok(own
            .kind()
            .datum(text.any_text().unwrap_or_default().as_bytes()));
    }
    if matches!(datum, Datum::Packed(_)) || matches!(to, SqlType::Packed(_)) {
        return cast_packed(datum, from, to, context, ctx);
    }
    if to.is_string() {
        return to_string_type(datum, from, to, context, ctx);
    }
    match (&datum, to) {
        (Datum::Text(text), SqlType::Int4) if *from == SqlType::InternalChar => {
            Ok(Datum::Int4(i32::from(internal_char_byte(text) as i8)))
        }
        // Only in a literal do the fields of the type say what a number without a unit means.
        (Datum::Text(text), SqlType::Interval(Some(_))) => {
            Ok(Datum::parse_text(text, &SqlType::Interval(None), ctx)?.fit_time(to))
        }
        (Datum::Text(text), _) => {
            // Blank padding is no part of a char(n)'s value.
            let text = match from {
                SqlType::Char(_) => text.trim_end_matches(' '),
                _ => text,
            };
            Datum::parse_text(text, to, ctx)
        }
        (Datum::Jsonb(value), _) => from_jsonb(value, datum_target(to), to, ctx),
        (Datum::Json(text), SqlType::Jsonb) => Ok(Datum::Jsonb(json::parse(text)?)),
        (Datum::Record(record), SqlType::Composite(to)) => record.cast(to, context, ctx),
        (Datum::Record(_), SqlType::Record) => Ok(datum),
        (Datum::Array(array), _) => cast_array(array, from, to, context, ctx),
        (Datum::Bool(v), SqlType::Int4) => Ok(Datum::Int4(i32::from(*v))),
        (Datum::Int4(v), SqlType::Bool) => Ok(Datum::Bool(*v != 0)),
        (Datum::Int2(v), SqlType::Bytea) => Ok(Datum::Bytea(v.to_be_bytes().to_vec().into())),
        (Datum::Int4(v), SqlType::Bytea) => Ok(Datum::Bytea(v.to_be_bytes().to_vec().into())),
        (Datum::Int8(v), SqlType::Bytea) => Ok(Datum::Bytea(v.to_be_bytes().to_vec().into())),
        (Datum::Bytea(v), SqlType::Int2) => Ok(Datum::Int2(i16::from_be_bytes(widened(v, to)?))),
        (Datum::Bytea(v), SqlType::Int4) => Ok(Datum::Int4(i32::from_be_bytes(widened(v, to)?))),
        (Datum::Bytea(v), SqlType::Int8) => Ok(Datum::Int8(i64::from_be_bytes(widened(v, to)?))),
        (Datum::Oid(v), SqlType::Int8) => Ok(Datum::Int8(i64::from(*v))),
        (Datum::Oid(v), SqlType::Int4) => Ok(Datum::Int4(*v as i32)),
        (Datum::Oid(_), t) if t.is_oid() => Ok(datum),
        (Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_), t) if t.is_oid() => to_oid(&datum),
        (
            Datum::Int2(_)
            | Datum::Int4(_)
            | Datum::Int8(_)
            | Datum::Float4(_)
            | Datum::Float8(_)
            | Datum::Numeric(_),
            _,
        ) => cast_number(&datum, to).ok_or_else(|| cannot(from, to))?,
        (
            Datum::Date(_)
            | Datum::Time(_)
            | Datum::Timestamp(_)
            | Datum::TimestampTz(_)
            | Datum::Interval(_),
            _,
        ) => cast_time(&datum, to, ctx)
            .ok_or_else(|| cannot(from, to))?
            .map(|value| value.fit_time(to)),
        _ if from.same_base(to) => Ok(datum),
        _ => Err(cannot(from, to)),
    }
}

/// To or from a packed type: by a cast of its own, or else through the text form.
fn cast_packed(
    datum: Datum,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    ctx: &FormatContext,
) -> Result<Datum> {
    if let Some((_, convert)) = packed::cast_between(from, to) {
        return cast_value(
            convert(&datum, to, ctx)?,
            &to.without_typmod(),
            to,
            context,
            ctx,
        );
    }
    let explicit = context == CastContext::Explicit;
    match to {
        SqlType::Packed(own) if from.same_base(to) => own.fit(datum, explicit),
        SqlType::Packed(own) => own.parse(&datum.to_text(from, ctx), ctx, explicit),
        _ => cast_value(
            Datum::Text(datum.to_text(from, ctx).into()),
            &SqlType::Text,
            to,
            context,
            ctx,
        ),
    }
}

fn to_string_type(
    datum: Datum,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    ctx: &FormatContext,
) -> Result<Datum> {
    let text: Arc<str> = match datum {
        Datum::Text(text)
            if matches!(from, SqlType::Char(_)) && !matches!(to, SqlType::Char(_)) =>
        {
            let trimmed = text.trim_end_matches(' ');
            if trimmed.len() == text.len() {
                text
            } else {
                trimmed.into()
            }
        }
        Datum::Text(text) => text,
        Datum::Bool(v) if *to != SqlType::InternalChar => if v { "true" } else { "false" }.into(),
        Datum::Int4(v) if *to == SqlType::InternalChar => {
            let byte = i8::try_from(v).map_err(|_| out_of_range("\"char\""))? as u8;
            internal_char(byte).into()
        }
        other => other.to_text(from, ctx).into(),
    };
    let cut = context == CastContext::Explicit;
    Ok(Datum::Text(match to {
        SqlType::Varchar(limit) => {
            let kept = fit_varchar(&text, *limit, cut)?;
            if kept.len() == text.len() {
                text
            } else {
                kept.into()
            }
        }
        SqlType::Char(limit) => fit_char(&text, *limit, cut)?,
        SqlType::Name => fit_name(&text).into(),
        SqlType::InternalChar => internal_char(internal_char_byte(&text)).into(),
        _ => text,
    }))
}

/// The bytes of an integer, with zeros before them if there are too few.
fn widened<const N: usize>(bytes: &[u8], to: &SqlType) -> Result<[u8; N]> {
    let zeros = N.checked_sub(bytes.len());
    let zeros = zeros.ok_or_else(|| out_of_range(&to.bare_name()))?;
    let mut all = [0; N];
    all[zeros..].copy_from_slice(bytes);
    Ok(all)
}

fn to_oid(datum: &Datum) -> Result<Datum> {
    match datum {
        Datum::Int2(v) => Ok(Datum::Oid(i32::from(*v) as u32)),
        Datum::Int4(v) => Ok(Datum::Oid(*v as u32)),
        Datum::Int8(v) => u32::try_from(*v)
            .map(Datum::Oid)
            .map_err(|_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "OID out of range")),
        _ => Err(Error::internal("not an integer")),
    }
}

/// Casts among numbers; `None` if `to` is no number.
fn cast_number(datum: &Datum, to: &SqlType) -> Option<Result<Datum>> {
    Some(match to {
        SqlType::Int2 => to_int(datum, "smallint").and_then(|v| {
            i16::try_from(v)
                .map(Datum::Int2)
                .map_err(|_| out_of_range("smallint"))
        }),
        SqlType::Int4 => to_int(datum, "integer").and_then(|v| {
            i32::try_from(v)
                .map(Datum::Int4)
                .map_err(|_| out_of_range("integer"))
        }),
        SqlType::Int8 => to_int(datum, "bigint").map(Datum::Int8),
        SqlType::Float4 => to_f32(datum).map(Datum::Float4),
        SqlType::Float8 => Ok(Datum::Float8(match datum {
            Datum::Int2(v) => f64::from(*v),
            Datum::Int4(v) => f64::from(*v),
            Datum::Int8(v) => *v as f64,
            Datum::Float4(v) => f64::from(*v),
            Datum::Float8(v) => *v,
            Datum::Numeric(v) => {
                let float = v.to_f64();
                if float.is_infinite() && v.is_finite() {
                    return Some(Err(Error::new(
                        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                        format!("\"{v}\" is out of range for type double precision"),
                    )));
                }
                float
            }
            _ => return None,
        })),
        SqlType::Numeric(typmod) => {
            let value = match datum {
                Datum::Int2(v) => Numeric::from(i64::from(*v)),
                Datum::Int4(v) => Numeric::from(*v),
                Datum::Int8(v) => Numeric::from(*v),
                Datum::Float4(v) => Numeric::from_f64(f64::from(*v), FLOAT4_DIGITS),
                Datum::Float8(v) => Numeric::from_f64(*v, FLOAT8_DIGITS),
                Datum::Numeric(v) => v.clone(),
                _ => return None,
            };
            match typmod {
                Some((precision, scale)) => {
                    value.apply_typmod(*precision, *scale).map(Datum::Numeric)
                }
                None => Ok(Datum::Numeric(value)),
            }
        }
        _ => return None,
    })
}

/// Numerics round half away from zero, floats half to even.
fn to_int(datum: &Datum, type_name: &str) -> Result<i64> {
    match datum {
        Datum::Int2(v) => Ok(i64::from(*v)),
        Datum::Int4(v) => Ok(i64::from(*v)),
        Datum::Int8(v) => Ok(*v),
        Datum::Float4(v) => float_to_int(f64::from(*v), type_name),
        Datum::Float8(v) => float_to_int(*v, type_name),
        Datum::Numeric(v) if v.is_finite() => v.to_i64().ok_or_else(|| out_of_range(type_name)),
        Datum::Numeric(v) => Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!(
                "cannot convert {} to {type_name}",
                if v.is_nan() { "NaN" } else { "infinity" }
            ),
        )),
        _ => Err(Error::internal("not a number")),
    }
}

fn float_to_int(value: f64, type_name: &str) -> Result<i64> {
    const TWO_TO_63: f64 = 9_223_372_036_854_775_808.0;
    let rounded = value.round_ties_even();
    // NaN is in no range.
    if (-TWO_TO_63..TWO_TO_63).contains(&rounded) {
        Ok(rounded as i64)
    } else {
        Err(out_of_range(type_name))
    }
}

fn to_f32(datum: &Datum) -> Result<f32> {
    let wide = match datum {
        Datum::Float4(v) => return Ok(*v),
        Datum::Int2(v) => return Ok(f32::from(*v)),
        Datum::Int4(v) => return Ok(*v as f32),
        Datum::Int8(v) => return Ok(*v as f32),
        Datum::Float8(v) => *v,
        Datum::Numeric(v) => v.to_f64(),
        _ => return Err(Error::internal("not a number")),
    };
    let narrow = wide as f32;
    let complaint = if narrow.is_infinite() && wide.is_finite() {
        "value out of range: overflow"
    } else if narrow == 0.0 && wide != 0.0 {
        "value out of range: underflow"
    } else {
        return Ok(narrow);
    };
    Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, complaint))
}

/// Casts among dates and times; `None` if there is no such cast.
fn cast_time(datum: &Datum, to: &SqlType, ctx: &FormatContext) -> Option<Result<Datum>> {
    let zone = &ctx.time_zone;
    Some(match (datum, to) {
        (Datum::Date(v), SqlType::Timestamp(_)) => date_to_timestamp(*v).map(Datum::Timestamp),
        (Datum::Date(v), SqlType::TimestampTz(_)) => {
            date_to_timestamp(*v).map(|local| Datum::TimestampTz(zone.to_utc(local)))
        }
        (Datum::Timestamp(v), SqlType::TimestampTz(_)) => Ok(Datum::TimestampTz(zone.to_utc(*v))),
        (Datum::TimestampTz(v), SqlType::Timestamp(_)) => Ok(Datum::Timestamp(zone.to_local(*v))),
        (Datum::Timestamp(v), SqlType::Date) => Ok(Datum::Date(timestamp_to_date(*v))),
        (Datum::TimestampTz(v), SqlType::Date) => {
            Ok(Datum::Date(timestamp_to_date(zone.to_local(*v))))
        }
        (Datum::Timestamp(v), SqlType::Time(_)) => Ok(time_of(*v)),
        (Datum::TimestampTz(v), SqlType::Time(_)) => Ok(time_of(zone.to_local(*v))),
        (Datum::Time(v), SqlType::Interval(_)) => {
            Ok(Datum::Interval(crate::Interval::new(0, 0, *v)))
        }
        (Datum::Interval(v), SqlType::Time(_)) if !v.is_finite() => Err(Error::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            "cannot convert infinite interval to time",
        )),
        (Datum::Interval(v), SqlType::Time(_)) => {
            Ok(Datum::Time(v.micros.rem_euclid(MICROS_PER_DAY)))
        }
        (Datum::Date(_), SqlType::Date)
        | (Datum::Time(_), SqlType::Time(_))
        | (Datum::Timestamp(_), SqlType::Timestamp(_))
        | (Datum::TimestampTz(_), SqlType::TimestampTz(_))
        | (Datum::Interval(_), SqlType::Interval(_)) => Ok(datum.clone()),
        _ => return None,
    })
}

/// The time of day; infinities have none.
fn time_of(local: i64) -> Datum {
    if timestamp_is_finite(local) {
        Datum::Time(local.rem_euclid(MICROS_PER_DAY))
    } else {
        Datum::Null
    }
}

/// How errors name the target of a cast from `jsonb`.
fn datum_target(to: &SqlType) -> String {
    to.bare_name()
}

fn from_jsonb(value: &Jsonb, target: String, to: &SqlType, ctx: &FormatContext) -> Result<Datum> {
    match (value, to) {
        (_, SqlType::Json) => {
            let text = Datum::Jsonb(value.clone()).to_text(&SqlType::Jsonb, ctx);
            Ok(Datum::Json(text.into()))
        }
        (_, SqlType::Jsonb) => Ok(Datum::Jsonb(value.clone())),
        (Jsonb::Null, _) => Ok(Datum::Null),
        (Jsonb::Bool(v), SqlType::Bool) => Ok(Datum::Bool(*v)),
        (Jsonb::Number(n), t) if t.is_numeric() => cast_number(&Datum::Numeric(n.clone()), t)
            .unwrap_or_else(|| Err(Error::internal("not a number"))),
        _ => {
            let kind = match value {
                Jsonb::Null => "null",
                Jsonb::Bool(_) => "boolean",
                Jsonb::Number(_) => "numeric",
                Jsonb::String(_) => "string",
                Jsonb::Array(_) => "array",
                Jsonb::Object(_) => "object",
            };
            Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("cannot cast jsonb {kind} to type {target}"),
            ))
        }
    }
}

fn cast_array(
    array: &Arc<Array>,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    ctx: &FormatContext,
) -> Result<Datum> {
    let element_type = to.element_type().ok_or_else(|| cannot(from, to))?;
    let own = match from.without_array() {
        // An array that was made of such values takes them for texts.
        padded @ SqlType::Char(_) => padded,
        _ => &array.element_type,
    };
    if element_type == *own {
        return Ok(Datum::Array(array.clone()));
    }
    let elements = array
        .elements
        .iter()
        .map(|e| cast_value(e.clone(), own, &element_type, context, ctx))
        .collect::<Result<Vec<_>>>()?;
    Ok(Datum::Array(Arc::new(Array {
        element_type,
        dims: array.dims.clone(),
        elements,
    })))
}

#[cfg(test)]
mod tests;
