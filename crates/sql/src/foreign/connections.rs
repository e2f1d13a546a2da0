//! A session's connections to foreign servers, and their transactions.
//!
//! A remote transaction begins with the first command of a local one. The *depth* is the number of open savepoints. The remote
//! side gets a savepoint only when a command is sent within it, so its depth is at most the session's.

use super::Login;
use super::driver::{Answer, Driver, Pending, rolled_back};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::session::shared::SessionShared;
use futures::future::{Either, select};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// See the module. How many there can be is bounded by the links of a node.
#[derive(Default)]
pub(crate) struct Connections(Mutex<State>);

/// A query at a foreign server. It is closed when this is dropped.
pub(crate) struct RemoteCursor {
    session: Arc<SessionShared>,
    number: u64,
}

#[derive(Default)]
struct State {
    /// By user mapping and [`Login::default_user`].
    open: BTreeMap<(ObjectId, String), Connection>,
    depth: usize,
    cursors_declared: u64,
}

struct Connection {
    login: Login,
    driver: Driver,
    transaction: Option<RemoteTransaction>,
}

/// All that it has done is noted with the depth at which a rollback undoes it.
#[derive(Default)]
struct RemoteTransaction {
    depth: usize,
    begun: usize,
    first_write: Option<usize>,
    /// By number.
    cursors: BTreeMap<u64, usize>,
    pending: Vec<(Pending, usize)>,
}

impl Login {
    /// Runs a statement that changes rows, in the session's remote transaction.
    pub async fn write(&self, sql: String, ctx: &StatementContext) -> Result<Answer> {
        let (_, session) = ctx.effects.session()?;
        session.note_unrepeatable();
        session.taken.note_remote()?;
        self.run(sql, ctx, |it| _ = it.first_write.get_or_insert(it.depth))
            .await
    }

    /// The same for a query.
    pub async fn declare(&self, query: &str, ctx: &StatementContext) -> Result<RemoteCursor> {
        let (_, session) = ctx.effects.session()?;
        let number = {
            let mut state = session.foreign.0.lock();
            state.cursors_declared += 1;
            state.cursors_declared
        };
        let cursor = RemoteCursor { session, number };
        let sql = format!("DECLARE c{number} NO SCROLL CURSOR FOR {query}");
        self.run(sql, ctx, |it| _ = it.cursors.insert(number, it.depth))
            .await?;
        Ok(cursor)
    }

    async fn run(
        &self,
        sql: String,
        ctx: &StatementContext,
        note: impl FnOnce(&mut RemoteTransaction),
    ) -> Result<Answer> {
        let (instance, session) = ctx.effects.session()?;
        // Never less: all scans of a query must see one snapshot, and a row must stay as it was read until it is changed.
        let isolation = match ctx.effects.setting("transaction_isolation").as_deref() {
            Some("serializable") => "SERIALIZABLE",
            _ => "REPEATABLE READ",
        };
        let send = || -> Result<_> {
            let state = &mut *session.foreign.0.lock();
            // The tasks of a statement that has failed may run on for a moment.
            ctx.cancel.check()?;
            let key = (self.mapping, self.default_user.clone());
            if state.open.get(&key).is_some_and(|it| !it.serves(self)) {
                state.open.remove(&key);
            }
            let Connection {
                driver,
                transaction,
                ..
            } = state.open.entry(key).or_insert_with(|| Connection {
                login: self.clone(),
                driver: Driver::start(instance, self.clone()),
                transaction: None,
            });
            let transaction = transaction.get_or_insert_with(|| {
                driver.control(format!("START TRANSACTION ISOLATION LEVEL {isolation}"));
                RemoteTransaction {
                    begun: state.depth,
                    ..RemoteTransaction::default()
                }
            });
            if transaction.depth < state.depth {
                let missing = transaction.depth + 1..=state.depth;
                driver.control(
                    Vec::from_iter(missing.map(|it| format!("SAVEPOINT s{it}"))).join("; "),
                );
                transaction.depth = state.depth;
            }
            note(transaction);
            let (pending, answer) =
                driver.command(sql, !self.is_trusted, Some(ctx.large_values.kept_rows()));
            transaction.add(pending);
            Ok(answer)
        };
        unless_canceled(ctx.between_calls(send).await?, ctx).await
    }
}

impl RemoteCursor {
    /// Fewer rows than were asked for are the last.
    pub async fn fetch(&self, count: usize, ctx: &StatementContext) -> Result<Answer> {
        let sql = format!("FETCH {count} FROM c{}", self.number);
        let send = || {
            self.with_transaction(|driver, transaction| {
                let (pending, answer) =
                    driver.command(sql, false, Some(ctx.large_values.kept_rows()));
                transaction.add(pending);
                answer
            })
        };
        let answer = ctx.between_calls(send).await;
        unless_canceled(answer.ok_or_else(rolled_back)?, ctx).await
    }

    /// `None`: the cursor has ended with its transaction or savepoint.
    fn with_transaction<T>(
        &self,
        act: impl FnOnce(&Driver, &mut RemoteTransaction) -> T,
    ) -> Option<T> {
        let mut state = self.session.foreign.0.lock();
        let found = state
            .transactions()
            .find(|(_, it)| it.cursors.contains_key(&self.number));
        found.map(|(driver, transaction)| act(driver, transaction))
    }
}

impl Drop for RemoteCursor {
    fn drop(&mut self) {
        self.with_transaction(|driver, transaction| {
            transaction.cursors.remove(&self.number);
            transaction.add(
                driver
                    .command(format!("CLOSE c{}", self.number), false, None)
                    .0,
            );
        });
    }
}

impl Connections {
    pub fn has_transactions(&self) -> bool {
        self.0.lock().transactions().next().is_some()
    }

    pub fn has_writes(&self) -> bool {
        let mut state = self.0.lock();
        state.transactions().any(|(_, it)| it.first_write.is_some())
    }

    /// After SAVEPOINT or RELEASE.
    pub fn set_depth(&self, depth: usize) {
        let mut state = self.0.lock();
        state.depth = depth;
        for (driver, own) in state.transactions().filter(|(_, it)| it.depth > depth) {
            driver.control(format!("RELEASE SAVEPOINT s{}", depth + 1));
            let noted = [&mut own.depth, &mut own.begun]
                .into_iter()
                .chain(&mut own.first_write);
            let noted = noted
                .chain(own.cursors.values_mut())
                .chain(own.pending.iter_mut().map(|it| &mut it.1));
            noted.for_each(|it| *it = depth.min(*it));
        }
    }

    /// Undoes what was done at this depth and deeper; at 0, all. It does not wait for the servers.
    pub fn roll_back_to(&self, depth: usize) {
        let mut state = self.0.lock();
        state.depth = depth;
        state.open.retain(|_, it| it.roll_back_to(depth));
    }

    /// Commits the remote transactions one by one. `written` gets the names of the servers that have committed writes.
    pub async fn commit(&self, written: &mut Vec<String>) -> Result<()> {
        while let Some((name, has_written, _pending, answer)) = self.send_commit() {
            match answer.await {
                Ok(answer) if has_written && answer.tag != "COMMIT" => return Err(rolled_back()),
                Ok(_) => written.extend(has_written.then_some(name)),
                Err(error) if !has_written && error.state == SqlState::CONNECTION_FAILURE => {}
                Err(error) => {
                    return Err(error.context("remote SQL command: COMMIT TRANSACTION".into()));
                }
            }
        }
        Ok(())
    }

    /// Rolls back what is still open, and closes the connections that will not be used again.
    pub fn end_transaction(&self, catalog: impl Fn() -> Arc<Catalog>) {
        let mut state = self.0.lock();
        state.depth = 0;
        state.open.retain(|_, it| {
            let catalog = catalog();
            let server = catalog.lesser(it.login.server).and_then(|it| it.server());
            server.is_some_and(|it| it.options.flag("keep_connections") != Some(false))
                && catalog.lesser(it.login.mapping).is_some()
                && it.roll_back_to(0)
        });
    }

    /// At the end of the session.
    pub fn close_all(&self) {
        self.0.lock().open.clear();
    }

    /// Closes those to a server, or all, unless they have a transaction. Returns whether there was one.
    pub(super) fn disconnect(&self, server: Option<ObjectId>, ctx: &StatementContext) -> bool {
        let mut state = self.0.lock();
        let before = state.open.len();
        state.open.retain(|_, it| {
            let (is_meant, name) = (
                server.is_none_or(|oid| oid == it.login.server),
                &it.login.server_name,
            );
            if is_meant && it.transaction.is_some() {
                let message = format!(
                    "cannot close connection for server \"{name}\" because it is still in use"
                );
                ctx.effects.warn(Error::new(SqlState(*b"01000"), message));
            }
            !is_meant || it.transaction.is_some()
        });
        state.open.len() < before
    }

    /// Those that have only read go first: if one of them fails, nothing is committed yet.
    fn send_commit(
        &self,
    ) -> Option<(
        String,
        bool,
        RemoteTransaction,
        impl Future<Output = Result<Answer>> + use<>,
    )> {
        let mut state = self.0.lock();
        let open = state.open.values_mut();
        let open = open.filter_map(|it| Some((it.transaction.as_ref()?.first_write.is_some(), it)));
        let (has_written, next) = open.min_by_key(|(has_written, _)| *has_written)?;
        let mut transaction = next.transaction.take()?;
        let (pending, answer) = next
            .driver
            .command("COMMIT TRANSACTION".into(), false, None);
        transaction.add(pending);
        Some((
            next.login.server_name.clone(),
            has_written,
            transaction,
            answer,
        ))
    }
}

/// The error of a commit that has failed after these servers have committed writes. Clients must not take it for one to retry.
pub(crate) fn partly_committed(error: Error, written: &[String]) -> Error {
    if written.is_empty() {
        return error;
    }
    let message = format!(
        "commit failed after server \"{}\" had committed its part",
        written.join("\", \"")
    );
    Error::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message).detail(error.message.clone())
}

impl State {
    fn transactions(&mut self) -> impl Iterator<Item = (&Driver, &mut RemoteTransaction)> {
        self.open
            .values_mut()
            .filter_map(|it| Some((&it.driver, it.transaction.as_mut()?)))
    }
}

impl Connection {
    /// Changed options count from the next transaction on.
    fn serves(&self, login: &Login) -> bool {
        self.transaction.is_some()
            || !self.driver.has_ended() && self.login.connection == login.connection
    }

    /// `false`: it is to be closed.
    fn roll_back_to(&mut self, depth: usize) -> bool {
        let Some(own) = self.transaction.as_mut().filter(|it| it.depth >= depth) else {
            return true;
        };
        // The server may never answer, and nothing of the transaction is needed any more.
        if own.begun >= depth
            && (self.driver.has_ended() || own.pending.iter().any(|(it, _)| !it.is_over()))
        {
            return false;
        }
        if depth == 0 {
            self.driver.control("ROLLBACK".into());
            self.transaction = None;
            return true;
        }
        own.pending.retain(|(_, at)| *at < depth);
        own.cursors.retain(|_, at| *at < depth);
        own.first_write.take_if(|at| *at >= depth);
        (own.depth, own.begun) = (depth - 1, own.begun.min(depth - 1));
        self.driver.control(format!(
            "ROLLBACK TO SAVEPOINT s{depth}; RELEASE SAVEPOINT s{depth}"
        ));
        true
    }
}

impl RemoteTransaction {
    fn add(&mut self, pending: Pending) {
        self.pending.retain(|(it, _)| !it.is_over());
        self.pending.push((pending, self.depth));
    }
}

/// The rollback that follows a cancel request ends the remote statement.
async fn unless_canceled(
    answer: impl Future<Output = Result<Answer>>,
    ctx: &StatementContext,
) -> Result<Answer> {
    match select(pin!(answer), pin!(ctx.cancel.canceled())).await {
        Either::Left((answer, _)) => answer,
        Either::Right(_) => Err(ctx.cancel.error()),
    }
}
