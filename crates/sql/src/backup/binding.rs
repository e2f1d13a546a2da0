//! What the definitions of a [`Selection`] become in this cluster.
//!
//! Each object gets a new id, unless it is found here by its name:
//! - A role stays as it is, and gains what the backup says of it.
//! - A database must be empty. It keeps its id, so its sessions go on.
//! - What a single table needs (its schema, types, routines) must be there. Types must store their values as they did, functions give what they
//!   gave, and the relations that policies read have the same columns.

use super::exchange::Exchange;
use super::renumbering::renumbered;
use super::request::{Object, RestoreRequest};
use super::selection::{Selection, no_database};
use crate::catalog::descriptor::*;
use crate::catalog::lesser::Lesser;
use crate::catalog::routines::Routine;
use crate::catalog::store::{self, NameKind};
use crate::catalog::{Catalog, descriptor_oid, ids, table_index_names};
use crate::functions::Volatility;
use crate::pg_catalog::relations::schema_name;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use types::key::FIRST_SEPARATE_TABLE_ID;
use types::text::MAX_NAME_BYTES;
use types::{Error, Result, SqlState, SqlType};

/// The first of the ids that were reserved for a selection: one for each of its object ids, and one for each table.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Reserved {
    pub objects: ObjectId,
    pub data: u32,
}

/// See the module.
#[derive(Default)]
pub(super) struct Binding {
    /// By the id in the backup.
    pub ids: BTreeMap<ObjectId, ObjectId>,
    /// The objects of this cluster that were found by their names.
    pub found: BTreeSet<ObjectId>,
    /// To be written. Those that were found take the place of what is there.
    pub descriptors: Vec<Descriptor>,
    /// Schemas of empty databases, which the backup does not have.
    pub removed: Vec<Descriptor>,
    /// For the tables of [`Selection::naming`].
    pub exchange: Exchange,
    pub notes: Vec<String>,
}

impl Reserved {
    /// For the table at this place of [`Selection::tables`].
    pub fn data_id(self, place: usize, table: &Table) -> u32 {
        (self.data + place as u32) | (table.data_id & FIRST_SEPARATE_TABLE_ID)
    }

    /// Gives one of the selection's tables its new data id, and changes what it says of its rows.
    pub fn move_rows(self, selection: &Selection, table: &mut Table, exchange: &Exchange) {
        if let Some(naming) = selection.naming.get(&table.data_id) {
            naming.change_missing(table, exchange);
        }
        let place = (selection.tables).partition_point(|it| it.data_id < table.data_id);
        let data_id = self.data_id(place, table);
        for index in &mut table.indexes {
            if let IndexKind::Vector(vector) = &mut index.kind
                && vector.trained_on.0 == table.data_id
            {
                vector.trained_on.0 = data_id;
            }
        }
        table.data_id = data_id;
    }
}

impl Binding {
    pub fn new(
        selection: &Selection,
        request: &RestoreRequest,
        reserved: Reserved,
        here: &Catalog,
    ) -> Result<Binding> {
        let ids = selection.object_ids.iter().copied().zip(reserved.objects..);
        let mut binding = Binding {
            ids: ids.collect(),
            ..Binding::default()
        };
        for note in &selection.notes {
            binding.note(note.clone());
        }
        let mut descriptors = selection.descriptors.clone();
        match &request.object {
            Object::Table { into, .. } => {
                binding.find_needs(selection, &mut descriptors, *into, here)?;
                if let Some(name) = &request.new_name {
                    rename(&mut descriptors, name);
                    follow_in_policies(&selection.catalog, &mut descriptors)?;
                }
            }
            _ => binding.find_databases(&mut descriptors, request.new_name.as_ref(), here)?,
        }
        for role in &selection.roles {
            match here.role_by_name(&role.name) {
                Some(found) => binding.find(role.oid, found.oid),
                None if selection.is_cluster => {}
                None => binding.note(format!("Role \"{}\" was made, without login.", role.name)),
            }
        }
        if !selection.naming.is_empty() {
            binding.exchange = binding.by_names(selection, &request.object, here);
        }
        let first_row_id = ids::next_row_id(|key| selection.rows.get(key).cloned());
        let roles = selection.roles.iter().cloned().map(Descriptor::Role);
        for mut descriptor in descriptors.into_iter().chain(roles) {
            if let Descriptor::Table(table) = &mut descriptor {
                reserved.move_rows(selection, table, &binding.exchange);
                table.first_row_id = first_row_id;
            }
            descriptor = renumbered(&descriptor, &selection.catalog, &mut |id| binding.id(id))?;
            if let Descriptor::Role(role) = &mut descriptor
                && let Some(found) = here.role(role.oid)
            {
                *role = merged(found, role);
                if *role == **found {
                    continue;
                }
            }
            // PostgreSQL has a type for the rows of each table.
            if let Descriptor::Table(table) = &descriptor
                && here.type_in(table.schema, &table.name).is_some()
            {
                return Err(store::name_taken(NameKind::Type, &table.name));
            }
            binding.descriptors.push(descriptor);
        }
        Ok(binding)
    }

    pub fn id(&self, id: ObjectId) -> ObjectId {
        self.ids.get(&id).copied().unwrap_or(id)
    }

    /// The databases that are restored.
    pub fn databases(&self) -> Vec<ObjectId> {
        let is_database = |it: &&Descriptor| matches!(it, Descriptor::Database(_));
        let databases = self.descriptors.iter().filter(is_database);
        databases.map(descriptor_oid).collect()
    }

    /// Rows may name what no definition needs. As with a dump, they mean what has that name here: those of a table's copy, its original.
    fn by_names(&self, selection: &Selection, object: &Object, here: &Catalog) -> Exchange {
        let (there, mut ids) = (&selection.catalog, self.ids.clone());
        for role in there.roles() {
            ids.extend(here.role_by_name(&role.name).map(|it| (role.oid, it.oid)));
        }
        if let (Object::Table { into, .. }, Some(first)) = (object, selection.tables.first()) {
            let known = ids_by_name(here, *into);
            let arrays = |catalog: &Catalog, oid| Some(catalog.named_type(oid)?.type_oids().1);
            for (old, name) in names(there, first.database) {
                if let Some(new) = known.get(&name) {
                    ids.insert(old, *new);
                    ids.extend(arrays(there, old).zip(arrays(here, *new)));
                }
            }
        }
        Exchange::new(&ids, there)
    }

    fn find(&mut self, old: ObjectId, found: ObjectId) {
        self.ids.insert(old, found);
        self.found.insert(found);
    }

    fn note(&mut self, sentence: String) {
        /// More would only make the entry large.
        const MAX_NOTES: usize = 20;
        if self.notes.len() < MAX_NOTES {
            self.notes.push(sentence);
        }
    }

    fn find_databases(
        &mut self,
        descriptors: &mut [Descriptor],
        new_name: Option<&String>,
        here: &Catalog,
    ) -> Result<()> {
        let mut empty = BTreeMap::<ObjectId, &Schema>::new();
        for descriptor in descriptors.iter_mut() {
            let Descriptor::Database(database) = descriptor else {
                continue;
            };
            database.name = new_name.unwrap_or(&database.name).clone();
            if let Some(found) = here.database_by_name(&database.name) {
                if !is_empty(here, found) {
                    return Err(not_empty(&found.name));
                }
                self.find(database.oid, found.oid);
                let public = here.schema_by_name(found.oid, "public");
                empty.extend(public.map(|schema| (database.oid, &**schema)));
            }
        }
        for descriptor in descriptors {
            if let Descriptor::Schema(schema) = descriptor
                && schema.name == "public"
                && let Some(found) = empty.remove(&schema.database)
            {
                self.find(schema.oid, found.oid);
            }
        }
        for schema in empty.into_values() {
            self.found.insert(schema.oid);
            self.removed.push(Descriptor::Schema(schema.clone()));
        }
        Ok(())
    }

    /// Finds what the tables need in the database that gets them.
    fn find_needs(
        &mut self,
        selection: &Selection,
        descriptors: &mut [Descriptor],
        into: ObjectId,
        here: &Catalog,
    ) -> Result<()> {
        let (there, Some(first)) = (&selection.catalog, selection.tables.first()) else {
            return Ok(());
        };
        let database = here.database(into);
        let database = database.ok_or_else(|| no_database(&into.to_string()))?;
        let regions = first.locality.as_ref().map(|it| it.regions.clone());
        if regions.unwrap_or_default() != database.regions {
            let message = "the table was in a database with other regions";
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message,
            ));
        }
        if first.text_order != database.locale.order {
            let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
            return Err(unfit(
                "the locale of its database",
                state,
                "is another one here",
            ));
        }
        self.find(first.database, into);
        let own = BTreeSet::from_iter(descriptors.iter().map(descriptor_oid));
        let mut outside = names(there, first.database);
        outside.retain(|oid, _| !own.contains(oid));
        let known = ids_by_name(here, into);
        let (mut needed, mut of_policies) = (BTreeSet::new(), BTreeSet::new());
        for descriptor in descriptors {
            if let Descriptor::Table(table) = descriptor {
                let policies = table.row_security.policies.iter();
                of_policies.extend(policies.flat_map(|it| it.depends_on.iter().copied()));
                for trigger in &mut table.triggers {
                    trigger.referenced_table.take_if(|it| !own.contains(&*it));
                }
                // The type may have other attributes by now.
                if table.of_type.take().is_some() {
                    self.note(format!(
                        "Table \"{}\" is no longer a typed table.",
                        table.name
                    ));
                }
                table.foreign_keys.retain_mut(|key| {
                    let Some(name) = outside.get(&key.referenced_table) else {
                        return true;
                    };
                    let now = known.get(name).and_then(|oid| here.table(*oid));
                    let tables = there.table(key.referenced_table).zip(now);
                    let fits = tables.is_some_and(|(then, now)| has_key(then, now, key));
                    // The rows that it referred to may be gone.
                    key.not_valid = true;
                    let fate = if fits { "is NOT VALID" } else { "was left out" };
                    self.note(format!("Foreign key \"{}\" {fate}.", key.name));
                    fits
                });
            }
            needed.extend(named_by(descriptor, there)?);
        }
        add_indirect_needs(&mut needed, there)?;
        for (old, name) in outside.iter().filter(|(oid, _)| needed.contains(*oid)) {
            let refused = |state, fault: &str| unfit(name, state, fault);
            let absent = || refused(SqlState::UNDEFINED_OBJECT, "does not exist");
            let found = *known.get(name).ok_or_else(absent)?;
            let types = there.named_type(*old).zip(here.named_type(found));
            let rows = |catalog: &Catalog, oid| catalog.row_type(oid).map(SqlType::Composite);
            let has_other_rows = there.may_be_column_type(*old)
                && !rows(here, found)
                    .zip(rows(there, *old))
                    .is_some_and(|(now, then)| reads(&now, &then));
            if has_other_rows
                || types.is_some_and(|(then, now)| !reads(&now.sql_type, &then.sql_type))
            {
                return Err(refused(SqlState::DATATYPE_MISMATCH, "is another type now"));
            }
            // A name in a policy's subquery that its relation lacks now would mean a column of the restored table.
            if of_policies.contains(old) && columns(there, *old) != columns(here, found) {
                return Err(refused(
                    SqlState::DATATYPE_MISMATCH,
                    "has other columns now",
                ));
            }
            if let Some((then, now)) = there.routine(*old).zip(here.routine(found))
                && !(result(there, then) == result(here, now) && keeps_values(then, now))
            {
                return Err(refused(
                    SqlState::DATATYPE_MISMATCH,
                    "is another function now",
                ));
            }
            if rules(there, *old) != rules(here, found) {
                self.note(format!(
                    "The constraints of {name} have changed; the rows were not checked."
                ));
            }
            self.find(*old, found);
        }
        // An operator or a cast of the same name may stand for another function.
        for then in needed.iter().filter_map(|old| there.lesser(*old)) {
            let was = BTreeSet::from_iter(made_of(then, there).map(|it| self.id(it)));
            let now = here.lesser(self.id(then.oid));
            if now.is_some_and(|now| !made_of(now, here).all(|it| was.contains(&it))) {
                let name = there.lesser_described(&[], then);
                return Err(unfit(
                    &name,
                    SqlState::DATATYPE_MISMATCH,
                    "is another one now",
                ));
            }
        }
        Ok(())
    }
}

fn unfit(name: &str, state: SqlState, fault: &str) -> Error {
    Error::new(state, format!("the table needs {name}, which {fault}"))
        .hint("Restore its database under another name, and copy the rows from there.")
}

/// The functions and dictionaries of users that it stands for.
fn made_of(own: &Lesser, catalog: &Catalog) -> impl Iterator<Item = ObjectId> {
    let needs = own.needs().into_iter();
    needs.filter(|it| catalog.routine(*it).is_some() || catalog.lesser(*it).is_some())
}

fn named_by(descriptor: &Descriptor, catalog: &Catalog) -> Result<Vec<ObjectId>> {
    let mut ids = Vec::new();
    renumbered(descriptor, catalog, &mut |id| {
        ids.push(id);
        id
    })?;
    Ok(ids)
}

/// Adds what immutable functions and operators are made of: see [`keeps_values`].
fn add_indirect_needs(needed: &mut BTreeSet<ObjectId>, catalog: &Catalog) -> Result<()> {
    let mut left = Vec::from_iter(needed.iter().copied());
    while let Some(id) = left.pop() {
        let mut more = catalog.lesser(id).map_or_else(Vec::new, |it| it.needs());
        if let Some(routine) = catalog.routine(id)
            && routine.volatility == Volatility::Immutable
            && let Some(descriptor) = catalog.descriptor(id)
        {
            more.extend(named_by(&descriptor, catalog)?);
        }
        left.extend(more.into_iter().filter(|it| needed.insert(*it)));
    }
    Ok(())
}

pub(super) fn not_empty(database: &str) -> Error {
    store::name_taken(NameKind::Database, database)
        .detail("It is not empty.")
        .hint("Drop it first, or restore under another name: RESTORE DATABASE a AS b.")
}

/// As CREATE DATABASE has left it, but for temporary objects.
pub(crate) fn is_empty(catalog: &Catalog, database: &Database) -> bool {
    let mut schemas = catalog.schemas(database.oid);
    let has_nothing =
        |it: &Schema| it.name == "public" && catalog.is_empty_schema(it.database, it.oid);
    schemas.all(|it| catalog.is_temporary_schema(it.oid) || has_nothing(it))
        && database.extensions.installed.is_empty()
        && database.collations.is_empty()
        && database.lesser.is_empty()
        && database.publications.is_empty()
}

/// What the objects of a database are called in messages. No two have the same.
fn names(catalog: &Catalog, database: ObjectId) -> BTreeMap<ObjectId, String> {
    let within = |kind: &str, schema: ObjectId, name: &str| {
        format!("{kind} \"{}\".\"{name}\"", schema_name(catalog, schema))
    };
    let mut all = BTreeMap::new();
    for schema in catalog.schemas(database) {
        all.insert(schema.oid, format!("schema \"{}\"", schema.name));
        for (name, oid) in catalog.relation_names(schema.oid) {
            // The indexes of the restored tables get new ids.
            if catalog.table_of_index(oid).is_none() {
                all.insert(oid, within("relation", schema.oid, name));
            }
        }
    }
    for it in catalog.named_types(database) {
        all.insert(it.oid, within("type", it.schema, &it.name));
    }
    for it in catalog.routines(database) {
        let types = it.input_types().into_iter();
        let types = Vec::from_iter(types.map(|oid| catalog.declared_name(&[], oid)));
        let name = within("function", it.schema, &it.name);
        all.insert(it.oid, format!("{name}({})", types.join(", ")));
    }
    if let Some(database) = catalog.database(database) {
        for it in &database.extensions.installed {
            all.insert(it.oid, format!("extension \"{}\"", it.name));
        }
        for it in &database.lesser {
            all.insert(it.oid, catalog.lesser_described(&[], it));
        }
        for it in &database.collations {
            let name = within("collation", it.schema, &it.name);
            let kind = if it.is_deterministic {
                ""
            } else {
                ", nondeterministic"
            };
            all.insert(it.oid, format!("{name} ({}{kind})", it.locale));
        }
    }
    all
}

fn ids_by_name(catalog: &Catalog, database: ObjectId) -> BTreeMap<String, ObjectId> {
    let all = names(catalog, database).into_iter();
    all.map(|(oid, name)| (name, oid)).collect()
}

/// Whether values that were stored as of type `then` mean the same as of type `now`.
fn reads(now: &SqlType, then: &SqlType) -> bool {
    match (now, then) {
        (SqlType::Array(now), SqlType::Array(then)) => reads(now, then),
        (SqlType::Enum(now), SqlType::Enum(then)) => then.values().all(|old| {
            let new = now.value_at(old.position());
            new.is_ok_and(|new| new.label() == old.label())
        }),
        (SqlType::Composite(now), SqlType::Composite(then)) => {
            let mut fields = now.fields().iter().zip(then.fields());
            // Checks and indexes have the names of the fields.
            now.numbers() == then.numbers()
                && fields.all(|(now, then)| now.0 == then.0 && reads(&now.1, &then.1))
        }
        _ if then.as_made_range().is_some() => {
            now.as_made_range().map(|it| &it.subtype) == then.as_made_range().map(|it| &it.subtype)
        }
        _ => now == then,
    }
}

/// Of a table or a view.
fn columns(catalog: &Catalog, relation: ObjectId) -> Vec<(String, String)> {
    let shown = |name: &String, sql_type: &SqlType| (name.clone(), sql_type.to_string());
    let of_table = catalog.table(relation).into_iter();
    let of_table = of_table.flat_map(|it| it.live_columns());
    let of_view = catalog
        .view(relation)
        .into_iter()
        .flat_map(|it| &it.columns);
    (of_table.map(|(_, it)| shown(&it.name, &it.sql_type)))
        .chain(of_view.map(|(name, sql_type)| shown(name, sql_type)))
        .collect()
}

fn result(catalog: &Catalog, routine: &Routine) -> (String, bool) {
    let name = catalog.declared_name(&[], routine.returns);
    (name.to_string(), routine.returns_set)
}

/// What an immutable function has given may stand in indexes and generated columns, which are not computed again.
fn keeps_values(then: &Routine, now: &Routine) -> bool {
    then.volatility != Volatility::Immutable || (&then.body, then.strict) == (&now.body, now.strict)
}

/// What a domain asks of its values.
fn rules(catalog: &Catalog, domain: ObjectId) -> Option<(bool, Vec<&str>)> {
    let domain = catalog.named_type(domain)?.domain.as_ref()?;
    let checks = domain.checks.iter().map(|it| it.expression.as_str());
    Some((domain.not_null, checks.collect()))
}

/// Makes the policies of tables that have got new names use those. `there` has the old ones.
fn follow_in_policies(there: &Catalog, descriptors: &mut [Descriptor]) -> Result<()> {
    let renamed = descriptors
        .iter()
        .filter_map(|descriptor| match descriptor {
            Descriptor::Table(table) => Some((table.oid, table.name.clone())),
            _ => None,
        });
    let renamed: Vec<_> = renamed.collect();
    for descriptor in descriptors {
        if let Descriptor::Table(table) = descriptor {
            for policy in &mut table.row_security.policies {
                for (oid, name) in &renamed {
                    crate::ddl::access::follow_name(policy, there, *oid, name)?;
                }
            }
        }
    }
    Ok(())
}

/// Whether a table still has the unique columns that a foreign key referred to.
fn has_key(then: &Table, now: &Table, key: &ForeignKey) -> bool {
    let is_same = |at: &usize| {
        let columns = now.columns.get(*at).zip(then.columns.get(*at));
        columns.is_some_and(|(now, then)| now.name == then.name && now.sql_type == then.sql_type)
    };
    let wanted = &key.referenced_columns;
    if key.has_period {
        return wanted.iter().all(is_same) && now.temporal_key(wanted).is_some();
    }
    let is_key = |columns: &[usize]| {
        columns.len() == wanted.len() && wanted.iter().all(|at| columns.contains(at))
    };
    let is_unique = |index: &Index| {
        let has = |at: &usize| (index.columns.iter()).any(|it| it.key == IndexKey::Column(*at));
        index.unique
            && index.is_usable()
            && index.predicate.is_none()
            && index.columns.len() == wanted.len()
            && wanted.iter().all(has)
    };
    let is_primary = (now.primary_key.as_ref()).is_some_and(|it| is_key(&it.columns));
    wanted.iter().all(is_same) && (is_primary || now.indexes.iter().any(is_unique))
}

/// Gives the first of the descriptors a new name. Its indexes, partitions and sequences follow it, so that the old ones can stay.
fn rename(descriptors: &mut [Descriptor], new: &str) {
    let Some(Descriptor::Table(first)) = descriptors.first() else {
        return;
    };
    let (old, mut given) = (first.name.clone(), BTreeSet::new());
    let mut follow = |name: &mut String| {
        let whole = match name.strip_prefix(&old) {
            Some(rest) => format!("{new}{rest}"),
            None => format!("{new}_{name}"),
        };
        // Those that are the same once they are cut are told apart by numbers.
        for number in 0.. {
            let end = if number == 0 {
                String::new()
            } else {
                format!("{number}")
            };
            let cut = whole.floor_char_boundary(MAX_NAME_BYTES - end.len());
            *name = format!("{}{end}", &whole[..cut]);
            if given.insert(name.clone()) {
                break;
            }
        }
    };
    for descriptor in descriptors {
        match descriptor {
            Descriptor::Sequence(sequence) => follow(&mut sequence.name),
            Descriptor::Table(table) => {
                follow(&mut table.name);
                let keys = table.primary_key.iter_mut().map(|key| &mut key.name);
                let indexes = table.indexes.iter_mut().map(|index| &mut index.name);
                keys.chain(indexes).for_each(&mut follow);
            }
            _ => {}
        }
    }
}

/// A role of this cluster with what the backup adds to it. Whoever restores can still log in afterwards.
fn merged(found: &Role, restored: &Role) -> Role {
    fn add<T: Clone, K: PartialEq>(own: &mut Vec<T>, more: &[T], key: impl Fn(&T) -> K) {
        own.retain(|it| more.iter().all(|new| key(new) != key(it)));
        own.extend_from_slice(more);
    }
    let mut role = found.clone();
    if role.password.is_none() && restored.password.is_some() {
        (role.password, role.valid_until) = (restored.password.clone(), restored.valid_until);
    }
    add(&mut role.member_of, &restored.member_of, |it| it.role);
    add(&mut role.default_acls, &restored.default_acls, |it| {
        (it.database, it.schema, it.kind)
    });
    add(&mut role.settings, &restored.settings, |it| {
        (it.role, it.database, it.name.clone())
    });
    for (name, value) in restored.system_settings.clone() {
        role.system_settings.entry(name).or_insert(value);
    }
    role
}

/// Each name that a descriptor takes, as its row's key, with the object that has it and the error if another one does.
pub(crate) fn claims(descriptor: &Descriptor) -> Vec<(Vec<u8>, ObjectId, Error)> {
    let (oid, taken) = (descriptor_oid(descriptor), store::name_taken);
    let names = match descriptor {
        Descriptor::Role(it) => vec![(oid, taken(NameKind::Role, &it.name))],
        Descriptor::Database(it) => vec![(oid, taken(NameKind::Database, &it.name))],
        Descriptor::Sequence(it) => vec![(oid, taken(NameKind::Relation, &it.name))],
        Descriptor::Table(it) => std::iter::once((it.name.as_str(), oid))
            .chain(table_index_names(it))
            .map(|(name, oid)| (oid, taken(NameKind::Relation, name)))
            .collect(),
        // The others come only with their database, which was empty.
        _ => Vec::new(),
    };
    let other = || {
        (
            oid,
            Error::new(SqlState::DUPLICATE_OBJECT, "an object already exists"),
        )
    };
    let names = names.into_iter().chain(std::iter::repeat_with(other));
    let keys = store::names_of(descriptor).into_iter().zip(names);
    keys.map(|(key, (oid, error))| (key, oid, error)).collect()
}
