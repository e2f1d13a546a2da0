//! Whether the session that runs on this thread has the node to itself: a migration, a script, a test suite.
//!
//! It has if the node is connected to no other node, and no other session has run during its last [`LONE_POLLS`] polls. That is a
//! guess about the near future, and nothing but speed depends on it (`shared_loop`, `wire::pauses`).

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Two for each statement that commits. Sessions that work side by side take turns far more often.
const LONE_POLLS: usize = 16;

/// The session that was polled last, and how often in a row, up to [`LONE_POLLS`].
static LAST: AtomicUsize = AtomicUsize::new(0);
static POLLS: AtomicUsize = AtomicUsize::new(0);
static PEER_CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// See the module.
pub fn is_running() -> bool {
    IS_RUNNING.get()
}

/// Polls a session. `session` tells it from the others.
pub fn poll<T>(session: usize, poll: impl FnOnce() -> T) -> T {
    let is_lone = note(session) && PEER_CONNECTIONS.load(Relaxed) == 0;
    IS_RUNNING.set(is_lone);
    let polled = poll();
    IS_RUNNING.set(false);
    polled
}

fn note(session: usize) -> bool {
    if LAST.load(Relaxed) != session {
        LAST.store(session, Relaxed);
        POLLS.store(0, Relaxed);
        return false;
    }
    POLLS.load(Relaxed) >= LONE_POLLS || POLLS.fetch_add(1, Relaxed) >= LONE_POLLS
}

/// To be kept while a connection to another node lasts. Messages of a turn on a worker would wait for its sync.
pub struct PeerConnection(());

impl PeerConnection {
    pub fn begin() -> Self {
        PEER_CONNECTIONS.fetch_add(1, Relaxed);
        PeerConnection(())
    }
}

impl Drop for PeerConnection {
    fn drop(&mut self) {
        PEER_CONNECTIONS.fetch_sub(1, Relaxed);
    }
}
