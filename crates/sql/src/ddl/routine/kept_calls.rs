//! Calls of routines and users' operators in the expressions and queries that definitions keep as text.
//!
//! Like types ([`crate::query::type_names`]) they are given their object ids there. Then another name, schema, overload or
//! search path changes nothing, and DROP finds what depends on a routine.

use crate::catalog::descriptor::{Descriptor, Index, ObjectId, Table};
use crate::ddl::DdlContext;
use crate::ddl::constraints::columns_used;
use crate::ddl::names::{ident, quote_ident};
use crate::dml::triggers::PreparedTrigger;
use crate::query::Planner;
use crate::routines::PlannedCalls;
use datafusion::common::DFSchema;
use parking_lot::Mutex;
use sqlparser::ast::{self, VisitMut};
use std::collections::BTreeSet;
use types::{Error, Result};

/// Binds the calls in all texts of a descriptor that is about to be written.
pub(in crate::ddl) fn bind(d: &DdlContext<'_>, descriptor: &mut Descriptor) -> Result<()> {
    let has_lesser = !d.catalog.lesser_objects(d.database).is_empty();
    if d.catalog.routines(d.database).next().is_none() && !has_lesser || d.renames {
        return Ok(());
    }
    // Bound once more, a call of a built-in function could come to mean a newer routine.
    let mut sources = vec![crate::catalog::descriptor_oid(descriptor)];
    if let Descriptor::Table(table) = &*descriptor {
        sources.extend(&table.inheritance.parents);
        sources.extend(table.partition.as_ref().map(|it| it.parent));
    }
    let mut known: Vec<String> = Vec::new();
    for mut source in sources
        .into_iter()
        .filter_map(|it| d.catalog.descriptor(it))
    {
        known.extend(query_of(&mut source).map(std::mem::take));
        known.extend(expressions(&mut source).into_iter().map(std::mem::take));
    }
    if let Descriptor::Table(table) = &*descriptor {
        known.retain(|text| !reads_retyped_column(d, table, text));
    }
    let is_new = |text: &String| (has_lesser || text.contains('(')) && !known.contains(text);
    each_text(d, descriptor, &is_new, &mut |_, calls| {
        calls.must_be_bound()
    })
}

/// Such a text may have come to mean a user's operator.
fn reads_retyped_column(d: &DdlContext<'_>, table: &Table, text: &str) -> bool {
    let Some(old) = d.catalog.table(table.oid) else {
        return false;
    };
    let is_retyped = |at: usize| {
        let both = old.columns.get(at).zip(table.columns.get(at));
        both.is_some_and(|(old, new)| {
            old.name == new.name && !old.sql_type.same_base(&new.sql_type)
        })
    };
    (0..old.columns.len()).any(is_retyped)
        && syntax::expression(text)
            .is_ok_and(|it| columns_used(table, &it).into_iter().any(is_retyped))
}

/// The same for a default that a statement gives. It is new even if the table has such a text.
pub(in crate::ddl) fn bound_default(d: &DdlContext<'_>, text: String) -> Result<String> {
    match d.catalog.routines(d.database).next().is_some() {
        true => bound_over(d, &Table::default(), text),
        false => Ok(text),
    }
}

/// The same for one expression over a table's columns.
pub(in crate::ddl) fn bound_over(
    d: &DdlContext<'_>,
    table: &Table,
    mut text: String,
) -> Result<String> {
    let (schema, tree) = (
        Planner::table_schema(table, &table.name)?,
        syntax::expression(&text)?,
    );
    let calls = bind_text(d, tree, &mut text, |planner, expr| {
        drop(planner.scalar(expr, &schema, None, &mut Vec::new()))
    })?;
    calls.must_be_bound().map(|()| text)
}

/// Writes `f(t.*)` for each `t.f` of a query that is no column, as PostgreSQL shows it. Only a call can be given an object id.
pub(in crate::ddl) fn write_out_calls(d: &DdlContext<'_>, query: &mut ast::Query) -> Result<()> {
    let calls = Mutex::new(PlannedCalls {
        computed_columns: Some(Vec::new()),
        ..PlannedCalls::default()
    });
    let mut planner = d.analyser.planner_for(d.catalog)?;
    planner.surrounding.calls = Some(&calls);
    let mut numbered = query.clone();
    super::call_binding::number_columns(&mut numbered);
    planner.query(&numbered, &[])?;
    let found = calls.into_inner().computed_columns.unwrap_or_default();
    let _ = syntax::walk::expressions_mut(&mut numbered, |part| {
        if let ast::Expr::CompoundIdentifier(names) = part
            && let [row, name] = &names[..]
            && found.contains(&name.span.start.line)
            // A keyword needs no quotes behind a dot.
            && let name = quote_ident(&ident(name))
            && let Ok(call) = syntax::expression(&format!("{name}({row}.*)"))
        {
            *part = call;
        }
        std::ops::ControlFlow::<()>::Continue(())
    });
    *query = *syntax::query(&numbered.to_string())?;
    Ok(())
}

/// The texts of the database's definitions that convert by a user's cast, which they do not name. None for another kind of object.
pub(in crate::ddl) fn texts_with_cast(
    d: &DdlContext<'_>,
    oid: ObjectId,
) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    if d.catalog.lesser(oid).is_none_or(|own| own.cast().is_none()) {
        return Ok(found);
    }
    let (catalog, database) = (&d.catalog, d.database);
    let owners = (catalog.tables(database).map(|it| it.oid))
        .chain(catalog.plain_views(database).map(|it| it.oid))
        .chain(catalog.named_types(database).map(|it| it.oid));
    for mut descriptor in owners.filter_map(|it| catalog.descriptor(it)) {
        crate::cancel::check()?;
        each_text(d, &mut descriptor, &|_| true, &mut |text, calls| {
            if calls.casts.contains(&oid) {
                found.insert(text);
            }
            Ok(())
        })?;
    }
    Ok(found)
}

/// Binds the texts that are `wanted`, and shows each as it was with what planning has found in it.
fn each_text(
    d: &DdlContext<'_>,
    descriptor: &mut Descriptor,
    wanted: &dyn Fn(&String) -> bool,
    show: &mut dyn FnMut(String, PlannedCalls) -> Result<()>,
) -> Result<()> {
    let table = match &*descriptor {
        Descriptor::Table(table) => Some(table.clone()),
        Descriptor::View(view) => Some(view.as_target()),
        Descriptor::Type(named) => Some(Table {
            name: named.name.clone(),
            columns: Vec::from_iter(named.value_column()),
            ..Table::default()
        }),
        _ => None,
    };
    let schema = table.as_ref().map_or(Ok(DFSchema::empty()), |it| {
        Planner::table_schema(it, &it.name)
    })?;
    for text in expressions(descriptor)
        .into_iter()
        .filter(|text| wanted(text))
    {
        let trigger = table.as_ref().and_then(|table| {
            Some((
                table,
                table
                    .triggers
                    .iter()
                    .find(|it| it.when.as_ref() == Some(text))?,
            ))
        });
        let before = text.clone();
        let calls = bind_text(
            d,
            syntax::expression(text)?,
            text,
            |planner, expr| match trigger {
                Some((table, trigger)) => drop(PreparedTrigger::new(
                    planner,
                    table.oid,
                    &table.row_type(),
                    trigger,
                )),
                None => drop(planner.scalar(expr, &schema, None, &mut Vec::new())),
            },
        )?;
        show(before, calls)?;
    }
    let Some(query) = query_of(descriptor).filter(|query| wanted(query)) else {
        return Ok(());
    };
    let before = query.clone();
    let calls = bind_text(d, syntax::query(query)?, query, |planner, query| {
        drop(planner.query(query, &[]))
    })?;
    show(before, calls)
}

pub(in crate::ddl) fn query_of(descriptor: &mut Descriptor) -> Option<&mut String> {
    match descriptor {
        Descriptor::View(view) => Some(&mut view.query),
        Descriptor::Table(table) => table.materialized.as_mut().map(|it| &mut it.view.query),
        _ => None,
    }
}

pub(in crate::ddl) fn expressions(descriptor: &mut Descriptor) -> Vec<&mut String> {
    match descriptor {
        Descriptor::Table(Table {
            columns,
            checks,
            indexes,
            triggers,
            row_security,
            ..
        }) => {
            let mut texts: Vec<_> = columns
                .iter_mut()
                .flat_map(|it| it.default.iter_mut().chain(&mut it.generated))
                .collect();
            texts.extend(checks.iter_mut().map(|it| &mut it.expression));
            texts.extend(triggers.iter_mut().flat_map(|it| &mut it.when));
            for policy in &mut row_security.policies {
                texts.extend(policy.using.iter_mut().chain(&mut policy.check));
            }
            texts.extend(indexes.iter_mut().flat_map(Index::expressions_mut));
            texts
        }
        Descriptor::View(view) => view
            .triggers
            .iter_mut()
            .flat_map(|it| &mut it.when)
            .chain(view.defaults.values_mut())
            .collect(),
        Descriptor::Type(named) => named
            .domain
            .iter_mut()
            .flat_map(|it| {
                it.checks
                    .iter_mut()
                    .map(|it| &mut it.expression)
                    .chain(&mut it.default)
            })
            .collect(),
        Descriptor::Routine(routine) => routine
            .parameters
            .iter_mut()
            .flat_map(|it| &mut it.default)
            .collect(),
        _ => Vec::new(),
    }
}

/// `plan` is only to tell which routines are meant. What is wrong with a text, the statement that defines it says.
fn bind_text<T: VisitMut + ToString>(
    d: &DdlContext<'_>,
    mut tree: T,
    text: &mut String,
    plan: impl FnOnce(&Planner<'_>, &T),
) -> Result<PlannedCalls> {
    let calls = Mutex::new(PlannedCalls::default());
    let mut planner = d.analyser.planner_for(d.catalog)?;
    planner.surrounding.calls = Some(&calls);
    super::call_binding::number_columns(&mut tree);
    plan(&planner, &tree);
    let calls = calls.into_inner();
    if calls.has_ids() {
        calls.bind(&mut tree, &|written, planned| written == planned)?;
        *text = tree.to_string();
    }
    Ok(calls)
}

impl PlannedCalls {
    /// 0A000 if the text has no place for the object id of an operator that it needs.
    pub(in crate::ddl) fn must_be_bound(&self) -> Result<()> {
        match self.implies_operator {
            true => Err(Error::unsupported(
                "a definition in which IN, BETWEEN, LIKE, CASE or NULLIF stands for a user's operator",
            )
            .hint("Write the operator itself.")),
            false => Ok(()),
        }
    }
}
