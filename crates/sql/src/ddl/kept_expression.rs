//! An expression as a table's definition keeps it: text that means the same in every session, and under every name of the table.

use super::DdlContext;
use super::names::ident;
use super::time_literals::fixed;
use crate::catalog::descriptor::Table;
use sqlparser::ast::{AccessExpr, Expr, Ident};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::SqlType;

/// The text to keep of a valid expression over the columns of `table` whose value is assigned to `target`.
pub(super) fn kept_text(
    d: &DdlContext<'_>,
    table: Option<&Arc<Table>>,
    expr: &Expr,
    target: Option<&SqlType>,
) -> String {
    let analyse = |it: &Expr| d.analyser.expression(d.catalog, table, it, target);
    let mut kept = fixed(d, expr, analyse);
    if let Some(table) = table {
        unqualify(&mut kept, table);
    }
    kept.to_string()
}

/// Takes the table's name off its columns, so that the text holds under another name too. There are no subqueries in it.
fn unqualify(expr: &mut Expr, table: &Table) {
    let _ = syntax::walk::expressions_mut(expr, |part| {
        if let Expr::CompoundIdentifier(path) = part
            && let Some(column) = own_column(path, table)
        {
            *part = Expr::Identifier(column.clone());
        }
        // Before a subscript, the parser takes all names but the first for fields.
        if let Expr::CompoundFieldAccess { root, access_chain } = part
            && let Expr::Identifier(first) = &**root
        {
            let names = access_chain.iter().map_while(|step| match step {
                AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
                _ => None,
            });
            let path = Vec::from_iter(std::iter::once(first).chain(names).cloned());
            if let Some(column) = own_column(&path, table) {
                **root = Expr::Identifier(column.clone());
                access_chain.drain(..path.len() - 1);
            }
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The last of the names, if they mean a column of the table.
fn own_column<'p>(path: &'p [Ident], table: &Table) -> Option<&'p Ident> {
    let ([qualifier, column] | [_, qualifier, column]) = path else {
        return None;
    };
    let is_own = ident(qualifier) == table.name && table.column_position(&ident(column)).is_some();
    is_own.then_some(column)
}
