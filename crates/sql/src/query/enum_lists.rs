//! Lists of enums between DataFusion's form and ours.
//!
//! An enum's Arrow type has its SQL type in place of a time zone. DataFusion shows lists by reading the time zones of
//! their elements, so in our lists the elements have none, and their field's name has the type instead
//! ([`crate::arrow_bridge`]). Where DataFusion makes a list itself, or takes one apart, a step here puts the other type on
//! the same values.

use super::errors::external;
use crate::arrow_bridge::{arrow_type, list_of_whole, relabelled};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use types::SqlType;

/// An array whose elements Unnest gives as values of their type.
pub(super) fn to_unnest(array: Expr, sql_type: &SqlType) -> Expr {
    match sql_type {
        SqlType::Array(element) if matches!(sql_type.without_array(), SqlType::Enum(_)) => {
            // Never computed ahead: the constant would be shown.
            relabel(array, list_of_whole(element), Volatility::Volatile)
        }
        _ => array,
    }
}

/// An array that `array_agg` of DataFusion has made.
pub(super) fn collected(array: Expr, sql_type: &SqlType) -> Expr {
    match sql_type.is_array() && matches!(sql_type.without_array(), SqlType::Enum(_)) {
        true => relabel(array, arrow_type(sql_type), Volatility::Immutable),
        false => array,
    }
}

/// The same for a plan whose one column is such an array, also when its answer becomes a constant of the query around it.
pub(super) fn collected_in(plan: LogicalPlan, element: &SqlType) -> DfResult<LogicalPlan> {
    let column = plan.schema().columns().into_iter().next();
    let (SqlType::Enum(_), Some(column)) = (element, column) else {
        return Ok(plan);
    };
    let array = collected(Expr::Column(column), &SqlType::array_of(element.clone()));
    LogicalPlanBuilder::from(plan)
        .project(vec![array.alias("rows")])?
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
        "enum_list"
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
            return Err(super::functions::broken("a list of enums without a value"));
        };
        let array = value.into_array(rows)?;
        if array.data_type() == &self.to {
            return Ok(ColumnarValue::Array(array));
        }
        let found = relabelled(&array, &self.to).map_err(external)?;
        found
            .map(ColumnarValue::Array)
            .ok_or_else(|| super::functions::broken("a list of enums that is none"))
    }
}
