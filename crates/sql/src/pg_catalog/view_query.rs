//! The query of a simple view, with its expressions as PostgreSQL shows them.
//!
//! To learn whether the check, index or policy in a database is the one in their code, migration tools put both expressions into a
//! view over the table, and compare its text. So a query of one relation with no other clause than WHERE has its expressions written
//! as those of definitions are ([`super::expression_text`]). With more clauses, they would have to stay equal to those in GROUP BY
//! or ORDER BY.

use super::expression_text::shown_as;
use super::relations::database;
use crate::catalog::Relation;
use crate::catalog::descriptor::{Column, Table};
use crate::context::StatementContext;
use crate::ddl::{parse_expression, quote_ident};
use crate::query::binder::unnested;
use crate::query::names::{fold, object_name, output_name};
use crate::query::type_names::sql_type;
use sqlparser::ast::{self, Expr, Ident, Query, SelectItem, SetExpr};
use std::ops::ControlFlow;
use std::sync::Arc;

/// `text` names relations as the session does. `None`: it cannot be read.
pub(super) fn normalized(ctx: &StatementContext, text: &str, pretty: bool) -> Option<String> {
    let mut query = syntax::query(text).ok()?;
    while let (true, SetExpr::Query(inner)) = (is_bare(&query), &*query.body) {
        query = inner.clone();
    }
    if is_bare(&query)
        && let SetExpr::Select(select) = &mut *query.body
        && let Some(table) = only_relation(ctx, select)
    {
        for item in &mut select.projection {
            normalize_item(item, &table, pretty);
        }
        if let Some(condition) = &mut select.selection
            && let Some(shown) = shown(condition, &table, pretty)
        {
            *condition = verbatim(shown);
        }
    }
    Some(query.to_string())
}

/// Whether it is only its body.
fn is_bare(query: &Query) -> bool {
    query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty()
}

/// The columns that a simple query's expressions can name.
fn only_relation(ctx: &StatementContext, select: &ast::Select) -> Option<Arc<Table>> {
    let is_simple = select.distinct.is_none()
        && select.having.is_none()
        && matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let [from] = &select.from[..] else {
        return None;
    };
    if !is_simple || !from.joins.is_empty() {
        return None;
    }
    let columns = match &from.relation {
        ast::TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } if alias.iter().all(|it| it.columns.is_empty()) => {
            let mut parts = object_name(name);
            let (name, schema) = (parts.pop()?, parts.pop());
            let path = &ctx.settings.search_path;
            match (ctx.catalog).resolve(database(ctx), path, schema.as_deref(), &name)? {
                Relation::Table(table) => return Some(table),
                Relation::View(view) => (0..view.columns.len()).map(|at| view.column(at)).collect(),
                _ => return None,
            }
        }
        ast::TableFactor::Derived {
            subquery,
            alias: Some(alias),
            ..
        } => columns_of_row(subquery, alias)?,
        _ => return None,
    };
    Some(Arc::new(Table {
        columns,
        ..Table::default()
    }))
}

/// Of `VALUES (NULL::type, …)`, which stands for a table that is yet to be made: those that have a built-in type.
fn columns_of_row(query: &Query, alias: &ast::TableAlias) -> Option<Vec<Column>> {
    let SetExpr::Values(values) = &*query.body else {
        return None;
    };
    let [row] = &values.rows[..] else {
        return None;
    };
    let named = row.content.iter().zip(&alias.columns);
    let typed = named.filter_map(|(value, column)| match value {
        Expr::Cast { data_type, .. } => {
            Some(Column::new(fold(&column.name), sql_type(data_type).ok()?))
        }
        _ => None,
    });
    Some(typed.collect())
}

/// The column keeps its name.
fn normalize_item(item: &mut SelectItem, table: &Table, pretty: bool) -> Option<()> {
    match item {
        SelectItem::ExprWithAlias { expr, .. } => *expr = verbatim(shown(expr, table, pretty)?),
        SelectItem::UnnamedExpr(expr) => {
            let (name, mut text) = (output_name(expr), shown(expr, table, pretty)?);
            if !parse_expression(&text).is_ok_and(|it| output_name(&it) == name) {
                text = format!("{text} AS {}", quote_ident(&name));
            }
            *expr = verbatim(text);
        }
        _ => {}
    }
    Some(())
}

/// `None` if it has what a table's definition cannot have, or a cast that would be lost with the domain that it takes away.
fn shown(expr: &Expr, table: &Table, pretty: bool) -> Option<String> {
    let has_domain = |name: &Ident| {
        let position = table.column_position(&fold(name));
        position.is_some_and(|at| table.columns[at].domain.is_some())
    };
    let is_other = |part: &Expr| match part {
        Expr::CompoundIdentifier(_)
        | Expr::Exists { .. }
        | Expr::InSubquery { .. }
        | Expr::QualifiedWildcard(..)
        | Expr::Subquery(_) => true,
        Expr::Cast { expr, .. } => matches!(unnested(expr), Expr::Identifier(it) if has_domain(it)),
        Expr::Function(call) => match &call.args {
            ast::FunctionArguments::None => false,
            ast::FunctionArguments::Subquery(_) => true,
            ast::FunctionArguments::List(list) => {
                list.duplicate_treatment.is_some() || !call.within_group.is_empty()
            }
        },
        _ => false,
    };
    let found = syntax::walk::expressions(expr, |part| match is_other(part) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    (found.is_continue()).then(|| shown_as(&expr.to_string(), Some(table), pretty))
}

/// What is printed as this text.
fn verbatim(text: String) -> Expr {
    Expr::Identifier(Ident::new(text))
}
