//! Partitioned tables (manual, section 5.12).
//!
//! A partition is a table like any other, with its own rows, indexes and shards. A partitioned table has no rows: its
//! descriptor lists its partitions with their bounds, and they may be partitioned again. Those that are not are its *leaves*.
//!
//! - A query reads the leaves that its conditions leave (`pruning`, `query::partitions`).
//! - A writer finds the leaf by the row's values or by its key (`dml::routing`).
//! - Indexes, constraints and row triggers of the partitioned table are patterns, of which each partition has a copy
//!   (`ddl::partition`). A unique key holds the partition key, so that equal values meet in one leaf.
//!
//! **Invariant:** a partition has the live columns of its parent, with the same names and types, in any order.

use super::Catalog;
use super::descriptor::{IndexKey, ObjectId, Table};
use crate::functions::hashes::partition_hash;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use types::{Datum, SqlType, key};

/// A value as [`key::encode`] writes it, so that bytes compare as values do; or [`MINVALUE`] or [`MAXVALUE`].
pub type Edge = Vec<u8>;
/// Below all values.
pub const MINVALUE: &[u8] = &[];
/// Above all values.
pub const MAXVALUE: &[u8] = &[u8::MAX];

/// How a table's rows are divided.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Partitioning {
    pub strategy: Strategy,
    pub keys: Vec<IndexKey>,
    /// In the order of their bounds, which do not overlap.
    pub partitions: Vec<(Bound, ObjectId)>,
    #[serde(skip)]
    pub listed: Listed,
}

/// [`Partitioning::listed`], once it was asked for. A copy is made to be changed, and begins without.
#[derive(Debug, Default)]
pub struct Listed(OnceLock<Vec<(Edge, usize)>>);

impl Clone for Listed {
    fn clone(&self) -> Listed {
        Listed::default()
    }
}

impl PartialEq for Listed {
    fn eq(&self, _: &Listed) -> bool {
        true
    }
}

/// The word after PARTITION BY.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    Range,
    List,
    Hash,
}

/// The keys of the rows that a partition takes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Bound {
    /// From the first on, and below the second.
    Range(Vec<Edge>, Vec<Edge>),
    List(Vec<Edge>),
    Hash {
        modulus: u32,
        remainder: u32,
    },
    /// Those that no other takes.
    Default,
}

/// What a partition knows of its parent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Partition {
    pub parent: ObjectId,
    /// Its indexes, checks, foreign keys and triggers that are copies, each with the parent's own.
    pub inherited: BTreeMap<ObjectId, ObjectId>,
    /// Those of them that it had before, and that came to be copies of unfinished parts. They stay if the job for such a part fails.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub adopted: BTreeSet<ObjectId>,
}

/// The edge at a value.
pub fn edge(value: &Datum) -> Edge {
    let mut edge = Vec::new();
    key::encode(&mut edge, value, false, false);
    edge
}

impl Partitioning {
    /// The partition for the values of a row's keys.
    pub fn choose(&self, values: &[Datum]) -> Option<ObjectId> {
        let edges: Vec<Edge> = values.iter().map(edge).collect();
        let all = &self.partitions;
        let found = match self.strategy {
            Strategy::Range if values.iter().any(Datum::is_null) => None,
            Strategy::Range => {
                let at = all.partition_point(
                    |(bound, _)| matches!(bound, Bound::Range(_, to) if *to <= edges),
                );
                all.get(at)
                    .filter(|(bound, _)| matches!(bound, Bound::Range(from, _) if *from <= edges))
            }
            Strategy::List => {
                let listed = self.listed();
                let at = listed.binary_search_by(|(it, _)| it.cmp(&edges[0]));
                at.ok().map(|at| &all[listed[at].1])
            }
            Strategy::Hash => self.hashed(values).map(|at| &all[at]),
        };
        found
            .map(|(_, oid)| *oid)
            .or_else(|| self.default_partition())
    }

    /// The values of all lists in their order, each with the place of its partition.
    pub fn listed(&self) -> &[(Edge, usize)] {
        self.listed.0.get_or_init(|| {
            let mut all = Vec::new();
            for (at, (bound, _)) in self.partitions.iter().enumerate() {
                if let Bound::List(edges) = bound {
                    all.extend(edges.iter().map(|edge| (edge.clone(), at)));
                }
            }
            all.sort_unstable();
            all
        })
    }

    /// The place of the hash partition for these values. There are few moduli, as each is a multiple of the one before.
    pub fn hashed(&self, values: &[Datum]) -> Option<usize> {
        let (hash, all, mut first) = (partition_hash(values)?, &self.partitions, 0);
        while let Some((Bound::Hash { modulus, .. }, _)) = all.get(first) {
            let with = |remainder| Bound::Hash {
                modulus: *modulus,
                remainder,
            };
            let wanted = with((hash % u64::from(*modulus)) as u32);
            if let Ok(at) = all.binary_search_by(|(bound, _)| bound.cmp(&wanted)) {
                return Some(at);
            }
            first = all.partition_point(|(bound, _)| *bound <= with(u32::MAX));
        }
        None
    }

    /// The partition that takes what no other does.
    pub fn default_partition(&self) -> Option<ObjectId> {
        let (bound, oid) = self.partitions.last()?;
        (*bound == Bound::Default).then_some(*oid)
    }
}

impl Bound {
    /// Whether both take some row. Of two moduli one is a multiple of the other.
    pub fn overlaps(&self, other: &Bound) -> bool {
        match (self, other) {
            (Bound::Range(from, to), Bound::Range(other_from, other_to)) => {
                from < other_to && other_from < to
            }
            (Bound::List(own), Bound::List(others)) => own.iter().any(|it| others.contains(it)),
            (
                Bound::Hash { modulus, remainder },
                Bound::Hash {
                    modulus: other,
                    remainder: rest,
                },
            ) => remainder % modulus.min(other) == rest % modulus.min(other),
            _ => self == other,
        }
    }
}

impl Table {
    /// The object ids of its partitions.
    pub fn partitions(&self) -> impl Iterator<Item = ObjectId> {
        let all = self.partitioning.iter().flat_map(|it| &it.partitions);
        all.map(|(_, oid)| *oid)
    }

    /// The types of its partition keys as bounds have them: `text` and `varchar` with the order of its locale.
    pub fn partition_key_types(&self) -> Vec<SqlType> {
        let keys = self.partitioning.iter().flat_map(|it| &it.keys);
        keys.map(|key| match key {
            IndexKey::Column(position) => self.columns[*position].sql_type.clone(),
            IndexKey::Expression(_, sql_type) => sql_type.clone(),
        })
        .map(|it| match it {
            SqlType::Char(_) => it,
            _ => self.text_order.key_type(&it),
        })
        .collect()
    }

    /// The parent's part of which this index, check, foreign key or trigger is a copy.
    pub fn original_of(&self, part: ObjectId) -> Option<ObjectId> {
        self.partition.as_ref()?.inherited.get(&part).copied()
    }

    /// See [`Partition::adopted`].
    pub fn has_adopted(&self, part: ObjectId) -> bool {
        (self.partition.as_ref()).is_some_and(|it| it.adopted.contains(&part))
    }

    /// Its copy of a part of its parent.
    pub fn copy_of(&self, original: ObjectId) -> Option<ObjectId> {
        let mut all = self.partition.as_ref()?.inherited.iter();
        all.find(|(_, of)| **of == original).map(|(own, _)| *own)
    }

    /// Where it has a live column of a table above it, or of the same partition tree.
    pub fn position_of(&self, relative: &Table, position: usize) -> usize {
        let found = self.column_position(&relative.columns[position].name);
        found.expect("a child has the columns of its parent")
    }

    /// [`Table::position_of`] for several.
    pub fn positions_of(&self, relative: &Table, positions: &[usize]) -> Vec<usize> {
        positions
            .iter()
            .map(|at| self.position_of(relative, *at))
            .collect()
    }
}

impl Catalog {
    /// A table and all partitions below it, each after its parent.
    pub fn partition_tree(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        match table.partitioning {
            Some(_) => self.with_descendants(table),
            None => vec![Arc::clone(table)],
        }
    }

    /// The tables that hold a table's rows: itself, unless it is partitioned.
    pub fn leaves(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        let mut tree = self.partition_tree(table);
        tree.retain(|it| it.partitioning.is_none());
        tree
    }

    /// A table, its parent, and so on.
    pub fn with_ancestors<'c>(
        &'c self,
        table: &'c Arc<Table>,
    ) -> impl Iterator<Item = &'c Arc<Table>> {
        std::iter::successors(Some(table), |it| self.table(it.partition.as_ref()?.parent))
    }

    /// The sequence of a partition's column, if that is an identity column in a table above it.
    pub fn identity_above(&self, table: &Table, column: &str) -> Option<ObjectId> {
        let parent = self.table(table.partition.as_ref()?.parent)?;
        self.with_ancestors(parent).find_map(|above| {
            let (_, found) = above.live_columns().find(|(_, it)| it.name == column)?;
            found.identity.and(found.owned_sequence)
        })
    }

    /// The table for which a part of this one was written: itself, or the one above it that has the original.
    pub fn declaring<'c>(&'c self, table: &'c Arc<Table>, part: ObjectId) -> &'c Arc<Table> {
        match self
            .with_ancestors(table)
            .nth(1)
            .zip(table.original_of(part))
        {
            Some((parent, original)) => self.declaring(parent, original),
            None => table,
        }
    }

    /// A partition's parent and its bound there.
    pub fn bound_of(&self, table: &Table) -> Option<(&Arc<Table>, &Bound)> {
        let parent = self.table(table.partition.as_ref()?.parent)?;
        let mut all = parent.partitioning.as_ref()?.partitions.iter();
        all.find(|(_, oid)| *oid == table.oid)
            .map(|(bound, _)| (parent, bound))
    }

    /// Whether all partitions below a table have a copy of one of its indexes.
    pub fn is_index_complete(&self, table: &Table, index: ObjectId) -> bool {
        let mut partitions = table.partitions().filter_map(|oid| self.table(oid));
        partitions.all(|it| {
            it.copy_of(index)
                .is_some_and(|copy| self.is_index_complete(it, copy))
        })
    }
}
