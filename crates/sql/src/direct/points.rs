//! The parts of a key order that a list names, with what the conditions say of the columns behind the list's.
//!
//! | Condition, for a key `(a, b, c)` | What is read |
//! | --- | --- |
//! | `a IN (1, 2) AND b = 3 AND c > 4` | from `(1, 3, 4)` and from `(2, 3, 4)` on |
//! | `(a, b) IN ((1, 3), (2, 4))` | `(1, 3)` and `(2, 4)` |
//! | `a IN (1, 2) AND b IN (3, 4)` | all four combinations; of long lists, only `a` counts |
//!
//! **Guarantee:** no key is read twice.

use super::access::{KeyBound, List};
use super::bounds::{Converted, evaluate_equal, to_key_type};
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::table_codec::KeyColumn;
use smallvec::{SmallVec, smallvec};
use std::cmp::Ordering;
use types::{Datum, Result};

/// Two lists are combined if that gives so many combinations at most.
const FEW_COMBINATIONS: usize = 1024;
/// Or up to the most if the first is this short: it then tends to name kinds or states, of which each has many rows.
const SHORT_LIST: usize = 16;
const MAX_COMBINATIONS: usize = 4096;
/// Of all buckets and partitions together.
const MAX_SEEKS: usize = 16_384;

/// Values for key columns that follow each other, and bounds on the next one.
#[derive(Clone)]
pub struct Points {
    pub first: List,
    pub later: Vec<Later>,
    pub lower: Vec<KeyBound>,
    pub upper: Vec<KeyBound>,
    /// In so many buckets and partitions at most is each combination looked for.
    pub places: usize,
    /// The first list is no condition: all keys with other values are read too. See [`super::skipping`].
    pub has_gaps: bool,
}

/// The values of a column behind that of the first list.
#[derive(Clone)]
pub enum Later {
    Equal(Scalar),
    /// One for each value of the first list.
    Paired(Vec<Scalar>),
    /// An execution may leave it out, and all behind it. So the conditions of those are tested on the rows too.
    AnyOf(List),
}

/// Values for the first of their columns, or for all.
type Combination = SmallVec<[Datum; 2]>;

impl Points {
    /// Whether an execution combines each of so many values with each of a further list. With a single value it always does.
    pub fn are_combined(&self, earlier: usize, further: usize) -> bool {
        let most = match earlier {
            ..=SHORT_LIST => MAX_COMBINATIONS,
            _ => FEW_COMBINATIONS,
        };
        further <= 1 || earlier.saturating_mul(further) <= most.min(MAX_SEEKS / self.places)
    }

    /// The columns for which each execution has values.
    pub fn named(&self) -> usize {
        if self.has_gaps {
            return 0;
        }
        let later = self.later.iter();
        1 + later
            .take_while(|it| !matches!(it, Later::AnyOf(_)))
            .count()
    }

    /// Those of one execution, ascending and of one length. `columns` begin with that of the first list.
    pub(super) fn combinations(
        &self,
        columns: &[KeyColumn],
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Vec<Combination>> {
        // Each with its place in the first list.
        let mut all: Vec<(usize, Combination)> = Vec::new();
        for (place, value) in self.first.eval(params, ctx)?.into_iter().enumerate() {
            all.extend(in_column(value, &columns[0]).map(|it| (place, smallvec![it])));
        }
        for (later, column) in self.later.iter().zip(&columns[1..]) {
            let values = match later {
                Later::Equal(value) => {
                    use std::slice::from_ref;
                    evaluate_equal(from_ref(column), from_ref(value), params, ctx)?
                        .unwrap_or_default()
                }
                Later::AnyOf(list) => {
                    let values = list.eval(params, ctx)?.into_iter();
                    values.filter_map(|it| in_column(it, column)).collect()
                }
                Later::Paired(values) => {
                    for (place, mut earlier) in std::mem::take(&mut all) {
                        let value = values[place].eval(&[], params, ctx)?;
                        if let Some(value) = in_column(value, column) {
                            earlier.push(value);
                            all.push((place, earlier));
                        }
                    }
                    continue;
                }
            };
            if !self.are_combined(all.len(), values.len()) {
                break;
            }
            for (place, earlier) in std::mem::take(&mut all) {
                let with = |value| (place, earlier.iter().chain([value]).cloned().collect());
                all.extend(values.iter().map(with));
            }
        }
        Ok(sorted(all.into_iter().map(|it| it.1).collect(), columns))
    }
}

/// `None`: no row has it.
fn in_column(value: Datum, column: &KeyColumn) -> Option<Datum> {
    match to_key_type(value, &column.sql_type) {
        Converted::Exact(value) => Some(value),
        _ => None,
    }
}

/// Each once.
fn sorted(mut all: Vec<Combination>, columns: &[KeyColumn]) -> Vec<Combination> {
    let orders = columns
        .iter()
        .map(|it| (it.text_order(), it.sql_type.uncollated()));
    let orders = SmallVec::<[_; 2]>::from_iter(orders);
    let compare = |a: &Combination, b: &Combination| {
        let pairs = a.iter().zip(b).zip(&orders);
        let mut each = pairs.map(|((a, b), (texts, sql_type))| texts.compare(a, b, sql_type));
        each.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    };
    all.sort_by(compare);
    all.dedup_by(|a, b| compare(a, b).is_eq());
    all
}
