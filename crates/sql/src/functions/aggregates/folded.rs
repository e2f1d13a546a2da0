//! Aggregates that keep one small state per group and take rows in, and out again for moving frames.

use super::floats::FloatResult;
use super::fold::Fold;
use super::grouped::{kept_rows, states_of_rows};
use crate::arrow_bridge::{array_from_datums, arrow_type, datum_at, scalar_value};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;
use std::sync::Arc;
use types::SqlType;
use types::packed::vector::Precision;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Folded {
    name: String,
    pub kind: FoldKind,
    argument: SqlType,
    returns: SqlType,
    signature: Signature,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum FoldKind {
    NumericSum,
    IntervalSum,
    Least,
    Greatest,
    /// Variance, or its root; of a sample, or of a population.
    Spread {
        root: bool,
        sample: bool,
    },
    Floats(FloatResult),
    Vectors {
        is_mean: bool,
        precision: Precision,
    },
}

impl Folded {
    pub fn new(name: &str, kind: FoldKind, argument: SqlType, returns: SqlType) -> Self {
        Folded {
            name: name.into(),
            kind,
            argument,
            returns,
            signature: Signature::any(1, Volatility::Immutable),
        }
    }

    fn folder(&self, moving: bool) -> Box<dyn Accumulator> {
        Box::new(Folder {
            fold: Fold::new(self.kind, moving),
            argument: self.argument.clone(),
            state_types: self.state_types(),
            returns: self.returns.clone(),
        })
    }

    fn state_types(&self) -> Vec<SqlType> {
        match self.kind {
            FoldKind::Spread { .. } => vec![
                SqlType::Int8,
                SqlType::Numeric(None),
                SqlType::Numeric(None),
            ],
            FoldKind::Floats(_) => vec![SqlType::Int8, SqlType::Float8, SqlType::Float8],
            FoldKind::Vectors { .. } => vec![SqlType::Int8, SqlType::Bytea],
            _ => vec![self.returns.clone()],
        }
    }
}

impl AggregateUDFImpl for Folded {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(arrow_type(&self.returns))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> DfResult<Vec<FieldRef>> {
        Ok(self
            .state_types()
            .iter()
            .enumerate()
            .map(|(at, ty)| {
                let name = format_state_name(args.name, &format!("{at}"));
                Arc::new(Field::new(name, arrow_type(ty), true))
            })
            .collect())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        Ok(self.folder(false))
    }

    fn create_sliding_accumulator(&self, _: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        Ok(self.folder(true))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        _: AccumulatorArgs,
    ) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Folds::new(self)))
    }
}

#[derive(Debug)]
struct Folder {
    fold: Fold,
    argument: SqlType,
    state_types: Vec<SqlType>,
    returns: SqlType,
}

impl Accumulator for Folder {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let Some(array) = values.first() else {
            return Ok(());
        };
        for row in (0..array.len()).filter(|row| array.is_valid(*row)) {
            let value = datum_at(array, row, &self.argument).map_err(external)?;
            self.fold.add(value).map_err(external)?;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let Some(array) = values.first() else {
            return Ok(());
        };
        for row in (0..array.len()).filter(|row| array.is_valid(*row)) {
            let value = datum_at(array, row, &self.argument).map_err(external)?;
            self.fold.remove(&value).map_err(external)?;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        let rows = states.first().map_or(0, |array| array.len());
        for row in 0..rows {
            let mut state = Vec::with_capacity(states.len());
            for (array, ty) in states.iter().zip(&self.state_types) {
                state.push(datum_at(array, row, ty).map_err(external)?);
            }
            self.fold.merge(&state).map_err(external)?;
        }
        Ok(())
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let state = self.fold.state().map_err(external)?;
        state
            .iter()
            .zip(&self.state_types)
            .map(|(value, ty)| scalar_value(value, ty).map_err(external))
            .collect()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        // Some moving frames are folded anew for each row.
        crate::cancel::check().map_err(external)?;
        let result = self.fold.finish().map_err(external)?;
        scalar_value(&result, &self.returns).map_err(external)
    }

    fn size(&self) -> usize {
        size_of::<Folder>() + self.fold.memory_size()
    }
}

/// Of all groups of a step.
struct Folds {
    function: Folded,
    groups: Vec<Fold>,
    bytes: usize,
}

impl Folds {
    fn new(function: &Folded) -> Self {
        Folds {
            function: function.clone(),
            groups: Vec::new(),
            bytes: 0,
        }
    }

    fn grow(&mut self, group_count: usize) {
        self.groups.resize_with(group_count, || {
            let fold = Fold::new(self.function.kind, false);
            self.bytes += fold.memory_size();
            fold
        });
    }

    fn change(
        &mut self,
        group: usize,
        change: impl FnOnce(&mut Fold) -> types::Result<()>,
    ) -> DfResult<()> {
        let fold = &mut self.groups[group];
        self.bytes -= fold.memory_size();
        let done = change(fold);
        self.bytes += fold.memory_size();
        done.map_err(external)
    }

    fn take<T>(&mut self, emit: EmitTo, read: fn(&Fold) -> types::Result<T>) -> DfResult<Vec<T>> {
        let groups = emit.take_needed(&mut self.groups);
        self.bytes -= groups.iter().map(Fold::memory_size).sum::<usize>();
        groups
            .into_iter()
            .map(|it| read(&it).map_err(external))
            .collect()
    }
}

impl GroupsAccumulator for Folds {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> DfResult<()> {
        self.grow(group_count);
        for (row, group) in kept_rows(groups, filter).filter(|it| values[0].is_valid(it.0)) {
            let value = datum_at(&values[0], row, &self.function.argument).map_err(external)?;
            self.change(group, |fold| fold.add(value))?;
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> DfResult<()> {
        self.grow(group_count);
        let (types, mut state) = (self.function.state_types(), Vec::new());
        for (row, group) in groups.iter().enumerate() {
            state.clear();
            for (array, ty) in states.iter().zip(&types) {
                state.push(datum_at(array, row, ty).map_err(external)?);
            }
            self.change(*group, |fold| fold.merge(&state))?;
        }
        Ok(())
    }

    fn state(&mut self, emit: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let (states, types) = (self.take(emit, Fold::state)?, self.function.state_types());
        let column = |(at, ty): (usize, &SqlType)| {
            array_from_datums(states.iter().map(|it| &it[at]), ty).map_err(external)
        };
        types.iter().enumerate().map(column).collect()
    }

    fn evaluate(&mut self, emit: EmitTo) -> DfResult<ArrayRef> {
        let results = self.take(emit, Fold::finish)?;
        array_from_datums(results.iter(), &self.function.returns).map_err(external)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        states_of_rows(Folds::new(&self.function), values, filter)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Fold>() + self.bytes
    }
}
