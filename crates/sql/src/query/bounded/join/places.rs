//! A join on disk that keeps the order and the partitions of its probe side, as one in memory does.
//!
//! Each row of that side gets its *place* as a last column: its partition, and its number there. The result is sorted by that.

use super::joiner::Joiner;
use super::{Batches, Plan, batches};
use crate::query::bounded::sort::sorted;
use datafusion::arrow::array::{AsArray, RecordBatch, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use datafusion::common::{JoinType, Result};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{AcrossPartitions, PhysicalSortExpr};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use futures::{StreamExt, stream};
use std::sync::Arc;

const PLACE: &str = "place";
/// The low bits of a place, which number the rows of a partition.
const ROW_BITS: u32 = 44;

/// Whether steps above may rely on the places of rows, if so many `partitions` share a build side.
pub(super) fn matter(join: &HashJoinExec, partitions: usize) -> bool {
    join.maintains_input_order()[1] && is_arranged(join.right(), partitions > 1)
}

/// An order still holds above a step that has dropped its columns. A constant may be another one in each partition.
fn is_arranged(step: &Plan, is_shared: bool) -> bool {
    let is_parted = !matches!(
        step.output_partitioning(),
        Partitioning::UnknownPartitioning(_)
    ) || (step.equivalence_properties().constants().iter())
        .any(|it| !matches!(it.across_partitions, AcrossPartitions::Uniform(Some(_))));
    let mut inputs = step
        .children()
        .into_iter()
        .zip(step.maintains_input_order());
    step.output_ordering().is_some()
        || is_shared && is_parted
        || inputs.any(|(input, keeps)| keeps && is_arranged(input, is_shared))
}

/// A result for each partition of the probe side.
pub(super) async fn joined(
    mut joiner: Joiner,
    build: Batches,
    probes: Vec<Batches>,
) -> Result<Vec<Batches>> {
    let (schema, count) = (joiner.join.schema(), probes.len());
    let last = schema.fields().len();
    joiner.join = Arc::new(with_places(&joiner.join)?);
    let placed = joiner.join.right().schema();
    let mut probe = stream::SelectAll::new();
    for (partition, rows) in (0..).zip(probes) {
        probe.push(numbered(rows, partition, placed.clone()));
    }
    let rows = joiner.clone().on_disk(build, batches(placed, probe), 0);
    let order = [PhysicalSortExpr::new_default(Arc::new(Column::new(
        PLACE, last,
    )))];
    let rows = sorted(rows, order.into(), &joiner.context)?;
    if count == 1 {
        return Ok(vec![without_places(rows, schema)]);
    }
    let partitions = |batch: &RecordBatch| {
        let places = batch.column(last).as_primitive::<UInt64Type>().values();
        Ok(Vec::from_iter(
            places.iter().map(|it| (it >> ROW_BITS) as usize),
        ))
    };
    let files = joiner.disk.write(rows, count, partitions).await?;
    files
        .iter()
        .map(|it| Ok(without_places(it.read()?, schema.clone())))
        .collect()
}

/// The same join, with the place as the last column of its probe side and of its result.
fn with_places(join: &HashJoinExec) -> Result<HashJoinExec> {
    let mut fields = join.right().schema().fields().to_vec();
    let place = match join.join_type() {
        JoinType::Inner | JoinType::Right => join.left().schema().fields().len() + fields.len(),
        _ => fields.len(),
    };
    fields.push(Arc::new(Field::new(PLACE, DataType::UInt64, false)));
    let probe: Plan = Arc::new(EmptyExec::new(Arc::new(Schema::new(fields))));
    let shown = (0..join.schema().fields().len())
        .map(|at| join.projection.as_ref().map_or(at, |it| it[at]))
        // A mark follows the columns of the probe side.
        .map(|at| at + usize::from(at >= place));
    join.builder()
        .with_fetch(None)
        .with_projection(Some(shown.chain([place]).collect()))
        .with_new_children(vec![Arc::clone(join.left()), probe])?
        .build()
}

fn numbered(rows: Batches, partition: u64, schema: SchemaRef) -> Batches {
    let (mut next, own) = (partition << ROW_BITS, schema.clone());
    let rows = rows.map(move |batch| {
        let (_, mut columns, count) = batch?.into_parts();
        let first = next;
        next += count as u64;
        columns.push(Arc::new(UInt64Array::from_iter_values(first..next)));
        Ok(RecordBatch::try_new(own.clone(), columns)?)
    });
    batches(schema, rows)
}

fn without_places(rows: Batches, schema: SchemaRef) -> Batches {
    let kept = Vec::from_iter(0..schema.fields().len());
    batches(schema, rows.map(move |batch| Ok(batch?.project(&kept)?)))
}
