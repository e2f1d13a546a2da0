//! `bit(n)` and `bit varying(n)` (PostgreSQL's manual, section 8.10).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Explicit, Implicit};
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};

pub static BIT: Kind = Kind {
    modifier: Some(length),
    casts,
    ..Kind::of::<Bits>("bit", 1560, 1561, 'V')
};
pub static VARBIT: Kind = Kind {
    display: "bit varying",
    preferred: true,
    modifier: Some(length),
    casts,
    ..Kind::of::<Bits>("varbit", 1562, 1563, 'V')
};

/// The longest that may be declared, as in PostgreSQL.
const MAX_BITS: i64 = 83_886_080;

pub struct Bits {
    pub bits: Vec<bool>,
    pub varying: bool,
}

impl Bits {
    /// A value of type `bit`.
    pub fn fixed(bits: impl IntoIterator<Item = bool>) -> Bits {
        Bits {
            bits: bits.into_iter().collect(),
            varying: false,
        }
    }
}

impl Value for Bits {
    fn kind(&self) -> &'static Kind {
        if self.varying { &VARBIT } else { &BIT }
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let (digits, width, base) = match text.strip_prefix(['x', 'X']) {
            Some(digits) => (digits, 4, "hexadecimal"),
            None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
        };
        let mut bits = Vec::new();
        for digit in digits.chars() {
            let value = digit.to_digit(1 << width).ok_or_else(|| {
                Error::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("\"{digit}\" is not a valid {base} digit"),
                )
            })?;
            bits.extend((0..width).rev().map(|at| value >> at & 1 == 1));
        }
        Ok(Bits {
            bits,
            varying: *kind == VARBIT,
        })
    }

    fn show(&self, _: &FormatContext) -> String {
        self.bits
            .iter()
            .map(|bit| if *bit { '1' } else { '0' })
            .collect()
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let len = usize::try_from(bytes.i32()?).map_err(|_| kind.malformed())?;
        let bytes = bytes.take(len.div_ceil(8))?;
        Ok(Bits {
            bits: (0..len)
                .map(|at| bytes[at / 8] & 0x80 >> (at % 8) != 0)
                .collect(),
            varying: *kind == VARBIT,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let byte = |bits: &[bool]| {
            bits.iter().fold(0, |all, bit| all << 1 | u8::from(*bit)) << (8 - bits.len())
        };
        let len = (self.bits.len() as i32).to_be_bytes();
        len.into_iter()
            .chain(self.bits.chunks(8).map(byte))
            .collect()
    }

    fn key(&self) -> Vec<u8> {
        self.bits.iter().map(|bit| b'0' + u8::from(*bit)).collect()
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Ok(Bits {
            bits: key.0.iter().map(|digit| *digit == b'1').collect(),
            varying: *kind == VARBIT,
        })
    }

    fn fit(mut self, modifier: u32, explicit: bool) -> Result<Self> {
        let (len, wanted) = (self.bits.len(), modifier as usize);
        if len == wanted || (self.varying && len < wanted) {
            return Ok(self);
        }
        self.bits.resize(wanted, false);
        match (explicit, self.varying) {
            (true, _) => Ok(self),
            (_, true) => Err(Error::new(
                SqlState::STRING_DATA_RIGHT_TRUNCATION,
                format!("bit string too long for type bit varying({wanted})"),
            )),
            _ => Err(Error::new(
                SqlState::STRING_DATA_LENGTH_MISMATCH,
                format!("bit string length {len} does not match type bit({wanted})"),
            )),
        }
    }
}

fn length(bits: i64) -> Result<u32> {
    let message = match bits {
        1..=MAX_BITS => return Ok(bits as u32),
        ..=0 => "length for type bit must be at least 1".to_string(),
        _ => format!("length for type bit cannot exceed {MAX_BITS}"),
    };
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match (from, to) {
        _ if from.category() == to.category() => (Implicit, |value, to, _| {
            Ok(Bits {
                varying: VARBIT.is(to),
                ..Bits::unpack(value)?
            }
            .pack())
        }),
        (SqlType::Int4 | SqlType::Int8, _) if BIT.is(to) => (Explicit, |value, to, _| {
            let number = value.as_i64().unwrap_or(0);
            Ok(Bits::fixed(
                (0..to.typmod().max(1))
                    .rev()
                    .map(|at| number >> at.min(63) & 1 == 1),
            )
            .pack())
        }),
        (_, SqlType::Int4 | SqlType::Int8) if BIT.is(from) => (Explicit, |value, to, _| {
            let bits = Bits::unpack(value)?.bits;
            let number = bits.iter().fold(0, |all, bit| all << 1 | i64::from(*bit));
            match (to, bits.len()) {
                (SqlType::Int4, ..=32) => Ok(Datum::Int4(number as i32)),
                (SqlType::Int8, ..=64) => Ok(Datum::Int8(number)),
                _ => Err(Error::new(
                    SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                    format!("{to} out of range"),
                )),
            }
        }),
        _ => return None,
    })
}
