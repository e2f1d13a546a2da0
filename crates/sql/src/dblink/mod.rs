//! The extension `dblink`: statements in a session at another server, or in a second one at this node (`docs/dblink.md`, decision 70).
//!
//! The host opens a [`Link`]. A session keeps its named ones (`remote`), and the functions of `members.sql` use them (`calls`).
//!
//! # What it guarantees
//! - **Nothing is sent twice without the client's knowledge.** A statement that has used a link fails with 40001 where another
//!   would be tried again.
//! - **Only a superuser lends the node's identity.** For other roles the server must ask for a password that the string has, and
//!   no file of the node is read.
//! - **A statement that is canceled cancels its remote one**, and the link can be used again.
//! - Rows count as memory of the query.
//!
//! # What it does not do
//! It finds no deadlock between a session and its own link.

pub(crate) mod calls;
mod insistent;
pub(crate) mod remote;

use futures::future::BoxFuture;
use types::{Error, Result, SqlState};

pub(crate) const EXTENSION: &str = "dblink";
pub(crate) const SCRIPT: &str = include_str!("members.sql");

/// Where a link is to lead.
pub struct Destination<'a> {
    /// libpq's connection string.
    pub connection: &'a str,
    /// For a string that names none.
    pub user: &'a str,
    /// The same.
    pub database: &'a str,
    /// It may log in without a password.
    pub is_trusted: bool,
    /// The string may name files of the node.
    pub may_name_files: bool,
}

/// A session at a server, by the simple protocol.
pub trait Link: Send + Sync {
    /// Sends a query string. If the future is dropped, the link is closed.
    fn send<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<()>>;

    /// An error takes the place of [`Reply::Ready`]. Nothing is lost if the future is dropped.
    fn next(&mut self) -> BoxFuture<'_, Result<Reply>>;

    /// Has the server cancel what runs, and nothing that is sent later.
    fn interrupt(&mut self);

    /// Whether the server has asked for the password.
    fn has_used_password(&self) -> bool;

    /// Whether a transaction block is open there.
    fn is_in_block(&self) -> bool;

    /// `DateStyle` or `IntervalStyle`, as the server has reported it.
    fn style(&self, name: &str) -> Option<&str>;
}

/// One thing that the server says.
pub enum Reply {
    /// Rows with so many columns follow.
    Columns(usize),
    Row(Vec<Option<String>>),
    /// A statement has ended, with this tag.
    Done(String),
    /// The channel, the sender's process id, and the payload.
    Notification(String, i32, String),
    /// The query string has ended.
    Ready,
}

/// 08001.
pub fn not_connected(reason: impl Into<String>) -> Error {
    Error::new(SqlState(*b"08001"), "could not establish connection").detail(reason.into())
}

/// 2F003, for a role that is no superuser.
pub fn password_required(why: &str) -> Error {
    prohibited("password or GSSAPI delegated credentials required").detail(why)
}

/// 2F003.
pub fn prohibited(message: &str) -> Error {
    Error::new(SqlState(*b"2F003"), message)
}
