//! Data definition: statements that change the catalog.
//!
//! # How a change is made
//! A DDL statement runs inside the session's transaction on a working copy of the catalog
//! ([`DdlContext::catalog`]). Each change is written as rows through the transaction and put into the
//! copy, so later statements see it; the session publishes [`DdlContext::changes`] once the
//! transaction has committed ([`crate::catalog::shared::SharedCatalog::publish`]). Rollback drops
//! the copy: nothing else is to be undone.
//!
//! # What keeps two changes apart
//! - A name is locked and read in its newest version before it is given or freed
//!   ([`crate::catalog::store`]).
//! - An object's descriptor is locked and read in its newest version before it is changed
//!   (`DdlContext::lock_table` and its like), so an old working copy never overwrites a newer
//!   descriptor.
//! - A table that is changed is also locked by its table key, which every writer of rows holds in
//!   `KeyShare`: a change waits for open transactions that wrote to the table, and they for it. A table
//!   with regions has several such keys (`table_codec::LockOut`). A change of several tables gives way to their writers (`lock_order`).
//! - What a definition comes to need is locked after it has run, and it runs again if that has changed (`concurrent`).
//!
//! # What it does with rows
//! Building an index, checking a new constraint and rewriting a table go through the rows in pages
//! within the transaction (`rows`), so their size is bounded by the transaction's memory limit. Where a
//! statement is a transaction of its own, a job does the first two for large tables (`online`).
//! A dropped or truncated table's rows stay behind under a data id that a durable row marks as
//! waiting for deletion; [`cleanup`] deletes them in bounded transactions.

pub(crate) mod access;
mod add_column;
mod alter_column;
mod alter_constraint;
mod alter_sequence;
mod alter_table;
pub mod analysis;
mod attached;
mod beside_writers;
mod built_in;
pub mod cleanup;
mod collation;
mod comment;
mod common_names;
mod composite;
pub(crate) mod concurrent;
mod constraints;
mod context;
mod create_table;
mod database;
mod database_use;
mod definition_types;
mod domain;
mod drop;
mod drop_column;
mod drop_type;
pub(crate) mod events;
mod exclusion;
pub(crate) mod extension;
pub mod extra;
mod foreign;
mod index;
mod index_method;
mod inheritance;
mod inverted;
mod kept_expression;
mod large_objects;
pub(crate) mod later_columns;
mod lesser;
mod like;
mod locale;
mod locality;
mod lock_order;
pub(crate) mod materialized;
mod named_type;
mod names;
mod namespace;
mod new_rows;
mod not_null;
pub(crate) mod online;
mod partition;
mod publication;
mod range_type;
mod regions;
mod rename;
pub(crate) mod replicated;
mod retype;
mod revalidation;
mod rewrite;
mod role;
mod routine;
pub(crate) mod row_type_columns;
mod rows;
mod rule;
mod sagas;
pub mod scram;
mod sequence;
mod set_schema;
mod sharding;
pub(crate) mod short_names;
pub(crate) mod sources;
mod system_settings;
mod table_change;
mod taken_keys;
pub(crate) mod temporary;
#[cfg(test)]
mod tests;
mod time_literals;
mod trigger;
mod truncate;
mod typed_table;
mod validation;
mod vector_index;
mod view;
mod view_text;

pub(crate) use beside_writers::treats_rows_alike;
pub(crate) use constraints::has_subquery;
pub use constraints::{columns_in_order, columns_used, parse_expression};
pub use context::DdlContext;
pub(crate) use context::{is_built_in_schema, schema_missing};
pub(crate) use index::columns_needed;
pub use index::{Rebuild, rebuild_indexes};
pub use lock_order::LockOrder;
pub use names::quote_ident;
pub(crate) use routine::aggregate::running as running_aggregate;
pub(crate) use routine::standard_body::{body_with_short_names, constraints_of_body};
pub(crate) use rows::{IndexExpressions, is_empty_in};
pub(crate) use sequence::regclass_constant;
pub use truncate::truncated_tables;
pub(crate) use validation::as_key_type;
pub(crate) use view::qualified;

use sqlparser::ast::{self, Statement};
use types::{Error, Result};

/// Runs one statement and returns its command tag. `CREATE TABLE AS` is
/// [`create_table_as`], for the session has the rows.
pub async fn execute(statement: &Statement, d: &mut DdlContext<'_>) -> Result<String> {
    let before = std::sync::Arc::clone(d.catalog);
    let tag = run(statement, d).await?;
    let only = match statement {
        Statement::AlterTable(alter) => syntax::is_only(&alter.name),
        Statement::CreateIndex(create) => syntax::is_only(&create.table_name),
        _ => false,
    };
    Box::pin(trigger::follow(d)).await?;
    Box::pin(partition::follow(d, &before, only)).await?;
    Box::pin(rule::follow(d, &before)).await?;
    Box::pin(routine::body_columns::follow(d, &before)).await?;
    Ok(tag)
}

async fn run(statement: &Statement, d: &mut DdlContext<'_>) -> Result<String> {
    let bound = definition_types::bound(d, statement);
    let statement = bound.as_ref().unwrap_or(statement);
    let tag = match statement {
        Statement::CreateTable(create) => {
            create_table::create_table(d, create, None).await?;
            "CREATE TABLE"
        }
        Statement::CreateIndex(create) => index::create_index(d, create).await?,
        Statement::CreateView(create) => view::create_view(d, create).await?,
        Statement::AlterView { .. } => return Err(Error::unsupported("ALTER VIEW AS")),
        Statement::CreateSchema {
            schema_name,
            if_not_exists,
            ..
        } => namespace::create_schema(d, schema_name, *if_not_exists).await?,
        Statement::AlterSchema(alter) => namespace::alter_schema(d, alter).await?,
        Statement::CreateSequence {
            temporary,
            if_not_exists,
            name,
            data_type,
            sequence_options,
            owned_by,
        } => {
            let request = sequence::CreateSequence {
                name,
                temporary: *temporary,
                if_not_exists: *if_not_exists,
                data_type: data_type.as_ref(),
                options: sequence_options,
                owned_by: owned_by.as_ref(),
            };
            sequence::create_sequence(d, request).await?
        }
        Statement::AlterRole {
            name,
            operation: ast::AlterRoleOperation::RenameRole { role_name },
        } => role::rename_role(d, name, role_name).await?,
        Statement::AlterTable(alter) => alter_table::alter_table(d, alter).await?,

        Statement::Drop {
            object_type,
            if_exists,
            names,
            cascade,
            ..
        } => drop::drop_objects(d, object_type, *if_exists, names, *cascade).await?,
        Statement::Truncate(truncate) => truncate::truncate(d, truncate).await?,
        Statement::Comment {
            object_type,
            object_name,
            comment,
            if_exists: _,
        } => comment::comment_on(d, object_type, object_name, comment.as_deref()).await?,
        Statement::CreateExtension(create) => extension::create(d, create).await?,
        Statement::DropExtension(drop) => extension::drop(d, drop).await?,
        Statement::CreateType {
            name,
            representation,
        } => named_type::create_type(d, name, representation.as_ref()).await?,
        // Read by `extra`.
        Statement::AlterType(_) => return Err(Error::unsupported("this form of ALTER TYPE")),

        other => {
            let text = other.to_string();
            let words: Vec<&str> = text.split_whitespace().take(2).collect();
            return Err(Error::unsupported(words.join(" ")));
        }
    };
    Ok(tag.to_string())
}

/// `CREATE TABLE name AS query`: makes the table for rows of these columns and returns its object id,
/// or `None` if it exists and `IF NOT EXISTS` was said. The session then inserts the rows.
pub async fn create_table_as(
    create: &ast::CreateTable,
    columns: &[crate::response::ResultColumn],
    d: &mut DdlContext<'_>,
) -> Result<Option<crate::catalog::descriptor::ObjectId>> {
    create_table::create_table_as(d, create, columns).await
}
