//! The order in which the items of a FROM clause are joined, where a function among them has effects.
//!
//! A function is called for each row of all that stands before it. In `FROM batches b, unnest(b.ids) u, send(b.ids) s` that would be
//! once for each element, and programs count on once for each batch. So it is bound before the functions that it does not name.
//! It never passes a table or a subquery, whose join may remove rows.

use super::from::is_lateral;
use super::names::fold;
use super::scope::Scope;
use sqlparser::ast;
use std::ops::ControlFlow;

/// The places of the items in that order. For each item, `scopes` has its names and `acts` whether it is a call with effects.
pub(super) fn with_calls_first(
    items: &[ast::TableWithJoins],
    scopes: &[Scope<'_>],
    acts: &[bool],
) -> Vec<usize> {
    let mut order = Vec::from_iter(0..items.len());
    for (at, item) in items.iter().enumerate().filter(|(at, _)| acts[*at]) {
        let stays_before = |other: &usize| {
            let is_named =
                may_refer_to(item, &scopes[*other]) || may_refer_to(&items[*other], &scopes[at]);
            is_named || acts[*other] || !is_call(&items[*other])
        };
        let last = order[..at].iter().rposition(stays_before);
        order[last.map_or(at, |last| last + 1)..=at].rotate_right(1);
    }
    order
}

/// Whether an item is a function, joined with nothing.
pub(super) fn is_call(item: &ast::TableWithJoins) -> bool {
    let is_subquery = matches!(item.relation, ast::TableFactor::Derived { .. });
    item.joins.is_empty() && is_lateral(&item.relation) && !is_subquery
}

/// Whether an item has a name that may mean something in the scope.
fn may_refer_to(item: &ast::TableWithJoins, scope: &Scope<'_>) -> bool {
    let is_known = |name: &ast::Ident| {
        let name = fold(name);
        scope.relations.iter().any(|it| it.alias == name)
            || scope.visible.iter().any(|it| it.name == name)
    };
    let found = syntax::walk::expressions(item, |expr| match expr {
        ast::Expr::Identifier(name) if is_known(name) => ControlFlow::Break(()),
        ast::Expr::CompoundIdentifier(path) if path[..path.len() - 1].iter().any(is_known) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
