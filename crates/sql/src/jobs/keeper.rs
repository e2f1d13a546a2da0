//! Who owns jobs, and who takes them over: see [`super`].

use super::work::Work;
use super::{Job, all, lock, read, write};
use crate::cancel::CancelToken;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::store;
use crate::instance::Instance;
use crate::session::worker;
use futures::FutureExt;
use futures::future::select;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use txn::Isolation;
use types::{Error, Result, SqlState};

/// How often an owner says that it lives, and others look whether it does.
const BEAT_EVERY: Duration = Duration::from_millis(500);
/// An owner that has been silent for so long is lost.
const LOST_AFTER: Duration = Duration::from_millis(1500);
/// Ended jobs that are shown: the last ones.
const MOST_SHOWN: usize = 100;
/// So are all that have ended within so long: a session may still wait to hear of that.
const LEAST_SHOWN_MICROS: i64 = 10_000_000;
/// How often a client's session looks whether its job has ended, if another node does it.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long a canceled statement waits for what it has begun to be undone.
const UNDO_WAIT: Duration = Duration::from_secs(2);

/// An instance's part in jobs.
#[derive(Default)]
pub struct Jobs {
    /// The jobs that this instance owns, with their tokens; a standing one with 0.
    pub(super) owned: Mutex<BTreeMap<ObjectId, u64>>,
    /// One of them has ended, or is to be canceled.
    changed: Arc<Notify>,
}

/// What an instance has seen of somebody else's job, and since when it is so, on its monotonic clock.
#[derive(Clone, Copy)]
struct Seen {
    life: (u64, u64),
    since_nanos: u64,
}

/// The ended jobs that are no longer to be shown. Ids say nothing of their order: each node has a block of its own.
fn forgotten(jobs: &[Job], now_micros: i64) -> Vec<ObjectId> {
    let end_of = |job: &Job| Some((job.end.as_ref()?.at_micros, job.id));
    let mut ends = Vec::from_iter(jobs.iter().filter_map(end_of));
    ends.sort_unstable();
    ends.truncate(ends.len().saturating_sub(MOST_SHOWN));
    ends.retain(|(at, _)| now_micros - at >= LEAST_SHOWN_MICROS);
    ends.into_iter().map(|(_, id)| id).collect()
}

/// A step that panics fails its job, which is then undone. Otherwise the job would stay with an owner that does nothing.
pub(crate) fn contained<T, F: Future<Output = Result<T>>>(
    step: F,
) -> impl Future<Output = Result<T>> {
    let bug = || Error::internal("a step of the job has panicked").hint("See the node's log.");
    let ended = AssertUnwindSafe(step).catch_unwind();
    ended.map(move |ended| ended.unwrap_or_else(|_| Err(bug())))
}

impl Instance {
    /// Looks after all jobs as long as the instance lives.
    pub(crate) fn watch_jobs(self: &Arc<Self>) {
        self.every(BEAT_EVERY, "jobs", |instance, seen| {
            Box::pin(async move {
                if let Err(error) = instance.look_after_jobs(seen).await {
                    tracing::debug!("jobs are not looked after: {error}");
                }
            })
        });
    }

    async fn look_after_jobs(self: &Arc<Self>, seen: &mut BTreeMap<ObjectId, Seen>) -> Result<()> {
        let holds_lease = self.holds_lease_of_jobs();
        if !holds_lease && self.coordinator.shards().is_elsewhere(&store::jobs().start) {
            seen.clear();
            return Ok(());
        }
        let jobs = all(self.coordinator.shards()).await?;
        let now_nanos = self.env.clock.monotonic_nanos();
        seen.retain(|id, _| jobs.iter().any(|job| job.id == *id));
        for id in forgotten(&jobs, self.env.clock.wall_micros()) {
            self.forget_job(id).await?;
        }
        for job in jobs.iter().filter(|job| job.end.is_none()) {
            if self.jobs.owned.lock().get(&job.id) == Some(&job.token)
                || is_quiet(job) && !holds_lease
            {
                continue;
            }
            let now = Seen {
                life: (job.token, job.beats),
                since_nanos: now_nanos,
            };
            let before = seen.entry(job.id).or_insert(now);
            if before.life != now.life {
                *before = now;
            }
            let silent = Duration::from_nanos(now_nanos - before.since_nanos);
            if (job.token == 0 || silent >= LOST_AFTER)
                && let Some(job) = self.take_job(job).await?
            {
                tracing::info!("job {} goes on here: {}", job.id, job.command);
                self.run_job(job);
            }
        }
        crate::backup::schedules::start_due(self).await?;
        crate::cron::launcher::want_all(self, &jobs).await
    }

    /// Whether this is the instance that takes over from lost owners.
    pub(crate) fn holds_lease_of_jobs(&self) -> bool {
        self.coordinator.shards().holds_lease(&store::jobs().start)
    }

    /// Makes this instance the owner of a job that still looks as it was seen.
    pub(super) async fn take_job(&self, seen: &Job) -> Result<Option<Job>> {
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        let Some(mut job) = lock(&mut txn, seen.id).await? else {
            return Ok(None);
        };
        if (job.token, job.beats) != (seen.token, seen.beats) || job.end.is_some() {
            return Ok(None);
        }
        job.token += 1;
        write(&mut txn, &job)?;
        txn.commit().await?;
        Ok(Some(job))
    }

    async fn forget_job(&self, id: ObjectId) -> Result<()> {
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        if lock(&mut txn, id).await?.is_some() {
            txn.delete(store::job_key(id))?;
            txn.commit().await?;
        }
        Ok(())
    }

    /// Works on a job that this instance owns, until it has ended or another instance has it.
    pub(crate) fn run_job(self: &Arc<Self>, job: Job) {
        let (id, token) = (job.id, job.token);
        self.jobs.owned.lock().insert(id, token);
        let weak = Arc::downgrade(self);
        let task = async move {
            let canceled = CancelToken::default();
            let work = pin!(worker::work(&weak, job, &canceled));
            let beats = pin!(beat(&weak, id, token, &canceled));
            // The work of an owner that is none any more is dropped.
            select(work, beats).await;
            if let Some(instance) = weak.upgrade() {
                let mut owned = instance.jobs.owned.lock();
                if owned.get(&id) == Some(&token) {
                    owned.remove(&id);
                }
                drop(owned);
                instance.jobs.changed.notify_waiters();
            }
        };
        self.env.spawn.spawn("job", Box::pin(task));
    }

    /// Says that the owner lives, if no step has said so since the last time. `false`: the job has another owner.
    async fn beat(
        &self,
        (id, token): (ObjectId, u64),
        last: &mut Option<u64>,
        cancel: &CancelToken,
    ) -> Result<bool> {
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        let Some(mut job) = lock(&mut txn, id).await? else {
            return Ok(false);
        };
        if job.token != token {
            return Ok(false);
        }
        if job.canceled {
            cancel.cancel();
        }
        let is_watched = !(is_quiet(&job) && self.holds_lease_of_jobs());
        if is_watched && *last == Some(job.beats) && job.end.is_none() {
            job.beats += 1;
            write(&mut txn, &job)?;
            txn.commit().await?;
        }
        *last = Some(job.beats);
        Ok(true)
    }

    /// Wants a job to end, whoever does it.
    pub(crate) async fn cancel_job(&self, id: ObjectId) -> Result<()> {
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        if let Some(mut job) = lock(&mut txn, id).await?
            && job.end.is_none()
        {
            job.canceled = true;
            write(&mut txn, &job)?;
            txn.commit().await?;
            self.jobs.changed.notify_waiters();
        }
        Ok(())
    }

    /// Waits until a job has ended, and gives its error. If the statement that waits is canceled, so is the job, and what it has
    /// begun is undone, which is not waited for long; a client that is gone leaves it alone.
    pub(crate) async fn job_end(&self, id: ObjectId, cancel: &CancelToken) -> Result<()> {
        let clock = &self.env.clock;
        let mut asked_nanos = None;
        loop {
            let changed = pin!(self.jobs.changed.notified());
            match read(self.coordinator.shards(), id).await {
                Ok(None) => return Err(Error::internal("the job was forgotten")),
                Ok(Some(job)) => {
                    if let Some(end) = job.end {
                        let failure = end.failure.as_ref().map(Error::from);
                        return match failure {
                            Some(error)
                                if asked_nanos.is_some()
                                    && error.state == SqlState::QUERY_CANCELED =>
                            {
                                // It knows the reason.
                                Err(cancel.error())
                            }
                            Some(error) => Err(error),
                            None => Ok(()),
                        };
                    }
                }
                Err(error) => tracing::debug!("a job's end is waited for: {error}"),
            }
            if cancel.is_canceled() {
                let now = clock.monotonic_nanos();
                let is_late = |asked| now - asked > UNDO_WAIT.as_nanos() as u64;
                if cancel.is_gone() || asked_nanos.is_some_and(is_late) {
                    return Err(cancel.error());
                }
                if asked_nanos.is_none() && self.cancel_job(id).await.is_ok() {
                    asked_nanos = Some(now);
                }
            }
            let pause = clock.sleep(ASK_EVERY);
            let canceled = pin!(async {
                match cancel.is_canceled() {
                    true => std::future::pending().await,
                    false => cancel.canceled().await,
                }
            });
            select(select(changed, pause), canceled).await;
        }
    }
}

/// Whether only the lease holder may take the job over, and so needs no beats while it is the owner itself.
fn is_quiet(job: &Job) -> bool {
    matches!(job.work, Work::Cron(_))
}

async fn beat(weak: &Weak<Instance>, id: ObjectId, token: u64, cancel: &CancelToken) {
    let mut last = None;
    loop {
        let Some(instance) = weak.upgrade() else {
            return;
        };
        let (changed, clock) = (&instance.jobs.changed, &instance.env.clock);
        let (changed, clock) = (Arc::clone(changed), Arc::clone(clock));
        drop(instance);
        select(pin!(changed.notified()), clock.sleep(BEAT_EVERY)).await;
        let Some(instance) = weak.upgrade() else {
            return;
        };
        match instance.beat((id, token), &mut last, cancel).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => tracing::debug!("job {id} gives no sign of life: {error}"),
        }
    }
}

/// The error of a job that somebody wanted to end.
pub(crate) fn canceled() -> Error {
    Error::new(
        SqlState::QUERY_CANCELED,
        "canceling statement due to user request",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jobs_that_ended_first_are_forgotten_whatever_their_ids() {
        let ended = |id: ObjectId| {
            let mut job = Job {
                id,
                work: Work::Backup,
                command: "BACKUP".to_owned(),
                database: 1,
                pid: 1,
                token: 1,
                beats: 0,
                canceled: false,
                begun_micros: 0,
                settings: Default::default(),
                end: None,
            };
            job.finish(1000 - i64::from(id), None);
            job
        };
        let jobs = Vec::from_iter((1..=102).map(ended));
        assert!(forgotten(&jobs, 1000).is_empty());
        assert_eq!(forgotten(&jobs, 1000 + LEAST_SHOWN_MICROS), [102, 101]);
    }
}
