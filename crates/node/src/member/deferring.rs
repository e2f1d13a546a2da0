//! Followers apply in batches (decision 57).
//!
//! A client seldom waits for a follower's apply, and entries take less time together than one after the other.
//! *Ordinary* entries are commits, small prepares, outcomes and their forgetting. A follower leaves those for [`WakeFor::Apply`], unless
//! they are many. Their leader tells later that they are committed than it does of others (`log_writer/timers.rs`).
//!
//! [`WakeFor::Apply`]: super::WakeFor::Apply

use super::{Effect, Member};

/// Entries and their writes that a follower leaves for later: about a millisecond of work.
pub(super) const MOST_DEFERRED: usize = 256;

impl Effect {
    /// What it counts towards [`MOST_DEFERRED`]. `None`: it is not ordinary. Something may wait for other replicas to apply it.
    pub(crate) fn deferred_work(&self) -> Option<usize> {
        let writes = match self {
            Effect::Write(commit) => commit.writes.len(),
            // Of a large transaction: the leader waits for drafts.
            Effect::Prepare(prepare, _) if prepare.writes.is_empty() => return None,
            Effect::Prepare(prepare, _) => prepare.writes.len(),
            Effect::Outcome(_, replaced) => replaced.len(),
            Effect::Forget(_) => 0,
            _ => return None,
        };
        Some(1 + writes)
    }
}

impl Member {
    /// Of all that is committed and not applied. `None`: not all of it is ordinary.
    pub(crate) fn ordinary_work(&self) -> Option<usize> {
        let effects = self.committed.iter();
        effects.map(|(_, it)| it.deferred_work()).sum()
    }

    /// Whether this follower leaves what is committed for later.
    pub(crate) fn applies_later(&self) -> bool {
        self.may_defer
            && !self.group.is_leader()
            && (self.ordinary_work()).is_some_and(|it| (1..=MOST_DEFERRED).contains(&it))
            && !self.replica.is_awaited()
    }
}
