//! Sorted batches become a [`Run`] in each keyspace, on a thread that keeps those until they are called for.

use super::opened::{Opened, needs_compaction};
use super::run::{Run, start_compaction};
use super::{FjallEngine, check_sizes, io};
use crate::SortedBatch;
use crate::engine::{Draft, Engine, Error, Keyspace, Result, SortedBatches};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// From so many bytes on, the batches of a keyspace become a table, which takes several syncs.
pub const TABLE_LEAST_BYTES: u64 = 256 << 10;
/// Between two looks of a finished draft at the store.
const LOOK_PAUSE: Duration = Duration::from_millis(200);

/// What a keyspace gets: its run, and batches behind that.
struct Drafted<'e> {
    run: Run<'e>,
    rest: Vec<SortedBatch>,
    bytes: u64,
}

/// Makes the tables, and has them enter the tree if `is_wanted` then says so.
fn write(
    engine: &FjallEngine,
    batches: SortedBatches,
    is_wanted: impl FnOnce() -> Result<bool>,
) -> Result<()> {
    if engine.ended.load(Ordering::Relaxed) {
        // Only an ordinary batch opens the store again, and only if no thread has it open.
        let mut batches = is_wanted()?.then_some(batches).into_iter().flatten();
        return batches.try_for_each(|batch| engine.write(batch?.into()));
    }
    let opened = engine.opened()?;
    let drafted = make_runs(engine, &opened, batches)?;
    if !is_wanted()? {
        return Ok(());
    }
    for (Reverse(keyspace), Drafted { run, rest, bytes }) in drafted {
        run.enter()?;
        rest.into_iter()
            .try_for_each(|batch| engine.write(batch.into()))?;
        let target = opened.keyspace(keyspace);
        if bytes >= TABLE_LEAST_BYTES && needs_compaction(&target.tree) {
            start_compaction(target);
        }
    }
    Ok(())
}

/// That of `history` comes before that of `data`.
fn make_runs<'e>(
    engine: &'e FjallEngine,
    opened: &'e Opened,
    batches: SortedBatches,
) -> Result<BTreeMap<Reverse<Keyspace>, Drafted<'e>>> {
    let mut all = BTreeMap::new();
    for batch in batches {
        let batch = batch?;
        check_sizes(batch.lengths())?;
        let keyspace = batch.keyspace();
        let drafted = all.entry(Reverse(keyspace)).or_insert_with(|| Drafted {
            run: Run::new(engine, opened, keyspace),
            rest: Vec::new(),
            bytes: 0,
        });
        drafted.bytes += batch.bytes();
        drafted.rest.push(batch);
        if drafted.bytes >= TABLE_LEAST_BYTES {
            for batch in drafted.rest.drain(..) {
                engine.space.admit_promised(batch.bytes())?;
                drafted.run.extend(batch.into_pairs())?;
            }
        }
    }
    Ok(all)
}

/// See [`Engine::draft`].
#[expect(
    clippy::disallowed_methods,
    reason = "the thread is its own, and needs nothing but the disk for what its caller would do otherwise"
)]
pub fn begin(
    engine: Arc<FjallEngine>,
    batches: SortedBatches,
    done: Box<dyn FnOnce() + Send>,
) -> Draft {
    let (call, called) = channel();
    let store = engine.store.clone();
    let thread = std::thread::Builder::new().name("draft".into());
    let thread = thread.spawn(move || {
        write(&engine, batches, || {
            done();
            await_call(&engine, &called)
        })
    });
    Box::new(move || {
        // A thread that has failed listens no more.
        let _ = call.send(());
        let ended = thread.map_err(|error| io(&store, error))?.join();
        ended.unwrap_or_else(|_| Err(Error::Io(format!("{}: a draft failed", store.display()))))
    })
}

/// `false`: the draft is dropped. It gives up once a lack of space has ended the store, which it would keep from being opened again.
#[expect(clippy::disallowed_methods, reason = "the thread is its own")]
fn await_call(engine: &FjallEngine, called: &Receiver<()>) -> Result<bool> {
    loop {
        match called.recv_timeout(LOOK_PAUSE) {
            Err(RecvTimeoutError::Timeout) if engine.ended.load(Ordering::Relaxed) => {
                return Err(Error::DiskFull(engine.store.display().to_string()));
            }
            Err(RecvTimeoutError::Timeout) => {}
            call => return Ok(call.is_ok()),
        }
    }
}

#[cfg(test)]
impl FjallEngine {
    /// A draft that is written at once.
    pub(super) fn write_sorted(&self, batch: SortedBatch) -> Result<()> {
        write(self, Box::new([Ok(batch)].into_iter()), || Ok(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FjallOptions, WriteBatch};

    /// Returns once its table is made.
    fn draft(engine: &Arc<FjallEngine>, key: &[u8]) -> Draft {
        let mut batch = SortedBatch::new(Keyspace::Data);
        batch.put(key, &vec![7; TABLE_LEAST_BYTES as usize]);
        let (done, is_done) = channel();
        let draft = Arc::clone(engine).draft(
            Box::new([Ok(batch)].into_iter()),
            Box::new(move || done.send(()).unwrap()),
        );
        is_done.iter().next().unwrap();
        draft
    }

    #[test]
    fn a_draft_is_seen_once_it_is_written_and_is_newer_than_writes_before_that() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Arc::new(FjallEngine::open(folder.path(), FjallOptions::default()).unwrap());
        let engine = open();
        let (dropped, written) = (draft(&engine, b"a"), draft(&engine, b"b"));
        let mut beside = WriteBatch::default();
        beside.put(Keyspace::Data, "b", "beside");
        engine.write(beside).unwrap();
        assert_eq!(engine.get(Keyspace::Data, b"b").unwrap().unwrap(), "beside");
        drop(dropped);
        written().unwrap();
        let first_bytes = |engine: &FjallEngine| {
            [b"a", b"b"].map(|key| Some(engine.get(Keyspace::Data, key).unwrap()?[0]))
        };
        assert_eq!(first_bytes(&engine), [None, Some(7)]);
        while Arc::strong_count(&engine) > 1 {
            std::thread::yield_now();
        }
        drop(engine);
        assert_eq!(first_bytes(&open()), [None, Some(7)]);
    }

    #[test]
    fn a_draft_does_not_keep_a_store_that_was_full_from_being_opened_again() {
        let folder = tempfile::tempdir().unwrap();
        let engine = Arc::new(FjallEngine::open(folder.path(), FjallOptions::default()).unwrap());
        let waiting = draft(&engine, b"a");
        let mut batch = SortedBatch::new(Keyspace::Data);
        batch.put(b"b", b"later");
        engine.ended.store(true, Ordering::Relaxed);
        // Its thread ends by itself.
        while Arc::strong_count(&engine) > 1 {
            std::thread::yield_now();
        }
        engine.write(batch.into()).unwrap();
        assert!(matches!(waiting(), Err(Error::DiskFull(_))));
        draft(&engine, b"a")().unwrap();
        assert!(engine.get(Keyspace::Data, b"a").unwrap().is_some());
    }
}
