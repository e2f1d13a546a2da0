//! Casts that users made. They go before the built-in conversions through text, and count where those would be asked for.

use super::Planner;
use super::binder::{Binder, literal, placeholder};
use super::casts::{CastUdf, cast_expr};
use super::coerce::{CastContext, can_cast, comparison_type};
use super::overload::{Chosen, choose_with};
use super::routine_calls::without_rows;
use super::scope::Typed;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::lesser::Cast;
use crate::catalog::row_types::relation_of_rows;
use crate::direct::Scalar;
use crate::functions::ScalarFunction;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

/// A user's cast as an expression of its one parameter.
pub struct Conversion(pub Scalar);

impl std::fmt::Debug for Conversion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a cast of a user")
    }
}

impl Planner<'_> {
    /// The user's cast that assigns the column of a query, whose rows are converted one by one afterwards.
    pub fn user_assignment(&self, from: &SqlType, to: &SqlType) -> Result<Option<CastUdf>> {
        let mut binder = Binder::new(self, vec![Some(from.clone())]);
        if binder
            .user_cast(from, to, CastContext::Assignment)
            .is_none()
        {
            return Ok(None);
        }
        let value = binder.coerce(placeholder(1, from.clone()), to, false)?;
        let body = without_rows(&value.expr).filter(|it| !it.waits()).ok_or_else(|| {
            Error::unsupported("assigning a query's column by a cast whose function is not one expression of SQL")
                .hint("Write the cast in the query.")
        })?;
        let mut cast = CastUdf::new(from.clone(), to.clone(), false);
        cast.conversion = Some(Arc::new(Conversion(body)));
        Ok(Some(cast))
    }
}

impl<'p> Binder<'p> {
    /// Whether `context` allows the conversion, by a built-in cast or a user's.
    pub(super) fn can_cast(&self, from: &SqlType, to: &SqlType, context: CastContext) -> bool {
        can_cast(from, to, context)
            || self.user_cast(from, to, context).is_some()
            || self.is_typed_row(from, to)
            || self.is_row_below(from, to)
    }

    /// Whether both are row types of tables, and the first is a partition of the second or inherits from it, at any distance.
    pub(super) fn is_row_below(&self, from: &SqlType, to: &SqlType) -> bool {
        let catalog = self.planner.catalog;
        let table = |of: &SqlType| catalog.table(relation_of_rows(of).filter(|_| of.is_record())?);
        let (Some(child), Some(parent)) = (table(from), table(to)) else {
            return false;
        };
        let (mut left, mut seen) = (vec![child], BTreeSet::new());
        while let Some(next) = left.pop() {
            let above = catalog
                .with_ancestors(next)
                .skip(1)
                .take(1)
                .chain(catalog.parents(next));
            left.extend(above.filter(|it| seen.insert(it.oid)));
        }
        seen.contains(&parent.oid)
    }

    /// Whether it is the row type of a table OF that type, for whose values its rows may stand.
    pub(super) fn is_typed_row(&self, from: &SqlType, to: &SqlType) -> bool {
        let of_type = || self.planner.catalog.table(relation_of_rows(from)?)?.of_type;
        from.is_record() && of_type() == Some(to.oid())
    }

    /// [`super::overload::choose`] with the implicit casts of users.
    pub(super) fn choose<'a>(
        &self,
        overloads: &'a [ScalarFunction],
        arguments: &[SqlType],
        is_operator: bool,
    ) -> Result<Option<Chosen<'a>>> {
        let converts =
            |from: &SqlType, to: &SqlType| self.can_cast(from, to, CastContext::Implicit);
        choose_with(overloads, arguments, is_operator, &converts)
    }

    /// With its object id.
    pub(super) fn user_cast(
        &self,
        from: &SqlType,
        to: &SqlType,
        context: CastContext,
    ) -> Option<(ObjectId, &'p Cast)> {
        self.lesser.iter().find_map(|own| {
            let cast = own.cast().filter(|it| it.context <= context)?;
            ((cast.source_type, cast.target_type) == (from.oid(), to.oid()))
                .then_some((own.oid, cast))
        })
    }

    pub(super) fn apply_cast(
        &mut self,
        (oid, cast): (ObjectId, &Cast),
        value: Typed,
        to: &SqlType,
        explicit: bool,
    ) -> Result<Typed> {
        let is_bound = self.is_in_view_or_policy();
        if let Some(calls) = self.planner.surrounding.calls.filter(|_| !is_bound) {
            calls.lock().casts.insert(oid);
        }
        let plain = to.uncollated().without_typmod();
        let converted = match cast.function {
            Some(function) => {
                let modifier = literal(&Datum::Int4(to.typmod()), &SqlType::Int4)?;
                let arguments = vec![
                    value,
                    Typed::new(modifier, SqlType::Int4),
                    Typed::new(
                        literal(&Datum::Bool(explicit), &SqlType::Bool)?,
                        SqlType::Bool,
                    ),
                ];
                self.call_by_oid(function, arguments)?
            }
            None => {
                let text = self.coerce_built_in(value, &SqlType::Text, true)?;
                match plain.is_string() {
                    true => text,
                    false => Typed::new(cast_expr(text.expr, &text.ty, &plain, true), plain),
                }
            }
        };
        self.coerce_built_in(converted, to, explicit)
    }

    /// The sides of a comparison, one of them converted by a user's implicit cast so that they have a type in common. As in
    /// PostgreSQL, none leads to a type that has only the comparisons of its kind, such as an enum.
    pub(super) fn made_comparable(&mut self, sides: [&Typed; 2]) -> Result<Option<[Typed; 2]>> {
        let lesser = self.lesser;
        let implicit = lesser.iter().filter_map(|own| own.cast());
        for cast in implicit.filter(|it| it.context == CastContext::Implicit) {
            let to = SqlType::from_oid(cast.target_type)
                .filter(|it| !matches!(it.category(), 'A' | 'R'));
            let (Some(to), Some(at)) = (
                to,
                sides.iter().position(|it| it.ty.oid() == cast.source_type),
            ) else {
                continue;
            };
            if comparison_type(&to, &sides[1 - at].ty).is_some() {
                let mut both = sides.map(Typed::clone);
                both[at] = self.coerce(sides[at].clone(), &to, false)?;
                return Ok(Some(both));
            }
        }
        Ok(None)
    }
}
