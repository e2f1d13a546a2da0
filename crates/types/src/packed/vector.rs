//! `vector(n)`, of the extension of that name: finite numbers of single precision, written as `[1,2.5,3]` (pgvector 0.8).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Implicit};
use crate::text::{invalid_syntax, write_f32};
use crate::{Array, Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::sync::Arc;

mod distance;

pub use distance::{Elements, Metric, sums};

pub static VECTOR: Kind = Kind {
    extension: Some("vector"),
    modifier: Some(dimensions),
    casts,
    ..Kind::of::<Vector>("vector", 16006, 16007, 'U')
};

/// As in pgvector.
pub const MAX_DIMENSIONS: usize = 16_000;

const SIGN: u32 = 1 << 31;

pub struct Vector(pub Vec<f32>);

impl Vector {
    /// Of elements that may be too few, too many or not finite.
    pub fn checked(elements: Vec<f32>) -> Result<Vector> {
        check_count(elements.len())?;
        elements.iter().copied().try_for_each(check_element)?;
        Ok(Vector(elements))
    }

    /// Its Euclidean length.
    pub fn norm(&self) -> f64 {
        let squares = self.0.iter().map(|it| f64::from(*it) * f64::from(*it));
        squares.sum::<f64>().sqrt()
    }

    /// With length 1, unless it has none.
    pub fn normalized(mut self) -> Vector {
        let norm = self.norm();
        if norm > 0.0 {
            for element in &mut self.0 {
                *element = (f64::from(*element) / norm) as f32;
            }
        }
        self
    }

    /// Element by element. 22003 if a result is too large.
    pub fn combined(&self, other: &Vector, operator: fn(f32, f32) -> f32) -> Result<Vector> {
        same_dimensions(self.0.len(), other.0.len())?;
        let pairs = self.0.iter().zip(&other.0);
        let elements: Vec<f32> = pairs.map(|(a, b)| operator(*a, *b)).collect();
        match elements.iter().all(|it| it.is_finite()) {
            true => Ok(Vector(elements)),
            false => Err(out_of_range("value out of range: overflow".into())),
        }
    }
}

impl Value for Vector {
    fn kind(&self) -> &'static Kind {
        &VECTOR
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        let invalid = || invalid_syntax("vector", text);
        let mut rest = without_space(text)
            .strip_prefix('[')
            .ok_or_else(|| invalid().detail("Vector contents must start with \"[\"."))?;
        let mut elements = Vec::new();
        let mut is_over = without_space(rest).starts_with(']');
        while !is_over {
            check_count(elements.len() + 1)?;
            let end = rest.bytes().position(|it| matches!(it, b',' | b']'));
            let (number, behind) = rest.split_at(end.ok_or_else(invalid)?);
            let number = without_space(number);
            let element: f32 = number.parse().map_err(|_| invalid())?;
            if element.is_infinite() && number.bytes().any(|it| it.is_ascii_digit()) {
                return Err(out_of_range(format!(
                    "\"{number}\" is out of range for type vector"
                )));
            }
            check_element(element)?;
            elements.push(element);
            (is_over, rest) = (behind.starts_with(']'), &behind[1..]);
        }
        check_count(elements.len())?;
        match without_space(rest).is_empty() {
            true => Ok(Vector(elements)),
            false => Err(invalid().detail("Junk after closing right brace.")),
        }
    }

    fn show(&self, _: &FormatContext) -> String {
        let mut out = vec![b'['];
        for (at, element) in self.0.iter().enumerate() {
            out.extend((at > 0).then_some(b','));
            write_f32(*element, &mut out);
        }
        out.push(b']');
        String::from_utf8(out).expect("numbers are written in ASCII")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let (count, unused) = (bytes.u16()? as i16, bytes.u16()? as i16);
        let count = usize::try_from(count).unwrap_or(0);
        check_count(count)?;
        if unused != 0 {
            return Err(bad_data(format!("expected unused to be 0, not {unused}")));
        }
        let (elements, _) = bytes.take(4 * count)?.as_chunks();
        Vector::checked(elements.iter().copied().map(f32::from_be_bytes).collect())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(4 + 4 * self.0.len());
        out.extend((self.0.len() as u16).to_be_bytes());
        out.extend([0, 0]);
        out.extend(self.0.iter().flat_map(|it| it.to_be_bytes()));
        out
    }

    /// By the first element that differs, then by length. Both zeros are one.
    fn key(&self) -> Vec<u8> {
        let ordered = |element: &f32| match (element + 0.0).to_bits() {
            bits if bits & SIGN == 0 => bits | SIGN,
            bits => !bits,
        };
        let elements = self.0.iter().map(ordered);
        elements.flat_map(u32::to_be_bytes).collect()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let element = |bytes: &[u8; 4]| match u32::from_be_bytes(*bytes) {
            bits if bits & SIGN == 0 => f32::from_bits(!bits),
            bits => f32::from_bits(bits ^ SIGN),
        };
        let (elements, _) = key.take(key.0.len())?.as_chunks();
        Vector::checked(elements.iter().map(element).collect())
    }

    fn fit(self, modifier: u32, _: bool) -> Result<Self> {
        expect_dimensions(modifier as usize, self.0.len())?;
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

fn same_dimensions(left: usize, right: usize) -> Result<()> {
    match left == right {
        true => Ok(()),
        false => Err(bad_data(format!(
            "different vector dimensions {left} and {right}"
        ))),
    }
}

fn check_count(count: usize) -> Result<()> {
    match count {
        0 => Err(bad_data("vector must have at least 1 dimension".into())),
        1..=MAX_DIMENSIONS => Ok(()),
        _ => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("vector cannot have more than {MAX_DIMENSIONS} dimensions"),
        )),
    }
}

fn check_element(element: f32) -> Result<()> {
    match element {
        _ if element.is_finite() => Ok(()),
        _ if element.is_nan() => Err(bad_data("NaN not allowed in vector".into())),
        _ => Err(bad_data("infinite value not allowed in vector".into())),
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

fn dimensions(count: i64) -> Result<u32> {
    let message = match count {
        ..1 => "dimensions for type vector must be at least 1".into(),
        _ if count <= MAX_DIMENSIONS as i64 => return Ok(count as u32),
        _ => format!("dimensions for type vector cannot exceed {MAX_DIMENSIONS}"),
    };
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    use SqlType::{Float4, Float8, Int4, Numeric};
    match (from, to) {
        (SqlType::Array(of), _) if matches!(**of, Int4 | Float4 | Float8 | Numeric(_)) => {
            Some((Assignment, from_array))
        }
        (_, SqlType::Array(of)) if **of == Float4 => Some((Implicit, |value, _, _| {
            let elements = Vector::unpack(value)?.0.into_iter().map(Datum::Float4);
            let array = Array::from_elements(Float4, elements.collect());
            Ok(Datum::Array(Arc::new(array)))
        })),
        _ => None,
    }
}

fn from_array(value: &Datum, _: &SqlType, format: &FormatContext) -> Result<Datum> {
    let Datum::Array(array) = value else {
        return Err(Error::internal("a vector of what is no array"));
    };
    if array.dims.len() > 1 {
        return Err(bad_data("array must be 1-D".into()));
    }
    let element = |element: &Datum| match element {
        Datum::Int4(number) => Ok(*number as f32),
        Datum::Float4(number) => Ok(*number),
        Datum::Float8(number) => Ok(*number as f32),
        Datum::Numeric(_) => {
            let (from, to) = (SqlType::Numeric(None), SqlType::Float4);
            match crate::cast::cast(element.clone(), &from, &to, Assignment, format)? {
                Datum::Float4(number) => Ok(number),
                _ => Err(Error::internal("a cast to real gives something else")),
            }
        }
        _ => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array must not contain nulls",
        )),
    };
    let elements: Result<_> = array.elements.iter().map(element).collect();
    Ok(Vector::checked(elements?)?.pack())
}
