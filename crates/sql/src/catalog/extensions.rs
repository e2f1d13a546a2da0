//! The extensions that are installed in a database.
//!
//! Their code is built in ([`crate::functions::extensions`]). Installing one makes its names visible in a schema, and is an entry
//! in the descriptor of the database. In the texts of definitions its type and functions stand with the extension's object id.

use super::Catalog;
use super::descriptor::{NamedType, ObjectId, PG_CATALOG_OID};
use crate::access::Privileges;
use crate::ddl::quote_ident;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::packed::Kind;
use types::{Error, Result, SqlState, SqlType};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Extension {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    pub comment: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Member>,
}

/// An object with a descriptor of its own that belongs to an extension.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub object: ObjectId,
    /// What all roles could do with it at first. A dump has the difference.
    pub public: Privileges,
}

/// What a database has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Extensions {
    pub installed: Vec<Extension>,
    /// A database begins with `plpgsql`, which has no entry.
    pub plpgsql_dropped: bool,
}

impl Extension {
    /// The types that it brings, as if they had descriptors. All have its object id.
    pub fn types(&self) -> impl Iterator<Item = Arc<NamedType>> {
        self.kinds().map(|kind| {
            Arc::new(NamedType {
                name: kind.name.into(),
                ..self.as_type(kind.sql_type())
            })
        })
    }

    pub fn type_named(&self, name: &str) -> Option<Arc<NamedType>> {
        self.types().find(|it| it.name == name)
    }

    /// The type that has its name.
    pub fn named_type(&self) -> Option<Arc<NamedType>> {
        self.type_named(&self.name)
    }

    fn kinds(&self) -> impl Iterator<Item = &'static Kind> {
        let all = types::packed::KINDS.iter().copied();
        all.filter(|kind| kind.extension == Some(&self.name[..]))
    }

    pub(crate) fn as_type(&self, sql_type: SqlType) -> NamedType {
        NamedType {
            oid: self.oid,
            database: self.database,
            schema: self.schema,
            name: self.name.clone(),
            owner: self.owner,
            comment: None,
            grants: Default::default(),
            sql_type,
            attributes: Vec::new(),
            domain: None,
        }
    }
}

impl Catalog {
    /// 42704 if the language was dropped.
    pub fn require_plpgsql(&self, database: ObjectId) -> Result<()> {
        match self.database(database) {
            Some(own) if own.extensions.plpgsql_dropped => Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                "language \"plpgsql\" does not exist",
            )),
            _ => Ok(()),
        }
    }

    pub fn extensions(&self, database: ObjectId) -> &[Extension] {
        self.database(database)
            .map_or(&[], |found| &found.extensions.installed)
    }

    pub fn extension(&self, oid: ObjectId) -> Option<&Extension> {
        self.databases()
            .flat_map(|database| &database.extensions.installed)
            .find(|own| own.oid == oid)
    }

    pub fn extension_by_name(&self, database: ObjectId, name: &str) -> Option<&Extension> {
        self.extensions(database)
            .iter()
            .find(|own| own.name == name)
    }

    /// The installed extension that has this operator class for an access method.
    pub fn extension_of_class(
        &self,
        database: ObjectId,
        method: &str,
        class: &str,
    ) -> Option<&Extension> {
        let found = extension_classes().find(|it| (it.method, it.name) == (method, class))?;
        self.extension_by_name(database, found.extension)
    }

    /// The installed extension that has a type of this name.
    pub fn extension_with_type(&self, database: ObjectId, name: &str) -> Option<&Extension> {
        self.extension_by_name(database, Kind::by_name(name)?.extension?)
    }

    /// The type that a definition's text has with this name and object id. That of an extension has the extension's id in stored
    /// texts, and its own in those of catalogs.
    pub fn kept_type(
        &self,
        database: ObjectId,
        name: &str,
        oid: ObjectId,
    ) -> Option<Arc<NamedType>> {
        let of_extension = Kind::by_name(name).and_then(|_| {
            let extension = self.extension(oid);
            extension
                .or_else(|| self.extension_of_type(database, oid))?
                .type_named(name)
        });
        of_extension.or_else(|| self.any_type(oid))
    }

    /// The extension of the type with this object id, or of that type's elements.
    pub fn extension_of_type(&self, database: ObjectId, oid: u32) -> Option<&Extension> {
        let has = |kind: &Kind| kind.oid == oid || kind.array_oid == oid;
        self.extensions(database)
            .iter()
            .find(|own| own.kinds().any(has))
    }

    /// Whether a name with this schema, or without one, finds what the extension has.
    pub fn reaches(
        &self,
        extension: &Extension,
        search_path: &[String],
        schema: Option<&str>,
    ) -> bool {
        match self.schema(extension.schema) {
            Some(own) => {
                schema.map_or(search_path.contains(&own.name), |schema| schema == own.name)
            }
            None => {
                extension.schema == PG_CATALOG_OID
                    && schema.is_none_or(|schema| schema == "pg_catalog")
            }
        }
    }

    /// A type, function or operator of an extension, with its schema if the search path does not find it.
    pub fn member_name(&self, extension: &Extension, search_path: &[String], name: &str) -> String {
        match self
            .schema(extension.schema)
            .filter(|own| !search_path.contains(&own.name))
        {
            None => name.to_string(),
            Some(own) if name.starts_with(char::is_alphabetic) => {
                format!("{}.{name}", quote_ident(&own.name))
            }
            Some(own) => format!("OPERATOR({}.{name})", quote_ident(&own.name)),
        }
    }
}

/// An operator class that an extension brings.
pub struct ExtensionClass {
    pub oid: ObjectId,
    pub extension: &'static str,
    pub method: &'static str,
    pub name: &'static str,
    /// The object id of the type that it takes.
    pub input: ObjectId,
    pub is_default: bool,
}

/// Those of all extensions.
pub fn extension_classes() -> impl Iterator<Item = ExtensionClass> {
    let numbered = (FIRST_CLASS_OID..).zip(OPERATOR_CLASSES);
    numbered.map(
        |(oid, &(extension, method, name, input, is_default))| ExtensionClass {
            oid,
            extension,
            method,
            name,
            input,
            is_default,
        },
    )
}

const FIRST_CLASS_OID: ObjectId = 16_200;
const OPERATOR_CLASSES: &[(&str, &str, &str, ObjectId, bool)] = &[
    ("citext", "btree", "citext_ops", 16000, true),
    ("citext", "btree", "citext_pattern_ops", 16000, false),
    ("citext", "hash", "citext_ops", 16000, true),
    ("cube", "btree", "cube_ops", 16010, true),
    ("cube", "gist", "gist_cube_ops", 16010, true),
    ("hstore", "btree", "btree_hstore_ops", 16002, true),
    ("hstore", "hash", "hash_hstore_ops", 16002, true),
    ("hstore", "gin", "gin_hstore_ops", 16002, true),
    ("hstore", "gist", "gist_hstore_ops", 16002, true),
    ("intarray", "gin", "gin__int_ops", 1007, false),
    ("intarray", "gist", "gist__int_ops", 1007, true),
    ("intarray", "gist", "gist__intbig_ops", 1007, false),
    ("ltree", "btree", "ltree_ops", 16004, true),
    ("ltree", "gist", "gist_ltree_ops", 16004, true),
    ("ltree", "gist", "gist__ltree_ops", 16005, true),
    ("pg_trgm", "gin", "gin_trgm_ops", 25, false),
    ("pg_trgm", "gist", "gist_trgm_ops", 25, false),
    ("vector", "btree", "vector_ops", 16006, true),
    ("vector", "hnsw", "vector_cosine_ops", 16006, false),
    ("vector", "hnsw", "vector_ip_ops", 16006, false),
    ("vector", "hnsw", "vector_l2_ops", 16006, false),
    ("vector", "ivfflat", "vector_cosine_ops", 16006, false),
    ("vector", "ivfflat", "vector_ip_ops", 16006, false),
    ("vector", "ivfflat", "vector_l2_ops", 16006, true),
    ("vector", "btree", "halfvec_ops", 16014, true),
    ("vector", "btree", "sparsevec_ops", 16016, true),
    ("vector", "hnsw", "bit_hamming_ops", 1560, false),
    ("vector", "hnsw", "bit_jaccard_ops", 1560, false),
    ("vector", "hnsw", "halfvec_cosine_ops", 16014, false),
    ("vector", "hnsw", "halfvec_ip_ops", 16014, false),
    ("vector", "hnsw", "halfvec_l1_ops", 16014, false),
    ("vector", "hnsw", "halfvec_l2_ops", 16014, false),
    ("vector", "hnsw", "sparsevec_cosine_ops", 16016, false),
    ("vector", "hnsw", "sparsevec_ip_ops", 16016, false),
    ("vector", "hnsw", "sparsevec_l1_ops", 16016, false),
    ("vector", "hnsw", "sparsevec_l2_ops", 16016, false),
    ("vector", "hnsw", "vector_l1_ops", 16006, false),
    ("vector", "ivfflat", "bit_hamming_ops", 1560, false),
    ("vector", "ivfflat", "halfvec_cosine_ops", 16014, false),
    ("vector", "ivfflat", "halfvec_ip_ops", 16014, false),
    ("vector", "ivfflat", "halfvec_l2_ops", 16014, false),
];
