//! The rows of the views in schema `phantom`.

mod scaling;

use membership::facts::{Directory, Nodes};
use membership::gossip::GossipDirectory;
use membership::service::{Intent, State};
use node::Store;
use node::manager::{ClusterState, EventRow, ReplicaReport};
use sharding::key_load::Finding;
use sql::cluster::{ClusterStatus, View};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use types::env::BoxFuture;
use types::{Datum, Error, Release, Result, Row, SqlState, StoreId, Timestamp};

/// Asks the nodes. It does not keep the store alive.
pub struct ClusterViews {
    store: Weak<Store>,
    directory: Arc<dyn Directory>,
}

impl ClusterViews {
    pub fn new(store: &Arc<Store>, directory: &Arc<GossipDirectory>) -> Arc<Self> {
        Arc::new(ClusterViews {
            store: Arc::downgrade(store),
            directory: Arc::clone(directory) as Arc<dyn Directory>,
        })
    }
}

impl ClusterStatus for ClusterViews {
    fn rows(&self, view: View) -> BoxFuture<Result<Vec<Row>>> {
        let store = self.store.upgrade();
        let facts = self.directory.nodes();
        Box::pin(async move {
            let store = store.ok_or_else(shutting_down)?;
            let state = store.cluster_state();
            Ok(match view {
                View::Events => events(&store.events(0).await?),
                View::Nodes => nodes(&state.await?, &facts),
                View::Shards => shards(&state.await?),
                View::Replicas => replicas(&state.await?),
                View::Leases => leases(&state.await?),
                View::Moves => moves(&state.await?),
                View::NodeUsage => scaling::usage(&state.await?),
                View::ScalingPolicies => scaling::policies(&store.scaling_policies().await?)?,
                View::ScalingDecisions => scaling::decisions(&store.scaling_decisions().await?),
                View::Balance => vec![balance(&state.await?)],
                View::Insights => differing_flags(&facts),
                View::Upgrade => {
                    let upgrade = store.upgrade_state().await?;
                    let texts = [upgrade.cluster_version.to_string(), upgrade.next_step()];
                    vec![texts.map(|text| Datum::Text(text.into())).into()]
                }
            })
        })
    }

    fn findings(&self) -> BoxFuture<Result<Vec<Finding>>> {
        let store = self.store.upgrade();
        Box::pin(async move { store.ok_or_else(shutting_down)?.findings().await })
    }

    fn cluster_version(&self) -> BoxFuture<Result<Release>> {
        let store = self.store.upgrade();
        Box::pin(async move {
            let store = store.ok_or_else(shutting_down)?;
            let known = *store.known_version().borrow();
            match known >= Release::OWN {
                true => Ok(known),
                false => Ok(store.upgrade_state().await?.cluster_version),
            }
        })
    }
}

fn shutting_down() -> Error {
    Error::new(SqlState::CANNOT_CONNECT_NOW, "the node is shutting down")
}

/// An insight for each flag on which nodes should agree and do not. That is no error: flags are changed node by node.
fn differing_flags(facts: &Nodes) -> Vec<Row> {
    let mut flags: BTreeMap<&str, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for (store, facts) in facts.iter() {
        let own = facts.common_flags.split(' ');
        for (flag, value) in own.filter_map(|it| it.split_once('=')) {
            let nodes = flags.entry(flag).or_default().entry(value).or_default();
            nodes.push(store.to_string());
        }
    }
    flags.retain(|_, values| values.len() > 1);
    let rows = flags.into_iter().map(|(flag, values)| {
        let values = values
            .iter()
            .map(|(value, nodes)| format!("{value} at node {}", nodes.join(", ")));
        let finding = format!(
            "It is {}. Start all nodes with the same value.",
            Vec::from_iter(values).join("; ")
        );
        let (shard, load, statement) = (Datum::Null, Datum::Null, Datum::Null);
        vec![
            text("differing flag"),
            text(flag),
            shard,
            load,
            text(&finding),
            statement,
        ]
    });
    rows.collect()
}

/// Over the live nodes. The imbalance is that of load for each core.
fn balance(state: &ClusterState) -> Row {
    let live = state.nodes.iter().filter(|(_, now)| *now == State::Live);
    let live = live.filter_map(|(node, _)| state.reports.get(&node.store));
    let live: Vec<(f64, f64)> = live.map(|it| (it.load(), it.cores.into())).collect();
    let sum = |of: fn(&(f64, f64)) -> f64| live.iter().map(of).sum::<f64>();
    let most = |of: fn(&(f64, f64)) -> f64| live.iter().map(of).fold(0.0, f64::max);
    let load = sum(|it| it.0);
    vec![
        text(state.strategy.name()),
        fraction(load / live.len() as f64),
        fraction(most(|it| it.0)),
        fraction(most(|it| it.0 / it.1) * sum(|it| it.1) / load),
    ]
}

fn all(state: &ClusterState) -> impl Iterator<Item = (StoreId, &ReplicaReport)> {
    let reports = state.reports.iter();
    reports.flat_map(|(store, report)| report.replicas.iter().map(|replica| (*store, replica)))
}

fn events(events: &[EventRow]) -> Vec<Row> {
    let rows = events.iter().map(|event| {
        vec![
            number(event.number),
            instant(event.at),
            number(event.store),
            text(&event.event),
            text(&event.detail),
        ]
    });
    rows.collect()
}

/// Where a node refuses writes for lack of space, nothing else about its health matters as much.
const DISK_FULL: &str = "disk is full";

fn nodes(state: &ClusterState, facts: &Nodes) -> Vec<Row> {
    let rows = state.nodes.iter().map(|(node, now)| {
        let report = state.reports.get(&node.store);
        // Hearsay, so of nodes that answer only.
        let facts = report.and_then(|_| facts.get(&node.store));
        let count = |keep: fn(&&ReplicaReport) -> bool| match report {
            Some(report) => number(report.replicas.iter().filter(keep).count() as u64),
            None => Datum::Null,
        };
        vec![
            number(node.store.0),
            text(now.name()),
            text(&node.addresses.sql),
            text(&node.addresses.rpc),
            text(&node.addresses.http),
            text(&node.addresses.locality),
            text(&node.addresses.version),
            count(|_| true),
            count(|replica| replica.holds_lease),
            report.map_or(Datum::Null, |report| number(report.used_bytes)),
            // A count from before the node has heard that it is to leave may lack sessions that it has taken since.
            (facts.filter(|facts| facts.draining || node.intent == Intent::Serve))
                .map_or(Datum::Null, |facts| number(facts.sessions)),
            text(match node.intent {
                Intent::Serve => "serve",
                Intent::Drain => "drain",
                Intent::Decommission => "decommission",
                Intent::Gone => "gone",
            }),
            Datum::Bool(state.manager == Some(node.store)),
            report.map_or(Datum::Null, |report| {
                let is_full = facts.is_some_and(|facts| facts.disk_full);
                text(if is_full {
                    DISK_FULL
                } else {
                    report.health.fitness.name()
                })
            }),
            report.map_or(Datum::Null, |report| number(report.health.sync_millis)),
            report.map_or(Datum::Null, |report| {
                Datum::Int8(report.health.clock_ahead_millis)
            }),
            report.map_or(Datum::Null, |report| number(report.cores.into())),
            report.map_or(Datum::Null, |report| fraction(report.load())),
        ]
    });
    rows.collect()
}

fn shards(state: &ClusterState) -> Vec<Row> {
    let leaders = all(state).filter(|(_, replica)| replica.leads);
    let led = leaders.map(|(store, leader)| (&leader.descriptor, Some((store, leader))));
    let leaderless = state.leaderless.iter().map(|shard| (shard, None));
    let rows = led.chain(leaderless).map(|(shard, leader)| {
        let stores = shard.replicas.iter().map(|r| r.store.to_string());
        let learners = shard.replicas.iter().filter(|r| r.learner);
        let learners = learners.map(|r| r.store.to_string());
        let placing = leader.and_then(|(store, leader)| state.placing(store, leader));
        let placing = placing.as_ref();
        let load = state.loads.of(shard);
        vec![
            number(shard.id.0),
            text(&hex(&shard.start)),
            shard
                .end
                .as_ref()
                .map_or(Datum::Null, |end| text(&hex(end))),
            number(shard.generation),
            text(&stores.collect::<Vec<_>>().join(",")),
            match leader {
                Some((store, leader)) if leader.holds_lease => number(store.0),
                _ => Datum::Null,
            },
            leader
                .and_then(|(_, it)| it.bytes)
                .map_or(Datum::Null, number),
            number(placing.map_or_else(|| state.wanted_replicas(shard), |it| it.voters) as u64),
            text(&learners.collect::<Vec<_>>().join(",")),
            placing.map_or(Datum::Null, |it| text(&it.goal.home)),
            placing.map_or(Datum::Null, |it| text(it.goal.survive.name())),
            placing
                .and_then(|it| it.missing.as_deref())
                .map_or(Datum::Null, text),
            fraction(load.lease),
            fraction(load.replica),
        ]
    });
    rows.collect()
}

fn replicas(state: &ClusterState) -> Vec<Row> {
    let rows = all(state).map(|(store, replica)| {
        let role = match replica.voters.contains(&replica.replica) {
            _ if replica.damaged => "damaged",
            true => "voter",
            false => "learner",
        };
        vec![
            number(replica.descriptor.id.0),
            number(store.0),
            number(replica.replica),
            text(role),
            Datum::Bool(replica.leads),
            number(replica.term),
            number(replica.applied),
            number(replica.log_entries),
        ]
    });
    rows.collect()
}

fn leases(state: &ClusterState) -> Vec<Row> {
    let holders = all(state).filter(|(_, replica)| replica.holds_lease);
    let rows = holders.map(|(store, replica)| {
        vec![
            number(replica.descriptor.id.0),
            number(store.0),
            number(replica.term),
        ]
    });
    rows.collect()
}

fn moves(state: &ClusterState) -> Vec<Row> {
    let rows = state.moves.iter().map(|row| {
        vec![
            number(row.number),
            number(row.shard),
            text(&row.what),
            text(&row.reason),
            text(&row.state),
            instant(row.begun),
            row.ended.map_or(Datum::Null, instant),
        ]
    });
    rows.collect()
}

fn number(value: u64) -> Datum {
    Datum::Int8(i64::try_from(value).unwrap_or(i64::MAX))
}

/// To a millionth; NULL for a quotient of nothing.
fn fraction(value: f64) -> Datum {
    match value.is_finite() {
        true => Datum::Float8((value * 1e6).round() / 1e6),
        false => Datum::Null,
    }
}

fn instant(at: Timestamp) -> Datum {
    Datum::TimestampTz(i64::try_from(at.millis() * 1000).unwrap_or(i64::MAX))
}

fn text(value: &str) -> Datum {
    Datum::Text(value.into())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
