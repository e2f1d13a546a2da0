//! Sequences: numbers given once, outside of transactions.
//!
//! A sequence's state row says from where to go on after a crash. It runs ahead of the values given:
//! one write reserves [`LOG_AHEAD`] values, which are then served from memory, so a crash skips at most
//! that many and a rolled back transaction leaves a gap, as in PostgreSQL. A statement of many rows says
//! how many are to come, and they are reserved as well. A stop, or a change of the node that serves, skips none (`release`).
//!
//! ```text
//! state row        last given        end of the reservation
//! (durable)  ───────────┼──────────────────────┤
//!                       └── served from memory ─┘
//! ```
//!
//! In a cluster one node serves a sequence for all, so that values stay in order ([`batches`]). With `CACHE` above 1, and in a
//! database with regions, each gateway has a reservation of its own. Where the state row is far away, each write reserves twice as
//! many as the one before, up to [`MAX_FAR_AHEAD`].

pub mod batches;
mod release;

use super::descriptor::{ObjectId, Sequence};
use super::store::{for_each_row, sequence_key, sequence_rows, span_of};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use txn::kv::{LockMode, ReadScope, WaitPolicy};
use txn::{Coordinator, Isolation, LockedRow, Transaction};
use types::{Error, MaybeReady, Result, SqlState, Timestamp};

/// Values reserved by one durable write; PostgreSQL's `SEQ_LOG_VALS`.
pub const LOG_AHEAD: u32 = 32;

/// The most that a gateway reserves ahead in a database with regions: at thousands of rows a second, one far commit in seconds.
pub const MAX_FAR_AHEAD: u32 = 8192;

/// Values that one write reserves for a statement of many rows: it takes a few milliseconds, this many rows
/// take longer. What a statement that fails leaves of them is skipped after a crash.
const MAX_ROWS_RESERVED: usize = 1 << 16;

/// While statements of several rows follow each other, a write reserves for one more of them after each so many writes, up to the
/// maximum. A few such statements leave no larger gap after a restart than one does.
const WRITES_PER_STATEMENT: usize = 4;
const MAX_STATEMENTS_RESERVED: usize = 64;

/// Where a sequence stands: the value, and whether it was given already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    last: i64,
    called: bool,
}

const POSITION_BYTES: usize = 9;

impl Position {
    fn start(sequence: &Sequence) -> Self {
        Position {
            last: sequence.restart.unwrap_or(sequence.start),
            called: false,
        }
    }

    /// The next value, or PostgreSQL's error at a bound.
    fn step(self, sequence: &Sequence) -> Result<Position> {
        if !self.called {
            return Ok(Position {
                called: true,
                ..self
            });
        }
        let next = self.last.checked_add(sequence.increment);
        let next = next.filter(|next| {
            if sequence.increment > 0 {
                *next <= sequence.max
            } else {
                *next >= sequence.min
            }
        });
        let last = match next {
            Some(next) => next,
            None if sequence.cycle && sequence.increment > 0 => sequence.min,
            None if sequence.cycle => sequence.max,
            None => return Err(exhausted(sequence)),
        };
        Ok(Position { last, called: true })
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(POSITION_BYTES);
        bytes.extend_from_slice(&self.last.to_be_bytes());
        bytes.push(u8::from(self.called));
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Position> {
        match bytes.split_first_chunk::<8>() {
            Some((last, [called])) => Ok(Position {
                last: i64::from_be_bytes(*last),
                called: *called != 0,
            }),
            _ => Err(Error::corrupt("a sequence's state row is not readable")),
        }
    }
}

/// The state row of a sequence that stands as [`Sequences::state`] says.
pub(crate) fn state_row((last, called): (i64, bool)) -> Vec<u8> {
    Position { last, called }.encode()
}

fn exhausted(sequence: &Sequence) -> Error {
    let (bound, value) = if sequence.increment > 0 {
        ("maximum", sequence.max)
    } else {
        ("minimum", sequence.min)
    };
    Error::new(
        SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
        format!(
            "nextval: reached {bound} value of sequence \"{}\" ({value})",
            sequence.name
        ),
    )
}

/// A descriptor's version, and how it steps: a change that was rolled back may have had the same version.
type Definition = (u64, [i64; 3], bool);

fn definition(sequence: &Sequence) -> Definition {
    let steps = [sequence.increment, sequence.min, sequence.max];
    (sequence.version, steps, sequence.cycle)
}

#[derive(Debug)]
struct State {
    /// That for which `left` was computed.
    definition: Definition,
    /// `None` until read from the store.
    at: Option<Position>,
    /// What the state row says, as far as this instance knows.
    durable: Option<Position>,
    /// When its last reservation was committed.
    reserved_at: Timestamp,
    /// The last version of the state row for which other nodes were asked to release their reservation.
    asked_for: Option<Timestamp>,
    /// Nothing was told of `at` since the last batch, whose unused values may therefore come back.
    takes_back: bool,
    /// Values that can be given without another write.
    left: u32,
    /// How many reservations in a row were for several rows.
    streak: usize,
    /// How many values the last one took beyond those for its rows.
    ahead: u32,
}

#[derive(Debug)]
struct Entry {
    state: Mutex<State>,
    /// Held while the state row is written.
    writing: tokio::sync::Mutex<()>,
}

impl State {
    /// A value of the reservation, if one is left.
    fn take(&mut self, sequence: &Sequence) -> Option<i64> {
        if self.left == 0 || self.definition != definition(sequence) {
            return None;
        }
        let next = self.at?.step(sequence).ok()?;
        self.at = Some(next);
        self.left -= 1;
        Some(next.last)
    }
}

/// Dropped sequences that may stay in memory, at about 200 bytes each.
const MAX_DROPPED: usize = 10_000;

/// A sequence's object and generation.
pub type SequenceId = (ObjectId, u32);

type Entries = FxHashMap<SequenceId, Arc<Entry>>;

/// Whether it is neither dropped nor restarted.
pub fn exists(catalog: &super::Catalog, (oid, generation): SequenceId) -> bool {
    (catalog.sequence(oid)).is_some_and(|it| it.generation == generation)
}

/// One per instance; cheap to clone.
#[derive(Clone)]
pub struct Sequences {
    coordinator: Coordinator,
    entries: Arc<Mutex<Entries>>,
}

impl Sequences {
    pub fn new(coordinator: Coordinator) -> Self {
        Sequences {
            coordinator,
            entries: Arc::default(),
        }
    }

    /// The next value. If none is reserved, one write reserves `rows` values and those ahead of them. `has_regions`: whether the
    /// sequence's database has any.
    pub fn nextval(
        &self,
        sequence: &Arc<Sequence>,
        rows: usize,
        has_regions: impl FnOnce() -> bool,
    ) -> MaybeReady<Result<i64>> {
        let entry = self.entry(sequence);
        if let Some(value) = entry.state.lock().take(sequence) {
            return MaybeReady::ready(Ok(value));
        }
        let key = sequence_key(sequence.oid, sequence.generation);
        let is_far = has_regions() && self.coordinator.shards().is_elsewhere(&key);
        let this = self.clone();
        let sequence = Arc::clone(sequence);
        MaybeReady::pending(async move {
            let _writing = entry.writing.lock().await;
            loop {
                if let Some(value) = entry.state.lock().take(&sequence) {
                    return Ok(value);
                }
                this.reserve(&entry, &sequence, rows, is_far).await?;
            }
        })
    }

    /// Up to `most` values that are reserved already.
    pub fn take_reserved(&self, sequence: &Sequence, most: usize) -> Vec<i64> {
        let entry = self.entry(sequence);
        let mut state = entry.state.lock();
        (0..most).map_while(|_| state.take(sequence)).collect()
    }

    /// Sets the value; `is_called` false makes it the next one to be given.
    pub fn setval(
        &self,
        sequence: &Arc<Sequence>,
        value: i64,
        is_called: bool,
    ) -> MaybeReady<Result<i64>> {
        if value < sequence.min || value > sequence.max {
            return MaybeReady::ready(Err(Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!(
                    "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
                    sequence.name, sequence.min, sequence.max
                ),
            )));
        }
        let entry = self.entry(sequence);
        let this = self.clone();
        let sequence = Arc::clone(sequence);
        MaybeReady::pending(async move {
            let _writing = entry.writing.lock().await;
            let position = Position {
                last: value,
                called: is_called,
            };
            let (mut txn, _) = this.locked(&sequence).await?;
            // From here on nothing is served until the new position is durable.
            entry.state.lock().left = 0;
            txn.put(
                sequence_key(sequence.oid, sequence.generation),
                position.encode(),
            )?;
            txn.commit().await?;
            let mut state = entry.state.lock();
            state.at = Some(position);
            state.durable = Some(position);
            state.left = 0;
            Ok(value)
        })
    }

    /// The last value given (or to be given next, with `false`).
    pub async fn state(&self, sequence: &Arc<Sequence>) -> Result<(i64, bool)> {
        let key = sequence_key(sequence.oid, sequence.generation);
        let row = [span_of(&key)];
        let at = self
            .coordinator
            .read_timestamp(ReadScope::Spans(&row))
            .await?;
        let found = self.coordinator.shards().get(&key, at).await?;
        let durable = match found {
            Some((value, _)) => Some(Position::decode(&value)?),
            None => None,
        };
        // What was given of this instance's own reservation only it knows.
        let entry = self.entry(sequence);
        let state = entry.state.lock();
        let position = match (state.at, durable) {
            (Some(at), Some(_)) if durable == state.durable => at,
            (_, Some(durable)) => durable,
            (_, None) => Position::start(sequence),
        };
        Ok((position.last, position.called))
    }

    /// The same as of `at`, if a definition has deleted the state since.
    pub async fn deleted_state(
        &self,
        sequence: &Sequence,
        at: Timestamp,
    ) -> Result<Option<(i64, bool)>> {
        let key = sequence_key(sequence.oid, sequence.generation);
        let shards = self.coordinator.shards();
        let Some((value, _)) = shards.get(&key, at).await? else {
            return Ok(None);
        };
        let now = shards.read_timestamp(ReadScope::system()).await?;
        let is_deleted = shards.get(&key, now).await?.is_none();
        let position = Position::decode(&value)?;
        Ok(is_deleted.then_some((position.last, position.called)))
    }

    /// Frees what is remembered of sequences that are dropped or restarted, once they are many. One whose definition is not
    /// committed yet then loses its reservation.
    pub fn forget_dropped(&self, catalog: &super::Catalog) {
        let is_dropped = |id: &SequenceId| !exists(catalog, *id);
        let mut entries = self.entries.lock();
        if entries.keys().filter(|it| is_dropped(it)).count() > MAX_DROPPED {
            entries.retain(|it, entry| !is_dropped(it) || Arc::strong_count(entry) > 1);
        }
    }

    /// Removes what an earlier temporary sequence with this id has left. One that was rolled back still has its state row.
    pub(crate) async fn clear(&self, oid: ObjectId) -> Result<()> {
        self.entries.lock().retain(|(own, _), _| *own != oid);
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        let at = txn.begin_statement(ReadScope::system()).await?;
        let (shards, rows) = (self.coordinator.shards(), sequence_rows(oid));
        for_each_row(shards, rows, at, |key, _, _| txn.delete(key.clone())).await?;
        txn.commit().await.map(drop)
    }

    fn entry(&self, sequence: &Sequence) -> Arc<Entry> {
        let mut entries = self.entries.lock();
        let entry = entries
            .entry((sequence.oid, sequence.generation))
            .or_insert_with(|| {
                Arc::new(Entry {
                    state: Mutex::new(State {
                        definition: definition(sequence),
                        at: None,
                        durable: None,
                        reserved_at: Timestamp::ZERO,
                        asked_for: None,
                        takes_back: false,
                        left: 0,
                        streak: 0,
                        ahead: 0,
                    }),
                    writing: tokio::sync::Mutex::new(()),
                })
            });
        Arc::clone(entry)
    }

    /// A transaction that holds the state row, and what the row says.
    async fn locked(&self, sequence: &Sequence) -> Result<(Transaction, Option<Position>)> {
        let key = sequence_key(sequence.oid, sequence.generation);
        let policy = WaitPolicy::Wait {
            deadline_nanos: None,
        };
        let mut txn = self.coordinator.begin(Isolation::ReadCommitted, false);
        let found = match txn.lock_and_get(&key, LockMode::Update, policy).await? {
            LockedRow::Unchanged(Some(value)) | LockedRow::Changed(Some(value)) => {
                Some(Position::decode(&value)?)
            }
            _ => None,
        };
        Ok((txn, found))
    }

    /// Reserves the next values durably: at least one.
    async fn reserve(
        &self,
        entry: &Entry,
        sequence: &Sequence,
        rows: usize,
        is_far: bool,
    ) -> Result<()> {
        let (mut txn, durable) = self.locked(sequence).await?;
        let (from, streak) = {
            let mut state = entry.state.lock();
            // Statements with the former definition would go on taking values.
            state.left = 0;
            let from = match (state.at, durable) {
                // Nobody else has moved the row since: go on from the last value given.
                (Some(at), Some(_)) if durable == state.durable => at,
                (_, Some(durable)) => durable,
                // The row was deleted: to start again would give values twice.
                (Some(_), None) => {
                    let message = "could not serialize access due to a concurrent definition";
                    return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
                }
                (None, None) => Position::start(sequence),
            };
            (from, if rows > 1 { state.streak + 1 } else { 0 })
        };
        let mut end = from.step(sequence)?;
        let mut left = 1;
        let statements = (streak / WRITES_PER_STATEMENT).clamp(1, MAX_STATEMENTS_RESERVED);
        let spare = match is_far {
            true => (2 * entry.state.lock().ahead).clamp(LOG_AHEAD, MAX_FAR_AHEAD),
            false => LOG_AHEAD,
        };
        let ahead = spare
            + rows
                .saturating_mul(statements)
                .saturating_sub(1)
                .min(MAX_ROWS_RESERVED) as u32;
        while left <= ahead {
            match end.step(sequence) {
                Ok(next) => end = next,
                Err(_) => break,
            }
            left += 1;
        }
        txn.put(
            sequence_key(sequence.oid, sequence.generation),
            end.encode(),
        )?;
        let committed = txn.commit().await?;
        let mut state = entry.state.lock();
        state.definition = definition(sequence);
        state.at = Some(from);
        state.reserved_at = committed.at;
        state.durable = Some(end);
        state.left = left;
        state.streak = streak;
        state.ahead = spare;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::SqlType;

    fn sequence(increment: i64, min: i64, max: i64, cycle: bool) -> Sequence {
        Sequence {
            oid: 20000,
            database: 6,
            schema: 2200,
            name: "s".into(),
            owner: 10,
            grants: Default::default(),
            version: 1,
            sql_type: SqlType::Int8,
            start: if increment > 0 { min } else { max },
            increment,
            min,
            max,
            cache: 1,
            cycle,
            owned_by: None,
            comment: None,
            generation: 0,
            restart: None,
        }
    }

    fn steps(sequence: &Sequence, count: usize) -> Vec<Result<i64, String>> {
        let mut at = Position::start(sequence);
        let mut out = Vec::new();
        for _ in 0..count {
            match at.step(sequence) {
                Ok(next) => {
                    at = next;
                    out.push(Ok(next.last));
                }
                Err(error) => out.push(Err(error.message.clone())),
            }
        }
        out
    }

    #[test]
    fn bounds_and_cycles() {
        let up = sequence(2, 1, 4, false);
        assert_eq!(
            steps(&up, 3),
            [
                Ok(1),
                Ok(3),
                Err("nextval: reached maximum value of sequence \"s\" (4)".into())
            ]
        );
        let down = sequence(-1, -2, -1, false);
        assert_eq!(
            steps(&down, 3),
            [
                Ok(-1),
                Ok(-2),
                Err("nextval: reached minimum value of sequence \"s\" (-2)".into())
            ]
        );
        assert_eq!(steps(&sequence(1, 1, 2, true), 3), [Ok(1), Ok(2), Ok(1)]);
        let far = sequence(i64::MAX, 1, i64::MAX, false);
        assert!(steps(&far, 2)[1].is_err());
    }

    #[test]
    fn positions_return() {
        for at in [
            Position {
                last: -5,
                called: true,
            },
            Position {
                last: i64::MAX,
                called: false,
            },
        ] {
            assert_eq!(Position::decode(&at.encode()), Ok(at));
        }
        assert!(Position::decode(b"short").is_err());
    }
}
