//! The rows that tell of backups and restores. They are the system's; values are JSON.
//!
//! | key | value |
//! | --- | --- |
//! | 0, the job's id | an [`Entry`]; it outlives the job's own row |
//! | 1, the job's id, a number | a file of a backup that is not complete yet |
//! | 2, name | a schedule |

use super::request::{BackupRequest, Reach, RestoreRequest};
use super::restoring::Restore;
use super::writing::Backup;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::{BACKUPS, for_each_row, span_of, system_key};
use crate::dml::writer::found;
use crate::instance::Instance;
use crate::jobs::work::Work;
use crate::jobs::{self, End, Job};
use crate::streams::slots::is_kept;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use txn::kv::{LockMode, Shards, WaitPolicy};
use txn::{Isolation, ReadScope, Transaction};
use types::{Error, Result, SqlState, Timestamp};

const ENTRIES: u8 = 0;
const FILES: u8 = 1;
pub(super) const SCHEDULES: u8 = 2;

/// Entries that are kept, beside those that run, those that a chain can go on from, and those that metrics tell of.
const MOST_ENTRIES: usize = 200;

pub(super) const WAIT: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

/// A backup or a restore: what is wanted, and how far it is.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(super) id: ObjectId,
    pub(super) task: Task,
    /// It loses its secrets at the end.
    pub(super) reach: Reach,
    pub(super) is_encrypted: bool,
    /// Of the schedule that has started it.
    pub(super) schedule: Option<String>,
    /// Counts its commits.
    pub(super) steps: u64,
    /// From 0 to 1.
    pub(super) progress: f64,
    /// Of the files that were written or read.
    pub(super) bytes: u64,
    pub(super) records: u64,
    /// What is otherwise than one might think, in sentences.
    pub(super) notes: Vec<String>,
    /// Unix microseconds.
    pub(super) begun_micros: i64,
    pub(super) end: Option<End>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Task {
    Backup(Box<Backup>),
    Restore(Box<Restore>),
}

impl Entry {
    pub(crate) fn of_backup(request: BackupRequest, reach: Reach) -> Entry {
        Entry::new(Task::Backup(Box::new(Backup::new(request))), reach)
    }

    pub(crate) fn of_restore(request: RestoreRequest, reach: Reach) -> Entry {
        Entry::new(Task::Restore(Box::new(Restore::new(request))), reach)
    }

    fn new(task: Task, reach: Reach) -> Entry {
        Entry {
            id: 0,
            task,
            is_encrypted: reach.passphrase.is_some(),
            reach,
            schedule: None,
            steps: 0,
            progress: 0.0,
            bytes: 0,
            records: 0,
            notes: Vec::new(),
            begun_micros: 0,
            end: None,
        }
    }

    /// Writes it with a job that this instance is to run after the commit.
    pub(crate) async fn begin(
        mut self,
        instance: &Instance,
        txn: &mut Transaction,
        (database, pid): (ObjectId, i32),
    ) -> Result<Job> {
        self.id = instance.ids.object_id().await?;
        self.begun_micros = instance.env.clock.wall_micros();
        let command = match self.task {
            Task::Backup(_) => "BACKUP",
            Task::Restore(_) => "RESTORE",
        };
        let job = Job {
            id: self.id,
            work: Work::Backup,
            command: command.to_owned(),
            database,
            pid,
            token: 1,
            beats: 0,
            canceled: false,
            begun_micros: self.begun_micros,
            settings: Default::default(),
            end: None,
        };
        jobs::write(txn, &job)?;
        txn.put(entry_key(self.id), encode(&self))?;
        Ok(job)
    }

    pub(super) fn backup(&self) -> Option<&Backup> {
        match &self.task {
            Task::Backup(backup) => Some(backup),
            Task::Restore(_) => None,
        }
    }
}

/// By location and database, the backup that an incremental one would follow.
pub(super) fn chain_ends(entries: &[Entry]) -> BTreeMap<(&str, Option<ObjectId>), &Entry> {
    let is_done = |entry: &&Entry| entry.end.as_ref().is_some_and(|end| end.failure.is_none());
    let done = entries.iter().filter(is_done);
    let mut done = Vec::from_iter(done.filter_map(|entry| Some((entry, entry.backup()?))));
    done.sort_by_key(|(_, backup)| backup.summary.as_ref().map(|it| it.upto));
    let chains = done
        .into_iter()
        .map(|(entry, backup)| ((entry.reach.shown(), backup.database), entry));
    let mut ends = BTreeMap::new();
    ends.extend(chains);
    ends.retain(|_, entry: &mut &Entry| entry.backup().is_some_and(|it| !it.ends_chain));
    ends
}

/// Whether a backup that runs, or the next one of a chain, reads rows that were given up at `dropped`.
pub(crate) async fn need_rows(shards: &Arc<dyn Shards>, dropped: Timestamp) -> Result<bool> {
    let entries = entries(shards).await?;
    let running = entries.iter().filter(|entry| entry.end.is_none());
    let mut running = running.filter_map(Entry::backup);
    if running.any(|backup| backup.summary.as_ref().map_or(0, |it| it.since) < dropped.0) {
        return Ok(true);
    }
    let ends = chain_ends(&entries).into_values();
    let ends = ends.filter_map(|entry| Some(entry.backup()?.summary.as_ref()?.upto));
    // If the history since the newest of them is gone, none can be followed.
    let newest = ends.filter(|upto| *upto < dropped.0).max();
    match newest {
        Some(upto) => is_kept(shards, Timestamp(upto)).await,
        None => Ok(false),
    }
}

/// CANCEL BACKUP: ends a job. Of a backup that is complete it ends the chain.
pub(crate) async fn cancel(instance: &Instance, id: ObjectId) -> Result<()> {
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    let Some(mut entry) = lock::<Entry>(&mut txn, &entry_key(id)).await? else {
        let message = format!("backup or restore {id} does not exist");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    };
    if entry.end.is_none() {
        txn.rollback();
        return instance.cancel_job(id).await;
    }
    if let Task::Backup(backup) = &mut entry.task {
        backup.ends_chain = true;
    }
    txn.put(entry_key(id), encode(&entry))?;
    txn.commit().await.map(drop)
}

/// Backups of these names are about to be deleted: none is to build on them.
pub(super) async fn note_deleted(instance: &Instance, names: &BTreeSet<&str>) -> Result<()> {
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    for seen in entries(instance.coordinator.shards()).await? {
        let summary = seen.backup().and_then(|it| it.summary.as_ref());
        if summary.is_some_and(|it| names.contains(it.name.as_str()))
            && let Some(mut entry) = lock::<Entry>(&mut txn, &entry_key(seen.id)).await?
            && let Task::Backup(backup) = &mut entry.task
        {
            (backup.ends_chain, backup.is_deleted) = (true, true);
            txn.put(entry_key(seen.id), encode(&entry))?;
        }
    }
    txn.commit().await.map(drop)
}

/// Forgets the oldest entries.
pub(super) async fn shorten(instance: &Instance) -> Result<()> {
    let entries = entries(instance.coordinator.shards()).await?;
    let mut kept = super::standing::needed(instance, &entries).await?;
    let oldest = &entries[..entries.len().saturating_sub(MOST_ENTRIES)];
    let ends = chain_ends(&entries).into_values();
    for end in ends.filter(|end| oldest.iter().any(|it| it.id == end.id)) {
        let upto = (end.backup().and_then(|it| it.summary.as_ref())).map_or(0, |it| it.upto);
        if is_kept(instance.coordinator.shards(), Timestamp(upto)).await? {
            kept.extend([end.id]);
        }
    }
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    for entry in oldest {
        if entry.end.is_some() && !kept.contains(&entry.id) {
            remove(&mut txn, entry_key(entry.id)).await?;
        }
    }
    txn.commit().await.map(drop)
}

/// As they are now, the oldest first.
pub(super) async fn entries(shards: &Arc<dyn Shards>) -> Result<Vec<Entry>> {
    let mut entries: Vec<Entry> = rows(shards, &key(ENTRIES, &[])).await?;
    entries.sort_by_key(|entry| entry.begun_micros);
    Ok(entries)
}

pub(super) fn entry_key(id: ObjectId) -> Vec<u8> {
    key(ENTRIES, &id.to_be_bytes())
}

pub(super) fn files_prefix(id: ObjectId) -> Vec<u8> {
    key(FILES, &id.to_be_bytes())
}

pub(super) fn file_key(id: ObjectId, number: u32) -> Vec<u8> {
    [&files_prefix(id)[..], &number.to_be_bytes()].concat()
}

pub(super) fn key(kind: u8, rest: &[u8]) -> Vec<u8> {
    system_key(BACKUPS, &[&[kind][..], rest].concat())
}

/// Those whose keys begin so, as they are now.
pub(super) async fn rows<T: DeserializeOwned>(
    shards: &Arc<dyn Shards>,
    prefix: &[u8],
) -> Result<Vec<T>> {
    let at = shards.read_timestamp(ReadScope::system()).await?;
    let mut all = Vec::new();
    for_each_row(shards, span_of(prefix), at, |_, row, _| {
        all.push(decode(row)?);
        Ok(())
    })
    .await?;
    Ok(all)
}

pub(super) async fn lock<T: DeserializeOwned>(
    txn: &mut Transaction,
    key: &[u8],
) -> Result<Option<T>> {
    let row = found(txn.lock_and_get(key, LockMode::Update, WAIT).await?);
    row.map(|row| decode(&row)).transpose()
}

pub(super) async fn remove(txn: &mut Transaction, key: Vec<u8>) -> Result<()> {
    txn.lock(&key, LockMode::Update, WAIT).await?;
    txn.delete(key)
}

pub(super) fn encode(row: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(row).expect("what tells of backups is plain data")
}

fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T> {
    serde_json::from_slice(row)
        .map_err(|error| Error::corrupt(format!("a row of backups cannot be read: {error}")))
}
