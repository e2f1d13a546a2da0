//! `text`, `varchar`, `char` and `citext` with a collation other than C.
//!
//! To clients and catalogs these are the types that they are without it. Inside, each collation has four kinds of its own, so
//! that whatever compares, sorts, groups, hashes or makes a key follows the collation without knowing of it. Functions of text
//! get such values through a cast.

use super::citext::{CITEXT, Citext, folded};
use super::{Kind, Packed, PackedType, Reader};
use crate::collation::Collation;
use crate::{CastContext, Datum, FormatContext, Result, SqlType};
use std::borrow::Cow;
use std::cmp::Ordering;

const VARCHAR_OID: u32 = 1043;
const BPCHAR_OID: u32 = 1042;
/// No text begins with this. The key of a nondeterministic collation does not tell its text, so a value that is made of a key
/// is that key behind this byte: it compares as the text does.
const ONLY_KEY: u8 = 0xff;

impl SqlType {
    /// Its collation, or that of its elements; `None` for C, and for types that have none.
    pub fn collation(&self) -> Option<&'static Collation> {
        match self.without_array() {
            SqlType::Packed(own) => own.kind.collation,
            _ => None,
        }
    }

    /// Whether it can be declared with one. A `citext` only gets that of its database, to be ordered.
    pub fn is_collatable(&self) -> bool {
        let own = self.without_array();
        own.collation().is_some() || own.is_string() && *own != SqlType::InternalChar
    }

    /// The same type with collation C.
    pub fn uncollated(&self) -> SqlType {
        match self {
            SqlType::Array(element) => SqlType::array_of(element.uncollated()),
            SqlType::Packed(own) if own.kind.collation.is_some() => {
                plain(own.kind).with_typmod(self.typmod())
            }
            other => other.clone(),
        }
    }

    /// The same type with this collation, if it can have one. A `name` becomes a `text`.
    pub fn collated(&self, collation: Option<&'static Collation>) -> SqlType {
        let (plain, Some(collation)) = (self.uncollated(), collation) else {
            return self.uncollated();
        };
        let form = match &plain {
            SqlType::Array(element) => return SqlType::array_of(element.collated(Some(collation))),
            SqlType::Text | SqlType::Name | SqlType::Unknown => 0,
            SqlType::Varchar(_) => 1,
            SqlType::Char(_) => 2,
            _ if CITEXT.is(&plain) => 3,
            _ => return plain,
        };
        kinds(collation)[form]
            .sql_type()
            .with_typmod(plain.typmod())
    }
}

impl Datum {
    /// As [`Datum::as_str`], and the text of a `citext`.
    pub fn any_text(&self) -> Option<&str> {
        match self {
            Datum::Packed(own) if *own.kind == CITEXT => std::str::from_utf8(&own.bytes).ok(),
            _ => self.as_str(),
        }
    }

    /// The plain value, if this is one with a collation.
    pub fn uncollated(&self) -> Option<Datum> {
        let Datum::Packed(own) = self else {
            return None;
        };
        let text = own.collated_text()?;
        Some(match own.kind.oid == CITEXT.oid {
            true => CITEXT.datum(&own.bytes),
            false => text.into(),
        })
    }
}

impl Packed {
    /// Its text, if it is one with a collation.
    pub fn collated_text(&self) -> Option<&str> {
        self.kind
            .collation
            .and_then(|_| std::str::from_utf8(&self.bytes).ok())
    }

    pub(crate) fn compare(&self, other: &Packed) -> Ordering {
        let is_text = |value: &Packed| value.bytes.first() != Some(&ONLY_KEY);
        match self.kind.collation {
            Some(collation) if is_text(self) && is_text(other) => {
                collation.compare(&compared(self), &compared(other))
            }
            _ => self.key().cmp(&other.key()),
        }
    }
}

/// Whether a value of the type with this object id is compared by just these bytes.
pub(crate) fn is_compared_whole(oid: u32, bytes: &[u8]) -> bool {
    oid != CITEXT.oid && oid != BPCHAR_OID && bytes.first() != Some(&ONLY_KEY)
}

/// The kind of the type with this object id.
pub(crate) fn kind_of(collation: &'static Collation, oid: u32) -> Option<&'static Kind> {
    kinds(collation).iter().find(|kind| kind.oid == oid)
}

fn kinds(collation: &'static Collation) -> &'static [Kind; 4] {
    collation.kinds.get_or_init(|| {
        let forms = [
            (SqlType::Text, "text", "text"),
            (SqlType::Varchar(None), "varchar", "character varying"),
            (SqlType::BPCHAR, "bpchar", "character"),
            (CITEXT.sql_type(), "citext", "citext"),
        ];
        forms.map(|(plain, name, display)| Kind {
            display,
            collation: Some(collation),
            preferred: plain.is_preferred(),
            // That of the plain type, with its header.
            modifier: matches!(plain.oid(), VARCHAR_OID | BPCHAR_OID)
                .then_some(length as fn(i64) -> Result<u32>),
            parse: |text, kind, _| Ok(kind.datum(text.as_bytes())),
            receive,
            from_key,
            show: |value, _| Ok(String::from_utf8_lossy(&value.bytes).into_owned()),
            key,
            fit,
            ..Kind::of::<Citext>(name, plain.oid(), plain.array_oid(), 'S')
        })
    })
}

fn length(typmod: i64) -> Result<u32> {
    Ok(typmod as u32)
}

fn plain(kind: &Kind) -> SqlType {
    match kind.oid {
        VARCHAR_OID => SqlType::Varchar(None),
        BPCHAR_OID => SqlType::BPCHAR,
        oid if oid == CITEXT.oid => CITEXT.sql_type(),
        _ => SqlType::Text,
    }
}

/// Blanks at the end of a `char` do not count, nor does the case of a `citext`.
fn compared(value: &Packed) -> Cow<'_, [u8]> {
    if value.kind.oid == CITEXT.oid {
        return folded(&String::from_utf8_lossy(&value.bytes))
            .into_bytes()
            .into();
    }
    let blanks = value
        .bytes
        .iter()
        .rev()
        .take_while(|byte| value.kind.oid == BPCHAR_OID && **byte == b' ');
    Cow::Borrowed(&value.bytes[..value.bytes.len() - blanks.count()])
}

fn receive(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Datum> {
    Ok(kind.datum(bytes.text(bytes.0.len())?.as_bytes()))
}

fn key(value: &Packed) -> Result<Vec<u8>> {
    Ok(match (value.bytes.split_first(), value.kind.collation) {
        (Some((&ONLY_KEY, key)), _) => key.to_vec(),
        (_, Some(collation)) => {
            let mut key = Vec::new();
            collation.write_key(&compared(value), &mut key);
            key
        }
        (_, None) => value.bytes.to_vec(),
    })
}

fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Datum> {
    Ok(match kind.collation.is_some_and(|it| it.is_deterministic) {
        true => kind.datum(key.0.rsplit(|byte| *byte == 0).next().unwrap_or_default()),
        false => kind.datum(&[&[ONLY_KEY][..], key.0].concat()),
    })
}

fn fit(value: &Datum, typmod: u32, explicit: bool) -> Result<Datum> {
    let Datum::Packed(own) = value else {
        return Ok(value.clone());
    };
    let to = SqlType::Packed(PackedType {
        kind: own.kind,
        modifier: Some(typmod),
    });
    let context = if explicit {
        CastContext::Explicit
    } else {
        CastContext::Assignment
    };
    let text = Datum::from(value.as_str().unwrap_or_default());
    crate::cast::cast(
        text,
        &SqlType::Text,
        &to,
        context,
        &FormatContext::default(),
    )
}
