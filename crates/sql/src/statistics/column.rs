//! The statistics of one column, as PostgreSQL's `pg_stats` describes them.

use serde::{Deserialize, Serialize};
use types::{Datum, SqlType};

/// Most common values, and buckets of a histogram: PostgreSQL's `default_statistics_target`.
const TARGET: usize = 100;
/// A range has the rows of one more value than the sample shows, of at least so many values.
const RANGE_DISTINCT: f64 = 200.0;

/// Values are stored and shown as text.
#[derive(Serialize, Deserialize)]
pub struct ColumnStatistics<V = Datum> {
    pub null_share: f64,
    /// Mean bytes of a value.
    pub width: usize,
    /// Without NULL.
    pub distinct: f64,
    /// Each with its share of all rows, the most common first.
    pub common: Vec<(V, f64)>,
    /// Bounds with equally many of the other values between them.
    pub histogram: Vec<V>,
    /// Between the order of the values and that of the rows, from -1 to 1.
    pub correlation: f64,
}

impl<V> ColumnStatistics<V> {
    pub(super) fn convert<W>(&self, convert: impl Fn(&V) -> Option<W>) -> ColumnStatistics<W> {
        let ColumnStatistics {
            null_share,
            width,
            distinct,
            correlation,
            ..
        } = *self;
        let common = self
            .common
            .iter()
            .filter_map(|(value, share)| Some((convert(value)?, *share)))
            .collect();
        ColumnStatistics {
            null_share,
            width,
            distinct,
            correlation,
            common,
            histogram: self.histogram.iter().filter_map(convert).collect(),
        }
    }
}

impl ColumnStatistics {
    /// The sample is in the order of the table's `rows`, and has sizes in the place of wide values.
    pub(super) fn of_sample(
        sample: &[&Result<Datum, usize>],
        sql_type: &SqlType,
        rows: f64,
    ) -> ColumnStatistics {
        let present = sample.iter().filter(|it| !matches!(it, Ok(Datum::Null)));
        let (all, count) = (sample.len() as f64, present.clone().count());
        let bytes: usize = present
            .clone()
            .map(|it| {
                it.as_ref().map_or_else(
                    |bytes| *bytes,
                    crate::functions::catalog_functions::column_size,
                )
            })
            .sum();
        let mut values: Vec<(usize, &Datum)> = present
            .filter_map(|it| it.as_ref().ok())
            .filter(|_| sql_type.is_orderable())
            .enumerate()
            .collect();
        values.sort_by(|a, b| a.1.compare(b.1));
        let runs: Vec<_> = values.chunk_by(|a, b| a.1.sql_eq(b.1)).collect();
        let wide = count - values.len();
        let (seen, once) = (
            (runs.len() + wide) as f64,
            (runs.iter().filter(|run| run.len() == 1).count() + wide) as f64,
        );
        // Haas and Stokes, "Estimating the number of classes in a finite population" (1998), Duj1.
        let distinct = (seen / (1.0 - once / count.max(1) as f64 * (1.0 - all / rows))).round();
        // Unless all can be listed, a value is common if chance hardly explains how often it is in the sample.
        let mean = count as f64 / seen;
        let least = if distinct <= TARGET as f64 {
            1.0
        } else {
            mean + 4.0 * mean.sqrt()
        };
        let mut common: Vec<usize> = (0..runs.len())
            .filter(|at| runs[*at].len() as f64 > least)
            .collect();
        common.sort_by_key(|at| std::cmp::Reverse(runs[*at].len()));
        common.truncate(TARGET);
        let others: Vec<_> = (0..runs.len())
            .filter(|at| !common.contains(at))
            .flat_map(|at| runs[at])
            .collect();
        let buckets = TARGET.min((runs.len() - common.len()).saturating_sub(1));
        // Spearman's coefficient.
        let (ranks, squares) = (
            values.len() as f64,
            values
                .iter()
                .enumerate()
                .map(|(rank, (at, _))| rank.abs_diff(*at).pow(2) as f64)
                .sum::<f64>(),
        );
        ColumnStatistics {
            null_share: 1.0 - count as f64 / all,
            width: bytes / count.max(1),
            distinct,
            common: common
                .iter()
                .map(|at| (runs[*at][0].1.clone(), runs[*at].len() as f64 / all))
                .collect(),
            histogram: (0..=buckets)
                .filter(|_| buckets > 0)
                .map(|at| others[at * (others.len() - 1) / buckets].1.clone())
                .collect(),
            correlation: if ranks > 1.0 {
                1.0 - 6.0 * squares / (ranks.powi(3) - ranks)
            } else {
                0.0
            },
        }
    }

    /// The share of rows with this value.
    pub fn equal_share(&self, value: &Datum) -> f64 {
        match self
            .common
            .iter()
            .find(|(common, _)| common.compare_typed(value, &SqlType::BPCHAR).is_eq())
        {
            Some((_, share)) => *share,
            None => self.uncommon_share() / (self.distinct - self.common.len() as f64).max(1.0),
        }
    }

    /// The same for the value that most rows have.
    pub fn largest_share(&self) -> f64 {
        let even = (1.0 - self.null_share) / self.distinct.max(1.0);
        self.common.first().map_or(even, |(_, share)| *share)
    }

    /// The share of rows within a lower and an upper bound, each with whether it is inclusive. `known` gives a bound's value.
    pub fn range_share<B>(
        &self,
        [low, high]: [Option<(B, bool)>; 2],
        known: impl Fn(B) -> Option<Datum>,
    ) -> Option<f64> {
        let before = match low {
            Some((bound, inclusive)) => self.share_below(&known(bound)?, !inclusive)?,
            None => 0.0,
        };
        let until = match high {
            Some((bound, inclusive)) => self.share_below(&known(bound)?, inclusive)?,
            None => 1.0 - self.null_share,
        };
        Some((until - before).max(0.0) + 1.0 / self.distinct.max(RANGE_DISTINCT))
    }

    /// The share of rows with a lesser value. `or_equal`: and with this one, if it is common.
    fn share_below(&self, value: &Datum, or_equal: bool) -> Option<f64> {
        // A text may be compared in another order than that of the histogram, whose bounds are a sample all the same.
        let collation = match value {
            Datum::Packed(own) => own.kind.collation,
            _ => None,
        };
        let order = |other: &Datum| match (other.any_text().zip(value.as_str()), collation) {
            (Some((a, b)), Some(collation)) => collation.compare(a.as_bytes(), b.as_bytes()),
            (Some((a, b)), None) => a.cmp(b),
            (None, _) => other.compare(value),
        };
        let is_below = |other: &Datum| order(other).is_lt();
        let common: f64 = self
            .common
            .iter()
            .filter(|(common, _)| is_below(common) || or_equal && order(common).is_eq())
            .map(|(_, share)| share)
            .sum();
        let bounds = &self.histogram;
        let below = match collation {
            Some(_) => bounds.iter().filter(|it| is_below(it)).count(),
            None => bounds.partition_point(is_below),
        };
        let others = match below {
            _ if bounds.is_empty() && self.common.is_empty() => return None,
            0 => 0.0,
            all if all == bounds.len() => 1.0,
            next => {
                let within = || {
                    Some(
                        (number(value)? - number(&bounds[next - 1])?)
                            / (number(&bounds[next])? - number(&bounds[next - 1])?),
                    )
                };
                ((next - 1) as f64
                    + within()
                        .filter(|it| (0.0..=1.0).contains(it))
                        .unwrap_or(0.5))
                    / (bounds.len() - 1) as f64
            }
        };
        Some(common + others * self.uncommon_share())
    }

    /// The share of rows that the histogram stands for.
    pub fn uncommon_share(&self) -> f64 {
        (1.0 - self.null_share - self.common.iter().map(|(_, share)| share).sum::<f64>()).max(0.0)
    }
}

/// A value's place on a line, for types that have distances.
fn number(value: &Datum) -> Option<f64> {
    Some(match value {
        Datum::Float4(it) => f64::from(*it),
        Datum::Float8(it) => *it,
        Datum::Numeric(it) => it.to_f64(),
        Datum::Date(it) => f64::from(*it),
        Datum::Time(it) | Datum::Timestamp(it) | Datum::TimestampTz(it) => *it as f64,
        other => other.as_i64()? as f64,
    })
}
