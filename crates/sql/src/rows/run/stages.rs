//! Running a [stage](crate::rows::stages): an attempt gathers its input, and its calls are made between two attempts.

use super::sources::{Set, next_elements};
use super::{Consumer, Execution, Flow, Stop};
use crate::context::StatementContext;
use crate::direct::scalar::is_large;
use crate::explain::Measured;
use crate::explain::profile::Timer;
use crate::query::KeptRows;
use crate::rows::plan::Step;
use crate::rows::stages::{Stage, Stages};
use crate::rows::value::Slot;
use crate::spool::Spool;
use crate::waiting::settled;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::ops::Range;
use types::{Result, Row};

/// Rows between two pauses.
const PAUSE_ROWS: usize = 128;
/// Of the input of the first calls that act. Nobody knows how large their values will be, and there is no way back after them.
const MAX_FIRST_ROWS: usize = 4096;
const MAX_FIRST_BYTES: usize = 4 << 20;

/// The stages of one execution.
pub struct Staged<'p> {
    pub(super) stages: &'p Stages,
    acts: bool,
    /// The rows of those that have run. A short row ends as the last whole one does.
    done: BTreeMap<usize, Spool>,
    /// Of gathering their inputs.
    pub(super) work: f64,
    /// By node, under EXPLAIN ANALYZE: what was counted for them and their inputs.
    pub(super) measured: Vec<Measured>,
}

/// What a stage begins with.
pub struct Gathered {
    node: usize,
    rows: Vec<Row>,
    slots: Row,
    /// For each step, the numbers of the rows that it lets through.
    ranges: Vec<Range<usize>>,
    work: f64,
    measured: Vec<Measured>,
    _memory: KeptRows,
}

/// Rows on their way through the steps.
struct Passage<'a> {
    stage: &'a Stage,
    ctx: &'a StatementContext,
    slots: Row,
    /// As in [`Gathered`], but counted from the next row.
    ranges: Vec<Range<usize>>,
    rows: Spool,
    turns: usize,
    /// How many values are kept of the next row.
    width: usize,
    /// By step, under EXPLAIN ANALYZE, and the time that no step has been charged with.
    measured: Vec<Measured>,
    timer: Timer<'a>,
}

impl<'p> Staged<'p> {
    pub fn new(stages: &'p Stages, acts: bool) -> Self {
        Staged {
            stages,
            acts,
            done: BTreeMap::new(),
            work: 0.0,
            measured: Vec::new(),
        }
    }

    /// Calls that act have been made. From then on the execution keeps its plan and its executor.
    pub fn has_acted(&self) -> bool {
        self.acts && !self.done.is_empty()
    }

    /// Makes the calls of a stage, and keeps its rows.
    pub async fn run(&mut self, input: Gathered, ctx: &StatementContext) -> Flow {
        let (stage, ctx) = (&self.stages[&input.node], &ctx.with_calls());
        let mut passage = Passage {
            stage,
            ctx,
            slots: input.slots,
            ranges: input.ranges,
            rows: Spool::new(ctx),
            turns: 0,
            width: 0,
            measured: vec![
                Measured::default();
                if ctx.profile.is_some() {
                    stage.steps.len()
                } else {
                    0
                }
            ],
            timer: ctx.timer(),
        };
        let input_rows = input.rows.len();
        let mut rows = input.rows.into_iter();
        while let Some(row) = rows.next().filter(|_| passage.wants_more(0)) {
            ctx.expect_rows(rows.len() + 1);
            if row.iter().any(is_large) {
                ctx.pause().await?;
            }
            for (slot, value) in stage.taken.iter().zip(row) {
                passage.slots[*slot] = value;
            }
            passage.width = stage.given.len();
            passage.pass(0).await?;
            if !self.acts && passage.rows.is_large() {
                return Err(Stop::TooMuchMemory);
            }
        }
        self.work += input.work;
        if ctx.profile.is_some() {
            self.measured = input.measured;
            stage.measure(input_rows, &passage.measured, &mut self.measured);
        }
        self.done.insert(input.node, passage.rows);
        Ok(())
    }
}

impl<'e> Execution<'e> {
    /// Gives the rows of the stage that ends at this node, or ends the attempt with its input.
    pub(super) fn stage(
        &mut self,
        staged: &Staged<'_>,
        node: usize,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let stage = &staged.stages[&node];
        if let Some(rows) = staged.done.get(&node) {
            return self.give_staged(stage, rows, consumer);
        }
        let range = |step: &Step| match step {
            Step::Limit(limit) => self.range(limit),
            _ => Ok(0..usize::MAX),
        };
        let ranges: Vec<_> = stage.steps.iter().map(range).collect::<Flow<_>>()?;
        if ranges.iter().any(Range::is_empty) {
            return Ok(());
        }
        let choosing = stage
            .steps
            .iter()
            .position(|it| !matches!(it, Step::Compute(_)));
        let most = choosing.map_or(usize::MAX, |at| ranges[at].end);
        let (mut rows, values, before) = (Vec::new(), stage.steps[0].values(), self.work);
        let (is_first, mut all_bytes) = (staged.acts && !staged.has_acted(), 0);
        self.run_while(&stage.input, &mut |it| {
            values
                .iter()
                .try_for_each(|value| it.run_subqueries(value))?;
            rows.push(it.values(&stage.taken).cloned().collect());
            let bytes = it.bytes_of(&stage.taken);
            it.hold(bytes)?;
            all_bytes += bytes;
            if is_first && (rows.len() > MAX_FIRST_ROWS || all_bytes > MAX_FIRST_BYTES) {
                return Err(Stop::TooMuchMemory);
            }
            Ok(rows.len() < most)
        })?;
        Err(Stop::Gathered(Box::new(Gathered {
            node,
            rows,
            slots: self.slots.clone(),
            ranges,
            work: self.work - before,
            measured: self.stopwatch.finish(&staged.measured),
            _memory: std::mem::take(&mut self.memory),
        })))
    }

    fn give_staged(&mut self, stage: &Stage, rows: &Spool, consumer: Consumer<'_, 'e>) -> Flow {
        let mut last_end = Row::new();
        for page in rows.pages() {
            let (page, mut end) = (page?, &last_end[..]);
            for row in &*page {
                if row.len() == stage.given.len() {
                    end = &row[stage.varying..];
                } else {
                    self.restore(&stage.given[stage.varying..], end)?;
                }
                self.restore(&stage.given, row)?;
                consumer(self)?;
            }
            last_end = end.to_vec();
        }
        Ok(())
    }
}

impl Passage<'_> {
    /// Whether no limit from this step on has all its rows.
    fn wants_more(&self, first: usize) -> bool {
        !self.ranges[first..].iter().any(Range::is_empty)
    }

    /// Takes the present row through the steps from this one on.
    fn pass(&mut self, first: usize) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (stage, ctx) = (self.stage, self.ctx);
            self.turns += 1;
            if self.turns.is_multiple_of(PAUSE_ROWS) {
                ctx.pause().await?;
            }
            for at in first..stage.steps.len() {
                let goes_on = self.step(at).await?;
                self.count(at, goes_on);
                if !goes_on {
                    return Ok(());
                }
            }
            let width = std::mem::replace(&mut self.width, stage.varying);
            self.keep(&stage.given[..width])
        })
    }

    /// Whether the row goes on. All expressions of a step are settled together, since they may have copies of one call.
    async fn step(&mut self, at: usize) -> Result<bool> {
        let (stage, slots) = (self.stage, &mut self.slots);
        match &stage.steps[at] {
            Step::Compute(values) => {
                let compute = |ctx: &StatementContext| {
                    for (slot, value) in values {
                        slots[*slot] = value.scalar.eval(slots, slots, ctx)?;
                    }
                    Ok(true)
                };
                settled(self.ctx, compute).await
            }
            Step::Filter(conditions) => {
                let test = |ctx: &StatementContext| {
                    let mut results = conditions
                        .iter()
                        .map(|it| it.scalar.holds(slots, slots, ctx));
                    results
                        .find(|it| !matches!(it, Ok(true)))
                        .unwrap_or(Ok(true))
                };
                settled(self.ctx, test).await
            }
            Step::Unnest {
                sets: values,
                keeps_row,
            } => {
                let compute = |ctx: &StatementContext| -> Result<Vec<Set>> {
                    values
                        .iter()
                        .map(|(_, it)| Set::of(&it.scalar, slots, ctx))
                        .collect()
                };
                let (mut sets, mut number) = (settled(self.ctx, compute).await?, 0);
                while self.wants_more(at)
                    && (next_elements(&mut sets, values, number, &mut self.slots)?
                        || *keeps_row && number == 0)
                {
                    self.count(at, true);
                    self.pass(at + 1).await?;
                    number += 1;
                }
                Ok(false)
            }
            Step::Limit(_) => {
                let Range { start, end } = self.ranges[at];
                self.ranges[at] = start.saturating_sub(1)..end - 1;
                Ok(start == 0)
            }
            _ => unreachable!("a stage has only steps that hand on single rows"),
        }
    }

    fn count(&mut self, step: usize, has_row: bool) {
        if let Some(step) = self.measured.get_mut(step) {
            step.rows += u64::from(has_row);
            step.nanos += self.timer.nanos();
            self.timer = self.ctx.timer();
        }
    }

    fn keep(&mut self, slots: &[Slot]) -> Result<()> {
        let row = Row::from_iter(slots.iter().map(|slot| self.slots[*slot].clone()));
        self.rows.push(row, self.ctx)
    }
}
