//! Nodes that join although no decision has ordered them.
//!
//! An operator who starts a node has a use for it, such as `phantomdb node replace`. To a policy it is one too many, so
//! removals pause for a while.

use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Time for the operator's next command, or for a change of the policy.
const PAUSE_MINUTES: i64 = 10;

/// See the module. It relies on ids being given out in rising order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrivals {
    /// The highest id that has been seen.
    newest: u64,
    /// The last node that was not ordered, and when it was seen, in microseconds since the Unix epoch.
    unordered: Option<(u64, i64)>,
}

impl Arrivals {
    /// Nodes up to this id were there before any policy, and cause no pause.
    pub fn begin_after(&mut self, newest: u64) {
        self.newest = newest;
    }

    /// `newest`: the highest id now. `ordered`: the ids that the add under way waits for.
    pub fn observe(&mut self, now: i64, newest: u64, ordered: Option<RangeInclusive<u64>>) {
        if newest > self.newest && !ordered.is_some_and(|ids| ids.contains(&newest)) {
            self.unordered = Some((newest, now));
        }
        self.newest = self.newest.max(newest);
    }

    /// Why no node may be removed now. The words stay the same as long as the pause lasts.
    pub fn check_removal(&self, now: i64) -> Result<(), String> {
        match self.unordered {
            Some((node, at)) if now.saturating_sub(at) < PAUSE_MINUTES * 60_000_000 => {
                Err(format!(
                    "node {node} joined without a policy's order: none is removed for {PAUSE_MINUTES} minutes"
                ))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;

    #[test]
    fn only_a_node_that_was_not_ordered_pauses_removals() {
        let mut arrivals = Arrivals::default();
        arrivals.begin_after(3);
        arrivals.observe(0, 3, None);
        arrivals.observe(0, 5, Some(4..=5));
        arrivals.observe(0, 5, None);
        assert_eq!(arrivals.check_removal(0), Ok(()));

        arrivals.observe(MINUTE, 6, None);
        arrivals.observe(9 * MINUTE, 6, None);
        let why = arrivals.check_removal(10 * MINUTE).expect_err("a pause");
        assert!(why.starts_with("node 6 joined"), "{why}");
        assert_eq!(arrivals.check_removal(11 * MINUTE), Ok(()));
    }
}
