//! Arrays of `char(n)`, whose elements are equal whatever blanks they end with.
//!
//! Values, keys and the terms of indexes have those blanks. So two arrays that meet are padded alike, to the greater of their declared
//! lengths: a column that has it stays as it is, and its indexes serve. A function that gives elements back must leave them alone. It
//! is given an array that knows its type, which one that was made of values does not.

use super::binder::{Binder, literal};
use super::comparisons::{function, padded};
use super::functions::FunctionUdf;
use super::scope::Typed;
use crate::functions::{ArgType, ReturnType, ScalarFunction};
use std::sync::Arc;
use types::{Array, Datum, Result, SqlType};

/// The `n` of `char(n)[]`, 0 if it has none.
pub(super) fn element_length(sql_type: &SqlType) -> Option<u32> {
    match sql_type {
        SqlType::Array(element) => match **element {
            SqlType::Char(length) => Some(length),
            _ => None,
        },
        _ => None,
    }
}

impl Binder<'_> {
    /// Two arrays that are compared as arrays of `char`.
    pub(super) fn padded_alike(&mut self, left: Typed, right: Typed) -> Result<(Typed, Typed)> {
        let length = element_length(&left.ty).max(element_length(&right.ty));
        let length = length.unwrap_or(0);
        Ok((
            self.padded_to(left, length)?,
            self.padded_to(right, length)?,
        ))
    }

    /// The arguments of a function of the registry that compares elements. `types`: those that it takes.
    pub(super) fn without_regard_to_blanks(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        types: &mut [SqlType],
    ) -> Result<Vec<Typed>> {
        if types.first().and_then(element_length).is_none() {
            return Ok(arguments);
        }
        match (name, arguments.as_mut_slice()) {
            ("op @>" | "op <@" | "op &&", [left, right]) => {
                (*left, *right) = self.padded_alike(left.clone(), right.clone())?;
                types.fill(left.ty.clone());
            }
            (
                "array_position" | "array_positions" | "array_remove" | "array_replace"
                | "array_sort",
                [array, ..],
            ) => {
                let own = self.coerce(array.clone(), &types[0], false)?;
                let call = FunctionUdf::new(typed().into(), vec![own.ty.clone()], own.ty.clone());
                *array = Typed::new(call.call(vec![own.expr]), own.ty);
            }
            _ => {}
        }
        Ok(arguments)
    }

    /// An array whose elements have this length, or more if they need it without their blanks.
    pub(super) fn padded_to(&mut self, array: Typed, length: u32) -> Result<Typed> {
        let wanted = SqlType::array_of(SqlType::Char(length));
        if length > 0 && array.ty == wanted {
            return Ok(array);
        }
        let array = self.coerce(array, &SqlType::array_of(SqlType::BPCHAR), false)?;
        let length = literal(&Datum::Int4(length as i32), &SqlType::Int4)?;
        let types = vec![array.ty, SqlType::Int4];
        let call = FunctionUdf::new(padding().into(), types, wanted.clone());
        Ok(Typed::new(call.call(vec![array.expr, length]), wanted))
    }
}

/// An array with each element as [`padded`] makes it.
fn padding() -> ScalarFunction {
    let arguments = vec![ArgType::AnyArray, ArgType::Exact(SqlType::Int4)];
    let returns = ReturnType::SameAs(0);
    function("padded elements", arguments, returns, true, |_, args| {
        let [Datum::Array(array), Datum::Int4(length)] = args else {
            return Ok(Datum::Null);
        };
        let mut array = Array::clone(array);
        for element in &mut array.elements {
            crate::cancel::check()?;
            if let Datum::Text(text) = element {
                *text = padded(text, *length).into();
            }
        }
        Ok(Datum::Array(Arc::new(array)))
    })
}

/// The same array, with `char` as the type of its elements.
fn typed() -> ScalarFunction {
    let (arguments, returns) = (vec![ArgType::AnyArray], ReturnType::SameAs(0));
    function("elements of char", arguments, returns, true, |_, args| {
        let [Datum::Array(array)] = args else {
            return Ok(Datum::Null);
        };
        Ok(Datum::Array(Arc::new(Array {
            element_type: SqlType::BPCHAR,
            ..Array::clone(array)
        })))
    })
}
