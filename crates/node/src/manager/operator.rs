//! What people ask for: to drain a node, to decommission or replace it, to have it serve again.
//!
//! Before a wish is written down, everything is asked for what would stand in its way, so that an operator learns it
//! at once and not from a node that never gets done. A wish that was accepted is carried out in rounds: the manager
//! plans moves for it like for everything else. Two wishes at the same moment may each be fine by themselves and not
//! together; then the later node waits for a place, and nothing is lost.

use super::status::ClusterState;
use super::system::NodeRow;
use super::{Manager, ReplicaReport};
use cluster::scaling::{lacks_room, nodes_in_words};
use membership::service::{Intent, State};
use sharding::{ShardDescriptor, ShardMap};
use std::collections::{BTreeMap, BTreeSet};
use types::words::counted;
use types::{Error, Locality, Result, SqlState, StoreId};

/// Disks may be this full after a node has gone: the planner gives a fuller store nothing.
const MOST_FULL: f64 = 0.9;

impl Manager {
    /// Says what the cluster wants of a node; the manager sees to it. `None`: there is no such node. 55000 with all
    /// reasons if it cannot be done.
    pub(crate) async fn intend(&self, store: StoreId, intent: Intent) -> Result<Option<NodeRow>> {
        let state = self.status().await?;
        let Some((row, _)) = state.nodes.iter().find(|(row, _)| row.store == store) else {
            return Ok(None);
        };
        if row.intent == intent {
            return Ok(Some(row.clone()));
        }
        self.preflight(&state, row, intent).await?;
        let row = self.rows.intend(store, intent).await?;
        self.wake.notify_one();
        Ok(row)
    }

    /// What decommissioning the node would take, in words, or the error that it would meet. Nothing is changed.
    pub(crate) async fn check_decommission(&self, store: StoreId) -> Result<String> {
        let state = self.status().await?;
        let (row, _) = find(&state, store)?;
        self.preflight(&state, row, Intent::Decommission).await?;
        let replicas = self.all_shards(&state).into_iter();
        let replicas = replicas.filter(|shard| shard.replicas.iter().any(|it| it.store == store));
        Ok(format!(
            "node {store} can be decommissioned; replicas to copy: {}",
            replicas.count()
        ))
    }

    /// Decommissions `old` if `new` can take its place. The planner fills the emptiest node first.
    pub(crate) async fn replace(&self, old: StoreId, new: StoreId) -> Result<()> {
        let state = self.status().await?;
        let ((leaving, _), (coming, now)) = (find(&state, old)?, find(&state, new)?);
        let title = format!("node {old} cannot be replaced by node {new}");
        if old == new {
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, title)
                .hint("Start another node (phantomdb start --join ...), and name that."));
        }
        if *now != State::Live {
            return Err(refusal(title)
                .detail(format!("Node {new} is {}.", now.name()))
                .hint("Name a node that is live in phantom.nodes."));
        }
        if let Some(region) = leaving.locality().region()
            && coming.locality().region() != Some(region)
        {
            return Err(refusal(title)
                .detail(format!("Node {new} is not in region \"{region}\"."))
                .hint(format!("Start a node with --locality region={region}, or decommission node {old} without one in its place.")));
        }
        self.intend(old, Intent::Decommission).await.map(drop)
    }

    async fn preflight(&self, state: &ClusterState, node: &NodeRow, wanted: Intent) -> Result<()> {
        let look = Preflight {
            state,
            factor: self.rows.replication_factor().await?,
            map: &self.all_shards(state),
            node: node.store,
        };
        look.check(node.intent, wanted)
    }

    /// All shards there are: as their leaders say, or as this node's gateway knows them if some have no leader.
    fn all_shards(&self, state: &ClusterState) -> Vec<ShardDescriptor> {
        let replicas = state.reports.values().flat_map(|r| &r.replicas);
        let led = leaders(replicas);
        let led = led.values().map(|leader| leader.descriptor.clone());
        match ShardMap::new(led.collect()) {
            Ok(map) => map.shards().to_vec(),
            Err(_) => self.gateway.router().map().shards().to_vec(),
        }
    }
}

fn find(state: &ClusterState, store: StoreId) -> Result<&(NodeRow, State)> {
    let found = state.nodes.iter().find(|(row, _)| row.store == store);
    let message = || format!("node {store} does not exist");
    found.ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, message()))
}

/// The leader of each shard that has one, by the highest term.
fn leaders<'a>(
    replicas: impl Iterator<Item = &'a ReplicaReport>,
) -> BTreeMap<u64, &'a ReplicaReport> {
    let mut leaders: BTreeMap<u64, &ReplicaReport> = BTreeMap::new();
    for replica in replicas.filter(|replica| replica.leads) {
        let known = leaders.entry(replica.descriptor.id.0).or_insert(replica);
        if known.term < replica.term {
            *known = replica;
        }
    }
    leaders
}

/// A look at what a wish would come to.
struct Preflight<'a> {
    state: &'a ClusterState,
    /// Copies that each shard shall have.
    factor: usize,
    /// All shards there are.
    map: &'a [ShardDescriptor],
    node: StoreId,
}

impl Preflight<'_> {
    fn check(&self, now: Intent, wanted: Intent) -> Result<()> {
        let node = self.node;
        if now == Intent::Gone {
            return Err(refusal(format!("node {node} has left the cluster for good")).hint(
                "To use its machine again, start it with an empty data folder: it gets another number.",
            ));
        }
        match wanted {
            Intent::Drain => self.check_drain(),
            Intent::Decommission => {
                let checks = [self.check_copies(), self.check_regions(), self.check_room()];
                let refusals = checks.into_iter().filter_map(Result::err);
                refusals.reduce(together).map_or(Ok(()), Err)
            }
            Intent::Serve | Intent::Gone => Ok(()),
        }
    }

    fn check_drain(&self) -> Result<()> {
        let node = self.node;
        let title = format!("node {node} cannot be drained");
        if !self.state.reports.contains_key(&node) {
            return Err(refusal(title)
                .detail("It does not answer: it holds no leases and has no sessions.")
                .hint("To remove it for good, decommission it."));
        }
        if self.takers().is_empty() {
            return Err(refusal(title)
                .detail("No other live node is there to take its leases and its clients.")
                .hint("Add a node, start one again, or cancel the draining of another."));
        }
        let stuck = self.leads().filter(|shard| {
            let voters = &shard.voters;
            let mut replicas = shard.descriptor.replicas.iter();
            !replicas.any(|r| voters.contains(&r.id) && self.takers().contains(&r.store))
        });
        let stuck: Vec<u64> = stuck.map(|shard| shard.descriptor.id.0).collect();
        match stuck.first() {
            None => Ok(()),
            Some(first) => Err(refusal(title)
                .detail(format!(
                    "Nobody else can lead {} of its shards (shard {first} first): no other live node has a copy.",
                    stuck.len()
                ))
                .hint("Decommission it instead, or add nodes: copies are made once there are enough.")),
        }
    }

    fn check_copies(&self) -> Result<()> {
        let leaders = leaders(self.state.reports.values().flat_map(|r| &r.replicas));
        let takers = self.takers();
        let (mut lost, mut short): (Vec<String>, Vec<u64>) = (Vec::new(), Vec::new());
        let (mut fewest, mut most_wanted) = (usize::MAX, 0);
        for shard in self.map {
            let leader = leaders.get(&shard.id.0);
            let shard = leader.map_or(shard, |leader| &leader.descriptor);
            if !shard.replicas.iter().any(|r| r.store == self.node) {
                continue;
            }
            if leader.is_none() {
                lost.push(self.describe_lost(shard));
                continue;
            }
            let stores: BTreeSet<StoreId> = shard.replicas.iter().map(|r| r.store).collect();
            let good = stores.iter().filter(|store| self.keeps(**store)).count();
            let places = takers.iter().filter(|store| !stores.contains(store));
            let copies = good + places.count();
            let wanted = self.wanted_copies(shard);
            if copies < wanted {
                short.push(shard.id.0);
                most_wanted = most_wanted.max(wanted);
                fewest = fewest.min(copies);
            }
        }
        let title = format!("node {} cannot be decommissioned", self.node);
        if !lost.is_empty() {
            return Err(refusal(title).detail(lost.join("\n")).hint(
                "Start the nodes again that hold the other copies, and this one if it does not run. \
                 If they are lost for good, see `phantomdb node abandon --help`.",
            ));
        }
        let Some(first) = short.first() else {
            return Ok(());
        };
        let add = match most_wanted - fewest {
            1 => "one".to_owned(),
            more => more.to_string(),
        };
        Err(refusal(title)
            .detail(format!(
                "Without it, {} (shard {first} first) would have {} instead of {most_wanted}.",
                counted(short.len(), "shard", "shards"),
                counted(fewest, "copy", "copies"),
            ))
            .hint(format!(
                "{}, {}: add {add} first (phantomdb start --join ...), start one again, \
                 or cancel the draining of another.",
                nodes_in_words(takers.len() + 1),
                counted(most_wanted, "copy", "copies")
            )))
    }

    /// The planner removes no replica below this. A table may ask for more than the shard has reached.
    fn wanted_copies(&self, shard: &ShardDescriptor) -> usize {
        let goal = self
            .state
            .rules
            .goal_of_shard(&shard.start, shard.end.as_deref());
        match self.state.wanted_replicas(shard) {
            asked if asked != self.factor && goal.is_none() => asked.min(shard.replicas.len()),
            _ => self.factor,
        }
    }

    /// Refuses if the others' disks cannot take what this node's store holds.
    fn check_room(&self) -> Result<()> {
        let reports = &self.state.reports;
        let bytes = reports
            .get(&self.node)
            .map_or(0, |report| report.used_bytes);
        let takers = self.takers();
        let takers = takers.iter().filter_map(|store| reports.get(store));
        if !lacks_room(bytes, takers.map(|report| &report.usage), MOST_FULL) {
            return Ok(());
        }
        Err(
            refusal(format!("node {} cannot be decommissioned", self.node))
                .detail(format!(
                    "Its {} MiB would fill the others' disks beyond {:.0} %.",
                    bytes.div_ceil(1 << 20),
                    MOST_FULL * 100.0
                ))
                .hint("Add a node or disk space first, or drop data."),
        )
    }

    /// Refuses if a rule about regions is satisfied with this node and not without it.
    fn check_regions(&self) -> Result<()> {
        let nodes = self.state.nodes.iter().map(|(row, _)| row);
        let (own, others): (Vec<&NodeRow>, Vec<&NodeRow>) = nodes
            .filter(|row| row.store == self.node || self.keeps(row.store))
            .partition(|row| row.store == self.node);
        let without: Vec<Locality> = others.into_iter().map(NodeRow::locality).collect();
        let with: Vec<Locality> = own
            .into_iter()
            .map(NodeRow::locality)
            .chain(without.clone())
            .collect();
        let rules = self.state.rules.regions(0).map(|(_, rule)| rule);
        let mut satisfied = rules.filter(|rule| rule.check(&with).is_ok());
        match satisfied.find_map(|rule| rule.check(&without).err()) {
            None => Ok(()),
            Some(error) => Err(
                refusal(format!("node {} cannot be decommissioned", self.node))
                    .detail(format!("Without it, {}.", error.message))
                    .hint("Add a node in its region first, or change the regions of the database."),
            ),
        }
    }

    fn describe_lost(&self, shard: &ShardDescriptor) -> String {
        let all = shard.replicas.len();
        let others = shard.replicas.iter().map(|replica| replica.store);
        let others: Vec<String> = others
            .filter(|store| *store != self.node && self.state.reports.contains_key(store))
            .map(|store| store.to_string())
            .collect();
        let others = match others.as_slice() {
            [] => "no other live node has one".to_owned(),
            others => format!(
                "of its {all} copies the others that live are on {}",
                others.join(", ")
            ),
        };
        let which = shard.id.0;
        format!("Shard {which} has no leader, so this node may hold its last copy: {others}.")
    }

    /// Live nodes beside this one that take leases, copies and clients.
    fn takers(&self) -> BTreeSet<StoreId> {
        let nodes = self.state.nodes.iter();
        let takers = nodes.filter(|(row, _)| {
            let heard = self.state.reports.contains_key(&row.store);
            row.store != self.node && row.intent == Intent::Serve && heard
        });
        takers.map(|(row, _)| row.store).collect()
    }

    /// Whether copies on a store go on counting.
    fn keeps(&self, store: StoreId) -> bool {
        let mut nodes = self.state.nodes.iter();
        store != self.node
            && nodes.any(|(row, state)| {
                let stays = matches!(row.intent, Intent::Serve | Intent::Drain);
                row.store == store && stays && *state != State::Dead
            })
    }

    /// The replicas by which this node leads.
    fn leads(&self) -> impl Iterator<Item = &ReplicaReport> {
        let report = self.state.reports.get(&self.node);
        let replicas = report.into_iter().flat_map(|report| &report.replicas);
        replicas.filter(|replica| replica.leads)
    }
}

fn refusal(why: String) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why)
}

/// One refusal with the details and hints of two.
fn together(first: Error, second: Error) -> Error {
    let both = |part: fn(&Error) -> Option<&str>| {
        Vec::from_iter([&first, &second].into_iter().filter_map(part)).join("\n")
    };
    let detail = both(|error| error.fields.detail.as_deref());
    let hint = both(|error| error.fields.hint.as_deref());
    first.detail(detail).hint(hint)
}
