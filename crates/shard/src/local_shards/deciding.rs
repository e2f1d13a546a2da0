//! Transactions over several shards: promises before their commit, and outcomes after it. See [`crate::prepared`].

use super::committing::VALIDATION_ATTEMPTS;
use super::{LocalShards, holder_is_unknown};
use crate::replica::{Replica, Told, Unfinished};
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use storage::mvcc;
use txn::TxnId;
use txn::conflict::{Other, not_serializable, somewhere_in};
use txn::kv::{Key, Span};
use txn::shard_server::{Answer, ConfirmRequest, Failure, Fate, PROMISE};
use types::env::computed;
use types::{MaybeReady, Timestamp};

enum Promise {
    Until(Timestamp),
    /// Commits up to this timestamp are not remembered, or not by their keys.
    AskDisk(Timestamp),
}

impl LocalShards {
    pub(super) fn promise(
        &self,
        replica: Arc<Replica>,
        request: ConfirmRequest,
    ) -> Answer<Timestamp> {
        let mut upto = match self.try_to_promise(&replica, &request, request.read_at) {
            Ok(Promise::AskDisk(upto)) => upto,
            Ok(Promise::Until(until)) => return MaybeReady::ready(Ok(until)),
            Err(failure) => return MaybeReady::ready(Err(failure)),
        };
        let (shards, request) = (self.clone(), Arc::new(request));
        MaybeReady::pending(async move {
            for _ in 0..VALIDATION_ATTEMPTS {
                let (own, of, asked) = (shards.clone(), Arc::clone(&replica), Arc::clone(&request));
                // The spans may be the whole shard.
                let check = move || own.check_unchanged(&of, &asked.read_spans, asked.read_at);
                computed(&*shards.peers.env.spawn, check).await?;
                match shards.try_to_promise(&replica, &request, upto)? {
                    Promise::AskDisk(later) => upto = later,
                    Promise::Until(until) => return Ok(until),
                }
            }
            Err(not_serializable().into())
        })
    }

    /// `checked`: up to here the disk has no commit in what was read.
    fn try_to_promise(
        &self,
        replica: &Replica,
        request: &ConfirmRequest,
        checked: Timestamp,
    ) -> Result<Promise, Failure> {
        if let Some(lease) = request.locked_under
            && !self.stands(replica, request.txn, lease)?
        {
            return Err(replica.lacks_lease(lease));
        }
        let now = self.time.peek();
        let until = now
            .plus_millis(PROMISE.as_millis() as u64)
            .min(replica.lease_end());
        if let Some(upto) = replica.promise(request, checked, until)? {
            return Ok(Promise::AskDisk(upto));
        }
        self.holds_now(replica)?;
        let mut spans = request.read_spans.iter();
        let held = spans.all(|span| replica.holds_span(&span.start, &span.end));
        let until = match self.skip_promises {
            true => Timestamp::MAX,
            false => until,
        };
        self.if_held(replica, held, Promise::Until(until))
    }

    /// Asks the disk whether anything was written into the spans after a snapshot.
    pub(super) fn check_unchanged(
        &self,
        replica: &Replica,
        spans: &[Span],
        read_at: Timestamp,
    ) -> Result<(), Failure> {
        let snapshot = self.engine.snapshot();
        for span in spans {
            let changed = mvcc::span_changed_since(&*snapshot, &span.start, &span.end, read_at);
            if self.replicas.checked(replica, changed)? {
                (self.replicas.shared.metrics.validation_failures).increment(1);
                let other = Other::Committed { millis: None };
                return Err(other.error(&somewhere_in(span)).into());
            }
        }
        Ok(())
    }

    pub(super) fn decide_at(
        &self,
        shard: ShardId,
        txn: TxnId,
        span: (Key, Key),
        outcome: Option<Timestamp>,
    ) -> Answer<()> {
        let told = self.replica(shard).and_then(|replica| {
            if outcome.is_some() {
                replica.count_commit(txn, self.clock.monotonic_nanos());
            }
            let told = replica.decide(txn, outcome)?;
            Ok((replica, told))
        });
        let (replica, told) = match told {
            Ok(told) => told,
            Err(failure) => return MaybeReady::ready(Err(failure)),
        };
        let shards = self.clone();
        // A split may have been applied before the outcome.
        let all = move |replica: &Replica| {
            let held = replica.holds_key(&span.0) && replica.holds_key(&span.1);
            shards.if_held(replica, held, ())
        };
        match told {
            Told::Now(()) => MaybeReady::ready(all(&replica)),
            Told::Later(applied) => MaybeReady::pending(async move {
                applied.await.map_err(|_| holder_is_unknown())?;
                // A large transaction takes many entries.
                while let Told::Later(applied) = replica.decide(txn, outcome)? {
                    applied.await.map_err(|_| holder_is_unknown())?;
                }
                all(&replica)
            }),
        }
    }

    pub(super) fn inquire_at(
        &self,
        shard: ShardId,
        txn: TxnId,
        key: Key,
        refuse: bool,
    ) -> Answer<Fate> {
        let shards = self.clone();
        let first = self.inquire_now(shard, txn, &key, refuse);
        match first {
            Ok(Told::Now(fate)) => MaybeReady::ready(Ok(fate)),
            Err(failure) => MaybeReady::ready(Err(failure)),
            Ok(Told::Later(mut wait)) => MaybeReady::pending(async move {
                loop {
                    (&mut wait).await.map_err(|_| holder_is_unknown())?;
                    match shards.inquire_now(shard, txn, &key, refuse)? {
                        Told::Now(fate) => return Ok(fate),
                        Told::Later(again) => wait = again,
                    }
                }
            }),
        }
    }

    fn inquire_now(
        &self,
        shard: ShardId,
        txn: TxnId,
        key: &Key,
        refuse: bool,
    ) -> Result<Told<Fate>, Failure> {
        let replica = self.replica(shard)?;
        self.holds_now(&replica)?;
        // Before, so that nothing is refused in vain, and after, as a split may have come between.
        self.check_key(&replica, key)?;
        let told = replica.inquire(txn, refuse)?;
        self.check_key(&replica, key)?;
        Ok(told)
    }

    /// Transactions over several shards that have waited here for their outcome for `patience`, or for being forgotten for a
    /// minute. Also has the replicas forget what nobody needs to know any more.
    pub fn unfinished(&self, patience: Duration) -> Vec<Unfinished> {
        let now = self.clock.monotonic_nanos();
        let before = now.saturating_sub(patience.as_nanos() as u64);
        let replicas = self.replicas.watched().into_iter();
        replicas
            .flat_map(|replica| replica.look_at_prepared(before))
            .collect()
    }
}
