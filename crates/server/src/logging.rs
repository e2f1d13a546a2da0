//! Logs go to stderr or into a file, as text or as JSON; stdout is for answers.

mod stderr;

use clap::{Args, ValueEnum};
use parking_lot::Mutex;
use serde::Deserialize;
use sql::monitor::log::{AUDIT, SESSIONS};
use std::fs::File;
use std::io::IsTerminal;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

/// There is one log for the process.
static LOG_FILE: OnceLock<(PathBuf, Mutex<Arc<File>>)> = OnceLock::new();

/// Where and how a node or a proxy logs.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct LogOutput {
    /// One line of text or one JSON object for each event [default: text]
    #[arg(long, value_name = "FORMAT", env = "PHANTOMDB_LOG_FORMAT")]
    pub log_format: Option<LogFormat>,

    /// Append the log to this file [default: stderr]
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_LOG_FILE")]
    pub log_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    Text,
    Json,
}

/// Switches logging on for the process. `filter` is a level or a `tracing` filter. What the settings of sessions ask for passes it,
/// unless it names their targets.
pub fn install(filter: &str, output: &LogOutput) -> Result<(), String> {
    let filter = EnvFilter::try_new(format!("{SESSIONS}=info,{AUDIT}=info,{filter}"))
        .map_err(|error| format!("--log {filter}: {error}"))?;
    let writer = match &output.log_file {
        None => BoxMakeWriter::new(std::sync::Mutex::new(stderr::Lossy::default())),
        Some(path) => {
            let file =
                open(path).map_err(|error| format!("--log-file {}: {error}", path.display()))?;
            let (_, file) = LOG_FILE.get_or_init(|| (path.clone(), Mutex::new(file)));
            BoxMakeWriter::new(move || Arc::clone(&file.lock()))
        }
    };
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        // It would print them, which panics where stderr is closed.
        .log_internal_errors(false)
        .with_ansi(output.log_file.is_none() && std::io::stderr().is_terminal());
    let installed = match output.log_format {
        Some(LogFormat::Json) => lines.json().flatten_event(true).try_init(),
        Some(LogFormat::Text) | None => lines.try_init(),
    };
    installed.map_err(|error| error.to_string())?;
    crate::panics::log_all();
    Ok(())
}

/// From now on SIGHUP opens the log file again, for its rotation. Without such a file it does nothing: as in PostgreSQL, it does not
/// end the process.
pub(crate) fn reopen_on_hangup() -> std::io::Result<()> {
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            if let Some((path, file)) = LOG_FILE.get() {
                match open(path) {
                    Ok(new) => *file.lock() = new,
                    Err(error) => tracing::warn!(%error, "the log stays in its old file"),
                }
            }
        }
    });
    Ok(())
}

/// Statements have data in them. A line is one write at the end, also after the file was emptied from outside.
fn open(path: &Path) -> std::io::Result<Arc<File>> {
    let mut options = File::options();
    options.create(true).append(true).mode(0o600);
    options.open(path).map(Arc::new)
}
