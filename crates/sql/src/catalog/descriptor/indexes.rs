//! A table's indexes, as its descriptor has them.

use super::{ObjectId, Table};
use crate::catalog::locale::TextOrder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::SqlType;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Index {
    pub oid: ObjectId,
    pub id: u16,
    pub name: String,
    pub columns: Vec<IndexColumn>,
    pub unique: bool,
    pub nulls_not_distinct: bool,
    /// Of UNIQUE … DEFERRABLE, and whether it is INITIALLY DEFERRED. Such an index is not `unique`: it may have several
    /// rows for a key until the constraint is checked.
    #[serde(default)]
    pub deferred_unique: Option<bool>,
    /// Set when made by a UNIQUE constraint rather than CREATE UNIQUE INDEX.
    pub constraint_oid: Option<ObjectId>,
    /// Has an entry for every row. Until then nobody looks for rows in it: it is being built (`ddl::online`), or that has
    /// failed.
    #[serde(default = "yes")]
    pub valid: bool,
    /// Is maintained by writers; not any more once its build has failed, and never if its method has no entries here.
    #[serde(default = "yes")]
    pub ready: bool,
    /// ADD PRIMARY KEY is under way: writers put no NULL into its columns.
    #[serde(default)]
    pub becomes_primary: bool,
    /// SQL text of a partial index's predicate.
    pub predicate: Option<String>,
    /// The access method, as given: see `ddl/index_method.rs`.
    pub method: String,
    #[serde(default)]
    pub kind: IndexKind,
    #[serde(default)]
    pub tuning: IndexTuning,
    /// Positions of INCLUDE columns; see [`Index::stored_includes`].
    #[serde(default)]
    pub include: Vec<usize>,
    #[serde(default)]
    pub comment: Option<String>,
}

impl Index {
    /// Has an entry for every row, so that rows can be looked for in it.
    pub fn is_usable(&self) -> bool {
        self.valid && self.ready
    }

    /// Its entries are in the order of its columns' values, one for each row.
    pub fn is_ordered(&self) -> bool {
        matches!(self.kind, IndexKind::Ordered | IndexKind::Covering)
    }

    /// That of plain texts in its nth column. Only a B-tree follows the locale, unless its class is one for patterns.
    pub fn text_order(&self, column: usize, table: &Table) -> TextOrder {
        let class = self.tuning.classes.get(&column);
        let has_bytes = self.method != "btree"
            || self.tuning.exclusion.is_some()
            || class.is_some_and(|it| it.ends_with("_pattern_ops"));
        if has_bytes {
            TextOrder::default()
        } else {
            table.text_order
        }
    }

    /// The texts of its predicate and of its keys that are no columns.
    pub fn expressions_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let keys = self.columns.iter_mut().filter_map(|it| match &mut it.key {
            IndexKey::Expression(text, _) => Some(text),
            IndexKey::Column(_) => None,
        });
        self.predicate.iter_mut().chain(keys)
    }

    /// The positions of the columns that its entries have behind its own.
    pub fn stored_includes(&self) -> &[usize] {
        match self.kind {
            IndexKind::Covering => &self.include,
            _ => &[],
        }
    }
}

/// Which entries a row has in an index: see `table_codec/entries.rs`. It is stored, and not derived from the method, because
/// an index that an earlier build has only recorded must not be taken for one with entries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum IndexKind {
    /// One, under the values of the index's columns. Only these can be unique.
    #[default]
    Ordered,
    /// The same with the INCLUDE columns behind those.
    Covering,
    /// One for each term of its values: see [`crate::inverted`].
    Inverted,
    /// One, under the values of its first columns and the extent of the next: see [`crate::overlap`].
    Extents,
    /// One, in the list of the vectors that are near its own.
    Vector(crate::vectors::VectorIndex),
}

/// What is kept and shown of an index, and does not change its entries but by [`Index::text_order`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct IndexTuning {
    /// Operator classes other than the default ones, as SQL, by the place of their column in the index.
    pub classes: BTreeMap<usize, String>,
    /// The index is that of an EXCLUDE constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<crate::catalog::exclusion::Exclusion>,
    /// The index is that of a primary key: see [`Table::searched_key`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_primary: bool,
    /// `WITH (…)`.
    pub options: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexColumn {
    pub key: IndexKey,
    pub descending: bool,
    pub nulls_first: bool,
}

impl IndexColumn {
    pub fn sql_type<'t>(&'t self, table: &'t Table) -> &'t SqlType {
        match &self.key {
            IndexKey::Column(position) => &table.columns[*position].sql_type,
            IndexKey::Expression(_, sql_type) => sql_type,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IndexKey {
    /// A column's position.
    Column(usize),
    /// SQL text of an expression and its type.
    Expression(String, SqlType),
}

fn yes() -> bool {
    true
}
