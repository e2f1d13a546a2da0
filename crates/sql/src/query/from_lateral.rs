//! Joins with a LATERAL part that reads the items to the left of the whole join.
//!
//! `FROM t, (a JOIN LATERAL f(t.x) ON …)`, as dumps write it, means the same without its parentheses. Other such joins are bound as
//! correlated queries, and run for each row to their left: the right side of a join, and an item with a RIGHT or FULL JOIN.

use super::errors::from_datafusion;
use super::from::is_lateral;
use super::from_order::may_refer_to;
use super::nested::{free_references, rows_beside};
use super::scope::Scope;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast;
use std::borrow::Cow;
use types::Result;

/// The item without the parentheses around its first joins, if a part in them is lateral.
pub(super) fn opened(item: &ast::TableWithJoins) -> Cow<'_, ast::TableWithJoins> {
    match &item.relation {
        ast::TableFactor::NestedJoin {
            table_with_joins: inner,
            alias: None,
        } if has_lateral(&item.relation) => {
            let mut whole = opened(inner).into_owned();
            whole.joins.extend_from_slice(&item.joins);
            Cow::Owned(whole)
        }
        _ => Cow::Borrowed(item),
    }
}

/// The items that are joined.
pub(super) fn parts(item: &ast::TableWithJoins) -> impl Iterator<Item = &ast::TableFactor> {
    std::iter::once(&item.relation).chain(item.joins.iter().map(|it| &it.relation))
}

/// Whether it is lateral, or a join of which a part is.
pub(super) fn has_lateral(factor: &ast::TableFactor) -> bool {
    match factor {
        ast::TableFactor::NestedJoin {
            table_with_joins, ..
        } => parts(table_with_joins).any(has_lateral),
        other => is_lateral(other),
    }
}

/// Whether a lateral part of a join has a name that may mean something in `left`.
pub(super) fn may_read(join: &ast::TableWithJoins, left: &Scope<'_>) -> bool {
    parts(join).any(|part| match part {
        ast::TableFactor::NestedJoin {
            table_with_joins, ..
        } => may_read(table_with_joins, left),
        other => is_lateral(other) && may_refer_to(other, left),
    })
}

/// The names to the left of a join, as the query around it.
pub(super) fn for_lateral_parts<'p>(left: Scope<'p>) -> Scope<'p> {
    Scope {
        is_lateral: true,
        ..left
    }
}

/// What the conditions and the other parts of a join see of the queries around it.
pub(super) fn for_other_parts<'p>(parent: Option<&'p Scope<'p>>) -> Option<&'p Scope<'p>> {
    std::iter::successors(parent, |it| it.parent).find(|it| !it.is_lateral)
}

/// Whether a join that was bound as a correlated query reads columns of `left`.
pub(super) fn reads(join: &LogicalPlan, left: &LogicalPlan) -> bool {
    let is_left = |it: &Expr| matches!(it, Expr::OuterReferenceColumn(_, column) if left.schema().has_column(column));
    free_references(join).iter().any(is_left)
}

/// Each row of `left` with each row that the join has for it.
pub(super) fn beside(left: LogicalPlan, join: LogicalPlan) -> Result<LogicalPlan> {
    let both = match reads(&join, &left) {
        true => rows_beside(left, &join, join.schema(), false),
        false => LogicalPlanBuilder::from(left)
            .cross_join(join)
            .and_then(|it| it.build()),
    };
    both.map_err(from_datafusion)
}
