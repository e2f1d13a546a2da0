//! `SET a[1] = v`: the parser makes it `SET a = `[`syntax::WITH_ELEMENT`]`(a, v, 1)`, which is bound here.

use super::binder::Binder;
use super::scope::Typed;
use crate::functions::forms::{WITH_ELEMENT, WITH_MEMBER, WITH_PAIR, WITH_SLICE};
use types::cast::CastContext;
use types::{Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub(super) fn with_element(&mut self, arguments: Vec<Typed>) -> Result<Typed> {
        let mut arguments = arguments.into_iter();
        let (Some(whole), Some(value)) = (arguments.next(), arguments.next()) else {
            return Err(Error::internal("an assignment without a value"));
        };
        if whole.ty == SqlType::Jsonb {
            let mut all = vec![whole, self.assigned(value, &SqlType::Jsonb)?];
            for step in arguments {
                let ty = if step.ty.is_integer() {
                    SqlType::Int4
                } else {
                    SqlType::Text
                };
                all.push(self.assigned(step, &ty)?);
            }
            return self.call(WITH_MEMBER, all);
        }
        if types::packed::hstore::HSTORE.is(&whole.ty) {
            let (Some(key), None) = (arguments.next(), arguments.next()) else {
                let message = "hstore allows only one subscript";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            };
            let key = self.assigned(key, &SqlType::Text)?;
            let value = self.assigned(value, &SqlType::Text)?;
            return self.call(WITH_PAIR, vec![whole, key, value]);
        }
        let element = whole
            .ty
            .element_type()
            .ok_or_else(|| super::array_expressions::not_subscripted(&whole.ty))?;
        // In an array, which has the type of a NULL too.
        let value = self.assigned(value, &element)?;
        let mut all = vec![whole, self.make_array(vec![value], element)?];
        for subscript in arguments {
            all.push(self.assigned(subscript, &SqlType::Int4)?);
        }
        self.call(WITH_ELEMENT, all)
    }

    pub(super) fn with_slice(&mut self, arguments: Vec<Typed>) -> Result<Typed> {
        let array = match arguments.first().map(|whole| &whole.ty) {
            Some(array @ SqlType::Array(_)) => array.clone(),
            other => return Err(not_sliced(other.unwrap_or(&SqlType::Unknown))),
        };
        let mut all = Vec::with_capacity(arguments.len());
        for (at, argument) in arguments.into_iter().enumerate() {
            all.push(self.assigned(argument, if at < 2 { &array } else { &SqlType::Int4 })?);
        }
        self.call(WITH_SLICE, all)
    }

    fn assigned(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        if !self.can_cast(&value.ty, to, CastContext::Assignment) {
            let (to, own) = (to.bare_name(), value.ty.bare_name());
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "subscripted assignment requires type {to} but expression is of type {own}"
                ),
            ));
        }
        self.coerce(value, to, false)
    }
}

/// The error of an assignment to a slice of a value that is no array.
pub(crate) fn not_sliced(of: &SqlType) -> Error {
    match of {
        SqlType::Jsonb => Error::new(
            SqlState::DATATYPE_MISMATCH,
            "jsonb subscript does not support slices",
        ),
        other => super::array_expressions::not_subscripted(other),
    }
}
