//! Keeps policies true when what they name is renamed, changed or dropped.
//!
//! It runs after every definition and compares the catalog before with the one after, so no statement can forget it. A
//! condition gets the new names, and must then use the same columns of the same items as before ([`sources`]), if need be with
//! those items' names. If it does not, the statement is refused, or, with CASCADE, the policy is dropped.

use crate::access::policy::Policy;
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::ddl::context::DdlContext;
use crate::ddl::names::ident;
use crate::ddl::parse_expression;
use crate::ddl::sources::{self, Found, PROBE, has_other_outputs};
use crate::ddl::view::quoted_ident;
use crate::dml::permission::target_item;
use crate::pg_catalog::relations::schema_name;
use crate::query::names::object_name;
use crate::query::permission::{ColumnId, Noting};
use sqlparser::ast::{
    Expr, Ident, Select, SelectItem, SelectItemQualifiedWildcardKind as Star, TableFactor,
    VisitorMut,
};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::qualifiers;
use types::{Error, Result, SqlState};

pub(crate) async fn follow_changes(d: &mut DdlContext<'_>) -> Result<()> {
    let before = Arc::clone(&d.statement.catalog);
    let mut changed = d.changed_since(&before);
    changed.retain(|oid| differs(&before, d.catalog, *oid));
    if changed.is_empty() {
        return Ok(());
    }
    // Which types, functions and schemas a policy names is not kept.
    let is_in_reach = |oid: &ObjectId| {
        before.relation(*oid).is_none() || may_be_opened(&before, d.database, *oid)
    };
    let concerns_all =
        before.tables_with_policies(d.database).next().is_some() && changed.iter().any(is_in_reach);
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
                changed: &changed,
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

/// Whether a condition can have the fields of a relation's rows without reading it.
fn may_be_opened(catalog: &Catalog, database: ObjectId, relation: ObjectId) -> bool {
    let is_row = |it: ObjectId| it > DERIVED_ID_STEP && it % DERIVED_ID_STEP == relation;
    catalog.is_named_in_texts(relation)
        || catalog.may_be_column_type(relation)
        || catalog.routines(database).any(|it| it.types().any(is_row))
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
        || has_other_outputs(before, after, oid)
}

/// A statement's effect on the policies of one table.
struct Change<'a, 'b> {
    d: &'a DdlContext<'b>,
    before: &'a Arc<Catalog>,
    old: &'a Table,
    new: &'a Table,
    changed: &'a [ObjectId],
}

impl Change<'_, '_> {
    fn policy(&self, policy: &Policy) -> Result<Policy> {
        let mut followed = policy.clone();
        for text in followed.using.iter_mut().chain(&mut followed.check) {
            let condition = parse_expression(text)?;
            *text = match self.condition(&condition, &policy.depends_on) {
                // A new column, or a new name, may have taken a word that stood alone.
                Err(error) if error.state == SqlState::FEATURE_NOT_SUPPORTED => {
                    let found = |it: &Expr| self.found(self.before, self.old, it, |_| true);
                    self.condition(&sources::qualified(condition, found)?, &policy.depends_on)?
                }
                followed => followed?,
            }
            .to_string();
        }
        Ok(followed)
    }

    fn found(
        &self,
        catalog: &Arc<Catalog>,
        table: &Table,
        condition: &Expr,
        wanted: impl Fn(&str) -> bool,
    ) -> Found {
        let from = [target_item(catalog, table, &table.name)];
        sources::found(self.d, catalog, wanted, |planner| {
            (planner.columns_read(&from, Some(condition), &[], Noting::Named, &[])).map(drop)
        })
    }

    fn condition(&self, original: &Expr, relations: &[ObjectId]) -> Result<Expr> {
        let after = &*self.d.catalog;
        let read = (self.d.analyser).columns_read(self.before, self.old, original, true)?;
        // Partitions and children have their columns renamed together.
        let mut renamed: BTreeMap<[&str; 2], Vec<usize>> = BTreeMap::new();
        for (old, new) in
            (self.changed.iter()).filter_map(|it| self.before.table(*it).zip(after.table(*it)))
        {
            for (position, (then, now)) in old.columns.iter().zip(&new.columns).enumerate() {
                if !then.dropped
                    && (now.dropped
                        || then.name != now.name
                        || then.sql_type.oid() != now.sql_type.oid())
                {
                    let is_read = read.contains(&(old.oid, position));
                    let numbers = self.references(original, old, [then, now], is_read)?;
                    renamed
                        .entry([&then.name, &now.name])
                        .or_default()
                        .extend(numbers);
                }
            }
        }
        let mut condition = original.clone();
        for ([old, new], numbers) in renamed.iter().filter(|(_, it)| !it.is_empty()) {
            condition = sources::renamed(&condition, old, new, numbers).0;
        }
        let mut is_moved = false;
        for oid in relations.iter().chain([&self.old.oid]) {
            if let (Some(old), Some(new)) = (full_name(self.before, *oid), full_name(after, *oid))
                && old != new
            {
                let _ = syntax::walk::visit_mut(&mut condition, &mut Moved { old, new });
                is_moved = true;
            }
        }
        let now = (self.d.analyser).columns_read(after, self.new, &condition, true);
        crate::cancel::check()?;
        // Items are told by their names. A statement that changes those changes no column, nor does one that only drops whole objects.
        let has_columns =
            |oid: &ObjectId| after.object(*oid).is_some() && after.database(*oid).is_none();
        let has_same_sources = || {
            is_moved
                || !self.changed.iter().any(has_columns)
                || self.found(self.before, self.old, original, |_| true)
                    == self.found(after, self.new, &condition, |_| true)
        };
        if now.is_ok_and(|now| {
            read.iter()
                .all(|column| count(&now, *column) >= count(&read, *column))
        }) && has_same_sources()
        {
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

    /// Those that mean a column, which may only have got another name if there are any. `is_read`: the condition reads it of its
    /// table, perhaps without a word for it.
    fn references(
        &self,
        condition: &Expr,
        table: &Table,
        [old, new]: [&Column; 2],
        is_read: bool,
    ) -> Result<Vec<usize>> {
        let probing = std::cell::LazyCell::new(|| {
            let (mut probing, mut table) = ((**self.before).clone(), table.clone());
            table.columns.push(Column::new(PROBE, old.sql_type.clone()));
            probing.put(Descriptor::Table(table));
            Arc::new(probing)
        });
        let is_wanted = |name: &str| name == old.name || name == PROBE;
        let beside_twin = |it: &Expr| self.found(&probing, self.old, it, is_wanted);
        let numbers = sources::references(condition, &old.name, beside_twin);
        if numbers.is_empty() && !is_read {
            return Ok(numbers);
        }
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
        Ok(numbers)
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
