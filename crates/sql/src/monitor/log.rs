//! What is logged of sessions and their statements, by PostgreSQL's settings, and the audit log.
//!
//! Lines are events of `tracing` with the targets [`SESSIONS`] and [`AUDIT`]. Their message is a constant, and all that a client has
//! chosen stands in fields, which are quoted: nobody can forge a line. Parameters, and the details of errors, are values of rows and
//! are never logged.

use super::tally::Touched;
use super::{MAX_TEXT_BYTES, beginning};
use crate::catalog::Catalog;
use crate::catalog::descriptor::Table;
use crate::context::ExprSettings;
use crate::instance::Instance;
use crate::pg_catalog::relations::schema_name;
use crate::session::activity::MAX_QUERY_BYTES;
use crate::session::settings::Settings;
use crate::session::settings_units::boolean;
use std::borrow::Cow;
use std::net::SocketAddr;
use syntax::text::{message_without_secrets, without_secrets};
use types::{Error, Result, SqlState};

/// The target of lines about connections, statements and their errors.
pub const SESSIONS: &str = "sessions";
/// The target of the audit log.
pub const AUDIT: &str = "audit";

pub(crate) const AUDIT_SETTING: &str = "phantom.audit";
pub(crate) const SLOW_STATEMENT_TIME: &str = "phantom.slow_statement_time";
pub(crate) const LONG_TRANSACTION_TIME: &str = "phantom.long_transaction_time";
/// The words of [`AUDIT_SETTING`].
pub(crate) const CLASS_NAMES: &[&str] = &["read", "write", "ddl", "other", "all", "none"];
/// The option of a table.
pub(crate) const AUDIT_OPTION: &str = "audit";

/// A set of what statements do.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Classes(u8);

/// A session's settings of logging. A statement goes by those that it has begun with. Times are microseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogSettings {
    pub connections: bool,
    pub disconnections: bool,
    /// `log_statement`.
    pub statements: Classes,
    pub audit: Classes,
    /// `log_duration`.
    pub durations: bool,
    pub min_duration: Option<u64>,
    pub slow: Option<u64>,
    /// The levels of `log_min_messages` and `log_min_error_statement`.
    min_message: Severity,
    min_error_statement: Severity,
}

/// The levels that tell errors apart, in the order that they have in PostgreSQL's log.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub enum Severity {
    #[default]
    Error,
    /// It ends the session.
    Fatal,
    Panic,
}

/// A line with who the session is.
macro_rules! line_of {
    ($level:ident, $target:expr, $who:expr, $($rest:tt)*) => {
        tracing::$level!(
            target: $target,
            pid = $who.backend_pid,
            user = &*$who.session_user,
            database = &*$who.database,
            application = Some(&*$who.application_name).filter(|it| !it.is_empty()),
            $($rest)*
        )
    };
}

impl Classes {
    pub const NONE: Classes = Classes(0);
    pub const READ: Classes = Classes(1);
    pub const WRITE: Classes = Classes(2);
    pub const DDL: Classes = Classes(4);
    pub const OTHER: Classes = Classes(8);
    pub const ALL: Classes = Classes(15);

    /// Of a list of [`CLASS_NAMES`].
    fn parse(list: &str) -> Option<Classes> {
        let mut words = list.split(',').map(str::trim);
        words.try_fold(Classes::NONE, |all, word| {
            let at = CLASS_NAMES
                .iter()
                .position(|it| it.eq_ignore_ascii_case(word))?;
            Some(all | Classes([1, 2, 4, 8, 15, 0][at]))
        })
    }

    #[inline]
    pub fn meets(self, other: Classes) -> bool {
        self.0 & other.0 != 0
    }

    fn names(self) -> String {
        let named = CLASS_NAMES.iter().zip(0..4);
        let own = named.filter(|(_, bit)| self.meets(Classes(1 << bit)));
        own.map(|(name, _)| *name).collect::<Vec<_>>().join(",")
    }
}

impl std::ops::BitOr for Classes {
    type Output = Classes;

    #[inline]
    fn bitor(self, other: Classes) -> Classes {
        Classes(self.0 | other.0)
    }
}

impl LogSettings {
    pub fn of(settings: &Settings) -> LogSettings {
        let word = |name: &str| settings.get(name).unwrap_or_default();
        let micros = |name: &str| word(name).parse::<u64>().ok().map(|millis| millis * 1000);
        let severity = |name: &str| match &*word(name) {
            "log" | "fatal" => Severity::Fatal,
            "panic" => Severity::Panic,
            _ => Severity::Error,
        };
        let connections = word("log_connections");
        LogSettings {
            connections: boolean(&connections).unwrap_or(!connections.is_empty()),
            disconnections: settings.flag("log_disconnections"),
            statements: match &*word("log_statement") {
                "ddl" => Classes::DDL,
                "mod" => Classes::DDL | Classes::WRITE,
                "all" => Classes::ALL,
                _ => Classes::NONE,
            },
            audit: Classes::parse(&word(AUDIT_SETTING)).unwrap_or_default(),
            durations: settings.flag("log_duration"),
            min_duration: micros("log_min_duration_statement"),
            slow: micros(SLOW_STATEMENT_TIME),
            min_message: severity("log_min_messages"),
            min_error_statement: severity("log_min_error_statement"),
        }
    }

    /// `sql`: the statement that has failed, if one has.
    pub fn error(&self, who: &ExprSettings, severity: Severity, error: &Error, sql: Option<&str>) {
        if severity < self.min_message {
            return;
        }
        // The error may be about what is cut off the text.
        let is_cut = |sql: &str| sql.len() + char::MAX_LEN_UTF8 > MAX_QUERY_BYTES;
        let whole = Some(sql.unwrap_or_default()).filter(|sql| !is_cut(sql));
        let message = message_without_secrets(&error.message, whole);
        let statement = sql
            .filter(|_| severity >= self.min_error_statement)
            .map(shown);
        let what = match severity {
            Severity::Error => "statement failed",
            _ => "session terminated",
        };
        line_of!(
            warn,
            SESSIONS,
            who,
            sqlstate = error.state.as_str(),
            error = beginning(&message, MAX_TEXT_BYTES),
            statement = statement.as_deref(),
            "{what}"
        );
    }
}

/// A statement's text as it is logged and kept.
pub(crate) fn shown(sql: &str) -> Cow<'_, str> {
    without_secrets(beginning(sql, MAX_TEXT_BYTES))
}

impl Instance {
    /// As in PostgreSQL, no setting is needed for that to be logged.
    pub fn note_refused_login(
        &self,
        user: &str,
        database: &str,
        client: Option<SocketAddr>,
        error: &Error,
    ) {
        self.monitor.note_error(error.state);
        tracing::warn!(
            target: SESSIONS,
            user,
            database,
            client = client.map(|it| it.to_string()),
            sqlstate = error.state.as_str(),
            error = &*error.message,
            "login refused"
        );
    }
}

pub(crate) fn connected(who: &ExprSettings, client: Option<SocketAddr>) {
    let client = client.map(|it| it.to_string());
    line_of!(
        info,
        SESSIONS,
        who,
        client = client,
        "connection authorized"
    );
}

pub(crate) fn disconnected(who: &ExprSettings, client: Option<SocketAddr>, micros: i64) {
    let (client, session_ms) = (client.map(|it| it.to_string()), micros / 1000);
    line_of!(
        info,
        SESSIONS,
        who,
        client = client,
        session_ms = session_ms,
        "disconnection"
    );
}

pub(crate) fn statement(who: &ExprSettings, sql: &str) {
    line_of!(info, SESSIONS, who, statement = &*shown(sql), "statement");
}

pub(crate) fn duration(who: &ExprSettings, micros: u64, rows: u64, sql: Option<&str>) {
    let statement = sql.map(shown);
    line_of!(
        info,
        SESSIONS,
        who,
        duration_ms = micros as f64 / 1e3,
        rows = rows,
        statement = statement.as_deref(),
        "duration"
    );
}

/// `outcome`: its rows, or the state of its error.
pub(crate) fn audit(
    who: &ExprSettings,
    client: Option<SocketAddr>,
    touched: &Touched,
    outcome: Result<u64, SqlState>,
    sql: &str,
) {
    let state = outcome.err().unwrap_or(SqlState::SUCCESSFUL_COMPLETION);
    line_of!(
        info,
        AUDIT,
        who,
        role = &*who.user,
        client = client.map(|it| it.to_string()),
        class = touched.classes.names(),
        tables = Some(touched.audited.join(",")).filter(|it| !it.is_empty()),
        sqlstate = state.as_str(),
        rows = outcome.ok(),
        statement = &*shown(sql),
        "audit"
    );
}

/// The name of the table, or of one that it is a partition of, whose option asks for this class. Every table with the option asks
/// for its definitions, so that it cannot be taken away unseen.
pub(super) fn audited(catalog: &Catalog, table: &Table, class: Classes) -> Option<String> {
    let parent = |it: &&Table| Some(&**catalog.table(it.partition.as_ref()?.parent)?);
    let asking = std::iter::successors(Some(table), parent).find(|it| {
        let option = it.options.iter().find(|(name, _)| name == AUDIT_OPTION);
        let classes = option.and_then(|(_, list)| Classes::parse(list));
        classes.is_some_and(|it| it != Classes::NONE && class.meets(it | Classes::DDL))
    })?;
    Some(format!(
        "{}.{}",
        schema_name(catalog, asking.schema),
        asking.name
    ))
}

/// 22023 if this is the option of auditing, with a value that it does not take.
pub(crate) fn check_option(name: &str, value: &str) -> Result<()> {
    if name != AUDIT_OPTION || Classes::parse(value).is_some() {
        return Ok(());
    }
    let message = format!("invalid value for option \"{name}\": {value}");
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .detail("Valid values are \"read\", \"write\", \"ddl\", \"all\", and \"none\"."))
}
