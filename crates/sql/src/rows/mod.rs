//! The row executor: queries of any shape that touch few rows (decision 0019).
//!
//! ```text
//! bound plan ─bind→ relations ─rewrite, optimize→ nodes ─run→ rows
//!                               statistics ↗        └ kept with the statement (`choice`)
//! ```
//!
//! DataFusion plans for each execution and reads tables whole, but takes nanoseconds for a row. This executor plans once and
//! follows indexes from table to table, but takes a microsecond for a row. [`RowPlans`] compares the two estimates.
//!
//! **Guarantee:** an attempt changes nothing and gives no row before it has all. So it can always begin again: when answers
//! of other nodes have come (`run::reads`), on another thread when it takes long, with another plan when the estimates were
//! wrong, or in DataFusion.
//!
//! What must not happen twice is kept from one attempt to the next: volatile values (`run::draws`), and the answers of calls that the
//! session makes for it (`routines::replay`).
//!
//! Calls that act, such as those of volatile routines and sequences, are made between attempts at the subtrees of a plan (`calls`), after which
//! the execution keeps its plan and its executor. Where that cannot be done, DataFusion calls them over the rows of `subplans`.
//!
//! It does not lock rows itself. Expressions, access paths and aggregates are those of the other executors.

mod ahead;
mod attempts;
mod bind;
mod calls;
mod choice;
mod cost;
mod explain;
mod nulls;
mod optimize;
mod plan;
mod planner;
mod relation;
mod rewrite;
mod run;
mod subplans;
mod tables;
mod turns;
mod value;

pub use choice::{Executor, Outcome, Request, RowPlans};
pub use explain::Choice;
pub(crate) use optimize::direct::estimate_scan;
pub(crate) use run::{HashIndex, hash_of, positive, tile};

/// Stack that so many nodes of a plan need at most, and how much is added when less is left, in bytes.
const STACK_NODES: usize = 400;
const STACK_NEEDED_BYTES: usize = 1 << 20;
const STACK_ADDED_BYTES: usize = 8 << 20;

pub(crate) fn with_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK_NEEDED_BYTES, STACK_ADDED_BYTES, work)
}

/// For an attempt at a plan of so many nodes.
fn with_stack_for<T>(nodes: usize, work: impl FnOnce() -> T) -> T {
    let needed = STACK_NEEDED_BYTES * (1 + nodes / STACK_NODES);
    stacker::maybe_grow(needed, needed + STACK_ADDED_BYTES, work)
}
