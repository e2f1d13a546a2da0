//! Keeping rules valid, so that no other definition needs to know of them.
//!
//! After a statement that has changed something which a rule may need, the rule gets the new names of its relations and is planned
//! again. If that fails, the statement is refused; after a DROP with CASCADE the rule goes.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::rules::Rule;
use crate::catalog::{Catalog, Relation};
use crate::ddl::view_text::Moved;
use crate::ddl::{DdlContext, attached, sources};
use crate::pg_catalog::relations::schema_name;
use crate::query::Planner;
use sqlparser::ast::VisitMut;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// A relation's schema and name.
type Name = [String; 2];

/// To be called after a definition, with the catalog from before it.
pub(in crate::ddl) async fn follow(d: &mut DdlContext<'_>, before: &Arc<Catalog>) -> Result<()> {
    let now = Arc::clone(d.catalog);
    let mut rules = now.rules(d.database).peekable();
    if rules.peek().is_none() {
        return Ok(());
    }
    // Which of these a rule needs is not kept.
    let concerns_all = d.changed_since(before).iter().any(|oid| {
        differs(before.routine(*oid), now.routine(*oid))
            || differs(before.named_type(*oid), now.named_type(*oid))
            || differs(before.schema(*oid), now.schema(*oid))
            || before.is_named_in_texts(*oid)
            // It has the operators.
            || differs(before.database(*oid), now.database(*oid))
    });
    let is_changed = |oid: &ObjectId| match (before.relation(*oid), now.relation(*oid)) {
        (Some(Relation::Table(a)), Some(Relation::Table(b))) => {
            !Arc::ptr_eq(&a, &b)
                && (a.schema, &a.name, &a.columns) != (b.schema, &b.name, &b.columns)
        }
        (Some(Relation::View(a)), Some(Relation::View(b))) => {
            (a.schema, &a.name, &a.columns) != (b.schema, &b.name, &b.columns)
        }
        (Some(Relation::Sequence(a)), Some(Relation::Sequence(b))) => {
            (a.schema, &a.name) != (b.schema, &b.name)
        }
        (before, _) => before.is_some(),
    };
    let concerned = rules.filter(|(relation, rule)| {
        concerns_all || is_changed(relation) || rule.depends_on.iter().any(is_changed)
    });
    for (relation, rule) in Vec::from_iter(concerned) {
        d.statement.pace().await?;
        let written = super::columns::written_out(rule, relation, before, &now)?;
        let written = apart_from_new_columns(d, before, relation, written)?;
        let mut renamed = Some(with_new_names(&written, before, &now)?);
        if let Some(Err(error)) = renamed.as_ref().map(|it| check(d, &now, relation, it)) {
            // It may have been invalid before, under this search path.
            if check(d, before, relation, rule).is_err() {
                continue;
            }
            let [_, name] = name_of(&now, relation).unwrap_or_default();
            let kind = now.relation(relation).map_or("table", |it| it.kind());
            let what = format!("rule {} on {kind} {name}", rule.name);
            if !d.cascades {
                let message =
                    format!("cannot drop or change an object because {what} depends on it");
                return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .detail(format!("The rule would fail: {}.", error.message))
                    .hint(
                        "Use DROP ... CASCADE, or drop the rule and create it again afterwards.",
                    ));
            }
            d.notice(format!("drop cascades to {what}"));
            renamed = None;
        }
        if renamed.as_ref() != Some(rule) {
            let mut table = attached::lock(d, relation).await?;
            if let Some(at) = table.rules.iter().position(|it| it.oid == rule.oid) {
                table.rules.splice(at..=at, renamed);
                attached::put(d, table)?;
            }
        }
    }
    Ok(())
}

/// Whether an object that was there has changed or gone.
fn differs<T>(before: Option<&Arc<T>>, now: Option<&Arc<T>>) -> bool {
    before.is_some_and(|before| now.is_none_or(|now| !Arc::ptr_eq(before, now)))
}

fn check(
    d: &DdlContext<'_>,
    catalog: &Arc<Catalog>,
    relation: ObjectId,
    rule: &Rule,
) -> Result<()> {
    plan(&d.analyser.planner_for(catalog)?, relation, rule)
}

fn plan(planner: &Planner<'_>, relation: ObjectId, rule: &Rule) -> Result<()> {
    let table = match planner.catalog.relation(relation) {
        Some(Relation::Table(table)) => table,
        Some(Relation::View(view)) => Arc::new(view.as_target()),
        _ => return Ok(()),
    };
    crate::dml::rules::check(planner, &table, rule)
}

/// Qualifies the names of the condition, and of each action, in which a column that its relations have just got would take one.
fn apart_from_new_columns(
    d: &DdlContext<'_>,
    before: &Arc<Catalog>,
    relation: ObjectId,
    mut rule: Rule,
) -> Result<Rule> {
    let has_grown = |oid: &ObjectId| !sources::added_columns(before, d.catalog, *oid).is_empty();
    if !rule.depends_on.iter().any(has_grown) {
        return Ok(rule);
    }
    // Each part is planned without the other actions.
    let mut bare = rule.clone();
    bare.body.clear();
    let found = |catalog: &Arc<Catalog>, tried: Rule| {
        let plan = |planner: &Planner<'_>| plan(planner, relation, &tried);
        sources::found(d, catalog, |_| true, plan)
    };
    let catalogs = [before, &*d.catalog];
    if let Some(text) = &mut rule.when {
        qualify(text, syntax::expression, catalogs, |catalog, when| {
            let mut tried = bare.clone();
            tried.when = Some(when);
            found(catalog, tried)
        })?;
    }
    bare.when.clone_from(&rule.when);
    for text in &mut rule.body {
        qualify(text, syntax::rule::action, catalogs, |catalog, action| {
            let mut tried = bare.clone();
            tried.body.push(action);
            found(catalog, tried)
        })?;
    }
    Ok(rule)
}

/// Changes a text only if the two catalogs find its names in different items.
fn qualify<T: VisitMut + Clone + PartialEq + ToString>(
    text: &mut String,
    parse: impl Fn(&str) -> Result<T>,
    [before, now]: [&Arc<Catalog>; 2],
    found: impl Fn(&Arc<Catalog>, String) -> sources::Found,
) -> Result<()> {
    let tree = parse(text)?;
    if found(before, tree.to_string()) != found(now, tree.to_string()) {
        *text = sources::qualified(tree, |it| found(before, it.to_string()))?.to_string();
    }
    Ok(())
}

pub(super) fn name_of(catalog: &Catalog, relation: ObjectId) -> Option<Name> {
    let object = catalog.object(relation)?;
    let schema = schema_name(catalog, catalog.relation(relation)?.schema());
    Some([schema.to_string(), object.name.to_string()])
}

fn with_new_names(rule: &Rule, before: &Catalog, now: &Catalog) -> Result<Rule> {
    fn moved(mut tree: impl VisitMut + ToString, old: &Name, new: &Name) -> String {
        let [old, new] = [old, new].map(|name| name.each_ref().map(String::as_str));
        let _ = syntax::walk::visit_mut(&mut tree, &mut Moved { old, new });
        tree.to_string()
    }
    let mut renamed = rule.clone();
    for oid in &rule.depends_on {
        let names = name_of(before, *oid).zip(name_of(now, *oid));
        let Some((old, new)) = names.filter(|(old, new)| old != new) else {
            continue;
        };
        if let Some(text) = &mut renamed.when {
            *text = moved(syntax::expression(text)?, &old, &new);
        }
        for text in &mut renamed.body {
            *text = moved(syntax::rule::action(text)?, &old, &new);
        }
    }
    Ok(renamed)
}
