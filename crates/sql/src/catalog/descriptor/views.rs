//! The descriptors of views, and what a materialized view has beside its table.

use super::{Column, ObjectId, Table};
use crate::access::Grants;
use crate::catalog::domains::DomainUse;
use crate::catalog::routines::Trigger;
use crate::catalog::rules::Rule;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use types::SqlType;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    pub oid: ObjectId,
    pub database: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    pub owner: ObjectId,
    #[serde(default)]
    pub grants: Grants,
    pub version: u64,
    /// Name and type of each output column.
    pub columns: Vec<(String, SqlType)>,
    /// The domains of columns, by position.
    #[serde(default)]
    pub domains: BTreeMap<usize, DomainUse>,
    /// SQL text of the defaults of columns, by position.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<usize, String>,
    /// The table and `attnum` of the columns that show a table's, by position.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<usize, (ObjectId, i16)>,
    /// SQL text of the query, relations qualified by their schemas.
    pub query: String,
    /// Tables and views that the query names.
    #[serde(default)]
    pub depends_on: Vec<ObjectId>,
    /// Those of them whose columns it selects because their primary key is in a GROUP BY.
    #[serde(default)]
    pub grouped_by_keys: Vec<ObjectId>,
    /// The columns of those relations that it uses, by position. Only catalogs show them: an earlier release leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_columns: Vec<(ObjectId, usize)>,
    /// How many columns each of them had when the query was written, dropped ones included. It names no later ones. The same for the
    /// relations whose fields it uses without reading them, as in the rows of a function.
    #[serde(default)]
    pub known_columns: Vec<(ObjectId, usize)>,
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// In the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    pub comment: Option<String>,
    /// On its rule `_RETURN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_comment: Option<String>,
    /// By position.
    #[serde(default)]
    pub column_comments: BTreeMap<usize, String>,
    /// `WITH (…)` options as given.
    #[serde(default)]
    pub options: Vec<(String, String)>,
}

impl View {
    /// The column at a position, as if it were a table's.
    pub fn column(&self, position: usize) -> Column {
        let (name, sql_type) = self.columns[position].clone();
        Column {
            domain: self.domains.get(&position).copied(),
            default: self.defaults.get(&position).cloned(),
            ..Column::new(name, sql_type)
        }
    }

    /// The columns that have a default, with their positions.
    pub fn columns_with_defaults(&self) -> impl Iterator<Item = (usize, Column)> {
        self.defaults.keys().map(|at| (*at, self.column(*at)))
    }

    /// Whether a Boolean option is on.
    pub fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|(key, value)| {
            key == name
                && crate::session::settings_units::boolean(&value.to_lowercase()) == Some(true)
        })
    }

    /// `LOCAL` or `CASCADED`.
    pub fn check_option(&self) -> Option<String> {
        let (_, value) = self
            .options
            .iter()
            .find(|(name, _)| name == "check_option")?;
        Some(value.to_uppercase())
    }

    /// The relations whose columns the query may name.
    pub fn known_relations(&self) -> BTreeSet<ObjectId> {
        let known = self.known_columns.iter().map(|(oid, _)| oid);
        known.chain(&self.depends_on).copied().collect()
    }

    /// The query sees a relation's columns below this position.
    pub fn known_columns_of(&self, relation: ObjectId) -> usize {
        let known = self.known_columns.iter().find(|(oid, _)| *oid == relation);
        known.map_or(usize::MAX, |(_, count)| *count)
    }
}

/// What a materialized view has beside its table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Materialized {
    /// Its query. Names and owner are those of the table: [`Table::defining_view`].
    pub view: View,
    /// `false` after WITH NO DATA: it cannot be read.
    pub populated: bool,
}

impl Table {
    /// The view whose rows a materialized view stores.
    pub fn defining_view(&self) -> Option<View> {
        let columns = self
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.sql_type.clone()));
        Some(View {
            schema: self.schema,
            name: self.name.clone(),
            owner: self.owner,
            columns: columns.collect(),
            ..self.materialized.as_ref()?.view.clone()
        })
    }

    pub fn is_populated(&self) -> bool {
        self.materialized.as_ref().is_none_or(|it| it.populated)
    }
}
