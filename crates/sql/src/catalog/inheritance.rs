//! Tables with children: those that inherit from a table (manual, section 5.11), or its partitions.
//!
//! To a query, an UPDATE and a DELETE both kinds are the same: the rows of a table are those of all tables below it that store
//! some, found by the same scans (`pruning::Family`) and written through the same way to their holders (`dml::routing`).
//! Inheritance differs in that the parent stores rows too, no bounds say where a row lies, a child may have more columns and
//! more parents, and only columns, defaults and checks are handed down (`ddl::inheritance`). No table has both kinds of relatives.
//!
//! **Invariant:** a child has the live columns of its parents, with the same names and types, in any order.

use super::Catalog;
use super::descriptor::{Check, Column, ObjectId, Table};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A table's relatives, and what it has of them. Its columns and checks go by their names in all of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inheritance {
    /// In the order in which they were named.
    pub parents: Vec<ObjectId>,
    pub children: Vec<ObjectId>,
    /// What it has only because a parent has it, and loses when none has it any more.
    pub given: BTreeSet<Part>,
    /// Its checks that say NO INHERIT.
    pub withheld: BTreeSet<ObjectId>,
}

/// Something that a parent hands down, as one table has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// By its position.
    Column(usize),
    /// That of the column at a position.
    NotNull(usize),
    Check {
        oid: ObjectId,
    },
}

impl Inheritance {
    pub fn is_empty(&self) -> bool {
        *self == Inheritance::default()
    }

    pub fn has_relatives(&self) -> bool {
        !self.parents.is_empty() || !self.children.is_empty()
    }
}

impl Table {
    /// The object ids of its partitions, or of the tables that inherit from it.
    pub fn children(&self) -> impl Iterator<Item = ObjectId> {
        (self.partitions()).chain(self.inheritance.children.iter().copied())
    }

    /// Other tables inherit from it.
    pub fn is_inherited(&self) -> bool {
        !self.inheritance.children.is_empty()
    }

    /// Its name may stand for rows that other tables store.
    pub fn spans_tables(&self) -> bool {
        self.partitioning.is_some() || self.is_inherited()
    }

    /// The live column of this name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.column_position(name).map(|at| &self.columns[at])
    }

    /// The checks that its children have too.
    pub fn inheritable_checks(&self) -> impl Iterator<Item = &Check> {
        (self.checks.iter()).filter(|it| !self.inheritance.withheld.contains(&it.oid))
    }

    /// Whether it hands down what `child` has as a part.
    pub fn hands_down(&self, child: &Table, part: Part) -> bool {
        let column = |at: usize| self.column(&child.columns[at].name);
        match part {
            Part::Column(at) => column(at).is_some(),
            Part::NotNull(at) => column(at).is_some_and(|it| it.not_null),
            Part::Check { oid } => (child.checks.iter().find(|it| it.oid == oid))
                .is_some_and(|own| self.inheritable_checks().any(|it| it.name == own.name)),
        }
    }
}

impl Catalog {
    /// A table and all below it, each once and after one of its parents. Partitions are in the order of their bounds.
    pub fn with_descendants(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        let (mut tree, mut left) = (Vec::new(), vec![Arc::clone(table)]);
        let mut seen = BTreeSet::new();
        while let Some(next) = left.pop() {
            if next.inheritance.parents.len() > 1 && !seen.insert(next.oid) {
                continue;
            }
            let below = left.len();
            left.extend(next.children().filter_map(|oid| self.table(oid).cloned()));
            left[below..].reverse();
            tree.push(next);
        }
        tree
    }

    /// The tables that one inherits from.
    pub fn parents<'c>(&'c self, table: &'c Table) -> impl Iterator<Item = &'c Arc<Table>> {
        (table.inheritance.parents.iter()).filter_map(|oid| self.table(*oid))
    }

    /// From how many parents a table has a part, and whether it has it by its own definition.
    pub fn origin(&self, table: &Table, part: Part) -> (usize, bool) {
        let parents = self.parents(table);
        let count = parents.filter(|it| it.hands_down(table, part)).count();
        (
            count,
            count == 0 || !table.inheritance.given.contains(&part),
        )
    }
}
