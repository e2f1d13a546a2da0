//! DROP TYPE, and with CASCADE the columns, defaults, constraints, indexes and views that need the type.

use super::context::DdlContext;
use super::drop::{Plan, drop_secondary_index};
use super::drop_column::drop_column;
use super::named_type::require;
use super::names::object_name;
use super::rename;
use crate::catalog::descriptor::*;
use crate::catalog::extensions::Extension;
use crate::catalog::row_types::relation_of_rows;
use crate::catalog::store::NameKind;
use crate::functions::extensions::Available;
use crate::query::type_names::{self, mentions};
use sqlparser::ast::ObjectName;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// What goes with types, beside what [`Plan`] has a place for.
#[derive(Default)]
pub(super) struct OfTypes {
    types: Vec<ObjectId>,
    collations: Vec<ObjectId>,
    /// Those that the statement names.
    named: Vec<ObjectId>,
    /// Composite type and name.
    attributes: Vec<(ObjectId, String)>,
    /// Domain and check.
    domain_checks: Vec<(ObjectId, ObjectId)>,
    /// Table and name.
    columns: Vec<(ObjectId, String)>,
    checks: Vec<(ObjectId, ObjectId)>,
    indexes: Vec<(ObjectId, ObjectId)>,
    /// Relation and trigger.
    triggers: Vec<(ObjectId, ObjectId)>,
}

pub(super) async fn drop_types(
    d: &mut DdlContext<'_>,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<()> {
    let mut wanted: Vec<Arc<NamedType>> = Vec::new();
    for name in names {
        let named = match require(d, name) {
            Ok(named) => named,
            Err(missing) => {
                if let Ok(built_in) = type_names::built_in(&name.to_string()) {
                    return Err(Error::new(
                        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                        format!(
                            "cannot drop type {} because it is required by the database system",
                            built_in.bare_name()
                        ),
                    ));
                }
                if let Some((own, whole)) = part_of(d, name)? {
                    let message = format!("cannot drop type {own} because {whole} requires it");
                    let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
                    return Err(error.hint(format!("You can drop {whole} instead.")));
                }
                if !if_exists {
                    return Err(missing);
                }
                d.notice(format!("{}, skipping", missing.message));
                continue;
            }
        };
        d.may_drop(named.schema, named.owner, "type", &named.name)?;
        wanted.push(d.lock_type(named.oid).await?);
    }
    let Some(first) = wanted.first() else {
        return Ok(());
    };
    let what = format!("type {}", shown(d, first));
    let (mut plan, mut of_types) = (Plan::default(), OfTypes::default());
    of_types.named = wanted.iter().map(|named| named.oid).collect();
    for named in &wanted {
        of_types.add(d, named, &mut plan)?;
    }
    plan.execute(d, &what, cascade).await?;
    of_types.drop(d).await
}

/// Of a type that comes with an extension, a relation or another type: what messages call the two.
pub(super) fn part_of(d: &DdlContext<'_>, name: &ObjectName) -> Result<Option<(String, String)>> {
    let ((schema, name), path) = (object_name(d, name)?, &d.statement.settings.search_path);
    let find = |name: &str| (d.catalog).resolve_type(d.database, path, schema.as_deref(), name);
    let Some(named) = find(&name) else {
        let element = name
            .strip_prefix('_')
            .and_then(find)
            .map(|it| shown(d, &it));
        return Ok(element.map(|it| (format!("{it}[]"), format!("type {it}"))));
    };
    let own = shown(d, &named);
    let relation = relation_of_rows(&named.sql_type).and_then(|it| d.catalog.relation(it));
    let whole = match d.catalog.extension(named.oid) {
        Some(extension) => Some(format!("extension {}", extension.name)),
        None => relation.map(|it| format!("{} {own}", it.kind())),
    };
    Ok(whole
        .filter(|_| d.catalog.named_type(named.oid).is_none())
        .map(|it| (own, it)))
}

fn shown(d: &DdlContext<'_>, named: &NamedType) -> String {
    let path = &d.statement.settings.search_path;
    d.catalog.type_name(path, named)
}

impl OfTypes {
    /// Finds what goes with a type. Tables and views that the plan drops already are left to it.
    pub(super) fn add(
        &mut self,
        d: &DdlContext<'_>,
        named: &NamedType,
        plan: &mut Plan,
    ) -> Result<()> {
        if self.types.contains(&named.oid) {
            return Ok(());
        }
        self.types.push(named.oid);
        let depended = match named.sql_type {
            SqlType::Unknown => format!("extension {}", named.name),
            _ => format!("type {}", shown(d, named)),
        };
        self.add_users(d, named.oid, Some(named), &depended, plan)
    }

    /// The same for a type, a routine, a sequence or a lesser object, which the texts of definitions name alike.
    pub(super) fn add_users(
        &mut self,
        d: &DdlContext<'_>,
        oid: ObjectId,
        named: Option<&NamedType>,
        depended: &str,
        plan: &mut Plan,
    ) -> Result<()> {
        let found = |plan: &mut Plan, what: String| {
            plan.details.push(format!("{what} depends on {depended}"));
            plan.cascaded.push(what);
        };

        let is_collated = |sql_type: &SqlType| sql_type.collation().is_some_and(|it| it.oid == oid);
        let is_own = |sql_type: &SqlType| {
            is_collated(sql_type)
                || named.is_some_and(|it| sql_type.without_array().oid() == it.type_oids().0)
        };
        let is_of = |column: &Column| {
            !column.dropped && is_collated(&column.sql_type)
                || named.is_some_and(|named| column.is_of(named))
        };
        let with_cast = super::routine::kept_calls::texts_with_cast(d, oid)?;
        let uses = |text: &str| {
            mentions(text, oid) || with_cast.contains(text) || sequences_in(text).contains(&oid)
        };
        let listed = named.map(NamedType::type_oids);
        plan.add_routines(d, depended, |it| {
            it.types()
                .any(|own| listed.is_some_and(|(one, array)| own == one || own == array))
                || it.texts().any(|text| uses(text))
        });
        plan.add_lesser(d, depended, |it| {
            let is_type = |own: u32| listed.is_some_and(|(one, array)| own == one || own == array);
            it.needs().into_iter().any(|own| own == oid || is_type(own))
        });
        for other in d.catalog.named_types(d.database) {
            if self.named.contains(&other.oid) || self.types.contains(&other.oid) {
                continue;
            }
            for attribute in other.attributes.iter().filter(|own| is_of(own)) {
                found(
                    plan,
                    format!(
                        "column {} of composite type {}",
                        attribute.name,
                        shown(d, other)
                    ),
                );
                self.attributes.push((other.oid, attribute.name.clone()));
            }
            let Some(domain) = &other.domain else {
                continue;
            };
            if other.parts().any(|value| is_of(&value))
                || domain.default.as_deref().is_some_and(uses)
            {
                found(plan, format!("type {}", shown(d, other)));
                self.add(d, other, plan)?;
            }
            for check in domain.checks.iter().filter(|check| uses(&check.expression)) {
                found(plan, format!("constraint {}", check.name));
                self.domain_checks.push((other.oid, check.oid));
            }
        }
        for table in d.catalog.tables(d.database) {
            let mut keys = table.partitioning.iter().flat_map(|it| &it.keys);
            let is_in_key = keys.any(|key| match key {
                IndexKey::Expression(text, sql_type) => {
                    mentions(text, oid) || is_collated(sql_type)
                }
                IndexKey::Column(at) => is_collated(&table.columns[*at].sql_type),
            });
            if (is_in_key || table.of_type == Some(oid)) && plan.tables.insert(table.oid) {
                found(plan, format!("table {}", table.name));
                plan.depend_on_table(d, table)?;
            }
        }
        let (tables, database) = (plan.tables.clone(), d.database);
        let mut views: BTreeSet<ObjectId> = BTreeSet::new();
        for table in d.catalog.tables(database) {
            if tables.contains(&table.oid) {
                continue;
            }
            let of_table = format!("of table {}", table.name);
            for (position, column) in table.live_columns() {
                let name = &column.name;
                let generated = column.generated.as_deref().is_some_and(uses);
                if is_of(column) || generated {
                    found(plan, format!("column {name} {of_table}"));
                    self.columns.push((table.oid, name.clone()));
                    let over = d
                        .catalog
                        .views(database)
                        .filter(|view| rename::uses_column(view, table, name));
                    views.extend(over.map(|view| view.oid));
                } else if column.default.as_deref().is_some_and(uses)
                    && plan.defaults.insert((table.oid, position))
                {
                    found(plan, format!("default value for column {name} {of_table}"));
                }
            }
            for check in table.checks.iter().filter(|c| uses(&c.expression)) {
                found(
                    plan,
                    format!("constraint {} on table {}", check.name, table.name),
                );
                self.checks.push((table.oid, check.oid));
            }
            for index in &table.indexes {
                let by_key = |column: &IndexColumn| match &column.key {
                    IndexKey::Expression(text, sql_type) => uses(text) || is_own(sql_type),
                    IndexKey::Column(_) => false,
                };
                if index.predicate.as_deref().is_some_and(uses) || index.columns.iter().any(by_key)
                {
                    found(plan, format!("index {}", index.name));
                    self.indexes.push((table.oid, index.oid));
                }
            }
        }
        for view in d.catalog.views(database) {
            let direct = uses(&view.query) || view.columns.iter().any(|(_, own)| is_own(own));
            if (direct || views.contains(&view.oid)) && plan.views.insert(view.oid) {
                found(plan, format!("view {}", view.name));
                plan.depend_on_relation(d, view.oid, &format!("view {}", view.name));
            }
        }
        for (relation, name, it) in d.catalog.triggers(database) {
            let goes = plan.tables.contains(&relation) || plan.views.contains(&relation);
            let is_known = self.triggers.contains(&(relation, it.oid));
            let needs = it.function == oid || it.when.as_deref().is_some_and(uses);
            if needs && !goes && !is_known {
                found(plan, format!("trigger {} on table {name}", it.name));
                self.triggers.push((relation, it.oid));
            }
        }
        plan.add_defaults_of_views(d, depended, |it| it.default.as_deref().is_some_and(uses));
        Ok(())
    }

    /// The same for an extension, on which definitions depend as on a type.
    pub(super) fn add_extension(
        &mut self,
        d: &DdlContext<'_>,
        extension: &Extension,
        plan: &mut Plan,
    ) -> Result<()> {
        if self.types.contains(&extension.oid) {
            return Ok(());
        }
        plan.add_members(d, &extension.members)?;
        let lesser = d.catalog.lesser_objects(d.database).iter();
        let wrappers = lesser.filter(|it| {
            it.wrapper()
                .is_some_and(|it| it.of_extension == extension.oid)
        });
        plan.lesser.extend(wrappers.map(|it| it.oid));
        for other in d.catalog.extensions(d.database) {
            if Available::named(&other.name)?.required() == Some(&extension.name) {
                let what = format!("extension {}", extension.name);
                plan.add_dependent(format!("extension {}", other.name), &what);
                self.add_extension(d, other, plan)?;
            }
        }
        for (relation, name, it) in d.catalog.triggers(d.database) {
            let goes = plan.tables.contains(&relation) || plan.views.contains(&relation);
            if it.function == extension.oid && !goes {
                let what = format!("function {}()", extension.name);
                plan.add_dependent(format!("trigger {} on table {name}", it.name), &what);
                self.triggers.push((relation, it.oid));
            }
        }
        let own = extension
            .named_type()
            .unwrap_or_else(|| extension.as_type(SqlType::Unknown).into());
        for other in extension.types().filter(|it| it.name != own.name) {
            // Texts have it with the extension's object id, and are found with the type of its name.
            let (oid, depended) = (other.sql_type.oid(), format!("type {}", shown(d, &other)));
            self.add_users(d, oid, Some(&other), &depended, plan)?;
        }
        self.add(d, &own, plan)
    }

    /// The same for a collation.
    pub(super) fn add_collation(
        &mut self,
        d: &DdlContext<'_>,
        own: &crate::catalog::collations::NamedCollation,
        plan: &mut Plan,
    ) -> Result<()> {
        self.collations.push(own.oid);
        self.add_users(d, own.oid, None, &format!("collation {}", own.name), plan)
    }

    /// After the plan has dropped the views.
    pub(super) async fn drop(self, d: &mut DdlContext<'_>) -> Result<()> {
        for (relation, trigger) in self.triggers {
            if d.catalog.relation(relation).is_some() {
                Box::pin(super::trigger::remove(d, relation, trigger)).await?;
            }
        }
        for (table, oid) in self.checks {
            // It may have gone with its type.
            if d.catalog.table(table).is_none() {
                continue;
            }
            let mut changed = (*d.lock_table(table).await?).clone();
            changed.checks.retain(|check| check.oid != oid);
            d.put_table(changed)?;
        }
        for (table, oid) in self.indexes {
            // It may have needed something else that has gone, too.
            if d.catalog.table_of_index(oid).is_some() {
                drop_secondary_index(d, table, oid, true).await?;
            }
        }
        for (table, name) in self.columns {
            if d.catalog.table(table).is_none() {
                continue;
            }
            d.lock_table(table).await?;
            // Another column that went may have taken it along.
            drop_column(d, table, &name, true, true).await?;
        }
        for (oid, name) in self.attributes {
            if !self.types.contains(&oid) {
                let named = (*d.lock_type(oid).await?).clone();
                let change = syntax::AttributeChange::Drop {
                    name: sqlparser::ast::Ident::with_quote('"', name),
                    if_exists: true,
                };
                super::composite::alter(d, named, &[(change, true)]).await?;
            }
        }
        for (oid, check) in self.domain_checks {
            let mut named = (*d.lock_type(oid).await?).clone();
            if let Some(domain) = &mut named.domain {
                domain.checks.retain(|own| own.oid != check);
            }
            d.put(crate::catalog::descriptor::Descriptor::Type(named))?;
        }
        for oid in self.collations {
            super::collation::replace(d, oid, None).await?;
        }
        for oid in self.types {
            if d.catalog.extension(oid).is_some() {
                super::extension::change(d, |all| all.installed.retain(|own| own.oid != oid))
                    .await?;
            }
            let Some(named) = d.catalog.named_type(oid).cloned() else {
                continue;
            };
            d.free_name(NameKind::Type, named.schema, &named.name)
                .await?;
            d.remove(oid)?;
        }
        Ok(())
    }
}
