//! `UPDATE … SET column.field = value`, as an assignment of a whole record whose other fields stay.

use crate::catalog::descriptor::Table;
use crate::ddl::quote_ident;
use crate::query::names::object_name;
use sqlparser::ast::{
    Assignment, AssignmentTarget, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use types::{Error, Result, SqlState, SqlType};

/// The assignments, with those to fields of one column joined in one to the column. `alias`: what the statement calls the table.
pub(super) fn as_whole_columns<'a>(
    assignments: &'a [Assignment],
    table: &Table,
    alias: &str,
) -> Result<Cow<'a, [Assignment]>> {
    let field_of = |assignment: &Assignment| match &assignment.target {
        AssignmentTarget::ColumnName(name) if name.0.len() == 2 => {
            let [column, field] = <[String; 2]>::try_from(object_name(name)).ok()?;
            match &table.columns[table.column_position(&column)?].sql_type {
                SqlType::Composite(own) => Some((column, own, field)),
                _ => None,
            }
        }
        _ => None,
    };
    if assignments
        .iter()
        .all(|assignment| field_of(assignment).is_none())
    {
        return Ok(Cow::Borrowed(assignments));
    }
    let of = quote_ident(alias);
    let mut whole = Vec::new();
    let mut records: BTreeMap<String, Vec<Expr>> = BTreeMap::new();
    for assignment in assignments {
        let Some((column, own, field)) = field_of(assignment) else {
            whole.push(assignment.clone());
            continue;
        };
        let at = own.position(&field).ok_or_else(|| {
            let message = format!("cannot assign to field \"{field}\" of column \"{column}\" because there is no such column in data type {}", own.name());
            Error::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        let old = |(name, _): &(String, _)| {
            syntax::expression(&format!(
                "({of}.{}).{}",
                quote_ident(&column),
                quote_ident(name)
            ))
        };
        let old = own.fields().iter().map(old).collect::<Result<_>>()?;
        records.entry(column).or_insert(old)[at] = assignment.value.clone();
    }
    for (column, values) in records {
        whole.push(Assignment {
            target: AssignmentTarget::ColumnName(vec![Ident::with_quote('"', column)].into()),
            value: row_of(values)?,
        });
    }
    Ok(Cow::Owned(whole))
}

/// Not by way of their texts, which lack the marks that say whose rights count.
fn row_of(values: Vec<Expr>) -> Result<Expr> {
    let mut row = syntax::expression("ROW(NULL)")?;
    if let Expr::Function(call) = &mut row
        && let FunctionArguments::List(list) = &mut call.args
    {
        let values = values.into_iter().map(FunctionArgExpr::Expr);
        list.args = values.map(FunctionArg::Unnamed).collect();
    }
    Ok(row)
}
