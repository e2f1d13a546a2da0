//! `xid`: the number of a transaction, as a row's `xmin` has it; `xid8`: its id (PostgreSQL's manual, section 8.19).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Explicit, Implicit};
use crate::text::invalid_syntax;
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use std::num::IntErrorKind::{NegOverflow, PosOverflow};

/// The type's row of `pg_type`.
pub static XID: Kind = Kind {
    len: 4,
    casts,
    ..Kind::of::<Xid>("xid", 28, 1011, 'U')
};

/// What `pg_current_xact_id()` gives.
pub static XID8: Kind = Kind {
    len: 8,
    casts,
    ..Kind::of::<Xid8>("xid8", 5069, 271, 'U')
};

/// `cid`, the number of a statement within its transaction. No system column has it here; its values are written as those of `xid`.
pub static CID: Kind = Kind {
    len: 4,
    ..Kind::of::<Cid>("cid", 29, 1012, 'U')
};

/// It tells transactions apart, and says nothing of their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Xid(pub u32);

/// Later transactions have higher ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Xid8(pub u64);

impl Xid {
    /// Of a row that does not say who wrote it.
    pub const FROZEN: Xid = Xid(2);

    /// The lower half.
    pub fn of(number: i64) -> Xid {
        Xid(number as u32)
    }
}

impl Value for Xid {
    fn kind(&self) -> &'static Kind {
        &XID
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        parse_number(text, kind, 32).map(|it| Xid(it as u32))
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

impl Value for Xid8 {
    fn kind(&self) -> &'static Kind {
        &XID8
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        parse_number(text, kind, 64).map(Xid8)
    }

    fn show(&self, _: &FormatContext) -> String {
        self.0.to_string()
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Xid8(bytes.i64()?.cast_unsigned()))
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

/// Of so many bits. A negative one counts from the end.
fn parse_number(text: &str, kind: &Kind, bits: u32) -> Result<u64> {
    let range = -(1_i128 << (bits - 1))..1_i128 << bits;
    match text.trim().parse::<i128>() {
        Ok(number) if range.contains(&number) => Ok(number as u64),
        Err(error) if !matches!(error.kind(), PosOverflow | NegOverflow) => {
            Err(invalid_syntax(kind.name, text))
        }
        _ => Err(Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type {}", kind.name),
        )),
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    match to {
        // PostgreSQL compares an `xid` with an integer.
        _ if from.is_integer() && XID.is(to) => Some((Implicit, |value, _, _| {
            Ok(value.as_i64().map_or(Datum::Null, |it| Xid::of(it).pack()))
        })),
        _ if XID8.is(from) && XID.is(to) => Some((Explicit, |value, _, _| {
            Ok(Xid(Xid8::unpack(value)?.0 as u32).pack())
        })),
        // For definitions of release 0.1, where `pg_current_xact_id()` was a `bigint`.
        SqlType::Int8 if XID8.is(from) => Some((Assignment, |value, _, _| {
            Ok(Datum::Int8(Xid8::unpack(value)?.0.cast_signed()))
        })),
        _ => None,
    }
}
