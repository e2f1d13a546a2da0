//! Scalar types that cost one file each: network addresses, ranges, bit strings, those of extensions.
//!
//! A value of such a type is *packed*: the bytes of PostgreSQL's binary format in a canonical form, and a pointer to its
//! [`Kind`]. Rows, keys, the wire, Arrow and the executors move these bytes and know one variant for all of them. A function
//! unpacks its arguments into the Rust type that implements [`Value`].
//!
//! To add a type, implement [`Value`], describe it in a `static` [`Kind`], and list that in [`KINDS`].

use crate::collation::Collation;
use crate::{CastContext, Datum, Error, FormatContext, Result, SqlState, SqlType};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

pub use crate::binary::Reader;

pub mod bits;
pub mod citext;
pub mod collated;
pub mod cstring;
pub mod cube;
pub mod geometry;
pub mod hstore;
pub mod id_snapshot;
pub mod inet;
pub mod jsonpath;
pub mod lquery;
pub mod lsn;
pub mod ltree;
pub mod macaddr;
pub mod macaddr8;
pub mod money;
pub mod multirange;
pub mod query_int;
pub mod range;
pub mod refcursor;
pub mod regconfig;
pub mod tid;
pub mod timetz;
pub mod tsquery;
pub mod tsvector;
pub mod vector;
pub mod xid;
pub mod xml;

/// All packed types.
pub static KINDS: &[&Kind] = &[
    &bits::BIT,
    &bits::VARBIT,
    &citext::CITEXT,
    &cstring::CSTRING,
    &cube::CUBE,
    &cube::EARTH,
    &geometry::BOX,
    &geometry::CIRCLE,
    &geometry::LINE,
    &geometry::LSEG,
    &geometry::PATH,
    &geometry::POINT,
    &geometry::POLYGON,
    &hstore::HSTORE,
    &id_snapshot::PG_SNAPSHOT,
    &id_snapshot::TXID_SNAPSHOT,
    &inet::CIDR,
    &inet::INET,
    &jsonpath::JSONPATH,
    &lquery::LQUERY,
    &lsn::PG_LSN,
    &ltree::LTREE,
    &macaddr::MACADDR,
    &macaddr8::MACADDR8,
    &money::MONEY,
    &multirange::DATEMULTIRANGE,
    &multirange::INT4MULTIRANGE,
    &multirange::INT8MULTIRANGE,
    &multirange::NUMMULTIRANGE,
    &multirange::TSMULTIRANGE,
    &multirange::TSTZMULTIRANGE,
    &query_int::QUERY_INT,
    &range::DATERANGE,
    &range::INT4RANGE,
    &range::INT8RANGE,
    &range::NUMRANGE,
    &range::TSRANGE,
    &range::TSTZRANGE,
    &refcursor::REFCURSOR,
    &regconfig::REGCONFIG,
    &tid::TID,
    &timetz::TIMETZ,
    &tsquery::TSQUERY,
    &tsvector::TSVECTOR,
    &vector::HALFVEC,
    &vector::SPARSEVEC,
    &vector::VECTOR,
    &xid::CID,
    &xid::XID,
    &xid::XID8,
    &xml::XML,
];

/// An unpacked value. One Rust type may serve several kinds.
pub trait Value: Sized {
    fn kind(&self) -> &'static Kind;

    /// Reads the text form.
    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self>;

    /// The text form.
    fn show(&self, format: &FormatContext) -> String;

    /// Reads the binary form, which may come from a client.
    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self>;

    /// The binary form.
    fn encode(&self) -> Vec<u8>;

    /// Bytes that compare as the values do.
    fn key(&self) -> Vec<u8> {
        self.encode()
    }

    /// A value that has this key.
    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Self::decode(key, kind)
    }

    /// Applies a type modifier, as an explicit cast or as an assignment does.
    fn fit(self, _modifier: u32, _explicit: bool) -> Result<Self> {
        Ok(self)
    }

    fn pack(&self) -> Datum {
        self.kind().datum(&self.encode())
    }

    fn unpack(datum: &Datum) -> Result<Self> {
        match datum {
            Datum::Packed(packed) => packed.unpack(),
            other => Err(Error::internal(format!("{other:?} is no packed value"))),
        }
    }
}

/// Converts a value to a type, whose modifier is applied afterwards.
pub type Convert = fn(&Datum, &SqlType, &FormatContext) -> Result<Datum>;

/// Where a cast may happen, and what it does.
pub type Cast = (CastContext, Convert);

/// A packed type without its modifier: its row of `pg_type`, and its [`Value`] behind function pointers.
pub struct Kind {
    pub oid: u32,
    pub array_oid: u32,
    /// `pg_type.typname`.
    pub name: &'static str,
    /// What `format_type` prints.
    pub display: &'static str,
    pub len: i16,
    pub category: char,
    pub preferred: bool,
    pub ordered: bool,
    /// Its name is found only where this extension is installed. Its object ids are the same in all databases.
    pub extension: Option<&'static str>,
    /// Of the kinds of [`collated`], which are not in [`KINDS`].
    pub collation: Option<&'static Collation>,
    /// Of the kinds of [`range::made`], which are not there either.
    pub made: Option<&'static range::made::MadeRange>,
    /// Checks the number in parentheses after its name, if it takes one.
    modifier: Option<fn(i64) -> Result<u32>>,
    /// Its casts from and to other types, beside those through the text form.
    casts: fn(&SqlType, &SqlType) -> Option<Cast>,
    parse: fn(&str, &'static Kind, &FormatContext) -> Result<Datum>,
    receive: fn(&mut Reader<'_>, &'static Kind) -> Result<Datum>,
    from_key: fn(&mut Reader<'_>, &'static Kind) -> Result<Datum>,
    show: fn(&Packed, &FormatContext) -> Result<String>,
    key: fn(&Packed) -> Result<Vec<u8>>,
    fit: fn(&Datum, u32, bool) -> Result<Datum>,
}

/// A packed type with its modifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PackedType {
    kind: &'static Kind,
    pub modifier: Option<u32>,
}

/// A value of a packed type.
#[derive(Clone, Debug, PartialEq)]
pub struct Packed {
    pub kind: &'static Kind,
    pub bytes: Arc<[u8]>,
}

impl Kind {
    const fn of<T: Value>(name: &'static str, oid: u32, array_oid: u32, category: char) -> Kind {
        Kind {
            oid,
            array_oid,
            name,
            display: name,
            len: -1,
            category,
            preferred: false,
            ordered: true,
            extension: None,
            collation: None,
            made: None,
            modifier: None,
            casts: |_, _| None,
            parse: |text, kind, format| Ok(T::parse(text, kind, format)?.pack()),
            receive: |bytes, kind| Ok(T::decode(bytes, kind)?.pack()),
            from_key: |key, kind| Ok(T::from_key(key, kind)?.pack()),
            show: |value, format| Ok(value.unpack::<T>()?.show(format)),
            key: |value| Ok(value.unpack::<T>()?.key()),
            fit: |value, modifier, explicit| Ok(T::unpack(value)?.fit(modifier, explicit)?.pack()),
        }
    }

    pub fn by_oid(oid: u32) -> Option<&'static Kind> {
        KINDS.iter().copied().find(|kind| kind.oid == oid)
    }

    pub fn by_name(name: &str) -> Option<&'static Kind> {
        KINDS
            .iter()
            .copied()
            .find(|kind| kind.name == name || kind.display == name)
    }

    /// Without a modifier.
    pub fn sql_type(&'static self) -> SqlType {
        SqlType::Packed(PackedType {
            kind: self,
            modifier: None,
        })
    }

    /// Whether a type is of this kind.
    pub fn is(&self, sql_type: &SqlType) -> bool {
        matches!(sql_type, SqlType::Packed(own) if own.kind == self)
    }

    /// The type with the numbers in parentheses after its name.
    pub fn declared(&'static self, modifiers: &[i64]) -> Result<SqlType> {
        match (modifiers, self.modifier) {
            ([], _) => Ok(self.sql_type()),
            ([number], Some(check)) => Ok(self.sql_type().with_typmod(check(*number)? as i32)),
            _ => Err(Error::syntax(format!(
                "type modifier is not allowed for type \"{}\"",
                self.name
            ))),
        }
    }

    /// A value from bytes that [`Value::encode`] made.
    pub(crate) fn datum(&'static self, bytes: &[u8]) -> Datum {
        Datum::Packed(Packed {
            kind: self,
            bytes: bytes.into(),
        })
    }

    fn malformed(&self) -> Error {
        Error::new(
            SqlState::INVALID_BINARY_REPRESENTATION,
            format!("invalid external \"{}\" value", self.name),
        )
    }
}

impl PackedType {
    pub fn kind(self) -> &'static Kind {
        self.kind
    }

    pub(crate) fn with_typmod(self, typmod: i32) -> PackedType {
        PackedType {
            modifier: self.kind().modifier.and(u32::try_from(typmod).ok()),
            ..self
        }
    }

    /// What `format_type` prints.
    pub(crate) fn name(self) -> String {
        let display = self.kind().display;
        let (head, tail) = display.split_at(display.find(" with ").unwrap_or(display.len()));
        match self.modifier {
            Some(modifier) => format!("{head}({modifier}){tail}"),
            // The keyword alone means bit(1).
            None if *self.kind == bits::BIT => format!("\"{display}\""),
            None => display.to_string(),
        }
    }

    pub(crate) fn parse(self, text: &str, format: &FormatContext, explicit: bool) -> Result<Datum> {
        self.fit((self.kind().parse)(text, self.kind(), format)?, explicit)
    }

    pub(crate) fn receive(self, bytes: &mut Reader<'_>) -> Result<Datum> {
        self.fit((self.kind().receive)(bytes, self.kind())?, false)
    }

    pub(crate) fn value_of_key(self, key: &[u8]) -> Result<Datum> {
        (self.kind().from_key)(&mut Reader(key), self.kind())
    }

    pub(crate) fn fit(self, value: Datum, explicit: bool) -> Result<Datum> {
        match self.modifier {
            Some(modifier) if !value.is_null() => (self.kind().fit)(&value, modifier, explicit),
            _ => Ok(value),
        }
    }
}

impl Packed {
    fn unpack<T: Value>(&self) -> Result<T> {
        T::decode(&mut Reader(&self.bytes), self.kind)
    }

    /// The bytes were checked when the value was made, so unpacking does not fail.
    pub(crate) fn show(&self, format: &FormatContext) -> String {
        (self.kind.show)(self, format).unwrap_or_default()
    }

    pub(crate) fn key(&self) -> Vec<u8> {
        (self.kind.key)(self).unwrap_or_default()
    }
}

/// The cast that either of two different types has for the pair.
pub(crate) fn cast_between(from: &SqlType, to: &SqlType) -> Option<Cast> {
    [from, to].into_iter().find_map(|side| match side {
        SqlType::Packed(own) if !from.same_base(to) => (own.kind().casts)(from, to),
        _ => None,
    })
}

impl PartialEq for Kind {
    fn eq(&self, other: &Kind) -> bool {
        self.oid == other.oid && self.collation == other.collation
    }
}

impl Eq for Kind {}

impl std::hash::Hash for Kind {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        state.write_u32(self.oid);
    }
}

impl std::fmt::Debug for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// Between the object id of a type and its collation.
const COLLATE: &str = " collate ";

impl Serialize for PackedType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.kind.collation {
            Some(collation) => (
                format!("{}{COLLATE}{}", self.kind.oid, collation.written()),
                self.modifier,
            )
                .serialize(serializer),
            None => {
                let name = self.kind.made.map_or(self.kind.name, |made| made.written);
                (name, self.modifier).serialize(serializer)
            }
        }
    }
}

impl<'de> Deserialize<'de> for PackedType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (name, modifier) = <(String, Option<u32>)>::deserialize(deserializer)?;
        let kind = match name.split_once(COLLATE) {
            _ if name.starts_with(range::made::MARK) => range::made::read(&name).ok(),
            Some((oid, written)) => {
                let collation = Collation::read(written).map_err(serde::de::Error::custom)?;
                oid.parse()
                    .ok()
                    .and_then(|oid| collated::kind_of(collation, oid))
            }
            None => Kind::by_name(&name),
        };
        let kind = kind.ok_or_else(|| serde::de::Error::custom(format!("unknown type {name}")))?;
        Ok(PackedType { kind, modifier })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key;

    /// Values in ascending order, in their canonical text.
    fn samples(kind: &Kind) -> &'static [&'static str] {
        match kind.name {
            "bit" | "varbit" => &["", "0", "00", "011111111", "1"],
            "citext" => &["a", "B", "c"],
            "cstring" => &["", "a"],
            "cube" => &["()", "(-1),(2)", "(0.5)", "(1, 2),(3, 0)", "(1, 2)"],
            "earth" => &["(0, 0, 6378168)", "(6378168, 0, 0)"],
            "tid" => &["(0,1)", "\\x0001", "(0,2)", "(9,7)", "(10,0)"],
            "cid" | "xid" => &["2", "4294967295"],
            "xid8" => &["0", "4294967296", "18446744073709551615"],
            "pg_snapshot" | "txid_snapshot" => &["3:3:", "10:20:10,14"],
            "hstore" => &["", r#""a"=>"1", "bb"=>NULL"#],
            "cidr" => &["10.0.0.0/8", "10.0.0.0/16", "::/0"],
            "inet" => &["10.9.0.1/8", "10.0.0.0/16", "10.0.0.1", "::1"],
            "jsonpath" => &["$.\"a\"[0 to last]?(@ > 1)", "strict (-$)"],
            "lquery" => &["*{1,2}.!a@*|b%{,}", "a"],
            "query_int" => &["!( 1 | 2 ) & -4", "7"],
            "ltree" => &["", "a", "a.b", "a-b"],
            "macaddr" => &["08:00:2b:01:02:03"],
            "money" => &["-$1.00", "$1,000.50"],
            "pg_lsn" => &["0/0", "F/FFFFFFFF", "16/B374D848"],
            "macaddr8" => &["08:00:2b:01:02:03:04:05", "08:00:2b:ff:fe:01:02:03"],
            "box" => &["(3,4),(1,-2)"],
            "circle" => &["<(1,2),0.5>"],
            "line" => &["{1,-1,0}"],
            "lseg" => &["[(1,2),(3,4)]"],
            "path" => &["[(1,2),(3,4)]", "((1,2))"],
            "polygon" => &["((0,0),(0,1),(1,0))"],
            "point" => &["(1.5,-2)"],
            "daterange" => &["empty", "[2026-01-01,infinity)"],
            "int4range" | "int8range" => &["empty", "(,1)", "[-1,2)", "[-1,)"],
            "datemultirange" | "tsmultirange" | "tstzmultirange" => &["{}", "{(,)}"],
            "int4multirange" | "int8multirange" | "nummultirange" => {
                &["{}", "{(,1)}", "{(,1),[3,4)}", "{[-1,)}"]
            }
            "numrange" => &["[1,2)", "[1,2]", "(1,1.50)"],
            "tsrange" | "tstzrange" => &["empty", "(,)"],
            "refcursor" => &["<unnamed portal 1>", "c"],
            "regconfig" => &["simple", "english"],
            "timetz" => &["12:00:00+02", "10:00:00+00", "09:00:00.5-03:30"],
            "tsquery" => &["", "!( 'a':*B | 'b' ) <2> 'c'"],
            "tsvector" => &["", "'a':1A,5 'it''s'"],
            "halfvec" => &["[-65504]", "[-1,7]", "[0]", "[0,0]", "[0.099975586,1]"],
            "sparsevec" => &[
                "{1:-1}/9",
                "{}/1",
                "{2:-1}/2",
                "{}/2",
                "{2:1,3:-1}/3",
                "{2:1}/3",
                "{1:0.5}/1",
            ],
            "vector" => &["[-2.5]", "[-1,7]", "[0]", "[0,0]", "[1e+10,1]"],
            "xml" => &["<a b=\"&lt;\">c</a>", "text<b/>"],
            other => panic!("{other} has no samples"),
        }
    }

    #[test]
    fn all_forms_agree_and_bad_bytes_are_errors() {
        let format = FormatContext::default();
        for kind in KINDS {
            let (ty, mut last) = (kind.sql_type(), Vec::new());
            for text in samples(kind) {
                let value = Datum::parse_text(text, &ty, &format).expect(text);
                assert_eq!(value.to_text(&ty, &format), *text);
                let (mut wire, mut key) = (Vec::new(), Vec::new());
                value.write_binary(&ty, &mut wire);
                assert_eq!(Datum::parse_binary(&wire, &ty).as_ref(), Ok(&value));
                key::encode(&mut key, &value, false, false);
                assert!(
                    key::decode(&mut &key[..], &ty, false)
                        .expect(text)
                        .sql_eq(&value)
                );
                assert!(last < key, "{text}");
                last = key;
                for (at, byte) in
                    (0..wire.len()).flat_map(|at| [0, 0x7f, 0x80, 0xff].map(|b| (at, b)))
                {
                    let mut bad = wire.clone();
                    bad[at] = byte;
                    for read in [&bad[..], &bad[..at]]
                        .into_iter()
                        .flat_map(|bad| Datum::parse_binary(bad, &ty))
                    {
                        read.to_text(&ty, &format);
                        assert!(read.sql_eq(&read));
                    }
                }
            }
        }
    }
}
