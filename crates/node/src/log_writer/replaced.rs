//! What commits replace: looked up once, by the leader that proposes them, and told to all replicas in the entry.
//!
//! A row that is written moves its old version to the history, so whoever applies the write needs that version. To look
//! it up costs a search in memtables and tables, or a read from disk where a table is larger than memory, on the
//! thread that writes the log. The leader's gateway has just read the row, most of the time; its followers have not.
//!
//! **Guarantee:** what is said is what each replica finds when it applies the entry, whenever that is. For all
//! entries before it are then applied, in the same order everywhere, and of a key that one of them writes and
//! that is not applied here yet, nothing is said. A leader proposes commits only once what earlier leaders left is
//! applied, so those are its own. Tombstones count as nothing: each store removes its own when it likes.
//! The same is said by the outcome of a prepare that is applied: no entry between the two writes its keys.
//!
//! # Rows of dropped tables
//! Whoever deletes them does so some at a time (`sql/src/ddl/cleanup.rs`). Once no query reads them any more, such a commit becomes one
//! entry that removes them and many that follow, with all their versions: without a word on each in the log, and without history,
//! which would keep what they held for hours. So it is once there is no query of this process that is older than the drop,
//! and, where there are other nodes, none that began [`LONGEST_QUERY_MILLIS`] ago. On a full disk it does not wait for other nodes'
//! queries, since the table could not be deleted otherwise. One that still reads it fails (72000).

use crate::member::{Effect, Member};
use crate::replica_record::Presence;
use bytes::Bytes;
use rustc_hash::FxHashSet;
use shard::{Clear, Command, Commit, CommitName, Replaced, Shared};
use sharding::ShardDescriptor;
use std::ops::Bound;
use storage::{Engine, Keyspace, mvcc};
use txn::kv::Write;
use types::{Timestamp, key};

/// Longer values are not put into the log once more.
const VALUE_BYTES: usize = 4 << 10;

/// An outcome with more writes says nothing, and none has more bytes of values: it cannot be refused, and its entry must find room on
/// a full disk.
const OUTCOME_WRITES: usize = 256;
const OUTCOME_BYTES: usize = 256 << 10;

/// How long a query of another node may still read a table that was dropped since it began.
const LONGEST_QUERY_MILLIS: u64 = 600_000;

/// Rows of a dropped table that one entry removes beside those that it was asked to: some ten milliseconds of work for each replica.
const CLEARED_ROWS: usize = 8000;

/// Who may still read what is deleted.
#[derive(Clone, Copy)]
pub(super) struct Readers<'a> {
    /// Knows the snapshots of this process.
    pub here: &'a Shared,
    /// Other nodes have gateways.
    pub elsewhere: bool,
}

impl Readers<'_> {
    /// Whether no query reads the rows of a table that was dropped at `dropped`.
    fn are_gone(self, dropped: Timestamp, now: Timestamp, engine: &dyn Engine) -> bool {
        let old = dropped.plus_millis(LONGEST_QUERY_MILLIS) <= now;
        let oldest = self
            .here
            .oldest_snapshot(now.minus_millis(LONGEST_QUERY_MILLIS));
        oldest.is_none_or(|oldest| oldest >= dropped)
            && (!self.elsewhere || old || engine.is_full())
    }
}

/// See the module. Commits of more than `most_writes` are left as they are: they are applied in order of
/// their keys, which needs fewer searches.
pub(super) fn say_what_is_replaced(
    member: &Member,
    commands: &mut [Command],
    engine: &dyn Engine,
    most_writes: usize,
    readers: Readers<'_>,
) {
    for command in &mut *commands {
        if let Command::Commit(commit) = command
            && commit.writes.len() <= most_writes
            && let Some(dropped) = table_dropped_at(&commit.writes, engine)
            && readers.are_gone(dropped, commit.commit_ts, engine)
            && let Some(clear) = cleared(commit, dropped, &member.record.descriptor, engine)
        {
            *command = Command::Clear(clear);
        }
    }
    // Alone it would write the versions twice for nobody.
    if member.is_alone() || member.record.presence != Presence::Whole {
        return;
    }
    let mut written = keys_under_way(member);
    for command in commands {
        let is_known = |key: &Bytes| member.record.descriptor.holds(key) && !written.contains(key);
        match command {
            Command::Commit(commit) => {
                if commit.writes.len() <= most_writes && commit.replaced.is_empty() {
                    let follows =
                        |key: &Bytes| member.replica.unapplied_version(key, Timestamp::MAX);
                    let is_known = |key: &Bytes| is_known(key) && follows(key).is_none();
                    commit.replaced = replaced(
                        &commit.writes,
                        commit.commit_ts,
                        engine,
                        is_known,
                        VALUE_BYTES,
                    );
                }
                written.extend(keys(commit));
            }
            Command::Outcome(outcome) if readers.here.is_finalized() => {
                if let Some(at) = outcome.commit_ts
                    && let Some(writes) = member.replica.prepared_writes(outcome.name)
                    && writes.len() <= OUTCOME_WRITES
                    && !has_yet_to_apply(member, outcome.name)
                {
                    let value_bytes = VALUE_BYTES.min(OUTCOME_BYTES / writes.len().max(1));
                    outcome.replaced = replaced(&writes, at, engine, is_known, value_bytes);
                }
            }
            _ => {}
        }
    }
}

/// Whether the prepare was answered, and its turn had no time left for it. Then earlier outcomes may be missing in the engine, too.
fn has_yet_to_apply(member: &Member, name: CommitName) -> bool {
    let mut effects = member.committed.iter();
    effects.any(|(_, effect)| matches!(effect, Effect::Prepare(it, _) if it.name == name))
}

/// Definitions that fit into this many bytes may use the space that a full disk keeps in reserve.
const DEFINITION_BYTES: usize = 64 << 10;

/// Whether the command is one by which a full disk gets room again: a table is dropped or truncated, or its rows are
/// deleted after that.
pub(super) fn makes_room(command: &Command, engine: &dyn Engine) -> bool {
    match command {
        Command::Commit(commit) => {
            let sizes = commit.writes.iter();
            let sizes = sizes.map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
            let defines = commit
                .writes
                .iter()
                .any(|(key, _)| key::is_catalog_key(key));
            (defines && sizes.sum::<usize>() <= DEFINITION_BYTES)
                || table_dropped_at(&commit.writes, engine).is_some()
        }
        Command::Part(_) | Command::Split(_) | Command::Prepare(_) | Command::Hold(_) => false,
        Command::Abandon(_)
        | Command::Resolve(_)
        | Command::Clear(_)
        | Command::ReadLease(_)
        | Command::Outcome(_)
        | Command::Forget(_)
        | Command::Freeze(_)
        | Command::Thaw(_)
        | Command::Absorb(_)
        | Command::Handover(_)
        | Command::Renounce(_) => true,
    }
}

/// If all that is written is deletions of rows of one table that is gone: since when.
fn table_dropped_at(writes: &[(Bytes, Option<Bytes>)], engine: &dyn Engine) -> Option<Timestamp> {
    let data_id = |of: &[u8]| key::split_index_prefix(of).map(|(data_id, ..)| data_id);
    let table = data_id(&writes.first()?.0).filter(|table| *table >= key::FIRST_USER_TABLE_ID)?;
    let deletes = data_id(&writes.last()?.0) == Some(table)
        && writes.iter().all(|(_, value)| value.is_none());
    if !deletes {
        return None;
    }
    let mark = mvcc::get(engine, &key::dropped_span_key(table), Timestamp::MAX);
    mark.ok().flatten().map(|(_, at)| at)
}

/// What removes the rows that this commit deletes, and those that follow them in the table and the shard.
fn cleared(
    commit: &Commit,
    dropped: Timestamp,
    shard: &ShardDescriptor,
    engine: &dyn Engine,
) -> Option<Clear> {
    let (first, last) = (&commit.writes.first()?.0, &commit.writes.last()?.0);
    let (table, ..) = key::split_index_prefix(first)?;
    let behind = Bytes::from(key::prefix_end(&key::table_prefix(table))?);
    let end = shard.end.iter().chain([&behind]).min()?;
    let follow = (Bound::Excluded(last.clone()), Bound::Excluded(end.clone()));
    let snapshot = engine.snapshot();
    let mut rows = snapshot.scan(Keyspace::Data, follow, false);
    // The cleaner rests when it finds that no more were removed than it asked for.
    let more = if engine.lags() { 0 } else { CLEARED_ROWS };
    let next = rows.nth(more).transpose().ok()?;
    Some(Clear {
        commit_ts: commit.commit_ts,
        dropped,
        start: first.clone(),
        end: next.map_or(end.clone(), |(key, _)| key),
    })
}

/// The keys that commits write which are not applied yet.
fn keys_under_way(member: &Member) -> FxHashSet<Bytes> {
    let mut under_way = FxHashSet::default();
    for (_, command) in &member.proposed {
        if let Command::Commit(commit) = command {
            under_way.extend(keys(commit));
        }
    }
    for (_, effect) in &member.committed {
        if let Effect::Write(commit) = effect {
            under_way.extend(keys(commit));
        }
    }
    under_way
}

fn keys(commit: &Commit) -> impl Iterator<Item = Bytes> {
    commit.writes.iter().map(|(key, _)| key.clone())
}

/// `is_known`: whether the engine has what the entry will find under a key. Longer values than `value_bytes` are not said.
fn replaced(
    writes: &[Write],
    commit_ts: Timestamp,
    engine: &dyn Engine,
    is_known: impl Fn(&Bytes) -> bool,
    value_bytes: usize,
) -> Vec<Replaced> {
    let one = |(key, _): &Write| match is_known(key).then(|| mvcc::get_newest(engine, key)) {
        // Whoever applies it meets damage by itself.
        None | Some(Err(_)) => Replaced::Unsaid,
        // A shard that was split off has applied this outcome, and was merged again.
        Some(Ok(Some((at, _)))) if at >= commit_ts => Replaced::Unsaid,
        Some(Ok(None | Some((_, None)))) => Replaced::Nothing,
        Some(Ok(Some((_, Some(value))))) if value.len() > value_bytes => Replaced::Unsaid,
        Some(Ok(Some((at, Some(value))))) => Replaced::Version(at, value),
    };
    writes.iter().map(one).collect()
}
