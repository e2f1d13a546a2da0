//! Ranges (PostgreSQL's manual, section 9.20).

use crate::functions::Evaluate;
use crate::functions::define::*;
use crate::functions::typed::typed;
use types::datetime::{
    DATE_INFINITY, DATE_NEG_INFINITY, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY,
};
use types::packed::range::{self, Cut, Range};
use types::packed::{Kind, Value};
use types::{Datum, Error, Numeric, Result, SqlState, SqlType};

/// A built-in range contains no value below the first, or above the second. NULL for an empty one.
pub const LEAST_ELEMENT: Evaluate =
    typed!(|it: Range| (it.cuts.as_ref()).map(|cuts| value_at(&cuts.0, it.kind())));
pub const GREATEST_ELEMENT: Evaluate =
    typed!(|it: Range| (it.cuts.as_ref()).map(|cuts| value_at(&cuts.1, it.kind())));

/// At an end, the least or the greatest value of the range's subtype.
fn value_at(cut: &Cut, kind: &Kind) -> Datum {
    let [least, greatest] = match (cut, range::subtype(kind)) {
        (Cut::At { value, .. }, _) => return value.0.clone(),
        (_, SqlType::Int4) => [i32::MIN, i32::MAX].map(Datum::Int4),
        (_, SqlType::Int8) => [i64::MIN, i64::MAX].map(Datum::Int8),
        (_, SqlType::Date) => [DATE_NEG_INFINITY, DATE_INFINITY].map(Datum::Date),
        (_, SqlType::Timestamp(_)) => {
            [TIMESTAMP_NEG_INFINITY, TIMESTAMP_INFINITY].map(Datum::Timestamp)
        }
        (_, SqlType::TimestampTz(_)) => {
            [TIMESTAMP_NEG_INFINITY, TIMESTAMP_INFINITY].map(Datum::TimestampTz)
        }
        _ => [Numeric::NEG_INFINITY, Numeric::NAN].map(Datum::Numeric),
    };
    if *cut == Cut::Bottom { least } else { greatest }
}

pub(super) fn register(d: &mut Definitions<'_>) {
    constructors(d);
    operators(d);
    d.of_ranges(
        "lower(int4range) int4",
        typed!(|a: Range| a.cuts.map(|cuts| cuts.0.value().clone())),
    );
    d.of_ranges(
        "upper(int4range) int4",
        typed!(|a: Range| a.cuts.map(|cuts| cuts.1.value().clone())),
    );
    d.of_ranges(
        "isempty(int4range) bool",
        typed!(|a: Range| a.cuts.is_none()),
    );
    d.of_ranges(
        "lower_inc(int4range) bool",
        typed!(|a: Range| a.included().0),
    );
    d.of_ranges(
        "upper_inc(int4range) bool",
        typed!(|a: Range| a.included().1),
    );
    d.of_ranges(
        "lower_inf(int4range) bool",
        typed!(|a: Range| matches!(a.cuts, Some((Cut::Bottom, _)))),
    );
    d.of_ranges(
        "upper_inf(int4range) bool",
        typed!(|a: Range| matches!(a.cuts, Some((_, Cut::Top)))),
    );
    d.of_ranges(
        "range_merge(int4range, int4range) int4range",
        typed!(|a: Range, b: Range| merged(a, b)),
    );
}

fn constructors(d: &mut Definitions<'_>) {
    // That of a type which a user made: its first argument is any range of the type.
    d.nullable("range like(variadic any) int4range", |_, args| match args {
        [model, bounds @ ..] if bounds.len() >= 2 => {
            construct(Range::unpack(model)?.kind(), bounds)
        }
        _ => Err(invalid("a range has two bounds")),
    });
    for signature in [
        "int4range(int4, int4) int4range",
        "int4range(int4, int4, text) int4range",
    ] {
        d.nullable(signature, |_, args| construct(&range::INT4RANGE, args));
    }
    for signature in [
        "int8range(int8, int8) int8range",
        "int8range(int8, int8, text) int8range",
    ] {
        d.nullable(signature, |_, args| construct(&range::INT8RANGE, args));
    }
    for signature in [
        "numrange(numeric, numeric) numrange",
        "numrange(numeric, numeric, text) numrange",
    ] {
        d.nullable(signature, |_, args| construct(&range::NUMRANGE, args));
    }
    for signature in [
        "daterange(date, date) daterange",
        "daterange(date, date, text) daterange",
    ] {
        d.nullable(signature, |_, args| construct(&range::DATERANGE, args));
    }
    for signature in [
        "tsrange(timestamp, timestamp) tsrange",
        "tsrange(timestamp, timestamp, text) tsrange",
    ] {
        d.nullable(signature, |_, args| construct(&range::TSRANGE, args));
    }
    for signature in [
        "tstzrange(timestamptz, timestamptz) tstzrange",
        "tstzrange(timestamptz, timestamptz, text) tstzrange",
    ] {
        d.nullable(signature, |_, args| construct(&range::TSTZRANGE, args));
    }
}

fn operators(d: &mut Definitions<'_>) {
    d.of_ranges(
        "op @>(int4range, int4) bool",
        typed!(|a: Range, value: &Datum| a.contains(value)),
    );
    d.of_ranges(
        "op <@(int4, int4range) bool",
        typed!(|value: &Datum, a: Range| a.contains(value)),
    );
    d.of_ranges(
        "op @>(int4range, int4range) bool",
        typed!(|a: Range, b: Range| contains(&a, &b)),
    );
    d.of_ranges(
        "op <@(int4range, int4range) bool",
        typed!(|a: Range, b: Range| contains(&b, &a)),
    );
    d.of_ranges(
        "op &&(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.0 < b.1 && b.0 < a.1)),
    );
    d.of_ranges(
        "op <<(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.1 <= b.0)),
    );
    d.of_ranges(
        "op >>(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.0 >= b.1)),
    );
    d.of_ranges(
        "op &<(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.1 <= b.1)),
    );
    d.of_ranges(
        "op &>(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.0 >= b.0)),
    );
    d.of_ranges(
        "op -|-(int4range, int4range) bool",
        typed!(|a: Range, b: Range| both(&a, &b, |a, b| a.1 == b.0 || b.1 == a.0)),
    );
    d.of_ranges(
        "op +(int4range, int4range) int4range",
        typed!(|a: Range, b: Range| union(a, b)?),
    );
    d.of_ranges(
        "op *(int4range, int4range) int4range",
        typed!(|a: Range, b: Range| intersection(&a, &b)),
    );
    d.of_ranges(
        "op -(int4range, int4range) int4range",
        typed!(|a: Range, b: Range| difference(a, &b)?),
    );
}

fn construct(kind: &'static Kind, args: &[Datum]) -> Result<Datum> {
    let flags = args.get(2).map_or(Some("[)"), Datum::as_str);
    let included = match flags.map(str::as_bytes) {
        Some([lower @ (b'[' | b'('), upper @ (b']' | b')')]) => (*lower == b'[', *upper == b']'),
        Some(_) => return Err(Error::syntax("invalid range bound flags")),
        None => {
            return Err(exception(
                "range constructor flags argument must not be null",
            ));
        }
    };
    Ok(Range::new(kind, args[0].clone(), args[1].clone(), included)?.pack())
}

/// False if either is empty.
pub(super) fn both(a: &Range, b: &Range, test: impl Fn(&(Cut, Cut), &(Cut, Cut)) -> bool) -> bool {
    a.cuts
        .as_ref()
        .zip(b.cuts.as_ref())
        .is_some_and(|(a, b)| test(a, b))
}

fn contains(a: &Range, b: &Range) -> bool {
    b.cuts.is_none() || both(a, b, |a, b| a.0 <= b.0 && b.1 <= a.1)
}

fn merged(a: Range, b: Range) -> Range {
    match (&a.cuts, &b.cuts) {
        (Some((a0, a1)), Some((b0, b1))) => a.between(a0.min(b0), a1.max(b1)),
        (None, _) => b,
        _ => a,
    }
}

fn union(a: Range, b: Range) -> Result<Range> {
    match both(&a, &b, |a, b| a.1 < b.0 || b.1 < a.0) {
        true => Err(exception("result of range union would not be contiguous")),
        false => Ok(merged(a, b)),
    }
}

fn intersection(a: &Range, b: &Range) -> Range {
    match (&a.cuts, &b.cuts) {
        (Some((a0, a1)), Some((b0, b1))) => a.between(a0.max(b0), a1.min(b1)),
        _ => Range::empty(a.kind()),
    }
}

fn difference(a: Range, b: &Range) -> Result<Range> {
    let (Some((a0, a1)), Some((b0, b1))) = (&a.cuts, &b.cuts) else {
        return Ok(a);
    };
    match (a0 < b0, b1 < a1) {
        (true, true) => Err(exception(
            "result of range difference would not be contiguous",
        )),
        (true, false) => Ok(a.between(a0, a1.min(b0))),
        _ => Ok(a.between(a0.max(b1), a1)),
    }
}

fn exception(message: &str) -> Error {
    Error::new(SqlState::DATA_EXCEPTION, message)
}
