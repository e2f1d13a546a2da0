//! Proposals that no client waits for (decisions 42 and 59).
//!
//! One costs least with the next proposal of its shard, whose messages and syncs it shares. After two ticks it goes with that of
//! any shard, and after three alone.
//!
//! **Guarantee:** the proposals of a shard keep their order.

use shard::Proposal;
use sharding::ShardId;
use std::collections::VecDeque;
use std::time::Duration;

/// Three of them are a small part of the second after which shards take a gateway for lost.
pub(super) const TICK: Duration = Duration::from_millis(30);
const TICKS_FOR_OWN_SHARD: u8 = 2;
const MOST_TICKS: u8 = 3;
/// Each proposal looks through them. More than so many go with the next one.
const MOST_PROPOSALS: usize = 64;

/// See the module. Oldest first, each with the ticks that it has waited.
#[derive(Default)]
pub(super) struct Deferred(Vec<(Proposal, u8)>);

impl Deferred {
    pub(super) fn add(&mut self, proposal: Proposal) {
        self.0.push((proposal, 0));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A proposal of this shard is about to be queued.
    pub(super) fn release_before(&mut self, shard: ShardId, queue: &mut VecDeque<Proposal>) {
        let are_many = self.0.len() > MOST_PROPOSALS;
        let released = self.0.extract_if(.., |(proposal, ticks)| {
            are_many || proposal.shard == shard || *ticks >= TICKS_FOR_OWN_SHARD
        });
        queue.extend(released.map(|(proposal, _)| proposal));
    }

    pub(super) fn release_all(&mut self, queue: &mut VecDeque<Proposal>) {
        queue.extend(self.0.drain(..).map(|(proposal, _)| proposal));
    }

    /// `true`: the oldest has waited long enough, and all are released.
    pub(super) fn tick(&mut self, queue: &mut VecDeque<Proposal>) -> bool {
        self.0.iter_mut().for_each(|(_, ticks)| *ticks += 1);
        let is_due = self.0.first().is_some_and(|it| it.1 >= MOST_TICKS);
        if is_due {
            self.release_all(queue);
        }
        is_due
    }
}
