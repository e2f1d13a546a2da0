//! The gateway's side of a spread scan: it has slices run, and gives their batches.
//!
//! A partition works on [`SPANS_AT_ONCE`] spans, with one slice under way for each. A span's next slice is begun when the output
//! of the one before is taken, so a partition holds at most one output more than that, however slowly its rows are read.

use super::exec::SpreadExec;
use super::fragment::{Fragment, Keys, Step};
use super::service::apart;
use super::slice::{Output, Slice, with_schema};
use super::tail::Tail;
use super::wire;
use crate::peers::{CANCEL_SLICE, Peers};
use crate::query::errors::external;
use crate::query::join_keys::Sieve;
use crate::query::scan::PAGE_ROWS;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::{Either, select};
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt, TryStreamExt};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use txn::kv::{Key, Span};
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
/// Build sides of so few bytes are sent with every slice: a request has about as many anyway.
const SLIGHT_BUILD_BYTES: usize = 4 << 10;
/// Larger ones are sent if a slice is expected to join rows of so many times their bytes. That pays for hashing them again, too.
const JOINED_FACTOR: usize = 8;
/// For that a slice may collect so many times the bytes of an output.
const MAX_JOINED_OUTPUTS: usize = 4;
/// A whole tail may take so many times the bytes that its build sides may.
const ENCODED_FACTOR: usize = 2;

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
type Outcome = Result<(Output, Option<Next>)>;

/// What is left of a span, and what its slices so far have shown.
struct Next {
    span: Span,
    read_rows: usize,
    /// What the fragment has given for each row that the last slice has read.
    bytes_per_row: Option<f64>,
}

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
                self.begin(Next {
                    span,
                    read_rows: 0,
                    bytes_per_row: None,
                });
            }
            if let Some(batch) = self.output.as_mut().and_then(|it| it.batches.pop()) {
                return with_schema(&batch, self.job.spread.schema()).map(Some);
            }
            self.output = None;
            let Some(outcome) = self.running.next().await else {
                return Ok(None);
            };
            let broken = || DataFusionError::Internal("a slice broke off".into());
            let (mut output, next) = outcome.ok_or_else(broken)??;
            if let Some(next) = next {
                self.begin(next);
            }
            if let Some(tail) = &self.job.spread.tail
                && output.joined_bytes.is_some()
            {
                for batch in output.batches.drain(..) {
                    tail.give(batch).await;
                }
            }
            output.batches.reverse();
            self.output = Some(output);
        }
    }

    fn begin(&mut self, next: Next) {
        let (job, context) = (self.job.clone(), &self.job.spread.source.context);
        let work = async move { job.run(next).await };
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
        let key_bytes = source.span_rows() * KEY_BYTES_PER_ROW;
        let keys = spread.key_filters.iter().filter_map(|filter| {
            let set = filter.keys.set()?;
            (set.words.inner().len() <= key_bytes).then(|| {
                filter.keys.note_use();
                Keys::new(filter.column, set)
            })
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

    /// A slice of as many rows as are expected to give so many bytes.
    fn slice(&self, next: &Next, bytes: usize) -> Slice {
        let rows = match next.bytes_per_row {
            Some(each) => self
                .rows_of(MAX_READ_FACTOR)
                .min((bytes as f64 / each) as usize),
            None => self.rows_of(FIRST_READ_FACTOR),
        };
        Slice {
            span: next.span.clone(),
            rows,
            bytes,
        }
    }

    /// The tail and the bytes of its build sides, if those are known and small beside a span.
    fn small_tail(&self) -> Option<(&Tail, usize)> {
        let (tail, source) = (self.spread.tail.as_deref()?, &self.spread.source);
        let span_bytes = source.span_rows().saturating_mul(source.row_bytes);
        let most = span_bytes.min(self.slice_bytes * MAX_JOINED_OUTPUTS) / JOINED_FACTOR;
        let bytes = tail.build_bytes()?;
        (bytes <= most.max(SLIGHT_BUILD_BYTES)).then_some((tail, bytes))
    }

    /// What another node is asked for.
    fn order(&self, next: &Next) -> (Slice, Option<&Tail>) {
        let (mut slice, span_rows) = (
            self.slice(next, self.slice_bytes),
            self.spread.source.span_rows(),
        );
        // With its expressions. It is encoded only if its rows are worth it.
        let fits = |tail: &Tail, build_bytes: usize| {
            let encoded = tail.encoded(&self.spread.source.instance.registry);
            encoded.is_some_and(|it| it.len() <= build_bytes * ENCODED_FACTOR)
        };
        match (self.small_tail(), next.bytes_per_row) {
            (Some((tail, ..=SLIGHT_BUILD_BYTES)), _) if fits(tail, SLIGHT_BUILD_BYTES) => {
                return (slice, Some(tail));
            }
            (Some((tail, bytes)), Some(each)) => {
                let long = self.slice(next, self.slice_bytes.max(bytes * JOINED_FACTOR));
                // A span that has more rows than were guessed is taken to go on.
                let left = span_rows
                    .saturating_sub(next.read_rows)
                    .max(next.read_rows / 2);
                let expected = each * left.min(self.rows_of(MAX_READ_FACTOR)) as f64;
                let most = expected as usize / JOINED_FACTOR;
                if bytes <= most && fits(tail, most) {
                    return (long, Some(tail));
                }
            }
            // One page shows how many rows pass the fragment, unless the keys of joins make one more request costly.
            (Some(_), None) if self.fragment.key_bytes() <= span_rows / JOINED_FACTOR => {
                slice.rows = 1
            }
            _ => {}
        }
        (slice, None)
    }

    /// The nodes to ask in turn for the shard that has `key`, before the gateway runs the slice.
    fn nodes(&self, key: &Key, holder: Option<StoreId>) -> [Option<StoreId>; 2] {
        let source = &self.spread.source;
        let shard = source.scanners.partition_point(|(end, _)| end <= key);
        let scanner = source.scanners.get(shard).and_then(|(_, it)| *it);
        // To read rows that are here takes less than to receive them.
        let pays = !source.is_held_here
            || self.fragment.steps.iter().any(Step::reduces)
            || self.small_tail().is_some_and(|(tail, _)| tail.reduces);
        match scanner.zip(source.instance.peers.get()) {
            Some((node, peers)) if node == peers.own_node() => [None, None],
            Some((node, peers)) if pays && peers.is_connected(node) => [scanner, holder],
            _ => [holder, None],
        }
    }

    /// The number of stored rows that take so many times the bytes of an output.
    fn rows_of(&self, factor: usize) -> usize {
        (self.slice_bytes * factor / self.spread.source.row_bytes.max(1)).max(PAGE_ROWS)
    }

    /// Runs a slice of the first shard of a span, at that shard's scanner if it can.
    async fn run(&self, mut next: Next) -> Outcome {
        let (source, counts) = (&self.spread.source, &self.spread.counts);
        let view = &source.context.view;
        let location = view.shards.locate(&next.span, view.at);
        let end = std::mem::replace(&mut next.span.end, location.end);
        let mut answered = None;
        for node in self.nodes(&next.span.start, location.holder) {
            if let Some(node) = node
                && answered.is_none()
                && !counts.has_failed(node)
                && !source.instance.is_silent(node)
                && !view.has_own_writes(&next.span)
            {
                let (slice, tail) = self.order(&next);
                answered = self.ask(node, &slice, tail).await;
            }
        }
        let output = match answered {
            Some(output) => output,
            None => {
                let (instance, context) = (&source.instance, &source.context);
                let slice = self.slice(&next, self.slice_bytes);
                let output = slice.run(instance, context, &source.data, &self.fragment);
                let output = output.await?;
                counts.add(None, Some(&output), 0);
                output
            }
        };
        let start = output.resume.clone().unwrap_or(next.span.end);
        assert!(start > next.span.start, "a slice makes progress");
        let bytes = output.joined_bytes.unwrap_or(output.memory.size());
        let next = (start < end).then(|| Next {
            span: Span { start, end },
            read_rows: next.read_rows + output.read_rows,
            bytes_per_row: Some(bytes.max(1) as f64 / output.read_rows.max(1) as f64),
        });
        Ok((output, next))
    }

    /// `None`: the node has not run the slice, or its answer is lost.
    async fn ask(&self, node: StoreId, slice: &Slice, tail: Option<&Tail>) -> Option<Output> {
        let source = &self.spread.source;
        let peers = source.instance.peers.get()?;
        let encode = || wire::encode_fragment(&source.context, &source.data.table, &self.fragment);
        let fragment = self.encoded.get_or_init(encode).as_ref()?;
        let id = source.instance.env.rng.next_u64();
        let steps = tail.and_then(|tail| tail.encoded(&source.instance.registry));
        let request = wire::encode_request(id, slice, fragment, steps.unwrap_or_default());
        let request_bytes = request.len();
        let mut call = Call {
            peers: &**peers,
            node,
            unanswered: Some(id),
        };
        let elsewhere = source.instance.gate.computing_elsewhere();
        let silence = pin!(source.instance.until_silent(node));
        let answer = match select(peers.call(node, request), silence).await {
            Either::Left((answer, _)) => answer.ok(),
            Either::Right(_) => None,
        };
        drop(elsewhere);
        if answer.is_some() {
            call.unanswered = None;
        }
        let answer = answer.unwrap_or_default();
        let memory = MemoryConsumer::new("a slice").register(self.task.memory_pool());
        let output = wire::decode_answer(&answer, memory);
        if let Some((tail, output)) = tail.zip(output.as_ref()) {
            tail.note(output);
        }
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
