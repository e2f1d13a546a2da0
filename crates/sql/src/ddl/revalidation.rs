//! The checks and foreign keys of columns to which a definition has given other types or values.

use super::alter_table::current;
use super::constraints::{check_key_types, columns_used, parse_expression};
use super::names::ident;
use super::{DdlContext, validation};
use crate::catalog::descriptor::{ForeignKey, Index, IndexKey, ObjectId, Table};
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use types::Result;

/// A column of a locked table that was computed anew.
pub(super) struct Replaced {
    pub table: ObjectId,
    pub position: usize,
    /// Not so where a type has only become wider.
    pub has_other_values: bool,
}

/// 42804 if the sides of a foreign key no longer compare; 23503 or 23514 if a row breaks a constraint that was valid.
pub(super) async fn check(d: &mut DdlContext<'_>, columns: &[Replaced]) -> Result<()> {
    let mut checks = BTreeSet::new();
    // By table and constraint: whether rows may have lost their parents.
    let mut keys: BTreeMap<(ObjectId, ObjectId), bool> = BTreeMap::new();
    for column in columns {
        let table = current(d, column.table)?;
        for check in table.checks.iter().filter(|it| !it.not_valid) {
            if reads_column(&table, &check.expression, column.position)? {
                checks.insert((table.oid, check.oid));
            }
        }
        let mut note = |child: ObjectId, key: &ForeignKey, positions: &[usize]| {
            if positions.contains(&column.position) {
                *keys.entry((child, key.oid)).or_default() |= column.has_other_values;
            }
        };
        for key in &table.foreign_keys {
            note(table.oid, key, &key.columns);
        }
        for parent in d.catalog.with_ancestors(&table) {
            for child in d.catalog.referencing_tables(parent.oid) {
                for key in child
                    .foreign_keys
                    .iter()
                    .filter(|it| it.referenced_table == parent.oid)
                {
                    note(
                        child.oid,
                        key,
                        &table.positions_of(parent, &key.referenced_columns),
                    );
                }
            }
        }
    }
    for (table, check) in checks {
        let table = current(d, table)?;
        validation::check_rows(d, &table, check).await?;
    }
    for ((child, key), has_other_values) in keys {
        let child = d.lock_table(child).await?;
        let Some(key) = child.foreign_keys.iter().find(|it| it.oid == key) else {
            continue;
        };
        let parent = d.hold_table(key.referenced_table).await?;
        for (from, to) in key.columns.iter().zip(&key.referenced_columns) {
            check_key_types(d, &key.name, &child.columns[*from], &parent.columns[*to]).await?;
        }
        if has_other_values && !key.not_valid {
            validation::check_rows(d, &child, key.oid).await?;
        }
    }
    Ok(())
}

/// Whether a kept expression may read a column, by its name or with the whole row.
pub(super) fn reads_column(table: &Table, text: &str, position: usize) -> Result<bool> {
    let expression = parse_expression(text)?;
    Ok(columns_used(table, &expression).contains(&position)
        || reads_whole_row(&table.name, &expression))
}

/// Whether the entries of an index may depend on a column.
pub(super) fn index_reads_column(table: &Table, index: &Index, position: usize) -> Result<bool> {
    let mut reads = index.include.contains(&position);
    for column in &index.columns {
        reads |= match &column.key {
            IndexKey::Column(own) => *own == position,
            IndexKey::Expression(text, _) => reads_column(table, text, position)?,
        };
    }
    match &index.predicate {
        Some(text) if !reads => reads_column(table, text, position),
        _ => Ok(reads),
    }
}

pub(super) fn reads_whole_row(table: &str, condition: &Expr) -> bool {
    let is_star = |argument: &FunctionArg| {
        let (FunctionArg::Unnamed(arg)
        | FunctionArg::Named { arg, .. }
        | FunctionArg::ExprNamed { arg, .. }) = argument;
        matches!(arg, FunctionArgExpr::QualifiedWildcard(_))
    };
    let found = syntax::walk::expressions(condition, |part| match part {
        Expr::Identifier(name) if ident(name) == table => ControlFlow::Break(()),
        Expr::QualifiedWildcard(..) => ControlFlow::Break(()),
        Expr::Function(call) => match &call.args {
            FunctionArguments::List(list) if list.args.iter().any(is_star) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        },
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
