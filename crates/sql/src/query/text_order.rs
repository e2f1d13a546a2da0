//! Where the order of plain texts shows, they are cast to the collation of their database's locale: see [`crate::catalog::locale`].

use super::binder::Binder;
use super::casts::{CastUdf, cast_expr};
use super::scope::Typed;
use crate::catalog::collations::DEFAULT_COLLATION;
use crate::catalog::locale::TextOrder;
use datafusion::logical_expr::{Expr, Operator};
use types::{Result, SqlType};

impl Binder<'_> {
    pub(super) fn text_order(&self) -> TextOrder {
        self.planner.catalog.text_order(self.planner.database)
    }

    /// That of a comparison. Equality needs none.
    pub(super) fn text_order_of(&self, operator: Operator) -> TextOrder {
        match operator {
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => self.text_order(),
            _ => TextOrder::default(),
        }
    }

    /// As [`Typed::ordered`], but a literal stays one.
    pub(super) fn operand_in(&mut self, order: TextOrder, value: Typed) -> Result<Typed> {
        match ordered_type(order, &value.ty) {
            Some(to) => self.coerce_built_in(value, &to, false),
            None => Ok(value),
        }
    }
}

impl Typed {
    /// What is sorted or compared in its place.
    pub(super) fn ordered(self, order: TextOrder) -> Typed {
        match ordered_type(order, &self.ty) {
            Some(to) => Typed::new(cast_expr(self.expr, &self.ty, &to, false), to),
            None => self,
        }
    }

    /// The plain value of a result that is made of [`Typed::ordered`] ones.
    pub(super) fn unordered(self) -> Typed {
        if self
            .ty
            .collation()
            .is_none_or(|it| it.oid != DEFAULT_COLLATION)
        {
            return self;
        }
        let to = self.ty.uncollated();
        Typed::new(cast_expr(self.expr, &self.ty, &to, false), to)
    }
}

impl CastUdf {
    /// If all that it does is to give a plain text an order: that order.
    pub(crate) fn text_order(&self) -> Option<TextOrder> {
        let order = TextOrder::of(&self.to);
        (!order.is_bytes() && ordered_type(order, &self.from)? == self.to).then_some(order)
    }
}

/// The value that an expression orders, and how.
pub(crate) fn ordered_value(expr: &Expr) -> (&Expr, TextOrder) {
    if let Expr::ScalarFunction(call) = expr
        && let Some(order) = CastUdf::of(&call.func).and_then(CastUdf::text_order)
    {
        return (&call.args[0], order);
    }
    (expr, TextOrder::default())
}

/// Without a length, so that the cast cannot fail.
pub(super) fn ordered_type(order: TextOrder, sql_type: &SqlType) -> Option<SqlType> {
    order.applied_to(&sql_type.without_typmod())
}
