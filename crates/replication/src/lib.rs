//! Replication between clusters that all take writes (`docs/replication.md`, `docs/decisions/0024-replication-between-clusters.md`).
//!
//! # What it is
//! Beside each row of a replicated table lies its [`State`]: the newest [`Version`]s of it that were written without knowledge of each
//! other. That is a multi-value register (Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data Types",
//! 2011), and mostly holds one version.
//!
//! ```text
//!   a client's write ──► State::write ─┐                       ┌─► State::resolve(rules) ──► the row in the table
//!                                      ├─► the stored state ───┤
//!   another cluster ───► State::merge ─┘                       └─► stream::pump ──► other clusters
//! ```
//!
//! # What it guarantees
//! - [`State::merge`] is commutative, associative and idempotent, and knows no rules. So clusters that have heard of the same writes
//!   have the same states, in whatever order, however often and by whatever way they heard of them.
//! - [`State::resolve`] is a function of the state and the [`Rules`] alone. So they have the same rows.
//! - A write replaces the versions that its cluster had. Only version vectors decide that; clocks decide only between true conflicts.
//!
//! # What it does not do
//! It knows neither tables nor types: a value is its text. `sql::replicated` stores states, calls users' functions and keeps constraints.

pub mod conflict;
mod merging;
mod plain;
#[cfg(test)]
mod properties;
pub mod protocol;
mod resolve;
mod rules;
mod state;
pub mod stream;
mod version;

pub use conflict::Conflict;
pub use plain::Plain;
pub use resolve::Resolution;
pub use rules::{Rule, Rules};
pub use state::{State, Written};
pub use version::{Cell, ColumnId, Dot, Life, Origin, Value, Version, column_id};
