//! How backups stand, for metrics: of each schedule, and of those that are made by hand.
//!
//! It is read from the ledger, so every node gives the same answer, also after a restart. The entries that it rests on stay there
//! however old they are. A schedule or a database that is dropped has no standing any more.

use super::ledger::{self, Entry};
use super::schedules;
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use saga::Schedule;
use std::collections::{BTreeMap, BTreeSet};
use types::{Error, Result, SqlState, Timestamp};

/// Of the backups that one schedule has made of one thing, or that were made of it by hand. Times are Unix microseconds.
#[derive(Clone, Debug)]
pub struct Standing {
    pub schedule: Option<String>,
    /// `None`: the cluster.
    pub database: Option<String>,
    /// The newest one that is complete and was not deleted.
    pub good: Option<Good>,
    /// The end of the last one that failed, unless one has succeeded since. To be canceled is not to fail.
    pub failed_micros: Option<i64>,
    /// The schedule's first moment that has no good backup yet. It may be in the future.
    pub due_micros: Option<i64>,
    pub running: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Good {
    /// The moment that a restore of it shows.
    pub as_of_micros: i64,
    pub took_micros: i64,
    pub bytes: u64,
}

/// What one standing is made of.
#[derive(Default)]
struct Series<'a> {
    schedule: Option<Schedule>,
    first: Option<&'a Entry>,
    good: Option<(u64, &'a Entry)>,
    /// The last one that has succeeded or failed, by its end.
    last: Option<(i64, &'a Entry)>,
    running: usize,
}

/// A schedule's name and a database's.
type Key = (Option<String>, Option<String>);

impl Instance {
    /// One is always there: that of the cluster's backups by hand.
    pub async fn backup_standings(&self) -> Result<Vec<Standing>> {
        let entries = ledger::entries(self.coordinator.shards()).await?;
        let all = series(self, &entries).await?.into_iter();
        Ok(all.map(|(key, series)| series.standing(key)).collect())
    }
}

/// The entries without which a standing would be another.
pub(super) async fn needed(instance: &Instance, entries: &[Entry]) -> Result<BTreeSet<ObjectId>> {
    let all = series(instance, entries).await?.into_values();
    let telling = all.flat_map(|it| match it.good {
        Some((_, good)) => [Some(good), it.last.map(|last| last.1)],
        None => [it.first, it.last.map(|last| last.1)],
    });
    Ok(telling.flatten().map(|entry| entry.id).collect())
}

async fn series<'a>(
    instance: &Instance,
    entries: &'a [Entry],
) -> Result<BTreeMap<Key, Series<'a>>> {
    let mut all = BTreeMap::from([((None, None), Series::default())]);
    for it in schedules::all(instance.coordinator.shards()).await? {
        let key = (Some(it.name), it.request.database);
        all.entry(key).or_default().schedule = Some(it.schedule);
    }
    instance.see_definitions().await?;
    let catalog = instance.catalog.current();
    for entry in entries {
        let Some(backup) = entry.backup() else {
            continue;
        };
        let key = (entry.schedule.clone(), backup.request.database.clone());
        let is_wanted = match &key {
            (None, Some(database)) => catalog.database_by_name(database).is_some(),
            _ => all.contains_key(&key),
        };
        if is_wanted {
            all.entry(key).or_default().add(entry);
        }
    }
    Ok(all)
}

impl<'a> Series<'a> {
    /// The oldest comes first.
    fn add(&mut self, entry: &'a Entry) {
        self.first.get_or_insert(entry);
        let Some(end) = &entry.end else {
            self.running += 1;
            return;
        };
        let failure = end.failure.as_ref().map(Error::from);
        if failure.is_some_and(|error| error.state == SqlState::QUERY_CANCELED) {
            return;
        }
        if self.last.is_none_or(|(ended, _)| ended <= end.at_micros) {
            self.last = Some((end.at_micros, entry));
        }
        if end.failure.is_none()
            && let Some(backup) = entry.backup().filter(|it| !it.is_deleted)
            && let Some(summary) = &backup.summary
            && self.good.is_none_or(|(upto, _)| upto <= summary.upto)
        {
            self.good = Some((summary.upto, entry));
        }
    }

    fn standing(self, (schedule, database): Key) -> Standing {
        let due_micros = self.schedule.and_then(|it| match (self.good, self.first) {
            (Some((_, good)), _) => {
                let since = Schedule::new(&it.cron, &it.time_zone, it.missed, good.begun_micros);
                since.ok()?.next_micros
            }
            (None, Some(first)) => Some(first.begun_micros),
            (None, None) => it.next_micros,
        });
        let good = self.good.map(|(upto, entry)| Good {
            as_of_micros: Timestamp(upto).millis() as i64 * 1000,
            took_micros: (entry.end.as_ref())
                .map_or(0, |end| (end.at_micros - entry.begun_micros).max(0)),
            bytes: entry.bytes,
        });
        let last = self.last.and_then(|(_, entry)| entry.end.as_ref());
        Standing {
            schedule,
            database,
            good,
            failed_micros: last.and_then(|end| end.failure.as_ref().map(|_| end.at_micros)),
            due_micros,
            running: self.running,
        }
    }
}
