//! CREATE TABLE, and the table of CREATE TABLE AS.

mod columns;

pub(super) use columns::{
    column_type, default_text, define_column, push_column, settle_defaults, settle_generated,
    written,
};

use super::DdlContext;
use super::constraints::{self, Pending};
use super::names::{ident, no_column, object_name};
use super::not_null;
use super::{inheritance, like, locality, sharding};
use crate::catalog::descriptor::*;
use crate::catalog::foreign::ForeignTable;
use crate::catalog::inheritance::Part;
use crate::catalog::store::{self, NameKind};
use crate::response::ResultColumn;
use columns::storable;
use sqlparser::ast::{self, ColumnOption, CreateTableOptions, Expr, SqlOption, TableConstraint};
use syntax::CheckClause;
use types::{Error, Result, SqlState, SqlType};

/// The first secondary index's id.
const FIRST_INDEX_ID: u16 = PRIMARY_INDEX_ID + 1;

/// `parent`: the table whose columns it takes, to become its partition. `None`: it exists, and may.
pub(super) async fn create_table(
    d: &mut DdlContext<'_>,
    create: &ast::CreateTable,
    parent: Option<&Table>,
) -> Result<Option<ObjectId>> {
    create_with(d, create, parent, None).await
}

/// The same of a table that may be foreign.
pub(super) async fn create_with(
    d: &mut DdlContext<'_>,
    create: &ast::CreateTable,
    parent: Option<&Table>,
    foreign: Option<ForeignTable>,
) -> Result<Option<ObjectId>> {
    refuse_unsupported(create)?;
    if create.query.is_some() {
        return Err(Error::internal("CREATE TABLE AS came without its rows"));
    }
    let (expanded, after) = match like::expand(d, create)? {
        Some((expanded, after)) => (Some(expanded), after),
        None => (None, like::Afterwards::default()),
    };
    let create = expanded.as_ref().unwrap_or(create);
    let Some(mut table) = begin(d, create).await? else {
        return Ok(None);
    };
    table.foreign = foreign.map(Box::new);
    let columns = parent.iter().flat_map(|it| it.live_columns());
    table
        .columns
        .extend(columns.map(|(_, it)| super::partition::inherited_column(it)));
    // The tree has the type of OF in this place.
    if let Some(name) = &create.clone {
        super::typed_table::begin(d, &mut table, name)?;
    }
    let has_columns = parent.is_some() || table.of_type.is_some();
    let parents = Box::pin(inheritance::begin(d, &mut table, create)).await?;
    let oid = table.oid;
    let mut pending = Pending::default();
    let mut todo = Vec::new();
    let mut amended = std::collections::BTreeSet::new();
    for definition in &create.columns {
        let name = ident(&definition.name);
        if has_columns && !amended.insert(name.clone()) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let mut column = match has_columns {
            true => amend_column(&mut table, definition, &mut pending)?,
            false => add_column(d, &mut table, definition, &mut pending).await?,
        };
        todo.append(&mut column);
    }
    Box::pin(inheritance::merge(d, &mut table, &parents)).await?;
    locality::add_hidden_column(&mut table)?;
    settle_defaults(d, &mut table, &mut pending)?;
    todo.extend(create.constraints.iter().cloned().map(Todo::Table));
    let copies = todo.split_off(todo.len() - after.copied_constraints);
    merge_keys(&table, &mut todo);
    todo.extend(copies);
    // Keys first, for a foreign key may refer to the table itself.
    for turn in [Turn::PrimaryKey, Turn::Other, Turn::ForeignKey] {
        for constraint in todo.iter().filter(|constraint| constraint.turn() == turn) {
            add_constraint(d, &mut table, constraint, &mut pending).await?;
        }
    }
    settle_generated(d, &mut table)?;
    like::set_comments(&mut table, &after);
    if after.lacks_statistics {
        d.notice("LIKE does not copy extended statistics");
    }
    settle_shards(d, &mut table, parent).await?;
    d.put(Descriptor::Table(table))?;
    for parent in &parents {
        inheritance::add_child(d, parent.oid, oid)?;
    }
    for (index, comment) in after.indexes {
        super::index::create_index(d, &index).await?;
        if comment.is_some() {
            let mut table = Table::clone(&*d.lock_table(oid).await?);
            let newest = table.indexes.last_mut().expect("it was just made");
            newest.comment = comment;
            d.put_table(table)?;
        }
    }
    Ok(Some(oid))
}

pub(super) async fn create_table_as(
    d: &mut DdlContext<'_>,
    create: &ast::CreateTable,
    columns: &[ResultColumn],
) -> Result<Option<ObjectId>> {
    refuse_unsupported(create)?;
    if create.inherits.is_some() {
        return Err(Error::syntax("syntax error at or near \"INHERITS\""));
    }
    let Some(mut table) = begin(d, create).await? else {
        return Ok(None);
    };
    if create.columns.len() > columns.len() {
        return Err(Error::new(
            SqlState::SYNTAX_ERROR,
            "too many column names were specified",
        ));
    }
    for (at, column) in columns.iter().enumerate() {
        let name = match create.columns.get(at) {
            Some(given) => ident(&given.name),
            None => column.name.clone(),
        };
        let sql_type = match &column.sql_type {
            SqlType::Unknown => SqlType::Text,
            known => storable(&name, known.clone())?,
        };
        let domain = column.domain;
        if let Some(used) = domain {
            d.refresh(used.oid, txn::kv::LockMode::KeyShare).await?;
        }
        push_column(
            &mut table,
            Column {
                domain,
                ..Column::new(name, sql_type)
            },
        )?;
    }
    let oid = table.oid;
    settle_shards(d, &mut table, None).await?;
    d.put(Descriptor::Table(table))?;
    Ok(Some(oid))
}

fn refuse_unsupported(create: &ast::CreateTable) -> Result<()> {
    let refused = [
        (create.external, "CREATE EXTERNAL TABLE"),
        (create.or_replace, "CREATE OR REPLACE TABLE"),
        (create.global == Some(true), "CREATE GLOBAL TABLE"),
        (
            create.cluster_by.is_some() || create.clustered_by.is_some(),
            "CREATE TABLE … CLUSTER BY",
        ),
    ];
    match refused.iter().find(|(present, _)| *present) {
        Some((_, what)) => Err(Error::unsupported(what)),
        None => Ok(()),
    }
}

/// Claims the name and makes an empty descriptor; `None` if the table exists and may.
async fn begin(d: &mut DdlContext<'_>, create: &ast::CreateTable) -> Result<Option<Table>> {
    let (schema, name) = object_name(d, &create.name)?;
    let schema = d
        .relation_schema(schema.as_deref(), create.temporary)
        .await?;
    if !d
        .may_create(NameKind::Relation, schema.oid, &name, create.if_not_exists)
        .await?
    {
        return Ok(None);
    }
    // PostgreSQL has a type for the rows of each table.
    if d.name_is_taken(NameKind::Type, schema.oid, &name).await? {
        return Err(store::name_taken(NameKind::Type, &name).hint(
            "A relation has an associated type of the same name, so you must use a name that \
             doesn't conflict with any existing type.",
        ));
    }
    let oid = d.object_id_in(schema.oid).await?;
    d.claim_name(NameKind::Relation, schema.oid, &name, oid)
        .await?;
    let options = table_options(&create.table_options)?;
    Ok(Some(Table {
        oid,
        database: d.database,
        schema: schema.oid,
        name,
        owner: d.owner(),
        version: 1,
        columns: Vec::with_capacity(create.columns.len()),
        next_index_id: FIRST_INDEX_ID,
        options,
        text_order: d.catalog.text_order(d.database),
        unlogged: create.transient,
        on_commit: super::temporary::on_commit(create, &schema)?,
        ..Table::default()
    }))
}

/// Where the rows of a table that is otherwise complete will lie.
async fn settle_shards(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    parent: Option<&Table>,
) -> Result<()> {
    sharding::of_new_table(d, table)?;
    d.hold_database().await?;
    locality::settle(d, table, parent).await?;
    table.data_id = d.data_id_for(table).await?;
    Ok(())
}

/// Storage options are kept and shown; those that steer PostgreSQL's heap change nothing here.
pub(super) fn table_options(options: &CreateTableOptions) -> Result<Vec<(String, String)>> {
    let list = match options {
        CreateTableOptions::None => return Ok(Vec::new()),
        CreateTableOptions::With(list) | CreateTableOptions::Options(list) => list,
        CreateTableOptions::Plain(_) | CreateTableOptions::TableProperties(_) => {
            return Err(Error::unsupported("this form of table options"));
        }
    };
    let mut out = Vec::with_capacity(list.len());
    for option in list {
        match option {
            SqlOption::KeyValue { key, value } => {
                let text = match value {
                    Expr::Value(value) => match value.value.clone().into_string() {
                        Some(text) => text,
                        None => value.to_string(),
                    },
                    Expr::Identifier(word) => ident(word),
                    other => other.to_string(),
                };
                out.push((ident(key), text));
            }
            SqlOption::Ident(key) => out.push((ident(key), "true".into())),
            other => return Err(Error::unsupported(format!("table option {other}"))),
        }
    }
    Ok(out)
}

/// A constraint that waits until all columns are known.
#[expect(
    clippy::large_enum_variant,
    reason = "a handful, for the time of one statement"
)]
enum Todo {
    /// Written at a column, which it then is about.
    Column(usize, Option<ast::Ident>, ColumnOption),
    Table(TableConstraint),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    PrimaryKey,
    Other,
    ForeignKey,
}

impl Todo {
    fn turn(&self) -> Turn {
        match self {
            Todo::Table(TableConstraint::PrimaryKey(_))
            | Todo::Column(_, _, ColumnOption::PrimaryKey(_)) => Turn::PrimaryKey,
            Todo::Table(TableConstraint::ForeignKey(_))
            | Todo::Column(_, _, ColumnOption::ForeignKey(_)) => Turn::ForeignKey,
            _ => Turn::Other,
        }
    }

    /// Of a primary or unique key: what its index is like, and its name.
    fn key(&mut self, table: &Table) -> Option<(KeyShape, &mut Option<ast::Ident>)> {
        let listed = |columns: &[ast::IndexColumn]| {
            let position = |it: &ast::IndexColumn| match &it.column.expr {
                Expr::Identifier(name) => table.column_position(&ident(name)),
                _ => None,
            };
            columns.iter().map(position).collect::<Option<Vec<_>>>()
        };
        let (columns, name, nulls, given) = match self {
            Todo::Table(TableConstraint::PrimaryKey(it)) => (
                listed(&it.columns)?,
                &mut it.name,
                None,
                &it.characteristics,
            ),
            Todo::Table(TableConstraint::Unique(it)) => (
                listed(&it.columns)?,
                &mut it.name,
                Some(&it.nulls_distinct),
                &it.characteristics,
            ),
            Todo::Column(at, name, ColumnOption::PrimaryKey(it)) => {
                (vec![*at], name, None, &it.characteristics)
            }
            Todo::Column(at, name, ColumnOption::Unique(it)) => (
                vec![*at],
                name,
                Some(&it.nulls_distinct),
                &it.characteristics,
            ),
            _ => return None,
        };
        let nulls_not_distinct = nulls == Some(&ast::NullsDistinctOption::NotDistinct);
        Some((
            (
                columns,
                nulls_not_distinct,
                constraints::deferral(given.as_ref()),
            ),
            name,
        ))
    }
}

/// A key's columns, whether it says NULLS NOT DISTINCT, and its [`constraints::deferral`].
type KeyShape = (Vec<usize>, bool, (bool, bool));

/// Leaves out a unique key that is like the primary key or an earlier one. That takes its name, if it has none.
fn merge_keys(table: &Table, todo: &mut Vec<Todo>) {
    todo.sort_by_key(|it| it.turn() != Turn::PrimaryKey);
    let mut kept: Vec<Todo> = Vec::with_capacity(todo.len());
    for mut next in todo.drain(..) {
        if next.turn() == Turn::Other
            && let Some((shape, name)) = next.key(table)
            && let Some((_, known)) = kept
                .iter_mut()
                .filter_map(|it| it.key(table))
                .find(|(other, _)| *other == shape)
        {
            *known = known.take().or(name.take());
            continue;
        }
        kept.push(next);
    }
    *todo = kept;
}

async fn add_constraint(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    constraint: &Todo,
    pending: &mut Pending,
) -> Result<()> {
    match constraint {
        Todo::Table(constraint) => {
            if let TableConstraint::Check(check) = constraint
                && let CheckClause::NotNull(column) = CheckClause::of(&check.expr)
            {
                let name = ident(column);
                let position = table.column_position(&name);
                let position = position.ok_or_else(|| no_column(&table.name, &name))?;
                not_null::set(&mut table.columns[position], check.name.as_ref());
                table.inheritance.given.remove(&Part::NotNull(position));
                return Ok(());
            }
            constraints::add(d, table, constraint, false, pending).await?;
        }
        Todo::Column(position, name, option) => {
            constraints::add_at_column(d, table, *position, name.as_ref(), option, pending).await?;
        }
    }
    Ok(())
}

async fn add_column(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    definition: &ast::ColumnDef,
    pending: &mut Pending,
) -> Result<Vec<Todo>> {
    let (position, rest) = define_column(d, table, definition, pending).await?;
    Ok(rest
        .into_iter()
        .map(|(name, option)| Todo::Column(position, name, option))
        .collect())
}

/// What PARTITION OF or OF says about a column that the parent or the type has.
fn amend_column(
    table: &mut Table,
    definition: &ast::ColumnDef,
    pending: &mut Pending,
) -> Result<Vec<Todo>> {
    let name = ident(&definition.name);
    let position = table.column_position(&name).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" does not exist"),
        )
    })?;
    let (column, mut constraints) = (&mut table.columns[position], Vec::new());
    for ast::ColumnOptionDef { name, option } in &definition.options {
        match option {
            // Dumps repeat the collation that it has. PostgreSQL ignores any.
            ColumnOption::Null | ColumnOption::Collation(_) => {}
            ColumnOption::NotNull => not_null::set(column, name.as_ref()),
            ColumnOption::Default(value) if column.generated.is_none() => {
                pending.defaults.push((position, value.clone()))
            }
            ColumnOption::PrimaryKey(_)
            | ColumnOption::Unique(_)
            | ColumnOption::ForeignKey(_)
            | ColumnOption::Check(_) => {
                constraints.push(Todo::Column(position, name.clone(), option.clone()));
            }
            other => {
                return Err(Error::unsupported(format!(
                    "{other} for a column of a partition or typed table"
                )));
            }
        }
    }
    Ok(constraints)
}
