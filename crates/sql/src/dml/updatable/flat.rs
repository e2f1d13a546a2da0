//! A view, and the views below it, in terms of their one table.

use super::{BASE, columns, quoted};
use crate::access::{Privileges, Rights};
use crate::catalog::descriptor::{Table, View};
use crate::catalog::{Catalog, Relation};
use crate::query::names::{fold, object_name};
use crate::query::permission::{Mark, last_name};
use crate::query::planner::Planner;
use crate::query::routine_permission::mark_bound;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{self, Expr, Ident, SelectItem, VisitorMut};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::routine::Event;
use types::{Error, Result, SqlState};

/// Views upon views; CREATE OR REPLACE can make a circle of them.
const MAX_LEVELS: usize = 64;
const NOT_SINGLE: &str = "that do not select from a single table or view";

pub(super) struct Flat {
    pub table: Arc<Table>,
    /// The innermost view names it with ONLY.
    only: bool,
    /// The columns of the outermost view, as expressions over [`BASE`].
    pub columns: Vec<(String, Expr)>,
    /// Those that the views have for columns of the table, by the names of these.
    pub defaults: std::collections::BTreeMap<String, Expr>,
    /// From the innermost view on.
    pub levels: Vec<Level>,
}

pub(super) struct Level {
    pub view: Arc<View>,
    condition: Option<Expr>,
    /// For each column, the positions of those that it is made of in the relation below.
    sources: Vec<Vec<usize>>,
}

/// The parts of a view that is simple enough.
struct Simple {
    values: Vec<Expr>,
    from: Vec<ast::TableWithJoins>,
    condition: Option<Expr>,
    below: Relation,
    only: bool,
}

/// The error says which views are not.
fn simple(catalog: &Catalog, view: &View) -> Result<Simple, &'static str> {
    let mut query = syntax::query(&view.query).map_err(|_| NOT_SINGLE)?;
    let _ = syntax::walk::visit_mut(&mut query, &mut OfView(view, catalog));
    let select = loop {
        if query.with.is_some() {
            return Err("containing WITH");
        }
        if query.limit_clause.is_some() || query.fetch.is_some() {
            return Err("containing LIMIT or OFFSET");
        }
        match *query.body {
            ast::SetExpr::Query(inner) => query = inner,
            ast::SetExpr::Select(select) => break select,
            ast::SetExpr::SetOperation { .. } => {
                return Err("containing UNION, INTERSECT, or EXCEPT");
            }
            _ => return Err(NOT_SINGLE),
        }
    };
    if select.distinct.is_some() {
        return Err("containing DISTINCT");
    }
    if !matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty()) {
        return Err("containing GROUP BY");
    }
    if select.having.is_some() {
        return Err("containing HAVING");
    }
    let [
        ast::TableWithJoins {
            relation:
                ast::TableFactor::Table {
                    name,
                    alias,
                    args: None,
                    sample: None,
                    ..
                },
            joins,
        },
    ] = &select.from[..]
    else {
        return Err(NOT_SINGLE);
    };
    let is_plain = joins.is_empty() && alias.as_ref().is_none_or(|alias| alias.columns.is_empty());
    let below = match &object_name(name)[..] {
        [schema, name] if is_plain => catalog
            .schema_by_name(view.database, schema)
            .and_then(|schema| catalog.relation_in(schema.oid, name)),
        _ => None,
    };
    let only = syntax::is_only(name);
    let values = select.projection.into_iter().map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    });
    Ok(Simple {
        values: values
            .collect::<Option<Vec<_>>>()
            .filter(|values| values.len() == view.columns.len())
            .ok_or(NOT_SINGLE)?,
        only,
        from: select.from,
        condition: select.selection,
        below: below
            .filter(|below| matches!(below.kind(), "table" | "foreign table" | "view"))
            .ok_or(NOT_SINGLE)?,
    })
}

/// A view's query, to be put into another statement.
pub(in crate::dml) fn transplanted(catalog: &Catalog, view: &View) -> Result<Box<ast::Query>> {
    let mut query = syntax::query(&view.query)?;
    let _ = syntax::walk::visit_mut(&mut query, &mut OfView(view, catalog));
    let _ = syntax::walk::expressions_mut(&mut query, |expr| {
        crate::query::names::mark_as_stored(expr);
        ControlFlow::<()>::Continue(())
    });
    Ok(query)
}

/// Marks the relations and calls of a view's text, so that they keep their rights and meanings wherever the text is put.
struct OfView<'a>(&'a View, &'a Catalog);

impl VisitorMut for OfView<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table { args: None, .. } => Mark::OfView(self.0.oid).put_on(factor),
            ast::TableFactor::Table { name, .. } | ast::TableFactor::Function { name, .. } => {
                mark_bound(self.1, self.0.database, name)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr {
            mark_bound(self.1, self.0.database, &mut call.name);
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn plain_column(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Nested(inner) => plain_column(inner),
        other => last_name(other),
    }
}

/// For each column of a view, whether it can be written without a trigger.
pub(crate) fn updatable_columns(catalog: &Catalog, view: &View) -> Vec<bool> {
    let mut names: Vec<Option<String>> = view
        .columns
        .iter()
        .map(|(name, _)| Some(name.clone()))
        .collect();
    let mut level = Arc::new(view.clone());
    for _ in 0..MAX_LEVELS {
        let Ok(simple) = simple(catalog, &level) else {
            break;
        };
        if simple
            .values
            .iter()
            .any(|value| matches!(value, Expr::Function(call) if call.over.is_some()))
        {
            break;
        }
        for name in &mut names {
            let at = level
                .columns
                .iter()
                .position(|(own, _)| Some(own) == name.as_ref());
            *name = at.and_then(|at| plain_column(&simple.values[at])).map(fold);
        }
        match simple.below {
            Relation::View(below) => level = below,
            _ => return names.iter().map(Option::is_some).collect(),
        }
    }
    vec![false; names.len()]
}

pub(in crate::dml) fn not_updatable(view: &View, event: Event, which: &str) -> Error {
    let (verb, doing, command) = match event {
        Event::Insert => ("insert into", "inserting into", "INSERT"),
        Event::Update => ("update", "updating", "UPDATE"),
        _ => ("delete from", "deleting from", "DELETE"),
    };
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("cannot {verb} view \"{}\"", view.name),
    )
    .detail(format!("Views {which} are not automatically updatable."))
    .hint(format!(
        "To enable {doing} the view, provide an INSTEAD OF {command} trigger."
    ))
}

fn has_query(expr: &Expr) -> bool {
    struct Finder;
    impl ast::Visitor for Finder {
        type Break = ();

        fn pre_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    syntax::walk::visit(expr, &mut Finder).is_break()
}

fn nested(expr: Expr) -> Expr {
    Expr::Nested(Box::new(expr))
}

/// The columns of a table that is called [`BASE`].
pub(in crate::dml) fn base_columns(table: &Table) -> Vec<(String, Expr)> {
    let value = |name: &str| Expr::CompoundIdentifier(vec![quoted(BASE), quoted(name)]);
    let columns = table.live_columns();
    columns
        .map(|(_, it)| (it.name.clone(), value(&it.name)))
        .collect()
}

impl Flat {
    pub fn of(planner: &Planner<'_>, view: &Arc<View>, event: Event) -> Result<Flat> {
        let (mut views, mut next) = (Vec::new(), Arc::clone(view));
        let is_replica = planner.settings.is_replica;
        let table = loop {
            let simple = simple(planner.catalog, &next)
                .map_err(|which| not_updatable(&next, event, which))?;
            let below = simple.below.clone();
            views.push((next, simple));
            match below {
                Relation::Table(table) => break table.with_xmin(planner.surrounding.shows_xmin),
                Relation::View(below)
                    if below.has_instead_of(event)
                        || below.rules.iter().any(|it| it.is_for(event, is_replica)) =>
                {
                    break Arc::new(below.as_target());
                }
                Relation::View(below) if views.len() < MAX_LEVELS => next = below,
                _ => {
                    return Err(Error::new(
                        SqlState(*b"42P17"),
                        format!(
                            "infinite recursion detected in rules for relation \"{}\"",
                            view.name
                        ),
                    ));
                }
            }
        };
        let mut flat = Flat {
            columns: base_columns(&table),
            table,
            only: views.last().is_some_and(|(_, simple)| simple.only),
            defaults: Default::default(),
            levels: Vec::new(),
        };
        for (view, simple) in views.into_iter().rev() {
            flat.add(planner, Arc::clone(&view), simple, event)?;
            for (position, text) in &view.defaults {
                if let Some(name) = plain_column(&flat.columns[*position].1) {
                    flat.defaults.insert(fold(name), syntax::expression(text)?);
                }
            }
        }
        Ok(flat)
    }

    /// The table as the target of an UPDATE or DELETE.
    pub fn target(&self, catalog: &Catalog) -> ast::TableWithJoins {
        let mut item = super::target_item(catalog, &self.table, BASE);
        if let ast::TableFactor::Table { name, .. } = &mut item.relation {
            let parts = object_name(name);
            *name = syntax::relation_name(parts.iter().map(|it| quoted(it)), self.only);
        }
        item
    }

    /// Puts a view on top.
    fn add(
        &mut self,
        planner: &Planner<'_>,
        view: Arc<View>,
        mut simple: Simple,
        event: Event,
    ) -> Result<()> {
        let mut planner = Planner {
            surrounding: Default::default(),
            ..*planner
        };
        planner.surrounding.shows_xmin = self.table.has_xmin();
        planner.surrounding.is_stored = true;
        planner.surrounding.is_unchecked = true;
        Mark::Target.put_on(&mut simple.from[0].relation);
        let replace = |expr: &mut Expr| {
            columns::replace(&planner, expr, &simple.from, &self.columns, &[], &[]).map_err(
                |error| match error.state {
                    SqlState::GROUPING_ERROR => {
                        not_updatable(&view, event, "that return aggregate functions")
                    }
                    SqlState::WINDOWING_ERROR => {
                        not_updatable(&view, event, "that return window functions")
                    }
                    _ => error,
                },
            )
        };
        let sources = simple
            .values
            .iter_mut()
            .map(&replace)
            .collect::<Result<_>>()?;
        simple.condition.as_mut().map(replace).transpose()?;
        for expr in simple.values.iter_mut().chain(&mut simple.condition) {
            columns::each_part(expr, crate::query::names::mark_as_stored);
        }
        if event != Event::Delete
            && simple
                .values
                .iter()
                .all(|value| plain_column(value).is_none())
        {
            return Err(not_updatable(
                &view,
                event,
                "that have no updatable columns",
            ));
        }
        let names = view.columns.iter().map(|(name, _)| name.clone());
        self.columns = names.zip(simple.values.into_iter().map(nested)).collect();
        self.levels.push(Level {
            view,
            condition: simple.condition,
            sources,
        });
        Ok(())
    }

    /// A statement's condition, for the rows that the views show. Behind a barrier it is not evaluated on others.
    pub fn restrict(&self, mut outer: Option<Expr>) -> Result<Option<Expr>> {
        let mut is_barred = false;
        for level in self.levels.iter().rev() {
            if level.view.has_option("security_barrier") {
                // Subqueries may be computed for all rows before any condition.
                if !is_barred && outer.as_ref().is_some_and(has_query) {
                    return Err(Error::unsupported(
                        "a subquery in the condition of a change through a security_barrier view",
                    ));
                }
                is_barred = true;
            }
            let Some(own) = level.condition.clone() else {
                continue;
            };
            outer = Some(match outer {
                None => own,
                Some(result) if is_barred => Expr::Case {
                    case_token: AttachedToken::empty(),
                    end_token: AttachedToken::empty(),
                    operand: None,
                    conditions: vec![ast::CaseWhen {
                        condition: own,
                        result,
                    }],
                    else_result: None,
                },
                Some(outer) => Expr::BinaryOp {
                    left: Box::new(nested(own)),
                    op: ast::BinaryOperator::And,
                    right: Box::new(nested(outer)),
                },
            });
        }
        Ok(outer)
    }

    /// What WITH CHECK OPTION asks of written rows, with the names of the views, from the innermost on.
    pub fn checks(&self) -> Vec<(Option<String>, Expr)> {
        let (mut checks, mut cascades) = (Vec::new(), false);
        for Level {
            view, condition, ..
        } in self.levels.iter().rev()
        {
            if cascades || view.check_option().is_some() {
                checks.extend(
                    condition
                        .clone()
                        .map(|condition| (Some(view.name.clone()), condition)),
                );
            }
            cascades |= view.check_option().as_deref() == Some("CASCADED");
        }
        checks.reverse();
        checks
    }

    /// Each view from the outermost on, with the rights of its user.
    fn users<'a>(
        &'a self,
        planner: &'a Planner<'a>,
    ) -> impl Iterator<Item = (&'a Level, Rights<'a>)> {
        let owners = self
            .levels
            .iter()
            .rev()
            .map(|level| planner.rights_within(&level.view));
        self.levels
            .iter()
            .rev()
            .zip([planner.statement_rights()].into_iter().chain(owners))
    }

    pub fn require_delete(&self, planner: &Planner<'_>) -> Result<()> {
        self.users(planner)
            .try_for_each(|(level, rights)| rights.require(level.view.object(), Privileges::DELETE))
    }

    /// Checks a privilege on any column of each view.
    pub fn require_any(&self, planner: &Planner<'_>, privilege: Privileges) -> Result<()> {
        self.users(planner).try_for_each(|(level, rights)| {
            rights.require_columns(level.view.object(), privilege, &[])
        })
    }

    /// Checks a privilege on a column of the outermost view, and on what it stands for in the others.
    pub fn require(
        &self,
        planner: &Planner<'_>,
        privilege: Privileges,
        position: usize,
    ) -> Result<()> {
        let mut positions = vec![position];
        for (level, rights) in self.users(planner) {
            rights.require_columns(level.view.object(), privilege, &positions)?;
            positions = positions
                .iter()
                .flat_map(|at| &level.sources[*at])
                .copied()
                .collect();
        }
        Ok(())
    }
}
