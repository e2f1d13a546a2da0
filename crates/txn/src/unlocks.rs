//! Releases of locks at other nodes, for a session that waits until they have arrived (decision 98).
//!
//! A release is a message without an answer. A client that has heard of its ROLLBACK or `pg_advisory_unlock` may ask for the lock at a third node before
//! that message arrives, and NOWAIT, SKIP LOCKED or `pg_try_advisory_lock` would find it taken.
//!
//! So a session has the releases that its client may rely on noted ([`Shards::note_next_unlock`]), and waits for them before it asks for the next query.
//! To wait is to send the same message once more, as a call. The store cannot tell the second of the two from a message that comes late, and those do no harm (`rpc/holders.rs`).
//!
//! Commits release the rows that they write by themselves, and wait for nothing here.
//!
//! [`Shards::note_next_unlock`]: crate::kv::Shards::note_next_unlock

use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::VecDeque;
use types::MaybeReady;
use types::env::BoxFuture;

/// Releases that a session keeps to wait for. Of a statement that makes more, as a loop does, the earlier ones have long arrived.
const MAX_NOTED: usize = 64;

/// A release that was sent to another store. Its future ends when the store has carried it out, or has not answered in time.
pub type SentUnlock = Box<dyn FnOnce() -> BoxFuture<()> + Send>;

/// See the module. One per session.
#[derive(Default)]
pub struct Unlocks(Mutex<VecDeque<SentUnlock>>);

impl Unlocks {
    pub(crate) fn note(&self, sent: SentUnlock) {
        let mut noted = self.0.lock();
        if noted.len() == MAX_NOTED {
            noted.pop_front();
        }
        noted.push_back(sent);
    }

    /// Waits for those that were noted since the last call: a round trip, or a second if a store is silent.
    pub fn arrived(&self) -> MaybeReady<()> {
        let noted = std::mem::take(&mut *self.0.lock());
        if noted.is_empty() {
            return MaybeReady::ready(());
        }
        let all = join_all(noted.into_iter().map(|sent| sent()));
        MaybeReady::pending(async move { drop(all.await) })
    }
}
