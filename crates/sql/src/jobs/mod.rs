//! Durable jobs: work that outlives the session that wants it, and the node that does it.
//!
//! # What it is
//! A job is a row of the system's (`catalog::store`), written by the transaction that wants the work: what is to be done, how
//! far it is, who does it. An instance that owns a job does one step after the other ([`crate::session`]'s `worker`), each a
//! bounded transaction that also writes the job's row. The last ended jobs stay, to be looked at in `phantom.jobs`.
//!
//! ```text
//!  wanted ──► token 1 ──step, step, step──► ended
//!                 │ its owner is silent
//!                 └──► token 2 ──step──► …        steps under token 1 do not commit any more
//! ```
//!
//! # What it guarantees
//! - **There is a job exactly if the transaction that wanted it has committed**, and it is worked on until it has ended.
//! - **Only one owner's steps count.** Each owner has a *fencing token*, one above that of the owner before. A step locks the
//!   job's row, last of all, and commits only if the row has its token ([`keep`]); who takes a job over writes the new token
//!   under the same lock. So it does no harm to take a job from an owner that is only slow.
//! - **A step is done once:** what it has done and how far the job is are one commit. An owner whose commit has an unknown
//!   outcome reads the row.
//!
//! # How a lost owner is noticed
//! An owner that has not changed the row for half a second counts its `beats` up. The instance at the lease holder of the
//! system's keys looks at all rows twice a second, which takes it no message, and takes over what has not changed for a second
//! and a half of its own time. No clocks are compared. A launcher of pg_cron never ends, so it moves to that instance, and has no beats there.
//!
//! # Standing jobs
//! The partitions of sagas are jobs that never end (`standing`), and beats would be writes without end. So the row of such a job
//! lies with the rows that it works on, and the node that holds their lease takes it, in the same way and with the next token. Its steps
//! are many at once, so they do not lock the job's row: each saga keeps the highest token that has changed it, and refuses lower ones.
//!
//! # What it does not do
//! It does not spread other jobs over nodes: the node that wants one does it, and then the node that takes it over.

mod keeper;
mod standing;
mod views;
pub mod work;

pub use keeper::Jobs;
pub(crate) use keeper::{canceled, contained};
pub use views::{rows_of, tables};

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store;
use crate::session::settings::LentSettings;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use txn::kv::{LockMode, ReadScope, Shards, WaitPolicy};
use txn::{LockedRow, Transaction};
use types::error::ErrorFields;
use types::{Error, Result, SqlState};
use work::Work;

/// See the module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Job {
    pub id: ObjectId,
    pub work: Work,
    /// The statement that wants it, as it is shown.
    pub command: String,
    pub database: ObjectId,
    /// Of the session that wants it.
    pub pid: i32,
    /// Counts owners; 0: nobody has begun.
    pub token: u64,
    /// Counts changes of the row.
    pub beats: u64,
    /// Somebody wants it to end.
    pub canceled: bool,
    /// Unix microseconds.
    pub begun_micros: i64,
    /// Of the session that waits for it.
    #[serde(default)]
    pub settings: LentSettings,
    pub end: Option<End>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct End {
    /// Unix microseconds.
    pub at_micros: i64,
    /// Why it has failed.
    pub failure: Option<Failure>,
}

/// An error as a row keeps it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    state: [u8; 5],
    message: String,
    detail: Option<String>,
    hint: Option<String>,
    table: Option<String>,
    column: Option<String>,
    constraint: Option<String>,
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        let fields = &error.fields;
        Failure {
            state: error.state.0,
            message: error.message.clone(),
            detail: fields.detail.clone(),
            hint: fields.hint.clone(),
            table: fields.table.clone(),
            column: fields.column.clone(),
            constraint: fields.constraint.clone(),
        }
    }
}

impl From<&Failure> for Error {
    fn from(failure: &Failure) -> Self {
        let fields = ErrorFields {
            detail: failure.detail.clone(),
            hint: failure.hint.clone(),
            table: failure.table.clone(),
            column: failure.column.clone(),
            constraint: failure.constraint.clone(),
            ..ErrorFields::default()
        };
        Error::with_fields(SqlState(failure.state), failure.message.clone(), fields)
    }
}

impl Job {
    /// Notes that it has ended; [`keep`] makes it so.
    pub fn finish(&mut self, at_micros: i64, failure: Option<&Error>) {
        self.end = Some(End {
            at_micros,
            failure: failure.map(Failure::from),
        });
    }
}

fn key(id: ObjectId) -> Vec<u8> {
    standing::key(id).unwrap_or_else(|| store::job_key(id))
}

fn decode(bytes: &[u8]) -> Result<Job> {
    serde_json::from_slice(bytes)
        .map_err(|error| Error::corrupt(format!("a job cannot be read: {error}")))
}

/// Writes a job's row. The caller has made the job, or holds its lock.
pub fn write(txn: &mut Transaction, job: &Job) -> Result<()> {
    let json = serde_json::to_vec(job)
        .map_err(|error| Error::internal(format!("a job cannot be written: {error}")))?;
    txn.put(key(job.id), json)
}

/// Locks a job's row and reads it. `None`: it was forgotten.
pub(crate) async fn lock(txn: &mut Transaction, id: ObjectId) -> Result<Option<Job>> {
    let policy = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    match txn.lock_and_get(&key(id), LockMode::Update, policy).await? {
        LockedRow::Unchanged(Some(row)) | LockedRow::Changed(Some(row)) => decode(&row).map(Some),
        _ => Ok(None),
    }
}

/// Makes a step's transaction one that commits only if the job is still its owner's, and keeps with it how far the job
/// is. To be called last. `false`: another instance has the job, and the transaction must not commit.
pub async fn keep(txn: &mut Transaction, job: &mut Job) -> Result<bool> {
    let Some(stored) = lock(txn, job.id).await? else {
        return Ok(false);
    };
    if stored.token != job.token || stored.end.is_some() {
        return Ok(false);
    }
    job.beats = stored.beats + 1;
    job.canceled = stored.canceled;
    write(txn, job)?;
    Ok(true)
}

/// A job as it is now. `None`: it was forgotten, long after its end.
pub async fn read(shards: &Arc<dyn Shards>, id: ObjectId) -> Result<Option<Job>> {
    let scope = [store::jobs()];
    let at = shards.read_timestamp(ReadScope::Spans(&scope)).await?;
    let found = shards.get(&store::job_key(id), at).await?;
    found.map(|(row, _)| decode(&row)).transpose()
}

/// All jobs but the standing ones as they are now, by id.
pub async fn all(shards: &Arc<dyn Shards>) -> Result<Vec<Job>> {
    let span = store::jobs();
    let scope = [span.clone()];
    let at = shards.read_timestamp(ReadScope::Spans(&scope)).await?;
    let mut jobs = Vec::new();
    store::for_each_row(shards, span, at, |_, row, _| {
        jobs.push(decode(row)?);
        Ok(())
    })
    .await?;
    Ok(jobs)
}
