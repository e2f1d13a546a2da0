//! The system columns of PostgreSQL's heap that applications use.
//!
//! `ctid` tells rows apart that are otherwise equal, as when a migration deletes duplicates. Here it is the row's key, as a
//! `bytea`; [`types::packed::tid`] says how that compares with positions in pages.
//! `xmax` is asked for in the RETURNING of an upsert, where it is zero for an inserted row (`dml/insert/xmax.rs`).
//! For `xmin` see [`crate::catalog::xmin`].

use super::binder::{Binder, literal};
use super::names::fold;
use super::scope::{Relation, Scope, Typed};
use crate::catalog::xmin::XMIN;
use datafusion::logical_expr::{Expr, Operator};
use sqlparser::ast;
use std::ops::ControlFlow;
use types::packed::Value;
use types::packed::tid::{TID, Tid};
use types::{Error, Result, SqlState, SqlType};

const CTID: &str = "ctid";

/// Whether an expression is a column of this name, qualified or not.
pub(crate) fn is_column(expr: &ast::Expr, wanted: &str) -> bool {
    super::permission::last_name(expr)
        .is_some_and(|name| name.value.len() == wanted.len() && fold(name) == wanted)
}

pub(crate) fn names_ctid(syntax: &impl ast::Visit) -> bool {
    names_column(syntax, CTID)
}

/// Whether it names `ctid` or `tableoid`, which only queries give.
pub(crate) fn names_place(syntax: &impl ast::Visit) -> bool {
    syntax::walk::expressions(syntax, |expr| {
        match is_column(expr, CTID) || is_column(expr, super::TABLE_OID) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })
    .is_break()
}

pub(crate) fn names_column(syntax: &impl ast::Visit, name: &str) -> bool {
    syntax::walk::expressions(syntax, |expr| match is_column(expr, name) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    })
    .is_break()
}

impl Binder<'_> {
    /// Gives the tables that are bound from now on the system columns that this syntax names.
    pub(super) fn show_system_columns(&mut self, syntax: &impl ast::Visit) {
        let _ = syntax::walk::expressions(syntax, |expr| {
            self.shows_row_keys |= is_column(expr, CTID);
            self.shows_xmin |= is_column(expr, XMIN);
            ControlFlow::<()>::Continue(())
        });
    }

    /// The value of an expression that is the `ctid` of a stored table.
    pub(super) fn ctid(&mut self, expr: &ast::Expr, scope: &Scope<'_>) -> Result<Option<Typed>> {
        if !self.shows_row_keys || !is_column(expr, CTID) {
            return Ok(None);
        }
        let qualifier = match expr {
            ast::Expr::CompoundIdentifier(path) => path.iter().nth_back(1).map(fold),
            _ => None,
        };
        let has_own =
            |relation: &Relation| relation.columns.iter().any(|column| column.name == CTID);
        for level in std::iter::successors(Some(scope), |level| level.parent) {
            let named = level.relations.iter().filter(|relation| {
                qualifier
                    .as_ref()
                    .is_none_or(|name| *name == relation.alias)
            });
            let mut found = named.filter(|relation| relation.source.is_some() || has_own(relation));
            match (found.next(), found.next()) {
                (None, _) => {}
                (Some(one), None) if has_own(one) => break,
                (Some(one), None) if one.source.as_ref().is_some_and(|it| it.foreign.is_some()) => {
                    return Err(Error::unsupported("the ctid of a foreign table"));
                }
                (Some(one), None) => {
                    // A key tells the values of its columns.
                    for column in &one.columns {
                        self.permission.uses(&column.value.expr)?;
                    }
                    return Ok(Some(
                        scope
                            .qualified_column(None, &one.alias, super::ROW_KEY)?
                            .value,
                    ));
                }
                _ => {
                    return Err(Error::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        "column reference \"ctid\" is ambiguous",
                    ));
                }
            }
        }
        Ok(None)
    }

    /// An operand without a type is a `tid` if `value` is a `ctid`, or an array of them, as `shape` says. Clients send it as
    /// they got it, so it is read as `bytea` first.
    pub(super) fn beside_ctid(
        &mut self,
        value: &Typed,
        operand: Typed,
        shape: fn(SqlType) -> SqlType,
    ) -> Result<Typed> {
        if !operand.is_unknown() || value.ty.is_array() || !self.is_ctid(value) {
            return Ok(operand);
        }
        let bytes = self.coerce(operand, &shape(SqlType::Bytea), false)?;
        self.coerce(bytes, &shape(TID.sql_type()), false)
    }

    /// A comparison of a `ctid` with what may be a position. `None` for any other.
    pub(super) fn compare_ctid(
        &mut self,
        left: &Typed,
        operator: Operator,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let fits = |key: &Typed, other: &Typed| {
            key.ty == SqlType::Bytea
                && (TID.is(&other.ty) || other.is_unknown() && self.is_ctid(key))
        };
        if !fits(left, right) {
            return match operator.swap().filter(|_| fits(right, left)) {
                Some(swapped) => self.compare_ctid(right, swapped, left),
                None => Ok(None),
            };
        }
        let other = self.beside_ctid(left, right.clone(), |it| it)?;
        let (edge, beyond) = match operator {
            Operator::Gt | Operator::GtEq => (Tid::AFTER_ROWS, Operator::Gt),
            Operator::Lt | Operator::LtEq => (Tid::BEFORE_ROWS, Operator::Lt),
            _ => {
                let key = self.coerce(other, &SqlType::Bytea, false)?;
                return self.compare(left.clone(), operator, key).map(Some);
            }
        };
        let tid = TID.sql_type();
        let own = self.coerce(left.clone(), &tid, false)?;
        let mut test = self.compare(own, operator, other.clone())?;
        // This term reads no row, and so spares a range without rows the scan of the whole table.
        if !other.expr.is_volatile() && !other.expr.any_column_refs() {
            super::subexpressions::check_repeatable(&other.expr)?;
            let edge = Typed::new(literal(&edge.pack(), &tid)?, tid);
            test.expr = self.compare(edge, beyond, other)?.expr.and(test.expr);
        }
        Ok(Some(test))
    }

    /// Whether a value is some row's `ctid`, or an array of them. Its type does not tell.
    pub(super) fn is_ctid(&self, value: &Typed) -> bool {
        *value.ty.without_array() == SqlType::Bytea && self.hands_on_ctid(&value.expr)
    }

    fn hands_on_ctid(&self, expr: &Expr) -> bool {
        let is_named = |name: &str| name == super::ROW_KEY || self.ctid_columns.contains(name);
        let any = |values: &[Expr]| values.iter().any(|it| self.hands_on_ctid(it));
        match expr {
            Expr::Column(it) | Expr::OuterReferenceColumn(_, it) => is_named(&it.name),
            Expr::ScalarSubquery(it) => is_named(it.subquery.schema().field(0).name()),
            Expr::AggregateFunction(call) => any(&call.params.args),
            Expr::WindowFunction(call) => any(&call.params.args),
            Expr::ScalarFunction(call) => any(&call.args),
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, then)| then);
                results
                    .chain(&case.else_expr)
                    .any(|it| self.hands_on_ctid(it))
            }
            _ => false,
        }
    }
}
