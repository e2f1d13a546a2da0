//! What an instance does for a backup or restore that it owns.
//!
//! Each step begins with the entry as it is stored, and commits only if the job is still this owner's and no other step has
//! committed meanwhile. So a step that was broken off, or whose outcome is unknown, is simply taken again.

use super::archive::Archive;
use super::ledger::{self, Entry, Task};
use super::restoring::{self, Restoring};
use super::retention;
use super::writing::{self, Writing};
use crate::cancel::CancelToken;
use crate::cluster::loss;
use crate::instance::Instance;
use crate::jobs::{self, Job};
use admission::Chore;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::{Isolation, Transaction};
use types::{Error, Result, SqlState};

/// Before a step is tried again; twice as long before each further try, up to a limit.
const FIRST_REST: Duration = Duration::from_millis(5);
const MAX_REST: Duration = Duration::from_secs(1);

/// What a step has done.
pub(super) enum Step {
    /// It has moved so many bytes, and more steps follow.
    Moved(u64),
    Last,
}

/// What an owner has read once for all of its steps.
#[derive(Default)]
struct Worker {
    writing: Option<Writing>,
    restoring: Option<Restoring>,
    /// What was chosen when that was read is in the stored entry. Until then it counts for nothing.
    is_stored: bool,
}

/// Does a job until it has ended, the instance is gone, or another one has the job.
pub(crate) async fn work(weak: &Weak<Instance>, mut job: Job, canceled: &CancelToken) {
    let (mut worker, mut failure, mut rest) = (Worker::default(), None, FIRST_REST);
    while let Some(instance) = weak.upgrade() {
        if failure.is_none() && (job.canceled || canceled.is_canceled()) {
            failure = Some(jobs::canceled());
        }
        let is_failing = failure.is_some();
        let interrupted = || async move {
            match is_failing {
                true => std::future::pending().await,
                false => canceled.canceled().await,
            }
        };
        let done = {
            let step = Box::pin(worker.step(&instance, &mut job, failure.as_ref()));
            match select(jobs::contained(step), pin!(interrupted())).await {
                Either::Left((done, _)) => done,
                Either::Right(_) => continue,
            }
        };
        let pause = match done {
            Ok(None) => return,
            Ok(Some(pause)) => {
                rest = FIRST_REST;
                pause
            }
            Err(error) => {
                if !worker.is_stored {
                    worker = Worker::default();
                }
                if passes(&error) || is_failing {
                    tracing::debug!("a step of job {} is tried again: {error}", job.id);
                } else {
                    tracing::warn!("{} {} fails: {error}", job.command, job.id);
                    failure = Some(error);
                }
                rest = (2 * rest).min(MAX_REST);
                rest
            }
        };
        let clock = Arc::clone(&instance.env.clock);
        drop(instance);
        if !pause.is_zero() {
            select(clock.sleep(pause), pin!(interrupted())).await;
        }
    }
}

/// History that is gone does not come back.
fn passes(error: &Error) -> bool {
    error.state != SqlState::SNAPSHOT_TOO_OLD && crate::session::worker::passes(error)
}

/// Rows that a backup had yet to read, or that a restore had written, may be gone.
async fn refuse_after_loss(instance: &Instance, job: &Job) -> Result<()> {
    match loss::last(&instance.coordinator).await? {
        Some(at) if at.millis() as i64 > job.begun_micros / 1000 => Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "nodes were abandoned while the job ran",
        )),
        _ => Ok(()),
    }
}

impl Worker {
    /// Takes the next step; after a failure, one of those that undo the work. Says how long to rest; `None`: nothing is left to
    /// this owner.
    async fn step(
        &mut self,
        instance: &Arc<Instance>,
        job: &mut Job,
        failure: Option<&Error>,
    ) -> Result<Option<Duration>> {
        let (env, key) = (&instance.env, ledger::entry_key(job.id));
        let began_nanos = env.clock.monotonic_nanos();
        let found = ledger::rows::<Entry>(instance.coordinator.shards(), &key).await?;
        let Some(mut entry) = found.into_iter().find(|entry| entry.end.is_none()) else {
            return Ok(None);
        };
        let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
        let step = match (failure, &entry.task) {
            (None, _) => {
                refuse_after_loss(instance, job).await?;
                self.advance(instance, &mut entry, &mut txn).await?
            }
            (Some(_), Task::Backup(backup)) => writing::forget_files(entry.id, backup, &mut txn)?,
            (Some(_), Task::Restore(restore)) => restoring::undo(restore, &mut txn).await?,
        };
        let (mut next, url) = (job.clone(), entry.reach.url.clone());
        if let Step::Last = step {
            next.finish(env.clock.wall_micros(), failure);
            entry.end = next.end.clone();
            entry.reach.forget_secrets();
        }
        if !jobs::keep(&mut txn, &mut next).await? {
            return Ok(None);
        }
        let stored = ledger::lock::<Entry>(&mut txn, &key).await?;
        if stored.is_none_or(|stored| stored.steps != entry.steps) {
            let message = "an earlier try of the step has committed";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        entry.steps += 1;
        txn.put(key, ledger::encode(&entry))?;
        txn.commit().await?;
        *job = next;
        self.is_stored = true;
        let Step::Moved(bytes) = step else {
            if let Err(error) = self.tidy(instance, &entry, &url, failure.is_some()).await {
                tracing::warn!("{} {} leaves files behind: {error}", job.command, job.id);
            }
            return Ok(None);
        };
        let taken = Duration::from_nanos(env.clock.monotonic_nanos() - began_nanos);
        // Somebody waits for a restore. A backup yields as the least important work does.
        let chore = match entry.task {
            Task::Backup(_) => Chore::Balance,
            Task::Restore(_) => Chore::Definition,
        };
        let due = entry.reach.rate.map_or(0.0, |it| bytes as f64 / it as f64);
        let early = Duration::from_secs_f64(due).saturating_sub(taken);
        Ok(Some(early.max(chore.rest(taken, env.spawn.pressure()))))
    }

    async fn advance(
        &mut self,
        instance: &Instance,
        entry: &mut Entry,
        txn: &mut Transaction,
    ) -> Result<Step> {
        let open = || {
            Ok::<_, Error>(Archive::new(
                instance.location(&entry.reach.url)?,
                &instance.env,
            ))
        };
        match (&entry.task, &self.writing, &self.restoring) {
            (Task::Backup(_), Some(writing), _) => writing.step(instance, entry, txn).await,
            (Task::Restore(_), _, Some(restoring)) => restoring.step(instance, entry, txn).await,
            (Task::Backup(_), ..) => {
                let archive = open()?;
                self.writing = Some(Writing::open(instance, archive, entry).await?);
                Ok(Step::Moved(0))
            }
            (Task::Restore(_), ..) => {
                let archive = open()?;
                self.restoring = Some(Restoring::open(instance, archive, entry, txn).await?);
                Ok(Step::Moved(0))
            }
        }
    }

    /// Only the owner whose commit has ended the job deletes files: one that has lost it may still be at work.
    async fn tidy(
        &self,
        instance: &Instance,
        entry: &Entry,
        url: &str,
        failed: bool,
    ) -> Result<()> {
        instance.after_definition();
        ledger::shorten(instance).await?;
        let Some(summary) = entry.backup().and_then(|backup| backup.summary.as_ref()) else {
            return Ok(());
        };
        match &self.writing {
            Some(writing) if !failed => {
                writing.delete_strays(&summary.name).await?;
                if let Some(millis) = entry.backup().and_then(|backup| backup.request.keep_millis) {
                    retention::expire(instance, url, summary, millis).await?;
                }
                retention::remove_failed(instance, url).await
            }
            _ => {
                let archive = Archive::new(instance.location(url)?, &instance.env);
                archive.delete(&summary.name, |_| true).await
            }
        }
    }
}
