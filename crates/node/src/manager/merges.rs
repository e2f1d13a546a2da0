//! How two shards become one. The protocol and its argument stand in `shard/src/replica/merging.rs`.
//!
//! ```text
//!   any node ──► manager ──► right lease holder: frozen ──► left lease holder: takes it in
//!                   │                                            │
//!                   └── rows ◄───────────────────────────────────┘
//! ```
//! The manager asks one after the other, and gives the merge up if one of them cannot. If it is lost on the way, the right lease
//! holder finds its shard frozen for long, and gives it up by itself: [`Manager::thaw_abandoned`].

use super::Manager;
use super::gathering::{Gathering, Held};
use super::shards::{PATIENCE, PAUSE, is_passing, no_manager};
use super::system::MoveRow;
use super::wire::{Call, Reply};
use crate::inbox::Inspection;
use bytes::Bytes;
use futures::future::BoxFuture;
use shard::replica::{Frozen, not_merged};
use sharding::{ShardDescriptor, ShardId};
use std::sync::Arc;
use std::time::Duration;
use txn::shard_server::{Failure, Refusal};
use types::{Error, Result, SqlState, StoreId};

/// Twice what a follower may be behind because it hears later.
const FOLLOWER_PATIENCE: Duration = Duration::from_millis(100);
/// How long a frozen shard waits for what it is frozen for.
const FROZEN_PATIENCE: Duration = Duration::from_secs(1);
/// After this a shard is frozen for a merge that nobody is at any more.
const ABANDONED: Duration = Duration::from_secs(2);
/// Between two looks for such shards.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

type Asked<T> = std::result::Result<T, Failure>;

/// No shard begins where one did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merge {
    /// The one that holds the key.
    pub shard: ShardId,
    /// It became one just now; `false`: there was no border.
    pub is_new: bool,
}

impl Manager {
    /// Sees to it that no shard begins at `at`: the one that does becomes a part of its neighbour. From any node. `why` is shown
    /// in the list of moves.
    ///
    /// 22023: there must be a border. 55000 and 57P03: not now.
    pub(crate) async fn merge_at(&self, at: Bytes, why: &str) -> Result<Merge> {
        let mut last = no_manager();
        let deadline = self.deadline();
        while self.env.clock.monotonic_nanos() < deadline {
            let merged = match self.is_in_charge() {
                true => self.order_merge(&at, why).await.map_err(Failure::Failed),
                false => self.have_merged(&at, why).await,
            };
            match merged {
                Ok(merge) => return Ok(merge),
                Err(Failure::Failed(error)) if !is_passing(&error) => return Err(error),
                Err(Failure::Failed(error)) => last = error,
                Err(_) => {}
            }
            self.env.clock.sleep(PAUSE).await;
        }
        Err(last)
    }

    fn deadline(&self) -> u64 {
        self.env.clock.monotonic_nanos() + PATIENCE.as_nanos() as u64
    }

    async fn have_merged(&self, at: &Bytes, why: &str) -> Asked<Merge> {
        let call = Call::Merge {
            at: at.clone(),
            why: why.to_owned(),
        };
        match self.ask_other_manager(&call).await? {
            Reply::Split { shard, is_new } => Ok(Merge { shard, is_new }),
            _ => Err(Failure::Unreachable(false)),
        }
    }

    /// The manager's part.
    pub(super) async fn order_merge(&self, at: &Bytes, why: &str) -> Result<Merge> {
        if !self.is_in_charge() {
            return Err(no_manager());
        }
        if self.gateway.router().route(at).shard.start != *at {
            // This store may have just begun to be the manager.
            self.gateway.learn(&self.rows.shards().await?);
        }
        let router = self.gateway.router();
        let right = router.route(at).shard;
        if right.start != *at {
            let (shard, is_new) = (right.id, false);
            return Ok(Merge { shard, is_new });
        }
        if at.is_empty() {
            return Err(needed("All shards begin somewhere."));
        }
        let rules = self.rows.rules().await?;
        if rules.missing_splits([]).contains(at) {
            return Err(needed("A table asks for shards of its own."));
        }
        self.require_answering_stores(at)?;
        let left = router.route_before(at).shard;
        let has_goal = |shard: &ShardDescriptor| {
            rules
                .goal_of_shard(&shard.start, shard.end.as_deref())
                .is_some()
        };
        let way = match (has_goal(left), has_goal(right)) {
            (false, false) => Gathering::Plain,
            (true, _) => Gathering::AtLeft,
            (false, true) => Gathering::AtRight,
        };
        let mut row = MoveRow {
            number: self.next_move().await?,
            shard: left.id.0,
            what: format!("take in shard {}", right.id.0),
            reason: why.to_owned(),
            state: "running".to_owned(),
            begun: self.time.now(),
            ended: None,
        };
        self.rows.put_move(&row).await?;
        let held = Held::new(self, [left.id, right.id]);
        let result = self.merge(at, way).await;
        drop(held);
        row.state = match &result {
            Ok(_) => "done".to_owned(),
            Err(error) => error.to_string(),
        };
        row.ended = Some(self.time.now());
        if let Err(error) = self.rows.put_move(&row).await {
            tracing::warn!(%error, "the end of a merge cannot be noted");
        }
        let merged = result?;
        self.gateway.learn(std::slice::from_ref(&merged));
        if let Err(error) = self.put_merged(&merged).await {
            // It is in the next round.
            tracing::warn!(%error, "the rows of a merge cannot be written yet");
        }
        self.wake.notify_one();
        Ok(Merge {
            shard: merged.id,
            is_new: true,
        })
    }

    /// The rows say which shard it has taken in: the map may have had a guess there when the merge began.
    async fn put_merged(&self, merged: &ShardDescriptor) -> Result<()> {
        let rows = self.rows.shards().await?;
        let absorbed: Vec<ShardId> = rows
            .iter()
            .filter(|row| merged.has_absorbed(row))
            .map(|row| row.id)
            .collect();
        self.put_rows(std::slice::from_ref(merged), &absorbed).await
    }

    async fn merge(&self, at: &Bytes, way: Gathering) -> Result<ShardDescriptor> {
        let deadline = self.deadline();
        let mut last = no_manager();
        loop {
            match self.try_to_merge(at, way).await {
                Ok(merged) => return Ok(merged),
                Err(Failure::Failed(error)) if !is_passing(&error) => return Err(error),
                Err(Failure::Failed(error)) => last = error,
                Err(_) => {}
            }
            if self.env.clock.monotonic_nanos() >= deadline {
                return Err(last);
            }
            self.env.clock.sleep(PAUSE).await;
            self.require_answering_stores(at)?;
        }
    }

    /// A merge cannot do without any replica, and keeps the planner from repairing both shards. It would also move a replica of one to
    /// a lost store of the other.
    fn require_answering_stores(&self, at: &Bytes) -> Result<()> {
        let (router, answered) = (self.gateway.router(), self.known.lock());
        for shard in [router.route_before(at).shard, router.route(at).shard] {
            let mut stores = shard.replicas.iter().map(|replica| replica.store);
            let is_silent = |it: &StoreId| *it != self.identity.store && !answered.contains_key(it);
            if let Some(store) = stores.find(is_silent) {
                let why = format!("store {store} does not answer");
                return Err(not_merged(shard.id, &why));
            }
        }
        Ok(())
    }

    async fn try_to_merge(&self, at: &Bytes, way: Gathering) -> Asked<ShardDescriptor> {
        let router = self.gateway.router();
        let (left, right) = (router.route_before(at), router.route(at));
        if right.shard.start != *at {
            return Ok(right.shard.clone());
        }
        if left.shard.merge(right.shard).is_none() {
            return Err(self.gather(&left, &right, way).await);
        }
        let (shard, generation) = (left.shard.id, left.shard.generation);
        let freeze = Call::Freeze {
            shard: right.shard.id,
            generation,
        };
        let merged = match self.ask_holder(right.shard.id, right.holder, freeze).await {
            Ok(Reply::Frozen(frozen)) => {
                let absorb = Call::Absorb {
                    shard,
                    generation,
                    frozen,
                };
                self.ask_holder(shard, left.holder, absorb).await
            }
            other => other,
        };
        match merged {
            Ok(Reply::Shards(mut merged)) if merged.len() == 1 => Ok(merged.remove(0)),
            other => {
                let thaw = Call::Thaw(right.shard.id);
                // If that fails, its lease holder does it later.
                let _ = self.ask_holder(right.shard.id, right.holder, thaw).await;
                Err(other.err().unwrap_or(Failure::Unreachable(true)))
            }
        }
    }

    /// Asks the store that is believed to lead a shard, and learns from its refusal.
    pub(super) async fn ask_holder(
        &self,
        shard: ShardId,
        holder: Option<StoreId>,
        call: Call,
    ) -> Asked<Reply> {
        let store = holder.ok_or(Failure::Unreachable(false))?;
        let asked = match store == self.identity.store {
            true => self.take_step(call).await,
            false => self.ask_store(store, &call).await,
        };
        if let Err(failure) = &asked
            && !matches!(failure, Failure::Failed(_))
        {
            self.learn_from(failure, shard, store);
        }
        asked
    }

    /// A lease holder's part of a merge, or of finding out whether there should be one.
    pub(crate) fn take_step(&self, call: Call) -> BoxFuture<'_, Asked<Reply>> {
        Box::pin(async move {
            match call {
                Call::Freeze { shard, generation } => {
                    let frozen = self.freeze_here(shard, generation).await;
                    frozen.map(Reply::Frozen)
                }
                Call::Absorb {
                    shard,
                    generation,
                    frozen,
                } => {
                    let merged = self.shards.absorb(shard, generation, &frozen).await;
                    merged.map(|merged| Reply::Shards(vec![merged]))
                }
                Call::Renounce {
                    shard,
                    at,
                    generation,
                } => {
                    let renounced = self.renounce_here(shard, &at, generation).await;
                    renounced.map(|()| Reply::Done)
                }
                Call::Measure {
                    shard,
                    generation,
                    start,
                    end,
                } => {
                    let measured = self.measure_part(shard, generation, &start, &end).await;
                    measured.map(Reply::Measured)
                }
                Call::Thaw(shard) => self.thaw_here(shard).await.map(|()| Reply::Done),
                _ => Err(Failure::Unreachable(false)),
            }
        })
    }

    async fn freeze_here(&self, shard: ShardId, generation: u64) -> Asked<Frozen> {
        let replica = self.shards.replica(shard)?;
        if replica.lease().is_none() {
            return Err(replica.not_holder());
        }
        if replica.is_moving() {
            return Err(not_merged(shard, "its replicas are being moved").into());
        }
        let seen = self.mover.inspect(shard).await?;
        self.until_all_have(shard, seen.committed, FOLLOWER_PATIENCE)
            .await?;
        let frozen = self.shards.freeze(shard, generation).await?;
        self.until_all_have(shard, frozen.at.index, FROZEN_PATIENCE)
            .await?;
        Ok(frozen)
    }

    async fn until_all_have(&self, shard: ShardId, index: u64, patience: Duration) -> Asked<()> {
        let mut waited = Duration::ZERO;
        while !have_all(&self.mover.inspect(shard).await?, index) {
            if waited >= patience {
                let why = "one of its replicas lacks a part of its log";
                return Err(not_merged(shard, why).into());
            }
            self.env.clock.sleep(PAUSE).await;
            waited += PAUSE;
        }
        Ok(())
    }

    /// Sees to it that this shard, which ends at `at`, has a later generation than this.
    async fn renounce_here(&self, shard: ShardId, at: &Bytes, generation: u64) -> Asked<()> {
        let replica = self.shards.replica(shard)?;
        let mut waited = Duration::ZERO;
        loop {
            let own = replica.descriptor();
            if own.end.as_ref() != Some(at) {
                let mut newer = vec![(*own).clone()];
                newer.extend(self.registry.replicas.to_the_right(&own, 64));
                return Err(Failure::Refused(Refusal::Mismatch { newer }));
            }
            if own.generation > generation {
                return Ok(());
            }
            if waited.is_zero() {
                replica.begin_renounce(generation)?;
            }
            if waited >= FROZEN_PATIENCE {
                return Err(Failure::Unreachable(true));
            }
            self.env.clock.sleep(PAUSE).await;
            waited += PAUSE;
        }
    }

    /// Ends the freeze of a shard that is led here, once its neighbour cannot take it in any more.
    async fn thaw_here(&self, shard: ShardId) -> Asked<()> {
        let replica = self.registry.replicas.get(shard);
        let Some(replica) = replica else {
            return Ok(());
        };
        let Some(generation) = replica.frozen_since(u64::MAX) else {
            return Ok(());
        };
        let own = replica.descriptor();
        let mut waited = Duration::ZERO;
        let mut has_passed = false;
        while replica.is_frozen() && waited < FROZEN_PATIENCE {
            let router = self.gateway.router();
            if router.route(&own.start).shard.has_absorbed(&own) {
                // This store will hear of it.
                return Ok(());
            }
            if !has_passed {
                let left = router.route_before(&own.start);
                let renounce = Call::Renounce {
                    shard: left.shard.id,
                    at: own.start.clone(),
                    generation,
                };
                let asked = self.ask_holder(left.shard.id, left.holder, renounce).await;
                if matches!(asked, Ok(Reply::Done)) {
                    has_passed = true;
                    replica.begin_thaw(generation);
                }
            }
            self.env.clock.sleep(PAUSE).await;
            waited += PAUSE;
        }
        Ok(())
    }

    /// Gives up merges that nobody is at any more. Until the store closes.
    pub(crate) async fn thaw_abandoned(self: Arc<Self>) {
        while self.is_open() {
            self.env.clock.sleep(LOOK_PAUSE).await;
            let now = self.env.clock.monotonic_nanos();
            let before = now.saturating_sub(ABANDONED.as_nanos() as u64);
            for replica in self.registry.replicas.watched() {
                if !replica.is_frozen() || replica.frozen_since(before).is_none() {
                    continue;
                }
                // The neighbour that this node knows of may be gone, and its heir need not be the neighbour now.
                self.gateway.learn(&self.ask_for_map().await);
                if let Err(failure) = self.thaw_here(replica.shard).await {
                    tracing::debug!(
                        ?failure,
                        shard = replica.shard.0,
                        "a merge is not given up yet"
                    );
                }
            }
        }
    }
}

/// Whether the logs of all replicas reach to `index`.
fn have_all(seen: &Inspection, index: u64) -> bool {
    let replicas = &seen.descriptor.replicas;
    seen.matched.len() == replicas.len() && seen.matched.values().all(|matched| *matched >= index)
}

fn needed(why: &str) -> Error {
    Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "the shard that begins there cannot become a part of another one",
    )
    .detail(why)
}
