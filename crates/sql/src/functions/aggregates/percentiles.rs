//! Percentiles of numbers and times. Unlike `collected` it keeps only the values, and does not sort them all for a few fractions.
//!
//! Its state has the lists of that module: the fractions once, the values, and nothing for ORDER BY.

use super::collected::list_of;
use super::grouped::listed_items;
use super::kind::Kind;
use crate::arrow_bridge::{datum_at, scalar_value};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::Accumulator;
use datafusion::scalar::ScalarValue;
use std::cell::RefCell;
use types::{Datum, SqlType};

/// For more fractions one sort is quicker than a selection for each.
const MAX_SELECTED: usize = 4;

#[derive(Debug)]
pub(super) struct Percentiles {
    pub kind: Kind,
    pub returns: SqlType,
    /// Of the lists of its state.
    pub types: Vec<(SqlType, DataType)>,
    pub descending: bool,
    pub fractions: Option<Datum>,
    pub values: Vec<Datum>,
    /// Of the values.
    pub bytes: usize,
}

impl Accumulator for Percentiles {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let read = |at: usize, row| datum_at(&arrays[at], row, &self.types[at].0).map_err(external);
        if self.fractions.is_none() && !arrays[0].is_empty() {
            self.fractions = Some(read(0, 0)?);
        }
        for row in 0..arrays[1].len() {
            let value = read(1, row)?;
            if !value.is_null() {
                self.bytes += value.memory_size();
                self.values.push(value);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(&listed_items(states))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let lists = [self.fractions.as_slice(), &self.values, &[]]
            .into_iter()
            .zip(&self.types);
        lists
            .map(|(values, (own, arrow))| list_of(values.iter(), own, arrow))
            .collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let count = self.values.len();
        let fractions = self
            .fractions
            .clone()
            .filter(|_| count > 0)
            .unwrap_or(Datum::Null);
        let is_sorted =
            matches!(&fractions, Datum::Array(all) if all.elements.len() > MAX_SELECTED);
        if is_sorted {
            self.values.sort_unstable_by(Datum::compare);
        }
        let values = RefCell::new(&mut self.values);
        let sorted = |at: usize| {
            let at = if self.descending { count - 1 - at } else { at };
            let mut values = values.borrow_mut();
            if !is_sorted {
                values.select_nth_unstable_by(at, Datum::compare);
            }
            Ok(values[at].clone())
        };
        let result = self
            .kind
            .percentiles(fractions, count, &sorted, &self.returns);
        scalar_value(&result.map_err(external)?, &self.returns).map_err(external)
    }

    fn size(&self) -> usize {
        let spare = self.values.capacity() - self.values.len();
        let fractions = self.fractions.as_ref().map_or(0, Datum::memory_size);
        size_of::<Self>()
            + size_of_val(&self.types[..])
            + spare * size_of::<Datum>()
            + fractions
            + self.bytes
    }
}
