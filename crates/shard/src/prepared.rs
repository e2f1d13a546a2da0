//! Transactions over several shards, as one of these shards knows them.
//!
//! ```text
//!   prepare ──► in the log ──► durable ─────────────► outcome applied ──► forgotten
//!                                 │  the gateway, or whoever meets it     once all shards have applied it
//!                                 ▼  and finds the gateway gone, decides
//!                               waits
//! ```
//! **The transaction is committed once its prepare is durable in all of its shards**, which is to say committed in their logs, at the highest
//! of the timestamps that they gave. That follows from what is on their disks alone, so anybody can find it out (`txn::gateway`).
//!
//! # Who waits
//! What was prepared may count from its timestamp on. So whoever reads one of its keys at or above that waits for the outcome,
//! and so does whoever locks or writes one. Nobody else does: it has no place in the [`txn::Sequencer`], and a slow
//! shard of the transaction holds up only those who want its keys. Most of them wait only until the outcome is known here: see `readable`.
//!
//! Of a large transaction only the parts are waited for that are not resolved yet, and those go first (`replica/staging.rs`).
//!
//! # What is remembered
//! An outcome is kept until all shards have applied it. Who asks for a transaction that is not known here is told that it is
//! aborted, and that is remembered, too: a prepare that comes later is refused.
//!
//! A split gives both halves the whole table. A half in which a transaction has no keys forgets it ([`Prepared::strangers`]).
//!
//! All replicas keep this table, as they apply the log, so that a new lease holder has it at once.

mod parts;
mod readable;

pub use parts::Parts;
pub use readable::Until;

use crate::command::{CommitName, Outcome, Prepare};
use futures::channel::oneshot;
use sharding::ShardDescriptor;
use smallvec::SmallVec;
use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use txn::kv::{Committed, Key, Span, Value, Write, counts_against, writes_catalog};
use txn::{Footprint, Isolation, TxnId};
use types::{Error, Timestamp, key};

/// Keys of a transaction that are known one by one. Of one with more, the span between its first and last key waits.
const SINGLE_KEYS: usize = 1024;

/// The first and the last key that a transaction writes in each of its shards.
pub type Shards = Arc<[(Key, Key)]>;

/// Whether a shard has keys from the first to the last of these.
pub fn touches((first, last): &(Key, Key), shard: &ShardDescriptor) -> bool {
    *last >= shard.start && shard.end.as_ref().is_none_or(|end| first < end)
}

/// Whether a transaction with these shares has keys in the shard. A refusal has no shares.
pub fn writes_in(shards: &Shards, shard: &ShardDescriptor) -> bool {
    shards.iter().any(|ends| touches(ends, shard))
}

/// A transaction whose outcome is not applied here.
pub struct Open {
    pub at: Timestamp,
    pub shards: Shards,
    /// What it writes here is in the log for good. The lease holder knows that a moment before it applies the entry.
    pub is_durable: bool,
    /// An outcome is on its way through the log.
    pub is_decided: bool,
    /// Where it is known to commit.
    pub commit_ts: Option<Timestamp>,
    /// Of the monotonic clock.
    pub since_nanos: u64,
    /// When its gateway's call came, if this lease holder is to count it as a commit: that of its first key.
    pub uncounted_since_nanos: Option<u64>,
    pub writes_catalog: bool,
    pub catalog_before: Timestamp,
    /// Only the lease holder that has taken the prepare knows it: it is not in the log.
    pub isolation: Option<Isolation>,
    pub reply: Option<oneshot::Sender<Result<Committed, Error>>>,
    keys: Keys,
    waiting: Vec<oneshot::Sender<()>>,
}

enum Keys {
    /// With their values.
    Single(Arc<[Write]>),
    Between(Key, Key),
    /// See [`Prepared::staged`].
    Staged,
}

/// See the module.
#[derive(Default)]
pub struct Prepared {
    open: BTreeMap<CommitName, Open>,
    /// Of those whose keys are known. Where several write a key, each follows the one before it.
    keys: BTreeMap<Key, SmallVec<[CommitName; 1]>>,
    /// The first and last keys of the others.
    spans: BTreeMap<CommitName, (Key, Key)>,
    outcomes: BTreeMap<CommitName, Outcome>,
    /// Of large transactions, also of those that are not prepared yet. None is empty.
    pub staged: BTreeMap<CommitName, Parts>,
}

/// What is known here of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    Open { is_durable: bool, at: Timestamp },
    Ended(Option<Timestamp>),
    Nothing,
}

impl Open {
    /// `ends`: the first and the last key that it writes here.
    pub fn new(prepare: &Prepare, ends: (Key, Key), is_durable: bool, since_nanos: u64) -> Self {
        let writes_catalog = match prepare.writes.is_empty() {
            false => writes_catalog(&prepare.writes),
            // Perhaps: what the system keeps lies below all tables.
            true => ends.0[..] < key::table_prefix(key::FIRST_USER_TABLE_ID)[..],
        };
        Open {
            at: prepare.at,
            shards: Arc::clone(&prepare.shards),
            is_durable,
            is_decided: false,
            commit_ts: None,
            since_nanos,
            uncounted_since_nanos: None,
            writes_catalog,
            catalog_before: Timestamp::ZERO,
            isolation: None,
            reply: None,
            keys: match prepare.writes.len() {
                0 => Keys::Staged,
                1..=SINGLE_KEYS => Keys::Single(prepare.writes[..].into()),
                _ => Keys::Between(ends.0, ends.1),
            },
            waiting: Vec::new(),
        }
    }

    /// Nothing is prepared: the transaction is about to be refused.
    pub fn refused(at: Timestamp) -> Self {
        Open {
            at,
            shards: Arc::from([]),
            is_durable: false,
            is_decided: false,
            commit_ts: None,
            since_nanos: u64::MAX,
            uncounted_since_nanos: None,
            writes_catalog: false,
            catalog_before: Timestamp::ZERO,
            isolation: None,
            reply: None,
            keys: Keys::Single(Arc::from([])),
            waiting: Vec::new(),
        }
    }

    pub fn is_refusal(&self) -> bool {
        self.shards.is_empty()
    }

    /// See [`crate::Replica::prepared_writes`].
    pub fn durable_writes(&self) -> Option<Arc<[Write]>> {
        match &self.keys {
            Keys::Single(writes) if self.is_durable => Some(Arc::clone(writes)),
            _ => None,
        }
    }

    /// For those who validate against it.
    pub fn footprint(&self) -> Footprint {
        match &self.keys {
            // It was noted when its parts began to be resolved.
            Keys::Staged => Footprint::default(),
            Keys::Single(writes) => {
                Footprint::Keys(writes.iter().map(|(key, _)| key.clone()).collect())
            }
            Keys::Between(first, last) => Footprint::Ranges([(first.clone(), last.clone())].into()),
        }
    }

    pub fn wake(self) {
        for waiting in self.waiting {
            let _ = waiting.send(());
        }
    }
}

impl Prepared {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn insert(&mut self, name: CommitName, open: Open) {
        match &open.keys {
            Keys::Staged => {}
            Keys::Single(writes) => {
                for (key, _) in writes.iter() {
                    self.keys.entry(key.clone()).or_default().push(name);
                }
            }
            Keys::Between(first, last) => {
                self.spans.insert(name, (first.clone(), last.clone()));
            }
        }
        self.open.insert(name, open);
    }

    pub fn get_mut(&mut self, name: CommitName) -> Option<&mut Open> {
        self.open.get_mut(&name)
    }

    /// It is over, or never came into the log.
    pub fn remove(&mut self, name: CommitName) -> Option<Open> {
        let open = self.open.remove(&name)?;
        if let Keys::Single(writes) = &open.keys {
            for (key, _) in writes.iter() {
                if let Entry::Occupied(mut names) = self.keys.entry(key.clone()) {
                    names.get_mut().retain(|other| *other != name);
                    if names.get().is_empty() {
                        names.remove();
                    }
                }
            }
        }
        self.spans.remove(&name);
        Some(open)
    }

    pub fn open(&self) -> impl Iterator<Item = (CommitName, &Open)> {
        self.open.iter().map(|(name, open)| (*name, open))
    }

    /// The catalog may change at a timestamp that is not known yet.
    pub fn writes_catalog(&self) -> bool {
        self.open.values().any(|open| open.writes_catalog)
    }

    pub fn known(&self, name: CommitName) -> Known {
        if let Some(open) = self.open.get(&name) {
            let (is_durable, at) = (open.is_durable, open.at);
            return Known::Open { is_durable, at };
        }
        match self.outcomes.get(&name) {
            Some(outcome) => Known::Ended(outcome.commit_ts),
            None => Known::Nothing,
        }
    }

    pub fn remember(&mut self, outcome: Outcome) {
        self.outcomes.entry(outcome.name).or_insert(outcome);
    }

    pub fn forget(&mut self, names: &[CommitName]) {
        for name in names {
            self.outcomes.remove(name);
            // One of the strangers. Its readers look again, and learn of the split.
            if self.open.get(name).is_some_and(|open| open.is_durable)
                && let Some(open) = self.remove(*name)
            {
                open.wake();
            }
        }
    }

    /// The transactions that came with a split, and have all their keys in the other half. Their outcomes are told by key, so never
    /// here: they are to be forgotten. Of those that have ended, only the ones decided before `long_ago`; a merge may bring their keys back.
    pub fn strangers(&mut self, shard: &ShardDescriptor, long_ago: Timestamp) -> Vec<CommitName> {
        let is_elsewhere = |shards: &Shards| !shards.is_empty() && !writes_in(shards, shard);
        let mut names = Vec::new();
        for (name, open) in &mut self.open {
            if open.is_durable && !open.is_decided && is_elsewhere(&open.shards) {
                open.is_decided = true;
                names.push(*name);
            }
        }
        let ended = self.outcomes.values();
        let ended = ended.filter(|it| it.decided_at < long_ago && is_elsewhere(&it.shards));
        names.extend(ended.map(|outcome| outcome.name));
        names
    }

    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.values()
    }

    /// Waits for a transaction that writes a key, or one of the keys from one to below another, as of `at`; if there is one.
    pub fn await_keys(
        &mut self,
        start: &[u8],
        end: Option<&[u8]>,
        at: Timestamp,
        until: Until,
    ) -> Option<oneshot::Receiver<()>> {
        let end = end_bound(start, end)?;
        let counts =
            |open: &Open| open.at <= at && (until == Until::Applied || !open.is_readable());
        let name = self.in_range(start, end, counts)?;
        if let Some(parts) = self.staged.get_mut(&name) {
            parts.want(start, end);
        }
        self.await_name(name)
    }

    /// Waits for another transaction that writes among the parts of this one, if there is one.
    pub fn await_parts(&mut self, name: CommitName) -> Option<oneshot::Receiver<()>> {
        let in_part =
            |part: &txn::Part| self.in_range(&part.first, Bound::Included(&part.last), |_| true);
        let other = self.staged.get(&name)?.iter().find_map(in_part)?;
        self.await_name(other)
    }

    /// Where an open transaction writes into one of the spans, unless it is known to be a part of the snapshot `read_at`, or
    /// does not count against a `reader` of that level.
    pub fn meeting(
        &self,
        spans: &[Span],
        read_at: Timestamp,
        reader: Option<Isolation>,
    ) -> Option<Key> {
        let is_later = |open: &Open| {
            open.commit_ts.is_none_or(|at| at > read_at) && counts_against(open.isolation, reader)
        };
        let is_written = |span: &&Span| {
            span.start < span.end
                && self
                    .in_range(&span.start, Bound::Excluded(&span.end), is_later)
                    .is_some()
        };
        spans
            .iter()
            .find(is_written)
            .map(txn::conflict::somewhere_in)
    }

    fn in_range(
        &self,
        start: &[u8],
        end: Bound<&[u8]>,
        counts: impl Fn(&Open) -> bool,
    ) -> Option<CommitName> {
        let counts = |name: &CommitName| self.open.get(name).is_some_and(&counts);
        let range = (Bound::Included(start), end);
        let mut single = self
            .keys
            .range::<[u8], _>(range)
            .flat_map(|it| it.1)
            .copied();
        let meets = |(first, last): &(Key, Key)| {
            RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), &first[..])
                && *start <= last[..]
        };
        let mut between = self.spans.iter();
        single
            .find(counts)
            .or_else(|| {
                between.find_map(|(name, span)| (meets(span) && counts(name)).then_some(*name))
            })
            .or_else(|| {
                let mut staged = self.staged.iter().filter(|(name, _)| counts(name));
                staged.find_map(|(name, parts)| parts.meeting(start, end).next().map(|_| *name))
            })
    }

    /// Waits for another transaction that writes one of these keys, if there is one that a commit cannot follow. Those that it
    /// can are added to `follows`. `writes` are sorted.
    pub fn await_writes(
        &mut self,
        txn: TxnId,
        writes: &[(Key, Option<Value>)],
        follows: &mut Vec<CommitName>,
    ) -> Option<oneshot::Receiver<()>> {
        let own = CommitName(txn.0);
        let (first, last) = (&writes.first()?.0, &writes.last()?.0);
        if writes.len() <= self.keys.len() {
            follows.extend(
                writes
                    .iter()
                    .filter_map(|(key, _)| self.keys.get(key))
                    .flatten(),
            );
        } else {
            let is_written = |key| writes.binary_search_by(|it| it.0.cmp(key)).is_ok();
            let keys = self.keys.range::<Key, _>(first..=last);
            follows.extend(keys.filter(|it| is_written(it.0)).flat_map(|it| it.1));
        }
        follows.sort_unstable();
        follows.dedup();
        follows.retain(|name| *name != own);
        let single = (follows.iter()).find(|name| !self.open[name].can_be_followed());
        let meets = |(a, b): &(Key, Key)| a <= last && first <= b;
        let between = || {
            let mut spans = self.spans.iter();
            spans.find_map(|(name, span)| (meets(span) && *name != own).then_some(*name))
        };
        let name = single.copied().or_else(between).or_else(|| {
            let mut staged = self
                .staged
                .iter_mut()
                .filter(|(name, _)| self.open.contains_key(name));
            staged.find_map(|(name, parts)| {
                let mut keys = writes.iter().map(|(key, _)| key);
                keys.any(|key| parts.want(key, Bound::Included(key)))
                    .then_some(*name)
            })
        })?;
        self.await_name(name)
    }

    /// Waits for the outcome of this one.
    pub fn await_name(&mut self, name: CommitName) -> Option<oneshot::Receiver<()>> {
        let open = self.open.get_mut(&name)?;
        let (sender, receiver) = oneshot::channel();
        open.waiting.retain(|waiting| !waiting.is_canceled());
        open.waiting.push(sender);
        Some(receiver)
    }

    /// Gateways that have waited since before this are not answered any more: they have to ask what became of it.
    pub fn give_up(&mut self, before_nanos: u64) {
        for open in self.open.values_mut() {
            if open.since_nanos < before_nanos {
                open.reply = None;
            }
        }
    }

    /// A lease begins: whatever was ever committed is applied. Forgets the rest, and returns who is to be told.
    pub fn remove_lost(&mut self) -> Vec<oneshot::Sender<Result<Committed, Error>>> {
        for open in self.open.values_mut() {
            open.is_decided = false;
            // Its gateway may have been lost with the last lease holder, and has had its time.
            open.since_nanos = 0;
        }
        let lost = self.open.iter().filter(|(_, open)| !open.is_durable);
        let names: Vec<CommitName> = lost.map(|(name, _)| *name).collect();
        let removed = names.into_iter().filter_map(|name| self.remove(name));
        removed.filter_map(|open| open.reply).collect()
    }

    /// Whoever waits for this one looks again.
    pub fn wake(&mut self, name: CommitName) {
        if let Some(open) = self.open.get_mut(&name) {
            for waiting in open.waiting.drain(..) {
                let _ = waiting.send(());
            }
        }
    }

    /// Whoever waits for this one has to ask somebody else.
    pub fn leave(&mut self, name: CommitName) {
        if let Some(open) = self.open.get_mut(&name) {
            open.waiting.clear();
        }
    }

    /// Whoever waits here has to ask somebody else.
    pub fn leave_waiting(&mut self) {
        for open in self.open.values_mut() {
            open.waiting.clear();
        }
    }

    pub fn has_waiting(&self) -> bool {
        let mut open = self.open.values();
        open.any(|open| !open.is_durable || open.waiting.iter().any(|it| !it.is_canceled()))
    }

    /// Up to where no transaction is open.
    pub fn settled(&self) -> Timestamp {
        let first = self.open.values().map(|open| open.at).min();
        first.map_or(Timestamp::MAX, Timestamp::prev)
    }
}

/// Of one key, or of the keys from one to below another. `None`: there are none.
fn end_bound<'k>(start: &'k [u8], end: Option<&'k [u8]>) -> Option<Bound<&'k [u8]>> {
    match end {
        Some(end) => (start < end).then_some(Bound::Excluded(end)),
        None => Some(Bound::Included(start)),
    }
}
