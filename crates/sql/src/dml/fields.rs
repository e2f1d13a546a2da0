//! `UPDATE … SET column.field = value`, as an assignment of a whole record whose other fields stay. In an INSERT the others are NULL.

use crate::catalog::descriptor::Table;
use crate::ddl::quote_ident;
use crate::query::names::object_name;
use sqlparser::ast::{
    Assignment, AssignmentTarget, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    Insert, ObjectName, SetExpr,
};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use types::{CompositeType, Error, Result, SqlState, SqlType};

/// The assignments, with those to fields of one column joined in one to the column. `alias`: what the statement calls the table.
pub(super) fn as_whole_columns<'a>(
    assignments: &'a [Assignment],
    table: &Table,
    alias: &str,
) -> Result<Cow<'a, [Assignment]>> {
    let field_of = |assignment: &Assignment| match &assignment.target {
        AssignmentTarget::ColumnName(name) => named_field(name, table),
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
        let at = place_of(&field, own, &column)?;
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

/// An INSERT of VALUES whose list names fields, with whole records in their place.
pub(super) fn with_whole_columns(insert: &Insert, table: &Table) -> Result<Option<Insert>> {
    let fields = Vec::from_iter(insert.columns.iter().map(|it| named_field(it, table)));
    if fields.iter().all(Option::is_none) {
        return Ok(None);
    }
    let mut whole = insert.clone();
    let source = whole.source.as_mut().filter(|it| syntax::is_bare(it));
    let Some(SetExpr::Values(list)) = source.map(|it| &mut *it.body) else {
        return Err(Error::unsupported(
            "INSERT of a query's rows into a field of a column",
        ));
    };
    let last = fields.iter().rposition(Option::is_some);
    if list.rows.iter().any(|row| Some(row.content.len()) <= last) {
        return Err(Error::syntax(
            "INSERT has more target columns than expressions",
        ));
    }
    let names = BTreeSet::from_iter(fields.iter().flatten().map(|(column, ..)| column));
    for row in &mut list.rows {
        let mut records: BTreeMap<&String, Vec<Expr>> = BTreeMap::new();
        let mut values = std::mem::take(&mut row.content).into_iter();
        for (field, value) in fields.iter().zip(values.by_ref()) {
            let Some((column, own, field)) = field else {
                row.content.push(value);
                continue;
            };
            let nulls = vec![syntax::expression("NULL")?; own.fields().len()];
            records.entry(column).or_insert(nulls)[place_of(field, own, column)?] = value;
        }
        let records = records
            .into_values()
            .map(row_of)
            .collect::<Result<Vec<_>>>()?;
        row.content.splice(0..0, records);
        row.content.extend(values);
    }
    let named = |it: &String| ObjectName::from(vec![Ident::with_quote('"', it)]);
    let others = insert
        .columns
        .iter()
        .zip(&fields)
        .filter(|it| it.1.is_none());
    whole.columns = (names.into_iter().map(named))
        .chain(others.map(|it| it.0.clone()))
        .collect();
    Ok(Some(whole))
}

/// The column, its type and the field, if the name is that of a field.
fn named_field<'t>(
    name: &ObjectName,
    table: &'t Table,
) -> Option<(String, &'t CompositeType, String)> {
    let [column, field] = <[String; 2]>::try_from(object_name(name)).ok()?;
    match &table.columns[table.column_position(&column)?].sql_type {
        SqlType::Composite(own) => Some((column, own, field)),
        _ => None,
    }
}

fn place_of(field: &str, own: &CompositeType, column: &str) -> Result<usize> {
    own.position(field).ok_or_else(|| {
        let message = format!("cannot assign to field \"{field}\" of column \"{column}\" because there is no such column in data type {}", own.name());
        Error::new(SqlState::UNDEFINED_COLUMN, message)
    })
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
