//! Parameters without a declared type that a change names more than once.
//!
//! Such a one gets its type from its first use, in the order in which PostgreSQL comes to the clauses. Here the clauses of a change
//! are planned apart, and in another order. So those that come first there are bound once more beforehand, if that can make a
//! difference. What is wrong with a clause is said when it is planned.

use super::adopt;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::SqlType;

/// The places in `declared` of the parameters that have no type yet.
pub(super) fn untyped<'t, T: ast::Visit + 't>(
    trees: impl IntoIterator<Item = &'t T>,
    declared: &[Option<SqlType>],
) -> BTreeSet<usize> {
    let trees = trees.into_iter();
    trees.flat_map(|it| uses(it, declared)).collect()
}

/// Those of them that are named more than once.
pub(super) fn repeated(tree: &impl ast::Visit, declared: &[Option<SqlType>]) -> BTreeSet<usize> {
    let mut seen = BTreeSet::new();
    let uses = uses(tree, declared).into_iter();
    uses.filter(|at| !seen.insert(*at)).collect()
}

/// Declares the types that `values`, one after the other, give to the parameters at the places `shared`.
pub(super) fn declare_by<'e>(
    planner: &Planner<'_>,
    from: &[ast::TableWithJoins],
    values: impl IntoIterator<Item = &'e ast::Expr>,
    shared: &BTreeSet<usize>,
    declared: &mut Vec<Option<SqlType>>,
) {
    for value in values {
        let named = &untyped(from, declared) | &untyped([value], declared);
        if !named.is_disjoint(shared)
            && let Some(found) = planner.parameters_after(from, value, declared)
        {
            adopt_shared(declared, &found, shared);
        }
    }
}

/// Declares what has been `found` for the parameters at the places `shared`.
pub(super) fn adopt_shared(
    declared: &mut Vec<Option<SqlType>>,
    found: &[Option<SqlType>],
    shared: &BTreeSet<usize>,
) {
    let found = found.iter().enumerate();
    let found = found.map(|(at, it)| it.clone().filter(|_| shared.contains(&at)));
    adopt(declared, &Vec::from_iter(found));
}

/// The expression of an item of a select list, unless it is a `*`.
pub(super) fn item_value(item: &ast::SelectItem) -> Option<&ast::Expr> {
    match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr)
        }
        _ => None,
    }
}

/// The values behind SET, those of a row one by one.
pub(super) fn assigned_values(assignments: &[ast::Assignment]) -> impl Iterator<Item = &ast::Expr> {
    assignments.iter().flat_map(|it| match &it.value {
        ast::Expr::Tuple(values) => &values[..],
        one => std::slice::from_ref(one),
    })
}

/// A place for each use.
fn uses(tree: &impl ast::Visit, declared: &[Option<SqlType>]) -> Vec<usize> {
    let mut places = Vec::new();
    let _ = syntax::walk::expressions(tree, |expr| {
        if let ast::Expr::Value(value) = expr
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(Ok(number @ 1..)) = name.strip_prefix('$').map(str::parse::<usize>)
            && declared.get(number - 1).is_none_or(Option::is_none)
        {
            places.push(number - 1);
        }
        ControlFlow::<()>::Continue(())
    });
    places
}
