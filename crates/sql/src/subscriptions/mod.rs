//! Subscriptions: tables that follow the publications of a PostgreSQL server, or of another cluster (`docs/subscriptions.md`).
//!
//! ```text
//!   publisher ─► COPY of each new table, at a snapshot of its own ─┐
//!             └► the slot's transactions, several to a commit ─────┴─► Applier ─► INSERT, UPDATE, DELETE
//! ```
//!
//! A subscription is a row (`stored`). While it is enabled, it names a job ([`crate::jobs`]), whose owner does the work
//! (`worker`). Each ALTER names a new job, so a worker never sees its subscription change: it only finds that it is not wanted.
//!
//! # What it guarantees
//! - **A transaction of the publisher is applied once, whole and in order.** Its rows commit with the subscription's position, and only
//!   if the row still has the worker's job and the position at which the worker began. So it does no harm if two nodes work at once.
//! - **The publisher is told only positions that are committed here.** A slot that is further than that has lost changes, which is an error.
//! - **A copy and the stream meet exactly.** A table's rows commit with the position of their snapshot, and transactions that committed
//!   before it leave that table alone. The stream stands still during a copy, so it cannot pass that position.
//! - **A table is written with the rights of its owner**, whose triggers, defaults and constraints are evaluated.
//!
//! # What it does not do
//! It receives no definitions, and resolves no conflicts: that is `replicated`.

mod applier;
pub(crate) mod options;
pub(crate) mod publisher;
mod standing;
pub(crate) mod stored;
mod stream;
mod target;
pub(crate) mod views;
pub(crate) mod worker;

pub use publisher::{Connector, PublisherConnection};
pub use standing::Standing;
pub(crate) use target::{qualified, relation_named, table_named};
