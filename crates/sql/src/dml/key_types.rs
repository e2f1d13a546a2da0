//! Foreign keys between types whose values are stored differently: from an integer to `numeric`, between `char` and other
//! texts, between `date` and `timestamp`, between texts of different deterministic collations.
//!
//! A value is looked for as the one value of the other type that equals it. There may be none, as for 1.5 among integers.

use crate::catalog::descriptor::{ForeignKey, Table};
use crate::functions::comparison::same;
use std::borrow::Cow;
use types::cast::{CastContext, cast};
use types::text::FormatContext;
use types::{Datum, Result, SqlType};

/// Whether a foreign key may lead from one type to the other, by converting values.
pub fn are_converted(child: &SqlType, parent: &SqlType) -> bool {
    use SqlType::{Char, Date, Int2, Int4, Int8, Numeric, Text, Timestamp, Varchar};
    matches!(
        (child, parent),
        (Int2 | Int4 | Int8, Numeric(_))
            | (Char(_), Text | Varchar(_))
            | (Text | Varchar(_), Char(_))
            | (Date, Timestamp(_))
            | (Timestamp(_), Date)
    ) || child.collation() != parent.collation()
        && is_equal_by_bytes(child)
        && is_equal_by_bytes(parent)
}

fn is_equal_by_bytes(sql_type: &SqlType) -> bool {
    matches!(sql_type.uncollated(), SqlType::Text | SqlType::Varchar(_))
        && sql_type.collation().is_none_or(|it| it.is_deterministic)
}

/// What ON UPDATE CASCADE gives a child's column. Types that compare as they are may still differ in width, length or scale.
pub fn cascaded(value: Datum, child: &SqlType, parent: &SqlType) -> Result<Datum> {
    match child == parent {
        true => Ok(value),
        false => assigned(value, parent, child),
    }
}

/// A foreign key with its tables.
#[derive(Clone, Copy)]
pub struct Link<'t> {
    pub key: &'t ForeignKey,
    pub child: &'t Table,
    pub parent: &'t Table,
}

impl<'t> Link<'t> {
    /// Of each column: the child's and the parent's.
    pub fn types(self) -> impl Iterator<Item = (&'t SqlType, &'t SqlType)> {
        let pairs = self.key.columns.iter().zip(&self.key.referenced_columns);
        pairs.map(move |(own, other)| {
            (
                &self.child.columns[*own].sql_type,
                &self.parent.columns[*other].sql_type,
            )
        })
    }

    /// Whether [`Datum::compare`] tells which of a child's values equal a parent's, as they are.
    pub fn compares_plainly(self) -> bool {
        let is_integer = |it: &SqlType| matches!(it, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
        let is_text = |it: &SqlType| matches!(it, SqlType::Text | SqlType::Varchar(_));
        self.types().all(|(child, parent)| {
            is_integer(child) && is_integer(parent)
                || is_text(child) && is_text(parent)
                || child == parent && matches!(child, SqlType::Uuid | SqlType::Date)
        })
    }

    pub fn converts(self) -> bool {
        self.types()
            .any(|(child, parent)| are_converted(child, parent))
    }

    /// A child's values as its parent has them. `None`: no parent can.
    pub fn in_parent(self, values: &[Datum]) -> Option<Cow<'_, [Datum]>> {
        self.converted(values, true)
    }

    /// A parent's values as its children have them. `None`: no child can.
    pub fn in_child(self, values: &[Datum]) -> Option<Cow<'_, [Datum]>> {
        self.converted(values, false)
    }

    fn converted(self, values: &[Datum], upwards: bool) -> Option<Cow<'_, [Datum]>> {
        if !self.converts() {
            return Some(Cow::Borrowed(values));
        }
        let one = |((child, parent), value): ((&SqlType, &SqlType), &Datum)| {
            if !are_converted(child, parent) {
                return Some(value.clone());
            }
            let (from, to) = if upwards {
                (child, parent)
            } else {
                (parent, child)
            };
            let other = assigned(value.clone(), from, to).ok()?;
            let back = assigned(other.clone(), to, from).ok()?;
            // Values are compared as the parent's are.
            same(value, &back, matches!(parent, SqlType::Char(_))).then_some(other)
        };
        let values: Option<Vec<Datum>> = self.types().zip(values).map(one).collect();
        values.map(Cow::Owned)
    }
}

/// None of these casts depends on a session's settings.
fn assigned(value: Datum, from: &SqlType, to: &SqlType) -> Result<Datum> {
    cast(
        value,
        from,
        to,
        CastContext::Assignment,
        &FormatContext::default(),
    )
}
