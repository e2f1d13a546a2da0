//! The UNION of a recursion whose columns have an equality of their own ([`super::equality`]).
//!
//! DataFusion would take `1.0` for new after `1`. So both terms end in a step that lets only rows with new keys pass.

use super::key_function::{is_keyed_field, keys_of};
use super::one_input::{OneInput, Passing};
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use std::sync::Arc;

/// What the set and the allocator take for a key, beside its bytes.
const ENTRY_BYTES: usize = 48;

type Step = Arc<dyn ExecutionPlan>;

/// The first and the recursive term, which together give no row twice. Each has one partition.
pub(super) fn without_repeats(start: Step, round: Step, schema: &SchemaRef) -> [Step; 2] {
    let seen = Arc::new(Mutex::new(None));
    [(start, true), (round, false)].map(|(term, is_start)| {
        let own = NewRows {
            schema: Arc::clone(schema),
            seen: Arc::clone(&seen),
            is_start,
        };
        Arc::new(OneInput::new(own, term)) as Step
    })
}

#[derive(Clone, Debug)]
struct NewRows {
    /// The recursion's, which has the SQL types.
    schema: SchemaRef,
    seen: Arc<Mutex<Option<Seen>>>,
    is_start: bool,
}

#[derive(Debug)]
struct Seen {
    keys: FxHashSet<Box<[u8]>>,
    memory: MemoryReservation,
}

impl NewRows {
    fn of(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let mut keys = batch.columns().to_vec();
        for (column, field) in keys.iter_mut().zip(self.schema.fields()) {
            if is_keyed_field(field) {
                *column = keys_of(column)?;
            }
        }
        let fields = keys.iter().map(|it| SortField::new(it.data_type().clone()));
        let rows = RowConverter::new(fields.collect())?.convert_columns(&keys)?;
        let mut seen = self.seen.lock();
        let seen = seen.as_mut().expect("the first term runs first");
        let (mut are_new, mut bytes) = (Vec::new(), 0);
        for row in &rows {
            let is_new = seen.keys.insert(row.data().into());
            bytes += usize::from(is_new) * (row.data().len() + ENTRY_BYTES);
            are_new.push(is_new);
        }
        seen.memory.try_grow(bytes)?;
        Ok(filter_record_batch(batch, &BooleanArray::from(are_new))?)
    }
}

impl Passing for NewRows {
    const NAME: &'static str = "NewRowsExec";

    fn execute(
        &self,
        input: &Step,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if self.is_start {
            *self.seen.lock() = Some(Seen {
                keys: FxHashSet::default(),
                memory: MemoryConsumer::new(Self::NAME).register(context.memory_pool()),
            });
        }
        let (own, batches) = (self.clone(), input.execute(partition, context)?);
        let batches = batches.map(move |batch| own.of(&batch?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches,
        )))
    }
}
