//! What commits have done to the keys of a span, read from the versions that they left.

use super::{decode_history_key, decode_history_value, decode_version, history_bounds};
use crate::engine::{Keyspace, Result, Snapshot};
use bytes::Bytes;
use std::ops::Bound;
use types::Timestamp;

/// What a change takes in a page beside its key and values, in bytes.
const CHANGE_BYTES: usize = 32;

/// User key, commit timestamp, the value before and the value after. At least one of the values is there.
pub type Change = (Bytes, Timestamp, Option<Bytes>, Option<Bytes>);

/// Collects one page of the changes above `after` and not above `upto`: by key, and the newest of a key first.
///
/// `after` must not be below the garbage threshold.
pub struct ChangeReader<'a> {
    snapshot: &'a dyn Snapshot,
    after: Timestamp,
    upto: Timestamp,
    keys_left: usize,
    bytes_left: usize,
    /// Where `data` has the newest change of a key, that alone is told, without the value before: it spares a seek in `history`.
    pub newest_suffices: bool,
    pub changes: Vec<Change>,
}

/// Where the next page begins: at a key, of which only the changes up to the timestamp are left.
pub type Resume = (Bytes, Timestamp);

impl<'a> ChangeReader<'a> {
    /// The page ends after it has looked at `keys` keys, or with the change that reaches `bytes`.
    pub fn new(
        snapshot: &'a dyn Snapshot,
        (after, upto): (Timestamp, Timestamp),
        keys: usize,
        bytes: usize,
    ) -> Self {
        ChangeReader {
            snapshot,
            after,
            upto,
            keys_left: keys.max(1),
            bytes_left: bytes.max(1),
            newest_suffices: false,
            changes: Vec::new(),
        }
    }

    /// Reads the keys from `start` to below `end`; of `start` itself the changes up to `first_upto`. `None`: all were read.
    pub fn read(
        &mut self,
        start: &Bytes,
        end: &Bytes,
        first_upto: Timestamp,
    ) -> Result<Option<Resume>> {
        let snapshot = self.snapshot;
        if end.strip_suffix(&[0]) == Some(&start[..]) {
            // One key: a lookup costs a fraction of a scan.
            return match snapshot.get(Keyspace::Data, start)? {
                Some(raw) => self.read_key(start.clone(), raw, first_upto),
                None => Ok(None),
            };
        }
        let range = (Bound::Included(start.clone()), Bound::Excluded(end.clone()));
        for pair in snapshot.scan(Keyspace::Data, range, false) {
            let (key, raw) = pair?;
            let upto = if key == *start { first_upto } else { self.upto };
            if let Some(resume) = self.read_key(key, raw, upto)? {
                return Ok(Some(resume));
            }
        }
        Ok(None)
    }

    fn read_key(&mut self, key: Bytes, raw: Bytes, upto: Timestamp) -> Result<Option<Resume>> {
        if self.keys_left == 0 || self.bytes_left == 0 {
            return Ok(Some((key, upto)));
        }
        self.keys_left -= 1;
        let newest = decode_version(&key, raw)?;
        if newest.timestamp <= self.after {
            return Ok(None);
        }
        // The version whose predecessor comes next.
        let mut later = newest.into_pair().filter(|(_, at)| *at <= upto);
        if let Some((value, at)) = later.take_if(|_| self.newest_suffices) {
            self.push((key, at, None, Some(value)));
            return Ok(None);
        }
        let snapshot = self.snapshot;
        for pair in snapshot.scan(Keyspace::History, history_bounds(&key, upto), false) {
            let (history_key, raw) = pair?;
            let (_, written_at) = decode_history_key(&history_key)?;
            let old = decode_history_value(&history_key, raw)?;
            if let Some((value, at)) = later.take() {
                let before = (!old.superseded_by_tombstone && old.superseded_at == at)
                    .then(|| old.value.clone());
                self.push((key.clone(), at, before, Some(value)));
                if self.bytes_left == 0 {
                    return Ok(Some((key, at.prev())));
                }
            }
            let ended_at = old.superseded_at;
            if old.superseded_by_tombstone && self.after < ended_at && ended_at <= upto {
                self.push((key.clone(), ended_at, Some(old.value.clone()), None));
            }
            if written_at <= self.after {
                return Ok(None);
            }
            later = Some((old.value, written_at));
        }
        if let Some((value, at)) = later {
            self.push((key, at, None, Some(value)));
        }
        Ok(None)
    }

    fn push(&mut self, change: Change) {
        let (key, _, before, after) = &change;
        let values: usize = before.iter().chain(after).map(Bytes::len).sum();
        self.bytes_left = self
            .bytes_left
            .saturating_sub(CHANGE_BYTES + key.len() + values);
        self.changes.push(change);
    }
}
