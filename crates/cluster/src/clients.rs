//! Leases follow their clients.
//!
//! A call to another node costs a gateway about as much as the read or the lock costs the lease holder. So where one gateway brings
//! most of a shard's load, the lease is best on that gateway's store, however busy the store is: no move or split would relieve it.
//! Such a lease has no load in the planner's view, and [`ShardView::clients`] says where it belongs.
//!
//! A lease goes there only after some seconds, so that a short script moves nothing. It stays until the gateway brings less than half
//! of the load, or the shard has been quiet for minutes, so that neither noise nor a pause sends it away and back.

use crate::view::{ClusterView, ShardView};
use sharding::ShardId;
use std::collections::BTreeMap;
use std::time::Duration;
use types::StoreId;

/// The part of a shard's load from which a gateway draws the lease, and the part with which it keeps it.
const DRAWS: f64 = 0.7;
const KEEPS: f64 = 0.5;

/// The gateway that brings a shard the most load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Busiest {
    pub store: StoreId,
    /// Its part of all reads, locks and commits, by their cost: 0 to 1.
    pub share: f64,
}

/// See the module. What the manager remembers from round to round.
#[derive(Debug, Default)]
pub struct Clients(BTreeMap<ShardId, Seen>);

#[derive(Clone, Copy, Debug)]
struct Seen {
    store: StoreId,
    first_millis: u64,
    last_millis: u64,
    has_drawn: bool,
}

impl Clients {
    /// Takes what the lease holders of busy shards say now, and tells the view. A lease moves once its gateway has been the same for
    /// `draws_after`; a shard that is not named keeps its gateway for `kept_for`.
    pub fn observe(
        &mut self,
        view: &mut ClusterView,
        busiest: &BTreeMap<ShardId, Busiest>,
        now_millis: u64,
        (draws_after, kept_for): (Duration, Duration),
    ) {
        let before = std::mem::take(&mut self.0);
        if before.is_empty() && busiest.is_empty() {
            return;
        }
        let since = |millis| Duration::from_millis(now_millis.saturating_sub(millis));
        for at in 0..view.shards.len() {
            let shard = &view.shards[at];
            let seen = match (before.get(&shard.id), busiest.get(&shard.id)) {
                (Some(old), Some(new)) if old.store == new.store && new.share >= KEEPS => Seen {
                    last_millis: now_millis,
                    ..*old
                },
                (_, Some(new)) if new.share >= DRAWS => Seen {
                    store: new.store,
                    first_millis: now_millis,
                    last_millis: now_millis,
                    has_drawn: false,
                },
                (Some(old), None) if old.has_drawn && since(old.last_millis) < kept_for => *old,
                _ => continue,
            };
            let has_drawn = seen.has_drawn || since(seen.first_millis) >= draws_after;
            self.0.insert(shard.id, Seen { has_drawn, ..seen });
            if may_hold(view, shard, seen.store) {
                let shard = &mut view.shards[at];
                // Until then it stays where it is, and is not split.
                shard.clients = has_drawn.then_some(seen.store).or(shard.lease);
                shard.load.lease = 0.0;
            }
        }
    }

    /// A move of the shard has failed. Its lease waits as long again, and others have their turn.
    pub fn forget(&mut self, shard: ShardId) {
        self.0.remove(&shard);
    }

    /// No lease is held in its place.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn may_hold(view: &ClusterView, shard: &ShardView, store: StoreId) -> bool {
    let region = || view.stores.get(&store)?.locality.region();
    shard.replicas.contains(&store)
        && view.is_fit(store)
        && view.is_good(shard, store)
        && (shard.goal.as_ref()).is_none_or(|goal| region() == Some(&goal.home))
}

#[cfg(test)]
#[path = "clients_tests.rs"]
mod tests;
