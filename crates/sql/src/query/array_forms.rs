//! Arrays between DataFusion's form and ours.
//!
//! DataFusion makes lists (`array_agg`) and takes them apart (Unnest); an array has a shape, too
//! ([`crate::arrow_bridge::arrays`]). And an enum's Arrow type has its SQL type in place of a time zone. DataFusion shows lists by
//! reading the time zones of their elements, so in our lists the elements have none, and their field's name has the type instead.
//! At both borders a step here puts the other type on the same values.

use super::errors::external;
use crate::arrow_bridge::{arrays, arrow_type, list_of, list_of_whole, relabelled};
use datafusion::arrow::array::{ArrayRef, new_null_array};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use types::SqlType;

/// The name of that step, which executors of rows pass by.
pub(crate) const NAME: &str = "array_form";

/// An array as the list whose elements Unnest gives as values of their type.
pub(super) fn to_unnest(array: Expr, sql_type: &SqlType) -> Expr {
    let SqlType::Array(element) = sql_type else {
        return array;
    };
    let volatility = match **element {
        // Never computed ahead: the constant would be shown.
        SqlType::Enum(_) => Volatility::Volatile,
        _ => Volatility::Immutable,
    };
    relabel(array, list_of_whole(element), volatility)
}

/// A list that `array_agg` of DataFusion has made, as an array of this type.
pub(super) fn collected(list: Expr, sql_type: &SqlType) -> Expr {
    relabel(list, arrow_type(sql_type), Volatility::Immutable)
}

/// A plan whose one column is such a list, so that its answer can become a constant of the query around it.
pub(super) fn collected_in(plan: LogicalPlan, element: &SqlType) -> DfResult<LogicalPlan> {
    let column = plan.schema().columns().into_iter().next();
    let (SqlType::Enum(_), Some(column)) = (element, column) else {
        return Ok(plan);
    };
    let list = relabel(
        Expr::Column(column),
        list_of(element),
        Volatility::Immutable,
    );
    LogicalPlanBuilder::from(plan)
        .project(vec![list.alias("rows")])?
        .build()
}

fn relabel(value: Expr, to: DataType, volatility: Volatility) -> Expr {
    let signature = Signature::any(1, volatility);
    ScalarUDF::new_from_impl(Relabel { to, signature }).call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Relabel {
    to: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for Relabel {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(self.to.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = args.number_rows;
        let Some(value) = args.args.into_iter().next() else {
            return Err(super::functions::broken("an array without a value"));
        };
        // The answer of a subquery is not copied for each row.
        if matches!(value, ColumnarValue::Scalar(_))
            && self.signature.volatility != Volatility::Volatile
        {
            let one = self.convert(value.into_array(1)?)?;
            return ScalarValue::try_from_array(&one, 0).map(ColumnarValue::Scalar);
        }
        self.convert(value.into_array(rows)?)
            .map(ColumnarValue::Array)
    }
}

impl Relabel {
    fn convert(&self, array: ArrayRef) -> DfResult<ArrayRef> {
        if array.data_type() == &DataType::Null {
            return Ok(new_null_array(&self.to, array.len()));
        }
        if array.data_type() == &self.to {
            return Ok(array);
        }
        // A plan may hold elements in another Arrow type than that of their SQL type.
        let found = match relabelled(&array, &self.to).map_err(external)? {
            Some(found) => Some(found),
            None => {
                let list = arrays::elements(&array).map_err(external)?.unwrap_or(array);
                let wanted = arrays::list_type(&self.to).unwrap_or(&self.to);
                relabelled(&datafusion::arrow::compute::cast(&list, wanted)?, &self.to)
                    .map_err(external)?
            }
        };
        found.ok_or_else(|| super::functions::broken("an array that is none"))
    }
}
