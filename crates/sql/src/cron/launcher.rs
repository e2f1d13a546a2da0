//! The durable job that starts the runs of one database: see [`super`].

use super::run::{self, CronJob, Run};
use super::timing::{SECOND_MICROS, Timing};
use super::{Configuration, EXTENSION};
use crate::instance::Instance;
use crate::jobs::work::{CronPosition, Work};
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
/// Rounds away from the lease holder after which a launcher hands over. Leases also move while a whole cluster stops.
const MIN_ROUNDS_AWAY: u32 = 5;

/// Gives each database that is to have a launcher one, however it came by the extension. `known`: all jobs.
pub(crate) async fn want_all(instance: &Instance, known: &[Job]) -> Result<()> {
    // It reads only after a definition at another node, of which a node without clients would never learn.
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
            work: Work::Cron(CronPosition {
                through_micros: now,
                is_held: false,
            }),
            command: EXTENSION.into(),
            database,
            pid: 0,
            token,
            beats: 0,
            canceled: false,
            begun_micros: now,
            settings: Default::default(),
            end: None,
        };
        jobs::write(&mut txn, &job)?;
        txn.commit().await?;
    }
    Ok(())
}

/// Until the extension is dropped, the job is handed over, or another instance has taken it. Runs go on in the last case.
pub(crate) async fn work(weak: &Weak<Instance>, job: Job, position: CronPosition) {
    let mut launcher = Launcher {
        job,
        through_micros: position.through_micros,
        is_kept: false,
        has_begun: false,
        is_restarted: position.is_held,
        rounds_away: 0,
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
    /// Since the job's row was written, no moment of a pattern has come and no schedule has changed.
    is_kept: bool,
    /// It has read the table.
    has_begun: bool,
    /// It follows an owner that was lost, and has not begun.
    is_restarted: bool,
    /// Since its node last had the lease of the job's row.
    rounds_away: u32,
    /// By the ids of the active cron jobs.
    entries: BTreeMap<i64, Entry>,
}

#[derive(Default)]
struct Entry {
    /// With the time zone.
    schedule: (String, String),
    timing: Timing,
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
        // A copy of a database has the runs of its original, too.
        if !std::mem::replace(&mut self.has_begun, true) {
            run::close_lost(instance, self.job.database);
        }
        self.follow(&active);
        self.rounds_away = match instance.holds_lease_of_jobs() {
            true => 0,
            false => self.rounds_away.saturating_add(1),
        };
        let is_idle = |it: &Entry| it.run.is_none() && it.due_micros.is_none();
        if self.rounds_away >= MIN_ROUNDS_AWAY && self.entries.values().all(is_idle) {
            return self.keep_position(instance, false).await.map(|_| false);
        }
        self.advance(&active, now, &configuration);
        let is_own = if !self.is_kept {
            self.keep_position(instance, true).await?
        } else if self.entries.values().any(|it| it.due_micros.is_some()) {
            let stored = jobs::read(instance.coordinator.shards(), self.job.id).await?;
            stored.is_some_and(|it| it.token == self.job.token)
        } else {
            true
        };
        if !is_own {
            return Ok(false);
        }
        let most = configuration
            .text("cron.max_running_jobs")
            .parse()
            .unwrap_or(0);
        self.start_due(instance, active, most);
        Ok(true)
    }

    /// `false`: another instance has the job.
    async fn keep_position(&mut self, instance: &Instance, is_held: bool) -> Result<bool> {
        self.job.work = Work::Cron(CronPosition {
            through_micros: self.through_micros,
            is_held,
        });
        // A commit that fails may have had its effect.
        self.is_kept = false;
        self.is_kept = keep(instance, &mut self.job).await?;
        Ok(self.is_kept)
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
            let warn = |error: &types::Error| tracing::warn!("cron job {id} will not run: {error}");
            let entry = self.entries.entry(*id).or_default();
            let schedule = (job.schedule.clone(), time_zone.clone());
            let is_new = entry.schedule != schedule;
            if is_new {
                entry.timing = Timing::parse(&job.schedule)
                    .inspect_err(warn)
                    .unwrap_or_default();
                entry.schedule = schedule;
            }
            let timing = &entry.timing;
            let after = |micros| {
                timing
                    .after(micros, &time_zone)
                    .inspect_err(warn)
                    .unwrap_or(None)
            };
            // An interval begins anew with each launcher, so its moments need no commit.
            let is_interval = matches!(timing, Timing::Seconds(_));
            if is_new || from != self.through_micros {
                entry.next_micros = after(if is_interval { now } else { from });
                self.is_kept = false;
            }
            if self.is_restarted && matches!(timing, Timing::Restart) {
                entry.next_micros = Some(now);
            }
            if let Some(moment) = entry.next_micros.filter(|it| *it <= now) {
                entry.due_micros.get_or_insert(moment);
                entry.next_micros = after(now);
                self.is_kept &= is_interval;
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
