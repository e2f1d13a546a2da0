//! The commits that a replica has applied in the last seconds, by the names of their transactions.
//!
//! When a lease holder is lost, so are its answers to the commits in flight. Their gateways ask the next one. It has applied all
//! that the one before it ever committed, so a commit that it does not find here was not made, as far back as it remembers.

use crate::command::CommitName;
use std::collections::VecDeque;
use types::Timestamp;

/// Commits that are remembered: a busy shard's of a second, in which a gateway has found the next lease holder.
const MOST_COMMITS: usize = 8192;
/// No gateway asks later than this.
const KEPT_MILLIS: u64 = 10_000;

/// See the module.
#[derive(Default)]
pub(crate) struct RecentCommits {
    commits: VecDeque<(CommitName, Timestamp)>,
    /// Every commit above this is in `commits`.
    since: Timestamp,
}

impl RecentCommits {
    pub(crate) fn note(&mut self, name: Option<CommitName>, at: Timestamp) {
        match name {
            Some(name) => self.commits.push_back((name, at)),
            None => self.miss(at),
        }
        while let Some((_, oldest)) = self.commits.front().copied()
            && (self.commits.len() > MOST_COMMITS || oldest < at.minus_millis(KEPT_MILLIS))
        {
            self.commits.pop_front();
            self.miss(oldest);
        }
    }

    /// There may be commits up to `at` that were not noted.
    pub(crate) fn miss(&mut self, at: Timestamp) {
        self.since = self.since.max(at);
    }

    pub(crate) fn find(&self, name: CommitName) -> Option<Timestamp> {
        let found = self.commits.iter().rev().find(|(known, _)| *known == name);
        found.map(|(_, at)| *at)
    }

    /// Whether every commit above `at` is found.
    pub(crate) fn reaches(&self, at: Timestamp) -> bool {
        self.since <= at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_forgotten_or_has_no_name_is_not_vouched_for() {
        let at = Timestamp::from_millis;
        let mut recent = RecentCommits::default();
        recent.note(None, at(5));
        recent.note(Some(CommitName(1)), at(10));
        assert_eq!(recent.find(CommitName(1)), Some(at(10)));
        assert!(recent.reaches(at(5)) && !recent.reaches(at(4)));
        recent.note(Some(CommitName(2)), at(11 + KEPT_MILLIS));
        assert_eq!(recent.find(CommitName(1)), None);
        assert!(recent.reaches(at(10)) && !recent.reaches(at(9)));
    }
}
