//! A batch that enters journal and memtables after its write has returned: on another thread, while the disk syncs and the client takes
//! its answer (decisions 56 and 75).
//!
//! **Guarantee:** no call can tell. Each read, write and sync first finishes the batch that is deferred. A crash loses it, as it
//! may any batch that is not synced.
//!
//! Only batches that keep a promise are deferred, after the disk's space has been checked. If one cannot be written all the
//! same, it stays, and those calls fail with its error until it can.

use super::FjallEngine;
use crate::engine::{Result, WriteBatch};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;

/// More would hold up the readers that have to wait for them.
const MAX_WRITES: usize = 512;

/// See the module. Its lock comes before the writers'.
#[derive(Default)]
pub(super) struct Deferred {
    batch: Mutex<Option<WriteBatch>>,
    /// Changes only under the lock, and stays until the batch can be read.
    is_there: AtomicBool,
    wake: OnceLock<Wake>,
}

/// Wakes the thread. `false` ends it.
type Wake = SyncSender<bool>;

/// Ends the thread when it is dropped, and waits for it. While the thread writes it may become the engine's last owner, and the process
/// must not end while it closes the store.
#[must_use]
pub struct DeferredWriter(Wake, Option<JoinHandle<()>>);

impl Drop for DeferredWriter {
    #[expect(
        clippy::disallowed_methods,
        reason = "the node stops, and the thread needs nothing but the disk"
    )]
    fn drop(&mut self) {
        if let Some(thread) = self.1.take().filter(|_| self.0.send(false).is_ok()) {
            // A panic there has been reported.
            let _ = thread.join();
        }
    }
}

impl FjallEngine {
    /// Starts the thread that writes deferred batches. Without it each waits for the next call.
    ///
    /// It takes the caller's time slice. With a shorter one it would interrupt the thread that it is to run beside.
    pub fn finish_writes_in_background(self: &Arc<Self>) -> std::io::Result<DeferredWriter> {
        let (wake, woken) = sync_channel(1);
        let engine = Arc::downgrade(self);
        let finish = move || {
            for engine in woken
                .iter()
                .map_while(|goes_on: bool| goes_on.then(|| engine.upgrade())?)
            {
                // The next read or write meets an error again.
                let _ = engine.finish_write();
            }
        };
        let thread = std::thread::Builder::new().name("deferred".into());
        let thread = thread.spawn(finish)?;
        self.deferred.wake.get_or_init(|| wake.clone());
        Ok(DeferredWriter(wake, Some(thread)))
    }

    /// Writes the batch that is deferred, if there is one.
    #[inline]
    pub(super) fn finish_write(&self) -> Result<()> {
        match self.deferred.is_there.load(Ordering::Acquire) {
            true => self.write_deferred().map(drop),
            false => Ok(()),
        }
    }

    pub(super) fn may_defer(&self, batch: &WriteBatch) -> bool {
        batch.keeps_promise && batch.ops.len() <= MAX_WRITES && (self.options.may_defer)()
    }

    /// Without the writers' lock.
    pub(super) fn defer(&self, batch: WriteBatch) -> Result<()> {
        let mut place = self.write_deferred()?;
        *place = Some(batch);
        self.deferred.is_there.store(true, Ordering::Release);
        drop(place);
        if let Some(wake) = self.deferred.wake.get() {
            // Unless it is woken already.
            let _ = wake.try_send(true);
        }
        Ok(())
    }

    /// Returns its place, which is empty.
    fn write_deferred(&self) -> Result<MutexGuard<'_, Option<WriteBatch>>> {
        let mut place = (self.deferred.batch.lock()).unwrap_or_else(PoisonError::into_inner);
        if let Some(batch) = &*place {
            let mut writer = self.writer.lock();
            self.be_writable()?;
            self.commit(&mut writer, batch)?;
            self.deferred.is_there.store(false, Ordering::Release);
            *place = None;
        }
        Ok(place)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{small, with_free_bytes};
    use super::*;
    use crate::{Engine, Error, FjallOptions, Keyspace, Place};
    use std::ops::Bound::Unbounded;

    fn key(row: u8) -> Vec<u8> {
        [&types::key::index_prefix(100, 1)[..], &[row]].concat()
    }

    fn options() -> FjallOptions {
        let may_defer = || true;
        FjallOptions {
            may_defer,
            ..small()
        }
    }

    /// Gives this value to all rows.
    fn write(engine: &FjallEngine, value: u8) {
        let mut batch = WriteBatch::default();
        (0..50).for_each(|row| batch.put(Keyspace::Data, key(row), vec![value]));
        batch.keeps_promise = true;
        engine.write(batch).unwrap();
    }

    fn defer(engine: &FjallEngine, value: u8) {
        write(engine, value);
        assert!(engine.deferred.is_there.load(Ordering::Acquire));
    }

    fn get(engine: &FjallEngine) -> Result<u8> {
        Ok(engine.get(Keyspace::Data, &key(7))?.unwrap()[0])
    }

    #[test]
    fn reads_later_writes_and_a_clean_stop_all_come_after_it() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), options()).unwrap();
        let reads: [fn(&FjallEngine) -> u8; 4] = [
            |it| get(it).unwrap(),
            |it| it.get_replaced(&key(7)).unwrap().unwrap()[0],
            |it| {
                let leaf = it.leaf(&key(7), Place::At(&key(7)));
                leaf.unwrap().get(&key(7)).unwrap()[0]
            },
            |it| {
                let snapshot = it.snapshot();
                let last = snapshot
                    .scan(Keyspace::Data, (Unbounded, Unbounded), true)
                    .next();
                last.unwrap().unwrap().1[0]
            },
        ];
        for (value, read) in (1..).zip(reads) {
            defer(&engine, value);
            assert_eq!(read(&engine), value);
        }
        defer(&engine, 10);
        let mut later = WriteBatch::default();
        later.put(Keyspace::Data, key(7), vec![11]);
        engine.write(later).unwrap();
        assert_eq!(get(&engine), Ok(11));
        defer(&engine, 12);
        drop(engine);
        let engine = FjallEngine::open(folder.path(), options()).unwrap();
        assert_eq!(get(&engine), Ok(12));
    }

    #[test]
    fn the_thread_needs_no_call_and_reads_that_race_with_it_see_the_batch() {
        let folder = tempfile::tempdir().unwrap();
        let engine = Arc::new(FjallEngine::open(folder.path(), options()).unwrap());
        let _thread = engine.finish_writes_in_background().unwrap();
        for value in 0..200 {
            write(&engine, value);
            assert_eq!(get(&engine), Ok(value));
        }
        write(&engine, 200);
        assert!((0..50_000_000).any(|_| {
            std::thread::yield_now();
            !engine.deferred.is_there.load(Ordering::Acquire)
        }));
    }

    #[test]
    fn a_store_that_is_left_to_the_thread_is_closed_when_that_has_ended() {
        let folder = tempfile::tempdir().unwrap();
        let engine = Arc::new(FjallEngine::open(folder.path(), options()).unwrap());
        defer(&engine, 1);
        let thread = engine.finish_writes_in_background().unwrap();
        let writer = engine.writer.lock();
        thread.0.try_send(true).unwrap();
        assert!((0..50_000_000).any(|_| {
            std::thread::yield_now();
            Arc::strong_count(&engine) == 2
        }));
        drop(writer);
        drop(engine);
        drop(thread);
        let engine = FjallEngine::open(folder.path(), options()).unwrap();
        assert_eq!(get(&engine), Ok(1));
    }

    #[test]
    fn reads_fail_while_it_cannot_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let (options, free) = with_free_bytes(options(), 10 << 20);
        let engine = FjallEngine::open(folder.path(), options).unwrap();
        defer(&engine, 1);
        defer(&engine, 2);
        free.store(0, Ordering::Relaxed);
        engine.ended.store(true, Ordering::Relaxed);
        assert!(matches!(get(&engine), Err(Error::DiskFull(_))));
        assert!(engine.leaf(&key(7), Place::At(&key(7))).is_none());
        free.store(10 << 20, Ordering::Relaxed);
        assert_eq!(get(&engine), Ok(2));
    }
}
