//! A restore: it reserves ids, writes the rows of one file in each step, perhaps reads them again, and then writes the definitions.
//!
//! Until that last step nobody knows the data ids, so rows need no locks. A restore that fails leaves them to be deleted as those of
//! dropped tables are.

use super::archive::Archive;
use super::binding::{Binding, Reserved, claims, not_empty};
use super::format::{DataFile, Index, Part, time_text};
use super::ledger::{self, Entry, Task, WAIT};
use super::places::{Places, has_index};
use super::request::RestoreRequest;
use super::selection::{Replay, Selection, choose};
use super::worker::Step;
use super::writing::other_task;
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::store::{self, span_of};
use crate::catalog::{Catalog, descriptor_oid};
use crate::instance::Instance;
use crate::jobs::work::StoredKey;
use crate::{large_objects, streams};
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use sharding::table_rule::rule_key;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{Key, LockMode};
use txn::{ReadScope, Transaction};
use types::{Error, Result, SqlState, Timestamp, key};

/// What one step reads again, or deletes, of the restored rows.
const PAGE_ROWS: usize = 32 << 10;
const PAGE_BYTES: usize = 4 << 20;
/// How far the clock of the cluster that made a backup may be ahead of this one's.
const MAX_AHEAD: Duration = Duration::from_secs(5);

/// What an entry keeps of a restore.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Restore {
    pub request: RestoreRequest,
    /// Chosen by the first step.
    pub plan: Option<Plan>,
    /// Files that are done.
    files: usize,
    /// Tables that were read again; where the next one goes on, and the sum of its digests until there.
    checked: (usize, Option<StoredKey>, u64),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Plan {
    pub backup: String,
    /// The only one that the backup has, if it is not the cluster's.
    pub database: Option<String>,
    pub replay: Replay,
    reserved: Reserved,
    tables: u32,
    /// Those that are restored, by their ids in this cluster.
    databases: Vec<ObjectId>,
    has_large_objects: bool,
    /// The digest of [`Binding::exchange`], which must be the same for all files.
    #[serde(default)]
    exchange: u64,
}

/// See the module.
pub(super) struct Restoring {
    archive: Archive,
    selection: Arc<Selection>,
    places: Arc<Places>,
    /// Those that have rows for it, each with its backup.
    files: Vec<(String, DataFile)>,
}

impl Restore {
    pub fn new(request: RestoreRequest) -> Restore {
        Restore {
            request,
            plan: None,
            files: 0,
            checked: (0, None, 0),
        }
    }
}

impl Restoring {
    pub async fn open(
        instance: &Instance,
        mut archive: Archive,
        entry: &mut Entry,
        txn: &mut Transaction,
    ) -> Result<Restoring> {
        let Task::Restore(restore) = &mut entry.task else {
            return Err(other_task());
        };
        let request = &restore.request;
        let (backup, at) = match &restore.plan {
            Some(plan) => (plan.backup.clone(), plan.replay.at),
            None => choose(&archive, request).await?,
        };
        let passphrase = entry.reach.passphrase.as_deref();
        let chain = archive.chain(&backup, passphrase).await?;
        let last = &chain.last().ok_or_else(other_task)?.summary;
        if request.verify && at != last.upto {
            return Err(Error::unsupported("verify for a time within a backup"));
        }
        wait_until(instance, at).await?;
        let (mut rows, mut replay) = (BTreeMap::new(), Replay::up_to(at));
        for (backup, file) in files_with(&chain, |(id, _)| id < key::FIRST_USER_TABLE_ID) {
            for record in archive.records(&backup, &file).await? {
                if !key::is_user_key(&record.key) && replay.counts(&record) {
                    // Not as a part of the file's memory.
                    let key = Key::copy_from_slice(&record.key);
                    match record.value {
                        Some(value) => rows.insert(key, value.to_vec().into()),
                        None => rows.remove(&key),
                    };
                }
            }
        }
        let (object, is_whole) = (request.object.clone(), last.database.is_none());
        let select = async move { Selection::new(rows, &object, is_whole) };
        let selection = Arc::new(super::apart(&instance.env, select).await?);
        let reserved = match &restore.plan {
            Some(plan) => plan.reserved,
            None => reserve(instance, &selection).await?,
        };
        let (binding, here) = bind(instance, &selection, request, reserved).await?;
        let exchange = binding.exchange.digest();
        if !selection.naming.is_empty() && restore.plan.iter().any(|it| it.exchange != exchange) {
            let message = "objects that the restored rows may name were made or dropped meanwhile";
            return Err(Error::new(SqlState::OBJECT_IN_USE, message).hint("Restore again."));
        }
        if restore.plan.is_none() {
            prepare(instance, &binding, &here, txn).await?;
            restore.plan = Some(Plan {
                database: last.database.clone(),
                replay: Replay::up_to(at),
                tables: selection.tables.len() as u32,
                databases: binding.databases(),
                has_large_objects: !files_with(&chain, |it| it.0 == large_objects::DATA_ID)
                    .is_empty(),
                backup,
                reserved,
                exchange,
            });
        }
        let places = Places::new(&selection, reserved, &binding, &here);
        let has_objects = !places.databases.is_empty();
        let is_wanted = |part: Part| {
            has_objects && part.0 == large_objects::DATA_ID || places.data_id(part).is_some()
        };
        Ok(Restoring {
            files: files_with(&chain, is_wanted),
            places: Arc::new(places),
            archive,
            selection,
        })
    }

    pub async fn step(
        &self,
        instance: &Instance,
        entry: &mut Entry,
        txn: &mut Transaction,
    ) -> Result<Step> {
        let Task::Restore(restore) = &mut entry.task else {
            return Err(other_task());
        };
        let plan = restore.plan.as_mut().ok_or_else(other_task)?;
        if let Some((backup, file)) = self.files.get(restore.files) {
            let records = self.archive.records(backup, file).await?;
            let (places, mut replay) = (Arc::clone(&self.places), plan.replay.clone());
            let place = async move { Ok((places.batch(records, &mut replay)?, replay)) };
            let (batch, replay) = super::apart(&instance.env, place).await?;
            entry.records += batch.write(txn)? as u64;
            entry.bytes += file.stored.bytes;
            let all: u64 = self.files.iter().map(|(_, it)| it.stored.bytes).sum();
            entry.progress = (entry.bytes as f64 / all.max(1) as f64).min(0.99);
            (plan.replay, restore.files) = (replay, restore.files + 1);
            return Ok(Step::Moved(file.stored.plain_bytes));
        }
        if restore.request.verify && restore.checked.0 < self.selection.tables.len() {
            return self.check(instance, &mut restore.checked).await;
        }
        let notes = self.publish(instance, &restore.request, plan, txn).await?;
        (entry.notes, entry.progress) = (notes, 1.0);
        Ok(Step::Last)
    }

    /// Reads the next of the restored rows and index entries. At a table's end, their digests must add up as those did that the
    /// backups have read.
    async fn check(
        &self,
        instance: &Instance,
        (place, next, sum): &mut (usize, Option<StoredKey>, u64),
    ) -> Result<Step> {
        let table = &self.selection.tables[*place];
        let mut span = span_of(&key::table_prefix(
            self.places.reserved.data_id(*place, table),
        ));
        span.start = next.take().map_or(span.start, |next| next.0);
        let scope = ReadScope::Spans(std::slice::from_ref(&span));
        let at = instance.coordinator.read_timestamp(scope).await?;
        let view = streams::view(instance, at);
        let (places, data_id) = (Arc::clone(&self.places), table.data_id);
        let read = async move {
            let page = view.scan(span, false, PAGE_ROWS, PAGE_BYTES).await?;
            let digests = page
                .rows
                .iter()
                .map(|it| places.digest(data_id, &it.0, &it.1));
            let bytes: usize = page.rows.iter().map(|it| it.0.len() + it.1.len()).sum();
            Ok((digests.fold(0, u64::wrapping_add), bytes, page.resume))
        };
        let (more, bytes, resume) = super::apart(&instance.env, read).await?;
        (*next, *sum) = (resume.map(StoredKey), sum.wrapping_add(more));
        if next.is_none() {
            let parts = self.files.iter().flat_map(|(_, file)| &file.parts);
            let own = parts.filter(|(part, _)| part.0 == table.data_id && has_index(table, part.1));
            if own.fold(0, |all, (_, sum)| u64::wrapping_add(all, *sum)) != *sum {
                let message = format!("table \"{}\" differs from its backup", table.name);
                return Err(Error::corrupt(message).detail("The checksums of its rows differ."));
            }
            (*place, *sum) = (*place + 1, 0);
        }
        Ok(Step::Moved(bytes as u64))
    }

    /// Writes all definitions. Gives what is to be said of them.
    async fn publish(
        &self,
        instance: &Instance,
        request: &RestoreRequest,
        plan: &Plan,
        txn: &mut Transaction,
    ) -> Result<Vec<String>> {
        let (before, _) = bind(instance, &self.selection, request, plan.reserved).await?;
        for oid in &before.found {
            store::refresh(txn, *oid, LockMode::Update, WAIT).await?;
        }
        // What was found cannot change any more.
        let (binding, here) = bind(instance, &self.selection, request, plan.reserved).await?;
        if binding.found != before.found {
            let message = "definitions have changed during the last step of a restore";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        if binding.databases() != plan.databases {
            let message = "a database was made or dropped while it was being restored";
            return Err(Error::new(SqlState::OBJECT_IN_USE, message));
        }
        for descriptor in &binding.removed {
            for key in store::names_of(descriptor) {
                ledger::remove(txn, key).await?;
            }
            store::delete(txn, descriptor_oid(descriptor))?;
        }
        for descriptor in &binding.descriptors {
            for (key, oid, taken) in claims(descriptor) {
                // A name that is free in a new schema or database stays so: nobody knows of that.
                if is_known(descriptor, &here) {
                    let holder = store::lock_name(txn, &key, WAIT).await?;
                    holder
                        .filter(|it| *it != oid)
                        .map_or(Ok(()), |_| Err(taken))?;
                }
                store::write_name(txn, key, oid)?;
            }
            store::write(txn, descriptor)?;
        }
        write_rules(&binding, &here, txn)?;
        for descriptor in &self.selection.descriptors {
            if let Descriptor::Sequence(it) = descriptor
                && let Some(state) =
                    (self.selection.rows).get(&store::sequence_key(it.oid, it.generation)[..])
            {
                let key = store::sequence_key(binding.id(it.oid), it.generation);
                txn.put(key, state.clone())?;
            }
        }
        let slots = crate::streams::slots::all(instance.coordinator.shards()).await?;
        let mut notes = binding.notes;
        let is_streamed = |it: &Descriptor| matches!(it, Descriptor::Table(table) if slots.iter().any(|slot| slot.database == table.database));
        if binding.descriptors.iter().any(is_streamed) {
            notes.push(
                "Its rows are not sent to the replication slots of their database.".to_owned(),
            );
        }
        Ok(notes)
    }
}

/// One step of having all deleted that a restore has written.
pub(super) async fn undo(restore: &Restore, txn: &mut Transaction) -> Result<Step> {
    let Some(plan) = &restore.plan else {
        return Ok(Step::Last);
    };
    txn.begin_statement(ReadScope::All).await?;
    // A database whose large objects are of this restore alone: it was new, or empty.
    for database in plan.databases.iter().filter(|_| plan.has_large_objects) {
        for mut span in large_objects::spans(Some(*database)) {
            loop {
                let page = txn.scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES).await?;
                if !page.rows.is_empty() {
                    (page.rows.into_iter()).try_for_each(|(key, ..)| txn.delete(key))?;
                    return Ok(Step::Moved(0));
                }
                let Some(resume) = page.resume else { break };
                span.start = resume;
            }
        }
    }
    // The backup, which says where each table lies, may be out of reach.
    for id in plan.reserved.data..plan.reserved.data + plan.tables {
        for id in [id, id | key::FIRST_SEPARATE_TABLE_ID] {
            txn.delete(rule_key(id))?;
            txn.put(store::dropped_span_key(id), Vec::new())?;
        }
    }
    Ok(Step::Last)
}

/// Restored rows must be newer than all timestamps that index entries name.
async fn wait_until(instance: &Instance, at: u64) -> Result<()> {
    let now_millis = instance.physical_time().millis();
    let ahead = Duration::from_millis((Timestamp(at).millis() + 1).saturating_sub(now_millis));
    if ahead > MAX_AHEAD {
        let message = format!("the backup is of {}, which has not come yet", time_text(at));
        let error = Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        return Err(error.hint("Set the clock of this cluster."));
    }
    instance.env.clock.sleep(ahead).await;
    Ok(())
}

async fn reserve(instance: &Instance, selection: &Selection) -> Result<Reserved> {
    let (objects, tables) = (selection.object_ids.len(), selection.tables.len());
    let first_row_id = crate::catalog::ids::next_row_id(|key| selection.rows.get(key).cloned());
    let ids = &instance.ids;
    let (objects, data) = ids.reserve_runs(objects as u32, tables as u32).await?;
    ids.skip_row_ids_below(first_row_id).await?;
    Ok(Reserved { objects, data })
}

/// In the catalog as it is now, which is given too.
async fn bind(
    instance: &Instance,
    selection: &Arc<Selection>,
    request: &RestoreRequest,
    reserved: Reserved,
) -> Result<(Binding, Arc<Catalog>)> {
    instance.see_definitions().await?;
    let (here, selection) = (instance.catalog.current(), Arc::clone(selection));
    let request = request.clone();
    let work = async move { Ok((Binding::new(&selection, &request, reserved, &here)?, here)) };
    super::apart(&instance.env, work).await
}

/// Refuses now what the last step would refuse, and has the tables' shards made while their rows come.
async fn prepare(
    instance: &Instance,
    binding: &Binding,
    here: &Catalog,
    txn: &mut Transaction,
) -> Result<()> {
    let view = streams::view(
        instance,
        instance.coordinator.read_timestamp(ReadScope::All).await?,
    );
    for descriptor in binding.descriptors.iter().filter(|it| is_known(it, here)) {
        for (key, oid, taken) in claims(descriptor) {
            if (view.get(&key).await?).is_some_and(|holder| holder[..] != oid.to_be_bytes()) {
                return Err(taken);
            }
        }
        if let Descriptor::Database(database) = descriptor {
            // Under its lock, so that of two restores into one empty database the later sees the other.
            store::refresh(txn, database.oid, LockMode::Update, WAIT).await?;
            let entries = ledger::entries(&view.shards).await?;
            if entries.iter().any(|it| restores_into(it, database.oid)) {
                let message = format!("database \"{}\" is being restored", database.name);
                return Err(Error::new(SqlState::OBJECT_IN_USE, message));
            }
            let mut pages = view.clone().pages(large_objects::spans(Some(database.oid)));
            while let Some(page) = pages.try_next().await? {
                if !page.rows.is_empty() {
                    return Err(not_empty(&database.name));
                }
            }
        }
    }
    write_rules(binding, here, txn)
}

fn restores_into(entry: &Entry, database: ObjectId) -> bool {
    matches!(&entry.task, Task::Restore(it) if entry.end.is_none()
        && it.plan.as_ref().is_some_and(|plan| plan.databases.contains(&database)))
}

/// Whether its names are in a place that this cluster has already.
fn is_known(descriptor: &Descriptor, here: &Catalog) -> bool {
    match descriptor {
        Descriptor::Table(it) => here.schema(it.schema).is_some(),
        Descriptor::Sequence(it) => here.schema(it.schema).is_some(),
        Descriptor::Role(_) | Descriptor::Database(_) => true,
        Descriptor::Schema(it) => here.database(it.database).is_some(),
        // These come only with their database. If that was there, it is empty, and its schema is locked.
        _ => false,
    }
}

pub(super) fn write_rules(binding: &Binding, here: &Catalog, txn: &mut Transaction) -> Result<()> {
    let mut catalog = here.clone();
    let all = binding.descriptors.iter();
    for database in all.filter(|it| matches!(it, Descriptor::Database(_))) {
        catalog.put(database.clone());
    }
    for descriptor in &binding.descriptors {
        if let Descriptor::Table(table) = descriptor {
            let rule = table.rule(&catalog)?;
            if !rule.is_empty() {
                txn.put(rule_key(table.data_id), rule.encode())?;
            }
        }
    }
    Ok(())
}

/// The files of a chain that have one of these parts, in their order.
fn files_with(chain: &[Index], is_wanted: impl Fn(Part) -> bool) -> Vec<(String, DataFile)> {
    let mut files = Vec::new();
    for index in chain {
        let wanted = index.files.iter();
        let wanted = wanted.filter(|file| file.parts.iter().any(|(part, _)| is_wanted(*part)));
        files.extend(wanted.map(|file| (index.summary.name.clone(), file.clone())));
    }
    files
}
