//! Commits at their shard's lease holder: validated, sequenced and queued in one step, or once what is in their way is
//! over.

use super::LocalShards;
use super::split_locks::SplitLocks;
use crate::lock_manager::LockManager;
use crate::replica::{Checked, Replica, Reply, Request, Submit, unknown_outcome};
use futures::future::{Either, FutureExt, select};
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use storage::mvcc;
use txn::conflict::not_serializable;
use txn::kv::{Committed, TxnId};
use txn::shard_server::{Answer, Failure, LeaseId, Refusal};
use types::env::BoxFuture;
use types::{Error, MaybeReady, SqlState};

/// How often a SERIALIZABLE commit asks the disk again because others committed faster than it was
/// checked. Each time the part left to check is only what is new.
pub(super) const VALIDATION_ATTEMPTS: usize = 8;

/// Between two looks whether a promise to another transaction has ended.
const PROMISE_PAUSE: Duration = Duration::from_millis(2);

/// How long a commit, or the question whether its locks stand, waits for a split of the shard, or for a lease that was
/// interrupted: for a round of the log, or two. It is an error afterwards, not a hang, because the shard may have lost
/// its quorum just then.
pub(super) const COMMIT_PATIENCE: Duration = Duration::from_secs(2);

impl LocalShards {
    /// Submits a commit to the shard, or to the one on this store that its keys went to in a split. There the lease is
    /// the same, as the locks are (see `replica/splitting.rs`), so that nobody notices.
    pub(super) fn submit_to_heir(
        &self,
        shard: ShardId,
        request: Request,
        locked_under: Option<LeaseId>,
    ) -> std::result::Result<Submitted, Failure> {
        let replica = self.replica(shard)?;
        let request = match self.submit(&replica, request, locked_under)? {
            Ok(submitted) => return Ok(submitted),
            Err(elsewhere) => elsewhere,
        };
        let written = request.ends();
        let heir = written.and_then(|(first, last)| self.replicas.holding(first, last));
        let submitted = match heir {
            Some(heir) => self.submit(&heir, request, locked_under)?,
            None => Err(request),
        };
        submitted.map_err(|_| self.mismatch(&replica))
    }

    /// A commit that waits for a split, or for the lease, to its end.
    async fn commit_after_wait(
        self,
        shard: ShardId,
        mut request: Request,
        locked_under: Option<LeaseId>,
        mut wait: BoxFuture<()>,
    ) -> std::result::Result<Committed, Failure> {
        let from_now = || self.clock.monotonic_nanos() + COMMIT_PATIENCE.as_nanos() as u64;
        let mut deadline = from_now();
        let staged = || {
            self.replicas
                .get(shard)
                .map(|replica| replica.staged_bytes())
        };
        // Other shares of a commit over several shards may still need them.
        let locks = Unlock(
            &self.locks,
            request.participants.is_none().then_some(request.txn),
        );
        loop {
            let unresolved = staged();
            let left = deadline.saturating_sub(self.clock.monotonic_nanos());
            let timeout = self.clock.sleep(Duration::from_nanos(left));
            if let Either::Right(_) = select(wait, timeout).await {
                locks.leave();
                return Err(Failure::Refused(Refusal::NotLeaseHolder { hint: None }));
            }
            // It may be waiting for many parts of a large transaction, one after the other.
            if staged() < unresolved {
                deadline = from_now();
            }
            match self.submit_to_heir(shard, request, locked_under) {
                Ok(Submitted::Queued(reply)) => {
                    locks.leave();
                    return outcome(reply).await;
                }
                Ok(Submitted::Wait(again, same)) => (wait, request) = (again, same),
                // The gateway sends it once more, under the same locks, or releases them.
                Err(failure @ Failure::Refused(_)) => {
                    locks.leave();
                    return Err(failure);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// `Err`: not all of its keys are the shard's.
    fn submit(
        &self,
        replica: &Arc<Replica>,
        mut request: Request,
        locked_under: Option<LeaseId>,
    ) -> std::result::Result<std::result::Result<Submitted, Request>, Failure> {
        let mut checked = Checked {
            reads: request.read_at,
            splits: 0,
        };
        for _ in 0..VALIDATION_ATTEMPTS {
            let now = self.clock.monotonic_nanos();
            let receipts = request.receipts.clone();
            let submitted =
                replica.submit(request, locked_under, checked, || self.time.now(), now)?;
            match submitted {
                Submit::Queued(reply, at) => {
                    if let Some(receipts) = receipts {
                        self.tell_sequenced(&receipts.lock(), at);
                    }
                    return Ok(Ok(Submitted::Queued(reply)));
                }
                Submit::Unannounced(holders, mut same) => {
                    let told = self.announce_to(&holders, &mut same);
                    return Ok(Ok(Submitted::Wait(told, same)));
                }
                Submit::Wait(wait, same) => {
                    return Ok(Ok(Submitted::Wait(Box::pin(wait.map(drop)), same)));
                }
                Submit::Late(same) => {
                    // A lease can be late at the commit's timestamp and over by the clock: that wait alone would end at once.
                    let lease = self.clone().until_lease_goes_on(Arc::clone(replica));
                    let wait = self.clock.sleep(super::LATE_PAUSE).then(|()| lease);
                    return Ok(Ok(Submitted::Wait(Box::pin(wait), same)));
                }
                Submit::Promised(same) => {
                    let wait = self.clock.sleep(PROMISE_PAUSE);
                    return Ok(Ok(Submitted::Wait(wait, same)));
                }
                Submit::Elsewhere(same) => return Ok(Err(same)),
                Submit::AskDisk(upto, same) => {
                    request = same;
                    self.check_unchanged(replica, &request.read_spans, request.read_at)?;
                    checked.reads = upto;
                }
                Submit::Split(wholes, same) => {
                    request = same;
                    match self.confirm_split_locks(replica, &wholes, request.txn, locked_under)? {
                        SplitLocks::Until(until) => {
                            request.not_after = request.not_after.min(until)
                        }
                        SplitLocks::Wait(wait) => return Ok(Ok(Submitted::Wait(wait, request))),
                    }
                    checked.splits = wholes.len();
                }
            }
        }
        Err(not_serializable().into())
    }

    /// Waits for the outcome of what was submitted, or says why it was not.
    pub(super) fn outcome(
        &self,
        shard: ShardId,
        txn: TxnId,
        locked_under: Option<LeaseId>,
        submitted: std::result::Result<Submitted, Failure>,
    ) -> Answer<Committed> {
        match submitted {
            Ok(Submitted::Queued(reply)) => MaybeReady::pending(outcome(reply)),
            Ok(Submitted::Wait(wait, request)) => {
                let shards = self.clone();
                let committed = shards.commit_after_wait(shard, request, locked_under, wait);
                MaybeReady::pending(committed)
            }
            Err(failure) => {
                if matches!(failure, Failure::Failed(_)) {
                    self.locks.unlock_all([txn]);
                }
                MaybeReady::ready(Err(failure))
            }
        }
    }
}

/// Before anything is proposed: what is in the log must be applicable.
pub(super) fn check_keys<'k>(
    mut keys: impl Iterator<Item = &'k [u8]>,
) -> std::result::Result<(), Failure> {
    if let Some(key) = keys.find(|key| key.is_empty() || key.len() > mvcc::MAX_KEY_BYTES) {
        return Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!(
                "a key of {} bytes is outside of 1 to {} bytes",
                key.len(),
                mvcc::MAX_KEY_BYTES
            ),
        )
        .into());
    }
    Ok(())
}

/// Releases the locks of a commit that is given up before it was queued, also when nobody waits for it any more.
pub(super) struct Unlock<'l>(&'l LockManager, Option<TxnId>);

impl Unlock<'_> {
    /// They go with the commit.
    fn leave(mut self) {
        self.1 = None;
    }
}

impl Drop for Unlock<'_> {
    fn drop(&mut self) {
        self.0.unlock_all(self.1.take());
    }
}

/// What became of a commit that was submitted.
pub(super) enum Submitted {
    Queued(Reply),
    /// Again, after this.
    Wait(BoxFuture<()>, Request),
}

async fn outcome(reply: Reply) -> std::result::Result<Committed, Failure> {
    let outcome = reply.await.unwrap_or_else(|_| {
        let gone = Error::internal("the store's loop is gone");
        Err(unknown_outcome(&gone))
    });
    outcome.map_err(Failure::from)
}
