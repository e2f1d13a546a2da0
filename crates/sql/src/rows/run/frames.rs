//! The frames of a window (PostgreSQL's manual, section 4.2.8): which rows of its partition each row's function gets.
//!
//! Neither end of a frame ever goes back. So each is found from where it was for the row before, and a partition takes linear time.

use super::kept::Rows;
use super::sort::Keys;
use crate::rows::plan::{FrameEnd, Order, Window};
use std::cmp::Ordering;
use std::ops::Range;
use syntax::FrameExclusion;
use types::datetime::{compare_date_timestamp, date_to_timestamp};
use types::datetime_fn::{timestamp_plus_interval, timestamptz_plus_interval};
use types::timezone::TimeZone;
use types::{Datum, Error, Numeric, Result};

/// The rows of a partition in their order.
#[derive(Clone, Copy)]
pub(super) enum Partition<'p> {
    Sorted(&'p [&'p [Datum]]),
    Whole(&'p Rows),
    /// More may follow.
    Begun(&'p Rows),
}

/// The present row in its partition.
#[derive(Default)]
pub(super) struct Position {
    pub at: usize,
    /// The rows that sort like it, and how many such groups there are before them.
    pub peers: Range<usize>,
    pub groups: usize,
    /// The first row of the last frame, and the first one behind it.
    borders: [Border; 2],
}

#[derive(Clone, Copy, Default)]
struct Border {
    row: usize,
    /// The groups before it. Counted only by [`FrameEnd::Groups`].
    groups: usize,
}

/// The value of the key at which a frame ends. It may lie outside of the key's type.
enum Bound {
    Integer(i128),
    Float(f64),
    Numeric(Numeric),
    Micros(i64),
}

impl<'p> Partition<'p> {
    pub fn len(self) -> usize {
        match self {
            Partition::Sorted(rows) => rows.len(),
            Partition::Whole(rows) | Partition::Begun(rows) => rows.count,
        }
    }

    pub fn row(self, at: usize) -> &'p [Datum] {
        match self {
            Partition::Sorted(rows) => rows[at],
            Partition::Whole(rows) | Partition::Begun(rows) => rows.get(at),
        }
    }
}

impl Position {
    pub fn find_peers(&mut self, keys: &Keys<'_>, partition: Partition<'_>) {
        while self.peers.end < partition.len() {
            let Range { start, end } = self.peers;
            if keys
                .compare(partition.row(start), partition.row(end))
                .is_ne()
            {
                if self.at < end {
                    return;
                }
                self.peers.start = end;
                self.groups += 1;
            }
            self.peers.end += 1;
        }
    }

    /// Before anything is excluded. `zone`: the one in which days and months are counted.
    pub fn frame(
        &mut self,
        window: &Window,
        keys: &Keys<'_>,
        partition: Partition<'_>,
        zone: &TimeZone,
    ) -> Result<Range<usize>> {
        for (side, end) in window.frame.iter().enumerate() {
            let (is_end, mut border) = (side == 1, self.borders[side]);
            let of_peers = [self.peers.start, self.peers.end][side];
            match end {
                FrameEnd::Rows(distance) => {
                    let row = (self.at + side) as i64 + distance;
                    border.row = row.clamp(0, partition.len() as i64) as usize;
                }
                FrameEnd::Groups(0) => border.row = of_peers,
                FrameEnd::Groups(distance) => {
                    border.pass_groups((self.groups + side) as i64 + distance, keys, partition)
                }
                FrameEnd::Value(distance) => {
                    let (place, order) = keys.last();
                    match &partition.row(self.at)[place] {
                        Datum::Null => border.row = of_peers,
                        own => {
                            let bound = Bound::of(own, distance, is_end == order.ascending, zone)?;
                            border.pass_values(&bound, is_end, (place, order), partition)?
                        }
                    }
                }
            }
            self.borders[side] = border;
        }
        let [start, end] = self.borders.map(|it| it.row);
        Ok(start..end.max(start))
    }

    /// The rows of its frame that are not excluded, in order.
    pub fn remaining(
        &self,
        frame: &Range<usize>,
        exclusion: Option<FrameExclusion>,
    ) -> impl DoubleEndedIterator<Item = usize> + use<> {
        let own = self.at..self.at + 1;
        let (hole, kept) = match exclusion {
            None => (0..0, 0..0),
            Some(FrameExclusion::CurrentRow) => (own, 0..0),
            Some(FrameExclusion::Group) => (self.peers.clone(), 0..0),
            Some(FrameExclusion::Ties) => (self.peers.clone(), own),
        };
        let [before, kept, behind] = [0..hole.start, kept, hole.end..usize::MAX]
            .map(|part| part.start.max(frame.start)..part.end.min(frame.end));
        before.chain(kept).chain(behind)
    }
}

impl Border {
    /// Goes on to the row that has so many groups before it.
    fn pass_groups(&mut self, groups: i64, keys: &Keys<'_>, partition: Partition<'_>) {
        while (self.groups as i64) < groups && self.row < partition.len() {
            self.row += 1;
            let is_peer = self.row < partition.len()
                && (keys.compare(partition.row(self.row - 1), partition.row(self.row))).is_eq();
            self.groups += usize::from(!is_peer);
        }
    }

    /// Passes the rows whose key comes before the bound. The end of a frame also passes those at the bound.
    fn pass_values(
        &mut self,
        bound: &Bound,
        is_end: bool,
        (place, order): (usize, Order),
        partition: Partition<'_>,
    ) -> Result<()> {
        while self.row < partition.len() {
            let ordering = match &partition.row(self.row)[place] {
                Datum::Null if order.nulls_first => Ordering::Less,
                Datum::Null => Ordering::Greater,
                key if order.ascending => bound.compare(key)?,
                key => bound.compare(key)?.reverse(),
            };
            if ordering.is_gt() || ordering.is_eq() && !is_end {
                break;
            }
            self.row += 1;
        }
        Ok(())
    }
}

impl Bound {
    /// `is_upper`: the frame has the values below it. Where an infinite distance leads away from an infinite key, it has all.
    fn of(key: &Datum, distance: &Datum, is_upper: bool, zone: &TimeZone) -> Result<Bound> {
        let of_floats = |key: f64, distance: f64| match key + distance {
            sum if !sum.is_nan() || key.is_nan() => Bound::Float(sum),
            _ if is_upper => Bound::Float(f64::INFINITY),
            _ => Bound::Float(f64::NEG_INFINITY),
        };
        Ok(match (key, distance) {
            (Datum::Float4(key), Datum::Float8(it)) => of_floats(f64::from(*key), *it),
            (Datum::Float8(key), Datum::Float8(it)) => of_floats(*key, *it),
            (Datum::Numeric(key), Datum::Numeric(it)) => Bound::Numeric(key.add(it)?),
            // It does not go round the clock.
            (Datum::Time(key), Datum::Interval(it)) => Bound::Micros(key.saturating_add(it.micros)),
            (Datum::Date(key), Datum::Interval(it)) => {
                Bound::Micros(timestamp_plus_interval(date_to_timestamp(*key)?, it)?)
            }
            (Datum::Timestamp(key), Datum::Interval(it)) => {
                Bound::Micros(timestamp_plus_interval(*key, it)?)
            }
            (Datum::TimestampTz(key), Datum::Interval(it)) => {
                Bound::Micros(timestamptz_plus_interval(*key, it, zone)?)
            }
            (key, Datum::Int8(it)) => {
                Bound::Integer(i128::from(key.as_i64().ok_or_else(unfit)?) + i128::from(*it))
            }
            _ => return Err(unfit()),
        })
    }

    /// How a key compares with it.
    fn compare(&self, key: &Datum) -> Result<Ordering> {
        let of_floats = |key: f64, bound: f64| Datum::Float8(key).compare(&Datum::Float8(bound));
        Ok(match (key, self) {
            (Datum::Float4(key), Bound::Float(it)) => of_floats(f64::from(*key), *it),
            (Datum::Float8(key), Bound::Float(it)) => of_floats(*key, *it),
            (Datum::Numeric(key), Bound::Numeric(it)) => key.cmp(it),
            (Datum::Date(key), Bound::Micros(it)) => compare_date_timestamp(*key, *it),
            (
                Datum::Time(key) | Datum::Timestamp(key) | Datum::TimestampTz(key),
                Bound::Micros(it),
            ) => key.cmp(it),
            (key, Bound::Integer(it)) => i128::from(key.as_i64().ok_or_else(unfit)?).cmp(it),
            _ => return Err(unfit()),
        })
    }
}

fn unfit() -> Error {
    Error::internal("a frame's distance of another type than its key")
}
