//! `ntile` and `nth_value` with any number. DataFusion's own take a positive constant, and answer others wrongly; these need their
//! whole partition at once.

use super::errors::external;
use crate::rows::{positive, tile};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Expr, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use std::ops::Range;
use std::sync::Arc;
use types::{Datum, SqlState};

/// The function for a call that DataFusion's own cannot answer. The last argument is an `int8`.
pub(super) fn for_call(name: &str, arguments: &[Expr]) -> Option<Arc<WindowUDF>> {
    let function = match (name, arguments.last()?) {
        (_, Expr::Literal(ScalarValue::Int64(Some(1..)), _)) => return None,
        ("ntile", number) => Function::Tile {
            is_by_row: number.any_column_refs(),
        },
        ("nth_value", _) => Function::Nth,
        _ => return None,
    };
    Some(Arc::new(WindowUDF::new_from_impl(Counted {
        function,
        signature: Signature::any(arguments.len(), Volatility::Immutable),
    })))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Function {
    Tile { is_by_row: bool },
    Nth,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Counted {
    function: Function,
    signature: Signature,
}

impl WindowUDFImpl for Counted {
    /// The row executor knows it by this. Its `ntile` looks at the first row only.
    fn name(&self) -> &str {
        match self.function {
            Function::Tile { is_by_row: true } => "ntile by row",
            Function::Tile { .. } => "ntile",
            Function::Nth => "nth_value",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let field = match self.function {
            Function::Tile { .. } => Field::new("", DataType::UInt64, true),
            Function::Nth => Field::clone(&args.input_fields()[0]).with_nullable(true),
        };
        Ok(Arc::new(field.with_name(args.name())))
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(match self.function {
            Function::Tile { .. } => Box::new(Tiles),
            Function::Nth => Box::new(Nth { row: 0 }),
        })
    }
}

#[derive(Debug)]
struct Tiles;

impl PartitionEvaluator for Tiles {
    /// As in PostgreSQL the first number counts, and the first tile begins at its row.
    fn evaluate_all(&mut self, arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let first = (0..rows).find(|row| arguments[0].is_valid(*row));
        let number = first.and_then(|row| number_at(&arguments[0], row));
        let tiles = positive(number, "ntile", SqlState(*b"22014")).map_err(external)?;
        let of_row = |row: usize| Some(tile(row.checked_sub(first?)?, rows, tiles?) as u64 + 1);
        Ok(Arc::new((0..rows).map(of_row).collect::<UInt64Array>()))
    }
}

/// Of one partition, for whose rows it is called in their order.
#[derive(Debug)]
struct Nth {
    row: usize,
}

impl PartitionEvaluator for Nth {
    fn uses_window_frame(&self) -> bool {
        true
    }

    fn evaluate(&mut self, arguments: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        let number = number_at(&arguments[1], self.row);
        self.row += 1;
        let number = positive(number, "nth_value", SqlState(*b"22016")).map_err(external)?;
        match number.and_then(|number| frame.clone().nth(number - 1)) {
            Some(row) => ScalarValue::try_from_array(&arguments[0], row),
            None => ScalarValue::try_from(arguments[0].data_type()),
        }
    }
}

fn number_at(numbers: &ArrayRef, row: usize) -> Option<Datum> {
    let numbers = numbers.as_primitive::<Int64Type>();
    numbers
        .is_valid(row)
        .then(|| Datum::Int8(numbers.value(row)))
}
