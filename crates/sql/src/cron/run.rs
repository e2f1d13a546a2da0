//! One run of a cron job, and its row in `cron.job_run_details`.

use super::{Configuration, EXTENSION, JOBS, RUNS};
use crate::cancel::CancelToken;
use crate::catalog::descriptor::ObjectId;
use crate::instance::{Instance, StartupParams};
use crate::jobs::{self, Job};
use crate::pg_catalog::value::text;
use crate::session::Session;
use crate::session::worker::passes;
use crate::table_codec::advisory_lock_key;
use futures::future::{Either, select};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use types::{Datum, Error, Result, Row, SqlState};

/// Tries of what comes before and after the command, and the pause between them. Together they outlast an election.
const MAX_TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

const ACTIVE: &str =
    "SELECT jobid, schedule, command, database, username, nodename FROM cron.job WHERE active";
const BEGIN: &str = "INSERT INTO cron.job_run_details (jobid, job_pid, database, username, command, status, start_time)
    VALUES ($1, $2, $3, $4, $5, 'running', $6) RETURNING runid";
const END: &str = "UPDATE cron.job_run_details SET status = $2, return_message = $3, end_time = $4 WHERE runid = $1";
const SKIP_IDS: &str = "SELECT setval('cron.runid_seq', max(runid)) FROM cron.job_run_details";
const LOST: &str =
    "UPDATE cron.job_run_details SET status = 'failed', return_message = 'server restarted'
    WHERE status = 'running' AND start_time < $1";

/// A row of `cron.job`.
pub(super) struct CronJob {
    id: i64,
    pub schedule: String,
    command: String,
    database: String,
    role: String,
    host: String,
}

/// What a launcher has of a run. That goes on if this is dropped.
pub(super) struct Run(Weak<CancelToken>);

struct Runner {
    instance: Arc<Instance>,
    extension: ObjectId,
    /// The database that has the extension.
    home: ObjectId,
    job: CronJob,
    canceled: Arc<CancelToken>,
}

impl CronJob {
    pub async fn active(
        instance: &Arc<Instance>,
        home: ObjectId,
    ) -> Result<BTreeMap<i64, CronJob>> {
        let rows = Session::on_cron_table(instance, home, JOBS, ACTIVE, &[]).await?;
        let read = |row: &Row| {
            let text = |at: usize| row[at].as_str().map(String::from);
            Some(CronJob {
                id: row[0].as_i64()?,
                schedule: text(1)?,
                command: text(2)?,
                database: text(3)?,
                role: text(4)?,
                host: text(5)?,
            })
        };
        Ok(rows.iter().filter_map(read).map(|it| (it.id, it)).collect())
    }
}

impl Run {
    pub fn start(instance: &Arc<Instance>, launcher: &Job, job: CronJob) -> Run {
        let runner = Runner {
            instance: Arc::clone(instance),
            extension: launcher.id,
            home: launcher.database,
            job,
            canceled: Arc::default(),
        };
        let (run, spawn) = (Run(Arc::downgrade(&runner.canceled)), &instance.env.spawn);
        spawn.spawn("cron", spawn.compute(Box::pin(runner.run())));
        run
    }

    pub fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }

    pub fn cancel(&self) {
        if let Some(token) = self.0.upgrade() {
            token.cancel();
        }
    }
}

/// Marks the runs of earlier launchers as failed. One whose node lives writes its true outcome later.
pub(super) fn close_lost(instance: &Arc<Instance>, home: ObjectId) {
    let (own, before) = (Arc::clone(instance), [now(instance)]);
    let task = async move {
        if let Err(error) = record(&own, home, LOST, &before).await {
            tracing::warn!("lost runs of cron jobs are still shown as running: {error}");
        }
    };
    let spawn = &instance.env.spawn;
    spawn.spawn("cron", spawn.compute(Box::pin(task)));
}

impl Runner {
    async fn run(self) {
        let configuration = Configuration::of(&self.instance, &self.instance.catalog.current());
        let (id, logs) = (self.job.id, configuration.flag("cron.log_statement"));
        let mut session = {
            let login = pin!(patiently(&self.instance, passes, || self.log_in(&configuration)));
            match select(login, pin!(self.canceled.canceled())).await {
                Either::Left((session, _)) => session,
                Either::Right(_) => return,
            }
        };
        let unrecorded =
            |error: Error| tracing::warn!("a run of cron job {id} is not recorded: {error}");
        let pid = session
            .as_ref()
            .map_or(Datum::Null, |it| Datum::Int4(it.pid()));
        let run_id = match configuration.flag("cron.log_run") {
            true => self.record_start(pid).await.map_err(unrecorded).ok(),
            false => None,
        };
        if logs {
            let command = syntax::text::without_secrets(&self.job.command);
            tracing::info!("cron job {id} starting: {command:?}");
        }
        let outcome = match &mut session {
            Ok(session) => self.execute(session).await,
            Err(error) => Err(error.clone()),
        };
        let ended = now(&self.instance);
        // What it has left open could hold up the record.
        drop(session);
        let (status, message) = match outcome {
            Ok(tag) => ("succeeded", tag),
            Err(_) if self.canceled.is_canceled() => ("failed", "job canceled".into()),
            Err(error) => ("failed", described(&error)),
        };
        if logs {
            tracing::info!("cron job {id} {status}");
        }
        if let Some(run_id) = run_id {
            let values = [run_id, text(status), text(&message), ended];
            let _ = record(&self.instance, self.home, END, &values)
                .await
                .map_err(unrecorded);
        }
    }

    /// A session of the role, once no other run of the cron job has one.
    async fn log_in(&self, configuration: &Configuration) -> Result<Session> {
        let (job, catalog) = (&self.job, self.instance.catalog.current());
        if !matches!(&job.host[..], "" | "localhost" | "127.0.0.1" | "::1")
            && !job.host.starts_with('/')
        {
            return Err(Error::unsupported("a cron job on another server")
                .hint("Set its nodename to 'localhost'."));
        }
        if let Some(role) = catalog.role_by_name(&job.role) {
            configuration.admit(&catalog, self.home, role, &job.database)?;
        }
        let login = StartupParams {
            user: job.role.clone(),
            database: job.database.clone(),
            application_name: EXTENSION.into(),
            ..StartupParams::default()
        };
        let mut session = self.instance.connect(login).await?;
        // No database has the extension's id, so no client can take this lock.
        let key = advisory_lock_key(self.extension, &[Datum::Int8(job.id)]);
        session.hold_lock(key.expect("the id is a number")).await?;
        Ok(session)
    }

    /// Gives the run's id.
    async fn record_start(&self, pid: Datum) -> Result<Datum> {
        let (instance, job) = (&self.instance, &self.job);
        let values = [
            Datum::Int8(job.id),
            pid,
            text(&job.database),
            text(&job.role),
            text(&job.command),
            now(instance),
        ];
        let rows = match record(instance, self.home, BEGIN, &values).await {
            // A dump restores the sequence long after the rows.
            Err(error) if error.state == SqlState::UNIQUE_VIOLATION => {
                record(instance, self.home, SKIP_IDS, &[]).await?;
                record(instance, self.home, BEGIN, &values).await?
            }
            rows => rows?,
        };
        Ok(rows.into_iter().flatten().next().unwrap_or(Datum::Null))
    }

    async fn execute(&self, session: &mut Session) -> Result<String> {
        let (statement, end) = (session.cancel_token(), session.end_token());
        self.canceled.check()?;
        end.check().map_err(|_| end.last_words())?;
        // The command may compute without a pause, so another task passes a cancellation on. Its commit is not interrupted.
        let (canceled, clock) = (
            (*self.canceled).clone(),
            Arc::clone(&self.instance.env.clock),
        );
        let (_running, mut ended) = futures::channel::oneshot::channel::<()>();
        let relay = async move {
            let (canceled, terminated) = (pin!(canceled.canceled()), pin!(end.canceled()));
            let mut goes_on = matches!(
                select(select(canceled, terminated), &mut ended).await,
                Either::Left(_)
            );
            // Each statement begins by forgetting what was canceled before it.
            while goes_on {
                statement.cancel();
                goes_on = matches!(
                    select(clock.sleep(PAUSE), &mut ended).await,
                    Either::Left(_)
                );
            }
        };
        self.instance.env.spawn.spawn("cron", Box::pin(relay));
        jobs::contained(Box::pin(session.run_unattended(&self.job.command))).await
    }
}

async fn record(
    instance: &Arc<Instance>,
    home: ObjectId,
    sql: &str,
    values: &[Datum],
) -> Result<Vec<Row>> {
    let repeats = |error: &Error| match error.state {
        SqlState::LOCK_NOT_AVAILABLE | SqlState::STATEMENT_COMPLETION_UNKNOWN => sql != BEGIN,
        _ => passes(error),
    };
    patiently(instance, repeats, || {
        Session::on_cron_table(instance, home, RUNS, sql, values)
    })
    .await
}

async fn patiently<T, F: Future<Output = Result<T>>>(
    instance: &Instance,
    repeats: impl Fn(&Error) -> bool,
    work: impl Fn() -> F,
) -> Result<T> {
    for _ in 1..MAX_TRIES {
        match work().await {
            Err(error) if repeats(&error) && error.state != SqlState::ADMIN_SHUTDOWN => {}
            done => return done,
        }
        instance.env.clock.sleep(PAUSE).await;
    }
    work().await
}

fn now(instance: &Instance) -> Datum {
    Datum::TimestampTz(instance.env.clock.wall_micros())
}

/// As libpq words it.
fn described(error: &Error) -> String {
    let fields = &error.fields;
    let parts = [
        ("ERROR", Some(&error.message)),
        ("DETAIL", fields.detail.as_ref()),
        ("HINT", fields.hint.as_ref()),
        ("CONTEXT", fields.context.as_ref()),
    ];
    let lines = parts
        .into_iter()
        .filter_map(|(label, text)| Some(format!("{label}:  {}\n", text?)));
    lines.collect()
}
