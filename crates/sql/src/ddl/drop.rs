//! DROP of tables, views, indexes, sequences, schemas and roles, with what depends on
//! them.

use super::context::{DdlContext, gone, is_built_in_schema, schema_missing, wrong_kind};
use super::names::{object_name, simple_name};
use super::{cleanup, rows};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::lesser::Lesser;
use crate::catalog::row_types::row_type_oid;
use crate::catalog::store::{self, NameKind};
use crate::pg_catalog::deparse;
use crate::query::select::parse_query;
use crate::query::type_names::mentions;
use sqlparser::ast::{ObjectName, ObjectType};

use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// What goes besides the objects that were named.
#[derive(Default)]
pub(super) struct Plan {
    pub tables: BTreeSet<ObjectId>,
    pub views: BTreeSet<ObjectId>,
    pub routines: BTreeSet<ObjectId>,
    pub lesser: BTreeSet<ObjectId>,
    sequences: BTreeSet<ObjectId>,
    /// (referencing table, constraint name).
    foreign_keys: BTreeSet<(ObjectId, String)>,
    /// (table, column) whose default uses a dropped sequence.
    pub defaults: BTreeSet<(ObjectId, usize)>,
    /// What the user did not name, as `kind name`, in the order found.
    pub cascaded: Vec<String>,
    /// The same as PostgreSQL's detail lines.
    pub details: Vec<String>,
}

pub(super) async fn drop_objects(
    d: &mut DdlContext<'_>,
    kind: &ObjectType,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<&'static str> {
    match kind {
        ObjectType::Table => {
            drop_relations(d, "table", if_exists, names, cascade).await?;
            Ok("DROP TABLE")
        }
        ObjectType::View => {
            drop_relations(d, "view", if_exists, names, cascade).await?;
            Ok("DROP VIEW")
        }
        ObjectType::Sequence => {
            drop_relations(d, "sequence", if_exists, names, cascade).await?;
            Ok("DROP SEQUENCE")
        }
        ObjectType::MaterializedView => {
            drop_relations(d, "materialized view", if_exists, names, cascade).await?;
            Ok("DROP MATERIALIZED VIEW")
        }
        ObjectType::Type => {
            super::drop_type::drop_types(d, if_exists, names, cascade).await?;
            Ok("DROP TYPE")
        }
        ObjectType::Index => {
            for name in names {
                drop_index(d, name, if_exists, cascade).await?;
            }
            Ok("DROP INDEX")
        }
        ObjectType::Schema => {
            for name in names {
                drop_schema(d, &simple_name(name)?, if_exists, cascade).await?;
            }
            Ok("DROP SCHEMA")
        }
        ObjectType::Role | ObjectType::User => {
            for name in names {
                super::role::drop_role(d, &simple_name(name)?, if_exists).await?;
            }
            Ok("DROP ROLE")
        }
        other => Err(Error::unsupported(format!("DROP {other}"))),
    }
}

fn missing_relation(kind: &str, name: &str) -> Error {
    let state = match kind {
        "index" => SqlState::UNDEFINED_OBJECT,
        _ => SqlState::UNDEFINED_TABLE,
    };
    Error::new(state, format!("{kind} \"{name}\" does not exist"))
}

async fn drop_relations(
    d: &mut DdlContext<'_>,
    kind: &str,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<()> {
    let mut plan = Plan::default();
    let mut first = None;
    let mut wanted = Vec::new();
    for name in names {
        let (schema, name) = object_name(d, name)?;
        let relation = match d.resolve(schema.as_deref(), &name) {
            Some(relation) => relation,
            None => {
                if let Some(schema) = schema.as_ref().filter(|schema| is_built_in_schema(schema)) {
                    return Err(Error::new(
                        SqlState::INSUFFICIENT_PRIVILEGE,
                        format!("permission denied: \"{schema}.{name}\" is a system catalog"),
                    ));
                }
                let path = &d.statement.settings.search_path;
                let named = (d.catalog).resolve_type(d.database, path, schema.as_deref(), &name);
                if named.is_some_and(|it| it.class_oid().is_some()) {
                    let error = wrong_kind(&name, &format!("a {kind}"));
                    return Err(error.hint("Use DROP TYPE to remove a type."));
                }
                let missing = d.missing_schema(schema.as_deref());
                let missing = missing.unwrap_or_else(|| missing_relation(kind, &name));
                if !if_exists {
                    return Err(missing);
                }
                d.notice(format!("{}, skipping", missing.message));
                continue;
            }
        };
        let owner = match (&relation, kind) {
            (Relation::Table(table), _) if table.kind() == kind => table.owner,
            (Relation::View(view), "view") => view.owner,
            (Relation::Sequence(sequence), "sequence") => sequence.owner,
            (other, _) => return Err(wrong_kind_to_drop(&name, kind, other)),
        };
        d.may_drop(relation.schema(), owner, kind, &name)?;
        first.get_or_insert_with(|| format!("{kind} {name}"));
        wanted.push(relation);
    }
    // Named ones first, so that they do not count as cascaded.
    for relation in &wanted {
        match relation {
            Relation::Table(table) => {
                plan.tables
                    .extend(d.catalog.partition_tree(table).iter().map(|it| it.oid));
            }
            Relation::View(view) => {
                plan.views.insert(view.oid);
            }
            Relation::Sequence(sequence) => {
                plan.sequences.insert(sequence.oid);
            }
            Relation::Index(..) => {}
        }
    }
    for relation in &wanted {
        match relation {
            Relation::Table(table) => {
                // In the order in which writers lock them.
                if let Some(partition) = &table.partition
                    && let Err(error) = d.lock_table(partition.parent).await
                    && error.state != SqlState::UNDEFINED_TABLE
                {
                    return Err(error);
                }
                let table = d.lock_named_table(table).await?;
                super::partition::lock_tree(d, table.oid).await?;
                plan.depend_on_table(d, &table)?;
            }
            Relation::View(view) => {
                plan.depend_on_relation(d, view.oid, &format!("view {}", view.name))
            }
            Relation::Sequence(sequence) => plan.depend_on_sequence(d, sequence)?,
            Relation::Index(..) => {}
        }
    }
    let what = first.unwrap_or_default();
    plan.execute(d, &what, cascade).await
}

fn wrong_kind_to_drop(name: &str, kind: &str, found: &Relation) -> Error {
    let hint = match found.kind() {
        "index" => "Use DROP INDEX to remove an index.".to_string(),
        own => format!("Use DROP {} to remove a {own}.", own.to_uppercase()),
    };
    let article = if kind == "index" { "an" } else { "a" };
    wrong_kind(name, &format!("{article} {kind}")).hint(hint)
}

impl Plan {
    /// Finds what goes with a table: its children, its sequences and what takes values from them, foreign keys to its rows,
    /// views over it.
    pub fn depend_on_table(&mut self, d: &DdlContext<'_>, table: &Arc<Table>) -> Result<()> {
        let tree = d.catalog.with_descendants(table);
        for child in &tree[1..] {
            if self.tables.insert(child.oid)
                && let Some(parent) = d
                    .catalog
                    .parents(child)
                    .find(|it| self.tables.contains(&it.oid))
            {
                let name = |it: &Table| format!("table {}", shown(d, it.schema, &it.name, it.oid));
                self.add_dependent(name(child), &name(parent));
            }
        }
        tree.iter()
            .try_for_each(|member| self.depend_on_one(d, member))
    }

    fn depend_on_one(&mut self, d: &DdlContext<'_>, table: &Arc<Table>) -> Result<()> {
        for (_, column) in table.live_columns() {
            // OWNED BY may have given the sequence of a serial column to another, or to none.
            if let Some(sequence) = column.owned_sequence.filter(|_| column.identity.is_some()) {
                self.sequences.insert(sequence);
            }
        }
        for sequence in d.catalog.sequences(table.database) {
            if sequence
                .owned_by
                .is_some_and(|(owner, _)| owner == table.oid)
            {
                self.sequences.insert(sequence.oid);
            }
        }
        for sequence in self.sequences.clone() {
            if let Some(sequence) = d.catalog.sequence(sequence).cloned() {
                self.depend_on_values(d, &sequence);
            }
        }
        let holders: Vec<ObjectId> = d.catalog.with_ancestors(table).map(|it| it.oid).collect();
        for other in holders
            .iter()
            .flat_map(|oid| d.catalog.referencing_tables(*oid))
        {
            if self.tables.contains(&other.oid) {
                continue;
            }
            for key in &other.foreign_keys {
                if !holders.contains(&key.referenced_table) {
                    continue;
                }
                if self.foreign_keys.insert((other.oid, key.name.clone()))
                    && other.original_of(key.oid).is_none()
                {
                    let what = format!("constraint {} on table {}", key.name, other.name);
                    self.details
                        .push(format!("{what} depends on table {}", table.name));
                    self.cascaded.push(what);
                }
            }
        }
        self.depend_on_relation(d, table.oid, &format!("{} {}", table.kind(), table.name));
        Ok(())
    }

    /// Finds views over a table or view, and views over those.
    pub fn depend_on_relation(&mut self, d: &DdlContext<'_>, oid: ObjectId, shown: &str) {
        let views: Vec<Arc<View>> = d.catalog.views(d.database).cloned().collect();
        for view in views {
            if view.depends_on.contains(&oid) || mentions(&view.query, row_type_oid(oid)) {
                self.add_view(d, &view, shown);
            }
        }
    }

    /// Adds a view or materialized view that needs `needed`, and those over it.
    pub fn add_view(&mut self, d: &DdlContext<'_>, view: &View, needed: &str) {
        if self.tables.contains(&view.oid) || !self.views.insert(view.oid) {
            return;
        }
        let kind = d
            .catalog
            .table(view.oid)
            .map_or("view", |table| table.kind());
        let what = format!("{kind} {}", shown(d, view.schema, &view.name, view.oid));
        self.details.push(format!("{what} depends on {needed}"));
        self.cascaded.push(what.clone());
        self.depend_on_relation(d, view.oid, &what);
    }

    /// Adds the defaults of those columns of views that `needs` picks, as dependent on `what`.
    pub fn add_defaults_of_views(
        &mut self,
        d: &DdlContext<'_>,
        what: &str,
        needs: impl Fn(&Column) -> bool,
    ) {
        for view in d.catalog.plain_views(d.database) {
            for (position, column) in view.columns_with_defaults() {
                if needs(&column)
                    && !self.views.contains(&view.oid)
                    && self.defaults.insert((view.oid, position))
                {
                    let default = format!(
                        "default value for column {} of view {}",
                        column.name, view.name
                    );
                    self.add_dependent(default, what);
                }
            }
        }
    }

    fn depend_on_sequence(&mut self, d: &DdlContext<'_>, sequence: &Sequence) -> Result<()> {
        for table in d.catalog.tables(sequence.database) {
            for (_, column) in table.live_columns() {
                if column.owned_sequence == Some(sequence.oid) && column.identity.is_some() {
                    return Err(Error::new(
                        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                        format!(
                            "cannot drop sequence {} because column {} of table {} requires it",
                            sequence.name, column.name, table.name
                        ),
                    )
                    .hint(format!(
                        "You can drop column {} of table {} instead.",
                        column.name, table.name
                    )));
                }
            }
        }
        self.depend_on_values(d, sequence);
        Ok(())
    }

    /// Finds views and defaults that take values from a sequence.
    fn depend_on_values(&mut self, d: &DdlContext<'_>, sequence: &Sequence) {
        self.depend_on_relation(d, sequence.oid, &format!("sequence {}", sequence.name));
        self.add_defaults_of_views(d, &format!("sequence {}", sequence.name), |column| {
            column.default_sequences().contains(&sequence.oid)
        });
        for table in d.catalog.tables(sequence.database) {
            for (position, column) in table.live_columns() {
                if column.default_sequences().contains(&sequence.oid)
                    && !self.tables.contains(&table.oid)
                    && self.defaults.insert((table.oid, position))
                {
                    let what = format!(
                        "default value for column {} of table {}",
                        column.name, table.name
                    );
                    self.details
                        .push(format!("{what} depends on sequence {}", sequence.name));
                    self.cascaded.push(what);
                }
            }
        }
    }

    pub async fn execute(
        mut self,
        d: &mut DdlContext<'_>,
        what: &str,
        cascade: bool,
    ) -> Result<()> {
        d.cascades |= cascade;
        let of_routines = super::routine::dependents::OfRoutines::find(d, &mut self)?;
        if !self.cascaded.is_empty() {
            if !cascade {
                return Err(Error::new(
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                    format!("cannot drop {what} because other objects depend on it"),
                )
                .detail(self.details.join("\n"))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
            }
            cascade_notice(d, &self.cascaded);
        }
        for (table, name) in &self.foreign_keys {
            let table = d.lock_table(*table).await?;
            let mut changed = (*table).clone();
            changed.foreign_keys.retain(|key| key.name != *name);
            d.put_table(changed)?;
        }
        for (table, position) in &self.defaults {
            if let Some(view) = d.catalog.view(*table).cloned() {
                super::view::set_default(d, view.oid, &view.columns[*position].0, None).await?;
                continue;
            }
            let table = d.lock_table(*table).await?;
            let mut changed = (*table).clone();
            changed.columns[*position].default = None;
            changed.columns[*position].owned_sequence = None;
            d.put_table(changed)?;
        }
        for oid in &self.views {
            if d.catalog.table(*oid).is_some() {
                // A materialized view.
                self.tables.insert(*oid);
                continue;
            }
            let view = d.lock_view(*oid).await?;
            d.free_name(NameKind::Relation, view.schema, &view.name)
                .await?;
            d.remove(*oid)?;
        }
        for oid in &self.tables {
            let table = d.lock_table(*oid).await?;
            for key in store::names_of(&Descriptor::Table((*table).clone())) {
                store::lock_name(d.txn, &key, d.wait).await?;
                d.txn.delete(key)?;
            }
            if let Some(partition) = table
                .partition
                .as_ref()
                .filter(|it| !self.tables.contains(&it.parent))
            {
                super::partition::forget(d, partition.parent, *oid).await?;
            }
            for parent in table
                .inheritance
                .parents
                .iter()
                .filter(|it| !self.tables.contains(it))
            {
                super::inheritance::remove_child(d, *parent, *oid).await?;
            }
            cleanup::mark(d.txn, table.data_id)?;
            d.remove(*oid)?;
        }
        for oid in &self.sequences {
            let Some(sequence) = d.catalog.sequence(*oid).cloned() else {
                continue;
            };
            let sequence = d.lock_sequence(sequence.oid).await?;
            // A column that owned it without a default keeps no link to it.
            let owner = sequence
                .owned_by
                .filter(|(table, _)| !self.tables.contains(table));
            if let Some((table, position)) = owner
                && let Some(table) = d.catalog.table(table).cloned()
                && table.columns.get(position).and_then(|c| c.owned_sequence) == Some(*oid)
            {
                let table = d.lock_table(table.oid).await?;
                let mut changed = (*table).clone();
                changed.columns[position].owned_sequence = None;
                d.put_table(changed)?;
            }
            remove_sequence(d, &sequence).await?;
        }
        of_routines.drop(d).await
    }
}

/// Drops the defaults that take values from the sequence of a dropped column.
pub(super) async fn drop_defaults_of(
    d: &mut DdlContext<'_>,
    sequence: &Sequence,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let mut plan = Plan::default();
    plan.depend_on_values(d, sequence);
    plan.execute(d, what, cascade).await
}

/// Removes a sequence with its state.
pub(super) async fn remove_sequence(d: &mut DdlContext<'_>, sequence: &Sequence) -> Result<()> {
    d.free_name(NameKind::Relation, sequence.schema, &sequence.name)
        .await?;
    d.remove(sequence.oid)?;
    super::alter_sequence::delete_state(d, sequence).await
}

/// `drop cascades to …`, as PostgreSQL counts.
fn cascade_notice(d: &mut DdlContext<'_>, cascaded: &[String]) {
    match cascaded {
        [] => {}
        [one] => d.notice(format!("drop cascades to {one}")),
        many => {
            let list: Vec<String> = many
                .iter()
                .map(|what| format!("drop cascades to {what}"))
                .collect();
            d.notices.push(crate::response::Notice {
                severity: "NOTICE",
                body: Error::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("drop cascades to {} other objects", many.len()),
                )
                .detail(list.join("\n")),
            });
        }
    }
}

async fn drop_index(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let (schema, name) = object_name(d, name)?;
    let (table, oid) = match d.resolve(schema.as_deref(), &name) {
        Some(Relation::Index(table, oid)) => (table, oid),
        Some(other) => return Err(wrong_kind_to_drop(&name, "index", &other)),
        None => {
            let missing = d.missing_schema(schema.as_deref());
            let missing = missing.unwrap_or_else(|| missing_relation("index", &name));
            if !if_exists {
                return Err(missing);
            }
            d.notice(format!("{}, skipping", missing.message));
            return Ok(());
        }
    };
    d.may_drop(table.schema, table.owner, "index", &name)?;
    let table = d.lock_table(table.oid).await?;
    let constraint = table.primary_key.as_ref().is_some_and(|key| key.oid == oid)
        || table
            .indexes
            .iter()
            .any(|index| index.oid == oid && index.constraint_oid.is_some());
    if constraint {
        let what = format!("constraint {name} on table {}", table.name);
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop index {name} because {what} requires it"),
        )
        .hint(format!("You can drop {what} instead.")));
    }
    drop_secondary_index(d, table.oid, oid, cascade).await
}

/// Drops an index that is not the primary key's, and with `cascade` foreign keys that need it.
pub(super) async fn drop_secondary_index(
    d: &mut DdlContext<'_>,
    table: ObjectId,
    oid: ObjectId,
    cascade: bool,
) -> Result<()> {
    let table = d.lock_table(table).await?;
    let Some(at) = table.indexes.iter().position(|index| index.oid == oid) else {
        // Dropped while the table's lock was waited for.
        return Err(gone(oid));
    };
    let index = table.indexes[at].clone();
    let mut changed = (*table).clone();
    changed.indexes.remove(at);
    drop_orphaned_foreign_keys(d, &mut changed, &format!("index {}", index.name), cascade).await?;
    d.free_name(NameKind::Relation, table.schema, &index.name)
        .await?;
    rows::delete_index_entries(d, &table, &index).await?;
    d.put_table(changed)?;
    Ok(())
}

/// After a key of `changed` has gone: foreign keys that have nothing left to refer to.
pub(super) async fn drop_orphaned_foreign_keys(
    d: &mut DdlContext<'_>,
    changed: &mut Table,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let mut orphans = Vec::new();
    let others: Vec<Arc<Table>> = d.catalog.referencing_tables(changed.oid).cloned().collect();
    for other in others {
        for key in &other.foreign_keys {
            if key.referenced_table == changed.oid
                && !super::constraints::is_unique(changed, &key.referenced_columns)
            {
                orphans.push((other.oid, other.name.clone(), key.name.clone()));
            }
        }
    }
    if orphans.is_empty() {
        return Ok(());
    }
    let shown: Vec<String> = orphans
        .iter()
        .map(|(_, table, key)| format!("constraint {key} on table {table}"))
        .collect();
    if !cascade {
        let detail: Vec<String> = shown
            .iter()
            .map(|dependent| format!("{dependent} depends on {what}"))
            .collect();
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {what} because other objects depend on it"),
        )
        .detail(detail.join("\n"))
        .hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    cascade_notice(d, &shown);
    for (table, _, name) in orphans {
        if table == changed.oid {
            changed.foreign_keys.retain(|key| key.name != name);
            continue;
        }
        let table = d.lock_table(table).await?;
        let mut other = (*table).clone();
        other.foreign_keys.retain(|key| key.name != name);
        d.put_table(other)?;
    }
    Ok(())
}

/// After the primary key of `changed` has gone: views that select columns beside those of their GROUP BY,
/// because the key made them one value for each group.
pub(super) async fn drop_views_of_key(
    d: &mut DdlContext<'_>,
    changed: &Table,
    what: &str,
    cascade: bool,
) -> Result<()> {
    let views = d.catalog.views(d.database);
    let views = views.filter(|view| view.depends_on.contains(&changed.oid));
    let views: Vec<Arc<View>> = views.cloned().collect();
    if views.is_empty() {
        return Ok(());
    }
    let mut without_key = (**d.catalog).clone();
    without_key.put(Descriptor::Table(changed.clone()));
    let without_key = Arc::new(without_key);
    let mut plan = Plan::default();
    for view in views {
        let query = parse_query(&view.query)?;
        if d.analyser.query(&without_key, &query).is_err() {
            plan.add_view(d, &view, what);
        }
    }
    plan.execute(d, what, cascade).await
}

/// A relation's name as messages show it: with its schema unless the search path finds it.
fn shown(d: &DdlContext<'_>, schema: ObjectId, name: &str, oid: ObjectId) -> String {
    let settings = &d.statement.settings;
    deparse::shown_name(d.catalog, settings, d.database, schema, name, oid)
}

async fn drop_schema(
    d: &mut DdlContext<'_>,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let Some(schema) = d.catalog.schema_by_name(d.database, name).cloned() else {
        if is_built_in_schema(name) {
            return Err(Error::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop schema {name} because it is required by the database system"),
            ));
        }
        if !if_exists {
            return Err(schema_missing(name));
        }
        d.notice(format!("schema \"{name}\" does not exist, skipping"));
        return Ok(());
    };
    d.must_own(schema.owner, "schema", name)?;
    remove_schema(d, &schema, cascade).await
}

pub(super) async fn remove_schema(
    d: &mut DdlContext<'_>,
    schema: &Schema,
    cascade: bool,
) -> Result<()> {
    let name = &schema.name;
    let schema = d.lock_schema(schema.oid, txn::kv::LockMode::Update).await?;
    let mut plan = Plan::default();
    let tables: Vec<Arc<Table>> = d
        .catalog
        .tables(d.database)
        .filter(|table| table.schema == schema.oid)
        .cloned()
        .collect();
    for table in &tables {
        let shown = shown(d, schema.oid, &table.name, table.oid);
        plan.tables.insert(table.oid);
        let kind = table.kind();
        plan.cascaded.push(format!("{kind} {shown}"));
        plan.details
            .push(format!("{kind} {shown} depends on schema {name}"));
    }
    for view in d.catalog.plain_views(d.database) {
        if view.schema == schema.oid {
            plan.add_view(d, view, &format!("schema {name}"));
        }
    }
    for table in &tables {
        plan.depend_on_table(d, table)?;
    }
    let sequences: Vec<Arc<Sequence>> = d
        .catalog
        .sequences(d.database)
        .filter(|sequence| sequence.schema == schema.oid)
        .cloned()
        .collect();
    for sequence in &sequences {
        if plan.sequences.insert(sequence.oid) {
            plan.cascaded.push(format!("sequence {}", sequence.name));
            plan.details.push(format!(
                "sequence {} depends on schema {name}",
                sequence.name
            ));
            plan.depend_on_sequence(d, sequence)?;
        }
    }
    let types: Vec<Arc<NamedType>> = d
        .catalog
        .named_types(d.database)
        .filter(|named| named.schema == schema.oid)
        .cloned()
        .collect();
    plan.add_routines(d, &format!("schema {name}"), |it| it.schema == schema.oid);
    let of_tables = |it: &Lesser| {
        (it.statistics()).is_some_and(|it| tables.iter().any(|own| own.oid == it.of_table))
    };
    plan.add_lesser(d, &format!("schema {name}"), |it| {
        it.schema == schema.oid && !of_tables(it)
    });
    let mut of_types = super::drop_type::OfTypes::default();
    for extension in d
        .catalog
        .extensions(d.database)
        .iter()
        .filter(|own| own.schema == schema.oid)
    {
        plan.cascaded.push(format!("extension {}", extension.name));
        plan.details.push(format!(
            "extension {} depends on schema {name}",
            extension.name
        ));
        of_types.add_extension(d, extension, &mut plan)?;
    }
    for own in d
        .catalog
        .collations(d.database)
        .iter()
        .filter(|own| own.schema == schema.oid)
    {
        plan.cascaded.push(format!("collation {}", own.name));
        plan.details
            .push(format!("collation {} depends on schema {name}", own.name));
        of_types.add_collation(d, own, &mut plan)?;
    }
    for named in &types {
        let shown = d
            .catalog
            .type_name(&d.statement.settings.search_path, named);
        plan.cascaded.push(format!("type {shown}"));
        plan.details
            .push(format!("type {shown} depends on schema {name}"));
        of_types.add(d, named, &mut plan)?;
    }
    plan.execute(d, &format!("schema {name}"), cascade).await?;
    of_types.drop(d).await?;
    d.free_name(NameKind::Schema, d.database, &schema.name)
        .await?;
    d.remove(schema.oid)
}
