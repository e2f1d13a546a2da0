//! DROP of tables, views, indexes, sequences, schemas and roles, with what depends on
//! them.

mod index;
mod plan;
mod schema;

pub(super) use index::{drop_orphaned_foreign_keys, drop_secondary_index, drop_views_of_key};
pub(super) use plan::{Plan, drop_defaults_of};
pub(super) use schema::{empty_schema, remove_schema};

use super::context::{DdlContext, is_built_in_schema, wrong_kind};
use super::names::{object_name, simple_name};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::store::NameKind;
use crate::pg_catalog::deparse;
use index::drop_index;
use schema::drop_schema;
use sqlparser::ast::{ObjectName, ObjectType};
use types::{Error, Result, SqlState};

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

pub(super) async fn drop_relations(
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

/// A relation's name as messages show it: with its schema unless the search path finds it.
fn shown(d: &DdlContext<'_>, schema: ObjectId, name: &str, oid: ObjectId) -> String {
    let settings = &d.statement.settings;
    deparse::shown_name(d.catalog, settings, d.database, schema, name, oid)
}
