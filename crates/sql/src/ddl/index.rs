//! CREATE INDEX and ALTER INDEX.

use super::DdlContext;
use super::constraints::{MAX_KEY_COLUMNS, columns_used, has_subquery, take_index_id};
use super::context::{gone, wrong_kind};
use super::names::{
    INVALID_OBJECT_DEFINITION, choose_relation_name, ident, join_columns, object_name,
};
use super::{online, rows};
use crate::catalog::descriptor::*;
use crate::catalog::store::NameKind;
use crate::catalog::{Relation, table_index_names};
use crate::functions::Volatility;
use sqlparser::ast::{self, Expr};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

pub(super) async fn create_index(
    d: &mut DdlContext<'_>,
    create: &ast::CreateIndex,
) -> Result<&'static str> {
    let method = super::index_method::Method::of(d, create)?;
    let (schema, table_name) = object_name(d, &create.table_name)?;
    let table = match d.require(schema.as_deref(), &table_name)? {
        Relation::Table(table) => table,
        Relation::Index(..) | Relation::Sequence(_) | Relation::View(_) => {
            return Err(wrong_kind(&table_name, "a table"));
        }
    };
    d.must_own(table.owner, "table", &table.name)?;
    if create.concurrently && table.partitioning.is_some() {
        let message =
            format!("cannot create index on partitioned table \"{table_name}\" concurrently");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    // Also before the lock, which would hold up the job and all writers.
    refuse_unfinished(d, &table, create).await?;
    let table = d.lock_named_table(&table).await?;
    refuse_unfinished(d, &table, create).await?;
    let mut changed = (*table).clone();
    let shared = Arc::clone(&table);
    let columns = index_columns(d, &shared, &create.columns)?;
    let predicate = match &create.predicate {
        Some(condition) => Some(predicate(d, &shared, condition)?),
        None => None,
    };
    let mut include = Vec::new();
    for column in &create.include {
        let name = ident(column);
        include.push(
            table
                .column_position(&name)
                .ok_or_else(|| missing_column(&name))?,
        );
    }
    let name = match &create.name {
        Some(name) => {
            let (given_schema, name) = object_name(d, name)?;
            if given_schema.is_some() {
                return Err(Error::syntax(format!(
                    "syntax error at or near \".\": an index goes into the schema of its table, \"{name}\""
                )));
            }
            if !d
                .may_create(
                    NameKind::Relation,
                    table.schema,
                    &name,
                    create.if_not_exists,
                )
                .await?
            {
                return Ok("CREATE INDEX");
            }
            name
        }
        None => automatic_name(d, &table, &columns, &include),
    };
    let oid = d.object_id_in(table.schema).await?;
    d.claim_name(NameKind::Relation, table.schema, &name, oid)
        .await?;
    let id = take_index_id(&mut changed)?;
    let tuning = method.tuning(d, create, &table, &columns)?;
    let mut index = Index {
        oid,
        id,
        name,
        columns,
        unique: create.unique,
        nulls_not_distinct: create.nulls_distinct == Some(false),
        deferred_unique: None,
        constraint_oid: None,
        valid: true,
        ready: false,
        becomes_primary: false,
        predicate,
        method: method.name.clone(),
        kind: IndexKind::Ordered,
        tuning,
        include,
        comment: None,
    };
    let mut is_put_off = false;
    if let Some(kind) = super::index_method::kind_of(&table, &index) {
        is_put_off = super::index_method::awaits_upgrade(d, &kind).await?;
        if !is_put_off {
            (index.kind, index.ready) = (kind, true);
        }
    }
    if super::vector_index::is_method(&index.method)
        && let Some(kind) = super::vector_index::kind(&table, &mut index)?
    {
        (index.kind, index.ready) = (kind, true);
    }
    match is_put_off {
        true => d.notice(format!(
            "index \"{}\" is recorded: REINDEX builds it once the upgrade is finalized",
            index.name
        )),
        false => method.announce(d, &index),
    }
    let has_entries = index.ready;
    changed.indexes.push(index);
    if !has_entries {
        d.put_table(changed)?;
        return Ok("CREATE INDEX");
    }
    let at = changed.indexes.len() - 1;
    let by_job = match create.concurrently && d.jobs.is_some() {
        true => !rows::is_empty(d, &table).await?,
        false => online::is_for_job(d, &table).await?,
    };
    if changed.indexes[at].vector().is_some() {
        online::vectors::build(d, changed, at, by_job, create.concurrently).await?;
        return Ok("CREATE INDEX");
    }
    changed.indexes[at].valid = !by_job;
    let changed = d.put_table(changed)?;
    match by_job {
        true => online::build_index(d, &changed, at, create.concurrently).await?,
        false => rows::build_index(d, &changed, at).await?,
    }
    Ok("CREATE INDEX")
}

/// 55006 if IF NOT EXISTS would pass over an index that a job is building, and may yet remove. The session waits for that.
async fn refuse_unfinished(
    d: &DdlContext<'_>,
    table: &Table,
    create: &ast::CreateIndex,
) -> Result<()> {
    let Some(name) = create.name.as_ref().filter(|_| create.if_not_exists) else {
        return Ok(());
    };
    let (_, name) = object_name(d, name)?;
    let Some(index) = (table.indexes.iter()).find(|it| it.name == name && !it.valid) else {
        return Ok(());
    };
    let jobs = crate::jobs::all(&d.statement.view.shards).await?;
    if (jobs.iter()).any(|job| job.end.is_none() && job.work.builds(index.oid)) {
        let message = format!("index \"{name}\" is being built by another statement");
        let hint = "Try again when pg_stat_progress_create_index no longer shows it.";
        return Err(Error::new(SqlState::OBJECT_IN_USE, message).hint(hint));
    }
    Ok(())
}

/// How REINDEX builds an index.
pub enum Rebuild {
    /// In its transaction, while writers wait. A job would leave the index's constraint unchecked for a time, and for good if it failed.
    Locked,
    /// As a new one of this kind: by a job, if the table is large.
    As(IndexKind),
    /// With new centroids.
    Vector,
}

impl Rebuild {
    /// `None`: there is nothing to build.
    pub fn of(table: &Table, index: &Index) -> Option<Rebuild> {
        if index.vector().is_some() {
            return Some(Rebuild::Vector);
        }
        let kind = super::index_method::kind_of(table, index).filter(|_| !index.becomes_primary)?;
        match index.is_usable() && index.is_ordered() && kind == index.kind {
            true => table.partitioning.is_none().then_some(Rebuild::Locked),
            false => Some(Rebuild::As(kind)),
        }
    }
}

/// Builds indexes anew. Each is named after its table.
pub async fn rebuild_indexes(
    d: &mut DdlContext<'_>,
    indexes: &[(ObjectId, ObjectId)],
) -> Result<()> {
    for &(table, index) in indexes {
        let table = d.lock_table(table).await?;
        if let Some(at) = table.indexes.iter().position(|it| it.oid == index) {
            rebuild_index(d, table, at).await?;
        }
    }
    Ok(())
}

async fn rebuild_index(d: &mut DdlContext<'_>, table: Arc<Table>, at: usize) -> Result<()> {
    let index = &table.indexes[at];
    if super::partition::job::has_index(d.catalog, &table, index) {
        d.notice(format!("index \"{}\" is being built, skipping", index.name));
        return Ok(());
    }
    let is_large = online::is_for_job(d, &table).await?;
    let (kind, by_job) = match Rebuild::of(&table, index) {
        Some(Rebuild::Vector) => {
            return online::vectors::rebuild(d, table, at, is_large)
                .await
                .map(drop);
        }
        Some(Rebuild::Locked) => (index.kind.clone(), false),
        Some(Rebuild::As(kind)) => (kind, is_large),
        None => return Ok(()),
    };
    if super::index_method::awaits_upgrade(d, &kind).await? {
        return Ok(());
    }
    if index.unique && index.is_usable() {
        // Their writers look into its old entries.
        d.lock_referencing(&table).await?;
    }
    // What a failed build has left waits for deletion already.
    if index.ready {
        rows::delete_index_entries(d, &table, index).await?;
    }
    let mut changed = (*table).clone();
    let id = take_index_id(&mut changed)?;
    let index = &mut changed.indexes[at];
    (index.kind, index.id) = (kind, id);
    (index.ready, index.valid) = (true, !by_job);
    let table = d.put_table(changed)?;
    match by_job {
        true => online::build_index(d, &table, at, true).await,
        false => rows::build_index(d, &table, at).await,
    }
}

pub(super) fn missing_column(name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{name}\" does not exist"),
    )
}

pub(super) fn index_columns(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    given: &[ast::IndexColumn],
) -> Result<Vec<IndexColumn>> {
    if given.len() > MAX_KEY_COLUMNS {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot use more than {MAX_KEY_COLUMNS} columns in an index"),
        ));
    }
    let mut out = Vec::with_capacity(given.len());
    for column in given {
        let mut expr = &column.column.expr;
        let mut named = None;
        while let Expr::Nested(inner) | Expr::Collate { expr: inner, .. } = expr {
            if let Expr::Collate { collation, .. } = expr {
                named = named.or(Some(collation));
            }
            expr = inner;
        }
        let collated = named
            .map(|name| with_collation(d, table, expr, name))
            .transpose()?
            .flatten();
        let expr = collated.as_ref().unwrap_or(expr);
        let key = match expr {
            Expr::Identifier(name) => {
                let name = ident(name);
                let missing = || match name == table.name {
                    true => Error::unsupported("an index on a whole row"),
                    false => missing_column(&name),
                };
                IndexKey::Column(table.column_position(&name).ok_or_else(missing)?)
            }
            expression => {
                if has_subquery(expression) {
                    return Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "cannot use subquery in index expression",
                    ));
                }
                let sql_type = key_type(d, table, expression)?;
                let text = super::kept_expression::kept_text(d, Some(table), expression, None);
                IndexKey::Expression(text, sql_type)
            }
        };
        let descending = column.column.options.asc == Some(false);
        out.push(IndexColumn {
            key,
            descending,
            nulls_first: column.column.options.nulls_first.unwrap_or(descending),
        });
    }
    Ok(out)
}

pub(super) fn key_type(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    expression: &Expr,
) -> Result<SqlType> {
    let found = d
        .analyser
        .expression(d.catalog, Some(table), expression, None)?;
    if found.volatility != Volatility::Immutable {
        return Err(Error::new(
            INVALID_OBJECT_DEFINITION,
            "functions in index expression must be marked IMMUTABLE",
        ));
    }
    Ok(match found.sql_type {
        SqlType::Unknown => SqlType::Text,
        known => known,
    })
}

/// A key with a collation that it does not have by itself is an expression; `None` if it has that one.
fn with_collation(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    key: &Expr,
    name: &ast::ObjectName,
) -> Result<Option<Expr>> {
    let own = d
        .analyser
        .expression(d.catalog, Some(table), key, None)?
        .sql_type;
    let differs = super::collation::resolve(d, name)?
        .applied_to(&own, d.catalog.text_order(d.database))?
        != own;
    let expr = Box::new(match key {
        Expr::Identifier(_) | Expr::Function(_) => key.clone(),
        other => Expr::Nested(Box::new(other.clone())),
    });
    Ok(differs.then(|| Expr::Collate {
        expr,
        collation: name.clone(),
    }))
}

pub(super) fn predicate(
    d: &DdlContext<'_>,
    table: &Arc<Table>,
    condition: &Expr,
) -> Result<String> {
    if has_subquery(condition) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in index predicate",
        ));
    }
    let found = d
        .analyser
        .expression(d.catalog, Some(table), condition, Some(&SqlType::Bool))?;
    if found.volatility != Volatility::Immutable {
        return Err(Error::new(
            INVALID_OBJECT_DEFINITION,
            "functions in index predicate must be marked IMMUTABLE",
        ));
    }
    let text = super::kept_expression::kept_text(d, Some(table), condition, None);
    Ok(text)
}

/// `table_column_…_idx`; an expression is called as a column of a query would be, or `expr`.
pub(super) fn automatic_name(
    d: &DdlContext<'_>,
    table: &Table,
    columns: &[IndexColumn],
    include: &[usize],
) -> String {
    let keys = key_names(table, columns, include);
    choose_relation_name(
        d,
        table.schema,
        &table.name,
        Some(&keys),
        "idx",
        &BTreeSet::new(),
    )
}

/// What such a name has of the columns.
pub(super) fn key_names(table: &Table, columns: &[IndexColumn], include: &[usize]) -> String {
    let keys = columns.iter().map(|column| match &column.key {
        IndexKey::Column(position) => table.columns[*position].name.clone(),
        IndexKey::Expression(text, _) => crate::query::names::key_name(text),
    });
    let mut names: Vec<String> = Vec::new();
    for base in keys.chain(include.iter().map(|at| table.columns[*at].name.clone())) {
        let mut name = base.clone();
        let mut suffix = 1;
        while names.contains(&name) {
            name = format!("{base}{suffix}");
            suffix += 1;
        }
        names.push(name);
    }
    join_columns(names.iter().map(String::as_str))
}

/// Renames an index, and with it the constraint that it serves.
pub(super) async fn rename_index(
    d: &mut DdlContext<'_>,
    table: ObjectId,
    oid: ObjectId,
    new: &str,
) -> Result<()> {
    let table = d.lock_beside_writers(table).await?;
    d.must_own(table.owner, "table", &table.name)?;
    let Some(old) = table_index_names(&table)
        .find(|(_, index)| *index == oid)
        .map(|(name, _)| name.to_string())
    else {
        // Dropped while the table's lock was waited for.
        return Err(gone(oid));
    };
    d.rename_relation(table.schema, &old, new, oid).await?;
    let mut changed = (*table).clone();
    if let Some(key) = changed.primary_key.as_mut().filter(|key| key.oid == oid) {
        key.name = new.to_string();
    }
    if let Some(index) = changed.indexes.iter_mut().find(|index| index.oid == oid) {
        index.name = new.to_string();
    }
    d.put_table(changed)?;
    Ok(())
}

/// Columns that an index needs: its own, those of its expressions and of its predicate.
pub(crate) fn columns_needed(table: &Table, index: &Index) -> Result<BTreeSet<usize>> {
    let mut out: BTreeSet<usize> = index.include.iter().copied().collect();
    for column in &index.columns {
        match &column.key {
            IndexKey::Column(position) => {
                out.insert(*position);
            }
            IndexKey::Expression(text, _) => {
                out.extend(columns_used(
                    table,
                    &super::constraints::parse_expression(text)?,
                ));
            }
        }
    }
    if let Some(text) = &index.predicate {
        out.extend(columns_used(
            table,
            &super::constraints::parse_expression(text)?,
        ));
    }
    Ok(out)
}
