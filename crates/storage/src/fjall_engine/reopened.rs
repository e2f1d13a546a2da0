//! A journal that fjall has recovered gets the form of a new one: a long file that is written at a position.
//!
//! fjall 3.1 cuts it behind its last batch and opens it for appending (`findings/fjall-reopened-journal-grows.sh`). Each sync would then
//! write the file's size too, and take about twice as long, for the first 64 MB after every start. fjall has no call that
//! begins another journal, so this changes the descriptor that it writes with. That needs Linux's `/proc`.
//!
//! **Guarantee:** the next batch follows the last one, whichever step fails. The position is set before appending is turned off, and
//! the file grows only afterwards.

use super::folder::open_journals;
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::fd::{FromRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The length of a new journal of fjall.
const NEW_BYTES: u64 = 64 << 20;
/// fjall is about to begin another one anyway, perhaps in the background.
const NEARLY_FULL_BYTES: u64 = 60 << 20;

/// To be called before the first write of the open store. `journal` is its newest one.
pub fn lengthen(store: &Path, journal: &File) -> io::Result<()> {
    let journal = journal.metadata()?;
    if journal.len() >= NEARLY_FULL_BYTES {
        return Ok(());
    }
    for mut file in open_journals(store)?.into_iter().filter_map(duplicate) {
        let (found, flags) = (file.metadata()?, fcntl_getfl(&file)?);
        let is_same = (found.dev(), found.ino()) == (journal.dev(), journal.ino());
        if is_same && flags.contains(OFlags::APPEND) {
            file.seek(SeekFrom::End(0))?;
            fcntl_setfl(&file, flags - OFlags::APPEND)?;
            return file.set_len(NEW_BYTES);
        }
    }
    Ok(())
}

/// A descriptor that shares position and flags with this one. `None`: it is closed by now.
#[expect(unsafe_code, reason = "the descriptor is known only by its number")]
fn duplicate(descriptor: RawFd) -> Option<File> {
    // SAFETY: the call takes no pointers, and fails for a number that is not open.
    let copy = unsafe { libc::fcntl(descriptor, libc::F_DUPFD_CLOEXEC, 0) };
    // SAFETY: it is open, and has no other owner.
    (copy >= 0).then(|| unsafe { File::from_raw_fd(copy) })
}
