//! Large transactions are resolved no faster than all replicas store them.
//!
//! An entry that resolves parts is short, and has each replica write megabytes. A replica that did so in its loop would keep other
//! commits and heartbeats waiting, which costs the store its leases; and the slowest follower would fall out of the log and need a copy of
//! the whole shard. So the leader holds such an entry back until all replicas have made its tables ([`super::drafting`]), and other
//! proposals pass. Where in the log it stands does not matter: its keys wait for it either way.

use super::LogWriter;
use super::drafting;
use crate::inbox::Request;
use futures::channel::oneshot;
use futures::future::{Either, FutureExt};
use shard::{Command, Proposal, Resolve};
use sharding::ShardId;
use std::sync::Arc;
use std::time::Duration;
use types::StoreId;

/// The longest wait for drafts, and for those of other stores while statements wait for the rows.
pub(super) const MOST_HOLD: Duration = Duration::from_secs(10);
const MOST_HOLD_OF_WANTED: Duration = Duration::from_secs(1);
/// Between two looks at an engine that lags, and at the clock.
pub(super) const HOLD_PAUSE: Duration = Duration::from_millis(50);
/// Shards for which one leader has drafts made at a time. Each takes a thread at each replica.
const MOST_DRAFTING: usize = 2;

/// A proposal to resolve parts.
pub(super) struct Held {
    proposal: Proposal,
    asked: Option<Asked>,
}

/// The stores that were asked for its drafts.
struct Asked {
    /// By the monotonic clock.
    since_nanos: u64,
    /// Each with what is cancelled when it has answered.
    stores: Vec<(StoreId, oneshot::Receiver<()>)>,
}

impl LogWriter {
    /// What is to be proposed now, of these and of those that were held back.
    pub(super) fn pace(&mut self, mut proposals: Vec<Proposal>) -> Vec<Proposal> {
        let new = proposals.extract_if(.., |it| matches!(it.command, Command::Resolve(_)));
        self.held.extend(new.map(|proposal| Held {
            proposal,
            asked: None,
        }));
        if self.held.is_empty() {
            return proposals;
        }
        let now = self.env.clock.monotonic_nanos();
        let due = self.held.extract_if(.., |held| {
            let member = self.members.get(&held.proposal.shard);
            let Some(member) = member.filter(|member| member.takes(&held.proposal)) else {
                // To be refused.
                return true;
            };
            let Some(asked) = &mut held.asked else {
                return false;
            };
            let waited = Duration::from_nanos(now - asked.since_nanos);
            let is_overdue = waited >= MOST_HOLD_OF_WANTED && member.replica.has_wanted_parts();
            asked.stores.retain_mut(|(store, answer)| {
                // A store that is late or silent makes its draft when it comes to the entry.
                let counts = *store == self.store
                    || (!is_overdue && self.liveness.supports(*store).is_some());
                counts && answer.try_recv().is_ok()
            });
            asked.stores.is_empty() || waited >= MOST_HOLD
        });
        proposals.extend(due.map(|held| held.proposal));
        while let Some((place, shard, resolve)) = self.next_to_draft() {
            let descriptor = &self.members[&shard].record.descriptor;
            let stores = descriptor.replicas.iter().map(|replica| replica.store);
            let ask = |store| (store, self.ask_for_draft(store, shard, &resolve));
            self.held[place].asked = Some(Asked {
                since_nanos: now,
                stores: stores.map(ask).collect(),
            });
            if let Some(member) = self.members.get_mut(&shard) {
                // Followers begin once they know that the prepare is committed.
                member.group.ping();
                self.touched.insert(shard);
            }
        }
        proposals
    }

    /// One of a shard at a time. Rows that statements wait for go first, and have as many places again.
    fn next_to_draft(&self) -> Option<(usize, ShardId, Resolve)> {
        let drafting = || self.held.iter().filter(|held| held.asked.is_some());
        let is_free = |shard| drafting().all(|held| held.proposal.shard != shard);
        let is_wanted = |shard| self.members[&shard].replica.has_wanted_parts();
        let (place, held) = (self.held.iter().enumerate())
            .filter(|(_, held)| is_free(held.proposal.shard))
            .min_by_key(|(_, held)| !is_wanted(held.proposal.shard))?;
        let (shard, Command::Resolve(resolve)) = (held.proposal.shard, &held.proposal.command)
        else {
            unreachable!("no other proposal is held");
        };
        let most = MOST_DRAFTING * if is_wanted(shard) { 2 } else { 1 };
        (drafting().count() < most).then(|| (place, shard, resolve.clone()))
    }

    fn ask_for_draft(
        &self,
        store: StoreId,
        shard: ShardId,
        resolve: &Resolve,
    ) -> oneshot::Receiver<()> {
        let inbox = Arc::clone(&self.registry.inbox);
        let call = drafting::call(shard, resolve);
        let drafted = match store == self.store {
            true => Either::Left(drafting::answer(&inbox, call).map(drop)),
            false => Either::Right(self.transport.call(store, call).map(drop)),
        };
        let (answer, answered) = oneshot::channel();
        let tell = async move {
            drafted.await;
            drop(answer);
            inbox.request(Request::Drafted);
        };
        self.env.spawn.spawn("drafted", Box::pin(tell));
        answered
    }
}
