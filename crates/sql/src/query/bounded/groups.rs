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
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::functions_aggregate::count::Count;
use datafusion::functions_aggregate::first_last::FirstValue;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature,
};
use datafusion::physical_expr::PhysicalSortExpr;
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
    let picks = function.downcast_ref::<FirstValue>().is_some() && !call.ignore_nulls();
    let arguments = call.expressions();
    let value_type = match &arguments[..] {
        [value] if counts || picks => value.data_type(&schema)?,
        _ => return Ok(Arc::clone(call)),
    };
    let is_string = matches!(
        value_type,
        T::Utf8 | T::LargeUtf8 | T::Utf8View | T::Binary | T::LargeBinary | T::BinaryView
    );
    let mut fields = sort_fields(call.order_bys(), &schema)?;
    fields.push(SortField::new(value_type.clone()));
    if counts && !is_string || !RowConverter::supports_fields(&fields) {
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
        .order_by(call.order_bys().to_vec())
        .with_distinct(counts)
        .build()
        .map(Arc::new)
}

fn sort_fields(order: &[PhysicalSortExpr], schema: &Schema) -> Result<Vec<SortField>> {
    let field = |key: &PhysicalSortExpr| {
        Ok(SortField::new_with_options(
            key.expr.data_type(schema)?,
            key.options,
        ))
    };
    order.iter().map(field).collect()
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

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.plain.order_sensitivity()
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
        let (mut order, mut keys) = (None, Vec::new());
        for key in args.order_bys {
            keys.push(new_null_array(&key.expr.data_type(args.schema)?, 1));
        }
        let value = format.convert_columns(&[new_null_array(&self.value_type, 1)])?;
        let mut null = First::new(&[], value.row(0).data());
        if !keys.is_empty() {
            let order = order.insert(RowConverter::new(sort_fields(
                args.order_bys,
                args.schema,
            )?)?);
            null = First::new(order.convert_columns(&keys)?.row(0).data(), null.value());
        }
        Ok(Box::new(FirstValues {
            format,
            order,
            null,
            groups: Vec::new(),
            bytes: 0,
        }))
    }
}

fn columns<'v>(
    format: &RowConverter,
    rows: impl Iterator<Item = &'v [u8]>,
) -> Result<Vec<ArrayRef>> {
    let parser = format.parser();
    Ok(format.convert_rows(rows.map(|it| parser.parse(it)))?)
}

/// Its arguments are the value and the keys of the order. Its state is those, and whether the group has had a row.
struct FirstValues {
    format: RowConverter,
    order: Option<RowConverter>,
    null: First,
    groups: Vec<Option<First>>,
    bytes: usize,
}

/// The keys and the value of a group's first row so far.
#[derive(Clone)]
struct First {
    bytes: Value,
    key_bytes: usize,
}

impl First {
    fn new(key: &[u8], value: &[u8]) -> First {
        First {
            bytes: [key, value].concat().into(),
            key_bytes: key.len(),
        }
    }

    fn key(&self) -> &[u8] {
        &self.bytes[..self.key_bytes]
    }

    fn value(&self) -> &[u8] {
        &self.bytes[self.key_bytes..]
    }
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
        if self.order.is_none() && groups.iter().all(|group| self.groups[*group].is_some()) {
            return Ok(());
        }
        let encoded = self.format.convert_columns(&values[..1])?;
        let keys = self
            .order
            .as_ref()
            .map(|it| it.convert_columns(&values[1..]));
        let keys = keys.transpose()?;
        for (row, group) in kept_rows(groups, filter) {
            let key = keys.as_ref().map_or(&[][..], |it| it.row(row).data());
            // Of equal rows the earlier one stays, so that all columns are of one row.
            if self.groups[group].as_ref().is_none_or(|it| key < it.key()) {
                let first = First::new(key, encoded.row(row).data());
                self.bytes += first.bytes.len();
                self.bytes -= self.groups[group]
                    .replace(first)
                    .map_or(0, |it| it.bytes.len());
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
        let (has_row, values) = states.split_last().expect("a state has columns");
        self.update_batch(values, groups, Some(has_row.as_boolean()), group_count)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = emit.take_needed(&mut self.groups);
        self.bytes -= groups
            .iter()
            .flatten()
            .map(|it| it.bytes.len())
            .sum::<usize>();
        let rows = groups.iter().map(|it| it.as_ref().unwrap_or(&self.null));
        let has_row = BooleanArray::from(Vec::from_iter(groups.iter().map(Option::is_some)));
        let mut state = columns(&self.format, rows.clone().map(First::value))?;
        if let Some(order) = &self.order {
            state.extend(columns(order, rows.map(First::key))?);
        }
        state.push(Arc::new(has_row));
        Ok(state)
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
        let mut state = values.to_vec();
        state.push(Arc::new(BooleanArray::from(has_row)));
        Ok(state)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Option<First>>() + self.bytes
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
        let values = columns(&self.format, groups.iter().flatten().map(|it| &it[..]))?.remove(0);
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
