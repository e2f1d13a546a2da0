//! The select list: items, stars, and where a plain column comes from.

use super::binder::Binder;
use super::expressions::Site;
use super::names::{fold, output_name};
use super::scope::{Scope, Typed};
use crate::catalog::domains::DomainUse;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::{Error, Result, SqlState};

/// Most items of a select list: PostgreSQL's number (`MaxTupleAttributeNumber`). Work on a plan grows
/// faster than its columns.
const MAX_SELECT_ITEMS: usize = 1664;

/// One select item, bound.
pub(super) struct Item {
    pub value: Typed,
    pub name: String,
    pub table: u32,
    pub attribute: i16,
    pub domain: Option<DomainUse>,
    pub declared_modifier: bool,
}

/// A select list that stands for a clause of a change, and so takes no aggregates, windows or sets.
#[derive(Clone, Copy)]
pub(crate) enum ChangeList {
    Assignments,
    Returning,
}

impl ChangeList {
    /// It stands in the place of QUALIFY, which no statement's text can have.
    pub fn put_on(self, mut query: ast::Query) -> ast::Query {
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            select.qualify = Some(ast::Expr::Identifier(self.clause().into()));
        }
        query
    }

    pub(super) fn of(select: &ast::Select) -> Option<ChangeList> {
        let Some(ast::Expr::Identifier(name)) = &select.qualify else {
            return None;
        };
        let mut all = [ChangeList::Assignments, ChangeList::Returning].into_iter();
        all.find(|it| it.clause() == name.value)
    }

    fn clause(self) -> &'static str {
        match self {
            ChangeList::Assignments => "UPDATE",
            ChangeList::Returning => "RETURNING",
        }
    }
}

impl Binder<'_> {
    pub(super) fn items(
        &mut self,
        projection: &[ast::SelectItem],
        scope: &Scope<'_>,
        of_change: Option<ChangeList>,
    ) -> Result<Vec<Item>> {
        let site = Site {
            scope,
            clause: of_change.map_or("SELECT", ChangeList::clause),
            aggregates: of_change.is_none(),
            windows: of_change.is_none(),
            sets: of_change.is_none(),
        };
        let mut items = Vec::new();
        for item in projection {
            match item {
                ast::SelectItem::UnnamedExpr(expr) => {
                    if let Some(fields) = self.expansion(expr, &site)? {
                        items.extend(fields.into_iter().map(|(name, value)| Item {
                            value,
                            name,
                            table: 0,
                            attribute: 0,
                            domain: None,
                            declared_modifier: true,
                        }));
                        continue;
                    }
                    let name = output_name(expr);
                    items.push(self.item(expr, name, &site)?);
                }
                ast::SelectItem::ExprWithAlias { expr, alias } => {
                    items.push(self.item(expr, fold(alias), &site)?);
                }
                ast::SelectItem::Wildcard(options) => {
                    refuse_wildcard_options(options)?;
                    if scope.relations.is_empty() {
                        return Err(Error::syntax(
                            "SELECT * with no tables specified is not valid",
                        ));
                    }
                    items.extend(scope.visible.iter().filter(|it| !it.hidden).map(item_of));
                }
                ast::SelectItem::QualifiedWildcard(kind, options) => {
                    refuse_wildcard_options(options)?;
                    let ast::SelectItemQualifiedWildcardKind::ObjectName(name) = kind else {
                        return Err(Error::unsupported(format!("the select item {item}")));
                    };
                    let found = self.starred(name, &site)?;
                    items.extend(found.shown().map(item_of));
                }
                other => return Err(Error::unsupported(format!("the select item {other}"))),
            }
            if items.len() > MAX_SELECT_ITEMS {
                return Err(Error::new(
                    SqlState::TOO_MANY_COLUMNS,
                    format!("target lists can have at most {MAX_SELECT_ITEMS} entries"),
                ));
            }
        }
        for item in &items {
            self.permission.uses(&item.value.expr)?;
        }
        Ok(items)
    }

    /// Whether the select list and WHERE name the same parameter, which has no type yet. Its first use gives it one, so the list is
    /// then bound first, as in PostgreSQL. Otherwise the clauses are bound in the order in which they run.
    pub(super) fn shares_untyped_parameter(&self, select: &ast::Select) -> bool {
        let Some(condition) = &select.selection else {
            return false;
        };
        let mut listed = BTreeSet::new();
        let _ = syntax::walk::expressions(&select.projection, |expr| {
            listed.extend(self.untyped_parameter(expr));
            ControlFlow::<()>::Continue(())
        });
        let find = |expr: &ast::Expr| match self.untyped_parameter(expr) {
            Some(number) if listed.contains(&number) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        !listed.is_empty() && syntax::walk::expressions(condition, find).is_break()
    }

    /// Items that are just a parameter take the type that it has got since they were bound.
    pub(super) fn with_parameter_types(&mut self, mut items: Vec<Item>) -> Result<Vec<Item>> {
        for item in items.iter_mut().filter(|it| it.value.is_unknown()) {
            if let Expr::Placeholder(parameter) = &item.value.expr {
                item.value = self.parameter(&parameter.id)?;
            }
        }
        Ok(items)
    }

    fn item(&mut self, expr: &ast::Expr, name: String, site: &Site<'_>) -> Result<Item> {
        let value = self.expr(expr, site)?;
        // A plain column brings its origin along.
        let origin = match &value.expr {
            Expr::Column(_) => (site.scope.relations.iter().flat_map(|it| &it.columns))
                .find(|it| it.value.expr == value.expr && it.value.ty == value.ty)
                .map(|it| (it.table, it.attribute)),
            Expr::OuterReferenceColumn(..) => {
                super::modifiers::named_column(expr, site.scope).map(|it| (it.table, it.attribute))
            }
            _ => None,
        };
        let (table, attribute) = origin.unwrap_or_default();
        let declared_modifier = self.declares(expr, &value.ty, site.scope);
        Ok(Item {
            domain: self.domain_of(expr, &value.ty, site.scope),
            value,
            name,
            table,
            attribute,
            declared_modifier,
        })
    }
}

fn item_of(visible: &super::scope::Visible) -> Item {
    Item {
        value: visible.value.clone(),
        name: visible.name.clone(),
        table: visible.table,
        attribute: visible.attribute,
        domain: visible.domain,
        declared_modifier: visible.declared_modifier,
    }
}

fn refuse_wildcard_options(options: &ast::WildcardAdditionalOptions) -> Result<()> {
    if options.opt_ilike.is_some()
        || options.opt_exclude.is_some()
        || options.opt_except.is_some()
        || options.opt_replace.is_some()
        || options.opt_rename.is_some()
    {
        return Err(Error::syntax("syntax error after \"*\""));
    }
    Ok(())
}
