//! The further locks of a transaction that has too many to keep them one by one.

use crate::kv::LockMode;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use types::key::same_index;

/// Spans of one mode from which on batches are joined with their neighbours, too: some MiB.
const MOST_SPANS: usize = 50_000;

/// First and last keys. They do not overlap.
type Spans = BTreeMap<Vec<u8>, Vec<u8>>;

/// Covers all keys that were added, and may cover others that lie between two of them in the same index.
#[derive(Default)]
pub(super) struct LockedSpans(BTreeMap<LockMode, Spans>);

impl LockedSpans {
    /// A single key widens the span beside it. A batch gets its own, so that others can insert between two batches.
    pub(super) fn add(&mut self, first: &[u8], last: &[u8], mode: LockMode) {
        let spans = self.0.entry(mode).or_default();
        let joins = first == last || spans.len() >= MOST_SPANS;
        let mut last = last.to_vec();
        while let Some((next, _)) = spans
            .range::<[u8], _>((Excluded(first), Included(&last[..])))
            .next()
        {
            let next = next.clone();
            last = last.max(spans.remove(&next).unwrap_or_default());
        }
        if let Some((_, end)) = spans
            .range_mut::<[u8], _>((Unbounded, Included(first)))
            .next_back()
            && (end[..] >= *first || joins && same_index(end, first))
        {
            *end = last.max(std::mem::take(end));
            return;
        }
        if let Some((next, _)) = spans.range::<[u8], _>((Excluded(first), Unbounded)).next()
            && joins
            && same_index(next, &last)
        {
            let next = next.clone();
            last = spans.remove(&next).unwrap_or(last);
        }
        spans.insert(first.to_vec(), last);
    }

    /// The strongest mode in which a key from `first` to `last` (`None`: to the end) may be locked.
    pub(super) fn mode(&self, first: &[u8], last: Option<&[u8]>) -> Option<LockMode> {
        self.0.iter().rev().find_map(|(mode, spans)| {
            let upto = (Unbounded, last.map_or(Unbounded, Included));
            let (_, end) = spans.range::<[u8], _>(upto).next_back()?;
            (end[..] >= *first).then_some(*mode)
        })
    }
}
