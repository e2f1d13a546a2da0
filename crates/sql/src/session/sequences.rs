//! What a session knows of sequences, and how it comes by their values.

use super::shared::{Effects, SessionShared};
use crate::catalog::descriptor::{ObjectId, Sequence};
use crate::catalog::sequences::LOG_AHEAD;
use crate::catalog::sequences::batches::{Batch, Request};
use crate::instance::Instance;
use crate::waiting::Calls;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use types::{MaybeReady, Result};

/// A statement may use fewer values than it has rows. So a batch has this many at most, or twice as many as were used of the last.
const FIRST_BATCH_VALUES: usize = 16;

#[derive(Default)]
pub(super) struct SequenceValues {
    pub current: BTreeMap<ObjectId, i64>,
    pub last: Option<ObjectId>,
    /// Of those that the transaction has drawn from.
    drawn: BTreeMap<ObjectId, Drawn>,
    /// What `last` was before that.
    last_before: Option<ObjectId>,
    /// The last batch of each.
    batches: BTreeMap<ObjectId, Held>,
}

#[derive(Default)]
struct Drawn {
    values: usize,
    /// What `current` had before.
    before: Option<i64>,
}

struct Held {
    batch: Batch,
    /// Of the statement that it was drawn for. Another one, also within that, must not get values that are older than itself.
    calls: Weak<Calls>,
    /// The sequence's generation and version then.
    definition: (u32, u64),
    used: usize,
}

impl Effects {
    /// `rows`: how many values the statement may want, this one included.
    pub(super) fn next_value(
        &self,
        instance: Arc<Instance>,
        sequence: &Arc<Sequence>,
        rows: usize,
        calls: Option<&Arc<Calls>>,
    ) -> MaybeReady<Result<i64>> {
        let expected = rows.max(self.count_drawn(sequence.oid));
        if !self.is_served_for_all(&instance, sequence) {
            let has_regions = || self.has_regions(sequence);
            return instance.sequences.nextval(sequence, expected, has_regions);
        }
        let calls = calls.map(Arc::downgrade).unwrap_or_default();
        let (definition, mut used) = ((sequence.generation, sequence.version), 0);
        if let Some(held) = self.shared.sequences.lock().batches.get_mut(&sequence.oid) {
            if held.calls.ptr_eq(&calls)
                && held.definition == definition
                && let Some(value) = held.batch.take(sequence)
            {
                held.used += 1;
                return MaybeReady::ready(Ok(value));
            }
            used = held.used;
        }
        let request = Request {
            values: rows.min(FIRST_BATCH_VALUES.max(2 * used)),
            expected,
            unused: self.give_up_batch(sequence.oid),
        };
        let (shared, sequence) = (Arc::clone(&self.shared), Arc::clone(sequence));
        MaybeReady::pending(async move {
            let mut batch = instance.draw(&sequence, request).await?;
            let value = batch.take(&sequence);
            let held = Held {
                batch,
                calls,
                definition,
                used: 1,
            };
            shared.sequences.lock().batches.insert(sequence.oid, held);
            value.ok_or_else(|| types::Error::internal("a batch without values"))
        })
    }

    /// See [`crate::context::SessionEffects::further_values`].
    pub(super) fn take_further(&self, most: usize) -> Option<Vec<i64>> {
        let oid = self.shared.sequences.lock().last?;
        let (instance, sequence) = (self.shared.instance().ok()?, self.catalog.sequence(oid)?);
        let is_served = self.is_served_for_all(&instance, sequence);
        let mut known = self.shared.sequences.lock();
        let values = if is_served {
            let definition = (sequence.generation, sequence.version);
            let held = known.batches.get_mut(&oid);
            let held = held.filter(|it| it.definition == definition)?;
            let values = Vec::from_iter((0..most).map_while(|_| held.batch.take(sequence)));
            held.used += values.len();
            values
        } else {
            instance.sequences.take_reserved(sequence, most)
        };
        known.current.insert(oid, *values.last()?);
        known.drawn.entry(oid).or_default().values += values.len();
        Some(values)
    }

    /// The last value given (or to be given next, with `false`).
    pub(super) fn state_of(
        &self,
        instance: Arc<Instance>,
        sequence: &Arc<Sequence>,
    ) -> MaybeReady<Result<(i64, bool)>> {
        let request = Request {
            unused: self.give_up_batch(sequence.oid),
            ..Request::default()
        };
        let is_served = self.is_served_for_all(&instance, sequence);
        let sequence = Arc::clone(sequence);
        MaybeReady::pending(async move {
            match is_served {
                true => Ok(instance.draw(&sequence, request).await?.state()),
                false => instance.sequences.state(&sequence).await,
            }
        })
    }

    pub(super) fn give_up_batch(&self, sequence: ObjectId) -> Option<Batch> {
        let held = self.shared.sequences.lock().batches.remove(&sequence);
        held.map(|it| it.batch)
    }

    /// Whether one node gives its values to all gateways.
    fn is_served_for_all(&self, instance: &Instance, sequence: &Sequence) -> bool {
        sequence.cache <= 1
            && instance.has_peers()
            && !self.has_regions(sequence)
            && !self.catalog.is_temporary_schema(sequence.schema)
    }

    fn has_regions(&self, sequence: &Sequence) -> bool {
        let database = self.catalog.database(sequence.database);
        database.is_some_and(|it| !it.regions.names.is_empty())
    }

    /// Counts a value. Returns how many more to expect: a transaction that has drawn many, one by one as its triggers do, may draw
    /// half as many again.
    fn count_drawn(&self, sequence: ObjectId) -> usize {
        let known = &mut *self.shared.sequences.lock();
        if !self.shared.has_drawn.swap(true, Ordering::Relaxed) {
            known.drawn.clear();
            known.last_before = known.last;
        }
        let drawn = known.drawn.entry(sequence).or_insert_with(|| Drawn {
            values: 0,
            before: known.current.get(&sequence).copied(),
        });
        drawn.values += 1;
        drawn.values.saturating_sub(LOG_AHEAD as usize) / 2
    }
}

impl SessionShared {
    /// For a transaction that runs again: `currval` and `lastval` must not give what only its first run has drawn.
    pub(super) fn forget_drawn(&self) {
        if !self.has_drawn.swap(false, Ordering::Relaxed) {
            return;
        }
        let known = &mut *self.sequences.lock();
        known.last = known.last_before;
        for (sequence, drawn) in std::mem::take(&mut known.drawn) {
            match drawn.before {
                Some(value) => known.current.insert(sequence, value),
                None => known.current.remove(&sequence),
            };
        }
    }
}
