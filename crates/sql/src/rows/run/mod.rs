//! One attempt at running a plan.
//!
//! A node sets its slots and calls its consumer, row after row. Nothing is copied from node to node, and nothing waits: see
//! [`reads`].

mod cursors;
mod draws;
mod groups;
mod kept;
mod merge;
mod nearest;
pub mod reads;
mod scan;
mod search;
mod sort;
mod sources;
mod stages;
mod stopwatch;
mod values;
mod windows;

use super::cost;
use super::plan::{Limit, Node, Operator, Step};
use super::planner::Plan;
use super::value::{Slot, Value};
use crate::catalog::descriptor::ObjectId;
use crate::context::StatementContext;
use crate::direct::{Scalar, copy, limits};
use crate::explain::Measured;
use crate::monitor::Use;
use crate::query::KeptRows;
use crate::query::catalog_cache::CatalogSource;
use crate::spool::Spool;
pub use draws::Draws;
pub use kept::{HashIndex, hash_of};
use kept::{Rows, Table};
use reads::Reads;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
pub use stages::Staged;
use std::cell::Cell;
use std::rc::Rc;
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
    /// Enough reads are waiting to be sent, or calls to be made.
    Waiting,
    TooMuchWork,
    /// DataFusion would have been quicker.
    Outdone,
    TooMuchMemory,
    /// It needs a WITH query that DataFusion runs for another part of the statement.
    BegunInBatches,
    /// It needs all rows of the system catalog with this number, and was given outdated ones.
    Outdated(usize),
    /// It has come to a stage that has not run.
    Gathered(Box<stages::Gathered>),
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
    pub spool: Option<Box<Spool>>,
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
    Folded(Rc<[Scalar]>),
    Table(Rc<Table>),
    /// The last key that a scan has looked up without a cursor, and its row.
    Found(Vec<u8>, Option<txn::kv::Value>),
}

pub struct Execution<'e> {
    ctx: &'e StatementContext,
    types: &'e [SqlType],
    catalogs: &'e [CatalogSource],
    reads: &'e mut Reads,
    draws: &'e mut Draws,
    staged: Option<&'e Staged<'e>>,
    slots: Row,
    states: Vec<State>,
    cursors: cursors::Cursors<'e>,
    /// The rows of subqueries and WITH queries that run once, by their first node.
    results: FxHashMap<usize, Rc<Table>>,
    /// By the recursion's first column.
    working: FxHashMap<Slot, Rc<Rows>>,
    stopwatch: Stopwatch<'e>,
    /// How often each table was scanned in each way.
    scans: SmallVec<[(ObjectId, Use, u64); 4]>,
    /// The most that `held` has been.
    memory: KeptRows,
    peak_bytes: usize,
    /// Bytes of the rows that are kept now.
    held: Rc<Cell<usize>>,
    max_bytes: usize,
    work: f64,
    next_check: f64,
    limits: Limits,
    /// Work that DataFusion would have had by now for pairs of rows and for copies, beyond what was expected of that.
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

/// The outcome means nothing if `reads` has some waiting afterwards, or `draws` wants calls.
pub fn attempt(
    plan: &Plan,
    given: &Given<'_>,
    reads: &mut Reads,
    draws: &mut Draws,
    staged: Option<&Staged<'_>>,
    limits: Limits,
) -> Flow<Answer> {
    draws.rewind();
    let has_acted = draws.has_acted() || staged.is_some_and(Staged::has_acted);
    let mut slots = Vec::with_capacity(plan.types.len());
    slots.extend_from_slice(&given.params[..plan.parameters]);
    slots.resize_with(plan.types.len(), || Datum::Null);
    let mut execution = Execution {
        ctx: given.ctx,
        types: &plan.types,
        catalogs: given.catalogs,
        reads,
        draws,
        staged,
        slots,
        states: vec![State::Counted(0); plan.nodes],
        cursors: cursors::Cursors::new(&given.ctx.view, plan.nodes),
        results: FxHashMap::default(),
        working: FxHashMap::default(),
        stopwatch: Stopwatch::new(
            &*given.ctx.env.clock,
            if given.ctx.profile.is_some() {
                plan.nodes
            } else {
                0
            },
        ),
        memory: given.ctx.large_values.kept_rows(),
        scans: SmallVec::new(),
        peak_bytes: 0,
        held: Rc::default(),
        max_bytes: if plan.may_move() && !has_acted {
            MAX_BYTES
        } else {
            usize::MAX
        },
        work: 0.0,
        next_check: CHECK_WORK,
        limits,
        spared: -plan.output.pair_work,
    };
    let (mut rows, columns) = (Vec::new(), &plan.output.columns);
    let mut spool = has_acted.then(|| Box::new(Spool::new(given.ctx)));
    let flow = super::with_stack(|| {
        if let Some(spool) = &mut spool {
            return execution.run(&plan.output.node, &mut |it| {
                spool.push(it.values(columns).cloned().collect(), it.ctx)?;
                it.spend(cost::KEEP + it.bytes_of(columns) as f64 * cost::BYTE)
            });
        }
        execution.run_while(&plan.output.node, &mut |it| {
            rows.push(it.values(columns).cloned().collect());
            it.hold(it.bytes_of(columns))?;
            Ok(rows.len() < given.rows)
        })
    });
    let is_last = match &flow {
        _ if execution.draws.wants_calls() => false,
        Err(Stop::Failed(error)) => !crate::routines::replay::is_wanted(error),
        Err(Stop::Gathered(_)) => true,
        other => other.is_ok(),
    };
    if execution.reads.is_waiting() {
        execution.reads.detour += execution.work;
    } else if !is_last {
        execution.reads.replayed += execution.work;
    } else {
        for (table, what, times) in &execution.scans {
            if let Some(table) = given.ctx.catalog.table(*table) {
                given.ctx.note_use(table, *what, *times);
            }
        }
    }
    flow?;
    Ok(Answer {
        rows,
        memory: execution.memory,
        spool,
        work: execution.work + staged.map_or(0.0, |it| it.work),
        measured: execution
            .stopwatch
            .finish(staged.map_or(&[][..], |it| &it.measured[..])),
        exchanges: execution.reads.exchanges,
    })
}

impl<'e> Execution<'e> {
    fn run(&mut self, node: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        if let Some(staged) = self.staged.filter(|it| it.stages.contains_key(&node.id)) {
            return self.stage(staged, node.id, consumer);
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
                    .map(|it| self.range(it))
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
            Step::Hash { is_lazy: true, .. } if self.may_pass(node, input) => {
                self.pass(node, input, consumer)
            }
            Step::Hash { keys, probes, .. } => self.probe(node, keys, probes, input, consumer),
        }
    }

    fn limit(&mut self, limit: &Limit, input: &Node, consumer: Consumer<'_, 'e>) -> Flow {
        self.compute(&limit.inputs)?;
        let (wanted, mut seen) = (self.range(limit)?, 0);
        if wanted.is_empty() {
            return Ok(());
        }
        let (ties, mut last) = (limit.ties.as_deref(), Vec::new());
        self.run_while(input, &mut |it| {
            seen += 1;
            if let Some(ties) = ties {
                if seen == wanted.end {
                    last.extend(it.values(ties).cloned());
                } else if !ties
                    .iter()
                    .zip(&last)
                    .all(|(slot, value)| it.has(*slot, value))
                {
                    return Ok(false);
                }
            }
            if seen > wanted.start {
                consumer(it)?;
            }
            Ok(seen < wanted.end || ties.is_some())
        })
    }

    /// The numbers of the rows that it lets through.
    fn range(&self, limit: &Limit) -> Flow<std::ops::Range<usize>> {
        let [skip, fetch] = [&limit.skip, &limit.fetch].map(|it| {
            it.as_ref()
                .map(|it| self.eval(it).map(Scalar::Constant))
                .transpose()
        });
        let (skip, fetch) = limits(skip?.as_ref(), fetch?.as_ref(), &[], self.ctx)?;
        let first = if limit.gives_skipped { 0 } else { skip };
        Ok(first..skip.saturating_add(fetch.unwrap_or(usize::MAX)))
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
        self.held.set(self.held.get() + bytes);
        let more = self.held.get().saturating_sub(self.peak_bytes);
        self.peak_bytes += more;
        if self.peak_bytes > self.max_bytes || self.memory.add_bytes(more).is_err() {
            return Err(Stop::TooMuchMemory);
        }
        self.spend(cost::KEEP + bytes as f64 * cost::BYTE)
    }
}
