//! Which partitions an execution has to look into (manual, section 5.12.4).
//!
//! Leaves that are stored alike are a [`Family`]: their keys differ in the data id at the front, and in nothing else. To a plan a
//! family is one table, with one scan and one access path however many leaves it has. Most partitioned tables have one family.
//!
//! A [`Pruning`] is what a scan's conditions say of the partition keys. Its values are expressions still. Each execution, and each
//! loop of a join, evaluates them, searches the bounds level by level, and reads the path's keys under the data ids that are left:
//!
//! ```text
//! conditions ─plan→ tests (`conditions`) ─execution→ regions of the keys (`regions`) ─bounds→ leaves
//! ```
//!
//! **Guarantee:** no leaf is left out that may have a row which meets the conditions. They all stay in the plan, so that a leaf too
//! many costs time only. A value that cannot be evaluated says nothing here, and fails where it would without partitions.

mod conditions;
mod family;
mod regions;

pub use family::Family;

use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::locale::in_key_type;
use crate::catalog::partitions::{Edge, Strategy, edge};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::query::planner::Planner;
use conditions::Test;
use regions::Region;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Result, SqlType};

/// Places in [`Family::leaves`], ascending.
type Numbers = SmallVec<[usize; 2]>;

/// The conditions of one scan of a family.
pub struct Pruning {
    pub family: Arc<Family>,
    test: Test,
}

/// What they leave in one execution.
pub struct Selection<'p> {
    family: &'p Family,
    regions: Vec<Region>,
}

/// The leaves for each value of a column, and the type that bounds have it in.
pub struct ByValue(FxHashMap<Edge, Arc<[u32]>>, SqlType);

impl Pruning {
    /// The columns of the `conditions`, all of which hold, are positions in the family's tables.
    pub fn new(family: &Arc<Family>, conditions: &[Scalar]) -> Pruning {
        Pruning {
            test: Test::of_all(family, conditions),
            family: Arc::clone(family),
        }
    }

    /// Whether the conditions say anything of the keys.
    pub fn may_prune(&self) -> bool {
        !self.test.is_void()
    }

    /// Whether all rows that meet them lie in one leaf, whatever the values.
    pub fn names_one_leaf(&self) -> bool {
        let mut keys = 0..self.family.keys.len();
        self.family.leaves.len() < 2
            || !self.family.is_unbounded() && keys.all(|key| self.test.fixes(key))
    }

    /// Whether they have values that come from elsewhere than so many parameters: from the outer rows of a join.
    pub fn varies(&self, parameters: usize) -> bool {
        self.test.reads_beyond(parameters)
    }

    /// Values that need more than `params` count as unknown.
    pub fn select(&self, params: &[Datum], ctx: &StatementContext) -> Selection<'_> {
        Selection {
            regions: self.test.regions(&self.family, params, ctx, false),
            family: &self.family,
        }
    }
}

impl<'p> Selection<'p> {
    /// In the order of their bounds.
    pub fn leaves(&self) -> impl ExactSizeIterator<Item = &'p Arc<Table>> + use<'p> {
        let family = self.family;
        let numbers = family.within(&self.regions).into_iter();
        numbers.map(move |number| &family.leaves[number])
    }

    /// Those of [`Selection::leaves`].
    pub fn data_ids(&self) -> SmallVec<[u32; 2]> {
        let numbers = self.family.within(&self.regions).into_iter();
        numbers.map(|number| self.family.data_ids[number]).collect()
    }

    /// `None` unless the column is a partition key, and the conditions list its values.
    pub fn by_value(&self, column: usize) -> Option<ByValue> {
        let key = self.family.key_at(column)?;
        if self.family.keys[key].padding.is_some() {
            return None;
        }
        let mut regions: FxHashMap<Edge, Vec<Region>> = FxHashMap::default();
        for region in &self.regions {
            let value = edge(region[key].value.as_ref()?);
            regions.entry(value).or_default().push(region.clone());
        }
        let mut left = family::MAX_STEPS;
        let found = regions.into_iter().map(|(value, regions)| {
            let numbers = self.family.search(&regions, &mut left)?.into_iter();
            Some((value, numbers.map(|it| self.family.data_ids[it]).collect()))
        });
        Some(ByValue(
            found.collect::<Option<_>>()?,
            self.family.keys[key].sql_type.clone(),
        ))
    }
}

impl ByValue {
    /// The data ids of the leaves that may have a value of the column's type.
    pub fn data_ids(&self, value: &Datum) -> Arc<[u32]> {
        self.0
            .get(&edge(&in_key_type(value, &self.1)))
            .cloned()
            .unwrap_or_default()
    }
}

/// The partitions of `level` that rows of a `leaf` may belong to, if none of the `checks` is false for them. `None`: some may belong
/// to no partition, or nothing is known.
pub fn possible_partitions(
    planner: &Planner<'_>,
    level: &Arc<Table>,
    leaf: &Arc<Table>,
    checks: &[Scalar],
    ctx: &StatementContext,
) -> Result<Option<BTreeSet<ObjectId>>> {
    let Some(bounds) = (level.partitioning.as_ref()).filter(|it| it.strategy != Strategy::Hash)
    else {
        return Ok(None);
    };
    let (family, mut found) = (Family::of_leaf(planner, level, leaf)?, BTreeSet::new());
    for region in Test::of_all(&family, checks).regions(&family, &[], ctx, true) {
        let mut take = |at: usize| found.extend([bounds.partitions[at].1]);
        let has_others = regions::partitions(bounds, &Vec::from_iter(&region), &mut take);
        if has_others && bounds.default_partition().is_none() {
            return Ok(None);
        }
    }
    Ok(Some(found))
}
