//! `sum` of floats in DataFusion. Its own goes on with infinity where the sum overflows.
//!
//! The state of a part is its sum, so parts are merged as values are added.

use super::floats::checked_sum;
use super::grouped::{kept_rows, states_of_rows};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use std::sync::Arc;

/// Of `float8`, without DISTINCT, and not over a window.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct FloatSum(Signature);

impl Default for FloatSum {
    fn default() -> Self {
        FloatSum(Signature::any(1, Volatility::Immutable))
    }
}

impl AggregateUDFImpl for FloatSum {
    fn name(&self) -> &str {
        "sum"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Sum::default()))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Sums::default()))
    }
}

/// `None`: of no value.
#[derive(Clone, Copy, Debug, Default)]
struct Sum(Option<f64>);

impl Sum {
    #[inline]
    fn add(&mut self, value: f64) -> Result<()> {
        self.0 = Some(match self.0 {
            Some(sum) => checked_sum(sum, value).map_err(external)?,
            None => value,
        });
        Ok(())
    }
}

impl Accumulator for Sum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let mut sum = *self;
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            sum.add(value)?;
        }
        *self = sum;
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.0))
    }

    fn size(&self) -> usize {
        size_of::<Sum>()
    }
}

/// Of all groups of a step.
#[derive(Default)]
struct Sums(Vec<Sum>);

impl GroupsAccumulator for Sums {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.0.resize(group_count, Sum::default());
        let values = values[0].as_primitive::<Float64Type>();
        for (row, group) in kept_rows(groups, filter).filter(|it| values.is_valid(it.0)) {
            self.0[group].add(values.value(row))?;
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.update_batch(states, groups, None, group_count)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit)?])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let sums = emit.take_needed(&mut self.0).into_iter();
        Ok(Arc::new(Float64Array::from_iter(sums.map(|it| it.0))))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        states_of_rows(Sums::default(), values, filter)
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<Sum>()
    }
}
