//! An expression as a table's definition keeps it: text that means the same in every session, and under every name of the table.

use super::DdlContext;
use super::names::ident;
use super::time_literals::fixed;
use crate::catalog::descriptor::Table;
use sqlparser::ast::Expr;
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
            && let [qualifier, column] | [_, qualifier, column] = &path[..]
            && ident(qualifier) == table.name
            && table.column_position(&ident(column)).is_some()
        {
            *part = Expr::Identifier(column.clone());
        }
        ControlFlow::<()>::Continue(())
    });
}
