//! Skip scans: an index `(a, b)` for a condition on `b` alone, where `a` has few values.
//!
//! PostgreSQL 18 finds each next value of `a` by a seek, which here could be an exchange with another node. So the values come from the
//! statistics, as if the condition had `a IN (…)`, and all keys between them are read too:
//!
//! ```text
//!   keys    ──gap──┤ a = 1 ···· b = 7 ···· ├──gap──┤ a = 2 ···· b = 7 ···· ├──gap──
//!   read    ███████             █████       ███████             █████       ███████
//! ```
//! Gaps are mostly empty. They have the rows whose `a` is NULL or was not known, so old statistics cost time and no rows. The
//! conditions on `b` are tested on all rows.

use super::access::{AccessPath, Locator};
use super::choice::{Match, equality_on, matching};
use super::cursor::Cursor;
use super::scalar::Scalar;
use crate::statistics::TableStatistics;
use crate::table_codec::{Access, Spans, TableCodec};
use std::ops::Bound::Unbounded;
use txn::kv::Span;
use types::{Datum, SqlType};

/// The mean rows of a known value from which on its two seeks pay.
const LEAST_ROWS_OF_VALUE: f64 = 100.0;
/// Smaller tables are scanned.
const LEAST_ROWS: f64 = 1000.0;

/// Whether statistics may lead to a skip scan.
pub(super) fn may_skip(codec: &TableCodec, terms: &[Scalar]) -> bool {
    codec
        .usable_accesses()
        .any(|access| skipped(codec, access, terms).is_some())
}

/// Like [`matching`] without an order, if a column of the key has to be skipped for the terms.
pub(crate) fn matching_with_gaps(
    codec: &TableCodec,
    access: Access,
    terms: &[Scalar],
    statistics: &TableStatistics,
) -> Option<Match> {
    let at = skipped(codec, access, terms).filter(|_| statistics.rows >= LEAST_ROWS)?;
    let key = &codec.key_columns(access)[at];
    let known = &statistics.columns.get(key.column?)?.as_ref()?.common;
    let is_usable = |it: &(Datum, f64)| is_of_type(&it.0, &key.plain_type());
    if known.is_empty()
        || statistics.rows < known.len() as f64 * LEAST_ROWS_OF_VALUE
        || !known.iter().all(is_usable)
    {
        return None;
    }
    // A list or bounds of its own serve the column better.
    let plain = matching(codec, access, terms, &[]);
    if plain.is_some_and(|it| it.used.len() + it.narrowing.len() > at) {
        return None;
    }
    let listed = Scalar::InList {
        negated: false,
        blank_padded: false,
        operand: Box::new(Scalar::Column(key.column?)),
        list: Vec::from_iter(known.iter().map(|it| Scalar::Constant(it.0.clone()))),
    };
    let mut found = matching(codec, access, &[terms, &[listed]].concat(), &[])?;
    let Locator::Points { points, .. } = &mut found.locator else {
        return None;
    };
    let is_bounded = (points.lower.iter().chain(&points.upper)).any(|it| !it.only_skips_nulls());
    if points.later.is_empty() && !is_bounded {
        return None;
    }
    points.has_gaps = true;
    let later = found.used.split_off(at).into_iter();
    found.narrowing.extend(later.filter(|it| *it < terms.len()));
    Some(found)
}

/// The place of the key's first column without a value, if a term reads the next one. Buckets and partitions would multiply the seeks.
fn skipped(codec: &TableCodec, access: Access, terms: &[Scalar]) -> Option<usize> {
    let is_plain = codec.buckets() == 0 && codec.family.upgrade().is_none();
    let columns = codec.key_columns(access);
    let has_value = |column| terms.iter().any(|it| equality_on(it, column).is_some());
    let at = columns
        .iter()
        .position(|it| !it.column.is_some_and(has_value))?;
    let next = columns.get(at + 1)?.column?;
    let reads_next =
        |term: &Scalar| term.any(&mut |it| matches!(it, Scalar::Column(read) if *read == next));
    (is_plain && terms.iter().any(reads_next) && codec.has_plain_keys(access)).then_some(at)
}

/// Statistics outlast a change of the column's type that rewrites no rows.
fn is_of_type(value: &Datum, sql_type: &SqlType) -> bool {
    matches!(
        (value, sql_type),
        (Datum::Bool(_), SqlType::Bool)
            | (Datum::Int2(_), SqlType::Int2)
            | (Datum::Int4(_), SqlType::Int4)
            | (Datum::Int8(_), SqlType::Int8)
            | (Datum::Date(_), SqlType::Date)
            | (Datum::Uuid(_), SqlType::Uuid)
            | (Datum::Enum(_), SqlType::Enum(_))
            | (Datum::Text(_), SqlType::Text | SqlType::Varchar(_))
    )
}

impl AccessPath {
    /// Adds the keys that begin with `equal`, and whose next column has none of the `known` values.
    pub(super) fn push_gaps(&self, cursor: &mut Cursor, equal: &[Datum], known: Vec<Datum>) {
        let keys_of =
            |values: &[Datum]| self.codec.ranges(self.access, values, Unbounded, Unbounded);
        let of_value = |value| keys_of(&[equal, &[value]].concat());
        let mut taken = Vec::from_iter(known.into_iter().flat_map(of_value));
        taken.sort_by(|a, b| a.start.cmp(&b.start));
        let mut gaps = Spans::new();
        for Span { mut start, end } in keys_of(equal) {
            for span in &taken {
                let start = std::mem::replace(&mut start, span.end.clone());
                let end = span.start.clone();
                gaps.push(Span { start, end });
            }
            gaps.push(Span { start, end });
        }
        cursor.push_spans(gaps);
    }
}
