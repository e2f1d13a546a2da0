//! The functions about definitions, their grants, and schedules.

use super::{Arguments, Call, invalid};
use crate::access::{PUBLIC, Privileges, denied};
use crate::pg_catalog::value::{int4, text};
use crate::sagas::registry::Privilege;
use crate::sagas::schedules::Scheduled;
use saga::{Definition, Missed, Schedule};
use txn::kv::LockMode;
use types::{Datum, Error, Result, SqlState};

/// The definition that a call makes, with its JSON; `None` if it makes none. Its session checks the statements.
pub(crate) fn definition_of(arguments: Arguments<'_>) -> Result<Option<(String, Definition)>> {
    let json = match arguments.function() {
        "define_saga" => arguments.json(1),
        "schedule" if saga::check_name("saga", arguments.text(2)?).is_err() => {
            let step =
                serde_json::json!({"name": "run", "sql": arguments.text(2)?, "timeout": "1h"});
            serde_json::json!({"steps": [step]}).to_string()
        }
        _ => return Ok(None),
    };
    let definition = Definition::parse(&json)?;
    Ok(Some((json, definition)))
}

impl Call<'_> {
    pub(super) async fn define(&mut self) -> Result<Datum> {
        let (ctx, arguments) = (self.ctx, self.arguments);
        let name = arguments.text(0)?;
        match (arguments.function(), definition_of(arguments)?) {
            ("schedule", definition) => self.schedule(name, definition).await,
            ("unschedule", _) => self.unschedule(name).await.map(Datum::Bool),
            (_, Some((json, definition))) => {
                saga::check_name("saga", name)?;
                self.require_create()?;
                let version = self.ledger.define(ctx, name, json, &definition).await?;
                Ok(int4(version as usize))
            }
            ("drop_saga", _) => self
                .drop_saga(name, arguments.flag(1)?)
                .await
                .map(Datum::Int8),
            (function, _) => {
                self.grant(name, function == "grant_saga").await?;
                Ok(text(""))
            }
        }
    }

    fn require_create(&self) -> Result<()> {
        let rights = self.ctx.rights();
        rights.require_on(self.ledger.database, Privileges::CREATE)
    }

    async fn drop_saga(&mut self, name: &str, is_forced: bool) -> Result<i64> {
        // Before the lock, too, which stops all starts.
        self.registration(name)
            .await?
            .require_owner(&self.ctx.rights())?;
        let registration = self.ledger.registration(name, LockMode::Exclusive).await?;
        registration.require_owner(&self.ctx.rights())?;
        self.ledger.undefine(self.ctx, name, is_forced).await
    }

    async fn grant(&mut self, name: &str, is_granted: bool) -> Result<()> {
        let (wanted, role) = (self.arguments.text(1)?, self.arguments.text(2)?);
        let is_wanted = |it: &Privilege| {
            ["all", it.name()]
                .iter()
                .any(|it| wanted.eq_ignore_ascii_case(it))
        };
        let privileges: Vec<_> = Privilege::ALL.into_iter().filter(is_wanted).collect();
        if privileges.is_empty() {
            return Err(
                invalid(format!("unrecognized privilege type: \"{wanted}\""))
                    .hint("Sagas have \"start\", \"signal\", \"work\", \"see\" and \"all\"."),
            );
        }
        let role = match self.ctx.catalog.role_by_name(role) {
            Some(role) => role.oid,
            None if role.eq_ignore_ascii_case("public") => PUBLIC,
            None => {
                let message = format!("role \"{role}\" does not exist");
                return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
            }
        };
        let mut registration = self
            .ledger
            .registration(name, LockMode::NoKeyUpdate)
            .await?;
        registration.require_owner(&self.ctx.rights())?;
        self.ledger.hold(role).await?;
        for privilege in privileges {
            match is_granted {
                true => registration.grants.insert((role, privilege)),
                false => registration.grants.remove(&(role, privilege)),
            };
        }
        self.ledger.put_registration(&registration)
    }

    /// Locks a schedule for its owner.
    async fn own_schedule(&mut self, name: &str) -> Result<Option<Scheduled>> {
        match self.ledger.open_schedule(name).await? {
            Some(it) if !self.ctx.rights().inherits(it.owner) => {
                Err(denied(format!("must be owner of schedule {name}")))
            }
            found => Ok(found),
        }
    }

    async fn schedule(&mut self, name: &str, sql: Option<(String, Definition)>) -> Result<Datum> {
        let (ctx, arguments) = (self.ctx, self.arguments);
        saga::check_name("schedule", name)?;
        self.require_create()?;
        let (cron, run, input) = (arguments.text(1)?, arguments.text(2)?, arguments.json(3));
        let (missed, zone) = (Missed::parse(arguments.text(4)?)?, arguments.text(5)?);
        saga::check_size("the input", &input)?;
        let before = self.own_schedule(name).await?;
        let mut it = Scheduled {
            name: name.into(),
            owner: before
                .as_ref()
                .map_or(ctx.settings.authority.role, |it| it.owner),
            schedule: Schedule::new(cron, zone, missed, self.ledger.now())?,
            saga: if sql.is_some() {
                format!("schedule:{name}")
            } else {
                run.into()
            },
            sql: sql.is_some().then(|| run.into()),
            input,
            history: Default::default(),
        };
        self.ledger.hold(self.ledger.database).await?;
        self.ledger.hold(it.owner).await?;
        if let Some((json, definition)) = sql {
            self.ledger.define(ctx, &it.saga, json, &definition).await?;
        }
        let registration = self
            .ledger
            .registration(&it.saga, LockMode::KeyShare)
            .await?;
        registration.require(&ctx.rights().of(it.owner), Privilege::Start)?;
        let was_due = before.as_ref().and_then(|it| it.schedule.next_micros);
        if let Some(before) = before {
            if it.sql.is_none() {
                self.drop_sql_of(&before).await?;
            }
            // An application that sets its schedules at each start must not lose a moment that is due.
            if (cron, zone) == (&before.schedule.cron[..], &before.schedule.time_zone[..]) {
                it.schedule.next_micros = was_due;
            }
            it.history = before.history;
        }
        self.ledger.save_schedule(&it, was_due)?;
        Ok(it
            .schedule
            .next_micros
            .map_or(Datum::Null, Datum::TimestampTz))
    }

    async fn unschedule(&mut self, name: &str) -> Result<bool> {
        let Some(it) = self.own_schedule(name).await? else {
            return Ok(false);
        };
        self.ledger.delete_schedule(&it)?;
        self.drop_sql_of(&it).await?;
        Ok(true)
    }

    /// Drops the saga that was defined for a schedule, if it is still there.
    async fn drop_sql_of(&mut self, it: &Scheduled) -> Result<()> {
        if it.sql.is_none() {
            return Ok(());
        }
        match self.drop_saga(&it.saga, true).await {
            Err(error) if error.state != SqlState::UNDEFINED_OBJECT => Err(error),
            _ => Ok(()),
        }
    }
}
