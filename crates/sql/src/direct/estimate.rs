//! How many rows an access path reads in one execution.

use super::access::{AccessPath, List, Locator};
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::statistics::{ColumnStatistics, TableStatistics};
use types::Datum;

/// The share of rows within bounds of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.1;
/// The share that a search of an inverted index finds, and that which is equal to a value or within bounds in an index's expression. There
/// are no statistics of either, and whoever has made such an index has had rare values in mind.
const SEARCHED_SHARE: f64 = 0.001;
const EXPRESSION_SHARE: f64 = 0.002;

impl AccessPath {
    /// Of the table's rows, those that it reads. What a probe passes over counts as rows, too.
    pub(crate) fn share(
        &self,
        statistics: &TableStatistics,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> f64 {
        self.share_finding(1.0, statistics, params, ctx)
    }

    /// The same if it is known to find this share at `most`.
    pub(crate) fn share_finding(
        &self,
        most: f64,
        statistics: &TableStatistics,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> f64 {
        let bounded = self.bounded_share(statistics, params, ctx);
        let Some(probe) = &self.probe else {
            return bounded.min(most);
        };
        let sampled = known(&probe.argument, params, ctx)
            .and_then(|it| probe.share(&self.codec, statistics, &it));
        let found = bounded * sampled.unwrap_or(0.0).max(SEARCHED_SHARE);
        let passed = bounded * probe.least_share(&self.codec, statistics);
        (found.min(most) + passed).min(bounded)
    }

    /// Of the table's rows, those within its bounds. Columns count as independent.
    fn bounded_share(
        &self,
        statistics: &TableStatistics,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> f64 {
        let keys = self.codec.key_columns(self.access);
        let column = |at: usize| statistics.columns.get(keys.get(at)?.column?)?.as_ref();
        let known = |value: &Scalar| known(value, params, ctx);
        let equal_share =
            |column: &ColumnStatistics, value: &Scalar| match value.is_row_independent() {
                true => Some(column.equal_share(&known(value)?)),
                false => Some(column.null_share),
            };
        let (Locator::Points { equal, .. } | Locator::Range { equal, .. }) = &self.locator else {
            return SEARCHED_SHARE;
        };
        let shares = equal
            .iter()
            .enumerate()
            .map(|(at, value)| equal_share(column(at)?, value));
        let next = column(equal.len());
        let last = match &self.locator {
            Locator::Search(_) => None,
            Locator::Range { lower, upper, .. } if lower.is_empty() && upper.is_empty() => {
                Some(1.0)
            }
            Locator::Range { lower, upper, .. } => next.and_then(|column| {
                let ends =
                    [lower, upper].map(|side| side.first().map(|it| (&it.value, it.inclusive)));
                column.range_share(ends, known)
            }),
            Locator::Points {
                list: List::Values(values),
                ..
            } => next.and_then(|column| values.iter().map(|it| equal_share(column, it)).sum()),
            Locator::Points {
                list: List::Array(array),
                ..
            } => match (next, known(array)) {
                (Some(column), Some(Datum::Array(array))) => {
                    Some(array.elements.iter().map(|it| column.equal_share(it)).sum())
                }
                _ => None,
            },
        };
        shares
            .chain([last])
            .enumerate()
            .map(|(at, share)| match keys.get(at) {
                Some(key) if key.column.is_none() => share.unwrap_or(EXPRESSION_SHARE),
                _ => share.unwrap_or(UNKNOWN_SHARE),
            })
            .product()
    }
}

/// Its value, if that can be had before the execution.
fn known(value: &Scalar, params: &[Datum], ctx: &StatementContext) -> Option<Datum> {
    (!value.waits()).then(|| value.eval(&[], params, ctx).ok())?
}
