//! Keys of GROUP BY, ORDER BY and DISTINCT ON that are written more than once.
//!
//! A key is found in the other clauses by the equality of bound expressions. But a subquery that is bound twice is not equal to itself,
//! since each relation of a statement gets a name of its own; nor is a volatile aggregate. So wherever such a key is
//! written, it has the value that it got first.

use super::aggregates::is_volatile_aggregate;
use super::binder::unnested;
use super::names::{fold, output_name};
use super::nested::subquery_in;
use super::scope::Typed;
use crate::walk::Walk;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::OnceLock;

/// Those of one SELECT.
#[derive(Clone, Default)]
pub(crate) struct WrittenKeys(Vec<(ast::Expr, OnceLock<Typed>)>);

impl WrittenKeys {
    pub fn of(select: &ast::Select, order: &[ast::OrderByExpr]) -> WrittenKeys {
        use ast::Expr as E;
        let mut keys: Vec<&E> = Vec::new();
        if let ast::GroupByExpr::Expressions(groups, _) = &select.group_by {
            keys.extend(
                syntax::grouping_items(groups)
                    .1
                    .iter()
                    .flat_map(single_keys),
            );
        }
        for key in &mut keys {
            *key = item_called(key, &select.projection).unwrap_or(*key);
        }
        keys.extend(order.iter().map(|it| &it.expr));
        if let Some(ast::Distinct::On(on)) = &select.distinct {
            keys.extend(on);
        }
        let is_plain = |key: &&E| {
            matches!(
                key,
                E::Identifier(_) | E::CompoundIdentifier(_) | E::Value(_)
            )
        };
        let keys = keys.into_iter().map(unnested).filter(|it| !is_plain(it));
        WrittenKeys(keys.map(|it| (it.clone(), OnceLock::new())).collect())
    }

    /// Whether `EXISTS (query)` is one. In the tree, NOT EXISTS does not have that as a part.
    pub fn has_exists(&self, query: &ast::Query) -> bool {
        let mut keys = self.0.iter().map(|(key, _)| key);
        keys.any(|key| matches!(key, ast::Expr::Exists { subquery, negated: false } if **subquery == *query))
    }

    /// What stands for an expression that has just been bound as `value`.
    pub fn value_of(&self, written: &ast::Expr, value: Typed) -> Typed {
        let is_unique = |it: &Expr| Ok(subquery_in(it).is_some() || is_volatile_aggregate(it));
        match self.0.iter().find(|(key, _)| key == written) {
            Some((_, first)) if value.expr.exists(is_unique).unwrap_or(false) => {
                first.get_or_init(|| value).clone()
            }
            _ => value,
        }
    }
}

/// The select item with this position or name. A `*` counts as one item.
fn item_called<'s>(key: &ast::Expr, items: &'s [ast::SelectItem]) -> Option<&'s ast::Expr> {
    items.iter().zip(1_usize..).find_map(|(item, position)| {
        let (expr, alias) = match item {
            ast::SelectItem::UnnamedExpr(expr) => (expr, None),
            ast::SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            _ => return None,
        };
        let is_meant = match unnested(key) {
            ast::Expr::Value(it) => matches!(&it.value, ast::Value::Number(text, _) if text.parse::<usize>() == Ok(position)),
            ast::Expr::Identifier(name) => fold(name) == alias.map_or_else(|| output_name(expr), fold),
            _ => false,
        };
        is_meant.then_some(expr)
    })
}

/// The keys in an item of GROUP BY, which may be a list or sets of them.
pub(crate) fn single_keys(item: &ast::Expr) -> Vec<&ast::Expr> {
    use ast::Expr as E;
    match item {
        E::Rollup(sets) | E::Cube(sets) | E::GroupingSets(sets) => {
            sets.iter().flatten().flat_map(single_keys).collect()
        }
        E::Tuple(parts) => parts.iter().flat_map(single_keys).collect(),
        other => vec![other],
    }
}
