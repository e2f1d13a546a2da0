//! The functions of dblink (PostgreSQL's manual, "dblink").

use super::remote::{Outcome, Remote, Remotes};
use super::{Destination, prohibited};
use crate::access::Privileges;
use crate::catalog::lesser::LesserKind;
use crate::context::StatementContext;
use crate::foreign::Login;
use crate::instance::Instance;
use crate::pg_catalog::value::{array, text};
use crate::query::casts::format_with_names;
use crate::query::object_names;
use crate::routines::built_in::Arguments;
use crate::session::settings::Settings;
use std::sync::Arc;
use types::{Array, CompositeType, Datum, Error, Result, SqlState, SqlType};

/// One call of one of them.
pub(crate) struct Call<'a> {
    pub instance: &'a Instance,
    pub ctx: &'a StatementContext,
    pub arguments: Arguments<'a>,
    /// A remote error that is only to be told.
    pub notice: Option<Error>,
}

impl<'a> Call<'a> {
    pub async fn run(&mut self, remotes: &mut Remotes) -> Result<Datum> {
        let function = self.arguments.function();
        // The texts that it has beside the name of a connection.
        let count = match function {
            "dblink_get_connections" => {
                let names = Vec::from_iter(remotes.keys().flatten().map(|it| text(it)));
                return Ok(if names.is_empty() {
                    Datum::Null
                } else {
                    array(SqlType::Text, names)
                });
            }
            "dblink_open" => 2,
            "dblink" | "dblink_exec" | "dblink_connect" | "dblink_connect_u" | "dblink_fetch"
            | "dblink_close" | "dblink_send_query" => 1,
            "dblink_disconnect"
            | "dblink_is_busy"
            | "dblink_get_result"
            | "dblink_cancel_query"
            | "dblink_error_message"
            | "dblink_get_notify" => 0,
            _ => return Err(Error::unsupported(format!("function {function}"))),
        };
        let mut texts: Vec<&'a str> = self
            .arguments
            .values
            .iter()
            .filter_map(Datum::as_str)
            .collect();
        let name = (texts.len() > count).then(|| texts.remove(0).to_owned());
        match (function, remotes.get_mut(&name), name.as_deref()) {
            ("dblink_connect" | "dblink_connect_u", Some(_), Some(_)) => {
                return Err(Error::new(
                    SqlState::DUPLICATE_OBJECT,
                    "duplicate connection name",
                ));
            }
            ("dblink_connect" | "dblink_connect_u", ..) => {
                let remote = self.connect(texts[0]).await?;
                remotes.insert(name, remote);
            }
            ("dblink_disconnect", Some(_), _) => _ = remotes.remove(&name),
            (_, Some(remote), name) => return self.with(remote, name, &texts).await,
            ("dblink" | "dblink_exec", None, Some(connection)) => {
                let mut remote = self.connect(connection).await?;
                return self.with(&mut remote, None, &texts).await;
            }
            (_, None, name) => {
                // A connection string may stand in the wrong place.
                let name = name.filter(|it| !syntax::text::may_hold_secret(it));
                let name = name.map(|it| format!("\"{it}\" ")).unwrap_or_default();
                return Err(Error::new(
                    SqlState(*b"08003"),
                    format!("connection {name}not available"),
                ));
            }
        }
        Ok(text("OK"))
    }

    /// By the name of a foreign server, or a connection string.
    async fn connect(&self, connection: &str) -> Result<Remote> {
        let (ctx, settings) = (self.ctx, &self.ctx.settings);
        let is_trusted =
            ctx.rights().is_superuser || self.arguments.function() == "dblink_connect_u";
        let login;
        let destination = match ctx.catalog.foreign_object(
            settings.authority.database,
            LesserKind::Server,
            connection,
        ) {
            Ok(server) => {
                login = Login::of_link(server.oid, ctx)?;
                ctx.rights().require(server, Privileges::USAGE)?;
                Destination {
                    is_trusted,
                    ..login.destination()
                }
            }
            Err(_) => Destination {
                connection,
                user: &settings.user,
                database: &settings.database,
                is_trusted,
                may_name_files: is_trusted,
            },
        };
        let link = self.instance.open_link(destination).await?;
        Ok(Remote::new(link, Arc::clone(&self.instance.env.spawn)))
    }

    /// Makes of a remote error what the caller has asked for.
    async fn with(
        &mut self,
        remote: &mut Remote,
        name: Option<&str>,
        texts: &[&str],
    ) -> Result<Datum> {
        let error = match self.ask(remote, texts).await {
            Err(error) if remote.last_error.is_some() => error,
            done => return done,
        };
        self.ctx.cancel.check()?;
        let returns_set = self.arguments.callee.routine.returns_set;
        let what = if returns_set { "query" } else { "command" };
        let error = error.context(match name {
            Some(name) => format!("while executing {what} on dblink connection named \"{name}\""),
            None => format!("while executing {what} on unnamed dblink connection"),
        });
        if !matches!(self.arguments.values.last(), Some(Datum::Bool(false))) {
            return Err(error);
        }
        self.notice = Some(error);
        match returns_set {
            true => self.arguments.set_of(Vec::new()),
            false => Ok(text("ERROR")),
        }
    }

    async fn ask(&mut self, remote: &mut Remote, texts: &[&str]) -> Result<Datum> {
        let (ctx, arguments) = (self.ctx, self.arguments);
        let outcome = match (arguments.function(), texts) {
            ("dblink", [sql]) => remote.execute(sql, ctx).await?,
            ("dblink_exec", [sql]) => {
                let outcome = remote.execute(sql, ctx).await?;
                return match outcome.columns {
                    Some(_) => Err(prohibited("statement returning results not allowed")),
                    None => Ok(text(&outcome.tag)),
                };
            }
            ("dblink_open", [cursor, sql]) => return self.open(remote, cursor, sql).await,
            ("dblink_close", [cursor]) => return self.close(remote, cursor).await,
            ("dblink_fetch", [cursor]) => {
                let count = arguments.values.iter().find_map(Datum::as_i64).unwrap_or(0);
                remote
                    .execute(&format!("FETCH {count} FROM {cursor}"), ctx)
                    .await?
            }
            ("dblink_send_query", _) if remote.has_results() => {
                let message = "could not send query: another command is already in progress";
                self.notice = Some(Error::new(SqlState::SUCCESSFUL_COMPLETION, message));
                return Ok(Datum::Int4(0));
            }
            ("dblink_send_query", [sql]) => {
                return remote.send(sql, ctx).await.map(|()| Datum::Int4(1));
            }
            ("dblink_get_result", _) => match remote.result(ctx).await? {
                Some(outcome) => outcome,
                None => return arguments.set_of(Vec::new()),
            },
            ("dblink_is_busy", _) => return Ok(Datum::Int4(remote.is_busy(ctx).await?.into())),
            ("dblink_get_notify", _) => return arguments.set_of(remote.notifications(ctx).await?),
            ("dblink_error_message", _) => {
                return Ok(text(remote.last_error.as_deref().unwrap_or("OK")));
            }
            ("dblink_cancel_query", _) => {
                remote.link().interrupt();
                return Ok(text("OK"));
            }
            _ => return Err(Error::internal("a function of dblink has other arguments")),
        };
        self.rows_of(remote, outcome).await
    }

    /// Begins a transaction for the cursor, unless one is open.
    async fn open(&self, remote: &mut Remote, cursor: &str, sql: &str) -> Result<Datum> {
        remote.settle(self.ctx).await?;
        if !remote.link().is_in_block() {
            remote.execute("BEGIN", self.ctx).await?;
            remote.cursors = 1;
        } else if remote.cursors > 0 {
            remote.cursors += 1;
        }
        remote
            .execute(&format!("DECLARE {cursor} CURSOR FOR {sql}"), self.ctx)
            .await?;
        Ok(text("OK"))
    }

    /// Commits that transaction with its last cursor.
    async fn close(&self, remote: &mut Remote, cursor: &str) -> Result<Datum> {
        remote.execute(&format!("CLOSE {cursor}"), self.ctx).await?;
        let was_last = remote.cursors == 1;
        remote.cursors = remote.cursors.saturating_sub(1);
        if was_last {
            remote.execute("COMMIT", self.ctx).await?;
        }
        Ok(text("OK"))
    }

    /// With the types that the call has declared. A command gives its tag.
    async fn rows_of(&self, remote: &mut Remote, mut outcome: Outcome) -> Result<Datum> {
        let ctx = self.ctx;
        let mismatch = || {
            let message =
                "remote query result rowtype does not match the specified FROM clause rowtype";
            Err(Error::new(SqlState::DATATYPE_MISMATCH, message))
        };
        let fields = match &self.arguments.callee.returns {
            SqlType::Composite(it) if it.fields().len() == outcome.columns.unwrap_or(1) => {
                it.fields()
            }
            // No columns were declared, as in `PERFORM dblink_get_result(…)`.
            SqlType::Record if outcome.columns.is_none() => {
                let status = CompositeType::anonymous(vec![("status".into(), SqlType::Text)]);
                let rows = vec![status.record(vec![text(&outcome.tag)])];
                return Ok(Datum::Array(Arc::new(Array::from_elements(
                    SqlType::Record,
                    rows,
                ))));
            }
            SqlType::Record => {
                let message =
                    "function returning record called in context that cannot accept type record";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => return mismatch(),
        };
        if outcome.columns.is_none() {
            outcome.rows.push_back(vec![Some(outcome.tag.clone())]);
        }
        let (mut format, mut settings) = (format_with_names(ctx), Settings::default());
        for name in ["DateStyle", "IntervalStyle"] {
            if let Some(value) = remote.link().style(name) {
                settings.assign(&name.to_ascii_lowercase(), value, false)?;
            }
        }
        format.style = settings.style();
        let (mut rows, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
        while let Some(texts) = outcome.rows.pop_front() {
            ctx.pace().await?;
            if texts.len() != fields.len() {
                return mismatch();
            }
            let mut row = Vec::with_capacity(fields.len());
            for (value, (_, to)) in texts.into_iter().zip(fields) {
                row.push(match value {
                    None => Datum::Null,
                    Some(name) if object_names::are_read_for(to) => {
                        object_names::parse(&name, to, &ctx.catalog, &ctx.settings)?
                    }
                    Some(value) => Datum::parse_text(&value, to, &format)?,
                });
            }
            memory.add(std::slice::from_ref(&row))?;
            rows.push(row);
        }
        self.arguments.set_of(rows)
    }
}
