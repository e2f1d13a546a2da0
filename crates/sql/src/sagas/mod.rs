//! Sagas and schedules as rows, and what runs them (`docs/sagas.md`, `docs/decisions/0022-sagas.md`). What a saga does next is
//! decided by the crate `saga`.
//!
//! ```text
//!  client ─► calls ─► Ledger ─► commit ─► alarm ─► Runner ─► Driver ─► task ─► Ledger ─► commit
//!                       │                        of a partition   of a saga
//!                       └─ the saga's row, its entry by due time, its entries in workers' queues
//! ```
//!
//! # What it guarantees
//! - **A SQL step has its effect once.** Its transaction locks the saga's row last, and commits only if the state machine accepts the
//!   attempt and the runner's fencing token. That holds however many nodes believe that the saga is theirs.
//! - **A saga that has something to do has one entry in the index of due times**, written with its row ([`Ledger::save`]). Nothing else
//!   is needed to find it, and a saga that sleeps takes no memory.
//! - **Alarms only save time.** One that is lost with its node delays a saga until the runner's next look at the index.
//!
//! # Who runs what
//! A saga's id says in which partition it lies. Each partition is a standing job ([`crate::jobs`]), owned by the node that holds the
//! lease of its rows. Its [`runner`] starts a [`driver`] for each saga that is due.

pub(crate) mod calls;
mod driver;
mod floor;
pub(crate) mod keys;
mod ledger;
mod registry;
pub(crate) mod routines;
pub(crate) mod runner;
mod schedules;
mod tasks;
pub(crate) mod views;

pub(crate) use ledger::Ledger;
pub(crate) use registry::dependents;

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::span_of;
use crate::instance::Instance;
use keys::PARTITIONS;
use ledger::Stored;
use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use registry::Version;
use runner::{AHEAD_MICROS, Alarm};
use saga::{Saga, State};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use txn::kv::ReadScope;
use types::{Datum, Error, Jsonb, Result, Timestamp};

/// The states that are counted when a saga gets there.
const ENDS: [State; 3] = [State::Done, State::Compensated, State::Stuck];

/// An instance's part in sagas.
pub(crate) struct Sagas {
    alarms: [Arc<Alarm>; PARTITIONS],
    /// Of the partitions that this instance has run, as it saw them last.
    floors: [AtomicI64; PARTITIONS],
    /// By their ids, which are never given twice, so an entry is never out of date.
    versions: Mutex<BTreeMap<ObjectId, Arc<Version>>>,
    http: OnceLock<Arc<dyn saga::http::Client>>,
    /// See [`Instance::break_saga_fence`].
    is_fence_broken: AtomicBool,
    ended: [Counter; 3],
    drivers: Gauge,
}

/// What is to be told once a transaction that has changed sagas is committed.
#[derive(Default)]
pub(crate) struct Aftermath {
    /// For each partition, the earliest of the new entries. However far ahead it is, the commit may come later.
    due: [Option<i64>; PARTITIONS],
    /// By [`ENDS`].
    ended: [u64; 3],
}

impl Default for Sagas {
    fn default() -> Self {
        describe_counter!(
            "phantomdb_sagas_ended_total",
            "Sagas that commits of this node have ended, by state"
        );
        describe_gauge!(
            "phantomdb_sagas_active",
            "Sagas and schedules that this node works on now"
        );
        Sagas {
            alarms: Default::default(),
            floors: Default::default(),
            versions: Mutex::default(),
            http: OnceLock::new(),
            is_fence_broken: AtomicBool::new(false),
            ended: ENDS
                .map(|state| counter!("phantomdb_sagas_ended_total", "state" => state.name())),
            drivers: gauge!("phantomdb_sagas_active"),
        }
    }
}

impl Instance {
    /// What sends the requests of HTTP steps; only the first call counts. Until then such steps wait.
    pub fn send_http_with(&self, client: Arc<dyn saga::http::Client>) {
        let _ = self.sagas.http.set(client);
    }

    /// A bug on purpose, which the simulator must find: a SQL step commits although its attempt is over.
    #[doc(hidden)]
    pub fn break_saga_fence(&self) {
        self.sagas.is_fence_broken.store(true, Ordering::Relaxed);
    }

    /// Wakes the runners that a commit has given work, here or at another node.
    pub(crate) fn after_sagas(&self, aftermath: &Aftermath) {
        for (counter, count) in self.sagas.ended.iter().zip(aftermath.ended) {
            counter.increment(count);
        }
        let soon = self.env.clock.wall_micros() + AHEAD_MICROS;
        for (partition, due) in aftermath.due.into_iter().enumerate() {
            let Some(due) = due.filter(|due| *due <= soon) else {
                continue;
            };
            let home = keys::partition(partition);
            let holder = self
                .coordinator
                .shards()
                .locate(&home, Timestamp::MAX)
                .holder;
            match holder.zip(self.peers.get()) {
                Some((holder, peers)) => {
                    let head = [crate::peers::SAGAS_DUE, partition as u8];
                    peers.send(holder, [&head[..], &due.to_be_bytes()].concat().into());
                }
                None => self.sagas.alarms[partition].set(due),
            }
        }
    }

    /// Takes the body of another node's message of [`Instance::after_sagas`].
    pub(crate) fn hear_of_due(&self, body: &[u8]) {
        if let Some((partition, due)) = body.split_first()
            && let Some(alarm) = self.sagas.alarms.get(usize::from(*partition))
            && let Ok(due) = due.try_into()
        {
            alarm.set(i64::from_be_bytes(due));
        }
    }

    /// A saga as a new snapshot has it. Later snapshots hold all that its steps have written, which [`Instance::newest_row`] does
    /// not promise: that may see a commit before it is acknowledged.
    async fn read_saga(&self, database: ObjectId, id: i64) -> Result<Option<Saga>> {
        let (shards, row) = (
            self.coordinator.shards(),
            [span_of(&keys::saga(database, id))],
        );
        let at = shards.read_timestamp(ReadScope::Spans(&row)).await?;
        let found = shards.get(&row[0].start, at).await?;
        let stored = found.map(|(row, _)| decode::<Stored>(&row)).transpose()?;
        Ok(stored.map(|it| it.saga))
    }

    /// The newest committed value of a row, without a lock or a snapshot.
    async fn newest_row<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>> {
        let found = self.coordinator.shards().get(key, Timestamp::MAX).await?;
        found.map(|(row, _)| decode(&row)).transpose()
    }
}

fn encode(row: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(row).expect("rows of sagas are plain data")
}

fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T> {
    serde_json::from_slice(row)
        .map_err(|error| Error::corrupt(format!("a row of sagas cannot be read: {error}")))
}

/// An output may be nested too deeply once it is a member of a saga's outputs. Then those are a string.
fn jsonb(json: &str) -> Datum {
    Datum::Jsonb(types::json::parse(json).unwrap_or_else(|_| Jsonb::string(json)))
}
