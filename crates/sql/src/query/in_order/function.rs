//! The function that evaluates expressions for one row after the other, and waits for their calls.

use crate::arrow_bridge::{BatchRows, array_from_datums, field, sql_type_of};
use crate::context::StatementContext;
use crate::direct::{Input, Scalar};
use crate::query::async_methods::invoke_by;
use crate::query::errors::external;
use crate::query::statement::Statement;
use crate::query::subquery_calls::{Running, Subqueries};
use crate::waiting::settled;
use datafusion::arrow::array::{ArrayRef, StructArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl,
    Signature, TypeSignature, Volatility,
};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

/// Several expressions as one function of the columns that they read; its value is a struct of theirs.
pub(super) struct InOrder {
    exprs: Vec<Expr>,
    scalars: Vec<Scalar>,
    subqueries: Arc<Subqueries>,
    argument_types: Vec<SqlType>,
    result_types: Vec<SqlType>,
    returns: FieldRef,
    signature: Signature,
}

impl InOrder {
    pub fn call(
        exprs: Vec<Expr>,
        subqueries: Subqueries,
        place: Option<Column>,
        schema: &DFSchema,
    ) -> DfResult<(Expr, Fields)> {
        let mut columns: Vec<Column> = Vec::new();
        for column in exprs.iter().flat_map(Expr::column_refs) {
            if !columns.contains(column) {
                columns.push(column.clone());
            }
        }
        // Their order is a set's.
        columns.sort();
        let mut narrow = Vec::with_capacity(columns.len());
        for column in &columns {
            let (table, own) = schema.qualified_field(schema.index_of_column(column)?);
            narrow.push((table.cloned(), own.clone()));
        }
        let argument_types = narrow.iter().map(|(_, own)| sql_type_of(own)).collect();
        let narrow = DFSchema::new_with_metadata(narrow, Default::default())?;
        let input = Input {
            schema: &narrow,
            places: None,
        };
        let mut scalars = Vec::with_capacity(exprs.len());
        let mut result_types = Vec::with_capacity(exprs.len());
        let mut fields = Vec::with_capacity(exprs.len());
        for (number, expr) in exprs.iter().enumerate() {
            let scalar = Scalar::compile(expr, &input);
            scalars.push(scalar.ok_or_else(|| {
                external(Error::unsupported(
                    "a sequence function or a user's function in this place",
                ))
            })?);
            let (_, own) = expr.to_field(&narrow)?;
            let sql_type = sql_type_of(&own);
            fields.push(match own.data_type() {
                // What Unnest takes apart stays a list.
                list @ DataType::List(_) => Field::new(number.to_string(), list.clone(), true),
                _ => field(&number.to_string(), &sql_type, true),
            });
            result_types.push(sql_type);
        }
        let fields = Fields::from(fields);
        let returns = Field::new("in order", DataType::Struct(fields.clone()), false);
        let function: Arc<dyn AsyncScalarUDFImpl> = Arc::new(InOrder {
            exprs,
            scalars,
            subqueries: Arc::new(subqueries),
            argument_types,
            result_types,
            returns: Arc::new(returns),
            // Volatile, so that no rule moves or copies the call.
            signature: Signature::one_of(
                vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
                Volatility::Volatile,
            ),
        });
        // Each twice: a projection whose column is read once is merged into this one, and a call that waits cannot be within another.
        let arguments = columns.iter().chain(&columns).cloned().chain(place);
        let arguments = arguments.map(Expr::Column).collect();
        let call = Arc::new(AsyncScalarUDF::new(function).into_scalar_udf()).call(arguments);
        Ok((call, fields))
    }

    async fn invoke(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let subqueries = Running::new(&self.subqueries, &args.config_options);
        let context = Statement::of(&args.config_options)?.with_subqueries(subqueries);
        let rows = args.number_rows;
        let arguments = args.args.into_iter().map(|value| value.into_array(rows));
        let arguments = arguments.collect::<DfResult<Vec<_>>>()?;
        let mut results: Vec<Vec<Datum>> = Vec::new();
        results.resize_with(self.scalars.len(), || Vec::with_capacity(rows));
        let mut source = BatchRows::new(&arguments, &self.argument_types, rows);
        let mut row = Vec::new();
        let is_repeatable = self.scalars.iter().all(Scalar::is_repeatable);
        let mut misses = 0;
        for number in 0..rows {
            context.pace().await.map_err(external)?;
            source.read_into(&mut row).map_err(external)?;
            let mut evaluate = |ctx: &StatementContext| -> Result<()> {
                for (column, scalar) in results.iter_mut().zip(&self.scalars) {
                    column.truncate(number);
                    column.push(scalar.eval(&row, &[], ctx)?);
                }
                Ok(())
            };
            // A row whose calls are all tried needs no notes of them.
            if is_repeatable && misses <= MISSES_OF_TRIALS {
                match context.try_all(|| evaluate(&context)) {
                    Some(()) => continue,
                    None => misses += 1,
                }
            }
            context.expect_rows(rows - number);
            settled(&context, evaluate).await.map_err(external)?;
        }
        let columns = results.iter().zip(&self.result_types);
        let columns = columns.map(|(values, ty)| array_from_datums(values.iter(), ty));
        let columns: Vec<ArrayRef> = columns.collect::<Result<_>>().map_err(external)?;
        let DataType::Struct(fields) = self.returns.data_type() else {
            return Err(crate::query::functions::broken(
                "values in order that are no struct",
            ));
        };
        let columns = columns.into_iter().zip(fields.iter());
        let columns = columns
            .map(|(column, field)| crate::query::kernels::as_type(column, field.data_type()));
        let columns = columns.collect::<Result<_>>().map_err(external)?;
        let all = StructArray::try_new_with_length(fields.clone(), columns, None, rows)?;
        Ok(ColumnarValue::Array(Arc::new(all)))
    }
}

impl fmt::Debug for InOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "in order({:?})", self.exprs)
    }
}

impl PartialEq for InOrder {
    fn eq(&self, other: &Self) -> bool {
        self.exprs == other.exprs && Arc::ptr_eq(&self.subqueries, &other.subqueries)
    }
}

impl Eq for InOrder {}

impl Hash for InOrder {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.exprs.hash(state);
    }
}

impl ScalarUDFImpl for InOrder {
    fn name(&self) -> &str {
        "in order"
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
        Err(external(Error::unsupported(
            "a sequence function or a user's function in this place",
        )))
    }
}

/// Rows of a batch that are tried in vain before the rest is not.
const MISSES_OF_TRIALS: usize = 8;

impl AsyncScalarUDFImpl for InOrder {
    invoke_by!(InOrder::invoke);
}
