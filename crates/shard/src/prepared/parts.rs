//! The parts that one large transaction has in a shard and that are not resolved yet: see [`crate::provisional`].

use crate::command::StagedPart;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use txn::kv::{Key, Span};
use txn::{Footprint, Part};
use types::key::same_index;

/// Their headers. No two overlap.
#[derive(Default)]
pub struct Parts {
    by_first: BTreeMap<Key, StagedPart>,
    /// First keys of those that other transactions wait for, each once: they are resolved first.
    wanted: VecDeque<Key>,
    /// Their removal is on its way through the log.
    pub is_abandoned: bool,
}

impl Parts {
    pub fn add(&mut self, staged: &StagedPart) {
        let header = staged.header();
        self.by_first.insert(header.part.first.clone(), header);
    }

    /// `false`: none is left.
    pub fn retain(&mut self, keep: impl Fn(&StagedPart) -> bool) -> bool {
        self.by_first.retain(|_, staged| keep(staged));
        self.wanted
            .retain(|first| self.by_first.contains_key(first));
        !self.by_first.is_empty()
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Part> {
        self.by_first.values().map(|staged| &staged.part)
    }

    pub fn footprint(&self) -> Footprint {
        Footprint::Ranges(
            self.iter()
                .map(|part| (part.first.clone(), part.last.clone()))
                .collect(),
        )
    }

    /// Those that reach into the keys from `start` to `end`, of which there is at least one.
    pub fn meeting(
        &self,
        start: &[u8],
        end: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = &Part> {
        let before = self
            .by_first
            .range::<[u8], _>((Unbounded, Excluded(start)))
            .next_back();
        let before = before.filter(|(_, staged)| staged.part.last[..] >= *start);
        let inside = self.by_first.range::<[u8], _>((Included(start), end));
        before
            .into_iter()
            .chain(inside)
            .map(|(_, staged)| &staged.part)
    }

    /// The first edge of a part that a scan comes to within the span. The rows before it are resolved, or lie in that part.
    pub fn page_border(&self, span: &Span, reverse: bool) -> Option<Key> {
        let meeting = self.meeting(&span.start, Excluded(&span.end));
        let edges = meeting.flat_map(|part| [part.first.clone(), Span::of_key(&part.last).end]);
        let mut inside = edges.filter(|edge| span.start < *edge && *edge < span.end);
        match reverse {
            true => inside.next_back(),
            false => inside.next(),
        }
    }

    /// Has the first of [`Parts::meeting`] resolved soon. `false`: there is none.
    pub fn want(&mut self, start: &[u8], end: Bound<&[u8]>) -> bool {
        let Some(first) = self
            .meeting(start, end)
            .next()
            .map(|part| part.first.clone())
        else {
            return false;
        };
        if !self.wanted.contains(&first) {
            self.wanted.push_back(first);
        }
        true
    }

    pub fn is_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// The numbers of those to be resolved next: at most so many that follow each other in one index.
    pub fn next(&self, most: usize) -> Vec<u64> {
        let Some(first) = self.wanted.front().or(self.by_first.keys().next()) else {
            return Vec::new();
        };
        let following = self.by_first.range::<Key, _>(first..);
        let following = following.take_while(|(key, _)| same_index(key, first));
        let mut next = Vec::from_iter(following.take(most));
        // Those who wait for other parts do not wait for more than is wanted here.
        if !(self.wanted.iter()).all(|wanted| next.iter().any(|(key, _)| *key == wanted)) {
            next.truncate(1);
        }
        next.iter().map(|(_, staged)| staged.number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::CommitName;

    #[test]
    fn a_page_of_resolved_rows_ends_before_the_next_part() {
        let key = |text: &'static str| Key::from_static(text.as_bytes());
        let mut parts = Parts::default();
        for (number, keys) in (0..).zip([["d", "f"], ["g", "k"]]) {
            let part = Part::of(&keys.map(|it| (key(it), None))).unwrap();
            let name = CommitName(1);
            parts.add(&StagedPart { name, number, part });
        }
        let border = |start, end, reverse| {
            let (start, end) = (key(start), key(end));
            parts.page_border(&Span { start, end }, reverse)
        };
        assert_eq!(border("a", "z", false), Some(key("d")));
        assert_eq!(border("d", "z", false), Some(key("f\0")));
        assert_eq!(border("a", "z", true), Some(key("k\0")));
        assert_eq!(border("a", "k\0", true), Some(key("g")));
        assert_eq!(border("h", "j", false), None);
    }
}
