//! A plan of the row executor: a tree of nodes, each of which sets its slots for one row after the other.

use super::cost::Estimate;
use super::value::{Computed, Conditions, Slot, Value};
use crate::catalog::locale::TextOrder;
use crate::direct::access::List;
use crate::direct::{AccessPath, Scalar};
use crate::functions::aggregates::RowAggregate;
use crate::query::common_rows;
use std::sync::Arc;
use syntax::FrameExclusion;
use types::Datum;

/// A finished plan and its columns.
pub struct Output {
    pub node: Node,
    pub columns: Vec<Slot>,
    /// The slots that it takes from outside.
    pub reads: Vec<Slot>,
    /// The result of a subquery or WITH query is kept while these slots have the same values, and at most for one round of a recursion
    /// whose working table it reads (`bind::rounds`). `None`: it runs each time.
    pub kept_for: Option<Vec<Slot>>,
    /// As its relation does.
    pub acts: bool,
    /// [`Node::all_pair_work`] of one run.
    pub pair_work: f64,
}

#[derive(Clone)]
pub struct Node {
    /// Its place among the states of an execution.
    pub id: usize,
    pub operator: Operator,
    pub estimate: Estimate,
    /// What DataFusion would take in one loop for pairs of rows that this node does not form: see `optimize::pairs`.
    pub pair_work: f64,
    /// The slots that it must provide. While the plan is made, all that it could; then those that are read.
    pub slots: Vec<Slot>,
    /// All slots that may be read after it.
    pub needed: Vec<Slot>,
}

#[derive(Clone)]
pub enum Operator {
    Scan(Box<Scan>),
    Nearest(Box<Nearest>),
    /// A virtual table, perhaps only the rows whose column has the hash of one of some values.
    Catalog {
        table: usize,
        first: Slot,
        probe: Option<(usize, List)>,
    },
    Source(Source),
    Step(Step, Box<Node>),
    /// The inner node runs for each row of the outer one. In a left join, its slots are NULL where it gives no row.
    Loop {
        outer: Box<Node>,
        inner: Box<Node>,
        is_left: bool,
    },
    Union(Vec<(Node, Vec<Slot>)>, Vec<Slot>),
}

#[derive(Clone)]
pub struct Scan {
    /// Its parameters are slots.
    pub path: AccessPath,
    /// Of the path, which is the whole table then, only the rows with these keys are read.
    pub row_keys: Option<List>,
    pub alias: Arc<str>,
    /// The slot of the table's first column.
    pub first: Slot,
    /// The conditions that the path stands for.
    pub bounds: Conditions,
    /// Entries in the first page.
    pub page_rows: usize,
    /// The index entries have all that is read.
    pub is_covered: bool,
}

/// The rows of a table that a vector index finds within the bound: see `optimize::nearest`.
#[derive(Clone)]
pub struct Nearest {
    /// Of the whole table, for executions that the index cannot serve.
    pub scan: Scan,
    /// Its place among the table's indexes.
    pub index: usize,
    pub dimensions: usize,
    pub query: Arc<Value>,
    pub radii: Vec<Radius>,
    /// Those of the [`Step::Bound`] above it.
    pub bound: Slot,
    pub limit: Limit,
}

/// A condition on the distance from `query`: `distance < limit`, or `from - distance > limit`. It bounds a search for the same query
/// that would not find enough rows.
#[derive(Clone)]
pub struct Radius {
    pub query: Scalar,
    pub from: Option<Scalar>,
    pub limit: Scalar,
}

/// Rows that come from no table.
#[derive(Clone)]
pub enum Source {
    Values(Arc<[Vec<Value>]>, Vec<Slot>),
    /// What an earlier part of the statement has returned.
    Returned(usize, Vec<Slot>),
    /// A query that runs once for all its readers: see [`Output::kept_for`]. Other parts of the statement know a WITH query by the key.
    Common(Arc<Output>, Vec<Slot>, Option<common_rows::Key>),
    Recursion {
        start: Arc<Output>,
        step: Arc<Output>,
        is_distinct: bool,
        columns: Vec<Slot>,
        /// The nodes whose results and hash tables hold for one round.
        kept: Vec<usize>,
    },
    /// The last round's rows of the recursion that has this first column.
    Working(Slot, Vec<Slot>),
}

/// What is done to the rows of one input.
#[derive(Clone)]
pub enum Step {
    Filter(Conditions),
    /// Ends at the first row that fails them, as all later ones would.
    While(Conditions),
    Compute(Computed),
    /// A row for each element of these arrays or series, side by side. `keeps_row`: one of NULLs if all are NULL.
    Unnest {
        sets: Computed,
        keeps_row: bool,
    },
    Limit(Limit),
    /// The first row for each combination of these slots.
    Distinct(Vec<Slot>),
    /// `sorted_by`: a key by which the input is sorted, so that groups are complete when it changes.
    Group {
        keys: Vec<Slot>,
        aggregates: Arc<[Aggregate]>,
        sorted_by: Option<Slot>,
    },
    GroupingSets(Arc<GroupingSets>),
    /// `limit`: only so many of the first rows will be taken. `presorted`: the input is sorted by so many of the keys.
    Sort {
        order: Vec<Order>,
        limit: Option<Limit>,
        presorted: usize,
    },
    /// Sets `bound` to the greatest `distance` that the limit would let through of the rows so far; NULL until they are enough.
    Bound {
        distance: Slot,
        bound: Slot,
        limit: Limit,
    },
    /// `is_presorted`: the input has the window's order, so each row goes on as soon as its value is known.
    Window {
        window: Arc<Window>,
        is_presorted: bool,
    },
    /// Keeps the input's rows for all loops; each gets those whose `keys` have the hash of its `probes`.
    Hash {
        keys: Vec<Scalar>,
        probes: Vec<Scalar>,
        /// The first loops read the input themselves, and may stop early. The rows are kept once that has taken as long as to keep them would.
        is_lazy: bool,
        /// The rows are kept for one round of the recursion that has this place in `Made::rounds`.
        round: Option<usize>,
        /// Slots from outside that the input reads, other than working tables. The rows are kept while those keep their values, and
        /// only once loops have read all of them with these values.
        outer: Vec<Slot>,
    },
}

#[derive(Clone)]
pub struct Limit {
    pub skip: Option<Scalar>,
    pub fetch: Option<Scalar>,
    /// It only ends where it would: a limit above it skips the rows.
    pub gives_skipped: bool,
    /// WITH TIES: further rows pass while they equal the last one in these slots.
    pub ties: Option<Vec<Slot>>,
    /// What is computed for those before the first row.
    pub inputs: Computed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Order {
    pub slot: Slot,
    pub ascending: bool,
    pub nulls_first: bool,
    pub texts: TextOrder,
}

#[derive(Clone)]
pub struct Aggregate {
    pub slot: Slot,
    /// For EXPLAIN.
    pub name: String,
    pub function: RowAggregate,
    pub filter: Option<Value>,
    /// What is computed for the rows that pass the filter.
    pub inputs: Computed,
    pub arguments: Vec<Slot>,
    pub order: Vec<Order>,
    pub is_distinct: bool,
}

/// Several groupings of the same rows.
pub struct GroupingSets {
    /// Of all sets: the slot in the input, and the one that shows it in the sets that have it.
    pub keys: Vec<(Slot, Slot)>,
    /// The places of each one's keys among those.
    pub sets: Vec<Vec<usize>>,
    pub aggregates: Vec<Aggregate>,
    /// Calls of GROUPING, with the places of their arguments.
    pub masks: Vec<(Slot, Vec<usize>)>,
}

/// One function over a window.
pub struct Window {
    pub slot: Slot,
    pub function: WindowFunction,
    pub arguments: Vec<Slot>,
    /// An aggregate takes only the rows in which this is true.
    pub filter: Option<Slot>,
    /// So many of the first keys make the partitions.
    pub partition_keys: usize,
    pub order: Vec<Order>,
    /// The frame's first and last row.
    pub frame: [FrameEnd; 2],
    pub exclusion: Option<FrameExclusion>,
    /// It numbers rows only to keep their order (`query::row_order`), so conditions pass it.
    pub gives_places: bool,
}

pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumulativeDistribution,
    /// `lag` with -1, `lead` with 1.
    Shift(i64),
    Tile,
    /// The two steps of `query::running_aggregates`.
    Gather,
    Deal,
    First,
    Last,
    Nth,
    Aggregate(RowAggregate),
}

pub enum FrameEnd {
    /// So many rows after the current one.
    Rows(i64),
    /// The first or last row of the group of rows that sort alike, so many groups after that of the current one.
    Groups(i64),
    /// The first or last row within this distance of the current one's key, which is the only one. It is added to the key.
    Value(Datum),
}

/// The last row on which the value of a window function depends.
#[derive(Clone, Copy)]
pub enum Reach {
    /// So many rows after the current one.
    Rows(i64),
    /// The last of the rows that sort like the current one.
    Peers,
}

impl FrameEnd {
    /// More rows than a partition has.
    pub const UNBOUNDED: i64 = u32::MAX as i64;
}

impl Order {
    pub fn ascending(slot: Slot) -> Order {
        Order {
            texts: TextOrder::default(),
            slot,
            ascending: true,
            nulls_first: false,
        }
    }
}

impl Window {
    /// That of `lag` and `lead` is as far from this as their argument says.
    pub fn reach(&self) -> Reach {
        use WindowFunction as F;
        match self.function {
            F::RowNumber | F::Rank | F::DenseRank | F::Shift(_) => Reach::Rows(0),
            F::PercentRank | F::CumulativeDistribution | F::Tile | F::Gather | F::Deal => {
                Reach::Rows(FrameEnd::UNBOUNDED)
            }
            F::First | F::Last | F::Nth | F::Aggregate(_) => match self.frame[1] {
                FrameEnd::Rows(rows) => Reach::Rows(rows),
                FrameEnd::Groups(..=0) => Reach::Peers,
                FrameEnd::Groups(_) | FrameEnd::Value(_) => Reach::Rows(FrameEnd::UNBOUNDED),
            },
        }
    }
}

impl Limit {
    pub fn one_row() -> Limit {
        Limit {
            skip: None,
            gives_skipped: false,
            ties: None,
            fetch: Some(Scalar::Constant(1i64.into())),
            inputs: Vec::new(),
        }
    }
}

impl Source {
    pub fn columns(&self) -> &[Slot] {
        match self {
            Source::Values(_, columns)
            | Source::Returned(_, columns)
            | Source::Common(_, columns, _)
            | Source::Recursion { columns, .. }
            | Source::Working(_, columns) => columns,
        }
    }

    /// Whether a call that [acts](super::calls::acts) makes its rows.
    pub fn acts(&self) -> bool {
        match self {
            Source::Values(rows, _) => rows.iter().flatten().any(|it| it.acts),
            Source::Common(output, ..) => output.acts,
            Source::Recursion { start, step, .. } => start.acts || step.acts,
            Source::Returned(..) | Source::Working(..) => false,
        }
    }

    pub fn collect_reads(&self, out: &mut Vec<Slot>) {
        match self {
            Source::Values(rows, _) => out.extend(rows.iter().flatten().flat_map(|it| &it.reads)),
            Source::Returned(..) => {}
            Source::Common(output, ..) => out.extend(&output.reads),
            Source::Recursion { start, step, .. } => {
                out.extend(start.reads.iter().chain(&step.reads))
            }
            // So that nothing takes its rows for the same in each round.
            Source::Working(recursion, _) => out.push(*recursion),
        }
    }
}

impl Step {
    fn aggregates(&self) -> &[Aggregate] {
        match self {
            Step::Group { aggregates, .. } => aggregates,
            Step::GroupingSets(sets) => &sets.aggregates,
            _ => &[],
        }
    }

    /// Whether it may take all rows of its input before it gives one.
    pub fn takes_all_rows(&self) -> bool {
        matches!(
            self,
            Step::Sort { .. } | Step::Group { .. } | Step::GroupingSets(_) | Step::Window { .. }
        )
    }

    /// The slots that it adds to those of its input.
    pub fn results(&self) -> Vec<Slot> {
        let mut all = Vec::from_iter(self.aggregates().iter().map(|it| it.slot));
        match self {
            Step::Compute(values) | Step::Unnest { sets: values, .. } => {
                all.extend(values.iter().map(|(slot, _)| slot))
            }
            Step::GroupingSets(sets) => {
                all.extend(sets.keys.iter().map(|(_, shown)| shown));
                all.extend(sets.masks.iter().map(|(slot, _)| slot));
            }
            Step::Window { window, .. } => all.push(window.slot),
            _ => {}
        }
        all
    }

    /// Its expressions that may have subqueries.
    pub fn values(&self) -> Vec<&Value> {
        match self {
            Step::Filter(conditions) | Step::While(conditions) => {
                conditions.iter().map(|it| &**it).collect()
            }
            Step::Compute(values)
            | Step::Unnest { sets: values, .. }
            | Step::Limit(Limit { inputs: values, .. }) => {
                values.iter().map(|(_, it)| &**it).collect()
            }
            _ => self
                .aggregates()
                .iter()
                .flat_map(|it| it.inputs.iter().map(|(_, it)| &**it).chain(&it.filter))
                .collect(),
        }
    }

    /// EXPLAIN has no line for it.
    pub fn is_hidden(&self) -> bool {
        let is_plain = |value: &Value| value.queries().next().is_none();
        match self {
            Step::Compute(values) => values.iter().all(|(_, it)| is_plain(it)),
            Step::While(conditions) => conditions.iter().all(|it| is_plain(it)),
            other => matches!(other, Step::Bound { .. }),
        }
    }

    pub fn collect_reads(&self, out: &mut Vec<Slot>) {
        out.extend(self.values().into_iter().flat_map(|it| &it.reads));
        for aggregate in self.aggregates() {
            out.extend(&aggregate.arguments);
            out.extend(aggregate.order.iter().map(|it| it.slot));
        }
        match self {
            Step::Filter(_) | Step::While(_) | Step::Compute(_) | Step::Unnest { .. } => {}
            Step::Limit(limit) => {
                out.extend(limit.ties.iter().flatten());
                let counts = limit.skip.iter().chain(&limit.fetch);
                counts.for_each(|it| it.collect_columns(out));
            }
            Step::Bound { distance, .. } => out.push(*distance),
            Step::Distinct(keys) | Step::Group { keys, .. } => out.extend(keys),
            Step::GroupingSets(sets) => out.extend(sets.keys.iter().map(|(input, _)| input)),
            Step::Sort { order, .. } => out.extend(order.iter().map(|it| it.slot)),
            Step::Window { window, .. } => out.extend(
                window
                    .arguments
                    .iter()
                    .chain(&window.filter)
                    .chain(window.order.iter().map(|it| &it.slot)),
            ),
            Step::Hash { keys, probes, .. } => keys
                .iter()
                .chain(probes)
                .for_each(|it| it.collect_columns(out)),
        }
    }
}

impl Node {
    /// The table that it begins with.
    pub fn first_scan(&self) -> Option<&Scan> {
        match &self.operator {
            Operator::Scan(scan) => Some(scan),
            Operator::Step(_, first) | Operator::Loop { outer: first, .. } => first.first_scan(),
            _ => None,
        }
    }

    /// Numbers the nodes, and takes out what is not `needed` by those that get its rows. Adds what it needs itself.
    pub fn finish(&mut self, needed: &mut Vec<Slot>, nodes: &mut usize) {
        self.needed.clone_from(needed);
        self.id = *nodes;
        *nodes += 1;
        if let Operator::Step(step, _) = &mut self.operator {
            if let Step::Compute(values) = step {
                values.retain(|(slot, value)| value.acts || needed.contains(slot));
            }
            step.collect_reads(needed);
        }
        needed.sort_unstable();
        needed.dedup();
        self.slots.retain(|slot| needed.binary_search(slot).is_ok());
        match &mut self.operator {
            Operator::Scan(scan) => {
                needed.extend(scan.bounds.iter().flat_map(|it| &it.reads));
                scan.is_covered = scan.covers(&self.slots);
            }
            Operator::Nearest(nearest) => needed.extend(&nearest.query.reads),
            Operator::Catalog { probe, .. } => {
                if let Some((_, List::Values(values))) = probe {
                    values.iter().for_each(|it| it.collect_columns(needed))
                }
            }
            Operator::Source(source) => source.collect_reads(needed),
            Operator::Step(_, input) => input.finish(needed, nodes),
            Operator::Loop { outer, inner, .. } => {
                inner.finish(needed, nodes);
                outer.finish(needed, nodes);
            }
            Operator::Union(parts, columns) => {
                let kept: Vec<usize> = (0..columns.len())
                    .filter(|at| needed.contains(&columns[*at]))
                    .collect();
                *columns = kept.iter().map(|at| columns[*at]).collect();
                for (part, own) in parts {
                    *own = kept.iter().map(|at| own[*at]).collect();
                    needed.extend(&*own);
                    part.finish(needed, nodes);
                }
            }
        }
    }
}
