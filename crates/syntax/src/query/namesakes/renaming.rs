//! Writing a table's alias for its names, as far as no other item of FROM hides them.

use super::{Qualified, is_called, items_of};
use crate::{folded, walk};
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, OutputClause, Query,
    Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableWithJoins,
    VisitMut, VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// Which names still mean the table.
#[derive(Clone, Copy)]
struct Reach {
    with_schema: bool,
    alone: bool,
}

pub(super) struct Renaming<'a> {
    table: &'a Qualified,
    /// Whether the table's name without a schema finds it.
    is_in_path: bool,
    reach: Reach,
    /// That of the queries around.
    outer: Vec<Reach>,
    /// It has met a column for which the name alone would not do.
    was_hidden: bool,
}

impl<'a> Renaming<'a> {
    pub fn of_all_names(table: &'a Qualified, is_in_path: bool) -> Self {
        Renaming {
            table,
            is_in_path,
            reach: Reach {
                with_schema: true,
                alone: true,
            },
            outer: Vec::new(),
            was_hidden: false,
        }
    }

    /// Only those with the schema. The search path is not known, so a subquery's table without one may be the same.
    pub fn of_long_names(table: &'a Qualified) -> Self {
        let mut all = Self::of_all_names(table, true);
        all.reach.alone = false;
        all
    }

    /// Whether the table was named where it is hidden.
    pub fn apply(mut self, tree: &mut impl VisitMut) -> bool {
        let _ = walk::visit_mut(tree, &mut self);
        self.was_hidden
    }

    fn enter(&mut self, from: &mut [TableWithJoins]) -> ControlFlow<Infallible> {
        self.outer.push(self.reach);
        let (items, alias) = (items_of(from), self.table.alias().value);
        let has_table = items.iter().any(|it| is_called(it, &alias));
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

    fn is_meant(&self, path: &[Ident]) -> bool {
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

    fn before_star(&self, name: &mut ObjectName) {
        let path = Vec::from_iter(name.0.iter().filter_map(|it| it.as_ident().cloned()));
        if self.is_meant(&path) {
            *name = vec![self.table.alias()].into();
        }
    }

    fn stars_in(&self, list: &mut [SelectItem]) {
        use SelectItemQualifiedWildcardKind::ObjectName as Name;
        for item in list {
            if let SelectItem::QualifiedWildcard(Name(name), _) = item {
                self.before_star(name);
            }
        }
    }
}

impl VisitorMut for Renaming<'_> {
    type Break = Infallible;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Infallible> {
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
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        match &mut *query.body {
            SetExpr::Select(select) => self.enter(&mut select.from),
            _ => self.enter(&mut []),
        }
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Infallible> {
        self.leave()
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        self.enter(&mut select.from)
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        self.stars_in(&mut select.projection);
        self.leave()
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::CompoundIdentifier(path) if self.is_meant(&path[..path.len() - 1]) => {
                self.was_hidden |= !self.reach.alone;
                path.splice(..path.len() - 1, [self.table.alias()]);
            }
            Expr::QualifiedWildcard(name, _) => self.before_star(name),
            Expr::Function(call) => {
                if let FunctionArguments::List(list) = &mut call.args {
                    for argument in &mut list.args {
                        if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) =
                            argument
                        {
                            self.before_star(name);
                        }
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
