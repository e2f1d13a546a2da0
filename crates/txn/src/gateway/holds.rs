//! The gateway's part in the holds of prepared transactions: see [`crate::two_phase`].

use super::asking::Shared;
use super::commit::{locks, locks_lost};
use super::touched::stores;
use crate::kv::{Key, LockMode, TxnId, WaitPolicy};
use crate::shard_server::Failure;
use crate::two_phase::{HoldRequest, is_record_of};
use futures::future::join_all;
use std::sync::Arc;
use types::{Result, Timestamp};

impl Shared {
    pub(super) async fn hold(self: Arc<Self>, request: HoldRequest) -> Result<Vec<(Key, Key)>> {
        self.inherit(request.txn).await?;
        let mut touches = self.touched.of(request.txn);
        touches.retain(|touch| touch.lease.is_some());
        let stores = stores(&touches).into_iter();
        let asked: Vec<_> = stores
            .map(|store| self.server(store).hold(request.clone()))
            .collect();
        let (mut holds, mut failed) = (Vec::new(), None);
        for answer in join_all(asked).await {
            match answer {
                Ok(made) => holds.extend(made),
                Err(failure) => failed = Some(failure),
            }
        }
        let Some(failure) = failed else {
            return Ok(holds);
        };
        self.release_holds(request.name, holds).await;
        Err(match failure {
            Failure::Failed(error) => error,
            Failure::Refused(_) => locks_lost("The lease of a shard has moved."),
            Failure::Unreachable(_) => locks_lost("A store that held them is out of reach."),
        })
    }

    pub(super) async fn release_holds(self: Arc<Self>, name: TxnId, holds: Vec<(Key, Key)>) {
        self.end(name, &holds, None, false).await;
    }

    pub(super) async fn is_abandoned(self: &Arc<Self>, name: TxnId, record: &Key) -> Result<bool> {
        if self.has_record(name, record).await? {
            return Ok(false);
        }
        let random = || u128::from(self.env.rng.next_u64());
        let txn = TxnId(random() << 64 | random()).session();
        let found = self.lacks_record_for_good(txn, name, record).await;
        self.unlock_all(txn);
        found
    }

    async fn lacks_record_for_good(
        self: &Arc<Self>,
        txn: TxnId,
        name: TxnId,
        record: &Key,
    ) -> Result<bool> {
        let locked = self.lock(txn, record, LockMode::Share, WaitPolicy::SkipLocked);
        if !locked.await? || self.has_record(name, record).await? {
            return Ok(false);
        }
        // A store that has lost the lease without knowing grants what somebody has at the next one.
        let locks = locks(&self.router.load(), &self.touched.of(txn));
        self.confirm(txn, &locks).await.map(|_| true)
    }

    async fn has_record(self: &Arc<Self>, name: TxnId, record: &Key) -> Result<bool> {
        let row = self.get(record, Timestamp::MAX).await?;
        Ok(row.is_some_and(|(row, _)| is_record_of(&row, name)))
    }
}
