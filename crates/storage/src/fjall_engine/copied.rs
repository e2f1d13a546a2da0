//! The rows of a replica's copy: a thread makes a [`Run`] of them as they come.

use super::opened::{Opened, needs_compaction};
use super::run::{Run, start_compaction};
use super::{FjallEngine, check_sizes};
use crate::engine::{Done, Engine, Ingestion, Keyspace, Result};
use bytes::Bytes;
use lsm_tree::AbstractTree;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// From here on the first level is compacted, however few its tables are: that needs as much room again, within the disk's reserve.
const FIRST_LEVEL_BYTES: u64 = 384 << 20;
/// With less free space, tables must not gather behind a slow compaction.
const EASING_ROOM_BYTES: u64 = 4 << 30;
/// An ingestion that gets no rows for so long is given up: it keeps files, and the store open.
const SILENCE: Duration = Duration::from_secs(60);

/// The way to the thread. It has one step at a time: see [`Ingestion::write`].
pub struct Writer(Sender<Step>);

struct Step {
    rows: Vec<(Bytes, Bytes)>,
    is_last: bool,
    done: Done,
}

impl Writer {
    pub fn start(engine: Arc<FjallEngine>, keyspace: Keyspace) -> Writer {
        let (sender, steps) = channel();
        let thread = std::thread::Builder::new().name("copy-writer".into());
        let started = thread.spawn(move || {
            let last = take_steps(&engine, keyspace, &steps);
            // The engine first: who is told of the end may want to open it again.
            drop(engine);
            if let Some((done, outcome)) = last {
                done(outcome);
            }
        });
        if let Err(error) = started {
            tracing::warn!(%error, "a copy gets no thread");
        }
        Writer(sender)
    }
}

impl Ingestion for Writer {
    fn write(&mut self, rows: Vec<(Bytes, Bytes)>, is_last: bool, done: Done) {
        // Without the thread `done` is dropped.
        let _ = self.0.send(Step {
            rows,
            is_last,
            done,
        });
    }
}

/// Until a step is the last one or fails; that one is not answered yet.
#[expect(clippy::disallowed_methods, reason = "the thread is its own")]
fn take_steps(
    engine: &FjallEngine,
    keyspace: Keyspace,
    steps: &Receiver<Step>,
) -> Option<(Done, Result<()>)> {
    let opened = engine.opened().ok()?;
    let mut run = Run::new(engine, &opened, keyspace);
    loop {
        let step = steps.recv_timeout(SILENCE).ok()?;
        match add(engine, &opened, &mut run, step.rows) {
            Ok(()) if !step.is_last => (step.done)(Ok(())),
            added => {
                let entered = added.and_then(|()| run.enter());
                let ended = entered.map(|()| compact_if_due(opened.keyspace(keyspace)));
                return Some((step.done, ended));
            }
        }
    }
}

fn add(
    engine: &FjallEngine,
    opened: &Opened,
    run: &mut Run<'_>,
    rows: Vec<(Bytes, Bytes)>,
) -> Result<()> {
    check_sizes(rows.iter().map(|(key, value)| (key.len(), value.len())))?;
    if engine
        .disk_space()
        .is_some_and(|(free, _)| free >= EASING_ROOM_BYTES)
    {
        opened.easing.extend();
        opened.hurry_if_behind();
    }
    let apart = |(key, value): (Bytes, Bytes)| (Bytes::copy_from_slice(&key), value);
    run.extend(rows.into_iter().map(apart))
}

fn compact_if_due(target: &fjall::Keyspace) {
    // Tables that overlap nothing move down as they are. After the next flush they would be written again.
    let is_disjoint = target.tree.l0_run_count() == 1;
    let is_large = target.tree.current_version().l0().size() >= FIRST_LEVEL_BYTES;
    if is_disjoint || is_large || needs_compaction(&target.tree) {
        start_compaction(target);
    }
}

#[cfg(test)]
mod tests {
    use super::super::run::TABLE_BYTES;
    use super::*;
    use crate::{FjallOptions, WriteBatch};

    /// A row that fills a table.
    fn write(ingestion: &mut Writer, key: [u8; 2], is_last: bool) {
        let (reply, outcome) = channel();
        let row = (key.to_vec().into(), vec![key[0]; TABLE_BYTES].into());
        ingestion.write(
            vec![row],
            is_last,
            Box::new(move |it| reply.send(it).unwrap()),
        );
        outcome.iter().next().unwrap().unwrap();
    }

    #[test]
    fn copied_rows_and_writes_beside_them_are_all_there_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Arc::new(FjallEngine::open(folder.path(), FjallOptions::default()).unwrap());
        let engine = open();
        for round in 1..=8u8 {
            let mut beside = WriteBatch::default();
            beside.delete(Keyspace::Data, vec![round, 0]);
            beside.put(Keyspace::Data, vec![round, 1], vec![round]);
            let mut copy = Writer::start(Arc::clone(&engine), Keyspace::Data);
            write(&mut copy, [round, 0], false);
            engine.write(beside).unwrap();
            engine.catch_up();
            assert_eq!(engine.get(Keyspace::Data, &[round, 0]).unwrap(), None);
            write(&mut copy, [round, 2], true);
        }
        drop(engine);
        let engine = open();
        for key in (1..=8u8).flat_map(|round| [[round, 0], [round, 1], [round, 2]]) {
            let value = engine.get(Keyspace::Data, &key).unwrap().unwrap();
            assert_eq!(value[0], key[0]);
        }
    }

    #[test]
    fn an_ingestion_that_is_given_up_leaves_no_row_and_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
        let tables = engine
            .opened()
            .unwrap()
            .data
            .path()
            .join(lsm_tree::file::TABLES_FOLDER);
        let files = move || std::fs::read_dir(&tables).unwrap().count();
        let (sender, steps) = channel();
        let rows = ["a", "b"].map(|key| (key.into(), vec![0; TABLE_BYTES].into()));
        let meanwhile = files.clone();
        Writer(sender).write(
            rows.into(),
            false,
            Box::new(move |_| assert_eq!(meanwhile(), 2)),
        );
        assert!(take_steps(&engine, Keyspace::Data, &steps).is_none());
        assert_eq!(
            (files(), engine.get(Keyspace::Data, b"a").unwrap()),
            (0, None)
        );
    }
}
