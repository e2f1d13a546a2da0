//! Functions that stand for forms of SQL: OVERLAPS, TABLESAMPLE, assignments to elements.

use super::define::*;
use super::{Registry, Volatility};
use crate::context::StatementContext;
use md5::{Digest, Md5};
use std::sync::Arc;
use types::packed::{Value, hstore::Hstore};
use types::{Array, Datum, Error, Jsonb, Result, SqlState};

/// Whether the row with a key is in a sample of so many percent, for a seed or by chance.
pub(crate) const SAMPLED: &str = "is sampled";
/// An array with the one element of another at the subscripts.
pub(crate) const WITH_ELEMENT: &str = "with element";
/// An array with the elements of another between the bounds: see [`syntax::WITH_SLICE`].
pub(crate) const WITH_SLICE: &str = "with slice";
/// A document with a value at the end of a path, which is made as far as it is missing.
pub(crate) const WITH_MEMBER: &str = "with member";
/// An `hstore`, or NULL for an empty one, with a value at a key.
pub(crate) const WITH_PAIR: &str = "with pair";

/// An assignment far behind the end of a JSON array fills it with nulls, up to so many elements; guards memory.
const MAX_FILLED: usize = 1 << 20;

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    d.nullable("with pair(hstore, text, text) hstore", with_pair);
    for signature in [
        "overlaps(timestamptz, timestamptz, timestamptz, timestamptz) bool",
        "overlaps(timestamp, timestamp, timestamp, timestamp) bool",
        "overlaps(time, time, time, time) bool",
    ] {
        d.nullable(signature, |_, args| {
            Ok(overlaps(args).map_or(Datum::Null, Datum::Bool))
        });
    }
    d.nullable(
        "with element(anyarray, anyarray, variadic int4) anyarray",
        |_, args| {
            let value = array(args, 1)?;
            let subscripts =
                (2..args.len()).map(|at| int4(args, at).map_err(|_| null_subscript("array")));
            let subscripts = subscripts.collect::<Result<Vec<_>>>()?;
            let whole = array(args, 0).unwrap_or_else(|_| {
                Arc::new(Array::from_elements(value.element_type.clone(), Vec::new()))
            });
            Ok(Datum::Array(Arc::new(
                whole.assign(&subscripts, value.subscript(&[1]))?,
            )))
        },
    );
    d.nullable(
        "with slice(anyarray, anyarray, variadic int4) anyarray",
        |_, args| {
            let bound = |at: usize, open: i32| {
                int4(args, at)
                    .map(|it| (it != open).then_some(it))
                    .map_err(|_| null_subscript("array"))
            };
            let bounds = (2..args.len())
                .step_by(2)
                .map(|at| Ok((bound(at, i32::MIN)?, bound(at + 1, i32::MAX)?)));
            let bounds = bounds.collect::<Result<Vec<_>>>()?;
            let empty = |element| Arc::new(Array::from_elements(element, Vec::new()));
            Ok(Datum::Array(
                match (array(args, 0).ok(), array(args, 1).ok()) {
                    (whole, Some(source)) => {
                        let whole = whole.unwrap_or_else(|| empty(source.element_type.clone()));
                        Arc::new(whole.assign_slice(&bounds, &source)?)
                    }
                    (whole, None) => whole.unwrap_or_else(|| empty(types::SqlType::Text)),
                },
            ))
        },
    );
    d.nullable(
        "with member(jsonb, jsonb, variadic any) jsonb",
        |_, args| assign_member(args),
    );
    let mut d = Definitions::new(registry, Volatility::Volatile);
    d.nullable("is sampled(bytea, float8, float8) bool", |context, args| {
        let percent = float8(args, 1)
            .ok()
            .filter(|percent| (0.0..=100.0).contains(percent));
        let percent = percent.ok_or_else(|| {
            Error::new(
                SqlState(*b"2202H"),
                "sample percentage must be between 0 and 100",
            )
        })?;
        let drawn = match float8(args, 2) {
            Ok(seed) => {
                let hash = Md5::new()
                    .chain_update(seed.to_be_bytes())
                    .chain_update(bytea(args, 0)?)
                    .finalize();
                u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
            }
            Err(_) => context.env.rng.next_u64() as u32,
        };
        Ok(Datum::Bool(
            f64::from(drawn) < percent / 100.0 * 2_f64.powi(32),
        ))
    });
}

fn with_pair(_: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let Some(key) = args[1].as_str() else {
        return Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "hstore subscript in assignment must not be null",
        ));
    };
    let mut whole = match &args[0] {
        Datum::Null => Hstore(Default::default()),
        given => Hstore::unpack(given)?,
    };
    whole
        .0
        .insert(key.into(), args[2].as_str().map(String::from));
    Ok(whole.pack())
}

/// Periods are half open, or one instant; their ends may come in any order. `None`: a missing end leaves it open.
fn overlaps(ends: &[Datum]) -> Option<bool> {
    let period = |at: usize| match (&ends[at], &ends[at + 1]) {
        (Datum::Null, Datum::Null) => None,
        (known, Datum::Null) | (Datum::Null, known) => Some((known, None)),
        (a, b) if a.compare(b).is_gt() => Some((b, Some(a))),
        (a, b) => Some((a, Some(b))),
    };
    let (mut first, mut second) = (period(0)?, period(2)?);
    match first.0.compare(second.0) {
        std::cmp::Ordering::Equal => return first.1.and(second.1).map(|_| true),
        std::cmp::Ordering::Greater => std::mem::swap(&mut first, &mut second),
        std::cmp::Ordering::Less => {}
    }
    match second.0.compare(first.1?).is_lt() {
        true => Some(true),
        false => second.1.map(|_| false),
    }
}

fn null_subscript(of: &str) -> Error {
    Error::new(
        SqlState::NULL_VALUE_NOT_ALLOWED,
        format!("{of} subscript in assignment must not be null"),
    )
}

/// From a `jsonb`, a value and subscripts to the `jsonb` that has the value there.
pub(crate) fn assign_member(args: &[Datum]) -> Result<Datum> {
    if args.len() > types::jsonb::MAX_DEPTH {
        return Err(invalid("too many subscripts"));
    }
    let value = jsonb(args, 1).unwrap_or(Jsonb::Null);
    with_member(jsonb(args, 0).ok().as_ref(), &args[2..], value).map(Datum::Jsonb)
}

fn with_member(document: Option<&Jsonb>, path: &[Datum], value: Jsonb) -> Result<Jsonb> {
    let Some((step, rest)) = path.split_first() else {
        return Ok(value);
    };
    let key = match step {
        Datum::Int4(number) => number.to_string(),
        other => other
            .as_str()
            .ok_or_else(|| null_subscript("jsonb"))?
            .to_string(),
    };
    let number = key.parse::<i32>().ok();
    let empty = match number {
        Some(_) => Jsonb::array(Vec::new()),
        None => Jsonb::object(Vec::new()),
    };
    let document = document.unwrap_or(&empty);
    match document {
        Jsonb::Object(_) => document.set(
            &[&key],
            &with_member(document.get(&key), rest, value)?,
            true,
        ),
        Jsonb::Array(items) => {
            let number = number.ok_or_else(|| {
                Error::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("path element is not an integer: \"{key}\""),
                )
            })?;
            let at = usize::try_from(number)
                .ok()
                .or_else(|| items.len().checked_sub(number.unsigned_abs() as usize));
            let at = at
                .filter(|at| *at < items.len() + MAX_FILLED)
                .ok_or_else(|| invalid(format!("path element is out of range: {key}")))?;
            let mut filled = items.to_vec();
            filled.resize(items.len().max(at + 1), Jsonb::Null);
            Jsonb::array(filled).set(
                &[at.to_string()],
                &with_member(items.get(at), rest, value)?,
                true,
            )
        }
        _ => Err(invalid("cannot replace existing key")
            .detail("The path assumes key is a composite object, but it is a scalar value.")),
    }
}
