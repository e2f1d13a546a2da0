//! Abandoning nodes that are lost for good: the driver of [`crate::salvage`]. It runs on the node that the operator has asked,
//! whichever is the manager, and keeps nothing that a second run would need.

use super::Manager;
use super::system::NodeRow;
use crate::inbox::Request;
use crate::salvage::{
    Call, Inventory, NO_BALLOT, Order, Plan, Step, decode_answer, encode_answer, refused,
};
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{Either, join_all, select};
use membership::service::Intent;
use sharding::{LostSpan, Replica, ShardDescriptor, ShardId};
use std::time::Duration;
use types::{Error, Result, SqlState, StoreId};

/// How long a store may take to carry out an order, which may take a sync.
const ORDER_PATIENCE: Duration = Duration::from_secs(10);
/// How long a node that is said to be lost has to show that it is not.
const PROBE_PATIENCE: Duration = Duration::from_secs(2);
/// Between two surveys.
const PAUSE: Duration = Duration::from_millis(250);
/// Surveys in a row that bring no heir, before the operator is told what is in the way: half a minute.
const IDLE_SURVEYS: u32 = 120;
/// Heirs lie so far above all known generations, for descriptors that are in logs or on their way.
const GENERATION_MARGIN: u64 = 1000;

type Inventories = Vec<(StoreId, Inventory)>;

impl Manager {
    /// See [`crate::Store::check_abandon`].
    pub(crate) async fn check_abandon(&self, lost: &[StoreId]) -> Result<Vec<LostSpan>> {
        let nodes = self.rows.nodes().await?;
        if let Some(store) = lost
            .iter()
            .find(|it| nodes.iter().all(|node| node.store != **it))
        {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("node {store} does not exist"),
            ));
        }
        let answers = join_all(lost.iter().map(|store| self.is_answering(*store))).await;
        if let Some((store, _)) = lost.iter().zip(answers).find(|it| it.1) {
            return Err(not_lost(*store, self.identity.store));
        }
        self.gateway.learn(&self.rows.shards().await?);
        let stores = self.survey(NO_BALLOT, lost).await?;
        for (store, inventory) in &stores {
            if let Some(heard) = lost.iter().find(|it| inventory.hears.contains(it)) {
                return Err(not_lost(*heard, *store));
            }
        }
        self.lost_spans(&Plan::new(&stores))
    }

    /// See [`crate::Store::abandon`].
    pub(crate) async fn abandon(
        &self,
        lost: &[StoreId],
        planned: &[LostSpan],
    ) -> Result<Vec<LostSpan>> {
        check_consent(&self.check_abandon(lost).await?, planned)?;
        // Names of shards ascend, and each is given once.
        let ballot = self.rows.next_shard().await?.0;
        tracing::warn!(?lost, "nodes are abandoned");
        self.survey(ballot, lost).await?;
        for store in lost {
            // First, since a node looks for it only once, when it reads that the store is gone.
            self.rows.abandon(*store).await?;
            self.rows.intend(*store, Intent::Gone).await?;
        }
        // Then no lease of theirs is left here, and all clocks are past every timestamp that they have given or promised.
        self.env.clock.sleep(self.lease_horizon).await;
        self.close_gaps(ballot, lost, planned).await
    }

    async fn close_gaps(
        &self,
        ballot: u64,
        lost: &[StoreId],
        planned: &[LostSpan],
    ) -> Result<Vec<LostSpan>> {
        let (mut before, mut closed, mut idle) = (Vec::new(), Vec::new(), 0);
        let mut obstacle = String::new();
        while idle < IDLE_SURVEYS {
            idle += 1;
            let stores = self.survey(ballot, lost).await?;
            let plan = Plan::new(&stores);
            match plan.electing.first() {
                Some(shard) => obstacle = describe_unled(*shard, &stores),
                None if plan.gaps.is_empty() => {
                    closed.reverse();
                    return Ok(closed);
                }
                None => "a replica has not caught up with its log".clone_into(&mut obstacle),
            }
            // Stores answer at different moments, so one survey can miss a replica that moves.
            let steps = plan.steps();
            if !steps.is_empty() && steps == before {
                let spans = self.lost_spans(&plan)?;
                check_consent(&spans, planned)?;
                let known = stores.iter().map(|it| it.1.generation).max();
                let generation = known.unwrap_or(0) + GENERATION_MARGIN;
                let mut heirs = Vec::new();
                if let Err(error) = self
                    .take_steps(ballot, generation, &steps, &mut heirs)
                    .await
                {
                    obstacle.clone_from(&error.message);
                }
                if !heirs.is_empty() {
                    idle = 0;
                    closed.extend(spans.into_iter().rev().take(heirs.len()));
                    // A router that does not hear it finds out by asking.
                    let news = Call::Heirs(heirs);
                    join_all(stores.iter().map(|it| self.send(it.0, &news))).await;
                }
            }
            before = steps;
            self.env.clock.sleep(PAUSE).await;
        }
        Err(refused(format!("not all shards serve again: {obstacle}"))
            .hint("The nodes are abandoned. Repeat the command to go on."))
    }

    async fn take_steps(
        &self,
        ballot: u64,
        generation: u64,
        steps: &[(StoreId, Step)],
        heirs: &mut Vec<(ShardDescriptor, String)>,
    ) -> Result<()> {
        for (store, step) in steps {
            let order = match step.clone() {
                Step::Apply(shard) => Order::Apply(shard),
                Step::Discard(shard) => Order::Discard(shard),
                Step::Cut {
                    from,
                    start,
                    end,
                    is_kept,
                } => {
                    let heir = ShardDescriptor {
                        id: self.rows.next_shard().await?,
                        start,
                        end,
                        replicas: Vec::from_iter(is_kept.then_some(Replica::voter(*store, 1))),
                        next_replica: 2,
                        generation,
                    };
                    Order::Cut(from, heir)
                }
            };
            self.send(*store, &Call::Order(ballot, order.clone()))
                .await?;
            if let Order::Cut(from, heir) = order
                && !heir.replicas.is_empty()
            {
                let detail = match from {
                    Some(from) => format!(
                        "shard {} goes on from its replica of shard {}",
                        heir.id.0, from.0
                    ),
                    None => format!("shard {} starts empty", heir.id.0),
                };
                tracing::warn!(%store, detail, "keys are served again");
                heirs.push((heir, detail));
            }
        }
        Ok(())
    }

    fn lost_spans(&self, plan: &Plan<'_>) -> Result<Vec<LostSpan>> {
        if plan.gaps.first().is_some_and(|gap| gap.start.is_empty()) {
            return Err(
                refused("the system shard has no majority without these nodes")
                    .hint("See `phantomdb cluster recover --help`."),
            );
        }
        let (router, now) = (self.gateway.router(), self.time.peek().millis());
        let spans = plan.gaps.iter().map(|gap| LostSpan {
            start: gap.start.clone(),
            end: gap.end.clone(),
            shards: (router.overlapping(&gap.start, gap.end.as_deref()))
                .map(|route| route.shard.id)
                .collect(),
            survivor: gap.source.map(|(store, held)| {
                let age = now.saturating_sub(held.commit_ts.millis());
                (store, Duration::from_millis(age))
            }),
        });
        Ok(spans.collect())
    }

    /// Of all other stores, those that are to serve first. With a ballot, they fence the lost ones.
    async fn survey(&self, ballot: u64, lost: &[StoreId]) -> Result<Inventories> {
        let mut nodes = self.rows.nodes().await?;
        nodes.retain(|node| node.intent != Intent::Gone && !lost.contains(&node.store));
        nodes.sort_by_key(|node| node.intent != Intent::Serve);
        let fenced = if ballot == NO_BALLOT { &[] } else { lost };
        let call = Call::Order(ballot, Order::Survey(fenced.to_vec()));
        let answers = join_all(nodes.iter().map(|node| self.send(node.store, &call))).await;
        let answers = nodes.iter().zip(answers);
        answers
            .map(|(node, answer)| Ok((node.store, answer?)))
            .collect()
    }

    async fn is_answering(&self, store: StoreId) -> bool {
        let call = Call::Heirs(Vec::new());
        !self.registry.fence.has(store)
            && self.exchange(store, &call, PROBE_PATIENCE).await.is_some()
    }

    async fn send(&self, store: StoreId, call: &Call) -> Result<Inventory> {
        match self.exchange(store, call, ORDER_PATIENCE).await.map(decode_answer) {
            Some(Some(answer)) => answer.map_err(|why| refused(format!("node {store} refuses: {why}"))),
            Some(None) => Err(refused(format!("node {store} runs a release that cannot abandon nodes")).hint("Upgrade it first.")),
            None => Err(refused(format!("node {store} does not answer"))
                .hint("All other nodes take part. Start it again, or name it as lost, too; then repeat the command.")),
        }
    }

    async fn exchange(&self, store: StoreId, call: &Call, patience: Duration) -> Option<Bytes> {
        if store == self.identity.store {
            return Some(self.answer_salvage(call.encode()).await);
        }
        let answer = self.transport.call(store, call.encode());
        match select(answer, self.env.clock.sleep(patience)).await {
            Either::Left((answer, _)) => answer.ok(),
            Either::Right(_) => None,
        }
    }

    pub(crate) async fn answer_salvage(&self, frame: Bytes) -> Bytes {
        encode_answer(&match Call::decode(frame) {
            Some(Call::Order(ballot, order)) => self.obey(ballot, order).await,
            Some(Call::Heirs(heirs)) => {
                self.note_heirs(&heirs);
                self.gateway
                    .learn(&Vec::from_iter(heirs.into_iter().map(|it| it.0)));
                Ok(Inventory::default())
            }
            None => return Bytes::new(),
        })
    }

    async fn obey(&self, ballot: u64, order: Order) -> Result<Inventory> {
        let is_survey = matches!(order, Order::Survey(_));
        let (reply, answer) = oneshot::channel();
        (self.registry.inbox).request(Request::Salvage {
            ballot,
            order,
            reply,
        });
        let mut inventory = answer
            .await
            .map_err(|_| refused("its store has stopped"))??;
        if is_survey {
            let known = self.known_shards().into_iter();
            inventory.generation = known.map(|it| it.generation).max().unwrap_or(0);
        }
        Ok(inventory)
    }

    /// Notes who has left. So a node that has joined later learns whom to fence.
    pub(super) async fn note_gone(&self, nodes: &[NodeRow]) -> Result<()> {
        let gone = nodes.iter().filter(|node| node.intent == Intent::Gone);
        let mut gone = Vec::from_iter(gone.map(|node| node.store));
        gone.retain(|store| *store != self.identity.store && !self.gone.lock().contains(store));
        if gone.is_empty() {
            return Ok(());
        }
        let mut lost = self.rows.abandoned().await?;
        lost.retain(|store| gone.contains(store));
        if !lost.is_empty() {
            self.obey(NO_BALLOT, Order::Survey(lost)).await?;
        }
        self.gone.lock().extend(gone);
        Ok(())
    }
}

fn describe_unled(shard: ShardId, stores: &[(StoreId, Inventory)]) -> String {
    let replicas = stores.iter().filter_map(|(store, inventory)| {
        let held = inventory
            .replicas
            .iter()
            .find(|it| it.descriptor.id == shard)?;
        let voters = Vec::from_iter(held.membership.voters.iter().map(|id| id.0));
        Some(format!(
            "replica {} on node {store}: term {}, applied {} of {}, voters {voters:?}",
            held.id, held.term, held.applied.index, held.last.index
        ))
    });
    format!(
        "shard {} has a majority and no leader ({})",
        shard.0,
        Vec::from_iter(replicas).join("; ")
    )
}

fn not_lost(store: StoreId, witness: StoreId) -> Error {
    refused(format!("node {store} is not lost"))
        .detail(format!("Node {witness} hears from it."))
        .hint("A node that runs is decommissioned, which loses nothing.")
}

/// Refuses to empty keys that the operator has not agreed to lose.
fn check_consent(spans: &[LostSpan], planned: &[LostSpan]) -> Result<()> {
    let is_planned = |span: &LostSpan| {
        planned
            .iter()
            .any(|it| it.survivor.is_none() && it.contains(span))
    };
    match spans
        .iter()
        .all(|it| it.survivor.is_some() || is_planned(it))
    {
        true => Ok(()),
        false => Err(
            refused("more shards have no replica left than the plan has shown")
                .hint("Look at the plan again, and repeat the command."),
        ),
    }
}
