//! Keeps policies true when what they name is renamed, changed or dropped.
//!
//! It runs after every definition and compares the catalog before with the one after, so no statement can forget it. A
//! condition gets the new names, and must then use the same columns as before, if need be with their relations' names. If it does not, the statement is refused, or,
//! with CASCADE, the policy is dropped.

use crate::access::policy::Policy;
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::ddl::context::DdlContext;
use crate::ddl::names::ident;
use crate::ddl::parse_expression;
use crate::ddl::view::quoted_ident;
use crate::pg_catalog::relations::schema_name;
use crate::query::names::object_name;
use crate::query::permission::ColumnId;
use sqlparser::ast::{
    Expr, Ident, Select, SelectItem, SelectItemQualifiedWildcardKind as Star, TableFactor, Visitor,
    VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::qualifiers;
use types::{Error, Result, SqlState};

/// A second name of a column while the analyser is asked which words mean it.
const PROBE: &str = "........pg.probed........";

pub(crate) async fn follow_changes(d: &mut DdlContext<'_>) -> Result<()> {
    let before = Arc::clone(&d.statement.catalog);
    let mut changed = d.changed_since(&before);
    changed.retain(|oid| differs(&before, d.catalog, *oid));
    if changed.is_empty() {
        return Ok(());
    }
    // Which types, functions and schemas a policy names is not kept.
    let concerns_all = (changed.iter())
        .any(|oid| before.relation(*oid).is_none() || before.is_named_in_texts(*oid));
    let changes_types = changed.iter().any(|oid| before.named_type(*oid).is_some());
    let tables: Vec<Arc<Table>> = before.tables_with_policies(d.database).cloned().collect();
    for old in tables {
        let Some(table) = d.catalog.table(old.oid).cloned() else {
            continue;
        };
        for policy in &table.row_security.policies {
            if !concerns_all
                && !changed
                    .iter()
                    .any(|oid| *oid == old.oid || policy.depends_on.contains(oid))
            {
                continue;
            }
            // A label's new name is in it already.
            if changes_types && !old.row_security.policies.contains(policy) {
                continue;
            }
            let followed = Change {
                d,
                before: &before,
                old: &old,
                new: &table,
            }
            .policy(policy);
            if followed.as_ref() == Ok(policy) {
                continue;
            }
            let what = format!("policy {} on table {}", policy.name, table.name);
            let mut table = (*d.lock_table(table.oid).await?).clone();
            let policies = &mut table.row_security.policies;
            match (
                followed,
                policies.iter().position(|other| other.oid == policy.oid),
            ) {
                (_, None) => {}
                (Ok(followed), Some(place)) => policies[place] = followed,
                (Err(error), Some(place))
                    if d.cascades && error.state == SqlState::DEPENDENT_OBJECTS_STILL_EXIST =>
                {
                    policies.remove(place);
                    d.notice(format!("drop cascades to {what}"));
                }
                (Err(error), _) => return Err(error.detail(format!("{what} depends on it"))),
            }
            d.put_table(table)?;
        }
    }
    Ok(())
}

/// Makes a policy call a relation of `catalog` by another name.
pub(crate) fn follow_name(
    policy: &mut Policy,
    catalog: &Catalog,
    relation: ObjectId,
    name: &str,
) -> Result<()> {
    let Some(old) = full_name(catalog, relation) else {
        return Ok(());
    };
    let new = [old[0].clone(), name.to_owned()];
    let mut moved = Moved { old, new };
    for text in policy.using.iter_mut().chain(&mut policy.check) {
        let mut condition = parse_expression(text)?;
        let _ = syntax::walk::visit_mut(&mut condition, &mut moved);
        *text = condition.to_string();
    }
    Ok(())
}

/// Whether an object was there before, and has changed in a way that a condition could notice.
fn differs(before: &Catalog, after: &Catalog, oid: ObjectId) -> bool {
    let Some(old) = before.object(oid) else {
        return false;
    };
    let Some(new) = after.object(oid) else {
        return true;
    };
    if std::ptr::eq(old.grants, new.grants) {
        return false;
    }
    let types = |catalog: &Catalog| -> Vec<_> {
        let columns = catalog
            .table(oid)
            .into_iter()
            .flat_map(|table| &table.columns);
        columns
            .map(|it| &it.sql_type)
            .chain(catalog.named_type(oid).map(|it| &it.sql_type))
            .cloned()
            .collect()
    };
    (old.name, old.schema) != (new.name, new.schema)
        || before.lesser_objects(oid).len() > after.lesser_objects(oid).len()
        || before.collations(oid).len() > after.collations(oid).len()
        || before.extensions(oid).len() > after.extensions(oid).len()
        || before.column_names(oid) != after.column_names(oid)
        || types(before) != types(after)
}

/// A statement's effect on the policies of one table.
struct Change<'a, 'b> {
    d: &'a DdlContext<'b>,
    before: &'a Arc<Catalog>,
    old: &'a Table,
    new: &'a Table,
}

impl Change<'_, '_> {
    fn policy(&self, policy: &Policy) -> Result<Policy> {
        let mut followed = policy.clone();
        for text in followed.using.iter_mut().chain(&mut followed.check) {
            let condition = parse_expression(text)?;
            *text = match self.condition(&condition, &policy.depends_on) {
                // A new column, or a new name, may have taken a word that stood alone.
                Err(error) if error.state == SqlState::FEATURE_NOT_SUPPORTED => {
                    self.condition(&self.qualified(condition)?, &policy.depends_on)?
                }
                followed => followed?,
            }
            .to_string();
        }
        Ok(followed)
    }

    /// Each column gets the name of its relation before its own, where only one such name makes it the same column.
    fn qualified(&self, mut condition: Expr) -> Result<Expr> {
        let read = |it: &Expr| (self.d.analyser).columns_read(self.before, self.old, it, true);
        let wanted = read(&condition)?;
        let mut relations = RelationNames(BTreeSet::from([self.old.name.clone()]));
        let _ = syntax::walk::visit(&condition, &mut relations);
        for number in 0.. {
            crate::cancel::check()?;
            if nth_reference(&mut condition, number, |_| {}).is_continue() {
                break;
            }
            let with = |relation: &String| {
                let (mut tried, mut was_bare) = (condition.clone(), false);
                let _ = nth_reference(&mut tried, number, |reference| {
                    if let Expr::Identifier(name) = reference {
                        let path = vec![quoted_ident(relation), name.clone()];
                        (*reference, was_bare) = (Expr::CompoundIdentifier(path), true);
                    }
                });
                (was_bare && read(&tried).is_ok_and(|it| it == wanted)).then_some(tried)
            };
            let alike = Vec::from_iter(relations.0.iter().filter_map(with));
            if let Ok([only]) = <[Expr; 1]>::try_from(alike) {
                condition = only;
            }
        }
        Ok(condition)
    }

    fn condition(&self, original: &Expr, relations: &[ObjectId]) -> Result<Expr> {
        let after = &*self.d.catalog;
        let read = self
            .d
            .analyser
            .columns_read(self.before, self.old, original, true)?;
        let mut condition = original.clone();
        for column in read.iter().collect::<BTreeSet<_>>() {
            self.follow_column(original, &mut condition, *column, &read)?;
        }
        for oid in relations.iter().chain([&self.old.oid]) {
            if let (Some(old), Some(new)) = (full_name(self.before, *oid), full_name(after, *oid))
                && old != new
            {
                let _ = syntax::walk::visit_mut(&mut condition, &mut Moved { old, new });
            }
        }
        let now = self
            .d
            .analyser
            .columns_read(after, self.new, &condition, true);
        crate::cancel::check()?;
        if now.is_ok_and(|now| {
            read.iter()
                .all(|column| count(&now, *column) >= count(&read, *column))
        }) {
            return Ok(condition);
        }
        Err(match self.dropped() {
            Some(what) => needed(&what),
            None => Error::unsupported("a change that gives a policy's condition another meaning"),
        })
    }

    /// What messages call an object that the statement has dropped.
    fn dropped(&self) -> Option<String> {
        let (before, after, database) = (self.before, &*self.d.catalog, self.d.database);
        let mut gone = (self.d.changes.keys()).filter(|oid| after.object(**oid).is_none());
        if let Some(it) = gone.find_map(|oid| before.object(*oid)) {
            return Some(format!("{} {}", it.noun, it.name));
        }
        let mut extensions = before.extensions(database).iter();
        if let Some(it) = extensions.find(|it| after.extension(it.oid).is_none()) {
            return Some(format!("extension {}", it.name));
        }
        let mut collations = before.collations(database).iter();
        if let Some(it) = collations.find(|it| after.collation(database, it.oid).is_none()) {
            return Some(format!("collation {}", it.name));
        }
        let mut lesser = before.lesser_objects(database).iter();
        let lesser = lesser.find(|it| after.lesser(it.oid).is_none())?;
        Some(before.lesser_described(&[], lesser))
    }

    fn follow_column(
        &self,
        original: &Expr,
        condition: &mut Expr,
        column: ColumnId,
        read: &[ColumnId],
    ) -> Result<()> {
        let (Some(table), Some(now)) =
            (self.before.table(column.0), self.d.catalog.table(column.0))
        else {
            return Ok(());
        };
        let (old, new) = (&table.columns[column.1], &now.columns[column.1]);
        if new.dropped {
            return Err(needed(&format!(
                "column {} of table {}",
                old.name, table.name
            )));
        }
        if old.sql_type.oid() != new.sql_type.oid() {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot alter type of a column used in a policy definition",
            ));
        }
        if old.name == new.name {
            return Ok(());
        }
        let (mut probing, mut table) = ((**self.before).clone(), (**table).clone());
        table.columns.push(Column::new(PROBE, old.sql_type.clone()));
        probing.put(Descriptor::Table(table));
        let probing = Arc::new(probing);
        for number in 0.. {
            let mut probe = original.clone();
            if !rename_reference(&mut probe, number, PROBE) {
                break;
            }
            let found = self
                .d
                .analyser
                .columns_read(&probing, self.old, &probe, true);
            if found.is_ok_and(|found| count(&found, column) < count(read, column)) {
                rename_reference(condition, number, &new.name);
            }
        }
        Ok(())
    }
}

fn needed(what: &str) -> Error {
    Error::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!("cannot drop {what} because other objects depend on it"),
    )
    .hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

fn count(read: &[ColumnId], column: ColumnId) -> usize {
    read.iter().filter(|other| **other == column).count()
}

fn full_name(catalog: &Catalog, relation: ObjectId) -> Option<[String; 2]> {
    let object = catalog.object(relation)?;
    Some([
        schema_name(catalog, object.schema?).to_string(),
        object.name.to_string(),
    ])
}

/// Gives the nth reference to a column another name. `false`: there are not so many.
fn rename_reference(condition: &mut Expr, nth: usize, new: &str) -> bool {
    let rename = |reference: &mut Expr| match reference {
        Expr::Identifier(name) => *name = quoted_ident(new),
        Expr::CompoundIdentifier(path) => {
            path.pop();
            path.push(quoted_ident(new));
        }
        _ => {}
    };
    nth_reference(condition, nth, rename).is_break()
}

/// Breaks if there is one.
fn nth_reference(
    condition: &mut Expr,
    mut nth: usize,
    mut change: impl FnMut(&mut Expr),
) -> ControlFlow<()> {
    syntax::walk::expressions_mut(condition, |part| {
        if matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) {
            if nth == 0 {
                change(part);
                return ControlFlow::Break(());
            }
            nth -= 1;
        }
        ControlFlow::Continue(())
    })
}

/// Those by which the tables of a condition go.
struct RelationNames(BTreeSet<String>);

impl Visitor for RelationNames {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, .. } = factor {
            let alias = alias.as_ref().map(|it| ident(&it.name));
            self.0.extend(alias.or_else(|| object_name(name).pop()));
        }
        ControlFlow::Continue(())
    }
}

/// Gives a relation another schema or name. Aliases and qualifiers with its old name all get the new one, so they still match.
struct Moved {
    old: [String; 2],
    new: [String; 2],
}

impl Moved {
    fn in_place_of(&self, qualifier: &[&Ident]) -> Option<Ident> {
        matches!(qualifier, [name] if ident(name) == self.old[1])
            .then(|| quoted_ident(&self.new[1]))
    }

    fn rename(&self, name: &mut Ident) {
        if ident(name) == self.old[1] {
            *name = quoted_ident(&self.new[1]);
        }
    }
}

impl VisitorMut for Moved {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(Star::ObjectName(name), _) = item {
                qualifiers::replace_before_star(name, |path| self.in_place_of(path));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, .. } = factor {
            if object_name(name) == self.old {
                let parts = self.new.iter().map(|part| quoted_ident(part));
                *name = syntax::relation_name(parts, syntax::is_only(name));
            }
            if let Some(alias) = alias {
                self.rename(&mut alias.name);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        qualifiers::replace(expr, |path| self.in_place_of(path));
        crate::ddl::sequence::rename_in_constant(expr, |schema, name| {
            (self.old == [schema?, name]).then(|| self.new.clone())
        });
        ControlFlow::Continue(())
    }
}
