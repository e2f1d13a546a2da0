//! The entries of an index of extents, and the way through them.
//!
//! ```text
//! key = index prefix · columns of the group · extent · row
//! extent = 00 (empty) | dimensions · level · low corner · high corner | ff (NULL)
//! ```
//!
//! The *level* says how long the longest side is at most. So what reaches the argument from one level has its low corner in a *window*: the
//! argument, grown downwards by that length. A few long values thus do not widen the search for the many short ones.

use super::extent::{Extent, MAX_DIMENSIONS, cuts, masks, sides};
use super::{Guide, Relation, Verdict};
use crate::table_codec::{Access, TableCodec};
use types::{Datum, Error, Result, SqlType};

const EMPTY: u8 = 0;
const NULL: u8 = 0xff;

/// Bits of a corner for each level, by dimensions: sides grow eightfold on a line, and else fourfold. Fewer levels take fewer skips, and
/// have more misses in their windows.
const LEVEL_BITS: [u32; MAX_DIMENSIONS] = [3, 4, 6];
const MAX_LEVEL: u8 = u128::BITS.div_ceil(LEVEL_BITS[0]) as u8;

/// The key of a row that has these values in the columns of an index of extents.
pub fn entry_key(
    codec: &TableCodec,
    index: usize,
    values: &[Datum],
    row_key: &[u8],
) -> Result<Vec<u8>> {
    let mut out = codec.entry_prefix(index, row_key);
    let group = codec.key_columns(Access::Secondary(index));
    for (column, value) in group.iter().zip(values) {
        column.encode(&mut out, value);
    }
    let column = &codec.index_descriptor(index).columns[group.len()];
    put(
        &mut out,
        &values[group.len()],
        column.sql_type(codec.table()),
    )?;
    out.extend_from_slice(codec.row_suffix(row_key));
    Ok(out)
}

/// Appends the extent of a value.
pub(super) fn put(out: &mut Vec<u8>, value: &Datum, column: &SqlType) -> Result<()> {
    if value.is_null() {
        out.push(NULL);
    } else if let Some(it) = Extent::of(value, column)? {
        let bits = u128::BITS - minus(it.high, it.low, it.dimensions).leading_zeros();
        let level = bits.div_ceil(LEVEL_BITS[it.dimensions - 1]) as u8;
        out.extend(place(it.dimensions, level, it.low));
        out.extend(it.high.to_be_bytes());
    } else {
        out.push(EMPTY);
    }
    Ok(())
}

/// The guide through such an index.
pub(super) struct Levels {
    /// For values of one dimension, of two, and so on: they are to begin at or below its `high`, and end at or above its `low`.
    wanted: Vec<Extent>,
    wants_empty: bool,
}

impl Levels {
    pub fn new(relation: Relation, argument: &Datum, column: &SqlType) -> Result<Levels> {
        if column.category() != 'R' {
            let sides = sides(argument)?;
            let wanted = (1..=MAX_DIMENSIONS).map(|it| Extent::around(&sides, it));
            return Ok(Levels {
                wanted: wanted.collect(),
                wants_empty: false,
            });
        }
        let own = cuts(argument, column)?.as_ref().map(Extent::between);
        let wanted = match (relation, own) {
            (Relation::Contains, None) => Some(Extent::around(&[], 1)),
            (Relation::Contains | Relation::Equals, Some(own)) => Some(Extent {
                low: own.high,
                high: own.low,
                ..own
            }),
            _ => own,
        };
        Ok(Levels {
            wanted: Vec::from_iter(wanted),
            wants_empty: relation.holds_of_empty(own.is_none()),
        })
    }
}

impl Guide for Levels {
    fn is_backwards(&self) -> bool {
        false
    }

    fn start(&self) -> &[u8] {
        match self.wants_empty {
            true => &[EMPTY],
            false => &[EMPTY + 1],
        }
    }

    fn judge(&self, key: &[u8], _: bool) -> Result<Verdict> {
        let malformed = || Error::corrupt("malformed key in an index of extents");
        let dimensions = match *key.first().ok_or_else(malformed)? {
            EMPTY if self.wants_empty => return Ok(Verdict::Hit),
            EMPTY => return Ok(Verdict::SkipTo(self.start().to_vec())),
            dimensions => usize::from(dimensions),
        };
        let Some(wanted) = self.wanted.get(dimensions - 1) else {
            return Ok(Verdict::Done);
        };
        let corners = key.get(2..).unwrap_or_default().as_chunks().0;
        let (Some(&level @ ..=MAX_LEVEL), [low, high, ..]) = (key.get(1), corners) else {
            return Err(malformed());
        };
        let (low, high) = (u128::from_be_bytes(*low), u128::from_be_bytes(*high));
        let least = |level: u8| {
            let beyond = u128::MAX.unbounded_shl(u32::from(level) * LEVEL_BITS[dimensions - 1]);
            minus(wanted.low, !beyond, dimensions)
        };
        Ok(
            match next_within(low, least(level), wanted.high, dimensions) {
                None => Verdict::SkipTo(place(dimensions, level + 1, least(level + 1))),
                Some(next) if next > low => Verdict::SkipTo(place(dimensions, level, next)),
                Some(_) if is_at_most(wanted.low, high, dimensions) => Verdict::Hit,
                Some(_) => Verdict::Miss,
            },
        )
    }
}

fn place(dimensions: usize, level: u8, low: u128) -> Vec<u8> {
    [&[dimensions as u8, level][..], &low.to_be_bytes()].concat()
}

/// In each coordinate, and down to 0 at most.
fn minus(a: u128, b: u128, dimensions: usize) -> u128 {
    let each = |mask: &u128| (a & mask).saturating_sub(b & mask) & mask;
    masks(dimensions).iter().map(each).sum()
}

/// In each coordinate.
fn is_at_most(a: u128, b: u128, dimensions: usize) -> bool {
    masks(dimensions).iter().all(|mask| a & mask <= b & mask)
}

/// The first corner from `from` on that lies in a window, which is halved until it is all on one side (Tropf and Herzog,
/// "Multidimensional range search in dynamically balanced trees", 1981).
fn next_within(from: u128, mut least: u128, mut most: u128, dimensions: usize) -> Option<u128> {
    if !is_at_most(least, most, dimensions) {
        return None;
    } else if is_at_most(least, from, dimensions) && is_at_most(from, most, dimensions) {
        return Some(from);
    }
    let mut later = None;
    while least < from && from <= most {
        let number = (least ^ most).ilog2() as usize;
        let bit = 1u128 << number;
        let below = masks(dimensions)[number % dimensions] & (bit - 1);
        let upper_half = (least | bit) & !below;
        match from & bit {
            0 => (later, most) = (Some(upper_half), (most & !bit) | below),
            _ => least = upper_half,
        }
    }
    if from <= least { Some(least) } else { later }
}
