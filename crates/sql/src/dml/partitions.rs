//! What a change of a partitioned table begins with, so that the leaves which it does not touch cost nothing.

use super::change::Find;
use super::prepared::Prepared;
use super::{DmlPlan, Work};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use types::Datum;

/// Of an INSERT, and of a change that finds its rows without a query.
pub(super) struct Pruned {
    /// [`DmlPlan::lock_keys`] without those of the target's leaves.
    locks: Vec<Vec<u8>>,
    /// How many tables the target and its leaves are, if none has foreign keys or is being rebuilt.
    pub plain_tables: Option<usize>,
}

impl Pruned {
    pub fn of(plan: &DmlPlan) -> Option<Pruned> {
        let routing = plan.target.routing.as_ref()?;
        plan.target.table.partitioning.as_ref()?;
        let adds_only = match &plan.work {
            Work::Insert(insert) => !insert.updates(),
            Work::Change(change) if matches!(change.find, Find::Direct { .. }) => false,
            _ => return None,
        };
        // Actions of foreign keys go straight into the leaves that refer to a row.
        let incoming = plan.set.tables().flat_map(|it| &it.incoming);
        let referring = incoming.filter(|_| !adds_only).map(|it| it.child.oid);
        let referring: BTreeSet<ObjectId> = referring.collect();
        let leaves = routing.leaves().map(|leaf| leaf.table.oid);
        let later: BTreeSet<&[u8]> = leaves
            .filter(|oid| !referring.contains(oid))
            .filter_map(|oid| Some(&plan.set.get(oid).ok()?.lock_key[..]))
            .collect();
        let locks = plan.lock_keys().filter(|key| !later.contains(key));
        let is_plain = |it: &Prepared| {
            let mut indexes = it.table.indexes.iter();
            it.table.foreign_keys.is_empty()
                && it.successor.is_none()
                && it.states.is_none()
                && indexes.all(|index| index.valid && index.deferred_unique.is_none())
        };
        let count = plan.set.tables().count();
        let is_alone = count == routing.leaves().count() + 1 && plan.set.tables().all(is_plain);
        Some(Pruned {
            locks: locks.map(<[u8]>::to_vec).collect(),
            plain_tables: is_alone.then_some(count),
        })
    }
}

impl DmlPlan {
    /// Whether it may begin with [`DmlPlan::first_lock_keys`].
    pub fn is_pruned(&self) -> bool {
        self.pruned.is_some()
    }

    /// Its lock keys, with only those of the target's leaves in which this execution looks for rows.
    pub fn first_lock_keys(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> SmallVec<[&[u8]; 4]> {
        let Some(pruned) = &self.pruned else {
            return self.lock_keys().collect();
        };
        let mut keys: SmallVec<[&[u8]; 4]> = pruned.locks.iter().map(Vec::as_slice).collect();
        if let Some(partitions) = self.path().and_then(|path| path.partitions.as_ref()) {
            let leaves = partitions.pruning.select(params, ctx).leaves();
            let leaves = leaves.filter_map(|leaf| self.set.get(leaf.oid).ok());
            keys.extend(leaves.map(|leaf| &leaf.lock_key[..]));
        }
        keys
    }
}
