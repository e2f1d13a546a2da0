//! The extension `postgres_fdw`: tables whose rows are at another server (`docs/foreign-tables.md`, decision 82).
//!
//! A [`Login`] says how a role reaches a server. A session has one connection for each user mapping that it uses, with a
//! transaction that follows its own ([`Connections`]); a task drives each of them (`driver`). [`RemoteTable`] knows the names
//! and values of a table's remote side, for scans (`query::foreign_scan`) and for changes (`dml::writer::foreign`).
//!
//! # What it guarantees
//! - **Remote writes share the fate of the local transaction and its savepoints**, up to the commit. The remote transactions
//!   commit first. If the rest fails after one has committed writes, the error is 40003.
//! - **Nothing is written twice.** A statement that has written to a foreign table fails with 40001 where another would be
//!   tried again.
//! - **A query is done with its remote cursors when it gives its first row.** Its rows wait in a spool, so cursors and portals
//!   outlive savepoints and commits like any others.
//! - **Only a superuser lends the node's identity**, as in [`crate::dblink`].
//!
//! # What it does not do
//! No two-phase commit. Joins, aggregates and sorts run here, and UPDATE and DELETE go row by row.

mod connections;
mod driver;
mod login;
pub(crate) mod options;
mod table;

pub(crate) use connections::{Connections, RemoteCursor, partly_committed};
pub(crate) use login::Login;
pub(crate) use table::{RemoteTable, remote_format};

use crate::catalog::lesser::LesserKind;
use crate::context::StatementContext;
use crate::routines::built_in::Arguments;
use types::{Datum, Error, Result};

/// Also the name of its wrapper.
pub(crate) const EXTENSION: &str = "postgres_fdw";
pub(crate) const SCRIPT: &str = include_str!("members.sql");

/// The wrapper that an extension brings.
pub(crate) fn wrapper_of(extension: &str) -> Option<&'static str> {
    match extension {
        EXTENSION => Some(EXTENSION),
        crate::dblink::EXTENSION => Some("dblink_fdw"),
        _ => None,
    }
}

/// A call of a function of `members.sql`.
pub(crate) fn call(
    arguments: Arguments<'_>,
    connections: &Connections,
    ctx: &StatementContext,
) -> Result<Datum> {
    let server = match arguments.function() {
        "postgres_fdw_disconnect_all" => None,
        "postgres_fdw_disconnect" => {
            let (database, name) = (ctx.settings.authority.database, arguments.text(0)?);
            Some(
                ctx.catalog
                    .foreign_object(database, LesserKind::Server, name)?
                    .oid,
            )
        }
        other => return Err(Error::unsupported(format!("function {other}"))),
    };
    Ok(Datum::Bool(connections.disconnect(server, ctx)))
}
