//! Writing a table's alias for its names, as far as no other item of FROM hides them.

use super::{Qualified, is_called, items_of, items_of_change};
use crate::{folded, qualifiers, walk};
use sqlparser::ast::{
    Expr, Ident, ObjectNamePart, OrderBy, OutputClause, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Statement, TableFactor, VisitMut, VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// Which names mean the table. None does outside of the query or change that has it.
#[derive(Clone, Copy, Default)]
struct Reach {
    with_schema: bool,
    alone: bool,
}

/// For a tree in which the table has its alias.
pub(super) struct Renaming<'a> {
    table: &'a Qualified,
    /// What is written for its names.
    written: Ident,
    /// Whether the table's name without a schema finds it.
    is_in_path: bool,
    /// Beside the table itself.
    whole: Reach,
    reach: Reach,
    /// That of the places around.
    outer: Vec<Reach>,
    /// Of the queries around. They see the FROM clause, unlike WITH, so they wait until that is visited.
    orders: Vec<Option<OrderBy>>,
    /// It has met a name for which the table's own would not do.
    was_hidden: bool,
}

impl<'a> Renaming<'a> {
    pub fn of_all_names(table: &'a Qualified, is_in_path: bool) -> Self {
        Renaming {
            table,
            written: table.alias(),
            is_in_path,
            whole: Reach {
                with_schema: true,
                alone: true,
            },
            reach: Reach::default(),
            outer: Vec::new(),
            orders: Vec::new(),
            was_hidden: false,
        }
    }

    /// Only those with the schema. Where the search path is not known, `is_in_path` leaves the doubtful ones to the planner.
    pub fn of_long_names(table: &'a Qualified, is_in_path: bool) -> Self {
        let mut all = Self::of_all_names(table, is_in_path);
        all.whole.alone = false;
        all
    }

    /// Writes the table's own name, for one that is to lose its alias again.
    pub fn with_own_name(mut self) -> Self {
        self.written = Ident::with_quote('"', &self.table.name);
        self
    }

    /// Whether the table was named where it is hidden.
    pub fn apply(mut self, tree: &mut impl VisitMut) -> bool {
        let _ = walk::visit_mut(tree, &mut self);
        self.was_hidden
    }

    fn enter(&mut self, items: Vec<&mut TableFactor>) -> ControlFlow<Infallible> {
        self.outer.push(self.reach);
        let alias = self.table.alias().value;
        let has_table = items.iter().any(|it| is_called(it, &alias));
        if has_table {
            self.reach = self.whole;
        }
        let (table, is_in_path) = (self.table, self.is_in_path);
        let is_same = |it: Qualified| it == *table || it.schema.is_empty() && is_in_path;
        for item in items {
            if is_called(item, &self.table.name) {
                self.reach.alone = false;
                self.reach.with_schema &= has_table || !Qualified::of(item).is_some_and(is_same);
            }
        }
        ControlFlow::Continue(())
    }

    fn leave(&mut self) -> ControlFlow<Infallible> {
        self.reach = self.outer.pop().unwrap_or(self.reach);
        ControlFlow::Continue(())
    }

    fn is_meant(&self, path: &[&Ident]) -> bool {
        let table = self.table;
        match path {
            [name] => self.reach.alone && folded(name) == table.name,
            [schema, name] | [_, schema, name] => {
                self.reach.with_schema
                    && folded(schema) == table.schema
                    && folded(name) == table.name
            }
            _ => false,
        }
    }

    fn in_place_of(&mut self, path: &[&Ident]) -> Option<Ident> {
        let is_meant = self.is_meant(path);
        self.was_hidden |= is_meant && !self.reach.alone;
        is_meant.then(|| self.written.clone())
    }

    fn stars_in(&mut self, list: &mut [SelectItem]) {
        use SelectItemQualifiedWildcardKind::ObjectName as Name;
        for item in list {
            if let SelectItem::QualifiedWildcard(Name(name), _) = item {
                qualifiers::replace_before_star(name, |path| self.in_place_of(path));
            }
        }
    }
}

impl VisitorMut for Renaming<'_> {
    type Break = Infallible;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Infallible> {
        self.enter(items_of_change(statement))?;
        if let Statement::Insert(insert) = statement
            && (insert.table_alias.as_ref()).is_some_and(|it| it.alias == self.table.alias())
        {
            self.reach = self.whole;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Infallible> {
        let returning = match statement {
            Statement::Insert(insert) => insert.returning.as_mut(),
            Statement::Update(update) => update.returning.as_mut(),
            Statement::Delete(delete) => delete.returning.as_mut(),
            Statement::Merge(merge) => match &mut merge.output {
                Some(OutputClause::Returning { select_items, .. }) => Some(select_items),
                _ => None,
            },
            _ => None,
        };
        self.stars_in(returning.map_or(&mut [], |it| it));
        self.leave()
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        self.orders.push(query.order_by.take());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        query.order_by = self.orders.pop().flatten();
        if query.order_by.is_none() && query.locks.is_empty() {
            return ControlFlow::Continue(());
        }
        self.enter(match &mut *query.body {
            SetExpr::Select(select) => items_of(&mut select.from),
            _ => Vec::new(),
        })?;
        if let Some(order) = &mut query.order_by {
            walk::visit_mut(order, self)?;
        }
        let locked = query.locks.iter_mut().filter_map(|it| it.of.as_mut());
        for name in locked.flat_map(|it| &mut it.0) {
            if let ObjectNamePart::Identifier(name) = name
                && self.is_meant(&[&*name])
            {
                *name = self.written.clone();
            }
        }
        self.leave()
    }

    /// A subquery without LATERAL does not see the items beside it.
    fn pre_visit_table_factor(&mut self, item: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Derived { lateral: false, .. } = item {
            let around = self.outer.last().copied().unwrap_or_default();
            self.outer.push(std::mem::replace(&mut self.reach, around));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, item: &mut TableFactor) -> ControlFlow<Infallible> {
        match item {
            TableFactor::Derived { lateral: false, .. } => self.leave(),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        self.enter(items_of(&mut select.from))
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        self.stars_in(&mut select.projection);
        self.leave()
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        qualifiers::replace(expr, |path| self.in_place_of(path));
        ControlFlow::Continue(())
    }
}
