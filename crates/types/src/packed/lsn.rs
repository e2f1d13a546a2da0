//! `pg_lsn`: a position in the stream of changes (PostgreSQL's manual, section 8.20).

use super::{Kind, Reader, Value};
use crate::text::invalid_syntax;
use crate::{FormatContext, Result};
use std::fmt;

pub static PG_LSN: Kind = Kind {
    len: 8,
    ..Kind::of::<Lsn>("pg_lsn", 3220, 3221, 'U')
};

/// Written as its two halves in hexadecimal: `16/B374D848`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lsn(pub u64);

impl Lsn {
    /// Reads the text form.
    pub fn read(text: &str) -> Option<Lsn> {
        let half = |digits: &str| {
            let fits = digits.len() <= 8 && !digits.starts_with('+');
            u64::from_str_radix(digits, 16).ok().filter(|_| fits)
        };
        let (high, low) = text.split_once('/')?;
        Some(Lsn(half(high)? << 32 | half(low)?))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

impl Value for Lsn {
    fn kind(&self) -> &'static Kind {
        &PG_LSN
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        Lsn::read(text).ok_or_else(|| invalid_syntax(kind.name, text))
    }

    fn show(&self, _: &FormatContext) -> String {
        self.to_string()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let bytes = bytes.take(8)?.iter();
        Ok(Lsn(bytes.fold(0, |all, byte| all << 8 | u64::from(*byte))))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}
