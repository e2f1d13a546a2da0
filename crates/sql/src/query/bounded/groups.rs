//! Compact states for two of DataFusion's aggregates under GROUP BY.
//!
//! Its `first_value`, which shows the keys of groups and the rows of DISTINCT ON, counts a whole batch for each array that it keeps.
//! Its `count(DISTINCT …)` of strings takes kilobytes for each group. Here a group keeps its values as bytes, in Arrow's row format.
//!
//! The states that pass between steps and nodes are those of DataFusion.

use super::Plan;
use crate::functions::aggregates::grouped::{kept_rows, listed_rows, lists, states_of_rows};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, new_null_array,
};
use datafusion::arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::functions_aggregate::count::Count;
use datafusion::functions_aggregate::first_last::FirstValue;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::scalar::ScalarValue;
use rustc_hash::FxHashSet;
use std::sync::Arc;

type Call = Arc<AggregateFunctionExpr>;
type Value = Box<[u8]>;

/// The step with such states wherever they serve.
pub(super) fn instead_of(step: &AggregateExec) -> Result<Plan> {
    let calls = step
        .aggr_expr()
        .iter()
        .map(|call| compact(call, step.input_schema()));
    Ok(Arc::new(
        step.with_new_aggr_exprs(calls.collect::<Result<Vec<_>>>()?),
    ))
}

fn compact(call: &Call, schema: SchemaRef) -> Result<Call> {
    use DataType as T;
    let function = call.fun().inner();
    let counts = function.downcast_ref::<Count>().is_some() && call.is_distinct();
    let picks = function.downcast_ref::<FirstValue>().is_some()
        && call.order_bys().is_empty()
        && !call.ignore_nulls();
    let arguments = call.expressions();
    let value_type = match &arguments[..] {
        [value] if counts || picks => value.data_type(&schema)?,
        _ => return Ok(Arc::clone(call)),
    };
    let is_string = matches!(
        value_type,
        T::Utf8 | T::LargeUtf8 | T::Utf8View | T::Binary | T::LargeBinary | T::BinaryView
    );
    if counts && !is_string || !RowConverter::supports_fields(&[SortField::new(value_type.clone())])
    {
        return Ok(Arc::clone(call));
    }
    let function = AggregateUDF::new_from_impl(Compact {
        plain: call.fun().clone(),
        result: call.field(),
        value_type,
    });
    AggregateExprBuilder::new(Arc::new(function), arguments)
        .schema(schema)
        .alias(call.name())
        .human_display(call.human_display().unwrap_or_default())
        .human_display_alias(call.human_display_alias().unwrap_or_default())
        .with_distinct(counts)
        .build()
        .map(Arc::new)
}

/// Differs from `plain` only in how it keeps groups.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Compact {
    plain: AggregateUDF,
    result: FieldRef,
    value_type: DataType,
}

impl AggregateUDFImpl for Compact {
    fn name(&self) -> &str {
        self.plain.name()
    }

    fn signature(&self) -> &Signature {
        self.plain.signature()
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn is_nullable(&self) -> bool {
        self.plain.is_nullable()
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.plain.default_value(data_type)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.plain.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.plain.accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let format = RowConverter::new(vec![SortField::new(self.value_type.clone())])?;
        if args.is_distinct {
            return Ok(Box::new(DistinctValues::new(Arc::new(format))));
        }
        let nulls = format.convert_columns(&[new_null_array(&self.value_type, 1)])?;
        let null = nulls.row(0).data().into();
        Ok(Box::new(FirstValues {
            format,
            null,
            groups: Vec::new(),
            bytes: 0,
        }))
    }
}

fn column<'v>(format: &RowConverter, values: impl Iterator<Item = &'v Value>) -> Result<ArrayRef> {
    let parser = format.parser();
    let mut columns = format.convert_rows(values.map(|it| parser.parse(it)))?;
    Ok(columns.remove(0))
}

/// Its state is the value, and whether the group has had a row.
struct FirstValues {
    format: RowConverter,
    null: Value,
    groups: Vec<Option<Value>>,
    bytes: usize,
}

impl GroupsAccumulator for FirstValues {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.groups.resize(group_count, None);
        if groups.iter().all(|group| self.groups[*group].is_some()) {
            return Ok(());
        }
        let encoded = self.format.convert_columns(&values[..1])?;
        for (row, group) in kept_rows(groups, filter) {
            if self.groups[group].is_none() {
                let value = encoded.row(row).data();
                self.bytes += value.len();
                self.groups[group] = Some(value.into());
            }
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.update_batch(states, groups, Some(states[1].as_boolean()), group_count)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = emit.take_needed(&mut self.groups);
        self.bytes -= groups.iter().flatten().map(|it| it.len()).sum::<usize>();
        let values = groups.iter().map(|it| it.as_ref().unwrap_or(&self.null));
        let has_row = BooleanArray::from(Vec::from_iter(groups.iter().map(Option::is_some)));
        Ok(vec![column(&self.format, values)?, Arc::new(has_row)])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        Ok(self.state(emit)?.remove(0))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let has_row = match filter {
            Some(filter) => filter.iter().map(|it| it == Some(true)).collect(),
            None => vec![true; values[0].len()],
        };
        Ok(vec![
            Arc::clone(&values[0]),
            Arc::new(BooleanArray::from(has_row)),
        ])
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Option<Value>>() + self.bytes
    }
}

/// Its state is the list of a group's values.
struct DistinctValues {
    format: Arc<RowConverter>,
    groups: Vec<FxHashSet<Value>>,
    bytes: usize,
}

/// What a value takes in a set beside its own bytes: its slot, and spare ones.
const ENTRY_BYTES: usize = 3 * size_of::<Value>();

impl DistinctValues {
    fn new(format: Arc<RowConverter>) -> Self {
        DistinctValues {
            format,
            groups: Vec::new(),
            bytes: 0,
        }
    }

    fn add(
        &mut self,
        values: &ArrayRef,
        rows: impl Iterator<Item = (usize, usize)>,
        group_count: usize,
    ) -> Result<()> {
        self.groups.resize_with(group_count, FxHashSet::default);
        let encoded = self.format.convert_columns(std::slice::from_ref(values))?;
        for (row, group) in rows {
            let value = encoded.row(row).data();
            if values.is_valid(row) && !self.groups[group].contains(value) {
                self.bytes += ENTRY_BYTES + value.len();
                self.groups[group].insert(value.into());
            }
        }
        Ok(())
    }

    fn take(&mut self, emit: EmitTo) -> Vec<FxHashSet<Value>> {
        let groups = emit.take_needed(&mut self.groups);
        let values = groups.iter().flatten();
        self.bytes -= values.map(|it| ENTRY_BYTES + it.len()).sum::<usize>();
        groups
    }
}

impl GroupsAccumulator for DistinctValues {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.add(&values[0], kept_rows(groups, filter), group_count)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        let (values, rows) = listed_rows(states, groups);
        self.add(&values[0], rows, group_count)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = self.take(emit);
        let values = column(&self.format, groups.iter().flatten())?;
        Ok(vec![Arc::new(lists(
            values,
            groups.iter().map(FxHashSet::len),
        )?)])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let counts = self.take(emit).into_iter().map(|it| it.len() as i64);
        Ok(Arc::new(Int64Array::from_iter_values(counts)))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        states_of_rows(
            DistinctValues::new(Arc::clone(&self.format)),
            values,
            filter,
        )
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<FxHashSet<Value>>() + self.bytes
    }
}
