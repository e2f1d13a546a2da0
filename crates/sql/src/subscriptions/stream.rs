//! Reads a slot, and decides which of the publisher's transactions commit together.
//!
//! Those that have arrived already share a commit, so a subscription that is behind does not pay a round of consensus for each.
//! If such a batch fails, its transactions are applied again one by one: the error then belongs to one of them, and all before it are in.

use super::applier::Applier;
use super::publisher::{Publisher, unexpected};
use super::stored::Phase;
use super::worker::Worker;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{Either, select};
use logical::{Feedback, Received};
use std::convert::Infallible;
use std::time::Duration;
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// A batch takes no further transaction after so long: its rows are locked, and readers do not see it yet.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// How often the publisher hears the position, and how often one without changes is stored.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// A publisher that answers none of so many reports is lost, as after PostgreSQL's `wal_receiver_timeout`.
const MAX_SILENT_REPORTS: u32 = 60;

/// See the module.
pub(super) struct Stream<'a, 'w> {
    worker: &'w mut Worker<'a>,
    publisher: Publisher,
    applier: Applier<'a>,
    /// All that committed before it is applied, or in the batch.
    received: u64,
    batch: Option<Batch>,
    reported_nanos: u64,
    silent_reports: u32,
}

/// The publisher's transactions in the open one here.
struct Batch {
    began_nanos: u64,
    /// The positions of the first and the last commit.
    first: u64,
    last: u64,
    /// The time of the last commit; `None` until all its changes have come.
    commit_micros: Option<i64>,
}

impl<'a, 'w> Stream<'a, 'w> {
    pub fn new(worker: &'w mut Worker<'a>, publisher: Publisher, applier: Applier<'a>) -> Self {
        Stream {
            received: worker.subscription.position,
            reported_nanos: worker.now_nanos(),
            worker,
            publisher,
            applier,
            batch: None,
            silent_reports: 0,
        }
    }

    /// Until something fails. `Ok`: that was a batch of several transactions.
    pub async fn run(mut self) -> Result<()> {
        let Err(error) = self.follow().await;
        match self.batch {
            Some(batch) if batch.first != batch.last => {
                tracing::debug!("transactions are applied one by one: {error}");
                self.worker.singly_until = batch.last;
                Ok(())
            }
            Some(batch) => Err(error.context(format!(
                "applying the transaction that finished at {}",
                Lsn(batch.last)
            ))),
            None => Err(error),
        }
    }

    async fn follow(&mut self) -> Result<Infallible> {
        loop {
            if let Some(message) = self.next().await? {
                self.silent_reports = 0;
                self.take(Received::decode(&message)?).await?;
                self.applier.session.pace().await?;
            }
            if self.worker.since(self.reported_nanos) < REPORT_EVERY {
                continue;
            }
            let stored = &self.worker.subscription;
            let has_news =
                stored.position < self.received || stored.report.phase != Phase::Streaming;
            if has_news && self.batch.is_none() {
                self.applier.session.begin().await?;
                self.commit().await?;
            } else {
                self.report().await?;
            }
        }
    }

    /// Commits a whole batch before it waits. `None`: nothing has come for a while.
    async fn next(&mut self) -> Result<Option<Bytes>> {
        let lost = |why: &str| Error::new(SqlState::CONNECTION_FAILURE, why);
        let mut received = self.publisher.0.receive().now_or_never();
        if received.is_none() {
            if self.batch.is_some() && self.open_transaction().is_none() {
                self.commit().await?;
            }
            let pause = self.worker.instance.env.clock.sleep(REPORT_EVERY);
            if let Either::Left((message, _)) = select(self.publisher.0.receive(), pause).await {
                received = Some(message);
            }
        }
        match received.transpose()? {
            Some(None) => Err(lost("the publisher has ended the stream")),
            Some(message) => Ok(message),
            None if self.silent_reports < MAX_SILENT_REPORTS => {
                self.silent_reports += 1;
                Ok(None)
            }
            None => Err(lost("the publisher does not answer")),
        }
    }

    async fn take(&mut self, message: Received<'_>) -> Result<()> {
        match (message, self.open_transaction()) {
            (Received::Keepalive { sent, wants_reply }, open) => {
                if open.is_none() {
                    self.received = self.received.max(sent.0);
                }
                match wants_reply {
                    true => self.send_position().await,
                    false => Ok(()),
                }
            }
            (Received::Name, _) => Ok(()),
            (Received::Table(id, table), _) => self.applier.describe(id, table).await,
            (Received::Begin { commit }, None) => self.begin_transaction(commit.0).await,
            (Received::Commit { end, unix_micros }, Some(_)) => {
                self.end_transaction(end.0, unix_micros).await
            }
            (Received::Begin { .. }, Some(_)) | (_, None) => Err(unexpected()),
            (_, open) if open == self.worker.subscription.skip => Ok(()),
            (Received::Change(id, change), Some(commit)) => {
                self.applier.change(id, &change, commit).await
            }
            (
                Received::Truncate {
                    tables,
                    restarts_identity,
                },
                Some(commit),
            ) => {
                self.applier
                    .truncate(&tables, restarts_identity, commit)
                    .await
            }
        }
    }

    /// The position of the commit whose changes are coming.
    fn open_transaction(&self) -> Option<u64> {
        let batch = self.batch.as_ref()?;
        batch.commit_micros.is_none().then_some(batch.last)
    }

    async fn begin_transaction(&mut self, commit: u64) -> Result<()> {
        if let Some(batch) = &mut self.batch {
            (batch.last, batch.commit_micros) = (commit, None);
            return Ok(());
        }
        self.batch = Some(Batch {
            began_nanos: self.worker.now_nanos(),
            first: commit,
            last: commit,
            commit_micros: None,
        });
        self.applier.session.begin().await
    }

    async fn end_transaction(&mut self, end: u64, unix_micros: i64) -> Result<()> {
        let batch = self.batch.as_mut().expect("a transaction is open");
        (batch.commit_micros, self.received) = (Some(unix_micros), end);
        if batch.last <= self.worker.singly_until
            || self.worker.since(batch.began_nanos) >= BATCH_TIME
        {
            self.commit().await?;
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        self.applier.flush().await?;
        let (position, now_micros) = (self.received, self.worker.now_micros());
        let commit_micros = self.batch.as_ref().and_then(|it| it.commit_micros);
        let missing_rows = std::mem::take(&mut self.applier.missing_rows);
        let committed = self.worker.commit(&mut self.applier.session, |it| {
            it.position = position;
            it.skip = it.skip.filter(|skipped| *skipped >= position);
            it.report.phase = Phase::Streaming;
            it.report.stored_micros = Some(now_micros);
            it.report.commit_micros = commit_micros.or(it.report.commit_micros);
            it.report.missing_rows += missing_rows;
            it.report
                .ignored_tables
                .append(&mut self.applier.ignored_tables);
        });
        committed.await?;
        self.batch = None;
        self.report().await
    }

    async fn report(&mut self) -> Result<()> {
        self.reported_nanos = self.worker.now_nanos();
        self.send_position().await
    }

    async fn send_position(&mut self) -> Result<()> {
        let position = Lsn(self.worker.subscription.position);
        let feedback = Feedback {
            written: position,
            applied: position,
            flushed: position,
            wants_reply: self.silent_reports > 0,
        };
        let message = feedback.encode(self.worker.now_micros());
        self.publisher.0.send(&message).await
    }
}
