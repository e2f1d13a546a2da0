//! Locks that were carried to the next lease holder (decision 97; the shard's side is `shard/src/replica/carrying.rs`).
//!
//! They count there only once this gateway has *claimed* them: it names all its transactions that have asked the shard for locks,
//! and hears which of them have theirs under the new lease. It does so when the new lease holder reminds it, and when the former
//! one refuses a commit. To that store a claim is a request for locks like any other, so it hears of their release in the same ways.

use super::asking::{Shared, Target};
use super::search::Search;
use super::touched::{Carried, Touch};
use crate::kv::TxnId;
use crate::shard_server::{Claimed, Failure, LeaseId, Refusal};
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use types::StoreId;

/// How long a commit looks for the store that has its locks: as long as a handover may take that fails at first.
const PATIENCE: Duration = Duration::from_secs(2);

impl Shared {
    /// Claims the locks of all transactions of this gateway in the shard. It may be repeated.
    pub(super) async fn claim(&self, store: StoreId, shard: ShardId) -> Result<(), Failure> {
        let asking = self.touched.ask_again_at(store, shard);
        if store != self.store {
            self.debts.owe(store);
        }
        let server = self.server(store);
        let answer = server.claim(shard, self.store, &asking).await;
        if store != self.store {
            // The claim may have overtaken their releases, which are left out then.
            let ended = asking
                .iter()
                .filter(|txn| self.touched.of(**txn).is_empty());
            for txn in ended {
                server.unlock_all(*txn);
            }
        }
        if let Some(Claimed {
            from,
            to,
            transactions,
        }) = answer?
        {
            self.router.load().believe(shard, store);
            let carried = Carried {
                shard,
                from,
                to: (store, to),
            };
            (transactions.into_iter()).for_each(|txn| self.touched.note_carried(txn, carried));
        }
        Ok(())
    }

    /// Where the locks are now that the transaction had in a shard under `lease`, whose store has answered with `failure`. `None`: they are lost.
    pub(super) async fn follow_locks(
        self: &Arc<Self>,
        txn: TxnId,
        (shard, lease): (ShardId, LeaseId),
        failure: &Failure,
    ) -> Option<(StoreId, LeaseId)> {
        let may_have_moved = matches!(
            failure,
            Failure::Refused(Refusal::NotLeaseHolder { .. }) | Failure::Unreachable(_)
        );
        if !may_have_moved || !self.is_finalized() {
            return None;
        }
        let target = Target::At(self.router.load().shard(shard)?.shard.start.clone());
        let (mut search, mut is_claimed) = (Search::new(PATIENCE.min(self.patience)), false);
        loop {
            let carried = self.touched.carried(txn, shard, lease);
            if carried.is_some() || is_claimed {
                return carried;
            }
            let asked = self.find(&target, &mut search).await.ok()?;
            match self.claim(asked.store, asked.shard.id).await {
                Ok(()) => is_claimed = true,
                Err(failure) => self.learn_from(failure, &asked, &mut search).ok()?,
            }
        }
    }

    /// The same of a touch.
    pub(super) async fn follow_touch(
        self: &Arc<Self>,
        txn: TxnId,
        touch: Touch,
        failure: &Failure,
    ) -> Option<Touch> {
        let locked = (touch.shard, touch.lease?);
        Some(touch.at(self.follow_locks(txn, locked, failure).await?))
    }
}
