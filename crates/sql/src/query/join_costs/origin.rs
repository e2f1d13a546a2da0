//! What statistics say of a column of a step.

use super::Term;
use super::estimate::renumbered;
use crate::arrow_bridge::array_from_datums;
use crate::statistics::TableStatistics;
use datafusion::arrow::array::{AsArray, RecordBatch};
use std::rc::Rc;
use std::sync::Arc;
use types::{Datum, SqlType};

/// With this share of distinct values in each part of a union, a column is taken for a key of the whole.
const KEY_SHARE: f64 = 0.9;
/// Parts of a union on whose statistics a condition is tried.
pub(super) const SAMPLED_PARTS: usize = 32;

/// The columns of tables whose values a step passes on: one, or several through a union.
#[derive(Clone)]
pub(super) struct Origin {
    sources: Rc<[Source]>,
    /// Of those tables together.
    pub table_rows: f64,
    pub all_distinct: f64,
    /// Values that the conditions on this column leave.
    pub distinct: f64,
    /// Of the most common value.
    pub top_share: f64,
    pub null_share: f64,
    /// Mean bytes of a value.
    pub width: usize,
}

#[derive(Clone)]
struct Source {
    table: Arc<TableStatistics>,
    position: usize,
    sql_type: SqlType,
    /// Its share of the origin's rows.
    weight: f64,
}

impl Origin {
    /// `None`: the column has no statistics.
    pub fn new(table: Arc<TableStatistics>, position: usize, sql_type: &SqlType) -> Option<Origin> {
        let values = table.columns.get(position)?.as_ref()?;
        Some(Origin {
            table_rows: table.rows,
            all_distinct: values.distinct.max(1.0),
            distinct: values.distinct.max(1.0),
            top_share: values.common.first().map_or(0.0, |it| it.1),
            null_share: values.null_share,
            width: values.width,
            sources: Rc::new([Source {
                table,
                position,
                sql_type: sql_type.clone(),
                weight: 1.0,
            }]),
        })
    }

    /// Of parts with so many rows. Those without statistics are taken to be like the others. Unless the column is a key, the
    /// parts are taken to have the same values, which errs towards more rows of a join.
    pub fn of_union<'o>(parts: impl Iterator<Item = (Option<&'o Origin>, f64)>) -> Option<Origin> {
        let (mut known, mut all_rows) = (Vec::new(), 0.0);
        for (origin, rows) in parts.filter(|it| it.1 > 0.0) {
            known.extend(origin.filter(|it| it.table_rows > 0.0).map(|it| (it, rows)));
            all_rows += rows;
        }
        let known_rows: f64 = known.iter().map(|it| it.1).sum();
        let mean = |of: fn(&Origin) -> f64| {
            known.iter().map(|(it, rows)| of(it) * rows).sum::<f64>() / known_rows
        };
        let total = |of: fn(&Origin) -> f64| {
            known.iter().map(|it| of(it.0)).sum::<f64>() * all_rows / known_rows
        };
        let is_key = known
            .iter()
            .all(|(it, _)| it.all_distinct >= KEY_SHARE * it.table_rows);
        let distinct = |of: fn(&Origin) -> f64| match is_key {
            true => total(of),
            false => known.iter().map(|it| of(it.0)).fold(1.0, f64::max),
        };
        let mut sources = Vec::new();
        for (origin, rows) in &known {
            sources.extend(origin.sources.iter().map(|it| Source {
                weight: it.weight * rows / known_rows,
                ..it.clone()
            }));
        }
        (!known.is_empty()).then(|| Origin {
            sources: sources.into(),
            table_rows: total(|it| it.table_rows),
            all_distinct: distinct(|it| it.all_distinct),
            distinct: distinct(|it| it.distinct),
            top_share: mean(|it| it.top_share),
            null_share: mean(|it| it.null_share),
            width: mean(|it| it.width as f64) as usize,
        })
    }

    /// The share of rows that meet a condition on this column alone.
    pub fn keep(&mut self, condition: &Term) -> Option<f64> {
        let condition = renumbered(condition, |_| 0).ok()?;
        let (mut kept, mut all) = (0.0, 0.0);
        for source in self
            .sources
            .iter()
            .step_by(self.sources.len().div_ceil(SAMPLED_PARTS))
        {
            kept += source.weight * source.share(&condition)?;
            all += source.weight;
        }
        self.distinct = (self.distinct * kept / all).max(1.0);
        Some(kept / all)
    }
}

impl Source {
    /// The condition is tried on the common values and the histogram's bounds.
    fn share(&self, condition: &Term) -> Option<f64> {
        let values = self.table.columns[self.position].as_ref()?;
        let bound_share = values.uncommon_share() / values.histogram.len().max(1) as f64;
        let samples = (values.common.iter().map(|(value, share)| (value, *share)))
            .chain(values.histogram.iter().map(|bound| (bound, bound_share)))
            .chain([(&Datum::Null, values.null_share)]);
        let array = array_from_datums(samples.clone().map(|it| it.0), &self.sql_type).ok()?;
        let batch = RecordBatch::try_from_iter([("sample", array)]).ok()?;
        let met = condition.evaluate(&batch).ok()?;
        let met = met.into_array(batch.num_rows()).ok()?;
        let kept = samples
            .zip(met.as_boolean_opt()?)
            .filter(|(_, met)| *met == Some(true));
        let share = kept
            .map(|((_, share), _)| share)
            .sum::<f64>()
            .max(bound_share / 2.0);
        Some(share)
    }
}
