//! The commits that were announced to a store, of all its shards.

use super::ANNOUNCEMENT_MILLIS;
use std::collections::BTreeMap;
use std::ops::Bound;
use txn::kv::Span;
use txn::near::Announcement;
use types::Timestamp;

/// Each read looks through those that are not closed: some thousand commits a second are too many for a global table.
const MOST: usize = 4096;
/// So long after its time an announcement is forgotten. A replica whose closed timestamp is older uses no standing lease.
const KEPT_MILLIS: u64 = 2_000;

/// See the module.
#[derive(Debug)]
pub(crate) struct Announced {
    /// By the highest timestamp that the commit can have, and its name.
    commits: BTreeMap<(Timestamp, u64), Vec<Span>>,
    /// Commits up to here may have been announced and forgotten.
    forgotten: Timestamp,
    /// An earlier life of this store may have served reads up to here.
    served: Timestamp,
}

impl Announced {
    /// Of a store that starts now.
    pub(crate) fn new(now: Timestamp, offset_millis: u64) -> Self {
        let served = now.plus_millis(2 * offset_millis);
        Announced {
            commits: BTreeMap::new(),
            forgotten: served.plus_millis(ANNOUNCEMENT_MILLIS),
            served,
        }
    }

    /// `false`: it must not be acknowledged.
    pub(crate) fn add(&mut self, announcement: Announcement, now: Timestamp) -> bool {
        let place = (announcement.not_after, announcement.name);
        self.commits.insert(place, announcement.spans);
        let old = now.minus_millis(KEPT_MILLIS);
        while let Some(((at, _), _)) = self.commits.first_key_value()
            && (*at < old || self.commits.len() > MOST)
        {
            self.forgotten = self.forgotten.max(*at);
            self.commits.pop_first();
        }
        now > self.served
    }

    /// The commit has its timestamp: it counts until that is closed.
    pub(crate) fn sequenced(&mut self, name: u64, at: Timestamp) {
        let mut later = self.commits.range((at, 0)..).map(|(place, _)| *place);
        if let Some(place) = later.find(|(_, known)| *known == name)
            && let Some(spans) = self.commits.remove(&place)
        {
            self.commits.insert((at, name), spans);
        }
    }

    /// Whether a commit above `closed` may write a key, or one of the keys from `start` to below `end`.
    pub(crate) fn may_write(&self, closed: Timestamp, start: &[u8], end: Option<&[u8]>) -> bool {
        closed < self.forgotten || self.is_open(closed, start, end)
    }

    /// Whether one is known to.
    pub(crate) fn is_open(&self, closed: Timestamp, start: &[u8], end: Option<&[u8]>) -> bool {
        let later = (Bound::Excluded((closed, u64::MAX)), Bound::Unbounded);
        self.commits.range(later).any(|(_, spans)| {
            let next = spans.partition_point(|span| &span.end[..] <= start);
            spans.get(next).is_some_and(|span| match end {
                Some(end) => &span.start[..] < end,
                None => &span.start[..] <= start,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn of_key(name: u64, key: &'static str, not_after: u64) -> Announcement {
        Announcement {
            name,
            not_after: at(not_after),
            spans: vec![Span::of_key(key.as_bytes())],
        }
    }

    #[test]
    fn an_announcement_counts_for_its_keys_until_its_commit_is_closed() {
        let mut announced = Announced::new(at(0), 500);
        assert!(announced.add(of_key(7, "k", 6_000), at(5_000)));
        assert!(announced.may_write(at(5_100), b"k", None));
        assert!(announced.may_write(at(5_100), b"a", Some(b"z")));
        assert!(!announced.may_write(at(5_100), b"l", None));
        announced.sequenced(7, at(5_040));
        assert!(announced.may_write(at(5_039), b"k", None));
        assert!(!announced.may_write(at(5_040), b"k", None));
    }

    #[test]
    fn what_is_forgotten_may_be_any_key() {
        let mut announced = Announced::new(at(0), 500);
        assert!(!announced.add(of_key(1, "k", 1_900), at(900)), "too soon");
        assert!(
            announced.may_write(at(1_999), b"l", None),
            "an earlier life's"
        );
        announced.add(of_key(2, "k", 6_000), at(5_000));
        announced.add(of_key(3, "k", 10_000), at(9_000));
        assert!(announced.may_write(at(5_999), b"l", None));
        assert!(!announced.may_write(at(6_000), b"l", None));
    }
}
