//! The writes of a large transaction go to their shards, part by part, before it is committed.
//!
//! Each part is an entry of a shard's log among those of other transactions, and counts for nothing yet (`shard::provisional`).
//! The commit is then one over several shards (`over_shards`), also where there is only one: in place of its writes each shard
//! is told how many parts it must have. Shards may be split meanwhile; they take their parts along.

use super::asking::{Shared, Target};
use super::commit::locks_lost;
use super::locks::touch_of;
use super::search::Search;
use crate::kv::{Key, Span, Staged, TxnId};
use crate::layout::Layout;
use crate::overlay::Overlay;
use crate::part::{Part, PartBuilder};
use crate::shard_server::{Failure, Fate};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use types::Result;

/// Parts of one transaction on their way: with more of them other commits would wait longer, with fewer the disk and the
/// network would.
const PARTS_IN_FLIGHT: usize = 4;
/// Parts that a gateway leaves to the shards without waiting for them: a few seconds of their work.
const UNRESOLVED_PARTS: u64 = 512;
/// Between two questions whether a shard has resolved all parts.
const RESOLVED_PAUSE: Duration = Duration::from_millis(50);
/// How often the shares are worked out while shards keep changing. One that is too wide after that is prepared piece by piece, which
/// takes a round for each.
const SHARES_ATTEMPTS: usize = 8;

impl Shared {
    /// See [`crate::kv::Shards::stage`].
    pub(super) async fn stage(
        self: Arc<Self>,
        txn: TxnId,
        writes: Overlay,
        part_bytes: usize,
    ) -> Result<Vec<Staged>> {
        let numbers = AtomicU64::new(0);
        let (mut scan, mut builder) = (writes.scan(), PartBuilder::new(part_bytes));
        let mut made = VecDeque::new();
        let mut next_part = || -> Result<Option<Part>> {
            while made.is_empty()
                && scan.next_some(|key, value| made.extend(builder.add(key, value)))?
            {}
            Ok(made.pop_front().or_else(|| builder.finish()))
        };
        let mut in_flight = FuturesUnordered::new();
        let mut headers = Vec::new();
        while let Some(part) = next_part()? {
            in_flight.push(self.stage_part(txn, part, &numbers));
            // Polled either way, so that the part travels while the next one is made.
            let done = match in_flight.len() >= PARTS_IN_FLIGHT {
                true => in_flight.next().await,
                false => in_flight.next().now_or_never().flatten(),
            };
            headers.extend(done.transpose()?.unwrap_or_default());
            self.env.spawn.make_way().await;
        }
        while let Some(done) = in_flight.next().await {
            headers.extend(done?);
        }
        let layout = Layout::new(writes, headers);
        let mut shares = self.staged_shares(&layout)?;
        for _ in 0..SHARES_ATTEMPTS {
            // The first shards were last heard of long ago. One that was split since says so when it is asked.
            for key in shares.iter().flat_map(|share| [&share.first, &share.last]) {
                self.fate(txn, key).await?;
            }
            let known = std::mem::replace(&mut shares, self.staged_shares(&layout)?);
            if known == shares {
                break;
            }
        }
        Ok(shares)
    }

    /// Returns the headers of what was staged: a part is cut where a shard ends.
    ///
    /// A part without an answer may be in the log. It is sent again only whole and under the same number, so that it counts once.
    async fn stage_part(
        self: &Arc<Self>,
        txn: TxnId,
        part: Part,
        numbers: &AtomicU64,
    ) -> Result<Vec<Part>> {
        let (mut left, mut headers) = (vec![part], Vec::new());
        let mut search = Search::new(self.patience);
        let mut unanswered = None;
        while let Some(part) = left.pop() {
            let asked = self
                .find(&Target::At(part.first.clone()), &mut search)
                .await?;
            if let Some(end) = asked.shard.end.as_ref().filter(|end| **end <= part.last) {
                if unanswered.is_some() {
                    return Err(locks_lost("A shard was split while its writes were sent."));
                }
                left.extend(part.split(end)?.into_iter().flatten());
                search.learned();
                continue;
            }
            self.note_asked(txn, touch_of(&asked));
            let number = unanswered.unwrap_or_else(|| numbers.fetch_add(1, Ordering::Relaxed));
            let server = self.server(asked.store);
            match server
                .stage(asked.shard.id, txn, number, part.clone())
                .await
            {
                Ok(()) => {
                    self.router.load().believe(asked.shard.id, asked.store);
                    headers.push(part.header());
                    unanswered = None;
                    search = Search::new(self.patience);
                }
                Err(failure) => {
                    if failure == Failure::Unreachable(true) {
                        unanswered = Some(number);
                    }
                    self.learn_from(failure, &asked, &mut search)?;
                    left.push(part);
                }
            }
        }
        Ok(headers)
    }

    /// What each shard has, by the map as it is now.
    fn staged_shares(&self, layout: &Layout) -> Result<Vec<Staged>> {
        let Some(all) = layout.span() else {
            return Ok(Vec::new());
        };
        let mut shares = Vec::new();
        for route in self.router.load().overlapping(&all.start, Some(&all.end)) {
            shares.extend(layout.within(&Span {
                start: route.shard.start.clone(),
                end: route.shard.end.as_ref().unwrap_or(&all.end).clone(),
            })?);
        }
        Ok(shares)
    }

    /// See [`crate::kv::Shards::resolved`].
    pub(super) async fn resolved(self: Arc<Self>, txn: TxnId, staged: Vec<Staged>) {
        let parts = staged.iter().map(|share| share.parts).sum();
        let unresolved = self.unresolved_parts.fetch_add(parts, Ordering::Relaxed) + parts;
        let (done, resolved) = futures::channel::oneshot::channel();
        let shared = Arc::clone(&self);
        // Without the layout, which has all writes.
        let lasts = Vec::from_iter(staged.into_iter().map(|share| share.last));
        let watch = async move {
            for last in lasts {
                while let Ok(Fate::Prepared(_)) = shared.fate(txn, &last).await {
                    shared.env.clock.sleep(RESOLVED_PAUSE).await;
                }
            }
            shared.unresolved_parts.fetch_sub(parts, Ordering::Relaxed);
            let _ = done.send(());
        };
        self.env.spawn.spawn("resolving", Box::pin(watch));
        if unresolved > UNRESOLVED_PARTS {
            let _ = resolved.await;
        }
    }

    async fn fate(self: &Arc<Self>, txn: TxnId, key: &Key) -> Result<Fate> {
        let asking = Arc::clone(self).ask(Target::At(key.clone()), None, |server, asked| {
            server.inquire(asked.shard.id, txn, key, false)
        });
        asking.await
    }
}
