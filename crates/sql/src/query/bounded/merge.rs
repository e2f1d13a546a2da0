//! Merges sorted streams into one whose batches are bounded in bytes. Of equal rows the earlier stream's come first.

use super::widths::row_bytes;
use super::{BATCH_ROWS, Plan};
use crate::query::one_input::{OneInput, Passing};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::interleave_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::common::spawn_buffered;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::future::try_join_all;
use futures::{TryStreamExt, stream};
use std::sync::Arc;

/// A piece of a sorted stream ends with the row that brings it to so many bytes. A merge holds one of each stream.
pub(super) const PIECE_BYTES: usize = 128 << 10;

pub(super) fn instead_of(merge: &SortPreservingMergeExec) -> Plan {
    let step = Partitions {
        order: merge.expr().clone(),
        properties: Arc::clone(merge.properties()),
    };
    Arc::new(OneInput::new(step, Arc::clone(merge.input())))
}

/// Merges the partitions of its input.
#[derive(Clone, Debug)]
struct Partitions {
    order: LexOrdering,
    properties: Arc<PlanProperties>,
}

impl Passing for Partitions {
    const NAME: &'static str = "MergeExec";

    fn detail(&self) -> Option<String> {
        Some(self.order.to_string())
    }

    fn properties(&self, _: &Plan) -> Arc<PlanProperties> {
        Arc::clone(&self.properties)
    }

    fn execute(
        &self,
        input: &Plan,
        _: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let start = |partition| {
            Ok(spawn_buffered(
                input.execute(partition, context.clone())?,
                1,
            ))
        };
        let streams = (0..input.output_partitioning().partition_count()).map(start);
        merged(streams.collect::<Result<_>>()?, &self.order, input.schema())
    }
}

pub(super) fn merged(
    mut streams: Vec<SendableRecordBatchStream>,
    order: &LexOrdering,
    schema: SchemaRef,
) -> Result<SendableRecordBatchStream> {
    if streams.len() == 1 {
        return Ok(streams.remove(0));
    }
    let keys = Keys::new(order, &schema)?;
    let pieces = stream::once(Merge::start(streams, keys)).map_ok(|merge| {
        stream::try_unfold(merge, |mut merge| async move {
            let piece = merge.piece().await;
            piece.map(|piece| piece.map(|piece| (piece, merge)))
        })
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(
        schema,
        pieces.try_flatten(),
    )))
}

/// Makes bytes that compare as rows do in an order.
struct Keys {
    order: LexOrdering,
    converter: RowConverter,
}

impl Keys {
    fn new(order: &LexOrdering, schema: &SchemaRef) -> Result<Keys> {
        let mut fields = Vec::with_capacity(order.len());
        for key in order.iter() {
            fields.push(SortField::new_with_options(
                key.expr.data_type(schema)?,
                key.options,
            ));
        }
        Ok(Keys {
            order: order.clone(),
            converter: RowConverter::new(fields)?,
        })
    }

    fn of(&self, batch: &RecordBatch) -> Result<Rows> {
        let mut columns = Vec::with_capacity(self.order.len());
        for key in self.order.iter() {
            columns.push(key.evaluate_to_sort_column(batch)?.values);
        }
        Ok(self.converter.convert_columns(&columns)?)
    }
}

/// The batch of a stream that is being merged.
struct Head {
    batch: RecordBatch,
    keys: Rows,
    bytes: Vec<usize>,
    row: usize,
    /// The batch's place among the sources of the piece that is being made.
    source: Option<usize>,
}

impl Head {
    async fn next(stream: &mut SendableRecordBatchStream, keys: &Keys) -> Result<Option<Head>> {
        while let Some(batch) = stream.try_next().await? {
            if batch.num_rows() > 0 {
                return Ok(Some(Head {
                    keys: keys.of(&batch)?,
                    bytes: row_bytes(&batch),
                    batch,
                    row: 0,
                    source: None,
                }));
            }
        }
        Ok(None)
    }
}

struct Merge {
    keys: Keys,
    streams: Vec<SendableRecordBatchStream>,
    /// By stream; `None` at its end.
    heads: Vec<Option<Head>>,
    /// A tournament: place `n` has the stream that comes first of those at `2n` and `2n + 1`; the second half has all streams.
    winners: Vec<usize>,
}

impl Merge {
    async fn start(mut streams: Vec<SendableRecordBatchStream>, keys: Keys) -> Result<Merge> {
        // All at once: partitions may wait for each other.
        let heads: Vec<_> = streams.iter_mut().map(|s| Head::next(s, &keys)).collect();
        let heads = try_join_all(heads).await?;
        let count = heads.len();
        let winners = (0..count).chain(0..count).collect();
        let mut merge = Merge {
            keys,
            streams,
            heads,
            winners,
        };
        (1..count).rev().for_each(|place| merge.play(place));
        Ok(merge)
    }

    fn play(&mut self, place: usize) {
        let (a, b) = (self.winners[2 * place], self.winners[2 * place + 1]);
        self.winners[place] = match (&self.heads[a], &self.heads[b]) {
            (Some(x), Some(y)) if (x.keys.row(x.row), a) < (y.keys.row(y.row), b) => a,
            (_, None) => a,
            _ => b,
        };
    }

    async fn piece(&mut self) -> Result<Option<RecordBatch>> {
        let (mut sources, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
        while rows.len() < BATCH_ROWS
            && bytes < PIECE_BYTES
            && let Some(&first) = self.winners.get(1)
            && let Some(head) = &mut self.heads[first]
        {
            let source = *head.source.get_or_insert_with(|| {
                sources.push(head.batch.clone());
                sources.len() - 1
            });
            rows.push((source, head.row));
            bytes += head.bytes[head.row];
            head.row += 1;
            if head.row == head.batch.num_rows() {
                self.heads[first] = Head::next(&mut self.streams[first], &self.keys).await?;
            }
            let mut place = self.heads.len() + first;
            while place > 1 {
                place /= 2;
                self.play(place);
            }
        }
        if rows.is_empty() {
            return Ok(None);
        }
        for head in self.heads.iter_mut().flatten() {
            head.source = None;
        }
        let sources: Vec<&RecordBatch> = sources.iter().collect();
        Ok(Some(interleave_record_batch(&sources, &rows)?))
    }
}
