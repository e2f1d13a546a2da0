//! Windows that need only the first rows of their input: under a LIMIT, or under a *run condition*.
//!
//! Within a partition `row_number`, `rank` and `dense_rank` never fall. So where there is only one partition, no row can meet
//! `number <= 10` once one has failed it.

use super::Demand;
use super::steps::UNKNOWN_LIMIT;
use crate::direct::Scalar;
use crate::functions::comparison::Comparison;
use crate::rows::cost::{self, Estimate};
use crate::rows::plan::{Node, Order, Reach, Step, Window, WindowFunction};
use crate::rows::planner::Planner;
use crate::rows::relation::{Kind, Relation};
use crate::rows::value::{Conditions, Value};
use std::sync::Arc;

/// `number < last`, or `number <= last`.
pub(super) struct RunCondition<'r> {
    /// That of the number.
    window: &'r Window,
    comparison: Comparison,
    last: Scalar,
}

/// Those that follow from the conditions `above` the `relation` of a window, and what is left to test. Its input meets those `below`.
pub(super) fn run_conditions<'r>(
    relation: &'r Relation,
    window: &Window,
    below: &[Arc<Value>],
    mut above: Conditions,
) -> (Vec<RunCondition<'r>>, Conditions) {
    let (own, mut found) = (&relation.slots, Vec::new());
    let is_fixed = |key: &Order| {
        let mut fixed = below.iter().filter_map(|it| it.fixes(own));
        fixed.any(|(slot, _)| slot == key.slot)
    };
    if relation.acts || !window.order[..window.partition_keys].iter().all(is_fixed) {
        return (found, above);
    }
    above.retain(|condition| {
        let bound = upper_bound(&condition.scalar).filter(|_| condition.subqueries.is_empty());
        let Some((sides, written)) = bound else {
            return true;
        };
        let before = found.len();
        found.extend(sides.into_iter().find_map(|(number, last)| {
            let mut reads = Vec::new();
            last.collect_columns(&mut reads);
            let is_same = !last.is_volatile() && !reads.iter().any(|slot| own.contains(slot));
            Some(RunCondition {
                window: rising(relation, window, number).filter(|_| is_same)?,
                comparison: written.unwrap_or(Comparison::LtEq),
                last: last.clone(),
            })
        }));
        found.len() == before || written.is_none()
    });
    (found, above)
}

impl Planner<'_> {
    /// The rows of a window up to the first that fails one of the `ends`.
    pub(super) fn windowed_while(
        &mut self,
        window: &Arc<Window>,
        input: &Relation,
        conditions: &[Arc<Value>],
        ends: Vec<RunCondition<'_>>,
        demand: Demand<'_>,
    ) -> Option<Node> {
        let whole = self.best(input, conditions, demand.all_rows())?;
        let all = whole.estimate.rows;
        let passing = ends.iter().map(|end| {
            let last = self.known(&end.last).and_then(|it| it.as_i64());
            let last = last.map_or(UNKNOWN_LIMIT as f64, |it| it.max(1) as f64);
            let peers = self.alike(&window.order, all, input, conditions);
            match end.window.function {
                WindowFunction::Rank => last.max(peers),
                WindowFunction::DenseRank => last * peers,
                _ => last,
            }
        });
        let passing = passing.fold(f64::INFINITY, f64::min);
        let rows = demand.rows.min(passing + 1.0);
        let mut node =
            self.windowed(window, whole, input, conditions, Demand { rows, ..demand })?;
        node.pair_work = self.pair_work_over(window, all, input);
        if ends.is_empty() {
            return Some(node);
        }
        let estimate = Estimate {
            rows: all.min(passing),
            rest: node.estimate.until(passing + 1.0) - node.estimate.start,
            ..node.estimate
        };
        let tests = ends.into_iter().map(RunCondition::into_value);
        Some(node.then(Step::While(tests.collect()), estimate))
    }

    /// Over all rows, which `node` gives, or over as many as it takes of an input that has the window's order.
    fn windowed(
        &mut self,
        window: &Arc<Window>,
        node: Node,
        input: &Relation,
        conditions: &[Arc<Value>],
        demand: Demand<'_>,
    ) -> Option<Node> {
        let over = |node: Node, estimate, is_presorted| {
            let window = Arc::clone(window);
            node.then(
                Step::Window {
                    window,
                    is_presorted,
                },
                estimate,
            )
            .providing(input)
        };
        let all = node.estimate;
        let whole = over(node, all.each(cost::KEEP).blocking(all.rows), false);
        if demand.rows >= all.rows {
            return Some(whole);
        }
        let alike = |keys: &[Order]| self.alike(keys, all.rows, input, conditions);
        let ahead = match window.reach() {
            Reach::Rows(rows) => {
                alike(&window.order[..window.partition_keys]).min(rows.max(0) as f64)
            }
            Reach::Peers => alike(&window.order),
        };
        let first = Demand {
            rows: demand.rows + ahead,
            order: &window.order,
            ..demand
        };
        if first.rows >= all.rows {
            return Some(whole);
        }
        // A sort tries its input in several ways, which would multiply in windows above each other.
        let sorted = match first.order.is_empty() || has_window(input) {
            true => self.best(input, conditions, first),
            false => self.sorted(input, conditions, first),
        };
        let presorted = sorted.map(|node| {
            let taken = node.estimate.each(cost::KEEP);
            over(
                node,
                Estimate {
                    start: taken.until(ahead),
                    ..taken
                },
                true,
            )
        });
        demand.cheapest([Some(whole), presorted])
    }

    /// How many of so many rows are equal in these keys.
    fn alike(&self, keys: &[Order], rows: f64, input: &Relation, conditions: &[Arc<Value>]) -> f64 {
        let keys = Vec::from_iter(keys.iter().map(|key| key.slot));
        rows / self.groups(&keys, rows, conditions, &input.slots).max(1.0)
    }
}

impl RunCondition<'_> {
    fn into_value(self) -> Arc<Value> {
        let test = Scalar::Compare {
            comparison: self.comparison,
            blank_padded: false,
            left: Box::new(Scalar::Column(self.window.slot)),
            right: Box::new(self.last),
        };
        Arc::new(Value::new(test, Vec::new()))
    }
}

/// Pairs of which the first is at most the second.
type Ascending<'s> = Vec<(&'s Scalar, &'s Scalar)>;

/// What follows from a condition, and their comparison if it says no more than that.
fn upper_bound(condition: &Scalar) -> Option<(Ascending<'_>, Option<Comparison>)> {
    use Comparison as C;
    match condition {
        Scalar::Compare {
            comparison,
            left,
            right,
            ..
        } => {
            let (left, right) = (&**left, &**right);
            match comparison {
                C::Lt | C::LtEq => Some((vec![(left, right)], Some(*comparison))),
                C::Gt | C::GtEq => Some((vec![(right, left)], Some(comparison.flipped()))),
                C::Eq => Some((vec![(left, right), (right, left)], None)),
                C::NotEq => None,
            }
        }
        Scalar::Between {
            negated: false,
            operand,
            high,
            ..
        } => Some((vec![(&**operand, &**high)], None)),
        _ => None,
    }
}

/// The window whose value `number` is, if that never falls in a partition of `top`. Windows of one order keep that of their peers, too.
fn rising<'r>(relation: &'r Relation, top: &Window, number: &Scalar) -> Option<&'r Window> {
    use WindowFunction as F;
    match &relation.kind {
        Kind::Step(Step::Compute(_), input) => rising(input, top, number),
        Kind::Step(Step::Window { window, .. }, input)
            if window.order == top.order && window.partition_keys == top.partition_keys =>
        {
            let rises = matches!(window.function, F::RowNumber | F::Rank | F::DenseRank);
            match matches!(number, Scalar::Column(slot) if *slot == window.slot) {
                true => rises.then_some(&**window),
                false => rising(input, top, number),
            }
        }
        _ => None,
    }
}

fn has_window(relation: &Relation) -> bool {
    match &relation.kind {
        Kind::Step(step, input) => matches!(step, Step::Window { .. }) || has_window(input),
        _ => false,
    }
}
