//! Keeping the texts of views true when what they name is renamed.
//!
//! Relations stand in a view's text with their schemas, so they are found by name. For columns see [`super::sources`].

use super::DdlContext;
use super::names::{ident, quote_ident};
use super::sources::{self, Found, PROBE, Source, renamed};
use super::view::{constraint_of, quoted_ident};
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::query::Planner;
use crate::query::binder::unnested;
use crate::query::later::OpenedCall;
use crate::query::names::{function_label, object_name, output_name};
use crate::query::type_names::mentions;
use crate::query::written_keys::single_keys;
use sqlparser::ast::{self, Expr, Query, SelectItem, SetExpr, VisitorMut};
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Error, Result};

fn views_over(d: &DdlContext<'_>, relation: ObjectId) -> Vec<Arc<View>> {
    let views = d.catalog.views_over(d.database, relation);
    views
        .filter(|view| view.known_relations().contains(&relation))
        .cloned()
        .collect()
}

fn put_query(d: &mut DdlContext<'_>, view: &View, query: &Query) -> Result<()> {
    d.put(Descriptor::View(View {
        query: query.to_string(),
        version: view.version + 1,
        ..view.clone()
    }))
}

/// Makes a query whose columns are called `own` call them `wanted`: dumps have only the query of a view.
pub(super) fn name_columns(query: &mut Query, own: &[String], wanted: &[String]) -> Result<()> {
    if own == wanted {
        return Ok(());
    }
    let renamed: Vec<_> = own
        .iter()
        .zip(wanted)
        .filter(|(own, wanted)| own != wanted)
        .collect();
    // ORDER BY and GROUP BY may mean an output column by its name.
    let means_output = |expr: &Expr| matches!(unnested(expr), Expr::Identifier(name) if renamed.iter().any(|(own, wanted)| [*own, *wanted].contains(&&ident(name))));
    let is_ordered = query.order_by.iter().any(|order| matches!(&order.kind, ast::OrderByKind::Expressions(keys) if keys.iter().any(|key| means_output(&key.expr))));
    if let SetExpr::Select(select) = &mut *query.body
        && !is_ordered
        && !matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.iter().flat_map(single_keys).any(means_output))
        && !matches!(&select.distinct, Some(ast::Distinct::On(keys)) if keys.iter().any(means_output))
        && let Some(values) = select
            .projection
            .iter()
            .map(value_of)
            .collect::<Option<Vec<_>>>()
        && values.len() == wanted.len()
    {
        let items = values
            .into_iter()
            .zip(wanted)
            .map(|(expr, name)| SelectItem::ExprWithAlias {
                expr: expr.clone(),
                alias: quoted_ident(name),
            });
        select.projection = items.collect();
        return Ok(());
    }
    let names: Vec<String> = wanted.iter().map(|name| quote_ident(name)).collect();
    let names = names.join(", ");
    *query = *syntax::query(&format!("SELECT {names} FROM ({query}) AS named ({names})"))?;
    Ok(())
}

fn value_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Gives a relation another schema or name in all views over it, and in the bodies that are bound as those are. Both are `[schema, name]`.
pub(super) async fn relation_moved(
    d: &mut DdlContext<'_>,
    relation: ObjectId,
    old: [&str; 2],
    new: [&str; 2],
) -> Result<()> {
    // An index also gets a new name when it becomes a constraint's, beside other changes.
    d.renames |= d.catalog.table_of_index(relation).is_none();
    for view in views_over(d, relation) {
        let view = d.lock_view(view.oid).await?;
        let mut query = syntax::query(&view.query)?;
        let _ = syntax::walk::visit_mut(&mut query, &mut Moved { old, new });
        put_query(d, &view, &query)?;
    }
    super::routine::standard_body::relation_moved(d, relation, old, new).await
}

/// Before a function is renamed: what views call after it gets that name as an alias. A dump would give it the new one.
pub(super) async fn keep_names_after(d: &mut DdlContext<'_>, function: ObjectId) -> Result<()> {
    d.renames = true;
    let calling = Vec::from_iter(
        (d.catalog.views(d.database))
            .filter(|it| mentions(&it.query, function))
            .map(|it| it.oid),
    );
    for oid in calling {
        let view = d.lock_view(oid).await?;
        let mut query = syntax::query(&view.query)?;
        let _ = syntax::walk::visit_mut(&mut query, &mut NamedAfter(function));
        put_query(d, &view, &query)?;
    }
    Ok(())
}

struct NamedAfter(ObjectId);

impl VisitorMut for NamedAfter {
    type Break = Infallible;

    fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && mentions(&expr.to_string(), self.0)
            {
                *item = SelectItem::ExprWithAlias {
                    alias: quoted_ident(&output_name(expr)),
                    expr: expr.clone(),
                };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Infallible> {
        if let ast::TableFactor::Table { name, alias, .. }
        | ast::TableFactor::Function { name, alias, .. } = factor
            && mentions(&name.to_string(), self.0)
        {
            alias.get_or_insert_with(|| table_alias(&function_label(name)));
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn table_alias(name: &str) -> ast::TableAlias {
    ast::TableAlias {
        explicit: true,
        name: quoted_ident(name),
        columns: Vec::new(),
        at: None,
    }
}

pub(super) struct Moved<'a> {
    pub old: [&'a str; 2],
    pub new: [&'a str; 2],
}

impl VisitorMut for Moved<'_> {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        super::sequence::rename_in_constant(expr, |schema, name| {
            ([schema?, name] == self.old).then(|| self.new.map(str::to_owned))
        });
        ControlFlow::Continue(())
    }

    /// In the action of a rule, or in a body.
    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<Infallible> {
        if let ast::Statement::Insert(insert) = statement
            && let ast::TableObject::TableName(name) = &mut insert.table
            && object_name(name) == self.old
        {
            *name = self.new.map(quoted_ident).to_vec().into();
            insert
                .table_alias
                .get_or_insert_with(|| ast::TableAliasWithoutColumns {
                    explicit: true,
                    alias: quoted_ident(self.old[1]),
                });
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Infallible> {
        if let ast::TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
            && object_name(name) == self.old
        {
            *name = syntax::relation_name(self.new.map(quoted_ident), syntax::is_only(name));
            alias.get_or_insert_with(|| table_alias(self.old[1]));
        }
        ControlFlow::Continue(())
    }
}

/// The catalog as a view sees it, without the columns that are newer than the view. Tables stand in for the views that it reads: what
/// is changed here must not reach their queries.
fn as_seen_by(d: &DdlContext<'_>, view: &View, change: impl Fn(&mut Table)) -> Arc<Catalog> {
    let mut catalog = (**d.catalog).clone();
    for oid in &view.known_relations() {
        let mut table = match (d.catalog.table(*oid), d.catalog.view(*oid)) {
            (Some(table), _) => (**table).clone(),
            (None, Some(inner)) => inner.as_target(),
            (None, None) => continue,
        };
        for column in table.columns.iter_mut().skip(view.known_columns_of(*oid)) {
            column.dropped = true;
        }
        change(&mut table);
        catalog.put(Descriptor::Table(table));
    }
    Arc::new(catalog)
}

/// The same, in which a column of `relation` is called [`PROBE`], and with `both` has its own name too.
fn probing(
    d: &DdlContext<'_>,
    view: &View,
    relation: ObjectId,
    position: usize,
    both: bool,
) -> Arc<Catalog> {
    as_seen_by(d, view, |table| {
        if table.oid == relation {
            if both {
                table.columns.push(table.columns[position].clone());
            }
            table.columns[position].name = PROBE.into();
        }
    })
}

/// The views and materialized views that need a column.
pub(super) fn views_of_column(
    d: &DdlContext<'_>,
    table: &Table,
    position: usize,
) -> Result<Vec<Arc<View>>> {
    let name = &table.columns[position].name;
    let mut found = Vec::new();
    for view in views_over(d, table.oid) {
        let mut query = syntax::query(&view.query)?;
        if has_alias_for(d, &view, &query, table, position) {
            found.push(view);
            continue;
        }
        if !super::rename::uses_column(&view, table, name) {
            continue;
        }
        let without = d
            .analyser
            .query(&probing(d, &view, table.oid, position, false), &query);
        if !without.is_ok_and(|columns| columns.iter().all(|column| column.name != PROBE))
            || syntax::walk::visit_mut(&mut query, &mut UnnamedUses).is_break()
            || !references(d, &view, &query, table, position).is_empty()
        {
            found.push(view);
        }
    }
    Ok(found)
}

/// Whether a list of aliases behind the table, or behind a function that gives its rows, reaches the column. Such a list goes by places,
/// which must stay what they are.
fn has_alias_for(
    d: &DdlContext<'_>,
    view: &View,
    query: &Query,
    table: &Table,
    position: usize,
) -> bool {
    let Some(schema) = d.catalog.schema(table.schema) else {
        return false;
    };
    let before = table.shown_columns().filter(|(at, _)| *at < position);
    let mut search = AliasList {
        relation: [&schema.name, &table.name],
        longer_than: before.count(),
        is_behind_call: false,
    };
    if syntax::walk::visit(query, &mut search).is_break() {
        return true;
    }
    let opened = || {
        d.analyser
            .columns_of_query(&as_seen_by(d, view, |_| {}), query)
    };
    let reaches =
        |it: &OpenedCall| it.relations.contains(&table.oid) && it.aliased > search.longer_than;
    search.is_behind_call
        && position < view.known_columns_of(table.oid)
        && opened().is_ok_and(|(_, it)| it.calls.values().flatten().any(reaches))
}

struct AliasList<'a> {
    relation: [&'a str; 2],
    longer_than: usize,
    /// Some function has such a list.
    is_behind_call: bool,
}

impl ast::Visitor for AliasList<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table {
                name,
                alias: Some(alias),
                args: None,
                ..
            } if alias.columns.len() > self.longer_than && object_name(name) == self.relation => {
                ControlFlow::Break(())
            }
            ast::TableFactor::Table {
                alias: Some(alias),
                args: Some(_),
                ..
            }
            | ast::TableFactor::Function {
                alias: Some(alias), ..
            }
            | ast::TableFactor::UNNEST {
                alias: Some(alias), ..
            } => {
                self.is_behind_call |= alias.columns.len() > self.longer_than;
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Finds what uses columns without their names: NATURAL joins, and aliases for the columns of a WITH query or of a star that was not written out.
struct UnnamedUses;

impl VisitorMut for UnnamedUses {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        match select.from.iter().any(is_natural) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::NestedJoin {
                table_with_joins, ..
            } if is_natural(table_with_joins) => ControlFlow::Break(()),
            ast::TableFactor::Derived {
                subquery,
                alias: Some(alias),
                ..
            } if !alias.columns.is_empty() && has_star_over_join(subquery) => {
                ControlFlow::Break(())
            }
            ast::TableFactor::Table {
                name,
                alias: Some(alias),
                args: None,
                ..
            } if !alias.columns.is_empty() && object_name(name).len() == 1 => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Those over USING stay stars.
fn has_star_over_join(query: &Query) -> bool {
    query.body.as_select().is_some_and(|select| {
        let mut joins = select.from.iter().flat_map(|it| &it.joins);
        select.projection.iter().any(|it| value_of(it).is_none())
            && joins.any(|it| {
                matches!(
                    constraint_of(&it.join_operator),
                    Some(ast::JoinConstraint::Using(_))
                )
            })
    })
}

fn is_natural(from: &ast::TableWithJoins) -> bool {
    let mut constraints = from.joins.iter().map(|it| constraint_of(&it.join_operator));
    constraints.any(|it| matches!(it, Some(ast::JoinConstraint::Natural)))
}

/// Which of the references with a column's name mean that column, as their numbers in the query.
fn references(
    d: &DdlContext<'_>,
    view: &View,
    query: &Query,
    table: &Table,
    position: usize,
) -> Vec<usize> {
    let catalog = probing(d, view, table.oid, position, true);
    let name = &table.columns[position].name;
    sources::references(query, name, |query| {
        found_in(d, &catalog, query, [name, PROBE])
    })
}

fn found_in(d: &DdlContext<'_>, catalog: &Arc<Catalog>, query: &Query, names: [&str; 2]) -> Found {
    let plan = |planner: &Planner<'_>| planner.query(query, &[]).map(drop);
    sources::found(d, catalog, |it| names.contains(&it), plan)
}

/// Has `put` write the relation in which a column of `table` has the name `new`, and writes the views over it. Each must have the plan
/// that it had.
pub(super) async fn rename_column(
    d: &mut DdlContext<'_>,
    table: &Table,
    position: usize,
    new: &str,
    put: impl FnOnce(&mut DdlContext<'_>) -> Result<()>,
) -> Result<()> {
    let old = &table.columns[position].name;
    let mut views = Vec::new();
    for view in views_over(d, table.oid) {
        let view = d.lock_view(view.oid).await?;
        let query = syntax::query(&view.query)?;
        let numbers = references(d, &view, &query, table, position);
        let before = columns_read(d, &view, [old, new])?;
        views.push((
            view,
            (!numbers.is_empty()).then(|| renamed(&query, old, new, &numbers).0),
            before,
        ));
    }
    put(d)?;
    for (view, query, _) in &views {
        if let Some(query) = query {
            put_query(d, view, query)?;
        }
    }
    for (view, _, before) in views {
        let view = d.lock_view(view.oid).await?;
        if !columns_read(d, &view, [old, new]).is_ok_and(|now| now == before) {
            return Err(Error::unsupported(format!(
                "renaming a column in the way that view \"{}\" uses it",
                view.name
            ))
            .hint("Drop the view, rename the column, and create the view again."));
        }
    }
    Ok(())
}

/// The places of all columns, and where these names are found.
fn columns_read(
    d: &DdlContext<'_>,
    view: &View,
    names: [&str; 2],
) -> Result<(Vec<Option<usize>>, Vec<Source>)> {
    let (catalog, query) = (as_seen_by(d, view, |_| {}), syntax::query(&view.query)?);
    let places = d.analyser.column_places(&catalog, &query)?;
    Ok((places, found_in(d, &catalog, &query, names).0))
}
