//! ALTER TABLE of a table that others inherit from.
//!
//! A change of a column that all have is repeated in each. What the table has gained is found by comparing its descriptors, and
//! handed down. What it has lost goes in the tables that had it of no other parent and not by their own definition.

use super::{is_same_check, is_same_type, keep_orphans, mismatch, must_serve};
use crate::catalog::descriptor::*;
use crate::catalog::inheritance::Part;
use crate::ddl::alter_table::{current, settle};
use crate::ddl::constraints::{Added, refuse_duplicate};
use crate::ddl::names::ident;
use crate::ddl::{DdlContext, alter_constraint, partition, rows, table_change};
use sqlparser::ast::{
    AlterColumnOperation as OfColumn, AlterTableOperation as Operation, TableConstraint,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::{ColumnChange, TableChange};
use types::{Error, Result, SqlState};

/// What an action means for the tables below.
enum Reach {
    Gain,
    Loss(Named),
    /// It is repeated in all, unless the statement says ONLY.
    Repeated,
    /// It must be repeated in all. The verb is for errors.
    Shared(Named, &'static str),
}

/// A [`Part`] as all tables call it.
enum Named {
    Column(String),
    NotNull(String),
    Check(String),
}

/// One action on a locked table. `only`: the statement said ONLY.
pub(in crate::ddl) async fn alter(
    d: &mut DdlContext<'_>,
    table: &Arc<Table>,
    change: &TableChange,
    only: bool,
) -> Result<()> {
    let Some(reach) = Reach::of(table, change) else {
        return table_change::apply(d, table, change).await;
    };
    d.jobs = None;
    let tree = parents_first(partition::lock_tree(d, table.oid).await?);
    for member in tree.iter().filter(|_| !only) {
        d.must_own(member.owner, "table", &member.name)?;
    }
    let changed: Vec<ObjectId> = match reach {
        Reach::Gain => {
            table_change::apply(d, table, change).await?;
            return hand_down(d, &tree, change, only).await;
        }
        Reach::Repeated if only => vec![table.oid],
        Reach::Loss(lost) if only => {
            for child in table.children() {
                let mut child = Table::clone(&*current(d, child)?);
                if lost
                    .part(&child)
                    .is_some_and(|part| child.inheritance.given.remove(&part))
                {
                    d.put_table(child)?;
                }
            }
            vec![table.oid]
        }
        // The children's defaults may take values from the parent's sequence.
        Reach::Loss(lost) => losers(d, &tree, &lost).into_iter().rev().collect(),
        Reach::Repeated => tree.iter().map(|it| it.oid).collect(),
        Reach::Shared(named, verb) => {
            must_be_shared(d, &tree, &named, verb, only)?;
            tree.iter().map(|it| it.oid).collect()
        }
    };
    for oid in changed {
        let member = current(d, oid)?;
        table_change::apply(d, &member, change).await?;
    }
    for member in &tree[1..] {
        let mut member = Table::clone(&*current(d, member.oid)?);
        let before = member.inheritance.given.len();
        keep_orphans(d, &mut member);
        if member.inheritance.given.len() < before {
            d.put_table(member)?;
        }
    }
    Ok(())
}

impl Reach {
    /// `None`: it concerns the table alone.
    fn of(table: &Table, change: &TableChange) -> Option<Reach> {
        let operation = match change {
            TableChange::Known(operation) => operation,
            TableChange::Column(_, ColumnChange::SetExpression(_)) => return Some(Reach::Repeated),
            TableChange::Column(name, ColumnChange::DropExpression { .. }) => {
                return Some(Reach::Shared(Named::Column(ident(name)), "alter"));
            }
            _ => return None,
        };
        let check = |name| {
            let name = ident(name);
            let is_handed_down = table.inheritable_checks().any(|it| it.name == name);
            is_handed_down.then_some(Named::Check(name))
        };
        Some(match operation {
            Operation::AddConstraint {
                constraint: TableConstraint::Unique(_) | TableConstraint::ForeignKey(_),
                ..
            } => return None,
            Operation::AddColumn { .. } | Operation::AddConstraint { .. } => Reach::Gain,
            Operation::ValidateConstraint { name } => check(name).map(|_| Reach::Gain)?,
            Operation::DropConstraint { name, .. } => Reach::Loss(check(name)?),
            Operation::RenameConstraint { old_name, .. } => {
                Reach::Shared(check(old_name)?, "rename")
            }
            Operation::DropColumn { column_names, .. } => {
                Reach::Loss(Named::Column(ident(column_names.first()?)))
            }
            Operation::RenameColumn {
                old_column_name, ..
            } => Reach::Shared(Named::Column(ident(old_column_name)), "rename"),
            Operation::AlterColumn { column_name, op } => match op {
                OfColumn::SetNotNull => Reach::Gain,
                OfColumn::DropNotNull => Reach::Loss(Named::NotNull(ident(column_name))),
                OfColumn::SetDefault { .. } | OfColumn::DropDefault => Reach::Repeated,
                OfColumn::SetDataType { .. } => {
                    Reach::Shared(Named::Column(ident(column_name)), "alter")
                }
                OfColumn::AddGenerated { .. } => return None,
            },
            _ => return None,
        })
    }
}

impl Named {
    fn part(&self, table: &Table) -> Option<Part> {
        match self {
            Named::Column(name) => table.column_position(name).map(Part::Column),
            Named::NotNull(name) => table.column_position(name).map(Part::NotNull),
            Named::Check(name) => {
                let check = table.checks.iter().find(|it| it.name == *name)?;
                Some(Part::Check { oid: check.oid })
            }
        }
    }
}

/// A table and those below it, each after all of its parents that are among them.
fn parents_first(tree: Vec<Arc<Table>>) -> Vec<Arc<Table>> {
    let mut waiting: BTreeMap<ObjectId, (usize, &Arc<Table>)> =
        tree.iter().map(|it| (it.oid, (0, it))).collect();
    for child in tree.iter().flat_map(|it| it.children()) {
        waiting
            .entry(child)
            .and_modify(|(parents, _)| *parents += 1);
    }
    let (mut sorted, mut next) = (vec![Arc::clone(&tree[0])], 0);
    while let Some(parent) = sorted.get(next).cloned() {
        for child in parent.children() {
            if let Some((parents, table)) = waiting.get_mut(&child) {
                *parents -= 1;
                sorted.extend((*parents == 0).then(|| Arc::clone(table)));
            }
        }
        next += 1;
    }
    sorted
}

/// Whether a table has a part of a parent that is not among these.
fn has_of_others(
    d: &DdlContext<'_>,
    table: &Table,
    part: Part,
    these: &BTreeSet<ObjectId>,
) -> bool {
    let mut others = d
        .catalog
        .parents(table)
        .filter(|it| !these.contains(&it.oid));
    others.any(|it| it.hands_down(table, part))
}

/// The tables that lose a part when the first one does, in the order of the tree.
fn losers(d: &DdlContext<'_>, tree: &[Arc<Table>], lost: &Named) -> Vec<ObjectId> {
    let mut found = BTreeSet::from([tree[0].oid]);
    for member in &tree[1..] {
        if let Some(part) = lost.part(member)
            && !d.catalog.origin(member, part).1
            && !has_of_others(d, member, part, &found)
        {
            found.insert(member.oid);
        }
    }
    let all = tree.iter().map(|it| it.oid);
    all.filter(|oid| found.contains(oid)).collect()
}

/// 42P16 if a change would leave a child with something else than one of its parents has.
fn must_be_shared(
    d: &DdlContext<'_>,
    tree: &[Arc<Table>],
    named: &Named,
    verb: &str,
    only: bool,
) -> Result<()> {
    if named.part(&tree[0]).is_none() {
        return Ok(());
    }
    let what = match named {
        Named::Column(name) | Named::NotNull(name) => format!("inherited column \"{name}\""),
        Named::Check(name) => format!("inherited constraint \"{name}\""),
    };
    let all = tree.iter().map(|it| it.oid).collect();
    let is_bound = |it: &&Arc<Table>| {
        named
            .part(it)
            .is_some_and(|part| has_of_others(d, it, part, &all))
    };
    Err(refusal(match (only, verb, tree.iter().find(is_bound)) {
        (true, "rename", _) => format!("{what} must be renamed in child tables too"),
        (true, ..) => format!("type of {what} must be changed in child tables too"),
        (_, "rename", Some(_)) => format!("cannot rename {what}"),
        (.., Some(child)) => format!("cannot {verb} {what} of relation \"{}\"", child.name),
        _ => return Ok(()),
    }))
}

/// Gives the tables of a tree what the first has gained since.
async fn hand_down(
    d: &mut DdlContext<'_>,
    tree: &[Arc<Table>],
    change: &TableChange,
    only: bool,
) -> Result<()> {
    let (old, new) = (&tree[0], current(d, tree[0].oid)?);
    let columns = &new.columns[old.columns.len()..];
    let is_gained = |check: &&Check| {
        let mut known = old.checks.iter();
        !known.any(|it| {
            (it.oid, it.not_valid, it.not_enforced)
                == (check.oid, check.not_valid, check.not_enforced)
        })
    };
    let checks = Vec::from_iter(new.inheritable_checks().filter(is_gained));
    if only {
        let what = match (columns, &checks[..], change) {
            ([], [], _) => return Ok(()),
            ([], _, TableChange::Known(Operation::ValidateConstraint { .. })) => {
                "constraint must be validated on"
            }
            ([], ..) => "constraint must be added to",
            _ => "column must be added to",
        };
        return Err(refusal(format!("{what} child tables too")));
    }
    let forbids_null = |(at, column): &(usize, &Column)| {
        column.not_null && old.columns.get(*at).is_none_or(|it| !it.not_null)
    };
    let not_null = Vec::from_iter(new.live_columns().filter(forbids_null));
    for child in &tree[1..] {
        for column in columns {
            give_column(d, child.oid, column).await?;
        }
        for (_, column) in &not_null {
            give_not_null(d, child.oid, &column.name).await?;
        }
        for check in &checks {
            let is_new = old.checks.iter().all(|it| it.oid != check.oid);
            give_check(d, child.oid, check, is_new).await?;
        }
    }
    Ok(())
}

async fn give_column(d: &mut DdlContext<'_>, child: ObjectId, column: &Column) -> Result<()> {
    let (child, name) = (current(d, child)?, &column.name);
    if let Some(own) = child.column(name) {
        if !is_same_type(own, column) {
            return Err(mismatch(format!(
                "child table \"{}\" has different type for column \"{name}\"",
                child.name
            )));
        }
        d.notice(format!(
            "merging definition of column \"{name}\" for child \"{}\"",
            child.name
        ));
        return Ok(());
    }
    if column.identity.is_some() {
        return Err(refusal(
            "cannot recursively add identity column to table that has child tables".into(),
        ));
    }
    partition::add_inherited_column(d, &child, column).await?;
    let (mut changed, position) = (Table::clone(&*current(d, child.oid)?), child.columns.len());
    let given = &mut changed.inheritance.given;
    given.insert(Part::Column(position));
    given.extend(column.not_null.then_some(Part::NotNull(position)));
    d.put_table(changed).map(drop)
}

async fn give_not_null(d: &mut DdlContext<'_>, child: ObjectId, name: &str) -> Result<()> {
    let child = current(d, child)?;
    let Some(position) = child
        .column_position(name)
        .filter(|at| !child.columns[*at].not_null)
    else {
        return Ok(());
    };
    rows::check_not_null(d, &child, &[position]).await?;
    let mut changed = Table::clone(&child);
    changed.columns[position].not_null = true;
    changed.inheritance.given.insert(Part::NotNull(position));
    d.put_table(changed).map(drop)
}

/// Unless it `is_new`, the parent's check has been validated, or has come to be enforced.
async fn give_check(
    d: &mut DdlContext<'_>,
    child: ObjectId,
    check: &Check,
    is_new: bool,
) -> Result<()> {
    let (child, name) = (current(d, child)?, &check.name);
    if !is_new {
        if let Some(at) = child
            .checks
            .iter()
            .position(|it| it.name == *name && it.not_enforced)
        {
            let mut changed = Table::clone(&child);
            changed.checks[at].not_enforced = false;
            changed.checks[at].not_valid = check.not_valid;
            return settle(d, &child, changed, vec![Added::Check(at)]).await;
        }
        return alter_constraint::validate_constraint(d, &child, name).await;
    }
    let mut named = child.checks.iter().filter(|it| it.name == *name);
    if let Some(own) = named.find(|it| is_same_check(&child, it, check)) {
        d.notice(format!(
            "merging constraint \"{name}\" with inherited definition"
        ));
        return must_serve(&child, own, check);
    }
    refuse_duplicate(&child, name)?;
    let (mut changed, oid) = (Table::clone(&child), d.ids.object_id().await?);
    changed.checks.push(Check {
        oid,
        ..check.clone()
    });
    changed.inheritance.given.insert(Part::Check { oid });
    settle(d, &child, changed, vec![Added::Check(child.checks.len())]).await
}

fn refusal(message: String) -> Error {
    Error::new(SqlState::INVALID_TABLE_DEFINITION, message)
}
