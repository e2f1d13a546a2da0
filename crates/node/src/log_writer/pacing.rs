//! Large transactions are resolved no faster than all replicas store them.
//!
//! An entry that resolves parts is short, and has each replica write megabytes. If such entries came as fast as a majority
//! acknowledges them, an engine that is behind with its compactions would stop the store's loop, which costs the store its
//! leases; and the slowest follower would fall out of the log and need a copy of the whole shard. So the leader holds them
//! back, and other proposals pass. Where in the log one stands does not matter: its keys wait for it either way.

use super::LogWriter;
use crate::member::{Effect, Member};
use shard::{Command, Proposal};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest wait for an engine or a follower, and the same while statements wait for the rows.
const MOST_HOLD: Duration = Duration::from_secs(10);
const MOST_HOLD_OF_WANTED: Duration = Duration::from_secs(1);
/// The longest wait for a pause among other commits: about as long as they wait for one such entry.
const MOST_YIELD: Duration = Duration::from_millis(100);
/// Between two looks at an engine that lags. No other commit for so long is a pause.
pub(super) const HOLD_PAUSE: Duration = Duration::from_millis(10);

/// A proposal to resolve parts.
pub(super) struct Held {
    proposal: Proposal,
    /// Once it is the next of its shard: since when in monotonic nanoseconds, and what was committed then.
    next_since: Option<(u64, u64)>,
}

impl LogWriter {
    /// What is to be proposed now, of these and of those that were held back.
    pub(super) fn pace(&mut self, mut proposals: Vec<Proposal>) -> Vec<Proposal> {
        let new = proposals.extract_if(.., |it| matches!(it.command, Command::Resolve(_)));
        self.held.extend(new.map(|proposal| Held {
            proposal,
            next_since: None,
        }));
        if self.held.is_empty() {
            return proposals;
        }
        let now = self.env.clock.monotonic_nanos();
        let members = self
            .touched
            .iter()
            .filter_map(|shard| self.members.get(shard));
        let under_way = members
            .flat_map(|member| &member.proposed)
            .map(|(_, command)| command);
        let mut commands = proposals.iter().map(|it| &it.command).chain(under_way);
        if commands.any(|it| {
            matches!(
                it,
                Command::Commit(_) | Command::Prepare(_) | Command::Part(_)
            )
        }) {
            self.last_commit_nanos = now;
        }
        let is_pause = Duration::from_nanos(now - self.last_commit_nanos) >= HOLD_PAUSE;
        let mut shards = BTreeSet::new();
        let due = self.held.extract_if(.., |held| {
            let member = self.members.get(&held.proposal.shard);
            let Some(member) = member.filter(|member| member.takes(&held.proposal)) else {
                // To be refused.
                return true;
            };
            // One at a time, so that a small commit waits for one at most.
            if !shards.insert(held.proposal.shard) || is_resolving(member) {
                return false;
            }
            let (since, index) = *held
                .next_since
                .get_or_insert((now, member.group.committed()));
            let waited = Duration::from_nanos(now - since);
            let is_stored = member.group.replicated() >= index && !self.engine.lags();
            let is_overdue = waited >= MOST_HOLD
                || (waited >= MOST_HOLD_OF_WANTED && member.replica.has_wanted_parts());
            (is_stored || is_overdue) && (is_pause || waited >= MOST_YIELD)
        });
        proposals.extend(due.map(|held| held.proposal));
        proposals
    }
}

fn is_resolving(member: &Member) -> bool {
    member
        .proposed
        .iter()
        .any(|(_, it)| matches!(it, Command::Resolve(_)))
        || member
            .committed
            .iter()
            .any(|(_, it)| matches!(it, Effect::Resolve(_)))
}
