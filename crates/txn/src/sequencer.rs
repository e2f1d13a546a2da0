//! The order of commits at one lease holder.
//!
//! # What it is
//! The lease holder gives each commit its timestamp, at the moment it is proposed, from its own
//! hybrid logical clock. The sequencer remembers the commits whose outcome is open (*in flight*) and
//! a tail of those that are done, all in timestamp order:
//!
//! ```text
//!      forgotten │ done  done  done │ open  done  open │  the next commit
//!   ─────────────┼──────────────────┼──────────────────┼──────────────────► time
//!       remembers_since       safe_timestamp      last given
//! ```
//!
//! # What it guarantees, and why
//! **Reads at the safe timestamp are repeatable.** No open commit has a timestamp at or below it, and
//! later commits are given timestamps above all that were given before. So what a read at or below it
//! saw never changes. A store that keeps a *timestamp cache* needs one because there commit
//! timestamps are chosen by the gateway, and may fall below a read that was already served. Here they
//! come from the clock of the very holder that served those reads, after it has served them; nothing
//! per key has to be remembered.
//!
//! **A read sees every commit that was acknowledged before it began.** Commits are acknowledged in
//! timestamp order: a commit that is done early waits for those open before it. So everything
//! acknowledged is at or below the safe timestamp, and a read at the safe timestamp sees it. The
//! price is small: commits become durable in batches, in log order, which is timestamp order.
//!
//! **SERIALIZABLE by validation at commit.** A transaction read a snapshot at `read_at`. If no other
//! commit between `read_at` and its own commit timestamp wrote into the spans it read, then all its
//! reads would give the same answers at the commit timestamp: the whole transaction could have run at
//! that one instant, and the order of commit timestamps is a serial order. Those commits are found in
//! two places: applied versions newer than `read_at`, and commits in flight, which have lower timestamps
//! because the own one is not given yet. Both are in the remembered tail, so usually no disk is asked.
//! It is asked about commits that are forgotten, and about large ones that wrote near what was read.
//! Checking and giving the timestamp is one step under one lock; there is no gap for a third commit.
//!
//! **Among SERIALIZABLE transactions only.** Commits at lower levels do not count against them ([`counts_against`]). Those that
//! do are remembered for longer, so that a long transaction beside many others need not ask the disk, which knows no levels.
//!
//! **A read-only SERIALIZABLE transaction needs no validation.** It runs at the instant `read_at`, at which
//! the state is that of all commits up to it and of none after.
//!
//! # What it does not do
//! It does not see writes that fail later: a commit that is aborted after it has been validated against
//! can cost another transaction a needless 40001.

use crate::kv::{Isolation, Key, Span, Value, counts_against};
use std::collections::VecDeque;
use std::sync::Arc;
use types::Timestamp;
use types::key::{is_catalog_key, same_index};

/// Commits remembered for validation after they are done. More saves disk reads for long SERIALIZABLE
/// transactions, and costs a longer check under the commit lock (about 10 ns a commit and key).
const REMEMBERED_COMMITS: usize = 4096;
/// Keys of the remembered commits, a bound on memory.
const REMEMBERED_KEYS: usize = 32_768;
/// A commit of more keys is remembered by ranges of keys.
const MOST_SINGLE_KEYS: usize = 64;
/// Keys in one range, at least, and ranges of one commit, about.
const RANGE_KEYS: usize = 16;
const COMMIT_RANGES: usize = 1024;

/// Where a commit writes.
#[derive(Clone, Debug)]
pub enum Footprint {
    Keys(Arc<[Key]>),
    /// First and last of some keys that follow each other. Until it is applied, a transaction that read
    /// between them takes it for a conflict, a needless 40001.
    Ranges(Arc<[(Key, Key)]>),
}

impl Default for Footprint {
    /// Nowhere.
    fn default() -> Self {
        Footprint::Keys(Arc::default())
    }
}

impl Footprint {
    /// Of writes sorted by key.
    pub fn of(writes: &[(Key, Option<Value>)]) -> Self {
        if writes.len() <= MOST_SINGLE_KEYS {
            return Footprint::Keys(writes.iter().map(|(key, _)| key.clone()).collect());
        }
        // Copies, so that the writes' own memory is not kept.
        let copy = |key: &Key| Key::copy_from_slice(key);
        // No range reaches over other tables or their definitions, unless that would make too many.
        let are_near = |a: &[u8], b: &[u8]| same_index(a, b) && !is_catalog_key(a);
        let runs = writes.chunk_by(|a, b| are_near(&a.0, &b.0));
        let mut runs: Vec<_> = runs.take(COMMIT_RANGES + 1).collect();
        if runs.len() > COMMIT_RANGES {
            runs = vec![writes];
        }
        let range_keys = (writes.len() / COMMIT_RANGES).max(RANGE_KEYS);
        let ranges = runs.into_iter().flat_map(|run| run.chunks(range_keys));
        Footprint::Ranges(
            ranges
                .filter_map(|range| Some((copy(&range.first()?.0), copy(&range.last()?.0))))
                .collect(),
        )
    }

    /// Whether it may write a key, or one of the keys from one to below another. For footprints made by [`Footprint::of`].
    pub fn writes(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let next = match self {
            Footprint::Keys(keys) => keys.get(keys.partition_point(|key| key[..] < *start)),
            Footprint::Ranges(ranges) => ranges
                .get(ranges.partition_point(|(_, last)| last[..] < *start))
                .map(|(first, _)| first),
        };
        next.is_some_and(|next| end.map_or(next[..] <= *start, |end| next[..] < *end))
    }

    /// Keys that it takes to remember it.
    fn len(&self) -> usize {
        match self {
            Footprint::Keys(keys) => keys.len(),
            Footprint::Ranges(ranges) => 2 * ranges.len(),
        }
    }

    /// Where it meets one of the spans (sorted by start, disjoint), as exactly as that is known.
    fn meeting(&self, spans: &[Span]) -> Option<Key> {
        match self {
            Footprint::Keys(keys) => keys.iter().find(|key| meets(spans, key, key)).cloned(),
            Footprint::Ranges(ranges) => ranges.iter().find_map(|(a, b)| meeting(spans, a, b)),
        }
    }
}

/// What to name if one of the spans (sorted by start, disjoint) holds a key from `first` to `last`.
pub fn meeting(spans: &[Span], first: &[u8], last: &[u8]) -> Option<Key> {
    let span = spans.get(spans.partition_point(|span| span.end[..] <= *first))?;
    (span.start[..] <= *last).then(|| crate::conflict::somewhere_in(span))
}

/// What the sequencer knows of the commits since a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub enum Validation {
    /// None writes what was read.
    Passed,
    /// The one with this timestamp does, at this key or in its index.
    Conflict(Timestamp, Key),
    /// Only the disk can tell of those up to this timestamp, which are all applied.
    AskDisk(Timestamp),
}

struct Commit<W> {
    at: Timestamp,
    footprint: Footprint,
    isolation: Option<Isolation>,
    /// Whoever is to be told; taken when acknowledged or aborted.
    waiter: Option<W>,
    open: bool,
}

/// See the module. `W` is whatever the caller needs to wake the committer.
pub struct Sequencer<W> {
    /// The highest timestamp given or observed.
    last: Timestamp,
    commits: VecDeque<Commit<W>>,
    /// Commits at the front that are done and acknowledged.
    settled: usize,
    keys: usize,
    /// Every commit above this is in `commits`.
    remembers_since: Timestamp,
    older: Older,
}

/// Commits that have left the tail and count against SERIALIZABLE transactions, within the same bounds.
struct Older {
    commits: VecDeque<(Timestamp, Footprint)>,
    keys: usize,
    /// Every such commit above this is here or in the tail.
    since: Timestamp,
}

impl Older {
    fn push(&mut self, at: Timestamp, footprint: Footprint) {
        self.keys += footprint.len();
        self.commits.push_back((at, footprint));
        while (self.commits.len() > REMEMBERED_COMMITS || self.keys > REMEMBERED_KEYS)
            && let Some((at, footprint)) = self.commits.pop_front()
        {
            self.keys -= footprint.len();
            self.since = at.max(self.since);
        }
    }
}

fn is_serial(writer: Option<Isolation>) -> bool {
    counts_against(writer, Some(Isolation::Serializable))
}

impl<W> Sequencer<W> {
    /// All timestamps given will be above `last`, the newest known from the log.
    pub fn new(last: Timestamp) -> Self {
        Sequencer {
            last,
            commits: VecDeque::new(),
            settled: 0,
            keys: 0,
            remembers_since: last,
            older: Older {
                commits: VecDeque::new(),
                keys: 0,
                since: last,
            },
        }
    }

    /// Opens a commit at `at`, fresh from the lease holder's clock: above all given and observed before.
    pub fn begin(
        &mut self,
        at: Timestamp,
        footprint: Footprint,
        isolation: Option<Isolation>,
        waiter: W,
    ) {
        debug_assert!(at > self.last);
        self.last = at;
        self.keys += footprint.len();
        self.commits.push_back(Commit {
            at,
            footprint,
            isolation,
            waiter: Some(waiter),
            open: true,
        });
    }

    /// A read at `at` is served: all commits from now on are given timestamps above it.
    pub fn observe(&mut self, at: Timestamp) {
        self.last = self.last.max(at);
    }

    /// Keys come here that others have written, up to `at`: whoever validates a snapshot from before has to ask the disk.
    pub fn take_over(&mut self, at: Timestamp) {
        self.observe(at);
        self.remembers_since = at.max(self.remembers_since);
        self.older.since = at.max(self.older.since);
    }

    /// No commit above this, open or done, counts against SERIALIZABLE transactions.
    pub fn serial_since(&self) -> Timestamp {
        let tail = self.commits.iter().rev().find(|it| is_serial(it.isolation));
        let newest = tail
            .map(|it| it.at)
            .or(self.older.commits.back().map(|it| it.0));
        newest.unwrap_or_default().max(self.older.since)
    }

    /// Of one that is new: [`Sequencer::serial_since`] of the one whose commits it follows without a gap.
    pub fn set_serial_since(&mut self, at: Timestamp) {
        self.older.since = at.min(self.older.since);
    }

    /// The commit is applied. Returns who can be acknowledged now, in timestamp order.
    pub fn complete(&mut self, at: Timestamp) -> Vec<(Timestamp, W)> {
        if let Some(commit) = self.open_commit(at) {
            commit.open = false;
        }
        self.settle()
    }

    /// The commit will never be applied. Returns its waiter, and who can be acknowledged now.
    pub fn abort(&mut self, at: Timestamp) -> (Option<W>, Vec<(Timestamp, W)>) {
        let mut waiter = None;
        if let Some(commit) = self.open_commit(at) {
            commit.open = false;
            waiter = commit.waiter.take();
            self.keys -= std::mem::take(&mut commit.footprint).len();
        }
        (waiter, self.settle())
    }

    /// Gives up all commits that are not acknowledged: their outcome is unknown here. Returns their waiters.
    pub fn abandon(&mut self) -> Vec<(Timestamp, W)> {
        let open = self.commits.iter_mut().skip(self.settled);
        open.filter_map(|commit| Some((commit.at, commit.waiter.take()?)))
            .collect()
    }

    /// The highest timestamp given or observed.
    pub fn last(&self) -> Timestamp {
        self.last
    }

    /// A commit that was never in flight here is applied: it is remembered for validation. If another commit has its
    /// timestamp, it is remembered just above that.
    pub fn note(&mut self, at: Timestamp, footprint: Footprint, isolation: Option<Isolation>) {
        self.observe(at);
        if at <= self.remembers_since {
            if is_serial(isolation) {
                self.older.since = at.max(self.older.since);
            }
            return;
        }
        let mut at = at;
        let mut place = self.commits.partition_point(|commit| commit.at < at);
        while self.commits.get(place).is_some_and(|next| next.at == at) {
            at = at.next();
            place += 1;
        }
        self.observe(at);
        self.keys += footprint.len();
        let commit = Commit {
            at,
            footprint,
            isolation,
            waiter: None,
            open: false,
        };
        self.commits.insert(place, commit);
        if place <= self.settled {
            self.settled += 1;
        }
        self.forget_oldest();
    }

    /// The newest timestamp such that no open commit is at or below it.
    pub fn safe_timestamp(&self) -> Timestamp {
        match self.commits.get(self.settled) {
            Some(first_open) => first_open.at.prev(),
            None => self.last,
        }
    }

    /// Looks for a commit above `after`, open or done, that writes into one of `spans` (sorted by start, disjoint) and counts against
    /// a `reader` of that level.
    pub fn validate(
        &self,
        spans: &[Span],
        after: Timestamp,
        reader: Option<Isolation>,
    ) -> Validation {
        let since = match reader {
            Some(Isolation::Serializable) => self.older.since,
            _ => self.remembers_since,
        };
        let safe = self.safe_timestamp();
        if since > after {
            return Validation::AskDisk(safe);
        }
        let older = &self.older.commits;
        let older = older.range(older.partition_point(|(at, _)| *at <= after)..);
        let tail = (self.commits).range(self.commits.partition_point(|it| it.at <= after)..);
        let tail = tail.filter(|it| counts_against(it.isolation, reader));
        let all = (older.map(|it| (it.0, &it.1))).chain(tail.map(|it| (it.at, &it.footprint)));
        let mut found = Validation::Passed;
        for (at, footprint) in all {
            match (footprint.meeting(spans), footprint) {
                (None, _) => {}
                (Some(_), Footprint::Ranges(_)) if at <= safe => found = Validation::AskDisk(safe),
                (Some(key), _) => return Validation::Conflict(at, key),
            }
        }
        found
    }

    pub fn in_flight(&self) -> usize {
        self.commits.len() - self.settled
    }

    /// The commits of this shard alone at or below `at` that are not acknowledged yet, in timestamp order.
    pub fn in_flight_up_to(
        &self,
        at: Timestamp,
    ) -> impl DoubleEndedIterator<Item = (Timestamp, &Footprint)> {
        let commits = self.commits.range(self.settled..);
        commits
            .filter(move |commit| commit.at <= at && (commit.open || commit.waiter.is_some()))
            .map(|commit| (commit.at, &commit.footprint))
    }

    fn open_commit(&mut self, at: Timestamp) -> Option<&mut Commit<W>> {
        let place = self.commits.binary_search_by_key(&at, |commit| commit.at);
        self.commits.get_mut(place.ok()?).filter(|c| c.open)
    }

    fn settle(&mut self) -> Vec<(Timestamp, W)> {
        let mut acknowledged = Vec::new();
        while let Some(commit) = self.commits.get_mut(self.settled)
            && !commit.open
        {
            acknowledged.extend(commit.waiter.take().map(|waiter| (commit.at, waiter)));
            self.settled += 1;
        }
        self.forget_oldest();
        acknowledged
    }

    fn forget_oldest(&mut self) {
        while self.settled > 0
            && (self.settled > REMEMBERED_COMMITS || self.keys > REMEMBERED_KEYS)
            && let Some(commit) = self.commits.pop_front()
        {
            self.settled -= 1;
            self.keys -= commit.footprint.len();
            self.remembers_since = commit.at.max(self.remembers_since);
            if is_serial(commit.isolation) {
                self.older.push(commit.at, commit.footprint);
            }
        }
    }
}

/// Whether one of the spans (sorted by start, disjoint) holds a key from `first` to `last`.
pub fn meets(spans: &[Span], first: &Key, last: &Key) -> bool {
    let after = spans.partition_point(|span| span.start <= *last);
    after > 0 && *first < spans[after - 1].end
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict<W>(s: &Sequencer<W>, spans: &[Span], after: Timestamp) -> Option<Timestamp> {
        match s.validate(spans, after, None) {
            Validation::Passed => None,
            Validation::Conflict(at, _) => Some(at),
            Validation::AskDisk(_) => panic!("the commits are remembered by their keys"),
        }
    }
    use proptest::prelude::*;

    fn key(n: u8) -> Key {
        Key::copy_from_slice(&[n])
    }

    fn one(n: u8) -> Footprint {
        Footprint::Keys([key(n)].into())
    }

    /// The next timestamp of a clock that shows these milliseconds.
    fn begin<W>(s: &mut Sequencer<W>, millis: u64, footprint: Footprint, waiter: W) -> Timestamp {
        let at = Timestamp::from_millis(millis).max(s.last.next());
        s.begin(at, footprint, None, waiter);
        at
    }

    fn span(start: u8, end: u8) -> Span {
        Span {
            start: key(start),
            end: key(end),
        }
    }

    #[test]
    fn acknowledges_in_timestamp_order() {
        let mut s = Sequencer::new(Timestamp::from_millis(5));
        assert_eq!(s.safe_timestamp(), Timestamp::from_millis(5));
        let a = begin(&mut s, 3, one(1), "a");
        let b = begin(&mut s, 3, one(2), "b");
        let c = begin(&mut s, 3, one(3), "c");
        assert!(Timestamp::from_millis(5) < a && a < b && b < c);
        assert_eq!(s.safe_timestamp(), a.prev());
        assert_eq!(s.complete(b), vec![]);
        assert_eq!(s.safe_timestamp(), a.prev());
        assert_eq!(s.complete(a), vec![(a, "a"), (b, "b")]);
        assert_eq!(s.safe_timestamp(), c.prev());
        assert_eq!(s.abort(c), (Some("c"), vec![]));
        assert_eq!(s.safe_timestamp(), c);
        assert_eq!(s.in_flight(), 0);
    }

    #[test]
    fn an_abort_releases_those_behind_it() {
        let mut s = Sequencer::new(Timestamp::ZERO);
        let a = begin(&mut s, 1, one(1), "a");
        let b = begin(&mut s, 1, one(1), "b");
        assert_eq!(s.complete(b), vec![]);
        assert_eq!(s.abort(a), (Some("a"), vec![(b, "b")]));
    }

    #[test]
    fn finds_conflicts_open_or_done_but_not_aborted_or_old() {
        let mut s = Sequencer::new(Timestamp::ZERO);
        let a = begin(&mut s, 1, one(10), ());
        let b = begin(&mut s, 1, one(20), ());
        let c = begin(&mut s, 1, one(30), ());
        s.complete(a);
        s.abort(c);
        let spans = [span(5, 11), span(20, 21), span(29, 31)];
        assert_eq!(conflict(&s, &spans, Timestamp::ZERO), Some(a));
        assert_eq!(conflict(&s, &spans, a), Some(b));
        assert_eq!(conflict(&s, &spans, b), None);
        assert_eq!(conflict(&s, &[span(11, 20)], Timestamp::ZERO), None);
    }

    #[test]
    fn ranges_leave_out_other_tables_and_definitions() {
        let row = |table: u8, id: u8| Key::from(vec![0, 0, 0, table, 0, 1, id]);
        let mut writes = vec![(row(1, 1), None), (row(1, 3), None), (row(100, 0), None)];
        writes.extend((0..100).map(|id| (row(102, id), None)));
        let footprint = Footprint::of(&writes);
        let is_met = |key: &[u8]| footprint.meeting(&[Span::of_key(key)]).is_some();
        assert!(writes.iter().all(|(key, _)| is_met(key)));
        for other in [row(1, 2), row(1, 4), row(101, 0)] {
            assert!(!is_met(&other));
        }
    }

    #[test]
    fn a_large_commit_is_remembered_by_ranges() {
        let writes: Vec<_> = (0..200u8).map(|n| (key(n / 100 * 50 + n), None)).collect();
        let mut s = Sequencer::new(Timestamp::ZERO);
        let at = begin(&mut s, 1, Footprint::of(&writes), ());
        assert!(s.keys < writes.len());
        for (key, _) in &writes {
            let mut end = key.to_vec();
            end.push(0);
            let span = Span {
                start: key.clone(),
                end: end.into(),
            };
            assert_eq!(conflict(&s, &[span], Timestamp::ZERO), Some(at));
        }
        assert_eq!(conflict(&s, &[span(251, 255)], Timestamp::ZERO), None);
        s.abort(at);
        assert_eq!(
            (s.keys, conflict(&s, &[span(0, 255)], Timestamp::ZERO)),
            (0, None)
        );
    }

    #[test]
    fn the_disk_decides_between_the_keys_of_a_range_once_it_is_applied() {
        let mut s = Sequencer::new(Timestamp::ZERO);
        let large = begin(&mut s, 1, Footprint::Ranges([(key(1), key(9))].into()), ());
        let read = [span(4, 5)];
        assert_eq!(conflict(&s, &read, Timestamp::ZERO), Some(large));
        s.complete(large);
        assert_eq!(
            s.validate(&read, Timestamp::ZERO, None),
            Validation::AskDisk(large)
        );
        assert_eq!(conflict(&s, &read, large), None);
        let exact = begin(&mut s, 2, one(4), ());
        assert_eq!(conflict(&s, &read, Timestamp::ZERO), Some(exact));
    }

    #[test]
    fn lower_levels_do_not_count_against_serializable_however_many_they_are() {
        let (serializable, lower) = (
            Some(Isolation::Serializable),
            Some(Isolation::ReadCommitted),
        );
        let mut s = Sequencer::<()>::new(Timestamp::ZERO);
        let commit = |s: &mut Sequencer<()>, key, isolation| {
            let at = s.last.next();
            s.begin(at, one(key), isolation, ());
            s.complete(at);
            at
        };
        let first = commit(&mut s, 1, serializable);
        for _ in 0..2 * REMEMBERED_COMMITS {
            commit(&mut s, 2, lower);
        }
        let read = |s: &Sequencer<()>, key, reader| {
            s.validate(&[span(key, key + 1)], Timestamp::ZERO, reader)
        };
        assert_eq!(read(&s, 2, serializable), Validation::Passed);
        assert_eq!(
            read(&s, 1, serializable),
            Validation::Conflict(first, key(1))
        );
        assert_eq!(read(&s, 2, lower), Validation::AskDisk(s.last));
        for _ in 0..2 * REMEMBERED_COMMITS {
            commit(&mut s, 3, serializable);
        }
        assert_eq!(read(&s, 1, serializable), Validation::AskDisk(s.last));
    }

    #[test]
    fn what_was_never_in_flight_is_remembered_in_its_place() {
        let mut s = Sequencer::new(Timestamp::ZERO);
        let a = begin(&mut s, 1, one(1), 'a');
        let b = begin(&mut s, 9, one(2), 'b');
        // Between the two, at the same timestamp as one of them, and above both.
        s.note(Timestamp::from_millis(5), one(3), None);
        s.note(b, one(4), None);
        s.note(Timestamp::from_millis(12), one(5), None);
        assert_eq!(s.safe_timestamp(), a.prev());
        assert_eq!(
            conflict(&s, &[span(3, 4)], a),
            Some(Timestamp::from_millis(5))
        );
        assert_eq!(conflict(&s, &[span(4, 5)], a), Some(b.next()));
        assert_eq!(conflict(&s, &[span(2, 3)], a), Some(b));
        assert_eq!(s.complete(b), []);
        assert_eq!(s.complete(a), [(a, 'a'), (b, 'b')]);
        assert_eq!(s.safe_timestamp(), Timestamp::from_millis(12));
        s.note(Timestamp::from_millis(3), one(6), None);
        assert_eq!(s.safe_timestamp(), Timestamp::from_millis(12));
    }

    #[test]
    fn forgets_the_oldest_that_are_done() {
        let mut s = Sequencer::new(Timestamp::ZERO);
        let first = begin(&mut s, 1, one(1), ());
        for _ in 0..2 * REMEMBERED_COMMITS {
            let at = begin(&mut s, 1, one(2), ());
            s.complete(at);
        }
        // Nothing open, or behind something open, is forgotten.
        assert_eq!(s.remembers_since, Timestamp::ZERO);
        assert_eq!(conflict(&s, &[span(1, 2)], Timestamp::ZERO), Some(first));
        s.complete(first);
        assert!(s.remembers_since > first);
        assert!(s.commits.len() <= REMEMBERED_COMMITS);
    }

    #[test]
    fn forgets_the_oldest_also_where_all_commits_are_over_several_shards() {
        let mut s = Sequencer::<()>::new(Timestamp::ZERO);
        for millis in 1..=REMEMBERED_COMMITS as u64 + 5 {
            s.note(Timestamp::from_millis(millis), one(1), None);
        }
        assert_eq!(s.commits.len(), REMEMBERED_COMMITS);
        assert_eq!(s.remembers_since, Timestamp::from_millis(5));
    }

    proptest! {
        #[test]
        fn safe_timestamp_is_below_the_open_and_above_the_acknowledged(
            steps in proptest::collection::vec((0..3u8, any::<prop::sample::Index>()), 1..100)
        ) {
            let mut s = Sequencer::new(Timestamp::ZERO);
            let mut open: Vec<Timestamp> = Vec::new();
            let mut acknowledged: Vec<Timestamp> = Vec::new();
            for (step, index) in steps {
                let before = s.safe_timestamp();
                if step == 0 || open.is_empty() {
                    open.push(begin(&mut s, 1, one(1), ()));
                } else {
                    let at = open.remove(index.index(open.len()));
                    let acks = if step == 1 { s.complete(at) } else { s.abort(at).1 };
                    acknowledged.extend(acks.into_iter().map(|(at, ())| at));
                }
                let safe = s.safe_timestamp();
                prop_assert!(before <= safe);
                prop_assert!(open.iter().all(|at| *at > safe));
                prop_assert!(acknowledged.iter().all(|at| *at <= safe));
                prop_assert!(acknowledged.is_sorted());
                prop_assert_eq!(s.in_flight() == 0, open.is_empty());
            }
        }
    }
}
