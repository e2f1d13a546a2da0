//! An expression as a table's definition keeps it: text that means the same in every session, and under every name of the table.

use super::DdlContext;
use super::names::ident;
use super::revalidation::reads_whole_row;
use super::time_literals::fixed;
use crate::catalog::descriptor::Table;
use sqlparser::ast::{AccessExpr, Expr, Ident};
use std::collections::BTreeSet;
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

/// The addresses of the nodes that look like columns of `table` and name fields of values, as `a` does in `(pair).a`.
pub(super) fn field_names(table: &Table, expr: &Expr) -> BTreeSet<*const Expr> {
    let mut fields = BTreeSet::new();
    let _ = syntax::walk::expressions(expr, |part| {
        if let Expr::CompoundFieldAccess { root, access_chain } = part {
            let columns = match **root {
                // Before a subscript, as in `new.list[1]`, the parser takes all names but the first for fields.
                Expr::Identifier(_) => (access_chain.iter())
                    .take_while(|it| matches!(it, AccessExpr::Dot(_)))
                    .count(),
                _ => usize::from(is_whole_row(table, root)),
            };
            for step in access_chain.iter().skip(columns) {
                if let AccessExpr::Dot(name) = step {
                    fields.insert(std::ptr::from_ref(name));
                }
            }
        }
        ControlFlow::<()>::Continue(())
    });
    fields
}

/// Whether it is the table's row by its name, or as a trigger's `old` or `new`. What a call makes of that row is taken for one.
fn is_whole_row(table: &Table, expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_whole_row(table, inner),
        Expr::Identifier(name) => table.column_position(&ident(name)).is_none(),
        Expr::Function(_) | Expr::Cast { .. } => reads_whole_row(&table.name, expr),
        _ => matches!(expr, Expr::QualifiedWildcard(..)),
    }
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
