//! An aggregate that keeps the rows of its group until the end.
//!
//! The state is a list for each argument and for each ORDER BY expression of the call. A merge joins
//! lists; the order is made once, over all rows, when the result is asked for.

use super::grouped::{kept_rows, listed_items, listed_rows, lists, states_of_rows};
use super::kind::{Arguments, Kind};
use super::percentiles::Percentiles;
use crate::arrow_bridge::{
    array_from_datums, arrow_type, datum_at, scalar_value, sql_type_of_arrow,
};
use crate::query::errors::external;
use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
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

    /// Whether [`Percentiles`] computes it.
    fn selects(&self) -> bool {
        matches!(
            (self.kind, &self.arguments[..], self.distinct),
            (Kind::Discrete | Kind::Continuous, [_, value], false)
                if value.is_numeric() || value.is_datetime() || matches!(value, SqlType::Interval(_))
        )
    }

    fn form(&self, args: &AccumulatorArgs) -> DfResult<Form> {
        let mut types =
            Vec::from_iter(self.arguments.iter().map(|it| (it.clone(), arrow_type(it))));
        for order in args.order_bys {
            let data_type = order.expr.data_type(args.schema)?;
            types.push((sql_type_of_arrow(&data_type), data_type));
        }
        Ok(Form {
            kind: self.kind,
            argument_count: self.arguments.len(),
            returns: self.returns.clone(),
            types,
            order: args.order_bys.iter().map(|order| order.options).collect(),
            distinct: self.distinct,
        })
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
        let form = self.form(&args)?;
        if self.selects() {
            return Ok(Box::new(Percentiles {
                kind: self.kind,
                returns: self.returns.clone(),
                types: form.types,
                descending: args.order_bys.iter().any(|it| it.options.descending),
                fractions: None,
                values: Vec::new(),
                bytes: 0,
            }));
        }
        let mut only = Groups::new(form);
        only.rows.push(Vec::new());
        Ok(Box::new(OneGroup(only)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        !self.selects()
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs,
    ) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(self.form(&args)?)))
    }
}

/// Each has the arguments, then the values of the ORDER BY expressions.
type Rows = Vec<Vec<Datum>>;

/// What the groups of a call have in common.
#[derive(Clone, Debug)]
struct Form {
    kind: Kind,
    argument_count: usize,
    returns: SqlType,
    /// Of the values of a row.
    types: Vec<(SqlType, DataType)>,
    order: Vec<SortOptions>,
    distinct: bool,
}

impl Form {
    fn result(&self, rows: &Rows) -> DfResult<Datum> {
        self.kind
            .finish(&self.ordered(rows), &self.returns)
            .map_err(external)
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
    fn ordered(&self, rows: &Rows) -> Vec<Arguments> {
        let mut rows: Vec<&Vec<Datum>> = rows.iter().collect();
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
    let items = items_of(values, sql_type, data_type)?;
    let length = items.len();
    Ok(ScalarValue::List(Arc::new(lists(items, [length])?)))
}

fn items_of<'d>(
    values: impl Iterator<Item = &'d Datum>,
    sql_type: &SqlType,
    data_type: &DataType,
) -> DfResult<ArrayRef> {
    let items = array_from_datums(values, sql_type).map_err(external)?;
    Ok(datafusion::arrow::compute::cast(&items, data_type)?)
}

#[derive(Debug)]
struct Groups {
    form: Form,
    /// Of each group.
    rows: Vec<Rows>,
    bytes: usize,
}

/// The result takes about as much again, and nobody asks while it is made.
fn counted_bytes(row: &[Datum]) -> usize {
    2 * (size_of::<Vec<Datum>>() + row.iter().map(Datum::memory_size).sum::<usize>())
}

impl Groups {
    fn new(form: Form) -> Self {
        Groups {
            form,
            rows: Vec::new(),
            bytes: 0,
        }
    }

    fn add(
        &mut self,
        columns: &[ArrayRef],
        rows: impl Iterator<Item = (usize, usize)>,
        group_count: usize,
    ) -> DfResult<()> {
        self.rows.resize_with(group_count, Vec::new);
        let form = &self.form;
        let needs_one = form.kind == Kind::Any && form.order.is_empty();
        for (at, group) in rows {
            let group = &mut self.rows[group];
            if needs_one && !group.is_empty() {
                continue;
            }
            let mut row = Vec::with_capacity(columns.len());
            for (column, (sql_type, _)) in columns.iter().zip(&form.types) {
                row.push(datum_at(column, at, sql_type).map_err(external)?);
            }
            if !form.kind.passes_over(&row[..form.argument_count]) {
                self.bytes += counted_bytes(&row);
                group.push(row);
            }
        }
        Ok(())
    }

    fn take(&mut self, emit: EmitTo) -> Vec<Rows> {
        let groups = emit.take_needed(&mut self.rows);
        let rows = groups.iter().flatten();
        self.bytes = self
            .bytes
            .saturating_sub(rows.map(|row| counted_bytes(row)).sum());
        groups
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> DfResult<()> {
        self.add(values, kept_rows(groups, filter), group_count)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> DfResult<()> {
        let (columns, rows) = listed_rows(states, groups);
        self.add(&columns, rows, group_count)
    }

    fn state(&mut self, emit: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let groups = self.take(emit);
        let mut state: Vec<ArrayRef> = Vec::new();
        for (at, (own, arrow)) in self.form.types.iter().enumerate() {
            let items = items_of(groups.iter().flatten().map(|row| &row[at]), own, arrow)?;
            state.push(Arc::new(lists(items, groups.iter().map(Vec::len))?));
        }
        Ok(state)
    }

    fn evaluate(&mut self, emit: EmitTo) -> DfResult<ArrayRef> {
        let groups = self.take(emit).into_iter();
        let results = groups.map(|rows| self.form.result(&rows));
        let results = results.collect::<DfResult<Vec<_>>>()?;
        array_from_datums(results.iter(), &self.form.returns).map_err(external)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        states_of_rows(Groups::new(self.form.clone()), values, filter)
    }

    fn size(&self) -> usize {
        self.rows.capacity() * size_of::<Rows>() + self.bytes
    }
}

/// Without GROUP BY, or over a window, which asks for the result again and again.
#[derive(Debug)]
struct OneGroup(Groups);

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let count = values.first().map_or(0, |array| array.len());
        self.0.add(values, (0..count).map(|row| (row, 0)), 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.update_batch(&listed_items(states))
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let (rows, types) = (&self.0.rows[0], self.0.form.types.iter().enumerate());
        types
            .map(|(at, (own, arrow))| list_of(rows.iter().map(|row| &row[at]), own, arrow))
            .collect()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let Groups { form, rows, .. } = &self.0;
        scalar_value(&form.result(&rows[0])?, &form.returns).map_err(external)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}
