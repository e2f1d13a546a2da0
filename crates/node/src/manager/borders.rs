//! Shards that are merged again by themselves: those of tables that are gone, and small neighbours.
//!
//! Whoever splits a shard by hand wants it to stay two. So only borders go that are *released*: those at which a shard was split
//! for its size or its load, and all in and around the rows of a table that was dropped, truncated or rewritten. They are rows in the system
//! shard, so that what is not done yet is done by the next manager. It looks at them once in some seconds:
//!
//! ```text
//!   released ──► a table asks for it, or no shard begins there: forgotten
//!            ──► no row is behind it, or both together are small and quiet: merged (`merges`)
//! ```
//! Small is a quarter of the size at which shards are split, and quiet a quarter of the least load for which they are, so that what
//! was merged is not split again soon. A border that was made for load goes only when it has been quiet for minutes, and then
//! up to half of that size. A new manager counts those minutes anew. Shards whose leases follow different gateways stay apart.

use super::system::{BorderRow, Cause, NodeRow};
use super::wire::{Call, Reply, Report};
use super::{Loads, Manager};
use bytes::Bytes;
use sharding::shard_map::FIRST_SHARD;
use sharding::{Route, ShardDescriptor, ShardId, TableRules};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::kv::{ReadScope, ScanRequest, Shards, Span};
use types::{Result, StoreId};

/// Shards are merged that have together at most such a part of what a shard may have.
const SMALL_PART: u64 = 4;
/// The same for those that were split for load.
const LOAD_SMALL_PART: u64 = 2;
/// And at most such a part of the least load for which a shard is split.
const QUIET_PART: f64 = 4.0;
/// Looks that pass over a border whose merge could not be made.
const RETRY_ROUNDS: u32 = 10;
/// Above all keys.
const LAST: &[u8] = &[0xff; 16];

/// What the stores say at one look.
struct Seen {
    nodes: Vec<NodeRow>,
    reports: BTreeMap<StoreId, Report>,
    rules: TableRules,
    /// Bytes of each shard, about, as its leader says.
    sizes: BTreeMap<ShardId, u64>,
    loads: Loads,
}

impl Seen {
    /// Whether all stores of both shards have answered.
    fn has_heard_all(&self, left: &ShardDescriptor, right: &ShardDescriptor) -> bool {
        let mut replicas = left.replicas.iter().chain(&right.replicas);
        replicas.all(|replica| self.reports.contains_key(&replica.store))
    }
}

/// What the manager remembers of borders from look to look, in monotonic nanoseconds.
#[derive(Default)]
struct Memory {
    /// Their merge is not tried again before.
    failed_until: BTreeMap<Bytes, u64>,
    quiet_since: BTreeMap<Bytes, u64>,
}

impl Manager {
    /// The table that had these keys is gone: no shard needs to begin there any more.
    pub(crate) async fn release_span(&self, span: Span) -> Result<()> {
        // This node's own map may be behind.
        let shards = self.rows.shards().await?.into_iter();
        let starts = shards.map(|shard| shard.start);
        let inside = starts.filter(|at| span.start <= *at && *at <= span.end && !at.is_empty());
        let borders = inside.map(|at| BorderRow {
            cause: match at < span.end {
                true => Cause::Emptied,
                false => Cause::Size,
            },
            at,
        });
        let borders: Vec<BorderRow> = borders.collect();
        self.rows.release(&borders).await
    }

    /// Until the store closes.
    pub(crate) async fn merge_released(self: Arc<Self>) {
        let mut memory = Memory::default();
        while self.is_open() {
            self.env.clock.sleep_about(self.options.size_round).await;
            if !self.is_in_charge() {
                memory = Memory::default();
                continue;
            }
            let now = self.env.clock.monotonic_nanos();
            memory.failed_until.retain(|_, until| *until > now);
            if let Err(error) = self.look_at_released(&mut memory).await {
                tracing::debug!(%error, "small shards are not merged yet");
            }
        }
    }

    async fn look_at_released(&self, memory: &mut Memory) -> Result<()> {
        let mut released = self.rows.released().await?;
        let quiet_before = std::mem::take(&mut memory.quiet_since);
        if released.is_empty() {
            return Ok(());
        }
        let mut seen = self.look().await?;
        let wanted = seen.rules.missing_splits([]);
        let (router, now) = (self.gateway.router(), self.env.clock.monotonic_nanos());
        let quiet_for = self.options.load.quiet_for.as_nanos() as u64;
        // All are judged before the first is merged, which may take long.
        released.retain(|border| {
            let (left, right) = (router.route_before(&border.at), router.route(&border.at));
            let is_there = right.shard.start == border.at;
            if is_there
                && border.cause != Cause::Emptied
                && !self.is_quiet(&seen, left.shard, right.shard)
            {
                return false;
            }
            let since = quiet_before.get(&border.at).copied().unwrap_or(now);
            memory.quiet_since.insert(border.at.clone(), since);
            // Its row is written before the split is made, so it is not forgotten sooner either.
            let is_due = border.cause != Cause::Load || since + quiet_for <= now;
            is_due && !memory.failed_until.contains_key(&border.at)
        });
        for border in released {
            let router = self.gateway.router();
            let (left, right) = (router.route_before(&border.at), router.route(&border.at));
            if right.shard.start != border.at || wanted.contains(&border.at) {
                self.rows.retain(&border.at).await?;
                continue;
            }
            let Some(why) = self.reason(&border, &left, &right, &seen).await else {
                continue;
            };
            match self.order_merge(&border.at, &why).await {
                Ok(_) => {
                    seen.loads.merge(left.shard.id, right.shard.id);
                    self.rows.retain(&border.at).await?;
                }
                Err(error) => {
                    tracing::debug!(%error, "two small shards are not merged yet");
                    let pause = (self.options.size_round * RETRY_ROUNDS).as_nanos() as u64;
                    let now = self.env.clock.monotonic_nanos();
                    memory.failed_until.insert(border.at, now + pause);
                }
            }
        }
        Ok(())
    }

    /// Whether both together have too little load to be split again. Not if a store is silent that may have served them.
    fn is_quiet(&self, seen: &Seen, left: &ShardDescriptor, right: &ShardDescriptor) -> bool {
        if !seen.has_heard_all(left, right) {
            return false;
        }
        // The system's tables have load that no border changes.
        let counted = [left, right].into_iter().filter(|it| it.id != FIRST_SHARD);
        let load: f64 = counted.map(|shard| seen.loads.at_holder(shard)).sum();
        if load == 0.0 {
            return true;
        }
        let goal = seen.rules.goal_of_shard(&right.start, right.end.as_deref());
        let is_home = |node: &&NodeRow| {
            let goal = goal.as_ref();
            goal.is_none_or(|goal| node.locality().region() == Some(&goal.home))
        };
        let home = seen.nodes.iter().filter(is_home);
        let home: Vec<&Report> = home.filter_map(|it| seen.reports.get(&it.store)).collect();
        let mean = home.iter().map(|it| it.load()).sum::<f64>() / home.len().max(1) as f64;
        let cores = home.iter().map(|it| it.cores).min().unwrap_or(1);
        load <= self.options.load.finest_cores(cores, mean) / QUIET_PART
    }

    /// Why two neighbours should be one. `None`: they should not.
    async fn reason(
        &self,
        border: &BorderRow,
        left: &Route<'_>,
        right: &Route<'_>,
        seen: &Seen,
    ) -> Option<String> {
        // No merge could be made, and each question might wait for a lease holder.
        if !seen.has_heard_all(left.shard, right.shard) {
            return None;
        }
        if border.cause == Cause::Emptied && self.is_empty(right.shard).await.ok()? {
            return Some("the table that it was for is gone".to_owned());
        }
        if self
            .clients
            .lock()
            .are_apart([left.shard.id, right.shard.id])
        {
            return None;
        }
        let most = self.options.shard_max_bytes;
        let small = match border.cause {
            // No size is measured then, and none is too large.
            Cause::Load if most == 0 => u64::MAX,
            Cause::Load => most / LOAD_SMALL_PART,
            Cause::Size | Cause::Emptied => most / SMALL_PART,
        };
        let about = |route: &Route<'_>| seen.sizes.get(&route.shard.id).copied();
        let is_large = || Some(about(left)?.saturating_add(about(right)?) > small);
        if !self.is_quiet(seen, left.shard, right.shard) || small < u64::MAX && is_large()? {
            return None;
        }
        let both = self.measured(left).await? + self.measured(right).await?;
        let size = format!("both have {} KiB together", both >> 10);
        (both <= small).then(|| match border.cause {
            Cause::Load => format!("the load for which they were split is gone, and {size}"),
            Cause::Size | Cause::Emptied => size,
        })
    }

    /// Whether it has no row. It is asked at every look, of a shard that may have the rows of the next table too.
    async fn is_empty(&self, shard: &ShardDescriptor) -> Result<bool> {
        let mut span = Span {
            start: shard.start.clone(),
            end: shard.end.clone().unwrap_or(Bytes::from_static(LAST)),
        };
        let scope = ReadScope::Spans(std::slice::from_ref(&span));
        let at = self.gateway.read_timestamp(scope).await?;
        loop {
            let request = ScanRequest {
                span: span.clone(),
                at,
                reverse: false,
                limit: 1,
                limit_bytes: usize::MAX,
            };
            let page = self.gateway.scan(request).await?;
            match page.resume {
                Some(start) if page.rows.is_empty() => span.start = start,
                _ => return Ok(page.rows.is_empty()),
            }
        }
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

    async fn look(&self) -> Result<Seen> {
        let nodes = self.rows.nodes().await?;
        let reports = self.reports(&nodes, &BTreeMap::new(), false).await;
        let replicas = reports.values().flat_map(|report| &report.replicas);
        let led = replicas.filter(|replica| replica.leads);
        let sizes = led.filter_map(|replica| Some((replica.descriptor.id, replica.bytes?)));
        Ok(Seen {
            nodes,
            rules: self.rows.rules().await?,
            sizes: sizes.collect(),
            loads: Loads::new(reports.values()),
            reports,
        })
    }
}
