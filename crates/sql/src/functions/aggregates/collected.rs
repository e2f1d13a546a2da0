//! An aggregate that keeps the rows of its group until the end.
//!
//! The state is a list for each argument and for each ORDER BY expression of the call. A merge joins
//! lists; the order is made once, over all rows, when the result is asked for.

use super::kind::{Arguments, Kind};
use super::percentiles::Percentiles;
use crate::arrow_bridge::{
    array_from_datums, arrow_type, datum_at, scalar_value, sql_type_of_arrow,
};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::compare::DatumKey;
use types::{Datum, SqlType};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Collected {
    name: String,
    pub kind: Kind,
    arguments: Vec<SqlType>,
    returns: SqlType,
    /// Each value counts once. DataFusion is not told, because it would tell equal values apart.
    pub distinct: bool,
    signature: Signature,
}

impl Collected {
    pub fn new(
        name: &str,
        kind: Kind,
        arguments: Vec<SqlType>,
        returns: SqlType,
        distinct: bool,
    ) -> Self {
        Collected {
            name: name.into(),
            kind,
            distinct,
            signature: Signature::any(arguments.len(), Volatility::Immutable),
            arguments,
            returns,
        }
    }

    /// Whether the aggregate brings its distinct values into an order of its own.
    pub fn is_distinct(udaf: &AggregateUDF) -> bool {
        let own = udaf.inner().downcast_ref::<Collected>();
        own.is_some_and(|own| own.distinct)
    }
}

fn list_field(name: String, data_type: DataType) -> FieldRef {
    let item = Field::new("item", data_type, true);
    Arc::new(Field::new(name, DataType::List(Arc::new(item)), true))
}

impl AggregateUDFImpl for Collected {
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
        let arguments = self.arguments.iter().map(arrow_type);
        let orderings = args.ordering_fields.iter().map(|f| f.data_type().clone());
        Ok(arguments
            .chain(orderings)
            .enumerate()
            .map(|(at, data_type)| {
                list_field(format_state_name(args.name, &format!("{at}")), data_type)
            })
            .collect())
    }

    /// The accumulator sorts; order in the input is of no use to it.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::SoftRequirement
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _beneficial_ordering: bool,
    ) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> DfResult<Box<dyn Accumulator>> {
        let mut types = self.arguments.clone();
        let mut arrow_types: Vec<DataType> = types.iter().map(arrow_type).collect();
        for order in args.order_bys {
            let data_type = order.expr.data_type(args.schema)?;
            types.push(sql_type_of_arrow(&data_type));
            arrow_types.push(data_type);
        }
        if let (Kind::Discrete | Kind::Continuous, [_, value], false) =
            (self.kind, &self.arguments[..], self.distinct)
            && (value.is_numeric() || value.is_datetime() || matches!(value, SqlType::Interval(_)))
        {
            return Ok(Box::new(Percentiles {
                kind: self.kind,
                returns: self.returns.clone(),
                types: types.into_iter().zip(arrow_types).collect(),
                descending: args.order_bys.iter().any(|it| it.options.descending),
                fractions: None,
                values: Vec::new(),
                bytes: 0,
            }));
        }
        Ok(Box::new(Rows {
            kind: self.kind,
            argument_count: self.arguments.len(),
            returns: self.returns.clone(),
            types,
            arrow_types,
            order: args.order_bys.iter().map(|order| order.options).collect(),
            distinct: self.distinct,
            rows: Vec::new(),
            bytes: 0,
        }))
    }
}

#[derive(Debug)]
struct Rows {
    kind: Kind,
    argument_count: usize,
    returns: SqlType,
    /// Of the arguments, then of the ORDER BY expressions.
    types: Vec<SqlType>,
    arrow_types: Vec<DataType>,
    order: Vec<SortOptions>,
    distinct: bool,
    /// Arguments, then the values of the ORDER BY expressions.
    rows: Vec<Vec<Datum>>,
    bytes: usize,
}

impl Rows {
    fn push(&mut self, row: Vec<Datum>) {
        if self.kind.passes_over(&row[..self.argument_count]) {
            return;
        }
        // One value is enough for `any_value`.
        if self.kind == Kind::Any && self.order.is_empty() && !self.rows.is_empty() {
            return;
        }
        self.bytes += row.iter().map(Datum::memory_size).sum::<usize>();
        self.rows.push(row);
    }

    fn in_order(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let count = self.argument_count;
        for (at, options) in self.order.iter().enumerate() {
            let (a, b) = (&a[count + at], &b[count + at]);
            let ordering = match (a.is_null(), b.is_null()) {
                (true, true) => Ordering::Equal,
                (true, false) if options.nulls_first => Ordering::Less,
                (true, false) => Ordering::Greater,
                (false, true) if options.nulls_first => Ordering::Greater,
                (false, true) => Ordering::Less,
                (false, false) if options.descending => b.compare(a),
                (false, false) => a.compare(b),
            };
            if ordering != Ordering::Equal {
                return ordering;
            }
        }
        Ordering::Equal
    }

    /// The rows as the result sees them: in order, and each once under DISTINCT.
    fn ordered(&self) -> Vec<Arguments> {
        let mut rows: Vec<&Vec<Datum>> = self.rows.iter().collect();
        if self.distinct {
            let key = |row: &Vec<Datum>| -> Vec<DatumKey> {
                let values = self.kind.distinct_by(&row[..self.argument_count]);
                values.iter().map(|v| DatumKey(comparable(v))).collect()
            };
            let mut seen = BTreeSet::new();
            rows.retain(|row| seen.insert(key(row)));
            rows.sort_by_cached_key(|row| key(row));
        }
        rows.sort_by(|a, b| self.in_order(a, b));
        rows.into_iter()
            .map(|row| row[..self.argument_count].to_vec())
            .collect()
    }
}

/// `json` has no order of its own; under DISTINCT it is compared as `jsonb`.
fn comparable(value: &Datum) -> Datum {
    match value {
        Datum::Json(text) => types::json::parse(text).map_or_else(|_| value.clone(), Datum::Jsonb),
        other => other.clone(),
    }
}

/// One list of a state.
pub(super) fn list_of<'d>(
    values: impl Iterator<Item = &'d Datum>,
    sql_type: &SqlType,
    data_type: &DataType,
) -> DfResult<ScalarValue> {
    let mut items = array_from_datums(values, sql_type).map_err(external)?;
    if items.data_type() != data_type {
        items = datafusion::arrow::compute::cast(&items, data_type)?;
    }
    let item = Arc::new(Field::new("item", data_type.clone(), true));
    let offsets = datafusion::arrow::buffer::OffsetBuffer::from_lengths([items.len()]);
    let list = datafusion::arrow::array::ListArray::try_new(item, offsets, items, None)?;
    Ok(ScalarValue::List(Arc::new(list)))
}

/// Gives the lists of each state to the accumulator as a batch.
pub(super) fn merge_lists(into: &mut dyn Accumulator, states: &[ArrayRef]) -> DfResult<()> {
    let groups = states.first().map_or(0, |array| array.len());
    for group in 0..groups {
        let mut columns = Vec::with_capacity(states.len());
        for state in states {
            let lists = state
                .as_list_opt::<i32>()
                .ok_or_else(|| DataFusionError::Internal("a state that is no list".into()))?;
            columns.push(lists.value(group));
        }
        into.update_batch(&columns)?;
    }
    Ok(())
}

impl Accumulator for Rows {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let count = values.first().map_or(0, |array| array.len());
        for row in 0..count {
            let mut datums = Vec::with_capacity(values.len());
            for (array, sql_type) in values.iter().zip(&self.types) {
                datums.push(datum_at(array, row, sql_type).map_err(external)?);
            }
            self.push(datums);
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        merge_lists(self, states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let types = self.types.iter().zip(&self.arrow_types).enumerate();
        types
            .map(|(at, (own, arrow))| list_of(self.rows.iter().map(|row| &row[at]), own, arrow))
            .collect()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let result = self
            .kind
            .finish(&self.ordered(), &self.returns)
            .map_err(external)?;
        scalar_value(&result, &self.returns).map_err(external)
    }

    fn size(&self) -> usize {
        let form = self.types.capacity() * size_of::<SqlType>()
            + self.arrow_types.capacity() * size_of::<DataType>()
            + self.order.capacity() * size_of::<SortOptions>();
        // The result takes about as much again, and nobody asks while it is made.
        size_of::<Rows>() + form + self.rows.capacity() * size_of::<Vec<Datum>>() + 2 * self.bytes
    }
}
