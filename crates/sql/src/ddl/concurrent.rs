//! Definitions beside each other: one that comes to need an object, and one that drops or changes it.
//!
//! Each has looked at a picture of the catalog in which the other is not. So after any definition has run, whatever its kind:
//!
//! 1. it locks in `KeyShare` the descriptors of all that it has come to need. Those that it has changed, it holds in `Update`.
//!    Of two that concern each other, one therefore waits until the other has ended.
//! 2. it compares its picture with what is committed now. If another transaction has changed what it needs, or has come to
//!    need what it changed, it is undone and runs again with the newer picture, and with the locks that it has.
//!
//! Operators, casts, collations and extensions are in the descriptor of their database, which is locked for them. Roles are not held.
//!
//! Nearly all definitions need a schema and the database. So a change of those that takes nothing away, such as GRANT or CREATE
//! EXTENSION, holds them only in `NoKeyUpdate`, and concerns nobody who merely needs them.

use super::DdlContext;
use super::lesser::may_be_needed;
use super::routine::kept_calls::{expressions, query_of};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Descriptor, FIRST_USER_OBJECT_ID, ObjectId};
use crate::catalog::lesser::Lesser;
use crate::catalog::routines::Trigger;
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::catalog::rules::Rule;
use crate::catalog::store::descriptor_key;
use crate::pg_catalog::relations::schema_name;
use crate::query::type_names::kept_id;
use std::collections::BTreeSet;
use txn::kv::LockMode;
use types::{Result, SqlType};

/// The descriptors that one definition is about.
#[derive(Default)]
pub(crate) struct Footprint {
    /// Written or removed.
    pub changed: BTreeSet<ObjectId>,
    /// Those of them that others cannot go on relying on.
    upset: BTreeSet<ObjectId>,
    /// It relies on their being as its picture has them.
    needed: BTreeSet<ObjectId>,
}

/// Something in a descriptor that may need other objects.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// Of anything that has an object id.
    Reference(ObjectId),
    /// The same, and of a table these columns.
    Columns(ObjectId, BTreeSet<usize>),
    /// Of a table that a foreign key refers to, whose rows may be in partitions.
    Referenced(ObjectId),
    /// With the relations that it names. All else stands in it with its object id.
    Text(String, Vec<ObjectId>),
    /// The same of a rule or a policy, which may have the names of types and routines.
    NamingText(String, Vec<ObjectId>),
}

impl Footprint {
    /// Of the definition that has just run, with its locks taken.
    pub async fn locked(d: &mut DdlContext<'_>) -> Result<Footprint> {
        let before = &d.statement.catalog;
        let path = Some(&d.statement.settings.search_path[..]);
        let mut found = Footprint::default();
        for oid in d.changed_since(before) {
            d.statement.pace().await?;
            found.changed.insert(oid);
            found.needed.extend(new_needs(before, d.catalog, oid, path));
        }
        for oid in &found.changed {
            // What went by CASCADE may not have been locked.
            if d.catalog.object(*oid).is_none() && before.object(*oid).is_some() {
                let key = descriptor_key(*oid);
                d.txn.lock(&key, LockMode::Update, d.wait).await?;
                found.needed.insert(*oid);
            }
            if is_upset(before, d.catalog, *oid) {
                found.upset.insert(*oid);
                if before.schema(*oid).is_some() || before.database(*oid).is_some() {
                    let key = descriptor_key(*oid);
                    d.txn.lock(&key, LockMode::Update, d.wait).await?;
                }
            }
        }
        for oid in &found.needed {
            if !d.changes.contains_key(oid) {
                let (key, mode) = (descriptor_key(*oid), d.holding_mode());
                d.txn.lock(&key, mode, d.wait).await?;
            }
        }
        Ok(found)
    }

    /// The picture is also to be right about all that the definition has changed: somebody compares the two.
    pub fn need_changed(&mut self) {
        self.needed.extend(&self.changed);
    }

    /// Whether the definition, which began with the picture `before`, has overlooked something that is in `now`.
    pub fn is_outdated(&self, before: &Catalog, now: &Catalog) -> bool {
        let others = differences(before, now);
        let is_overtaken =
            |oid: &ObjectId| self.changed.contains(oid) || is_upset(before, now, *oid);
        self.needed.intersection(&others).any(is_overtaken)
            || (others.iter())
                .any(|oid| !new_needs(before, now, *oid, None).is_disjoint(&self.upset))
    }
}

/// Whether a definition that began with the picture `before` and has failed with `last` has found on its way, by a lock, that
/// others had changed something. It may have failed for having seen both states.
pub(crate) fn has_met_changes(before: &Catalog, last: &Catalog, now: &Catalog) -> bool {
    let (own, others) = (last.unshared(before), differences(before, now));
    (own.intersection(&others)).any(|oid| before.descriptor(*oid).is_some())
}

fn differences(before: &Catalog, now: &Catalog) -> BTreeSet<ObjectId> {
    let mut found = now.unshared(before);
    found.retain(|oid| differs(before, now, *oid));
    found
}

fn differs(before: &Catalog, now: &Catalog, oid: ObjectId) -> bool {
    now.descriptor(oid) != before.descriptor(oid)
}

/// Whether an object has changed in a way that matters to those who need it.
fn is_upset(before: &Catalog, now: &Catalog, oid: ObjectId) -> bool {
    if !differs(before, now, oid) {
        return false;
    }
    if let Some((old, new)) = before.schema(oid).zip(now.schema(oid)) {
        return old.name != new.name;
    }
    let Some((old, new)) = before.database(oid).zip(now.database(oid)) else {
        return true;
    };
    let mut lesser = old.lesser.iter().filter(|it| may_be_needed(it.kind()));
    let is_there = |own: &Lesser| {
        let same = |it: &Lesser| {
            (it.oid, it.schema, &it.name, &it.definition)
                == (own.oid, own.schema, &own.name, &own.definition)
        };
        new.lesser.iter().any(same)
    };
    let (had, has) = (&old.extensions, &new.extensions);
    (&old.regions, old.replication_factor) != (&new.regions, new.replication_factor)
        || !lesser.all(is_there)
        || !old.collations.iter().all(|it| new.collations.contains(it))
        || !had.installed.iter().all(|it| has.installed.contains(it))
        || has.plpgsql_dropped && !had.plpgsql_dropped
}

/// The descriptors that are needed by those parts of an object which it has only in `now`. `path`: the search path that they
/// were defined with, if it is known.
fn new_needs(
    before: &Catalog,
    now: &Catalog,
    oid: ObjectId,
    path: Option<&[String]>,
) -> BTreeSet<ObjectId> {
    let Some(database) = now.object(oid).map(|it| it.database) else {
        return BTreeSet::new();
    };
    let parts_in = |catalog: &Catalog| catalog.descriptor(oid).map(parts).unwrap_or_default();
    let lesser = now.lesser_objects(database);
    let mut ids = BTreeSet::new();
    for part in parts_in(now).difference(&parts_in(before)) {
        let (text, relations) = match part {
            Part::Reference(id) | Part::Columns(id, _) => {
                ids.insert(*id);
                continue;
            }
            Part::Referenced(id) => {
                let partitioned = now.table(*id).filter(|it| it.partitioning.is_some());
                let tree = partitioned.map_or_else(Vec::new, |it| now.with_descendants(it));
                ids.extend(tree.iter().map(|it| it.oid).chain([*id]));
                continue;
            }
            Part::Text(text, relations) | Part::NamingText(text, relations) => (text, relations),
        };
        ids.extend(text.split('"').filter_map(kept_id));
        for relation in relations {
            ids.insert(*relation);
            ids.extend(now.object(*relation).and_then(|it| it.schema));
        }
        // No text says which casts it converts by.
        ids.extend(
            lesser
                .iter()
                .find(|it| it.cast().is_some())
                .map(|it| it.oid),
        );
        if matches!(part, Part::NamingText(..)) {
            ids.extend([oid, database]);
            ids.extend(possibly_named(now, database, text, path));
        }
    }
    // A lock that the definition waited for may have shown that an object is gone.
    let in_both = |id| {
        [
            holder(now, database, id),
            holder(before, database, id).filter(|it| *it != database),
        ]
    };
    let holders = ids.into_iter().flat_map(in_both).flatten();
    // Only its own session drops a temporary schema while it is used.
    holders.filter(|it| !now.is_temporary_schema(*it)).collect()
}

/// The objects whose names are somewhere in a text, of the schemas that are in it or on the path. One too many only costs a lock.
fn possibly_named(
    catalog: &Catalog,
    database: ObjectId,
    text: &str,
    path: Option<&[String]>,
) -> Vec<ObjectId> {
    let words = |text: &str| -> BTreeSet<String> {
        let all = text.split(|it: char| !it.is_alphanumeric() && it != '_');
        all.filter(|it| !it.is_empty())
            .map(str::to_lowercase)
            .collect()
    };
    let written = words(text);
    let is_written = |name: &str| words(name).is_subset(&written);
    let is_in_reach = |schema: ObjectId| {
        let name = schema_name(catalog, schema);
        is_written(&name) || path.is_none_or(|all| all.iter().any(|it| *it == *name))
    };
    let routines = catalog.routines(database).map(|it| it.object());
    let types = catalog.named_types(database).map(|it| it.object());
    (routines.chain(types))
        .filter(|it| is_written(it.name) && it.schema.is_none_or(is_in_reach))
        .flat_map(|it| it.schema.into_iter().chain([it.oid]))
        .collect()
}

/// The descriptor in which an object of the database is defined; `None` if it is built in.
fn holder(catalog: &Catalog, database: ObjectId, id: ObjectId) -> Option<ObjectId> {
    let listed = catalog.listed_in(database, id);
    let id = listed.map_or(id, |(named, _)| named.oid) % DERIVED_ID_STEP;
    match catalog.object(id) {
        Some(object) => (object.database == database).then_some(id),
        None => (id >= FIRST_USER_OBJECT_ID).then_some(database),
    }
}

fn parts(mut descriptor: Descriptor) -> BTreeSet<Part> {
    let mut found = Parts::default();
    found.refer(descriptor.object().and_then(|it| it.schema));
    let mut relations = Vec::new();
    match &descriptor {
        Descriptor::Table(table) => {
            table.live_columns().for_each(|(_, it)| found.column(it));
            let referenced = table.foreign_keys.iter().map(|it| it.referenced_table);
            found.0.extend(referenced.map(Part::Referenced));
            found.refer(table.partition.as_ref().map(|it| it.parent));
            found.refer(table.of_type);
            found.refer(table.foreign.as_ref().map(|it| it.server));
            found.refer(table.inheritance.parents.iter().copied());
            found.reactions(&table.triggers, &table.rules);
            for policy in &table.row_security.policies {
                found.naming(policy.using.iter().chain(&policy.check), &policy.depends_on);
            }
            if let Some(replicated) = table.replicated() {
                let rules = replicated.columns.values().filter_map(|it| it.rule);
                found.refer(rules.chain([replicated.rule]).filter_map(|it| it.function));
            }
            relations.extend(table.materialized.iter().flat_map(|it| &it.view.depends_on));
        }
        Descriptor::View(view) => {
            (0..view.columns.len()).for_each(|at| found.column(&view.column(at)));
            found.reactions(&view.triggers, &view.rules);
            relations.extend(&view.depends_on);
        }
        Descriptor::Sequence(sequence) => found.refer(sequence.owned_by.map(|(table, _)| table)),
        Descriptor::Type(named) => named.parts().for_each(|it| found.column(&it)),
        Descriptor::Routine(routine) => {
            found.refer(routine.types());
            let texts = routine.texts();
            (found.0).extend(texts.map(|it| Part::Text(it.clone(), routine.depends_on.clone())));
        }
        Descriptor::Database(database) => {
            for own in &database.lesser {
                found.refer(own.needs().into_iter().chain([own.schema]));
                found.refer(own.statistics().map(|it| it.of_table));
            }
            found.refer(database.collations.iter().map(|it| it.schema));
            found.refer(database.extensions.installed.iter().map(|it| it.schema));
            let members = database.publications.iter().flat_map(|it| &it.members);
            (found.0).extend(members.map(|it| Part::Columns(it.object, it.columns_used())));
        }
        Descriptor::Role(_) | Descriptor::Schema(_) => {}
    }
    let query = query_of(&mut descriptor).map(std::mem::take);
    found.0.extend(query.map(|it| Part::Text(it, relations)));
    let texts = expressions(&mut descriptor).into_iter().map(std::mem::take);
    found.0.extend(texts.map(|it| Part::Text(it, Vec::new())));
    found.0
}

#[derive(Default)]
struct Parts(BTreeSet<Part>);

impl Parts {
    fn refer(&mut self, ids: impl IntoIterator<Item = ObjectId>) {
        self.0.extend(ids.into_iter().map(Part::Reference));
    }

    fn column(&mut self, column: &Column) {
        let own: &SqlType = column.sql_type.without_array();
        self.refer([own.oid()]);
        self.refer(column.sql_type.collation().map(|it| it.oid));
        self.refer(column.domain.map(|it| it.oid));
        self.refer(column.default_sequences());
    }

    fn reactions(&mut self, triggers: &[Trigger], rules: &[Rule]) {
        self.refer(triggers.iter().map(|it| it.function));
        for rule in rules {
            self.naming(rule.when.iter().chain(&rule.body), &rule.depends_on);
        }
    }

    fn naming<'t>(&mut self, texts: impl Iterator<Item = &'t String>, relations: &[ObjectId]) {
        (self.0).extend(texts.map(|it| Part::NamingText(it.clone(), relations.to_vec())));
    }
}
