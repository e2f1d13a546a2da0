//! Transaction ids: `pg_current_xact_id()`, `pg_current_snapshot()` and their kin (decision 67).
//!
//! A transaction has an id only if it asks for one, or writes in a database that stores snapshots. Ids are the values of one
//! sequence for the whole cluster. Nothing is written when one is given: the [`register`] says which ids have *ended*, and all others count as running.
//!
//! ```text
//!   given ──► its transaction's commit writes its row ───────┐
//!     ├─────► rolled back: its gateway writes the row ───────┼──► the sweeper adds it to the summary
//!     └─────► no gateway speaks for it, and it is not locked ┘
//! ```
//!
//! # Guarantee
//! The register is rows like any others, and is read at the statement's snapshot. So if an id has ended there, that snapshot has
//! all that its transaction will ever commit; otherwise it has nothing of it.
//!
//! An id is ended only under the lock of its row, and a transaction that finds its own ended does not commit (40001). So timing
//! decides how soon a lost id is ended, and never what a reader sees. A prepared transaction keeps that lock, and has the row
//! among its writes.

mod register;
pub(crate) mod routines;
mod sweeper;

use crate::catalog::descriptor::{ObjectId, Sequence};
use crate::catalog::sequences::batches::Request;
use crate::cluster::require_version;
use crate::instance::Instance;
use parking_lot::Mutex;
use register::{Register, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use txn::{Coordinator, Transaction};
use types::env::Env;
use types::packed::id_snapshot::IdSnapshot;
use types::{Error, Release, Result, SqlState, SqlType, Timestamp};

/// Of the sequence, which is in no catalog: that of the type `xid8`.
const COUNTER_OID: ObjectId = 5069;
/// JSON and JavaScript keep numbers up to here.
const LAST_ID: i64 = (1 << 53) - 1;
/// See [`Request::expected`]. Reservations grow to some 500 ids, of which those that a lost lease skips count as running for seconds.
const EXPECTED_IDS: usize = 8;
/// Between two looks at a rollback that is being written, which takes one commit.
const ENDING_POLL: Duration = Duration::from_millis(1);

/// One per instance.
pub(crate) struct TransactionIds {
    register: Register,
    env: Env,
    /// From its first use on.
    counter: OnceLock<Arc<Sequence>>,
    /// Those of this gateway's transactions.
    running: Mutex<BTreeSet<u64>>,
    /// Those of them that are rolled back, until the register says so.
    ending: Mutex<BTreeSet<u64>>,
    /// At the sweeper: for how many rounds no gateway has spoken for an id.
    silences: Mutex<BTreeMap<u64, u32>>,
}

/// The id of a transaction of this gateway. It is ended when this is dropped.
pub(crate) struct RunningId {
    pub id: u64,
    /// Its end is written, or is a prepared transaction's to write.
    pub is_settled: bool,
    ids: Arc<TransactionIds>,
}

impl TransactionIds {
    pub fn new(coordinator: Coordinator, env: Env) -> Arc<Self> {
        Arc::new(TransactionIds {
            register: Register(coordinator),
            env,
            counter: OnceLock::new(),
            running: Mutex::default(),
            ending: Mutex::default(),
            silences: Mutex::default(),
        })
    }

    /// Which ids had ended at a snapshot that the caller holds.
    pub async fn snapshot(&self, at: Timestamp) -> Result<IdSnapshot> {
        let first = self.counter().await?.start.cast_unsigned();
        self.register.snapshot(first, at).await
    }

    /// Makes the id's end one of the writes of its transaction, which is about to be committed or prepared.
    pub async fn end_with(&self, txn: &mut Transaction, id: u64) -> Result<()> {
        self.register.end_with(txn, id).await
    }

    async fn counter(&self) -> Result<&Arc<Sequence>> {
        if let Some(known) = self.counter.get() {
            return Ok(known);
        }
        let proposed = first_id(self.env.clock.wall_micros());
        let start = self.register.open(proposed).await?.cast_signed();
        let counter = Sequence {
            oid: COUNTER_OID,
            database: 0,
            schema: 0,
            name: "transaction ids".into(),
            owner: 0,
            grants: Default::default(),
            version: 0,
            sql_type: SqlType::Int8,
            start,
            increment: 1,
            min: start,
            max: LAST_ID,
            cache: 1,
            cycle: false,
            owned_by: None,
            comment: None,
            generation: 0,
            restart: None,
        };
        Ok(self.counter.get_or_init(|| Arc::new(counter)))
    }
}

impl Instance {
    /// `pg_xact_status`. `None`: the id is too old.
    async fn transaction_status(&self, id: u64) -> Result<Option<&'static str>> {
        let cluster = self.cluster.get().cloned();
        require_version(cluster, Release::V0_2, "the status of a transaction").await?;
        let ids = &self.transaction_ids;
        ids.counter().await?;
        // A client that was told of a rollback does not see it in progress.
        while ids.ending.lock().contains(&id) {
            ids.env.clock.sleep(ENDING_POLL).await;
        }
        let runs_here = ids.running.lock().contains(&id);
        let status = ids.register.status(id).await?;
        // The end of a new id also shows the sweeper this one, if its gateway is lost.
        if status == Status::Ahead
            && !runs_here
            && self
                .new_transaction_id()
                .await?
                .is_none_or(|new| new.id <= id)
        {
            let message = format!("transaction ID {id} is in the future");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(match status {
            Status::Committed => Some("committed"),
            Status::Aborted => Some("aborted"),
            Status::Running | Status::Ahead => Some("in progress"),
            Status::Forgotten => None,
        })
    }

    /// An id above all that were given before this call, at any node. `None` while nodes of release 0.1 may run, which neither serve
    /// the counter nor sweep.
    pub(crate) async fn new_transaction_id(&self) -> Result<Option<RunningId>> {
        if let Some(cluster) = self.cluster.get()
            && cluster.cluster_version().await? < Release::V0_2
        {
            return Ok(None);
        }
        let ids = &self.transaction_ids;
        let counter = ids.counter().await?;
        let request = Request {
            values: 1,
            expected: EXPECTED_IDS,
            unused: None,
        };
        let value = self.draw(counter, request).await?.take(counter);
        let value = value.ok_or_else(|| Error::internal("a batch without values"))?;
        let id = value.cast_unsigned();
        ids.running.lock().insert(id);
        Ok(Some(RunningId {
            id,
            is_settled: false,
            ids: Arc::clone(ids),
        }))
    }
}

impl RunningId {
    /// Ends the id of a transaction without writes, and waits for that.
    pub async fn end(mut self) -> Result<()> {
        self.ids.register.end_alone(self.id, true).await?;
        self.is_settled = true;
        Ok(())
    }
}

impl Drop for RunningId {
    fn drop(&mut self) {
        self.ids.running.lock().remove(&self.id);
        if !self.is_settled {
            let (ids, id) = (Arc::clone(&self.ids), self.id);
            ids.ending.lock().insert(id);
            let end = async move {
                // If this fails, the sweeper ends it.
                let _ = ids.register.end_alone(id, false).await;
                ids.ending.lock().remove(&id);
            };
            self.ids.env.spawn.spawn("transaction id", Box::pin(end));
        }
    }
}

/// Where the ids of a cluster begin that first needs one at this time: above those in the dumps and backups of older clusters, and of
/// PostgreSQL. The upper half counts hours. The lower one leaves room for a billion ids that fit an `integer`.
fn first_id(unix_micros: i64) -> u64 {
    /// The beginning of 2020.
    const EPOCH_SECONDS: i64 = 1_577_836_800;
    /// 119 years: whatever the clock says, half of all ids are left.
    const MAX_SECONDS: i64 = 3600 << 20;
    let seconds = (unix_micros / 1_000_000 - EPOCH_SECONDS).clamp(0, MAX_SECONDS);
    (((seconds / 3600) << 32) + ((seconds % 3600 + 1) << 18)).cast_unsigned()
}
