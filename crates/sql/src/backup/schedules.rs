//! Backups that start by themselves. The instance that looks after jobs starts a moment's backup, in the transaction that moves
//! its schedule on: so each moment has one, unless the backup before it still runs.

use super::ledger::{self, Entry, SCHEDULES};
use super::request::{BackupRequest, Reach};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::jobs;
use saga::Schedule;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use txn::kv::Shards;
use txn::{Isolation, Transaction};
use types::{Error, Result, SqlState};

/// Their rows are read twice a second.
const MAX_SCHEDULES: usize = 100;

/// A schedule's row.
#[derive(Serialize, Deserialize)]
pub(crate) struct Scheduled {
    pub name: String,
    pub schedule: Schedule,
    pub request: BackupRequest,
    pub reach: Reach,
    /// The backup that it has started last.
    pub last: Option<ObjectId>,
}

pub(crate) async fn create(
    instance: &Instance,
    txn: &mut Transaction,
    it: Scheduled,
) -> Result<()> {
    if all(instance.coordinator.shards()).await?.len() >= MAX_SCHEDULES {
        let message = format!("there can be at most {MAX_SCHEDULES} backup schedules");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if lock(txn, &it.name).await?.is_some() {
        let message = format!("backup schedule \"{}\" already exists", it.name);
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    txn.put(key(&it.name), ledger::encode(&it))
}

/// 42704 if there is none.
pub(crate) async fn remove(txn: &mut Transaction, name: &str) -> Result<()> {
    if lock(txn, name).await?.is_none() {
        let message = format!("backup schedule \"{name}\" does not exist");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    }
    txn.delete(key(name))
}

pub(super) async fn all(shards: &Arc<dyn Shards>) -> Result<Vec<Scheduled>> {
    ledger::rows(shards, &key("")).await
}

/// Starts the backups whose moments have come.
pub(crate) async fn start_due(instance: &Arc<Instance>) -> Result<()> {
    let (shards, now) = (
        instance.coordinator.shards(),
        instance.env.clock.wall_micros(),
    );
    let is_due = |it: &Scheduled| it.schedule.next_micros.is_some_and(|next| next <= now);
    for seen in all(shards).await? {
        if !is_due(&seen) {
            continue;
        }
        let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
        // An open transaction that drops it must not hold up all jobs.
        let (mode, policy) = (txn::LockMode::Update, txn::WaitPolicy::SkipLocked);
        if !txn.lock(&key(&seen.name), mode, policy).await? {
            continue;
        }
        let Some(mut it) = lock(&mut txn, &seen.name).await?.filter(is_due) else {
            continue;
        };
        while is_due(&it) {
            it.schedule.fire(now)?;
        }
        let last = match it.last {
            Some(id) => jobs::read(shards, id).await?,
            None => None,
        };
        let mut job = None;
        if last.is_none_or(|last| last.end.is_some()) {
            let mut entry = Entry::of_backup(it.request.clone(), it.reach.clone());
            entry.schedule = Some(it.name.clone());
            job = Some(entry.begin(instance, &mut txn, (0, 0)).await?);
            it.last = job.as_ref().map(|job| job.id);
        }
        txn.put(key(&it.name), ledger::encode(&it))?;
        txn.commit().await?;
        if let Some(job) = job {
            instance.run_job(job);
        }
    }
    Ok(())
}

async fn lock(txn: &mut Transaction, name: &str) -> Result<Option<Scheduled>> {
    ledger::lock(txn, &key(name)).await
}

fn key(name: &str) -> Vec<u8> {
    ledger::key(SCHEDULES, name.as_bytes())
}
