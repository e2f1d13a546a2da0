//! Do transactions see each other's appends as their isolation levels promise?
//!
//! Transactions read whole lists and append numbers that are used only once. So a read tells which appends came before
//! it, and in which order; and the longest read of a list tells the same of all shorter ones. From that follows which
//! transactions must have come before which others. If some of them must have come before themselves, the history
//! cannot be. The idea is Kingsbury's and Alvaro's ("Elle: Inferring Isolation Anomalies from Experimental
//! Observations", 2020); the names of the anomalies are Adya's ("Weak Consistency", 1999).
//!
//! # What comes before what
//! | Dependency | Comes before | Why |
//! | --- | --- | --- |
//! | write-write | whose append stands first | the list's order |
//! | write-read | whose append was read | it was there |
//! | read-write | whose read lacks an append | it was not there yet |
//! | real time | who had ended | the other one had not begun |
//!
//! # What a level promises
//! is which steps of a transaction happen at one instant. Every step is a vertex, and time runs along the edges:
//!
//! ```text
//!   SERIALIZABLE       ●                  all reads and appends
//!   REPEATABLE READ    ●────────────►●    all reads; the appends. In between nobody else appends to the same lists
//!   READ COMMITTED     ●──►●──►●────►●    each read, one after the other; the appends
//! ```
//!
//! So transactions of different levels are judged together, each by what its own level promises. As in PostgreSQL, SERIALIZABLE
//! ones are kept apart from each other only (decision 96). One that reads a list to which lower levels append has the two instants
//! of REPEATABLE READ, and between them no other SERIALIZABLE one appends to what it has read. More than the standard asks: nobody
//! reads what is older than an acknowledged commit.
//!
//! # Unknown outcomes
//! A transaction whose outcome is unknown counts as committed if one of its appends was seen. Then all of them must be
//! there. What it read itself says nothing.

use super::{Broken, Checked, Interval, Outcome, Result};
use graph::{Kind, Step};
use lists::Lists;
pub use txn::kv::Isolation;

mod explain;
mod graph;
mod instants;
mod lists;
#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

/// A transaction as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub client: u64,
    pub interval: Interval,
    pub isolation: Isolation,
    pub outcome: Outcome,
    /// In their order; of the reads those that were answered.
    pub operations: Vec<Operation>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Everything that was in the list.
    Read { list: u64, values: Vec<u64> },
    /// Of a number that no other append in the history has.
    Append { list: u64, value: u64 },
}

impl Operation {
    pub fn is_append(&self) -> bool {
        matches!(self, Operation::Append { .. })
    }
}

/// Counts `transactions`, those of `unknown` outcome that were `seen`, `reads`, and `appends` in lists that were read.
pub fn check(history: &[Transaction]) -> Result {
    let lists = Lists::new(history)?;
    lists.check_unseen()?;
    let dependencies = instants::dependencies(&lists);
    // What needs the fewest kinds of dependency is the worst, and is named first.
    for most in Kind::DEPENDENCIES {
        if let Some(cycle) = dependencies.short_cycle(most) {
            let text = explain::cycle(history, &cycle);
            return Err(Broken::new(anomaly(&cycle), text));
        }
    }
    let unknown = |txn: &Transaction| txn.outcome == Outcome::Unknown;
    let seen = (0..history.len()).filter(|txn| unknown(&history[*txn]) && lists.is_committed(*txn));
    Ok(Checked::new([
        ("transactions", history.len() as u64),
        (
            "unknown",
            history.iter().filter(|txn| unknown(txn)).count() as u64,
        ),
        ("seen", seen.count() as u64),
        ("reads", lists.reads.len() as u64),
        (
            "appends",
            lists.orders.values().map(|order| order.len() as u64).sum(),
        ),
    ]))
}

/// The name of what a cycle shows.
fn anomaly(cycle: &[Step]) -> &'static str {
    let has = |kind| cycle.iter().any(|step| step.kind == kind);
    let missed = cycle.iter().filter(|step| step.kind == Kind::ReadWrite);
    let one_list = cycle.iter().all(|step| step.list == cycle[0].list);
    match missed.count() {
        _ if has(Kind::RealTime) => "real time",
        0 if has(Kind::WriteRead) => "G1c (circular information flow)",
        0 => "G0 (write cycle)",
        1 if one_list && cycle.len() == 2 && has(Kind::WriteWrite) => "lost update",
        1 => "G-single (read skew)",
        _ => "G2 (write skew)",
    }
}
