//! A backup: which moment it is of and what it builds on; its files, one in each step; its manifest.

use super::archive::{Archive, PARALLEL_READS, missing};
use super::format::{DataFile, Index, Summary, time_text};
use super::ledger::{self, Entry, Task};
use super::request::BackupRequest;
use super::selection::no_database;
use super::sources::{Cursor, Pass, Sources};
use super::worker::Step;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::store;
use crate::cluster::loss;
use crate::instance::Instance;
use crate::jobs::work::StoredKey;
use crate::streams::{self, slots::is_kept};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use txn::{Isolation, ReadScope, SnapshotGuard, Transaction};
use types::{Error, Result, SqlState, Timestamp};

/// A file ends with the page that reaches so many bytes, before compression.
const FILE_BYTES: u64 = 4 << 20;
/// Under a rate, files are so small that there are this many in a second.
const FILES_PER_SECOND: u64 = 4;
/// Incremental backups in a chain: a restore reads the index of each.
const MAX_DEPTH: u32 = 2000;

/// What an entry keeps of a backup.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Backup {
    pub request: BackupRequest,
    /// These two are chosen by the first step.
    pub summary: Option<Summary>,
    pub database: Option<ObjectId>,
    /// No incremental backup follows it.
    pub ends_chain: bool,
    #[serde(default)]
    pub is_deleted: bool,
    cursor: Cursor,
    files: u32,
}

/// See the module.
pub(super) struct Writing {
    archive: Archive,
    sources: Arc<Sources>,
    _history: SnapshotGuard,
}

impl Backup {
    pub fn new(request: BackupRequest) -> Backup {
        Backup {
            request,
            summary: None,
            database: None,
            ends_chain: false,
            is_deleted: false,
            cursor: Cursor::default(),
            files: 0,
        }
    }
}

impl Writing {
    pub async fn open(
        instance: &Instance,
        mut archive: Archive,
        entry: &mut Entry,
    ) -> Result<Writing> {
        let mut backup = entry.backup().cloned().ok_or_else(other_task)?;
        let passphrase = entry.reach.passphrase.clone();
        let (summary, parent) = match backup.summary.clone() {
            None => begin(instance, &mut archive, entry, &mut backup).await?,
            Some(summary) => {
                let how = summary.encryption.as_ref();
                archive.unlock(how, passphrase.as_deref()).await?;
                written_files(instance, &archive, entry.id, &summary.name).await?;
                let parent = match &summary.parent {
                    Some(name) => Some(index_of(&archive, name).await?),
                    None => None,
                };
                (summary, parent)
            }
        };
        let mut reader = instance.coordinator.begin(Isolation::RepeatableRead, true);
        reader.begin_at(Timestamp(summary.since))?;
        let history = reader.hold_snapshot()?;
        let covered = parent.map_or_else(Vec::new, |parent| parent.covered);
        let sources = Sources::find(instance, &summary, backup.database, &covered).await?;
        backup.summary = Some(summary);
        entry.task = Task::Backup(Box::new(backup));
        Ok(Writing {
            archive,
            sources: Arc::new(sources),
            _history: history,
        })
    }

    pub async fn step(
        &self,
        instance: &Instance,
        entry: &mut Entry,
        txn: &mut Transaction,
    ) -> Result<Step> {
        let Task::Backup(backup) = &mut entry.task else {
            return Err(other_task());
        };
        let mut summary = backup.summary.clone().ok_or_else(other_task)?;
        if backup.cursor.pass == Pass::Over {
            (summary.bytes, summary.records) = (entry.bytes, entry.records);
            let mut files = written_files(instance, &self.archive, entry.id, &summary.name).await?;
            if files.len() != backup.files as usize {
                let message = "another node has completed the backup";
                return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
            }
            files.sort_by_key(|file| file.has_changes);
            let spans = self.sources.all.iter();
            let index = Index {
                summary,
                covered: spans.map(|it| StoredKey(it.0.start.clone())).collect(),
                files,
            };
            self.archive.complete(&index).await?;
            entry.progress = 1.0;
            return forget_files(entry.id, backup, txn);
        }
        let rate = entry.reach.rate.unwrap_or(u64::MAX);
        let most_bytes = FILE_BYTES.min(rate / FILES_PER_SECOND);
        let (sources, from) = (Arc::clone(&self.sources), backup.cursor.clone());
        let has_changes = from.pass == Pass::Changes;
        let read = async move { sources.read(from, most_bytes).await };
        let (records, cursor) = super::apart(&instance.env, read).await?;
        let moved = records.bytes.len() as u64;
        if records.count > 0 {
            let number = format!("{:06}-", backup.files);
            let name = [number.as_str(), ".data"];
            let stored = self.archive.write(&summary.name, name, records.bytes);
            let file = DataFile {
                stored: stored.await?,
                has_changes,
                parts: records.parts,
            };
            let key = ledger::file_key(entry.id, backup.files);
            txn.put(key, ledger::encode(&file))?;
            backup.files += 1;
            entry.bytes += file.stored.bytes;
            entry.records += records.count;
        }
        entry.progress = entry.progress.max(self.sources.progress(&cursor));
        backup.cursor = cursor;
        Ok(Step::Moved(moved))
    }

    /// Deletes the files of steps that have not committed.
    pub async fn delete_strays(&self, backup: &str) -> Result<()> {
        let files = index_of(&self.archive, backup).await?.files;
        let named = BTreeSet::from_iter(files.into_iter().map(|file| file.stored.name));
        let is_stray = |name: &str| name.ends_with(".data") && !named.contains(name);
        self.archive.delete(backup, is_stray).await
    }
}

/// Deletes the rows that name a backup's files, at its end.
pub(super) fn forget_files(id: ObjectId, backup: &Backup, txn: &mut Transaction) -> Result<Step> {
    for number in 0..backup.files {
        txn.delete(ledger::file_key(id, number))?;
    }
    Ok(Step::Last)
}

/// Chooses the moment and the parent, and makes the key.
async fn begin(
    instance: &Instance,
    archive: &mut Archive,
    entry: &mut Entry,
    backup: &mut Backup,
) -> Result<(Summary, Option<Index>)> {
    let (shards, request) = (instance.coordinator.shards(), &backup.request);
    // Up to now, also if the last commit is older: any moment before the statement can be asked for.
    let now = instance.physical_time();
    let upto = shards.read_timestamp(ReadScope::All).await?.max(now);
    if let Some(name) = &request.database {
        let catalog = store::load(&streams::view(instance, upto)).await?;
        let database = catalog.database_by_name(name);
        backup.database = Some(database.ok_or_else(|| no_database(name))?.oid);
    }
    let digits = time_text(upto.0).replace([':', '-'], "").replace(' ', "-");
    let second = digits.split(['.', '+']).next().unwrap_or_default();
    let mut summary = Summary {
        name: format!("{second}-{:06x}", instance.env.rng.next_u64() >> 40),
        database: request.database.clone(),
        schedule: entry.schedule.clone(),
        since: upto.0,
        upto: upto.0,
        parent: None,
        depth: 0,
        base: upto.0,
        encryption: None,
        bytes: 0,
        records: 0,
    };
    let entries = ledger::entries(shards).await?;
    let chain = (entry.reach.shown(), backup.database);
    let last = ledger::chain_ends(&entries).get(&chain).copied();
    let passphrase = entry.reach.passphrase.as_deref();
    // A plain backup amid incremental ones leaves no gap in their time, unless it would show their past in the clear.
    let fills_gap = |last: &Entry| {
        let is_incremental = last.backup().is_some_and(|it| it.request.incremental);
        is_incremental && (passphrase.is_some() || !last.is_encrypted)
    };
    let last = last.filter(|it| request.incremental || fills_gap(it));
    let last = last.and_then(|it| it.backup()?.summary.clone());
    let mut why_full = None;
    if let Some(last) = last.filter(|it| it.upto <= upto.0) {
        let is_by_hand = request.incremental && entry.schedule.is_none();
        if is_by_hand && last.encryption.is_some() && passphrase.is_none() {
            let message = "the last backup in this location is encrypted";
            return Err(Error::new(SqlState::INVALID_PASSWORD, message).hint(
                "Give its passphrase. A backup without incremental begins a chain that is not encrypted.",
            ));
        }
        let age_millis = upto.millis().saturating_sub(Timestamp(last.base).millis());
        if loss::last(&instance.coordinator).await? > Some(Timestamp(last.upto)) {
            why_full = Some("nodes were abandoned since the last one".to_owned());
        } else if is_kept(shards, Timestamp(last.upto)).await? {
            // A full backup too: then no moment lies between two chains.
            summary.since = last.upto;
        } else {
            why_full = Some("the changes since the last one are not kept any more".to_owned());
        }
        let may_build_on = request.incremental && why_full.is_none();
        if may_build_on && age_millis < request.full_every_millis && last.depth < MAX_DEPTH {
            match parent(archive, &last, passphrase).await {
                Ok(index) => {
                    (summary.depth, summary.base) = (last.depth + 1, last.base);
                    (summary.parent, summary.encryption) = (Some(last.name), last.encryption);
                    return Ok((summary, Some(index)));
                }
                Err(error) => {
                    let states = [SqlState::DATA_CORRUPTED, SqlState::INVALID_PASSWORD];
                    if !states.contains(&error.state) {
                        return Err(error);
                    }
                    why_full = Some(format!("the last one cannot be read: {}", error.message));
                }
            }
        }
    }
    summary.encryption = passphrase.map(|_| archive.new_encryption());
    archive
        .unlock(summary.encryption.as_ref(), passphrase)
        .await?;
    let why_full = why_full.filter(|_| request.incremental);
    let note = why_full.map(|why| format!("It is a full backup because {why}."));
    entry.notes.extend(note);
    Ok((summary, None))
}

/// The index of a backup, if all its files and those of all that it builds on are still there.
async fn parent(archive: &mut Archive, last: &Summary, passphrase: Option<&str>) -> Result<Index> {
    let there = archive.backups().await?.whole;
    // By names, for a chain may have forked.
    let (mut own, mut wanted) = (Vec::new(), Some(&last.name));
    for backup in there.iter().rev() {
        if wanted == Some(&backup.name) {
            own.push(backup);
            wanted = backup.parent.as_ref();
        }
    }
    if wanted.is_some() {
        return Err(Error::corrupt("a backup of its chain is missing"));
    }
    archive.unlock(last.encryption.as_ref(), passphrase).await?;
    for some in own.chunks(PARALLEL_READS) {
        let looks = Vec::from_iter(some.iter().map(|it| require_whole(archive, &it.name)));
        try_join_all(looks).await?;
    }
    index_of(archive, &last.name).await
}

async fn require_whole(archive: &Archive, backup: &str) -> Result<()> {
    require_files(archive, backup, &index_of(archive, backup).await?.files).await
}

/// It does not read them.
async fn require_files(archive: &Archive, backup: &str, files: &[DataFile]) -> Result<()> {
    let there = BTreeSet::from_iter(archive.location.list(backup).await?.files);
    match files.iter().find(|it| !there.contains(&it.stored.name)) {
        Some(file) => Err(missing(&format!("{backup}/{}", file.stored.name))),
        None => Ok(()),
    }
}

async fn index_of(archive: &Archive, backup: &str) -> Result<Index> {
    let manifest = archive.manifest(backup).await?;
    let path = format!("{backup}/{}", super::format::MANIFEST);
    archive
        .index(&manifest.ok_or_else(|| missing(&path))?)
        .await
}

/// The files of all steps until now. An error if this node does not find them.
async fn written_files(
    instance: &Instance,
    archive: &Archive,
    id: ObjectId,
    backup: &str,
) -> Result<Vec<DataFile>> {
    let prefix = ledger::files_prefix(id);
    let files: Vec<DataFile> = ledger::rows(instance.coordinator.shards(), &prefix).await?;
    require_files(archive, backup, &files).await?;
    Ok(files)
}

pub(super) fn other_task() -> Error {
    Error::internal("a job's entry is not what its owner has read")
}
