//! Attempts at the subtrees of a plan whose rows are pulled: see [`crate::rows::calls`].

use super::{Carried, Consumer, Draws, Execution, Flow, Limits, Stop};
use crate::context::StatementContext;
use crate::explain::Measured;
use crate::rows::attempts::Attempts;
use crate::rows::calls::Calls;
use crate::rows::cost;
use crate::rows::plan::Node;
use crate::rows::value::Slot;
use crate::spool::Spool;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::jsonb::Jsonb;
use types::{Datum, Result, Row};

/// Of the input of the first calls that act. The size of their values is not known, and there is no way back after them.
const MAX_FIRST_ROWS: usize = 4096;
const MAX_FIRST_BYTES: usize = 4 << 20;
/// A batch ends after twice the work that its first row has taken, and so much more.
const LEAST_BATCH_WORK: f64 = 100.0;

/// The rows of pulled nodes that attempts read.
pub(super) struct Pulled<'p> {
    pub calls: &'p Calls,
    /// By node.
    pub rows: FxHashMap<usize, Gathered>,
}

/// Rows that pass between attempts and pulled nodes.
///
/// A value that is the very one of the row before, as a document is for all its elements, is kept once. A row with such values has
/// NULL for them, and at its end a number with their bits.
pub(super) struct Gathered {
    pub spool: Spool,
    pub count: usize,
    last: Row,
}

/// Which rows of a subtree an attempt gathers.
#[derive(Clone, Copy)]
pub(super) enum Batch {
    All,
    /// Those behind the `skipped` ones: one at least, and others as far as they are cheap. A LIMIT may need none of those, so nothing that
    /// they meet is an error.
    Next {
        skipped: usize,
        most: usize,
    },
}

/// One attempt. Unless it succeeds, it leaves nothing in `carried`. Gives the counts for EXPLAIN ANALYZE, too.
pub(super) fn attempt<T>(
    attempts: &mut Attempts<'_>,
    (carried, pulled): (&mut Carried, &Pulled<'_>),
    draws: &mut Draws,
    limits: Limits,
    work: &dyn Fn(&mut Execution<'_>) -> Flow<T>,
) -> Flow<(T, Vec<Measured>)> {
    let (plan, has_acted) = (attempts.plan(), attempts.has_acted());
    let (given, reads) = attempts.for_attempt();
    let tables = (carried.states.clone(), carried.results.clone());
    let counts = (carried.work, carried.spared);
    let seen = plan
        .follows_settings
        .then(|| std::mem::take(&mut draws.settings));
    given.ctx.keep_settings(seen);
    let mut execution = Execution::new(plan, &given, reads, draws, limits, std::mem::take(carried));
    execution.pulled = Some(pulled);
    if has_acted {
        execution.max_bytes = usize::MAX;
    }
    let flow = crate::rows::with_stack_for(plan.nodes, || work(&mut execution));
    let flow = execution.ended(flow, counts.0);
    let measured = execution.stopwatch.finish();
    *carried = execution.into_carried();
    draws.settings = given.ctx.keep_settings(None).unwrap_or_default();
    if flow.is_err() {
        (
            (carried.states, carried.results),
            (carried.work, carried.spared),
        ) = (tables, counts);
    }
    Ok((flow?, measured))
}

impl<'e> Execution<'e> {
    /// The rows of a subtree, and whether they are its last ones. `is_first`: calls that act are to follow, and none was made.
    pub(super) fn gather(
        &mut self,
        node: &Node,
        given: &[Slot],
        batch: Batch,
        is_first: bool,
    ) -> Flow<(Gathered, bool)> {
        let (mut rows, began) = (Gathered::new(given.len(), self.ctx), self.work);
        let (mut seen, mut all_bytes, mut has_rows) = (0, 0, false);
        let flow = self.operate(node, &mut |it| {
            seen += 1;
            if matches!(batch, Batch::Next { skipped, .. } if seen <= skipped) {
                return Ok(());
            }
            // A spool that fails has lost its rows.
            has_rows = false;
            let bytes = rows.push(it.values(given), it.ctx)?;
            (all_bytes, has_rows) = (all_bytes + bytes, true);
            let is_large = match batch {
                Batch::Next { most, .. } if rows.count >= most => {
                    return Err(Stop::Enough(node.id));
                }
                Batch::Next { .. } => {
                    let end = 2.0 * it.work - began + LEAST_BATCH_WORK;
                    it.limits.work = it.limits.work.min(end);
                    rows.spool.is_large()
                }
                Batch::All if is_first => {
                    rows.count > MAX_FIRST_ROWS || all_bytes > MAX_FIRST_BYTES
                }
                Batch::All => rows.spool.is_large(),
            };
            if is_large && it.max_bytes < usize::MAX {
                return Err(Stop::TooMuchMemory);
            }
            it.spend(cost::KEEP + bytes as f64 * cost::BYTE)
        });
        match flow {
            Ok(()) => Ok((rows, true)),
            Err(_) if matches!(batch, Batch::Next { .. }) && has_rows => Ok((rows, false)),
            Err(stop) => Err(stop),
        }
    }

    /// Gives the rows of a node that has been pulled. `None`: the attempt runs this node itself.
    pub(super) fn give_pulled(
        &mut self,
        pulled: &Pulled<'_>,
        node: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Option<Flow> {
        let Some(rows) = pulled.rows.get(&node.id) else {
            let is_lacking = pulled.calls.once.contains_key(&node.id);
            return is_lacking.then_some(Err(Stop::Needs(node.id)));
        };
        let given = &pulled.calls.marks[node.id].given;
        let mut whole = vec![Datum::Null; given.len()];
        Some(rows.spool.pages().try_for_each(|page| {
            page?.iter().try_for_each(|row| {
                unpack(row, &mut whole);
                self.restore(given, &whole)?;
                consumer(self)
            })
        }))
    }
}

impl Gathered {
    pub fn new(width: usize, ctx: &StatementContext) -> Gathered {
        Gathered {
            spool: Spool::new(ctx),
            count: 0,
            last: vec![Datum::Null; width],
        }
    }

    /// Returns the bytes that it takes.
    pub fn push<'d>(
        &mut self,
        values: impl Iterator<Item = &'d Datum>,
        ctx: &StatementContext,
    ) -> Result<usize> {
        let (mut row, mut repeated) = (Row::with_capacity(self.last.len()), 0i64);
        for (at, (value, last)) in values.zip(&mut self.last).enumerate() {
            if at < i64::BITS as usize && is_same_allocation(value, last) {
                repeated |= 1 << at;
                row.push(Datum::Null);
            } else {
                last.clone_from(value);
                row.push(value.clone());
            }
        }
        row.extend((repeated != 0).then_some(Datum::Int8(repeated)));
        let bytes = crate::dml::backlog::bytes_of(&row);
        self.count += 1;
        self.spool.push(row, ctx).map(|()| bytes)
    }
}

/// Makes the next row of a [`Gathered`] of the one before it.
pub(super) fn unpack(row: &[Datum], whole: &mut [Datum]) {
    let repeated = row.get(whole.len()).and_then(Datum::as_i64).unwrap_or(0);
    for (at, (place, value)) in whole.iter_mut().zip(row).enumerate() {
        if at >= i64::BITS as usize || repeated & 1 << at == 0 {
            place.clone_from(value);
        }
    }
}

fn is_same_allocation(one: &Datum, other: &Datum) -> bool {
    match (one, other) {
        (Datum::Text(a), Datum::Text(b)) | (Datum::Json(a), Datum::Json(b)) => Arc::ptr_eq(a, b),
        (Datum::Bytea(a), Datum::Bytea(b)) => std::ptr::eq(&a[..], &b[..]),
        (Datum::Jsonb(Jsonb::Array(a)), Datum::Jsonb(Jsonb::Array(b))) => Arc::ptr_eq(a, b),
        (Datum::Jsonb(Jsonb::Object(a)), Datum::Jsonb(Jsonb::Object(b))) => Arc::ptr_eq(a, b),
        (Datum::Array(a), Datum::Array(b)) => Arc::ptr_eq(a, b),
        (Datum::Record(a), Datum::Record(b)) => Arc::ptr_eq(a, b),
        (Datum::Packed(a), Datum::Packed(b)) => Arc::ptr_eq(&a.bytes, &b.bytes) && a.kind == b.kind,
        _ => false,
    }
}
