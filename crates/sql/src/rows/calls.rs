//! Where a plan makes calls that may have to wait, or must not be repeated (decision 93).
//!
//! An attempt cannot wait, and may run again. So the nodes that have such a call, and those above them, are *pulled*: each is asked for
//! one row after the other, and may wait for it (`run::pull`). What lies below or beside them is a *subtree*, which attempts run.
//!
//! ```text
//! Limit                            pulled
//!   Loop                           pulled
//!     Filter: check(o.id)          pulled
//!       Scan: orders o             a subtree, read in growing batches
//!     Scan: customers c            a subtree, for each order
//! ```
//!
//! What runs once for an execution does not make its reader pulled: a subquery that reads no outer row, and the input of a hash
//! table. The attempt that first needs it ends, its rows are pulled and kept, and the next attempt finds them.

use super::plan::{Node, Operator, Output, Source, Step};
use super::value::{Slot, Subquery, Test, Value};
use crate::catalog::routines::Language;
use crate::direct::Scalar;
use crate::direct::access::List;
use crate::functions::{ScalarFunction, Volatility};
use crate::query::in_order::ONCE;
use crate::query::{locking_calls, subquery_calls};
use crate::routines::Evaluation;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Functions that wait and are left to DataFusion, beside those of change streams. It gives rows while later ones sleep.
const OF_BATCHES: [&str; 3] = ["pg_sleep", ONCE, subquery_calls::NAME];

/// The calls that act, as `crate::waiting` tells them apart: copies of an operand are one call.
pub type Sites = BTreeSet<usize>;

/// Of one plan.
pub struct Calls {
    /// By node.
    pub marks: Vec<Mark>,
    /// The pulled nodes that run once for an execution or a round, each with the most rows that are needed of it.
    pub once: BTreeMap<usize, (Node, usize)>,
    /// A LIMIT or EXISTS may spare calls that act.
    pub ends_early: bool,
    /// A reader may stop before the last row of a pulled WITH query, which other parts of the statement could not go on with.
    pub stops_in_common: bool,
}

#[derive(Clone, Default)]
pub struct Mark {
    pub is_pulled: bool,
    /// In its own expressions, or in their subqueries that run for each row.
    pub has_calls: bool,
    /// The slots that it and its inputs set, and that are read after it. Only of nodes whose rows may be gathered.
    pub given: Vec<Slot>,
}

/// Whether no attempt may call it: a volatile routine, `pg_notify`, or a built-in function that waits, as those of sequences, advisory
/// locks and sizes do.
pub fn acts(function: &ScalarFunction) -> bool {
    match &function.callee {
        Some(callee) => {
            function.volatility == Volatility::Volatile
                && matches!(callee.evaluation, Evaluation::Session)
                && !matches!(callee.routine.language, Language::Internal)
                && !locking_calls::is_one(callee)
        }
        None => {
            function.name == "pg_notify"
                || function.waits()
                    && !OF_BATCHES.contains(&function.name)
                    && !function.acts_on_streams()
        }
    }
}

pub fn has_acting_call(scalar: &Scalar) -> bool {
    scalar.any(&mut |part| matches!(part, Scalar::Call { function, .. } if acts(function)))
}

/// The most rows of a subquery that its test looks at.
pub fn rows_needed(test: &Test) -> usize {
    match test {
        Test::Exists => 1,
        Test::Single => 2,
        Test::Quantified { .. } => usize::MAX,
    }
}

impl Calls {
    /// `None` unless each of the `written` calls is in just one node, and all calls are where a row can wait for them. `may_stop`: the
    /// reader may stop before the last row.
    pub fn of(root: &Node, nodes: usize, written: Sites, may_stop: bool) -> Option<Calls> {
        let mut search = Search {
            calls: Calls {
                marks: vec![Mark::default(); nodes],
                once: BTreeMap::new(),
                ends_early: false,
                stops_in_common: false,
            },
            acts: !written.is_empty(),
            unplaced: written,
            placed: 0,
            seen: BTreeSet::new(),
        };
        let is_repeated = false;
        search.node(
            root,
            Place {
                may_stop,
                is_repeated,
            },
        )?;
        search.note_given(root);
        search.unplaced.is_empty().then_some(search.calls)
    }

    pub fn is_pulled(&self, node: &Node) -> bool {
        self.marks[node.id].is_pulled
    }
}

#[derive(Clone, Copy)]
struct Place {
    /// Its reader may stop before the last row.
    may_stop: bool,
    /// It is in a subquery that runs for each row, or in a recursion.
    is_repeated: bool,
}

struct Search {
    calls: Calls,
    acts: bool,
    unplaced: Sites,
    /// How many calls that act it has come to, but for those of queries that run once.
    placed: usize,
    /// The first nodes of subqueries and WITH queries, which several nodes may have.
    seen: BTreeSet<usize>,
}

impl Search {
    /// Whether it is pulled.
    fn node(&mut self, node: &Node, place: Place) -> Option<bool> {
        super::with_stack(|| {
            let has_calls = self.own_calls(node, place)?;
            let is_pulled = self.inputs(node, place)? || has_calls;
            let mark = &mut self.calls.marks[node.id];
            (mark.is_pulled, mark.has_calls) = (is_pulled, has_calls);
            if is_pulled {
                self.note_given(node);
                inputs_of(node).for_each(|input| self.note_given(input));
            }
            Some(is_pulled)
        })
    }

    fn output(&mut self, output: &Output, place: Place) -> Option<bool> {
        if !self.seen.insert(output.node.id) {
            return Some(self.calls.is_pulled(&output.node));
        }
        let (placed, is_pulled) = (self.placed, self.node(&output.node, place));
        if !place.is_repeated {
            self.placed = placed;
        }
        is_pulled
    }

    /// Attempts run scans, groupings and hash tables. They replay the calls that come before the first row (`routines::replay`).
    fn own_calls(&mut self, node: &Node, place: Place) -> Option<bool> {
        let before_rows = |scalars: &[Scalar]| {
            require(!scalars.iter().any(has_acting_call))?;
            Some(scalars.iter().any(Scalar::waits))
        };
        match &node.operator {
            Operator::Scan(scan) => self.bounds(scan.bounds.iter().map(|it| &**it), place),
            Operator::Nearest(nearest) => self.bounds([&*nearest.query], place),
            Operator::Catalog { probe, .. } => match probe {
                Some((_, List::Values(values))) => before_rows(values),
                Some((_, List::Array(array))) => before_rows(std::slice::from_ref(array)),
                None => Some(false),
            },
            Operator::Source(Source::Values(rows, _)) => rows
                .iter()
                .try_fold(false, |any, row| Some(self.values(row, place)? || any)),
            Operator::Step(Step::Hash { keys, probes, .. }, _) => {
                require(!before_rows(keys)?)?;
                before_rows(probes)
            }
            Operator::Step(Step::Limit(limit), _) => {
                let counts = Vec::from_iter(limit.skip.iter().chain(&limit.fetch).cloned());
                let inputs = limit.inputs.iter().map(|(_, it)| &**it);
                Some(self.values(inputs, place)? | before_rows(&counts)?)
            }
            Operator::Step(step, _) => {
                let has_calls = self.values(step.values(), place)?;
                require(!has_calls || !step.takes_all_rows()).map(|()| has_calls)
            }
            Operator::Source(_) | Operator::Loop { .. } | Operator::Union(..) => Some(false),
        }
    }

    fn bounds<'v>(
        &mut self,
        values: impl IntoIterator<Item = &'v Value>,
        place: Place,
    ) -> Option<bool> {
        let mut has_calls = false;
        for value in values {
            let is_pulled = |(_, it): (&Test, &Output), calls: &Calls| {
                !it.reads.is_empty() && calls.is_pulled(&it.node)
            };
            has_calls |= self.values([value], place)?;
            require(!value.acts)?;
            // Its calls would all be replayed, however many they are.
            require(!self.acts || !value.queries().any(|it| is_pulled(it, &self.calls)))?;
        }
        Some(has_calls)
    }

    /// Those that are evaluated together for a row, and so may have copies of one call.
    fn values<'v>(
        &mut self,
        values: impl IntoIterator<Item = &'v Value>,
        place: Place,
    ) -> Option<bool> {
        let (mut has_calls, mut sites) = (false, Sites::new());
        for value in values {
            for scalar in value.scalars() {
                has_calls |= scalar.waits();
                add_sites(scalar, &mut sites);
            }
            for subquery in &value.subqueries {
                has_calls |= self.subquery(subquery, place)?;
            }
        }
        require(sites.iter().all(|site| self.unplaced.remove(site)))?;
        self.placed += sites.len();
        self.calls.ends_early |= place.may_stop && !sites.is_empty();
        Some(has_calls || !sites.is_empty())
    }

    /// Whether it is pulled for each row.
    fn subquery(&mut self, subquery: &Subquery, place: Place) -> Option<bool> {
        let Some((test, query)) = subquery.query() else {
            return Some(false);
        };
        let (is_repeated, is_test) = (!query.reads.is_empty(), matches!(test, Test::Exists));
        let place = Place {
            may_stop: is_test || is_repeated && place.may_stop,
            is_repeated,
        };
        let is_pulled = self.output(query, place)?;
        if is_pulled && !is_repeated {
            self.note_once(&query.node, rows_needed(test));
        }
        Some(is_pulled && is_repeated)
    }

    /// Whether one of them is pulled.
    fn inputs(&mut self, node: &Node, place: Place) -> Option<bool> {
        match &node.operator {
            Operator::Step(step, input) => self.input(step, input, place),
            Operator::Source(Source::Common(output, ..)) => {
                let is_repeated = false;
                let is_pulled = self.output(
                    output,
                    Place {
                        is_repeated,
                        ..place
                    },
                )?;
                self.calls.stops_in_common |= is_pulled && place.may_stop;
                Some(is_pulled)
            }
            Operator::Source(Source::Recursion { start, step, .. }) => {
                let is_repeated = true;
                let in_rounds = Place {
                    is_repeated,
                    ..place
                };
                // It may be endless, and attempts make all rows of a WITH query. After a call that acts they could not give up.
                Some(self.output(start, place)? | self.output(step, in_rounds)? | self.acts)
            }
            _ => inputs_of(node).try_fold(false, |any, it| Some(self.node(it, place)? || any)),
        }
    }

    fn input(&mut self, step: &Step, input: &Node, place: Place) -> Option<bool> {
        let is_hashed = matches!(step, Step::Hash { .. });
        let may_stop = match step {
            Step::Limit(limit) => place.may_stop || limit.fetch.is_some(),
            Step::While(_) => true,
            _ => place.may_stop && !is_hashed && !step.takes_all_rows(),
        };
        let before = self.placed;
        let is_pulled = self.node(input, Place { may_stop, ..place })?;
        match step {
            _ if !is_pulled => Some(false),
            // PostgreSQL would make its calls again in each run.
            Step::Hash { .. } if place.is_repeated && self.placed > before => None,
            // Its input needs the working table, which an attempt takes with it when it ends.
            Step::Hash { round: Some(_), .. } if !self.acts => None,
            Step::Hash { .. } => {
                self.note_once(input, usize::MAX);
                Some(false)
            }
            // The search below it reads what it sets.
            Step::Bound { .. } => None,
            // These were chosen because they give their first rows early.
            Step::Sort { presorted: 1.., .. }
            | Step::Group {
                sorted_by: Some(_), ..
            }
            | Step::Window {
                is_presorted: true, ..
            } if place.may_stop => None,
            _ => Some(true),
        }
    }

    fn note_once(&mut self, node: &Node, rows: usize) {
        (self.calls.once.entry(node.id)).or_insert_with(|| (node.clone(), rows));
    }

    fn note_given(&mut self, top: &Node) {
        let (mut set, mut left) = (BTreeSet::<Slot>::new(), vec![top]);
        while let Some(node) = left.pop() {
            match &node.operator {
                Operator::Scan(_) | Operator::Nearest(_) | Operator::Catalog { .. } => {
                    set.extend(&node.slots)
                }
                Operator::Source(source) => {
                    set.extend(source.columns());
                    continue;
                }
                Operator::Step(step, _) => set.extend(step.results()),
                Operator::Loop { .. } => {}
                Operator::Union(_, columns) => set.extend(columns),
            }
            left.extend(inputs_of(node));
        }
        let needed = top.needed.iter().copied();
        self.calls.marks[top.id].given = needed.filter(|it| set.remove(it)).collect();
    }
}

pub(super) fn inputs_of(node: &Node) -> std::vec::IntoIter<&Node> {
    let inputs: Vec<&Node> = match &node.operator {
        Operator::Step(_, input) => vec![input],
        Operator::Loop { outer, inner, .. } => vec![outer, inner],
        Operator::Union(parts, _) => parts.iter().map(|(part, _)| part).collect(),
        Operator::Source(Source::Recursion { start, step, .. }) => vec![&start.node, &step.node],
        _ => Vec::new(),
    };
    inputs.into_iter()
}

fn add_sites(scalar: &Scalar, sites: &mut Sites) {
    scalar.any(&mut |part| {
        if let Scalar::Call { function, .. } = part
            && acts(function)
        {
            sites.insert(Arc::as_ptr(function).addr());
        }
        false
    });
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}
