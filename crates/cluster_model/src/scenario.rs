//! What is simulated, and what should come of it. `docs/rebalancing.md` lists the keys of a file.

use cluster::BalanceStrategy;
use cluster::scaling;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use types::words::counted;

/// Nodes of a run, those that come and go included.
pub(crate) const MAX_NODES: usize = 10_000;
/// A million take 400 MB.
const MAX_SHARDS: usize = 4_000_000;
/// A year.
const MAX_SECONDS: f64 = 365.0 * 86_400.0;
/// Unless a scenario says otherwise, a round takes a second for so many shards: a large run has to end, too.
const SHARDS_A_SECOND: usize = 50_000;

/// See the module.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Scenario {
    pub nodes: usize,
    pub shards: usize,
    /// Nodes go to them in turn.
    pub zones: usize,
    /// `None`: three, or as many as there are nodes.
    pub copies: Option<usize>,
    /// The nodes of each zone are of these kinds in turn.
    pub machines: Vec<Machine>,
    #[serde(deserialize_with = "strategy")]
    pub strategy: BalanceStrategy,
    /// Of an average shard; they have from half of that to one and a half times.
    pub shard_mib: f64,
    /// The part of all cores that is busy at the start.
    pub busy: f64,
    /// The part of the load that replicas share; the rest is the lease holders'.
    pub writes: f64,
    /// The exponent of Zipf's law for the loads of shards; 0: they are alike.
    pub skew: f64,
    /// Each measurement of a load is off by up to this part.
    pub noise: f64,
    /// What a node sends in copies, and what it receives.
    pub copy_mib_per_second: f64,
    pub dead_after_seconds: u64,
    pub round_seconds: Option<u64>,
    /// How long the run goes on after the last balance.
    pub quiet_seconds: u64,
    pub seed: u64,
    pub events: Vec<Event>,
    /// Scaling policies by name, with the keys that they have in SQL.
    pub scaling: BTreeMap<String, toml::Table>,
    pub expect: Expectation,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Machine {
    pub cores: u32,
    pub disk_gib: u32,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// Seconds since the start.
    pub at: u64,
    #[serde(rename = "do")]
    pub change: Change,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum Change {
    AddNodes(usize),
    /// The newest are decommissioned.
    RemoveNodes(usize),
    /// The oldest fall silent.
    LoseNodes(usize),
    /// Zones count from 1.
    LoseZone(usize),
    /// So many of the lost nodes answer again.
    RestoreNodes(usize),
    /// All load becomes so many times what it was at the start.
    Load(f64),
    /// So many shards that one node leads get this part of the load on top. An earlier hotspot ends.
    Hotspot {
        shards: usize,
        part: f64,
    },
}

/// Upper bounds on an outcome, but for `nodes`. What is not named may be anything.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Expectation {
    /// After any event.
    pub seconds_to_balance: Option<u64>,
    /// Bytes moved, as a multiple of the minimum.
    pub moved: Option<f64>,
    pub copies: Option<u64>,
    pub copied_twice: Option<u64>,
    pub moves_after_balance: Option<u64>,
    /// The most that a node has of its share, whenever the cluster has come to rest.
    pub load: Option<f64>,
    pub bytes: Option<f64>,
    /// Shards that lack a copy at the end.
    pub short_shards: Option<u64>,
    /// Exactly: the most live nodes at any time, and those at the end.
    pub nodes: Option<[usize; 2]>,
}

impl Default for Scenario {
    fn default() -> Self {
        Scenario {
            nodes: 30,
            shards: 3000,
            zones: 3,
            copies: None,
            machines: vec![Machine {
                cores: 16,
                disk_gib: 2048,
            }],
            strategy: BalanceStrategy::default(),
            shard_mib: 256.0,
            busy: 0.4,
            writes: 0.3,
            skew: 0.5,
            noise: 0.15,
            copy_mib_per_second: 128.0,
            dead_after_seconds: 300,
            round_seconds: None,
            quiet_seconds: 600,
            seed: 1,
            events: Vec::new(),
            scaling: BTreeMap::new(),
            expect: Expectation::default(),
        }
    }
}

impl Scenario {
    /// Of the text of a file. The values are checked when it is run.
    pub fn parse(text: &str) -> Result<Scenario, String> {
        toml::from_str(text).map_err(|error| error.to_string())
    }

    pub(crate) fn copies(&self) -> usize {
        self.copies.unwrap_or(self.nodes.min(3))
    }

    pub(crate) fn round_seconds(&self) -> u64 {
        let by_size = (self.shards / SHARDS_A_SECOND).max(1) as u64;
        self.round_seconds.unwrap_or(by_size)
    }

    pub(crate) fn policies(&self) -> Result<Vec<scaling::Policy>, String> {
        let parse = |(name, keys): (&String, &toml::Table)| {
            let json = serde_json::to_string(keys).map_err(|error| error.to_string())?;
            scaling::Policy::parse(name, &json)
                .map_err(|it| format!("scaling.{name}: {}", it.message))
        };
        self.scaling.iter().map(parse).collect()
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let nodes = self.nodes as f64;
        within("nodes", nodes, 1.0..=MAX_NODES as f64)?;
        within("shards", self.shards as f64, 1.0..=MAX_SHARDS as f64)?;
        within("zones", self.zones as f64, 1.0..=MAX_NODES as f64)?;
        within("copies", self.copies() as f64, 1.0..=nodes.min(9.0))?;
        within(
            "the number of machines",
            self.machines.len() as f64,
            1.0..=100.0,
        )?;
        for machine in &self.machines {
            within("cores", machine.cores.into(), 1.0..=4096.0)?;
            within("disk-gib", machine.disk_gib.into(), 1.0..=1e6)?;
        }
        within("shard-mib", self.shard_mib, 0.0..=65_536.0)?;
        within("busy", self.busy, 0.0..=100.0)?;
        within("writes", self.writes, 0.0..=1.0)?;
        within("skew", self.skew, 0.0..=4.0)?;
        within("noise", self.noise, 0.0..=1.0)?;
        within("copy-mib-per-second", self.copy_mib_per_second, 0.1..=1e6)?;
        within(
            "dead-after-seconds",
            self.dead_after_seconds as f64,
            0.0..=MAX_SECONDS,
        )?;
        within("round-seconds", self.round_seconds() as f64, 1.0..=86_400.0)?;
        within(
            "quiet-seconds",
            self.quiet_seconds as f64,
            0.0..=MAX_SECONDS,
        )?;
        let mut all = nodes;
        for event in &self.events {
            within("at", event.at as f64, 0.0..=MAX_SECONDS)?;
            match event.change {
                Change::AddNodes(count) => all += count as f64,
                Change::LoseZone(zone) => {
                    within("lose-zone", zone as f64, 1.0..=self.zones as f64)?
                }
                Change::Load(times) => within("load", times, 0.0..=1000.0)?,
                Change::Hotspot { part, .. } => within("part", part, 0.0..=1000.0)?,
                Change::RemoveNodes(_) | Change::LoseNodes(_) | Change::RestoreNodes(_) => {}
            }
        }
        within("the number of all nodes", all, 1.0..=MAX_NODES as f64)
    }
}

fn within(name: &str, value: f64, range: RangeInclusive<f64>) -> Result<(), String> {
    let (least, most) = (range.start(), range.end());
    match range.contains(&value) {
        true => Ok(()),
        false => Err(format!(
            "{name} is {value}, and must be from {least} to {most}"
        )),
    }
}

fn strategy<'de, D: Deserializer<'de>>(from: D) -> Result<BalanceStrategy, D::Error> {
    let name = String::deserialize(from)?;
    name.parse().map_err(serde::de::Error::custom)
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = scaling::nodes_in_words;
        match *self {
            Change::AddNodes(count) => write!(f, "add {}", nodes(count)),
            Change::RemoveNodes(count) => write!(f, "remove {}", nodes(count)),
            Change::LoseNodes(count) => write!(f, "lose {}", nodes(count)),
            Change::LoseZone(zone) => write!(f, "lose zone {zone}"),
            Change::RestoreNodes(count) => write!(f, "restore {}", nodes(count)),
            Change::Load(times) => write!(f, "load × {times}"),
            Change::Hotspot { shards, .. } => {
                write!(f, "hotspot of {}", counted(shards, "shard", "shards"))
            }
        }
    }
}
