//! Where a plan makes calls that must not be repeated (decision 50).
//!
//! An attempt cannot wait, and may run again. So steps that call routines or sequences are taken out of the attempts. A *stage* is a
//! chain of such steps, with the plain ones between them and the limits above them. An attempt that comes to it gathers its input
//! and ends. The stage then takes row after row through all its steps, and later attempts find its rows (`run::stages`).
//!
//! ```text
//! Limit                 ┐ second stage
//!   Compute: label(r)   ┘
//!     Sort
//!       Filter: r.ok
//!         Compute: r = check(o.id)   ─ first stage
//!           Loop: customers c, orders o
//! ```
//!
//! That makes the calls of an executor which hands on single rows, and in its order, provided that:
//!
//! - the stage runs once and reads no outer row;
//! - its rows reach a limit or another call only through a step that takes them all first;
//! - only one side of a join has calls, since the optimiser orders the sides.
//!
//! A call whose arguments are subqueries, in a query without FROM, has a stage whatever those do ([`of_lone_row`]).
//!
//! Other plans have no stages. If one of their calls [`acts`], they are refused.

use super::plan::{Node, Operator, Output, Source, Step};
use super::value::{Slot, Subquery, Test, Value, reads_any};
use crate::catalog::routines::Language;
use crate::direct::Scalar;
use crate::direct::access::List;
use crate::explain::Measured;
use crate::functions::{ScalarFunction, Volatility};
use crate::routines::Evaluation;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const OF_SEQUENCES: [&str; 4] = ["currval", "lastval", "nextval", "setval"];

/// By the node of their last step.
pub type Stages = BTreeMap<usize, Stage>;

/// The calls that act, as `crate::waiting` tells them apart: copies of an operand are one call.
pub type Sites = BTreeSet<usize>;

pub struct Stage {
    /// In the order in which a row passes them. Only the first has subqueries, which run while the input is gathered.
    pub steps: Vec<Step>,
    pub input: Node,
    /// What is kept of each row before the steps, and after them.
    pub taken: Vec<Slot>,
    pub given: Vec<Slot>,
    /// So many of `given`, the first ones, may differ among the rows that sets make of one row.
    pub varying: usize,
    /// The nodes that it stands for: each with the number of steps that a row has passed when the node gives it, and in a
    /// LATERAL query also with the number before that.
    nodes: Vec<(usize, usize, Option<usize>)>,
}

/// Whether it is a volatile function that only a stage can call.
pub fn acts(function: &ScalarFunction) -> bool {
    function.volatility == Volatility::Volatile
        && match &function.callee {
            Some(callee) => {
                matches!(callee.evaluation, Evaluation::Session)
                    && !matches!(callee.routine.language, Language::Internal)
            }
            None => OF_SEQUENCES.contains(&function.name),
        }
}

pub fn sites_of(scalar: &Scalar) -> Sites {
    let mut sites = Sites::new();
    scalar.any(&mut |part| {
        if let Scalar::Call { function, .. } = part
            && acts(function)
        {
            sites.insert(Arc::as_ptr(function).addr());
        }
        false
    });
    sites
}

/// `None` unless they have all calls of the plan, and each of the `written` ones in just one step.
pub fn of(root: &Node, written: Sites) -> Option<Stages> {
    let mut search = Search {
        stages: Stages::new(),
        acts: !written.is_empty(),
        unplaced: written,
        common: BTreeMap::new(),
    };
    search.node(root, true)?;
    search.unplaced.is_empty().then_some(search.stages)
}

/// The one stage of `SELECT f((SELECT …), …)`, where each of the `written` calls takes all subqueries among its arguments. Those are
/// complete before any call, so until then the execution may replay, read settings and catalogs, and be given up as any other.
pub fn of_lone_row(root: &Node, written: &Sites) -> Option<Stages> {
    let stage = Stage::ending_at(root)?;
    let ([Step::Compute(values)] | [Step::Compute(values), Step::Limit(_)]) = &stage.steps[..]
    else {
        return None;
    };
    require(over_one_row(&stage.input)?.is_empty())?;
    let subqueries = Vec::from_iter(values.iter().flat_map(|(_, it)| &it.subqueries));
    let lacks_subquery = |part: &Scalar| {
        let reads = |it: &&Subquery| reads_any(part, &(it.slot..it.slot + 1));
        matches!(part, Scalar::Call { function, .. } if acts(function))
            && !subqueries.iter().all(reads)
    };
    let own = Sites::from_iter(values.iter().flat_map(|(_, it)| sites_of(&it.scalar)));
    require(!subqueries.is_empty() && own == *written)?;
    require(
        values
            .iter()
            .all(|(_, it)| !it.scalar.any(&mut |part| lacks_subquery(part))),
    )?;
    // A guard is tested in an attempt, where no call acts.
    let mut guards = subqueries
        .iter()
        .flat_map(|it| it.guards.iter().map(|(guard, _)| guard).chain(it.operand()));
    require(guards.all(|it| sites_of(it).is_empty()))?;
    Some(Stages::from([(root.id, stage)]))
}

/// Whether no join, union or set adds to the rows that the first stage has gathered.
pub fn bound_rows<'p>(stages: &'p Stages, mut node: &'p Node) -> bool {
    let mut left = stages.len();
    while left > 0 {
        node = match (stages.get(&node.id), &node.operator) {
            (Some(stage), _) if !stage.steps.iter().any(makes_rows) => {
                left -= 1;
                &stage.input
            }
            (None, Operator::Step(step, input)) if !makes_rows(step) => input,
            _ => return false,
        };
    }
    true
}

/// When a node and its inputs would make calls, if they handed on single rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Calls {
    Never,
    BeforeRows,
    AmongRows,
}

struct Search {
    stages: Stages,
    acts: bool,
    unplaced: Sites,
    /// WITH queries and subqueries that run once, by their nodes.
    common: BTreeMap<usize, Calls>,
}

impl Search {
    /// `is_once`: it runs once at most, and reads no outer row.
    fn node(&mut self, node: &Node, is_once: bool) -> Option<Calls> {
        super::with_stack(|| match Stage::ending_at(node) {
            Some(stage) if is_once => self.stage(node.id, stage),
            Some(_) => None,
            None => self.operator(node, is_once),
        })
    }

    fn stage(&mut self, id: usize, stage: Stage) -> Option<Calls> {
        for step in &stage.steps {
            let values = step.values();
            let sites = Sites::from_iter(values.iter().flat_map(|it| sites_of(&it.scalar)));
            require(sites.iter().all(|site| self.unplaced.remove(site)))?;
            let mut subqueries = values.iter().flat_map(|it| &it.subqueries);
            subqueries.try_for_each(|it| self.subquery(it))?;
        }
        // A limit behind a condition does not bound what is gathered. Calls that can be replayed do without that.
        let mut later = (stage.steps.iter()).skip_while(|it| matches!(it, Step::Compute(_)));
        let first_limit = later.position(|it| matches!(it, Step::Limit(_)));
        require(self.acts || first_limit.is_none_or(|at| at == 0))?;
        require(self.node(&stage.input, true)? < Calls::AmongRows)?;
        self.stages.insert(id, stage);
        Some(Calls::AmongRows)
    }

    fn operator(&mut self, node: &Node, is_once: bool) -> Option<Calls> {
        match &node.operator {
            Operator::Nearest(_) => None,
            Operator::Catalog { probe, .. } => {
                let calls = probe.iter().any(|(_, list)| match list {
                    List::Values(values) => values.iter().any(needs_stage),
                    List::Array(array) => needs_stage(array),
                });
                (!calls).then_some(Calls::Never)
            }
            Operator::Scan(scan) => self.plain_values(scan.bounds.iter().map(|it| &**it)),
            Operator::Source(source) => self.source(source),
            Operator::Step(step, input) => self.step(step, input, is_once),
            Operator::Loop { outer, inner, .. } => {
                let is_gate = over_one_row(outer)
                    .is_some_and(|steps| steps.iter().all(|it| matches!(it, Step::Filter(_))));
                match (
                    self.node(outer, is_once)?,
                    self.node(inner, is_once && is_gate)?,
                ) {
                    (Calls::Never, calls) | (calls, Calls::Never) => Some(calls),
                    _ => None,
                }
            }
            Operator::Union(parts, _) => parts.iter().try_fold(Calls::Never, |all, (part, _)| {
                Some(match self.node(part, is_once)? {
                    Calls::Never => all,
                    _ => Calls::AmongRows,
                })
            }),
        }
    }

    fn step(&mut self, step: &Step, input: &Node, is_once: bool) -> Option<Calls> {
        self.plain_values(step.values())?;
        let below = self.node(input, is_once || matches!(step, Step::Hash { .. }))?;
        match step {
            Step::Sort { presorted: 0, .. }
            | Step::Group {
                sorted_by: None, ..
            } => Some(below.min(Calls::BeforeRows)),
            Step::Limit(_) => (below < Calls::AmongRows && !step_calls(step)).then_some(below),
            Step::Hash { keys, probes, .. } => {
                (!keys.iter().chain(probes).any(needs_stage)).then_some(below)
            }
            _ => Some(below),
        }
    }

    fn source(&mut self, source: &Source) -> Option<Calls> {
        match source {
            Source::Values(rows, _) => self.plain_values(rows.iter().flatten()),
            Source::Returned(..) | Source::Working(..) => Some(Calls::Never),
            Source::Recursion { start, step, .. } => {
                self.plain_node(&start.node)?;
                self.plain_node(&step.node).map(|()| Calls::Never)
            }
            Source::Common(output, ..) => self.once(output),
        }
    }

    /// Of a query that runs once for all places that name it.
    fn once(&mut self, query: &Output) -> Option<Calls> {
        if let Some(known) = self.common.get(&query.node.id) {
            return Some(*known);
        }
        let calls = self.node(&query.node, true)?;
        self.common.insert(query.node.id, calls);
        Some(calls)
    }

    fn plain_values<'v>(&mut self, values: impl IntoIterator<Item = &'v Value>) -> Option<Calls> {
        for value in values {
            require(!needs_stage(&value.scalar))?;
            value
                .subqueries
                .iter()
                .try_for_each(|it| self.subquery(it))?;
        }
        Some(Calls::Never)
    }

    fn plain_node(&mut self, node: &Node) -> Option<()> {
        require(self.node(node, false)? == Calls::Never)
    }

    /// No draw passes: it would not take its turn among the calls.
    fn subquery(&mut self, subquery: &Subquery) -> Option<()> {
        let guards = subquery.guards.iter().map(|(guard, _)| guard);
        require(!guards.chain(subquery.operand()).any(needs_stage))?;
        match subquery.query()? {
            // It runs once and to its end. Only calls that act would have to wait for their turn.
            (Test::Single, query) if !self.acts && query.reads.is_empty() => {
                self.once(query).map(drop)
            }
            (_, query) => self.plain_node(&query.node),
        }
    }
}

impl Stage {
    /// Sets the counts of its nodes. `steps`: the rows that each has given, and its own time.
    pub fn measure(&self, input_rows: usize, steps: &[Measured], nodes: &mut [Measured]) {
        let mut below = &self.input;
        while let Operator::Step(step, input) = &below.operator
            && step.is_hidden()
            && nodes[below.id].loops == 0
        {
            below = input;
        }
        let mut nanos = nodes[below.id].nanos;
        let mut passed = vec![Measured::once(input_rows, nanos)];
        for step in steps {
            nanos += step.nanos;
            passed.push(Measured::once(step.rows as usize, nanos));
        }
        for (id, done, before) in &self.nodes {
            nodes[*id] = passed[*done];
            if let Some(outer) = before.map(|it| passed[it]) {
                nodes[*id].loops = outer.rows;
                nodes[*id].nanos -= outer.nanos;
            }
        }
    }

    fn ending_at(last: &Node) -> Option<Stage> {
        let (mut steps, mut node, mut lowest) = (Vec::new(), last, None);
        while let Some((own, input)) = link(node) {
            if own.iter().any(|it| step_calls(it)) {
                lowest = Some((steps.len() + own.len(), input));
            } else if steps.is_empty() && !matches!(own[..], [Step::Limit(_)]) {
                return None;
            }
            steps.extend(own);
            if steps.last().is_some_and(|it| has_subqueries(it)) {
                break;
            }
            node = input;
        }
        let (count, input) = lowest?;
        let steps = Vec::from_iter(steps[..count].iter().rev().map(|it| (*it).clone()));
        let mut taken = handed_on(input);
        let subqueries = steps[0].values().into_iter().flat_map(|it| &it.subqueries);
        taken.extend(subqueries.map(|it| it.slot));
        let mut of_sets = BTreeSet::<Slot>::new();
        for step in steps.iter().skip_while(|it| !makes_rows(it)) {
            of_sets.extend(step.results());
        }
        let mut given = handed_on(last);
        given.sort_by_key(|it| !of_sets.contains(it));
        Some(Stage {
            nodes: nodes_of(last, count),
            steps,
            input: input.clone(),
            taken,
            varying: given.partition_point(|it| of_sets.contains(it)),
            given,
        })
    }
}

/// See [`Stage::nodes`].
fn nodes_of(mut node: &Node, mut steps: usize) -> Vec<(usize, usize, Option<usize>)> {
    let mut nodes = Vec::new();
    while steps > 0
        && let Some((own, input)) = link(node)
    {
        let before = steps - own.len();
        nodes.push((node.id, steps, None));
        if let Operator::Loop { inner, .. } = &node.operator {
            let mut inner = &**inner;
            for done in (before..=steps).rev() {
                nodes.push((inner.id, done, Some(before)));
                if let Operator::Step(_, below) = &inner.operator {
                    inner = below;
                }
            }
        }
        (node, steps) = (input, before);
    }
    nodes
}

/// The steps of a node that a stage can have, the last one first, and their input. A LATERAL query without tables is such a node.
fn link(node: &Node) -> Option<(Vec<&Step>, &Node)> {
    match &node.operator {
        Operator::Step(step, input) => {
            let fits = match step {
                Step::Compute(_) | Step::Unnest { .. } => true,
                Step::Filter(_) => !has_subqueries(step),
                Step::Limit(it) => it.ties.is_none() && it.inputs.is_empty() && !step_calls(step),
                _ => false,
            };
            fits.then(|| (vec![step], &**input))
        }
        Operator::Loop {
            outer,
            inner,
            is_left,
        } => {
            let fits = |step: &&Step| match step {
                _ if has_subqueries(step) => false,
                Step::Filter(_) | Step::Unnest { .. } => !is_left,
                other => matches!(other, Step::Compute(_)),
            };
            Some((
                over_one_row(inner).filter(|it| it.iter().all(fits))?,
                &**outer,
            ))
        }
        _ => None,
    }
}

/// The steps of a query without FROM, the last one first.
fn over_one_row(mut node: &Node) -> Option<Vec<&Step>> {
    let mut steps = Vec::new();
    while let Operator::Step(step, input) = &node.operator {
        steps.push(step);
        node = input;
    }
    matches!(&node.operator, Operator::Source(Source::Values(rows, columns)) if rows.len() == 1 && columns.is_empty())
        .then_some(steps)
}

/// The slots that a node and its inputs set, and that are read after it.
fn handed_on(top: &Node) -> Vec<Slot> {
    let (mut set, mut left) = (BTreeSet::<Slot>::new(), vec![top]);
    while let Some(node) = left.pop() {
        match &node.operator {
            Operator::Scan(_) | Operator::Nearest(_) | Operator::Catalog { .. } => {
                set.extend(&node.slots)
            }
            Operator::Source(source) => set.extend(source.columns()),
            Operator::Step(step, input) => {
                set.extend(step.results());
                left.push(input);
            }
            Operator::Loop { outer, inner, .. } => left.extend([&**outer, &**inner]),
            Operator::Union(parts, columns) => {
                set.extend(columns);
                left.extend(parts.iter().map(|(part, _)| part));
            }
        }
    }
    top.needed
        .iter()
        .copied()
        .filter(|it| set.remove(it))
        .collect()
}

fn needs_stage(scalar: &Scalar) -> bool {
    scalar.waits() || !sites_of(scalar).is_empty()
}

fn step_calls(step: &Step) -> bool {
    match step {
        Step::Limit(limit) => limit.skip.iter().chain(&limit.fetch).any(needs_stage),
        _ => step.values().iter().any(|it| needs_stage(&it.scalar)),
    }
}

fn makes_rows(step: &Step) -> bool {
    matches!(step, Step::Unnest { .. })
}

fn has_subqueries(step: &Step) -> bool {
    step.values().iter().any(|it| !it.subqueries.is_empty())
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}
