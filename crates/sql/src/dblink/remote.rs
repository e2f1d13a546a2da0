//! A link, and how far its answers have been read.

use super::{Link, Reply};
use crate::context::StatementContext;
use crate::pg_catalog::value::text;
use crate::query::KeptRows;
use futures::FutureExt;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::env::Spawn;
use types::{Datum, Result, Row};

/// Those of a session, by their names. One may have none.
pub(crate) type Remotes = BTreeMap<Option<String>, Remote>;

/// See the module.
pub(crate) struct Remote {
    /// Until it is dropped.
    link: Option<Box<dyn Link>>,
    spawn: Arc<dyn Spawn>,
    state: State,
    /// The result that is arriving.
    partial: Outcome,
    /// What [`Remote::is_busy`] has found to be the next result.
    arrived: Option<Result<Option<Outcome>>>,
    notifications: (Vec<Row>, Option<KeptRows>),
    /// Those that are open in a transaction which was begun for them.
    pub(super) cursors: usize,
    pub(super) last_error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    Running,
    /// Nobody wants the rest of the answers.
    Abandoned,
}

/// The result of one statement.
#[derive(Default)]
pub(super) struct Outcome {
    /// `None`: it is no query.
    pub columns: Option<usize>,
    pub rows: VecDeque<Vec<Option<String>>>,
    pub tag: String,
    memory: Option<KeptRows>,
}

/// Cancels the remote statement, unless its result has been read when this is dropped.
struct Awaited<'r>(&'r mut Remote, bool);

impl Remote {
    pub(super) fn new(link: Box<dyn Link>, spawn: Arc<dyn Spawn>) -> Remote {
        Remote {
            link: Some(link),
            spawn,
            state: State::Idle,
            partial: Outcome::default(),
            arrived: None,
            notifications: Default::default(),
            cursors: 0,
            last_error: None,
        }
    }

    pub(super) fn link(&mut self) -> &mut dyn Link {
        &mut **self
            .link
            .as_mut()
            .expect("it is taken only when this is dropped")
    }

    /// Whether results of the last query string are still to be fetched.
    pub(super) fn has_results(&self) -> bool {
        self.state == State::Running || self.arrived.is_some()
    }

    /// Waits for the end of what was sent before, and discards its results.
    pub(super) async fn settle(&mut self, ctx: &StatementContext) -> Result<()> {
        (self.partial, self.arrived) = (Outcome::default(), None);
        while self.state != State::Idle {
            self.state = State::Abandoned;
            ctx.pace().await?;
            if matches!(self.link().next().await, Ok(Reply::Ready) | Err(_)) {
                self.state = State::Idle;
            }
        }
        Ok(())
    }

    pub(super) async fn send(&mut self, sql: &str, ctx: &StatementContext) -> Result<()> {
        self.settle(ctx).await?;
        self.last_error = None;
        let sent = self.link().send(sql).await;
        sent.inspect_err(|error| self.last_error = Some(error.message.clone()))?;
        self.state = State::Running;
        Ok(())
    }

    /// The last result of a query string.
    pub(super) async fn execute(&mut self, sql: &str, ctx: &StatementContext) -> Result<Outcome> {
        self.send(sql, ctx).await?;
        let mut last = Outcome::default();
        while let Some(outcome) = self.result(ctx).await? {
            last = outcome;
        }
        Ok(last)
    }

    /// The next one. `None`: the query string has no more.
    pub(super) async fn result(&mut self, ctx: &StatementContext) -> Result<Option<Outcome>> {
        self.read(ctx, true).await?;
        self.arrived.take().unwrap_or(Ok(None))
    }

    /// Whether [`Remote::result`] would wait.
    pub(super) async fn is_busy(&mut self, ctx: &StatementContext) -> Result<bool> {
        self.read(ctx, false).await?;
        Ok(self.state == State::Running && self.arrived.is_none())
    }

    /// Those that have arrived since the last call.
    pub(super) async fn notifications(&mut self, ctx: &StatementContext) -> Result<Vec<Row>> {
        self.read(ctx, false).await?;
        Ok(std::mem::take(&mut self.notifications).0)
    }

    /// Up to the end of the next result. Only errors of this side are returned.
    async fn read(&mut self, ctx: &StatementContext, waits: bool) -> Result<()> {
        if self.state == State::Abandoned {
            self.settle(ctx).await?;
        }
        let mut awaited = Awaited(self, false);
        let own = &mut *awaited.0;
        while own.arrived.is_none() {
            ctx.pace().await?;
            let reply = match waits && own.state == State::Running {
                true => Some(own.link().next().await),
                false => own.link().next().now_or_never(),
            };
            let Some(reply) = reply else { break };
            own.note(reply, ctx)?;
        }
        awaited.1 = true;
        drop(awaited);
        Ok(())
    }

    fn note(&mut self, reply: Result<Reply>, ctx: &StatementContext) -> Result<()> {
        let memory = || ctx.large_values.kept_rows();
        match reply {
            Ok(Reply::Columns(count)) => self.partial.columns = Some(count),
            Ok(Reply::Row(row)) => {
                let texts: usize = row.iter().flatten().map(String::len).sum();
                let bytes = texts + size_of_val(&row[..]) + size_of_val(&row);
                self.partial
                    .memory
                    .get_or_insert_with(memory)
                    .add_bytes(bytes)?;
                self.partial.rows.push_back(row);
            }
            Ok(Reply::Done(tag)) => {
                self.partial.tag = tag;
                self.arrived = Some(Ok(Some(std::mem::take(&mut self.partial))));
            }
            Ok(Reply::Notification(channel, pid, payload)) => {
                let row = [vec![text(&channel), Datum::Int4(pid), text(&payload)]];
                self.notifications.1.get_or_insert_with(memory).add(&row)?;
                self.notifications.0.extend(row);
            }
            Ok(Reply::Ready) => (self.state, self.arrived) = (State::Idle, Some(Ok(None))),
            Err(error) => {
                self.last_error = Some(format!("ERROR:  {}", error.message));
                (self.state, self.partial) = (State::Idle, Outcome::default());
                self.arrived = Some(Err(error));
            }
        }
        Ok(())
    }
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let Awaited(remote, is_read) = self;
        if !*is_read && remote.state == State::Running {
            (remote.state, remote.partial) = (State::Abandoned, Outcome::default());
            remote.link().interrupt();
        }
    }
}

impl Drop for Remote {
    /// What was sent and not waited for is meant to run to its end, and a node would cancel it if the link were closed.
    fn drop(&mut self) {
        if let Some(mut link) = self.link.take().filter(|_| self.state == State::Running) {
            let rest =
                async move { while !matches!(link.next().await, Ok(Reply::Ready) | Err(_)) {} };
            self.spawn.spawn("dblink", Box::pin(rest));
        }
    }
}
