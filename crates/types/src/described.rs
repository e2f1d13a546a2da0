//! Values as bytes that say what type they have.
//!
//! Arrow has fewer types than SQL, and DataFusion keeps nothing of a column but its Arrow type. So `jsonb` shares its Arrow
//! type with all types that have none of their own, and the first byte of a value tells them apart.

use crate::collation::Collation;
use crate::packed::{Kind, collated, range};
use crate::stored::{put_counted, take_text};
use crate::{Datum, Error, Jsonb, Result, record};

/// No stored `jsonb` begins with these.
const RECORD: u8 = 0xff;
const PACKED: u8 = 0xfe;
const COLLATED: u8 = 0xfd;
const MADE_RANGE: u8 = 0xfc;

/// Appends a value that is not NULL.
pub fn encode(datum: &Datum, out: &mut Vec<u8>) -> Result<()> {
    match datum {
        Datum::Jsonb(value) => value.encode(out),
        Datum::Packed(value) if value.kind.made.is_some() => {
            out.push(MADE_RANGE);
            put_counted(value.kind.made.map_or("", |it| it.written).as_bytes(), out);
            out.extend_from_slice(&value.bytes);
        }
        Datum::Packed(value) => {
            out.push(value.kind.collation.map_or(PACKED, |_| COLLATED));
            out.extend((value.kind.oid as u16).to_be_bytes());
            if let Some(collation) = value.kind.collation {
                put_counted(collation.written().as_bytes(), out);
            }
            out.extend_from_slice(&value.bytes);
        }
        Datum::Record(value) => {
            out.push(RECORD);
            record::stored::encode_described(value, out)?;
        }
        other => return Err(Error::internal(format!("{other:?} has no described form"))),
    }
    Ok(())
}

/// The binary form of a packed value that [`encode`] wrote.
pub fn packed_bytes(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [PACKED, _, _, rest @ ..] => Some(rest),
        _ => None,
    }
}

/// Of a `text` or `varchar` with a collation that [`encode`] wrote. The text ends the value.
pub fn collated_text(bytes: &[u8]) -> Option<(&'static Collation, &[u8])> {
    let [COLLATED, high, low, rest @ ..] = bytes else {
        return None;
    };
    let mut rest = rest;
    let collation = Collation::read(take_text(&mut rest).ok()?).ok()?;
    collated::is_compared_whole(u16::from_be_bytes([*high, *low]).into(), rest)
        .then_some((collation, rest))
}

/// Reads what [`encode`] wrote.
pub fn decode(bytes: &[u8]) -> Result<Datum> {
    match bytes {
        [PACKED, high, low, rest @ ..] => Kind::by_oid(u16::from_be_bytes([*high, *low]).into())
            .map(|kind| kind.datum(rest))
            .ok_or_else(|| Error::internal("a value of an unknown type")),
        [COLLATED, high, low, rest @ ..] => {
            let mut rest = rest;
            let collation = Collation::read(take_text(&mut rest)?)?;
            collated::kind_of(collation, u16::from_be_bytes([*high, *low]).into())
                .map(|kind| kind.datum(rest))
                .ok_or_else(|| Error::internal("a value of an unknown type"))
        }
        [MADE_RANGE, rest @ ..] => {
            let mut rest = rest;
            Ok(range::made::read(take_text(&mut rest)?)?.datum(rest))
        }
        [RECORD, rest @ ..] => record::stored::decode_described(rest),
        _ => Jsonb::decode(bytes).map(Datum::Jsonb),
    }
}
