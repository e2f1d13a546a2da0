//! Neighbouring inner joins, taken apart and joined anew: always the two parts next whose join has the fewest rows (Fegaras, "A new
//! heuristic for optimizing large queries", 1998).
//!
//! The columns of all inputs are numbered through, and conditions name them by those *numbers*.

use super::estimate::{Estimate, columns_of, has_any_call, renumbered};
use super::{Chooser, Plan, Term};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{JoinSide, JoinType, NullEquality, Result};
use datafusion::physical_expr::conjunction;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::projection::ProjectionExec;
use std::ops::Range;
use std::sync::Arc;

/// A join has *grown* if it gives so many times the rows of the largest table.
const GROWN_FACTOR: f64 = 2.0;

/// See the module. Conditions leave it as joins take them.
#[derive(Default)]
pub(super) struct Graph {
    /// With the numbers of their columns.
    inputs: Vec<(Plan, Range<usize>)>,
    equalities: Vec<[Key; 2]>,
    filters: Vec<Term>,
    /// The numbers of the result's columns.
    output: Vec<usize>,
}

/// A side of an equality, which reads one column.
struct Key {
    number: usize,
    term: Term,
}

/// Some of the inputs, joined.
struct Part {
    plan: Plan,
    estimate: Estimate,
    numbers: Vec<usize>,
}

impl Graph {
    /// `None`: no join that can be moved is at the top of the plan.
    pub fn of(plan: &Plan) -> Result<Option<Graph>> {
        let mut graph = Graph::default();
        graph.output = graph.take(plan)?;
        Ok((graph.inputs.len() > 1).then_some(graph))
    }

    /// Gives the numbers of the plan's columns.
    fn take(&mut self, plan: &Plan) -> Result<Vec<usize>> {
        let only = |all: Vec<usize>, kept: &[usize]| Vec::from_iter(kept.iter().map(|at| all[*at]));
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>()
            && let Some(kept) = passed_columns(projection)
        {
            return Ok(only(self.take(projection.input())?, &kept));
        }
        let Some(join) = plan
            .downcast_ref::<HashJoinExec>()
            .filter(|it| is_movable(it))
        else {
            let first = self.inputs.last().map_or(0, |it| it.1.end);
            let numbers = first..first + plan.schema().fields().len();
            self.inputs.push((Arc::clone(plan), numbers.clone()));
            return Ok(numbers.collect());
        };
        let (left, right) = (self.take(join.left())?, self.take(join.right())?);
        for (ours, theirs) in join.on() {
            self.equalities.push(
                [(ours, &left), (theirs, &right)].map(|(term, numbers)| Key {
                    number: numbers[columns_of(term)[0]],
                    term: Arc::clone(term),
                }),
            );
        }
        if let Some(filter) = join.filter() {
            let number = |at: usize| match &filter.column_indices()[at] {
                column if column.side == JoinSide::Left => left[column.index],
                column => right[column.index],
            };
            self.filters.push(renumbered(filter.expression(), number)?);
        }
        let all = [left, right].concat();
        Ok(match &join.projection {
            Some(kept) => only(all, kept),
            None => all,
        })
    }

    /// `None`: an input or a join has no estimate.
    pub fn joined(mut self, chooser: &Chooser) -> Result<Option<(Plan, Estimate)>> {
        let mut parts = Vec::new();
        for (input, numbers) in std::mem::take(&mut self.inputs) {
            let (plan, Some(estimate)) = chooser.visit(input)? else {
                return Ok(None);
            };
            let numbers = numbers.collect();
            parts.push(Part {
                plan,
                estimate: chooser.side(estimate),
                numbers,
            });
        }
        while parts.len() > 1 {
            let Some((first, second)) = self.best_pair(&parts, chooser)? else {
                return Ok(None);
            };
            let mut sides = [parts.remove(second), parts.remove(first)];
            let on = self.keys(&sides[0], &sides[1])?;
            if chooser.builds_right(sides.each_ref().map(|it| (&it.plan, &it.estimate)), &on) {
                sides.reverse();
            }
            let mut joined = self.join(sides, chooser)?;
            if !parts.is_empty() {
                joined.estimate = chooser.side(joined.estimate);
            }
            parts.push(joined);
        }
        assert!(
            self.equalities.is_empty() && self.filters.is_empty(),
            "a join has lost a condition"
        );
        Ok(parts.pop().map(|it| (it.plan, it.estimate)))
    }

    /// Their places, ascending. `None`: a pair has no estimate, and might be the best.
    ///
    /// A part that has grown takes the others one by one. Of two such parts one would be built whole, also under a LIMIT.
    fn best_pair(&self, parts: &[Part], chooser: &Chooser) -> Result<Option<(usize, usize)>> {
        let largest = parts
            .iter()
            .map(|it| it.estimate.table_rows)
            .fold(1.0, f64::max);
        let grown = parts
            .iter()
            .position(|it| it.estimate.rows > GROWN_FACTOR * largest);
        let (mut best, mut fewest) = (None, f64::INFINITY);
        for equality in &self.equalities {
            let [a, b] = equality.each_ref().map(|key| {
                let place = parts.iter().position(|it| it.numbers.contains(&key.number));
                place.expect("parts keep the columns of open conditions")
            });
            let (left, right) = (&parts[a], &parts[b]);
            let joined =
                left.estimate
                    .joined(&right.estimate, &self.keys(left, right)?, JoinType::Inner);
            let Some(joined) = joined else {
                return Ok(None);
            };
            let rows = chooser.feedback.corrected(joined.scans, joined.rows);
            let grows_apart =
                rows > GROWN_FACTOR * largest && grown.is_some_and(|it| it != a && it != b);
            if rows < fewest && !grows_apart {
                (best, fewest) = (Some((a.min(b), a.max(b))), rows);
            }
        }
        Ok(best)
    }

    /// All equalities between two parts.
    fn keys(&self, left: &Part, right: &Part) -> Result<Vec<(Term, Term)>> {
        let mut keys = Vec::new();
        for (ours, theirs) in self.equalities.iter().flat_map(|[a, b]| [(a, b), (b, a)]) {
            let places =
                place(&left.numbers, ours.number).zip(place(&right.numbers, theirs.number));
            if let Some((here, there)) = places {
                keys.push((
                    renumbered(&ours.term, |_| here)?,
                    renumbered(&theirs.term, |_| there)?,
                ));
            }
        }
        Ok(keys)
    }

    fn join(&mut self, [build, probe]: [Part; 2], chooser: &Chooser) -> Result<Part> {
        let on = self.keys(&build, &probe)?;
        let estimate = build.estimate.joined(&probe.estimate, &on, JoinType::Inner);
        let estimate = estimate.expect("the pair was chosen by its estimate");
        let all = [&build.numbers[..], &probe.numbers].concat();
        self.equalities
            .retain(|keys| !keys.iter().all(|it| all.contains(&it.number)));
        let is_ready = |term: &mut Term| columns_of(term).iter().all(|it| all.contains(it));
        let terms = Vec::from_iter(self.filters.extract_if(.., is_ready));
        let filter = (!terms.is_empty()).then(|| filter(&conjunction(terms), &build, &probe));
        let numbers = self.still_needed(&all);
        let kept = Vec::from_iter(numbers.iter().filter_map(|it| place(&all, *it)));
        let (estimate, mode) = (
            estimate.only(&kept),
            chooser.mode((&build.plan, &build.estimate)),
        );
        let plan = Arc::new(HashJoinExec::try_new(
            build.plan,
            probe.plan,
            on,
            filter.transpose()?,
            &JoinType::Inner,
            Some(kept),
            mode,
            NullEquality::NullEqualsNothing,
            false,
        )?);
        Ok(Part {
            plan,
            estimate,
            numbers,
        })
    }

    /// After the last join those are the result's, in its order.
    fn still_needed(&self, numbers: &[usize]) -> Vec<usize> {
        let mut needed = self.output.clone();
        let keys = self.equalities.iter().flatten().map(|it| it.number);
        for number in keys.chain(self.filters.iter().flat_map(columns_of)) {
            if !needed.contains(&number) {
                needed.push(number);
            }
        }
        needed.retain(|it| numbers.contains(it));
        needed
    }
}

fn place(numbers: &[usize], number: usize) -> Option<usize> {
    numbers.iter().position(|it| *it == number)
}

fn is_movable(join: &HashJoinExec) -> bool {
    let mut keys = join.on().iter().flat_map(|(ours, theirs)| [ours, theirs]);
    *join.join_type() == JoinType::Inner
        && join.null_equality() == NullEquality::NullEqualsNothing
        && join.fetch().is_none()
        && keys.all(|it| !has_any_call(it) && columns_of(it).len() == 1)
        && join
            .filter()
            .is_none_or(|it| !has_any_call(it.expression()))
}

/// Their places in the input, if the step neither computes nor renames.
fn passed_columns(projection: &ProjectionExec) -> Option<Vec<usize>> {
    let (own, input) = (projection.schema(), projection.input().schema());
    let items = projection.expr().iter().zip(own.fields());
    let passed = items.map(|(item, field)| {
        let at = item.expr.downcast_ref::<Column>()?.index();
        (input.fields()[at] == *field).then_some(at)
    });
    passed.collect()
}

fn filter(condition: &Term, left: &Part, right: &Part) -> Result<JoinFilter> {
    let (mut numbers, mut columns, mut fields) = (Vec::new(), Vec::new(), Vec::new());
    for (part, side) in [(left, JoinSide::Left), (right, JoinSide::Right)] {
        for number in columns_of(condition) {
            if let Some(index) = place(&part.numbers, number) {
                numbers.push(number);
                columns.push(ColumnIndex { index, side });
                fields.push(part.plan.schema().field(index).clone());
            }
        }
    }
    let condition = renumbered(condition, |it| place(&numbers, it).expect("a side has it"))?;
    Ok(JoinFilter::new(
        condition,
        columns,
        Arc::new(Schema::new(fields)),
    ))
}
