//! The rows of one term that a build has written under one key.
//!
//! ```text
//! value  = snapshot (8) · shared (2) · width (2) · has lengths (1) · record*
//! record = the row without the bytes that all share, filled up to the width · its length (2), unless all have the same
//! ```
//!
//! The shared bytes are in the key, which ends with the last row. Records have one size, so a row is found without reading those before it.

use super::count_before;
use types::{Error, Result, Timestamp};

/// Most rows of a block, and most bytes of whole rows. A search that wants one row reads them all.
const MAX_ROWS: usize = 512;
const MAX_BYTES: usize = 8 << 10;

const LENGTH_BYTES: usize = 2;

/// See the module.
pub(super) struct Block<'a> {
    pub snapshot: Timestamp,
    shared: &'a [u8],
    width: usize,
    record_bytes: usize,
    records: &'a [u8],
}

/// How many of the first of these rows make a block; one at least.
pub(super) fn fitting<'r>(rows: impl Iterator<Item = &'r [u8]>) -> usize {
    let (mut count, mut widest) = (0, 0);
    for row in rows.take(MAX_ROWS) {
        widest = widest.max(row.len());
        if count > 0 && (count + 1) * widest > MAX_BYTES {
            break;
        }
        count += 1;
    }
    count
}

/// Appends the value of a block. Its rows ascend, and none is empty.
pub(super) fn encode(out: &mut Vec<u8>, rows: &[&[u8]], snapshot: Timestamp) {
    let (first, last) = (rows[0], rows[rows.len() - 1]);
    let same = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let shared = same.min(last.len() - 1);
    let width = rows
        .iter()
        .map(|row| row.len() - shared)
        .fold(0, usize::max);
    let has_lengths = rows.iter().any(|row| row.len() != last.len());
    out.extend_from_slice(&snapshot.0.to_be_bytes());
    out.extend_from_slice(&(shared as u16).to_be_bytes());
    out.extend_from_slice(&(width as u16).to_be_bytes());
    out.push(has_lengths.into());
    for row in rows {
        let own = &row[shared..];
        out.extend(own.iter().copied());
        if has_lengths {
            out.resize(out.len() + width - own.len(), 0);
            out.extend_from_slice(&(own.len() as u16).to_be_bytes());
        }
    }
}

impl<'a> Block<'a> {
    /// `last`: the row in its key.
    pub fn new(last: &'a [u8], value: &'a [u8]) -> Result<Block<'a>> {
        let read = || {
            let (snapshot, rest) = value.split_first_chunk::<8>()?;
            let (shared, rest) = rest.split_first_chunk::<2>()?;
            let (width, rest) = rest.split_first_chunk::<2>()?;
            let (has_lengths, records) = rest.split_first()?;
            let width = usize::from(u16::from_be_bytes(*width));
            let record_bytes = width + usize::from(*has_lengths != 0) * LENGTH_BYTES;
            (1..=records.len())
                .contains(&record_bytes)
                .then_some(Block {
                    snapshot: Timestamp(u64::from_be_bytes(*snapshot)),
                    shared: last.get(..usize::from(u16::from_be_bytes(*shared)))?,
                    width,
                    record_bytes,
                    records,
                })
        };
        read().ok_or_else(|| Error::corrupt("malformed block in an inverted index"))
    }

    pub fn rows(&self) -> usize {
        self.records.len() / self.record_bytes
    }

    /// The nth row, in two parts.
    pub fn row(&self, number: usize) -> [&'a [u8]; 2] {
        let record = &self.records[number * self.record_bytes..][..self.record_bytes];
        let own = match record.split_at(self.width) {
            (own, [high, low]) => {
                &own[..usize::from(u16::from_be_bytes([*high, *low])).min(own.len())]
            }
            (own, _) => own,
        };
        [self.shared, own]
    }

    /// The number of the first row from the nth on that is not before `target`, which the last one is not.
    pub fn seek(&self, from: usize, target: &[u8]) -> usize {
        let Some(rest) = target.strip_prefix(self.shared) else {
            return from;
        };
        // They have few bytes: a call of `memcmp` would take longer.
        let is_before = |at: usize| self.row(from + at)[1].iter().lt(rest);
        from + count_before(self.rows() - 1 - from, is_before)
    }
}
