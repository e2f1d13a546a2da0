//! A batch that enters journal and memtables after its write has returned, while its client takes the answer (decision 56).
//!
//! **Guarantee:** no call can tell. Each read, write and sync first finishes the batch that is deferred. A crash loses it, as it
//! may any batch that is not synced.
//!
//! Only batches that keep a promise are deferred, after the disk's space has been checked. If one cannot be written all the
//! same, it stays, and those calls fail with its error until it can.

use super::FjallEngine;
use crate::engine::{Result, WriteBatch};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Fewer writes are done before the disk has their log entry. More would hold up the readers that have to wait for them.
const WRITES: RangeInclusive<usize> = 24..=512;

/// See the module. Its lock comes before the writers'.
#[derive(Default)]
pub(super) struct Deferred {
    batch: Mutex<Option<WriteBatch>>,
    /// Changes only under the lock, and stays until the batch can be read.
    is_there: AtomicBool,
}

impl FjallEngine {
    /// Writes the batch that is deferred, if there is one.
    #[inline]
    pub fn finish_write(&self) -> Result<()> {
        match self.deferred.is_there.load(Ordering::Acquire) {
            true => self.write_deferred().map(drop),
            false => Ok(()),
        }
    }

    pub(super) fn may_defer(&self, batch: &WriteBatch) -> bool {
        batch.keeps_promise && WRITES.contains(&batch.ops.len()) && (self.options.may_defer)()
    }

    /// Without the writers' lock.
    pub(super) fn defer(&self, batch: WriteBatch) -> Result<()> {
        let mut place = self.write_deferred()?;
        *place = Some(batch);
        self.deferred.is_there.store(true, Ordering::Release);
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
    fn defer(engine: &FjallEngine, value: u8) {
        let mut batch = WriteBatch::default();
        (0..50).for_each(|row| batch.put(Keyspace::Data, key(row), vec![value]));
        batch.keeps_promise = true;
        engine.write(batch).unwrap();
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
