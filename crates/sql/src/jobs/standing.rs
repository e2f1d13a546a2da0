//! Standing jobs, which never end and lie with the rows that they work on: see [`super`].

use super::work::Work;
use super::{Job, decode, lock, write};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::sagas::keys::{self, PARTITIONS};
use futures::future::select;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::Isolation;
use types::{MaybeReady, Result, Timestamp};

/// How often an instance looks whether the lease of a job's row has come or gone. That takes no message.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// One for each partition of sagas, far below the object ids that other jobs have.
fn ids() -> impl Iterator<Item = ObjectId> {
    1..=PARTITIONS as ObjectId
}

/// Where the row of a job is, if it is a standing one.
pub(super) fn key(id: ObjectId) -> Option<Vec<u8>> {
    ids().position(|it| it == id).map(keys::job)
}

/// Marks a job as this instance's until it is dropped.
struct Owned(Weak<Instance>, ObjectId);

impl Instance {
    /// Takes the standing jobs whose leases come here, as long as the instance lives.
    pub(crate) fn watch_standing_jobs(self: &Arc<Self>) {
        self.every(LOOK_EVERY, "standing-jobs", |instance, _: &mut ()| {
            Box::pin(async move { instance.take_standing_jobs() })
        });
    }

    /// Makes them, unless they are there. Until then they cost nothing.
    pub(crate) async fn want_standing_jobs(self: &Arc<Self>) -> Result<()> {
        if self.standing_job(1).await?.is_some() {
            return Ok(());
        }
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        for (partition, id) in ids().enumerate() {
            if lock(&mut txn, id).await?.is_some() {
                return Ok(());
            }
            let job = Job {
                id,
                work: Work::Sagas(partition),
                command: format!("sagas and schedules of partition {partition}"),
                database: 0,
                pid: 0,
                token: 0,
                beats: 0,
                canceled: false,
                begun_micros: self.env.clock.wall_micros(),
                settings: Default::default(),
                end: None,
            };
            write(&mut txn, &job)?;
        }
        txn.commit().await?;
        self.take_standing_jobs();
        Ok(())
    }

    /// Those that there are, as they are now.
    pub(super) async fn standing_jobs(&self) -> Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for id in ids() {
            jobs.extend(self.standing_job(id).await?);
        }
        Ok(jobs)
    }

    async fn standing_job(&self, id: ObjectId) -> Result<Option<Job>> {
        let found = self
            .coordinator
            .shards()
            .get(&super::key(id), Timestamp::MAX);
        found.await?.map(|(row, _)| decode(&row)).transpose()
    }

    fn take_standing_jobs(self: &Arc<Self>) {
        let shards = self.coordinator.shards();
        for id in ids() {
            let key = super::key(id);
            if self.jobs.owned.lock().contains_key(&id)
                || !shards.holds_lease(&key)
                || matches!(
                    shards.get(&key, Timestamp::MAX),
                    MaybeReady::Ready(Some(Ok(None)))
                )
                || self.jobs.owned.lock().insert(id, 0).is_some()
            {
                continue;
            }
            let owned = Owned(Arc::downgrade(self), id);
            let task = async move {
                if let Err(error) = owned.run().await {
                    tracing::debug!("job {id} is taken later: {error}");
                }
            };
            self.env.spawn.spawn("job", Box::pin(task));
        }
    }
}

impl Owned {
    /// Takes the job, and works on it for as long as it is this instance's.
    async fn run(&self) -> Result<()> {
        let Some(instance) = self.0.upgrade() else {
            return Ok(());
        };
        // The lease may have moved on while this was asked.
        let seen = instance.standing_job(self.1).await?;
        let seen = seen.filter(|_| {
            instance
                .coordinator
                .shards()
                .holds_lease(&super::key(self.1))
        });
        let Some(seen) = seen else { return Ok(()) };
        let (Some(job), Work::Sagas(partition)) = (instance.take_job(&seen).await?, seen.work)
        else {
            return Ok(());
        };
        drop(instance);
        tracing::debug!("job {} goes on here: {}", job.id, job.command);
        let work = pin!(crate::sagas::runner::run(&self.0, &job, partition));
        select(work, pin!(self.until_lost(job.token))).await;
        Ok(())
    }

    async fn until_lost(&self, token: u64) {
        let key = super::key(self.1);
        while let Some(instance) = self.0.upgrade() {
            if !instance.coordinator.shards().holds_lease(&key) {
                return;
            }
            if let Ok(Some(job)) = instance.standing_job(self.1).await
                && job.token != token
            {
                return;
            }
            let rest = instance.env.clock.sleep_about(LOOK_EVERY);
            drop(instance);
            rest.await;
        }
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        if let Some(instance) = self.0.upgrade() {
            instance.jobs.owned.lock().remove(&self.1);
        }
    }
}
