//! The SQL client of the program's own commands: `phantomdb sql`, `node`, `cluster` and the others.
//!
//! It finds a server and proves who it is as libpq does (PostgreSQL manual, "Database Connection Control Functions",
//! "Environment Variables", "The Password File", "SSL Support"), so that what works for `psql` works here: `settings`
//! reads the URL and the `PG*` variables, `passfile` the passwords, `tls` the certificates, and `login` leads to a session.
//!
//! A [`Connection`] speaks the simple protocol and hands out the server's messages one by one, in their order. A shell
//! needs what drivers keep to themselves: command tags, the state of the transaction, notices between rows.
//!
//! Invariant: a password never goes to a server in the clear, and is never part of a message for people.

mod connection;
mod failure;
mod login;
mod passfile;
mod settings;
pub(crate) mod tls;

pub use connection::{Answer, Canceller, Connection, Notification, Row, Status};
pub use failure::{Failure, Report};
pub use settings::{Host, Settings};
