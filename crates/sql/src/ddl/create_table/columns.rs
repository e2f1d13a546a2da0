//! The definition of a column, in CREATE TABLE and elsewhere: its type, default and generation.

use crate::catalog::descriptor::{Column, Descriptor, Identity, Table, Written};
use crate::ddl::constraints::{self, Pending};
use crate::ddl::names::{INVALID_OBJECT_DEFINITION, ident};
use crate::ddl::routine::kept_calls::bound_default;
use crate::ddl::{
    DdlContext, collation, definition_types, inheritance, kept_expression, not_null, sequence,
};
use crate::functions::Volatility;
use sqlparser::ast::{self, ColumnOption, DataType, Expr, GeneratedAs, SequenceOptions};
use std::sync::Arc;
use syntax::MARK;
use types::row::MAX_COLUMNS;
use types::{Error, Result, SqlState, SqlType};

/// Appends a column; 42701 if its name is there, 54011 if there are too many.
pub(in crate::ddl) fn push_column(table: &mut Table, column: Column) -> Result<usize> {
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
fn serial_type(data_type: &DataType) -> Option<SqlType> {
    let DataType::Custom(name, modifiers) = data_type else {
        return None;
    };
    if !modifiers.is_empty() {
        return None;
    }
    match crate::query::names::object_name(name).join(".").as_str() {
        "serial" | "serial4" => Some(SqlType::Int4),
        "bigserial" | "serial8" => Some(SqlType::Int8),
        "smallserial" | "serial2" => Some(SqlType::Int2),
        _ => None,
    }
}

/// A column's type: one that can be stored.
pub(in crate::ddl) async fn column_type(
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

pub(super) fn storable(column: &str, sql_type: SqlType) -> Result<SqlType> {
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

pub(in crate::ddl) fn written(
    d: &DdlContext<'_>,
    data_type: &ast::DataType,
    collation: Option<&ast::ObjectName>,
) -> Result<Written> {
    let levels = std::iter::successors(Some(data_type), |outer| match outer {
        ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(inner, _)) => Some(&**inner),
        _ => None,
    });
    let collation = collation.map(|name| collation::only_written(d, name));
    Ok(Written {
        dimensions: Some(levels.count() - 1).filter(|dimensions| *dimensions > 1),
        collation: collation.transpose()?.flatten(),
    })
}

/// Reads a column definition with everything but its default ([`settle_defaults`]) and its constraints, which are returned.
pub(in crate::ddl) async fn define_column(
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
    let sql_type = collation::of_column(d, sql_type, &definition.options)?;
    let collation = collation::among(&definition.options)?;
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
            ColumnOption::Options(given) => {
                crate::ddl::foreign::table::add_column_options(table, position, given)?
            }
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
pub(in crate::ddl) fn settle_defaults(
    d: &mut DdlContext<'_>,
    table: &mut Table,
    pending: &mut Pending,
) -> Result<()> {
    for sequence in std::mem::take(&mut pending.sequences) {
        d.put(Descriptor::Sequence(sequence))?;
    }
    for (position, value) in std::mem::take(&mut pending.defaults) {
        let default = default_text(d, &table.columns[position], &value)?;
        table.columns[position].default = default.map(|it| bound_default(d, it)).transpose()?;
    }
    Ok(())
}

/// Checks a DEFAULT and returns the text to keep; `None` for `DEFAULT NULL`.
pub(in crate::ddl) fn default_text(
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
    definition_types::bind_literal(d, &mut value, &column.sql_type);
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
    let text = kept_expression::kept_text(d, None, &value, Some(&column.sql_type));
    Ok(Some(text))
}

/// Generated columns may use other columns, but no generated ones, and only immutable functions. Their texts get the form
/// in which they are kept.
pub(in crate::ddl) fn settle_generated(d: &DdlContext<'_>, table: &mut Table) -> Result<()> {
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
        // As in PostgreSQL, the cast to the column's type need not be immutable.
        let is_immutable_itself = || {
            let own = d
                .analyser
                .expression(d.catalog, Some(&shared), &expression, None);
            own.is_ok_and(|it| it.volatility == Volatility::Immutable)
        };
        if found.volatility != Volatility::Immutable && !is_immutable_itself() {
            return Err(Error::new(
                INVALID_OBJECT_DEFINITION,
                "generation expression is not immutable",
            ));
        }
        let target = Some(&column.sql_type);
        let text = kept_expression::kept_text(d, Some(&shared), &expression, target);
        table.columns[position].generated = Some(text);
    }
    Ok(())
}
