//! A replica without the lease catches up for a query of its own node, by one closed timestamp: see decision 65.

use super::Replica;
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;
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

#[derive(Default)]
pub(super) struct CatchingUp {
    not_before: Timestamp,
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
            Either::Right(_) => {
                self.catching_up.lock().not_before =
                    self.shared.time.peek().plus_millis(STALLED_MILLIS);
            }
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
}
