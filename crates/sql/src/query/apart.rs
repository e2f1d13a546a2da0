//! A query in a task of its own, and the stream of its rows.
//!
//! DataFusion's operators may compute for seconds between two pauses. So a query does not run within the session's
//! future, which must answer a cancel request, a timeout or a client's farewell at once: it runs where the host lets
//! statements compute ([`types::env::Spawn::compute`]), and its batches come through a short queue.
//!
//! A session that wants no more rows drops the stream. The query's own [`CancelToken`] is set then, which all loops of
//! the query look at, and its task ends at the next look or pause.

use crate::context::{CancelToken, SessionContext, StatementContext};
use crate::response::RowChunk;
use futures::{Stream, StreamExt};
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use types::env::BoxFuture;
use types::{Datum, Error, Result};

/// Batches that may be ready before the session takes them: one to send while the next is made, and no more, since
/// they are held in memory.
const BATCHES_AHEAD: usize = 1;

/// Where a query puts its rows. Fails once the session wants no more.
pub(super) struct Rows(mpsc::Sender<Result<RowChunk>>);

impl Rows {
    /// Waits until the session asks for more than was given. It takes an empty chunk only then.
    pub async fn wanted(&self) -> Result<()> {
        self.give(RowChunk::Rows(Vec::new())).await?;
        self.0.reserve().await.map(drop).map_err(|_| gone())
    }

    pub async fn give(&self, chunk: RowChunk) -> Result<()> {
        self.0.send(Ok(chunk)).await.map_err(|_| gone())
    }
}

fn gone() -> Error {
    Error::internal("the session wants no more rows")
}

/// The rows of a query that runs apart.
pub(super) struct Apart {
    /// `None` in a statement of several parts, which has one for all its queries.
    _stop: Option<StopOnDrop>,
    /// Until it is done.
    task: Option<BoxFuture<()>>,
    rows: mpsc::Receiver<Result<RowChunk>>,
    /// The query has come to its end. One that panics does not, and the rows so far are not all.
    ended: Arc<AtomicBool>,
}

/// Cancels when it is dropped.
pub(crate) struct StopOnDrop(pub CancelToken);

impl Apart {
    /// Runs `query` apart. The context it is given is its own: canceled when the stream is dropped.
    pub fn start<F>(
        context: StatementContext,
        has_effects: bool,
        query: impl FnOnce(StatementContext, Rows) -> F + Send + 'static,
    ) -> Apart
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let of_parts = context.parts.as_ref().map(|parts| parts.stop.clone());
        let is_alone = of_parts.is_none();
        let stop = of_parts.unwrap_or_default();
        // One that calls routines takes turns with its session for each row: it stays in that task, which moves instead.
        let stays = context.queue.is_some() && has_effects;
        let own = StatementContext {
            session: Arc::new(SessionContext {
                cancel: if stays {
                    context.cancel.clone()
                } else {
                    stop.clone()
                },
                ..SessionContext::clone(&context.session)
            }),
            ..context
        };
        let env = own.env.clone();
        let (sender, rows) = mpsc::channel(BATCHES_AHEAD);
        let ended = Arc::new(AtomicBool::new(false));
        let end = ended.clone();
        let task: BoxFuture<()> = Box::pin(async move {
            if stays {
                own.env.spawn.make_way().await;
            }
            let cancel = own.cancel.clone();
            let outcome = cancel.during(pin!(query(own, Rows(sender.clone())))).await;
            // All that the query held is gone before the session hears of its end: the next statement may write.
            if let Err(error) = outcome {
                let _ = sender.send(Err(error)).await;
            }
            end.store(true, Ordering::Release);
        });
        Apart {
            task: Some(if stays { task } else { env.spawn.compute(task) }),
            rows,
            ended,
            _stop: is_alone.then(|| StopOnDrop(stop)),
        }
    }
}

/// Computes a single value apart, for a statement that does not wait for queries otherwise.
pub(crate) async fn value_apart(
    context: &StatementContext,
    compute: impl FnOnce(&StatementContext) -> Result<Datum> + Send + 'static,
) -> Result<Datum> {
    let mut rows = Apart::start(context.clone(), false, |context, rows| async move {
        let value = compute(&context)?;
        rows.give(RowChunk::Rows(vec![vec![value]])).await
    });
    let given = match rows.next().await.transpose()? {
        Some(RowChunk::Rows(mut rows)) => rows.pop().and_then(|mut row| row.pop()),
        _ => None,
    };
    given.ok_or_else(|| Error::internal("a value was not computed"))
}

impl Stream for Apart {
    type Item = Result<RowChunk>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(task) = &mut self.task
            && task.as_mut().poll(cx).is_ready()
        {
            self.task = None;
        }
        match self.rows.poll_recv(cx) {
            Poll::Ready(None) if !self.ended.swap(true, Ordering::AcqRel) => {
                let error = Error::internal("the query broke off; the node's log says where");
                Poll::Ready(Some(Err(error)))
            }
            next => next,
        }
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
