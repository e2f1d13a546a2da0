//! Parameters that are the whole value of a column of a domain, or are cast to one.
//!
//! Plans know only base types. But PostgreSQL describes such a parameter by its domain, and clients act on that: psqlODBC sends a
//! value as a large object only if its parameter has the domain `lo`.

use super::change::target_relation;
use super::target_column;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::{Catalog, Relation};
use crate::query::binder::unnested;
use crate::query::names::object_name;
use crate::query::records::expands;
use crate::query::type_names;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// Those in the VALUES of an INSERT or behind the SET of an UPDATE: the place of each, from 0, and its type in `pg_type`.
pub(crate) fn domain_parameters(
    statement: &ast::Statement,
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
) -> Vec<(usize, ObjectId)> {
    let table_of = |name: &ast::ObjectName| {
        let mut parts = object_name(name);
        let (name, schema) = (parts.pop()?, parts.pop());
        match catalog.resolve(database, search_path, schema.as_deref(), &name)? {
            Relation::Table(table) if table.columns.iter().any(|it| it.domain.is_some()) => {
                Some(table)
            }
            _ => None,
        }
    };
    let found = match statement {
        ast::Statement::Insert(insert) => match &insert.table {
            ast::TableObject::TableName(name) => table_of(name).map(|it| inserted(insert, &it)),
            _ => None,
        },
        ast::Statement::Update(update) => target_relation(&update.table)
            .ok()
            .and_then(|(name, _)| table_of(name))
            .map(|table| assigned(&update.assignments, &table)),
        _ => None,
    };
    found.unwrap_or_default()
}

/// The same for those that are cast to a domain, or to an array of one, where they are first named.
pub(crate) fn cast_parameters(
    tree: &impl ast::Visit,
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
) -> Vec<(usize, ObjectId)> {
    let (mut found, mut named) = (Vec::new(), BTreeSet::<usize>::new());
    let _ = syntax::walk::expressions(tree, |expr| {
        if let ast::Expr::Cast {
            expr, data_type, ..
        } = expr
            && let Some(place) = place_of(expr).filter(|it| !named.contains(it))
            && let Ok(Some(domain)) = type_names::domain(data_type, catalog, database, search_path)
        {
            found.push((place, domain.type_oid()));
        }
        named.extend(place_of(expr));
        ControlFlow::<()>::Continue(())
    });
    found
}

fn inserted(insert: &ast::Insert, table: &Table) -> Vec<(usize, ObjectId)> {
    let Some(ast::SetExpr::Values(values)) = insert.source.as_ref().map(|it| &*it.body) else {
        return Vec::new();
    };
    let columns: Vec<Option<usize>> = match &insert.columns[..] {
        [] => table.shown_columns().map(|(at, _)| Some(at)).collect(),
        names => names
            .iter()
            .map(|it| target_column(table, it).ok())
            .collect(),
    };
    // The places of the values behind a star are not known here.
    let values =
        (values.rows.iter()).flat_map(|row| row.iter().take_while(|it| !expands(it)).zip(&columns));
    values
        .filter_map(|(value, column)| of_domain(value, table, (*column)?))
        .collect()
}

fn assigned(assignments: &[ast::Assignment], table: &Table) -> Vec<(usize, ObjectId)> {
    let one = |assignment: &ast::Assignment| match &assignment.target {
        ast::AssignmentTarget::ColumnName(name) => {
            of_domain(&assignment.value, table, target_column(table, name).ok()?)
        }
        ast::AssignmentTarget::Tuple(_) => None,
    };
    assignments.iter().filter_map(one).collect()
}

fn of_domain(value: &ast::Expr, table: &Table, column: usize) -> Option<(usize, ObjectId)> {
    let domain = table.columns[column].domain?;
    Some((place_of(value)?, domain.type_oid()))
}

fn place_of(value: &ast::Expr) -> Option<usize> {
    let ast::Expr::Value(value) = unnested(value) else {
        return None;
    };
    let ast::Value::Placeholder(text) = &value.value else {
        return None;
    };
    let number: usize = text.strip_prefix('$')?.parse().ok()?;
    number.checked_sub(1)
}
