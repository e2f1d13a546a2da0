//! The built-in multirange types (PostgreSQL's manual, section 8.17): ranges in order, of which no two touch.

use super::range::{self, Cut, Range};
use super::{Cast, Kind, Reader, Value};
use crate::{CastContext, Datum, Error, FormatContext, Result, SqlState, SqlType};

pub static INT4MULTIRANGE: Kind = kind("int4multirange", 4451, 6150);
pub static NUMMULTIRANGE: Kind = kind("nummultirange", 4532, 6151);
pub static TSMULTIRANGE: Kind = kind("tsmultirange", 4533, 6152);
pub static TSTZMULTIRANGE: Kind = kind("tstzmultirange", 4534, 6153);
pub static DATEMULTIRANGE: Kind = kind("datemultirange", 4535, 6155);
pub static INT8MULTIRANGE: Kind = kind("int8multirange", 4536, 6157);

/// Each range type with its multirange type.
pub static PAIRS: [(&Kind, &Kind); 6] = [
    (&range::DATERANGE, &DATEMULTIRANGE),
    (&range::INT4RANGE, &INT4MULTIRANGE),
    (&range::INT8RANGE, &INT8MULTIRANGE),
    (&range::NUMRANGE, &NUMMULTIRANGE),
    (&range::TSRANGE, &TSMULTIRANGE),
    (&range::TSTZRANGE, &TSTZMULTIRANGE),
];

#[derive(Clone, Debug)]
pub struct Multirange {
    /// That of its ranges, and its own.
    kinds: (&'static Kind, &'static Kind),
    /// Each lower cut is above the upper one before it.
    cuts: Vec<(Cut, Cut)>,
}

const fn kind(name: &'static str, oid: u32, array_oid: u32) -> Kind {
    Kind {
        casts,
        ..Kind::of::<Multirange>(name, oid, array_oid, 'R')
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    let convert: super::Convert = |value, _, _| Ok(Multirange::of(value)?.pack());
    let is_pair = PAIRS.iter().any(|(one, many)| one.is(from) && many.is(to));
    is_pair.then_some((CastContext::Explicit, convert))
}

/// The multirange type of a range type, or of itself.
pub fn type_over(sql_type: &SqlType) -> Option<SqlType> {
    let found = PAIRS
        .iter()
        .find(|(one, many)| one.is(sql_type) || many.is(sql_type));
    found.map(|(_, many)| many.sql_type())
}

impl Multirange {
    /// `kind` is its own or that of its ranges.
    pub fn empty(kind: &Kind) -> Result<Multirange> {
        let kinds = PAIRS
            .iter()
            .find(|(one, many)| **one == *kind || **many == *kind);
        let kinds = *kinds.ok_or_else(|| Error::internal(format!("{kind:?} has no ranges")))?;
        Ok(Multirange {
            kinds,
            cuts: Vec::new(),
        })
    }

    /// A multirange, or a range as one.
    pub fn of(value: &Datum) -> Result<Multirange> {
        match value {
            Datum::Packed(own) if range::is_range(&own.kind.sql_type()) => {
                Ok(Multirange::empty(own.kind)?.with(Range::unpack(value)?.cuts))
            }
            other => Multirange::unpack(other),
        }
    }

    /// All that is in it or in one of these ranges and multiranges.
    pub fn with_all<'v>(self, values: impl IntoIterator<Item = &'v Datum>) -> Result<Multirange> {
        let mut cuts = Vec::new();
        for value in values {
            cuts.extend(Multirange::of(value)?.cuts);
        }
        Ok(self.with(cuts))
    }

    pub fn union(self, other: Multirange) -> Multirange {
        self.with(other.cuts)
    }

    fn with(mut self, more: impl IntoIterator<Item = (Cut, Cut)>) -> Multirange {
        self.cuts.extend(more);
        self.cuts.sort();
        self.cuts.dedup_by(|next, last| {
            let touches = next.0 <= last.1;
            if touches && next.1 >= last.1 {
                std::mem::swap(&mut last.1, &mut next.1);
            }
            touches
        });
        self
    }

    pub fn intersection(&self, other: &Multirange) -> Multirange {
        let (mut own, mut theirs) = (self.cuts.as_slice(), other.cuts.as_slice());
        let mut cuts = Vec::new();
        while let (Some(a), Some(b)) = (own.first(), theirs.first()) {
            let (lower, upper) = ((&b.0).max(&a.0), (&a.1).min(&b.1));
            if lower < upper {
                cuts.push((lower.clone(), upper.clone()));
            }
            match a.1 <= b.1 {
                true => own = &own[1..],
                false => theirs = &theirs[1..],
            }
        }
        Multirange {
            kinds: self.kinds,
            cuts,
        }
    }

    pub fn difference(&self, other: &Multirange) -> Multirange {
        let lowers = std::iter::once(Cut::Bottom).chain(other.cuts.iter().map(|it| it.1.clone()));
        let uppers = other.cuts.iter().map(|it| it.0.clone()).chain([Cut::Top]);
        let gaps = lowers.zip(uppers).filter(|(lower, upper)| lower < upper);
        self.intersection(&Multirange {
            kinds: self.kinds,
            cuts: gaps.collect(),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.cuts.is_empty()
    }

    /// The least range that it lies in.
    pub fn hull(&self) -> Range {
        let empty = Range::empty(self.kinds.0);
        match (self.cuts.first(), self.cuts.last()) {
            (Some(first), Some(last)) => empty.between(&first.0, &last.1),
            _ => empty,
        }
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range> {
        let empty = Range::empty(self.kinds.0);
        self.cuts
            .iter()
            .map(move |(lower, upper)| empty.between(lower, upper))
    }
}

/// The length of the range that a text begins with; `None` if it does not end.
fn range_length(text: &str) -> Option<usize> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b')' | b']' if !is_quoted => return Some(at + 1),
            _ => {}
        }
    }
    None
}

impl Value for Multirange {
    fn kind(&self) -> &'static Kind {
        self.kinds.1
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        const EMPTY: &str = "empty";
        const ENDED: &str = "Unexpected end of input.";
        let malformed = |detail: &str| {
            let message = format!("malformed multirange literal: \"{text}\"");
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message).detail(detail)
        };
        let (whole, mut cuts) = (Multirange::empty(kind)?, Vec::new());
        let rest = text.trim_start().strip_prefix('{');
        let mut rest = rest
            .ok_or_else(|| malformed("Missing left brace."))?
            .trim_start();
        let mut expects_range = !rest.starts_with('}');
        while expects_range {
            let length = match rest.get(..EMPTY.len()) {
                Some(word) if word.eq_ignore_ascii_case(EMPTY) => EMPTY.len(),
                _ if rest.starts_with(['[', '(']) => {
                    range_length(rest).ok_or_else(|| malformed(ENDED))?
                }
                _ if rest.is_empty() => return Err(malformed(ENDED)),
                _ => return Err(malformed("Expected range start.")),
            };
            cuts.extend(Range::parse(&rest[..length], whole.kinds.0, format)?.cuts);
            rest = rest[length..].trim_start();
            expects_range = rest.starts_with(',');
            rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
        }
        match rest.strip_prefix('}').map(str::trim_start) {
            Some("") => Ok(whole.with(cuts)),
            Some(_) => Err(malformed("Junk after closing right brace.")),
            None if rest.is_empty() => Err(malformed(ENDED)),
            None => Err(malformed("Expected comma or end of multirange.")),
        }
    }

    fn show(&self, format: &FormatContext) -> String {
        let ranges: Vec<String> = self.ranges().map(|range| range.show(format)).collect();
        format!("{{{}}}", ranges.join(","))
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (whole, mut cuts) = (Multirange::empty(kind)?, Vec::new());
        for _ in 0..u32::from_be_bytes(bytes.fixed()?) {
            let length = u32::from_be_bytes(bytes.fixed()?);
            let mut range = Reader(bytes.take(length as usize)?);
            cuts.extend(Range::decode(&mut range, whole.kinds.0)?.cuts);
            if !range.0.is_empty() {
                return Err(kind.malformed());
            }
        }
        Ok(whole.with(cuts))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = (self.cuts.len() as u32).to_be_bytes().to_vec();
        for range in self.ranges() {
            let bytes = range.encode();
            out.extend((bytes.len() as u32).to_be_bytes());
            out.extend(bytes);
        }
        out
    }

    /// The key of a range that is not empty ends by itself.
    fn key(&self) -> Vec<u8> {
        self.ranges().flat_map(|range| range.key()).collect()
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let mut whole = Multirange::empty(kind)?;
        while !key.0.is_empty() {
            whole.cuts.extend(Range::from_key(key, whole.kinds.0)?.cuts);
        }
        Ok(whole)
    }
}
