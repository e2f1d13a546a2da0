//! Running a plan whose nodes may have to wait: see [`crate::rows::calls`].
//!
//! A pulled node has a [`Cursor`], which sets the node's slots for its next row. It evaluates each expression once and in its turn, so
//! calls are made as PostgreSQL makes them: for the rows that reach them, in their order, and until a LIMIT has enough.
//!
//! **Guarantee:** attempts make no call that acts. So they may be repeated, and read ahead of the rows that are needed.
//!
//! All calls are made before the first row is sent, unless the reader takes [turns](crate::rows::turns).

mod cursors;
mod expressions;
mod sources;

use super::subtrees::{self, Batch, Gathered, Pulled};
use super::{Answer, Carried, Draws, Execution, Flow, MAX_BYTES, Stop};
use crate::context::StatementContext;
use crate::direct::copy;
use crate::direct::scalar::is_large;
use crate::explain::Measured;
use crate::query::KeptRows;
use crate::rows::attempts::Attempts;
use crate::rows::calls::{Calls, Mark};
use crate::rows::choice::SHORT_WORK;
use crate::rows::plan::Node;
use crate::rows::planner::Plan;
use crate::rows::turns::Turns;
use crate::rows::value::Slot;
use crate::spool::Spool;
use cursors::{Cursor, Want};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Datum, Row};

/// One execution.
struct Pulling<'r, 'p> {
    attempts: &'r mut Attempts<'p>,
    plan: &'p Plan,
    calls: &'p Calls,
    ctx: &'p StatementContext,
    carried: Carried,
    pulled: Pulled<'p>,
    /// By their first nodes.
    common: FxHashMap<usize, sources::Common<'p>>,
    /// Contexts for the calls of a row that are not in use. A subquery's rows take one of their own.
    contexts: Vec<Arc<StatementContext>>,
    /// Of the last batch, with the present one.
    rows_left: usize,
    /// The work when it last let others go first.
    paused_at: f64,
    /// By node, under EXPLAIN ANALYZE.
    measured: Vec<Measured>,
}

/// The cursor of a node that attempts run. For each batch they begin at its first row again.
#[derive(Default)]
struct Subtree {
    draws: Draws,
    batch: Option<Gathered>,
    page: std::vec::IntoIter<Row>,
    row: Row,
    /// How many rows were gathered so far, and how many of those handed on.
    gathered: usize,
    taken: usize,
    is_complete: bool,
    /// The node within it whose rows were pulled for it.
    source: Option<usize>,
    /// What the earlier batches have added to the counts of its nodes, which a later one counts again.
    counted: BTreeMap<usize, Measured>,
}

/// The plan must have [`Plan::calls`].
pub(in crate::rows) async fn pull(
    attempts: &mut Attempts<'_>,
    turns: Option<&Turns>,
) -> Flow<Answer> {
    let (plan, given) = (attempts.plan(), attempts.given);
    let (calls, ctx) = (plan.calls.as_ref().expect("it was checked"), given.ctx);
    let measured = usize::from(ctx.profile.is_some()) * plan.nodes;
    let mut run = Pulling {
        attempts,
        plan,
        calls,
        ctx,
        carried: Carried::new(plan, &given),
        pulled: Pulled {
            calls,
            rows: FxHashMap::default(),
        },
        common: FxHashMap::default(),
        contexts: Vec::new(),
        rows_left: 1,
        paused_at: 0.0,
        measured: vec![Measured::default(); measured],
    };
    let mut want = run.want(given.rows);
    want.is_alone &= turns.is_none();
    let mut cursor = Cursor::new(&plan.output.node, want);
    let (mut spool, mut kept) = (Spool::new(ctx), 0);
    while kept < given.rows && cursor.next(&mut run).await? {
        let row = Row::from_iter(run.values(&plan.output.columns).cloned());
        if let Some(turns) = turns {
            run.attempts.note_act();
            turns.give(row, &run.measured).await;
            continue;
        }
        spool.push(row, ctx)?;
        kept += 1;
        if !plan.acts && spool.is_large() {
            return Err(Stop::TooMuchMemory);
        }
    }
    let (rows, memory, source) = match spool {
        Spool::Memory(rows, memory) => (rows, memory, None),
        on_disk => (Vec::new(), KeptRows::default(), Some(on_disk.into_source())),
    };
    Ok(Answer {
        rows,
        memory,
        source,
        work: run.carried.work,
        measured: run.measured,
        exchanges: 0,
    })
}

impl<'p> Pulling<'_, 'p> {
    fn mark(&self, node: &Node) -> &'p Mark {
        &self.calls.marks[node.id]
    }

    /// Of a reader that makes no calls between the rows.
    fn want(&self, rows: usize) -> Want {
        Want {
            rows,
            is_alone: !self.plan.follows_settings,
        }
    }

    fn values(&self, slots: &[Slot]) -> impl Iterator<Item = &Datum> + Clone {
        slots.iter().map(|slot| &self.carried.slots[*slot])
    }

    fn restore(&mut self, slots: &[Slot], row: &[Datum]) {
        for (slot, value) in slots.iter().zip(row) {
            copy(&mut self.carried.slots[*slot], value);
        }
    }

    fn copy(&mut self, from: &[Slot], to: &[Slot]) {
        let slots = &mut self.carried.slots;
        (from.iter().zip(to)).for_each(|(from, to)| slots[*to] = slots[*from].clone());
    }

    /// Counts a row that is kept in memory.
    fn hold<'d>(&self, memory: &mut KeptRows, row: impl Iterator<Item = &'d Datum>) -> Flow {
        let bytes = size_of::<Row>() + row.map(Datum::memory_size).sum::<usize>();
        match memory.add_bytes(bytes).is_err() || self.may_move() && memory.bytes() > MAX_BYTES {
            true => Err(Stop::TooMuchMemory),
            false => Ok(()),
        }
    }

    fn may_move(&self) -> bool {
        self.plan.may_move() && !self.attempts.has_acted()
    }

    /// Pulls up to so many rows of a node, for the attempts that read it.
    async fn keep_rows(&mut self, node: &'p Node, most: usize) -> Flow {
        let given = &self.mark(node).given;
        self.pulled.rows.remove(&node.id);
        let mut rows = Gathered::new(given.len(), self.ctx);
        let mut cursor = Cursor::new(node, self.want(most));
        while rows.count < most && cursor.next(self).await? {
            rows.push(self.values(given), self.ctx)?;
            if self.may_move() && rows.spool.is_large() {
                return Err(Stop::TooMuchMemory);
            }
        }
        self.pulled.rows.insert(node.id, rows);
        Ok(())
    }

    /// Makes attempts until one has all that it needs. `expected`: its work.
    async fn complete<T>(
        &mut self,
        expected: f64,
        draws: &mut Draws,
        work: &(dyn Fn(&mut Execution<'_>) -> Flow<T> + Sync),
    ) -> Flow<(T, Vec<Measured>)> {
        if self.carried.work > self.paused_at + SHORT_WORK {
            self.paused_at = self.carried.work;
            self.ctx.pause().await?;
        }
        self.attempts.begin_subtree(expected, self.carried.work);
        loop {
            let limits = self.attempts.prepare().await?;
            let kept = (&mut self.carried, &self.pulled);
            let stop = match subtrees::attempt(self.attempts, kept, draws, limits, work) {
                Ok(done) => return Ok(done),
                Err(stop) => stop,
            };
            if let Stop::Needs(id) = stop {
                let (node, most) = &self.calls.once[&id];
                Box::pin(self.keep_rows(node, *most)).await?;
                self.attempts.begin_subtree(expected, self.carried.work);
            } else {
                Box::pin(self.attempts.recover(stop)).await?;
            }
        }
    }
}

impl Subtree {
    async fn next<'p>(
        &mut self,
        node: &'p Node,
        want: Want,
        run: &mut Pulling<'_, 'p>,
    ) -> Flow<bool> {
        if self.taken == self.gathered && !self.is_complete {
            Box::pin(self.gather(node, want, run)).await?;
        }
        let Some(batch) = self.batch.as_mut().filter(|_| self.taken < self.gathered) else {
            return Ok(false);
        };
        if self.page.len() == 0 {
            self.page = batch.spool.pop_page()?.into_iter();
        }
        let row = self.page.next().expect("it was gathered");
        run.rows_left = self.gathered - self.taken;
        self.taken += 1;
        subtrees::unpack(&row, &mut self.row);
        run.restore(&run.mark(node).given, &self.row);
        match row.iter().any(is_large) {
            true => run.ctx.pause().await?,
            false => run.ctx.pace().await?,
        }
        Ok(true)
    }

    async fn gather<'p>(&mut self, node: &'p Node, want: Want, run: &mut Pulling<'_, 'p>) -> Flow {
        let (given, skipped) = (&run.mark(node).given, self.gathered);
        let (batch, most) = match skipped {
            _ if want.rows == usize::MAX => (Batch::All, usize::MAX),
            0 => (
                Batch::Next {
                    skipped,
                    most: want.rows,
                },
                want.rows,
            ),
            _ => (
                Batch::Next {
                    skipped,
                    most: usize::MAX,
                },
                2 * skipped,
            ),
        };
        let is_first = run.plan.acts && !run.attempts.has_acted();
        let gather = |it: &mut Execution<'_>| it.gather(node, given, batch, is_first);
        let expected = node.estimate.until(most as f64);
        let ((rows, is_complete), measured) =
            run.complete(expected, &mut self.draws, &gather).await?;
        for (id, new) in measured.into_iter().enumerate().filter(|it| it.1.loops > 0) {
            let (all, old) = (&mut run.measured[id], self.counted.insert(id, new));
            *all += new;
            all.loops -= old.map_or(0, |it| it.loops);
            all.rows -= old.map_or(0, |it| it.rows);
        }
        if let Some(source) = self.source.filter(|_| is_complete) {
            run.pulled.rows.remove(&source);
        }
        self.row.resize(given.len(), Datum::Null);
        self.gathered += rows.count;
        (self.batch, self.is_complete) = (Some(rows), is_complete);
        Ok(())
    }
}
