//! Locks that a split has put into another shard than the one that their transaction writes.
//!
//! A gateway has the locks in other shards confirmed before it commits. But it may not know of the split yet, and then takes them
//! for the written shard's, whose lease says nothing about them any more. So the lease holder has them confirmed itself.

use super::{LATE_PAUSE, LocalShards};
use crate::replica::{Replica, lease_moved};
use futures::FutureExt;
use sharding::ShardDescriptor;
use std::sync::Arc;
use txn::kv::TxnId;
use txn::shard_server::{ConfirmRequest, LeaseId};
use types::env::BoxFuture;
use types::{Result, Timestamp};

pub(super) enum SplitLocks {
    /// They stand up to here.
    Until(Timestamp),
    /// A lease is about to begin or to go on: to be asked again after this.
    Wait(BoxFuture<()>),
}

impl LocalShards {
    /// Of a transaction that commits in `written`, a part of each of `wholes`. 40001 if a part in which it has locks is no longer under this lease.
    pub(super) fn confirm_split_locks(
        &self,
        written: &Replica,
        wholes: &[Arc<ShardDescriptor>],
        txn: TxnId,
        locked_under: Option<LeaseId>,
    ) -> Result<SplitLocks> {
        let mut until = Timestamp::MAX;
        for part in self.other_locked_parts(written, wholes, txn)? {
            if let Some(begun) = part.await_lease() {
                return Ok(SplitLocks::Wait(Box::pin(begun.map(drop))));
            }
            if self.is_late(&part) {
                return Ok(SplitLocks::Wait(self.clock.sleep(LATE_PAUSE)));
            }
            let request = ConfirmRequest {
                txn,
                locked_under,
                ..ConfirmRequest::default()
            };
            // Without reads the disk is not asked, so the answer is there.
            let promised = self.promise(part, request).now_or_never();
            until = until.min(promised.and_then(|it| it.ok()).ok_or_else(lease_moved)?);
        }
        Ok(SplitLocks::Until(until))
    }

    fn other_locked_parts(
        &self,
        written: &Replica,
        wholes: &[Arc<ShardDescriptor>],
        txn: TxnId,
    ) -> Result<Vec<Arc<Replica>>> {
        let mut parts = Vec::new();
        for whole in wholes {
            let end = whole.end.as_deref();
            let mut next = Some(whole.start.clone());
            while let Some(start) = next.filter(|start| whole.holds(start)) {
                if !self.locks.holds_any(txn, &start, end) {
                    break;
                }
                let part = self.replicas.at(&start).ok_or_else(lease_moved)?;
                next = part.descriptor().end.clone();
                let is_locked = self.locks.holds_any(txn, &start, next.as_deref());
                if is_locked && !std::ptr::eq(&*part, written) {
                    parts.push(part);
                }
            }
        }
        Ok(parts)
    }
}
