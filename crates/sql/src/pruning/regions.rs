//! Sets of values of partition keys, and the partitions whose bounds meet them.
//!
//! Values are compared as [`Edge`]s. NULL is the highest of them, and an edge with a zero byte behind it is the next one above it, so
//! that all intervals can be half open.

use crate::catalog::partitions::{Bound, Edge, MAXVALUE, MINVALUE, Partitioning, Strategy, edge};
use smallvec::{SmallVec, smallvec};
use std::sync::LazyLock;
use types::Datum;

/// Pairs of regions that are intersected. Of more, one side is taken for all.
const MAX_PAIRS: usize = 4096;

static NULL: LazyLock<Edge> = LazyLock::new(|| edge(&Datum::Null));

/// The values of one key from `from` on and below `to`.
#[derive(Clone)]
pub(super) struct Interval {
    from: Edge,
    to: Edge,
    /// The only one.
    pub value: Option<Datum>,
}

/// An interval for each key. The rows that conditions leave lie in some of a list of them.
pub(super) type Region = SmallVec<[Interval; 2]>;

fn after(mut edge: Edge) -> Edge {
    edge.push(0);
    edge
}

impl Interval {
    fn new(from: Edge, to: Edge) -> Interval {
        let value = None;
        Interval { from, to, value }
    }

    pub fn not_null() -> Interval {
        Interval::new(MINVALUE.to_vec(), NULL.clone())
    }

    /// One value, or NULL.
    pub fn at(value: Datum) -> Interval {
        let from = edge(&value);
        Interval {
            to: after(from.clone()),
            from,
            value: Some(value),
        }
    }

    pub fn above(value: &Datum, inclusive: bool) -> Interval {
        let from = edge(value);
        Interval::new(if inclusive { from } else { after(from) }, NULL.clone())
    }

    pub fn below(value: &Datum, inclusive: bool) -> Interval {
        let to = edge(value);
        Interval::new(MINVALUE.to_vec(), if inclusive { after(to) } else { to })
    }

    /// `None`: they have no value in common.
    pub fn and(&self, other: &Interval) -> Option<Interval> {
        let (from, to) = ((&self.from).max(&other.from), (&self.to).min(&other.to));
        (from < to).then(|| Interval {
            from: from.clone(),
            to: to.clone(),
            value: self.value.as_ref().or(other.value.as_ref()).cloned(),
        })
    }

    /// The region of so many keys that says nothing of the others.
    pub fn of_key(self, key: usize, keys: usize) -> Region {
        let mut region = everything(keys - 1);
        region.insert(key, self);
        region
    }
}

/// All values of so many keys.
pub(super) fn everything(keys: usize) -> Region {
    let all = |_| Interval::new(MINVALUE.to_vec(), MAXVALUE.to_vec());
    (0..keys).map(all).collect()
}

/// At least what both lists have.
pub(super) fn intersection(a: Vec<Region>, b: Vec<Region>) -> Vec<Region> {
    let (few, many) = if a.len() < b.len() { (a, b) } else { (b, a) };
    if few.len() > 1 && few.len().saturating_mul(many.len()) > MAX_PAIRS {
        return few;
    }
    let both = |a: &Region, b: &Region| -> Option<Region> {
        a.iter().zip(b).map(|(a, b)| a.and(b)).collect()
    };
    let pairs = few.iter().flat_map(|a| many.iter().map(move |b| (a, b)));
    pairs.filter_map(|(a, b)| both(a, b)).collect()
}

/// Calls `take` with the place of each partition that may have rows whose `keys` are within these intervals. Returns whether
/// some such keys may be within no range or list.
pub(super) fn partitions(
    partitioning: &Partitioning,
    keys: &[&Interval],
    take: &mut dyn FnMut(usize),
) -> bool {
    let all = partitioning.partitions.len();
    let has_others = match partitioning.strategy {
        Strategy::Range => in_ranges(partitioning, keys, take),
        Strategy::List => {
            let Interval { from, to, value } = keys[0];
            let listed = partitioning.listed();
            let first = listed.partition_point(|(it, _)| it < from);
            let found = listed[first..].iter().take_while(|(it, _)| it < to);
            let mut is_listed = false;
            for (_, at) in found {
                is_listed = true;
                take(*at);
            }
            value.is_none() || !is_listed
        }
        Strategy::Hash => {
            let values = keys.iter().map(|it| it.value.clone());
            match values.collect::<Option<SmallVec<[Datum; 2]>>>() {
                Some(values) => partitioning
                    .hashed(&values)
                    .into_iter()
                    .for_each(&mut *take),
                None => (0..all).for_each(&mut *take),
            }
            false
        }
    };
    if has_others && partitioning.default_partition().is_some() {
        take(all - 1);
    }
    has_others
}

/// Returns whether some of the keys are in no range.
fn in_ranges(partitioning: &Partitioning, keys: &[&Interval], take: &mut dyn FnMut(usize)) -> bool {
    if keys.iter().any(|it| it.from >= *NULL) {
        return true;
    }
    // Keys are sorted by their first columns: those behind the first that has several values decide nothing.
    let fixed = keys.iter().take_while(|it| it.value.is_some()).count();
    let last = fixed.min(keys.len() - 1);
    let mut low: SmallVec<[&[u8]; 2]> = smallvec![MINVALUE; keys.len()];
    for (low, key) in low.iter_mut().zip(&keys[..=last]) {
        *low = key.from.as_slice();
    }
    let mut high = low.clone();
    high[last] = keys[last].to.as_slice();
    let compare = |bound: &[Edge], to: &[&[u8]]| {
        let bound = bound.iter().map(Vec::as_slice);
        bound.cmp(to.iter().copied())
    };
    let all = &partitioning.partitions;
    let first = all.partition_point(
        |(bound, _)| matches!(bound, Bound::Range(_, to) if compare(to, &low).is_le()),
    );
    let (mut reached, mut has_gap) = (None, false);
    for (at, (bound, _)) in all.iter().enumerate().skip(first) {
        let Bound::Range(from, to) = bound else {
            break;
        };
        if compare(from, &high).is_ge() {
            break;
        }
        has_gap |= match reached.replace(to) {
            Some(before) => before != from,
            None => compare(from, &low).is_gt(),
        };
        take(at);
    }
    has_gap
        || reached.is_none_or(|to| compare(to, &high).is_lt())
        || keys.iter().any(|it| it.to > *NULL)
}
