//! CREATE TABLE, and the table of CREATE TABLE AS.

use super::DdlContext;
use super::constraints::{self, Pending};
use super::names::{INVALID_OBJECT_DEFINITION, ident, no_column, object_name};
use super::not_null;
use super::{inheritance, like, locality, sequence, sharding};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::catalog::store::{self, NameKind};
use crate::functions::Volatility;
use crate::response::ResultColumn;
use sqlparser::ast::{
    self, ColumnOption, CreateTableOptions, DataType, Expr, GeneratedAs, SequenceOptions,
    SqlOption, TableConstraint,
};
use std::sync::Arc;
use syntax::{CheckClause, MARK};
use types::row::MAX_COLUMNS;
use types::{Error, Result, SqlState, SqlType};

/// The first secondary index's id.
const FIRST_INDEX_ID: u16 = PRIMARY_INDEX_ID + 1;

/// `parent`: the table whose columns it takes, to become its partition. `None`: it exists, and may.
pub(super) async fn create_table(
    d: &mut DdlContext<'_>,
    create: &ast::CreateTable,
    parent: Option<&Table>,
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
    let columns = parent.iter().flat_map(|it| it.live_columns());
    table
        .columns
        .extend(columns.map(|(_, it)| super::partition::inherited_column(it)));
    let parents = Box::pin(inheritance::begin(d, &mut table, create)).await?;
    let oid = table.oid;
    let mut pending = Pending::default();
    let mut todo = Vec::new();
    let mut amended = std::collections::BTreeSet::new();
    for definition in &create.columns {
        let name = ident(&definition.name);
        if parent.is_some() && !amended.insert(name.clone()) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let mut column = match parent {
            Some(_) => amend_column(&mut table, definition, &mut pending)?,
            None => add_column(d, &mut table, definition, &mut pending).await?,
        };
        todo.append(&mut column);
    }
    Box::pin(inheritance::merge(d, &mut table, &parents)).await?;
    locality::add_hidden_column(&mut table)?;
    settle_defaults(d, &mut table, &mut pending)?;
    todo.extend(create.constraints.iter().cloned().map(Todo::Table));
    merge_keys(&table, &mut todo);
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
        let domain = d.catalog.result_domain(column);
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
        (create.clone.is_some(), "CREATE TABLE … CLONE"),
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
    if d.name_is_taken(NameKind::Relation, schema.oid, &name)
        .await?
    {
        let taken = store::name_taken(NameKind::Relation, &name);
        if !create.if_not_exists {
            return Err(taken);
        }
        d.notice_of(taken.state, format!("{}, skipping", taken.message));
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
    sharding::take_options(table)?;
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

/// Appends a column; 42701 if its name is there, 54011 if there are too many.
pub(super) fn push_column(table: &mut Table, column: Column) -> Result<usize> {
    crate::catalog::xmin::refuse_system_name(&column.name)?;
    if table.column_position(&column.name).is_some() {
        return Err(Error::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column \"{}\" specified more than once", column.name),
        ));
    }
    if table.columns.len() >= MAX_COLUMNS {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("tables can have at most {MAX_COLUMNS} columns"),
        ));
    }
    table.columns.push(column);
    Ok(table.columns.len() - 1)
}

/// The integer type behind a SERIAL pseudo-type.
pub(super) fn serial_type(data_type: &DataType) -> Option<SqlType> {
    let DataType::Custom(name, modifiers) = data_type else {
        return None;
    };
    if !modifiers.is_empty() {
        return None;
    }
    match name.to_string().to_ascii_lowercase().as_str() {
        "serial" | "serial4" => Some(SqlType::Int4),
        "bigserial" | "serial8" => Some(SqlType::Int8),
        "smallserial" | "serial2" => Some(SqlType::Int2),
        _ => None,
    }
}

/// A column's type: one that can be stored.
pub(super) async fn column_type(
    d: &mut DdlContext<'_>,
    column: &str,
    data_type: &DataType,
) -> Result<SqlType> {
    let sql_type = match SqlType::parse(&data_type.to_string()) {
        Err(error) if error.state == SqlState::UNDEFINED_OBJECT => d.sql_type(data_type).await?,
        built_in => built_in?,
    };
    storable(column, sql_type)
}

fn storable(column: &str, sql_type: SqlType) -> Result<SqlType> {
    if matches!(sql_type.without_array().category(), 'P' | 'X') {
        return Err(Error::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("column \"{column}\" has pseudo-type {sql_type}"),
        ));
    }
    if sql_type.collation().is_some_and(|it| it.is_indeterminate()) {
        let message = format!(
            "no collation was derived for column \"{column}\" with collatable type {}",
            sql_type.bare_name()
        );
        return Err(crate::query::collations::indeterminate(message));
    }
    Ok(sql_type)
}

pub(super) fn written(
    d: &DdlContext<'_>,
    data_type: &ast::DataType,
    collation: Option<&ast::ObjectName>,
) -> Result<Written> {
    let levels = std::iter::successors(Some(data_type), |outer| match outer {
        ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(inner, _)) => Some(&**inner),
        _ => None,
    });
    let collation = collation.map(|name| super::collation::only_written(d, name));
    Ok(Written {
        dimensions: Some(levels.count() - 1).filter(|dimensions| *dimensions > 1),
        collation: collation.transpose()?.flatten(),
    })
}

/// Reads a column definition with everything but its default ([`settle_defaults`]) and its constraints, which are returned.
pub(super) async fn define_column(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    definition: &ast::ColumnDef,
    pending: &mut Pending,
) -> Result<(usize, Vec<(Option<ast::Ident>, ColumnOption)>)> {
    let name = ident(&definition.name);
    let serial = serial_type(&definition.data_type);
    let sql_type = match &serial {
        Some(sql_type) => sql_type.clone(),
        None => column_type(d, &name, &definition.data_type).await?,
    };
    let sql_type = super::collation::of_column(d, sql_type, &definition.options)?;
    let collation = super::collation::among(&definition.options)?;
    let column = Column {
        written: written(d, &definition.data_type, collation)?,
        ..Column::new(name.clone(), sql_type.clone())
    };
    let position = match inheritance::redefine(d, table, &name) {
        Some(position) => {
            table.columns[position] = column;
            position
        }
        None => push_column(table, column)?,
    };
    if serial.is_none() {
        table.columns[position].domain = d.domain(&definition.data_type).await?;
    }
    let mut rest = Vec::new();
    let mut null = false;
    let mut identity: Option<(Identity, Vec<SequenceOptions>)> = None;
    for option in &definition.options {
        match &option.option {
            ColumnOption::Null => null = true,
            ColumnOption::NotNull => {
                not_null::set(&mut table.columns[position], option.name.as_ref())
            }
            ColumnOption::Default(value) => {
                if table.columns[position].default.is_some() || serial.is_some() {
                    return Err(Error::syntax(format!(
                        "multiple default values specified for column \"{name}\" of table \"{}\"",
                        table.name
                    )));
                }
                pending.defaults.push((position, value.clone()));
                table.columns[position].default = Some(String::new());
            }
            ColumnOption::Generated {
                generated_as,
                sequence_options,
                generation_expr,
                generation_expr_mode,
                ..
            } => {
                if let Some(expression) = generation_expr {
                    table.columns[position].is_virtual =
                        *generation_expr_mode == Some(ast::GeneratedExpressionMode::Virtual);
                    if table.columns[position].is_virtual {
                        d.notice(format!(
                            "virtual column \"{name}\" is computed and stored when a row is written"
                        ));
                    }
                    table.columns[position].generated = Some(expression.to_string());
                } else {
                    let kind = match generated_as {
                        GeneratedAs::Always => Identity::Always,
                        GeneratedAs::ByDefault => Identity::ByDefault,
                        GeneratedAs::ExpStored => {
                            return Err(Error::syntax("a generated column needs an expression"));
                        }
                    };
                    if identity.is_some() {
                        return Err(Error::syntax(format!(
                            "multiple identity specifications for column \"{name}\" of table \"{}\"",
                            table.name
                        )));
                    }
                    identity = Some((kind, sequence_options.clone().unwrap_or_default()));
                }
            }
            ColumnOption::Collation(_) => {}
            ColumnOption::Comment(text) if text.starts_with(MARK) => {
                pending.sequence_name = Some(text[MARK.len_utf8()..].to_string());
            }
            ColumnOption::PrimaryKey(_)
            | ColumnOption::Unique(_)
            | ColumnOption::ForeignKey(_)
            | ColumnOption::Check(_) => {
                rest.push((option.name.clone(), option.option.clone()));
            }
            other => return Err(Error::unsupported(format!("column option {other}"))),
        }
    }
    let column = &table.columns[position];
    if null && (column.not_null || serial.is_some()) {
        return Err(Error::syntax(format!(
            "conflicting NULL/NOT NULL declarations for column \"{name}\" of table \"{}\"",
            table.name
        )));
    }
    if (column.default.is_some() || serial.is_some()) && identity.is_some() {
        return Err(Error::syntax(format!(
            "both default and identity specified for column \"{name}\" of table \"{}\"",
            table.name
        )));
    }
    if column.generated.is_some() && (column.default.is_some() || identity.is_some()) {
        return Err(Error::syntax(format!(
            "both default and generation expression specified for column \"{name}\" of table \"{}\"",
            table.name
        )));
    }
    if let Some(sql_type) = serial {
        let sequence = sequence::owned_sequence(d, table, position, sql_type, &[], pending).await?;
        let column = &mut table.columns[position];
        column.not_null = true;
        column.default = Some(sequence::nextval_text(sequence));
        column.owned_sequence = Some(sequence);
    } else if let Some((kind, options)) = identity {
        if !sql_type.is_integer() {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "identity column type must be smallint, integer, or bigint",
            ));
        }
        let sequence =
            sequence::owned_sequence(d, table, position, sql_type, &options, pending).await?;
        let column = &mut table.columns[position];
        column.not_null = true;
        column.identity = Some(kind);
        column.owned_sequence = Some(sequence);
    }
    Ok((position, rest))
}

/// Puts the sequences of columns into the catalog, and then reads the defaults, which may use them.
pub(super) fn settle_defaults(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    pending: &mut Pending,
) -> Result<()> {
    for sequence in std::mem::take(&mut pending.sequences) {
        d.put(Descriptor::Sequence(sequence))?;
    }
    for (position, value) in std::mem::take(&mut pending.defaults) {
        let default = default_text(d, &table.columns[position], &value)?;
        table.columns[position].default = default;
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

/// What PARTITION OF says about a column that the parent has.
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
            ColumnOption::Null => {}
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
                    "{other} for a column of a partition"
                )));
            }
        }
    }
    Ok(constraints)
}

/// Checks a DEFAULT and returns the text to keep; `None` for `DEFAULT NULL`.
pub(super) fn default_text(
    d: &DdlContext<'_>,
    column: &Column,
    value: &Expr,
) -> Result<Option<String>> {
    if let Expr::Value(value) = value
        && value.value == ast::Value::Null
        && column.domain.is_none()
    {
        return Ok(None);
    }
    let mut value = sequence::bind_sequence_names(d, value)?;
    super::definition_types::bind_literal(d, &mut value, &column.sql_type);
    if constraints::has_subquery(&value) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        ));
    }
    d.analyser
        .expression(d.catalog, None, &value, Some(&column.sql_type))
        .map_err(|error| match error.state {
            SqlState::UNDEFINED_COLUMN => Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in DEFAULT expression",
            ),
            SqlState::DATATYPE_MISMATCH | SqlState::CANNOT_COERCE => {
                let found = d
                    .analyser
                    .expression(d.catalog, None, &value, None)
                    .map_or_else(|_| "unknown".into(), |found| found.sql_type.bare_name());
                Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "column \"{}\" is of type {} but default expression is of type {found}",
                        column.name,
                        column.sql_type.bare_name()
                    ),
                )
                .hint("You will need to rewrite or cast the expression.")
            }
            _ => error,
        })?;
    let text = super::kept_expression::kept_text(d, None, &value, Some(&column.sql_type));
    Ok(Some(text))
}

/// Generated columns may use other columns, but no generated ones, and only immutable functions. Their texts get the form
/// in which they are kept.
pub(super) fn settle_generated(d: &DdlContext<'_>, table: &mut Table) -> Result<()> {
    if table
        .columns
        .iter()
        .all(|column| column.generated.is_none())
    {
        return Ok(());
    }
    let shared = Arc::new(table.clone());
    for (position, column) in shared.live_columns() {
        let Some(text) = &column.generated else {
            continue;
        };
        let expression = constraints::parse_expression(text)?;
        for used in constraints::columns_used(table, &expression) {
            if table.columns[used].generated.is_some() {
                return Err(Error::new(
                    INVALID_OBJECT_DEFINITION,
                    format!(
                        "cannot use generated column \"{}\" in column generation expression",
                        table.columns[used].name
                    ),
                )
                .detail("A generated column cannot reference another generated column."));
            }
        }
        let found = d.analyser.expression(
            d.catalog,
            Some(&shared),
            &expression,
            Some(&column.sql_type),
        )?;
        if found.volatility != Volatility::Immutable {
            return Err(Error::new(
                INVALID_OBJECT_DEFINITION,
                "generation expression is not immutable",
            ));
        }
        let target = Some(&column.sql_type);
        let text = super::kept_expression::kept_text(d, Some(&shared), &expression, target);
        table.columns[position].generated = Some(text);
    }
    Ok(())
}
