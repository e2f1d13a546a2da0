//! Writing out the columns that an action means without naming them.
//!
//! `new.*`, `RETURNING *` and an INSERT without a list of columns mean those that were there when the rule was made. The text stays as
//! it was written, which lets these columns be renamed, until one of its relations gains or loses a column.

use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::rules::Rule;
use crate::ddl::view::quoted_ident;
use crate::query::names::{fold, object_name};
use sqlparser::ast::{
    self, Expr, Ident, SelectItem, SelectItemQualifiedWildcardKind as Star, SetExpr, VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;
use types::Result;

/// The rule with the columns of `before` written out, for those of its relations that have others `now`.
pub(super) fn written_out(
    rule: &Rule,
    relation: ObjectId,
    before: &Catalog,
    now: &Catalog,
) -> Result<Rule> {
    let former = |oid: ObjectId| {
        let [old, new] = [before, now].map(|it| it.column_names(oid));
        let same = old.iter().map(|it| it.0).eq(new.iter().map(|it| it.0));
        (!same).then(|| names_in(before, oid))
    };
    let mut written = rule.clone();
    for text in &mut written.body {
        let mut action = syntax::rule::action(text)?;
        let target = target_of(&action).and_then(|(name, alias)| {
            let is_named = |oid: &&ObjectId| {
                super::upkeep::name_of(before, **oid).is_some_and(|it| it[..] == name[..])
            };
            Some((former(*rule.depends_on.iter().find(is_named)?)?, alias))
        });
        if target.is_none() && former(relation).is_none() {
            continue;
        }
        let _ = syntax::walk::visit_mut(&mut action, &mut Images(names_in(before, relation)));
        if let Some((columns, alias)) = target {
            name_target_columns(&mut action, &columns, &alias);
        }
        *text = action.to_string();
    }
    Ok(written)
}

fn names_in(catalog: &Catalog, relation: ObjectId) -> Vec<Ident> {
    let columns = catalog.column_names(relation);
    columns.iter().map(|(_, name)| quoted_ident(name)).collect()
}

/// The name of the relation that an action changes, and what the action calls it.
fn target_of(action: &ast::Statement) -> Option<(Vec<String>, String)> {
    let factor = match action {
        ast::Statement::Insert(ast::Insert {
            table: ast::TableObject::TableName(name),
            table_alias,
            ..
        }) => return called(name, table_alias.as_ref().map(|it| &it.alias)),
        ast::Statement::Update(update) => &update.table.relation,
        ast::Statement::Delete(ast::Delete {
            from: ast::FromTable::WithFromKeyword(from),
            ..
        }) => &from.first()?.relation,
        _ => return None,
    };
    match factor {
        ast::TableFactor::Table { name, alias, .. } => {
            called(name, alias.as_ref().map(|it| &it.name))
        }
        _ => None,
    }
}

fn called(name: &ast::ObjectName, alias: Option<&Ident>) -> Option<(Vec<String>, String)> {
    let name = object_name(name);
    let alias = alias.map(fold).or_else(|| name.last().cloned())?;
    Some((name, alias))
}

fn name_target_columns(action: &mut ast::Statement, columns: &[Ident], alias: &str) {
    let returning = match action {
        ast::Statement::Insert(insert) => {
            if insert.columns.is_empty()
                && let Some(width) = insert.source.as_deref().and_then(width)
            {
                let named = columns.iter().take(width);
                insert.columns = named.map(|it| vec![it.clone()].into()).collect();
            }
            &mut insert.returning
        }
        ast::Statement::Update(update) => &mut update.returning,
        ast::Statement::Delete(delete) => &mut delete.returning,
        _ => return,
    };
    if let Some(items) = returning {
        expand_items(items, columns, |star| match star {
            Some(star) => (object_name(star) == [alias]).then(|| alias.to_owned()),
            None => Some(alias.to_owned()),
        });
    }
}

/// How many values a query gives. `None`: it has a star over a subquery or a function.
pub(in crate::ddl) fn width(query: &ast::Query) -> Option<usize> {
    match &*query.body {
        SetExpr::Query(inner) => width(inner),
        SetExpr::Values(values) => Some(values.rows.first()?.content.len()),
        SetExpr::Select(select) => {
            let is_star = |it: &SelectItem| {
                matches!(
                    it,
                    SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
                )
            };
            (!select.projection.iter().any(is_star)).then_some(select.projection.len())
        }
        _ => None,
    }
}

/// `qualifier` says for which stars the columns stand, and what their relation is called. It gets `None` for a bare star.
fn expand_items(
    items: &mut Vec<SelectItem>,
    columns: &[Ident],
    qualifier: impl Fn(Option<&ast::ObjectName>) -> Option<String>,
) {
    for item in std::mem::take(items) {
        let name = match &item {
            SelectItem::Wildcard(_) => qualifier(None),
            SelectItem::QualifiedWildcard(Star::ObjectName(star), _) => qualifier(Some(star)),
            _ => None,
        };
        match name {
            Some(name) => items.extend(qualified(&name, columns).map(SelectItem::UnnamedExpr)),
            None => items.push(item),
        }
    }
}

fn qualified(relation: &str, columns: &[Ident]) -> impl Iterator<Item = Expr> {
    let relation = quoted_ident(relation);
    (columns.iter()).map(move |it| Expr::CompoundIdentifier(vec![relation.clone(), it.clone()]))
}

/// Puts these columns in the place of `new.*` and `old.*` in lists.
struct Images(Vec<Ident>);

fn image(star: &ast::ObjectName) -> Option<String> {
    Some(object_name(star).join(".")).filter(|it| matches!(&it[..], "new" | "old"))
}

impl VisitorMut for Images {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Infallible> {
        if let SetExpr::Values(values) = &mut *query.body {
            for row in values.rows.iter_mut().map(|row| &mut row.content) {
                for value in std::mem::take(row) {
                    let name = match &value {
                        Expr::QualifiedWildcard(star, _) => image(star),
                        _ => None,
                    };
                    match name {
                        Some(name) => row.extend(qualified(&name, &self.0)),
                        None => row.push(value),
                    }
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        let columns = |star: &_| Some(qualified(&image(star)?, &self.0).collect());
        crate::query::predicates::spread_stars(expr, columns);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
        expand_items(&mut select.projection, &self.0, |star| star.and_then(image));
        ControlFlow::Continue(())
    }
}
