//! The leaves of a partitioned table that are stored alike, and the way down to them.
//!
//! A table that others inherit from is a leaf beside them. There are no levels then, and all leaves are always read.

use super::Numbers;
use super::regions::{self, Region};
use crate::catalog::descriptor::{Column, Index, IndexKey, ObjectId, Table};
use crate::catalog::locale::TextOrder;
use crate::catalog::partitions::{Partitioning, Strategy};
use crate::catalog::sharding::Sharding;
use crate::direct::Scalar;
use crate::dml::routing::key_over;
use crate::query::casts::CastUdf;
use crate::query::planner::Planner;
use crate::table_codec::TableCodec;
use rustc_hash::FxHashMap;
use smallvec::{SmallVec, smallvec};
use std::mem::discriminant;
use std::sync::Arc;
use types::{Result, SqlType};

/// Partitions that one search comes by, all regions together: some milliseconds. Then it takes all leaves.
pub(super) const MAX_STEPS: usize = 1 << 20;
/// Leaves whose statistics stand for those of all.
const SAMPLED_LEAVES: usize = 16;

/// Leaves with the same columns at the same positions, and the same keys and indexes under the same ids.
pub struct Family {
    /// The table that a statement names.
    pub table: Arc<Table>,
    /// That of the first leaf, or of the partitioned table if there is none.
    pub codec: Arc<TableCodec>,
    /// In the order of their bounds.
    pub leaves: Vec<Arc<Table>>,
    pub(super) data_ids: Vec<u32>,
    /// The partition keys of all levels, each once.
    pub(super) keys: Vec<Key>,
    /// The partitioned table's first. All its families share them.
    levels: Arc<[Level]>,
    /// Its place among those.
    number: usize,
    /// By data id.
    oids: FxHashMap<u32, ObjectId>,
    sorted_by: Option<(usize, TextOrder)>,
}

/// A partition key.
pub(super) struct Key {
    /// Over the family's columns by position.
    pub value: Scalar,
    pub sql_type: SqlType,
    /// Of `char(n)`: gives a text the length that values have in bounds.
    pub padding: Option<CastUdf>,
}

/// A partitioned table of the tree.
struct Level {
    table: Arc<Table>,
    /// Places in [`Family::keys`].
    keys: Vec<usize>,
    /// For each of its partitions.
    below: Vec<Option<Below>>,
}

#[derive(Clone, Copy)]
enum Below {
    Leaf { family: usize, number: usize },
    Level(usize),
}

impl Family {
    /// Those of a table with children: at least one.
    pub fn all_of(planner: &Planner<'_>, table: &Arc<Table>) -> Result<Vec<Arc<Family>>> {
        let mut members: Vec<Vec<Arc<Table>>> = Vec::new();
        let (mut upper, mut places) = (Vec::new(), FxHashMap::default());
        for member in planner.catalog.with_descendants(table) {
            crate::cancel::check()?;
            if member.partitioning.is_some() {
                places.insert(member.oid, Below::Level(upper.len()));
                upper.push(member);
                continue;
            }
            let member = member.with_xmin(table.has_xmin());
            let found = members.iter().position(|it| are_alike(&it[0], &member));
            let family = found.unwrap_or(members.len());
            members.resize_with(members.len().max(family + 1), Vec::new);
            let number = members[family].len();
            places.insert(member.oid, Below::Leaf { family, number });
            members[family].push(member);
        }
        if members.is_empty() {
            return Ok(vec![Family::without_leaves(table)?]);
        }
        let mut keys: Vec<(&Table, &IndexKey, SqlType)> = Vec::new();
        let mut levels = Vec::with_capacity(upper.len());
        for level in &upper {
            let own = level.partitioning.iter().flat_map(|it| &it.keys);
            let own = own.zip(level.partition_key_types()).map(|(key, sql_type)| {
                let mut known = keys.iter();
                let found = known.position(|(of, it, _)| text_of(of, it) == text_of(level, key));
                found.unwrap_or_else(|| {
                    keys.push((level, key, sql_type));
                    keys.len() - 1
                })
            });
            levels.push(Level {
                keys: own.collect(),
                below: (level.partitions().map(|oid| places.get(&oid).copied())).collect(),
                table: Arc::clone(level),
            });
        }
        let (levels, planner) = (Arc::<[Level]>::from(levels), planner.for_definitions());
        let family = |(number, leaves): (usize, Vec<Arc<Table>>)| {
            let keys = keys
                .iter()
                .map(|(level, key, sql_type)| Key::new(&planner, level, key, sql_type, &leaves[0]));
            let keys = keys.collect::<Result<_>>()?;
            Family::new(table, leaves, keys, Arc::clone(&levels), number)
        };
        members.into_iter().enumerate().map(family).collect()
    }

    /// No rows, and the right columns.
    pub fn without_leaves(table: &Arc<Table>) -> Result<Arc<Family>> {
        Family::new(table, Vec::new(), Vec::new(), Arc::default(), 0)
    }

    /// One leaf with the keys of one level above it.
    pub(super) fn of_leaf(
        planner: &Planner<'_>,
        level: &Arc<Table>,
        leaf: &Arc<Table>,
    ) -> Result<Arc<Family>> {
        let keys = level.partitioning.iter().flat_map(|it| &it.keys);
        let keys = keys.zip(level.partition_key_types());
        let keys = keys.map(|(key, sql_type)| Key::new(planner, level, key, &sql_type, leaf));
        let keys = keys.collect::<Result<_>>()?;
        Family::new(level, vec![Arc::clone(leaf)], keys, Arc::default(), 0)
    }

    fn new(
        table: &Arc<Table>,
        leaves: Vec<Arc<Table>>,
        keys: Vec<Key>,
        levels: Arc<[Level]>,
        number: usize,
    ) -> Result<Arc<Family>> {
        let mut codec = TableCodec::new(Arc::clone(leaves.first().unwrap_or(table)))?;
        Ok(Arc::new_cyclic(|own| {
            codec.family = own.clone();
            let mut family = Family {
                table: Arc::clone(table),
                codec: Arc::new(codec),
                data_ids: leaves.iter().map(|it| it.data_id).collect(),
                oids: leaves.iter().map(|it| (it.data_id, it.oid)).collect(),
                keys,
                levels,
                number,
                leaves,
                sorted_by: None,
            };
            family.sorted_by = family.find_order();
            family
        }))
    }

    /// Whether each column has the position that it has in the partitioned table.
    pub fn has_same_positions(&self) -> bool {
        let names = |table: &Table| -> Vec<(usize, String)> {
            let columns = table.live_columns();
            columns.map(|(at, it)| (at, it.name.clone())).collect()
        };
        names(&self.table) == names(self.codec.table())
    }

    /// The leaf that a key of a row or an index entry is of.
    pub fn holder(&self, key: &[u8]) -> Option<ObjectId> {
        let data_id = u32::from_be_bytes(*key.first_chunk()?);
        self.oids.get(&data_id).copied()
    }

    /// The column whose values in each leaf are all above those in the leaf before, and never NULL.
    pub fn sorted_by(&self) -> Option<(usize, TextOrder)> {
        self.sorted_by
    }

    /// Whether rows that are equal in these columns lie in one leaf.
    pub fn is_decided_by(&self, is_known: impl Fn(usize) -> bool) -> bool {
        let mut keys = self.keys.iter();
        !self.is_unbounded()
            && keys.all(|key| matches!(key.value, Scalar::Column(position) if is_known(position)))
    }

    /// No bounds say which of its leaves a row lies in.
    pub(super) fn is_unbounded(&self) -> bool {
        self.levels.is_empty() && self.leaves.len() > 1
    }

    /// Whether the column at a position is a partition key at some level.
    pub fn has_key(&self, position: usize) -> bool {
        self.key_at(position).is_some()
    }

    /// Some leaves, evenly spread from the first to the last.
    pub fn sample(&self) -> impl Iterator<Item = &Arc<Table>> {
        let (all, count) = (self.leaves.len(), self.leaves.len().min(SAMPLED_LEAVES));
        (0..count).map(move |at| &self.leaves[at * (all - 1) / (count - 1).max(1)])
    }

    pub(super) fn key_at(&self, position: usize) -> Option<usize> {
        let mut keys = self.keys.iter();
        keys.position(|key| matches!(key.value, Scalar::Column(own) if own == position))
    }

    /// The leaves that may have rows in these regions.
    pub(super) fn within(&self, regions: &[Region]) -> Numbers {
        let mut left = MAX_STEPS;
        let found = self.search(regions, &mut left);
        found.unwrap_or_else(|| (0..self.leaves.len()).collect())
    }

    /// The same. `None`: it takes more steps than are `left`.
    pub(super) fn search(&self, regions: &[Region], left: &mut usize) -> Option<Numbers> {
        if self.levels.is_empty() {
            return Some((0..self.leaves.len()).collect());
        }
        let mut found = Numbers::new();
        for region in regions {
            let mut levels: SmallVec<[usize; 4]> = smallvec![0];
            while let Some(level) = levels.pop().map(|at| &self.levels[at]) {
                let keys: SmallVec<[_; 2]> = level.keys.iter().map(|key| &region[*key]).collect();
                regions::partitions(level.partitioning(), &keys, &mut |at| {
                    *left = left.saturating_sub(1);
                    match level.below[at] {
                        Some(Below::Level(next)) => levels.push(next),
                        Some(Below::Leaf { family, number }) if family == self.number => {
                            found.push(number);
                        }
                        _ => {}
                    }
                });
                if *left == 0 {
                    return None;
                }
            }
        }
        found.sort_unstable();
        found.dedup();
        Some(found)
    }

    fn find_order(&self) -> Option<(usize, TextOrder)> {
        let ([level], [key]) = (&*self.levels, &self.keys[..]) else {
            return None;
        };
        let partitioning = level.partitioning();
        let is_own = |oid| self.leaves.iter().any(|leaf| leaf.oid == oid);
        let is_sorted = partitioning.strategy == Strategy::Range
            && key.padding.is_none()
            && !partitioning.default_partition().is_some_and(is_own);
        match key.value {
            Scalar::Column(position) if is_sorted => Some((position, TextOrder::of(&key.sql_type))),
            _ => None,
        }
    }
}

impl Key {
    fn new(
        planner: &Planner<'_>,
        level: &Table,
        key: &IndexKey,
        sql_type: &SqlType,
        over: &Table,
    ) -> Result<Key> {
        Ok(Key {
            value: key_over(planner, level, key, over)?,
            padding: matches!(sql_type, SqlType::Char(_))
                .then(|| CastUdf::new(SqlType::Text, sql_type.clone(), false)),
            sql_type: sql_type.clone(),
        })
    }
}

impl Level {
    fn partitioning(&self) -> &Partitioning {
        let partitioning = self.table.partitioning.as_ref();
        partitioning.expect("a level is a partitioned table")
    }
}

/// What tells a key from the others of its tree, and whether it is an expression.
fn text_of<'t>(table: &'t Table, key: &'t IndexKey) -> (&'t str, bool) {
    match key {
        IndexKey::Column(position) => (&table.columns[*position].name, false),
        IndexKey::Expression(text, _) => (text, true),
    }
}

/// Whether the codec of one reads the other, under another data id. The lists of a vector index are each leaf's own.
fn are_alike(a: &Table, b: &Table) -> bool {
    let same_column = |(a, b): (&Column, &Column)| {
        (a.dropped, &a.sql_type) == (b.dropped, &b.sql_type)
            && (a.dropped || (&a.name, a.not_null, &a.missing) == (&b.name, b.not_null, &b.missing))
    };
    let same_index = |(a, b): (&Index, &Index)| {
        (a.id, &a.columns, &a.predicate) == (b.id, &b.columns, &b.predicate)
            && (a.unique, a.nulls_not_distinct) == (b.unique, b.nulls_not_distinct)
            && (a.valid, a.ready, a.deferred_unique) == (b.valid, b.ready, b.deferred_unique)
            && discriminant(&a.kind) == discriminant(&b.kind)
            && (&a.method, &a.tuning, &a.include) == (&b.method, &b.tuning, &b.include)
    };
    let same_buckets = match (&a.sharding, &b.sharding) {
        (Sharding::Range { .. }, Sharding::Range { .. }) => true,
        (a, b) => a == b,
    };
    let [own_key, other_key] = [a, b].map(|it| it.primary_key.as_ref().map(|key| &key.columns));
    (a.columns.len(), a.indexes.len()) == (b.columns.len(), b.indexes.len())
        && own_key == other_key
        && same_buckets
        && a.columns.iter().zip(&b.columns).all(same_column)
        && a.indexes.iter().zip(&b.indexes).all(same_index)
}
