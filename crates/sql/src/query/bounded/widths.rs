//! The bytes of rows: measured in a batch, and guessed for the steps of a plan.

use super::Plan;
use crate::cross_shard::SpreadExec;
use crate::query::scan::ScanExec;
use datafusion::arrow::array::{Array, AsArray, OffsetSizeTrait, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use std::sync::Arc;

/// Bytes of an offset, a view, or a value of another type without a fixed width.
const SLOT_BYTES: usize = 16;
/// Bytes guessed for a text of which nothing is known.
const TEXT_BYTES: usize = 32;

/// What each row takes, whatever else shares the batch's buffers.
pub(crate) fn row_bytes(batch: &RecordBatch) -> Vec<usize> {
    let mut bytes = vec![0; batch.num_rows()];
    for column in batch.columns() {
        add_values(column, &mut bytes);
    }
    bytes
}

pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    row_bytes(batch).iter().sum()
}

/// For a batch with buffers of its own; it does not look at the rows.
pub(crate) fn mean_row_bytes(batch: &RecordBatch) -> usize {
    /// What the buffers of a column may take before it has any rows.
    const EMPTY_BYTES: usize = 4 << 10;
    let columns = batch.columns().iter();
    let bytes = columns.map(|column| column.get_buffer_memory_size().saturating_sub(EMPTY_BYTES));
    bytes.sum::<usize>() / batch.num_rows().max(1)
}

pub(super) fn add_values(array: &dyn Array, bytes: &mut [usize]) {
    fn add(bytes: &mut [usize], lengths: impl Iterator<Item = usize>) {
        for (bytes, length) in bytes.iter_mut().zip(lengths) {
            *bytes += length;
        }
    }
    fn lengths<O: OffsetSizeTrait>(offsets: &[O]) -> impl Iterator<Item = usize> {
        offsets
            .windows(2)
            .map(|ends| (ends[1] - ends[0]).as_usize())
    }
    let slot = array.data_type().primitive_width().unwrap_or(SLOT_BYTES);
    add(bytes, std::iter::repeat(slot));
    match array.data_type() {
        DataType::Utf8 => add(bytes, lengths(array.as_string::<i32>().value_offsets())),
        DataType::LargeUtf8 => add(bytes, lengths(array.as_string::<i64>().value_offsets())),
        DataType::Binary => add(bytes, lengths(array.as_binary::<i32>().value_offsets())),
        DataType::LargeBinary => add(bytes, lengths(array.as_binary::<i64>().value_offsets())),
        DataType::Utf8View => add(bytes, array.as_string_view().lengths().map(|n| n as usize)),
        DataType::BinaryView => add(bytes, array.as_binary_view().lengths().map(|n| n as usize)),
        DataType::Struct(_) => {
            for part in array.as_struct().columns() {
                add_values(part.as_ref(), bytes);
            }
        }
        DataType::List(_) => {
            let lists = array.as_list::<i32>();
            let offsets = lists.value_offsets();
            let (first, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
            let items = lists.values().slice(first, end - first).to_data();
            let item = items.get_slice_memory_size().unwrap_or(0) / items.len().max(1);
            add(bytes, lengths(offsets).map(|items| items * item.max(1)));
        }
        _ => {}
    }
}

fn may_be_long(data_type: &DataType) -> bool {
    use DataType as T;
    matches!(
        data_type,
        T::Utf8
            | T::LargeUtf8
            | T::Utf8View
            | T::Binary
            | T::LargeBinary
            | T::List(_)
            | T::Struct(_)
    )
}

/// Guessed bytes of a row at one step.
pub(super) struct Width {
    /// What its expressions add.
    pub made: usize,
    /// While the step works on it.
    pub within: usize,
    /// As the step gives it.
    pub given: usize,
}

/// Guesses for the steps of one plan, from its leaves upwards.
#[derive(Default)]
pub(super) struct Widths {
    /// Of the steps so far: what the value of a subquery may take.
    widest: usize,
}

impl Widths {
    pub fn of(&mut self, node: &Plan, inputs: impl Iterator<Item = usize>) -> Result<Width> {
        let schema = node.schema();
        let gives_long = schema.fields().iter().any(|f| may_be_long(f.data_type()));
        let taken = match node.downcast_ref::<ScanExec>() {
            Some(scan) if gives_long => scan.row_bytes(),
            _ if let Some(spread) = node.downcast_ref::<SpreadExec>()
                && gives_long =>
            {
                spread.row_bytes()
            }
            // Its rows are parts of one value, unless other columns are repeated beside them.
            _ if node.downcast_ref::<UnnestExec>().is_some_and(|unnest| {
                unnest.list_column_indices().len() == schema.fields().len()
            }) =>
            {
                0
            }
            _ if node.is::<UnionExec>() => inputs.max().unwrap_or(0),
            _ => inputs.fold(0, usize::saturating_add),
        };
        let mut made = 0usize;
        node.apply_expressions(&mut |expr| {
            made = made.saturating_add(self.made_by(expr));
            Ok(TreeNodeRecursion::Continue)
        })?;
        let within = taken.saturating_add(made);
        let given = if gives_long { within } else { 0 };
        self.widest = self.widest.max(given);
        Ok(Width {
            made,
            within,
            given,
        })
    }

    /// The longest value that an expression makes for each row, beside those of its columns.
    fn made_by(&self, expr: &Arc<dyn PhysicalExpr>) -> usize {
        if let Some(literal) = expr.downcast_ref::<Literal>() {
            return match literal.value() {
                ScalarValue::Binary(Some(bytes)) | ScalarValue::LargeBinary(Some(bytes)) => {
                    bytes.len()
                }
                other => other.try_as_str().flatten().map_or(0, str::len),
            };
        }
        if let Some(subquery) = expr.downcast_ref::<ScalarSubqueryExpr>() {
            let is_long = subquery
                .return_field(&Schema::empty())
                .is_ok_and(|field| may_be_long(field.data_type()));
            return if is_long { self.widest } else { 0 };
        }
        let parts = expr.children().into_iter().map(|part| self.made_by(part));
        let longest = parts.max().unwrap_or(0);
        let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else {
            return longest;
        };
        match (call.name(), call.args()) {
            ("repeat", [_, times]) if longest > 0 => longest.saturating_mul(greatest_number(times)),
            ("repeat", [_, times]) => TEXT_BYTES.saturating_mul(greatest_number(times)),
            ("lpad" | "rpad", [_, length, ..]) => longest.max(greatest_number(length)),
            _ => longest,
        }
    }
}

/// What a count such as `1000 + id % 7` is guessed to be.
fn greatest_number(expr: &Arc<dyn PhysicalExpr>) -> usize {
    match expr.downcast_ref::<Literal>().map(Literal::value) {
        Some(ScalarValue::Int32(Some(number))) => number.unsigned_abs() as usize,
        _ => expr
            .children()
            .into_iter()
            .map(greatest_number)
            .fold(1, usize::max),
    }
}
