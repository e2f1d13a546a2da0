//! The catalog's rows: where descriptors, names and counters are kept.
//!
//! System rows are ordinary MVCC rows, so DDL commits and rolls back like any other write. Their
//! key prefixes use data ids below [`FIRST_USER_DATA_ID`]:
//!
//! | data id | key | value |
//! | --- | --- | --- |
//! | 1 | object id | the [`Descriptor`] as JSON |
//! | 2 | counter | the next free number |
//! | 3 | sequence's object id, generation | [`super::sequences`] state |
//! | 4 | data id | empty: rows under this data id are waiting to be deleted |
//! | 5 | namespace, name | the object id that has the name |
//! | 6 | data id | what the table asks of its shards: [`sharding::TableRule`] |
//! | 7 | job's id | the [`crate::jobs::Job`] as JSON |
//! | 11 | a temporary schema's object id | empty: written again and again while its session lives |
//! | 20 | lane | the newest notifications there: [`crate::notify`] |
//! | 21 | part, data id | [`crate::statistics`] |
//! | 34 | identifier | a prepared transaction: [`txn::two_phase`] |
//! | 40 | name | a replication slot as JSON: [`crate::streams`] |
//! | 41 | kind, id or name | backups, restores and their schedules: [`crate::backup`] |
//! | 42 | lane | the newest messages there: [`crate::streams`] |
//! | 43 | | the keys that were last lost with abandoned nodes, as JSON |
//!
//! A name row is what keeps two transactions from making the same name: whoever creates, renames or
//! drops an object locks its name row first and reads the newest version under the lock. In the same
//! way, whoever changes an object locks and reads its descriptor row ([`refresh`]), so a change
//! always builds on the newest committed one, however old the transaction's picture is.

use super::Catalog;
use super::descriptor::*;
use super::shared::CatalogChange;
use crate::access::roles::DATABASE_OWNER;
use crate::access::{Grants, Privileges};
use crate::context::ReadView;
use bytes::Bytes;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use txn::history::HistoryRequest;
use txn::kv::{Changes, LockMode, ScanRequest, Shards, Span, WaitPolicy};
use txn::{Coordinator, Isolation, LockedRow, Transaction};
use types::{Error, Result, SqlState, Timestamp, key};

/// A catalog of up to so many objects is read whole after a definition at another gateway, and so is one of which more have changed.
const SCANNED_OBJECTS: usize = 128;

/// Data ids below this belong to the system.
pub const FIRST_USER_DATA_ID: u32 = key::FIRST_USER_TABLE_ID;

const DESCRIPTORS: u32 = key::CATALOG_TABLE_ID;
const COUNTERS: u32 = 2;
const SEQUENCES: u32 = 3;
const DROPPED_SPANS: u32 = key::DROPPED_TABLE_ID;
const NAMES: u32 = 5;
const JOBS: u32 = 7;
const TEMPORARY_SCHEMAS: u32 = 11;
pub(crate) const NOTIFICATIONS: u32 = 20;
pub(crate) const STATISTICS: u32 = 21;
pub(crate) const SLOTS: u32 = 40;
pub(crate) const BACKUPS: u32 = 41;
pub(crate) const MESSAGES: u32 = 42;
pub(crate) const LOSSES: u32 = 43;
pub(crate) const TRANSACTION_IDS: u32 = 67;
/// Those that a backup has. A restore makes names and rules anew.
pub(crate) const BACKED_UP: [u32; 3] = [DESCRIPTORS, COUNTERS, SEQUENCES];

/// Rows in one page when the catalog is read; bounds the memory of a page, not of the catalog.
const PAGE_ROWS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// Object id of the owner of built-in objects.
pub const BOOTSTRAP_ROLE_OID: ObjectId = 10;
const POSTGRES_ROLE_OID: ObjectId = 9;
pub const TEMPLATE1_OID: ObjectId = 1;
pub const TEMPLATE0_OID: ObjectId = 4;
const POSTGRES_DATABASE_OID: ObjectId = 5;
const DEFAULT_DATABASE_OID: ObjectId = 6;
/// Object id of `public` in the default database.
pub const PUBLIC_SCHEMA_OID: ObjectId = 2200;

pub(crate) fn system_key(data_id: u32, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(key::INDEX_PREFIX_LEN + rest.len());
    key.extend_from_slice(&key::index_prefix(data_id, PRIMARY_INDEX_ID));
    key.extend_from_slice(rest);
    key
}

pub fn descriptor_key(oid: ObjectId) -> Vec<u8> {
    system_key(DESCRIPTORS, &oid.to_be_bytes())
}

pub(super) fn counter_key(counter: u8) -> Vec<u8> {
    system_key(COUNTERS, &[counter])
}

/// The state row of one generation of a sequence.
pub fn sequence_key(oid: ObjectId, generation: u32) -> Vec<u8> {
    let mut rest = [0; 8];
    rest[..4].copy_from_slice(&oid.to_be_bytes());
    rest[4..].copy_from_slice(&generation.to_be_bytes());
    system_key(SEQUENCES, &rest)
}

/// Those of all its generations.
pub fn sequence_rows(oid: ObjectId) -> Span {
    span_of(&system_key(SEQUENCES, &oid.to_be_bytes()))
}

pub fn dropped_span_key(data_id: u32) -> Vec<u8> {
    key::dropped_span_key(data_id)
}

pub fn temporary_key(schema: ObjectId) -> Vec<u8> {
    system_key(TEMPORARY_SCHEMAS, &schema.to_be_bytes())
}

/// The temporary schemas, each with the timestamp of its session's last sign of life.
pub async fn temporary_schemas(
    shards: &Arc<dyn Shards>,
    at: Timestamp,
) -> Result<Vec<(ObjectId, Timestamp)>> {
    let mut found = Vec::new();
    let span = span_of(&key::table_prefix(TEMPORARY_SCHEMAS));
    for_each_row(shards, span, at, |key, _, written_at| {
        found.push((described(key)?, written_at));
        Ok(())
    })
    .await?;
    Ok(found)
}

pub fn job_key(id: ObjectId) -> Vec<u8> {
    system_key(JOBS, &id.to_be_bytes())
}

/// All keys of the rows of [`job_key`].
pub fn jobs() -> Span {
    span_of(&key::table_prefix(JOBS))
}

/// All keys of the rows of [`dropped_span_key`].
pub fn dropped_spans() -> Span {
    span_of(&key::table_prefix(DROPPED_SPANS))
}

/// The data id that a key of [`dropped_spans`] names.
pub fn dropped_data_id(row_key: &[u8]) -> Option<u32> {
    let (_, _, rest) = key::split_index_prefix(row_key)?;
    Some(u32::from_be_bytes(rest.try_into().ok()?))
}

/// Kinds of names that must be unique within a parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// Parent: 0.
    Role = 1,
    /// Parent: 0.
    Database = 2,
    /// Parent: the database.
    Schema = 3,
    /// Tables, indexes, views and sequences. Parent: the schema.
    Relation = 4,
    /// Parent: the schema.
    Type = 5,
    /// With the types of its inputs. Parent: the schema.
    Routine = 7,
}

pub fn name_key(kind: NameKind, parent: ObjectId, name: &str) -> Vec<u8> {
    let mut rest = Vec::with_capacity(5 + name.len());
    rest.push(kind as u8);
    rest.extend_from_slice(&parent.to_be_bytes());
    rest.extend_from_slice(name.as_bytes());
    system_key(NAMES, &rest)
}

/// The name in a [`name_key`]; that of a routine without its types.
pub fn name_in_key(key: &[u8]) -> Option<&str> {
    let rest = key.strip_prefix(&system_key(NAMES, &[])[..])?;
    let name = std::str::from_utf8(rest.get(1 + size_of::<ObjectId>()..)?).ok()?;
    name.split('\0').next()
}

/// The object of a [`descriptor_key`].
pub fn object_in_key(key: &[u8]) -> Option<ObjectId> {
    let rest = key.strip_prefix(&system_key(DESCRIPTORS, &[])[..])?;
    Some(ObjectId::from_be_bytes(rest.try_into().ok()?))
}

/// All keys that start with `prefix`.
pub fn span_of(prefix: &[u8]) -> Span {
    let end = key::prefix_end(prefix).unwrap_or_else(|| vec![0xff; prefix.len() + 1]);
    Span {
        start: Bytes::copy_from_slice(prefix),
        end: end.into(),
    }
}

/// Writes the descriptor's row. The caller holds its lock, or has just given it its object id.
pub fn write(txn: &mut Transaction, descriptor: &Descriptor) -> Result<()> {
    let json = serde_json::to_vec(descriptor)
        .map_err(|error| Error::internal(format!("descriptor cannot be written: {error}")))?;
    txn.put(descriptor_key(super::descriptor_oid(descriptor)), json)
}

pub fn delete(txn: &mut Transaction, oid: ObjectId) -> Result<()> {
    txn.delete(descriptor_key(oid))
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Descriptor> {
    let unreadable = |error| Error::corrupt(format!("descriptor cannot be read: {error}"));
    let mut descriptor = serde_json::from_slice(bytes).map_err(unreadable)?;
    if let Descriptor::Schema(schema) = &mut descriptor
        && schema.name == "public"
    {
        // One from before there were privileges stays open to all roles.
        let stored: serde_json::Value = serde_json::from_slice(bytes).map_err(unreadable)?;
        if stored["Schema"]["grants"].is_null() {
            schema.grants =
                Grants::of_public_schema(schema.owner, Privileges::USAGE | Privileges::CREATE);
        }
    }
    Ok(descriptor)
}

/// An object's descriptor as it was.
pub async fn read(
    shards: &Arc<dyn Shards>,
    oid: ObjectId,
    at: Timestamp,
) -> Result<Option<Descriptor>> {
    let found = shards.get(&descriptor_key(oid), at).await?;
    found.map(|(bytes, _)| decode(&bytes)).transpose()
}

/// Locks an object's descriptor and returns its newest committed state (or the transaction's own):
/// `None` if it was dropped meanwhile.
pub async fn refresh(
    txn: &mut Transaction,
    oid: ObjectId,
    mode: LockMode,
    policy: WaitPolicy,
) -> Result<Option<Descriptor>> {
    match txn.lock_and_get(&descriptor_key(oid), mode, policy).await? {
        LockedRow::Unchanged(value) | LockedRow::Changed(value) => {
            value.map(|bytes| decode(&bytes)).transpose()
        }
        LockedRow::Skipped => Ok(None),
    }
}

/// Locks a name and tells which object has it.
pub async fn lock_name(
    txn: &mut Transaction,
    key: &[u8],
    policy: WaitPolicy,
) -> Result<Option<ObjectId>> {
    match txn.lock_and_get(key, LockMode::Update, policy).await? {
        LockedRow::Unchanged(Some(value)) | LockedRow::Changed(Some(value)) => {
            let bytes: [u8; 4] = value
                .as_ref()
                .try_into()
                .map_err(|_| Error::corrupt("a name row does not hold an object id"))?;
            Ok(Some(ObjectId::from_be_bytes(bytes)))
        }
        _ => Ok(None),
    }
}

/// Gives a name, which the caller has locked, to an object.
pub fn write_name(txn: &mut Transaction, key: Vec<u8>, oid: ObjectId) -> Result<()> {
    txn.put(key, oid.to_be_bytes().to_vec())
}

/// The whole catalog as of a view.
pub async fn load(view: &ReadView) -> Result<Catalog> {
    let mut catalog = Catalog::default();
    let mut span = span_of(&key::table_prefix(DESCRIPTORS));
    loop {
        let page = view
            .scan(span.clone(), false, PAGE_ROWS, PAGE_BYTES)
            .await?;
        for (_, value, committed_at) in page.rows {
            catalog.put(decode(&value)?);
            catalog.note_commit(committed_at);
        }
        match page.resume {
            Some(resume) => span.start = resume,
            None => return Ok(catalog),
        }
    }
}

/// Shows all rows of a span, with the timestamps of their commits.
pub(crate) async fn for_each_row(
    shards: &Arc<dyn Shards>,
    mut span: Span,
    at: Timestamp,
    mut show: impl FnMut(&Bytes, &Bytes, Timestamp) -> Result<()>,
) -> Result<()> {
    loop {
        let page = shards.scan(ScanRequest {
            span: span.clone(),
            at,
            reverse: false,
            limit: PAGE_ROWS,
            limit_bytes: PAGE_BYTES,
        });
        let page = page.await?;
        for (key, value, committed_at) in &page.rows {
            show(key, value, *committed_at)?;
        }
        match page.resume {
            Some(resume) => span.start = resume,
            None => return Ok(()),
        }
    }
}

/// How the catalog at `at` differs from a picture that holds every definition committed at or below
/// `as_of`, each change with the timestamp of its commit (of a removal: some timestamp after it, but below no later snapshot).
pub async fn changes(
    shards: &Arc<dyn Shards>,
    picture: &Catalog,
    as_of: Timestamp,
    at: Timestamp,
) -> Result<Vec<(CatalogChange, Timestamp)>> {
    let span = span_of(&system_key(DESCRIPTORS, &[]));
    let written = written_objects(shards, picture, &span, (as_of, at)).await?;
    let mut gone: BTreeSet<ObjectId> = match &written {
        Some(written) => (written.iter().copied())
            .filter(|oid| picture.descriptor(*oid).is_some())
            .collect(),
        None => picture.object_ids().collect(),
    };
    let mut changes = Vec::new();
    let mut take = |key: &[u8], value: &[u8], committed_at| {
        gone.remove(&described(key)?);
        if committed_at > as_of {
            changes.push((CatalogChange::Put(decode(value)?.into()), committed_at));
        }
        Ok(())
    };
    match written {
        Some(written) => {
            let keys = Vec::from_iter(written.into_iter().map(descriptor_key));
            let rows = try_join_all(keys.iter().map(|key| shards.get(key, at))).await?;
            for (key, row) in keys.iter().zip(rows) {
                row.map_or(Ok(()), |(value, at)| take(key, &value, at))?;
            }
        }
        None => for_each_row(shards, span, at, |key, value, at| take(key, value, at)).await?,
    }
    // Not `at`: a later snapshot may be lower, and no plan of this picture would fit it.
    let removed_by = at.min(shards.catalog_changed());
    changes.extend(
        gone.into_iter()
            .map(|oid| (CatalogChange::Remove(oid), removed_by)),
    );
    Ok(changes)
}

/// Those whose descriptors may have been written in this time. `None`: it is not known, or a scan of all costs no more.
async fn written_objects(
    shards: &Arc<dyn Shards>,
    picture: &Catalog,
    span: &Span,
    (after, upto): (Timestamp, Timestamp),
) -> Result<Option<BTreeSet<ObjectId>>> {
    if picture.object_ids().nth(SCANNED_OBJECTS).is_none() {
        return Ok(None);
    }
    let location = shards.locate(span, upto);
    // The lease holder may be far away, or cut off.
    if location.is_near && location.holder.is_some() {
        return Ok(None);
    }
    match shards.ask_changes(span, after, upto).await {
        Changes::Keys(keys) if keys.len() <= SCANNED_OBJECTS => {
            let objects = keys.iter().map(|(_, key)| described(key));
            objects.collect::<Result<_>>().map(Some)
        }
        _ => Ok(None),
    }
}

/// A picture that holds every definition up to `at`, without the later ones. Its roles stay as they are.
pub async fn rewind(
    shards: &Arc<dyn Shards>,
    picture: &Arc<Catalog>,
    at: Timestamp,
) -> Result<Arc<Catalog>> {
    if picture.newest() <= at {
        return Ok(Arc::clone(picture));
    }
    let span = span_of(&key::table_prefix(DESCRIPTORS));
    let mut request = HistoryRequest::new(vec![span], at, picture.newest());
    let mut changed = BTreeSet::new();
    loop {
        let page = shards.history(&request).await?;
        changed.extend(page.changes.into_iter().map(|it| it.key));
        match page.resume {
            Some(resume) => request.resume(resume),
            None => break,
        }
    }
    let mut changes = Vec::new();
    for key in changed {
        let oid = described(&key)?;
        match read(shards, oid, at).await? {
            Some(Descriptor::Role(_)) => {}
            Some(descriptor) => changes.push(CatalogChange::Put(descriptor.into())),
            None if picture.role(oid).is_some() => {}
            None => changes.push(CatalogChange::Remove(oid)),
        }
    }
    let mut catalog = Catalog::clone(picture);
    catalog.apply(changes);
    Ok(Arc::new(catalog))
}

/// The object whose descriptor's key this is.
pub(crate) fn described(row_key: &[u8]) -> Result<ObjectId> {
    object_in_key(row_key).ok_or_else(|| Error::corrupt("a descriptor's key is not readable"))
}

/// Writes the roles, databases and schemas that every store has; does nothing on a store that has
/// them.
pub async fn bootstrap(coordinator: &Coordinator) -> Result<()> {
    let policy = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
    txn.begin_statement(txn::kv::ReadScope::Spans(&[])).await?;
    // Without a lock first: a node's start must not wait for a transaction that changes the role.
    if txn
        .get(&descriptor_key(BOOTSTRAP_ROLE_OID))
        .await?
        .is_some()
        || refresh(&mut txn, BOOTSTRAP_ROLE_OID, LockMode::Update, policy)
            .await?
            .is_some()
    {
        txn.rollback();
        return Ok(());
    }
    for descriptor in built_in() {
        let oid = super::descriptor_oid(&descriptor);
        for key in names_of(&descriptor) {
            lock_name(&mut txn, &key, policy).await?;
            write_name(&mut txn, key, oid)?;
        }
        txn.lock(&descriptor_key(oid), LockMode::Update, policy)
            .await?;
        write(&mut txn, &descriptor)?;
    }
    txn.commit().await?;
    Ok(())
}

/// The name rows that belong to a descriptor, in a fixed order.
pub fn names_of(descriptor: &Descriptor) -> Vec<Vec<u8>> {
    match descriptor {
        Descriptor::Role(role) => vec![name_key(NameKind::Role, 0, &role.name)],
        Descriptor::Database(database) => vec![name_key(NameKind::Database, 0, &database.name)],
        Descriptor::Schema(schema) => {
            vec![name_key(NameKind::Schema, schema.database, &schema.name)]
        }
        Descriptor::View(view) => vec![name_key(NameKind::Relation, view.schema, &view.name)],
        Descriptor::Routine(it) => vec![name_key(NameKind::Routine, it.schema, &it.identity())],
        Descriptor::Type(named) => vec![name_key(NameKind::Type, named.schema, &named.name)],
        Descriptor::Sequence(sequence) => {
            vec![name_key(
                NameKind::Relation,
                sequence.schema,
                &sequence.name,
            )]
        }
        Descriptor::Table(table) => {
            let mut keys = vec![name_key(NameKind::Relation, table.schema, &table.name)];
            for (name, _) in super::table_index_names(table) {
                keys.push(name_key(NameKind::Relation, table.schema, name));
            }
            keys
        }
    }
}

fn built_in() -> Vec<Descriptor> {
    let role = |oid, name: &str| {
        Descriptor::Role(Role {
            oid,
            name: name.into(),
            superuser: true,
            can_login: true,
            password: None,
            create_database: true,
            create_role: true,
            replication: true,
            bypass_row_security: true,
            ..Role::default()
        })
    };
    let database = |oid, name: &str, template, comment: &str| {
        Descriptor::Database(Database {
            oid,
            name: name.into(),
            owner: BOOTSTRAP_ROLE_OID,
            grants: Default::default(),
            comment: Some(comment.into()),
            template,
            extensions: Default::default(),
            collations: Vec::new(),
            lesser: Vec::new(),
            publications: Vec::new(),
            replication_factor: None,
            regions: Default::default(),
            connection_limit: None,
            refuses_connections: false,
            locale: Default::default(),
        })
    };
    let public = |oid, database| {
        Descriptor::Schema(Schema {
            oid,
            database,
            name: "public".into(),
            owner: DATABASE_OWNER,
            grants: Grants::of_public_schema(DATABASE_OWNER, Privileges::USAGE),
            comment: Some("standard public schema".into()),
        })
    };
    vec![
        role(BOOTSTRAP_ROLE_OID, SUPERUSER),
        role(POSTGRES_ROLE_OID, "postgres"),
        database(
            DEFAULT_DATABASE_OID,
            DEFAULT_DATABASE,
            false,
            "default database",
        ),
        database(
            POSTGRES_DATABASE_OID,
            "postgres",
            false,
            "default administrative connection database",
        ),
        database(
            TEMPLATE1_OID,
            "template1",
            true,
            "default template for new databases",
        ),
        database(
            TEMPLATE0_OID,
            "template0",
            true,
            "unmodifiable empty database",
        ),
        public(PUBLIC_SCHEMA_OID, DEFAULT_DATABASE_OID),
        public(PUBLIC_SCHEMA_OID + 1, POSTGRES_DATABASE_OID),
        public(PUBLIC_SCHEMA_OID + 2, TEMPLATE1_OID),
        public(PUBLIC_SCHEMA_OID + 3, TEMPLATE0_OID),
    ]
}

/// PostgreSQL's error for a name that is taken.
pub fn name_taken(kind: NameKind, name: &str) -> Error {
    let (state, what) = match kind {
        NameKind::Role => (SqlState::DUPLICATE_OBJECT, "role"),
        NameKind::Database => (SqlState::DUPLICATE_DATABASE, "database"),
        NameKind::Schema => (SqlState::DUPLICATE_SCHEMA, "schema"),
        NameKind::Relation => (SqlState::DUPLICATE_TABLE, "relation"),
        NameKind::Type => (SqlState::DUPLICATE_OBJECT, "type"),
        NameKind::Routine => {
            let name = name.split('\0').next().unwrap_or(name);
            return Error::new(
                SqlState::DUPLICATE_FUNCTION,
                format!("function \"{name}\" already exists with same argument types"),
            );
        }
    };
    Error::new(state, format!("{what} \"{name}\" already exists"))
}
