//! How many rows meet conditions. The rules are those of PostgreSQL's manual, "Row Estimation Examples".

use crate::direct::Scalar;
use crate::direct::choice::plain_column;
use crate::direct::scalar::Truth;
use crate::functions::comparison::Comparison;
use crate::query::series;
use crate::rows::planner::{Origin, Planner};
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Slot, Value};
use crate::statistics::ColumnStatistics;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use types::Datum;

/// Guesses where nothing is known: the share of rows that meet a condition, a pattern, or two bounds; distinct values;
/// elements of a set.
pub const UNKNOWN_SHARE: f64 = 0.4;
const PATTERN_SHARE: f64 = 0.05;
const RANGE_SHARE: f64 = 0.005;
pub const UNKNOWN_DISTINCT: f64 = 200.0;
const UNKNOWN_ELEMENTS: f64 = 10.0;
/// Of a longer list, so many values are looked at. Each order of joins asks again.
const LIST_SAMPLE: usize = 32;

/// No estimate is zero, so that they can be divided by.
const LEAST_SHARE: f64 = 1e-12;

/// The lower and the upper bound of a column, each with whether it is inclusive.
type Ends<'s> = [Option<(&'s Scalar, bool)>; 2];

/// The rows that a condition chooses among.
pub(super) struct Among<'a> {
    pub slots: &'a Range<Slot>,
    pub rows: f64,
}

impl Planner<'_> {
    /// The share of a relation's `rows` that meet all conditions.
    pub(super) fn selectivity(
        &self,
        conditions: &[Arc<Value>],
        relation: &Relation,
        rows: f64,
    ) -> f64 {
        let mut terms = conditions
            .iter()
            .filter(|it| !it.is_counted && it.reads_any(&relation.slots))
            .map(|it| &it.scalar);
        self.share_of_all(
            &mut terms,
            &Among {
                slots: &relation.slots,
                rows,
            },
        )
        .clamp(LEAST_SHARE, 1.0)
    }

    /// Terms count as independent, but for the bounds of one column.
    pub(super) fn share_of_all(
        &self,
        terms: &mut dyn Iterator<Item = &Scalar>,
        among: &Among<'_>,
    ) -> f64 {
        let mut bounds: BTreeMap<Slot, Ends<'_>> = BTreeMap::new();
        let mut share = 1.0;
        for term in terms {
            match (compared(term, among), term) {
                (Some((slot, side @ (Comparison::Gt | Comparison::GtEq), low)), _) => {
                    bounds.entry(slot).or_default()[0] = Some((low, side == Comparison::GtEq))
                }
                (Some((slot, side @ (Comparison::Lt | Comparison::LtEq), high)), _) => {
                    bounds.entry(slot).or_default()[1] = Some((high, side == Comparison::LtEq))
                }
                (Some((slot, Comparison::Eq, other)), _) => {
                    share *= self.equal_share(slot, other, among)
                }
                (Some((slot, Comparison::NotEq, other)), _) => {
                    share *= (1.0 - self.equal_share(slot, other, among)).max(RANGE_SHARE)
                }
                (
                    None,
                    Scalar::Between {
                        negated: false,
                        operand,
                        low,
                        high,
                        ..
                    },
                ) => match plain_column(operand) {
                    Some(slot) => {
                        bounds.insert(slot, [low, high].map(|it| Some((&**it, true))));
                    }
                    None => share *= RANGE_SHARE,
                },
                (None, other) => {
                    share *= self
                        .share(other, among)
                        .unwrap_or(UNKNOWN_SHARE)
                        .clamp(LEAST_SHARE, 1.0)
                }
            }
        }
        bounds.into_iter().fold(share, |share, (slot, ends)| {
            share
                * self
                    .column(slot)
                    .and_then(|column| column.range_share(ends, |it| self.known(it)))
                    .unwrap_or(if ends.iter().all(Option::is_some) {
                        RANGE_SHARE
                    } else {
                        UNKNOWN_SHARE
                    })
        })
    }

    fn share(&self, term: &Scalar, among: &Among<'_>) -> Option<f64> {
        let of = |term| self.share_of_all(&mut std::iter::once(term), among);
        let unless = |negated: bool, share: f64| if negated { 1.0 - share } else { share };
        Some(match term {
            Scalar::And(terms) => self.share_of_all(&mut terms.iter(), among),
            Scalar::Or(terms) => 1.0 - terms.iter().map(|it| 1.0 - of(it)).product::<f64>(),
            Scalar::Not(term) => 1.0 - of(term),
            Scalar::Column(slot) => self.column(*slot)?.equal_share(&Datum::Bool(true)),
            // What NOT IN of a row looks for. A search must not count on finding it early.
            Scalar::Is {
                truth: Truth::Null,
                negated: false,
                operand,
            } if matches!(
                **operand,
                Scalar::And(_) | Scalar::Or(_) | Scalar::Compare { .. }
            ) =>
            {
                LEAST_SHARE
            }
            Scalar::Is {
                truth: Truth::Null,
                negated,
                operand,
            } => unless(*negated, self.column(plain_column(operand)?)?.null_share),
            Scalar::Is {
                truth,
                negated,
                operand,
            } => {
                let is_true = *truth == Truth::True;
                let share = match **operand {
                    Scalar::Column(slot) => self.column(slot)?.equal_share(&Datum::Bool(is_true)),
                    _ => unless(!is_true, of(operand)),
                };
                unless(*negated, share)
            }
            Scalar::InList {
                negated,
                operand,
                list,
                ..
            } => {
                let slot = plain_column(operand)?;
                let sample = list.iter().step_by(list.len().div_ceil(LIST_SAMPLE).max(1));
                let scale = list.len() as f64 / sample.len().max(1) as f64;
                let share: f64 = sample.map(|it| self.equal_share(slot, it, among)).sum();
                unless(*negated, scale * share)
            }
            Scalar::Call {
                function,
                arguments,
                ..
            } if function.name == "op = any" => {
                self.elements(&arguments[1]) / self.distinct(plain_column(&arguments[0])?)?
            }
            Scalar::Like { negated, .. } => unless(*negated, PATTERN_SHARE),
            Scalar::Compare {
                comparison: Comparison::Eq,
                ..
            }
            | Scalar::Distinct {
                distinct: false, ..
            } => 1.0 / among.rows.clamp(1.0, UNKNOWN_DISTINCT),
            _ => return None,
        })
    }

    fn equal_share(&self, slot: Slot, other: &Scalar, among: &Among<'_>) -> f64 {
        match (
            &self.made.origins[slot],
            self.column(slot),
            self.known(other),
        ) {
            (_, Some(column), Some(value)) => column.equal_share(&value),
            (Origin::Catalog(rows, column), _, Some(value)) => {
                rows.like(*column, &value).len().max(1) as f64 / rows.batch.num_rows().max(1) as f64
            }
            (Origin::Computed, _, Some(_)) => 1.0 / among.rows.clamp(1.0, UNKNOWN_DISTINCT),
            (_, column, _) => {
                let theirs = plain_column(other)
                    .and_then(|it| self.distinct(it))
                    .unwrap_or(1.0);
                column.map_or(1.0, |it| 1.0 - it.null_share)
                    / self.distinct(slot).unwrap_or(among.rows).max(theirs)
            }
        }
    }

    /// How many combinations of these slots are among so many rows that meet the conditions.
    pub(super) fn groups(
        &self,
        keys: &[Slot],
        rows: f64,
        conditions: &[Arc<Value>],
        own: &Range<Slot>,
    ) -> f64 {
        let is_fixed = |key: Slot| {
            conditions
                .iter()
                .any(|it| it.fixes(own).is_some_and(|(slot, _)| slot == key))
        };
        // The columns of one table have no more combinations than it has rows.
        let mut by_table: BTreeMap<Slot, f64> = BTreeMap::new();
        for key in keys.iter().filter(|key| !is_fixed(**key)) {
            let (table, most) = match &self.made.origins[*key] {
                Origin::Table(statistics, position) => (key - position, statistics.rows.max(1.0)),
                _ => (*key, f64::INFINITY),
            };
            let combinations = by_table.entry(table).or_insert(1.0);
            *combinations =
                most.min(*combinations * self.distinct(*key).unwrap_or(UNKNOWN_DISTINCT));
        }
        by_table.values().product::<f64>().min(rows)
    }

    /// How many values a key of an order has among the rows that meet the conditions.
    pub(super) fn sorted_values(
        &self,
        key: Slot,
        relation: &Relation,
        conditions: &[Arc<Value>],
    ) -> f64 {
        let fixes = |it: &Arc<Value>| {
            it.fixes(&relation.slots)
                .is_some_and(|(slot, _)| slot == key)
        };
        match &relation.kind {
            _ if conditions.iter().any(fixes) => 1.0,
            Kind::Join(join) if join.conditions.iter().any(fixes) => 1.0,
            _ if self.made.sorted.contains_key(&key) => UNKNOWN_DISTINCT,
            _ => self.distinct(key).unwrap_or(1.0),
        }
    }

    pub(super) fn distinct(&self, slot: Slot) -> Option<f64> {
        let distinct = match &self.made.origins[slot] {
            Origin::Catalog(rows, column) => rows.index(*column).len() as f64,
            Origin::Number(rows) => *rows,
            _ => self.column(slot)?.distinct,
        };
        Some(distinct.max(1.0))
    }

    /// How many rows of its table have each value of a column.
    pub(in crate::rows) fn rows_per_value(&self, slot: Slot) -> Option<f64> {
        match &self.made.origins[slot] {
            Origin::Table(statistics, _) => Some(statistics.rows / self.distinct(slot)?),
            _ => None,
        }
    }

    /// Of an array or a series.
    pub(super) fn elements(&self, set: &Scalar) -> f64 {
        let count = || match set {
            Scalar::Call {
                function,
                arguments,
                ..
            } if function.name == series::NAME => {
                let number = |at: usize| {
                    arguments
                        .get(at)
                        .map_or(Some(1.0), |it| Some(self.known(it)?.as_i64()? as f64))
                };
                Some((number(1)? - number(0)?) / number(2)? + 1.0).filter(|it| it.is_finite())
            }
            _ => match self.known(set)? {
                Datum::Array(array) => Some(array.elements.len() as f64),
                _ => None,
            },
        };
        count().unwrap_or(UNKNOWN_ELEMENTS).max(1.0)
    }

    pub(super) fn column(&self, slot: Slot) -> Option<&ColumnStatistics> {
        match &self.made.origins[slot] {
            Origin::Table(statistics, position) => statistics.columns.get(*position)?.as_ref(),
            _ => None,
        }
    }

    /// The value in the execution that is planned for.
    pub(super) fn known(&self, scalar: &Scalar) -> Option<Datum> {
        let is_known =
            scalar.is_row_independent() && !scalar.is_volatile() && !scalar.may_take_long();
        is_known
            .then(|| scalar.eval(&[], self.params, self.ctx).ok())
            .flatten()
    }
}

/// `slot comparison other`, whichever way round it is written.
fn compared<'s>(term: &'s Scalar, among: &Among<'_>) -> Option<(Slot, Comparison, &'s Scalar)> {
    let Scalar::Compare {
        comparison,
        left,
        right,
        ..
    } = term
    else {
        return None;
    };
    let own = |side: &Scalar| {
        plain_column(side.ordered_value().0).filter(|slot| among.slots.contains(slot))
    };
    own(left)
        .map(|slot| (slot, *comparison, &**right))
        .or_else(|| Some((own(right)?, comparison.flipped(), &**left)))
}
