//! The text of a view whose relations have got columns since it was made.
//!
//! Its query does not see those ([`View::known_columns`]), but would after a dump is restored. So where one could be taken for a name
//! in the text, an alias gives it another name, as in PostgreSQL. Where a `*` would show it, a subquery leaves it out.

use super::names::ident;
use super::view::{constraint_of, quoted_ident};
use super::view_text::table_alias;
use crate::catalog::descriptor::View;
use crate::catalog::{Catalog, Relation};
use crate::query::names::object_name;
use sqlparser::ast::{self, JoinConstraint, SelectItem, TableFactor, VisitorMut};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

/// `text` is the view's query. `None`: it needs no change.
pub fn without_later_columns(catalog: &Catalog, view: &View, text: &str) -> Option<String> {
    let mut relations = view
        .depends_on
        .iter()
        .filter_map(|it| catalog.relation(*it));
    relations.find(|it| !columns_of(it, view)[1].is_empty())?;
    let (mut query, mut uses) = (syntax::query(text).ok()?, Uses::default());
    let _ = syntax::walk::visit_mut(&mut query, &mut uses);
    let _ = syntax::walk::visit_mut(
        &mut query,
        &mut Hiding {
            catalog,
            view,
            uses,
        },
    );
    Some(query.to_string())
}

/// The names of those that the view knows, and of the later ones.
fn columns_of(relation: &Relation, view: &View) -> [Vec<String>; 2] {
    let all: Vec<(usize, &String)> = match relation {
        Relation::Table(table) => table
            .shown_columns()
            .map(|(at, it)| (at, &it.name))
            .collect(),
        Relation::View(below) => below.columns.iter().map(|it| &it.0).enumerate().collect(),
        _ => Vec::new(),
    };
    let mut names = [Vec::new(), Vec::new()];
    for (at, name) in all {
        names[usize::from(at >= view.known_columns_of(relation.oid()))].push(name.clone());
    }
    names
}

/// How a query reaches columns without naming their relations.
#[derive(Default)]
struct Uses {
    names: BTreeSet<String>,
    has_natural_join: bool,
    /// Over a join whose columns were not written out.
    has_star: bool,
}

impl Uses {
    /// Returns whether it joins by names, or has joins in parentheses.
    fn add_joins(&mut self, from: &ast::TableWithJoins) -> bool {
        let mut found = false;
        for join in &from.joins {
            match constraint_of(&join.join_operator) {
                Some(JoinConstraint::Natural) => self.has_natural_join = true,
                Some(JoinConstraint::Using(names)) => {
                    self.names.extend(names.iter().flat_map(object_name))
                }
                _ => continue,
            }
            found = true;
        }
        for factor in from
            .joins
            .iter()
            .map(|it| &it.relation)
            .chain([&from.relation])
        {
            if let TableFactor::NestedJoin {
                table_with_joins, ..
            } = factor
            {
                self.add_joins(table_with_joins);
                found = true;
            }
        }
        found
    }
}

impl VisitorMut for Uses {
    type Break = Infallible;

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
        let is_star = |it: &SelectItem| {
            matches!(
                it,
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
            )
        };
        for from in &select.from {
            if self.add_joins(from) && select.projection.iter().any(is_star) {
                self.has_star = true;
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Infallible> {
        if let ast::Expr::Identifier(name) = expr {
            self.names.insert(ident(name));
        }
        ControlFlow::Continue(())
    }
}

struct Hiding<'a> {
    catalog: &'a Catalog,
    view: &'a View,
    uses: Uses,
}

impl Hiding<'_> {
    /// `None`: the item stays as it is.
    fn hide_in(&mut self, factor: &mut TableFactor) -> Option<()> {
        let TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
        else {
            return None;
        };
        let [schema, name]: [String; 2] = object_name(name).try_into().ok()?;
        let relation = self
            .catalog
            .resolve(self.view.database, &[], Some(&schema), &name)?;
        let [known, later] = columns_of(&relation, self.view);
        let Uses {
            names,
            has_natural_join,
            has_star,
        } = &mut self.uses;
        let last = later
            .iter()
            .rposition(|it| *has_star || *has_natural_join || names.contains(it))?;
        let mut own = alias.take().unwrap_or_else(|| table_alias(&name));
        if *has_star {
            let list = Vec::from_iter(known.iter().map(|it| quoted_ident(it).to_string()));
            *factor = TableFactor::Derived {
                lateral: false,
                subquery: syntax::query(&format!("SELECT {} FROM {factor}", list.join(", ")))
                    .ok()?,
                alias: Some(own),
                sample: None,
            };
            return Some(());
        }
        let mut shown = known.clone();
        for column in &later[..=last] {
            let mut name = column.clone();
            if *has_natural_join || names.contains(column) {
                // No other relation of a natural join may get the same one.
                let is_free = |it: &String| {
                    !known.contains(it) && !later.contains(it) && names.insert(it.clone())
                };
                name = (1..u32::MAX)
                    .map(|number| format!("later_{number}"))
                    .find(is_free)?;
            }
            shown.push(name);
        }
        let column = |name: &String| ast::TableAliasColumnDef {
            name: quoted_ident(name),
            data_type: None,
        };
        let given = own.columns.len();
        own.columns.extend(shown.iter().skip(given).map(column));
        *alias = Some(own);
        Some(())
    }
}

impl VisitorMut for Hiding<'_> {
    type Break = Infallible;

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        self.hide_in(factor);
        ControlFlow::Continue(())
    }
}
