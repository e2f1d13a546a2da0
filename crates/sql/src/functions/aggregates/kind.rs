//! What each of our aggregates makes of the rows of a group.

use super::fold::Fold;
use super::folded::FoldKind;
use crate::functions::json::JsonWriter;
use crate::functions::packed::Bitwise;
use crate::functions::records::ON_A_NEW_LINE;
use crate::functions::sql_json::duplicate_key;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::packed::{Value, bits::Bits, multirange::Multirange};
use types::{Datum, Error, FormatContext, Jsonb, Result, SqlState, SqlType};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    JsonArray,
    JsonbArray,
    JsonObject,
    JsonbObject,
    /// One of those four without the rows whose value is NULL if `strict`, and with no key twice if `unique`.
    Sifted {
        plain: &'static Kind,
        strict: bool,
        unique: bool,
    },
    Any,
    CountPairs,
    Mode,
    Discrete,
    Continuous,
    Array,
    /// `array_agg` of arrays.
    Nested,
    RangeUnion,
    RangeIntersection,
    /// `string_agg`: each value but the first with its separator before it.
    Joined,
    Sum(FoldKind),
    Xor,
    /// `bit_and` and its kin over bit strings.
    Bits(Bitwise),
}

/// A row of a group: the call's arguments.
pub(super) type Arguments = Vec<Datum>;
/// Gives the value at a place of their order.
type Sorted<'s> = &'s dyn Fn(usize) -> Result<Datum>;

impl Kind {
    /// Whether a row counts for nothing because of a NULL.
    pub fn passes_over(self, row: &[Datum]) -> bool {
        match self {
            Kind::JsonArray
            | Kind::JsonbArray
            | Kind::JsonObject
            | Kind::JsonbObject
            | Kind::Sifted { .. }
            | Kind::Nested
            | Kind::Array => false,
            Kind::Joined => row.first().is_none_or(Datum::is_null),
            _ => row.iter().any(Datum::is_null),
        }
    }

    /// The arguments by which DISTINCT tells rows apart.
    pub fn distinct_by(self, row: &[Datum]) -> &[Datum] {
        match self {
            // Behind the fraction.
            Kind::Discrete | Kind::Continuous => row.get(1..).unwrap_or_default(),
            _ => row,
        }
    }

    /// The result of `Discrete` or `Continuous` over `count` values, one at least.
    pub fn percentiles(
        self,
        fractions: Datum,
        count: usize,
        sorted: Sorted<'_>,
        returns: &SqlType,
    ) -> Result<Datum> {
        percentiles(fractions, returns, &|fraction| match self {
            Kind::Continuous => continuous(count, sorted, fraction),
            _ => sorted(((fraction * count as f64).ceil() as usize).clamp(1, count) - 1),
        })
    }

    /// The result, of type `returns`, over the rows in their order.
    pub fn finish(self, rows: &[Arguments], returns: &SqlType) -> Result<Datum> {
        if self == Kind::CountPairs {
            return Ok(Datum::Int8(rows.len() as i64));
        }
        let Some(first) = rows.first() else {
            return Ok(Datum::Null);
        };
        match self {
            Kind::JsonArray | Kind::JsonbArray | Kind::JsonObject | Kind::JsonbObject => {
                self.document(rows)
            }
            Kind::Sifted {
                plain,
                strict,
                unique,
            } => {
                let mut keys = BTreeSet::new();
                for key in rows
                    .iter()
                    .filter(|_| unique)
                    .filter_map(|row| row[0].as_str())
                {
                    if !keys.insert(key) {
                        return Err(duplicate_key((*plain == Kind::JsonObject).then_some(key)));
                    }
                }
                // A key that is NULL stays an error.
                let is_absent = |row: &Arguments| match row.as_slice() {
                    [key, value] => !key.is_null() && value.is_null(),
                    element => element.iter().any(Datum::is_null),
                };
                let shown = rows.iter().filter(|row| !(strict && is_absent(row)));
                plain.document(&shown.cloned().collect::<Vec<_>>())
            }
            Kind::Any => value(first, 0),
            Kind::Mode => mode(rows),
            Kind::Nested => nested(rows),
            Kind::RangeUnion => {
                let values = rows.iter().skip(1).flatten();
                Ok(Multirange::of(&value(first, 0)?)?.with_all(values)?.pack())
            }
            Kind::RangeIntersection => intersection(value(first, 0)?, rows),
            Kind::Discrete | Kind::Continuous => self.percentiles(
                value(first, 0)?,
                rows.len(),
                &|at| value(&rows[at], 1),
                returns,
            ),
            Kind::Array => {
                let element = returns
                    .element_type()
                    .ok_or_else(|| Error::internal("array_agg of no array"))?;
                let items: Result<Vec<Datum>> = rows.iter().map(|row| value(row, 0)).collect();
                Ok(Datum::Array(Arc::new(types::Array::from_elements(
                    element, items?,
                ))))
            }
            Kind::Joined => joined(rows, returns),
            Kind::Sum(kind) => {
                let mut sum = Fold::new(kind, false);
                for row in rows {
                    sum.add(value(row, 0)?)?;
                }
                sum.finish()
            }
            Kind::Xor => {
                let values = rows.iter().filter_map(|row| row.first()?.as_i64());
                let bits = values.fold(0, |all, it| all ^ it);
                Ok(match returns {
                    SqlType::Int2 => Datum::Int2(bits as i16),
                    SqlType::Int4 => Datum::Int4(bits as i32),
                    _ => Datum::Int8(bits),
                })
            }
            Kind::Bits(operation) => {
                let mut all = Bits::fixed(Bits::unpack(&value(first, 0)?)?.bits);
                for other in rows.iter().skip(1).flatten() {
                    all = operation.of(all, Bits::unpack(other)?)?;
                }
                Ok(all.pack())
            }
            Kind::CountPairs => Ok(Datum::Null),
        }
    }

    /// The array or object of an aggregate of JSON.
    fn document(self, rows: &[Arguments]) -> Result<Datum> {
        match self {
            Kind::JsonArray => json_array(rows),
            Kind::JsonObject => json_object(rows),
            Kind::JsonbArray => {
                let items: Result<Vec<Jsonb>> = rows.iter().map(|row| member(row, 0)).collect();
                Ok(Datum::Jsonb(Jsonb::array(items?)))
            }
            _ => {
                let mut members = Vec::with_capacity(rows.len());
                for row in rows {
                    members.push((key(row)?, member(row, 1)?));
                }
                Ok(Datum::Jsonb(Jsonb::object(members)))
            }
        }
    }
}

fn value(row: &Arguments, index: usize) -> Result<Datum> {
    row.get(index)
        .cloned()
        .ok_or_else(|| Error::internal("an aggregate without its argument"))
}

/// A `jsonb` argument; SQL's NULL is JSON's.
fn member(row: &Arguments, index: usize) -> Result<Jsonb> {
    match value(row, index)? {
        Datum::Null => Ok(Jsonb::Null),
        Datum::Jsonb(value) => Ok(value),
        _ => Err(Error::internal("an aggregate of jsonb over something else")),
    }
}

fn key(row: &Arguments) -> Result<Arc<str>> {
    match value(row, 0)? {
        Datum::Text(key) => Ok(key),
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "field name must not be null",
        )),
    }
}

fn json_array(rows: &[Arguments]) -> Result<Datum> {
    let format = FormatContext::default();
    let mut writer = JsonWriter {
        format: &format,
        out: b"[".to_vec(),
    };
    for (at, row) in rows.iter().enumerate() {
        if at > 0 {
            writer.out.extend_from_slice(b", ");
        }
        let element = value(row, 0)?;
        match element
            .as_str()
            .and_then(|text| text.strip_prefix(ON_A_NEW_LINE))
        {
            Some(text) if at > 0 => writer.out.extend("\n ".bytes().chain(text.bytes())),
            Some(text) => writer.out.extend(text.bytes()),
            None => writer.value(&element)?,
        }
    }
    writer.out.push(b']');
    Ok(writer.finish())
}

fn json_object(rows: &[Arguments]) -> Result<Datum> {
    let format = FormatContext::default();
    let mut writer = JsonWriter {
        format: &format,
        out: b"{ ".to_vec(),
    };
    for (at, row) in rows.iter().enumerate() {
        if at > 0 {
            writer.out.extend_from_slice(b", ");
        }
        let key = key(row).map_err(|_| null_key())?;
        writer.key(&Datum::Text(key))?;
        writer.out.extend_from_slice(b" : ");
        writer.value(&value(row, 1)?)?;
    }
    writer.out.extend_from_slice(b" }");
    Ok(writer.finish())
}

/// Texts or bytes in one.
fn joined(rows: &[Arguments], returns: &SqlType) -> Result<Datum> {
    let mut whole = Vec::new();
    for (at, row) in rows.iter().enumerate() {
        let parts: &[usize] = if at > 0 { &[1, 0] } else { &[0] };
        for part in parts {
            match value(row, *part)? {
                Datum::Text(text) => whole.extend_from_slice(text.as_bytes()),
                Datum::Bytea(bytes) => whole.extend_from_slice(&bytes),
                Datum::Packed(text) => whole.extend_from_slice(&text.bytes),
                _ => {}
            }
        }
    }
    if *returns == SqlType::Bytea {
        return Ok(Datum::Bytea(whole.into()));
    }
    let text = String::from_utf8(whole).map_err(|_| Error::internal("texts that are none"))?;
    Ok(Datum::Text(text.into()))
}

fn null_key() -> Error {
    Error::new(
        SqlState::NULL_VALUE_NOT_ALLOWED,
        "null value not allowed for object key",
    )
}

/// Of ranges a range, of multiranges a multirange.
fn intersection(first: Datum, rows: &[Arguments]) -> Result<Datum> {
    let mut common = Multirange::of(&first)?;
    for other in rows.iter().flatten() {
        common = common.intersection(&Multirange::of(other)?);
    }
    Ok(match &first {
        Datum::Packed(own) if own.kind != common.kind() => common.hull().pack(),
        _ => common.pack(),
    })
}

fn nested(rows: &[Arguments]) -> Result<Datum> {
    let unfit = |state, what: &str| Err(Error::new(state, format!("cannot accumulate {what}")));
    let mut parts: Vec<&types::Array> = Vec::with_capacity(rows.len());
    for part in rows.iter().flatten() {
        match (part, parts.first()) {
            (Datum::Array(part), None) if part.is_empty() => {
                return unfit(SqlState::ARRAY_SUBSCRIPT_ERROR, "empty arrays");
            }
            (Datum::Array(part), Some(first)) if part.dims != first.dims => {
                return unfit(
                    SqlState::ARRAY_SUBSCRIPT_ERROR,
                    "arrays of different dimensionality",
                );
            }
            (Datum::Array(part), _) => parts.push(part),
            _ => return unfit(SqlState::NULL_VALUE_NOT_ALLOWED, "null arrays"),
        }
    }
    let element = parts
        .first()
        .map_or(SqlType::Unknown, |first| first.element_type.clone());
    Ok(Datum::Array(Arc::new(types::Array::nest(element, &parts)?)))
}

/// The most frequent value, the first of them in order. Rows are sorted.
fn mode(rows: &[Arguments]) -> Result<Datum> {
    let mut best = (0, 0);
    let mut start = 0;
    for end in 1..=rows.len() {
        let same = end < rows.len() && value(&rows[end], 0)?.sql_eq(&value(&rows[start], 0)?);
        if !same {
            if end - start > best.0 {
                best = (end - start, start);
            }
            start = end;
        }
    }
    value(&rows[best.1], 0)
}

/// The value at a fraction, or an array of those at several.
fn percentiles(
    fractions: Datum,
    returns: &SqlType,
    at: &dyn Fn(f64) -> Result<Datum>,
) -> Result<Datum> {
    match fractions {
        Datum::Float8(fraction) if (0.0..=1.0).contains(&fraction) => at(fraction),
        Datum::Float8(fraction) => Err(Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("percentile value {fraction} is not between 0 and 1"),
        )),
        Datum::Null => Ok(Datum::Null),
        Datum::Array(fractions) => {
            let element = returns
                .element_type()
                .ok_or_else(|| Error::internal("several percentiles that are no array"))?;
            let values = fractions.elements.iter().cloned();
            let values = values.map(|fraction| percentiles(fraction, &element, at));
            let dims = fractions.dims.clone();
            let values =
                types::Array::with_dims(element.clone(), dims, values.collect::<Result<_>>()?)?;
            Ok(Datum::Array(Arc::new(values)))
        }
        _ => Err(Error::internal("a percentile without its fraction")),
    }
}

/// Between the two nearest of the sorted rows.
fn continuous(count: usize, sorted: Sorted<'_>, fraction: f64) -> Result<Datum> {
    let place = fraction * (count - 1) as f64;
    let (low, high) = (place.floor(), place.ceil());
    let part = place - low;
    let (low, high) = (sorted(low as usize)?, sorted(high as usize)?);
    match (&low, &high) {
        _ if part == 0.0 => Ok(low),
        (Datum::Float8(low), Datum::Float8(high)) => Ok(Datum::Float8(low + part * (high - low))),
        (Datum::Interval(low), Datum::Interval(high)) => {
            let step = high.checked_sub(low)?.checked_mul(part)?;
            step.checked_add(low).map(Datum::Interval)
        }
        _ => Err(Error::internal("a percentile of something else")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(values: &[f64]) -> Vec<Arguments> {
        values.iter().map(|v| vec![Datum::Float8(*v)]).collect()
    }

    fn with_fraction(fraction: f64, values: &[f64]) -> Vec<Arguments> {
        let row = |v: &f64| vec![Datum::Float8(fraction), Datum::Float8(*v)];
        values.iter().map(row).collect()
    }

    #[test]
    fn ordered_sets() {
        let values = [1.0, 2.0, 3.0, 4.0];
        let median = Kind::Continuous.finish(&with_fraction(0.5, &values), &SqlType::Text);
        assert_eq!(median, Ok(Datum::Float8(2.5)));
        let median = Kind::Discrete.finish(&with_fraction(0.5, &values), &SqlType::Text);
        assert_eq!(median, Ok(Datum::Float8(2.0)));
        let least = Kind::Discrete.finish(&with_fraction(0.0, &values), &SqlType::Text);
        assert_eq!(least, Ok(Datum::Float8(1.0)));
        let error = Kind::Discrete.finish(&with_fraction(2.0, &values), &SqlType::Text);
        assert!(error.is_err());
        let mode = Kind::Mode.finish(&column(&[1.0, 2.0, 2.0, 3.0, 3.0]), &SqlType::Text);
        assert_eq!(mode, Ok(Datum::Float8(2.0)));
        assert_eq!(Kind::Mode.finish(&[], &SqlType::Text), Ok(Datum::Null));
    }

    #[test]
    fn documents() {
        let json = |text: &str| Datum::Json(text.into());
        let rows = vec![vec![json("1")], vec![Datum::Null], vec![json("\"x\"")]];
        assert_eq!(
            Kind::JsonArray.finish(&rows, &SqlType::Text),
            Ok(json("[1, null, \"x\"]"))
        );
        let rows = vec![
            vec![Datum::from("a"), json("1")],
            vec![Datum::from("b"), Datum::Null],
        ];
        let object = Kind::JsonObject.finish(&rows, &SqlType::Text);
        assert_eq!(object, Ok(json("{ \"a\" : 1, \"b\" : null }")));
        assert_eq!(
            Kind::JsonObject.finish(&[], &SqlType::Text),
            Ok(Datum::Null)
        );
    }
}
