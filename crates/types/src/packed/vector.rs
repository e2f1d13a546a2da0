//! The types of the extension `vector` (pgvector 0.8).
//!
//! `vector(n)` and `halfvec(n)` are finite numbers of single and of half precision, written as `[1,2.5,3]`. One Rust type serves both,
//! and computes in single precision. `sparsevec(n)` has only the elements that are not zero: see [`SparseVector`].

use super::{Kind, Reader, Value};
use crate::text::{invalid_syntax, write_f32};
use crate::{Error, FormatContext, Result, SqlState, SqlType};
use half::f16;

mod casts;
mod distance;
mod sparse;

pub use distance::{Elements, Metric, sums};
pub use sparse::{SPARSEVEC, SparseVector};

pub static VECTOR: Kind = Kind {
    extension: Some("vector"),
    modifier: Some(|count| dimensions(&VECTOR, count, MAX_DIMENSIONS)),
    casts: casts::between,
    ..Kind::of::<Vector>("vector", 16006, 16007, 'U')
};

pub static HALFVEC: Kind = Kind {
    extension: Some("vector"),
    modifier: Some(|count| dimensions(&HALFVEC, count, MAX_DIMENSIONS)),
    casts: casts::between,
    ..Kind::of::<Vector>("halfvec", 16014, 16015, 'U')
};

/// As in pgvector.
pub const MAX_DIMENSIONS: usize = 16_000;

const SIGN: u32 = 1 << 31;

/// A `vector` or a `halfvec`.
pub struct Vector {
    /// Each is a number of the precision.
    pub elements: Vec<f32>,
    pub precision: Precision,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Precision {
    Single,
    /// IEEE 754's binary16.
    Half,
}

impl Vector {
    /// Of elements that may be too few, too many, not finite or too large. They are rounded.
    pub fn checked(mut elements: Vec<f32>, precision: Precision) -> Result<Vector> {
        let kind = precision.kind();
        check_count(kind, elements.len(), MAX_DIMENSIONS)?;
        for element in &mut elements {
            check_element(kind, *element)?;
            let rounded = precision.round(*element);
            if rounded.is_infinite() {
                let mut written = Vec::new();
                write_f32(*element, &mut written);
                return Err(unfit(kind, &String::from_utf8_lossy(&written)));
            }
            *element = rounded;
        }
        Ok(Vector {
            elements,
            precision,
        })
    }

    /// Of the results of arithmetic, which are rounded. 22003 if one is too large.
    pub fn computed(results: impl Iterator<Item = f32>, precision: Precision) -> Result<Vector> {
        let elements: Vec<f32> = results.map(|it| precision.round(it)).collect();
        match elements.iter().all(|it| it.is_finite()) {
            true => Ok(Vector {
                elements,
                precision,
            }),
            false => Err(out_of_range("value out of range: overflow".into())),
        }
    }

    /// Its Euclidean length.
    pub fn norm(&self) -> f64 {
        norm(self.elements.iter().copied())
    }

    /// With length 1, unless it has none.
    pub fn normalized(mut self) -> Vector {
        let norm = self.norm();
        if norm > 0.0 {
            for element in &mut self.elements {
                *element = self.precision.round((f64::from(*element) / norm) as f32);
            }
        }
        self
    }

    /// Element by element. 22003 if a result is too large.
    pub fn combined(&self, other: &Vector, operator: fn(f32, f32) -> f32) -> Result<Vector> {
        same_dimensions(self.kind(), self.elements.len(), other.elements.len())?;
        let pairs = self.elements.iter().zip(&other.elements);
        Vector::computed(pairs.map(|(a, b)| operator(*a, *b)), self.precision)
    }
}

impl Precision {
    /// `None` for other types than `vector` and `halfvec`.
    pub fn of(sql_type: &SqlType) -> Option<Precision> {
        let mut all = [Precision::Single, Precision::Half].into_iter();
        all.find(|it| it.kind().is(sql_type))
    }

    pub fn kind(self) -> &'static Kind {
        match self {
            Precision::Single => &VECTOR,
            Precision::Half => &HALFVEC,
        }
    }

    fn of_kind(kind: &Kind) -> Precision {
        match *kind == HALFVEC {
            true => Precision::Half,
            false => Precision::Single,
        }
    }

    /// To the nearest number, or to an infinity.
    fn round(self, number: f32) -> f32 {
        match self {
            Precision::Single => number,
            Precision::Half => f16::from_f32(number).to_f32(),
        }
    }
}

impl Value for Vector {
    fn kind(&self) -> &'static Kind {
        self.precision.kind()
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let (invalid, precision) = (|| invalid_syntax(kind.name, text), Precision::of_kind(kind));
        let mut rest = without_space(text)
            .strip_prefix('[')
            .ok_or_else(|| invalid().detail("Vector contents must start with \"[\"."))?;
        let mut elements = Vec::new();
        let mut is_over = without_space(rest).starts_with(']');
        while !is_over {
            check_count(kind, elements.len() + 1, MAX_DIMENSIONS)?;
            let end = rest.bytes().position(|it| matches!(it, b',' | b']'));
            let (number, behind) = rest.split_at(end.ok_or_else(invalid)?);
            elements.push(read_element(kind, without_space(number)).ok_or_else(invalid)??);
            (is_over, rest) = (behind.starts_with(']'), &behind[1..]);
        }
        check_count(kind, elements.len(), MAX_DIMENSIONS)?;
        match without_space(rest).is_empty() {
            true => Ok(Vector {
                elements,
                precision,
            }),
            false => Err(invalid().detail("Junk after closing right brace.")),
        }
    }

    fn show(&self, _: &FormatContext) -> String {
        let mut out = vec![b'['];
        for (at, element) in self.elements.iter().enumerate() {
            out.extend((at > 0).then_some(b','));
            write_f32(*element, &mut out);
        }
        out.push(b']');
        String::from_utf8(out).expect("numbers are written in ASCII")
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (count, unused) = (bytes.u16()? as i16, bytes.u16()? as i16);
        let count = usize::try_from(count).unwrap_or(0);
        check_count(kind, count, MAX_DIMENSIONS)?;
        check_unused(unused.into())?;
        let precision = Precision::of_kind(kind);
        let elements = match precision {
            Precision::Single => Elements::Single(bytes.take(4 * count)?.as_chunks().0),
            Precision::Half => Elements::Half(bytes.take(2 * count)?.as_chunks().0),
        };
        Vector::checked(elements.to_vec(), precision)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(4 + 4 * self.elements.len());
        out.extend((self.elements.len() as u16).to_be_bytes());
        out.extend([0, 0]);
        let elements = self.elements.iter().copied();
        match self.precision {
            Precision::Single => out.extend(elements.flat_map(f32::to_be_bytes)),
            Precision::Half => out.extend(elements.map(f16::from_f32).flat_map(f16::to_be_bytes)),
        }
        out
    }

    /// By the first element that differs, then by length.
    fn key(&self) -> Vec<u8> {
        self.elements.iter().copied().flat_map(key_of).collect()
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (elements, _) = key.take(key.0.len())?.as_chunks();
        let elements = elements.iter().copied().map(element_of_key);
        Vector::checked(elements.collect(), Precision::of_kind(kind))
    }

    fn fit(self, modifier: u32, _: bool) -> Result<Self> {
        expect_dimensions(modifier as usize, self.elements.len())?;
        Ok(self)
    }
}

/// 22000 unless a vector has as many dimensions as it must.
pub fn expect_dimensions(expected: usize, given: usize) -> Result<()> {
    match expected == given {
        true => Ok(()),
        false => Err(bad_data(format!(
            "expected {expected} dimensions, not {given}"
        ))),
    }
}

fn norm(elements: impl Iterator<Item = f32>) -> f64 {
    let squares = elements.map(|it| f64::from(it) * f64::from(it));
    // The sum of no numbers would be a negative zero.
    squares.fold(0.0, |sum, square| sum + square).sqrt()
}

/// Bytes that compare as the elements do. Both zeros are one.
fn key_of(element: f32) -> [u8; 4] {
    match (element + 0.0).to_bits() {
        bits if bits & SIGN == 0 => bits | SIGN,
        bits => !bits,
    }
    .to_be_bytes()
}

fn element_of_key(key: [u8; 4]) -> f32 {
    match u32::from_be_bytes(key) {
        bits if bits & SIGN == 0 => f32::from_bits(!bits),
        bits => f32::from_bits(bits ^ SIGN),
    }
}

/// `None` if the text is no number.
fn read_element(kind: &Kind, number: &str) -> Option<Result<f32>> {
    let element = Precision::of_kind(kind).round(number.parse().ok()?);
    if element.is_infinite() && number.bytes().any(|it| it.is_ascii_digit()) {
        return Some(Err(unfit(kind, number)));
    }
    Some(check_element(kind, element).map(|()| element))
}

fn same_dimensions(kind: &Kind, left: usize, right: usize) -> Result<()> {
    match left == right {
        true => Ok(()),
        false => Err(bad_data(format!(
            "different {} dimensions {left} and {right}",
            kind.name
        ))),
    }
}

fn check_count(Kind { name, .. }: &Kind, count: usize, most: usize) -> Result<()> {
    match count {
        0 => Err(bad_data(format!("{name} must have at least 1 dimension"))),
        _ if count <= most => Ok(()),
        _ => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("{name} cannot have more than {most} dimensions"),
        )),
    }
}

fn check_element(Kind { name, .. }: &Kind, element: f32) -> Result<()> {
    match element {
        _ if element.is_finite() => Ok(()),
        _ if element.is_nan() => Err(bad_data(format!("NaN not allowed in {name}"))),
        _ => Err(bad_data(format!("infinite value not allowed in {name}"))),
    }
}

/// The last field of the header of a binary form.
fn check_unused(unused: i32) -> Result<()> {
    match unused {
        0 => Ok(()),
        _ => Err(bad_data(format!("expected unused to be 0, not {unused}"))),
    }
}

fn without_space(text: &str) -> &str {
    text.trim_matches([' ', '\t', '\n', '\r', '\x0b', '\x0c'])
}

fn bad_data(message: String) -> Error {
    Error::new(SqlState::DATA_EXCEPTION, message)
}

fn out_of_range(message: String) -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
}

fn unfit(Kind { name, .. }: &Kind, number: &str) -> Error {
    out_of_range(format!("\"{number}\" is out of range for type {name}"))
}

/// Checks a type's modifier.
fn dimensions(Kind { name, .. }: &Kind, count: i64, most: usize) -> Result<u32> {
    let message = match count {
        ..1 => format!("dimensions for type {name} must be at least 1"),
        _ if count <= most as i64 => return Ok(count as u32),
        _ => format!("dimensions for type {name} cannot exceed {most}"),
    };
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}
