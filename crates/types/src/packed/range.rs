//! Range types (PostgreSQL's manual, section 8.17).
//!
//! A bound is a [`Cut`] between values: `[1` and `1)` are both just below 1. Lower and upper bounds then have one order, and
//! each operator is a comparison or two. The built-in ranges of integers and dates keep both cuts below a value: `[1,3)`.

use super::{Kind, Reader, Value};
use crate::binary::{read_member, write_member};
use crate::compare::DatumKey;
use crate::record::text::{take_field, write_field};
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use crate::{datetime, key};

pub mod made;

pub static INT4RANGE: Kind = Kind::of::<Range>("int4range", 3904, 3905, 'R');
pub static NUMRANGE: Kind = Kind::of::<Range>("numrange", 3906, 3907, 'R');
pub static TSRANGE: Kind = Kind::of::<Range>("tsrange", 3908, 3909, 'R');
pub static TSTZRANGE: Kind = Kind::of::<Range>("tstzrange", 3910, 3911, 'R');
pub static DATERANGE: Kind = Kind::of::<Range>("daterange", 3912, 3913, 'R');
pub static INT8RANGE: Kind = Kind::of::<Range>("int8range", 3926, 3927, 'R');

/// The flags of the binary form.
const EMPTY: u8 = 1;
const LOWER_INCLUDED: u8 = 2;
const UPPER_INCLUDED: u8 = 4;
const NO_LOWER: u8 = 8;
const NO_UPPER: u8 = 16;

/// A place between the values of a type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    Bottom,
    At { value: DatumKey, above: bool },
    Top,
}

#[derive(Clone, Debug)]
pub struct Range {
    kind: &'static Kind,
    /// The lower one is below the upper one. `None`: the range is empty.
    pub cuts: Option<(Cut, Cut)>,
}

/// Whether a type is one of the ranges.
pub fn is_range(sql_type: &SqlType) -> bool {
    let mut built_in = super::multirange::PAIRS.iter();
    built_in.any(|(kind, _)| kind.is(sql_type)) || sql_type.as_made_range().is_some()
}

/// The type of a range's bounds.
pub fn subtype(kind: &Kind) -> SqlType {
    if let Some(made) = kind.made {
        return made.subtype.clone();
    }
    match kind.name {
        "int4range" => SqlType::Int4,
        "int8range" => SqlType::Int8,
        "tsrange" => SqlType::Timestamp(None),
        "tstzrange" => SqlType::TimestampTz(None),
        "daterange" => SqlType::Date,
        _ => SqlType::Numeric(None),
    }
}

impl Cut {
    /// NULL at either end.
    pub fn value(&self) -> &Datum {
        match self {
            Cut::At { value, .. } => &value.0,
            _ => &Datum::Null,
        }
    }

    fn new(value: Datum, above: bool, unbounded: Cut) -> Cut {
        match value {
            Datum::Null => unbounded,
            value => Cut::At {
                value: DatumKey(value),
                above,
            },
        }
    }

    /// Above a value is below the next one, where there is a next one.
    fn canonical(self, kind: &Kind) -> Result<Cut> {
        let (Cut::At { value, above: true }, None) = (&self, kind.made) else {
            return Ok(self);
        };
        let next = match value.0 {
            Datum::Int4(n) => n.checked_add(1).map(Datum::Int4),
            Datum::Int8(n) => n.checked_add(1).map(Datum::Int8),
            Datum::Date(day) if datetime::date_is_finite(day) => {
                Some(Datum::Date(datetime::check_date(i64::from(day) + 1)?))
            }
            _ => return Ok(self),
        };
        let next = next.ok_or_else(|| {
            Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("{} out of range", subtype(kind)),
            )
        })?;
        Ok(Cut::At {
            value: DatumKey(next),
            above: false,
        })
    }
}

impl Range {
    /// From its bounds, NULL for none, and whether each is included.
    pub fn new(
        kind: &'static Kind,
        lower: Datum,
        upper: Datum,
        included: (bool, bool),
    ) -> Result<Range> {
        if !lower.is_null() && lower.compare(&upper).is_gt() {
            return Err(Error::new(
                SqlState::DATA_EXCEPTION,
                "range lower bound must be less than or equal to range upper bound",
            ));
        }
        let lower = Cut::new(lower, !included.0, Cut::Bottom).canonical(kind)?;
        let upper = Cut::new(upper, included.1, Cut::Top).canonical(kind)?;
        Ok(Range::empty(kind).between(&lower, &upper))
    }

    pub fn empty(kind: &'static Kind) -> Range {
        Range { kind, cuts: None }
    }

    /// Another range of its type.
    pub fn between(&self, lower: &Cut, upper: &Cut) -> Range {
        Range {
            kind: self.kind,
            cuts: (lower < upper).then(|| (lower.clone(), upper.clone())),
        }
    }

    /// Whether the lower and the upper bound belong to it.
    pub fn included(&self) -> (bool, bool) {
        (
            matches!(self.cuts, Some((Cut::At { above: false, .. }, _))),
            matches!(self.cuts, Some((_, Cut::At { above: true, .. }))),
        )
    }

    pub fn contains(&self, value: &Datum) -> bool {
        let below = Cut::new(value.clone(), false, Cut::Top);
        self.cuts
            .as_ref()
            .is_some_and(|(lower, upper)| *lower <= below && below < *upper)
    }
}

impl Value for Range {
    fn kind(&self) -> &'static Kind {
        self.kind
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        let malformed = |detail: &str| {
            let message = format!("malformed range literal: \"{text}\"");
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message).detail(detail)
        };
        let whole = text.trim();
        if whole.eq_ignore_ascii_case("empty") {
            return Ok(Range::empty(kind));
        }
        let bound = |rest: &mut &str| {
            let ends = [',', ')', ']'];
            if rest.starts_with(ends) {
                return Ok(Datum::Null);
            }
            let field =
                take_field(rest, &ends).ok_or_else(|| malformed("Unexpected end of input."))?;
            Datum::parse_text(&field, &subtype(kind), format)
        };
        let mut rest = whole
            .strip_prefix(['[', '('])
            .ok_or_else(|| malformed("Missing left parenthesis or bracket."))?;
        let lower = bound(&mut rest)?;
        rest = rest
            .strip_prefix(',')
            .ok_or_else(|| malformed("Missing comma after lower bound."))?;
        let upper = bound(&mut rest)?;
        match rest {
            ")" | "]" => Range::new(kind, lower, upper, (whole.starts_with('['), rest == "]")),
            _ if rest.starts_with(',') => Err(malformed("Too many commas.")),
            _ => Err(malformed("Junk after right parenthesis or bracket.")),
        }
    }

    fn show(&self, format: &FormatContext) -> String {
        let Some((lower, upper)) = &self.cuts else {
            return "empty".into();
        };
        let included = self.included();
        let mut out = vec![if included.0 { b'[' } else { b'(' }];
        for (cut, after) in [(lower, b','), (upper, if included.1 { b']' } else { b')' })] {
            if !cut.value().is_null() {
                let (text, start) = (cut.value().to_text(&subtype(self.kind), format), out.len());
                write_field(text.as_bytes(), &mut out);
                // Brackets mean nothing in a record.
                if text.contains(['[', ']']) && out[start] != b'"' {
                    out.insert(start, b'"');
                    out.push(b'"');
                }
            }
            out.push(after);
        }
        String::from_utf8(out).unwrap_or_default()
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let [flags] = bytes.fixed()?;
        let has = |flag: u8| flags & flag != 0;
        if has(EMPTY) {
            return Ok(Range::empty(kind));
        }
        let mut bound = |absent| match has(absent) {
            true => Ok(Datum::Null),
            false => read_member(bytes, &subtype(kind)),
        };
        Range::new(
            kind,
            bound(NO_LOWER)?,
            bound(NO_UPPER)?,
            (has(LOWER_INCLUDED), has(UPPER_INCLUDED)),
        )
    }

    fn encode(&self) -> Vec<u8> {
        let Some((lower, upper)) = &self.cuts else {
            return vec![EMPTY];
        };
        let included = self.included();
        let mut out =
            vec![u8::from(included.0) * LOWER_INCLUDED + u8::from(included.1) * UPPER_INCLUDED];
        for (cut, absent) in [(lower, NO_LOWER), (upper, NO_UPPER)] {
            match cut.value() {
                Datum::Null => out[0] |= absent,
                value => write_member(value, &subtype(self.kind), &mut out),
            }
        }
        out
    }

    fn key(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for cut in self.cuts.iter().flat_map(|(lower, upper)| [lower, upper]) {
            key::encode(&mut out, cut.value(), false, *cut == Cut::Bottom);
            out.push(matches!(cut, Cut::At { above: true, .. }).into());
        }
        out
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        if key.0.is_empty() {
            return Ok(Range::empty(kind));
        }
        let mut cut = |unbounded| -> Result<Cut> {
            let value = key::decode(&mut key.0, &subtype(kind), false)?;
            Ok(Cut::new(value, key.fixed::<1>()? == [1], unbounded))
        };
        Ok(Range {
            kind,
            cuts: Some((cut(Cut::Bottom)?, cut(Cut::Top)?)),
        })
    }
}
