//! The gateway's side of a spread scan: it has slices run, and gives their batches.
//!
//! A partition works on [`SPANS_AT_ONCE`] spans, with one slice under way for each. A span's next slice is begun when the output
//! of the one before is taken, so a partition holds at most one output more than that, however slowly its rows are read.

use super::exec::SpreadExec;
use super::fragment::{Fragment, Keys, Step};
use super::service::apart;
use super::slice::{Output, Slice};
use super::wire;
use crate::peers::{CANCEL_SLICE, Peers};
use crate::query::errors::external;
use crate::query::join_keys::Sieve;
use crate::query::scan::PAGE_ROWS;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit};
use datafusion::physical_plan::ExecutionPlan;
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use txn::kv::Span;
use types::StoreId;
use types::env::BoxFuture;

/// Spans of one partition that are read at the same time: enough to keep some nodes busy for each core of the gateway.
const SPANS_AT_ONCE: usize = 4;
/// The output of a slice is to take this part (1/n) of the memory for queries,
const SLICE_SHARE: usize = 256;
/// but at least and at most so many bytes.
const SLICE_BYTES: (usize, usize) = (128 << 10, 4 << 20);
/// An aggregate shows its size only at its end. So a slice reads rows of at most so many times those bytes,
const MAX_READ_FACTOR: usize = 32;
/// and the first one of a span of so many times.
const FIRST_READ_FACTOR: usize = 4;
/// The keys of a join are sent if they take at most so many bytes for each row of a span.
const KEY_BYTES_PER_ROW: usize = 4;

/// What each node has done for one scan; `None` is the gateway.
#[derive(Default)]
pub(super) struct NodeCounts(Mutex<BTreeMap<Option<StoreId>, Counts>>);

#[derive(Default)]
struct Counts {
    slices: usize,
    read_rows: usize,
    rows: usize,
    /// Of requests and answers.
    bytes: usize,
    nanos: u64,
    /// Slices without an answer. After the first, the node is asked for no more.
    failures: usize,
}

impl NodeCounts {
    /// As EXPLAIN ANALYZE shows them; times are milliseconds.
    pub fn lines(&self, timing: bool) -> Vec<String> {
        let line = |(node, it): (&Option<StoreId>, &Counts)| {
            let node = node.map_or("Gateway".to_owned(), |node| format!("Node {}", node.0));
            let (slices, read, rows, bytes) = (it.slices, it.read_rows, it.rows, it.bytes);
            let mut line = format!("{node}: slices={slices} read={read} rows={rows} bytes={bytes}");
            if timing {
                line += &format!(" time={:.3}", it.nanos as f64 / 1e6);
            }
            if it.failures > 0 {
                line += &format!(" failed={}", it.failures);
            }
            line
        };
        self.0.lock().iter().map(line).collect()
    }

    fn add(&self, node: Option<StoreId>, output: Option<&Output>, bytes: usize) {
        let mut nodes = self.0.lock();
        let counts = nodes.entry(node).or_default();
        counts.bytes += bytes;
        let Some(output) = output else {
            counts.failures += 1;
            return;
        };
        counts.slices += 1;
        counts.read_rows += output.read_rows;
        counts.rows += output.batches.iter().map(|it| it.num_rows()).sum::<usize>();
        counts.nanos += output.nanos;
    }

    fn has_failed(&self, node: StoreId) -> bool {
        let nodes = self.0.lock();
        nodes.get(&Some(node)).is_some_and(|it| it.failures > 0)
    }
}

/// The batches of these spans. Nothing is begun before the stream is polled.
pub(super) fn gather(
    spread: SpreadExec,
    spans: Vec<Span>,
    task: Arc<TaskContext>,
) -> impl Stream<Item = Result<RecordBatch>> + Send {
    let begun = async move {
        let clock = spread.source.instance.env.clock.clone();
        Sieve::new(&spread.key_filters).wait(&*clock).await;
        let gatherer = Gatherer {
            job: Arc::new(Job::new(spread, task)?),
            spans: spans.into_iter(),
            running: FuturesUnordered::new(),
            output: None,
        };
        let batches = stream::try_unfold(gatherer, |mut gatherer| async move {
            let batch = gatherer.next().await?;
            Ok(batch.map(|batch| (batch, gatherer)))
        });
        Ok::<_, DataFusionError>(batches)
    };
    stream::once(begun).try_flatten()
}

/// A slice's output, and the next slice of its span.
type Outcome = Result<(Output, Option<Slice>)>;

/// One partition.
struct Gatherer {
    job: Arc<Job>,
    /// Not begun.
    spans: std::vec::IntoIter<Span>,
    running: FuturesUnordered<BoxFuture<Option<Outcome>>>,
    /// With the batches that are not given yet, the last one first.
    output: Option<Output>,
}

impl Gatherer {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            self.job
                .spread
                .source
                .context
                .cancel
                .check()
                .map_err(external)?;
            while self.running.len() < self.job.spans_at_once
                && let Some(span) = self.spans.next()
            {
                self.begin(self.job.first_slice(span));
            }
            if let Some(batch) = self.output.as_mut().and_then(|it| it.batches.pop()) {
                // The fields that the plan has promised, not those that the fragment has made again.
                let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                let (schema, columns) = (self.job.spread.schema(), batch.columns().to_vec());
                return Ok(Some(RecordBatch::try_new_with_options(
                    schema, columns, &rows,
                )?));
            }
            self.output = None;
            let Some(outcome) = self.running.next().await else {
                return Ok(None);
            };
            let broken = || DataFusionError::Internal("a slice broke off".into());
            let (mut output, next) = outcome.ok_or_else(broken)??;
            output.batches.reverse();
            self.output = Some(output);
            if let Some(next) = next {
                self.begin(next);
            }
        }
    }

    fn begin(&mut self, slice: Slice) {
        let (job, context) = (self.job.clone(), &self.job.spread.source.context);
        let work = async move { job.run(slice).await };
        self.running
            .push(apart(&context.env, &context.cancel, work));
    }
}

/// What the slices of a partition share.
struct Job {
    spread: SpreadExec,
    task: Arc<TaskContext>,
    fragment: Fragment,
    /// See [`wire::encode_fragment`]; made for the first slice that another node runs.
    encoded: OnceLock<Option<Vec<u8>>>,
    spans_at_once: usize,
    slice_bytes: usize,
}

impl Job {
    fn new(spread: SpreadExec, task: Arc<TaskContext>) -> Result<Job> {
        let source = &spread.source;
        let steps = spread.steps.iter();
        let steps = steps.map(|step| Step::of(step.as_ref(), &source.instance.registry, false));
        let changed = || DataFusionError::Internal("a step can no longer travel".into());
        let steps: Vec<Step> = steps.collect::<Option<_>>().ok_or_else(changed)?;
        let key_bytes = source.rows / source.spans.len().max(1) * KEY_BYTES_PER_ROW;
        let keys = spread.key_filters.iter().filter_map(|filter| {
            let set = filter.keys.set()?;
            (set.words.inner().len() <= key_bytes).then(|| Keys::new(filter.column, set))
        });
        let memory_bytes = match task.memory_pool().memory_limit() {
            MemoryLimit::Finite(bytes) => bytes,
            _ => usize::MAX,
        };
        Ok(Job {
            spans_at_once: match source.keeps_order && !steps.iter().any(Step::reduces) {
                true => 1,
                false => SPANS_AT_ONCE,
            },
            slice_bytes: (memory_bytes / SLICE_SHARE).clamp(SLICE_BYTES.0, SLICE_BYTES.1),
            fragment: Fragment {
                projection: source.projection.clone(),
                bounded: source.bounded,
                keys: keys.collect(),
                steps,
            },
            encoded: OnceLock::new(),
            spread,
            task,
        })
    }

    fn first_slice(&self, span: Span) -> Slice {
        Slice {
            span,
            rows: self.rows_of(FIRST_READ_FACTOR),
            bytes: self.slice_bytes,
        }
    }

    /// The number of stored rows that take so many times the bytes of an output.
    fn rows_of(&self, factor: usize) -> usize {
        (self.slice_bytes * factor / self.spread.source.row_bytes.max(1)).max(PAGE_ROWS)
    }

    /// Runs the part of a slice that lies in its first shard, at that shard's lease holder if it can.
    async fn run(&self, mut slice: Slice) -> Outcome {
        let (source, counts) = (&self.spread.source, &self.spread.counts);
        let view = &source.context.view;
        let location = view.shards.locate(&slice.span, view.at);
        let end = std::mem::replace(&mut slice.span.end, location.end);
        let holder = location.holder.filter(|node| !counts.has_failed(*node));
        let answered = match holder.filter(|_| !view.has_own_writes(&slice.span)) {
            Some(node) => self.ask(node, &slice).await,
            None => None,
        };
        let output = match answered {
            Some(output) => output,
            None => {
                let (instance, context) = (&source.instance, &source.context);
                let output = slice.run(instance, context, &source.data, &self.fragment);
                let output = output.await?;
                counts.add(None, Some(&output), 0);
                output
            }
        };
        let start = output.resume.clone().unwrap_or(slice.span.end);
        assert!(start > slice.span.start, "a slice makes progress");
        // As many rows as would have filled this output.
        let rows =
            output.read_rows.max(1).saturating_mul(self.slice_bytes) / output.memory.size().max(1);
        let next = (start < end).then(|| Slice {
            span: Span { start, end },
            rows: rows.min(self.rows_of(MAX_READ_FACTOR)),
            bytes: self.slice_bytes,
        });
        Ok((output, next))
    }

    /// `None`: the node has not run the slice, or its answer is lost.
    async fn ask(&self, node: StoreId, slice: &Slice) -> Option<Output> {
        let source = &self.spread.source;
        let peers = source.instance.peers.get()?;
        let encode = || wire::encode_fragment(&source.context, &source.data.table, &self.fragment);
        let fragment = self.encoded.get_or_init(encode).as_ref()?;
        let id = source.instance.env.rng.next_u64();
        let request = wire::encode_request(id, slice, fragment);
        let request_bytes = request.len();
        let mut call = Call {
            peers: &**peers,
            node,
            unanswered: Some(id),
        };
        let elsewhere = source.instance.gate.computing_elsewhere();
        let answer = peers.call(node, request).await;
        drop(elsewhere);
        if answer.is_ok() {
            call.unanswered = None;
        }
        let answer = answer.unwrap_or_default();
        let memory = MemoryConsumer::new("a slice").register(self.task.memory_pool());
        let output = wire::decode_answer(&answer, memory);
        let bytes = request_bytes + answer.len();
        self.spread.counts.add(Some(node), output.as_ref(), bytes);
        output
    }
}

/// Cancels a slice at its node if it is dropped before the answer.
struct Call<'a> {
    peers: &'a dyn Peers,
    node: StoreId,
    /// The slice's id.
    unanswered: Option<u64>,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.unanswered {
            let message = [&[CANCEL_SLICE], &id.to_be_bytes()[..]].concat();
            self.peers.send(self.node, message.into());
        }
    }
}
