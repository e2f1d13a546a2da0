//! A replica without the lease catches up for a query of its own node, by one closed timestamp: see decision 65.

use super::Replica;
use futures::future::{Either, select};
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;
use storage::mvcc::Page;
use txn::DeadHead;
use txn::kv::{Key, Span};
use txn::near::FollowRequest;
use txn::shard_server::{Failure, ShardServer};
use types::env::Clock;
use types::{StoreId, Timestamp};

/// Before it asks again because commits were in flight: a round of the log at first, then twice as long each time.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// Beyond this its lease holder is silent, or it is far behind, or a large commit is open.
const PATIENCE: Duration = Duration::from_millis(500);
/// For so long queries then do not wait for it.
const STALLED_MILLIS: u64 = 5_000;
/// To pass so many deleted rows for each one that is found takes longer than to ask the lease holder, which follows dead heads from
/// snapshot to snapshot.
const LONG_HEAD_ROWS: usize = 512;
/// For so long queries then read there.
const LONG_HEAD_MILLIS: u64 = 30_000;
/// Enough for the scans of the queries that run at a time.
const MOST_HEADS: usize = 64;

#[derive(Default)]
pub(super) struct CatchingUp {
    not_before: Timestamp,
    /// Each only for its own snapshot, the newest last.
    heads: VecDeque<DeadHead>,
}

impl Replica {
    /// The lease holder that it would ask, unless catching up does not pay at present.
    pub(crate) fn holder_to_catch_up_with(&self) -> Option<StoreId> {
        let pays = self.shared.time.peek() >= self.catching_up.lock().not_before;
        self.leader().filter(|it| pays && *it != self.shared.store)
    }

    /// Ends when `at` is closed here, or after [`PATIENCE`].
    pub(crate) async fn catch_up(
        &self,
        at: Timestamp,
        holder: &dyn ShardServer,
        clock: &dyn Clock,
    ) {
        match select(
            pin!(self.close_up_to(at, holder, clock)),
            clock.sleep(PATIENCE),
        )
        .await
        {
            Either::Left((Ok(()), _)) => self.shared.metrics.catch_ups.increment(1),
            // The lease has moved, or the shard has changed.
            Either::Left((Err(_), _)) => {}
            Either::Right(_) => self.put_off_catching_up(STALLED_MILLIS),
        }
    }

    async fn close_up_to(
        &self,
        at: Timestamp,
        holder: &dyn ShardServer,
        clock: &dyn Clock,
    ) -> Result<(), Failure> {
        let mut pause = FIRST_PAUSE;
        while self.closed_at() < at {
            let request = FollowRequest {
                generation: self.descriptor().generation,
                tables: Vec::new(),
            };
            let closing = holder
                .follow(self.shard, self.shared.store, request)
                .await?;
            if closing.closed >= at {
                self.close_when_applied(&closing).await;
            } else {
                clock.sleep(pause).await;
                pause *= 2;
            }
        }
        Ok(())
    }

    fn put_off_catching_up(&self, millis: u64) {
        self.catching_up.lock().not_before = self.shared.time.peek().plus_millis(millis);
    }

    /// Where a scan as of a closed timestamp may begin, by what an earlier one has found.
    pub(super) fn skip_closed_head(&self, span: &Span, at: Timestamp) -> Option<Key> {
        let heads = &self.catching_up.lock().heads;
        let is_its = |it: &&DeadHead| it.at == at && it.span.start == span.start;
        let head = heads.iter().rfind(is_its)?;
        Some(Ord::min(&head.span.end, &span.end).clone())
    }

    /// After the scan that has found it before this page.
    pub(super) fn note_closed_head(&self, head: DeadHead, page: &Page) {
        // Otherwise rows may have been taken away meanwhile.
        if head.at > self.closed_at() || !self.holds_span(&head.span.start, &head.span.end) {
            return;
        }
        if page.deleted > LONG_HEAD_ROWS * (1 + page.rows.len()) {
            self.put_off_catching_up(LONG_HEAD_MILLIS);
        }
        let heads = &mut self.catching_up.lock().heads;
        if heads.len() == MOST_HEADS {
            heads.pop_front();
        }
        heads.push_back(head);
    }
}
