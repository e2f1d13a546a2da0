//! Which backups go: those that a schedule's `keep` has left behind, and those that DROP BACKUP names.
//!
//! **Guarantee:** no backup goes while one that stays builds on it, or while a job of this cluster uses it. A schedule deletes only
//! what it has made itself, and counts from its newest backup: when backups fail, the old ones stay.

use super::archive::{Archive, Backups};
use super::format::Summary;
use super::ledger::{self, Entry, Task};
use super::{invalid, schedules, shown_location};
use crate::instance::Instance;
use std::collections::{BTreeMap, BTreeSet};
use types::{Error, Result, SqlState, Timestamp};

type Names<'a> = BTreeSet<&'a str>;

/// After `newest`, a backup of a schedule, is complete.
pub(super) async fn expire(
    instance: &Instance,
    url: &str,
    newest: &Summary,
    keep_millis: u64,
) -> Result<()> {
    let archive = Archive::new(instance.location(url)?, &instance.env);
    let entries = ledger::entries(instance.coordinator.shards()).await?;
    // What is left now goes after the next backup.
    let Some(used) = in_use(&entries, url) else {
        return Ok(());
    };
    // After the entries: a backup that was not running then is complete.
    let all = archive.backups().await?.whole;
    let expired = expired(&all, newest, keep_millis, used);
    ledger::note_deleted(instance, &expired).await?;
    archive.remove(&newest_first(&all, &expired)).await
}

/// Deletes what failed backups have left in a location, as when that was out of reach.
pub(super) async fn remove_failed(instance: &Instance, url: &str) -> Result<()> {
    let entries = ledger::entries(instance.coordinator.shards()).await?;
    let has_failed = |it: &&Entry| it.end.as_ref().is_some_and(|end| end.failure.is_some());
    let failed = entries.iter().filter(has_failed);
    let failed = failed.filter(|it| it.reach.shown() == shown_location(url));
    let names =
        Names::from_iter(failed.filter_map(|it| Some(&*it.backup()?.summary.as_ref()?.name)));
    if names.is_empty() {
        return Ok(());
    }
    let archive = Archive::new(instance.location(url)?, &instance.env);
    for folder in archive.location.list("").await?.folders {
        // With a manifest it is whole, and may be in use.
        if names.contains(&*folder) && matches!(archive.manifest(&folder).await, Ok(None)) {
            archive.delete(&folder, |_| true).await?;
        }
    }
    Ok(())
}

/// DROP BACKUP.
pub(crate) async fn remove(
    instance: &Instance,
    url: &str,
    name: &str,
    cascade: bool,
) -> Result<()> {
    let archive = Archive::new(instance.location(url)?, &instance.env);
    let goes = removable(instance, &archive, url, name, cascade).await?;
    ledger::note_deleted(instance, &goes.iter().map(String::as_str).collect()).await?;
    // No backup that begins from now on builds on them. One may have begun meanwhile.
    if removable(instance, &archive, url, name, cascade).await? != goes {
        return Err(busy(name));
    }
    archive.remove(&goes).await
}

/// A backup and all that build on it, in the order in which they can go.
async fn removable(
    instance: &Instance,
    archive: &Archive,
    url: &str,
    name: &str,
    cascade: bool,
) -> Result<Vec<String>> {
    let shards = instance.coordinator.shards();
    let entries = ledger::entries(shards).await?;
    let Backups {
        whole: all,
        damaged,
    } = archive.backups().await?;
    if !all.iter().any(|it| it.name == name) && !damaged.contains_key(name) {
        return Err(invalid(format!(
            "there is no backup \"{name}\" in this location"
        )));
    }
    let goes = with_dependents(&all, name);
    let needed = |why: &str| {
        let message = format!("cannot drop backup \"{name}\" because {why}");
        Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
    };
    for schedule in schedules::all(shards).await? {
        let is_own = |it: &&Summary| {
            it.schedule.as_ref() == Some(&schedule.name) && it.database == schedule.request.database
        };
        if schedule.reach.shown() == shown_location(url)
            && let Some(keep_millis) = schedule.request.keep_millis
            && let Some(newest) = all.iter().rfind(is_own)
            && !window(&all, newest, keep_millis).is_disjoint(&goes)
        {
            let why = format!("schedule \"{}\" keeps it", schedule.name);
            return Err(needed(&why).hint("Drop the schedule first."));
        }
    }
    if goes.len() > 1 && !cascade {
        let hint = "Use DROP BACKUP ... CASCADE to drop those too.";
        return Err(needed("other backups build on it").hint(hint));
    }
    match in_use(&entries, url).is_some_and(|used| used.is_disjoint(&goes)) {
        true => {
            let mut ordered = newest_first(&all, &goes);
            ordered.extend(damaged.contains_key(name).then(|| name.to_owned()));
            Ok(ordered)
        }
        false => Err(busy(name)),
    }
}

/// A backup and those that build on it. A chain forks where two backups have run at the same time.
fn with_dependents<'a>(all: &'a [Summary], name: &'a str) -> Names<'a> {
    let mut names = Names::from([name]);
    if let Some(named) = all.iter().find(|it| it.name == name) {
        let behind_gaps = orphans(all).filter(|it| may_build_on(it, named));
        names.extend(behind_gaps.map(|it| it.name.as_str()));
    }
    for backup in all {
        if (backup.parent.as_deref()).is_some_and(|it| names.contains(it)) {
            names.insert(&backup.name);
        }
    }
    names
}

/// Those whose parent's manifest is damaged or gone. That hides what else they build on.
fn orphans(all: &[Summary]) -> impl Iterator<Item = &Summary> {
    let names = Names::from_iter(all.iter().map(|it| it.name.as_str()));
    (all.iter()).filter(move |it| (it.parent.as_deref()).is_some_and(|it| !names.contains(it)))
}

/// What running jobs write, build on or restore. `None`: one of them has yet to choose.
fn in_use<'a>(entries: &'a [Entry], url: &str) -> Option<Names<'a>> {
    let mut used = Names::new();
    let is_here = |entry: &&Entry| entry.reach.shown() == shown_location(url);
    for entry in entries.iter().filter(is_here).filter(|it| it.end.is_none()) {
        match &entry.task {
            Task::Backup(backup) => {
                let summary = backup.summary.as_ref()?;
                used.insert(&summary.name);
                used.extend(summary.parent.as_deref());
            }
            Task::Restore(restore) => {
                used.insert(&restore.plan.as_ref()?.backup);
            }
        }
    }
    Some(used)
}

/// Those of `newest`'s schedule that nothing needs. `all` has the oldest first, here and below.
fn expired<'a>(
    all: &'a [Summary],
    newest: &Summary,
    keep_millis: u64,
    used: Names<'a>,
) -> Names<'a> {
    let mut stays = window(all, newest, keep_millis);
    let others = all.iter().filter(|it| !is_of_same_schedule(it, newest));
    stays.extend(others.map(|it| it.name.as_str()).chain(used));
    let parents = BTreeMap::from_iter(
        all.iter()
            .map(|it| (it.name.as_str(), it.parent.as_deref())),
    );
    for mut name in stays.clone() {
        while let Some(parent) = parents.get(name).copied().flatten()
            && stays.insert(parent)
        {
            name = parent;
        }
    }
    for orphan in orphans(all) {
        if stays.contains(orphan.name.as_str()) {
            let earlier = all.iter().filter(|it| may_build_on(orphan, it));
            stays.extend(earlier.map(|it| it.name.as_str()));
        }
    }
    let names = all.iter().map(|it| it.name.as_str());
    names.filter(|name| !stays.contains(name)).collect()
}

/// The backups of `newest`'s schedule that end in the time to keep. If none of them has that time's first moment, also the one before.
fn window<'a>(all: &'a [Summary], newest: &Summary, keep_millis: u64) -> Names<'a> {
    let first_millis = Timestamp(newest.upto).millis().saturating_sub(keep_millis);
    let mut names = Names::new();
    let mut is_covered = false;
    for backup in all
        .iter()
        .rev()
        .filter(|it| is_of_same_schedule(it, newest))
    {
        if is_covered && Timestamp(backup.upto).millis() < first_millis {
            break;
        }
        is_covered |= Timestamp(backup.since).millis() <= first_millis;
        names.insert(&backup.name);
    }
    names
}

/// Whether `other` is of the same chain, and earlier there than the missing parent.
fn may_build_on(orphan: &Summary, other: &Summary) -> bool {
    (orphan.base, &orphan.database) == (other.base, &other.database)
        && other.depth + 1 < orphan.depth
}

fn is_of_same_schedule(one: &Summary, other: &Summary) -> bool {
    one.schedule.is_some() && (&one.schedule, &one.database) == (&other.schedule, &other.database)
}

/// So that at no time one is there without its parent.
fn newest_first(all: &[Summary], names: &Names<'_>) -> Vec<String> {
    let named = all
        .iter()
        .rev()
        .filter(|it| names.contains(it.name.as_str()));
    named.map(|it| it.name.clone()).collect()
}

fn busy(name: &str) -> Error {
    let message = format!("backup \"{name}\" may be in use by a backup or restore that is running");
    Error::new(SqlState::OBJECT_IN_USE, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each second. `F`: full, of one moment; `C`: full, with the changes since the one before; `i`: incremental;
    /// `m`: incremental, made by hand.
    fn backups(kinds: &str) -> Vec<Summary> {
        let at = |second: u64| Timestamp::from_millis(1000 * second).0;
        let backup = |(second, kind): (u64, char)| Summary {
            name: second.to_string(),
            database: None,
            schedule: (kind != 'm').then(|| "often".to_owned()),
            since: at(second - u64::from(kind != 'F')),
            upto: at(second),
            parent: kind.is_lowercase().then(|| (second - 1).to_string()),
            depth: 0,
            base: 0,
            encryption: None,
            bytes: 0,
            records: 0,
        };
        (1..).zip(kinds.chars()).map(backup).collect()
    }

    #[test]
    fn the_beginning_of_a_chain_stays_although_a_manifest_behind_it_cannot_be_read() {
        let mut all = backups("Fiiii");
        (0..).zip(&mut all).for_each(|(depth, it)| it.depth = depth);
        all.remove(2);
        assert!(expired(&all, &all[3], 1, Names::new()).is_empty());
    }

    #[test]
    fn a_branch_of_a_chain_goes_alone() {
        // 2 and 3 both build on 1.
        let mut all = backups("Fiiii");
        all[2].parent = Some("1".to_owned());
        for (depth, backup) in [0, 1, 1, 2, 3].into_iter().zip(&mut all) {
            backup.depth = depth;
        }
        let goes = |all: &[Summary], name| String::from_iter(with_dependents(all, name));
        assert_eq!(goes(&all, "2"), "2");
        assert_eq!(goes(&all, "3"), "345");
        all.remove(2);
        assert_eq!(goes(&all, "2"), "2");
        assert_eq!(goes(&all, "3"), "345");
        assert_eq!(goes(&all, "1"), "1245");
    }

    #[test]
    fn what_the_window_or_another_backup_needs_stays() {
        for (kinds, keep_millis, used, gone) in [
            ("FFFF", 1000, "", "12"),
            ("FFFF", 1500, "", "1"),
            ("FFFF", 9000, "", ""),
            ("Fiiiii", 1, "", ""),
            ("FiiCii", 2500, "", "123"),
            ("FiiCii", 3500, "", ""),
            ("FimiCi", 1, "", "4"),
            ("FiiCii", 1, "2", "3"),
        ] {
            let all = backups(kinds);
            let newest = all.last().unwrap();
            let expired = expired(&all, newest, keep_millis, Names::from([used]));
            assert_eq!(String::from_iter(expired), gone, "{kinds} {keep_millis}");
        }
    }
}
