//! The sessions of [`crate::cron`]: those that keep its tables, and those of runs.

use super::Session;
use crate::access::Actor;
use crate::cancel::CancelReason;
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::monitor::log::Severity;
use crate::response::Response;
use futures::future::BoxFuture;
use std::sync::Arc;
use syntax::Statement;
use txn::kv::Key;
use txn::{Holder, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState};

/// Any role may lock `cron.job_run_details`, and must not stop the runs of others by that.
const SETTINGS: [(&str, &str); 2] = [("search_path", ""), ("lock_timeout", "5s")];

impl Session {
    /// One statement as a transaction of its own, in the name of the table's owner.
    pub(crate) fn on_cron_table<'a>(
        instance: &'a Arc<Instance>,
        database: ObjectId,
        table: &'a str,
        sql: &'a str,
        values: &'a [Datum],
    ) -> BoxFuture<'a, Result<Vec<Row>>> {
        Box::pin(async move {
            let mut session = Session::of_job(instance, database);
            for (name, value) in SETTINGS {
                session
                    .shared
                    .with_settings(|it| it.assign(name, value, false))?;
            }
            session.begin_block();
            let owner = crate::cron::owner_of(&session.catalog(), database, table)?;
            let _acting = session.act_as(Actor::Owner(owner));
            let plan = session.plan(sql.into(), Statement::parse(sql)?, Vec::new())?;
            let rows = match session.dispatch(Arc::new(plan), values).await? {
                Response::Rows { set, .. } => {
                    set.collect_in(&mut instance.runtime.kept_rows()).await?
                }
                _ => Vec::new(),
            };
            session.commit_block().await?;
            Ok(rows)
        })
    }

    /// Waits for an advisory lock, which lasts as long as the session.
    pub(crate) async fn hold_lock(&mut self, key: Key) -> Result<()> {
        self.begin_block();
        let policy = WaitPolicy::Wait {
            deadline_nanos: None,
        };
        let mut limit = self.time_limit();
        let locked = limit
            .run(
                self.shared
                    .advisory
                    .lock(key, true, Holder::Session, policy),
            )
            .await;
        self.abort();
        self.is_cron_run = true;
        locked.map(drop)
    }

    /// Before a commit. A node that has hung may wake up after another has begun the next run.
    pub(super) async fn confirm_lock(&mut self) -> Result<()> {
        let shared = &self.shared;
        if shared
            .advisory
            .reclaim(&*self.instance.env.clock)
            .await
            .is_err()
        {
            shared.end.cancel_for(CancelReason::LocksLost);
            shared.cancel.cancel();
        }
        shared.end.check().map_err(|_| shared.end.last_words())
    }

    /// Runs a query string as a client's. Gives its last command tag, or the number of its rows.
    pub(crate) async fn run_unattended(&mut self, sql: &str) -> Result<String> {
        let outcome = self.discard_answers(sql).await;
        self.end_turn();
        outcome.map_err(|error| {
            self.fail();
            let error = match self.shared.end.is_canceled() {
                true => self.shared.end.last_words(),
                false => self.with_names(error),
            };
            self.note_error(Severity::Error, &error);
            error
        })
    }

    async fn discard_answers(&mut self, sql: &str) -> Result<String> {
        let (mut query, mut last) = (self.simple(sql), String::new());
        while let Some(response) = self.next_simple(&mut query).await {
            last = match response? {
                Response::Rows { set, .. } => match self.time_limit().run(set.count()).await? {
                    1 => "1 row".into(),
                    count => format!("{count} rows"),
                },
                Response::Complete(tag) => tag,
                Response::Empty => String::new(),
                Response::CopyIn(_) | Response::CopyOut { .. } => {
                    return Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "COPY not supported",
                    ));
                }
            };
            self.take_notices();
        }
        Ok(last)
    }
}
