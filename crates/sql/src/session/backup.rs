//! BACKUP, RESTORE and their kin: what is checked before a job begins. The rest is in [`crate::backup`].

use super::Session;
use super::utility::{rows, text_column};
use crate::access::denied;
use crate::backup::ledger::{self, Entry};
use crate::backup::request::{BackupRequest, Object, Options, RestoreRequest};
use crate::backup::schedules::{self, Scheduled};
use crate::backup::{no_database, retention, views};
use crate::cluster::require_version;
use crate::query::casts::format_context;
use crate::response::{Notice, Response, ResultColumn, RowsTag};
use std::sync::Arc;
use syntax::backup::{BackupStatement, Place, Restored};
use types::{Datum, Error, Release, Result, SqlState, SqlType};

/// Those that start a job give its id.
pub(super) fn columns(statement: &BackupStatement) -> Option<Arc<[ResultColumn]>> {
    let columns = match statement {
        BackupStatement::Show(_) => views::LISTED.to_vec(),
        _ if starts_job(statement) => vec![("id", SqlType::Int8)],
        _ => return None,
    };
    let column = |(name, sql_type)| ResultColumn {
        sql_type,
        ..text_column(name)
    };
    Some(columns.into_iter().map(column).collect())
}

/// No rollback undoes it.
pub(super) fn stands_alone(statement: &BackupStatement) -> bool {
    starts_job(statement) || matches!(statement, BackupStatement::Drop { .. })
}

fn starts_job(statement: &BackupStatement) -> bool {
    matches!(
        statement,
        BackupStatement::Backup { schedule: None, .. } | BackupStatement::Restore { .. }
    )
}

impl Session {
    pub(super) async fn run_backup(&mut self, statement: &BackupStatement) -> Result<Response> {
        let (instance, command) = (Arc::clone(&self.instance), statement.command());
        self.see_definitions().await?;
        self.ensure_active();
        if !(self.expr_settings.authority.rights(&self.catalog())).is_superuser {
            return Err(denied("must be superuser to back up or restore"));
        }
        if !matches!(statement, BackupStatement::Show(_)) {
            self.refuse_if_read_only(command)?;
            require_version(instance.cluster.get().cloned(), Release::V0_2, command).await?;
        }
        if stands_alone(statement) && self.in_routine() {
            let message = format!("{command} cannot be executed from a function");
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let found = match statement {
            BackupStatement::Backup {
                schedule,
                database,
                place,
            } => self.back_up(schedule, database, place).await?,
            BackupStatement::Restore {
                object,
                new_name,
                as_of,
                place,
            } => {
                let (reach, mut options) = Options::of(place)?;
                let request = RestoreRequest {
                    object: self.restored(object)?,
                    new_name: new_name.clone(),
                    as_of_micros: as_of.as_ref().map(|it| self.moment(it)).transpose()?,
                    backup: options.text("backup")?,
                    verify: options.flag("verify")?,
                };
                instance.location(&reach.url)?;
                let entry = Entry::of_restore(request, reach);
                self.start_job(entry, options).await?
            }
            BackupStatement::Show(url) => {
                let (rows, damaged) = views::listed(&instance, url).await?;
                let warning = |body| crate::response::Notice {
                    severity: "WARNING",
                    body,
                };
                self.tell(damaged.into_iter().map(warning));
                rows
            }
            BackupStatement::Cancel(id) => {
                ledger::cancel(&instance, *id).await?;
                Vec::new()
            }
            BackupStatement::Drop { name, url, cascade } => {
                retention::remove(&instance, url, name, *cascade).await?;
                Vec::new()
            }
            BackupStatement::DropSchedule { name, if_exists } => {
                match schedules::remove(&mut self.active_mut()?.txn, name).await {
                    Err(error) if *if_exists && error.state == SqlState::UNDEFINED_OBJECT => {
                        let message = format!("{}, skipping", error.message);
                        self.tell([Notice {
                            severity: "NOTICE",
                            body: Error::new(SqlState::SUCCESSFUL_COMPLETION, message),
                        }]);
                    }
                    done => done?,
                }
                Vec::new()
            }
        };
        Ok(match columns(statement) {
            Some(columns) => rows(columns, found, RowsTag::Fixed(command)),
            None => Response::Complete(command.to_owned()),
        })
    }

    async fn back_up(
        &mut self,
        schedule: &Option<String>,
        database: &Option<String>,
        place: &Place,
    ) -> Result<Vec<types::Row>> {
        let instance = Arc::clone(&self.instance);
        let (reach, mut options) = Options::of(place)?;
        let request = BackupRequest::new(database.clone(), &mut options)?;
        if let Some(name) = database
            && self.catalog().database_by_name(name).is_none()
        {
            return Err(no_database(name));
        }
        let location = instance.location(&reach.url)?;
        let Some(name) = schedule else {
            let entry = Entry::of_backup(request, reach);
            return self.start_job(entry, options).await;
        };
        let scheduled = Scheduled {
            name: name.clone(),
            schedule: options.schedule(instance.env.clock.wall_micros())?,
            request: BackupRequest {
                keep_millis: options.keep_millis()?,
                ..request
            },
            reach,
            last: None,
        };
        options.end()?;
        // Wrong credentials are to show now, and not in the night.
        location.list("").await?;
        schedules::create(&instance, &mut self.active_mut()?.txn, scheduled).await?;
        Ok(Vec::new())
    }

    /// The statement's end commits the job and waits for it, unless it is to be detached.
    async fn start_job(&mut self, entry: Entry, mut options: Options) -> Result<Vec<types::Row>> {
        let is_detached = options.flag("detached")?;
        options.end()?;
        let instance = Arc::clone(&self.instance);
        let wanted_by = (self.database_oid, self.expr_settings.backend_pid);
        let txn = &mut self.active_mut()?.txn;
        let job = entry.begin(&instance, txn, wanted_by).await?;
        let row = vec![Datum::Int8(job.id.into())];
        if is_detached {
            self.commit_active().await?;
            instance.run_job(job);
        } else {
            self.jobs = vec![job];
        }
        Ok(vec![row])
    }

    fn restored(&self, object: &Restored) -> Result<Object> {
        let own = &*self.expr_settings.database;
        let (database, schema, name) = match object {
            Restored::All => return Ok(Object::All),
            Restored::Database(name) => return Ok(Object::Database(name.clone())),
            Restored::Table(parts) => match &parts[..] {
                [name] => (own, "public", name),
                [schema, name] => (own, schema.as_str(), name),
                [database, schema, name] => (database.as_str(), schema.as_str(), name),
                _ => {
                    return Err(Error::syntax(
                        "improper qualified name (too many dotted names)",
                    ));
                }
            },
        };
        Ok(Object::Table {
            database: database.to_owned(),
            schema: schema.to_owned(),
            name: name.clone(),
            into: self.database_oid,
        })
    }

    /// In Unix microseconds.
    fn moment(&self, text: &str) -> Result<i64> {
        let format = format_context(&self.expr_settings);
        match Datum::parse_text(text, &SqlType::TimestampTz(None), &format)? {
            Datum::TimestampTz(micros) => Ok(micros),
            _ => Err(Error::internal("a time was read as something else")),
        }
    }
}
