//! Keeping some disk space back, so that the store itself never meets a full disk.
//!
//! The LSM engine cannot go on after a failed write: a flush or a compaction that finds no space
//! ends it until it is opened again. So batches are refused, with an error that a client can act on,
//! while there is still room for what the engine does in the background. Half of the reserve is open to
//! batches that only delete, which is how space comes back, and to those that keep a promise
//! ([`WriteBatch::keeps_promise`]): what is committed cannot be refused any more.
//!
//! After a load the next compaction may need more than the reserve: it writes the whole first level again. Then so much is kept.

use crate::engine::{Error, Result, WriteBatch};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Others write to the disk, too, so free space is asked for before each batch: a journal that meets the full disk ends the store.
/// Only with so much to spare does an answer hold for a moment, for batches of up to a thousandth of it.
const AMPLE_BYTES: u64 = 4 << 30;
const AMPLE_FOR: Duration = Duration::from_millis(10);

/// The default reserve is a sixteenth of the disk, but not more than this: room for one compaction,
/// which writes its inputs (up to some 64 MiB tables of two levels) anew before it drops them.
const RESERVE_MAX_BYTES: u64 = 512 << 20;
const RESERVE_FRACTION: u64 = 16;
/// On a small disk it is more, up to a quarter: what waits in memory to be written does not shrink with the disk.
const RESERVE_MIN_BYTES: u64 = 192 << 20;
const RESERVE_MOST_FRACTION: u64 = 4;

/// Free bytes as a test wants them.
pub type FreeBytes = Arc<dyn Fn() -> u64 + Send + Sync>;

fn default_reserve(disk_bytes: u64) -> u64 {
    let least = RESERVE_MIN_BYTES.min(disk_bytes / RESERVE_MOST_FRACTION);
    (disk_bytes / RESERVE_FRACTION).clamp(least, RESERVE_MAX_BYTES)
}

pub struct DiskSpace {
    folder: PathBuf,
    reserve_bytes: u64,
    injected: Option<FreeBytes>,
    /// A batch was refused since the store was opened.
    refused: AtomicBool,
    /// See [`AMPLE_BYTES`].
    ample_until: Mutex<Option<Instant>>,
}

impl DiskSpace {
    pub fn new(
        folder: &Path,
        reserve_bytes: Option<u64>,
        injected: Option<FreeBytes>,
    ) -> Result<Self> {
        let space = DiskSpace {
            folder: folder.to_owned(),
            reserve_bytes: 0,
            injected,
            refused: AtomicBool::new(false),
            ample_until: Mutex::default(),
        };
        let (_, total) = space.measure()?;
        let reserve_bytes = reserve_bytes.unwrap_or_else(|| default_reserve(total));
        Ok(DiskSpace {
            reserve_bytes,
            ..space
        })
    }

    /// Refuses `batch` when it would eat into the reserve, or bring rows while the next compaction has no room. `exceeds`: whether that
    /// would write more than so many bytes.
    pub fn admit(&self, batch: &WriteBatch, exceeds: impl FnOnce(u64) -> bool) -> Result<()> {
        // A batch is written twice: to the journal now and to a table later.
        let bytes = 2 * (batch.bytes() + batch.promised_bytes);
        let reclaims = batch.ops.iter().all(|(_, _, value)| value.is_none());
        if reclaims || batch.keeps_promise {
            return self.require(self.reserve_bytes / 2, bytes).map(drop);
        }
        let spare = self.require(self.reserve_bytes, bytes)?;
        if spare < AMPLE_BYTES && exceeds(spare + self.reserve_bytes / 2) {
            self.refused.store(true, Ordering::Relaxed);
            let folder = self.folder.display();
            return Err(Error::DiskFull(format!(
                "{folder}: what is free is kept for the next compaction"
            )));
        }
        Ok(())
    }

    /// The same for a table of so many bytes that keeps a promise.
    pub fn admit_promised(&self, bytes: u64) -> Result<()> {
        self.require(self.reserve_bytes / 2, 2 * bytes).map(drop)
    }

    /// Refuses so many bytes when they would eat into the reserve.
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        self.require(self.reserve_bytes, bytes).map(drop)
    }

    /// Whether the engine's own work may write so many bytes: it may use the reserve, but for what flushes need meanwhile.
    pub fn fits(&self, bytes: u64) -> bool {
        self.has_free(bytes + self.reserve_bytes / 4)
    }

    /// Returns the bytes that are left, or [`AMPLE_BYTES`] if those are more.
    fn require(&self, reserve: u64, bytes: u64) -> Result<u64> {
        #[expect(clippy::disallowed_methods, reason = "a real disk fills in real time")]
        let now = Instant::now();
        if bytes < AMPLE_BYTES / 1000 && self.ample_until.lock().is_some_and(|until| now < until) {
            return Ok(AMPLE_BYTES);
        }
        let free = self.measure()?.0;
        let Some(spare) = free.checked_sub(reserve.saturating_add(bytes)) else {
            self.refused.store(true, Ordering::Relaxed);
            return Err(self.full(free));
        };
        // A test's disk is full from one moment to the next.
        let is_ample = spare >= AMPLE_BYTES && self.injected.is_none();
        *self.ample_until.lock() = is_ample.then(|| now + AMPLE_FOR);
        Ok(spare.min(AMPLE_BYTES))
    }

    /// In bytes; the reserve is not free.
    pub fn free_and_total(&self) -> Option<(u64, u64)> {
        let (free, total) = self.measure().ok()?;
        Some((free.saturating_sub(self.reserve_bytes), total))
    }

    /// Whether the reserve is untouched now.
    pub fn has_reserve(&self) -> bool {
        self.measure()
            .is_ok_and(|(free, _)| free >= self.reserve_bytes)
    }

    /// Whether more than so many bytes are free, with those of the reserve.
    pub fn has_free(&self, bytes: u64) -> bool {
        self.measure().is_ok_and(|(free, _)| free > bytes)
    }

    /// What [`DiskSpace::admit`] leaves a compaction now.
    pub fn compaction_room(&self) -> u64 {
        let free = self.measure().map_or(0, |(free, _)| free);
        free.saturating_sub(self.reserve_bytes / 2)
    }

    /// Whether the disk is so large that its reserve is not cut.
    pub fn has_largest_reserve(&self) -> bool {
        self.reserve_bytes >= RESERVE_MAX_BYTES
    }

    /// Whether space is short, or was since the store was opened: then a failed background write is
    /// put down to that.
    pub fn was_short(&self) -> bool {
        self.refused.load(Ordering::Relaxed) || !self.has_reserve()
    }

    /// The store was opened again.
    pub fn forget(&self) {
        self.refused.store(false, Ordering::Relaxed);
    }

    fn full(&self, free: u64) -> Error {
        Error::DiskFull(format!(
            "{}: {free} bytes free, {} are kept in reserve",
            self.folder.display(),
            self.reserve_bytes
        ))
    }

    /// Free and total bytes.
    fn measure(&self) -> Result<(u64, u64)> {
        if let Some(free) = &self.injected {
            let free = free();
            return Ok((free, free));
        }
        let stat = rustix::fs::statvfs(&self.folder)
            .map_err(|error| Error::Io(format!("{}: {error}", self.folder.display())))?;
        Ok((
            stat.f_bavail.saturating_mul(stat.f_frsize),
            stat.f_blocks.saturating_mul(stat.f_frsize),
        ))
    }
}
