//! One run of a fragment, at the gateway or at another node.
//!
//! A slice ends between two pages of its scan, once its quota is spent. The steps above the scan take that for the end of the
//! table and give what they hold, so the output is whole for the keys before [`Output::resume`].

use super::Plan;
use super::fragment::{Fragment, Step};
use super::join::{MAX_ROW_BYTES, source_of};
use crate::context::StatementContext;
use crate::instance::Instance;
use crate::query::TableData;
use crate::query::bounded::Bounded;
use crate::query::pauses::Pauses;
use crate::query::provider::Read;
use crate::query::statement::Statement;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use futures::StreamExt;
use futures::future::{Either, select};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{Key, Span};
use types::env::Clock;

/// A slice reads no further page after this time. So much work is lost with an answer, or done for a gateway that is gone.
const SLICE_TIME: Duration = Duration::from_millis(500);
/// A tail is given up after this time. Its joins multiply rows, which no quota foresees.
const TAIL_TIME: Duration = Duration::from_secs(2);

/// What a slice is asked for.
#[derive(Clone)]
pub(super) struct Slice {
    pub span: Span,
    /// It reads no further page after so many rows,
    pub rows: usize,
    /// nor after so many bytes of output.
    pub bytes: usize,
}

/// What a slice has given.
pub(super) struct Output {
    pub batches: Vec<RecordBatch>,
    /// Where the next slice begins; `None`: the span has ended, or a step has reached its limit.
    pub resume: Option<Key>,
    pub read_rows: usize,
    pub nanos: u64,
    /// The batches are what the tail has made of rows of so many bytes.
    pub joined_bytes: Option<usize>,
    /// Counts the batches. It is never refused: the quota bounds them.
    pub memory: MemoryReservation,
}

/// Tells the scan of a slice when to end, and remembers where it did.
pub(crate) struct Quota {
    rows: usize,
    until_nanos: u64,
    clock: Arc<dyn Clock>,
    spent: Mutex<Spent>,
}

#[derive(Default)]
struct Spent {
    pages: usize,
    rows: usize,
    is_output_full: bool,
    resume: Option<Key>,
}

impl Quota {
    /// Whether the scan ends before the page that begins at `key`. Never before its first one.
    pub fn ends_before(&self, key: &Key) -> bool {
        let mut spent = self.spent.lock();
        let is_spent = spent.is_output_full
            || spent.rows >= self.rows
            || self.clock.monotonic_nanos() >= self.until_nanos;
        if spent.pages > 0 && is_spent {
            spent.resume = Some(key.clone());
        }
        spent.resume.is_some()
    }

    /// The scan has read a page of so many rows.
    pub fn count(&self, rows: usize) {
        let mut spent = self.spent.lock();
        spent.pages += 1;
        spent.rows += rows;
    }
}

impl Slice {
    /// Runs it on this node, at the context's view.
    pub async fn run(
        &self,
        instance: &Instance,
        context: &Arc<StatementContext>,
        data: &TableData,
        fragment: &Fragment,
    ) -> Result<Output> {
        let clock = &instance.env.clock;
        let began_nanos = clock.monotonic_nanos();
        let quota = Arc::new(Quota {
            rows: self.rows,
            until_nanos: began_nanos + SLICE_TIME.as_nanos() as u64,
            clock: clock.clone(),
            spent: Mutex::default(),
        });
        let task = instance.runtime.task_context(context);
        let options = task.session_config().options();
        instance
            .runtime
            .columns()
            .renew(&data.table, &self.span, &context.view)
            .await;
        let read = Read {
            context,
            cache: Statement::columns(options),
            projection: &fragment.projection,
            spans: std::slice::from_ref(&self.span),
            bounded: fragment.bounded,
            limit: None,
            partitions: 1,
            quota: Some(quota.clone()),
        };
        let mut scan = data.scan_here(read, &[]).await?;
        for keys in &fragment.keys {
            scan = scan.with_key_filter(keys.filter(fragment.projection.len())?);
        }
        let mut plan: Plan = Arc::new(scan);
        for step in &fragment.steps {
            plan = step.above(plan, &instance.registry, options)?;
        }
        let memory = MemoryConsumer::new("a slice").register(task.memory_pool());
        let mut stream = Bounded.optimize(plan, options)?.execute(0, task.clone())?;
        let mut batches = Vec::new();
        while let Some(batch) = stream.next().await.transpose()? {
            if batch.num_rows() > 0 {
                memory.grow(batch_bytes(&batch));
                quota.spent.lock().is_output_full = memory.size() >= self.bytes;
                batches.push(batch);
            }
        }
        let mut spent = quota.spent.lock();
        Ok(Output {
            batches,
            resume: spent.resume.take(),
            read_rows: spent.rows,
            nanos: clock.monotonic_nanos() - began_nanos,
            joined_bytes: None,
            memory,
        })
    }
}

impl Output {
    /// Puts what a tail makes of the batches in their place, if that is clearly less. If the tail fails, they stay, too:
    /// the gateway then meets the error itself.
    pub async fn join(
        &mut self,
        instance: &Instance,
        context: &Arc<StatementContext>,
        tail: &[Step],
    ) {
        let clock = &instance.env.clock;
        let began_nanos = clock.monotonic_nanos();
        let joined = match select(
            pin!(self.joined(instance, context, tail)),
            clock.sleep(TAIL_TIME),
        )
        .await
        {
            Either::Left((joined, _)) => joined,
            Either::Right(_) => Ok(None),
        };
        match joined {
            Ok(Some(batches)) => {
                (self.batches, self.joined_bytes) = (batches, Some(self.memory.size()))
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "the tail of a slice has failed"),
        }
        self.nanos += clock.monotonic_nanos() - began_nanos;
    }

    pub fn rows(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    async fn joined(
        &self,
        instance: &Instance,
        context: &Arc<StatementContext>,
        tail: &[Step],
    ) -> Result<Option<Vec<RecordBatch>>> {
        if self.batches.is_empty() || self.memory.size() > self.rows() * MAX_ROW_BYTES {
            return Ok(None);
        }
        let task = instance.runtime.task_context(context);
        let options = task.session_config().options();
        let mut plan = source_of(self.batches.clone())?;
        for step in tail {
            plan = step.above(plan, &instance.registry, options)?;
        }
        let plan = Bounded.optimize(Pauses.optimize(plan, options)?, options)?;
        let mut stream = plan.execute(0, task.clone())?;
        let (mut batches, memory) = (Vec::new(), self.memory.new_empty());
        while let Some(batch) = stream.next().await.transpose()? {
            // Rows without columns count, too.
            memory.try_grow(batch_bytes(&batch).max(batch.num_rows()))?;
            if memory.size() > self.memory.size() / 4 * 3 {
                return Ok(None);
            }
            batches.push(batch);
        }
        Ok(Some(batches))
    }
}

/// With the fields that the plan has promised, not those that a node has made again.
pub(super) fn with_schema(batch: &RecordBatch, schema: SchemaRef) -> Result<RecordBatch> {
    let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(
        schema,
        batch.columns().to_vec(),
        &rows,
    )?)
}

/// What a batch's own rows take, also where it shares its buffers with others.
pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    let columns = batch.columns().iter();
    let bytes = columns.map(|column| column.to_data().get_slice_memory_size().unwrap_or(0));
    bytes.sum()
}
