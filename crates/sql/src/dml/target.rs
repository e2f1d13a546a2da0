//! The table and the columns that a change names as its target.

use super::insert;
use crate::catalog::Relation;
use crate::catalog::descriptor::Table;
use crate::query::names;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::sync::Arc;
use types::routine::Event;
use types::{Error, Result, SqlState};

/// The target as a FROM item, by its full name: a WITH query may have the same one.
pub(super) fn target_factor(
    planner: &Planner<'_>,
    table: &Table,
    name: &ast::ObjectName,
    alias: Option<&ast::Ident>,
) -> ast::TableFactor {
    let schema = planner.catalog.schema(table.schema);
    let (Some(_), Some(schema), [_]) = (planner.surrounding.with, schema, syntax::name_parts(name))
    else {
        return insert::table_factor(name, alias);
    };
    let quoted = |name: &str| ast::Ident::with_quote('"', name);
    let full = ast::ObjectName::from(vec![quoted(&schema.name), quoted(&table.name)]);
    let own = quoted(&table.name);
    insert::table_factor(&full, Some(alias.unwrap_or(&own)))
}

/// The rights with which a statement's target is looked up.
pub(super) fn naming_rights<'a>(planner: &Planner<'a>) -> crate::access::Rights<'a> {
    match planner
        .surrounding
        .through_view
        .or(planner.surrounding.rule_owner)
    {
        // Its name was looked up when the view or the rule was defined.
        Some(_) => crate::access::Authority::SYSTEM.rights(planner.catalog),
        None => planner.author_rights(),
    }
}

/// The table that a statement changes.
pub(super) fn target_table(
    planner: &Planner<'_>,
    name: &ast::ObjectName,
    event: Event,
) -> Result<Arc<Table>> {
    let verb = match event {
        Event::Insert => "insert into",
        Event::Update => "update",
        _ => "delete from",
    };
    let parts = names::object_name(name);
    let (schema, relation) = match parts.as_slice() {
        [relation] => (None, relation.as_str()),
        [schema, relation] => (Some(schema.as_str()), relation.as_str()),
        [_, schema, relation] => (Some(schema.as_str()), relation.as_str()),
        _ => return Err(Error::syntax(format!("improper relation name: {name}"))),
    };
    if planner
        .virtual_tables
        .lookup(schema.unwrap_or("pg_catalog"), relation)
        .is_some()
    {
        return Err(match planner.rights().is_superuser {
            true => Error::unsupported(format!("changing the system catalog {relation}")),
            false => crate::access::denied(format!("permission denied for table {relation}")),
        });
    }
    let path = &planner.settings.search_path;
    match naming_rights(planner).relation(planner.database, path, schema, relation)? {
        Relation::Table(table) if table.materialized.is_some() => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change materialized view \"{relation}\""),
        )),
        Relation::Table(table) => Ok(table.with_xmin(
            planner.surrounding.shows_xmin || planner.catalog.triggers_read_xmin(&table),
        )),
        Relation::View(view) if view.carries_out(event, planner.settings.is_replica) => {
            Ok(Arc::new(view.as_target()))
        }
        Relation::View(_) => Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("cannot {verb} view \"{relation}\""),
        )),
        Relation::Sequence(_) => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change sequence \"{relation}\""),
        )),
        Relation::Index(..) => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot open relation \"{relation}\""),
        )),
    }
}

/// A column that a statement names as a target.
pub(super) fn target_column(table: &Table, name: &ast::ObjectName) -> Result<usize> {
    let parts = names::object_name(name);
    let Some(column) = parts.first() else {
        return Err(Error::internal("a column without name"));
    };
    if parts.len() > 1 && table.column_position(column).is_some() {
        return Err(Error::unsupported("assignment to a part of a column"));
    }
    let found = table.column_position(column);
    found
        .filter(|at| !table.columns[*at].is_xmin)
        .ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_COLUMN,
                format!(
                    "column \"{column}\" of relation \"{}\" does not exist",
                    table.name
                ),
            )
        })
}
