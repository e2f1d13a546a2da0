//! Messages for replicas that a split will bring to life.
//!
//! A follower may hear from a new shard's leader before it has applied the split. The leader asks again only after a pause. Were its message
//! dropped, a follower would take that pause for each shard that is split off from the one before, as those of a new table are.

use crate::outbox::Addressed;
use sharding::ShardId;
use std::collections::BTreeMap;
use types::StoreId;

/// Beyond so many shards the oldest is forgotten. Its replica may have been removed before its birth.
const MAX_SHARDS: usize = 4096;
/// A message with more is kept without its entries, which the leader sends again.
const MAX_ENTRY_BYTES: usize = 4 << 10;

/// See the module. To Raft these messages are as if the network had delayed them.
#[derive(Default)]
pub(super) struct Early {
    /// The last one for each shard: an answer to any makes the leader go on.
    waiting: BTreeMap<ShardId, (StoreId, Addressed)>,
    due: Vec<(StoreId, Addressed)>,
}

impl Early {
    pub(super) fn keep(&mut self, from: StoreId, mut addressed: Addressed) {
        let entries = addressed.message.get_entries().iter();
        if entries.map(|entry| entry.data.len()).sum::<usize>() > MAX_ENTRY_BYTES {
            drop(addressed.message.take_entries());
        }
        self.waiting.insert(addressed.shard, (from, addressed));
        if self.waiting.len() > MAX_SHARDS {
            self.waiting.pop_first();
        }
    }

    /// The store has a replica of this shard now.
    pub(super) fn release(&mut self, shard: ShardId) {
        self.due.extend(self.waiting.remove(&shard));
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn take_due(&mut self) -> Vec<(StoreId, Addressed)> {
        std::mem::take(&mut self.due)
    }
}
