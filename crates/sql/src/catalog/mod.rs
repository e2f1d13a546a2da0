//! The catalog: what objects exist, as descriptors, and how names find them.
//!
//! [`Catalog`] is an immutable picture of all descriptors. The store's picture is shared by all
//! sessions; a transaction that runs DDL works on a copy of its own, which replaces the shared one
//! when it commits. Copies share nearly everything ([`id_map`]), and what the common definitions ask of other objects is looked up
//! (`lookups`), so that their cost hardly grows with the catalog.

pub mod collations;
pub mod descriptor;
pub mod domains;
pub mod editions;
pub mod event_triggers;
pub mod exclusion;
pub mod extensions;
pub mod foreign;
pub mod id_map;
pub mod ids;
pub mod inheritance;
pub mod lesser;
pub mod locale;
pub mod locality;
mod lookups;
pub(crate) mod named_types;
mod newer;
pub mod partitions;
pub mod polymorphic;
pub mod publications;
pub mod reads;
mod relation_names;
pub mod replicated;
pub mod routines;
pub mod row_types;
pub mod rules;
pub mod search;
pub mod sequences;
pub mod sharding;
pub mod shared;
pub mod store;
pub mod temporary;
pub mod temporary_ids;
pub mod xmin;

use crate::access::roles;
use crate::ddl::{is_built_in_schema, schema_missing};
use descriptor::*;
use id_map::IdMap;
use imbl::{OrdMap, OrdSet};
use lookups::{Key, Lookups};
use reads::{Read, note};
use relation_names::RelationNames;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::packed::id_snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT};
use types::{Error, Result, SqlState, Timestamp};

/// Anything that lives in a schema's relation namespace.
#[derive(Clone, Debug)]
pub enum Relation {
    Table(Arc<Table>),
    View(Arc<View>),
    Sequence(Arc<Sequence>),
    /// An index, with the table that it belongs to.
    Index(Arc<Table>, ObjectId),
}

impl Relation {
    pub fn schema(&self) -> ObjectId {
        match self {
            Relation::Table(table) | Relation::Index(table, _) => table.schema,
            Relation::View(view) => view.schema,
            Relation::Sequence(sequence) => sequence.schema,
        }
    }

    /// What messages call it.
    pub fn kind(&self) -> &'static str {
        match self {
            Relation::Table(table) => table.kind(),
            Relation::View(_) => "view",
            Relation::Sequence(_) => "sequence",
            Relation::Index(..) => "index",
        }
    }

    pub fn oid(&self) -> ObjectId {
        match self {
            Relation::Table(t) => t.oid,
            Relation::View(v) => v.oid,
            Relation::Sequence(s) => s.oid,
            Relation::Index(_, oid) => *oid,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Catalog {
    roles: IdMap<Arc<Role>>,
    databases: IdMap<Arc<Database>>,
    schemas: IdMap<Arc<Schema>>,
    tables: IdMap<Arc<Table>>,
    views: IdMap<Arc<View>>,
    /// The queries of materialized views, under the object ids of their tables.
    materialized: IdMap<Arc<View>>,
    sequences: IdMap<Arc<Sequence>>,
    types: IdMap<Arc<NamedType>>,
    routines: IdMap<Arc<routines::Routine>>,
    lookups: Lookups,
    /// Indexes have a name and an object id of their own.
    relation_names: RelationNames,
    /// Index object id → its table's.
    index_tables: OrdMap<ObjectId, ObjectId>,
    /// The same for constraints.
    constraint_tables: OrdMap<ObjectId, ObjectId>,
    /// Referenced table → referencing tables.
    referencing: OrdMap<ObjectId, Vec<ObjectId>>,
    /// Tables with a column for snapshots of transaction ids, each behind its database.
    snapshot_tables: OrdSet<(ObjectId, ObjectId)>,
    /// Tables whose row types are, or once were, those of columns.
    column_types: BTreeSet<ObjectId>,
    newest: Timestamp,
    last_changes: editions::LastChanges,
    /// The highest number that those have had. Pictures with the same one have the same descriptors.
    last_change: u64,
}

impl Catalog {
    /// The newest commit whose definitions are in here: a snapshot below it does not hold all that the
    /// picture promises, such as entries of an index.
    pub fn newest(&self) -> Timestamp {
        self.newest
    }

    /// Whether a table of the database has a column of type `pg_snapshot` or `txid_snapshot`.
    pub fn stores_snapshots(&self, database: ObjectId) -> bool {
        let own = (database, ObjectId::MIN)..=(database, ObjectId::MAX);
        !self.snapshot_tables.is_empty() && self.snapshot_tables.range(own).next().is_some()
    }

    /// About what a copy takes beside the descriptors, once it shares no pages.
    pub fn copy_bytes(&self) -> usize {
        const BYTES_PER_OBJECT: usize = 32;
        let relations = self.tables.len() + self.views.len() + self.sequences.len();
        (relations + self.types.len() + 2 * self.routines.len()) * BYTES_PER_OBJECT
    }

    /// Something in here was committed at the timestamp.
    pub fn note_commit(&mut self, at: Timestamp) {
        self.newest = self.newest.max(at);
    }

    /// Adds the descriptor, or replaces the one of the same object id.
    pub fn put(&mut self, descriptor: Descriptor) {
        let oid = descriptor_oid(&descriptor);
        self.relisting(oid, |catalog| {
            catalog.take_out(oid);
            catalog.take_in(descriptor);
        });
    }

    fn take_in(&mut self, mut descriptor: Descriptor) {
        self.note_put(&descriptor);
        self.renew_types(&mut descriptor);
        match descriptor {
            Descriptor::Role(role) => {
                self.roles.insert(role.oid, Arc::new(role));
            }
            Descriptor::Database(database) => {
                self.databases.insert(database.oid, Arc::new(database));
            }
            Descriptor::Schema(schema) => {
                self.schemas.insert(schema.oid, Arc::new(schema));
            }
            Descriptor::Routine(routine) => self.routines.insert(routine.oid, Arc::new(routine)),
            Descriptor::Type(named) => {
                self.types.insert(named.oid, Arc::new(named));
            }
            Descriptor::View(view) => {
                self.relation_names.claim(view.schema, &view.name, view.oid);
                self.views.insert(view.oid, Arc::new(view));
            }
            Descriptor::Sequence(sequence) => {
                self.relation_names
                    .claim(sequence.schema, &sequence.name, sequence.oid);
                self.sequences.insert(sequence.oid, Arc::new(sequence));
            }
            Descriptor::Table(table) => {
                self.relation_names
                    .claim(table.schema, &table.name, table.oid);
                for (name, oid) in table_index_names(&table) {
                    self.relation_names.claim(table.schema, name, oid);
                    self.index_tables.insert(oid, table.oid);
                }
                for key in &table.foreign_keys {
                    let from = self.referencing.entry(key.referenced_table).or_default();
                    if !from.contains(&table.oid) {
                        from.push(table.oid);
                    }
                }
                for oid in table.constraint_oids() {
                    self.constraint_tables.insert(oid, table.oid);
                }
                let is_snapshot = |it| PG_SNAPSHOT.is(it) || TXID_SNAPSHOT.is(it);
                if table.live_columns().any(|it| is_snapshot(&it.1.sql_type)) {
                    self.snapshot_tables.insert((table.database, table.oid));
                }
                if let Some(view) = table.defining_view() {
                    self.materialized.insert(table.oid, Arc::new(view));
                }
                self.tables.insert(table.oid, Arc::new(table));
            }
        }
    }

    /// Removes an object of any kind; unknown ids are ignored.
    pub fn remove(&mut self, oid: ObjectId) {
        self.relisting(oid, |catalog| catalog.take_out(oid));
    }

    fn take_out(&mut self, oid: ObjectId) {
        self.note_removal(oid);
        self.roles.remove(&oid);
        self.databases.remove(&oid);
        self.schemas.remove(&oid);
        self.types.remove(&oid);
        self.routines.remove(&oid);
        if let Some(view) = self.views.remove(&oid) {
            self.relation_names.release(view.schema, &view.name, oid);
        }
        if let Some(sequence) = self.sequences.remove(&oid) {
            self.relation_names
                .release(sequence.schema, &sequence.name, oid);
        }
        if let Some(table) = self.tables.remove(&oid) {
            self.materialized.remove(&oid);
            self.snapshot_tables.remove(&(table.database, oid));
            for constraint in table.constraint_oids() {
                self.constraint_tables.remove(&constraint);
            }
            self.relation_names.release(table.schema, &table.name, oid);
            for (name, index) in table_index_names(&table) {
                self.relation_names.release(table.schema, name, index);
                self.index_tables.remove(&index);
            }
            for key in &table.foreign_keys {
                if let Some(from) = self.referencing.get_mut(&key.referenced_table) {
                    from.retain(|referencing| *referencing != oid);
                    if from.is_empty() {
                        self.referencing.remove(&key.referenced_table);
                    }
                }
            }
        }
    }

    /// The descriptor of any kind with this object id.
    pub fn descriptor(&self, oid: ObjectId) -> Option<Descriptor> {
        if let Some(table) = self.tables.get(&oid) {
            return Some(Descriptor::Table((**table).clone()));
        }
        if let Some(view) = self.views.get(&oid) {
            return Some(Descriptor::View((**view).clone()));
        }
        if let Some(sequence) = self.sequences.get(&oid) {
            return Some(Descriptor::Sequence((**sequence).clone()));
        }
        if let Some(named) = self.types.get(&oid) {
            return Some(Descriptor::Type((**named).clone()));
        }
        if let Some(routine) = self.routine(oid) {
            return Some(Descriptor::Routine((**routine).clone()));
        }
        if let Some(schema) = self.schemas.get(&oid) {
            return Some(Descriptor::Schema((**schema).clone()));
        }
        if let Some(database) = self.databases.get(&oid) {
            return Some(Descriptor::Database((**database).clone()));
        }
        let role = self.roles.get(&oid)?;
        Some(Descriptor::Role((**role).clone()))
    }

    /// The objects that only one of the pictures has, or that they do not have from the same [`Catalog::put`].
    pub fn unshared(&self, other: &Catalog) -> BTreeSet<ObjectId> {
        let kinds = [
            self.roles.unshared(&other.roles),
            self.databases.unshared(&other.databases),
            self.schemas.unshared(&other.schemas),
            self.tables.unshared(&other.tables),
            self.views.unshared(&other.views),
            self.sequences.unshared(&other.sequences),
            self.types.unshared(&other.types),
            self.routines.unshared(&other.routines),
        ];
        kinds.into_iter().flatten().collect()
    }

    /// Whether a schema, a relation or a table's constraint has this id.
    fn uses_id(&self, oid: ObjectId) -> bool {
        self.schemas.contains_key(&oid)
            || self.constraint_tables.contains_key(&oid)
            || self.relation(oid).is_some()
    }

    /// Of everything that has a descriptor.
    pub fn object_ids(&self) -> impl Iterator<Item = ObjectId> {
        let roles = self.roles.keys().chain(self.databases.keys());
        let spaces = roles.chain(self.schemas.keys());
        let relations = self.tables.keys().chain(self.views.keys());
        spaces
            .chain(relations)
            .chain(self.sequences.keys())
            .chain(self.types.keys())
            .chain(self.routines.keys())
            .copied()
    }

    pub fn role(&self, oid: ObjectId) -> Option<&Arc<Role>> {
        self.roles.get(&oid).or_else(|| roles::predefined(oid))
    }

    pub fn role_by_name(&self, name: &str) -> Option<&Arc<Role>> {
        self.roles().find(|r| r.name == name)
    }

    pub fn roles(&self) -> impl Iterator<Item = &Arc<Role>> {
        self.roles.values().chain(roles::PREDEFINED.iter())
    }

    pub fn database(&self, oid: ObjectId) -> Option<&Arc<Database>> {
        self.databases.get(&oid)
    }

    pub fn database_by_name(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases.values().find(|d| d.name == name)
    }

    pub fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases.values()
    }

    pub fn schema(&self, oid: ObjectId) -> Option<&Arc<Schema>> {
        self.schemas.get(&oid)
    }

    pub fn schema_by_name(&self, database: ObjectId, name: &str) -> Option<&Arc<Schema>> {
        self.look_up(Key::name(database, name))
            .filter_map(|it| self.schema(it))
            .find(|it| it.name == name)
    }

    /// 3F000 if there is no such schema. Those that are built in and the temporary one have no need of a descriptor.
    pub fn check_schema(&self, database: ObjectId, name: &str) -> Result<()> {
        let is_known = is_built_in_schema(name)
            || name == temporary::ALIAS
            || self.schema_by_name(database, name).is_some();
        is_known.then_some(()).ok_or_else(|| schema_missing(name))
    }

    pub fn schemas(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Schema>> {
        self.schemas
            .values()
            .filter(move |s| s.database == database)
    }

    pub fn table(&self, oid: ObjectId) -> Option<&Arc<Table>> {
        self.tables.get(&oid)
    }

    pub fn view(&self, oid: ObjectId) -> Option<&Arc<View>> {
        self.views.get(&oid)
    }

    pub fn sequence(&self, oid: ObjectId) -> Option<&Arc<Sequence>> {
        self.sequences.get(&oid)
    }

    pub fn tables(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values().filter(move |t| t.database == database)
    }

    /// All stored queries that may depend on an object: those of views and of materialized views.
    pub fn views(&self, database: ObjectId) -> impl Iterator<Item = &Arc<View>> {
        let materialized = self
            .materialized
            .values()
            .filter(move |v| v.database == database);
        self.plain_views(database).chain(materialized)
    }

    /// One of [`Catalog::views`].
    pub fn stored_query(&self, oid: ObjectId) -> Option<&Arc<View>> {
        self.view(oid).or_else(|| self.materialized.get(&oid))
    }

    /// Tables that are neither materialized views nor foreign.
    pub fn plain_tables(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Table>> {
        self.tables(database).filter(|table| table.is_ordinary())
    }

    /// Views that are not materialized.
    pub fn plain_views(&self, database: ObjectId) -> impl Iterator<Item = &Arc<View>> {
        self.views.values().filter(move |v| v.database == database)
    }

    pub fn sequences(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Sequence>> {
        self.sequences
            .values()
            .filter(move |s| s.database == database)
    }

    /// Tables with a foreign key to `table`.
    pub fn referencing_tables(&self, table: ObjectId) -> impl Iterator<Item = &Arc<Table>> {
        note(|| Read::Referencing(table));
        self.referencing
            .get(&table)
            .into_iter()
            .flatten()
            .filter_map(|oid| self.tables.get(oid))
    }

    /// The table that owns an index.
    pub fn table_of_index(&self, index: ObjectId) -> Option<&Arc<Table>> {
        note(|| Read::Object(index));
        self.index_tables
            .get(&index)
            .and_then(|table| self.tables.get(table))
    }

    pub fn table_of_constraint(&self, constraint: ObjectId) -> Option<&Arc<Table>> {
        note(|| Read::Object(constraint));
        self.table(*self.constraint_tables.get(&constraint)?)
    }

    pub fn relation_in(&self, schema: ObjectId, name: &str) -> Option<Relation> {
        self.relation(self.relation_names.get(schema, name)?)
    }

    pub fn relation(&self, oid: ObjectId) -> Option<Relation> {
        if let Some(table) = self.tables.get(&oid) {
            return Some(Relation::Table(table.clone()));
        }
        if let Some(view) = self.views.get(&oid) {
            return Some(Relation::View(view.clone()));
        }
        if let Some(sequence) = self.sequences.get(&oid) {
            return Some(Relation::Sequence(sequence.clone()));
        }
        self.table_of_index(oid)
            .map(|table| Relation::Index(table.clone(), oid))
    }

    /// Names of all relations, indexes included, of a schema.
    pub fn relation_names(&self, schema: ObjectId) -> impl Iterator<Item = (&str, ObjectId)> {
        self.relation_names.of_schema(schema)
    }

    /// Finds a relation by an optionally qualified name along the search path. Built-in schemas are
    /// not in here: `pg_catalog` and `information_schema` relations are virtual tables.
    pub fn resolve(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<Relation> {
        match schema {
            Some(schema) => self.relation_in(
                self.qualifying_schema(database, search_path, schema)?.oid,
                name,
            ),
            None => search_path.iter().find_map(|schema| {
                self.relation_in(self.schema_by_name(database, schema)?.oid, name)
            }),
        }
    }

    /// Like [`Catalog::resolve`], with PostgreSQL's error.
    pub fn require(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Result<Relation> {
        self.resolve(database, search_path, schema, name)
            .ok_or_else(|| {
                if schema.is_some_and(|schema| temporary::is_foreign(search_path, schema)) {
                    return Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "cannot access temporary tables of other sessions",
                    );
                }
                let shown = match schema {
                    Some(schema) => format!("{schema}.{name}"),
                    None => name.to_string(),
                };
                Error::new(
                    SqlState::UNDEFINED_TABLE,
                    format!("relation \"{shown}\" does not exist"),
                )
            })
    }
}

pub fn descriptor_oid(descriptor: &Descriptor) -> ObjectId {
    match descriptor {
        Descriptor::Role(d) => d.oid,
        Descriptor::Database(d) => d.oid,
        Descriptor::Schema(d) => d.oid,
        Descriptor::Table(d) => d.oid,
        Descriptor::View(d) => d.oid,
        Descriptor::Sequence(d) => d.oid,
        Descriptor::Type(d) => d.oid,
        Descriptor::Routine(d) => d.oid,
    }
}

/// Names and object ids of a table's indexes, the primary key's first.
pub fn table_index_names(table: &Table) -> impl Iterator<Item = (&str, ObjectId)> {
    let primary = table
        .primary_key
        .iter()
        .map(|key| (key.name.as_str(), key.oid));
    primary.chain(
        table
            .indexes
            .iter()
            .map(|index| (index.name.as_str(), index.oid)),
    )
}

impl Table {
    /// What messages call it.
    pub fn kind(&self) -> &'static str {
        match self.materialized {
            Some(_) => "materialized view",
            None if self.foreign.is_some() => "foreign table",
            None => "table",
        }
    }

    /// Neither a materialized view nor a foreign table.
    pub fn is_ordinary(&self) -> bool {
        self.materialized.is_none() && self.foreign.is_none()
    }

    /// A constraint's name belongs to one of the table's keys, checks or foreign keys.
    pub fn has_constraint(&self, name: &str) -> bool {
        self.constraint_names().any(|it| it == name)
    }

    fn constraint_names(&self) -> impl Iterator<Item = &String> {
        let triggers = self.triggers.iter().filter(|it| it.is_constraint);
        let indexes = self.indexes.iter().filter(|it| it.constraint_oid.is_some());
        (self.primary_key.iter().map(|it| &it.name))
            .chain(self.checks.iter().map(|it| &it.name))
            .chain(triggers.map(|it| &it.name))
            .chain(self.foreign_keys.iter().map(|it| &it.name))
            .chain(indexes.map(|it| &it.name))
    }

    fn constraint_oids(&self) -> impl Iterator<Item = ObjectId> {
        let primary = self.primary_key.iter().map(|key| key.constraint_oid);
        primary
            .chain(self.indexes.iter().filter_map(|index| index.constraint_oid))
            .chain(self.checks.iter().map(|check| check.oid))
            .chain(self.foreign_keys.iter().map(|key| key.oid))
    }

    /// Live columns with their positions.
    pub fn live_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !column.dropped)
    }

    pub fn column_position(&self, name: &str) -> Option<usize> {
        self.columns
            .iter()
            .position(|column| !column.dropped && column.name == name)
    }
}
