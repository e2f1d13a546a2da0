//! The list behind SET: which columns it names, and their expressions.

use crate::catalog::descriptor::{Identity, Table};
use crate::catalog::xmin::XMIN;
use crate::dml::returning::select;
use crate::dml::{is_default, target_column};
use crate::query::records::expands;
use sqlparser::ast;
use types::{Error, Result, SqlState};

/// Calls `assign` with each column and its expression; `None` stands for DEFAULT.
pub fn each_assignment(
    assignments: &[ast::Assignment],
    table: &Table,
    alias: &str,
    mut assign: impl FnMut(usize, Option<&ast::Expr>) -> Result<()>,
) -> Result<()> {
    let mut seen = Vec::new();
    let mut one = |name: &ast::ObjectName, expr: &ast::Expr| -> Result<()> {
        let position = target_column(table, name).map_err(|error| {
            match crate::query::names::object_name(name) == [XMIN] {
                true => Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot assign to system column \"xmin\"",
                ),
                false => error,
            }
        })?;
        if seen.contains(&position) {
            return Err(Error::syntax(format!(
                "multiple assignments to same column \"{}\"",
                table.columns[position].name
            )));
        }
        seen.push(position);
        assign(position, Some(expr).filter(|expr| !is_default(expr)))
    };
    for assignment in crate::dml::fields::as_whole_columns(assignments, table, alias)?.iter() {
        match &assignment.target {
            ast::AssignmentTarget::ColumnName(name) => one(name, &assignment.value)?,
            ast::AssignmentTarget::Tuple(names) => {
                let values = sources(&assignment.value, names.len())?;
                if values.len() != names.len() {
                    return Err(wrong_count());
                }
                for (name, value) in names.iter().zip(&values) {
                    one(name, value)?;
                }
            }
        }
    }
    Ok(())
}

/// Has each value of an assignment but DEFAULT rewritten.
pub(in crate::dml) fn each_value(
    assignment: &mut ast::Assignment,
    rewrite: impl FnMut(&mut ast::Expr) -> Result<()>,
) -> Result<()> {
    if let ast::AssignmentTarget::Tuple(names) = &assignment.target {
        assignment.value = ast::Expr::Tuple(sources(&assignment.value, names.len())?);
    }
    let values = match (&assignment.target, &mut assignment.value) {
        (ast::AssignmentTarget::Tuple(_), ast::Expr::Tuple(values)) => &mut values[..],
        (_, one) => std::slice::from_mut(one),
    };
    values
        .iter_mut()
        .filter(|value| !is_default(value))
        .try_for_each(rewrite)
}

/// The expressions behind `(a, b) = …`: of a row, or one for each column of a subquery.
fn sources(value: &ast::Expr, count: usize) -> Result<Vec<ast::Expr>> {
    let query = match (value, row_values(value)?) {
        (_, Some(values)) if !values.iter().any(expands) => return Ok(values),
        // `ROW(excluded.*)`
        (_, Some(values)) => {
            let items = values.into_iter().map(ast::SelectItem::UnnamedExpr);
            &select(items.collect(), Vec::new(), None)?
        }
        (ast::Expr::Subquery(query), _) => &**query,
        _ => {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
            ));
        }
    };
    // How many columns a `*` has is not known here.
    if let ast::SetExpr::Select(select) = &*query.body
        && select.projection.len() != count
        && select.projection.iter().all(is_one_column)
    {
        return Err(wrong_count());
    }
    let names: Vec<String> = (1..=count).map(|n| format!("c{n}")).collect();
    let list = names.join(", ");
    let columns = names.iter().map(|name| {
        let mut column = syntax::query(&format!("SELECT s.{name} FROM (SELECT) AS s ({list})"))?;
        crate::dml::row_query::put_last(&mut column, query);
        Ok(ast::Expr::Subquery(column))
    });
    columns.collect()
}

/// `None`: it is not written as a row.
fn row_values(value: &ast::Expr) -> Result<Option<Vec<ast::Expr>>> {
    Ok(Some(match value {
        ast::Expr::Tuple(values) => values.clone(),
        ast::Expr::Nested(value) => vec![value.as_ref().clone()],
        ast::Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let ast::FunctionArguments::List(list) = &call.args else {
                return Ok(Some(Vec::new()));
            };
            let values = list.args.iter().map(|argument| match argument {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Ok(value.clone()),
                _ => Err(Error::syntax("syntax error in ROW")),
            });
            values.collect::<Result<_>>()?
        }
        _ => return Ok(None),
    }))
}

/// For a select list, in which `t.*` would stand for its columns.
pub(in crate::dml) fn as_one_value(value: &ast::Expr) -> ast::Expr {
    match value {
        ast::Expr::QualifiedWildcard(..) => ast::Expr::Nested(Box::new(value.clone())),
        other => other.clone(),
    }
}

fn is_one_column(item: &ast::SelectItem) -> bool {
    match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            !expands(expr)
        }
        _ => false,
    }
}

fn wrong_count() -> Error {
    Error::syntax("number of columns does not match number of values")
}

/// 428C9 for a column that computes its values itself.
pub fn refuse_update(table: &Table, position: usize) -> Result<()> {
    let column = &table.columns[position];
    let error = || {
        Error::new(
            SqlState::GENERATED_ALWAYS,
            format!("column \"{}\" can only be updated to DEFAULT", column.name),
        )
    };
    if column.generated.is_some() {
        return Err(error().detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if column.identity == Some(Identity::Always) {
        return Err(error().detail(format!(
            "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
            column.name
        )));
    }
    Ok(())
}
