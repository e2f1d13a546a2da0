//! Compactions that are due run while little is written (decision 86).
//!
//! fjall looks for a compaction only after a flush, and then only a few times. What a load has left would wait for the next full memtable,
//! and so take its time from the first busy minute, while reads until then search more tables.

use super::FjallEngine;
use super::opened::Opened;
use super::options::{L0_TABLES, LEVEL_RATIO, TABLE_BYTES};
use super::run::start_compaction;
use crate::disk_space::DiskSpace;
use lsm_tree::AbstractTree;
use std::sync::atomic::Ordering;

/// Bytes that end a quiet time. A node without clients writes a few thousand between two looks.
const QUIET_BYTES: u64 = 64 << 10;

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
        let goes_on = written_bytes - quiet.written_bytes < QUIET_BYTES
            && self.check_usable().is_ok()
            && self.opened().is_ok_and(|it| quiet.step(&it, &self.space));
        if !goes_on {
            quiet.written_bytes = written_bytes;
        }
        goes_on
    }
}

impl Quiet {
    fn step(&mut self, opened: &Opened, space: &DiskSpace) -> bool {
        if opened.is_any_compacting() {
            return true;
        }
        for (keyspace, tried) in [&opened.data, &opened.history].iter().zip(&mut self.tried) {
            let version = Some(keyspace.tree.current_version().id());
            let has_room = |bytes| space.check_room(bytes).is_ok();
            if *tried != version && backlog_bytes(keyspace).is_some_and(has_room) {
                *tried = version;
                start_compaction(keyspace);
                return true;
            }
        }
        false
    }
}

/// The bytes of all levels but the last, if one of them is over its size as lsm-tree counts it.
fn backlog_bytes(keyspace: &fjall::Keyspace) -> Option<u64> {
    let version = keyspace.tree.current_version();
    let levels = version.iter_levels().take(version.level_count() - 1);
    let sizes = Vec::from_iter(levels.map(|level| level.size()));
    let limits = (0..).map(|depth| TABLE_BYTES * u64::from(L0_TABLES) * LEVEL_RATIO.pow(depth));
    let between = sizes[1..].iter().skip_while(|bytes| **bytes == 0);
    let is_due = version.l0().table_count() >= L0_TABLES.into()
        || between.zip(limits).any(|(bytes, limit)| *bytes > limit);
    is_due.then(|| sizes.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::super::{run::Run, tests::small};
    use super::*;
    use crate::{Engine, Keyspace, WriteBatch};
    use bytes::Bytes;
    use std::time::{Duration, Instant};

    #[test]
    fn what_a_load_has_left_is_compacted_once_the_writes_pause() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), small()).unwrap();
        let opened = engine.opened().unwrap();
        let first_level = || opened.data.tree.current_version().l0().table_count();
        for round in 0..L0_TABLES {
            let value = Bytes::from(vec![round; QUIET_BYTES as usize]);
            let mut run = Run::new(&engine, &opened, Keyspace::Data);
            run.extend([("row".into(), value)].into_iter()).unwrap();
            run.enter().unwrap();
        }
        assert!(!engine.compact_if_quiet());
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Raft, "entry", vec![0; QUIET_BYTES as usize]);
        engine.write(batch).unwrap();
        assert!(!engine.compact_if_quiet());
        assert_eq!(first_level(), usize::from(L0_TABLES));

        assert!(engine.compact_if_quiet());
        let deadline = Instant::now() + Duration::from_secs(60);
        while engine.compact_if_quiet() || first_level() > 0 {
            assert!(Instant::now() < deadline, "the first level stays");
            std::thread::yield_now();
        }
        let row = engine.get(Keyspace::Data, b"row").unwrap().unwrap();
        assert_eq!(row[0], L0_TABLES - 1);
    }
}
