//! What a lease has left for the next one (`shard/src/replica/carrying.rs`), until it is known which that is.
//!
//! A lease begins only when an entry of its term is committed. So the next one is that of the first later term in the log.

use super::Member;
use consensus::Position;
use shard::Handover;

/// See the module.
pub(crate) struct Left {
    handover: Handover,
    /// The last committed entry, of those that have followed it without a gap.
    last: Position,
    /// Whose lease gets it. `None`: no entry of a later term has come yet.
    next_term: Option<u64>,
}

impl Left {
    /// By an entry at this position.
    pub(super) fn new(handover: Handover, last: Position) -> Left {
        Left {
            handover,
            last,
            next_term: None,
        }
    }

    /// For the first lease of a shard that is split off, in the same term.
    pub(crate) fn by_split(handover: Handover) -> Left {
        let (index, term) = (consensus::ORIGIN.index, handover.lease.term);
        Left {
            handover,
            last: Position { index, term },
            next_term: Some(term),
        }
    }

    /// Takes in the next committed entry. `false`: another lease may have come between.
    fn is_followed_by(&mut self, entry: Position) -> bool {
        let before = std::mem::replace(&mut self.last, entry);
        let is_in_order = match entry.term == before.term {
            true => true,
            false => self.next_term.replace(entry.term).is_none(),
        };
        is_in_order && entry.index == before.index + 1
    }
}

impl Member {
    pub(super) fn follow_handover(&mut self, entry: Position) {
        let is_leader = self.group.is_leader();
        (self.left).take_if(|it| !it.is_followed_by(entry) || it.next_term.is_some() && !is_leader);
    }

    /// For a lease of this term that is about to begin.
    pub(super) fn take_handover(&mut self, term: u64) -> Option<Handover> {
        let left = self.left.take().filter(|it| it.next_term == Some(term));
        Some(left?.handover)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The term that gets what term 3 has left at index 10, after these entries.
    fn heir(entries: &[(u64, u64)]) -> Option<u64> {
        let handover = Handover {
            lease: Default::default(),
            serial_since: types::Timestamp::MAX,
            lower_prepares: Vec::new(),
            holders: Vec::new(),
        };
        let mut left = Left::new(handover, Position { index: 10, term: 3 });
        let mut entries = entries
            .iter()
            .map(|&(index, term)| Position { index, term });
        entries
            .all(|it| left.is_followed_by(it))
            .then_some(left.next_term)?
    }

    #[test]
    fn it_is_for_the_first_later_term_that_has_an_entry() {
        assert_eq!(heir(&[(11, 3)]), None);
        assert_eq!(heir(&[(11, 3), (12, 6), (13, 6)]), Some(6));
        assert_eq!(heir(&[(11, 4), (12, 5)]), None);
        assert_eq!(
            heir(&[(20, 5)]),
            None,
            "a copy has taken the place of entries"
        );
    }
}
