//! The object ids of temporary schemas, relations and constraints are used again (decision 64).
//!
//! A node keeps those that it has given in a queue, and looks at each again after a [`REST`]. An id is in use while the transaction or
//! session that took it lasts ([`Claim`]), or while the catalog has it. One that two looks in a row find unused goes to the next
//! temporary object of the same node. So it does not matter how the object went: by DROP, by a rollback, or with its session.
//!
//! Rows, their history, statistics and cached columns go by data ids, which are never used again, and plans go with their catalog.
//! The queue is in memory: what is in it when the node stops is not used again.

use super::descriptor::ObjectId;
use crate::instance::Instance;
use crate::monitor::Ask;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use types::Result;

/// Ids below this are given once, since clients may remember them. Most clusters never get so far.
pub const FIRST_REUSED_ID: ObjectId = 100_000_000;
/// Between two looks at an id: far longer than a commit with an unknown outcome, or a job whose table is gone, can last.
pub const REST: Duration = Duration::from_secs(3600);
/// Ids that are watched or free, at 24 bytes each: those of two rests at 290 a second.
const MAX_WATCHED: usize = 1 << 21;
/// Looks for one id. It takes two on average.
const MAX_LOOKS: usize = 256;

/// Keeps the ids that were taken with it in use, also while the committed catalog does not have them.
#[derive(Clone, Default)]
pub struct Claim(Arc<AtomicBool>);

impl Claim {
    /// Its holder makes a temporary object.
    pub(crate) fn note_use(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_used(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// One per instance.
#[derive(Default)]
pub(crate) struct TemporaryIds {
    /// The one that is due first is in front.
    watched: VecDeque<Watched>,
    free: VecDeque<ObjectId>,
}

struct Watched {
    id: ObjectId,
    claim: Weak<AtomicBool>,
    /// On the monotonic clock.
    looked_nanos: u64,
    was_unused: bool,
}

impl TemporaryIds {
    fn watch(&mut self, id: ObjectId, claim: &Claim, now_nanos: u64) {
        if id >= FIRST_REUSED_ID && self.watched.len() < MAX_WATCHED {
            self.watched.push_back(Watched {
                id,
                claim: Arc::downgrade(&claim.0),
                looked_nanos: now_nanos,
                was_unused: false,
            });
        }
    }

    fn take(&mut self, now_nanos: u64, exists: impl Fn(ObjectId) -> bool) -> Option<ObjectId> {
        let is_due = |it: &Watched| it.looked_nanos + REST.as_nanos() as u64 <= now_nanos;
        for _ in 0..MAX_LOOKS {
            if !self.watched.front().is_some_and(is_due) {
                break;
            }
            let mut due = self.watched.pop_front()?;
            let is_unused = due.claim.strong_count() == 0 && !exists(due.id);
            if is_unused && due.was_unused {
                self.free.push_back(due.id);
                continue;
            }
            (due.was_unused, due.looked_nanos) = (is_unused, now_nanos);
            self.watched.push_back(due);
        }
        self.free.pop_front()
    }
}

impl Instance {
    /// The id of a new temporary schema, or of a relation or a table's constraint in one. For a statement that has just brought the
    /// catalog up to date.
    pub(crate) async fn temporary_id(&self, claim: &Claim) -> Result<ObjectId> {
        let (now_nanos, catalog) = (self.env.clock.monotonic_nanos(), self.catalog.current());
        let free = (self.temporary_ids.lock()).take(now_nanos, |id| catalog.uses_id(id));
        let id = match free {
            Some(relation) => {
                self.report(Ask::ResetUsesOf { relation });
                relation
            }
            None => self.ids.object_id().await?,
        };
        claim.note_use();
        self.temporary_ids.lock().watch(id, claim, now_nanos);
        Ok(id)
    }
}
