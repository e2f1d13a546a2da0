//! COMMENT ON.

use super::alter_constraint::no_constraint;
use super::context::{DdlContext, is_built_in_schema, still_named, wrong_kind};
use super::names::{no_column, object_name, simple_name};
use super::{built_in, named_type};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::row_types::{relation_of_rows, row_type_oid};
use sqlparser::ast::{CommentObject, ObjectName};
use std::collections::BTreeMap;
use types::{Error, Result};

pub(super) async fn comment_on(
    d: &mut DdlContext<'_>,
    kind: &CommentObject,
    name: &ObjectName,
    comment: Option<&str>,
) -> Result<&'static str> {
    let comment = comment
        .filter(|text| !text.is_empty())
        .map(ToString::to_string);
    match kind {
        CommentObject::Table | CommentObject::MaterializedView => {
            comment_on_table(d, &kind.to_string().to_lowercase(), name, comment).await?
        }
        CommentObject::Column => comment_on_column(d, name, comment).await?,
        CommentObject::View => {
            let (schema, name) = object_name(d, name)?;
            let Relation::View(view) = d.require(schema.as_deref(), &name)? else {
                return Err(wrong_kind(&name, "a view"));
            };
            let mut changed = (*d.lock_view(d.owned(view.oid)?).await?).clone();
            changed.comment = comment;
            d.put(Descriptor::View(changed))?;
        }
        CommentObject::Sequence => {
            let (schema, name) = object_name(d, name)?;
            let Relation::Sequence(sequence) = d.require(schema.as_deref(), &name)? else {
                return Err(wrong_kind(&name, "a sequence"));
            };
            let mut changed = (*d.lock_sequence(d.owned(sequence.oid)?).await?).clone();
            changed.comment = comment;
            d.put(Descriptor::Sequence(changed))?;
        }
        CommentObject::Index => {
            let (schema, name) = object_name(d, name)?;
            let Relation::Index(table, oid) = d.require(schema.as_deref(), &name)? else {
                return Err(wrong_kind(&name, "an index"));
            };
            let mut changed = (*d.lock_beside_writers(d.owned(table.oid)?).await?).clone();
            match changed.indexes.iter_mut().find(|index| index.oid == oid) {
                Some(index) => index.comment = comment,
                None => set(&mut changed.part_comments, oid, comment),
            }
            d.put_table(changed)?;
        }
        CommentObject::Schema => {
            let name = simple_name(name)?;
            if is_built_in_schema(&name) || name == "pg_toast" {
                return Err(built_in::refused(format!("schema {name}")));
            }
            let schema = d.require_schema(&name)?;
            if let Descriptor::Schema(mut changed) = d.lock_descriptor(d.owned(schema.oid)?).await?
            {
                changed.comment = comment;
                d.put(Descriptor::Schema(changed))?;
            }
        }
        CommentObject::Database => {
            let name = simple_name(name)?;
            let found = d.catalog.database_by_name(&name).map(|found| found.oid);
            let oid = found.ok_or_else(|| super::namespace::database_missing(&name))?;
            if let Descriptor::Database(mut changed) = d.lock_descriptor(d.owned(oid)?).await? {
                changed.comment = comment;
                d.put(Descriptor::Database(changed))?;
            }
        }
        CommentObject::Role | CommentObject::User => {
            let oid = d.require_role(&simple_name(name)?)?;
            if let Some(role) = crate::access::roles::predefined(oid) {
                return Err(built_in::refused(format!("role {}", role.name)));
            }
            super::role::must_manage(d, oid, "alter")?;
            let mut changed = (*d.lock_role(oid).await?).clone();
            changed.comment = comment;
            d.put(Descriptor::Role(changed))?;
        }
        CommentObject::Type | CommentObject::Domain => {
            if let (CommentObject::Type, Some(table)) = (kind, table_of_type(d, name)?) {
                let mut changed = (*d.lock_beside_writers(d.owned(table)?).await?).clone();
                set(&mut changed.part_comments, row_type_oid(table), comment);
                d.put_table(changed)?;
                return Ok("COMMENT");
            }
            let named =
                named_type::require(d, name).map_err(|error| match built_in::is_type(d, name) {
                    true => Error::unsupported(format!("COMMENT ON TYPE {name}")).detail(
                        "Only a type that CREATE TYPE or CREATE DOMAIN has made has a comment.",
                    ),
                    false => error,
                })?;
            let mut changed = (*d.lock_type(d.owned(named.oid)?).await?).clone();
            changed.comment = comment;
            d.put(Descriptor::Type(changed))?;
        }
        CommentObject::Extension => {
            super::extension::comment(d, &simple_name(name)?, comment).await?
        }
        other => return Err(Error::unsupported(format!("COMMENT ON {other}"))),
    }
    Ok("COMMENT")
}

/// The table whose rows have the type of this name.
fn table_of_type(d: &DdlContext<'_>, name: &ObjectName) -> Result<Option<ObjectId>> {
    let ((schema, name), path) = (object_name(d, name)?, &d.statement.settings.search_path);
    let found = d
        .catalog
        .resolve_type(d.database, path, schema.as_deref(), &name);
    let relation =
        found.and_then(|it| relation_of_rows(&it.sql_type).filter(|_| it.domain.is_none()));
    Ok(relation.filter(|oid| d.catalog.table(*oid).is_some()))
}

fn set<K: Ord>(comments: &mut BTreeMap<K, String>, of: K, comment: Option<String>) {
    match comment {
        Some(comment) => comments.insert(of, comment),
        None => comments.remove(&of),
    };
}

/// `COMMENT ON CONSTRAINT name ON table`.
pub(super) async fn comment_on_constraint(
    d: &mut DdlContext<'_>,
    constraint: &str,
    table: &ObjectName,
    comment: Option<String>,
) -> Result<()> {
    let (schema, name) = object_name(d, table)?;
    let Relation::Table(table) = d.require(schema.as_deref(), &name)? else {
        return Err(wrong_kind(&name, "a table"));
    };
    let locked = d.lock_beside_writers(d.owned(table.oid)?).await;
    let mut changed = (*still_named(&table, locked)?).clone();
    if super::not_null::named(&changed, constraint).is_some() {
        d.notice(super::not_null::UNKEPT_COMMENT);
        return Ok(());
    }
    let found = constraint_oid(&changed, constraint);
    let oid = found.ok_or_else(|| no_constraint(&changed, constraint, "table"))?;
    let comment = comment.filter(|text| !text.is_empty());
    set(&mut changed.part_comments, oid, comment);
    d.put_table(changed)?;
    Ok(())
}

pub(super) fn constraint_oid(table: &Table, name: &str) -> Option<ObjectId> {
    let key = table.primary_key.iter();
    let keys = key.map(|key| (key.name.as_str(), Some(key.constraint_oid)));
    let unique = table.indexes.iter();
    let unique = unique.map(|index| (index.name.as_str(), index.constraint_oid));
    let checks = table.checks.iter();
    let checks = checks.map(|check| (check.name.as_str(), Some(check.oid)));
    let foreign = table.foreign_keys.iter();
    let foreign = foreign.map(|key| (key.name.as_str(), Some(key.oid)));
    let triggers = table.triggers.iter().filter(|it| it.is_constraint);
    let triggers = triggers.map(|it| (it.name.as_str(), Some(it.oid)));
    let mut all = keys
        .chain(unique)
        .chain(checks)
        .chain(foreign)
        .chain(triggers);
    all.find_map(|(own, oid)| oid.filter(|_| own == name))
}

async fn comment_on_column(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    comment: Option<String>,
) -> Result<()> {
    let mut parts = name.0.clone();
    let Some(column) = parts.pop().filter(|_| !parts.is_empty()) else {
        return Err(Error::syntax("column name must be qualified"));
    };
    let column = simple_name(&ObjectName(vec![column]))?;
    if let Ok(named) = named_type::require(d, &ObjectName(parts.clone())) {
        return super::composite::comment_on_attribute(d, &named, &column, comment).await;
    }
    let (schema, name) = object_name(d, &ObjectName(parts))?;
    match d.require(schema.as_deref(), &name)? {
        Relation::Table(table) => {
            let mut changed = (*d.lock_beside_writers(d.owned(table.oid)?).await?).clone();
            let position = changed
                .column_position(&column)
                .ok_or_else(|| no_column(&name, &column))?;
            changed.columns[position].comment = comment;
            d.put_table(changed)?;
            Ok(())
        }
        Relation::View(view) => {
            let mut changed = (*d.lock_view(d.owned(view.oid)?).await?).clone();
            let position = changed.columns.iter().position(|(name, _)| *name == column);
            let position = position.ok_or_else(|| no_column(&name, &column))?;
            set(&mut changed.column_comments, position, comment);
            d.put(Descriptor::View(changed))
        }
        _ => Err(wrong_kind(&name, "a table or view")),
    }
}

/// `wanted`: its [`Table::kind`].
pub(super) async fn comment_on_table(
    d: &mut DdlContext<'_>,
    wanted: &str,
    name: &ObjectName,
    comment: Option<String>,
) -> Result<()> {
    let (schema, name) = object_name(d, name)?;
    let table = match d.require(schema.as_deref(), &name)? {
        Relation::Table(table) if table.kind() == wanted => table,
        _ => return Err(wrong_kind(&name, &format!("a {wanted}"))),
    };
    let mut changed = (*d.lock_beside_writers(d.owned(table.oid)?).await?).clone();
    changed.comment = comment;
    d.put_table(changed).map(drop)
}
