//! The durable job that starts the runs of one database: see [`super`].

use super::run::{self, CronJob, Run};
use super::timing::{SECOND_MICROS, Timing};
use super::{Configuration, EXTENSION};
use crate::instance::Instance;
use crate::jobs::work::Work;
use crate::jobs::{self, Job};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::Isolation;
use types::Result;

/// A moment that has passed for longer is left out. The loss of a node takes far less.
const GRACE_MICROS: i64 = 60 * SECOND_MICROS;
/// A clock that goes back by more was wrong before: moments come again, rather than none for so long.
const CORRECTION_MICROS: i64 = 3 * 3600 * SECOND_MICROS;

/// Gives each database that is to have a launcher one, however it came by the extension. `known`: all jobs.
pub(crate) async fn want_all(instance: &Instance, known: &[Job]) -> Result<()> {
    instance.catch_up().await?;
    let catalog = instance.catalog.current();
    let installed = catalog
        .databases()
        .filter_map(|it| catalog.extension_by_name(it.oid, EXTENSION));
    let installed = Vec::from_iter(installed.map(|it| (it.oid, it.database)));
    for (id, database) in installed {
        if known.iter().any(|it| it.id == id && it.end.is_none())
            || !Configuration::of(instance, &catalog).serves(&catalog, database)
        {
            continue;
        }
        let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
        let token = match jobs::lock(&mut txn, id).await? {
            Some(Job { end: None, .. }) => continue,
            ended => ended.map_or(0, |it| it.token),
        };
        let now = whole_second(instance);
        let job = Job {
            id,
            work: Work::Cron(now),
            command: EXTENSION.into(),
            database,
            pid: 0,
            token,
            beats: 0,
            canceled: false,
            begun_micros: now,
            end: None,
        };
        jobs::write(&mut txn, &job)?;
        txn.commit().await?;
    }
    Ok(())
}

/// Until the extension is dropped, or another instance has the job. Runs that have begun go on in the second case.
pub(crate) async fn work(weak: &Weak<Instance>, job: Job, through_micros: i64) {
    let mut launcher = Launcher {
        is_restarted: job.token > 1,
        job,
        through_micros,
        is_kept: true,
        entries: BTreeMap::new(),
    };
    let mut has_failed = false;
    while let Some(instance) = weak.upgrade() {
        match jobs::contained(launcher.round(&instance)).await {
            Ok(true) => has_failed = false,
            Ok(false) => return,
            Err(error) if !std::mem::replace(&mut has_failed, true) => {
                tracing::warn!("cron jobs cannot be started: {error}");
            }
            Err(_) => {}
        }
        let rest = SECOND_MICROS - instance.env.clock.wall_micros().rem_euclid(SECOND_MICROS);
        let rest = instance.env.clock.sleep(Duration::from_micros(rest as u64));
        drop(instance);
        rest.await;
    }
}

struct Launcher {
    job: Job,
    /// All moments up to this one have been looked at.
    through_micros: i64,
    /// Since the job's row was written, no moment has come and no schedule has changed.
    is_kept: bool,
    /// It follows another owner, and has not read the table yet.
    is_restarted: bool,
    /// By the ids of the active cron jobs.
    entries: BTreeMap<i64, Entry>,
}

#[derive(Default)]
struct Entry {
    /// With the time zone.
    schedule: (String, String),
    next_micros: Option<i64>,
    /// The first moment that waits for a run. Later ones share that run.
    due_micros: Option<i64>,
    run: Option<Run>,
}

impl Launcher {
    /// `false`: it was the last one.
    async fn round(&mut self, instance: &Arc<Instance>) -> Result<bool> {
        instance.see_definitions().await?;
        let (catalog, now) = (instance.catalog.current(), whole_second(instance));
        let configuration = Configuration::of(instance, &catalog);
        if catalog.extension(self.job.id).is_none()
            || !configuration.serves(&catalog, self.job.database)
        {
            self.follow(&BTreeMap::new());
            let mut ended = self.job.clone();
            ended.finish(now, None);
            return keep(instance, &mut ended).await.map(|_| false);
        }
        let active = CronJob::active(instance, self.job.database).await?;
        if self.is_restarted {
            run::close_lost(instance, self.job.database);
        }
        self.follow(&active);
        self.advance(&active, now, &configuration);
        if !self.is_kept {
            self.job.work = Work::Cron(self.through_micros);
            if !keep(instance, &mut self.job).await? {
                return Ok(false);
            }
            self.is_kept = true;
        }
        let most = configuration
            .text("cron.max_running_jobs")
            .parse()
            .unwrap_or(0);
        self.start_due(instance, active, most);
        Ok(true)
    }

    /// Forgets the runs that have ended, and cancels those of cron jobs that are not active any more.
    fn follow(&mut self, active: &BTreeMap<i64, CronJob>) {
        self.entries.retain(|id, entry| {
            entry.run.take_if(|it| it.has_ended());
            let stays = active.contains_key(id);
            if let Some(run) = entry.run.as_ref().filter(|_| !stays) {
                run.cancel();
            }
            stays
        });
    }

    /// Notes the moments that have come.
    fn advance(
        &mut self,
        active: &BTreeMap<i64, CronJob>,
        now: i64,
        configuration: &Configuration,
    ) {
        let from = match self.through_micros {
            ahead if ahead > now + CORRECTION_MICROS => now,
            through => through.max(now - GRACE_MICROS),
        };
        let time_zone = configuration.text("cron.timezone");
        let launches = configuration.flag("cron.launch_active_jobs");
        for (id, job) in active {
            let after = |micros| {
                let next = Timing::parse(&job.schedule).and_then(|it| it.after(micros, &time_zone));
                next.inspect_err(|error| tracing::warn!("cron job {id} will not run: {error}"))
                    .unwrap_or(None)
            };
            let entry = self.entries.entry(*id).or_default();
            let schedule = (job.schedule.clone(), time_zone.clone());
            if entry.schedule != schedule || from != self.through_micros {
                (entry.schedule, entry.next_micros) = (schedule, after(from));
                self.is_kept = false;
            }
            if self.is_restarted && matches!(Timing::parse(&job.schedule), Ok(Timing::Restart)) {
                entry.next_micros = Some(now);
            }
            if let Some(moment) = entry.next_micros.filter(|it| *it <= now) {
                entry.due_micros.get_or_insert(moment);
                entry.next_micros = after(now);
                self.is_kept = false;
            }
            entry.due_micros.take_if(|_| !launches);
        }
        (self.through_micros, self.is_restarted) = (from.max(now), false);
    }

    /// Those first that have waited longest.
    fn start_due(
        &mut self,
        instance: &Arc<Instance>,
        mut active: BTreeMap<i64, CronJob>,
        most: usize,
    ) {
        let running = self.entries.values().filter(|it| it.run.is_some()).count();
        let mut due = Vec::from_iter(&mut self.entries);
        due.retain(|(_, it)| it.due_micros.is_some() && it.run.is_none());
        due.sort_by_key(|(_, it)| it.due_micros);
        for (id, entry) in due.into_iter().take(most.saturating_sub(running)) {
            entry.due_micros = None;
            entry.run = active
                .remove(id)
                .map(|it| Run::start(instance, &self.job, it));
        }
    }
}

/// `false`: another instance has the job.
async fn keep(instance: &Instance, job: &mut Job) -> Result<bool> {
    let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
    let is_own = jobs::keep(&mut txn, job).await?;
    if is_own {
        txn.commit().await?;
    }
    Ok(is_own)
}

fn whole_second(instance: &Instance) -> i64 {
    instance.env.clock.wall_micros() / SECOND_MICROS * SECOND_MICROS
}
