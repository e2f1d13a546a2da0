//! Leases follow their clients.
//!
//! A call to another node costs a gateway about as much as the read or the lock costs the lease holder. So where one gateway brings
//! most of a shard's load, the lease is best on that gateway's store, however busy the store is: no move or split would relieve it.
//! Such a lease has no load in the planner's view, and [`ShardView::clients`] says where it belongs.
//!
//! A lease goes there only after some seconds, so that a short script moves nothing. It stays until the gateway brings less than half
//! of the load, or the shard has been quiet for minutes, so that neither noise nor a pause sends it away and back.
//! The move is optional: it is given up if it would fail a transaction, and tried again later.

use crate::Move;
use crate::view::{ClusterView, ShardView};
use sharding::ShardId;
use sharding::shard_map::FIRST_SHARD;
use std::collections::BTreeMap;
use std::time::Duration;
use types::StoreId;

/// The part of a shard's load from which a gateway draws the lease, and the part with which it keeps it.
pub(crate) const DRAWS: f64 = 0.7;
const KEEPS: f64 = 0.5;
/// Of the wait after moves that failed: to about five minutes.
const MOST_DOUBLINGS: u32 = 6;

/// The gateway that brings a shard the most load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Busiest {
    pub store: StoreId,
    /// Its part of all reads, locks and commits, by their cost: 0 to 1.
    pub share: f64,
}

/// See the module. What the manager remembers from round to round.
#[derive(Debug)]
pub struct Clients {
    draws_after: Duration,
    kept_for: Duration,
    /// `None` until the first round.
    seen: Option<BTreeMap<ShardId, Seen>>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    store: StoreId,
    first_millis: u64,
    last_millis: u64,
    /// It has lasted long enough for the lease to go there.
    has_drawn: bool,
    /// Moves to the store that have failed.
    failures: u32,
}

impl Seen {
    fn new(store: StoreId, now_millis: u64, has_drawn: bool) -> Seen {
        Seen {
            store,
            first_millis: now_millis,
            last_millis: now_millis,
            has_drawn,
            failures: 0,
        }
    }
}

impl Clients {
    /// A lease moves once its gateway has been the same for `draws_after`; a quiet shard keeps its gateway for `kept_for`.
    pub fn new(draws_after: Duration, kept_for: Duration) -> Clients {
        Clients {
            draws_after,
            kept_for,
            seen: None,
        }
    }

    /// Takes what the lease holders of busy shards say now, and tells the view.
    pub fn observe(
        &mut self,
        view: &mut ClusterView,
        busiest: &BTreeMap<ShardId, Busiest>,
        now_millis: u64,
    ) {
        let before = self.seen.take().unwrap_or_else(|| {
            // The manager changes with this lease. It may have come for its clients, and its load is not known here yet.
            let system = view.shards.iter().find(|shard| shard.id == FIRST_SHARD);
            let seen = system.and_then(|it| Some((it.id, Seen::new(it.lease?, now_millis, true))));
            seen.into_iter().collect()
        });
        let mut after = BTreeMap::new();
        for at in 0..view.shards.len() {
            let shard = &view.shards[at];
            let (old, new) = (before.get(&shard.id), busiest.get(&shard.id));
            let Some(seen) = self.next(old.copied(), new.copied(), now_millis) else {
                continue;
            };
            after.insert(shard.id, seen);
            if may_hold(view, shard, seen.store) {
                let shard = &mut view.shards[at];
                // Until then it stays where it is, and is not split.
                shard.clients = seen.has_drawn.then_some(seen.store).or(shard.lease);
                shard.load.lease = 0.0;
            }
        }
        // The manager changes with the system shard's lease, and the next one would spread the leases of all that is quiet just then.
        let system = view.shards.iter().position(|it| it.id == FIRST_SHARD);
        if let Some(at) = system.filter(|_| after.values().any(|it| it.has_drawn)) {
            let system = &view.shards[at];
            let holder = system.lease.filter(|it| may_hold(view, system, *it));
            view.shards[at].clients = system.clients.or(holder);
        }
        self.seen = Some(after);
    }

    fn next(&self, old: Option<Seen>, new: Option<Busiest>, now_millis: u64) -> Option<Seen> {
        let since = |millis| Duration::from_millis(now_millis.saturating_sub(millis));
        let mut seen = match (old, new) {
            (Some(old), Some(new)) if old.store == new.store && new.share >= KEEPS => Seen {
                last_millis: now_millis,
                ..old
            },
            (_, Some(new)) if new.share >= DRAWS => Seen::new(new.store, now_millis, false),
            // The clients may be on their way to another node, whose share is still growing.
            (old, Some(_)) => {
                old.filter(|it| it.has_drawn && since(it.last_millis) < self.draws_after)?
            }
            (old, None) => {
                old.filter(|it| it.has_drawn && since(it.last_millis) < self.kept_for)?
            }
        };
        let wait = self.draws_after * (1 << seen.failures.min(MOST_DOUBLINGS));
        seen.has_drawn |= since(seen.first_millis) >= wait;
        Some(seen)
    }

    /// The shard was split off for this gateway, which has lasted as long as the split has waited. Its lease goes there at once.
    pub fn split_for(&mut self, shard: ShardId, store: StoreId, now_millis: u64) {
        if let Some(all) = &mut self.seen {
            all.insert(shard, Seen::new(store, now_millis, true));
        }
    }

    /// Whether this move is for the shard's clients.
    pub fn is_reason_for(&self, step: &Move) -> bool {
        let seen = self.seen.as_ref().and_then(|all| all.get(&step.shard()));
        matches!((step, seen), (Move::TransferLease { to, .. }, Some(it)) if it.has_drawn && it.store == *to)
    }

    /// Whether the leases of two shards follow different gateways.
    pub fn are_apart(&self, shards: [ShardId; 2]) -> bool {
        let gateways = shards.map(|shard| Some(self.seen.as_ref()?.get(&shard)?.store));
        matches!(gateways, [Some(one), Some(other)] if one != other)
    }

    /// A move for its clients has failed. The lease waits twice as long as before, and others have their turn.
    pub fn put_off(&mut self, shard: ShardId, now_millis: u64) {
        if let Some(seen) = self.seen.as_mut().and_then(|all| all.get_mut(&shard)) {
            (seen.first_millis, seen.has_drawn) = (now_millis, false);
            seen.failures += 1;
        }
    }

    /// Whether a quiet shard's time is over, so that its lease may be moved for its number.
    pub fn is_due(&self, now_millis: u64) -> bool {
        let mut all = self.seen.iter().flat_map(BTreeMap::values);
        all.any(|it| it.last_millis + self.kept_for.as_millis() as u64 <= now_millis)
    }

    /// As a new manager has it.
    pub fn forget(&mut self) {
        self.seen = None;
    }
}

/// Whether the shard's lease may follow its clients to this store.
pub fn may_hold(view: &ClusterView, shard: &ShardView, store: StoreId) -> bool {
    let region = || view.stores.get(&store)?.locality.region();
    shard.replicas.contains(&store)
        && view.is_fit(store)
        && view.is_good(shard, store)
        && (shard.goal.as_ref()).is_none_or(|goal| region() == Some(&goal.home))
}

#[cfg(test)]
#[path = "clients_tests.rs"]
mod tests;
