//! The extension `pg_cron`: statements that run by a schedule (`docs/cron.md`, decision 70).
//!
//! A *cron job* is a row of the ordinary table `cron.job` (`members.sql`), so dumps, backups and row-level security need nothing of
//! their own. A database with the extension has one durable job ([`crate::jobs`]), its `launcher`, which reads that table every
//! second and starts each `run` in a session of the cron job's role.
//!
//! # What it guarantees
//! - **A moment starts at most one run.** The launcher commits how far it has come, under its fencing token, before it starts any.
//!   Intervals of seconds need no commit: the next launcher waits a whole one.
//! - **Runs of one cron job do not overlap.** The session of each holds an advisory lock, so the next launcher's runs wait for it.
//!   A run that has lost the lock, as its node was out of reach, finds that out before it commits.
//! - **A run has the rights of a login of its role**, and no others.
//!
//! # What it does not do
//! It does not repeat a run that was lost with its node: the command may have committed.

pub(crate) mod launcher;
mod run;
pub(crate) mod timing;

use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Role};
use crate::instance::Instance;
use crate::session::settings::Settings;
use types::{Error, Result, SqlState};

pub(crate) const EXTENSION: &str = "pg_cron";
pub(crate) const SCRIPT: &str = include_str!("members.sql");
pub(crate) const JOBS: &str = "job";
const RUNS: &str = "job_run_details";

/// The settings `cron.*`, as the node's options and ALTER SYSTEM have them.
pub(crate) struct Configuration(Settings);

impl Configuration {
    pub fn of(instance: &Instance, catalog: &Catalog) -> Configuration {
        let mut settings = Settings::default();
        settings.offer(instance.system_values(catalog));
        settings.follow_system();
        Configuration(settings)
    }

    /// Whether the table in the database `home` may have a cron job of this role in that database.
    pub fn admit(
        &self,
        catalog: &Catalog,
        home: ObjectId,
        role: &Role,
        database: &str,
    ) -> Result<()> {
        if role.superuser && !self.flag("cron.enable_superuser_jobs") {
            return Err(crate::access::denied("cannot schedule jobs as superuser")
                .detail("The setting cron.enable_superuser_jobs is off."));
        }
        // Or each copy of a database would run the original's cron jobs once more, or those of a template within that.
        let only = self.text("cron.database_name");
        let target = catalog
            .database_by_name(database)
            .filter(|it| it.oid != home);
        if target.is_some_and(|it| catalog.extension_by_name(it.oid, EXTENSION).is_some())
            && (only.is_empty() || only == database)
        {
            let message = format!("database \"{database}\" has its own extension pg_cron");
            return Err(
                Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("Schedule the job there, or set cron.database_name."),
            );
        }
        Ok(())
    }

    /// Whether a database is to have a launcher.
    fn serves(&self, catalog: &Catalog, database: ObjectId) -> bool {
        let only = self.text("cron.database_name");
        catalog.extension_by_name(database, EXTENSION).is_some()
            && (catalog.database(database))
                .is_some_and(|it| it.name == only || only.is_empty() && !it.template)
    }

    fn flag(&self, name: &str) -> bool {
        self.0.flag(name)
    }

    fn text(&self, name: &str) -> String {
        self.0.get(name).unwrap_or_default()
    }
}

/// The role in whose name one of the extension's tables is read and written.
pub(crate) fn owner_of(catalog: &Catalog, database: ObjectId, table: &str) -> Result<ObjectId> {
    Ok(crate::subscriptions::table_named(catalog, database, "cron", table)?.owner)
}
