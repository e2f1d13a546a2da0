//! Zeros ahead of the journal's end, so that a sync writes no block map.
//!
//! fjall makes a journal as a file of 64 MiB without blocks. A sync that covers a new block must then write the file's
//! block map too: on ext4 it took 273 µs instead of 148. PostgreSQL fills its log files with zeros for the same reason.
//! Here it is done piece by piece and only among small batches, since a load would write everything twice for nothing.
//!
//! **Guarantee:** the file's contents do not change. Zeros are written only over what was just read as zeros, and the caller
//! keeps all other writes away meanwhile. So a failure does no harm, and is not reported.

use rustix::fs::{SeekFrom, seek};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Written at once. The next sync takes some tenths of a millisecond longer.
const PIECE_BYTES: usize = 512 << 10;
/// The next piece is written when less than this is left.
const MARGIN_BYTES: u64 = 1 << 20;
/// Bytes of batches between two looks at the file, and while the zeros are not far ahead. A look takes five system calls, and the
/// wake of a thread where a worker writes the log. Small batches take up to twice their bytes in the journal.
const LOOK_EVERY_BYTES: u64 = 256 << 10;
const EARLY_LOOK_EVERY_BYTES: u64 = 32 << 10;
/// A batch of this size is part of a load.
const LOAD_BYTES: u64 = 16 << 10;
/// Read to tell whether the journal has come so far. If its own bytes there are all zeros, a piece comes late.
const PROBE_BYTES: usize = 512;

#[derive(Default)]
pub struct Prefill {
    journal: u64,
    /// Its file has blocks up to here.
    filled_bytes: u64,
    unseen_bytes: u64,
    /// The last look found the zeros well ahead of the end.
    is_ahead: bool,
}

impl Prefill {
    /// Counts a batch, and says whether it is time for [`Prefill::fill`].
    pub fn is_due(&mut self, batch_bytes: u64) -> bool {
        if batch_bytes < LOAD_BYTES {
            self.unseen_bytes += batch_bytes;
        }
        self.unseen_bytes >= self.look_every_bytes()
    }

    /// The same for a caller that has time now, and so spares a commit the wait.
    pub fn is_nearly_due(&self) -> bool {
        self.unseen_bytes >= self.look_every_bytes() / 8 * 7
    }

    fn look_every_bytes(&self) -> u64 {
        match self.is_ahead {
            true => LOOK_EVERY_BYTES,
            false => EARLY_LOOK_EVERY_BYTES,
        }
    }

    /// It is not due until more batches have come, whatever becomes of [`Prefill::fill`].
    pub fn note_look(&mut self) {
        self.unseen_bytes = 0;
    }

    /// Writes a piece of zeros if the journal's end is near the last one's. Nothing else may write the file meanwhile.
    pub fn fill(&mut self, store: &Path, journal: u64) -> io::Result<()> {
        if self.journal != journal {
            (self.journal, self.filled_bytes) = (journal, 0);
        }
        // Not kept open: fjall removes journals, and their space must be free then.
        let path = store.join(format!("{journal}.jnl"));
        let mut options = OpenOptions::new();
        // A new time of access is one more block for the next sync, where the file system has no journal.
        #[cfg(target_os = "linux")]
        std::os::unix::fs::OpenOptionsExt::custom_flags(&mut options, libc::O_NOATIME);
        let file = &options.read(true).write(true).open(path)?;
        let hole = seek(file, SeekFrom::Hole(self.filled_bytes))?;
        self.filled_bytes = hole;
        let has_left = |bytes: u64| match hole.checked_sub(bytes) {
            Some(offset) => is_zero(file, offset, &mut [0; PROBE_BYTES]),
            None => Ok(false),
        };
        self.is_ahead = true;
        if has_left(MARGIN_BYTES)? || hole + PIECE_BYTES as u64 > file.metadata()?.len() {
            return Ok(());
        }
        self.is_ahead = has_left(MARGIN_BYTES / 4)?;
        let mut piece = vec![0; PIECE_BYTES];
        if is_zero(file, hole, &mut piece)? {
            file.write_all_at(&piece, hole)?;
        }
        Ok(())
    }
}

/// An error if the file ends before the buffer is full.
fn is_zero(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<bool> {
    file.read_exact_at(buffer, offset)?;
    Ok(buffer.iter().fold(0, |all, byte| all | byte) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_stay_ahead_of_the_end_and_contents_stay() {
        const LENGTH: usize = 6 << 20;
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("7.jnl");
        let file = File::create(&path).expect("a file");
        file.set_len(LENGTH as u64).expect("a length");
        let (mut prefill, mut contents) = (Prefill::default(), Vec::new());
        for batch in (1..=250)
            .cycle()
            .map(|byte| [byte; 3000])
            .take(LENGTH / 3000)
        {
            if prefill.is_due(batch.len() as u64) {
                prefill.note_look();
                let end = contents.len();
                let filled = prefill.fill(folder.path(), 7);
                if end + 4 * PIECE_BYTES < LENGTH {
                    filled.expect("zeros");
                    let hole = seek(&file, SeekFrom::Hole(0)).expect("a hole");
                    let needed = 2 * prefill.look_every_bytes();
                    assert!(hole > end as u64 + needed, "{hole} at {end}");
                }
            }
            file.write_all_at(&batch, contents.len() as u64)
                .expect("a write");
            contents.extend(batch);
        }
        contents.resize(LENGTH, 0);
        assert!(std::fs::read(path).expect("the file") == contents);
    }
}
