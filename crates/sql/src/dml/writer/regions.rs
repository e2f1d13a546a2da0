//! Unique keys and foreign keys of tables whose rows lie in regions.
//!
//! # Unique keys
//! A value of a scattered key has a place in each region (`table_codec::regions`). A writer *claims* a new value: it locks all of
//! its places in `Exclusive`, and finds them empty. Two claims of one value exclude each other, and a row that comes or goes
//! holds its place in the same way, so no two rows get the value. Two writers need no claim, and lock their own place only:
//!
//! - one that moves a row: it holds the old place, which keeps all claims out;
//! - one whose value is a random UUID that the column's default has just made: no row has it.
//!
//! A claim first tries its own region, then all others at once. Where a place is locked it lets go of all, waits for that one, and
//! tries again in the order of the regions. So it holds nothing while it waits, and two claims do not deadlock.
//!
//! # Foreign keys
//! A parent that can be locked at once in the gateway's region settles its check. Only the others need a snapshot of all regions.

use super::{Pending, Writer, found};
use crate::direct::Scalar;
use crate::dml::MAX_RESTARTS;
use crate::dml::prepared::{ColumnDefault, Outgoing, Prepared};
use crate::table_codec::{Access, Places};
use futures::future::try_join_all;
use rustc_hash::FxHashSet;
use smallvec::smallvec;
use txn::LockedRow;
use txn::kv::{LockMode, Value, WaitPolicy};
use types::{Datum, Error, Result, Row, SqlState};

/// New rows whose keys are claimed together.
pub(super) const CLAIMS_AHEAD: usize = 256;

/// Functions whose values have at least 74 random bits.
const RANDOM_UUIDS: [&str; 4] = ["gen_random_uuid", "uuid_generate_v4", "uuidv4", "uuidv7"];

/// What a statement knows of the unique keys of the rows that it inserts.
#[derive(Default)]
pub(super) struct Claims {
    /// Positions of the columns that get a random UUID in each row.
    random: Vec<usize>,
    /// Keys that are claimed already, each for the next row that has it.
    ahead: FxHashSet<Vec<u8>>,
}

/// How a row comes by its value in a unique key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Inserted,
    Updated,
    /// It has had it, and gets another place.
    Kept,
}

impl Origin {
    pub(super) fn of_update(is_kept: bool) -> Origin {
        match is_kept {
            true => Origin::Kept,
            false => Origin::Updated,
        }
    }
}

/// What came of trying to lock places without waiting.
enum Tried {
    AllFree,
    Stored(Vec<u8>, Value),
    Locked(Vec<u8>),
}

impl Writer<'_> {
    /// Says which columns of the rows to be inserted get their defaults.
    pub fn note_defaults(&mut self, prepared: &Prepared, is_defaulted: impl Fn(usize) -> bool) {
        self.claims.random.clear();
        // A trigger could pass a value on to another row.
        if !prepared.table.is_by_row() || !prepared.triggers.is_empty() {
            return;
        }
        let is_random = |position: &usize| match &prepared.defaults[*position] {
            ColumnDefault::Value(value) => matches!(
                value.scalar(),
                Scalar::Call { function, .. } if RANDOM_UUIDS.contains(&function.name)
            ),
            _ => false,
        };
        let live = prepared.live.iter().copied();
        let random = live.filter(|at| is_random(at) && is_defaulted(*at));
        self.claims.random.extend(random);
    }

    /// The rows that follow are not those that keys were claimed for.
    pub fn forget_claims(&mut self) {
        self.claims.ahead.clear();
    }

    /// Whether the value that a new row has in a unique key may be in another region.
    pub fn must_claim(&self, prepared: &Prepared, access: Access) -> bool {
        let mut columns = prepared.codec.key_columns(access).iter();
        prepared.codec.is_scattered(access)
            && !columns.any(|it| it.column.is_some_and(|at| self.claims.random.contains(&at)))
    }

    pub(super) fn must_claim_any(&self, prepared: &Prepared) -> bool {
        prepared.table.is_by_row() && accesses(prepared).any(|it| self.must_claim(prepared, it))
    }

    /// `is_new`: the key is that of a row that is being inserted.
    pub(super) async fn is_taken_anywhere(
        &mut self,
        prepared: &Prepared,
        access: Access,
        key: &[u8],
        is_new: bool,
    ) -> Result<bool> {
        if is_new && self.claims.ahead.remove(key) {
            return Ok(false);
        }
        if !prepared.codec.is_scattered(access) || is_new && !self.must_claim(prepared, access) {
            return self.is_taken_here(key).await;
        }
        let places = prepared.codec.places_like(key);
        let mut error = match self.claim(&places).await {
            Ok(stored) => return Ok(stored.is_some()),
            Err(error) => error,
        };
        for place in &places {
            match self.is_there_now(place, error).await {
                Ok(is_there) => return Ok(is_there),
                Err(still) => error = still,
            }
        }
        Err(error)
    }

    /// For ON CONFLICT: where the value of `key` is stored and what is there, locked in `mode` if one is given. If it is nowhere,
    /// it is claimed for the row that is inserted next.
    pub async fn stored_or_claimed(
        &mut self,
        prepared: &Prepared,
        key: &[u8],
        mode: Option<LockMode>,
    ) -> Result<Option<(Vec<u8>, Value)>> {
        let places = prepared.codec.places_like(key);
        for _ in 0..=MAX_RESTARTS {
            let Some((place, value)) = self.claim(&places).await? else {
                self.claims.ahead.insert(key.to_vec());
                return Ok(None);
            };
            let Some(mode) = mode else {
                return Ok(Some((place, value)));
            };
            let locked = self.txn.lock_row(&place, mode, self.ctx.wait_policy());
            if let Some(value) = found(locked.await?) {
                return Ok(Some((place, value)));
            }
        }
        Err(moved_too_often())
    }

    /// Claims a value, or returns the place that has it; then nothing stays locked.
    async fn claim(&mut self, places: &Places) -> Result<Option<(Vec<u8>, Value)>> {
        let before = self.txn.locks_asked();
        let mut ordered = places.to_vec();
        ordered.sort_unstable();
        for attempt in 0..MAX_RESTARTS {
            let turns: Vec<&[Vec<u8>]> = match attempt {
                0 => vec![&places[..1], &places[1..]],
                _ => ordered.chunks(1).collect(),
            };
            let mut tried = Tried::AllFree;
            for turn in turns {
                if let Tried::AllFree = tried {
                    tried = self.try_places(turn).await?;
                }
            }
            let place = match tried {
                Tried::AllFree => return Ok(None),
                Tried::Stored(place, value) => {
                    self.txn.unlock_since(before);
                    return Ok(Some((place, value)));
                }
                Tried::Locked(place) => place,
            };
            self.txn.unlock_since(before);
            let stored = found(self.lock_and_get(&place, LockMode::Probe).await?);
            self.txn.unlock_since(before);
            if let Some(value) = stored {
                return Ok(Some((place, value)));
            }
        }
        // Others keep coming first: it takes its turn in their queues.
        for place in ordered {
            if let Some(value) = self.stored_or_locked(&place).await? {
                self.txn.unlock_since(before);
                return Ok(Some((place, value)));
            }
        }
        Ok(None)
    }

    /// Asks for all at once.
    async fn try_places(&mut self, places: &[Vec<u8>]) -> Result<Tried> {
        let (mode, policy) = (LockMode::Exclusive, WaitPolicy::SkipLocked);
        let asked = places
            .iter()
            .map(|it| self.txn.lock_and_get(it, mode, policy));
        let answers = try_join_all(asked.collect::<Vec<_>>()).await?;
        let mut tried = Tried::AllFree;
        for (place, answer) in places.iter().zip(answers) {
            if answer == LockedRow::Skipped {
                tried = Tried::Locked(place.clone());
            } else if let Some(value) = found(answer) {
                return Ok(Tried::Stored(place.clone(), value));
            }
        }
        Ok(tried)
    }

    /// Claims the keys of the next new rows in one exchange with each region, or none of them if anything is in the way.
    pub(super) async fn claim_ahead(&mut self, prepared: &Prepared, rows: &[Row]) -> Result<()> {
        self.forget_claims();
        if !prepared.triggers.is_empty() || prepared.waits {
            return Ok(());
        }
        let (mut own, mut all) = (Vec::new(), Vec::new());
        for row in rows.iter().take(CLAIMS_AHEAD) {
            let mut row = row.clone();
            // What is wrong with a row is said when its turn comes.
            if prepared.complete(&mut row, self.ctx).is_err() {
                break;
            }
            for access in accesses(prepared) {
                if let Ok(Some(key)) = prepared.unique_key(access, &row, self.ctx) {
                    all.extend(match self.must_claim(prepared, access) {
                        true => prepared.codec.places_like(&key),
                        false => smallvec![key.clone()],
                    });
                    own.push(key);
                }
            }
        }
        all.sort_unstable();
        if all.windows(2).any(|pair| pair[0] == pair[1]) {
            return Ok(());
        }
        let before = self.txn.locks_asked();
        match self.try_places(&all).await {
            Ok(Tried::AllFree) => {
                self.txn.keep_locks();
                self.claims.ahead.extend(own);
            }
            Err(error) if error.state != SqlState::SERIALIZATION_FAILURE => return Err(error),
            _ => self.txn.unlock_since(before),
        }
        Ok(())
    }

    /// Settles the checks whose parents are found without a new snapshot. As in `early`, that goes for deferred ones, too.
    pub(super) async fn settle_near(&mut self) -> Result<()> {
        let mut left = Vec::new();
        while let Some(check) = self.in_turn.pop_front() {
            self.ctx.pace().await?;
            if !self.has_near_parent(&check).await? {
                left.push(check);
            }
        }
        self.txn.keep_locks();
        self.in_turn.extend(left);
        Ok(())
    }

    async fn has_near_parent(&mut self, check: &Pending) -> Result<bool> {
        let Pending::Child { table, key, at } = check else {
            return Ok(false);
        };
        let child = self.set.get(*table)?;
        let outgoing = &child.outgoing[*key];
        let Some(row) = self.txn.written(at)? else {
            return Ok(false);
        };
        let values = child.codec.decode_row(&row, &outgoing.key.columns)?;
        if values.iter().any(Datum::is_null) {
            return Ok(!outgoing.key.match_full);
        }
        if outgoing.is_indirect {
            return Ok(false);
        }
        let near = outgoing.path.near_place(&values, self.ctx);
        let Some(near) = near.filter(|_| outgoing.partitions.is_none()) else {
            return Ok(false);
        };
        if outgoing.path.access == Access::Primary {
            self.lock_parents_ahead(child, *key, &near).await?;
        }
        match self.lock_near_parent(outgoing, &near, &values).await {
            // The check itself knows what a newer version means.
            Err(error) if error.state == SqlState::SERIALIZATION_FAILURE => Ok(false),
            other => other,
        }
    }

    async fn lock_near_parent(
        &mut self,
        outgoing: &Outgoing,
        near: &[u8],
        values: &[Datum],
    ) -> Result<bool> {
        let (mode, policy) = (LockMode::KeyShare, WaitPolicy::SkipLocked);
        let Some(stored) = found(self.txn.lock_row(near, mode, policy).await?) else {
            return Ok(false);
        };
        let path = &outgoing.path;
        if path.access == Access::Primary {
            return Ok(true);
        }
        // It is the row's lock that keeps the parent.
        self.txn.let_go(near);
        let row = path.codec.row_key_of_suffix(&stored);
        match found(self.txn.lock_row(&row, mode, policy).await?) {
            Some(parent) => crate::direct::query::matches(path, &parent, values, self.ctx),
            None => Ok(false),
        }
    }
}

/// The key orders of a table that may be unique.
fn accesses(prepared: &Prepared) -> impl Iterator<Item = Access> {
    let indexes = prepared.table.indexes.iter().enumerate();
    let unique = indexes.filter(|(_, index)| index.unique);
    std::iter::once(Access::Primary).chain(unique.map(|(at, _)| Access::Secondary(at)))
}

pub(super) fn moved_too_often() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access due to concurrent update",
    )
}
