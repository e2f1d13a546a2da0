//! Variables of a row type whose columns change during the call, as they do in a migration.
//!
//! Plans are made for the types of their variables, so such a call goes on with a copy of its [`Compiled`] that has no plans yet.

use super::frame::{Compiled, Frame};
use super::machine::Machine;
use std::sync::OnceLock;
use types::{CompositeType, Datum, Error, Result, SqlState, SqlType};

/// The copies of one call. Each stays until the call ends: its loops and its present instruction borrow from earlier ones.
#[derive(Default)]
pub(super) struct Copies(OnceLock<Box<(Compiled, Copies)>>);

impl Frame<'_> {
    /// After a statement that has run under another edition of the catalog. A variable whose value cannot be cast stays as it is: it
    /// may never be read again.
    #[cold]
    pub(super) fn follow_row_types(&mut self) {
        self.types_edition = self.basis.edition;
        let (code, mut changed) = (self.code, Vec::new());
        for (id, declared) in code.types.iter().enumerate() {
            if let SqlType::Composite(known) = declared
                && let Some(present) = self.present(known).filter(|it| it != known)
                && code.domains.iter().all(|(own, _)| *own != id)
                && let Ok(value) = self.by_attribute_numbers(&self.values[id], &present)
            {
                changed.push((id, present, value));
            }
        }
        if changed.is_empty() {
            return;
        }
        let mut copy = code.without_plans();
        for (id, present, value) in changed {
            (copy.types[id], self.values[id]) = (SqlType::Composite(present), value);
        }
        let last = &**(self.copies.0).get_or_init(|| Box::new((copy, Copies::default())));
        (self.machine.code, self.copies) = (&last.0, &last.1);
    }
}

impl Machine<'_> {
    fn present(&self, known: &CompositeType) -> Option<CompositeType> {
        match self.ctx.catalog.sql_type(known.oid(), -1)? {
            SqlType::Composite(present) => Some(present),
            _ => None,
        }
    }

    /// New fields are NULL.
    fn by_attribute_numbers(&self, value: &Datum, to: &CompositeType) -> Result<Datum> {
        let Datum::Record(record) = value else {
            return Ok(Datum::Null);
        };
        let from = &record.row_type;
        let values = to.numbers().iter().zip(to.field_types());
        let values = values.map(|(number, to)| match from.numbers().binary_search(number) {
            Ok(at) => self.convert(record.values[at].clone(), &from.fields()[at].1, to),
            Err(_) => Ok(Datum::Null),
        });
        Ok(to.record(values.collect::<Result<_>>()?))
    }

    /// For a row type that has not followed its table: that of the result, or of an element or field. After DROP COLUMN its fields
    /// would get the values of other columns, and after ALTER COLUMN TYPE values that are rounded or cut.
    pub(super) fn require_same_fields(&self, known: &CompositeType) -> Result<()> {
        let begins_alike = |present: CompositeType| {
            let types = present.field_types().take(known.fields().len());
            present.numbers().starts_with(known.numbers()) && types.eq(known.field_types())
        };
        if self.basis.edition == self.code.edition || self.present(known).is_none_or(begins_alike) {
            return Ok(());
        }
        let name = known.name();
        let message = format!("the columns of {name} have changed since the routine was called");
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint("Call the routine again."))
    }
}
