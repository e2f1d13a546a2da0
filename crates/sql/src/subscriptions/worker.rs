//! The job of a subscription: copies the tables that are new, follows the slot, and begins again after an error.

use super::applier::Applier;
use super::publisher::{Publisher, Source, altered};
use super::stored::{self, Phase, SubscribedTable, Subscription};
use super::stream::Stream;
use super::target::{Target, table_named};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::jobs::{self, Job};
use crate::json_rows;
use crate::session::applying::ApplyingSession;
use crate::session::worker::passes;
use futures::future::select;
use logical::PublishedTable;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use txn::kv::{Key, LockMode, WaitPolicy};
use txn::{Isolation, ReadScope};
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// How often a job looks whether it is still wanted.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// After an error; twice as long after each further one, up to PostgreSQL's `wal_retrieve_retry_interval`.
const FIRST_REST: Duration = Duration::from_millis(100);
const MAX_REST: Duration = Duration::from_secs(5);
/// Rows of a copy that are handed to the session at once.
const COPY_BYTES: usize = 256 << 10;
/// How often a copy's progress is stored.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
const WAIT: WaitPolicy = WaitPolicy::Wait {
    deadline_nanos: None,
};

/// One attempt.
pub(super) struct Worker<'a> {
    pub instance: &'a Arc<Instance>,
    /// As it was read, or last committed.
    pub subscription: Subscription,
    /// Transactions up to this position get a commit each.
    pub singly_until: u64,
    is_copying: bool,
    /// Its error would be gone after a while, and the harm would not.
    gives_up: bool,
}

/// Until the subscription of this name has another job, or none.
pub(crate) async fn work(instance: &Arc<Instance>, mut job: Job, name: &str) {
    let (key, id, clock) = (
        stored::key_of(job.database, name),
        job.id,
        &instance.env.clock,
    );
    let is_unwanted = async {
        while !matches!(wanted(instance, &key, id).await, Ok(None)) {
            clock.sleep(LOOK_EVERY).await;
        }
    };
    select(pin!(is_unwanted), Box::pin(keep_trying(instance, &key, id))).await;
    job.finish(clock.wall_micros(), None);
    // If this fails, the job's next owner ends it.
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    if let Ok(true) = jobs::keep(&mut txn, &mut job).await {
        let _ = txn.commit().await;
    }
}

async fn wanted(instance: &Instance, key: &Key, job: ObjectId) -> Result<Option<Subscription>> {
    let span = crate::catalog::store::span_of(key);
    let row = instance.view_of(&span).await?.get(key).await?;
    let found = row.map(|it| json_rows::decode::<Subscription>(&it));
    Ok(found.transpose()?.filter(|it| it.job == Some(job)))
}

async fn keep_trying(instance: &Arc<Instance>, key: &Key, job: ObjectId) {
    let (mut rest, mut singly_until) = (FIRST_REST, 0);
    loop {
        if let Ok(Some(subscription)) = wanted(instance, key, job).await {
            let position = subscription.position;
            let mut worker = Worker {
                instance,
                subscription,
                singly_until,
                is_copying: false,
                gives_up: false,
            };
            if let Err(error) = jobs::contained(Box::pin(worker.run())).await
                && let Err(unnoted) = worker.note(&error).await
            {
                tracing::debug!("the error of a subscription is not stored: {unnoted}: {error}");
            }
            singly_until = worker.singly_until;
            if worker.subscription.position > position {
                rest = FIRST_REST;
            }
        }
        instance.env.clock.sleep(rest).await;
        rest = (2 * rest).min(MAX_REST);
    }
}

impl Worker<'_> {
    async fn run(&mut self) -> Result<()> {
        let instance = self.instance;
        let mut publisher = Publisher::connect(instance, &self.subscription).await?;
        let slot = self.subscription.slot.clone();
        let slot = slot.expect("a subscription without a slot is disabled");
        self.check_log(&mut publisher).await?;
        // The slot must be older than the copies, and still be where it was when they are done.
        self.check_slot(&mut publisher, &slot).await?;
        let copied_at = self.copy_new_tables(&mut publisher).await?;
        self.check_slot(&mut publisher, &slot).await?;
        publisher.start_stream(&slot, &self.subscription).await?;
        let applier = Applier::new(instance, self.subscription.database, copied_at)?;
        Stream::new(self, publisher, applier).run().await
    }

    /// A publisher that is asked for a position which it has not reached leaves out all until then, without an error.
    async fn check_log(&mut self, publisher: &mut Publisher) -> Result<()> {
        let (end, own) = (
            Lsn(publisher.end_of_log().await?),
            Lsn(self.subscription.position),
        );
        if own <= end {
            return Ok(());
        }
        self.gives_up = true;
        let message =
            format!("the publisher's log ends at {end}, and the subscription is already at {own}");
        Err(
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("If it is another server, or has lost commits, subscribe anew."),
        )
    }

    /// A publisher that is asked for an earlier position than its slot's begins at the slot's, without an error.
    async fn check_slot(&mut self, publisher: &mut Publisher, slot: &str) -> Result<()> {
        let (confirmed, own) = (
            publisher.confirmed(slot).await?,
            Lsn(self.subscription.position),
        );
        if confirmed <= own {
            return Ok(());
        }
        if own.0 == 0 {
            return self.store(|it| it.position = confirmed.0).await;
        }
        if self.subscription.skip == Some(confirmed.0) {
            return self
                .store(|it| (it.position, it.skip) = (confirmed.0, None))
                .await;
        }
        let message = format!(
            "replication slot \"{slot}\" is at {confirmed}, and the subscription only at {own}"
        );
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(format!(
            "Changes between them are not sent. Subscribe anew, or do without them by ALTER SUBSCRIPTION ... SKIP (lsn = '{confirmed}')."
        )))
    }

    /// Gives the position of each table's copy.
    async fn copy_new_tables(
        &mut self,
        publisher: &mut Publisher,
    ) -> Result<BTreeMap<ObjectId, u64>> {
        let instance = self.instance;
        let now = instance
            .coordinator
            .shards()
            .read_timestamp(ReadScope::All)
            .await?;
        let mut tables = self
            .subscription
            .tables(&crate::streams::view(instance, now))
            .await?;
        instance.catch_up().await?;
        let (catalog, database) = (instance.catalog.current(), self.subscription.database);
        let is_new =
            |it: &SubscribedTable| it.copied_at.is_none() && catalog.table(it.oid).is_some();
        if tables.iter().any(is_new) {
            self.is_copying = true;
            for source in publisher.sources(&self.subscription.publications).await? {
                if let Ok(table) = table_named(&catalog, database, &source.schema, &source.name)
                    && let Some(new) = tables
                        .iter_mut()
                        .find(|it| it.oid == table.oid && is_new(it))
                {
                    let place = format!("copying table \"{}.{}\"", source.schema, source.name);
                    let copied = self.copy(publisher, &source, table.oid).await;
                    new.copied_at = Some(copied.map_err(|error| error.context(place))?);
                }
            }
        }
        if let Some(table) = tables
            .iter()
            .find(|it| is_new(it))
            .and_then(|it| catalog.table(it.oid))
        {
            let message = format!("table \"{}\" is no longer published", table.name);
            return Err(Error::new(SqlState::UNDEFINED_TABLE, message)
                .hint("Use ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
        }
        self.is_copying = false;
        Ok(tables
            .iter()
            .filter_map(|it| Some((it.oid, it.copied_at?)))
            .collect())
    }

    async fn copy(
        &mut self,
        publisher: &mut Publisher,
        source: &Source,
        oid: ObjectId,
    ) -> Result<u64> {
        let slot = format!(
            "phantom_copy_{}_{}",
            self.subscription.oid,
            self.now_micros()
        );
        let position = publisher.begin_snapshot(&slot).await?;
        let publications = &self.subscription.publications;
        let source = &publisher.source_now(publications, source).await?;
        let columns = publisher.columns(source).await?.into_iter();
        let published = PublishedTable {
            schema: source.schema.clone(),
            name: source.name.clone(),
            is_full: false,
            columns: columns.map(|name| (name, false)).collect(),
        };
        let mut session = self.begin().await?;
        let (catalog, database) = (self.instance.catalog.current(), self.subscription.database);
        let table = table_named(&catalog, database, &source.schema, &source.name)?;
        if table.oid != oid {
            return Err(altered());
        }
        let target = Target::new(table, &published)?;
        let columns = target.written_columns();
        publisher.start_copy(source, &columns).await?;
        let copy = match columns.is_empty() {
            true => format!("COPY {} FROM STDIN", target.name),
            false => format!("COPY {} ({columns}) FROM STDIN", target.name),
        };
        session.execute(target.table.owner, &copy).await?;
        let rows = self.copy_rows(publisher, &mut session, oid).await?;
        publisher.check_storage(source).await?;
        publisher.end_snapshot(&slot).await?;

        // In the order in which ALTER takes these locks.
        session
            .txn()?
            .lock(&self.subscription.key(), LockMode::Update, WAIT)
            .await?;
        let key = self.subscription.table_key(oid);
        let stored = json_rows::lock::<SubscribedTable>(session.txn()?, &key, WAIT).await?;
        let mut stored = stored
            .filter(|it| it.copied_at.is_none())
            .ok_or_else(replaced)?;
        stored.copied_at = Some(position);
        json_rows::put(session.txn()?, key, &stored)?;
        let phase = Phase::Copying { table: oid, rows };
        self.commit(&mut session, |it| it.report.phase = phase)
            .await?;
        Ok(position)
    }

    async fn copy_rows(
        &mut self,
        publisher: &mut Publisher,
        session: &mut ApplyingSession,
        table: ObjectId,
    ) -> Result<i64> {
        let (mut data, mut rows, mut stored_nanos) = (Vec::new(), 0, self.now_nanos());
        while let Some(row) = publisher.0.receive().await? {
            data.extend_from_slice(&row);
            rows += 1;
            if data.len() < COPY_BYTES {
                continue;
            }
            session.copy(std::mem::take(&mut data).into()).await?;
            if self.since(stored_nanos) >= PROGRESS_EVERY {
                // Its failure is not worth the copy.
                let _ = self
                    .store(|it| it.report.phase = Phase::Copying { table, rows })
                    .await;
                stored_nanos = self.now_nanos();
            }
        }
        session.copy(data.into()).await?;
        session.end_copy().await.map(|()| rows)
    }

    async fn note(&mut self, error: &Error) -> Result<()> {
        let (fields, state) = (&error.fields, error.state.as_str());
        let mut text = format!("{state}: {}", error.message);
        for (label, part) in [
            ("DETAIL", &fields.detail),
            ("HINT", &fields.hint),
            ("CONTEXT", &fields.context),
        ] {
            text.extend(part.as_ref().map(|part| format!("\n{label}: {part}")));
        }
        let last = self.subscription.report.last_error.as_ref();
        let is_new = last.is_none_or(|(known, _)| *known != text);
        // The job before this one may still have the slot.
        let lasts = !passes(error) && error.state != SqlState::OBJECT_IN_USE;
        let (is_copying, gives_up, now_micros) =
            (self.is_copying, self.gives_up, self.now_micros());
        let stored = self.store(|it| {
            it.report.phase = Phase::Retrying;
            it.report.last_error = Some((text.clone(), now_micros));
            it.report.copy_errors += i64::from(lasts && is_copying);
            it.report.apply_errors += i64::from(lasts && !is_copying);
            if gives_up || lasts && it.disables_on_error {
                it.job = None;
            }
        });
        stored.await?;
        if is_new {
            let (name, message) = (&self.subscription.name, &error.message);
            tracing::warn!(
                "subscription {name} has stopped, see phantom.subscriptions: {state} {message}"
            );
        }
        Ok(())
    }

    /// Commits the session's transaction with a change of the subscription's row. 40001 unless that still has this job and position.
    pub async fn commit(
        &mut self,
        session: &mut ApplyingSession,
        change: impl FnOnce(&mut Subscription),
    ) -> Result<()> {
        let known = &self.subscription;
        let stored = json_rows::lock::<Subscription>(session.txn()?, &known.key(), WAIT).await?;
        let is_same = |it: &Subscription| (it.job, it.position) == (known.job, known.position);
        let mut stored = stored.filter(is_same).ok_or_else(replaced)?;
        change(&mut stored);
        json_rows::put(session.txn()?, stored.key(), &stored)?;
        session.commit().await?;
        self.subscription = stored;
        Ok(())
    }

    /// The same as a transaction of its own.
    async fn store(&mut self, change: impl FnOnce(&mut Subscription)) -> Result<()> {
        let mut session = self.begin().await?;
        self.commit(&mut session, change).await
    }

    async fn begin(&self) -> Result<ApplyingSession> {
        let mut session = ApplyingSession::new(self.instance, self.subscription.database)?;
        session.begin().await.map(|()| session)
    }

    pub fn now_micros(&self) -> i64 {
        self.instance.env.clock.wall_micros()
    }

    pub fn now_nanos(&self) -> u64 {
        self.instance.env.clock.monotonic_nanos()
    }

    pub fn since(&self, nanos: u64) -> Duration {
        Duration::from_nanos(self.now_nanos() - nanos)
    }
}

fn replaced() -> Error {
    let message = "the subscription was altered, or another node has gone on with it";
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
}
