//! `xid`: the number of a transaction, as a row's `xmin` has it (PostgreSQL's manual, section 8.19).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::Implicit;
use crate::text::invalid_syntax;
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::num::IntErrorKind::{NegOverflow, PosOverflow};

/// The type's row of `pg_type`.
pub static XID: Kind = Kind {
    len: 4,
    casts,
    ..Kind::of::<Xid>("xid", 28, 1011, 'U')
};

/// `cid`, the number of a statement within its transaction. No system column has it here; its values are written as those of `xid`.
pub static CID: Kind = Kind {
    len: 4,
    ..Kind::of::<Cid>("cid", 29, 1012, 'U')
};

/// It tells transactions apart, and says nothing of their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Xid(pub u32);

impl Xid {
    /// Of a row that does not say who wrote it.
    pub const FROZEN: Xid = Xid(2);

    /// Of a transaction with this `txid_current()`: its lower half.
    pub fn of(number: i64) -> Xid {
        Xid(number as u32)
    }
}

impl Value for Xid {
    fn kind(&self) -> &'static Kind {
        &XID
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let range = i64::from(i32::MIN)..=i64::from(u32::MAX);
        match text.trim().parse::<i64>() {
            Ok(number) if range.contains(&number) => Ok(Xid::of(number)),
            Err(error) if !matches!(error.kind(), PosOverflow | NegOverflow) => {
                Err(invalid_syntax(kind.name, text))
            }
            _ => Err(Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("value \"{text}\" is out of range for type {}", kind.name),
            )),
        }
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.to_string()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let bytes = bytes.take(4)?.iter();
        Ok(Xid(bytes.fold(0, |all, byte| all << 8 | u32::from(*byte))))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

struct Cid(Xid);

impl Value for Cid {
    fn kind(&self) -> &'static Kind {
        &CID
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        Xid::parse(text, kind, format).map(Cid)
    }

    fn show(&self, format: &FormatContext) -> String {
        self.0.show(format)
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Xid::decode(bytes, kind).map(Cid)
    }

    fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }
}

/// PostgreSQL compares an `xid` with an integer, and casts an `xid8` to it, which is a `bigint` here.
fn casts(from: &SqlType, _: &SqlType) -> Option<Cast> {
    match from.is_integer() {
        true => Some((Implicit, |value, _, _| {
            Ok(value.as_i64().map_or(Datum::Null, |it| Xid::of(it).pack()))
        })),
        false => None,
    }
}
