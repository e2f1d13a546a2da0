//! Views whose queries lock rows, in statements that the direct executor does not run.
//!
//! Such a view is replaced by its text, which keeps the view's rights and meanings. It then is a subquery that locks rows, and becomes
//! a part of the statement as any other does (`locked_parts`). So does a view that reads such a view.
//!
//! A view stays as it is, and the statement is refused when it runs, where its text would mean something else: under a locking clause
//! of the statement, and if it is a security barrier whose own query locks nothing.

use super::locked_parts::locks_inside;
use super::updatable::{quoted, transplanted};
use crate::catalog::descriptor::{ObjectId, View};
use crate::catalog::{Catalog, Relation};
use crate::query::names::{fold, object_name};
use crate::query::permission::Mark;
use crate::query::planner::Planner;
use sqlparser::ast::{self, VisitorMut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The statement with the texts of such views, if it reads any. It has not the checks of privileges on them.
pub fn expanded(planner: &Planner<'_>, query: &ast::Query) -> Option<ast::Query> {
    let mut cleared = BTreeSet::new();
    let found = syntax::walk::relations(query, |name| match view_named(planner, name) {
        Some(view) if locks_rows(planner.catalog, &view, &mut cleared) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.break_value()?;
    let mut expansion = Expansion {
        planner,
        levels: Vec::new(),
        awaits_target: false,
        open: Vec::new(),
        is_changed: false,
    };
    let mut query = query.clone();
    let _ = syntax::walk::visit_mut(&mut query, &mut expansion);
    expansion.is_changed.then_some(query)
}

struct Expansion<'a> {
    planner: &'a Planner<'a>,
    /// The queries that are open.
    levels: Vec<Level>,
    /// The next FROM item is the target of a change, which the tree has before all others.
    awaits_target: bool,
    /// For each FROM item that is open, the view whose text it has become.
    open: Vec<Option<ObjectId>>,
    is_changed: bool,
}

struct Level {
    /// The names of its WITH queries.
    queries: Vec<String>,
    locks: bool,
}

impl Expansion<'_> {
    /// The view's object id, if the item was one and is replaced.
    fn replace(&mut self, factor: &mut ast::TableFactor) -> Option<ObjectId> {
        let is_target = std::mem::take(&mut self.awaits_target);
        let ast::TableFactor::Table {
            name,
            alias,
            args: None,
            sample: None,
            with_hints,
            ..
        } = factor
        else {
            return None;
        };
        let path = object_name(name);
        let mut queries = self.levels.iter().flat_map(|it| &it.queries);
        let is_hidden = queries.any(|it| std::slice::from_ref(it) == path);
        let is_own = Mark::all_of(with_hints)
            .iter()
            .all(|it| matches!(it, Mark::OfView(_)));
        if is_target || is_hidden || !is_own || self.levels.iter().any(|it| it.locks) {
            return None;
        }
        let catalog = self.planner.catalog;
        let view = view_named(self.planner, name)
            .filter(|it| !self.open.contains(&Some(it.oid)))
            .filter(|it| locks_rows(catalog, it, &mut BTreeSet::new()))?;
        let subquery = transplanted(catalog, &view).ok()?;
        if view.has_option("security_barrier") && subquery.locks.is_empty() {
            return None;
        }
        let mut alias = alias.take().unwrap_or_else(|| ast::TableAlias {
            explicit: true,
            name: quoted(&view.name),
            columns: Vec::new(),
            at: None,
        });
        let unnamed = view.columns.iter().skip(alias.columns.len());
        alias
            .columns
            .extend(unnamed.map(|(name, _)| ast::TableAliasColumnDef {
                name: quoted(name),
                data_type: None,
            }));
        *factor = ast::TableFactor::Derived {
            lateral: false,
            subquery,
            alias: Some(alias),
            sample: None,
        };
        self.is_changed = true;
        Some(view.oid)
    }
}

impl VisitorMut for Expansion<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let queries = query.with.iter().flat_map(|it| &it.cte_tables);
        self.levels.push(Level {
            queries: queries.map(|it| fold(&it.alias.name)).collect(),
            locks: !query.locks.is_empty(),
        });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.levels.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, change: &mut ast::Statement) -> ControlFlow<()> {
        self.awaits_target = !matches!(change, ast::Statement::Insert(_));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        let view = self.replace(factor);
        self.open.push(view);
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, _: &mut ast::TableFactor) -> ControlFlow<()> {
        self.open.pop();
        ControlFlow::Continue(())
    }
}

fn view_named(planner: &Planner<'_>, name: &ast::ObjectName) -> Option<Arc<View>> {
    let parts = object_name(name);
    let (name, before) = parts.split_last()?;
    let (schema, path) = (
        before.last().map(String::as_str),
        &planner.settings.search_path,
    );
    if schema.is_none() && planner.virtual_tables.lookup("pg_catalog", name).is_some() {
        return None;
    }
    // The names in a view's text have their schemas, and need no rights on them.
    let rights = match schema {
        Some(_) => crate::access::Authority::SYSTEM.rights(planner.catalog),
        None => planner.rights(),
    };
    match rights.relation(planner.database, path, schema, name).ok()? {
        Relation::View(view) => Some(view),
        _ => None,
    }
}

/// Whether it or a view that it reads has a locking clause. `cleared`: the views that need no second look.
fn locks_rows(catalog: &Catalog, view: &View, cleared: &mut BTreeSet<ObjectId>) -> bool {
    if !cleared.insert(view.oid) {
        return false;
    }
    // Nearly all views are spared the parser so.
    let parsed = view
        .query
        .contains(" FOR ")
        .then(|| syntax::query(&view.query));
    let mut below = view.depends_on.iter().filter_map(|oid| catalog.view(*oid));
    matches!(parsed, Some(Ok(query)) if !query.locks.is_empty() || locks_inside(&query))
        || below.any(|it| locks_rows(catalog, it, cleared))
}
