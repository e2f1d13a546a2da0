//! Subqueries that run once for every row.
//!
//! A [`NestedQuery`] is a function whose arguments are what its query takes from the row around it:
//! outer columns and parameters. It runs the query for each distinct combination of them in a batch:
//! by the direct executor if the query reads one table, else with a DataFusion plan for each, which takes
//! milliseconds. Slow next to a join, so [`super::nested`] makes one only where DataFusion knows no join.

use super::async_methods::invoke_by;
use super::binder::placeholder;
use super::catalog_lookup::CatalogLookup;
use super::errors::external;
use super::functions::broken;
use super::in_order;
use super::statement::Statement;
use super::subquery_calls::SubqueryCall;
use crate::arrow_bridge::{array_from_datums, datum_from_scalar, field, sql_type_of};
use crate::context::StatementContext;
use crate::direct::{DirectQuery, compile_repeated};
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, ListArray, RecordBatch, StructArray, new_empty_array,
    new_null_array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatchOptions;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Subquery, TypeSignature, Volatility,
};
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use rustc_hash::FxHashMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::{Error, SqlState, SqlType};

/// What a query takes from outside.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Slot {
    Outer(Column),
    /// `$n`.
    Parameter(String),
    /// Whether anybody asks for the answer: the query stands in a branch of CASE.
    Wanted,
}

/// What the rows of a query are made into.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Shape {
    /// The one row's value; NULL without rows, 21000 with more than one.
    Value,
    /// Whether there is a row.
    Exists,
    /// All rows' values.
    Array,
    /// All rows, as a struct with an array for each column.
    Rows,
}

/// A query as a function of what it takes from outside.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct NestedQuery {
    plan: Arc<LogicalPlan>,
    slots: Vec<Slot>,
    shape: Shape,
    returns: FieldRef,
    signature: Signature,
}

/// Without the plan. A lateral query stands in several calls, so the work would multiply with each level of them.
impl Hash for NestedQuery {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.slots, &self.shape, &self.returns).hash(state);
    }
}

impl fmt::Debug for NestedQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nested query ({:?})", self.shape)
    }
}

impl NestedQuery {
    pub fn new(
        plan: Arc<LogicalPlan>,
        slots: Vec<Slot>,
        shape: Shape,
        returns: FieldRef,
    ) -> NestedQuery {
        // Volatile, so that no rule moves or copies the call.
        let signature = Signature::one_of(
            vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
            Volatility::Volatile,
        );
        NestedQuery {
            plan,
            slots,
            shape,
            returns,
            signature,
        }
    }

    /// Its call: `arguments` fill its slots.
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        let function: Arc<dyn AsyncScalarUDFImpl> = Arc::new(self);
        Arc::new(AsyncScalarUDF::new(function).into_scalar_udf()).call(arguments)
    }

    /// Whether a function is one of ours.
    pub fn is(udf: &ScalarUDF) -> bool {
        udf.inner().downcast_ref::<AsyncScalarUDF>().is_some() || SubqueryCall::of(udf).is_some()
    }

    pub fn returns(&self) -> &FieldRef {
        &self.returns
    }

    /// Whether it takes anything from the outer row.
    pub fn is_correlated(&self) -> bool {
        self.slots.iter().any(|it| matches!(it, Slot::Outer(_)))
    }

    fn is_wanted(&self, values: &[ScalarValue]) -> bool {
        self.slots
            .iter()
            .zip(values)
            .all(|(slot, value)| *slot != Slot::Wanted || *value == ScalarValue::from(true))
    }

    /// An answer that nobody looks at.
    fn nothing(&self) -> DfResult<ArrayRef> {
        match self.returns.is_nullable() {
            true => Ok(new_null_array(self.returns.data_type(), 1)),
            false => ScalarValue::new_default(self.returns.data_type())?.to_array(),
        }
    }

    /// Runs the query for one combination of arguments.
    async fn run(&self, state: &SessionState, values: &[ScalarValue]) -> DfResult<ArrayRef> {
        let literal = |value: &ScalarValue| Expr::Literal(value.clone(), None);
        let values: Vec<Expr> = values.iter().map(literal).collect();
        let plan = fill(self.plan.as_ref().clone(), &self.slots, &values)?;
        let (plan, task) = super::single_rows::inner_plan(plan, state).await?;
        let task = task.unwrap_or_else(|| state.task_ctx());
        self.shaped(execute_stream(plan, task)?).await
    }

    /// The query's rows as one value.
    async fn shaped(&self, mut batches: SendableRecordBatchStream) -> DfResult<ArrayRef> {
        if self.shape == Shape::Rows {
            return self.lists(batches).await;
        }
        let mut parts: Vec<ArrayRef> = Vec::new();
        let mut rows = 0;
        while let Some(batch) = batches.next().await {
            let batch: RecordBatch = batch?;
            if batch.num_rows() == 0 {
                continue;
            }
            rows += batch.num_rows();
            match self.shape {
                Shape::Exists => break,
                Shape::Value if rows > 1 => return Err(external(many_rows())),
                Shape::Value | Shape::Array | Shape::Rows => parts.push(batch.column(0).clone()),
            }
        }
        Ok(match self.shape {
            Shape::Exists => Arc::new(BooleanArray::from(vec![rows > 0])),
            Shape::Value => match parts.into_iter().next() {
                Some(value) => value,
                None => new_null_array(self.returns.data_type(), 1),
            },
            Shape::Array | Shape::Rows => {
                let DataType::List(item) = self.returns.data_type() else {
                    return Err(broken("a nested array that is no list"));
                };
                let parts: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
                let values = match parts.is_empty() {
                    true => new_empty_array(item.data_type()),
                    false => super::kernels::as_type(concat(&parts)?, item.data_type())
                        .map_err(external)?,
                };
                let lengths = OffsetBuffer::from_lengths([values.len()]);
                Arc::new(ListArray::try_new(item.clone(), lengths, values, None)?)
            }
        })
    }

    async fn invoke(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows;
        let arguments = args
            .args
            .into_iter()
            .map(|value| value.into_array(rows))
            .collect::<DfResult<Vec<_>>>()?;
        let mut runs = Runs::new(self, &args.arg_fields, &args.config_options).await?;
        let mut known: FxHashMap<Vec<ScalarValue>, u64> = FxHashMap::default();
        let mut results: Vec<ArrayRef> = Vec::new();
        let is_volatile = self.is_correlated() && in_order::is_volatile(&self.plan);
        let mut indices = Vec::with_capacity(rows);
        for row in 0..rows {
            let values = arguments
                .iter()
                .map(|array| ScalarValue::try_from_array(array, row))
                .collect::<DfResult<Vec<_>>>()?;
            if let Some(index) = known.get(&values) {
                indices.push(*index);
                continue;
            }
            let index = results.len() as u64;
            results.push(runs.answer(self, &values).await?);
            if !is_volatile {
                known.insert(values, index);
            }
            indices.push(index);
        }
        if results.is_empty() {
            return Ok(ColumnarValue::Array(new_empty_array(
                self.returns.data_type(),
            )));
        }
        let results: Vec<&dyn Array> = results.iter().map(AsRef::as_ref).collect();
        let results = concat(&results)?;
        let indices = datafusion::arrow::array::UInt64Array::from(indices);
        Ok(ColumnarValue::Array(take(&results, &indices, None)?))
    }
}

impl NestedQuery {
    /// All rows as one struct of arrays; the arrays are NULL without rows.
    async fn lists(&self, mut batches: SendableRecordBatchStream) -> DfResult<ArrayRef> {
        let DataType::Struct(fields) = self.returns.data_type() else {
            return Err(broken("nested rows that are no struct"));
        };
        let mut parts: Vec<Vec<ArrayRef>> = vec![Vec::new(); fields.len()];
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            for (part, column) in parts.iter_mut().zip(batch.columns()) {
                part.push(column.clone());
            }
        }
        let mut lists: Vec<ArrayRef> = Vec::with_capacity(fields.len());
        for (field, part) in fields.iter().zip(parts) {
            let DataType::List(item) = field.data_type() else {
                return Err(broken("nested rows without arrays"));
            };
            let part: Vec<&dyn Array> = part.iter().map(AsRef::as_ref).collect();
            if part.iter().all(|part| part.is_empty()) {
                lists.push(new_null_array(field.data_type(), 1));
                continue;
            }
            let values =
                super::kernels::as_type(concat(&part)?, item.data_type()).map_err(external)?;
            let lengths = OffsetBuffer::from_lengths([values.len()]);
            lists.push(Arc::new(ListArray::try_new(
                item.clone(),
                lengths,
                values,
                None,
            )?));
        }
        Ok(Arc::new(StructArray::try_new(fields.clone(), lists, None)?))
    }
}

/// One column's array out of [`Shape::Rows`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListOf {
    /// The lateral query of the rows as it was bound, for the row executor.
    pub query: Option<Arc<LogicalPlan>>,
    column: usize,
    returns: FieldRef,
    signature: Signature,
}

/// Without the query, as for [`NestedQuery`].
impl Hash for ListOf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.column, &self.returns).hash(state);
    }
}

impl ListOf {
    pub fn call(
        rows: Expr,
        column: usize,
        returns: FieldRef,
        query: Option<Arc<LogicalPlan>>,
    ) -> Expr {
        let function = ListOf {
            query,
            column,
            returns,
            signature: Signature::any(1, Volatility::Immutable),
        };
        ScalarUDF::new_from_impl(function).call(vec![rows])
    }
}

impl ScalarUDFImpl for ListOf {
    fn name(&self) -> &str {
        "list of"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows;
        let value = args.args.into_iter().next();
        let array = value
            .ok_or_else(|| broken("a list of nothing"))?
            .into_array(rows)?;
        let parts = array
            .as_any()
            .downcast_ref::<StructArray>()
            .filter(|parts| self.column < parts.num_columns())
            .ok_or_else(|| broken("a list of something that is no struct"))?;
        Ok(ColumnarValue::Array(parts.column(self.column).clone()))
    }
}

/// 21000, as PostgreSQL words it.
pub(crate) fn many_rows() -> Error {
    Error::new(
        SqlState::CARDINALITY_VIOLATION,
        "more than one row returned by a subquery used as an expression",
    )
}

impl ScalarUDFImpl for NestedQuery {
    fn name(&self) -> &str {
        "nested query"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Err(external(Error::unsupported("a subquery in this place")))
    }
}

impl AsyncScalarUDFImpl for NestedQuery {
    invoke_by!(NestedQuery::invoke);
}

/// What the runs of a nested query within one statement share.
pub(super) struct Runs {
    context: Arc<StatementContext>,
    state: SessionState,
    /// `None`: each run needs a plan of DataFusion.
    directly: Option<Directly>,
}

impl Runs {
    pub async fn new(
        query: &NestedQuery,
        arguments: &[FieldRef],
        options: &ConfigOptions,
    ) -> DfResult<Runs> {
        let context = Arc::clone(Statement::of(options)?);
        let state = Statement::nested_state(options)?;
        let directly = Directly::new(query, arguments, &state, &context).await?;
        Ok(Runs {
            context,
            state,
            directly,
        })
    }

    /// The query's value for one combination of arguments.
    pub async fn answer(
        &mut self,
        query: &NestedQuery,
        values: &[ScalarValue],
    ) -> DfResult<ArrayRef> {
        self.context.cancel.check().map_err(external)?;
        let is_wanted = query.is_wanted(values);
        let found = match &self.directly {
            Some(directly) if is_wanted => directly.run(&self.context, values).await?,
            _ => None,
        };
        let answer = match found {
            Some(found) => query.shaped(found).await?,
            None if is_wanted => {
                self.directly = None;
                query.run(&self.state, values).await?
            }
            None => query.nothing()?,
        };
        super::kernels::as_type(answer, query.returns.data_type()).map_err(external)
    }
}

/// A nested query that the direct executor runs, with the values of its slots as parameters.
struct Directly {
    query: Repeated,
    parameters: Vec<SqlType>,
    columns: Vec<SqlType>,
    schema: SchemaRef,
}

enum Repeated {
    Table(Box<DirectQuery>),
    Catalog(CatalogLookup),
}

impl Directly {
    async fn new(
        nested: &NestedQuery,
        arguments: &[FieldRef],
        state: &SessionState,
        context: &StatementContext,
    ) -> DfResult<Option<Directly>> {
        let parameters: Vec<SqlType> = arguments.iter().map(|field| sql_type_of(field)).collect();
        let places = parameters.iter().enumerate();
        let places: Vec<Expr> = places
            .map(|(index, ty)| placeholder(index + 1, ty.clone()).expr)
            .collect();
        let Ok(plan) = fill(nested.plan.as_ref().clone(), &nested.slots, &places) else {
            return Ok(None);
        };
        let query = match compile_repeated(&plan) {
            Some(query) => Repeated::Table(Box::new(query)),
            None => match CatalogLookup::new(&plan, state, context).await? {
                Some(lookup) => Repeated::Catalog(lookup),
                None => return Ok(None),
            },
        };
        let fields = plan.schema().fields();
        let columns: Vec<SqlType> = fields.iter().map(|field| sql_type_of(field)).collect();
        let fields = fields.iter().zip(&columns);
        let fields: Vec<Field> = fields
            .map(|(own, ty)| field(own.name(), ty, true))
            .collect();
        Ok(Some(Directly {
            query,
            parameters,
            columns,
            schema: Arc::new(Schema::new(fields)),
        }))
    }

    /// The rows for one combination of arguments; `None` if they are too many for this road.
    async fn run(
        &self,
        context: &StatementContext,
        values: &[ScalarValue],
    ) -> DfResult<Option<SendableRecordBatchStream>> {
        let values = values.iter().zip(&self.parameters);
        let parameters = values.map(|(value, ty)| datum_from_scalar(value, ty));
        let parameters = parameters
            .collect::<Result<Vec<_>, _>>()
            .map_err(external)?;
        let rows = match &self.query {
            Repeated::Table(query) => query.execute(&context.view, context, &parameters).await,
            Repeated::Catalog(lookup) => lookup.rows(&parameters, context),
        };
        let Some(rows) = rows.map_err(external)? else {
            return Ok(None);
        };
        let mut arrays = Vec::with_capacity(self.columns.len());
        for (place, ty) in self.columns.iter().enumerate() {
            let column = rows.iter().map(|row| &row[place]);
            arrays.push(array_from_datums(column, ty).map_err(external)?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)?;
        let rows = MemoryStream::try_new(vec![batch], self.schema.clone(), None)?;
        Ok(Some(Box::pin(rows)))
    }
}

/// The plan with something in its slots.
fn fill(plan: LogicalPlan, slots: &[Slot], values: &[Expr]) -> DfResult<LogicalPlan> {
    let value_of = |slot: &Slot| {
        let position = slots.iter().position(|s| s == slot)?;
        values.get(position).cloned()
    };
    plan.transform_up_throughout(|node| {
        let names = NamePreserver::new(&node);
        node.transform_expressions(|expr| {
            let name = names.save(&expr);
            let filled = expr.transform_up(|e| fill_expr(e, &value_of))?;
            Ok(filled.update_data(|e| name.restore(e)))
        })
    })
    .map(|filled| filled.data)
}

fn fill_expr(expr: Expr, value_of: &impl Fn(&Slot) -> Option<Expr>) -> DfResult<Transformed<Expr>> {
    let value = match &expr {
        Expr::OuterReferenceColumn(_, column) => value_of(&Slot::Outer(column.clone())),
        Expr::Placeholder(parameter) => value_of(&Slot::Parameter(parameter.id.clone())),
        _ => None,
    };
    if let Some(value) = value {
        return Ok(Transformed::yes(value));
    }
    // What a subquery takes from outside is less now.
    let renew = |subquery: Subquery| Subquery {
        outer_ref_columns: super::nested::free_references(&subquery.subquery),
        ..subquery
    };
    Ok(match expr {
        Expr::ScalarSubquery(subquery) => Transformed::yes(Expr::ScalarSubquery(renew(subquery))),
        Expr::Exists(mut exists) => {
            exists.subquery = renew(exists.subquery);
            Transformed::yes(Expr::Exists(exists))
        }
        Expr::InSubquery(mut within) => {
            within.subquery = renew(within.subquery);
            Transformed::yes(Expr::InSubquery(within))
        }
        Expr::SetComparison(mut comparison) => {
            comparison.subquery = renew(comparison.subquery);
            Transformed::yes(Expr::SetComparison(comparison))
        }
        other => Transformed::no(other),
    })
}

/// `array_agg` of a subquery's rows as the value of its one row: NULL without rows, 21000 with more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SingleRow {
    returns: FieldRef,
    signature: Signature,
}

impl Hash for SingleRow {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.returns.hash(state);
    }
}

impl SingleRow {
    pub fn is(udf: &ScalarUDF) -> bool {
        udf.inner().downcast_ref::<SingleRow>().is_some()
    }

    pub fn call(rows: Expr, returns: FieldRef) -> Expr {
        let function = SingleRow {
            returns,
            signature: Signature::any(1, Volatility::Immutable),
        };
        ScalarUDF::new_from_impl(function).call(vec![rows])
    }
}

impl ScalarUDFImpl for SingleRow {
    fn name(&self) -> &str {
        "single row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows;
        let [value]: [ColumnarValue; 1] = args
            .args
            .try_into()
            .map_err(|_| broken("single row of several arguments"))?;
        let array = value.into_array(rows)?;
        if array.data_type() == &DataType::Null {
            return Ok(ColumnarValue::Array(new_null_array(
                self.returns.data_type(),
                array.len(),
            )));
        }
        let list = array
            .as_any()
            .downcast_ref::<ListArray>()
            .ok_or_else(|| broken("single row of something that is no list"))?;
        let mut indices = Vec::with_capacity(list.len());
        for row in 0..list.len() {
            let length = if list.is_null(row) {
                0
            } else {
                list.value_length(row)
            };
            if length > 1 {
                return Err(external(many_rows()));
            }
            let first = list.value_offsets().get(row).copied().unwrap_or_default();
            indices.push((length == 1).then_some(first as u64));
        }
        let indices = datafusion::arrow::array::UInt64Array::from(indices);
        let values = take(list.values(), &indices, None)?;
        let values = super::kernels::as_type(values, self.returns.data_type()).map_err(external)?;
        Ok(ColumnarValue::Array(values))
    }
}
