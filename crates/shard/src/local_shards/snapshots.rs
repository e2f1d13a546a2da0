//! The timestamp of a new snapshot, by this store's leases and read leases.

use super::{LocalShards, holder_is_unknown};
use crate::replica::Replica;
use sharding::ShardId;
use std::sync::atomic::Ordering;
use txn::shard_server::Failure;
use types::Timestamp;

/// What some shards say of a new snapshot.
struct Bounds {
    /// The least that those allow whose lease is here.
    own: Option<Timestamp>,
    /// For the others: the least that their read leases allow, and the most that they vouch for.
    leased: Option<(Timestamp, Timestamp)>,
}

impl LocalShards {
    /// See [`txn::shard_server::ShardServer::read_timestamp`].
    pub(super) fn new_snapshot(&self, shards: &[(ShardId, u64)]) -> Result<Timestamp, Failure> {
        let mut bounds = self.bounds(shards, |replica| match shards {
            [_] => replica.snapshot_timestamp(),
            // Above all commits of all of them; those in flight are waited for by whoever reads.
            _ => self.time.now(),
        })?;
        if bounds.own.is_some() && bounds.leased.is_some() {
            // Above what a read lease vouches for, the rows would have to be read at their lease holder.
            bounds = self.bounds(shards, Replica::least_snapshot_timestamp)?;
        }
        let own = bounds.own.unwrap_or(Timestamp::ZERO);
        let Some((least, most)) = bounds.leased else {
            return Ok(own);
        };
        if least > most || self.readable(most).is_err() {
            // The lease holders know a newer one.
            return Err(holder_is_unknown());
        }
        let shared = &self.replicas.shared;
        shared.metrics.read_lease_snapshots.increment(1);
        shared.read_lease_snapshots.fetch_add(1, Ordering::Relaxed);
        Ok(most.max(own))
    }

    fn bounds(
        &self,
        shards: &[(ShardId, u64)],
        of_holder: impl Fn(&Replica) -> Timestamp,
    ) -> Result<Bounds, Failure> {
        let (mut own, mut leased) = (None, None);
        for (shard, generation) in shards {
            let replica = self.replica(*shard)?;
            if let Some((since, upto)) = replica.newest_by_read_lease(|| self.time.peek_for_lease())
            {
                let (least, most) = leased.unwrap_or((since, upto));
                leased = Some((since.max(least), upto.min(most)));
            } else {
                own = own.max(Some(of_holder(&replica)));
                self.holds_now(&replica)?;
            }
            if replica.descriptor().generation != *generation {
                return Err(self.mismatch(&replica));
            }
        }
        Ok(Bounds { own, leased })
    }
}
