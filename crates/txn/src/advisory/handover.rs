//! How advisory locks outlive the lease under which they were granted.
//!
//! A new lease holder knows no locks; the sessions do. So a node does not use a grant under a lease that is new to it. It gives
//! the lock back, has all nodes take the locks of their sessions again (*settles* the lease), and asks once more.
//!
//! **Guarantee:** among nodes that reach each other, two sessions never hold conflicting locks. A node that is out of reach
//! is not waited for. It checks its locks regularly, and ends the sessions that it cannot confirm them for.

use super::{AdvisoryLocks, Asked, EXCLUSIVE, OF_TRANSACTION, SHARED};
use crate::kv::{Key, LockMode, TxnId, WaitPolicy};
use crate::shard_server::LeaseId;
use std::time::Duration;
use types::env::{BoxFuture, Clock};
use types::{Error, Result, SqlState};

/// Times the locks of one name are asked for again. Sessions that got one of them meanwhile give it back at once.
const MAX_TRIES: usize = 100;
const PAUSE: Duration = Duration::from_millis(20);

/// A node's part in it. What these begin goes on if the caller stops waiting.
pub trait Handover: Send + Sync {
    fn is_settled(&self, lease: LeaseId) -> bool;

    /// Has the sessions of all nodes [`AdvisoryLocks::distrust`] and [`AdvisoryLocks::reclaim`].
    fn settle(&self, lease: LeaseId) -> BoxFuture<()>;

    /// Has those of this node reclaim.
    fn reclaim(&self) -> BoxFuture<()>;
}

pub(super) fn lost() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "the advisory locks of this session are lost",
    )
}

impl AdvisoryLocks {
    /// There is a new lease: a grant that is on its way may be of the old one.
    pub fn distrust(&self) {
        self.state.lock().epoch += 1;
    }

    /// Sees to it that the present lease holder has all locks. An error: some are lost, and the session must end. To be
    /// awaited to its end.
    pub async fn reclaim(&self, clock: &dyn Clock) -> Result<()> {
        let _reclaiming = self.reclaiming.lock().await;
        let session = self.session();
        for id in [SHARED, EXCLUSIVE, OF_TRANSACTION].map(|number| session.relative(number)) {
            let reclaimed = self.reclaim_name(id, clock).await;
            if self.state.lock().held(id).next().is_some() {
                reclaimed?;
            }
        }
        Ok(())
    }

    async fn reclaim_name(&self, id: TxnId, clock: &dyn Clock) -> Result<()> {
        // All locks of a name are of one lease, so one of them tells.
        if self.take_again(id, true).await? {
            return Ok(());
        }
        let before = self.shards.lock_lease(id);
        for _ in 0..MAX_TRIES {
            self.distrust();
            self.shards.unlock_all(id);
            if self.take_again(id, false).await? {
                // Under the same lease they were taken away, and others may have had them since.
                return match before.zip(self.shards.lock_lease(id)) {
                    Some((before, now)) if now.keeps_locks_of(before) => Err(lost()),
                    _ => Ok(()),
                };
            }
            clock.sleep(PAUSE).await;
        }
        Err(lost())
    }

    /// Whether a name's locks are granted, under the lease that it has had others of.
    async fn take_again(&self, id: TxnId, only_one: bool) -> Result<bool> {
        let held: Vec<(Key, LockMode)> = self
            .state
            .lock()
            .held(id)
            .map(|(key, mode)| (key.clone(), mode))
            .collect();
        for (key, mode) in &held {
            // The session may release it meanwhile.
            let _asked = Asked {
                locks: self,
                id,
                key: Some(key),
            };
            match self
                .shards
                .lock(id, key, *mode, WaitPolicy::SkipLocked)
                .await
            {
                Ok(true) if only_one => break,
                Ok(true) => {}
                Ok(false) if self.state.lock().held(id).all(|(held, _)| held != key) => {}
                Err(error) if error.state != SqlState::SERIALIZATION_FAILURE => return Err(error),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}
