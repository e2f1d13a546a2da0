//! A database that is in use, at any node, is neither dropped nor renamed (55006).
//!
//! Logins take no lock, and a node may not answer, so a session can be missed. If its database is dropped, it ends with its first
//! error (`Session::fail`).

use super::context::DdlContext;
use crate::access::denied;
use crate::catalog::descriptor::Database;
use crate::peers::survey::SessionLine;
use std::time::Duration;
use types::{Error, Result, SqlState};

/// How long sessions are given to end, as in PostgreSQL: a client that has just closed its connection does not wait for that.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between two looks at the sessions of all nodes.
const PAUSE: Duration = Duration::from_millis(20);

/// Waits for its sessions to end by themselves.
pub(super) async fn require_unused(d: &mut DdlContext<'_>, database: &Database) -> Result<()> {
    refuse_with_prepared(d, database).await?;
    await_ends(d, database, |_| true).await
}

/// `WITH (FORCE)`. Ends no session unless the role may end all (42501).
pub(super) async fn end_sessions(d: &mut DdlContext<'_>, database: &Database) -> Result<()> {
    refuse_with_prepared(d, database).await?;
    let ended = sessions(d, database).await;
    if ended.is_empty() {
        return Ok(());
    }
    // No rollback would bring them back.
    if !d.is_alone {
        let message = "DROP DATABASE cannot run inside a transaction block";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    if !ended.iter().all(|it| it.takes_signals_of(d.rights())) {
        return Err(denied("permission denied to terminate process"));
    }
    let (instance, _) = d.statement.effects.session()?;
    futures::future::join_all(
        ended
            .iter()
            .map(|it| instance.signal_anywhere(it.pid, true)),
    )
    .await;
    // Not for the connections with which a pool replaces them.
    await_ends(d, database, |pid| ended.iter().any(|it| it.pid == pid)).await
}

/// Their slots would keep the logs of their publishers for ever.
pub(super) async fn refuse_with_subscriptions(
    d: &mut DdlContext<'_>,
    database: &Database,
) -> Result<()> {
    let all = crate::subscriptions::stored::all(&d.statement.view).await?;
    if all.iter().all(|it| it.database != database.oid) {
        return Ok(());
    }
    let name = &database.name;
    let message = format!("database \"{name}\" is being used by logical replication subscription");
    Err(Error::new(SqlState::OBJECT_IN_USE, message).hint("Use DROP SUBSCRIPTION there first."))
}

async fn await_ends(
    d: &mut DdlContext<'_>,
    database: &Database,
    is_awaited: impl Fn(i32) -> bool,
) -> Result<()> {
    let clock = &d.statement.env.clock;
    let began_nanos = clock.monotonic_nanos();
    loop {
        let left = sessions(d, database).await;
        let count = left.iter().filter(|it| is_awaited(it.pid)).count();
        if count == 0 {
            return Ok(());
        }
        if Duration::from_nanos(clock.monotonic_nanos() - began_nanos) >= PATIENCE {
            return Err(in_use(database, count, "other session")
                .hint("pg_stat_activity lists the sessions of all nodes."));
        }
        clock.sleep(PAUSE).await;
        d.statement.cancel.check()?;
    }
}

async fn sessions(d: &mut DdlContext<'_>, database: &Database) -> Vec<SessionLine> {
    // Without an instance there are no sessions.
    let Ok((instance, _)) = d.statement.effects.session() else {
        return Vec::new();
    };
    let mut sessions = instance.survey(false).await.sessions;
    sessions.retain(|it| it.database == database.oid);
    sessions
}

async fn refuse_with_prepared(d: &mut DdlContext<'_>, database: &Database) -> Result<()> {
    let all = txn::two_phase::all(&*d.statement.view.shards).await?;
    let own = all
        .iter()
        .filter(|(_, it)| it.origin.database == database.oid);
    match own.count() {
        0 => Ok(()),
        count => Err(in_use(database, count, "prepared transaction")),
    }
}

fn in_use(database: &Database, count: usize, user: &str) -> Error {
    let name = &database.name;
    let message = format!("database \"{name}\" is being accessed by other users");
    Error::new(SqlState::OBJECT_IN_USE, message).detail(match count {
        1 => format!("There is 1 {user} using the database."),
        _ => format!("There are {count} {user}s using the database."),
    })
}
