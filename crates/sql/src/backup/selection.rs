//! What a restore is about: the backup, the moment, and the definitions of that moment. Every owner of the job finds the same.

use super::archive::{Archive, Backups};
use super::format::{Record, Summary, time_text};
use super::invalid;
use super::naming::Naming;
use super::renumbering::renumbered;
use super::request::{Object, RestoreRequest};
use crate::catalog::descriptor::*;
use crate::catalog::{Catalog, Relation, descriptor_oid, store};
use crate::jobs::work::StoredKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use txn::kv::{Key, Value};
use types::{Error, Result, SqlState, Timestamp, key};

/// Says which records of a chain count, when it is shown all of them in their order.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Replay {
    pub at: u64,
    /// The last record that counted. The older versions of its key may go on in the next file.
    last: Option<(StoredKey, u64)>,
}

/// See the module.
pub(super) struct Selection {
    /// All definitions of the backup, and the other rows of the system's that it has.
    pub catalog: Catalog,
    pub rows: BTreeMap<Key, Value>,
    /// The roles come with their attributes and memberships.
    pub is_cluster: bool,
    /// What is restored, but for roles, with the ids that the backup has.
    pub descriptors: Vec<Descriptor>,
    /// The roles that these need.
    pub roles: Vec<Role>,
    /// All ids that both have or name, ascending.
    pub object_ids: Vec<ObjectId>,
    /// By data id, the tables among the descriptors.
    pub tables: Vec<Table>,
    /// The same of those whose rows get other object ids.
    pub naming: BTreeMap<u32, Naming>,
    /// What does not come back as it was, in sentences.
    pub notes: Vec<String>,
}

impl Replay {
    pub fn up_to(at: u64) -> Replay {
        Replay { at, last: None }
    }

    pub fn counts(&mut self, record: &Record) -> bool {
        let is_older = |(key, at): &(StoredKey, u64)| record.at < *at && record.key == key.0;
        let counts = record.at <= self.at && !self.last.as_ref().is_some_and(is_older);
        // Only changes have older versions.
        if counts && record.at > 0 {
            self.last = Some((StoredKey(record.key.clone()), record.at));
        }
        counts
    }
}

/// The backup that a request means, and the timestamp in it.
pub(super) async fn choose(archive: &Archive, request: &RestoreRequest) -> Result<(String, u64)> {
    let Backups { whole, damaged } = match &request.backup {
        Some(name) => Backups {
            whole: Vec::from_iter(archive.manifest(name).await?.map(|it| it.summary)),
            ..Backups::default()
        },
        None => archive.backups().await?,
    };
    let has_cluster = whole.iter().any(|it| it.database.is_none());
    let chosen = choose_among(whole, request);
    let second = |name: &str| name.rsplit_once('-').map(|(second, _)| second.to_owned());
    let may_be_meant = |name: &str| match &chosen {
        // That of a cluster would go before one of a database.
        Ok(_) if request.object == Object::All && !has_cluster => true,
        Ok((own, _)) => request.as_of_micros.is_none() && second(name) >= second(own),
        Err(_) => true,
    };
    match damaged.into_iter().find(|(name, _)| may_be_meant(name)) {
        Some((_, error)) => {
            Err(error.hint("Name another: WITH (backup = '…'). SHOW BACKUPS lists them."))
        }
        None => chosen,
    }
}

fn choose_among(mut found: Vec<Summary>, request: &RestoreRequest) -> Result<(String, u64)> {
    let has_cluster = found.iter().any(|it| it.database.is_none());
    found.retain(|it| match (&request.object, &it.database) {
        (_, None) => true,
        (Object::All, Some(_)) => !has_cluster,
        (Object::Database(database) | Object::Table { database, .. }, Some(own)) => own == database,
    });
    let Some(newest) = found.last() else {
        let hint = "SHOW BACKUPS IN '…' lists what it has.";
        return Err(invalid("the location has no such backup").hint(hint));
    };
    if request.object == Object::All && found.iter().any(|it| it.database != newest.database) {
        let error = invalid("the location has backups of several databases");
        let hint = "Name one by RESTORE DATABASE, or one backup by WITH (backup = '…') or --backup. SHOW BACKUPS IN '…' lists them.";
        return Err(error.hint(hint));
    }
    let Some(micros) = request.as_of_micros else {
        return Ok((newest.name.clone(), newest.upto));
    };
    // The times that are shown of a backup have whole milliseconds, and must mean its ends.
    let millis = u64::try_from(micros / 1000).unwrap_or(0);
    let covers = |it: &&Summary| {
        (Timestamp(it.since).millis()..=Timestamp(it.upto).millis()).contains(&millis)
    };
    let Some(backup) = found.iter().find(covers) else {
        let before = found
            .iter()
            .rfind(|it| Timestamp(it.upto).millis() < millis);
        let after = found
            .iter()
            .find(|it| Timestamp(it.since).millis() > millis);
        let near = before
            .map(|it| it.upto)
            .into_iter()
            .chain(after.map(|it| it.since));
        let near = Vec::from_iter(near.map(time_text)).join(" and ");
        return Err(invalid("no backup covers this time")
            .detail(format!("The nearest that can be restored: {near}."))
            .hint("An incremental backup covers all moments since the backup before it."));
    };
    let at = match Timestamp(backup.upto).millis() == millis {
        true => backup.upto,
        false => Timestamp::from_millis(millis).prev().0.max(backup.since),
    };
    Ok((backup.name.clone(), at))
}

impl Selection {
    /// `rows`: the system's, as the backup has them at the chosen moment. `is_whole`: it is one of a cluster.
    pub fn new(rows: BTreeMap<Key, Value>, object: &Object, is_whole: bool) -> Result<Selection> {
        let (mut catalog, mut homes) = (Catalog::default(), Vec::new());
        for (_, row) in rows.iter().filter(|(key, _)| key::is_catalog_key(key)) {
            let descriptor = store::decode(row)?;
            homes.push((
                descriptor_oid(&descriptor),
                database_of(row),
                schema_of(row),
            ));
            catalog.put(descriptor);
        }
        let named = |name: &str| match catalog.database_by_name(name) {
            Some(database) => Ok(database.oid),
            None => Err(no_database(name).detail(NOT_THEN)),
        };
        let mut databases = BTreeSet::new();
        let mut chosen = Vec::new();
        match object {
            Object::All => databases.extend(catalog.databases().map(|it| it.oid)),
            Object::Database(name) => databases.extend([named(name)?]),
            Object::Table {
                database,
                schema,
                name,
                ..
            } => chosen = with_parts(&catalog, named(database)?, schema, name)?,
        }
        let root = chosen.first().copied();
        let is_lasting = |schema: ObjectId| !catalog.is_temporary_schema(schema);
        chosen.extend(homes.into_iter().filter_map(|(oid, database, schema)| {
            (databases.contains(&database?) && is_lasting(schema.unwrap_or(oid))).then_some(oid)
        }));
        let mut descriptors =
            Vec::from_iter(chosen.iter().filter_map(|it| catalog.descriptor(*it)));
        let (mut tables, mut notes) = (Vec::new(), Vec::new());
        for descriptor in &mut descriptors {
            if let Descriptor::Database(database) = descriptor {
                database.lesser.retain(|it| {
                    let table = it.statistics().and_then(|it| catalog.table(it.of_table));
                    is_lasting(it.schema) && table.is_none_or(|it| is_lasting(it.schema))
                });
            }
            if let Descriptor::Table(table) = descriptor {
                at_rest(table, &catalog, &mut notes);
                table.partition.take_if(|_| Some(table.oid) == root);
                if Some(table.oid) == root {
                    stand_alone(table, &catalog, &mut notes);
                }
                tables.push(table.clone());
            }
        }
        tables.sort_by_key(|table| table.data_id);
        let is_cluster = is_whole && *object == Object::All;
        let mut ids = BTreeSet::from_iter(chosen);
        let mut roles = Vec::new();
        for role in catalog.object_ids().filter_map(|oid| catalog.role(oid)) {
            roles.push(role_for(role, &databases, is_cluster));
        }
        let has_entries = |it: &Role| !it.settings.is_empty() || !it.default_acls.is_empty();
        let needed = roles.iter().filter(|it| is_cluster || has_entries(it));
        let needed = Vec::from_iter(needed.cloned().map(Descriptor::Role));
        for descriptor in descriptors.iter().chain(&needed) {
            renumbered(descriptor, &catalog, &mut |id| {
                ids.extend(Some(id).filter(|id| *id >= FIRST_USER_OBJECT_ID));
                id
            })?;
        }
        roles.retain(|it| is_cluster || has_entries(it) || ids.contains(&it.oid));
        Ok(Selection {
            catalog,
            rows,
            is_cluster,
            descriptors,
            roles,
            object_ids: ids.into_iter().collect(),
            naming: Naming::of(&tables, &mut notes)?,
            tables,
            notes,
        })
    }
}

const NOT_THEN: &str = "The backup does not have it at that time.";

/// A table, its partitions, and the sequences that they own.
fn with_parts(
    catalog: &Catalog,
    database: ObjectId,
    schema: &str,
    name: &str,
) -> Result<Vec<ObjectId>> {
    let found = catalog.require(database, &[], Some(schema), name);
    let table = match found.map_err(|error| error.detail(NOT_THEN))? {
        Relation::Table(table) if table.is_ordinary() => table,
        _ => {
            let message = format!("\"{name}\" is not a table");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    let mut all = vec![table.oid];
    let tree = catalog.partition_tree(&table).into_iter().map(|it| it.oid);
    all.extend(tree.filter(|oid| *oid != table.oid));
    let owned = catalog.sequences(database);
    let owned = owned.filter(|it| it.owned_by.is_some_and(|(by, _)| all.contains(&by)));
    let owned = Vec::from_iter(owned.map(|it| it.oid));
    Ok([all, owned].concat())
}

/// Cuts what ties a table to those that are not restored with it.
fn stand_alone(table: &mut Table, catalog: &Catalog, notes: &mut Vec<String>) {
    let inheritance = &mut table.inheritance;
    let children = std::mem::take(&mut inheritance.children).into_iter();
    let mut children = children.filter_map(|oid| catalog.table(oid));
    if let Some(first) = children.next() {
        notes.push(format!(
            "The tables that inherit from it, such as \"{}\", were left out with their rows.",
            first.name
        ));
    }
    let parents = inheritance.parents.drain(..);
    for parent in parents.filter_map(|oid| catalog.table(oid)) {
        notes.push(format!("It does not inherit from \"{}\".", parent.name));
    }
    inheritance.given.clear();
    // They would go on changing the table that this one may be a copy of.
    for rule in table.rules.drain(..) {
        notes.push(format!("Rule \"{}\" was left out.", rule.name));
    }
}

/// Leaves out what jobs were doing to a table, which nobody would finish, and what ties it to its cluster.
fn at_rest(table: &mut Table, catalog: &Catalog, notes: &mut Vec<String>) {
    table.successor = None;
    (table.streamed.rewritten, table.streamed.replicated) = (None, None);
    let copies = table.partition.iter().flat_map(|it| it.inherited.keys());
    let copies = BTreeSet::from_iter(copies.copied());
    // The copies that a job has finished become the partition's own.
    if let Some(partition) = &mut table.partition
        && let Some(parent) = catalog.table(partition.parent)
    {
        let is_unfinished = |oid| parent.indexes.iter().any(|it| it.oid == oid && !it.valid);
        (partition.inherited).retain(|_, original| !is_unfinished(*original));
    }
    // The index that one was to replace is whole.
    (table.indexes).retain(|index| index.vector().is_none_or(|it| it.replaces.is_none()));
    table.indexes.retain_mut(|index| {
        if !index.becomes_primary && (index.valid || !index.ready) {
            return true;
        }
        // This is also how REINDEX has an old one. It stays as after a failed build, without the entries that it had so far.
        let may_be_old = index.kind == IndexKind::Inverted
            || crate::overlap::is_method(&index.method) && index.exclusion().is_none();
        let is_in_tree = table.partitioning.is_some() || copies.contains(&index.oid);
        let stays = may_be_old && !is_in_tree && table.next_index_id < u16::MAX;
        if stays {
            (index.id, index.ready) = (table.next_index_id, false);
            table.next_index_id += 1;
        }
        let fate = if stays {
            "needs REINDEX"
        } else {
            "was left out"
        };
        notes.push(format!(
            "Index \"{}\" was being built, and {fate}.",
            index.name
        ));
        stays
    });
    for index in &mut table.indexes {
        if let IndexKind::Vector(vector) = &mut index.kind {
            vector.complete_since = None;
        }
    }
}

/// What is restored of a role. Unless the whole cluster is, that gives nobody a way to log in.
fn role_for(role: &Role, databases: &BTreeSet<ObjectId>, is_cluster: bool) -> Role {
    let mut kept = match is_cluster {
        true => role.clone(),
        false => Role {
            oid: role.oid,
            name: role.name.clone(),
            settings: role.settings.clone(),
            default_acls: role.default_acls.clone(),
            ..Role::default()
        },
    };
    let is_restored = |database: Option<ObjectId>| {
        database.map_or(is_cluster, |database| databases.contains(&database))
    };
    kept.settings.retain(|it| is_restored(it.database));
    kept.default_acls
        .retain(|it| is_restored(Some(it.database)));
    kept
}

/// Where a stored descriptor of any kind says that it is.
#[derive(Deserialize)]
struct Home {
    oid: ObjectId,
    database: Option<ObjectId>,
    schema: Option<ObjectId>,
}

fn home(descriptor: &[u8]) -> Option<(String, Home)> {
    let kinds = serde_json::from_slice::<BTreeMap<String, Home>>(descriptor);
    kinds.ok()?.pop_first()
}

/// The database that a stored descriptor is, or is in.
pub(super) fn database_of(descriptor: &[u8]) -> Option<ObjectId> {
    let (kind, home) = home(descriptor)?;
    home.database.or((kind == "Database").then_some(home.oid))
}

fn schema_of(descriptor: &[u8]) -> Option<ObjectId> {
    home(descriptor)?.1.schema
}

pub(crate) fn no_database(name: &str) -> Error {
    let message = format!("database \"{name}\" does not exist");
    Error::new(SqlState::INVALID_CATALOG_NAME, message)
}
