//! How many rows an access path reads in one execution.

use super::access::{AccessPath, List, Locator};
use super::points::Later;
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::statistics::TableStatistics;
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
        let unknown = |at: usize| match keys[at].column {
            None => EXPRESSION_SHARE,
            Some(_) => UNKNOWN_SHARE,
        };
        let of_value = |at: usize, value: &Scalar| match value.is_row_independent() {
            true => Some(column(at)?.equal_share(&known(value)?)),
            false => Some(column(at)?.null_share),
        };
        // With the number of its values.
        let of_list = |at: usize, list: &List| -> (Option<f64>, usize) {
            match list {
                List::Values(all) => (all.iter().map(|it| of_value(at, it)).sum(), all.len()),
                List::Array(array) => match known(array) {
                    Some(Datum::Array(array)) => {
                        let each = array
                            .elements
                            .iter()
                            .map(|it| Some(column(at)?.equal_share(it)));
                        (each.sum(), array.elements.len())
                    }
                    _ => (None, 1),
                },
            }
        };
        let (Locator::Points { equal, .. } | Locator::Range { equal, .. }) = &self.locator else {
            return SEARCHED_SHARE;
        };
        // One for each column.
        let mut shares = Vec::from_iter(equal.iter().enumerate().map(|(at, it)| of_value(at, it)));
        let mut ends = self.locator.bounds().map(|side| side.first());
        // Of the rows that have the equal values, those that a skip scan reads whatever their later columns are.
        let mut in_gaps = 0.0;
        if let Locator::Points { points, .. } = &self.locator {
            let (first, mut count) = of_list(shares.len(), &points.first);
            if points.has_gaps {
                in_gaps = (1.0 - first.unwrap_or(0.0)).max(0.0);
            }
            shares.push(first);
            for later in &points.later {
                let (share, further) = match later {
                    Later::Equal(value) => (of_value(shares.len(), value), 1),
                    Later::Paired(values) => (of_value(shares.len(), &values[0]), 1),
                    Later::AnyOf(list) => of_list(shares.len(), list),
                };
                if !points.are_combined(count, further) {
                    ends = [None; 2];
                    break;
                }
                count *= further;
                shares.push(share);
            }
        }
        let next = column(shares.len());
        match ends {
            [None, None] => {}
            [Some(low), _] if low.only_skips_nulls() => {
                shares.push(Some(next.map_or(1.0, |it| 1.0 - it.null_share)))
            }
            _ => {
                let ends = ends.map(|end| end.map(|it| (&it.value, it.inclusive)));
                shares.push(next.and_then(|it| it.range_share(ends, known)));
            }
        }
        let shares = shares.into_iter().enumerate();
        let mut shares = shares.map(|(at, it)| it.unwrap_or_else(|| unknown(at)));
        let with_values: f64 = shares.by_ref().take(equal.len()).product();
        with_values * (shares.product::<f64>() + in_gaps)
    }
}

/// Its value, if that can be had before the execution.
fn known(value: &Scalar, params: &[Datum], ctx: &StatementContext) -> Option<Datum> {
    (!value.waits()).then(|| value.eval(&[], params, ctx).ok())?
}
