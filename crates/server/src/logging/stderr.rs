//! Lines are logged by the threads that serve sessions and leases. So where stderr is a pipe or a terminal that is not being read,
//! lines are lost instead of waited for. A file loses none, also not the last ones before a crash, as it would behind a queue.

use std::io::{self, Write};

/// How long the first line waits that finds no room, in milliseconds: far less than a lease lasts.
const PATIENCE_MILLIS: i32 = 200;

#[derive(Default)]
pub(super) struct Lossy {
    /// The last line was lost, so the next one does not wait.
    is_stalled: bool,
    /// The end of the last line that was begun is missing.
    is_cut: bool,
}

impl Write for Lossy {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let ending = self.is_cut.then_some(&b"\n"[..]);
        // A pipe that has room takes so much without blocking.
        for piece in ending.into_iter().chain(line.chunks(libc::PIPE_BUF)) {
            self.is_stalled = !has_room(if self.is_stalled { 0 } else { PATIENCE_MILLIS });
            if self.is_stalled {
                metrics::counter!(crate::metrics::LOST_LINES).increment(1);
                break;
            }
            io::stderr().write_all(piece)?;
            self.is_cut = !piece.ends_with(b"\n");
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Also `true` if a write would fail at once.
#[expect(
    unsafe_code,
    reason = "the standard library cannot ask whether a write would block"
)]
fn has_room(within_millis: i32) -> bool {
    let mut asked = libc::pollfd {
        fd: libc::STDERR_FILENO,
        events: libc::POLLOUT,
        revents: 0,
    };
    // SAFETY: it writes only `asked`, which is one element.
    unsafe { libc::poll(&raw mut asked, 1, within_millis) > 0 }
}
