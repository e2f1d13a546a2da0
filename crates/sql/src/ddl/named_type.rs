//! CREATE TYPE and ALTER TYPE: enum types, and what all types that users make have in common.
//!
//! A change of a type is a change of its descriptor alone: columns have a copy of it that the catalog renews, and
//! rows hold the labels' positions, which stay. A label's new name is also put where definitions and a table's shards
//! have the old one as text.

use super::constraints::parse_expression;
use super::context::{DdlContext, type_missing};
use super::definition_types::Relabel;
use super::names::{ident, object_name};
use crate::catalog::descriptor::*;
use crate::catalog::named_types::renew;
use crate::catalog::routines::Trigger;
use crate::catalog::sharding::Sharding;
use crate::catalog::store::{self, NameKind};
use crate::catalog::{Catalog, Relation};
use crate::dml::triggers::PreparedTrigger;
use crate::query::select::parse_query;
use crate::query::type_names;
use sqlparser::ast::{Expr, ObjectName, Owner, UserDefinedTypeRepresentation};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::TypeChange;
use types::{Datum, EnumType, Error, FormatContext, Result, SqlState, SqlType, key};

pub(super) async fn create_type(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    representation: Option<&UserDefinedTypeRepresentation>,
) -> Result<&'static str> {
    let Some(UserDefinedTypeRepresentation::Enum { labels }) = representation else {
        return Err(Error::unsupported("this form of CREATE TYPE"));
    };
    let mut named = begin(d, name).await?;
    let array_oid = d.ids.object_id().await?;
    let mut numbered = Vec::with_capacity(labels.len());
    for label in labels {
        numbered.push((d.ids.object_id().await?, label.value.clone()));
    }
    named.sql_type = SqlType::Enum(EnumType::new(named.oid, array_oid, &named.name, numbered)?);
    d.put(Descriptor::Type(named))?;
    Ok("CREATE TYPE")
}

/// Enum types must have no position in common. A restored one has those that follow from its id in another cluster.
fn has_positions_of(d: &DdlContext<'_>, oid: ObjectId) -> Result<bool> {
    let first = EnumType::new(oid, oid, "", [(oid, String::new())])?.labels()[0].position;
    let mut all = d.catalog.named_types(d.database);
    Ok(all.any(|it| matches!(&it.sql_type, SqlType::Enum(own) if own.value_at(first).is_ok())))
}

/// Claims a name for a new type, whose descriptor the caller completes and writes.
pub(super) async fn begin(d: &mut DdlContext<'_>, name: &ObjectName) -> Result<NamedType> {
    let (schema, name) = object_name(d, name)?;
    let schema = d.creation_schema(schema.as_deref()).await?;
    let mut oid = d.ids.object_id().await?;
    while has_positions_of(d, oid)? {
        oid = d.ids.object_id().await?;
    }
    claim(d, schema.oid, &name, oid).await?;
    Ok(NamedType {
        oid,
        database: d.database,
        schema: schema.oid,
        name,
        owner: d.owner(),
        grants: Default::default(),
        comment: None,
        sql_type: SqlType::Unknown,
        attributes: Vec::new(),
        domain: None,
    })
}

/// Gives a name to a type. In PostgreSQL each table and view has a type of its name.
async fn claim(d: &mut DdlContext<'_>, schema: ObjectId, name: &str, oid: ObjectId) -> Result<()> {
    if let Some(Relation::Table(_) | Relation::View(_)) = d.catalog.relation_in(schema, name) {
        return Err(store::name_taken(NameKind::Type, name));
    }
    let of_extension = d.catalog.extension_with_type(d.database, name);
    if of_extension.is_some_and(|own| own.schema == schema) {
        return Err(store::name_taken(NameKind::Type, name));
    }
    d.claim_name(NameKind::Type, schema, name, oid).await
}

/// The type of this name; 42704 if there is none.
pub(super) fn require(d: &DdlContext<'_>, name: &ObjectName) -> Result<Arc<NamedType>> {
    let (schema, own) = object_name(d, name)?;
    if let Some(missing) = d.missing_schema(schema.as_deref()) {
        return Err(missing);
    }
    let path = &d.statement.settings.search_path;
    let found = d
        .catalog
        .resolve_type(d.database, path, schema.as_deref(), &own);
    if let Some(found) = found {
        if d.catalog.extension(found.oid).is_some() {
            return Err(Error::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot change type {own} because extension {own} requires it"),
            ));
        }
        if d.catalog.named_type(found.oid).is_none() {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{own} is a table's row type"),
            )
            .hint("Use ALTER TABLE instead."));
        }
        return Ok(found);
    }
    Err(type_missing(&match schema {
        Some(schema) => format!("{schema}.{own}"),
        None => own,
    }))
}

pub(super) async fn alter_type(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    change: &TypeChange,
) -> Result<&'static str> {
    let is_of_enum = matches!(
        change,
        TypeChange::AddLabel { .. } | TypeChange::RenameLabel { .. }
    );
    let named =
        require(d, name).map_err(|missing| match type_names::built_in(&name.to_string()) {
            Ok(built_in) if is_of_enum => Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{} is not an enum", built_in.bare_name()),
            ),
            _ if missing.state == SqlState::UNDEFINED_OBJECT
                && super::built_in::is_type(d, name) =>
            {
                super::built_in::refused(format!("type {name}"))
            }
            _ => missing,
        })?;
    d.must_own(named.owner, "type", &named.name)?;
    let mut named = (*d.lock_type(named.oid).await?).clone();
    let as_enum = match (&named.sql_type, &named.domain) {
        (SqlType::Enum(own), None) => Ok(own.clone()),
        _ => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("{} is not an enum", named.name),
        )),
    };
    match change {
        TypeChange::Attributes(changes) => return super::composite::alter(d, named, changes).await,
        TypeChange::AddLabel {
            label,
            place,
            if_not_exists,
        } => {
            let own = as_enum?;
            let there = own.labels().iter().any(|own| own.name == *label);
            if there && *if_not_exists {
                let text = format!("enum label \"{label}\" already exists, skipping");
                d.notice_of(SqlState::DUPLICATE_OBJECT, text);
                return Ok("ALTER TYPE");
            }
            let oid = d.ids.object_id().await?;
            named.sql_type = SqlType::Enum(own.with_label(oid, label, place)?);
        }
        TypeChange::RenameLabel { old, new } => {
            super::replicated::refuse_other_texts(d, named.oid, "RENAME VALUE")?;
            named.sql_type = SqlType::Enum(as_enum?.with_renamed_label(old, new)?);
            return rename_label(d, named, old, new).await;
        }
        TypeChange::Rename(new) => {
            let new = ident(new);
            claim(d, named.schema, &new, named.oid).await?;
            d.free_name(NameKind::Type, named.schema, &named.name)
                .await?;
            named.name = new;
            if let Ok(own) = as_enum {
                named.sql_type = SqlType::Enum(own.renamed(&named.name));
            } else if named.class_oid().is_some() {
                named.sql_type = super::composite::type_of(&named, named.sql_type.array_oid());
            } else if let (Some(made), None) = (named.sql_type.as_made_range(), &named.domain) {
                let array_oid = named.sql_type.array_oid();
                named.sql_type =
                    SqlType::made_range(named.oid, array_oid, &named.name, &made.subtype)?;
            }
        }
        TypeChange::SetSchema(schema) => {
            let schema = d.creation_schema(Some(&ident(schema))).await?;
            if schema.oid == named.schema {
                return Ok("ALTER TYPE");
            }
            claim(d, schema.oid, &named.name, named.oid).await?;
            d.free_name(NameKind::Type, named.schema, &named.name)
                .await?;
            named.schema = schema.oid;
        }
        TypeChange::SetOwner(owner) => {
            named.owner = super::namespace::role_of(d, &Owner::Ident(owner.clone()))?;
        }
    }
    d.put(Descriptor::Type(named))?;
    Ok("ALTER TYPE")
}

/// Writes the type whose label has a new name, and the definitions that have the label as text.
async fn rename_label(
    d: &mut DdlContext<'_>,
    named: NamedType,
    old: &str,
    new: &str,
) -> Result<&'static str> {
    d.renames = true;
    let oid = named.oid;
    let label = Relabel { of: oid, old, new };
    for table in d.catalog.tables(named.database) {
        refuse_stored_labels(d, table, label)?;
    }
    let tables = d.catalog.tables(named.database);
    let tables = tables.filter(|table| has_text(table, label)).map(|t| t.oid);
    let tables: Vec<ObjectId> = tables.collect();
    let views = d.catalog.views(named.database);
    let views = views
        .filter(|view| (view.defaults.values().chain([&view.query])).any(|it| label.may_be_in(it)))
        .map(|v| v.oid);
    let views: Vec<ObjectId> = views.collect();
    let (mut changed_tables, mut changed_views) = (Vec::new(), Vec::new());
    for table in tables {
        if let Some(table) = d.lock_definition(table).await? {
            let changed = relabel_table(d, &table, &named.sql_type, label)?;
            if changed != *table {
                changed_tables.push(changed);
            }
        }
    }
    for view in views {
        let view = d.lock_view(view).await?;
        let mut changed = relabel_view(d, &view, label)?;
        if changed != *view {
            changed.version += 1;
            changed_views.push(changed);
        }
    }
    let changed_routines = super::routine::labels::relabelled(d, label).await?;
    super::domain::rename_label(d, label).await?;
    d.put(Descriptor::Type(named))?;
    for mut table in changed_tables {
        // Its checks are to read the new name.
        if let Some(own) = d.catalog.named_type(oid) {
            for sql_type in table.types_mut() {
                renew(sql_type, &own.sql_type);
            }
        }
        d.put_table(table)?;
    }
    for routine in changed_routines {
        d.put_unchecked(Descriptor::Routine(routine))?;
    }
    for view in changed_views {
        d.put(Descriptor::View(view))?;
    }
    Ok("ALTER TYPE")
}

fn relabel_view(d: &DdlContext<'_>, view: &View, label: Relabel<'_>) -> Result<View> {
    let mut changed = view.clone();
    let analyse = |query: &_| d.analyser.query(d.catalog, query).map(drop);
    if let Some(query) = label.within(&parse_query(&view.query)?, analyse) {
        changed.query = query.to_string();
    }
    for (position, text) in &mut changed.defaults {
        let target = Some(&view.columns[*position].1);
        label.in_text(text, |it| {
            d.analyser.expression(d.catalog, None, it, target).map(drop)
        })?;
    }
    Ok(changed)
}

/// An error if an index or a generated column casts the enum to another type: what they have stored would keep the old name.
fn refuse_stored_labels(d: &DdlContext<'_>, table: &Arc<Table>, label: Relabel<'_>) -> Result<()> {
    if !(table.live_columns()).any(|(_, it)| it.sql_type.contains(label.of)) {
        return Ok(());
    }
    let has_labels = |expr: &Expr| {
        let found = d.analyser.expression(d.catalog, Some(table), expr, None);
        found.is_ok_and(|it| it.sql_type.contains(label.of))
    };
    let check = |text: &str, kind: &str, name: &str| {
        let found = syntax::walk::expressions(&parse_expression(text)?, |part| match part {
            Expr::Cast { expr, .. } if has_labels(expr) && !has_labels(part) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        if found.is_continue() {
            return Ok(());
        }
        let message = format!(
            "cannot rename value \"{}\" because {kind} \"{name}\" of table \"{}\" uses it as text",
            label.old, table.name
        );
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .hint(format!("Drop the {kind}, and create it again afterwards.")))
    };
    for (_, column) in table.live_columns() {
        if let Some(text) = &column.generated {
            check(text, "column", &column.name)?;
        }
    }
    for index in &table.indexes {
        for text in index.clone().expressions_mut() {
            check(text, "index", &index.name)?;
        }
    }
    Ok(())
}

/// Whether any of the table's texts could have the label.
fn has_text(table: &Table, label: Relabel<'_>) -> bool {
    let columns = table.columns.iter().flat_map(|column| {
        let texts = [&column.default, &column.generated, &column.missing];
        texts.into_iter().flatten()
    });
    let keys = table.indexes.iter().flat_map(|index| &index.columns);
    let parts = table.partitioning.iter().flat_map(|it| &it.keys);
    let keys = keys
        .map(|it| &it.key)
        .chain(parts)
        .filter_map(|key| match key {
            IndexKey::Expression(text, _) => Some(text),
            IndexKey::Column(_) => None,
        });
    let predicates = table.indexes.iter().filter_map(|i| i.predicate.as_ref());
    let checks = table.checks.iter().map(|check| &check.expression);
    let policies = table.row_security.policies.iter();
    let policies = policies.flat_map(|it| it.using.iter().chain(&it.check));
    let triggers = table.triggers.iter().filter_map(|it| it.when.as_ref());
    let conditions = predicates.chain(checks).chain(policies).chain(triggers);
    let mut all = columns.chain(keys).chain(conditions);
    !table.sharding.is_default() || all.any(|text| label.may_be_in(text))
}

/// The table's definition with the label's new name where it stands as text. `renamed` is the type after the change.
fn relabel_table(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    renamed: &SqlType,
    label: Relabel<'_>,
) -> Result<Table> {
    let catalog: &Arc<Catalog> = d.catalog;
    let mut changed = (**table).clone();
    let relabel = |text: &mut String, of: Option<&Arc<Table>>, target: Option<&SqlType>| {
        label.in_text(text, |expr| {
            d.analyser.expression(catalog, of, expr, target).map(drop)
        })
    };
    // Values as text, in the columns' own types.
    let format = FormatContext::default();
    let value = |text: &mut String, sql_type: &SqlType| {
        if !sql_type.contains(renamed.oid()) {
            return Ok(());
        }
        let mut after = sql_type.clone();
        renew(&mut after, renamed);
        // As it is stored, with the position.
        let mut stored = Vec::new();
        key::encode(
            &mut stored,
            &Datum::parse_text(text, sql_type, &format)?,
            false,
            false,
        );
        *text = key::decode(&mut &stored[..], &after, false)?.to_text(&after, &format);
        Ok::<(), Error>(())
    };
    for column in &mut changed.columns {
        let sql_type = &column.sql_type;
        if let Some(text) = &mut column.default {
            relabel(text, None, Some(sql_type))?;
        }
        if let Some(text) = &mut column.generated {
            relabel(text, Some(table), Some(sql_type))?;
        }
        if let Some(text) = &mut column.missing {
            value(text, sql_type)?;
        }
    }
    for check in &mut changed.checks {
        relabel(&mut check.expression, Some(table), Some(&SqlType::Bool))?;
    }
    for index in &mut changed.indexes {
        if let Some(text) = &mut index.predicate {
            relabel(text, Some(table), Some(&SqlType::Bool))?;
        }
        for column in &mut index.columns {
            if let IndexKey::Expression(text, sql_type) = &mut column.key {
                relabel(text, Some(table), Some(sql_type))?;
            }
        }
    }
    for key in changed.partitioning.iter_mut().flat_map(|it| &mut it.keys) {
        if let IndexKey::Expression(text, sql_type) = key {
            relabel(text, Some(table), Some(sql_type))?;
        }
    }
    for policy in &mut changed.row_security.policies {
        for text in policy.using.iter_mut().chain(&mut policy.check) {
            label.in_text(text, |it| {
                d.analyser.columns_read(catalog, table, it, true).map(drop)
            })?;
        }
    }
    for (trigger, before) in changed.triggers.iter_mut().zip(&table.triggers) {
        if let Some(text) = &mut trigger.when {
            label.in_text(text, |when| {
                let probe = Trigger {
                    when: Some(when.to_string()),
                    ..before.clone()
                };
                let planner = d.analyser.planner_for(catalog)?;
                PreparedTrigger::new(&planner, table.oid, &table.row_type(), &probe).map(drop)
            })?;
        }
    }
    let old = label.old;
    match &mut changed.sharding {
        Sharding::Range { split_at } => {
            let first = table
                .primary_key
                .as_ref()
                .and_then(|key| key.columns.first());
            if let Some(first) = first {
                for text in split_at {
                    value(text, &table.columns[*first].sql_type)?;
                }
            }
        }
        Sharding::Directory { column, groups } => {
            for text in groups.iter_mut().flat_map(|group| &mut group.values) {
                value(text, &table.columns[*column].sql_type)?;
            }
        }
        Sharding::Regions { column, homes }
            if table.columns[*column].sql_type.contains(renamed.oid())
                && homes.iter().flatten().any(|home| home == old) =>
        {
            return Err(Error::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!(
                    "cannot rename value \"{old}\" because it is a region of table \"{}\"",
                    table.name
                ),
            ));
        }
        Sharding::Hash { .. } | Sharding::Consistent { .. } | Sharding::Regions { .. } => {}
    }
    Ok(changed)
}
