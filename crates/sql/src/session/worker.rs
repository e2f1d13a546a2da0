//! What an instance does for a job that it owns: one step after the other, each a transaction of a session that no client has.

use super::settings::Settings;
use super::shared::SessionShared;
use super::transaction::BlockState;
use super::{Identity, Session};
use crate::access::{Actor, PUBLIC};
use crate::cancel::CancelToken;
use crate::catalog::descriptor::{IndexKey, ObjectId, SUPERUSER, Table};
use crate::ddl::{DdlContext, online};
use crate::instance::Instance;
use crate::jobs::work::Work;
use crate::jobs::{self, Job};
use crate::query::type_names::mentions;
use crate::table_codec::spans_with_successors;
use admission::Chore;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use txn::kv::{ReadScope, WaitPolicy};
use types::{Error, Result, SqlState};

/// Before a step is tried again; twice as long before each further try, up to a limit.
const FIRST_REST: Duration = Duration::from_millis(5);
const MAX_REST: Duration = Duration::from_secs(1);
/// After each batch of old entries: nobody waits for them to be gone.
const DELETION_REST: Duration = Duration::from_millis(50);

/// Does a job until it has ended, the instance is gone, or another one has the job.
pub(crate) async fn work(weak: &Weak<Instance>, mut job: Job, canceled: &CancelToken) {
    if job.work == Work::Backup {
        return Box::pin(crate::backup::worker::work(weak, job, canceled)).await;
    }
    if let (Work::Subscription(name), Some(instance)) = (&job.work, weak.upgrade()) {
        return Box::pin(crate::subscriptions::worker::work(
            &instance,
            job.clone(),
            name,
        ))
        .await;
    }
    if let Work::Cron(position) = job.work {
        return Box::pin(crate::cron::launcher::work(weak, job, position)).await;
    }
    // The job may be read again, from a row that has only some of them.
    let settings = job.settings.clone();
    let mut failure: Option<Error> = None;
    let (mut rest, mut retries) = (FIRST_REST, 0);
    loop {
        let Some(instance) = weak.upgrade() else {
            return;
        };
        if failure.is_none() && (job.canceled || canceled.is_canceled()) {
            failure = Some(jobs::canceled());
        }
        let clock = Arc::clone(&instance.env.clock);
        let mut session = Session::of_job(&instance, job.database);
        session.shared.with_settings(|own| own.adopt(&settings));
        let began_nanos = clock.monotonic_nanos();
        let done = {
            let step = pin!(jobs::contained(session.step(
                &mut job,
                failure.as_ref(),
                retries
            )));
            let interrupted = pin!(async {
                match failure.is_none() {
                    true => canceled.canceled().await,
                    // What it has done is being undone.
                    false => std::future::pending().await,
                }
            });
            match select(step, interrupted).await {
                Either::Left((done, _)) => done,
                Either::Right(_) => continue,
            }
        };
        let error = match done {
            Ok(true) if job.end.is_none() => {
                (rest, retries) = (FIRST_REST, 0);
                let taken = Duration::from_nanos(clock.monotonic_nanos() - began_nanos);
                let (chore, least) = match job.work {
                    Work::Deletion(_) => (Chore::Collection, DELETION_REST),
                    _ => (Chore::Definition, Duration::ZERO),
                };
                let pause = least + chore.rest(taken + least, instance.env.spawn.pressure());
                if !pause.is_zero() {
                    clock.sleep(pause).await;
                }
                continue;
            }
            Ok(_) => return,
            Err(error) => error,
        };
        drop(session);
        drop(instance);
        clock.sleep(rest).await;
        rest = (2 * rest).min(MAX_REST);
        retries += 1;
        if !passes(&error) && failure.is_none() {
            tracing::info!("job {} fails: {error}", job.id);
            failure = Some(error);
            continue;
        }
        if !passes(&error) && !lacks_room(&error) {
            tracing::warn!("job {} leaves what it has begun: {error}", job.id);
            job.work = Work::Nothing;
            continue;
        }
        tracing::debug!("a step of job {} is tried again: {error}", job.id);
        // A commit may have had an effect although it has failed.
        let Some(instance) = weak.upgrade() else {
            return;
        };
        match jobs::read(instance.coordinator.shards(), job.id).await {
            Ok(Some(stored)) if stored.token == job.token && stored.end.is_none() => job = stored,
            Ok(_) => return,
            Err(error) => tracing::debug!("job {} is not known: {error}", job.id),
        }
        if let Work::Index(build) = job.work.current_mut() {
            build.rows.disturb();
        }
    }
}

/// Whether it may go better next time.
pub(crate) fn passes(error: &Error) -> bool {
    let class = &error.state.0[..2];
    error.state == SqlState::LOCK_NOT_AVAILABLE
        || error.state == SqlState::SNAPSHOT_TOO_OLD
        || class == b"40"
        || class == b"08"
        || (class == b"57" && error.state != SqlState::QUERY_CANCELED)
}

/// Memory, or a disk.
fn lacks_room(error: &Error) -> bool {
    matches!(&error.state.0[..2], b"53" | b"58")
}

impl Session {
    pub(crate) fn of_job(instance: &Arc<Instance>, database: ObjectId) -> Session {
        let catalog = instance.catalog.current();
        let name = catalog
            .database(database)
            .map_or("", |found| found.name.as_str());
        let identity = Identity {
            pid: instance.new_pid(),
            secret: 0,
            user: SUPERUSER.into(),
            database: name.into(),
            database_oid: database,
        };
        let shared = Arc::new(SessionShared::new(instance, Settings::of_system(database)));
        Session::new(Arc::clone(instance), shared, identity)
    }

    /// A table as it is defined now, unless it is gone.
    async fn newest_table(&mut self, table: ObjectId) -> Result<Option<Arc<Table>>> {
        self.begin_in(ReadScope::system()).await?;
        Ok(self.catalog().table(table).cloned())
    }

    /// Whether its checks or indexes may call routines, which may read any table.
    fn may_read_others(&self, table: &Table) -> bool {
        let mut texts = Vec::from_iter(table.checks.iter().map(|it| &it.expression));
        for index in &table.indexes {
            texts.extend(&index.predicate);
            texts.extend(index.columns.iter().filter_map(|it| match &it.key {
                IndexKey::Expression(text, ..) => Some(text),
                IndexKey::Column(_) => None,
            }));
        }
        let (catalog, database) = (self.catalog(), table.database);
        // A user's cast is not named where it is applied, nor are the checks of a domain.
        texts.into_iter().any(|text| {
            let mut lesser = catalog.lesser_objects(database).iter();
            lesser.any(|it| it.cast().is_some() || mentions(text, it.oid))
                || catalog.routines(database).any(|it| mentions(text, it.oid))
                || catalog
                    .named_types(database)
                    .any(|it| mentions(text, it.oid))
        })
    }

    /// Does the next step of a job, or, after a failure, undoes what is left of it and ends it. `false`: the job has
    /// another owner.
    async fn step(&mut self, job: &mut Job, failure: Option<&Error>, retries: u32) -> Result<bool> {
        self.begin_statement_clock();
        self.begin(BlockState::Implicit);
        let mut next = job.clone();
        let clock = Arc::clone(&self.instance.env.clock);
        let began_nanos = clock.monotonic_nanos();
        let work = &mut next.work;
        let step = async |d: &mut DdlContext<'_>| match failure {
            None => online::step(d, work).await,
            Some(_) => online::abandon(d, work).await.map(|()| true),
        };
        let table = match job.work.table() {
            Some(table) => Some(self.newest_table(table).await?),
            None => None,
        };
        // The expressions that a step evaluates are those of the table's owner.
        let owner = (table.as_ref()).map(|it| it.as_ref().map_or(PUBLIC, |table| table.owner));
        let table = table.flatten();
        let spans = spans_with_successors(table.as_deref());
        let scope = match table.is_some_and(|it| self.may_read_others(&it)) {
            true => ReadScope::All,
            false => ReadScope::Spans(&spans),
        };
        let _acting = owner.map(|owner| self.act_as(Actor::Role(owner)));
        let deadline_nanos = Some(self.end_of_short_wait(retries));
        if self
            .with_ddl_waiting(WaitPolicy::Wait { deadline_nanos }, scope, step, |_| None)
            .await?
        {
            next.finish(clock.wall_micros(), failure);
        }
        // Without the commit, which takes its time however few rows there are.
        let taken = Duration::from_nanos(clock.monotonic_nanos() - began_nanos);
        next.work.pace(taken);
        let txn = &mut self.active_mut()?.txn;
        if !jobs::keep(txn, &mut next).await? {
            self.fail();
            return Ok(false);
        }
        self.commit_active().await?;
        *job = next;
        Ok(true)
    }
}
