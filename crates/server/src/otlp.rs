//! Sends spans to an OpenTelemetry receiver: OTLP over HTTP, as protocol buffers.
//!
//! Spans wait in a queue, and one task sends them in batches. **Guarantee:** no statement waits for the receiver. While that is
//! slow or gone the queue fills, and further spans are dropped and counted.

mod encoding;
pub mod settings;

use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use metrics::{Counter, counter, describe_counter};
use reqwest::StatusCode;
use settings::Settings;
use sql::instance::Instance;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use types::StoreId;
use types::env::BoxFuture;
use types::trace::{self, Collector, Record};

/// Spans that wait: some megabytes, and a second of a thousand traced commits.
const QUEUE_SPANS: usize = 8192;
/// Spans in one request, as OpenTelemetry's SDKs have it.
const BATCH_SPANS: usize = 512;
/// How long a span waits for others to fill its batch.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// Before each further attempt to send a batch.
const RETRY_PAUSES: [Duration; 3] = [
    Duration::from_millis(250),
    Duration::from_secs(1),
    Duration::from_secs(4),
];
/// How long a node that stops sends what is left.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The answers after which OTLP has a request sent again.
const TEMPORARY: [StatusCode; 4] = [
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::BAD_GATEWAY,
    StatusCode::SERVICE_UNAVAILABLE,
    StatusCode::GATEWAY_TIMEOUT,
];

const SPANS: &str = "phantomdb_trace_spans_total";

type Queued = (u128, Record);

/// See the module.
pub struct Exporter {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Exporter {
    /// Traces the statements of the instance from now on.
    pub fn start(settings: Settings, instance: &Instance, node: StoreId) -> Exporter {
        describe_counter!(
            SPANS,
            "Spans that were exported, dropped from a full queue, or failed to reach the receiver"
        );
        let (spans, queue) = mpsc::channel(QUEUE_SPANS);
        let dropped = counter!(SPANS, "outcome" => "dropped");
        instance.collect_spans_with(Arc::new(Queue { spans, dropped }));
        // Whoever comes first sets it; all would set the same.
        let _ = set_join_set_tracer(&QueryTasks);
        let (stop, stopping) = watch::channel(false);
        let sender = Sender {
            settings,
            node,
            stopping,
            exported: counter!(SPANS, "outcome" => "exported"),
            failed: counter!(SPANS, "outcome" => "failed"),
            is_failing: false,
        };
        let task = tokio::spawn(sender.run(queue));
        Exporter { stop, task }
    }

    /// Sends what waits, within a bound.
    pub async fn flush(self) {
        self.stop.send_replace(true);
        if timeout(FLUSH_TIMEOUT, self.task).await.is_err() {
            tracing::warn!("the last spans are not exported: the receiver does not answer");
        }
    }
}

struct Queue {
    spans: mpsc::Sender<Queued>,
    dropped: Counter,
}

impl Collector for Queue {
    fn collect(&self, trace: u128, span: Record) {
        if self.spans.try_send((trace, span)).is_err() {
            self.dropped.increment(1);
        }
    }
}

struct Sender {
    settings: Settings,
    node: StoreId,
    stopping: watch::Receiver<bool>,
    exported: Counter,
    failed: Counter,
    /// The last batch was lost, and the log has said so.
    is_failing: bool,
}

struct Failure {
    why: String,
    is_temporary: bool,
}

impl Sender {
    async fn run(mut self, mut queue: mpsc::Receiver<Queued>) {
        loop {
            let batch = self.next_batch(&mut queue).await;
            if batch.is_empty() {
                return;
            }
            let sent = self.send(&batch).await;
            if let (Err(Failure { why, .. }), false) = (&sent, self.is_failing) {
                tracing::warn!("spans are not exported: {why}");
            }
            self.is_failing = sent.is_err();
            match sent {
                Ok(()) => self.exported.increment(batch.len() as u64),
                Err(_) => self.failed.increment(batch.len() as u64),
            }
        }
    }

    /// Empty: the node stops, and nothing is left.
    async fn next_batch(&mut self, queue: &mut mpsc::Receiver<Queued>) -> Vec<Queued> {
        let (mut batch, mut due) = (Vec::new(), None);
        while batch.len() < BATCH_SPANS {
            let room = BATCH_SPANS - batch.len();
            tokio::select! {
                biased;
                taken = queue.recv_many(&mut batch, room) => match taken {
                    0 => break,
                    _ => due = due.or_else(|| Some(Instant::now() + BATCH_TIME)),
                },
                _ = self.stopping.wait_for(|stops| *stops) => break,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => break,
            }
        }
        batch
    }

    async fn send(&self, batch: &[Queued]) -> Result<(), Failure> {
        let body = bytes::Bytes::from(encoding::request(&self.settings.resource, self.node, batch));
        for pause in RETRY_PAUSES {
            match self.post(body.clone()).await {
                Err(failure) if failure.is_temporary && !*self.stopping.borrow() => {}
                done => return done,
            }
            sleep(pause).await;
        }
        self.post(body).await
    }

    async fn post(&self, body: bytes::Bytes) -> Result<(), Failure> {
        let request = self.settings.client.post(self.settings.url.clone());
        let mut response = request.body(body).send().await.map_err(|error| {
            // The URL may have a password.
            let error = error.without_url();
            let first: &dyn std::error::Error = &error;
            let causes = std::iter::successors(Some(first), |it| it.source());
            Failure {
                why: Vec::from_iter(causes.map(ToString::to_string)).join(": "),
                is_temporary: true,
            }
        })?;
        // To its end, so that the connection serves again.
        while let Ok(Some(_)) = response.chunk().await {}
        match response.status() {
            status if status.is_success() => Ok(()),
            status => Err(Failure {
                why: format!("the receiver answers {status}"),
                is_temporary: TEMPORARY.contains(&status),
            }),
        }
    }
}

/// Keeps the tasks that DataFusion starts inside of their query's span.
struct QueryTasks;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for QueryTasks {
    fn trace_future(&self, task: BoxFuture<Output>) -> BoxFuture<Output> {
        trace::carried(task)
    }

    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> Box<dyn FnOnce() -> Output + Send> {
        work
    }
}
