//! The extensions that are built in. Each has a registry of its own, which the binder asks where it is installed.

use super::define::Definitions;
use super::sets::set_function;
use super::{Registry, Volatility};
use crate::catalog::routines::Routine;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use types::{Error, Result, SqlState};

mod ciphers;
mod citext;
mod crypto;
mod cube;
mod distances;
mod earth;
mod fuzzy;
mod hstore;
mod intarray;
mod ltree;
mod md5_crypt;
mod pgp;
mod statements;
pub(crate) mod tablefunc;
pub(crate) mod trigrams;
pub(super) mod unaccent;
mod uuids;
pub mod vector;

/// Installed in every database.
pub const PLPGSQL: &str = "plpgsql";

/// Built-in functions that an extension has too. The extension's are taken for arguments of type `citext`.
pub const OVERLOADS: [&str; 10] = [
    "gen_random_uuid",
    "regexp_match",
    "regexp_matches",
    "regexp_replace",
    "regexp_split_to_array",
    "regexp_split_to_table",
    "replace",
    "split_part",
    "strpos",
    "translate",
];

/// Built-in aggregates that take the types of extensions here. In PostgreSQL those bring their own.
pub const AGGREGATES: [&str; 4] = ["avg", "max", "min", "sum"];

/// The functions of extensions that run queries.
pub(crate) fn routines() -> impl Iterator<Item = &'static Arc<Routine>> {
    tablefunc::ROUTINES
        .iter()
        .chain(statements::ROUTINES.iter())
}

/// An extension that can be installed. Version and comment are PostgreSQL 18's.
pub struct Available {
    pub name: &'static str,
    pub version: &'static str,
    pub comment: &'static str,
    /// Functions that it has in PostgreSQL and that it does not register. They are refused unless they are [`routines`].
    refused: &'static str,
    register: fn(&mut Definitions<'_>),
}

pub const AVAILABLE: &[Available] = &[
    Available {
        name: "btree_gin",
        version: "1.3",
        comment: "support for indexing common datatypes in GIN",
        refused: "",
        register: |_| {},
    },
    Available {
        name: "btree_gist",
        version: "1.8",
        comment: "support for indexing common datatypes in GiST",
        refused: "",
        register: distances::register,
    },
    Available {
        name: "citext",
        version: "1.8",
        comment: "data type for case-insensitive character strings",
        refused: "",
        register: citext::register,
    },
    Available {
        name: "cube",
        version: "1.5",
        comment: "data type for multidimensional cubes",
        refused: "cube_cmp cube_eq cube_ge cube_gt cube_le cube_lt cube_ne",
        register: cube::register,
    },
    Available {
        name: crate::dblink::EXTENSION,
        version: "1.2",
        comment: "connect to other PostgreSQL databases from within a database",
        refused: "",
        register: |_| {},
    },
    Available {
        name: "earthdistance",
        version: "1.2",
        comment: "calculate great-circle distances on the surface of the Earth",
        refused: "",
        register: earth::register,
    },
    Available {
        name: "fuzzystrmatch",
        version: "1.2",
        comment: "determine similarities and distance between strings",
        refused: "daitch_mokotoff",
        register: fuzzy::register,
    },
    Available {
        name: "hstore",
        version: "1.8",
        comment: "data type for storing sets of (key, value) pairs",
        refused: "",
        register: hstore::register,
    },
    Available {
        name: "intarray",
        version: "1.5",
        comment: "functions, operators, and index support for 1-D arrays of integers",
        refused: "querytree",
        register: intarray::register,
    },
    Available {
        name: "ltree",
        version: "1.3",
        comment: "data type for hierarchical tree-like structures",
        refused: "",
        register: ltree::register,
    },
    Available {
        name: "moddatetime",
        version: "1.0",
        comment: "functions for tracking last modification time",
        refused: "",
        register: |_| {},
    },
    Available {
        name: crate::cron::EXTENSION,
        version: "1.6",
        comment: "Job scheduler for PostgreSQL",
        refused: "",
        register: |_| {},
    },
    Available {
        name: "pg_stat_statements",
        version: "1.12",
        comment: "track planning and execution statistics of all SQL statements executed",
        refused: "pg_stat_statements pg_stat_statements_info",
        register: super::backends::register_statements_reset,
    },
    Available {
        name: "pg_trgm",
        version: "1.6",
        comment: "text similarity measurement and index searching based on trigrams",
        refused: "",
        register: trigrams::register,
    },
    Available {
        name: "pgcrypto",
        version: "1.4",
        comment: "cryptographic functions",
        refused: "armor dearmor pgp_key_id \
            pgp_pub_encrypt pgp_pub_decrypt pgp_pub_encrypt_bytea pgp_pub_decrypt_bytea",
        register: crypto::register,
    },
    Available {
        name: "plpgsql",
        version: "1.0",
        comment: "PL/pgSQL procedural language",
        refused: "",
        register: |_| {},
    },
    Available {
        name: crate::foreign::EXTENSION,
        version: "1.2",
        comment: "foreign-data wrapper for remote PostgreSQL servers",
        refused: "",
        register: |_| {},
    },
    Available {
        name: "tablefunc",
        version: "1.0",
        comment: "functions that manipulate whole tables, including crosstab",
        // Calls of `crosstab` that fit are those of routines, and do not come here.
        refused: "connectby crosstab crosstab2 crosstab3 crosstab4 normal_rand",
        register: |_| {},
    },
    Available {
        name: "tsm_system_rows",
        version: "1.0",
        comment: "TABLESAMPLE method which accepts number of rows as a limit",
        refused: "",
        register: |_| {},
    },
    Available {
        name: "unaccent",
        version: "1.1",
        comment: "text search dictionary that removes accents",
        refused: "",
        register: unaccent::register,
    },
    Available {
        name: "uuid-ossp",
        version: "1.1",
        comment: "generate universally unique identifiers (UUIDs)",
        refused: "",
        register: uuids::register,
    },
    Available {
        name: "vector",
        version: "0.8.1",
        comment: "vector data type and ivfflat and hnsw access methods",
        refused: "vector_l2_squared_distance vector_spherical_distance array_to_vector vector_to_float4 \
            halfvec_l2_squared_distance halfvec_spherical_distance array_to_halfvec halfvec_to_float4 \
            sparsevec_l2_squared_distance array_to_sparsevec halfvec_to_sparsevec halfvec_to_vector \
            sparsevec_to_halfvec sparsevec_to_vector vector_to_halfvec vector_to_sparsevec \
            vector_cmp halfvec_cmp sparsevec_cmp",
        register: vector::register,
    },
];

impl Available {
    /// 0A000 if there is none.
    pub fn named(name: &str) -> Result<&'static Available> {
        AVAILABLE
            .iter()
            .find(|own| own.name == name)
            .ok_or_else(|| {
                Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("extension \"{name}\" is not available"),
                )
            })
    }

    /// Its functions and operators.
    pub fn functions(&self) -> &'static Registry {
        static ALL: LazyLock<BTreeMap<&str, Registry>> = LazyLock::new(|| {
            let filled = |own: &Available| {
                let mut registry = Registry::default();
                (own.register)(&mut Definitions::new(&mut registry, Volatility::Immutable));
                (own.name, registry)
            };
            AVAILABLE.iter().map(filled).collect()
        });
        &ALL[self.name]
    }

    /// Its functions of a name, and whether they return sets.
    pub fn overloads(&self, name: &str) -> (&'static [super::ScalarFunction], bool) {
        match self.functions().overloads(&set_function(name)) {
            [] => (self.functions().overloads(name), false),
            sets => (sets, true),
        }
    }

    /// The extension that must be installed before it.
    pub fn required(&self) -> Option<&'static str> {
        (self.name == "earthdistance").then_some("cube")
    }

    /// The definitions of its members, if it has any. Only a superuser may install such an extension.
    pub fn script(&self) -> Option<&'static str> {
        match self.name {
            crate::cron::EXTENSION => Some(crate::cron::SCRIPT),
            crate::dblink::EXTENSION => Some(crate::dblink::SCRIPT),
            crate::foreign::EXTENSION => Some(crate::foreign::SCRIPT),
            _ => None,
        }
    }

    /// If not, it is in `pg_catalog`.
    pub fn is_relocatable(&self) -> bool {
        !matches!(self.name, PLPGSQL | crate::cron::EXTENSION)
    }

    pub fn has_operators(&self) -> bool {
        matches!(
            self.name,
            "btree_gist" | "earthdistance" | "intarray" | "pg_trgm"
        ) || types::packed::Kind::by_name(self.name).is_some()
    }

    /// Whether PostgreSQL's has a function of this name, also one that only serves its types, operators and indexes.
    pub fn has_member(&self, name: &str) -> bool {
        let lines = include_str!("members.txt").lines();
        let mut own = lines.filter_map(|line| line.strip_prefix(self.name)?.strip_prefix(' '));
        own.any(|names| names.split(' ').any(|it| it == name))
    }

    /// Whether it has a function of this name, here or only in PostgreSQL.
    pub fn has(&self, name: &str) -> bool {
        let registered = |name: &str| !self.functions().overloads(name).is_empty();
        registered(name)
            || registered(&set_function(name))
            || self.refused.split_whitespace().any(|own| own == name)
    }
}
