//! The bodies of the functions of [`super::routines`]: here those about one saga, in `defining` those about definitions and schedules,
//! in `working` those of workers.

mod defining;
mod working;

pub(crate) use defining::definition_of;

use super::ledger::{Ledger, Open, Start, Stored};
use super::registry::{Privilege, Registration};
use super::{decode, keys, views};
use crate::context::StatementContext;
use crate::pg_catalog::value::text;
use crate::routines::built_in::Arguments;
use saga::Event;
use std::time::Duration;
use types::{Datum, Error, Result, SqlState};

/// Between two looks of `await_saga`: a tenth of what it has waited, within these.
const LEAST_PAUSE: Duration = Duration::from_millis(1);
const MOST_PAUSE: Duration = Duration::from_millis(200);

/// One call, in its session's transaction.
pub(crate) struct Call<'a> {
    pub ledger: Ledger<'a>,
    pub ctx: &'a StatementContext,
    pub arguments: Arguments<'a>,
}

/// Whether a function of sagas changes nothing.
pub(crate) fn only_reads(function: &str) -> bool {
    matches!(function, "await_saga" | "show_saga" | "show_steps")
}

impl Call<'_> {
    pub async fn run(mut self) -> Result<Datum> {
        let arguments = self.arguments;
        let reason = || arguments.optional_text(1).map(String::from);
        match arguments.function() {
            "start_saga" => self.start().await.map(Datum::Int8),
            "await_saga" => self.await_end().await,
            "show_saga" => self.show(views::saga_rows).await,
            "show_steps" => self.show(views::step_rows).await,
            "signal_saga" => {
                let signal = Event::Signal(arguments.text(1)?.into(), arguments.json(2));
                self.tell(arguments.number(0)?, Some(Privilege::Signal), signal)
                    .await
            }
            "cancel_saga" => {
                self.tell(arguments.number(0)?, None, Event::Cancel(reason()))
                    .await
            }
            "retry_saga" => self.tell(arguments.number(0)?, None, Event::Retry).await,
            "skip_undo" => {
                self.tell(arguments.number(0)?, None, Event::Skip(reason()))
                    .await
            }
            "claim_step" => self.claim().await,
            "renew_step" | "complete_step" | "fail_step" => self.report().await.map(Datum::Bool),
            _ => Box::pin(self.define()).await,
        }
    }

    async fn start(&mut self) -> Result<i64> {
        let start = Start {
            name: self.arguments.text(0)?,
            input: self.arguments.json(1),
            key: self.arguments.optional_text(2).map(String::from),
            parent: None,
        };
        self.ledger.start(start, &self.ctx.rights()).await
    }

    /// As the statement sees it, or else as it is now: the saga may be newer than the snapshot.
    async fn registration(&mut self, name: &str) -> Result<Registration> {
        let (instance, database) = (self.ledger.instance, self.ledger.database);
        match self
            .ctx
            .view
            .get(&keys::registration(database, name))
            .await?
        {
            Some(row) => decode(&row),
            None => instance.saga_registration(database, name).await,
        }
    }

    /// Locks a saga for a role that has the privilege; without one, for its owner. A role without it locks nothing.
    async fn open(&mut self, id: i64, privilege: Option<Privilege>) -> Result<Option<Open>> {
        let key = keys::saga(self.ledger.database, id);
        let stored: Option<Stored> = match self.ledger.txn.written(&key)? {
            Some(own) => Some(decode(&own)?),
            None => self.ledger.instance.newest_row(&key).await?,
        };
        let Some(stored) = stored else {
            return Ok(None);
        };
        let registration = self.registration(&stored.saga.origin.name).await?;
        match privilege {
            Some(privilege) => registration.require(&self.ctx.rights(), privilege)?,
            None => registration.require_owner(&self.ctx.rights())?,
        }
        self.ledger.open(id).await
    }

    async fn tell(&mut self, id: i64, privilege: Option<Privilege>, event: Event) -> Result<Datum> {
        let mut open = self.open(id, privilege).await?.ok_or_else(|| no_saga(id))?;
        self.ledger.apply(&mut open, event).map(Datum::Bool)
    }

    async fn show(&mut self, shown: views::Shown) -> Result<Datum> {
        let (ctx, id) = (self.ctx, self.arguments.number(0)?);
        let mut rows = Vec::new();
        if let Some(row) = ctx.view.get(&keys::saga(self.ledger.database, id)).await? {
            let Stored { saga, .. } = decode(&row)?;
            if self
                .registration(&saga.origin.name)
                .await?
                .shows(&ctx.rights(), &saga)
            {
                rows = shown(ctx, &saga, &views::version_of(ctx, &saga).await?.definition);
            }
        }
        self.arguments.set_of(rows)
    }

    async fn await_end(&mut self) -> Result<Datum> {
        let (instance, id) = (self.ledger.instance, self.arguments.number(0)?);
        let patience_micros = self.arguments.required(1, |value| match value {
            Datum::Interval(interval) => Some(interval.comparable_micros()),
            _ => None,
        })?;
        let key = keys::saga(self.ledger.database, id);
        if self.ledger.txn.has_written(&key)? {
            let message = format!("cannot wait for saga {id}, which this transaction has changed");
            return Err(
                Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("It goes on after the commit."),
            );
        }
        let clock = &instance.env.clock;
        let began_nanos = clock.monotonic_nanos();
        loop {
            let saga = instance.read_saga(self.ledger.database, id).await?;
            let saga = saga.ok_or_else(|| no_saga(id))?;
            let registration = self.registration(&saga.origin.name).await?;
            if !registration.shows(&self.ctx.rights(), &saga) {
                registration.require(&self.ctx.rights(), Privilege::See)?;
            }
            let waited = Duration::from_nanos(clock.monotonic_nanos() - began_nanos);
            if saga.state.has_ended() || waited.as_micros() as i128 >= patience_micros {
                return Ok(text(saga.state.name()));
            }
            clock
                .sleep((waited / 10).clamp(LEAST_PAUSE, MOST_PAUSE))
                .await;
        }
    }
}

fn no_saga(id: i64) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("saga {id} does not exist"),
    )
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
