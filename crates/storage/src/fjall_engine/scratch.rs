//! Files without a name in the data folder: the system frees them when they are closed, however the process ends.
//!
//! A large one is synced as it grows, although nothing of it has to last. Left alone, the system gathers gigabytes and writes them at
//! once; a sync of the log then takes over a second, and the leases on that disk end.

use super::io;
use crate::disk_space::DiskSpace;
use bytes::Bytes;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::env::ScratchFile;

/// Up to so many bytes a file need never reach the disk.
const UNSYNCED_BYTES: u64 = 32 << 20;
/// Between two syncs from there on: some ten milliseconds of a disk's time.
const STEP_BYTES: u64 = 4 << 20;
/// A file leaves one of so many parts of its size free: one without end fails while the writes of others still have room.
const SPARE_PARTS: u64 = 4;

pub(super) struct UnnamedFile {
    file: File,
    length: AtomicU64,
    folder: PathBuf,
    space: Arc<DiskSpace>,
}

impl UnnamedFile {
    pub(super) fn create(folder: &Path, space: Arc<DiskSpace>) -> crate::Result<Self> {
        Ok(UnnamedFile {
            file: tempfile::tempfile_in(folder).map_err(|error| io(folder, error))?,
            length: AtomicU64::new(0),
            folder: folder.to_owned(),
            space,
        })
    }
}

impl ScratchFile for UnnamedFile {
    fn append(&self, bytes: &[u8]) -> types::Result<u64> {
        let spare = self.length.load(Ordering::Relaxed) / SPARE_PARTS;
        self.space.check_room(bytes.len() as u64 + spare)?;
        let offset = self.length.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let written = self.file.write_all_at(bytes, offset);
        written.map_err(|error| io(&self.folder, error))?;
        let end = offset + bytes.len() as u64;
        if end >= UNSYNCED_BYTES && end / STEP_BYTES > offset / STEP_BYTES {
            let synced = self.file.sync_data();
            synced.map_err(|error| io(&self.folder, error))?;
        }
        Ok(offset)
    }

    fn read(&self, offset: u64, length: usize) -> types::Result<Bytes> {
        let mut bytes = vec![0; length];
        let read = self.file.read_exact_at(&mut bytes, offset);
        read.map_err(|error| io(&self.folder, error))?;
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_end_leaves_room_for_others() {
        let (folder, free) = (std::env::temp_dir(), Arc::new(AtomicU64::new(1100)));
        let seen = Arc::clone(&free);
        let measure = Arc::new(move || seen.load(Ordering::Relaxed));
        let space = Arc::new(DiskSpace::new(&folder, Some(100), Some(measure)).unwrap());
        let file = UnnamedFile::create(&folder, Arc::clone(&space)).unwrap();
        while file.append(&[0; 10]).is_ok() {
            free.fetch_sub(10, Ordering::Relaxed);
        }
        assert!(space.check_room(150).is_ok() && space.check_room(250).is_err());
    }
}
