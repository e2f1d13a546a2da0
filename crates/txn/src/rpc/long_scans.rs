//! Scans of many rows for another node's gateway, under overload.
//!
//! The answering end reads the first rows of a page where it answers everything else. If there are more, it reads the rest on the
//! threads for long work, so that point reads and heartbeats do not wait for it. There the scan may have to wait. So the asking
//! end counts its scans that are under way, and admission control takes them for busy threads.

use super::wire::{Outcome, Response};
use crate::kv::{ScanPage, ScanRequest};
use crate::shard_server::{Failure, ShardServer};
use futures::channel::oneshot;
use sharding::ShardId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use types::env::{Clock, Spawn};

/// So many rows are read in some ten microseconds.
pub(super) const SHORT_ROWS: usize = 128;
/// To encode and free more rows takes longer than to change threads.
const SHORT_ENCODED_ROWS: usize = 4 * SHORT_ROWS;
/// A peer that has answered a scan in this time is near. The time of scans at others goes into the network.
const NEAR_NANOS: u64 = 5_000_000;

/// Reads the page that [`ShardServer::scan`] would.
pub(super) async fn scan(
    shards: Arc<dyn ShardServer>,
    spawn: Arc<dyn Spawn>,
    shard: ShardId,
    mut request: ScanRequest,
) -> Result<ScanPage, Failure> {
    let first = ScanRequest {
        limit: SHORT_ROWS,
        ..request.clone()
    };
    let mut page = shards.scan(shard, first).await?;
    let bytes: usize = page.rows.iter().map(|row| row.0.len() + row.1.len()).sum();
    let goes_on = page.rows.len() == SHORT_ROWS && bytes < request.limit_bytes;
    match page.resume.clone().filter(|_| goes_on) {
        Some(resume) if request.reverse => request.span.end = resume,
        Some(resume) => request.span.start = resume,
        None => return Ok(page),
    }
    request.limit -= SHORT_ROWS;
    request.limit_bytes -= bytes;
    let room = request.limit_bytes;
    let (sender, rest) = oneshot::channel();
    let reading = async move {
        let _ = sender.send(shards.scan(shard, request).await);
    };
    spawn.compute(Box::pin(reading)).await;
    let rest = rest.await.map_err(|_| Failure::Unreachable(false))??;
    // Its first row comes however large it is, and is then left for the next page.
    let first = rest.rows.first();
    if first.is_none_or(|row| row.0.len() + row.1.len() <= room) {
        page.rows.extend(rest.rows);
        page.resume = rest.resume;
    }
    Ok(page)
}

/// Whether an answer is to be encoded on the threads for long work.
pub(super) fn is_long_to_encode(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(Response::Page(page)) if page.rows.len() > SHORT_ENCODED_ROWS)
}

/// The long scans that one peer has been asked for and has not answered.
#[derive(Default)]
pub(super) struct UnderWay {
    count: AtomicUsize,
    is_near: AtomicBool,
}

/// One of them, until this is dropped.
pub(super) struct Counted {
    all: Arc<UnderWay>,
    clock: Arc<dyn Clock>,
    since_nanos: u64,
}

impl UnderWay {
    pub fn begin(self: &Arc<Self>, clock: &Arc<dyn Clock>) -> Counted {
        self.count.fetch_add(1, Relaxed);
        Counted {
            all: Arc::clone(self),
            clock: Arc::clone(clock),
            since_nanos: clock.monotonic_nanos(),
        }
    }

    /// None, of a peer that is far.
    pub fn count(&self) -> usize {
        match self.is_near.load(Relaxed) {
            true => self.count.load(Relaxed),
            false => 0,
        }
    }
}

impl Counted {
    pub fn answered(self) {
        if self.clock.monotonic_nanos() - self.since_nanos < NEAR_NANOS {
            self.all.is_near.store(true, Relaxed);
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.all.count.fetch_sub(1, Relaxed);
    }
}
