//! The transactions of this store that had locks in a shard when it was split.
//!
//! Their gateways may take all those locks for the old shard's, while each part has a lease of its own from then on. So a commit
//! is sequenced only after its locks in the other parts are confirmed (`local_shards/split_locks.rs`), and a lull in one part
//! waits for the holders of both.
//!
//! # Why none is missed
//! A split narrows the shard and then notes all that hold or wait for one of its former keys. A request for a lock enters the lock table and
//! then looks at the shard again ([`Replica::note_if_split`]). At least one of the two sees the other. A split notes under the replica's lock,
//! under which [`Replica::submit`] counts the notes, too; the right part has no lease before that.

use super::Replica;
use sharding::ShardDescriptor;
use std::sync::Arc;
use txn::kv::TxnId;

/// Each with what the shard was before. An entry stays until its transaction has left the lock table.
pub(super) type SplitHolders = Vec<(TxnId, Arc<ShardDescriptor>)>;

impl Replica {
    /// The transaction has asked for a lock in this shard, which was `before` when the key was checked. Whether it was split since.
    pub(crate) fn note_if_split(&self, txn: TxnId, before: &Arc<ShardDescriptor>) -> bool {
        let is_split = self.descriptor.load().end != before.end;
        if is_split {
            self.note_split([txn], before);
        }
        is_split
    }

    pub(super) fn note_split(
        &self,
        holders: impl IntoIterator<Item = TxnId>,
        whole: &Arc<ShardDescriptor>,
    ) {
        let mut noted = self.shared.split_holders.lock();
        noted.retain(|(txn, _)| self.shared.locks.is_known(*txn));
        noted.extend(holders.into_iter().map(|txn| (txn, Arc::clone(whole))));
    }

    /// What this shard was before each split that the transaction has outlived.
    pub(super) fn split_under(&self, txn: TxnId) -> Vec<Arc<ShardDescriptor>> {
        let noted = self.shared.split_holders.lock();
        let own = noted.iter().filter(|(holder, _)| *holder == txn);
        let mut wholes: Vec<_> = own.map(|(_, whole)| Arc::clone(whole)).collect();
        drop(noted);
        wholes.retain(|whole| overlaps(whole, &self.descriptor.load()));
        wholes
    }

    /// Those that have outlived a split of which this shard is a part.
    pub(super) fn split_holders(&self) -> Vec<TxnId> {
        let own = self.descriptor();
        let mut noted = self.shared.split_holders.lock();
        noted.retain(|(txn, _)| self.shared.locks.is_known(*txn));
        let overlapping = noted.iter().filter(|(_, whole)| overlaps(whole, &own));
        overlapping.map(|(txn, _)| *txn).collect()
    }
}

fn overlaps(a: &ShardDescriptor, b: &ShardDescriptor) -> bool {
    a.holds(&b.start) || b.holds(&a.start)
}
