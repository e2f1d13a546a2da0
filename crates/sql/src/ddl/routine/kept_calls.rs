//! Calls of routines in the expressions and queries that definitions keep as text.
//!
//! Like types ([`crate::query::type_names`]) they are given their object ids there. Then another name, schema, overload or
//! search path changes nothing, and DROP finds what depends on a routine.

use crate::catalog::descriptor::{Descriptor, IndexKey, Table};
use crate::ddl::DdlContext;
use crate::dml::triggers::PreparedTrigger;
use crate::query::Planner;
use crate::query::type_names::kept_name;
use crate::routines::PlannedCalls;
use datafusion::common::DFSchema;
use parking_lot::Mutex;
use sqlparser::ast::{self, VisitMut, VisitorMut};
use std::ops::ControlFlow;
use types::Result;

/// Binds the calls in all texts of a descriptor that is about to be written.
pub(in crate::ddl) fn bind(d: &DdlContext<'_>, descriptor: &mut Descriptor) -> Result<()> {
    if d.catalog.routines(d.database).next().is_none() {
        return Ok(());
    }
    let before = d
        .catalog
        .descriptor(crate::catalog::descriptor_oid(descriptor));
    // Bound once more, a call of a built-in function could come to mean a newer routine.
    let known: Vec<String> = before.map_or_else(Vec::new, |mut it| {
        let query = query_of(&mut it).map(std::mem::take);
        expressions(&mut it)
            .into_iter()
            .map(std::mem::take)
            .chain(query)
            .collect()
    });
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
        .filter(|text| text.contains('(') && !known.contains(text))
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
        bind_text(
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
    }
    let Some(query) = query_of(descriptor).filter(|query| !known.contains(query)) else {
        return Ok(());
    };
    bind_text(d, syntax::query(query)?, query, |planner, query| {
        drop(planner.query(query, &[]))
    })
}

fn query_of(descriptor: &mut Descriptor) -> Option<&mut String> {
    match descriptor {
        Descriptor::View(view) => Some(&mut view.query),
        Descriptor::Table(table) => table.materialized.as_mut().map(|it| &mut it.view.query),
        _ => None,
    }
}

fn expressions(descriptor: &mut Descriptor) -> Vec<&mut String> {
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
            for index in indexes {
                texts.extend(&mut index.predicate);
                texts.extend(index.columns.iter_mut().filter_map(|it| match &mut it.key {
                    IndexKey::Expression(text, _) => Some(text),
                    IndexKey::Column(_) => None,
                }));
            }
            texts
        }
        Descriptor::View(view) => view
            .triggers
            .iter_mut()
            .flat_map(|it| &mut it.when)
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
) -> Result<()> {
    let calls = Mutex::new(PlannedCalls::default());
    let mut planner = d.analyser.planner_for(d.catalog)?;
    planner.surrounding.calls = Some(&calls);
    plan(&planner, &tree);
    let mut calls = calls.into_inner();
    if !calls.resolved.is_empty() {
        let _ = syntax::walk::visit_mut(&mut tree, &mut calls);
        *text = tree.to_string();
    }
    Ok(())
}

impl PlannedCalls {
    fn bind(&self, name: &mut ast::ObjectName, arguments: &[ast::FunctionArg]) {
        let same_name = || self.resolved.iter().filter(|(known, ..)| known == name);
        // Planning may have seen the arguments in another form.
        let Some((.., oid)) = same_name()
            .find(|(_, known, _)| known == arguments)
            .or_else(|| same_name().next().filter(|_| name.0.len() > 1))
        else {
            return;
        };
        let last = crate::query::names::function_label(name);
        *name = vec![ast::Ident::with_quote(
            '"',
            kept_name(&last, *oid).trim_matches('"'),
        )]
        .into();
    }
}

impl VisitorMut for PlannedCalls {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if let ast::Expr::Function(ast::Function {
            name,
            args: ast::FunctionArguments::List(list),
            ..
        }) = expr
        {
            self.bind(name, &list.args);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table {
                name,
                args: Some(list),
                ..
            } => self.bind(name, &list.args),
            ast::TableFactor::Function { name, args, .. } => self.bind(name, args),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
