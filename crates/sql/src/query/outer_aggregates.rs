//! Aggregates of an outer query that stand in a subquery.
//!
//! An aggregate belongs to the innermost query whose columns it is over. In `(SELECT sum(o.x) FROM i)`, with `o` from the query
//! around, the sum is over the rows of `o`, and that query is a grouped one. So the aggregate moves out: the outer
//! query computes it beside its own, and the subquery refers to its column.

use super::binder::Binder;
use super::errors::from_datafusion;
use super::nested::{free_references, subquery_in};
use super::scope::{Scope, Typed};
use super::subexpressions::mentions_column;
use crate::walk::Walk;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// An aggregate that the query at some level of nesting has to compute.
pub(crate) struct MovedOut {
    level: usize,
    pub value: Expr,
    /// What the subquery calls it.
    pub column: Column,
}

impl Binder<'_> {
    /// An aggregate as it stands in `scope`: itself, or a reference to what an outer query computes.
    pub(super) fn at_its_level(&mut self, aggregate: Typed, scope: &Scope<'_>) -> Result<Typed> {
        let Some(owner) = owner(&aggregate.expr, scope) else {
            return Ok(aggregate);
        };
        if !owner.aggregates {
            return Err(Error::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in this place of their own query",
            ));
        }
        let value = aggregate.expr.transform_up(|e| {
            Ok(match e {
                Expr::OuterReferenceColumn(_, column) if owner.has(&column) => {
                    Transformed::yes(Expr::Column(column))
                }
                other => Transformed::no(other),
            })
        });
        let value = Typed::new(value.map_err(from_datafusion)?.data, aggregate.ty);
        Ok(self.computed_by(owner, value))
    }

    /// How a subquery refers to a value that the query with this scope computes for each of its groups.
    pub(super) fn computed_by(&mut self, owner: &Scope<'_>, value: Typed) -> Typed {
        let relation = TableReference::bare(self.qualifier("aggregates"));
        let column = Column::new(Some(relation), "value");
        self.moved_out.push(MovedOut {
            level: owner.level(),
            value: value.expr,
            column: column.clone(),
        });
        let field = crate::arrow_bridge::field(&column.name, &value.ty, true);
        let reference = Expr::OuterReferenceColumn(Arc::new(field), column);
        Typed::new(reference, value.ty)
    }

    /// What subqueries left for the query with this scope. The first `earlier` were there before it, and are for other queries:
    /// that of a view has the level of the statement's own.
    pub(super) fn take_moved_out(&mut self, scope: &Scope<'_>, earlier: usize) -> Vec<MovedOut> {
        let level = scope.level();
        self.moved_out
            .extract_if(earlier.., |moved| moved.level == level)
            .collect()
    }
}

/// The innermost query whose columns an expression is over, if that is not the one that it stands in.
pub(super) fn owner<'s>(expr: &Expr, scope: &'s Scope<'s>) -> Option<&'s Scope<'s>> {
    let mut columns: Vec<Column> = Vec::new();
    let mut own = false;
    let walked = expr.apply(|e| {
        match e {
            Expr::Column(_) => own = true,
            Expr::OuterReferenceColumn(_, column) => columns.push(column.clone()),
            e => {
                if let Some(subquery) = subquery_in(e) {
                    for reference in free_references(&subquery.subquery) {
                        if let Expr::OuterReferenceColumn(_, column) = reference {
                            own |= scope.has(&column);
                            columns.push(column);
                        }
                    }
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    if own {
        return None;
    }
    let mut outer = scope.parent;
    while let Some(scope) = outer {
        if columns.iter().any(|column| scope.has(column)) {
            return Some(scope);
        }
        outer = scope.parent;
    }
    None
}

impl Scope<'_> {
    /// How many queries are around this one.
    fn level(&self) -> usize {
        std::iter::successors(self.parent, |scope| scope.parent).count()
    }

    fn has(&self, column: &Column) -> bool {
        let column = Expr::Column(column.clone());
        let own = self.relations.iter().flat_map(|relation| &relation.columns);
        own.chain(&self.visible)
            .any(|visible| mentions_column(&visible.value.expr, &column))
    }
}
