//! What an index has of its EXCLUDE constraint, or of a deferrable key. How the first is kept: [`crate::dml::exclusion`].

use super::descriptor::{Index, IndexColumn, IndexKey, Table};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The columns of such an index are not in the order in which they were written: those that are compared by `=` come first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Exclusion {
    /// One for each column of the index.
    pub operators: Vec<String>,
    /// The places of the columns in the index, in the order in which they were written.
    pub written: Vec<usize>,
    /// Of a DEFERRABLE one: whether it is INITIALLY DEFERRED.
    pub deferred: Option<bool>,
    /// It was written as a key WITHOUT OVERLAPS: `&&` is of the last column, which takes no empty value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_key: bool,
}

impl Exclusion {
    /// How many columns are compared by `=`.
    pub fn equal(&self) -> usize {
        self.operators.iter().take_while(|it| *it == "=").count()
    }

    /// What there is for each column of the index, in the order in which they were written.
    pub fn as_written<T: Clone>(&self, items: &[T]) -> Vec<T> {
        self.written.iter().map(|at| items[*at].clone()).collect()
    }
}

impl Table {
    /// The index of a primary key that is DEFERRABLE or WITHOUT OVERLAPS. The lock of one key does not keep such a constraint, so it
    /// is not the key of the rows: they are kept as in a table without a primary key, under this index and NOT NULL.
    pub fn searched_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|it| it.tuning.is_primary)
    }

    /// The key WITHOUT OVERLAPS that a foreign key to these columns can rely on. The last one is the period.
    pub fn temporal_key(&self, columns: &[usize]) -> Option<&Index> {
        let period = IndexKey::Column(*columns.last()?);
        self.indexes.iter().find(|it| {
            it.is_temporal_key()
                && it.valid
                && it.deferral().is_none()
                && it.is_over(columns)
                && it.columns.last().is_some_and(|last| last.key == period)
        })
    }
}

impl Index {
    /// What kind of constraint it serves, if it serves one.
    pub fn constraint_kind(&self) -> &'static str {
        match self.exclusion() {
            _ if self.tuning.is_primary => "PRIMARY KEY",
            Some(exclusion) if !exclusion.is_key => "EXCLUDE",
            _ => "UNIQUE",
        }
    }

    /// It serves a key WITHOUT OVERLAPS.
    pub fn is_temporal_key(&self) -> bool {
        self.exclusion().is_some_and(|it| it.is_key)
    }

    /// It has all rows, and just these columns in any order.
    pub fn is_over(&self, columns: &[usize]) -> bool {
        let is_among =
            |it: &IndexColumn| matches!(it.key, IndexKey::Column(at) if columns.contains(&at));
        self.predicate.is_none()
            && self.columns.len() == columns.len()
            && self.columns.iter().all(is_among)
    }

    /// Catalogs call it unique, however that is kept.
    pub fn is_shown_unique(&self) -> bool {
        self.unique || self.deferred_unique.is_some() || self.is_temporal_key()
    }

    pub fn exclusion(&self) -> Option<&Exclusion> {
        self.tuning.exclusion.as_ref()
    }

    /// If its constraint is DEFERRABLE: whether that is INITIALLY DEFERRED.
    pub fn deferral(&self) -> Option<bool> {
        self.deferred_unique
            .or(self.exclusion().and_then(|it| it.deferred))
    }

    /// Its constraint is kept by looking at other entries, not by the lock of one key.
    pub fn is_searched(&self) -> bool {
        self.deferred_unique.is_some() || self.exclusion().is_some()
    }

    /// The columns in which two rows that break its constraint are equal.
    pub fn equal_columns(&self) -> &[IndexColumn] {
        &self.columns[..self
            .exclusion()
            .map_or(self.columns.len(), Exclusion::equal)]
    }

    /// The index as catalogs show it.
    pub fn as_written(&self) -> Cow<'_, Index> {
        let Some(exclusion) = self.exclusion() else {
            return Cow::Borrowed(self);
        };
        let mut shown = self.clone();
        shown.columns = exclusion.as_written(&self.columns);
        let classes = exclusion.written.iter().enumerate();
        shown.tuning.classes = classes
            .filter_map(|(place, at)| Some((place, self.tuning.classes.get(at)?.clone())))
            .collect();
        Cow::Owned(shown)
    }
}
