//! What commits have done to spans in some time: see [`txn::kv::Shards::history`].

use super::LocalShards;
use crate::prepared::Until;
use crate::replica::Replica;
use sharding::ShardId;
use std::sync::atomic::Ordering;
use storage::Engine;
use storage::mvcc::ChangeReader;
use txn::history::{HistoryPage, HistoryRequest, KeyChange};
use txn::kv::Span;
use txn::shard_server::{Answer, Failure};
use types::{Error, MaybeReady, Result, SqlState, Timestamp};

/// Keys that one page looks at, changed or not: some milliseconds.
const PAGE_KEYS: usize = 4096;
/// Bytes of one page; its last change may go beyond.
const PAGE_BYTES: usize = 1 << 20;

impl LocalShards {
    pub(super) fn read_history(
        &self,
        shard: ShardId,
        request: HistoryRequest,
    ) -> Answer<HistoryPage> {
        let Some((first, last)) = request.spans.first().zip(request.spans.last()) else {
            return MaybeReady::ready(Ok(HistoryPage::default()));
        };
        let (start, end) = (first.start.clone(), last.end.clone());
        let keys = (start.clone(), Some(end.clone()));
        let holds = move |replica: &Replica| replica.holds_span(&start, &end);
        let replica = match self.holder(shard, request.upto) {
            Ok(replica) if holds(&replica) => replica,
            Ok(replica) => return MaybeReady::ready(Err(self.mismatch(&replica))),
            Err(failure) => return MaybeReady::ready(Err(failure)),
        };
        if let Err(error) = self.keeps_history(request.after) {
            return MaybeReady::ready(Err(error.into()));
        }
        if request.after >= request.upto {
            return MaybeReady::ready(Ok(HistoryPage::default()));
        }
        let (shards, asked) = (self.clone(), request.clone());
        let read = move |replica: &Replica, engine: &dyn Engine| page(replica, engine, &request);
        let answer = self.read_at(replica, asked.upto, keys, Until::Applied, holds, read);
        // Again after the read: a sweep or the removal of a dropped table may have begun meanwhile.
        answer.map(move |page| -> std::result::Result<HistoryPage, Failure> {
            let page = page?;
            shards.keeps_history(asked.after)?;
            for span in &asked.spans {
                shards.not_cleared(&span.start, asked.after)?;
            }
            Ok(page)
        })
    }

    /// Versions are judged by their age as well as by this store's sweeps: a replica may be a copy from a store that swept sooner.
    fn keeps_history(&self, after: Timestamp) -> Result<()> {
        let ttl_millis = u64::try_from(self.gc_ttl.as_millis()).unwrap_or(u64::MAX);
        let now = Timestamp::from_millis(self.time.peek().millis());
        let swept = self.swept.load(Ordering::SeqCst);
        let since = now.minus_millis(ttl_millis).max(Timestamp(swept));
        match after >= since {
            true => Ok(()),
            false => Err(Error::new(
                SqlState::SNAPSHOT_TOO_OLD,
                "the position is older than the history that is kept",
            )
            .detail(format!(
                "It is {} s old; changes of the last {} s are kept.",
                now.millis().saturating_sub(after.millis()) / 1000,
                now.millis().saturating_sub(since.millis()) / 1000,
            ))
            .hint("Copy the tables again and go on from a new position. --gc-ttl says how long changes are kept.")),
        }
    }
}

/// One page, once no commit up to the request's end is in flight in its spans.
fn page(
    replica: &Replica,
    engine: &dyn Engine,
    request: &HistoryRequest,
) -> storage::Result<HistoryPage> {
    let time = (request.after, request.upto);
    let written = replica.written_between(time, &request.spans).map(joined);
    let snapshot = engine.snapshot();
    let mut reader = ChangeReader::new(&*snapshot, time, PAGE_KEYS, PAGE_BYTES);
    reader.newest_suffices = request.newest_suffices;
    let mut resume = None;
    for span in written.as_ref().unwrap_or(&request.spans) {
        let first_upto = match span.start == request.spans[0].start {
            true => request.first_upto,
            false => request.upto,
        };
        resume = reader.read(&span.start, &span.end, first_upto)?;
        if resume.is_some() {
            break;
        }
    }
    let changes = reader.changes.into_iter();
    let changes = changes.map(|(key, at, before, after)| KeyChange {
        key,
        at,
        before,
        after,
    });
    Ok(HistoryPage {
        changes: changes.collect(),
        resume,
    })
}

/// The same keys as spans that ascend and do not overlap.
fn joined(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_unstable();
    spans.dedup_by(|next, kept| {
        let overlaps = next.start < kept.end;
        if overlaps && next.end > kept.end {
            kept.end = next.end.clone();
        }
        overlaps
    });
    spans
}
