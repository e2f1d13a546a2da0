//! The functions of [`crate::cron`]. They check the caller's rights, and then change `cron.job` with those of its owner.
//!
//! Most errors of pg_cron have no SQLSTATE of their own, and handlers in migrations count on that.

use super::frame::Frame;
use crate::access::{Privileges, denied};
use crate::catalog::routines::{Language, Routine};
use crate::cron::timing::Timing;
use crate::cron::{Configuration, JOBS, owner_of};
use crate::pg_catalog::value::optional_text;
use crate::routines::Callee;
use crate::routines::built_in::{Arguments, Returns, routine};
use crate::session::Session;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// The parameters of the statements below: all that the functions have. `$8` is the caller, or NULL if any role's row will do.
const PARAMETERS: [(&str, SqlType); 7] = [
    ("job_id", SqlType::Int8),
    ("job_name", SqlType::Text),
    ("schedule", SqlType::Text),
    ("command", SqlType::Text),
    ("database", SqlType::Text),
    ("username", SqlType::Text),
    ("active", SqlType::Bool),
];
const SCHEDULE: &str = "INSERT INTO cron.job (jobname, schedule, command, database, username, active)
    VALUES ($2, $3, $4, coalesce($5, current_database()::text), coalesce($6, $8), coalesce($7, true))
    ON CONFLICT (jobname, username) DO UPDATE SET schedule = $3, command = $4, database = excluded.database RETURNING jobid";
const ALTER: &str = "UPDATE cron.job SET schedule = coalesce($3, schedule), command = coalesce($4, command),
    database = coalesce($5, database), username = coalesce($6, username), active = coalesce($7, active)
    WHERE jobid = $1 AND username = coalesce($8, username) RETURNING jobid";
const DELETE_BY_ID: &str =
    "DELETE FROM cron.job WHERE jobid = $1 AND username = coalesce($8, username) RETURNING jobid";
const DELETE_BY_NAME: &str =
    "DELETE FROM cron.job WHERE jobname = $2 AND username = $8 RETURNING jobid";
const FIND: &str = "SELECT jobid FROM cron.job WHERE jobid = $1";

impl Session {
    pub(super) async fn cron_call(&mut self, arguments: Arguments<'_>) -> Result<Datum> {
        let caller = Arc::clone(&self.expr_settings.user);
        let is_superuser = self
            .expr_settings
            .authority
            .rights(&self.catalog())
            .is_superuser;
        let only = (!is_superuser).then_some(&*caller);
        let (id, role) = (
            named(arguments, "job_id").and_then(Datum::as_i64),
            text_of(arguments, "username"),
        );
        match (arguments.function(), id) {
            ("schedule" | "schedule_in_database", _) => {
                for name in ["job_name", "schedule", "command"] {
                    if named(arguments, name).is_some_and(Datum::is_null) {
                        return Err(Error::internal(format!("{name} can not be NULL")));
                    }
                }
                if role.is_some() && !is_superuser {
                    return Err(Error::internal(
                        "must be superuser to create a job for another role",
                    ));
                }
                self.check_cron_job(arguments)?;
                self.change_cron_job(SCHEDULE, arguments, Some(&caller))
                    .await
            }
            ("alter_job", None) => Err(Error::internal("job_id can not be NULL")),
            ("alter_job", Some(id)) => {
                if arguments.values[1..].iter().all(Datum::is_null) {
                    return Err(Error::internal("no updates specified")
                        .hint("You must specify at least one job attribute to change when calling alter_job"));
                }
                if role.is_some() && !is_superuser {
                    return Err(Error::internal("must be superuser to alter username"));
                }
                self.check_cron_job(arguments)?;
                match self.change_cron_job(ALTER, arguments, only).await? {
                    Datum::Null => Err(Error::internal(format!(
                        "Job {id} does not exist or you don't own it"
                    ))),
                    _ => Ok(Datum::void()),
                }
            }
            ("unschedule", Some(id)) => {
                if !self
                    .change_cron_job(DELETE_BY_ID, arguments, only)
                    .await?
                    .is_null()
                {
                    return Ok(Datum::Bool(true));
                }
                Err(match self.change_cron_job(FIND, arguments, None).await? {
                    Datum::Null => {
                        Error::internal(format!("could not find valid entry for job {id}"))
                    }
                    _ => denied("permission denied for table job"),
                })
            }
            ("unschedule", None) => match self
                .change_cron_job(DELETE_BY_NAME, arguments, Some(&caller))
                .await?
            {
                Datum::Null => Err(Error::internal(format!(
                    "could not find valid entry for job '{}'",
                    arguments.text(0)?
                ))),
                _ => Ok(Datum::Bool(true)),
            },
            // `job_cache_invalidate`: there is no cache.
            _ => Ok(Datum::Null),
        }
    }

    /// Finds early what would fail each run.
    fn check_cron_job(&self, arguments: Arguments<'_>) -> Result<()> {
        text_of(arguments, "schedule")
            .map(Timing::parse)
            .transpose()?;
        let (catalog, own) = (self.catalog(), &self.expr_settings);
        let given = text_of(arguments, "username");
        let name = given.unwrap_or(&own.user);
        let Some(role) = catalog.role_by_name(name) else {
            return Err(Error::internal(format!("role \"{name}\" does not exist")));
        };
        if given.is_some() && !role.can_login {
            return Err(Error::internal(format!("role \"{name}\" can not log in")));
        }
        let database = text_of(arguments, "database").unwrap_or(&own.database);
        let Some(target) = catalog.database_by_name(database) else {
            let message = format!("database \"{database}\" does not exist");
            return Err(Error::new(SqlState::INVALID_CATALOG_NAME, message));
        };
        let rights = own.authority.rights(&catalog).of(role.oid);
        if !rights.on(target.object()).has_any(Privileges::CONNECT) {
            return Err(Error::internal(format!(
                "User {name} does not have CONNECT privilege on {database}"
            )));
        }
        Configuration::of(&self.instance, &catalog).admit(
            &catalog,
            self.database_oid,
            role,
            database,
        )
    }

    /// Runs a statement as the body of a function with SECURITY DEFINER. Gives the id of the row that it has found.
    async fn change_cron_job(
        &mut self,
        sql: &str,
        arguments: Arguments<'_>,
        caller: Option<&str>,
    ) -> Result<Datum> {
        let (mut inputs, mut values) = (Vec::new(), Vec::new());
        for (name, sql_type) in PARAMETERS {
            inputs.push(("", sql_type, None));
            values.push(named(arguments, name).cloned().unwrap_or(Datum::Null));
        }
        inputs.push(("", SqlType::Text, None));
        values.push(optional_text(caller));
        let catalog = self.catalog();
        let definer = Routine {
            language: Language::Sql,
            body: sql.into(),
            owner: owner_of(&catalog, self.database_oid, JOBS)?,
            security_definer: true,
            settings: vec![("search_path".into(), "pg_catalog, pg_temp".into())],
            ..routine(
                0,
                arguments.function(),
                inputs,
                Returns::Value(SqlType::Int8),
            )
        };
        let callee = Arc::new(Callee::new(&catalog, &Arc::new(definer), None)?);
        Frame::call(self, callee, values, None, false).await
    }
}

/// `None`: the function has no such parameter.
fn named<'a>(arguments: Arguments<'a>, name: &str) -> Option<&'a Datum> {
    let at = arguments
        .callee
        .routine
        .inputs()
        .position(|it| it.name == name)?;
    arguments.values.get(at)
}

fn text_of<'a>(arguments: Arguments<'a>, name: &str) -> Option<&'a str> {
    named(arguments, name)?.as_str()
}
