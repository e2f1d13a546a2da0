//! The row that a state stands for.
//!
//! 1. Tombstones strike out versions. One counts only against the life of the row that it has seen, and only if the rule says so.
//! 2. Of the versions that are left, the table's rule chooses the *winner*, which gives all columns without a rule of their own. So
//!    those are always as one client wrote them together.
//! 3. Each other column is made of all versions that are left ([`crate::merging`]).

use crate::merging;
use crate::rules::Rules;
use crate::state::State;
use crate::version::{Cell, ColumnId, Life, Value, Version};
use std::borrow::Cow;

/// See the module.
#[derive(Debug, PartialEq)]
pub struct Resolution<'s> {
    pub winner: &'s Version,
    /// By column.
    pub cells: Cow<'s, [Cell]>,
    /// The columns with a rule that chooses in which different values were written, with these in their order.
    pub disputes: Vec<(ColumnId, Vec<Value>)>,
}

impl State {
    /// `None`: there is no row.
    pub fn resolve(&self, rules: &Rules) -> Option<Resolution<'_>> {
        if let [only] = &self.versions[..]
            && rules.columns.is_empty()
        {
            return only.is_live().then(|| only.as_written());
        }
        let live = self.versions.iter().filter(|it| it.is_live());
        let left: Vec<&Version> = live.filter(|it| !self.strikes_out(it, rules)).collect();
        let winner = *rules.row.choose(left.iter())?;
        let mut columns: Vec<ColumnId> = (left.iter())
            .flat_map(|it| it.cells.iter().map(|cell| cell.column))
            .collect();
        columns.sort_unstable();
        columns.dedup();
        let mut disputes = Vec::new();
        let cells = columns.into_iter().filter_map(|column| {
            let having = left.iter().filter_map(|it| Some((*it, it.cell(column)?)));
            let best = rules.row.choose(having.clone())?;
            let Some(rule) = rules.columns.get(&column) else {
                return Some(best.1.clone());
            };
            let (cell, values) = merging::merge(*rule, best, &having.collect::<Vec<_>>());
            disputes.extend((values.len() > 1).then_some((column, values)));
            Some(cell)
        });
        Some(Resolution {
            winner,
            cells: cells.collect(),
            disputes,
        })
    }

    /// The versions that compete, in their order: those with a row, and deletions of one of these rows.
    pub fn rivals(&self) -> impl DoubleEndedIterator<Item = &Version> + Clone {
        self.versions.iter().filter(|version| {
            let mut all = self.versions.iter();
            version.is_live() || all.any(|other| other.is_live() && deletes(version, other))
        })
    }

    fn strikes_out(&self, version: &Version, rules: &Rules) -> bool {
        let mut tombstones = self.versions.iter().filter(|it| deletes(it, version));
        tombstones.any(|tombstone| {
            (tombstone.dot < version.dot) == rules.row.prefers_first() && !rules.keeps_updates()
        })
    }
}

impl Version {
    /// As if there were no other.
    pub fn as_written(&self) -> Resolution<'_> {
        Resolution {
            winner: self,
            cells: Cow::Borrowed(&self.cells),
            disputes: Vec::new(),
        }
    }
}

impl Resolution<'_> {
    /// Whether this row keeps a unique value that the other one has, too. Primary keys break ties.
    ///
    /// Clusters that know different versions of the two must not remove both. A removal yields to newer versions, and the ranks are
    /// chosen so that a row which loses against an old version of the other also loses against the newest.
    pub fn outranks(&self, other: &Resolution<'_>, rules: &Rules, keys: [&[u8]; 2]) -> bool {
        match rules.row.prefers_first() {
            true => (self.winner.born, keys[0]) < (other.winner.born, keys[1]),
            false => (self.winner.dot, keys[0]) > (other.winner.dot, keys[1]),
        }
    }
}

fn deletes(tombstone: &Version, version: &Version) -> bool {
    tombstone.life == Life::Deleted && tombstone.covers(version.born)
}
