//! Compactions that are due run while little is written (decision 86).
//!
//! fjall looks for a compaction only after a flush, and then only a few times. What a load has left would wait for the next full memtable,
//! and so take its time from the first busy minute, while reads until then search more tables.
//!
//! The files that a compaction has replaced would wait as long, and for ever on a disk that they fill. Each look has them removed.

use super::FjallEngine;
use super::opened::{Opened, next_compaction_bytes, sizes_between};
use super::options::{L0_TABLES, LEVEL_RATIO, TABLE_BYTES};
use super::run::start_compaction;
use crate::disk_space::DiskSpace;
use crate::engine::Result;
use lsm_tree::{AbstractTree, AnyTree};
use std::sync::atomic::Ordering;

/// Bytes that end a quiet time. A node without clients writes a few thousand between two looks.
const QUIET_BYTES: u64 = 64 << 10;
/// What a flush takes of the disk beside its rows, at most.
const SLACK_BYTES: u64 = 1 << 20;

/// What the last look has seen.
#[derive(Default)]
pub struct Quiet {
    /// What had been written when this time began.
    written_bytes: u64,
    /// Of `data` and `history`: the version of the tree for which a compaction was asked. If it stays, fjall has found none.
    tried: [Option<u64>; 2],
}

impl FjallEngine {
    /// Starts a compaction that is due, if little was written since the last call that gave `false`. `true`: one is under way, and the
    /// next call should come soon; otherwise in some seconds.
    pub fn compact_if_quiet(&self) -> bool {
        let mut quiet = self.quiet.lock();
        let written_bytes = self.written_bytes.load(Ordering::Relaxed);
        let is_usable = self.check_usable().is_ok() && !self.ended.load(Ordering::Relaxed);
        let Some(opened) = self.opened().ok().filter(|_| is_usable) else {
            return false;
        };
        if let Err(error) = self.remove_replaced_files(&opened) {
            tracing::debug!(%error, "the files of compacted tables stay");
        }
        let goes_on =
            written_bytes - quiet.written_bytes < QUIET_BYTES && quiet.step(&opened, &self.space);
        if !goes_on {
            quiet.written_bytes = written_bytes;
        }
        goes_on
    }

    /// Unless a snapshot may read them, or the flush that it takes finds no room.
    fn remove_replaced_files(&self, opened: &Opened) -> Result<()> {
        let trees = [&opened.data.tree, &opened.history.tree];
        let flushed_bytes = opened.intents.tree.active_memtable().size() + SLACK_BYTES;
        if trees.iter().all(|tree| tree.version_free_list_len() == 0)
            || opened.database.supervisor.snapshot_tracker.open_snapshots() > 0
            || !self.space.has_free(flushed_bytes)
        {
            return Ok(());
        }
        self.remove_dropped_files(&mut *self.writer()?, opened)
    }
}

impl Quiet {
    fn step(&mut self, opened: &Opened, space: &DiskSpace) -> bool {
        if opened.is_any_compacting() {
            return true;
        }
        for (keyspace, tried) in [&opened.data, &opened.history].iter().zip(&mut self.tried) {
            let version = Some(keyspace.tree.current_version().id());
            if *tried != version
                && is_due(&keyspace.tree)
                && space.fits(next_compaction_bytes(&keyspace.tree))
            {
                *tried = version;
                start_compaction(keyspace);
                return true;
            }
        }
        false
    }
}

/// Whether a level is over its size, as lsm-tree counts it.
fn is_due(tree: &AnyTree) -> bool {
    let sizes = sizes_between(tree).into_iter();
    let limits = (0..).map(|depth| TABLE_BYTES * u64::from(L0_TABLES) * LEVEL_RATIO.pow(depth));
    tree.current_version().l0().table_count() >= L0_TABLES.into()
        || sizes.zip(limits).any(|(bytes, limit)| bytes > limit)
}

#[cfg(test)]
mod tests {
    use super::super::{FjallOptions, run::Run, tests::small};
    use super::*;
    use crate::{Engine, Error, Keyspace, WriteBatch};
    use bytes::Bytes;
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    /// Four tables with one row each, in which that was written anew.
    fn load(engine: &FjallEngine, value_bytes: u64) {
        let opened = engine.opened().unwrap();
        for round in 0..L0_TABLES {
            let noise = |at: u64| ((at * at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8;
            let value = (0..value_bytes).map(|at| round ^ noise(at));
            let mut run = Run::new(engine, &opened, Keyspace::Data);
            run.extend([("row".into(), Bytes::from_iter(value))].into_iter())
                .unwrap();
            run.enter().unwrap();
        }
    }

    /// Looks until one file of rows is left.
    #[expect(clippy::disallowed_methods, reason = "a deadline for real threads")]
    fn compact(engine: &FjallEngine) {
        let tables = engine.opened().unwrap().data.path().join("tables");
        let deadline = Instant::now() + Duration::from_secs(60);
        while engine.compact_if_quiet() || tables.read_dir().unwrap().count() > 1 {
            assert!(Instant::now() < deadline, "the tables stay");
            std::thread::yield_now();
        }
    }

    #[test]
    fn rows_are_refused_while_their_compaction_would_not_fit_and_taken_after_it() {
        const MIB: u64 = 1 << 20;
        let folder = tempfile::tempdir().unwrap();
        let options = FjallOptions {
            reserve_bytes: Some(4 * MIB),
            free_bytes: Some(Arc::new(|| 5 * MIB + MIB / 2)),
            ..small()
        };
        let engine = FjallEngine::open(folder.path(), options).unwrap();
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Data, "other", "row");
        load(&engine, MIB);
        assert!(engine.is_full());
        assert!(matches!(
            engine.write(batch.clone()),
            Err(Error::DiskFull(_))
        ));
        compact(&engine);
        assert!(!engine.is_full());
        engine.write(batch).unwrap();
    }

    #[test]
    fn what_a_load_has_left_is_compacted_once_the_writes_pause() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), small()).unwrap();
        let opened = engine.opened().unwrap();
        let first_level = || opened.data.tree.current_version().l0().table_count();
        load(&engine, QUIET_BYTES);
        assert!(!engine.compact_if_quiet());
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Raft, "entry", vec![0; QUIET_BYTES as usize]);
        engine.write(batch).unwrap();
        assert!(!engine.compact_if_quiet());
        assert_eq!(first_level(), usize::from(L0_TABLES));

        assert!(engine.compact_if_quiet());
        compact(&engine);
        let row = engine.get(Keyspace::Data, b"row").unwrap().unwrap();
        assert_eq!(row[0], L0_TABLES - 1);
    }
}
