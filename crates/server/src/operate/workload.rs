//! `phantomdb statement`, `table` and `session`: what is slow, what is large, who blocks whom, and an end to it.
//!
//! Each is one query, which `docs/operations.md` explains.

use super::client::Rows;
use super::draw::{right, table};
use super::timeline::duration;
use crate::cli::Reach;
use clap::{Args, Subcommand, ValueEnum};
use indicatif::HumanBytes;
use std::fmt::Write;
use std::process::ExitCode;

/// Of a statement in a table, in characters.
const SHOWN_CHARS: usize = 200;
/// How long `session end` waits for the session to be gone, in milliseconds.
const END_WAIT_MILLIS: u32 = 30_000;

#[derive(Clone, Debug, Args)]
pub struct Listing {
    #[command(flatten)]
    reach: Reach,

    /// How many to list
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    limit: u32,
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb statement ls                  where the time goes, over all nodes
  phantomdb statement ls --by mean
  phantomdb statement slow --limit 3      those over phantom.slow_statement_time, with their plans")]
pub enum StatementCommand {
    /// List the statements that cost most; those that differ only in their values count as one
    Ls {
        #[command(flatten)]
        listing: Listing,
        /// What counts
        #[arg(long, value_enum, default_value = "total")]
        by: Cost,
    },
    /// Show the latest slow statements with their plans
    Slow(Listing),
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Cost {
    Total,
    Mean,
    Longest,
    Calls,
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Tables belong to a database: name it in --url.")]
pub enum TableCommand {
    /// List the largest tables, and how they are read
    Ls(Listing),
}

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb session blocked               who waits for whom, over all nodes
  phantomdb session end 2000017           at whichever node it is

Exit codes: 0 it is done; 1 it was refused, there is no such session, or no node answers; 2 wrong arguments.")]
pub enum SessionCommand {
    /// List the sessions of all nodes, the busy ones first
    Ls(Listing),
    /// Show who blocks whom
    Blocked(Listing),
    /// Close a session's connection, and roll its transaction back
    End(SessionId),
    /// Cancel a session's running statement; the session goes on
    Cancel(SessionId),
}

#[derive(Clone, Debug, Args)]
pub struct SessionId {
    #[command(flatten)]
    reach: Reach,

    /// The session's number, as `session ls` and pg_stat_activity have it
    #[arg(value_name = "PID")]
    pid: i32,
}

/// How a column is shown.
#[derive(Clone, Copy, PartialEq)]
enum Shown {
    Text,
    Count,
    Bytes,
    Seconds,
}

/// `phantomdb statement`.
pub fn statement(command: &StatementCommand) -> Result<ExitCode, String> {
    match command {
        StatementCommand::Ls { listing, by } => {
            let cost = match by {
                Cost::Total => "total_exec_time",
                Cost::Mean => "mean_exec_time",
                Cost::Longest => "max_exec_time",
                Cost::Calls => "calls",
            };
            let query = format!(
                "SELECT total_exec_time / 1000, calls, mean_exec_time / 1000, max_exec_time / 1000, d.datname, query \
                 FROM pg_stat_statements s LEFT JOIN pg_database d ON d.oid = s.dbid ORDER BY {cost} DESC"
            );
            let columns = [
                ("total", Shown::Seconds),
                ("calls", Shown::Count),
                ("mean", Shown::Seconds),
                ("longest", Shown::Seconds),
                ("database", Shown::Text),
                ("statement", Shown::Text),
            ];
            list(listing, &query, "no statement has run yet", |rows| {
                draw(&columns, rows)
            })
        }
        StatementCommand::Slow(listing) => {
            let query = "SELECT duration_ms / 1000, format('at %s, %s on %s, session %s%s', date_trunc('second', time), role, \
                         database, pid, ', failed with ' || sqlstate), query, plan FROM phantom.slow_statements ORDER BY time DESC";
            let none = "no statement has taken longer than phantom.slow_statement_time";
            list(listing, query, none, with_plans)
        }
    }
}

/// `phantomdb table`.
pub fn tables(command: &TableCommand) -> Result<ExitCode, String> {
    let TableCommand::Ls(listing) = command;
    let query = "SELECT name, own + indexes, indexes, n_live_tup, seq_scan, idx_scan FROM (SELECT relid::regclass::text AS name, \
                 pg_table_size(relid) AS own, pg_indexes_size(relid) AS indexes, n_live_tup, seq_scan, idx_scan \
                 FROM pg_stat_user_tables) t ORDER BY 2 DESC, 1";
    let columns = [
        ("table", Shown::Text),
        ("size", Shown::Bytes),
        ("of it indexes", Shown::Bytes),
        ("rows, about", Shown::Count),
        ("whole scans", Shown::Count),
        ("by index", Shown::Count),
    ];
    list(listing, query, "this database has no tables", |rows| {
        draw(&columns, rows)
    })
}

/// `phantomdb session`.
pub fn session(command: &SessionCommand) -> Result<ExitCode, String> {
    match command {
        SessionCommand::Ls(listing) => {
            let query = "SELECT pid, usename, datname, application_name, CASE wait_event_type WHEN 'Lock' THEN 'blocked' ELSE state END, \
                         extract(epoch FROM now() - state_change), query FROM pg_stat_activity WHERE pid <> pg_backend_pid() \
                         ORDER BY pg_stat_activity.state = 'idle', state_change";
            let columns = [
                ("session", Shown::Count),
                ("role", Shown::Text),
                ("database", Shown::Text),
                ("application", Shown::Text),
                ("state", Shown::Text),
                ("for", Shown::Seconds),
                ("last statement", Shown::Text),
            ];
            list(listing, query, "no other session is open", |rows| {
                draw(&columns, rows)
            })
        }
        SessionCommand::Blocked(listing) => {
            let query = "SELECT w.pid, extract(epoch FROM now() - w.query_start), w.query, w.blocker, \
                         CASE b.wait_event_type WHEN 'Lock' THEN 'blocked' ELSE b.state END, b.query \
                         FROM (SELECT pid, query_start, query, unnest(pg_blocking_pids(pid)) AS blocker FROM pg_stat_activity) w \
                         LEFT JOIN pg_stat_activity b ON b.pid = w.blocker ORDER BY w.query_start";
            let columns = [
                ("session", Shown::Count),
                ("since", Shown::Seconds),
                ("waits in", Shown::Text),
                ("for session", Shown::Count),
                ("which is", Shown::Text),
                ("after", Shown::Text),
            ];
            list(listing, query, "nobody waits for a lock", |rows| {
                draw(&columns, rows)
            })
        }
        SessionCommand::End(session) => {
            let call = format!("pg_terminate_backend({}, {END_WAIT_MILLIS})", session.pid);
            signal(session, &call, "has ended")
        }
        SessionCommand::Cancel(session) => {
            let call = format!("pg_cancel_backend({})", session.pid);
            signal(session, &call, "is told to cancel its statement")
        }
    }
}

/// The node's warning says why a call has had no effect.
fn signal(session: &SessionId, call: &str, done: &str) -> Result<ExitCode, String> {
    super::run(&session.reach, async |client| {
        let answer = client.query_once(&format!("SELECT {call}")).await?;
        if answer != [[Some("t".to_owned())]] {
            return Err(format!(
                "session {} does not exist, or goes on",
                session.pid
            ));
        }
        println!("session {} {done}", session.pid);
        Ok(ExitCode::SUCCESS)
    })
}

fn list(
    listing: &Listing,
    query: &str,
    none: &str,
    page: impl Fn(&Rows) -> String,
) -> Result<ExitCode, String> {
    super::run(&listing.reach, async |client| {
        // Without a limit of time: large tables take long to measure.
        let query = format!("{query} LIMIT {}", listing.limit);
        let rows = client.query_once(&query).await?;
        match rows.is_empty() {
            true => println!("{none}"),
            false => println!("{}", page(&rows).trim_end()),
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn draw(columns: &[(&str, Shown)], rows: &Rows) -> String {
    let mut table = table(&Vec::from_iter(columns.iter().map(|column| column.0)));
    for row in rows {
        let cells = row.iter().zip(columns);
        table.add_row(cells.map(|(value, column)| cell(value.as_deref(), column.1)));
    }
    let numbers = (0..columns.len()).filter(|at| columns[*at].1 != Shown::Text);
    right(&mut table, &Vec::from_iter(numbers));
    table.to_string()
}

fn with_plans(rows: &Rows) -> String {
    let mut page = String::new();
    for row in rows {
        let [seconds, facts, query, plan] = row.as_slice() else {
            continue;
        };
        let took = cell(seconds.as_deref(), Shown::Seconds);
        let _ = writeln!(page, "{took} {}", cell(facts.as_deref(), Shown::Text));
        for (indent, text) in [("  ", query), ("    ", plan)] {
            for line in text.iter().flat_map(|text| text.lines()) {
                let _ = writeln!(page, "{indent}{}", harmless(line));
            }
        }
        page.push('\n');
    }
    page
}

fn cell(value: Option<&str>, shown: Shown) -> String {
    let Some(value) = value else {
        return "-".to_owned();
    };
    match (shown, value.parse::<f64>()) {
        (Shown::Bytes, Ok(bytes)) => HumanBytes(bytes as u64).to_string(),
        (Shown::Seconds, Ok(seconds @ 0.0..0.01)) => format!("{:.2} ms", seconds * 1000.0),
        (Shown::Seconds, Ok(seconds)) => duration(seconds),
        _ => {
            let line = harmless(&Vec::from_iter(value.split_whitespace()).join(" "));
            match line.char_indices().nth(SHOWN_CHARS) {
                Some((end, _)) => format!("{}…", &line[..end]),
                None => line,
            }
        }
    }
}

/// Others have written these texts, and a terminal obeys control characters.
fn harmless(text: &str) -> String {
    text.replace(char::is_control, " ")
}
