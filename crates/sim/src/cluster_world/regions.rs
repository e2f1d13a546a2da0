//! The same world over three regions: far apart, with global tables, and with clients that read the past.
//!
//! Reads near the reader are checked twice. What is newest goes into the histories of registers and accounts like any other
//! read. And each such read is noted with its timestamp: at the end it is made again, and must give the same rows.

use super::client::Client;
use super::history::interval;
use super::session::{Session, register_key, table};
use super::{MILLI, World};
use crate::checker::register::Action;
use crate::checker::{Outcome, bank};
use crate::executor::NodeId;
use bytes::Bytes;
use txn::kv::{Isolation, ReadScope, Span};
use txn::{ReadTime, Shards};
use types::{Result, Timestamp};

pub(super) const NAMES: [&str; 3] = ["eu", "us", "asia"];

/// One way between two regions takes at least and at most so long.
const DISTANCE_NANOS: std::ops::Range<u64> = 2 * MILLI..60 * MILLI;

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

impl World {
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
        let sight = move |mut session: Session| -> types::env::BoxFuture<_> {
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
                self.note_register(register, begin, Outcome::Acknowledged, Action::Read(value));
            }
            2 if was_open => self.board.lock().history.snapshots.push(bank::Snapshot {
                interval: interval(begin, self.now(), Outcome::Acknowledged),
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
                let sight = move |mut session: Session| -> types::env::BoxFuture<_> {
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
