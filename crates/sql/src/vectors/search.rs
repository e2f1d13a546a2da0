//! One search: which list to read next, and which row.
//!
//! Lists are read in the order of their centroids for as long as that pays: until the last few have brought nothing among the
//! `depth` nearest entries so far. So a query inside of a small cluster reads few lists, and one in evenly spread data many.
//! Then rows are handed out, the one that may be nearest first, while they may be within the caller's *bound*: the distance of the
//! last row that it needs. Rows that the caller's conditions reject do not lower the bound, and the search gets deeper with them.

use super::code::Estimator;
use super::space::{point, product, squared_distance};
use super::{UNPLACED, VectorIndex};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use types::packed::vector::Metric;
use types::{Error, Result};

/// Reading ends after so many lists in a row, with so many entries together, that have brought nothing.
const BARREN_LISTS: usize = 2;
const BARREN_ENTRIES: usize = 256;
/// The depth is at least so many times the rows that are wanted or were handed out.
const DEPTH_PER_ROW: usize = 3;
/// What single precision loses of a cosine.
const COSINE_ROUNDING: f64 = 1e-6;

/// How hard to look.
#[derive(Clone, Copy)]
pub struct Effort {
    /// The rows that are wanted.
    pub rows: usize,
    /// The least depth.
    pub depth: usize,
    /// The share of all lists that is read in any case.
    pub share: f64,
}

/// What the caller is to do.
pub enum Next<'s> {
    /// To [`Search::add`] all entries of this list.
    List(u16),
    /// To look at the row that has this part of a key.
    Row(&'s [u8]),
    End,
}

pub struct Search<'i> {
    query: Vec<f32>,
    metric: Metric,
    centroids: Cow<'i, [f32]>,
    /// The lists that are not read yet, by their distance.
    unread: BinaryHeap<Reverse<(Rank, u16)>>,
    least_lists: usize,
    /// Of each list that was read, its nearest entry and how many it has.
    read: Vec<(Rank, usize)>,
    /// For the last of them; `None` once that is the list of rows that lie nowhere.
    estimator: Option<Estimator>,
    depth: usize,
    /// The likely distances of all entries, and the `depth` least of them.
    likely: Vec<Rank>,
    nearest: BinaryHeap<Rank>,
    /// Rows that are not handed out yet: their least distance, and where their keys begin and end in `keys`.
    candidates: BinaryHeap<Reverse<(Rank, usize, usize)>>,
    keys: Vec<u8>,
    given: usize,
}

/// A distance as a number of the same order.
type Rank = i32;

fn rank(distance: f32) -> Rank {
    let bits = distance.to_bits() as i32;
    if bits < 0 { bits ^ i32::MAX } else { bits }
}

impl<'i> Search<'i> {
    /// `None`: the query lies nowhere, so the index cannot tell what is near.
    pub fn new(index: &'i VectorIndex, query: Vec<f32>, effort: Effort) -> Option<Search<'i>> {
        let (metric, query) = (index.metric, point(query, index.metric)?);
        let centroids = index.centroids.points(query.len());
        let distance = |centroid| match metric {
            Metric::NegativeProduct => -product(centroid, &query),
            _ => squared_distance(centroid, &query),
        };
        let lists = centroids.chunks_exact(query.len()).zip(0..UNPLACED);
        let unread: BinaryHeap<_> = lists
            .map(|(centroid, list)| Reverse((rank(distance(centroid)), list)))
            .collect();
        Some(Search {
            least_lists: (effort.share * unread.len() as f64).ceil() as usize,
            depth: effort.depth.max(effort.rows.saturating_mul(DEPTH_PER_ROW)),
            query,
            metric,
            centroids,
            unread,
            read: Vec::new(),
            estimator: Some(Estimator::default()),
            likely: Vec::new(),
            nearest: BinaryHeap::new(),
            candidates: BinaryHeap::new(),
            keys: Vec::new(),
            given: 0,
        })
    }

    /// `bound`: rows that are farther are of no use. As long as it is infinite, the search ends only after all rows.
    pub fn next(&mut self, bound: f64) -> Next<'_> {
        if self.given * DEPTH_PER_ROW > self.depth {
            self.deepen();
        }
        if self.pays()
            && let Some(list) = self.next_list()
        {
            return Next::List(list);
        }
        let within = rank(match self.metric {
            Metric::Euclidean => bound * bound,
            Metric::Cosine => 2.0 * (bound + COSINE_ROUNDING),
            Metric::NegativeProduct | Metric::Taxicab => bound,
        } as f32);
        match self.candidates.peek() {
            Some(&Reverse((least, start, end))) if least <= within => {
                self.candidates.pop();
                self.given += 1;
                Next::Row(&self.keys[start..end])
            }
            None if bound == f64::INFINITY && self.estimator.take().is_some() => {
                Next::List(UNPLACED)
            }
            _ => Next::End,
        }
    }

    /// Goes on to the nearest list that is not read yet.
    pub fn next_list(&mut self) -> Option<u16> {
        let Reverse((_, list)) = self.unread.pop()?;
        let dimensions = self.query.len();
        let centroid = &self.centroids[usize::from(list) * dimensions..][..dimensions];
        self.estimator = Some(Estimator::new(&self.query, centroid, self.metric));
        self.read.push((Rank::MAX, 0));
        Some(list)
    }

    /// Takes an entry of the list that was named last.
    pub fn add(&mut self, row: &[u8], code: &[u8]) -> Result<()> {
        let mut least = Rank::MIN;
        if let (Some(estimator), Some((best, entries))) = (&self.estimator, self.read.last_mut()) {
            let (likely, at_least) = estimator
                .estimate(code)
                .ok_or_else(|| Error::corrupt("an entry of a vector index has a wrong size"))?;
            let likely = rank(likely);
            (*best, *entries, least) = (likely.min(*best), *entries + 1, rank(at_least));
            self.likely.push(likely);
            if self.nearest.len() < self.depth {
                self.nearest.push(likely);
            } else if let Some(mut last) = self.nearest.peek_mut().filter(|it| likely < **it) {
                *last = likely;
            }
        }
        let start = self.keys.len();
        self.keys.extend_from_slice(row);
        self.candidates
            .push(Reverse((least, start, self.keys.len())));
        Ok(())
    }

    pub fn lists_read(&self) -> usize {
        self.read.len()
    }

    pub fn rows_given(&self) -> usize {
        self.given
    }

    /// What it keeps of the entries.
    pub fn bytes(&self) -> usize {
        let kept = (self.candidates.len() + self.given) * size_of::<(Rank, usize, usize)>();
        kept + size_of_val(&self.likely[..]) + self.keys.len()
    }

    /// Whether another list is to be read. If not, there are more entries than rows were handed out.
    fn pays(&self) -> bool {
        let last = match self.nearest.peek() {
            _ if self.unread.is_empty() => return false,
            Some(last) if self.nearest.len() == self.depth => *last,
            _ => return true,
        };
        let barren = self.read.iter().rev().take_while(|(best, _)| *best > last);
        let mut entries = 0;
        let is_enough = barren.zip(1..).any(|((_, more), lists)| {
            entries += more;
            lists >= BARREN_LISTS && entries >= BARREN_ENTRIES
        });
        !is_enough || self.read.len() < self.least_lists
    }

    fn deepen(&mut self) {
        self.depth *= 2;
        let kept = self.depth.min(self.likely.len());
        if kept < self.likely.len() {
            self.likely.select_nth_unstable(kept);
        }
        self.nearest = self.likely[..kept].iter().copied().collect();
    }
}
