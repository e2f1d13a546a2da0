//! The types of parameters that the clauses of an UPDATE or DELETE share: see [`crate::dml::shared_parameters`].
//!
//! PostgreSQL comes to FROM and WHERE, then to RETURNING, then to SET. Here SET is planned first, since it decides how rows are found,
//! and its values with subqueries last.

use super::Statement;
use crate::ddl::has_subquery;
use crate::dml::returning::select;
use crate::dml::shared_parameters::{adopt_shared, untyped};
use crate::query::ChangeList;
use crate::query::planner::Planner;
use sqlparser::ast;
use std::collections::BTreeSet;
use types::SqlType;

pub(super) fn declare_shared(
    planner: &Planner<'_>,
    statement: &Statement<'_>,
    target: &ast::TableFactor,
    declared: &mut Vec<Option<SqlType>>,
) {
    let assigned = untyped(statement.assignments, declared);
    let returned = untyped(statement.returning, declared);
    if assigned.is_empty() && returned.is_empty() {
        return;
    }
    let condition = (statement.selection).filter(|it| syntax::current_of(Some(it)).is_none());
    let searching = &untyped(&statement.from, declared) | &untyped(condition, declared);
    let declare = |items: Vec<ast::SelectItem>,
                   shared: &BTreeSet<usize>,
                   declared: &mut Vec<Option<SqlType>>| {
        let mut from = vec![ast::TableWithJoins {
            relation: target.clone(),
            joins: Vec::new(),
        }];
        from.extend(statement.from.iter().cloned());
        let query = select(items, from, condition.cloned());
        if let Ok(query) =
            query.and_then(|it| planner.query(&ChangeList::Assignments.put_on(it), declared))
        {
            adopt_shared(declared, &query.used_types, shared);
        }
    };
    let only = |value| vec![ast::SelectItem::UnnamedExpr(value)];
    let later = &assigned | &returned;
    if !searching.is_disjoint(&later) {
        declare(only(ast::Expr::value(ast::Value::Null)), &later, declared);
    }
    if let Some(items) = statement.returning
        && !returned.is_disjoint(&assigned)
    {
        declare(items.clone(), &assigned, declared);
    }
    for (at, assignment) in statement.assignments.iter().enumerate() {
        if has_subquery(&assignment.value) {
            let later = untyped(&statement.assignments[at + 1..], declared);
            if !untyped([assignment], declared).is_disjoint(&later) {
                declare(only(assignment.value.clone()), &later, declared);
            }
        }
    }
}
