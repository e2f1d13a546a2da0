//! Commits of a shard that has one replica are applied while the disk writes their entries (decision 43).
//!
//! ```text
//!   write entries ──► begin the sync ──► apply ──► end the sync ──► acknowledge
//! ```
//! **Why that is safe.** Whatever stands in the log of an only replica is committed when it starts again, and the engine keeps the
//! order of batches: rows that survive a crash have their entry. Until the sync has ended no reader gets them. A read at a
//! timestamp waits for the commits in flight below it that write its keys, and a read of the newest version is told where the durable ones end
//! ([`shard::Replica::durable_up_to`]). If the sync fails, both stay so.

use super::LogWriter;
use shard::{Command, Commit};
use sharding::ShardId;
use std::ops::RangeInclusive;
use storage::{Meanwhile, SyncPoint};
use types::Timestamp;

/// Bytes of a turn's entries. More rows than that overflow the journal's buffer, and the sync would write a second time.
const MAX_ENTRY_BYTES: u64 = 8 << 10;
/// So many writes in a larger turn take about as long to apply as a fast disk to sync, so another thread syncs.
const MANY_WRITES: RangeInclusive<usize> = 32..=1024;

/// A sync that has begun.
pub(super) struct OpenSync {
    shard: ShardId,
    point: SyncPoint,
}

impl LogWriter {
    /// Begins the sync of a batch of entries, if this turn has nothing but a few commits for an only replica. `false`: it has not.
    pub(super) fn begin_sync(&mut self, entry_bytes: u64) -> storage::Result<bool> {
        let Some((shard, first)) = self.lone_commits() else {
            return Ok(false);
        };
        let member = &self.members[&shard];
        let writes = member.proposed.iter().map(|(_, command)| match command {
            Command::Commit(commit) => commit.writes.len(),
            _ => 0,
        });
        let meanwhile = match entry_bytes {
            ..=MAX_ENTRY_BYTES => Meanwhile::Little,
            _ if MANY_WRITES.contains(&writes.sum()) => Meanwhile::Much,
            _ => return Ok(false),
        };
        let point = self.engine.begin_sync(meanwhile)?;
        member.replica.set_durable_up_to(first.commit_ts.prev());
        self.open_sync = Some(OpenSync { shard, point });
        Ok(true)
    }

    /// Waits for the sync that has begun, if one has. Before any commit is acknowledged, and before the turn pauses.
    pub(super) fn end_sync(&mut self) -> storage::Result<()> {
        let Some(open) = self.open_sync.take() else {
            return Ok(());
        };
        // Only the wait counts: a slow apply is no slow disk.
        let started_nanos = self.env.clock.monotonic_nanos();
        // Whatever a failed sync says of its reason, it must not be tried again.
        self.engine
            .end_sync(open.point)
            .map_err(|error| match error {
                storage::Error::DiskFull(what) => storage::Error::Io(what),
                error => error,
            })?;
        self.note_sync(started_nanos);
        if let Some(member) = self.members.get(&open.shard) {
            member.replica.set_durable_up_to(Timestamp::MAX);
        }
        Ok(())
    }

    /// The one shard of this turn, and its first commit, whose timestamp is above all that it has applied.
    fn lone_commits(&self) -> Option<(ShardId, &Commit)> {
        let shard = *self.touched.first().filter(|_| self.touched.len() == 1)?;
        let member = self.members.get(&shard)?;
        let (_, Command::Commit(first)) = member.proposed.front()? else {
            return None;
        };
        let unapplied = member.group.last_index() - member.group.log().applied().position.index;
        let mut proposed = member.proposed.iter();
        let is_plain = member.record.descriptor.replicas.len() == 1
            && member.is_alone()
            && unapplied == member.proposed.len() as u64
            && proposed.all(|(_, command)| matches!(command, Command::Commit(_)))
            && first.commit_ts > member.commit_ts;
        is_plain.then_some((shard, first))
    }
}
