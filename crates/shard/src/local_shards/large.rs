//! Parts of large transactions on their way into the log: see [`crate::provisional`].

use super::committing::check_keys;
use super::{LocalShards, holder_is_unknown};
use crate::command::{CommitName, StagedPart};
use crate::prepared::Until;
use sharding::ShardId;
use txn::shard_server::{Answer, Failure};
use txn::{LockMode, Part, TxnId, WaitPolicy};
use types::{Error, MaybeReady};

/// All transactions that stage parts share a lock on this key, which no row has. So the store hears of their end as of any
/// other's, also if their gateway is lost.
const STAGING_KEY: &[u8] = &[0];

impl LocalShards {
    pub(super) fn stage_at(
        &self,
        shard: ShardId,
        txn: TxnId,
        number: u64,
        part: Part,
    ) -> Answer<()> {
        let locked = self
            .locks
            .lock(txn, STAGING_KEY, LockMode::Probe, WaitPolicy::NoWait);
        let shards = self.clone();
        MaybeReady::pending(async move {
            locked.await?;
            let replica = shards.replica(shard)?;
            let Some(lease) = replica.lease() else {
                return Err(replica.not_holder());
            };
            check_keys(part.unpack()?.iter().map(|(key, _)| key))?;
            shards.check_room(part.bytes as u64)?;
            // Those that are prepared from now on write other keys than this transaction, which has its locks.
            let (now, end) = (shards.time.now(), [&part.last[..], b"\0"].concat());
            while let Some(outcome) =
                replica.await_outcome(&part.first, Some(&end), now, Until::Applied)
            {
                outcome.await.map_err(|_| holder_is_unknown())?;
            }
            let name = CommitName(txn.0);
            let applied = replica.stage(StagedPart { name, number, part }, lease)?;
            let applied = applied.ok_or_else(|| shards.mismatch(&replica))?;
            // The lease has ended, perhaps only for a moment, and the part may be applied yet.
            Ok(applied.await.map_err(|_| Failure::Unreachable(true))??)
        })
    }

    /// Parts are compressed, and cannot be refused once their transaction is committed: there must be room for their versions, and
    /// half as much for the history of what they replace.
    fn check_room(&self, more: u64) -> Result<(), Error> {
        let staged: u64 = self
            .replicas
            .all()
            .iter()
            .map(|replica| replica.staged_bytes())
            .sum();
        Ok(self.engine.check_room((staged + more) / 2 * 3)?)
    }
}
