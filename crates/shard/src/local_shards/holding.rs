//! A transaction's locks at this store become holds of their shards: see `replica/holds.rs`.

use super::committing::COMMIT_PATIENCE;
use super::{LATE_PAUSE, LocalShards};
use crate::command::{CommitName, Hold};
use crate::replica::lease_moved;
use txn::kv::Key;
use txn::shard_server::Failure;
use txn::two_phase::{HoldRequest, MAX_LOCK_BYTES, MAX_LOCKS, too_large};

impl LocalShards {
    /// Whether the locks still stand is not asked: the commit that follows finds out. Holds that a failure leaves behind are found
    /// to be abandoned.
    pub(super) async fn make_holds(self, request: HoldRequest) -> Result<Vec<(Key, Key)>, Failure> {
        let locks = self.locks.locks_of(request.txn, MAX_LOCKS);
        let mut locks = locks
            .filter(|all| all.iter().map(|(key, _)| key.len()).sum::<usize>() <= MAX_LOCK_BYTES)
            .ok_or_else(|| too_large("It has too many locks at one node.".into()))?;
        locks.retain(|(key, _)| *key != request.record);
        let deadline = self.clock.monotonic_nanos() + COMMIT_PATIENCE.as_nanos() as u64;
        let (mut rest, mut ends, mut proposed) = (&locks[..], Vec::new(), Vec::new());
        while let Some((first, _)) = rest.first() {
            let replica = self.replicas.holding(first, first);
            let replica = replica.ok_or_else(lease_moved)?;
            let descriptor = replica.descriptor();
            // At least one, also if the shard has been split just now.
            let count = 1 + rest[1..].partition_point(|(key, _)| descriptor.holds(key));
            let hold = Hold {
                name: CommitName(request.name.0),
                record: request.record.clone(),
                locks: rest[..count].to_vec(),
            };
            match replica.begin_hold(hold)? {
                Some(applied) => {
                    proposed.push(applied);
                    ends.push((first.clone(), rest[count - 1].0.clone()));
                    rest = &rest[count..];
                }
                None if self.clock.monotonic_nanos() > deadline => return Err(lease_moved().into()),
                None => self.clock.sleep(LATE_PAUSE).await,
            }
        }
        for applied in proposed {
            applied.await.map_err(|_| lease_moved())?;
        }
        Ok(ends)
    }
}
