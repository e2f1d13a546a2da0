//! Collations by name: those that every database has, and those that users made, which are a list in its descriptor.
//!
//! `locales.txt` has the locales that are there as `de-AT-x-icu`, and with a country as `de_AT` and `de_AT.utf8`. Object ids
//! follow from the places in it and are stored, so names are only ever added at its end.

use super::Catalog;
use super::descriptor::{ObjectId, PG_CATALOG_OID};
use super::locale::TextOrder;
use super::store::BOOTSTRAP_ROLE_OID;
use crate::ddl::quote_ident;
use crate::query::names::object_name;
use crate::query::type_names::kept_id;
use serde::{Deserialize, Serialize};
use sqlparser::ast::ObjectName;
use std::sync::LazyLock;
use types::collation::{Collation, language_tag};
use types::{Error, Result, SqlState, SqlType};

pub const DEFAULT_COLLATION: ObjectId = 100;
/// That of the type `name`.
pub const C_COLLATION: ObjectId = 950;
/// That of the first locale. Each has three.
const FIRST_LOCALE_OID: ObjectId = 9000;

/// Who would do the work in PostgreSQL. Here ICU does it for all but the locales of C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Provider {
    Default,
    Libc,
    Icu,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NamedCollation {
    pub oid: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    pub provider: Provider,
    /// As `pg_collation` shows it.
    pub locale: String,
    pub is_deterministic: bool,
    pub comment: Option<String>,
}

pub static BUILT_IN: LazyLock<Vec<NamedCollation>> = LazyLock::new(|| {
    let mut all = Vec::new();
    let mut add = |oid, name: &str, provider, locale: &str| {
        all.push(NamedCollation {
            oid,
            schema: PG_CATALOG_OID,
            name: name.into(),
            owner: BOOTSTRAP_ROLE_OID,
            provider,
            locale: locale.into(),
            is_deterministic: true,
            comment: None,
        });
    };
    add(DEFAULT_COLLATION, "default", Provider::Default, "C");
    add(C_COLLATION, "C", Provider::Libc, "C");
    add(951, "POSIX", Provider::Libc, "POSIX");
    add(962, "ucs_basic", Provider::Libc, "C");
    add(811, "pg_c_utf8", Provider::Libc, "C.utf8");
    add(6411, "pg_unicode_fast", Provider::Libc, "C.utf8");
    add(964, "C.utf8", Provider::Libc, "C.utf8");
    add(963, "unicode", Provider::Icu, "und");
    for (tag, oid) in include_str!("locales.txt")
        .split_whitespace()
        .zip((FIRST_LOCALE_OID..).step_by(3))
    {
        add(oid, &format!("{tag}-x-icu"), Provider::Icu, tag);
        if let Some((language, country)) = tag.split_once('-').filter(|(_, rest)| rest.len() == 2) {
            let locale = format!("{language}_{country}.utf8");
            add(oid + 1, &locale, Provider::Libc, &locale);
            add(
                oid + 2,
                &format!("{language}_{country}"),
                Provider::Libc,
                &locale,
            );
        }
    }
    all
});

impl NamedCollation {
    pub fn is_built_in(&self) -> bool {
        self.oid < super::descriptor::FIRST_USER_OBJECT_ID
    }

    /// What types have of it; `None` for the built-in ones that order as `plain` texts do.
    pub fn order(&self, plain: TextOrder) -> Result<Option<&'static Collation>> {
        let base = self.locale.split('.').next().unwrap_or_default();
        let tag = match self.provider != Provider::Icu && matches!(base, "C" | "POSIX") {
            true if self.oid == DEFAULT_COLLATION || self.is_built_in() && plain.is_bytes() => {
                return Ok(None);
            }
            true => "C".to_string(),
            false => language_tag(&self.locale)?,
        };
        Collation::of(self.oid, &tag, self.is_deterministic).map(Some)
    }

    /// The type with this collation; 42804 if it can have none.
    pub fn applied_to(&self, sql_type: &SqlType, plain: TextOrder) -> Result<SqlType> {
        if *sql_type == SqlType::Name && self.oid == DEFAULT_COLLATION && !plain.is_bytes() {
            return Ok(SqlType::Text);
        }
        // These order bytes in any database.
        let has_bytes = !sql_type.is_collatable() || *sql_type == SqlType::Name;
        let order = self.order(if has_bytes {
            TextOrder::default()
        } else {
            plain
        })?;
        match types::packed::citext::CITEXT.is(sql_type.without_array()) {
            true if order.is_some() => {
                Err(Error::unsupported("a collation other than C for citext"))
            }
            false if !sql_type.is_collatable() => Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "collations are not supported by type {}",
                    sql_type.bare_name()
                ),
            )),
            _ => Ok(sql_type.collated(order)),
        }
    }
}

/// The object id of a type's collation; 0 if it can have none.
pub fn collation_oid(sql_type: &SqlType) -> ObjectId {
    match sql_type.collation() {
        Some(collation) => collation.oid,
        None if *sql_type.without_array() == SqlType::Name => C_COLLATION,
        None if sql_type.is_collatable() => DEFAULT_COLLATION,
        None => 0,
    }
}

impl Catalog {
    /// Those that users made.
    pub fn collations(&self, database: ObjectId) -> &[NamedCollation] {
        self.database(database)
            .map_or(&[], |found| &found.collations)
    }

    pub fn collation(&self, database: ObjectId, oid: ObjectId) -> Option<&NamedCollation> {
        self.collations(database)
            .iter()
            .chain(&*BUILT_IN)
            .find(|own| own.oid == oid)
    }

    fn find_collation(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<&NamedCollation> {
        let built_in = || {
            let name = match name {
                // Definitions of earlier versions may have them without quotes.
                "c" | "posix" => name.to_uppercase(),
                other => other.replace(".UTF-8", ".utf8"),
            };
            BUILT_IN.iter().find(|own| own.name == name)
        };
        let within = |schema: &str| {
            let schema = self.qualifying_schema(database, search_path, schema)?.oid;
            self.collations(database)
                .iter()
                .find(|own| own.schema == schema && own.name == name)
        };
        match schema {
            Some("pg_catalog") => built_in(),
            Some(schema) => within(schema),
            None => built_in().or_else(|| search_path.iter().find_map(|schema| within(schema))),
        }
    }

    /// The one that a statement or the text of a definition names; 42704 if there is none.
    pub fn resolve_collation(
        &self,
        database: ObjectId,
        search_path: &[String],
        written: &ObjectName,
    ) -> Result<&NamedCollation> {
        let parts = object_name(written);
        let found = parts
            .split_last()
            .and_then(|(name, before)| match kept_id(name) {
                Some(oid) => self.collation(database, oid),
                None => self.find_collation(
                    database,
                    search_path,
                    before.last().map(String::as_str),
                    name,
                ),
            });
        found.ok_or_else(|| {
            let message = format!(
                "collation \"{}\" for encoding \"UTF8\" does not exist",
                parts.join(".")
            );
            Error::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    pub fn is_collation_visible(
        &self,
        database: ObjectId,
        search_path: &[String],
        own: &NamedCollation,
    ) -> bool {
        own.is_built_in()
            || self.find_collation(database, search_path, None, &own.name) == Some(own)
    }

    /// Its name as SQL, with its schema if the search path does not find it.
    pub fn collation_name(
        &self,
        database: ObjectId,
        search_path: &[String],
        own: &NamedCollation,
    ) -> String {
        match self.schema(own.schema) {
            Some(schema) if !self.is_collation_visible(database, search_path, own) => {
                format!("{}.{}", quote_ident(&schema.name), quote_ident(&own.name))
            }
            _ => quote_ident(&own.name),
        }
    }
}
