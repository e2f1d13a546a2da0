//! Values in the order of time, whichever gateway asks (decision 49).
//!
//! Gateways ask the lease holder of a sequence's state row, which serves them from its reservation. Before each answer it looks
//! whether the row is still the version that it wrote. If not, there was a `setval`, or another node has reserved, and it drops
//! what it had left, and asks the other nodes to release theirs.
//!
//! # Why it is right
//! Reservations never overlap, so no value comes twice whichever nodes serve. A node gives values of a later reservation only once
//! that is committed, and a request that begins afterwards finds every earlier one outdated. So the lease only says where the look at
//! the row is cheap, and a gateway that gets no answer may serve itself.
//!
//! A statement of many rows takes many values at once, as a [`Batch`]. What it leaves of them goes back with its session's next request, if
//! nothing has happened to the sequence meanwhile: a client that is alone sees no gap.

use super::{Entry, MAX_ROWS_RESERVED, Position, Sequences, definition};
use crate::catalog::descriptor::Sequence;
use crate::catalog::store::sequence_key;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::{Result, Timestamp};

/// What a session asks of the node that serves a sequence.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Request {
    /// Values that the statement is about to use. With 0 the answer only says where the sequence stands.
    pub values: usize,
    /// How many a reservation is to have for this session, if one is needed.
    pub expected: usize,
    /// The session's last batch, which it does not use any more. It is sent only once.
    pub unused: Option<Batch>,
}

/// Values that follow each other, for one statement.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Batch {
    at: Position,
    left: u32,
    /// Tells it from all others: when its reservation was committed, and how many values that had left behind it.
    end: (u64, u32),
    /// Where the sequence stood then.
    last: Position,
}

impl Batch {
    /// `sequence` is the definition that it was asked for with.
    pub fn take(&mut self, sequence: &Sequence) -> Option<i64> {
        self.left = self.left.checked_sub(1)?;
        self.at = self.at.step(sequence).ok()?;
        Some(self.at.last)
    }

    /// As [`Sequences::state`].
    pub fn state(&self) -> (i64, bool) {
        (self.last.last, self.last.called)
    }
}

impl Sequences {
    /// Answers a request with at least one value, if it asks for any, and perhaps with fewer than that.
    /// `ask_to_release` is awaited first if another node may have a reservation.
    pub async fn serve(
        &self,
        sequence: &Arc<Sequence>,
        request: Request,
        ask_to_release: impl Future<Output = ()>,
    ) -> Result<Batch> {
        let entry = self.entry(sequence);
        let _writing = entry.writing.lock().await;
        let key = sequence_key(sequence.oid, sequence.generation);
        let written_at = self.coordinator.shards().newest_version(&key).await?;
        if entry.note_version(written_at, request.unused) {
            ask_to_release.await;
        }
        if request.values == 0 {
            let (last, called) = self.state(sequence).await?;
            let at = Position { last, called };
            return Ok(Batch {
                at,
                left: 0,
                end: (0, 0),
                last: at,
            });
        }
        loop {
            if let Some(batch) = entry.take_batch(sequence, request.values) {
                return Ok(batch);
            }
            self.reserve(&entry, sequence, request.expected, false)
                .await?;
        }
    }

    /// Another node has served this batch, so this one's reservation is over.
    pub fn note_served(&self, sequence: &Sequence, batch: &Batch) {
        let entry = self.entry(sequence);
        let mut state = entry.state.lock();
        (state.at, state.durable, state.left) = (Some(batch.last), None, 0);
        state.takes_back = false;
    }
}

impl Entry {
    /// Drops the reservation unless it wrote this version of the state row, and else takes back what is `unused`. Returns whether
    /// the version is news.
    fn note_version(&self, written_at: Option<Timestamp>, unused: Option<Batch>) -> bool {
        let mut state = self.state.lock();
        let takes_back = std::mem::take(&mut state.takes_back);
        if written_at != Some(state.reserved_at) {
            // Also if the row says the same again.
            (state.durable, state.left) = (None, 0);
            return std::mem::replace(&mut state.asked_for, written_at) != written_at;
        }
        let end = (state.reserved_at.0, state.left);
        if let Some(unused) = unused.filter(|it| takes_back && it.end == end) {
            state.at = Some(unused.at);
            state.left += unused.left;
        }
        false
    }

    fn take_batch(&self, sequence: &Sequence, values: usize) -> Option<Batch> {
        let mut state = self.state.lock();
        if state.left == 0 || state.definition != definition(sequence) {
            return None;
        }
        let (at, left) = (
            state.at?,
            state.left.min(values.min(MAX_ROWS_RESERVED) as u32),
        );
        let last = (0..left).try_fold(at, |at, _| at.step(sequence)).ok()?;
        state.at = Some(last);
        state.left -= left;
        state.takes_back = true;
        Some(Batch {
            at,
            left,
            end: (state.reserved_at.0, state.left),
            last,
        })
    }
}
