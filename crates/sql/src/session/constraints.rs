//! SET CONSTRAINTS.

use super::Session;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};

use std::sync::Arc;
use types::{Error, Result, SqlState};

impl Session {
    /// Says when constraints are checked, until the end of the transaction. What was put off and is not any more is
    /// checked at once.
    pub(super) async fn run_set_constraints(
        &mut self,
        names: &[(Option<String>, String)],
        deferred: bool,
    ) -> Result<&'static str> {
        if !self.counts_as_block() {
            self.warn(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET CONSTRAINTS can only be used in transaction blocks",
            );
        }
        self.ensure_active();
        if !names.is_empty() {
            self.see_definitions().await?;
        }
        let mut named = Vec::new();
        for (schema, name) in names {
            named.extend(self.deferrable(schema.as_deref(), name, deferred)?);
        }
        let active = self.active_mut()?;
        let mut modes = active.constraints.as_deref().cloned().unwrap_or_default();
        match names.is_empty() {
            true => modes.set_all(deferred),
            false => named.iter().for_each(|oid| modes.set(*oid, deferred)),
        }
        let modes = Some(Arc::new(modes));
        active.constraints.clone_from(&modes);
        if !deferred && !active.deferred.is_empty() {
            Box::pin(self.run_deferred(modes)).await?;
        }
        Ok("SET CONSTRAINTS")
    }

    /// The deferrable constraints of a name: all in the first schema of the search path that has one.
    fn deferrable(&self, given: Option<&str>, name: &str, deferred: bool) -> Result<Vec<ObjectId>> {
        let catalog = self.catalog();
        let path: Vec<&str> = match given {
            Some(schema) => vec![schema],
            None => self
                .expr_settings
                .search_path
                .iter()
                .map(String::as_str)
                .collect(),
        };
        for schema in path.iter().copied() {
            let Some(schema) = catalog.schema_by_name(self.database_oid, schema) else {
                if given.is_some() {
                    return Err(Error::new(
                        SqlState::INVALID_SCHEMA_NAME,
                        format!("schema \"{schema}\" does not exist"),
                    ));
                }
                continue;
            };
            let tables = catalog.tables(self.database_oid);
            let having = tables.filter(|t| t.schema == schema.oid && t.has_constraint(name));
            let mut found = Vec::new();
            let mut exists = false;
            for table in having {
                exists = true;
                let key = table.foreign_keys.iter().find(|key| key.name == name);
                let key = key.filter(|key| key.deferrable).map(|key| key.oid);
                let unique = table.indexes.iter().find(|index| index.name == name);
                let unique = unique.filter(|index| index.deferral().is_some());
                let trigger = table
                    .triggers
                    .iter()
                    .find(|it| it.name == name && it.deferred.is_some());
                match key
                    .or(trigger.map(|it| it.oid))
                    .or(unique.and_then(|index| index.constraint_oid))
                {
                    Some(oid) => {
                        found.push(oid);
                        found.extend(
                            unique
                                .iter()
                                .flat_map(|it| copies_of(&catalog, table, it.oid)),
                        );
                    }
                    None if deferred => {
                        return Err(Error::new(
                            SqlState::WRONG_OBJECT_TYPE,
                            format!("constraint \"{name}\" is not deferrable"),
                        ));
                    }
                    None => {}
                }
            }
            if exists {
                return Ok(found);
            }
        }
        Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            match given {
                Some(schema) => format!("constraint \"{schema}.{name}\" does not exist"),
                None => format!("constraint \"{name}\" does not exist"),
            },
        ))
    }
}

/// The constraints of the copies that the partitions below a table have of one of its indexes.
fn copies_of(catalog: &Catalog, table: &Table, index: ObjectId) -> Vec<ObjectId> {
    let mut found = Vec::new();
    for partition in table.partitions().filter_map(|oid| catalog.table(oid)) {
        let copy = partition.copy_of(index);
        if let Some(copy) = partition.indexes.iter().find(|it| Some(it.oid) == copy) {
            found.extend(copy.constraint_oid);
            found.extend(copies_of(catalog, partition, copy.oid));
        }
    }
    found
}
