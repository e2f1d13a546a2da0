//! Definitions of partitioned tables ([`crate::catalog::partitions`]).
//!
//! - `bounds` reads FOR VALUES; `attach` makes a table a partition, or a table of its own again; `stray_rows` checks its rows.
//! - `columns` repeats a change of a column in all partitions.
//! - `copies` runs after each definition. It gives partitions the indexes, constraints and triggers that their parent has got,
//!   and takes away those that it has lost. The code for those parts therefore knows nothing of partitions.
//! - `job` builds and checks those copies while others write, where a statement is a transaction of its own and there are many rows.
//!
//! All else is done by the statement's transaction, which locks the tables and keeps their writers out, but for the parent of an ATTACH
//! and for VALIDATE CONSTRAINT.

mod attach;
mod bounds;
mod columns;
mod copies;
pub(super) mod job;
mod parts;
mod stray_rows;

pub(super) use attach::{attach_named, detach, forget, must_have_columns};
pub(super) use columns::{add as add_inherited_column, alter, inherited_column};
pub(super) use copies::{attach_index, follow};

use super::constraints::{columns_used, must_have_class, parse_expression};
use super::context::wrong_kind;
use super::names::{ident, object_name};
use super::{DdlContext, create_table, definition_types, index};
use crate::catalog::descriptor::*;
use crate::catalog::partitions::{Partitioning, Strategy};
use crate::catalog::{Catalog, Relation};
use crate::query::type_names;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::{PartitionBound, PartitionBy};
use types::{Error, Result, SqlState, SqlType};

/// CREATE TABLE with PARTITION BY or PARTITION OF.
pub(super) async fn create(
    d: &mut DdlContext<'_>,
    create: &ast::CreateTable,
    by: Option<&PartitionBy>,
    of: Option<&(ast::ObjectName, PartitionBound)>,
) -> Result<()> {
    if create.inherits.is_some() {
        return Err(invalid(
            "cannot create partitioned table as inheritance child",
        ));
    }
    let parent = match of {
        Some((name, _)) => {
            let found = owned_table(d, name)?;
            Some(d.lock_named_table(&found).await?)
        }
        None => None,
    };
    let statement = ast::Statement::CreateTable(create.clone());
    let ast::Statement::CreateTable(create) =
        definition_types::bound(d, &statement).unwrap_or(statement)
    else {
        return Err(Error::internal("CREATE TABLE has become another statement"));
    };
    let Some(oid) = create_table::create_table(d, &create, parent.as_deref()).await? else {
        return Ok(());
    };
    let mut table = d.lock_table(oid).await?;
    if let Some(parent) = &parent {
        must_live_alike(d, "create", parent, &table)?;
    }
    if let Some(by) = by {
        if table.unlogged {
            let message = "partitioned tables cannot be unlogged";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let partitioning = Some(partitioning(d, &table, by)?);
        table = d.put_table(Table {
            partitioning,
            ..Table::clone(&table)
        })?;
    }
    match parent.zip(of) {
        Some((parent, (_, bound))) => attach::attach(d, parent.oid, table.oid, bound).await,
        None => Ok(()),
    }
}

/// 42809 unless both tables are temporary or neither is.
fn must_live_alike(d: &DdlContext<'_>, verb: &str, parent: &Table, table: &Table) -> Result<()> {
    let [own, other] = [table, parent].map(|it| match d.catalog.is_temporary_schema(it.schema) {
        true => "temporary",
        false => "permanent",
    });
    if own == other {
        return Ok(());
    }
    let name = &parent.name;
    Err(Error::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("cannot {verb} a {own} relation as partition of {other} relation \"{name}\""),
    ))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

pub(super) fn owned_table(d: &DdlContext<'_>, name: &ast::ObjectName) -> Result<Arc<Table>> {
    let (schema, name) = object_name(d, name)?;
    match d.require(schema.as_deref(), &name)? {
        Relation::Table(table) if table.materialized.is_none() => {
            d.must_own(table.owner, "table", &name).map(|()| table)
        }
        _ => Err(wrong_kind(&name, "a table")),
    }
}

/// Locks a table and all below it, and returns them, each once and after one of its parents.
pub(super) async fn lock_tree(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<Vec<Arc<Table>>> {
    let (mut tree, mut left, mut seen) = (Vec::new(), BTreeSet::from([oid]), BTreeSet::new());
    // By their ids, as writers take them.
    while let Some(oid) = left.pop_first() {
        let table = d.lock_table(oid).await?;
        left.extend(table.children().filter(|it| seen.insert(*it)));
        tree.push(table);
    }
    Ok(tree)
}

fn partitioning(d: &DdlContext<'_>, table: &Arc<Table>, by: &PartitionBy) -> Result<Partitioning> {
    let strategy = match ident(&by.strategy).to_ascii_lowercase().as_str() {
        "range" => Strategy::Range,
        "list" if by.keys.len() > 1 => {
            return Err(invalid(
                "cannot use \"list\" partition strategy with more than one column",
            ));
        }
        "list" => Strategy::List,
        "hash" => Strategy::Hash,
        other => {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized partitioning strategy \"{other}\""),
            ));
        }
    };
    for key in &by.keys {
        if key.operator_class.is_some() {
            return Err(Error::unsupported("an operator class in a partition key"));
        }
        if names_what_users_made(d, &key.column.expr) {
            return Err(Error::unsupported(
                "a user's function or type in a partition key expression",
            ));
        }
    }
    let mut keys = by.keys.clone();
    for key in &mut keys {
        definition_types::bind_expression(d, &mut key.column.expr);
    }
    let columns = index::index_columns(d, table, &keys).map_err(|mut error| {
        error.message = match error.state {
            SqlState::UNDEFINED_COLUMN => error
                .message
                .replace(" does not", " named in partition key does not"),
            _ => error
                .message
                .replace("index expression", "partition key expression"),
        };
        error
    })?;
    let partitioning = Partitioning {
        strategy,
        keys: columns.into_iter().map(|it| it.key).collect(),
        partitions: Vec::new(),
        listed: Default::default(),
    };
    let keyed = Table {
        partitioning: Some(partitioning.clone()),
        ..Table::clone(table)
    };
    if key_columns(&keyed)?
        .iter()
        .any(|at| table.columns[*at].generated.is_some())
    {
        return Err(invalid("cannot use generated column in partition key"));
    }
    for sql_type in keyed.partition_key_types() {
        use SqlType as T;
        must_have_class(&sql_type, "btree")?;
        // Bounds are kept as keys, and those of such a collation do not tell their texts.
        if sql_type.collation().is_some_and(|it| !it.is_deterministic) {
            return Err(Error::unsupported(
                "a nondeterministic collation in a partition key",
            ));
        }
        let has_hash = sql_type.is_integer()
            || matches!(
                sql_type.uncollated(),
                T::Bool
                    | T::Text
                    | T::Varchar(_)
                    | T::Bytea
                    | T::Uuid
                    | T::Date
                    | T::Timestamp(_)
                    | T::TimestampTz(_)
            );
        if strategy == Strategy::Hash && !has_hash
            || sql_type.without_array().is_record()
            || sql_type == T::Char(0)
        {
            return Err(Error::unsupported(format!(
                "this kind of partition key of type {}",
                sql_type.bare_name()
            )));
        }
    }
    Ok(partitioning)
}

/// Those could be dropped or replaced under the rows that they have placed.
fn names_what_users_made(d: &DdlContext<'_>, expr: &ast::Expr) -> bool {
    let path = &d.statement.settings.search_path;
    let found = syntax::walk::expressions(expr, |part| {
        let is_made = match part {
            ast::Expr::Function(call) => object_name(d, &call.name).is_ok_and(|(schema, name)| {
                !d.catalog
                    .resolve_routines(d.database, path, schema.as_deref(), &name)
                    .is_empty()
            }),
            ast::Expr::Cast { data_type, .. } => type_names::sql_type(data_type).is_err(),
            _ => false,
        };
        if is_made {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    });
    found.is_break()
}

/// Positions of the columns that a table's partition key reads.
fn key_columns(table: &Table) -> Result<BTreeSet<usize>> {
    let mut used = BTreeSet::new();
    for key in table.partitioning.iter().flat_map(|it| &it.keys) {
        match key {
            IndexKey::Column(position) => used.extend([*position]),
            IndexKey::Expression(text, _) => {
                used.extend(columns_used(table, &parse_expression(text)?))
            }
        }
    }
    Ok(used)
}

/// What must hold of a descriptor that is about to be written.
pub(super) fn check(catalog: &Catalog, table: &Table) -> Result<()> {
    let has_tables = |it: &crate::catalog::routines::Trigger| {
        it.for_each_row && (it.old_table.is_some() || it.new_table.is_some())
    };
    if (table.partitioning.is_some() || table.partition.is_some())
        && table.triggers.iter().any(has_tables)
    {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "ROW triggers with transition tables are not supported on partitioned tables and partitions",
        ));
    }
    let Some(partitioning) = &table.partitioning else {
        return Ok(());
    };
    if let Some(before) = catalog.table(table.oid) {
        for position in key_columns(before)? {
            let (old, new) = (&before.columns[position], &table.columns[position]);
            let verb = match new.dropped {
                true => "drop",
                false
                    if (old.sql_type.oid(), old.sql_type.typmod())
                        != (new.sql_type.oid(), new.sql_type.typmod()) =>
                {
                    "alter"
                }
                false => continue,
            };
            return Err(columns::in_key(verb, before, position));
        }
    }
    let primary = table
        .primary_key
        .iter()
        .map(|key| ("PRIMARY KEY", key.columns.clone()));
    let unique = table
        .indexes
        .iter()
        .filter(|it| it.unique || it.is_searched());
    let plain = |index: &Index| {
        index
            .equal_columns()
            .iter()
            .filter_map(|it| match it.key {
                IndexKey::Column(at) => Some(at),
                IndexKey::Expression(..) => None,
            })
            .collect()
    };
    for (kind, columns) in primary.chain(unique.map(|it| (it.constraint_kind(), plain(it)))) {
        for key in &partitioning.keys {
            let refused = |message: String| Error::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            let IndexKey::Column(position) = key else {
                return Err(refused(format!(
                    "unsupported {kind} constraint with partition key definition"
                )));
            };
            if !columns.contains(position) {
                let detail = format!(
                    "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the partition key.",
                    table.name, table.columns[*position].name
                );
                return Err(refused(
                    "unique constraint on partitioned table must include all partitioning columns"
                        .into(),
                )
                .detail(detail));
            }
        }
    }
    Ok(())
}
