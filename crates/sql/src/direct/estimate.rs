//! Which of a condition's indexes finds the fewest rows in one execution.
//!
//! The form of `status = 'done' AND customer = 55` does not tell, and the statements that lock or change rows of one table are
//! not planned by [`crate::rows`].

use super::access::{AccessPath, KeyBound, List, Locator, conjuncts, without};
use super::implication::Judge;
use super::partitions::Partitions;
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::statistics::{ColumnStatistics, TableStatistics};
use crate::table_codec::Access;
use std::borrow::Cow;
use types::Datum;

/// Another path is taken only if it has this share of the rows at most: estimates are rough.
const CLEARLY_FEWER: f64 = 0.5;
/// The share of rows within bounds of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.1;
/// The share that a search of an inverted index finds, and that which is equal to a value or within bounds in an index's expression. There
/// are no statistics of either, and whoever has made such an index has had rare values in mind.
const SEARCHED_SHARE: f64 = 0.001;
const EXPRESSION_SHARE: f64 = 0.002;

impl AccessPath {
    /// Whether [`AccessPath::cheapest`] may be another one.
    pub fn has_rivals(&self) -> bool {
        !self.others.is_empty() || self.deriving.is_some()
    }

    /// Itself, one of its [`AccessPath::others`], or one that is derived for this execution.
    pub async fn cheapest(&self, params: &[Datum], ctx: &StatementContext) -> Cow<'_, AccessPath> {
        let Ok((instance, _)) = ctx.effects.session() else {
            return Cow::Borrowed(self);
        };
        let statistics = instance
            .runtime
            .statistics
            .of_table(self.codec.table(), ctx, false)
            .await;
        let own = self.share(&statistics, params, ctx);
        let derived = self.derived(params, ctx).into_iter().map(Cow::Owned);
        let others = self.others.iter().map(Cow::Borrowed).chain(derived).map(|path| {
            let is_partial = matches!(path.access, Access::Secondary(index) if self.codec.index_descriptor(index).predicate.is_some());
            let indexed = if is_partial { UNKNOWN_SHARE } else { 1.0 };
            (indexed * path.share(&statistics, params, ctx), path)
        });
        let best = others.min_by(|a, b| a.0.total_cmp(&b.0));
        best.filter(|(share, _)| *share < own * CLEARLY_FEWER)
            .map_or(Cow::Borrowed(self), |(_, path)| path)
    }

    fn derived(&self, params: &[Datum], ctx: &StatementContext) -> Vec<AccessPath> {
        let (Some((definitions, order)), Some(condition)) = (&self.deriving, &self.condition)
        else {
            return Vec::new();
        };
        let (terms, assumed) = (conjuncts(condition), &mut Vec::new());
        let found = definitions.paths(
            &self.codec,
            terms,
            order,
            &mut Judge {
                params,
                ctx,
                assumed,
            },
        );
        let paths = found.into_iter().map(|found| AccessPath {
            residual: match found.path.locator {
                Locator::Search(_) => self.condition.clone(),
                _ => without(terms, &found.used),
            },
            condition: self.condition.clone(),
            partitions: self.partitions.as_ref().map(Partitions::in_turn),
            ..found.path
        });
        // The statement may have a snapshot of one region only.
        let stays = |path: &AccessPath| path.names_region() || !self.names_region();
        paths
            .filter(|path| path.gives_order(order) && stays(path))
            .collect()
    }

    /// Of the table's rows, those within its bounds. Columns count as independent.
    pub(crate) fn share(
        &self,
        statistics: &TableStatistics,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> f64 {
        let keys = self.codec.key_columns(self.access);
        let column = |at: usize| statistics.columns.get(keys.get(at)?.column?)?.as_ref();
        let known = |value: &Scalar| (!value.waits()).then(|| value.eval(&[], params, ctx).ok())?;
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
            .enumerate()
            .map(|(at, share)| match keys.get(at) {
                Some(key) if key.column.is_none() => share.unwrap_or(EXPRESSION_SHARE),
                _ => share.unwrap_or(UNKNOWN_SHARE),
            })
            .product()
    }
}
