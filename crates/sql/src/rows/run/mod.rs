//! One attempt at running a plan.
//!
//! A node sets its slots and calls its consumer, row after row. Nothing is copied from node to node, and nothing waits: see
//! [`reads`]. Nodes that have to wait are run by [`pull`].

mod cursors;
mod draws;
mod frames;
mod groups;
mod kept;
mod limit;
mod merge;
mod nearest;
mod pull;
pub mod reads;
mod scan;
mod search;
mod sort;
mod sources;
mod stopwatch;
mod subtrees;
mod values;
mod windows;

use super::cost;
use super::plan::{Node, Operator, Step};
use super::planner::Plan;
use super::value::{Slot, Value};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::direct::{Scalar, copy};
use crate::explain::Measured;
use crate::monitor::Use;
use crate::query::KeptRows;
use crate::query::catalog_cache::CatalogSource;
use crate::response::RowSource;
pub use draws::Draws;
pub use kept::{HashIndex, hash_of};
use kept::{Held, Rows, Table};
use limit::range_of;
pub(super) use pull::pull;
use reads::Reads;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::sync::Arc;
use stopwatch::Stopwatch;
use types::{Datum, Error, Row, SqlType};
pub(crate) use windows::{positive, tile};

/// Of all that an execution keeps at a time, if DataFusion can run the query: that gives rows as it makes them, and sorts on disk.
pub const MAX_BYTES: usize = 32 << 20;
/// Work between two looks at the cancel token.
const CHECK_WORK: f64 = 20.0;

/// Why a node does not go on.
pub enum Stop {
    /// The consumer of the node with this number has all that it wants.
    Enough(usize),
    /// Reads are waiting to be sent. Of an execution: it has waited too often.
    Waiting,
    TooMuchWork,
    /// DataFusion would have been quicker.
    Outdone,
    TooMuchMemory,
    /// It needs a WITH query that DataFusion runs for another part of the statement.
    BegunInBatches,
    /// It needs all rows of the system catalog with this number, and was given outdated ones.
    Outdated(usize),
    /// It needs the rows of the pulled node with this number.
    Needs(usize),
    Failed(Error),
}

impl From<Error> for Stop {
    #[cold]
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

pub type Flow<T = ()> = Result<T, Stop>;

/// Is called for each row of a node.
type Consumer<'c, 'e> = &'c mut dyn FnMut(&mut Execution<'e>) -> Flow;

/// The outcome of an execution.
pub struct Answer {
    pub rows: Vec<Row>,
    pub memory: KeptRows,
    /// In the place of `rows` after calls that act: a large result cannot be left to DataFusion then.
    pub source: Option<RowSource>,
    pub work: f64,
    /// By node, if they were asked for.
    pub measured: Vec<Measured>,
    /// How often it had to wait for reads.
    pub exchanges: usize,
}

/// What all attempts of an execution are given.
#[derive(Clone, Copy)]
pub struct Given<'e> {
    pub ctx: &'e StatementContext,
    pub params: &'e [Datum],
    pub catalogs: &'e [CatalogSource],
    /// It ends after so many.
    pub rows: usize,
}

/// What a node keeps from loop to loop.
#[derive(Clone)]
enum State {
    /// Rows that it was given; at first the state of all nodes.
    Counted(u32),
    /// Its expressions, with their constant parts computed.
    Folded(Arc<[Scalar]>),
    Table(Arc<Table>),
    /// So many loops have read all rows of a hash table's input with these outer values.
    Passes(Vec<Datum>, u32),
    /// The last key that a scan has looked up without a cursor, and its row.
    Found(Vec<u8>, Option<txn::kv::Value>),
}

pub struct Execution<'e> {
    ctx: &'e StatementContext,
    types: &'e [SqlType],
    catalogs: &'e [CatalogSource],
    reads: &'e mut Reads,
    draws: &'e mut Draws,
    pulled: Option<&'e subtrees::Pulled<'e>>,
    slots: Row,
    states: Vec<State>,
    cursors: cursors::Cursors<'e>,
    /// The rows of subqueries and WITH queries that run once, by their first node.
    results: FxHashMap<usize, Arc<Table>>,
    /// By the recursion's first column.
    working: FxHashMap<Slot, Arc<Rows>>,
    stopwatch: Stopwatch<'e>,
    /// How often each table was scanned in each way.
    scans: SmallVec<[(ObjectId, Use, u64); 4]>,
    /// The most that `held` has been.
    memory: KeptRows,
    peak_bytes: usize,
    /// Bytes of the rows that are kept now.
    held: Held,
    max_bytes: usize,
    work: f64,
    next_check: f64,
    limits: Limits,
    /// Work that DataFusion would have had by now for pairs of rows and for copies, beyond what was expected of that.
    spared: f64,
}

/// What passes from the attempts at one subtree of a plan to those at the next: these fields of an [`Execution`].
#[derive(Default)]
struct Carried {
    slots: Row,
    states: Vec<State>,
    results: FxHashMap<usize, Arc<Table>>,
    working: FxHashMap<Slot, Arc<Rows>>,
    memory: KeptRows,
    peak_bytes: usize,
    held: Option<Held>,
    work: f64,
    spared: f64,
}

/// The work after which an attempt stops.
#[derive(Clone, Copy)]
pub struct Limits {
    /// With [`Stop::TooMuchWork`].
    pub work: f64,
    /// With [`Stop::Outdone`]. It grows with what the attempt spares DataFusion.
    pub rival: f64,
}

impl Limits {
    pub const NONE: Limits = Limits {
        work: f64::INFINITY,
        rival: f64::INFINITY,
    };
}

impl Carried {
    fn new(plan: &Plan, given: &Given<'_>) -> Carried {
        let mut slots = Vec::with_capacity(plan.types.len());
        slots.extend_from_slice(&given.params[..plan.parameters]);
        slots.resize_with(plan.types.len(), || Datum::Null);
        Carried {
            slots,
            states: vec![State::Counted(0); plan.nodes],
            memory: given.ctx.large_values.kept_rows(),
            spared: -plan.output.pair_work,
            ..Carried::default()
        }
    }
}

/// An attempt at a whole plan that has no calls that act.
pub fn attempt(
    plan: &Plan,
    given: &Given<'_>,
    reads: &mut Reads,
    draws: &mut Draws,
    limits: Limits,
) -> Flow<Answer> {
    let carried = Carried::new(plan, given);
    let mut execution = Execution::new(plan, given, reads, draws, limits, carried);
    let (mut rows, columns) = (Vec::new(), &plan.output.columns);
    let flow = super::with_stack_for(plan.nodes, || {
        execution.run_while(&plan.output.node, &mut |it| {
            rows.push(it.values(columns).cloned().collect());
            it.hold(it.bytes_of(columns))?;
            Ok(rows.len() < given.rows)
        })
    });
    execution.ended(flow, 0.0)?;
    Ok(Answer {
        rows,
        memory: execution.memory,
        source: None,
        work: execution.work,
        measured: execution.stopwatch.finish(),
        exchanges: 0,
    })
}

impl<'e> Execution<'e> {
    #[inline]
    fn new(
        plan: &'e Plan,
        given: &Given<'e>,
        reads: &'e mut Reads,
        draws: &'e mut Draws,
        limits: Limits,
        carried: Carried,
    ) -> Self {
        draws.rewind();
        let timed = usize::from(given.ctx.profile.is_some()) * plan.nodes;
        Execution {
            ctx: given.ctx,
            types: &plan.types,
            catalogs: given.catalogs,
            reads,
            draws,
            pulled: None,
            slots: carried.slots,
            states: carried.states,
            cursors: cursors::Cursors::new(&given.ctx.view, plan.nodes),
            results: carried.results,
            working: carried.working,
            stopwatch: Stopwatch::new(&*given.ctx.env.clock, timed),
            memory: carried.memory,
            scans: SmallVec::new(),
            peak_bytes: carried.peak_bytes,
            held: carried.held.unwrap_or_default(),
            max_bytes: match plan.may_move() {
                true => MAX_BYTES,
                false => usize::MAX,
            },
            work: carried.work,
            next_check: carried.work + CHECK_WORK,
            limits,
            spared: carried.spared,
        }
    }

    fn into_carried(self) -> Carried {
        Carried {
            slots: self.slots,
            states: self.states,
            results: self.results,
            working: self.working,
            memory: self.memory,
            peak_bytes: self.peak_bytes,
            held: Some(self.held),
            work: self.work,
            spared: self.spared,
        }
    }

    /// What counts of an attempt that began after so much work: nothing but [`Stop::Waiting`] if it has lacked a read.
    fn ended<T>(&mut self, flow: Flow<T>, earlier_work: f64) -> Flow<T> {
        let is_last = match &flow {
            Err(Stop::Failed(error)) => !crate::routines::replay::is_wanted(error),
            other => other.is_ok(),
        };
        if self.reads.is_waiting() {
            self.reads.detour += self.work - earlier_work;
            return Err(Stop::Waiting);
        } else if !is_last {
            self.reads.replayed += self.work - earlier_work;
            return flow;
        }
        for (table, what, times) in &self.scans {
            if let Some(table) = self.ctx.catalog.table(*table) {
                self.ctx.note_use(table, *what, *times);
            }
        }
        flow
    }

    fn run(&mut self, node: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        if let Some(pulled) = self.pulled.filter(|it| it.calls.is_pulled(node))
            && let Some(flow) = self.give_pulled(pulled, node, consumer)
        {
            return flow;
        }
        let is_hidden = || matches!(&node.operator, Operator::Step(step, _) if step.is_hidden());
        if self.stopwatch.is_off() || is_hidden() {
            return self.operate(node, consumer);
        }
        self.run_timed(node, consumer)
    }

    #[inline(never)]
    fn run_timed(&mut self, node: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        let (id, mut of_others) = (node.id, self.reads.waiting());
        self.stopwatch.begin(id, self.work);
        let flow = self.operate(node, &mut |it| {
            it.stopwatch.end_with_row(id, it.work);
            let before = it.reads.waiting();
            let flow = consumer(it);
            of_others += it.reads.waiting() - before;
            it.stopwatch.begin(id, it.work);
            flow
        });
        self.stopwatch.end_loop(id, self.work);
        let own = self.reads.waiting() - of_others;
        self.reads.waits.ask(id, own);
        flow
    }

    /// A scan below it is shown as a part of it, so only the scan's rows are counted.
    fn filter(
        &mut self,
        node: &Node,
        conditions: &[Arc<Value>],
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let mut rows = 0;
        let test = &mut |it: &mut Self| {
            rows += 1;
            match it.meets(node, conditions)? {
                true => consumer(it),
                false => Ok(()),
            }
        };
        match &input.operator {
            Operator::Scan(scan) if scan.path.partitions.is_none() => {
                let flow = self.scan(input, scan, test);
                self.stopwatch.add(input.id, Measured::once(rows, 0));
                flow
            }
            _ => self.run(input, test),
        }
    }

    fn note_scan(&mut self, table: ObjectId, what: Use) {
        match self
            .scans
            .iter_mut()
            .find(|it| (it.0, it.1) == (table, what))
        {
            Some((.., times)) => *times += 1,
            None => self.scans.push((table, what, 1)),
        }
    }

    fn operate(&mut self, node: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        self.spared += node.pair_work;
        match &node.operator {
            Operator::Scan(scan) => self.scan(node, scan, consumer),
            Operator::Nearest(nearest) => self.nearest(node, nearest, consumer),
            Operator::Catalog {
                table,
                first,
                probe,
            } => self.catalog(node, *table, *first, probe.as_ref(), consumer),
            Operator::Source(source) => self.source(source, consumer),
            Operator::Step(step, input) => self.step(node, step, input, consumer),
            Operator::Loop {
                outer,
                inner,
                is_left: false,
            } => self.run(outer, &mut |it| it.run(inner, consumer)),
            Operator::Loop {
                outer,
                inner,
                is_left: true,
            } => self.run(outer, &mut |it| {
                let mut is_found = false;
                it.run(inner, &mut |it| {
                    is_found = true;
                    consumer(it)
                })?;
                if is_found {
                    return Ok(());
                }
                node.slots
                    .iter()
                    .for_each(|slot| it.slots[*slot] = Datum::Null);
                consumer(it)
            }),
            Operator::Union(parts, columns) => parts.iter().try_for_each(|(part, own)| {
                self.run(part, &mut |it| {
                    it.copy(own, columns);
                    consumer(it)
                })
            }),
        }
    }

    fn step(&mut self, node: &Node, step: &Step, input: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        match step {
            Step::Filter(conditions) => self.filter(node, conditions, input, consumer),
            Step::While(conditions) => {
                self.run_while(input, &mut |it| match it.meets(node, conditions)? {
                    true => consumer(it).map(|()| true),
                    false => Ok(false),
                })
            }
            Step::Compute(values) => self.run(input, &mut |it| {
                it.compute_at(node, values)?;
                consumer(it)
            }),
            Step::Unnest { sets, keeps_row } => {
                self.run(input, &mut |it| it.unnest(node, sets, *keeps_row, consumer))
            }
            Step::Limit(limit) => self.limit(limit, input, consumer),
            Step::Distinct(keys) => {
                let mut seen = Table::new(keys.len());
                self.run(input, &mut |it| {
                    if it.find_or_add(&mut seen, keys)?.1 {
                        consumer(it)
                    } else {
                        Ok(())
                    }
                })
            }
            Step::Group {
                keys,
                aggregates,
                sorted_by,
            } => self.group(keys, aggregates, *sorted_by, input, consumer),
            Step::GroupingSets(sets) => self.grouping_sets(sets, input, consumer),
            Step::Sort {
                order,
                limit,
                presorted,
            } => {
                let end = limit
                    .as_ref()
                    .map(|it| range_of(it, &self.slots, self.ctx))
                    .transpose()?
                    .map_or(usize::MAX, |it| it.end);
                self.sort(&node.slots, order, end, *presorted, input, consumer)
            }
            Step::Bound {
                distance,
                bound,
                limit,
            } => self.bound((*distance, *bound), limit, input, consumer),
            Step::Window {
                window,
                is_presorted: true,
            } => self.presorted_window(&node.slots, window, input, consumer),
            Step::Window { window, .. } => self.window(&node.slots, window, input, consumer),
            Step::Hash {
                keys,
                probes,
                outer,
                ..
            } if !outer.is_empty() => match self.complete_passes(node, outer) {
                passes if f64::from(passes) < kept::LAZY_PASSES => {
                    self.run(input, consumer)?;
                    if let State::Passes(_, passes) = &mut self.states[node.id] {
                        *passes += 1;
                    }
                    Ok(())
                }
                _ => self.probe(node, (keys, probes, outer), input, consumer),
            },
            Step::Hash { is_lazy: true, .. } if self.may_pass(node, input) => {
                self.pass(node, input, consumer)
            }
            Step::Hash { keys, probes, .. } => {
                self.probe(node, (keys, probes, &[]), input, consumer)
            }
        }
    }

    /// Runs a node until the consumer says `false`.
    fn run_while(
        &mut self,
        node: &Node,
        consumer: &mut dyn FnMut(&mut Self) -> Flow<bool>,
    ) -> Flow {
        match self.run(node, &mut |it| {
            if consumer(it)? {
                Ok(())
            } else {
                Err(Stop::Enough(node.id))
            }
        }) {
            Err(Stop::Enough(id)) if id == node.id => Ok(()),
            flow => flow,
        }
    }

    fn values(&self, slots: &[Slot]) -> impl Iterator<Item = &Datum> + Clone {
        slots.iter().map(|slot| &self.slots[*slot])
    }

    fn copy(&mut self, from: &[Slot], to: &[Slot]) {
        from.iter()
            .zip(to)
            .for_each(|(from, to)| self.slots[*to] = self.slots[*from].clone());
    }

    /// Makes a kept row the present one.
    fn restore(&mut self, slots: &[Slot], row: &[Datum]) -> Flow {
        slots
            .iter()
            .zip(row)
            .for_each(|(slot, value)| copy(&mut self.slots[*slot], value));
        self.spend(cost::PASS)
    }

    /// Every loop calls this for each of its turns.
    #[inline]
    fn spend(&mut self, work: f64) -> Flow {
        self.work += work;
        if self.work < self.next_check {
            return Ok(());
        }
        self.next_check = self.work + CHECK_WORK;
        self.ctx.cancel.check()?;
        if self.work > self.limits.rival + self.spared.max(0.0) {
            Err(Stop::Outdone)
        } else if self.work > self.limits.work {
            Err(Stop::TooMuchWork)
        } else {
            Ok(())
        }
    }

    /// Of a copy of these slots.
    fn bytes_of(&self, slots: &[Slot]) -> usize {
        size_of::<Row>() + self.values(slots).map(Datum::memory_size).sum::<usize>()
    }

    /// Counts bytes until the execution ends: see [`Execution::hold_with`].
    fn hold(&mut self, bytes: usize) -> Flow {
        let held = self.held.get() + bytes;
        self.held.set(held);
        let more = held.saturating_sub(self.peak_bytes);
        self.peak_bytes += more;
        if self.peak_bytes > self.max_bytes || self.memory.add_bytes(more).is_err() {
            return Err(Stop::TooMuchMemory);
        }
        self.spend(cost::KEEP + bytes as f64 * cost::BYTE)
    }
}
