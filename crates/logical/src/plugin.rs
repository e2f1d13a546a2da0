//! Output plugins and their options.

use crate::wal2json;
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// The newest version of pgoutput's protocol that PostgreSQL 15 speaks. Those above 1 only allow what need not be sent.
const MAX_PROTOCOL: u32 = 3;

/// What a slot's changes are written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plugin {
    Pgoutput,
    TestDecoding,
    Wal2json,
}

/// A plugin with the options of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    /// The tables of these publications.
    Pgoutput {
        publications: Vec<String>,
        binary: bool,
        messages: bool,
    },
    /// All tables, as lines of text.
    TestDecoding { with_ids: bool, with_time: bool },
    /// The tables that the options name, as JSON.
    Wal2json(Arc<wal2json::Options>),
}

impl Plugin {
    /// 0A000 for others.
    pub fn named(name: &str) -> Result<Plugin> {
        match name {
            "pgoutput" => Ok(Plugin::Pgoutput),
            "test_decoding" => Ok(Plugin::TestDecoding),
            "wal2json" => Ok(Plugin::Wal2json),
            _ => Err(Error::unsupported(format!("output plugin \"{name}\""))
                .hint("There are pgoutput, test_decoding and wal2json.")),
        }
    }

    /// With the options of START_REPLICATION.
    pub fn format(self, options: &[(String, Option<String>)]) -> Result<Format> {
        match self {
            Plugin::Pgoutput => pgoutput(options),
            Plugin::TestDecoding => test_decoding(options),
            Plugin::Wal2json => Ok(Format::Wal2json(Arc::new(wal2json::Options::parse(
                options,
            )?))),
        }
    }
}

fn pgoutput(options: &[(String, Option<String>)]) -> Result<Format> {
    let (mut version, mut publications, mut binary) = (0, Vec::new(), false);
    let mut messages = false;
    for (name, value) in options {
        let text = value.as_deref().unwrap_or_default();
        match name.as_str() {
            "proto_version" => {
                version = text.parse().map_err(|_| invalid("invalid proto_version"))?;
            }
            "publication_names" => publications = crate::command::names(text)?,
            "binary" => binary = flag(name, value)?,
            "messages" => messages = flag(name, value)?,
            // A transaction is known only once it is committed.
            "streaming" => drop(flag(name, value)?),
            "two_phase" if flag(name, value)? => return Err(two_phase()),
            "two_phase" => {}
            _ => return Err(invalid(format!("unrecognized pgoutput option: {name}"))),
        }
    }
    if !(1..=MAX_PROTOCOL).contains(&version) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!(
                "client sent proto_version={version} but we only support protocols 1 to {MAX_PROTOCOL}"
            ),
        ));
    }
    if publications.is_empty() {
        return Err(invalid("publication_names parameter missing"));
    }
    Ok(Format::Pgoutput {
        publications,
        binary,
        messages,
    })
}

fn test_decoding(options: &[(String, Option<String>)]) -> Result<Format> {
    let (mut with_ids, mut with_time) = (true, false);
    for (name, value) in options {
        match name.as_str() {
            "include-xids" => with_ids = flag(name, value)?,
            "include-timestamp" => with_time = flag(name, value)?,
            // No transaction is empty, open, or from elsewhere.
            "skip-empty-xacts" | "stream-changes" | "only-local" => drop(flag(name, value)?),
            _ => return Err(invalid(format!("option \"{name}\" is unknown"))),
        }
    }
    Ok(Format::TestDecoding {
        with_ids,
        with_time,
    })
}

/// An option without a value is on.
pub(crate) fn flag(name: &str, value: &Option<String>) -> Result<bool> {
    match value.as_deref().map(str::to_ascii_lowercase).as_deref() {
        None | Some("true" | "on" | "yes" | "1" | "t") => Ok(true),
        Some("false" | "off" | "no" | "0" | "f") => Ok(false),
        Some(_) => Err(Error::syntax(format!("{name} requires a Boolean value"))),
    }
}

pub(crate) fn two_phase() -> Error {
    Error::unsupported("decoding of two-phase commits")
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
