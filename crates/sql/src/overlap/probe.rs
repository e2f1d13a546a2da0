//! What a plan asks of one column of an index.

use super::levels::{self, Levels};
use super::sorted::Sorted;
use super::{Guide, Verdict};
use crate::catalog::descriptor::{Index, IndexKey, Table};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::statistics::TableStatistics;
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use types::packed::cube::{CUBE, EARTH};
use types::packed::ltree::LTREE;
use types::{Datum, Result, SqlType, key};

/// About so many of a column's common values are tried for an estimate, and of the bounds of its histogram.
const SAMPLE_VALUES: usize = 24;
/// A skip to the next group takes as long as reading so many rows.
const GROUP_ROWS: f64 = 4.0;
/// Of ranges in their own order that may overlap, all earlier ones are looked at: half of the entries, each at half the cost of a row.
const EARLIER_RANGES_SHARE: f64 = 0.25;

/// Whether indexes of an access method are probed.
pub fn is_method(method: &str) -> bool {
    matches!(method, "gist" | "spgist" | "brin")
}

/// Whether an ordered index has a column that can be probed.
pub fn may_be_probed(table: &Table, index: &Index) -> bool {
    is_method(&index.method)
        && index
            .columns
            .iter()
            .any(|it| Sorted::takes(it.sql_type(table)))
}

/// What an operator implies of the indexed value and the argument.
#[derive(Clone, Copy, PartialEq)]
pub enum Relation {
    /// They overlap or touch.
    Meets,
    Contains,
    IsContained,
    Equals,
}

impl Relation {
    /// That of a function of the registry over the nth column of an index, if the index serves it. `is_left`: the column is its first argument.
    pub fn of(
        codec: &TableCodec,
        (index, column): (usize, usize),
        function: &str,
        is_left: bool,
    ) -> Option<Relation> {
        let sorted = codec.key_columns(Access::Secondary(index)).len();
        let sql_type = codec.index_descriptor(index).columns[column].sql_type(codec.table());
        let (category, is_path) = (sql_type.category(), LTREE.is(sql_type));
        if column > sorted || column < sorted && !Sorted::takes(sql_type) {
            return None;
        }
        let is_cube = CUBE.is(sql_type) || EARTH.is(sql_type);
        let contains = match (function.strip_prefix("op ")?, category) {
            ("&&", _) | ("-|-", 'R') | ("~=", 'G') => return Some(Relation::Meets),
            // Boxes and circles are equal if their areas are.
            ("=", _) if column == sorted && (category == 'R' || is_cube) => {
                return Some(Relation::Equals);
            }
            ("~", _) if is_path => false,
            ("@>", _) | (">>" | ">>=", 'I') => is_left,
            ("<@", _) | ("<<" | "<<=", 'I') => !is_left,
            _ => return None,
        };
        Some(match contains {
            true => Relation::Contains,
            false => Relation::IsContained,
        })
    }

    /// Whether an empty range has it.
    pub(super) fn holds_of_empty(self, is_argument_empty: bool) -> bool {
        match self {
            Relation::Meets => false,
            Relation::IsContained => true,
            Relation::Contains | Relation::Equals => is_argument_empty,
        }
    }
}

/// `column relation argument`.
pub struct Probe {
    /// Its place among the table's indexes.
    pub index: usize,
    /// Its place in the index.
    pub column: usize,
    pub relation: Relation,
    /// The same for all rows.
    pub argument: Scalar,
    /// Of the columns before it, so many have one value in each span that is walked through.
    pub named: usize,
}

impl Probe {
    /// Of the table's rows, about the share that it finds in all groups. `None`: nothing is known.
    pub fn share(
        &self,
        codec: &TableCodec,
        statistics: &TableStatistics,
        argument: &Datum,
    ) -> Option<f64> {
        let IndexKey::Column(position) =
            codec.index_descriptor(self.index).columns[self.column].key
        else {
            return None;
        };
        let column = statistics.columns.get(position)?.as_ref()?;
        let guide = self.guide_for(codec, argument).ok()??;
        let is_read = |value: &Datum| {
            let mut key = Vec::new();
            if self.is_sorted(codec) {
                key::encode(&mut key, value, false, false);
            } else if levels::put(&mut key, value, self.sql_type(codec)).is_err() {
                return false;
            }
            let verdict = guide.judge(&key, self.is_disjoint(codec));
            matches!(verdict, Ok(Verdict::Hit | Verdict::Miss))
        };
        let step = |count: usize| count.div_ceil(SAMPLE_VALUES).max(1);
        let (mut found, mut rest) = (0.0, 1.0 - column.null_share);
        for alike in column.common.chunks(step(column.common.len())) {
            let share: f64 = alike.iter().map(|(_, share)| share).sum();
            found += if is_read(&alike[0].0) { share } else { 0.0 };
            rest -= share;
        }
        let bounds = column
            .histogram
            .iter()
            .step_by(step(column.histogram.len()));
        let each = rest / bounds.len().max(1) as f64;
        // One may be hit by chance.
        Some(found + each * bounds.filter(|it| is_read(it)).skip(1).count() as f64)
    }

    /// The work that it takes even if it finds nothing, as a share of reading the rows of all groups.
    pub fn least_share(&self, codec: &TableCodec, statistics: &TableStatistics) -> f64 {
        let open = &codec.key_columns(Access::Secondary(self.index))[self.named..self.column];
        let known = open
            .iter()
            .filter_map(|it| statistics.columns.get(it.column?)?.as_ref());
        let groups: f64 = known.map(|it| it.distinct.max(1.0)).product();
        let skips = (groups - 1.0) * GROUP_ROWS / statistics.rows.max(1.0);
        let has_sorted_ranges = self.is_sorted(codec) && self.sql_type(codec).category() == 'R';
        match has_sorted_ranges && !self.is_disjoint(codec) {
            true => skips + EARLIER_RANGES_SHARE,
            false => skips,
        }
    }

    /// For one execution. `None`: no row matches.
    pub(super) fn guide(
        &self,
        codec: &TableCodec,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Option<Arc<dyn Guide>>> {
        self.guide_for(codec, &*self.argument.eval_ref(&[], params, ctx)?)
    }

    fn guide_for(&self, codec: &TableCodec, argument: &Datum) -> Result<Option<Arc<dyn Guide>>> {
        let column = self.sql_type(codec);
        Ok(match self.is_sorted(codec) {
            _ if argument.is_null() => None,
            true => Some(Arc::new(Sorted::new(self.relation, argument, column)?)),
            false => Some(Arc::new(Levels::new(self.relation, argument, column)?)),
        })
    }

    /// Whether a constraint keeps the committed values of a group without NULLs from overlapping. A deferrable one does not: it goes
    /// unchecked under `session_replication_role = replica`.
    pub(super) fn is_disjoint(&self, codec: &TableCodec) -> bool {
        let exclusion = codec.index_descriptor(self.index).exclusion();
        exclusion
            .filter(|it| it.deferred.is_none())
            .is_some_and(|it| it.equal() == self.column && it.operators[self.column..] == ["&&"])
    }

    /// Keys have the column's values, and not their extents.
    fn is_sorted(&self, codec: &TableCodec) -> bool {
        self.column < codec.key_columns(Access::Secondary(self.index)).len()
    }

    fn sql_type<'c>(&self, codec: &'c TableCodec) -> &'c SqlType {
        codec.index_descriptor(self.index).columns[self.column].sql_type(codec.table())
    }
}
