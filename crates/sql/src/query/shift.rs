//! `lag` and `lead` by a distance that differs from row to row. DataFusion's own take a constant; these need their whole partition at once.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{Field, FieldRef, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use std::sync::Arc;

/// `lead` or else `lag`, of a value and an `int8`.
pub(super) fn by_row(leads: bool) -> Arc<WindowUDF> {
    let signature = Signature::any(2, Volatility::Immutable);
    Arc::new(WindowUDF::new_from_impl(Shift { leads, signature }))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Shift {
    leads: bool,
    signature: Signature,
}

impl WindowUDFImpl for Shift {
    /// The row executor knows it by this.
    fn name(&self) -> &str {
        if self.leads { "lead" } else { "lag" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let field = Field::clone(&args.input_fields()[0]).with_name(args.name());
        Ok(Arc::new(field.with_nullable(true)))
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }
}

impl PartitionEvaluator for Shift {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        let (values, distances) = (&arguments[0], arguments[1].as_primitive::<Int64Type>());
        let direction = if self.leads { 1 } else { -1 };
        let rows = distances.iter().zip(0_u64..).map(|(distance, row)| {
            let other = row.checked_add_signed(distance?.saturating_mul(direction))?;
            (other < values.len() as u64).then_some(other)
        });
        Ok(take(values.as_ref(), &rows.collect::<UInt64Array>(), None)?)
    }
}
