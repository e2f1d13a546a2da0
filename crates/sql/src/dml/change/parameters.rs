//! The types of parameters that SET shares with other clauses.
//!
//! A parameter gets its type from its first use, and PostgreSQL comes to SET after FROM, WHERE and RETURNING. Here SET is planned
//! first, since it decides how rows are found. So those clauses are bound once more before it, if that can make a difference.

use super::Statement;
use crate::dml::adopt;
use crate::dml::returning::select;
use crate::query::ChangeList;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::SqlType;

/// What is wrong with a clause is said when it is planned.
pub(super) fn declare_shared(
    planner: &Planner<'_>,
    statement: &Statement<'_>,
    target: &ast::TableFactor,
    declared: &mut Vec<Option<SqlType>>,
) {
    let assigned = untyped(statement.assignments, declared);
    if assigned.is_empty() {
        return;
    }
    let condition = (statement.selection).filter(|it| syntax::current_of(Some(it)).is_none());
    let searching = &untyped(&statement.from, declared) | &untyped(condition, declared);
    let returned = untyped(statement.returning, declared);
    for (used, items) in [(searching, None), (returned, statement.returning)] {
        if used.is_disjoint(&assigned) {
            continue;
        }
        let mut from = vec![ast::TableWithJoins {
            relation: target.clone(),
            joins: Vec::new(),
        }];
        from.extend(statement.from.iter().cloned());
        let null = || {
            vec![ast::SelectItem::UnnamedExpr(ast::Expr::value(
                ast::Value::Null,
            ))]
        };
        let query = select(
            items.map_or_else(null, Vec::clone),
            from,
            condition.cloned(),
        );
        if let Ok(query) =
            query.and_then(|it| planner.query(&ChangeList::Assignments.put_on(it), declared))
        {
            let found = query.used_types.iter().enumerate();
            let shared = found.map(|(at, it)| it.clone().filter(|_| assigned.contains(&at)));
            adopt(declared, &Vec::from_iter(shared));
        }
    }
}

/// The places in `declared` of the parameters that have no type yet.
fn untyped<'t, T: ast::Visit + 't>(
    trees: impl IntoIterator<Item = &'t T>,
    declared: &[Option<SqlType>],
) -> BTreeSet<usize> {
    let mut places = BTreeSet::new();
    for tree in trees {
        let _ = syntax::walk::expressions(tree, |expr| {
            if let ast::Expr::Value(value) = expr
                && let ast::Value::Placeholder(name) = &value.value
                && let Some(Ok(number @ 1..)) = name.strip_prefix('$').map(str::parse::<usize>)
                && declared.get(number - 1).is_none_or(Option::is_none)
            {
                places.insert(number - 1);
            }
            ControlFlow::<()>::Continue(())
        });
    }
    places
}
