//! The same world over three regions: far apart, with global tables, and with clients that read the past.
//!
//! Reads near the reader are checked twice. What is newest goes into the histories of registers and accounts like any other
//! read. And each such read is noted with its timestamp: at the end it is made again, and must give the same rows.

use super::client::{Client, Gateway};
use super::history::interval;
use super::session::{Session, register_key, table};
use super::{Fault, MILLI, SECOND, World};
use crate::checker::register::Action;
use crate::checker::{self, bank};
use crate::executor::NodeId;
use bytes::Bytes;
use futures::FutureExt;
use futures::channel::oneshot;
use sharding::table_rule::rule_key;
use sharding::{RegionRule, Survive, TableRule};
use txn::kv::{Isolation, ReadScope, Span};
use txn::{ReadTime, Shards};
use types::env::BoxFuture;
use types::{Result, Timestamp};

pub(super) const NAMES: [&str; 3] = ["eu", "us", "asia"];

/// One way between two regions takes at least and at most so long.
const DISTANCE_NANOS: std::ops::Range<u64> = 2 * MILLI..60 * MILLI;

/// Without faults, all shards must lie as their rules say within this virtual time.
const PLACEMENT_NANOS: u64 = 90 * SECOND;

/// `Err`: what is wrong.
type Outcome = std::result::Result<(), String>;

/// Rows as a client has read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sighting {
    span: Span,
    at: Timestamp,
    rows: Vec<(Bytes, i64)>,
}

pub(super) fn region_of(node: NodeId) -> usize {
    (node.0 as usize - 1) % NAMES.len()
}

pub(super) fn make_tables_global(shards: &dyn Shards) {
    for name in ["register", "account", "list"] {
        shards.set_global(&table(name), true);
    }
}

/// Makes each partition one that cuts a whole region off, and for longer than a lease more often.
pub(super) fn cut_between_regions(faults: &mut [(u64, Fault)], nodes: u32) {
    for (_, fault) in faults {
        if let Fault::Partition { left, nanos } = fault
            && let Some(region) = left.last().copied().map(region_of)
        {
            let nodes = (1..=nodes).map(NodeId);
            *left = nodes.filter(|node| region_of(*node) == region).collect();
            *nanos *= 2;
        }
    }
}

/// What some shard lacks of its rule.
fn missing(state: &node::manager::ClusterState) -> Option<String> {
    let reports = state.reports.iter();
    let replicas = reports.flat_map(|(store, it)| it.replicas.iter().map(move |it| (*store, it)));
    let leaders = replicas.filter(|(_, replica)| replica.leads);
    let mut placings = leaders
        .filter_map(|(store, it)| Some((it.descriptor.id, state.placing(store, it)?)))
        .peekable();
    if placings.peek().is_none() {
        return Some("no shard has a home".to_owned());
    }
    placings.find_map(|(shard, it)| Some(format!("shard {}: {}", shard.0, it.missing?)))
}

impl World {
    pub(super) fn has_regions(&self) -> bool {
        self.board.lock().has_regions
    }

    /// Gives each table a home, and with three nodes in each region some tables all their voters there. In half of the runs the
    /// faults begin while replicas are on their way.
    pub(super) fn give_homes(&mut self) -> Outcome {
        let mut rule = |table: &[u8; 4]| {
            let is_zonal = self.hosts.len() >= 9 && self.dice.percent(50);
            let regions = RegionRule {
                regions: NAMES.map(str::to_owned).into(),
                primary: NAMES[self.dice.below(3) as usize].to_owned(),
                survive: if is_zonal {
                    Survive::Zone
                } else {
                    Survive::Region
                },
                bucket_homes: Vec::new(),
            };
            let rule = TableRule {
                regions: Some(regions),
                ..TableRule::default()
            };
            (rule_key(u32::from_be_bytes(*table)), rule.encode())
        };
        // The first four bytes of a key are its table.
        let rules = [b"acco", b"list", b"regi"].map(&mut rule);
        self.until_told("the rules cannot be written", move |gateway| {
            let rules = rules.clone();
            Box::pin(async move {
                let mut txn = gateway.coordinator.begin(Isolation::ReadCommitted, false);
                for (key, rule) in rules {
                    txn.put(key, rule).map_err(|error| error.to_string())?;
                }
                txn.commit().await.map(drop).map_err(|it| it.to_string())
            })
        })?;
        match self.dice.percent(50) {
            true => self.await_placement(),
            false => Ok(()),
        }
    }

    pub(super) fn await_placement(&mut self) -> Outcome {
        self.until_told("the shards do not come to their places", |gateway| {
            Box::pin(async move {
                let state = gateway.store.cluster_state().await;
                missing(&state.map_err(|error| error.to_string())?).map_or(Ok(()), Err)
            })
        })
    }

    /// Has some node do something again and again, until it succeeds.
    fn until_told(&mut self, what: &str, act: impl Fn(Gateway) -> BoxFuture<Outcome>) -> Outcome {
        let (end, mut last) = (self.now() + PLACEMENT_NANOS, String::new());
        while self.now() < end {
            let gateways: Vec<Gateway> = self.board.lock().gateways.values().cloned().collect();
            let (tell, mut told) = oneshot::channel();
            if let Some(gateway) = gateways.get(self.dice.below(gateways.len() as u64) as usize) {
                let acting = act(gateway.clone()).map(|outcome| drop(tell.send(outcome)));
                gateway.env.spawn.spawn("operator", Box::pin(acting));
            }
            drop(gateways);
            self.run_until(self.now() + SECOND)?;
            match told.try_recv() {
                Ok(Some(Ok(()))) => return Ok(()),
                Ok(Some(Err(why))) => last = why,
                Ok(None) | Err(_) => {}
            }
        }
        Err(format!("{what}: {last}\n{}", self.watch.describe()))
    }

    pub(super) fn spread_out(&mut self) {
        let (least, most) = (DISTANCE_NANOS.start, DISTANCE_NANOS.end);
        // By the region that is neither end.
        let distances = NAMES.map(|_| least + self.dice.below(most - least));
        // The last one is for the clone of a machine.
        let nodes = || (1..=self.hosts.len() as u32 + 1).map(NodeId);
        for (from, to) in nodes().flat_map(|from| nodes().map(move |to| (from, to))) {
            let (a, b) = (region_of(from), region_of(to));
            if a != b {
                self.network.set_distance(from, to, distances[3 - a - b]);
            }
        }
    }
}

impl Session {
    /// One statement that reads a span.
    async fn sight(&mut self, span: Span, time: ReadTime) -> Result<Sighting> {
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, true);
        txn.set_read_time(time);
        let scope = [span.clone()];
        let at = txn.begin_statement(ReadScope::Spans(&scope)).await?;
        self.dawdle().await;
        let rows = self.scan(&mut txn, span.clone()).await?;
        Ok(Sighting { span, at, rows })
    }
}

impl Client {
    pub(super) async fn read_nearby(&mut self) {
        let register = self.dice.below(super::workload::REGISTERS);
        let (manner, age_millis) = (self.dice.below(5), self.dice.below(1500));
        let span = match manner {
            0 | 1 => Span::of_key(register_key(register).as_bytes()),
            2 => table("account"),
            _ => table(["account", "member", "register"][self.dice.below(3) as usize]),
        };
        let sight = move |mut session: Session| -> BoxFuture<_> {
            let now = Timestamp::from_millis(session.clock.wall_micros() as u64 / 1000);
            let past = now.minus_millis(age_millis);
            let time = match manner {
                0..3 => ReadTime::Newest,
                3 => ReadTime::Closed { at_least: past },
                _ => ReadTime::At(past),
            };
            Box::pin(async move { session.sight(span, time).await })
        };
        let was_open = self.board.lock().opened;
        let (begin, answer) = self.session(sight).await;
        self.board.lock().history.outcome(&answer);
        let Some(Ok(seen)) = answer else {
            return;
        };
        match manner {
            0 | 1 => {
                let value = seen.rows.first().map(|(_, value)| *value as u64);
                self.note_register(
                    register,
                    begin,
                    checker::Outcome::Acknowledged,
                    Action::Read(value),
                );
            }
            2 if was_open => self.board.lock().history.snapshots.push(bank::Snapshot {
                interval: interval(begin, self.now(), checker::Outcome::Acknowledged),
                balances: (0..).zip(seen.rows.iter().map(|(_, it)| *it)).collect(),
            }),
            _ => {}
        }
        self.board.lock().history.sightings.push(seen);
    }

    /// Reads again what was read near the reader, now that all replicas have all commits.
    pub(super) async fn check_sightings(&mut self) {
        let sightings = std::mem::take(&mut self.board.lock().history.sightings);
        for seen in sightings {
            let again = loop {
                let (span, time) = (seen.span.clone(), ReadTime::At(seen.at));
                let sight = move |mut session: Session| -> BoxFuture<_> {
                    Box::pin(async move { session.sight(span, time).await })
                };
                if let (_, Some(Ok(again))) = self.session(sight).await {
                    break again;
                }
            };
            let history = &mut self.board.lock().history;
            history.sightings_checked += 1;
            if again != seen {
                let what = format!("a snapshot has changed: it was {seen:?}, and is {again:?}");
                history.unexpected.get_or_insert(what);
            }
        }
    }
}
