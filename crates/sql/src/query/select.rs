//! Binding of queries: the order of the clauses of a SELECT.
//!
//! Each clause has a module of its own; [`Binder::query`] leads through them.

use super::binder::{Binder, Bound};
use super::errors::from_datafusion;
use super::expressions::Site;
use super::grouping::{above_groups, check_grouped};
use super::ordering::{Ending, SortKey};
use super::row_order;
use super::running_aggregates::is_innermost_window;
use super::scope::{Scope, Typed};
use super::select_list::ChangeList;
use super::subexpressions::{collect, named_columns, replace};
use super::written_keys::WrittenKeys;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast;
use types::{Error, Result, SqlState};

impl Binder<'_> {
    pub fn query(&mut self, query: &ast::Query, parent: Option<&Scope<'_>>) -> Result<Bound> {
        let outer_tables = self.common_tables.len();
        let result = match &query.with {
            Some(with) => self
                .with(with, parent, Some(query))
                .and_then(|()| self.query_body(query, parent)),
            None => self.query_body(query, parent),
        };
        self.common_tables.truncate(outer_tables);
        result
    }

    fn query_body(&mut self, query: &ast::Query, parent: Option<&Scope<'_>>) -> Result<Bound> {
        if query.for_clause.is_some()
            || query.settings.is_some()
            || query.format_clause.is_some()
            || !query.pipe_operators.is_empty()
        {
            return Err(Error::syntax("syntax error in the query's last clauses"));
        }
        let order: &[ast::OrderByExpr] = match &query.order_by {
            None => &[],
            Some(order) => match &order.kind {
                ast::OrderByKind::Expressions(items) => items,
                ast::OrderByKind::All(_) => {
                    return Err(Error::syntax("syntax error at or near \"ALL\""));
                }
            },
        };
        let bound = match query.body.as_ref() {
            ast::SetExpr::Select(select) => self.select(select, order, parent, &query.locks)?,
            other => {
                if !query.locks.is_empty() {
                    return Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT",
                    ));
                }
                let bound = self.set_expr(other, parent)?;
                self.order_output(bound, order)?
            }
        };
        self.limit(bound, query, parent)
    }

    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        parent: Option<&Scope<'_>>,
        locks: &[ast::LockClause],
    ) -> Result<Bound> {
        refuse_foreign_clauses(select)?;
        let windows = self.windows.len();
        self.windows.extend(select.named_window.iter().cloned());
        let result = self.select_in(select, order, parent, locks);
        self.windows.truncate(windows);
        result
    }

    fn select_in(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        parent: Option<&Scope<'_>>,
        locks: &[ast::LockClause],
    ) -> Result<Bound> {
        let moved_before = self.moved_out.len();
        let locked = self.permission.lock(locks);
        let (mut plan, mut scope) = self.from(&select.from, parent)?;
        self.permission.locked = locked;
        let of_change = ChangeList::of(select);
        let mut keys = WrittenKeys::of(select, order);
        let mut early_items = None;
        if of_change.is_none() && self.shares_untyped_parameter(select) {
            (scope.aggregates, scope.keys) = (true, keys);
            early_items = Some(self.items(&select.projection, &scope, None)?);
            (scope.aggregates, keys) = (false, std::mem::take(&mut scope.keys));
        }
        if let Some(condition) = &select.selection {
            let filter = self.filter(condition, &Site::plain(&scope, "WHERE"), "WHERE")?;
            if (self.has_effects || self.locks_by_calls) && super::in_order::is_acting(&filter) {
                plan = row_order::kept_below_condition(plan, &self.qualifier("row#"))?;
            }
            plan = LogicalPlanBuilder::from(plan)
                .filter(filter)
                .and_then(|b| b.build())
                .map_err(from_datafusion)?;
        }
        (scope.aggregates, scope.keys) = (of_change.is_none(), keys);
        let mut items = match early_items {
            Some(items) => self.with_parameter_types(items)?,
            None => self.items(&select.projection, &scope, of_change)?,
        };
        let ctids = Vec::from_iter((0..items.len()).filter(|at| self.is_ctid(&items[*at].value)));
        let full = Site {
            scope: &scope,
            clause: "SELECT",
            aggregates: true,
            windows: true,
            sets: true,
        };
        let (mut groups, mut plan) = self.groups(&select.group_by, &mut items, &scope, plan)?;
        let mut having = match &select.having {
            Some(having) => Some(self.filter(
                having,
                &Site {
                    clause: "HAVING",
                    windows: false,
                    sets: false,
                    ..full
                },
                "HAVING",
            )?),
            None => None,
        };
        let mut keys = Vec::new();
        for item in order {
            keys.push(self.sort_key(&item.expr, &items, &full, "ORDER BY")?);
        }
        let mut distinct_on = Vec::new();
        if let Some(ast::Distinct::On(exprs)) = &select.distinct {
            for expr in exprs {
                distinct_on.push(self.sort_key(expr, &items, &full, "DISTINCT ON")?);
            }
        }
        let distinct = matches!(select.distinct, Some(ast::Distinct::Distinct));

        // Everything from here on works on the same list of expressions.
        let mut all: Vec<Expr> = items.iter().map(|i| i.value.expr.clone()).collect();
        for key in keys.iter().chain(&distinct_on) {
            if let SortKey::Extra(typed) = key {
                all.push(typed.expr.clone());
            }
        }
        // They come last, and become columns as soon as there are groups.
        let moved_out = self.take_moved_out(&scope, moved_before);
        all.extend(moved_out.iter().map(|moved| moved.value.clone()));
        if !collect(all.iter().chain(having.iter()), row_order::shows_order).is_empty() {
            let name = self.qualifier("row#");
            if let Some((numbered, number)) = row_order::numbered(&plan, &name)? {
                plan = numbered;
                for expr in all.iter_mut().chain(having.iter_mut()) {
                    *expr = row_order::ordered(expr.clone(), &number)?;
                }
            }
        }
        // Sets that are grouped by are taken apart first; the others are made of the groups.
        let grouped = collect(groups.keys.iter(), |e| matches!(e, Expr::Unnest(_)));
        if !grouped.is_empty() {
            let exprs = groups.keys.iter_mut().chain(&mut all).chain(&mut having);
            plan = self.unnest(plan, &grouped, exprs)?;
        }
        let aggregates = collect(all.iter().chain(having.iter()), |e| {
            matches!(e, Expr::AggregateFunction(_))
        });
        if !locks.is_empty() && !aggregates.is_empty() {
            return Err(super::not_with_aggregates());
        }
        if !groups.keys.is_empty() || !aggregates.is_empty() || having.is_some() {
            let mut checked = all.clone();
            checked.extend(having.clone());
            let (grouped, map) = self.aggregate_plan(plan, groups, aggregates, &checked, &scope)?;
            plan = grouped;
            for expr in all.iter_mut().chain(having.iter_mut()) {
                *expr = above_groups(expr.clone(), &map, &plan)?;
                check_grouped(expr, &plan, &scope)?;
            }
            let values = all.split_off(all.len() - moved_out.len());
            if !values.is_empty() {
                let columns = plan.schema().columns().into_iter().map(Expr::Column);
                let mut exprs: Vec<Expr> = columns.collect();
                for (value, moved) in values.into_iter().zip(moved_out) {
                    exprs.push(value.alias_qualified(moved.column.relation, moved.column.name));
                }
                plan = LogicalPlanBuilder::from(plan)
                    .project(exprs)
                    .and_then(|b| b.build())
                    .map_err(from_datafusion)?;
            }
            if let Some(having) = having {
                plan = LogicalPlanBuilder::from(plan)
                    .filter(having)
                    .and_then(|b| b.build())
                    .map_err(from_datafusion)?;
            }
        }
        // Sets in the keys of windows make the rows that those work on.
        let mut windows = loop {
            let windows = collect(all.iter(), |e| matches!(e, Expr::WindowFunction(_)));
            let sets = collect(windows.iter(), is_innermost_set);
            if sets.is_empty() {
                break windows;
            }
            plan = self.unnest(plan, &sets, all.iter_mut())?;
        };
        if !locks.is_empty() && !windows.is_empty() {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "FOR UPDATE is not allowed with window functions",
            ));
        }
        if windows.iter().any(row_order::counts_rows_as_they_come) {
            plan = row_order::kept(plan, &self.qualifier("row#"))?;
        }
        // Those of users' aggregates have others in their arguments.
        while !windows.is_empty() {
            let (computed, map) = named_columns(collect(windows.iter(), is_innermost_window));
            let is_renamed = |window: &Expr| matches!(window, Expr::Alias(_));
            let (renamed, plain): (Vec<_>, Vec<_>) = computed.into_iter().partition(is_renamed);
            plan = LogicalPlanBuilder::window_plan(plan, plain).map_err(from_datafusion)?;
            // That one takes no window under another name.
            for window in renamed {
                plan = LogicalPlanBuilder::from(plan)
                    .window([window])
                    .and_then(|b| b.build())
                    .map_err(from_datafusion)?;
            }
            for expr in &mut all {
                *expr = replace(expr.clone(), &map)?;
            }
            windows = collect(all.iter(), |e| matches!(e, Expr::WindowFunction(_)));
        }
        if self.changes_built_in_settings {
            super::in_order::follow_settings(&mut all, &plan).map_err(from_datafusion)?;
        }
        // Back to where they came from.
        let mut rest = all.into_iter();
        for item in &mut items {
            if let Some(expr) = rest.next() {
                item.value.expr = expr;
            }
        }
        let mut refill = |keys: Vec<SortKey>| -> Vec<SortKey> {
            keys.into_iter()
                .map(|key| match key {
                    SortKey::Extra(typed) => match rest.next() {
                        Some(expr) => SortKey::Extra(Typed::new(expr, typed.ty)),
                        None => SortKey::Extra(typed),
                    },
                    output => output,
                })
                .collect()
        };
        let (mut keys, mut distinct_on) = (refill(keys), refill(distinct_on));
        if let Some(first) = self.distinct_before_sets(&plan, &items, &keys, order, &distinct_on)? {
            plan = first;
            distinct_on.clear();
        }
        let extra = keys
            .iter_mut()
            .chain(&mut distinct_on)
            .filter_map(|key| match key {
                SortKey::Extra(typed) => Some(&mut typed.expr),
                SortKey::Output(_) => None,
            });
        let mut all = Vec::from_iter(items.iter_mut().map(|it| &mut it.value.expr).chain(extra));
        let mut has_sets = false;
        // Sets that are arguments of others come first.
        loop {
            let sets = collect(all.iter().map(|it| &**it), is_innermost_set);
            if sets.is_empty() {
                break;
            }
            has_sets = true;
            plan = self.unnest(plan, &sets, all.iter_mut().map(|it| &mut **it))?;
        }
        self.lock_clauses(locks, &scope, select)?;
        let ending = Ending {
            keys,
            order,
            distinct,
            distinct_on,
            has_sets,
            locks_rows: !locks.is_empty(),
            ctids,
        };
        self.output(plan, items, ending)
    }

    /// Takes sets in the select list apart, all in step.
    fn unnest<'e>(
        &mut self,
        plan: LogicalPlan,
        sets: &[Expr],
        all: impl Iterator<Item = &'e mut Expr>,
    ) -> Result<LogicalPlan> {
        let mut exprs: Vec<Expr> = plan
            .schema()
            .columns()
            .into_iter()
            .map(Expr::Column)
            .collect();
        let mut names = Vec::new();
        let mut map = Vec::new();
        for set in sets {
            let Expr::Unnest(unnest) = set else { continue };
            let name = self.qualifier("set#");
            exprs.push(unnest.expr.as_ref().clone().alias(name.clone()));
            map.push((
                set.clone(),
                Expr::Column(Column::new_unqualified(name.clone())),
            ));
            names.push(Column::new_unqualified(name));
        }
        for expr in all {
            *expr = replace(expr.clone(), &map)?;
        }
        LogicalPlanBuilder::from(plan)
            .project(exprs)
            .and_then(|b| super::maybe_null::unnested(b, names, false))
            .and_then(|b| b.build())
            .map_err(from_datafusion)
    }
}

fn is_innermost_set(expr: &Expr) -> bool {
    let is_set = |it: &Expr| matches!(it, Expr::Unnest(_));
    matches!(expr, Expr::Unnest(set) if collect(std::iter::once(&*set.expr), is_set).is_empty())
}

/// Parses one query, for text that the catalog holds.
pub(crate) fn parse_query(text: &str) -> Result<ast::Query> {
    let query = syntax::query(text);
    Ok(*query.map_err(|error| Error::internal(format!("stored query: {error}")))?)
}

/// Clauses that other databases have.
fn refuse_foreign_clauses(select: &ast::Select) -> Result<()> {
    if select.into.is_some() {
        return Err(Error::unsupported("SELECT INTO"));
    }
    let foreign = select.top.is_some()
        || !select.lateral_views.is_empty()
        || select.prewhere.is_some()
        || !select.connect_by.is_empty()
        || !select.cluster_by.is_empty()
        || !select.distribute_by.is_empty()
        || !select.sort_by.is_empty()
        || select.value_table_mode.is_some()
        || select.exclude.is_some();
    if foreign {
        return Err(Error::syntax(
            "syntax error: the query has a clause of another dialect",
        ));
    }
    Ok(())
}
