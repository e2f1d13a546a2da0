//! A snapshot of all shards from the clocks of all nodes, while a shard is dead (decision 73).
//!
//! A gateway's clock is above all commits that it has acknowledged. So the nodes can answer in place of the lease holders, if those
//! that are not asked cannot have committed anything of late. No node can tell a dead one from one beyond a partition, so two rules
//! see to that.
//!
//! **The horizon.** A commit gets no timestamp more than [`HORIZON`] above the moment at which its gateway last asked the catalog's
//! shard with success. Writers of tables do that anyway, to have their locks confirmed.
//!
//! **The canvass.** A node's *contacts* are the stores that it has heard, or sent a commit to, within [`NodeClock::contacts`]' window.
//! The gateway asks the catalog's shard, then its contacts for theirs, and so on until no new one is named. All must answer. Their
//! answers carry their clocks, and the gateway's clock after that is the snapshot.
//!
//! # Why it holds every commit
//! Those who have answered include the catalog's lease holder and the majority that supports it. None of them has heard any other
//! node during the window. So the others have had no answer of the catalog's shard since the leases from before the window have run
//! out. Their horizons have passed by every clock, and all that they have committed, or will while they are cut off, lies below.
//!
//! The result is a snapshot like any other: it can travel, and the dead shard can be read at it once it is back.
//!
//! # What it does not do
//! A node that any other has heard within the window may be committing. If it does not answer, the bound on clocks is waited out.
//!
//! [`NodeClock::contacts`]: crate::node_clock::NodeClock::contacts

use super::asking::Shared;
use crate::kv::ReadScope;
use crate::node_clock::HORIZON;
use futures::future::try_join_all;
use sharding::{Route, ShardId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::{Result, StoreId, Timestamp, key};

const HORIZON_MILLIS: u64 = HORIZON.as_millis() as u64;

impl Shared {
    /// Whether some shard is unlikely to answer. No snapshot's correctness depends on it.
    pub(super) fn misses_a_shard(&self) -> bool {
        let Some(contacts) = self.node.contacts() else {
            return false;
        };
        let is_heard =
            |store: StoreId| store == self.store || contacts.binary_search(&store).is_ok();
        let may_answer = |route: Route<'_>| {
            let voters = route.shard.replicas.iter().filter(|it| !it.learner);
            let heard = voters.clone().filter(|it| is_heard(it.store));
            route.holder.is_none_or(is_heard) && 2 * heard.count() > voters.count()
        };
        !self.router.load().overlapping(&[], None).all(may_answer)
    }

    /// See the module. `None`: a node has not answered.
    pub(super) async fn canvass(self: &Arc<Self>) -> Option<Timestamp> {
        // That release knows no horizon.
        if self.may_meet_0_1.load(Ordering::Relaxed) {
            return None;
        }
        let catalog = self.least_timestamp(ReadScope::Spans(&[])).0.await.ok()?;
        let mut asked = BTreeSet::from([self.store]);
        let mut named = self.node.contacts()?;
        while !named.is_empty() {
            named.retain(|store| asked.insert(*store));
            let answers = Vec::from_iter(named.iter().map(|store| self.server(*store).contacts()));
            named = try_join_all(answers).await.ok()?.concat();
        }
        Some(self.node.now().max(catalog))
    }

    /// Its commits need no horizon: each is a question to it.
    pub(super) fn has_catalog(&self, shard: ShardId) -> bool {
        let catalog = key::table_prefix(key::CATALOG_TABLE_ID);
        self.router.load().route(&catalog).shard.id == shard
    }

    /// The catalog's shard has answered a question that was asked no earlier than that. Returns the horizon.
    pub(super) fn extend_horizon(&self, asked_at: Timestamp) -> Timestamp {
        let horizon = asked_at.plus_millis(HORIZON_MILLIS);
        horizon.max(Timestamp(
            self.horizon.fetch_max(horizon.0, Ordering::Relaxed),
        ))
    }

    /// The highest timestamp for a commit whose promises end at `promised`. `None`: the horizon is too near.
    pub(super) fn known_limit(&self, promised: Timestamp) -> Option<Timestamp> {
        let horizon = Timestamp(self.horizon.load(Ordering::Relaxed));
        // Without a bound on clocks there is no canvass.
        if promised <= horizon || self.node.max_lead().is_none() {
            return Some(promised);
        }
        (self.node.peek().plus_millis(HORIZON_MILLIS / 2) <= horizon).then_some(horizon)
    }

    /// The same, after a question to the catalog's shard if need be.
    pub(super) async fn commit_limit(self: &Arc<Self>, promised: Timestamp) -> Result<Timestamp> {
        let mut limit = promised;
        // The first answer may have waited for an election, and be too old by then.
        for _ in 0..2 {
            if let Some(known) = self.known_limit(promised) {
                return Ok(known);
            }
            let asked_at = self.node.peek();
            self.least_timestamp(ReadScope::Spans(&[])).0.await?;
            limit = promised.min(self.extend_horizon(asked_at));
        }
        Ok(limit)
    }
}
