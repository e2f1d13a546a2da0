//! The names of NOT NULL constraints, which PostgreSQL has since version 18.
//!
//! NOT NULL is a property of a column here. The catalogs are those of version 15 and have no rows for it, but migrations drop and
//! rename it by its name. Earlier migrations give such names to checks, so any other constraint may take the name from it.

use super::alter_constraint::duplicate;
use super::names::{choose, ident, no_column};
use super::view::quoted_ident;
use super::{DdlContext, partition};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Table};
use crate::catalog::inheritance::Part;
use sqlparser::ast::{AlterColumnOperation, AlterTableOperation, BinaryOperator, Expr, Ident};
use std::collections::BTreeSet;
use syntax::TableChange;
use types::Result;

/// Dumps of PostgreSQL 18 have such comments, and no catalog here could show them.
pub(super) const UNKEPT_COMMENT: &str = "the comment on a NOT NULL constraint is not kept";

const LABEL: &str = "not_null";

/// Makes a column NOT NULL, under a name if one is given.
pub(super) fn set(column: &mut Column, name: Option<&Ident>) {
    column.not_null = true;
    if let Some(name) = name {
        column.not_null_name = Some(ident(name));
    }
}

/// Gives a name to each NOT NULL of a table that is about to be written, and takes it from the columns that have none.
pub(super) fn settle_names(catalog: &Catalog, table: &mut Table) {
    let (mut own, mut unnamed) = (BTreeSet::new(), Vec::new());
    for at in 0..table.columns.len() {
        let name = table.columns[at].not_null_name.take();
        if !table.columns[at].not_null {
            continue;
        }
        match name.or_else(|| handed_down(catalog, table, at)) {
            Some(name) if !table.has_constraint(&name) && own.insert(name.clone()) => {
                table.columns[at].not_null_name = Some(name);
            }
            _ => unnamed.push(at),
        }
    }
    for at in unnamed {
        let name = choose(&table.name, Some(&table.columns[at].name), LABEL, |name| {
            own.contains(name)
                || table.has_constraint(name)
                || catalog.has_not_null_beside(table, name)
        });
        own.insert(name.clone());
        table.columns[at].not_null_name = Some(name);
    }
}

/// The position of the column whose NOT NULL has this name.
pub(super) fn named(table: &Table, name: &str) -> Option<usize> {
    let mut columns = table.live_columns();
    let found = columns.find(|(_, it)| name_of(table, it).is_some_and(|own| own == name));
    found
        .map(|(at, _)| at)
        .filter(|_| !table.has_constraint(name))
}

/// The DROP NOT NULL that a DROP CONSTRAINT stands for.
pub(super) fn dropped_by(table: &Table, change: &TableChange) -> Option<TableChange> {
    let TableChange::Known(AlterTableOperation::DropConstraint { name, .. }) = change else {
        return None;
    };
    let position = named(table, &ident(name))?;
    Some(TableChange::Known(AlterTableOperation::AlterColumn {
        column_name: quoted_ident(&table.columns[position].name),
        op: AlterColumnOperation::DropNotNull,
    }))
}

/// Also in the tables below that have it under the same name.
pub(super) async fn rename(
    d: &mut DdlContext<'_>,
    table: &Table,
    position: usize,
    new: &str,
) -> Result<()> {
    let column = &table.columns[position];
    let old = name_of(table, column);
    for member in partition::lock_tree(d, table.oid).await? {
        let at = member.column_position(&column.name);
        let at = at.ok_or_else(|| no_column(&member.name, &column.name))?;
        if name_of(&member, &member.columns[at]) != old {
            continue;
        }
        if member.has_constraint(new) || named(&member, new).is_some_and(|other| other != at) {
            return Err(duplicate(&member, new));
        }
        let mut changed = Table::clone(&member);
        changed.columns[at].not_null_name = Some(new.to_owned());
        d.put_table(changed)?;
    }
    Ok(())
}

/// A table that an earlier release has written last has no names yet.
pub(super) fn name_of(table: &Table, column: &Column) -> Option<String> {
    let made = || choose(&table.name, Some(&column.name), LABEL, |_| false);
    (column.not_null).then(|| column.not_null_name.clone().unwrap_or_else(made))
}

/// The name that a NOT NULL had before this change of its table, or has in the parent that it comes from.
fn handed_down(catalog: &Catalog, table: &Table, position: usize) -> Option<String> {
    let before = catalog.table(table.oid);
    let own = before.and_then(|it| name_of(it, it.columns.get(position)?));
    let is_given = table.inheritance.given.contains(&Part::NotNull(position));
    let above = (table.partition.iter()).filter_map(|it| catalog.table(it.parent));
    let mut parents = above.chain(catalog.parents(table).filter(|_| is_given));
    own.or_else(|| parents.find_map(|it| name_of(it, it.column(&table.columns[position].name)?)))
}

/// Whether a valid CHECK says that the column IS NOT NULL. Migrations validate one first, so that SET NOT NULL reads no rows under its lock.
pub(super) fn follows_from_check(table: &Table, position: usize) -> bool {
    let valid = table.checks.iter().filter(|it| !it.not_valid);
    let mut terms =
        Vec::from_iter(valid.flat_map(|it| super::constraints::parse_expression(&it.expression)));
    while let Some(term) = terms.pop() {
        match term {
            Expr::Nested(inner) => terms.push(*inner),
            Expr::BinaryOp {
                left,
                op: BinaryOperator::And,
                right,
            } => terms.extend([*left, *right]),
            Expr::IsNotNull(tested) => {
                if matches!(&*tested, Expr::Identifier(name) if ident(name) == table.columns[position].name)
                {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}
