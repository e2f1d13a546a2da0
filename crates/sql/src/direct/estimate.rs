//! Which of a condition's indexes finds the fewest rows in one execution.
//!
//! The form of `status = 'done' AND customer = 55` does not tell, and the statements that lock or change rows of one table are
//! not planned by [`crate::rows`].

use super::access::{AccessPath, KeyBound, List, Locator};
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::statistics::{ColumnStatistics, TableStatistics};
use types::Datum;

/// Another path is taken only if it has this share of the rows at most: estimates are rough.
const CLEARLY_FEWER: f64 = 0.5;
/// The share of rows within bounds of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.1;

impl AccessPath {
    /// Itself, or one of its [`AccessPath::others`].
    pub async fn cheapest(&self, params: &[Datum], ctx: &StatementContext) -> &AccessPath {
        let Ok((instance, _)) = ctx.effects.session() else {
            return self;
        };
        let statistics = instance
            .runtime
            .statistics
            .of_table(self.codec.table(), ctx, false)
            .await;
        let own = self.share(&statistics, params, ctx);
        let others = self
            .others
            .iter()
            .map(|path| (path.share(&statistics, params, ctx), path));
        let best = others.min_by(|a, b| a.0.total_cmp(&b.0));
        best.filter(|(share, _)| *share < own * CLEARLY_FEWER)
            .map_or(self, |(_, path)| path)
    }

    /// Of the table's rows, those within its bounds. Columns count as independent.
    fn share(&self, statistics: &TableStatistics, params: &[Datum], ctx: &StatementContext) -> f64 {
        let keys = self.codec.key_columns(self.access);
        let column = |at: usize| statistics.columns.get(keys.get(at)?.column?)?.as_ref();
        let known = |value: &Scalar| (!value.waits()).then(|| value.eval(&[], params, ctx).ok())?;
        let equal_share =
            |column: &ColumnStatistics, value: &Scalar| match value.is_row_independent() {
                true => Some(column.equal_share(&known(value)?)),
                false => Some(column.null_share),
            };
        let (Locator::Points { equal, .. } | Locator::Range { equal, .. }) = &self.locator;
        let shares = equal
            .iter()
            .enumerate()
            .map(|(at, value)| equal_share(column(at)?, value));
        let next = column(equal.len());
        let last = match &self.locator {
            Locator::Range { lower, upper, .. } if lower.is_empty() && upper.is_empty() => {
                Some(1.0)
            }
            Locator::Range { lower, upper, .. } => next.and_then(|column| {
                let below = |bounds: &[KeyBound], open| {
                    bounds
                        .first()
                        .map_or(Some(open), |it| column.share_below(&known(&it.value)?))
                };
                Some(
                    (below(upper, 1.0 - column.null_share)? - below(lower, 0.0)?).max(0.0)
                        + 1.0 / column.distinct.max(1.0),
                )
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
            .map(|share| share.unwrap_or(UNKNOWN_SHARE))
            .product()
    }
}
