//! A table's primary key, checks and foreign keys, as its descriptor has them.

use super::ObjectId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PrimaryKey {
    /// Object id of the index `\d` shows.
    pub oid: ObjectId,
    /// Object id of the constraint.
    pub constraint_oid: ObjectId,
    pub name: String,
    pub columns: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    pub oid: ObjectId,
    pub name: String,
    /// SQL text of the condition.
    pub expression: String,
    /// Added NOT VALID: older rows may break it.
    #[serde(default)]
    pub not_valid: bool,
    /// NOT ENFORCED: writers ignore it. It is then `not_valid` too, so nothing relies on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_enforced: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub oid: ObjectId,
    pub name: String,
    /// Positions in this table.
    pub columns: Vec<usize>,
    pub referenced_table: ObjectId,
    /// Positions in the referenced table.
    pub referenced_columns: Vec<usize>,
    /// The last column is a PERIOD, which the referenced rows must cover together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_period: bool,
    pub on_delete: ReferentialAction,
    /// Of ON DELETE SET … with a list: places in `columns`. Empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<usize>,
    pub on_update: ReferentialAction,
    /// DEFERRABLE constraints are checked at commit when INITIALLY DEFERRED.
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// MATCH FULL; else MATCH SIMPLE.
    #[serde(default)]
    pub match_full: bool,
    /// Added NOT VALID: older rows may break it.
    #[serde(default)]
    pub not_valid: bool,
    /// NOT ENFORCED: writers ignore it. It is then `not_valid` too, so nothing relies on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_enforced: bool,
}

impl ForeignKey {
    /// The positions that ON DELETE SET NULL or SET DEFAULT sets.
    pub fn columns_set_on_delete(&self) -> Vec<usize> {
        match self.set_on_delete.is_empty() {
            true => self.columns.clone(),
            false => Vec::from_iter(self.set_on_delete.iter().map(|at| self.columns[*at])),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReferentialAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}
