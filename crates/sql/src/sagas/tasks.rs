//! How each [`Task`] of a saga is done. All of them end in [`Tasks::fenced`], and commit only what that lets through.

use super::driver::Seen;
use super::jsonb;
use super::ledger::{Ledger, Open, Start};
use super::registry::{Version, require_http};
use super::runner::Seat;
use crate::access::Authority;
use crate::cancel::CancelToken;
use crate::catalog::descriptor::ObjectId;
use crate::session::Session;
use crate::session::sagas::{Login, StepSession};
use futures::future::{Either, select};
use saga::{Action, Attempt, Event, Failure, Kind, Parent, Phase, Saga, Task};
use std::sync::atomic::Ordering;
use std::time::Duration;
use types::{Datum, Error, Result, SqlState};

/// Times in a row that a transaction is tried after errors that pass, before the saga's other work gets its turn.
const MAX_TRIES: u32 = 8;
/// Before the second of them; twice as long before each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(2);

/// The surroundings of one saga's tasks.
#[derive(Clone, Copy)]
pub(super) struct Tasks<'a> {
    pub seat: &'a Seat,
    pub database: ObjectId,
    pub id: i64,
    pub version: &'a Version,
}

/// Whether an error says nothing about the work itself, so that it may go better next time.
pub(super) fn passes(error: &Error) -> bool {
    // Only dblink and foreign tables say so: of a server that refuses them, or a connection that was never made.
    let is_of_other_server = matches!(&error.state.0, b"08001" | b"08003");
    !is_of_other_server
        && (crate::session::worker::passes(error) || error.state == SqlState::DISK_FULL)
}

impl Tasks<'_> {
    /// `stop` ends the statements of a SQL step, and nothing else.
    pub async fn run(self, task: Task, saga: &Saga, stop: &CancelToken) -> Seen {
        match task {
            Task::Sql(attempt) => self.sql(saga, attempt, stop).await,
            Task::Call(attempt) => Box::pin(self.call(saga, attempt)).await,
            other => Box::pin(self.keep_books(other, saga)).await,
        }
    }

    /// Locks the saga. `None`: it is gone, or has a later owner.
    async fn fenced(self, ledger: &mut Ledger<'_>) -> Result<Option<Open>> {
        let mut open = ledger.open(self.id).await?;
        Ok(open.take_if(|open| {
            open.is_driven = true;
            open.saga.adopt(self.seat.partition.token)
        }))
    }

    /// A session with an open transaction, for work that runs no SQL.
    fn session(self) -> Session {
        let mut session = Session::of_job(&self.seat.instance, self.database);
        session.begin_block();
        session
    }

    /// Changes the saga in a transaction of its own, and says whether the change was taken.
    async fn record(
        self,
        change: impl FnOnce(&mut Open, i64) -> Result<bool>,
    ) -> Result<Option<(Saga, bool)>> {
        let mut session = self.session();
        let mut ledger = session.ledger()?;
        let Some(mut open) = self.fenced(&mut ledger).await? else {
            return Ok(None);
        };
        let is_taken = change(&mut open, ledger.now())?;
        if is_taken {
            ledger.save(&mut open)?;
            session.commit_block().await?;
        }
        Ok(Some((open.saga, is_taken)))
    }

    async fn record_event(self, event: Event) -> Seen {
        let recorded = Box::pin(self.record(|open, now| open.apply(event, now))).await?;
        Ok(recorded.map(|(saga, _)| saga))
    }

    fn action<'v>(version: &'v Version, saga: &Saga, attempt: Attempt) -> &'v Action {
        saga.runs[attempt.run].action(&version.definition)
    }

    async fn owner(self, saga: &Saga) -> Result<Authority> {
        let instance = &self.seat.instance;
        let registration = instance.saga_registration(self.database, &saga.origin.name);
        Ok(Authority {
            role: registration.await?.owner,
            database: self.database,
            ..Authority::SYSTEM
        })
    }

    async fn pause(self, tries: u32) {
        let env = &self.seat.instance.env;
        let longest = FIRST_PAUSE * 2_u32.pow(tries);
        let chance = u32::from(env.rng.next_u64() as u8);
        env.clock.sleep(longest - longest / 512 * chance).await;
    }

    async fn sql(self, saga: &Saga, attempt: Attempt, stop: &CancelToken) -> Seen {
        let mut tries = 0;
        let event = loop {
            let error = match self.try_sql(saga, attempt, stop).await {
                Err(error) => error,
                seen => return seen,
            };
            // If the commit's outcome is unknown and it has had its effect, the attempt is over: no event and no further try counts.
            tries += 1;
            match passes(&error) {
                _ if stop.is_canceled() => return Ok(Some(saga.clone())),
                true if tries < MAX_TRIES => self.pause(tries - 1).await,
                true => break Event::Postponed(attempt, error.message.clone()),
                false => {
                    break Event::Failed(attempt, Failure::without_effect(error.message.clone()));
                }
            }
        };
        self.record_event(event).await
    }

    /// One transaction: the statements, then the note that they are done.
    async fn try_sql(self, saga: &Saga, attempt: Attempt, stop: &CancelToken) -> Seen {
        let (instance, partition) = (&self.seat.instance, &self.seat.partition);
        let action = Self::action(self.version, saga, attempt);
        let (Kind::Sql(sql), Some(timeout)) = (&action.kind, action.timeout) else {
            return Err(Error::internal("a step of SQL is something else"));
        };
        let login = Login {
            authority: self.owner(saga).await?,
            search_path: &self.version.source.search_path,
            timeout,
        };
        let mut step = match partition.take_session(|session| session.fits(&login)) {
            Some(session) => session,
            None => Box::pin(StepSession::new(instance, &login)).await?,
        };
        // A statement that does not name a parameter does not read it.
        let parameters = [
            sql.contains("$1").then(|| jsonb(&saga.origin.input)),
            sql.contains("$2")
                .then(|| jsonb(&saga.outputs(&self.version.definition))),
            Some(Datum::Int8(self.id)),
        ];
        let parameters = parameters.map(|it| it.unwrap_or(Datum::Null));
        let seen = async {
            let output = step.run(sql, &parameters, stop).await?;
            let mut ledger = step.session.ledger()?;
            let key = super::keys::saga(self.database, self.id);
            let own_change = ledger
                .txn
                .overlay()
                .map(|own| own.get(&key))
                .transpose()?
                .flatten();
            let mut open = self.fenced(&mut ledger).await?;
            let is_taken = match &mut open {
                Some(open) => ledger.apply(open, Event::Succeeded(attempt, output))?,
                None => false,
            };
            // What ended the attempt is rolled back with it, so it would begin again for ever.
            if !is_taken && own_change.is_some() {
                let message =
                    "a step cannot cancel or drop its own saga; it may raise an error instead";
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    message,
                ));
            }
            if is_taken || instance.sagas.is_fence_broken.load(Ordering::Relaxed) {
                step.session.commit_block().await?;
            }
            Ok(open.map(|open| open.saga))
        };
        let seen = seen.await;
        if step.reset() {
            partition.keep_session(step);
        }
        seen
    }

    /// That a request is sent is committed first, so that a later owner knows of the doubt.
    async fn call(self, saga: &Saga, attempt: Attempt) -> Seen {
        let instance = &self.seat.instance;
        let Some(client) = instance.sagas.http.get() else {
            let error = "this node does not send HTTP requests yet".into();
            return self.record_event(Event::Postponed(attempt, error)).await;
        };
        let owner = self.owner(saga).await?;
        instance.see_definitions().await?;
        if let Err(error) = require_http(&owner.rights(&instance.catalog.current())) {
            let failure = Failure::without_effect(error.message.clone());
            return self.record_event(Event::Failed(attempt, failure)).await;
        }
        let saga = match self
            .record(|open, now| open.apply(Event::Calling(attempt), now))
            .await?
        {
            Some((saga, true)) => saga,
            other => return Ok(other.map(|(saga, _)| saga)),
        };
        let request = saga.request(&self.version.definition, attempt.run);
        let timeout = Self::action(self.version, &saga, attempt).timeout;
        let (Some(request), Some(timeout)) = (request, timeout) else {
            return Err(Error::internal("a step of HTTP is something else"));
        };
        let outcome = match select(client.send(request), instance.env.clock.sleep(timeout)).await {
            Either::Left((Ok(response), _)) => response.outcome(),
            Either::Left((Err(error), _)) => Err(Failure::in_doubt(error)),
            Either::Right(_) => Err(Failure::in_doubt(Failure::timeout(timeout))),
        };
        // An answer that is not recorded costs another request.
        let mut tries = 0;
        loop {
            let outcome = outcome.clone();
            match self
                .record(|open, now| open.conclude(attempt, outcome, now))
                .await
            {
                Err(error) if passes(&error) && tries < MAX_TRIES => self.pause(tries).await,
                recorded => return Ok(recorded?.map(|(saga, _)| saga)),
            }
            tries += 1;
        }
    }

    /// The tasks that only change rows of sagas. A child is locked before its parent.
    async fn keep_books(self, task: Task, saga: &Saga) -> Seen {
        let mut session = self.session();
        let mut ledger = session.ledger()?;
        if let Task::CancelChild(_, child) = task
            && let Some(mut child) = ledger.open(child).await?
        {
            let reason = format!("saga {} is being undone", self.id);
            ledger.apply(&mut child, Event::Cancel(Some(reason)))?;
        }
        let Some(mut open) = self.fenced(&mut ledger).await? else {
            return Ok(None);
        };
        let event = match task {
            Task::Recover(attempt) => Event::Lost(attempt),
            Task::CancelChild(attempt, _) => Event::ChildCanceled(attempt),
            Task::StartChild(attempt) if open.saga.phase_of(attempt) == Some(Phase::Ready) => {
                self.start_child(&mut ledger, saga, attempt).await?
            }
            Task::Report(parent) => {
                let outcome = open.saga.report(&self.version.definition);
                ledger.tell_parent(parent, outcome).await?;
                Event::Reported
            }
            Task::Purge => {
                ledger.delete(open).await?;
                session.commit_block().await?;
                return Ok(None);
            }
            Task::Tick => Event::Tick,
            Task::StartChild(_) | Task::Sql(_) | Task::Call(_) => return Ok(Some(open.saga)),
        };
        if ledger.apply(&mut open, event)? {
            session.commit_block().await?;
        }
        Ok(Some(open.saga))
    }

    async fn start_child(
        self,
        ledger: &mut Ledger<'_>,
        saga: &Saga,
        attempt: Attempt,
    ) -> Result<Event> {
        let action = Self::action(self.version, saga, attempt);
        let Kind::Saga(name) = &action.kind else {
            return Err(Error::internal(
                "a step that starts a saga is something else",
            ));
        };
        let start = Start {
            name,
            input: saga.sent(action).into(),
            key: None,
            parent: Some(Parent {
                id: self.id,
                attempt,
                depth: saga.origin.parent.map_or(1, |parent| parent.depth + 1),
            }),
        };
        let owner = self.owner(saga).await?;
        self.seat.instance.see_definitions().await?;
        let catalog = self.seat.instance.catalog.current();
        match ledger.start(start, &owner.rights(&catalog)).await {
            Ok(child) => Ok(Event::Nested(attempt, child)),
            Err(error) if passes(&error) => Err(error),
            Err(error) => Ok(Event::Failed(
                attempt,
                Failure::without_effect(error.message.clone()),
            )),
        }
    }
}
