//! A snapshot together with versions that are committed and may not be applied yet.

use super::{encode_tombstone, encode_value, version_timestamp};
use crate::engine::{KeyRange, Keyspace, Pairs, Result, Snapshot};
use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::{Range, RangeBounds};
use types::Timestamp;

/// User key, value (`None`: it is deleted), commit timestamp.
pub type Unapplied = (Bytes, Option<Bytes>, Timestamp);

/// Shows each of `versions` in `data`, unless the snapshot has one as new. They ascend by key, with one for each key.
///
/// What they replace is not in `history`, so the result must not be read below any of their timestamps.
pub fn overlay(snapshot: Box<dyn Snapshot>, versions: Vec<Unapplied>) -> Box<dyn Snapshot> {
    match versions.is_empty() {
        true => snapshot,
        false => Box::new(Overlay { snapshot, versions }),
    }
}

struct Overlay {
    snapshot: Box<dyn Snapshot>,
    versions: Vec<Unapplied>,
}

impl Snapshot for Overlay {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>> {
        let stored = self.snapshot.get(keyspace, key)?;
        match self.versions.binary_search_by(|it| it.0[..].cmp(key)) {
            Ok(place) if keyspace == Keyspace::Data => {
                newer(&self.versions[place], stored).map(Some)
            }
            _ => Ok(stored),
        }
    }

    fn scan(&self, keyspace: Keyspace, range: KeyRange, reverse: bool) -> Pairs<'_> {
        let stored = self.snapshot.scan(keyspace, range.clone(), reverse);
        match keyspace {
            Keyspace::Data => self.merged(stored, range, reverse),
            _ => stored,
        }
    }

    fn scan_versions(&self, range: Range<Bytes>, reverse: bool, at: Timestamp) -> Pairs<'_> {
        // A tombstone that hides one of the versions must be seen.
        let at = (self.versions.iter()).fold(at, |at, it| at.min(it.2.prev()));
        let stored = self.snapshot.scan_versions(range.clone(), reverse, at);
        self.merged(stored, range, reverse)
    }
}

impl Overlay {
    fn merged<'s>(
        &'s self,
        stored: Pairs<'s>,
        range: impl RangeBounds<Bytes>,
        reverse: bool,
    ) -> Pairs<'s> {
        // The next one is the last.
        let mut left = Vec::from_iter(self.versions.iter().filter(|it| range.contains(&it.0)));
        if !reverse {
            left.reverse();
        }
        let mut pairs = stored.peekable();
        Box::new(std::iter::from_fn(move || {
            let order = match (pairs.peek(), left.last()) {
                (Some(Err(_)), _) | (_, None) => Ordering::Less,
                (None, _) => Ordering::Greater,
                (Some(Ok((key, _))), Some(next)) if reverse => next.0.cmp(key),
                (Some(Ok((key, _))), Some(next)) => key.cmp(&next.0),
            };
            let stored = match order {
                Ordering::Less => return pairs.next(),
                Ordering::Equal => pairs.next()?.ok().map(|(_, raw)| raw),
                Ordering::Greater => None,
            };
            let version = left.pop()?;
            Some(newer(version, stored).map(|raw| (version.0.clone(), raw)))
        }))
    }
}

/// The newer of the two, as `data` has it.
fn newer((key, value, at): &Unapplied, stored: Option<Bytes>) -> Result<Bytes> {
    Ok(match (stored, value) {
        (Some(stored), _) if version_timestamp(key, &stored)? >= *at => stored,
        (_, Some(value)) => encode_value(*at, value),
        (_, None) => encode_tombstone(*at),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::{apply, get_at, scan};
    use crate::{Engine, SimDisk, WriteBatch};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn disk_with(versions: &[Unapplied]) -> SimDisk {
        let disk = SimDisk::new();
        for (key, value, at) in versions {
            let mut batch = WriteBatch::default();
            apply(&disk, &mut batch, &[(key.clone(), value.clone())], *at).unwrap();
            disk.write(batch).unwrap();
        }
        disk
    }

    proptest! {
        #[test]
        fn reads_are_those_of_a_disk_that_has_applied_all(
            writes in prop::collection::vec((0..8u8, any::<Option<u8>>()), 24),
            (forgotten, applied, at) in (0..24usize, 0..24usize, 0..24usize),
            (start, end, limit) in (0..4u8, 4..9u8, 1..9usize),
            reverse: bool,
        ) {
            let byte = |byte| Bytes::from(vec![byte]);
            let version = |((key, value), at): ((u8, Option<u8>), u64)| (byte(key), value.map(byte), Timestamp(at));
            let all = Vec::from_iter(writes.into_iter().zip(1..).map(version));
            // Some of them are applied already.
            let known = all[..at].iter().skip(forgotten.min(applied));
            let newest = BTreeMap::from_iter(known.map(|it| (&it.0, it.clone())));
            let found = overlay(disk_with(&all[..applied]).snapshot(), newest.into_values().collect());
            let read = |snapshot: &dyn Snapshot| {
                let at = Timestamp(at as u64);
                let page = scan(snapshot, &[start], &[end], at, reverse, limit, usize::MAX).unwrap();
                (page.rows, page.resume, get_at(snapshot, &[start], at).unwrap())
            };
            prop_assert_eq!(read(&*found), read(&*disk_with(&all).snapshot()));
        }
    }
}
