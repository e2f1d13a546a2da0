//! `tid`: a position in the pages of a table (PostgreSQL's manual, section 8.19), or a row's `ctid`.
//!
//! Tables have no pages here, and a `ctid` is the row's key, as a `bytea`. But programs keep it in a `tid`, and read large tables
//! in ranges of pages. So a `tid` can hold a key, and all keys sort between `(0,1)` and `(0,2)`: of ranges that together cover a
//! table in PostgreSQL, the first finds all rows and the others none.
//!
//! No position is that of a row. To look a row up by one is an error, as a change would otherwise silently miss it.

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Implicit};
use crate::text::invalid_syntax;
use crate::{Datum, Error, FormatContext, Result, SqlType};
use bytes::Bytes;

/// The type's row of `pg_type`.
pub static TID: Kind = Kind {
    len: 6,
    casts,
    ..Kind::of::<Tid>("tid", 27, 1010, 'U')
};

/// In the binary form a key follows the six bytes of its position.
pub struct Tid {
    page: u32,
    item: u16,
    /// Empty in a position.
    key: Bytes,
}

impl Tid {
    /// The last position that is less than every `ctid`.
    pub const BEFORE_ROWS: Tid = Tid::position(0, 1);
    /// The first that is greater.
    pub const AFTER_ROWS: Tid = Tid::position(0, 2);

    const fn position(page: u32, item: u16) -> Tid {
        let key = Bytes::new();
        Tid { page, item, key }
    }

    fn read_position(text: &str) -> Option<Tid> {
        let numbers = text.trim().strip_prefix('(')?.strip_suffix(')')?;
        let (page, item) = numbers.split_once(',')?;
        let (page, item) = (page.trim_start().parse(), item.trim_start().parse());
        Some(Tid::position(page.ok()?, item.ok()?))
    }

    /// A parameter beside a `ctid` is a `bytea`, also where a client writes a position. No key reads as one.
    fn of_bytea(value: &Datum) -> Result<Tid> {
        let Datum::Bytea(bytes) = value else {
            return Err(Error::internal("a row's key that is no bytea"));
        };
        let position = str::from_utf8(bytes).ok().and_then(Tid::read_position);
        Ok(position.unwrap_or_else(|| Tid {
            key: bytes.clone(),
            ..Tid::BEFORE_ROWS
        }))
    }

    fn into_key(self) -> Result<Datum> {
        match self.key.is_empty() {
            false => Ok(Datum::Bytea(self.key)),
            true => Err(Error::unsupported("finding a row by its page and item")
                .hint("Use the primary key, or the ctid just as a query has given it.")),
        }
    }
}

impl Value for Tid {
    fn kind(&self) -> &'static Kind {
        &TID
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        match text.starts_with('\\') {
            true => Tid::of_bytea(&Datum::parse_text(text, &SqlType::Bytea, format)?),
            false => Tid::read_position(text).ok_or_else(|| invalid_syntax(kind.name, text)),
        }
    }

    fn show(&self, _: &FormatContext) -> String {
        if self.key.is_empty() {
            return format!("({},{})", self.page, self.item);
        }
        format!("\\x{:x}", self.key)
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (page, item) = (u32::from_be_bytes(bytes.fixed()?), bytes.u16()?);
        let key = Bytes::copy_from_slice(std::mem::take(&mut bytes.0));
        match key.is_empty() || (page, item) == (Tid::BEFORE_ROWS.page, Tid::BEFORE_ROWS.item) {
            true => Ok(Tid { page, item, key }),
            false => Err(kind.malformed()),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let (page, item) = (self.page.to_be_bytes(), self.item.to_be_bytes());
        [&page[..], &item[..], &self.key[..]].concat()
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    match (from, to) {
        (SqlType::Bytea, _) => Some((Assignment, |key, _, _| Ok(Tid::of_bytea(key)?.pack()))),
        (_, SqlType::Bytea) => Some((Implicit, |tid, _, _| Tid::unpack(tid)?.into_key())),
        _ => None,
    }
}
