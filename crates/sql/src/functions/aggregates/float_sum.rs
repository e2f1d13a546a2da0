//! `sum` and `avg` of floats in DataFusion. Its own go on with infinity where the sum overflows.
//!
//! The state of a part is its sum and the number of its values.

use super::floats::checked_sum;
use super::grouped::{kept_rows, states_of_rows};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use std::sync::Arc;

/// Of `float8`, without DISTINCT, and not over a window.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct FloatSum {
    is_mean: bool,
    signature: Signature,
}

impl FloatSum {
    pub fn new(is_mean: bool) -> FloatSum {
        let signature = Signature::any(1, Volatility::Immutable);
        FloatSum { is_mean, signature }
    }
}

impl AggregateUDFImpl for FloatSum {
    fn name(&self) -> &str {
        if self.is_mean { "avg" } else { "sum" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn state_fields(&self, call: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |part, ty| Arc::new(Field::new(format_state_name(call.name, part), ty, true));
        Ok(vec![
            field("sum", DataType::Float64),
            field("count", DataType::Int64),
        ])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let (sum, is_mean) = (Sum::EMPTY, self.is_mean);
        Ok(Box::new(Total { sum, is_mean }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(self.is_mean)))
    }
}

#[derive(Clone, Copy, Debug)]
struct Sum {
    value: f64,
    count: i64,
}

impl Sum {
    /// Only a negative zero leaves every value as it is.
    const EMPTY: Sum = Sum {
        value: -0.0,
        count: 0,
    };

    #[inline]
    fn add(&mut self, value: f64, count: i64) -> Result<()> {
        self.value = checked_sum(self.value, value).map_err(external)?;
        self.count += count;
        Ok(())
    }

    /// As in PostgreSQL, the sum of a mean begins with a positive zero.
    fn result(self, is_mean: bool) -> Option<f64> {
        (self.count > 0).then(|| match is_mean {
            true => (0.0 + self.value) / self.count as f64,
            false => self.value,
        })
    }
}

/// The sums and counts of parts.
fn parts(states: &[ArrayRef]) -> impl Iterator<Item = (&f64, &i64)> {
    let sums = states[0].as_primitive::<Float64Type>().values();
    sums.iter()
        .zip(states[1].as_primitive::<Int64Type>().values())
}

/// Of a step without groups.
#[derive(Debug)]
struct Total {
    sum: Sum,
    is_mean: bool,
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values[0].as_primitive::<Float64Type>();
        let add = |sum, value| sum + value;
        let sum: f64 = match values.null_count() {
            0 => values.values().iter().copied().fold(self.sum.value, add),
            _ => values.iter().flatten().fold(self.sum.value, add),
        };
        // A sum that has overflowed is never finite again, so only such a batch is checked value by value.
        if !sum.is_finite() {
            return values
                .iter()
                .flatten()
                .try_for_each(|it| self.sum.add(it, 1));
        }
        self.sum.value = sum;
        self.sum.count += (values.len() - values.null_count()) as i64;
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        parts(states).try_for_each(|(value, count)| self.sum.add(*value, *count))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.sum.value.into(), self.sum.count.into()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.sum.result(self.is_mean)))
    }

    fn size(&self) -> usize {
        size_of::<Total>()
    }
}

/// Of all groups of a step.
struct Groups {
    sums: Vec<Sum>,
    is_mean: bool,
}

impl Groups {
    fn new(is_mean: bool) -> Groups {
        let sums = Vec::new();
        Groups { sums, is_mean }
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.sums.resize(group_count, Sum::EMPTY);
        let values = values[0].as_primitive::<Float64Type>();
        for (row, group) in kept_rows(groups, filter).filter(|it| values.is_valid(it.0)) {
            self.sums[group].add(values.value(row), 1)?;
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.sums.resize(group_count, Sum::EMPTY);
        let mut parts = parts(states).zip(groups);
        parts.try_for_each(|((value, count), group)| self.sums[*group].add(*value, *count))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let sums = emit.take_needed(&mut self.sums);
        Ok(vec![
            Arc::new(Float64Array::from_iter_values(
                sums.iter().map(|it| it.value),
            )),
            Arc::new(Int64Array::from_iter_values(sums.iter().map(|it| it.count))),
        ])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let sums = emit.take_needed(&mut self.sums).into_iter();
        Ok(Arc::new(Float64Array::from_iter(
            sums.map(|it| it.result(self.is_mean)),
        )))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        states_of_rows(Groups::new(self.is_mean), values, filter)
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<Sum>()
    }
}
