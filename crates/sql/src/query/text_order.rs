//! Where the order of plain texts shows, they are cast to the collation of their database's locale: see [`crate::catalog::locale`].

use super::binder::Binder;
use super::casts::{CastUdf, cast_expr};
use super::scope::Typed;
use crate::catalog::locale::TextOrder;
use datafusion::logical_expr::{Expr, Operator};
use types::{CompositeType, Result, SqlType};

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

    /// The plain value of a result that is made of [`Typed::ordered`] ones, which were of the type `plain`.
    pub(super) fn unordered(self, plain: &SqlType) -> Typed {
        let to = match (self.ty.without_array(), plain.without_array()) {
            (SqlType::Composite(_), record @ SqlType::Composite(_)) => {
                shaped_as(&self.ty, record.clone())
            }
            (own, _) if !TextOrder::of(own).is_bytes() => self.ty.uncollated(),
            _ => return self,
        };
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

/// Without a length, so that the cast cannot fail. Records become anonymous ones.
pub(super) fn ordered_type(order: TextOrder, sql_type: &SqlType) -> Option<SqlType> {
    if order.is_bytes() {
        return None;
    }
    let SqlType::Composite(record) = sql_type.without_array() else {
        return order.applied_to(&sql_type.without_typmod());
    };
    let mut fields = record.fields().to_vec();
    for (_, field) in &mut fields {
        if let Some(ordered) = ordered_type(order, field) {
            *field = ordered;
        }
    }
    (fields != record.fields()).then(|| {
        shaped_as(
            sql_type,
            SqlType::Composite(CompositeType::anonymous(fields)),
        )
    })
}

/// Records of two types as they are compared. A field must not get a collation on one side alone.
pub(super) fn ordered_records(order: TextOrder, sides: [Typed; 2]) -> [Typed; 2] {
    match sides.each_ref().map(|it| ordered_type(order, &it.ty)) {
        [Some(left), Some(right)] if collate_alike(&left, &right) => {
            sides.map(|it| it.ordered(order))
        }
        _ => sides,
    }
}

fn collate_alike(a: &SqlType, b: &SqlType) -> bool {
    match (a.without_array(), b.without_array()) {
        (SqlType::Composite(a), SqlType::Composite(b)) => {
            (a.field_types().zip(b.field_types())).all(|(a, b)| collate_alike(a, b))
        }
        (SqlType::Composite(_), _) | (_, SqlType::Composite(_)) => false,
        _ => a.collation() == b.collation(),
    }
}

/// An array of `element` if `model` is one.
fn shaped_as(model: &SqlType, element: SqlType) -> SqlType {
    match model.is_array() {
        true => SqlType::array_of(element),
        false => element,
    }
}
