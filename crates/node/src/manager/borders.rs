//! Shards that are merged again by themselves: those of tables that are gone, and small neighbours.
//!
//! Whoever splits a shard by hand wants it to stay two. So only borders go that are *released*: those at which a shard was split
//! for its size, and all in and around the rows of a table that was dropped, truncated or rewritten. They are rows in the system
//! shard, so that what is not done yet is done by the next manager. It looks at them once in some seconds:
//!
//! ```text
//!   released ──► a table asks for it, or no shard begins there: forgotten
//!            ──► a side of it is empty, or both together are small: merged (`merges`)
//! ```
//! Small is a quarter of the size at which shards are split, so that what was merged is not split again soon.

use super::Manager;
use super::system::BorderRow;
use super::wire::{Call, Reply};
use bytes::Bytes;
use sharding::{Route, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::Span;
use types::{Result, StoreId};

/// Shards are merged that have together at most such a part of what a shard may have.
const SMALL_PART: u64 = 4;
/// Looks that pass over a border whose merge could not be made.
const RETRY_ROUNDS: u32 = 10;
/// Above all keys.
const LAST: &[u8] = &[0xff; 16];

/// Bytes of each shard, about, as its leader says; and the stores that were asked.
type Sizes = BTreeMap<ShardId, u64>;

impl Manager {
    /// The table that had these keys is gone: no shard needs to begin there any more.
    pub(crate) async fn release_span(&self, span: Span) -> Result<()> {
        // This node's own map may be behind.
        let shards = self.rows.shards().await?.into_iter();
        let starts = shards.map(|shard| shard.start);
        let inside = starts.filter(|at| span.start <= *at && *at <= span.end && !at.is_empty());
        let borders = inside.map(|at| BorderRow {
            emptied: at < span.end,
            at,
        });
        let borders: Vec<BorderRow> = borders.collect();
        self.rows.release(&borders).await
    }

    /// Until the store closes.
    pub(crate) async fn merge_released(self: Arc<Self>) {
        let mut failed: BTreeMap<Bytes, u64> = BTreeMap::new();
        while self.is_open() {
            self.env.clock.sleep(self.options.size_round).await;
            if !self.is_in_charge() {
                failed.clear();
                continue;
            }
            let now = self.env.clock.monotonic_nanos();
            failed.retain(|_, until| *until > now);
            if let Err(error) = self.look_at_released(&mut failed).await {
                tracing::debug!(%error, "small shards are not merged yet");
            }
        }
    }

    async fn look_at_released(&self, failed: &mut BTreeMap<Bytes, u64>) -> Result<()> {
        let mut released = self.rows.released().await?;
        released.retain(|border| !failed.contains_key(&border.at));
        if released.is_empty() {
            return Ok(());
        }
        let wanted = self.rows.rules().await?.missing_splits([]);
        let sizes = self.sizes().await?;
        for border in released {
            let router = self.gateway.router();
            let right = router.route(&border.at);
            if right.shard.start != border.at || wanted.contains(&border.at) {
                self.rows.retain(&border.at).await?;
                continue;
            }
            let left = router.route_before(&border.at);
            let Some(why) = self.reason(&border, &left, &right, &sizes).await else {
                continue;
            };
            match self.order_merge(&border.at, &why).await {
                Ok(_) => self.rows.retain(&border.at).await?,
                Err(error) => {
                    tracing::debug!(%error, "two small shards are not merged yet");
                    let pause = (self.options.size_round * RETRY_ROUNDS).as_nanos() as u64;
                    let now = self.env.clock.monotonic_nanos();
                    failed.insert(border.at, now + pause);
                }
            }
        }
        Ok(())
    }

    /// Why two neighbours should be one. `None`: they should not.
    async fn reason(
        &self,
        border: &BorderRow,
        left: &Route<'_>,
        right: &Route<'_>,
        sizes: &Sizes,
    ) -> Option<String> {
        if border.emptied && self.measured(right).await? == 0 {
            return Some("the table that it was for is gone".to_owned());
        }
        let small = self.options.shard_max_bytes / SMALL_PART;
        let about = |route: &Route<'_>| sizes.get(&route.shard.id).copied();
        if about(left)?.saturating_add(about(right)?) > small {
            return None;
        }
        let both = self.measured(left).await? + self.measured(right).await?;
        (both <= small).then(|| format!("both have {} KiB together", both >> 10))
    }

    /// Asks the leader of a shard to go through its rows.
    async fn measured(&self, route: &Route<'_>) -> Option<u64> {
        let shard = route.shard;
        let end = shard.end.clone();
        let measure = Call::Measure {
            shard: shard.id,
            generation: shard.generation,
            start: shard.start.clone(),
            end: end.unwrap_or(Bytes::from_static(LAST)),
        };
        match self.ask_holder(shard.id, route.holder, measure).await {
            Ok(Reply::Measured(measured)) => Some(measured.bytes),
            _ => None,
        }
    }

    async fn sizes(&self) -> Result<Sizes> {
        let nodes = self.rows.nodes().await?;
        let all: BTreeMap<StoreId, u64> = BTreeMap::new();
        let reports = self.reports(&nodes, &all, false).await;
        let replicas = reports.into_values().flat_map(|report| report.replicas);
        let led = replicas.filter(|replica| replica.leads);
        Ok(led
            .filter_map(|replica| Some((replica.descriptor.id, replica.bytes?)))
            .collect())
    }
}
