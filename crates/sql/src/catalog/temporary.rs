//! The names of temporary schemas, and their place on the search path.
//!
//! A session's temporary objects are ordinary ones in a schema `pg_temp_<object id>`. Only that session has the schema on its
//! search path, so the path tells whose a schema is, and keeps the plans of sessions apart. Their life is in
//! `session/temporary.rs`.

use super::Catalog;
use super::descriptor::{ObjectId, Schema};
use std::sync::Arc;

/// What each session calls its own temporary schema.
pub const ALIAS: &str = "pg_temp";
const PREFIX: &str = "pg_temp_";

pub fn schema_name(oid: ObjectId) -> String {
    format!("{PREFIX}{oid}")
}

/// Whether this is the name of some session's temporary schema. Users cannot give such names.
pub fn is_temporary(schema: &str) -> bool {
    schema.starts_with(PREFIX)
}

/// The temporary schema of the session with this path. It is not in the catalog until it has had an object.
pub fn own_schema(search_path: &[String]) -> Option<ObjectId> {
    search_path
        .iter()
        .find_map(|name| name.strip_prefix(PREFIX)?.parse().ok())
}

/// Whether this is the temporary schema of another session.
pub fn is_foreign(search_path: &[String], schema: &str) -> bool {
    is_temporary(schema) && !search_path.iter().any(|name| name == schema)
}

/// Puts a session's temporary schema on its path: where [`ALIAS`] stands, or else first.
pub fn on_path(mut search_path: Vec<String>, own: Option<ObjectId>) -> Vec<String> {
    search_path.retain(|name| !is_temporary(name));
    if let Some(own) = own {
        let place = search_path.iter().position(|name| name == ALIAS);
        search_path.insert(place.unwrap_or(0), schema_name(own));
    }
    search_path
}

impl Catalog {
    /// The schema that qualifies a name, as the session with this path means it.
    pub fn qualifying_schema(
        &self,
        database: ObjectId,
        search_path: &[String],
        name: &str,
    ) -> Option<&Arc<Schema>> {
        match name {
            ALIAS => self.schema(own_schema(search_path)?),
            _ if is_foreign(search_path, name) => None,
            _ => self.schema_by_name(database, name),
        }
    }

    pub fn is_empty_schema(&self, database: ObjectId, oid: ObjectId) -> bool {
        self.relation_names(oid).next().is_none()
            && self.routines(database).all(|it| it.schema != oid)
            && self.named_types(database).all(|named| named.schema != oid)
            && self.routines(database).all(|routine| routine.schema != oid)
    }

    pub fn is_temporary_schema(&self, oid: ObjectId) -> bool {
        self.schema(oid)
            .is_some_and(|schema| is_temporary(&schema.name))
    }
}
