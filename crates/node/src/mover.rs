//! Carries out changes of a shard's members and of its lease, on the store that leads it.
//!
//! A replica is added in steps, each of which the group must have applied before the next is proposed:
//!
//! ```text
//!   learner added ──► it has the log (perhaps by a snapshot) ──► it votes ──► another one becomes a learner ──► that leaves
//! ```
//! So a shard never counts on a replica that is not up to date. A sequence that ends half way (its store dies,
//! or leads no more) leaves a learner behind, which the next plan either promotes or removes, or a voter too many.
//!
//! Whoever leaves does so in a step of its own. Were it the same step in which another one becomes a voter, the members
//! would be joint for a moment, and the outgoing ones would have to agree to its end: among them the one that has
//! just gone, and without it perhaps too few.
//!
//! A voter loses its vote only once a majority of those that stay has the log. Otherwise the shard would stand still until they have.
//!
//! A voter becomes a learner before it leaves. It may be the only one to hear that its change is committed, if the leader crashes just then, and
//! the others count on its vote until they know. A learner still gives that. The entry that removes it tells a majority of the one before.
//!
//! Where the voters must lie so that a region can be lost, no step between two sets of them is good enough. So these change
//! jointly, and a voter that is to go becomes a learner in that step: it stays to agree to the end, and is removed afterwards.
//!
//! One move of a shard at a time. The leader's reports say that one is under way: a cluster manager that has just taken
//! over did not order it, and would take the learner for one that was left behind.
//!
//! A move may be cancelled until its new replica has the log: the learner is removed again, which ends its copy. Later it is
//! cheaper to finish.
//!
//! Whoever leads does not leave. When the others know that it is gone, they are free to elect another one, and so it must
//! not hold a lease by then: a leader that finds itself removed was elected with that entry in its log, and has no lease
//! before it has applied it.

use crate::inbox::{Inbox, Inspection, Request};
use crate::registry::Registry;
use consensus::{Change, ReplicaId};
use futures::channel::oneshot;
use futures::future::{Either, select};
use shard::{Lull, Replica as LocalReplica};
use sharding::{Replica, ShardDescriptor, ShardId};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use types::env::Clock;
use types::{Error, Result, SqlState, StoreId};

/// Between two looks at how far the group is.
const POLL: Duration = Duration::from_millis(20);
/// A step that takes longer than this without progress has failed.
const PATIENCE: Duration = Duration::from_secs(30);
/// A lease that has not moved in this time does not: the handover is given up after a second. Whoever waits longer
/// keeps the shard from what may be more urgent.
const LEASE_PATIENCE: Duration = Duration::from_secs(3);
/// A transaction that holds locks from the start to the end of such a span of time is long. A multiple of [`POLL`].
const SHORT: Duration = Duration::from_millis(400);
/// Spans in a row without a long transaction before a busy shard's lease moves. After one, the next of a series of long
/// transactions would have just begun.
const SHORT_SPANS: u32 = 2;
/// Lulls that are tried on a busy shard. Where transactions keep waiting for each other over its borders none succeeds.
const LULLS: u32 = 3;
/// How often a step is begun that others come between: for longer than standing leases take to end.
const TRIES: u32 = 14;
/// Entries that a learner may lack when it becomes a voter: what it gets with the next messages.
const CAUGHT_UP_ENTRIES: u64 = 64;
/// Or it lacks only what was committed in this time: far away, more entries than that are always on their way.
const CAUGHT_UP_TIME: Duration = Duration::from_millis(400);

/// What a move ends with that was cancelled in time.
pub(crate) const CANCELLED: &str = "it was cancelled";

/// See the module.
pub(crate) struct Mover {
    registry: Arc<Registry>,
    clock: Arc<dyn Clock>,
    store: StoreId,
}

/// A shard's replicas are moved by this one move, until it ends or is broken off.
struct Claim {
    replica: Arc<LocalReplica>,
    inbox: Arc<Inbox>,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.replica.end_move();
        let shard = self.replica.shard;
        self.inbox.request(Request::MoveEnded { shard });
    }
}

impl Mover {
    pub(crate) fn new(registry: Arc<Registry>, clock: Arc<dyn Clock>, store: StoreId) -> Self {
        Mover {
            registry,
            clock,
            store,
        }
    }

    /// Gives the shard a replica on `to`, in the place of that on `from` if one is named. `planned`: the generation of
    /// the shard by which that was decided.
    pub(crate) async fn add(
        &self,
        shard: ShardId,
        planned: u64,
        to: StoreId,
        from: Option<StoreId>,
    ) -> Result<()> {
        let _claim = self.claim(shard)?;
        self.check_plan(shard, planned, from).await?;
        self.retry(|| self.try_to_add(shard, to, from)).await
    }

    /// Gives the shard a lasting learner on `to`, and waits until that has the log. `planned`: as of an addition.
    pub(crate) async fn add_lasting(
        &self,
        shard: ShardId,
        planned: u64,
        to: StoreId,
    ) -> Result<()> {
        let _claim = self.claim(shard)?;
        self.check_plan(shard, planned, None).await?;
        self.retry(|| self.try_to_add_lasting(shard, to)).await
    }

    /// Makes voters of the replicas on these stores, and lasting learners of all others.
    pub(crate) async fn set_voters(
        &self,
        shard: ShardId,
        planned: u64,
        voters: &[StoreId],
    ) -> Result<()> {
        let _claim = self.claim(shard)?;
        self.check_plan(shard, planned, None).await?;
        self.retry(|| self.try_to_set_voters(shard, voters)).await
    }

    /// Gives the place and the role of the replica on `from` to a new one on `to`.
    pub(crate) async fn replace(
        &self,
        shard: ShardId,
        planned: u64,
        from: StoreId,
        to: StoreId,
    ) -> Result<()> {
        let _claim = self.claim(shard)?;
        self.check_plan(shard, planned, Some(from)).await?;
        let seen = self.inspect(shard).await?;
        let replicas = seen.descriptor.replicas.iter();
        let voters = replicas.filter(|it| seen.membership.voters.contains(&ReplicaId(it.id)));
        let voters: Vec<StoreId> = voters
            .map(|it| if it.store == from { to } else { it.store })
            .collect();
        self.retry(|| self.try_to_add_lasting(shard, to)).await?;
        self.retry(|| self.try_to_set_voters(shard, &voters))
            .await?;
        self.retry(|| self.take_away(shard, from)).await
    }

    async fn retry<F: Future<Output = Result<()>>>(&self, step: impl Fn() -> F) -> Result<()> {
        let mut tries = 0;
        loop {
            tries += 1;
            match step().await {
                // The shard was split meanwhile, or read leases have to end; what is done is found.
                Err(error) if error.is_retryable() && tries < TRIES => {
                    self.clock.sleep(POLL * tries).await;
                }
                result => return result,
            }
        }
    }

    async fn try_to_add_lasting(&self, shard: ShardId, to: StoreId) -> Result<()> {
        let seen = self.inspect(shard).await?;
        let replica = match seen.descriptor.replica_on(to) {
            Some(replica) => replica,
            None => self.add_learner(shard, to, true, &seen).await?,
        };
        let id = ReplicaId(replica.id);
        if !replica.learner && !seen.membership.voters.contains(&id) {
            // It was left on its way to a vote.
            let mut descriptor = seen.descriptor;
            for it in &mut descriptor.replicas {
                it.learner |= it.store == to;
            }
            self.change(shard, vec![Change::AddLearner(id)], descriptor)
                .await?;
        }
        self.until_copied(shard, replica).await
    }

    async fn try_to_set_voters(&self, shard: ShardId, voters: &[StoreId]) -> Result<()> {
        let seen = self.inspect(shard).await?;
        let mut descriptor = seen.descriptor;
        if let Some(store) = voters
            .iter()
            .find(|it| descriptor.replica_on(**it).is_none())
        {
            return Err(not_now(format!("store {store} has no replica")));
        }
        let mut changes = Vec::new();
        for replica in &mut descriptor.replicas {
            let id = ReplicaId(replica.id);
            replica.learner = !voters.contains(&replica.store);
            match (seen.membership.voters.contains(&id), replica.learner) {
                (true, true) => changes.push(Change::AddLearner(id)),
                (false, false) => {
                    self.until_caught_up(shard, vec![id], PATIENCE).await?;
                    changes.push(Change::AddVoter(id));
                }
                _ => {}
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        let voting = descriptor.replicas.iter().filter(|it| !it.learner);
        let voting = voting.map(|it| ReplicaId(it.id)).collect();
        self.until_caught_up(shard, voting, LEASE_PATIENCE).await?;
        self.change(shard, changes, descriptor).await
    }

    async fn try_to_add(&self, shard: ShardId, to: StoreId, from: Option<StoreId>) -> Result<()> {
        let seen = self.inspect(shard).await?;
        let replica = match seen.descriptor.replica_on(to) {
            // Left by an earlier attempt.
            Some(replica) => replica,
            None => self.add_learner(shard, to, false, &seen).await?,
        };
        let id = ReplicaId(replica.id);
        self.until_copied(shard, replica).await?;
        let mut seen = self.inspect(shard).await?;
        if !seen.membership.voters.contains(&id) {
            let replicas = seen.descriptor.replicas.iter_mut();
            replicas
                .filter(|it| it.id == id.0)
                .for_each(|it| it.learner = false);
            let voter = Change::AddVoter(id);
            self.change(shard, vec![voter], seen.descriptor).await?;
        }
        match from {
            Some(from) => self.take_away(shard, from).await,
            None => Ok(()),
        }
    }

    fn claim(&self, shard: ShardId) -> Result<Claim> {
        let replica = self.registry.replicas.get(shard);
        let replica = replica.ok_or_else(|| not_now("there is none here".to_owned()))?;
        match replica.begin_move() {
            true => Ok(Claim {
                replica,
                inbox: Arc::clone(&self.registry.inbox),
            }),
            false => Err(not_now("another move is under way".to_owned())),
        }
    }

    /// Refuses what was decided before something else happened to the shard: a replica that was a learner then may be a
    /// voter now that the shard cannot do without.
    async fn check_plan(&self, shard: ShardId, planned: u64, from: Option<StoreId>) -> Result<()> {
        let seen = self.inspect(shard).await?;
        if seen.descriptor.generation != planned {
            return Err(not_now("its replicas have changed meanwhile".to_owned()));
        }
        if from == Some(self.store) {
            return Err(not_now("its leader goes last".to_owned()));
        }
        Ok(())
    }

    async fn add_learner(
        &self,
        shard: ShardId,
        to: StoreId,
        lasts: bool,
        seen: &Inspection,
    ) -> Result<Replica> {
        let mut descriptor = seen.descriptor.clone();
        let replica = Replica {
            store: to,
            id: descriptor.next_replica,
            learner: lasts,
        };
        descriptor.next_replica += 1;
        descriptor.replicas.push(replica);
        let learner = Change::AddLearner(ReplicaId(replica.id));
        self.change(shard, vec![learner], descriptor).await?;
        Ok(replica)
    }

    /// Removes the replica on `from`. `planned`: as of an addition.
    pub(crate) async fn remove(&self, shard: ShardId, planned: u64, from: StoreId) -> Result<()> {
        let _claim = self.claim(shard)?;
        self.check_plan(shard, planned, Some(from)).await?;
        self.retry(|| self.take_away(shard, from)).await
    }

    async fn take_away(&self, shard: ShardId, from: StoreId) -> Result<()> {
        let mut seen = self.inspect(shard).await?;
        let Some(id) = seen.descriptor.replica_on(from).map(|it| ReplicaId(it.id)) else {
            return Ok(());
        };
        if seen.membership.voters.contains(&id) {
            let mut staying = seen.membership.voters;
            staying.retain(|it| *it != id);
            self.until_caught_up(shard, staying, LEASE_PATIENCE).await?;
            self.change(shard, vec![Change::AddLearner(id)], seen.descriptor)
                .await?;
            seen = self.inspect(shard).await?;
        }
        seen.descriptor.replicas.retain(|it| it.id != id.0);
        self.change(shard, vec![Change::Remove(id)], seen.descriptor)
            .await
    }

    /// A transaction whose locks cannot be carried loses them with the lease, so a move that can wait does, for a lull. That holds others up, so it is
    /// tried only while all transactions are short; the move is put off if they are not. After the last try it goes ahead;
    /// an optional one fails after the first.
    pub(crate) async fn spare_transactions(
        &self,
        shard: ShardId,
        is_optional: bool,
    ) -> Result<Option<Lull>> {
        let Some(replica) = self.registry.replicas.get(shard) else {
            return Ok(None);
        };
        let mut tries = 0;
        loop {
            self.until_all_are_short(&replica).await?;
            let lull = self.lull(Arc::clone(&replica), SHORT).await;
            tries += 1;
            if replica.holders_at_risk().is_empty() && !replica.has_parts() || tries == LULLS {
                return Ok(Some(lull));
            }
            if is_optional {
                return Err(not_now("its transactions wait for others".to_owned()));
            }
        }
    }

    /// The same of a move that cannot wait: it spares those that are about to end.
    pub(crate) async fn spare_the_shortest(&self, shard: ShardId) -> Option<Lull> {
        let replica = self.registry.replicas.get(shard)?;
        Some(self.lull(replica, Lull::BRIEF).await)
    }

    async fn lull(&self, replica: Arc<LocalReplica>, patience: Duration) -> Lull {
        Lull::begin(
            replica,
            LocalReplica::holders_at_risk,
            &*self.clock,
            patience,
        )
        .await
    }

    async fn until_all_are_short(&self, replica: &LocalReplica) -> Result<()> {
        let mut earlier = replica.holders_at_risk();
        let (mut waited, mut short_spans) = (Duration::ZERO, 0);
        loop {
            let holders = replica.holders_at_risk();
            let is_span_over = waited.as_millis().is_multiple_of(SHORT.as_millis());
            if is_span_over && !waited.is_zero() {
                let outlasts = holders.iter().any(|it| earlier.binary_search(it).is_ok());
                short_spans = if outlasts { 0 } else { short_spans + 1 };
                earlier.clone_from(&holders);
            }
            if (holders.is_empty() || short_spans >= SHORT_SPANS) && !replica.has_parts() {
                return Ok(());
            }
            self.pause(&mut waited, LEASE_PATIENCE, "its transactions were short")
                .await?;
        }
    }

    /// The shard serves nothing from the start of a handover until the next leader has all of the log. So none begins to a
    /// replica that is far behind or has not answered this leader, as one in a region that is cut off.
    pub(crate) async fn until_able_to_lead(&self, shard: ShardId, to: StoreId) -> Result<()> {
        let seen = self.inspect(shard).await?;
        let replica = seen.descriptor.replica_on(to);
        let replica = replica.ok_or_else(|| not_now(format!("store {to} has no replica")))?;
        self.until_caught_up(shard, vec![ReplicaId(replica.id)], LEASE_PATIENCE)
            .await
    }

    /// Hands the lease to the replica on `to`, and waits until it leads, or the shard is merged into another.
    pub(crate) async fn transfer_lease(&self, shard: ShardId, to: StoreId) -> Result<()> {
        let request = Request::TransferLease { shard, to };
        self.registry.inbox.request(request);
        let mut waited = Duration::ZERO;
        let replicas = &self.registry.replicas;
        while let Some(leader) = replicas.get(shard).map(|it| it.leader())
            && leader != Some(to)
        {
            // Two moves have met.
            if let Some(other) = leader.filter(|it| *it != replicas.shared.store) {
                return Err(not_now(format!("store {other} has taken the lease")));
            }
            if waited >= LEASE_PATIENCE {
                return Err(not_now(format!("store {to} does not take the lease")));
            }
            self.clock.sleep(POLL).await;
            waited += POLL;
        }
        Ok(())
    }

    /// Makes a change and waits until it is applied and, if it was joint, left.
    async fn change(
        &self,
        shard: ShardId,
        changes: Vec<Change>,
        mut descriptor: ShardDescriptor,
    ) -> Result<()> {
        descriptor.generation += 1;
        let generation = descriptor.generation;
        let (reply, answer) = oneshot::channel();
        self.registry.inbox.request(Request::ChangeMembers {
            shard,
            changes,
            descriptor,
            reply,
        });
        answer.await.unwrap_or_else(|_| Err(gone()))?;
        let mut waited = Duration::ZERO;
        loop {
            let seen = self.inspect(shard).await?;
            if seen.descriptor.generation >= generation && !seen.membership.is_joint() {
                return Ok(());
            }
            self.pause(&mut waited, PATIENCE, "its members change")
                .await?;
        }
    }

    /// Waits until a new replica has the log, or takes it away if the move is cancelled before.
    async fn until_copied(&self, shard: ShardId, replica: Replica) -> Result<()> {
        let id = ReplicaId(replica.id);
        let cancelled = pin!(async {
            let own = self.registry.replicas.get(shard);
            while !own.as_ref().is_some_and(|own| own.is_move_cancelled()) {
                self.clock.sleep(POLL).await;
            }
        });
        let caught_up = pin!(self.until_caught_up(shard, vec![id], PATIENCE));
        let caught_up = match select(caught_up, cancelled).await {
            Either::Left((result, _)) => return result,
            Either::Right((_, caught_up)) => caught_up,
        };
        if self.inspect(shard).await?.membership.voters.contains(&id) {
            // An earlier try has come so far.
            return caught_up.await;
        }
        self.take_away(shard, replica.store).await?;
        Err(not_now(CANCELLED.to_owned()))
    }

    /// Waits until a majority of these replicas has the log.
    async fn until_caught_up(
        &self,
        shard: ShardId,
        replicas: Vec<ReplicaId>,
        patience: Duration,
    ) -> Result<()> {
        let mut waited = Duration::ZERO;
        let mut best = 0;
        let copying = || self.registry.copying_nanos.load(Ordering::Relaxed);
        let mut copying_before = copying();
        // What was committed, and until when it is enough to have that.
        let (mut mark, mut mark_until) = (0, 0);
        loop {
            let seen = self.inspect(shard).await?;
            let now = self.clock.monotonic_nanos();
            if now >= mark_until {
                (mark, mark_until) = (seen.committed, now + CAUGHT_UP_TIME.as_nanos() as u64);
            }
            let mut matched = Vec::from_iter(replicas.iter().map(|id| seen.matched.get(id)));
            matched.sort_unstable_by(|a, b| b.cmp(a));
            let Some(&Some(&matched)) = matched.get(replicas.len() / 2) else {
                return Err(not_now("a replica was removed meanwhile".to_owned()));
            };
            if matched > 0 && matched + CAUGHT_UP_ENTRIES >= mark {
                return Ok(());
            }
            if matched > best {
                best = matched;
                waited = Duration::ZERO;
            }
            // A copy that is large, gives way to statements or waits for others is not stuck.
            let copying_now = copying();
            let copied = copying_now - std::mem::replace(&mut copying_before, copying_now);
            if patience == PATIENCE {
                waited = waited.saturating_sub(Duration::from_nanos(copied));
            }
            self.pause(&mut waited, patience, "its replica has the log")
                .await?;
        }
    }

    async fn pause(&self, waited: &mut Duration, patience: Duration, what: &str) -> Result<()> {
        if *waited >= patience {
            return Err(not_now(format!("it took too long until {what}")));
        }
        self.clock.sleep(POLL).await;
        *waited += POLL;
        Ok(())
    }

    /// How a shard that is led here stands.
    pub(crate) async fn inspect(&self, shard: ShardId) -> Result<Inspection> {
        let seen = self.inspect_any(shard).await?;
        if !seen.leads {
            return Err(not_now(format!("store {} does not lead it", self.store)));
        }
        Ok(seen)
    }

    /// The same of one that may be led elsewhere.
    pub(crate) async fn inspect_any(&self, shard: ShardId) -> Result<Inspection> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Inspect { shard, reply };
        self.registry.inbox.request(request);
        answer.await.unwrap_or_else(|_| Err(gone()))
    }
}

fn not_now(why: String) -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("the shard cannot be moved now: {why}"),
    )
}

fn gone() -> Error {
    Error::new(SqlState::CANNOT_CONNECT_NOW, "the store is shutting down")
}
