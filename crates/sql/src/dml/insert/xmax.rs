//! `RETURNING xmax = 0`, by which applications ask whether an upsert has inserted a row or updated one.
//!
//! There are no such numbers in rows here. For RETURNING, `xmax` is the one column of a relation beside the target, whose row
//! the INSERT gives with each of its own.

use crate::catalog::descriptor::Table;
use crate::dml::prepared::Prepared;
use crate::dml::returning::Returning;
use crate::query::planner::Planner;
use crate::query::system_columns::is_column;
use sqlparser::ast;
use std::ops::ControlFlow;
use types::{Datum, Error, Result, SqlType};

const XMAX: &str = "xmax";
pub(super) static INSERTED: [Datum; 1] = [Datum::Oid(0)];
pub(super) static UPDATED: [Datum; 1] = [Datum::Oid(1)];

/// The RETURNING of an INSERT with a constant for `xmax`: to learn which of the table's columns it reads.
pub(in crate::dml) fn as_constant(
    insert: &ast::Insert,
    table: &Table,
) -> Result<Vec<ast::SelectItem>> {
    let mut items = insert.returning.clone().unwrap_or_default();
    if table.column_position(XMAX).is_none() {
        let constant = crate::ddl::parse_expression("0::oid")?;
        replace(&mut items, &constant);
    }
    Ok(items)
}

/// `false`: they have no `xmax`.
fn replace(items: &mut Vec<ast::SelectItem>, by: &ast::Expr) -> bool {
    let mut is_there = false;
    let _ = syntax::walk::expressions_mut(items, |expr| {
        if is_column(expr, XMAX) {
            is_there = true;
            expr.clone_from(by);
        }
        ControlFlow::<()>::Continue(())
    });
    is_there
}

/// The RETURNING of an INSERT.
pub(super) fn returning(
    planner: &Planner<'_>,
    insert: &ast::Insert,
    target: &Prepared,
    relation: &ast::TableFactor,
    declared: &mut Vec<Option<SqlType>>,
) -> Result<Option<Returning>> {
    let mut items = insert.returning.clone().unwrap_or_default();
    let asks = replace(&mut items, &ast::Expr::Identifier(XMAX.into()));
    if !asks || target.table.column_position(XMAX).is_some() {
        return Returning::over_target(
            planner,
            insert.returning.as_ref(),
            target,
            relation,
            declared,
        );
    }
    let own = insert.table_alias.as_ref().map_or_else(
        || ast::Ident::with_quote('"', &target.table.name),
        |given| given.alias.clone(),
    );
    for item in &mut items {
        if let ast::SelectItem::Wildcard(options) = item {
            *item = ast::SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(vec![own.clone()].into()),
                options.clone(),
            );
        }
    }
    let ast::SetExpr::Select(beside) =
        *syntax::query("SELECT FROM (SELECT 0::oid AS xmax) AS pg_row")?.body
    else {
        return Err(Error::internal("a SELECT that is none"));
    };
    let mut wanted = Vec::new();
    let returning = Returning::over_join(
        planner,
        Some(&items),
        target,
        relation,
        &beside.from,
        0,
        &mut wanted,
        declared,
    )?;
    match wanted.as_slice() {
        [ast::SelectItem::UnnamedExpr(only)] if is_column(only, XMAX) => Ok(returning),
        _ => Err(Error::unsupported("xmax beside a subquery in RETURNING")),
    }
}
