//! An external merge sort in which every size is in bytes.
//!
//! The input is sorted a megabyte at a time into *runs* of small pieces. When the budget refuses the next run, those in
//! memory are merged into a file. At the end the runs are merged, or the files, in several passes if they are many.
//!
//! **Guarantee:** it needs no more than [`LITTLE_BYTES`] or a few rows, whatever other queries take meanwhile.

use super::merge::{PIECE_BYTES, merged};
use super::widths::{batch_bytes, row_bytes};
use super::{BATCH_ROWS, Plan};
use crate::context::CancelToken;
use crate::monitor::databases::Spills;
use crate::query::errors::external;
use crate::query::one_input::{OneInput, Passing};
use crate::query::pool::LITTLE_BYTES;
use crate::query::statement::Statement;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{concat_batches, lexsort_to_indices, take_record_batch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SpillManager};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use std::collections::VecDeque;
use std::sync::Arc;

/// Bytes that are sorted at a time: they fit into the processor's cache.
const RUN_BYTES: usize = 1 << 20;
/// What a merge holds of each stream, in pieces: the rows, their keys, and their sizes or what is read ahead.
const PIECES_PER_STREAM: usize = 3;
/// Files that a sort keeps open.
const MAX_FILES: usize = 64;

pub(super) fn instead_of(sort: &SortExec) -> Plan {
    let step = Sort {
        order: sort.expr().clone(),
        properties: Arc::clone(sort.properties()),
    };
    Arc::new(OneInput::new(step, Arc::clone(sort.input())))
}

/// Sorts each partition of its input.
#[derive(Clone, Debug)]
struct Sort {
    order: LexOrdering,
    properties: Arc<PlanProperties>,
}

impl Passing for Sort {
    const NAME: &'static str = "SortExec";

    fn detail(&self) -> Option<String> {
        Some(self.order.to_string())
    }

    fn properties(&self, _: &Plan) -> Arc<PlanProperties> {
        Arc::clone(&self.properties)
    }

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let rows = input.execute(partition, Arc::clone(&context))?;
        sorted(rows, self.order.clone(), &context)
    }
}

pub(super) fn sorted(
    input: SendableRecordBatchStream,
    order: LexOrdering,
    context: &TaskContext,
) -> Result<SendableRecordBatchStream> {
    let statement = Statement::of(context.session_config().options())?;
    let all_metrics = ExecutionPlanMetricsSet::new();
    let metrics = SpillMetrics::new(&all_metrics, 0);
    let step = MemoryConsumer::new("a sort").with_can_spill(true);
    let sorter = Sorter {
        order,
        schema: input.schema(),
        cancel: statement.cancel.clone(),
        _spills: Spills::OfStep(Arc::clone(&statement.session), all_metrics),
        memory: step.register(context.memory_pool()),
        disk: SpillManager::new(context.runtime_env(), metrics, input.schema()),
        runs: Vec::new(),
        files: VecDeque::new(),
        piece_bytes: PIECE_BYTES,
    };
    let schema = input.schema();
    let sorted = stream::once(sorter.sort(input)).try_flatten();
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, sorted)))
}

struct Sorter {
    order: LexOrdering,
    schema: SchemaRef,
    cancel: CancelToken,
    _spills: Spills,
    memory: MemoryReservation,
    disk: SpillManager,
    runs: Vec<SendableRecordBatchStream>,
    files: VecDeque<Arc<dyn SpillFile>>,
    /// Of the largest piece so far.
    piece_bytes: usize,
}

impl Sorter {
    async fn sort(
        mut self,
        mut input: SendableRecordBatchStream,
    ) -> Result<impl Stream<Item = Result<RecordBatch>>> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = input.try_next().await? {
            // A window function gives all of its rows as one batch.
            for start in (0..batch.num_rows()).step_by(BATCH_ROWS) {
                let part = batch.slice(start, BATCH_ROWS.min(batch.num_rows() - start));
                bytes += batch_bytes(&part);
                batches.push(part);
                if bytes >= RUN_BYTES {
                    self.add_run(std::mem::take(&mut batches)).await?;
                    bytes = 0;
                }
            }
        }
        drop(input);
        if !batches.is_empty() {
            self.add_run(batches).await?;
        }
        let sorted = self.finish().await?;
        let Sorter { memory, cancel, .. } = self;
        Ok(sorted.map(move |piece| {
            let _counted = &memory;
            cancel.check().map_err(external)?;
            piece
        }))
    }

    async fn add_run(&mut self, batches: Vec<RecordBatch>) -> Result<()> {
        self.cancel.check().map_err(external)?;
        let batch = concat_batches(&self.schema, &batches)?;
        drop(batches);
        let (pieces, bytes) = self.sorted_pieces(&batch)?;
        drop(batch);
        let pieces = stream::iter(pieces.into_iter().map(Ok));
        let run = RecordBatchStreamAdapter::new(self.schema.clone(), pieces);
        self.runs.push(Box::pin(run));
        let to_merge = (PIECES_PER_STREAM - 1) * self.piece_bytes.min(bytes);
        if self.memory.try_grow(bytes + to_merge).is_err() {
            self.spill().await?;
        }
        Ok(())
    }

    /// With the bytes of all.
    fn sorted_pieces(&mut self, batch: &RecordBatch) -> Result<(Vec<RecordBatch>, usize)> {
        let keys = self
            .order
            .iter()
            .map(|key| key.evaluate_to_sort_column(batch));
        let rows = lexsort_to_indices(&keys.collect::<Result<Vec<_>>>()?, None)?;
        let sizes = row_bytes(batch);
        let (mut pieces, mut start, mut bytes) = (Vec::new(), 0, 0);
        for (end, row) in (1..).zip(rows.values()) {
            bytes += sizes[*row as usize];
            if bytes >= PIECE_BYTES || end - start == BATCH_ROWS || end == rows.len() {
                pieces.push(take_record_batch(batch, &rows.slice(start, end - start))?);
                self.piece_bytes = self.piece_bytes.max(bytes);
                (start, bytes) = (end, 0);
            }
        }
        Ok((pieces, sizes.iter().sum()))
    }

    async fn finish(&mut self) -> Result<SendableRecordBatchStream> {
        if self.files.is_empty() {
            return self.merged_runs();
        }
        self.spill().await?;
        loop {
            let rows = self.merged_files()?;
            if self.files.is_empty() {
                return Ok(rows);
            }
            self.write(rows).await?;
        }
    }

    async fn spill(&mut self) -> Result<()> {
        let rows = self.merged_runs()?;
        self.write(rows).await?;
        if self.files.len() >= MAX_FILES {
            let rows = self.merged_files()?;
            self.write(rows).await?;
        }
        Ok(())
    }

    fn merged_runs(&mut self) -> Result<SendableRecordBatchStream> {
        merged(
            std::mem::take(&mut self.runs),
            &self.order,
            self.schema.clone(),
        )
    }

    /// The rows of the oldest files: of as many as there is memory for.
    fn merged_files(&mut self) -> Result<SendableRecordBatchStream> {
        let bytes = PIECES_PER_STREAM * self.piece_bytes;
        let mut streams = Vec::new();
        while let Some(file) = self.files.front() {
            match self.memory.try_grow(bytes) {
                Ok(()) => {}
                Err(_) if streams.len() >= 2 => break,
                Err(_) if bytes <= LITTLE_BYTES => self.memory.grow(bytes),
                Err(error) => return Err(error),
            }
            streams.push(
                self.disk
                    .read_spill_as_stream_unbuffered(Arc::clone(file), None)?,
            );
            self.files.pop_front();
        }
        merged(streams, &self.order, self.schema.clone())
    }

    /// Makes a file of rows that hold all of the sort's memory.
    async fn write(&mut self, mut rows: SendableRecordBatchStream) -> Result<()> {
        let mut file = self.disk.create_in_progress_file("a sort")?;
        while let Some(piece) = rows.try_next().await? {
            self.cancel.check().map_err(external)?;
            file.append_batch(&piece)?;
        }
        self.files.extend(file.finish()?);
        self.memory.free();
        Ok(())
    }
}
