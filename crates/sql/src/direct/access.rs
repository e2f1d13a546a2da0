//! Which keys a statement has to look at, and reading them.
//!
//! [`AccessPath::choose`] turns the conditions of a WHERE clause into bounds on one key order of the
//! table. The bounds are expressions still: [`AccessPath::open`] evaluates them for one execution and
//! gives a [`Cursor`] over the rows. Every condition that is not wholly expressed by the bounds stays
//! in [`AccessPath::residual`].

use super::bounds::{Ends, evaluate_ends, evaluate_equal};
use super::choice::{Match, matching, order_of};
use super::cursor::{Cursor, Target};
use super::derived::Definitions;
use super::partitions::{Leaves, Partitions};
use super::points::Points;
use super::scalar::Scalar;
use crate::catalog::locale::TextOrder;
use crate::context::StatementContext;
use crate::inverted::Lookup;
use crate::overlap::{Probe, Walk};
use crate::table_codec::{Access, Spans, TableCodec};
use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;
use types::{Datum, Result};

/// A value to compare a key column with.
#[derive(Clone)]
pub struct KeyBound {
    pub value: Scalar,
    pub inclusive: bool,
}

impl KeyBound {
    /// Whether it is the column's own IS NOT NULL, which stands for a lower bound that all values meet.
    pub(super) fn only_skips_nulls(&self) -> bool {
        !self.value.is_row_independent()
    }
}

/// The values of an IN list, or the array of `= ANY (array)`.
#[derive(Clone)]
pub enum List {
    Values(Vec<Scalar>),
    Array(Scalar),
}

impl List {
    pub(crate) fn eval(&self, params: &[Datum], ctx: &StatementContext) -> Result<Vec<Datum>> {
        match self {
            List::Values(values) => values
                .iter()
                .map(|value| value.eval(&[], params, ctx))
                .collect(),
            List::Array(array) => Ok(match array.eval(&[], params, ctx)? {
                Datum::Array(array) => array.elements.clone(),
                _ => Vec::new(),
            }),
        }
    }
}

/// Which part of a key order is read.
#[derive(Clone)]
pub enum Locator {
    /// Equal first columns, then any one of a list for the next column.
    Points { equal: Vec<Scalar>, points: Points },
    /// Equal first columns, then bounds on the next one.
    Range {
        equal: Vec<Scalar>,
        lower: Vec<KeyBound>,
        upper: Vec<KeyBound>,
    },
    /// Terms of an inverted index. Its cursor may give rows that do not meet the lookup's test.
    Search(Arc<Lookup>),
}

impl Locator {
    /// How many of the first key columns have a value in each part that is read.
    pub fn named(&self) -> usize {
        match self {
            Locator::Points { equal, points } => equal.len() + points.named(),
            Locator::Range { equal, .. } => equal.len(),
            Locator::Search(_) => 0,
        }
    }

    /// The lower and the upper bounds of the column behind all that have values.
    pub fn bounds(&self) -> [&[KeyBound]; 2] {
        match self {
            Locator::Points { points, .. } => [&points.lower, &points.upper],
            Locator::Range { lower, upper, .. } => [lower, upper],
            Locator::Search(_) => [&[], &[]],
        }
    }
}

#[derive(Clone)]
pub struct AccessPath {
    pub codec: Arc<TableCodec>,
    pub access: Access,
    pub locator: Locator,
    /// By which entries within the locator's bounds are skipped. Its condition is still to be tested.
    pub probe: Option<Arc<Probe>>,
    pub reverse: bool,
    /// Rows come in the path's order also where they lie in several buckets.
    pub merged: bool,
    /// What a row must meet besides being within the bounds.
    pub residual: Option<Scalar>,
    /// The whole condition, for a row whose newest version must be judged again.
    pub condition: Option<Scalar>,
    /// Ways to the same rows by other indexes: see [`AccessPath::cheapest`].
    pub others: Vec<AccessPath>,
    /// The codec is that of a family of partitions, and the rows are those of these leaves.
    pub partitions: Option<Partitions>,
    /// What further ways are derived from for each execution.
    pub deriving: Option<Definitions>,
}

/// A wish for an order of rows: column position, ascending, NULLs first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderColumn {
    pub column: usize,
    pub ascending: bool,
    pub nulls_first: bool,
    pub texts: TextOrder,
}

pub fn conjuncts(condition: &Scalar) -> &[Scalar] {
    match condition {
        Scalar::And(list) => list,
        other => std::slice::from_ref(other),
    }
}

/// The terms but for those with these numbers, as one condition.
pub(super) fn without(terms: &[Scalar], used: &[usize]) -> Option<Scalar> {
    let left = terms
        .iter()
        .enumerate()
        .filter(|(number, _)| !used.contains(number));
    let mut left: Vec<Scalar> = left.map(|(_, term)| term.clone()).collect();
    match left.len() {
        0 | 1 => left.pop(),
        _ => Some(Scalar::And(left)),
    }
}

impl AccessPath {
    /// The whole table in key order; of a family, all leaves.
    pub fn whole(codec: Arc<TableCodec>, condition: Option<Scalar>) -> AccessPath {
        let partitions = Partitions::all_of(&codec);
        AccessPath {
            codec,
            access: Access::Primary,
            locator: Locator::Range {
                equal: Vec::new(),
                lower: Vec::new(),
                upper: Vec::new(),
            },
            probe: None,
            reverse: false,
            merged: false,
            residual: condition.clone(),
            condition,
            others: Vec::new(),
            partitions,
            deriving: None,
        }
    }

    /// The best path for a condition whose columns are positions of the table.
    pub fn choose(
        codec: Arc<TableCodec>,
        condition: Option<Scalar>,
        order: &[OrderColumn],
    ) -> AccessPath {
        let terms = condition.as_ref().map_or(&[][..], conjuncts);
        let mut matches: Vec<(Access, Match)> = codec
            .usable_accesses()
            .filter_map(|access| Some((access, matching(&codec, access, terms, order)?)))
            .collect();
        matches.sort_by_key(|(_, found)| found.merit);
        let path = |(access, found): (Access, Match)| AccessPath {
            codec: codec.clone(),
            access,
            locator: found.locator,
            probe: None,
            reverse: found.reverse,
            merged: found.merged,
            residual: without(terms, &found.used),
            condition: condition.clone(),
            others: Vec::new(),
            deriving: None,
            partitions: None,
        };
        // Only statistics can tell whether skipping NULLs is worth an index.
        let best = matches.pop_if(|(_, found)| found.merit.is_evident(order));
        let mut best =
            best.map_or_else(|| AccessPath::whole(codec.clone(), condition.clone()), path);
        if !best.is_plainly_best(order) {
            best.others = matches.into_iter().map(path).collect();
        }
        best
    }

    /// Whether no other index can be of more use.
    pub(super) fn is_plainly_best(&self, order: &[OrderColumn]) -> bool {
        self.is_point() || self.residual.is_none() && self.gives_order(order)
    }

    /// The path with what one execution makes of its condition: rows are not compared with each value of a long list.
    pub fn for_execution(&self, params: &[Datum], ctx: &StatementContext) -> Cow<'_, AccessPath> {
        match &self.residual {
            Some(residual)
                if residual.has_long_list()
                    || residual.has_costly_constant(params) && !self.is_point() =>
            {
                Cow::Owned(AccessPath {
                    codec: self.codec.clone(),
                    locator: self.locator.clone(),
                    probe: self.probe.clone(),
                    residual: Some(residual.with_constants(params, ctx).with_sets(params, ctx)),
                    condition: self.condition.clone(),
                    others: Vec::new(),
                    partitions: self.partitions.clone(),
                    deriving: None,
                    ..*self
                })
            }
            _ => Cow::Borrowed(self),
        }
    }

    /// Within one table or leaf.
    pub(super) fn has_unique_key(&self) -> bool {
        match self.access {
            Access::Primary => true,
            Access::Secondary(index) => self.codec.index_descriptor(index).unique,
        }
    }

    /// At most one row for each key looked up.
    pub fn is_point(&self) -> bool {
        let columns = self.codec.key_columns(self.access).len();
        let named = self.locator.named();
        let is_unique_over = |it| self.is_unique_over(it);
        self.has_unique_key()
            && columns > 0
            && named == columns
            && self.partitions.iter().all(is_unique_over)
    }

    /// The bounds keep the number of rows down: a key, or both ends of a range.
    pub fn is_narrow(&self) -> bool {
        match &self.locator {
            _ if self.probe.is_some() => true,
            Locator::Points { .. } | Locator::Search(_) => true,
            Locator::Range {
                equal,
                lower,
                upper,
            } => !equal.is_empty() || (!lower.is_empty() && !upper.is_empty()),
        }
    }

    pub fn is_bounded(&self) -> bool {
        match &self.locator {
            _ if self.probe.is_some() => true,
            Locator::Points { .. } | Locator::Search(_) => true,
            Locator::Range {
                equal,
                lower,
                upper,
            } => !(equal.is_empty() && lower.is_empty() && upper.is_empty()),
        }
    }

    /// Whether rows come in this order, `reverse` being as it is.
    pub fn gives_order(&self, order: &[OrderColumn]) -> bool {
        if let Locator::Search(_) = self.locator {
            let by_key = order_of(&self.codec, Access::Primary, 0, order) == Some(false);
            return order.is_empty()
                || by_key && self.codec.buckets() == 0 && self.partitions.is_none();
        }
        let (Locator::Range { equal, .. }, None) = (&self.locator, &self.probe) else {
            return order.is_empty();
        };
        let ordered = self.merged || self.codec.buckets_read(self.access, equal.len()) < 2;
        let ordered = ordered && self.partitions.iter().all(|it| self.keeps_order_over(it));
        (ordered && order_of(&self.codec, self.access, equal.len(), order) == Some(self.reverse))
            || order.is_empty()
    }

    /// How many of the table's buckets are read, and how many there are; `None`: what is read is in none.
    pub fn buckets(&self) -> Option<(u16, u16)> {
        match self.codec.buckets_read(self.access, self.locator.named()) {
            0 => None,
            read => Some((read, self.codec.buckets())),
        }
    }

    /// The one key to read for this execution, if the path names a row of the primary key by equality.
    /// `Ok(None)`: no row can match.
    pub fn primary_point(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Result<Option<Vec<u8>>>> {
        let Locator::Range { equal, .. } = &self.locator else {
            return None;
        };
        if self.access != Access::Primary
            || !self.is_point()
            || self.codec.is_scattered(self.access)
        {
            return None;
        }
        let values = match evaluate_equal(self.codec.key_columns(self.access), equal, params, ctx) {
            Ok(Some(values)) => values,
            Ok(None) => return Some(Ok(None)),
            Err(error) => return Some(Err(error)),
        };
        let key = self.codec.row_key_of(&values);
        match &self.partitions {
            None => Some(Ok(Some(key))),
            Some(partitions) => partitions.only_place(key, params, ctx).map(Ok),
        }
    }

    /// The same before the statement begins. `None` also on errors, which come again when it runs, and where looking
    /// twice would do something twice.
    pub fn point_ahead(&self, params: &[Datum], ctx: &StatementContext) -> Option<Vec<u8>> {
        let Locator::Range { equal, .. } = &self.locator else {
            return None;
        };
        if equal.iter().any(Scalar::is_volatile) {
            return None;
        }
        self.primary_point(params, ctx)?.ok()?
    }

    /// The values of its first key columns, as far as the parameters with known numbers give them. `None` as for one row.
    pub fn values_ahead(
        &self,
        params: &[Datum],
        is_known: impl Fn(usize) -> bool,
        ctx: &StatementContext,
    ) -> Option<Vec<Datum>> {
        let (Locator::Range { equal, .. } | Locator::Points { equal, .. }) = &self.locator else {
            return None;
        };
        let mut is_unknown = |part: &Scalar| match part {
            Scalar::Parameter(number) | Scalar::Field(number, _) => !is_known(*number),
            _ => false,
        };
        let is_given =
            |it: &&Scalar| it.is_row_independent() && !it.is_volatile() && !it.any(&mut is_unknown);
        let given = &equal[..equal.iter().take_while(is_given).count()];
        evaluate_equal(self.codec.key_columns(self.access), given, params, ctx).ok()?
    }

    /// The keys among which all its rows and index entries lie, if those values name the first columns of the primary key.
    pub fn spans_ahead(&self, values: &[Datum]) -> Option<Spans> {
        if self.has_rivals() || self.partitions.is_some() || self.codec.is_scattered(self.access) {
            return None;
        }
        let [own, primary] = [self.access, Access::Primary].map(|it| self.codec.key_columns(it));
        let columns = own.iter().zip(primary).take(values.len());
        let shared = columns.take_while(|(a, b)| a.column == b.column && a.sql_type == b.sql_type);
        let (values, all) = (&values[..shared.count()], Bound::Unbounded);
        let mut spans = self.codec.ranges(Access::Primary, values, all, all);
        if values.is_empty() || spans.len() != 1 {
            return None;
        }
        if self.access != Access::Primary {
            spans.extend(self.codec.ranges(self.access, values, all, all));
        }
        Some(spans)
    }

    /// Evaluates the bounds for one execution. `rows` is how many rows will be asked for, if known.
    pub fn open(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
        rows: Option<usize>,
    ) -> Result<Cursor> {
        let leaves = self.leaves(params, ctx);
        let by_value = leaves.as_ref().filter(|_| self.probe.is_none());
        let mut cursor = self.open_all(params, ctx, rows, by_value)?;
        if let Some(probe) = &self.probe {
            let spans = cursor
                .take_targets()
                .into_iter()
                .flat_map(Target::into_spans);
            for walk in Walk::through(spans, (&self.codec, probe), params, ctx)? {
                cursor.push(Target::Walk(Box::new(walk)));
            }
        }
        if let Some(leaves) = leaves {
            leaves.spread(&mut cursor, None);
            cursor.refill();
        }
        if let Some(bucket) = self.named_bucket(params, ctx) {
            cursor.keep_within(&self.codec.bucket_span(bucket));
        }
        Ok(cursor)
    }

    /// The one entry that has these values, if they name one.
    fn target(&self, values: &[Datum], ctx: &StatementContext) -> Option<Target> {
        if !self.codec.is_scattered(self.access) {
            return self.codec.point(self.access, values).map(Target::Key);
        }
        let near = self
            .codec
            .table()
            .near_bucket(ctx.settings.region.as_deref());
        let places = self.codec.places(self.access, values, near)?;
        Some(Target::OneOf(places.into_vec()))
    }

    fn open_all(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
        rows: Option<usize>,
        leaves: Option<&Leaves>,
    ) -> Result<Cursor> {
        let mut cursor = Cursor::new(self.codec.clone(), self.access, self.reverse, rows);
        let columns = self.codec.key_columns(self.access);
        let ends_of =
            |at: usize| evaluate_ends(self.locator.bounds(), columns.get(at), params, ctx);
        match &self.locator {
            Locator::Search(lookup) => {
                cursor.push(Target::Search(Box::new(lookup.open(
                    &self.codec,
                    params,
                    ctx,
                )?)));
            }
            Locator::Points { equal, points } => {
                let Some(mut values) = evaluate_equal(columns, equal, params, ctx)? else {
                    return Ok(cursor);
                };
                let whole = equal.len() + 1 + points.later.len();
                let Some(ends) = ends_of(whole)? else {
                    return Ok(cursor);
                };
                let mut all = points.combinations(&columns[equal.len()..], params, ctx)?;
                if self.reverse {
                    all.reverse();
                }
                if points.has_gaps {
                    self.push_gaps(&mut cursor, &values, points.first.eval(params, ctx)?);
                }
                for combination in all {
                    values.truncate(equal.len());
                    values.extend(combination);
                    let ends = if values.len() == whole {
                        &ends
                    } else {
                        &[Bound::Unbounded, Bound::Unbounded]
                    };
                    self.push_range(&mut cursor, &values, ends, params, ctx);
                    if let Some(leaves) = leaves {
                        leaves.spread(&mut cursor, values.get(equal.len()));
                    }
                }
            }
            Locator::Range { equal, .. } => {
                if let Some(values) = evaluate_equal(columns, equal, params, ctx)?
                    && let Some(ends) = ends_of(equal.len())?
                {
                    self.push_range(&mut cursor, &values, &ends, params, ctx);
                }
            }
        }
        Ok(cursor)
    }

    /// Adds the keys that begin with these values, and whose next column lies between the ends.
    fn push_range(
        &self,
        cursor: &mut Cursor,
        values: &[Datum],
        ends: &Ends,
        params: &[Datum],
        ctx: &StatementContext,
    ) {
        if let [Bound::Unbounded, Bound::Unbounded] = ends
            && let Some(target) = self.target(values, ctx)
        {
            return cursor.push(target);
        }
        let [low, high] = ends.each_ref().map(Bound::as_ref);
        let mut spans = self.codec.ranges(self.access, values, low, high);
        self.cut_ties(&mut spans, values, params, ctx);
        if self.merged && spans.len() > 1 {
            cursor.push(Target::Merged(spans));
        } else {
            cursor.push_spans(spans);
        }
    }
}
