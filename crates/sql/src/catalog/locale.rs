//! The locale of a database: how it orders texts that have no collation of their own (decision 72).
//!
//! Such texts stay plain. They are equal if their bytes are, so joins, groups and functions need not know of the locale. Where order
//! shows, the binder casts them to text with the collation `default` (`query::text_order`), and keys hold that collation's sort keys.
//! No column and no result has that collation, so a type that has it tells a [`TextOrder`].
//!
//! **Guarantee:** a key serves a sort or a range only if both have the same [`TextOrder`].

use super::Catalog;
use super::collations::{C_COLLATION, DEFAULT_COLLATION};
use super::descriptor::ObjectId;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cmp::Ordering;
use types::collation::Collation;
use types::packed::Packed;
use types::packed::citext::{CITEXT, folded};
use types::{Datum, Error, Result, SqlType};

/// Given when a database is made, and never changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Locale {
    /// LC_COLLATE and LC_CTYPE, as they were written.
    pub collate: String,
    pub ctype: String,
    /// The language tag, if the provider is ICU.
    pub icu: Option<String>,
    pub order: TextOrder,
}

/// By default that of bytes, which also stands for the own order of all other types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Option<String>", into = "Option<String>")]
pub struct TextOrder(Option<&'static Collation>);

impl Eq for TextOrder {}

impl TextOrder {
    /// That of a language tag.
    pub fn of_language(tag: &str) -> Result<TextOrder> {
        Collation::check_room()?;
        Ok(TextOrder(Some(Collation::of(
            DEFAULT_COLLATION,
            tag,
            true,
        )?)))
    }

    /// The one that [`TextOrder::key_type`] has put into a type.
    pub fn of(sql_type: &SqlType) -> TextOrder {
        let is_default = |it: &&Collation| it.oid == DEFAULT_COLLATION && !sql_type.is_array();
        TextOrder(sql_type.collation().filter(is_default))
    }

    pub fn is_bytes(&self) -> bool {
        self.0.is_none()
    }

    /// The type in which values of this one, or their elements, are ordered. `None`: as they are.
    pub fn applied_to(self, sql_type: &SqlType) -> Option<SqlType> {
        use SqlType::{Char, Text, Varchar};
        let own = sql_type.without_array();
        let is_text = matches!(own, Text | Varchar(_) | Char(_)) || CITEXT.is(own);
        (is_text && !self.is_bytes()).then(|| sql_type.collated(self.0))
    }

    /// The type in which values of this one stand in keys. Arrays stay as they are.
    pub fn key_type(self, sql_type: &SqlType) -> SqlType {
        let ordered = self.applied_to(sql_type).filter(|it| !it.is_array());
        ordered.unwrap_or_else(|| sql_type.clone())
    }

    /// The collation by which values of a type are sorted in this order.
    pub fn collation_of(self, sql_type: &SqlType) -> Option<&'static Collation> {
        self.0.or(sql_type.collation())
    }

    /// Of two plain values of a type.
    #[inline]
    pub fn compare(self, a: &Datum, b: &Datum, sql_type: &SqlType) -> Ordering {
        let Some(collation) = self.0 else {
            return a.compare_typed(b, sql_type);
        };
        let Some((left, right)) = a.any_text().zip(b.any_text()) else {
            return a.compare_typed(b, sql_type);
        };
        if matches!(a, Datum::Packed(own) if own.kind.oid == CITEXT.oid) {
            return collation.compare(folded(left).as_bytes(), folded(right).as_bytes());
        }
        let [left, right] = [left, right].map(|text| match sql_type {
            SqlType::Char(_) => text.trim_end_matches(' ').as_bytes(),
            _ => text.as_bytes(),
        });
        collation.compare(left, right)
    }
}

/// A plain text with the collation of a key's type, if that has one. Other values stay.
#[inline]
pub fn in_key_type<'d>(value: &'d Datum, key_type: &SqlType) -> Cow<'d, Datum> {
    if let SqlType::Packed(own) = key_type
        && key_type.collation().is_some()
        && let Some(text) = value.any_text()
    {
        return Cow::Owned(Datum::Packed(Packed {
            kind: own.kind(),
            bytes: text.as_bytes().into(),
        }));
    }
    Cow::Borrowed(value)
}

/// Whether it is `text` or `varchar`, plain or with COLLATE "C". Only in a database with a locale are those different types.
pub fn is_bytewise(sql_type: &SqlType) -> bool {
    matches!(sql_type.uncollated(), SqlType::Text | SqlType::Varchar(_))
        && sql_type.collation().is_none_or(|it| it.oid == C_COLLATION)
}

impl TryFrom<Option<String>> for TextOrder {
    type Error = Error;

    fn try_from(written: Option<String>) -> Result<TextOrder> {
        Ok(TextOrder(
            written.as_deref().map(Collation::read).transpose()?,
        ))
    }
}

impl From<TextOrder> for Option<String> {
    fn from(order: TextOrder) -> Self {
        order.0.map(|it| it.written().to_string())
    }
}

impl Default for Locale {
    fn default() -> Locale {
        Locale {
            collate: "C".into(),
            ctype: "C".into(),
            icu: None,
            order: TextOrder::default(),
        }
    }
}

impl Locale {
    pub fn is_default(&self) -> bool {
        *self == Locale::default()
    }
}

impl Catalog {
    pub fn text_order(&self, database: ObjectId) -> TextOrder {
        self.database(database)
            .map(|it| it.locale.order)
            .unwrap_or_default()
    }
}
