//! Finding objects by something else than their ids, without going through all of them.
//!
//! An object is listed under *keys* that follow from its own descriptor alone, and not from the insides of its types, which are
//! renewed in place. So only [`Catalog::put`] and [`Catalog::remove`] change them, and descriptors may come in any order.
//! Objects are found in the order of their ids, as a scan would find them.

use super::Catalog;
use super::descriptor::{ObjectId, Sequence, Table, View, sequences_in};
use super::reads::{Read, note};
use super::routines::Routine;
use super::row_types::{DERIVED_ID_STEP, relation_of_rows};
use crate::query::type_names::kept_id;
use imbl::OrdSet;
use rustc_hash::FxBuildHasher;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::BuildHasher;
use std::sync::Arc;

#[derive(Clone, Default)]
pub(super) struct Lookups(OrdSet<(Key, ObjectId)>);

/// Without the shape of the tree, which depends on the order of changes.
impl fmt::Debug for Lookups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.iter()).finish()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key {
    /// A database and the hash of a schema's name; or a schema and that of a type, a routine or a constraint of a table.
    /// Who looks one up compares the names.
    Name(ObjectId, u64),
    /// A routine, by its database and the hash of its name.
    Routine(ObjectId, u64),
    /// A sequence, by its table.
    OwnedBy(ObjectId),
    /// A table, by a sequence of one of its columns.
    DrawsFrom(ObjectId),
    /// A stored query, by a relation that it reads or whose row type it may name.
    Over(ObjectId),
    /// A stored query, by a relation whose rows, or arrays of them, are one of its columns.
    RowsOf(ObjectId),
    /// Any object, by a relation whose row type an expression, a rule or a body of its own names; a domain, by a sequence.
    NamedBy(ObjectId),
    /// A table or view that has rules, by its database.
    Rules(ObjectId),
    /// A table that has policies, by its database.
    Policies(ObjectId),
    /// A table that has a constraint trigger with FROM, by its database.
    ReferringTriggers(ObjectId),
}

impl Key {
    pub fn name(parent: ObjectId, name: &str) -> Key {
        Key::Name(parent, FxBuildHasher.hash_one(name))
    }

    fn routine(database: ObjectId, name: &str) -> Key {
        Key::Routine(database, FxBuildHasher.hash_one(name))
    }
}

impl Catalog {
    /// The sequences that are OWNED BY columns of a table.
    pub fn owned_sequences(&self, table: ObjectId) -> impl Iterator<Item = &Arc<Sequence>> {
        (self.look_up(Key::OwnedBy(table))).filter_map(|it| self.sequence(it))
    }

    /// The tables of its database with a column that the sequence was made for, or whose default calls it.
    pub fn tables_drawing_from(&self, sequence: &Sequence) -> impl Iterator<Item = &Arc<Table>> {
        (self.tables_under(Key::DrawsFrom(sequence.oid)))
            .filter(|it| it.database == sequence.database)
    }

    /// Those of [`Catalog::views`] that read a relation or name its row type, and perhaps others.
    pub fn views_over(
        &self,
        database: ObjectId,
        relation: ObjectId,
    ) -> impl Iterator<Item = &Arc<View>> {
        let key = Key::Over(relation);
        let plain = self.look_up(key).filter_map(|it| self.view(it));
        let materialized = self
            .look_up(key)
            .filter_map(|it| self.materialized.get(&it));
        (plain.chain(materialized)).filter(move |it| it.database == database)
    }

    /// Those of all its schemas.
    pub fn routines_named(
        &self,
        database: ObjectId,
        name: &str,
    ) -> impl Iterator<Item = &Arc<Routine>> {
        let listed = self.look_up(Key::routine(database, name));
        listed
            .filter_map(|it| self.routine(it))
            .filter(move |it| it.name == name)
    }

    pub fn tables_with_policies(&self, database: ObjectId) -> impl Iterator<Item = &Arc<Table>> {
        self.tables_under(Key::Policies(database))
    }

    /// Whether a table of the schema has a constraint of this name, other than a NOT NULL.
    pub fn has_constraint_in(&self, schema: ObjectId, name: &str) -> bool {
        self.tables_with_constraint(schema, name).next().is_some()
    }

    pub fn tables_with_constraint(
        &self,
        schema: ObjectId,
        name: &str,
    ) -> impl Iterator<Item = &Arc<Table>> {
        (self.tables_under(Key::name(schema, name))).filter(move |it| it.has_constraint(name))
    }

    /// Whether another table of its schema has a NOT NULL of this name.
    pub fn has_not_null_beside(&self, table: &Table, name: &str) -> bool {
        (self.tables_under(Key::name(table.schema, name)))
            .filter(|it| it.oid != table.oid)
            .flat_map(|it| &it.columns)
            .any(|it| it.not_null_name.as_deref() == Some(name))
    }

    /// Whether a column of a view has this relation's row type.
    pub(super) fn is_view_column_type(&self, relation: ObjectId) -> bool {
        self.look_up(Key::RowsOf(relation)).next().is_some()
    }

    /// Whether a definition other than the query of a view names this relation's row type, or a domain takes values from this sequence.
    pub fn is_named_in_texts(&self, relation: ObjectId) -> bool {
        self.look_up(Key::NamedBy(relation)).next().is_some()
    }

    /// All that an object has in SQL, but for the query of a view.
    fn texts_of(&self, oid: ObjectId) -> Vec<&String> {
        let (mut texts, mut reactions) = (Vec::new(), None);
        if let Some(table) = self.table(oid) {
            texts.extend(table.expressions().into_iter().map(|(text, _)| text));
            let policies = table.row_security.policies.iter();
            texts.extend(policies.flat_map(|it| it.using.iter().chain(&it.check)));
            reactions = Some((&table.triggers, &table.rules));
        } else if let Some(view) = self.view(oid) {
            texts.extend(view.defaults.values());
            reactions = Some((&view.triggers, &view.rules));
        } else if let Some(domain) = self.named_type(oid).and_then(|it| it.domain.as_ref()) {
            texts.extend(
                domain
                    .checks
                    .iter()
                    .map(|it| &it.expression)
                    .chain(&domain.default),
            );
        }
        texts.extend(self.routine(oid).into_iter().flat_map(|it| it.texts()));
        if let Some((triggers, rules)) = reactions {
            texts.extend(triggers.iter().flat_map(|it| &it.when));
            texts.extend(rules.iter().flat_map(|it| it.when.iter().chain(&it.body)));
        }
        texts
    }

    pub(super) fn look_up(&self, key: Key) -> impl Iterator<Item = ObjectId> {
        note(|| Read::Listed(key));
        (self.lookups.0.range((key, 0)..=(key, ObjectId::MAX))).map(|it| it.1)
    }

    pub(super) fn tables_under(&self, key: Key) -> impl Iterator<Item = &Arc<Table>> {
        self.look_up(key).filter_map(|it| self.table(it))
    }

    /// Changes one object, and lists it under the keys that it has afterwards.
    pub(super) fn relisting(&mut self, oid: ObjectId, change: impl FnOnce(&mut Catalog)) {
        let before = self.keys_of(oid);
        change(self);
        let now = self.keys_of(oid);
        for key in before.difference(&now) {
            self.lookups.0.remove(&(*key, oid));
        }
        for key in now.difference(&before) {
            self.lookups.0.insert((*key, oid));
        }
    }

    fn keys_of(&self, oid: ObjectId) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        keys.extend(self.schema(oid).map(|it| Key::name(it.database, &it.name)));
        keys.extend(
            self.named_type(oid)
                .map(|it| Key::name(it.schema, &it.name)),
        );
        if let Some(it) = self.routine(oid) {
            keys.extend([
                Key::name(it.schema, &it.name),
                Key::routine(it.database, &it.name),
            ]);
        }
        let owner = self.sequence(oid).and_then(|it| it.owned_by);
        keys.extend(owner.map(|(table, _)| Key::OwnedBy(table)));
        let named =
            (self.texts_of(oid).into_iter()).flat_map(|it| it.split('"').filter_map(kept_id));
        keys.extend(named.filter_map(|it| it.checked_sub(DERIVED_ID_STEP).map(Key::NamedBy)));
        let default = self
            .named_type(oid)
            .and_then(|it| it.domain.as_ref()?.default.as_ref());
        keys.extend(
            default
                .into_iter()
                .flat_map(|it| sequences_in(it))
                .map(Key::NamedBy),
        );
        if let Some(view) = self.stored_query(oid) {
            let named = view.query.split('"').filter_map(kept_id);
            keys.extend(named.map(|it| Key::Over(it % DERIVED_ID_STEP)));
            keys.extend(view.known_relations().into_iter().map(Key::Over));
            let held = view.columns.iter().filter_map(|it| relation_of_rows(&it.1));
            keys.extend(held.map(Key::RowsOf));
            if !view.rules.is_empty() {
                keys.insert(Key::Rules(view.database));
            }
        }
        if let Some(table) = self.table(oid) {
            let name = |name: &String| Key::name(table.schema, name);
            keys.extend(table.constraint_names().map(name));
            for column in &table.columns {
                keys.extend(column.not_null_name.as_ref().map(name));
                keys.extend(column.owned_sequence.map(Key::DrawsFrom));
                keys.extend(column.default_sequences().into_iter().map(Key::DrawsFrom));
            }
            if table
                .triggers
                .iter()
                .any(|it| it.referenced_table.is_some())
            {
                keys.insert(Key::ReferringTriggers(table.database));
            }
            if !table.rules.is_empty() {
                keys.insert(Key::Rules(table.database));
            }
            if !table.row_security.policies.is_empty() {
                keys.insert(Key::Policies(table.database));
            }
        }
        keys
    }
}
