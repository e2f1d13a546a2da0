//! What a statement asks for, with its options checked.

use super::{invalid, shown_location};
use crate::catalog::descriptor::ObjectId;
use crate::session::settings_units::boolean;
use saga::{Missed, Schedule};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use syntax::backup::Place;
use types::{Error, Result};

/// How old a chain's full backup may be before the next one is a full one again, unless `full_every` says it.
const FULL_EVERY: Duration = Duration::from_secs(7 * 24 * 3600);
/// Bytes in a second. Below it, a job would rest for minutes after each step.
const MIN_RATE: u64 = 1 << 10;

/// Where a job's files are, and what it takes to get at them.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reach {
    /// With its credentials.
    pub url: String,
    pub passphrase: Option<String>,
    /// Bytes in a second, before compression.
    pub rate: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct BackupRequest {
    /// `None`: the cluster.
    pub database: Option<String>,
    pub incremental: bool,
    pub full_every_millis: u64,
    /// Of a schedule: for how long back its backups are to reach. `None`: for ever.
    #[serde(default)]
    pub keep_millis: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RestoreRequest {
    pub object: Object,
    pub new_name: Option<String>,
    /// Unix microseconds; `None`: the backup's end.
    pub as_of_micros: Option<i64>,
    /// `None`: the newest one that will do.
    pub backup: Option<String>,
    /// The restored rows are read again and compared with the backup's checksums.
    pub verify: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Object {
    /// Whatever the backup has.
    All,
    Database(String),
    Table {
        /// As the backup has them.
        database: String,
        schema: String,
        name: String,
        /// The database that gets it.
        into: ObjectId,
    },
}

/// Those of `WITH (…)` that have not been taken yet.
pub(crate) struct Options(Vec<(String, Option<String>)>);

impl Reach {
    pub fn shown(&self) -> &str {
        shown_location(&self.url)
    }

    pub fn forget_secrets(&mut self) {
        (self.url, self.passphrase) = (self.shown().to_owned(), None);
    }
}

impl BackupRequest {
    pub fn new(database: Option<String>, options: &mut Options) -> Result<BackupRequest> {
        let full_every = options.parsed("full_every", types::duration::parse)?;
        Ok(BackupRequest {
            database,
            incremental: options.flag("incremental")?,
            full_every_millis: millis(full_every.unwrap_or(FULL_EVERY)),
            keep_millis: None,
        })
    }
}

impl Options {
    /// Takes those that all statements have.
    pub fn of(place: &Place) -> Result<(Reach, Options)> {
        let mut options = Options(place.options.clone());
        let reach = Reach {
            url: place.url.clone(),
            passphrase: options.text("passphrase")?,
            rate: options.parsed("rate", |text| size(text).filter(|rate| *rate >= MIN_RATE))?,
        };
        Ok((reach, options))
    }

    pub fn flag(&mut self, name: &str) -> Result<bool> {
        match self.take(name)? {
            None => Ok(false),
            Some(None) => Ok(true),
            Some(Some(word)) => boolean(&word.to_lowercase())
                .ok_or_else(|| Error::syntax(format!("{name} requires a Boolean value"))),
        }
    }

    pub fn text(&mut self, name: &str) -> Result<Option<String>> {
        let given = |text: Option<String>| {
            let text = text.filter(|text| !text.is_empty());
            text.ok_or_else(|| Error::syntax(format!("{name} requires a parameter")))
        };
        self.take(name)?.map(given).transpose()
    }

    pub fn schedule(&mut self, now_micros: i64) -> Result<Schedule> {
        let needed = || invalid("a schedule needs the option \"cron\"");
        let cron = self.text("cron")?.ok_or_else(needed)?;
        let zone = self.text("time_zone")?;
        let zone = zone.as_deref().unwrap_or("UTC");
        Schedule::new(&cron, zone, Missed::Once, now_micros)
    }

    pub fn keep_millis(&mut self) -> Result<Option<u64>> {
        // Elsewhere 0 often means for ever.
        let positive = |text: &str| {
            types::duration::parse(text)
                .map(millis)
                .filter(|it| *it > 0)
        };
        self.parsed("keep", positive)
    }

    /// 42601 if one is left.
    pub fn end(self) -> Result<()> {
        match self.0.first() {
            Some((name, _)) => Err(Error::syntax(format!("option \"{name}\" not recognized"))),
            None => Ok(()),
        }
    }

    fn parsed<T>(&mut self, name: &str, parse: fn(&str) -> Option<T>) -> Result<Option<T>> {
        let read = |text: String| {
            let wrong = || invalid(format!("invalid value for option \"{name}\": \"{text}\""));
            parse(&text).ok_or_else(wrong)
        };
        self.text(name)?.map(read).transpose()
    }

    fn take(&mut self, name: &str) -> Result<Option<Option<String>>> {
        let mut given = Vec::from_iter(self.0.extract_if(.., |(own, _)| own == name));
        match given.len() > 1 {
            true => Err(Error::syntax("conflicting or redundant options")),
            false => Ok(given.pop().map(|(_, value)| value)),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Bytes of `50MiB`, `50 MB` or `1000`. As in PostgreSQL, units count by 1024.
fn size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let shift = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "kb" | "kib" => 10,
        "mb" | "mib" => 20,
        "gb" | "gib" => 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}
