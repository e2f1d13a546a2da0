//! A replica that follows its lease holder, so that it can answer reads: see [`crate::standing`].

use super::Replica;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use txn::kv::Span;
use txn::near::{Closing, FollowRequest};
use types::{StoreId, Timestamp};

/// A replica follows for so long after its last read, and keeps the standing lease of a table for so long after that table's.
const IDLE_MILLIS: u64 = 60_000;
/// Answers that wait for entries of the log. A replica that lacks more drops the newer ones.
const WAITING_ANSWERS: usize = 8;
/// Standing leases of one replica. Further tables are read at the lease holder.
const MOST_TABLES: usize = 1024;

#[derive(Default)]
pub(super) struct Following {
    /// A task asks the lease holder.
    is_asking: bool,
    /// That task has had an answer, or has given up its first question.
    is_warm: bool,
    last_read: Timestamp,
    /// The tables that are read, and when last.
    wanted: BTreeMap<Span, Timestamp>,
    /// Up to where the log is applied; 0 while the rows are not whole.
    applied: u64,
    /// The newest commit among that.
    newest: Timestamp,
    /// The highest index that a reader has waited for.
    awaited: u64,
    waiting: VecDeque<Closing>,
    /// The last answer that counts.
    held: Closing,
}

impl Replica {
    /// The effects of the log up to here are in the engine, and are about to be shown.
    pub fn written_up_to(&self, index: u64) {
        self.written_index.fetch_max(index, Ordering::SeqCst);
    }

    /// The log is applied up to `index`, with commits up to `newest`. `None`: the rows are not whole.
    pub fn applied_up_to(&self, index: Option<u64>, newest: Timestamp) {
        let mut following = self.following.lock();
        if following.applied < following.awaited {
            self.closed_rose.notify_waiters();
        }
        following.applied = index.unwrap_or(0);
        following.newest = newest;
        self.take_answers(&mut following);
    }

    /// Whether a reader may be waiting for entries to be applied.
    pub fn is_awaited(&self) -> bool {
        let following = self.following.lock();
        following.applied < following.awaited
    }

    /// Takes a single answer of the lease holder, without standing leases.
    pub(super) async fn close_when_applied(&self, closing: &Closing) {
        // 0 stands for rows that are not whole.
        let index = closing.index.max(1);
        loop {
            let applied_more = self.closed_rose.notified();
            let is_first = {
                let mut following = self.following.lock();
                if following.applied >= index {
                    self.closed_at.fetch_max(closing.closed.0, Ordering::SeqCst);
                    return;
                }
                let is_first = following.applied >= following.awaited;
                following.awaited = following.awaited.max(index);
                is_first
            };
            if is_first {
                (self.shared.store_loop).hurry_follower(self.shard, self.shared.store);
            }
            applied_more.await;
        }
    }

    /// Whether the rows are whole, and have the log up to `index`.
    pub fn has_applied(&self, index: u64) -> bool {
        self.following.lock().applied >= index
    }

    /// A client reads here, perhaps these global tables. `true`: the caller has to start the task that follows.
    pub(crate) fn note_read<'t>(&self, tables: impl Iterator<Item = &'t Span>) -> bool {
        let now = self.shared.time.peek();
        let mut following = self.following.lock();
        following.last_read = now;
        for table in tables {
            if let Some(read) = following.wanted.get_mut(table) {
                *read = now;
            } else if following.wanted.len() < MOST_TABLES {
                following.wanted.insert(table.clone(), now);
            }
        }
        !std::mem::replace(&mut following.is_asking, true)
    }

    /// What to ask next, and whom. `None`: the task has to end.
    pub(crate) fn next_question(&self) -> Option<(Option<StoreId>, FollowRequest)> {
        let is_closed = self.state.lock().closed.is_some();
        let idle = self.shared.time.peek().minus_millis(IDLE_MILLIS);
        let mut following = self.following.lock();
        following.wanted.retain(|_, read| *read >= idle);
        if is_closed || following.last_read < idle {
            (following.is_asking, following.is_warm) = (false, false);
            return None;
        }
        let request = FollowRequest {
            generation: self.descriptor.load().generation,
            tables: following.wanted.keys().cloned().collect(),
        };
        let holder = self.leader().filter(|store| *store != self.shared.store);
        Some((holder, request))
    }

    pub(crate) fn answered(&self, closing: Option<Closing>) {
        let mut following = self.following.lock();
        following.is_warm = true;
        if following.waiting.len() < WAITING_ANSWERS {
            following.waiting.extend(closing);
        }
        self.take_answers(&mut following);
        self.closed_rose.notify_waiters();
    }

    fn take_answers(&self, following: &mut Following) {
        let applied = following.applied;
        let is_applied = |closing: &mut Closing| applied > 0 && closing.index <= applied;
        while let Some(closing) = following.waiting.pop_front_if(is_applied) {
            self.closed_at.fetch_max(closing.closed.0, Ordering::SeqCst);
            following.held = closing;
            self.closed_rose.notify_waiters();
        }
    }

    /// The closed timestamp, once there was time to ask for a new one.
    pub(crate) fn warm_closed_at(&self) -> Option<Timestamp> {
        self.following.lock().is_warm.then(|| self.closed_at())
    }

    /// Whether commits into this shard are announced here and not closed yet.
    pub(crate) fn awaits_commits(&self) -> bool {
        let following = self.following.lock();
        let (held, announced) = (&following.held, self.shared.announced.lock());
        let mut tables = held.tables.iter();
        tables.any(|table| announced.is_open(held.closed, &table.start, Some(&table.end)))
    }

    /// If a standing lease lets this replica answer as of `at` for a key, or the keys from one to below another: its newest commit.
    pub(crate) fn stands_for(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: Timestamp,
    ) -> Option<Timestamp> {
        let following = self.following.lock();
        let held = &following.held;
        let holds = |table: &Span| match end {
            Some(end) => &table.start[..] <= start && end <= &table.end[..],
            None => &table.start[..] <= start && start < &table.end[..],
        };
        let is_here = end.map_or_else(|| self.holds_key(start), |end| self.holds_span(start, end));
        if at > held.until || !is_here || !held.tables.iter().any(holds) {
            return None;
        }
        self.shared.time.observe(at);
        let announced = self.shared.announced.lock();
        (!announced.may_write(held.closed, start, end)).then_some(following.newest)
    }

    /// What is here is about to go, or worth nothing.
    pub(super) fn stop_following(&self) {
        let mut following = self.following.lock();
        following.applied = 0;
        following.waiting.clear();
        following.held = Closing::default();
        self.closed_at.store(0, Ordering::SeqCst);
    }
}
