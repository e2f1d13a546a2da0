//! What the catalog says of a table that is replicated between clusters. See the module `replicated`.

use super::Catalog;
use super::descriptor::{ObjectId, Table};
use replication::{Origin, Rule};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Clusters know the table and its columns by the names that these had when they were first replicated, so renaming changes nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Replicated {
    /// Key prefix of its states and conflicts. It stays when the table is rewritten.
    pub data_id: u32,
    pub origin: Origin,
    /// With its schema, quoted as SQL.
    pub name: String,
    /// How long tombstones and closed conflicts are kept.
    pub retention_micros: u64,
    pub rule: ChosenRule,
    /// By position: all that are neither dropped nor generated.
    pub columns: BTreeMap<usize, SharedColumn>,
    /// The columns that were dropped. States may still have their values, so no new one is known as one of them.
    pub dropped: Vec<replication::ColumnId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SharedColumn {
    pub name: String,
    pub rule: Option<ChosenRule>,
    /// What ADD COLUMN gave the rows of the replicated table, in text format. No state has it, so rows that were on their way get it here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added_with: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChosenRule {
    pub rule: Rule,
    /// Of [`Rule::Function`].
    pub function: Option<ObjectId>,
}

impl Table {
    pub fn replicated(&self) -> Option<&Replicated> {
        self.streamed.replicated.as_deref()
    }
}

impl Catalog {
    pub fn replicated_tables(
        &self,
        database: ObjectId,
    ) -> impl Iterator<Item = (&Arc<Table>, &Replicated)> {
        (self.tables(database)).filter_map(|table| Some((table, table.replicated()?)))
    }

    /// The table that clusters know by this name.
    pub fn replicated_table(&self, database: ObjectId, name: &str) -> Option<&Arc<Table>> {
        let mut all = self.replicated_tables(database);
        all.find(|(_, it)| it.name == name).map(|(table, _)| table)
    }
}
