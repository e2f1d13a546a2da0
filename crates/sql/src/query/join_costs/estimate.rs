//! How many rows a step of DataFusion gives. Where little is known, it errs towards more.

use super::feedback::Scans;
use super::origin::Origin;
use super::{Plan, Term};
use crate::cross_shard::SpreadExec;
use crate::query::scan::{ScanExec, Scanned};
use crate::statistics::Statistics;
use crate::walk::Walk;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{ScalarFunctionExpr, conjunction, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The share of rows that a condition keeps of which nothing is known.
const UNKNOWN_SHARE: f64 = 0.5;
const UNKNOWN_VALUE_BYTES: usize = 24;
/// What a text or a list without statistics may well take, as one of `json_agg` does.
const LONG_VALUE_BYTES: usize = 4 << 10;
/// What a row costs a hash table beside its values.
const ENTRY_BYTES: usize = 32;

/// Of a step.
#[derive(Clone)]
pub(super) struct Estimate {
    pub rows: f64,
    /// If no condition dropped a row.
    most_rows: f64,
    /// What the largest scan below it reads.
    pub table_rows: f64,
    /// All below it.
    pub scans: Scans,
    /// `None`: it is computed, or has no statistics.
    pub columns: Vec<Option<Origin>>,
}

/// What the step reads, if it is the scan of a table.
pub(crate) fn scanned(step: &Plan) -> Option<Scanned<'_>> {
    let spread = step.downcast_ref().map(SpreadExec::scanned);
    spread.or_else(|| step.downcast_ref::<ScanExec>()?.scanned())
}

impl Estimate {
    /// `None` for steps of other kinds, such as those that sort: joins above them keep their order.
    pub fn of(step: &Plan, inputs: &[Estimate], statistics: &Statistics) -> Option<Estimate> {
        if has_effects(step) {
            return None;
        }
        let projected = |all: Estimate, kept: Option<&[usize]>| match kept {
            Some(kept) => all.only(kept),
            None => all,
        };
        Some(if let Some(scan) = scanned(step) {
            Estimate::of_scan(&scan, scan.mark.get()?.scan, statistics)
        } else if let Some(filter) = step.downcast_ref::<FilterExec>() {
            let all = inputs[0].clone().filtered(filter.predicate());
            projected(all, filter.projection().as_deref())
        } else if let Some(projection) = step.downcast_ref::<ProjectionExec>() {
            let items = projection.expr().iter();
            let columns = items
                .map(|it| inputs[0].origin(&it.expr).cloned())
                .collect();
            Estimate {
                columns,
                ..inputs[0]
            }
        } else if let Some(aggregate) = step.downcast_ref::<AggregateExec>() {
            inputs[0].grouped(aggregate.group_expr().expr(), step.schema().fields().len())
        } else if let Some(join) = step.downcast_ref::<HashJoinExec>() {
            let all = inputs[0].joined(&inputs[1], join.on(), *join.join_type())?;
            projected(all, join.projection.as_deref())
        } else if step.is::<UnionExec>() {
            let column = |at: usize| {
                Origin::of_union(inputs.iter().map(|it| (it.columns[at].as_ref(), it.rows)))
            };
            Estimate {
                rows: inputs.iter().map(|it| it.rows).sum(),
                most_rows: inputs.iter().map(|it| it.most_rows).sum(),
                table_rows: inputs.iter().map(|it| it.table_rows).sum(),
                scans: inputs.iter().map(|it| it.scans).reduce(Scans::and)?,
                columns: (0..step.schema().fields().len()).map(column).collect(),
            }
        } else {
            return None;
        })
    }

    fn of_scan(scan: &Scanned<'_>, scans: Scans, statistics: &Statistics) -> Estimate {
        let known = statistics.at_hand(scan.table);
        let origin = |position: &Option<usize>| {
            let (table, position) = known.clone().zip(*position)?;
            Origin::new(table, position, &scan.table.columns[position].sql_type)
        };
        // The conditions that narrow a scan stand in the filter above it, too.
        let all_rows = known
            .as_ref()
            .filter(|_| scan.bounded)
            .map_or(0.0, |it| it.rows);
        Estimate {
            rows: all_rows.max(scan.rows as f64),
            most_rows: scan.rows as f64,
            table_rows: scan.rows as f64,
            scans,
            columns: scan.positions.iter().map(origin).collect(),
        }
    }

    pub fn with_rows(self, rows: f64) -> Estimate {
        Estimate {
            rows,
            most_rows: self.most_rows.max(rows),
            ..self
        }
    }

    pub fn only(&self, kept: &[usize]) -> Estimate {
        let columns = kept.iter().map(|at| self.columns[*at].clone()).collect();
        Estimate { columns, ..*self }
    }

    /// In a hash table.
    fn row_bytes(&self) -> f64 {
        let bytes = |it: &Option<Origin>| it.as_ref().map_or(UNKNOWN_VALUE_BYTES, |it| it.width);
        (ENTRY_BYTES + self.columns.iter().map(bytes).sum::<usize>()) as f64
    }

    pub fn bytes(&self) -> f64 {
        self.rows * self.row_bytes()
    }

    /// What its step may give if the guesses of conditions and of unknown widths are wrong.
    pub fn most_bytes(&self, step: &Plan) -> f64 {
        let schema = step.schema();
        let is_short = |it: &DataType| {
            it.is_primitive() || matches!(it, DataType::Boolean | DataType::FixedSizeBinary(_))
        };
        let columns = self.columns.iter().zip(schema.fields());
        let long =
            columns.filter(|(origin, field)| origin.is_none() && !is_short(field.data_type()));
        self.most_rows.max(self.rows)
            * (self.row_bytes() + (long.count() * LONG_VALUE_BYTES) as f64)
    }

    /// The greatest share of its rows that agree in these keys.
    pub fn share_of_one<'k>(&self, keys: impl Iterator<Item = &'k Term>) -> f64 {
        let share = |it: &Origin| it.top_share.max(it.null_share).max(1.0 / it.all_distinct);
        keys.filter_map(|key| self.origin(key).map(share))
            .fold(1.0, f64::min)
    }

    fn origin(&self, value: &Term) -> Option<&Origin> {
        match value.downcast_ref::<CastExpr>() {
            Some(cast) => self.origin(cast.expr()),
            None => self
                .columns
                .get(value.downcast_ref::<Column>()?.index())?
                .as_ref(),
        }
    }

    /// The terms of one column count together, as the ends of a range must. Columns are taken to be independent.
    fn filtered(mut self, condition: &Term) -> Estimate {
        let mut by_column = BTreeMap::<usize, Vec<Term>>::new();
        for term in split_conjunction(condition) {
            match columns_of(term)[..] {
                [only] if !has_any_call(term) => {
                    by_column.entry(only).or_default().push(Arc::clone(term))
                }
                _ => self.rows *= UNKNOWN_SHARE,
            }
        }
        for (at, terms) in by_column {
            let share = self.columns[at]
                .as_mut()
                .and_then(|it| it.keep(&conjunction(terms)));
            self.rows *= share.unwrap_or(UNKNOWN_SHARE);
        }
        self.rows = self.rows.min(self.most_rows).max(1.0);
        self
    }

    fn grouped(&self, keys: &[(Term, String)], width: usize) -> Estimate {
        let mut columns = Vec::from_iter(keys.iter().map(|(key, _)| self.origin(key).cloned()));
        let distinct = columns
            .iter()
            .map(|it| it.as_ref().map_or(self.rows, |it| it.distinct));
        let rows = self.rows.min(distinct.product());
        columns.resize(width, None);
        Estimate {
            rows,
            columns,
            ..*self
        }
    }

    /// `None`: no key has statistics.
    pub fn joined(
        &self,
        right: &Estimate,
        on: &[(Term, Term)],
        kind: JoinType,
    ) -> Option<Estimate> {
        let pairs = self.rows * right.rows * self.share_of_pairs(right, on, |it| it.distinct)?;
        let most_pairs = self.most_rows
            * right.most_rows
            * self.share_of_pairs(right, on, |it| it.all_distinct)?;
        let (ours, theirs) = (&self.columns[..], &right.columns[..]);
        let (rows, columns): (f64, [&[Option<Origin>]; 2]) = match kind {
            JoinType::Inner => (pairs, [ours, theirs]),
            JoinType::Left => (pairs.max(self.rows), [ours, theirs]),
            JoinType::Right => (pairs.max(right.rows), [ours, theirs]),
            JoinType::Full => (pairs.max(self.rows + right.rows), [ours, theirs]),
            JoinType::LeftSemi => (pairs.min(self.rows), [ours, &[]]),
            JoinType::RightSemi => (pairs.min(right.rows), [theirs, &[]]),
            JoinType::LeftAnti => (self.rows, [ours, &[]]),
            JoinType::RightAnti => (right.rows, [theirs, &[]]),
            JoinType::LeftMark => (self.rows, [ours, &[None]]),
            JoinType::RightMark => (right.rows, [theirs, &[None]]),
        };
        let most_rows = match kind {
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => self.most_rows,
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => right.most_rows,
            _ => most_pairs.max(self.most_rows).max(right.most_rows),
        };
        Some(Estimate {
            rows: rows.max(1.0),
            most_rows: most_rows.max(rows),
            table_rows: self.table_rows.max(right.table_rows),
            scans: self.scans.and(right.scans),
            columns: columns.concat(),
        })
    }

    /// The side with fewer values of a key is taken to have only values of the other. Several keys are mostly one foreign
    /// key, and so have no more values together than their smaller table has rows.
    fn share_of_pairs(
        &self,
        right: &Estimate,
        on: &[(Term, Term)],
        distinct: fn(&Origin) -> f64,
    ) -> Option<f64> {
        let (mut shares, mut table_rows) = (Vec::new(), f64::INFINITY);
        for (ours, theirs) in on {
            let sides = [self.origin(ours), right.origin(theirs)];
            let known = sides.into_iter().flatten();
            table_rows = known
                .clone()
                .fold(table_rows, |least, it| least.min(it.table_rows));
            // Both sides may have the same most common value.
            let skew: f64 = sides
                .iter()
                .map(|it| it.map_or(0.0, |it| it.top_share))
                .product();
            let even = known.map(|it| 1.0 / distinct(it)).reduce(f64::min);
            shares.extend(even.map(|even| even.max(skew)));
        }
        let best = shares.iter().copied().reduce(f64::min)?;
        Some(best.min(shares.iter().product::<f64>().max(1.0 / table_rows)))
    }
}

fn has_effects(step: &Plan) -> bool {
    let mut found = false;
    let walked = step.apply_expressions(&mut |term| {
        found |= is_volatile(term);
        Ok(TreeNodeRecursion::Continue)
    });
    found || walked.is_err()
}

/// A call may fail, take long, or tell others of its arguments. So it gets no rows that it would not get without this rule.
pub(super) fn has_any_call(term: &Term) -> bool {
    let is_call = |it: &Term| Ok(it.downcast_ref::<ScalarFunctionExpr>().is_some());
    term.exists(is_call).unwrap_or(true)
}

/// Ascending.
pub(super) fn columns_of(term: &Term) -> Vec<usize> {
    let mut columns = Vec::from_iter(collect_columns(term).iter().map(Column::index));
    columns.sort_unstable();
    columns.dedup();
    columns
}

/// The same for an input that has its columns in other places.
pub(super) fn renumbered(term: &Term, place: impl Fn(usize) -> usize) -> Result<Term> {
    let moved = Arc::clone(term).transform_up(|part| {
        Ok(match part.downcast_ref::<Column>() {
            Some(it) => {
                Transformed::yes(Arc::new(Column::new(it.name(), place(it.index()))) as Term)
            }
            None => Transformed::no(part),
        })
    });
    Ok(moved?.data)
}
