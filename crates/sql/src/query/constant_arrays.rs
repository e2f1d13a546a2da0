//! Constant arrays and records in select lists.
//!
//! DataFusion 55 takes a literal for a range of values from itself to itself, and fails if it cannot compare those two. It cannot
//! where a struct has a list, as our arrays do (`findings/datafusion-constant-struct-with-list.sh`).
//! It asks when such a column meets a sort, so there they are calls without arguments.

use crate::walk::WalkPlan;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use std::sync::Arc;

/// The plan with calls in the place of such constants. It is not to be simplified any more.
pub(super) fn as_calls(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let changed = plan.transform_up_throughout(|node| {
        if !matches!(node, LogicalPlan::Projection(_)) {
            return Ok(Transformed::no(node));
        }
        let preserver = NamePreserver::new(&node);
        node.transform_expressions(|item| {
            let Some(value) = without_order(&item) else {
                return Ok(Transformed::no(item));
            };
            let function = ScalarUDF::from(Constant {
                value: value.clone(),
                signature: Signature::nullary(Volatility::Immutable),
            });
            let name = preserver.save(&item);
            Ok(Transformed::yes(name.restore(function.call(Vec::new()))))
        })
    });
    changed.data()
}

fn without_order(item: &Expr) -> Option<&ScalarValue> {
    match item {
        Expr::Alias(alias) => without_order(&alias.expr),
        Expr::Literal(value @ ScalarValue::Struct(_), _) if !value.is_null() => {
            value.partial_cmp(value).is_none().then_some(value)
        }
        _ => None,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Constant {
    value: ScalarValue,
    signature: Signature,
}

impl ScalarUDFImpl for Constant {
    fn name(&self) -> &str {
        "constant"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.value.data_type())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(Field::new(
            self.name(),
            self.value.data_type(),
            false,
        )))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value.clone()))
    }
}
