//! Shards that are split between the keys of different gateways (decision 79).
//!
//! ```text
//!   busy, with several gateways ──► ask its lease holder for pieces ──► wait ──► ask again ──► the same gateways: split
//! ```
//! The second answer is of a later sample, so neither chance nor a short script splits a shard. Then each piece's lease goes to its
//! gateway at once. The borders are those of load: they go once it is gone (`borders`).

use super::Manager;
use bytes::Bytes;
use cluster::affinity::Piece;
use cluster::{Busiest, ClusterView, ShardView, may_hold};
use futures::future::join_all;
use sharding::ShardId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::StoreId;

/// Where one gateway brings more of a shard's load than this, the others have too little for pieces of their own.
const MOST_SHARE: f64 = 0.95;
/// Shards that are asked about at a time, the busiest. An answer takes a fraction of a millisecond.
const MOST_ASKED: usize = 128;

/// A shard that may have pieces.
struct Candidate {
    shard: ShardId,
    holder: StoreId,
    /// Those that may hold its lease.
    stores: Vec<StoreId>,
    cores: f64,
}

impl Manager {
    /// Begins a look at the shards with several gateways, beside the rounds, unless one is under way.
    pub(super) fn split_between_gateways(
        self: &Arc<Self>,
        view: &ClusterView,
        busiest: &BTreeMap<ShardId, Busiest>,
    ) {
        let candidate = |shard: &ShardView| {
            busiest.get(&shard.id).filter(|it| it.share <= MOST_SHARE)?;
            let holder = view.stores.get(&shard.lease?)?;
            let stores: Vec<StoreId> = shard
                .stores()
                .filter(|it| may_hold(view, shard, *it))
                .collect();
            let cores = shard.load.lease + shard.load.replica;
            let is_busy = cores >= self.options.load.sampled_cores(holder.cores);
            (is_busy && stores.len() > 1 && !shard.changing).then_some(Candidate {
                shard: shard.id,
                holder: holder.id,
                stores,
                cores,
            })
        };
        let mut candidates: Vec<Candidate> = view.shards.iter().filter_map(candidate).collect();
        if candidates.is_empty() || self.is_dividing.swap(true, Ordering::Relaxed) {
            return;
        }
        candidates.sort_by(|a, b| b.cores.total_cmp(&a.cores));
        candidates.truncate(MOST_ASKED);
        let task = Arc::clone(self).divide(candidates);
        self.env.spawn.spawn("splits for clients", Box::pin(task));
    }

    async fn divide(self: Arc<Self>, candidates: Vec<Candidate>) {
        let earlier = join_all(candidates.iter().map(|it| self.pieces_of(it))).await;
        self.env.clock.sleep(self.options.load.hot_for).await;
        for (candidate, earlier) in candidates.iter().zip(earlier) {
            if let Err(error) = self.split_if_lasting(candidate, &earlier).await {
                tracing::warn!(%error, shard = candidate.shard.0, "a shard is not split for its clients yet");
                break;
            }
        }
        self.is_dividing.store(false, Ordering::Relaxed);
    }

    /// Splits the shard if it still has pieces like these.
    async fn split_if_lasting(
        &self,
        candidate: &Candidate,
        earlier: &[Piece],
    ) -> types::Result<()> {
        if earlier.is_empty() || !self.is_in_charge() {
            return Ok(());
        }
        let pieces = self.pieces_of(candidate).await;
        let gateways =
            |of: &[Piece]| -> Vec<String> { of.iter().map(|it| it.gateway.to_string()).collect() };
        if gateways(&pieces) != gateways(earlier) {
            return Ok(());
        }
        let why = format!(
            "clients: parts of shard {} have their load from nodes {}",
            candidate.shard.0,
            gateways(&pieces).join(", ")
        );
        let cuts: Vec<Bytes> = pieces.iter().skip(1).map(|it| it.start.clone()).collect();
        self.cut(candidate.shard, &cuts, &why).await?;
        let (router, mut clients) = (self.gateway.router(), self.clients.lock());
        for piece in pieces {
            let shard = router.route(&piece.start).shard;
            // Else this node has not heard of the split yet, and the lease follows some seconds later.
            if shard.start == piece.start {
                clients.split_for(shard.id, piece.gateway, self.now_millis());
            }
        }
        Ok(())
    }

    async fn pieces_of(&self, candidate: &Candidate) -> Vec<Piece> {
        self.ask_for_pieces(candidate.holder, candidate.shard, &candidate.stores)
            .await
    }
}
