//! Tables that are replicated between clusters, and their streams (`docs/replication.md`,
//! `docs/decisions/0024-replication-between-clusters.md`). What a state is, and which row it stands for, is the crate `replication`.
//!
//! ```text
//!   client ─► Writer ─► row + state                                    row + state ◄─ Applier ◄─ Sorter
//!                             │                                                                    ▲
//!                       Shards::history ─► Reading ─► End ◄─── Pump, run by the keeper ───► End ───┘
//! ```
//!
//! # What it guarantees
//! - **A row and its state change in one transaction**, under the locks of both, whether a client writes or a stream.
//! - **A window is applied once and whole:** its states, rows and conflicts commit with the stream's position, and only if that was the
//!   one that the window began at. So it does no harm if two nodes run one stream.
//! - **Nothing loops:** a state that brings nothing new is not written, and so not sent on.
//! - **Constraints hold after every window.** What it takes for that is a write like any other, which the other clusters hear of
//!   ([`repairs`]). No conflict stops a stream.
//!
//! # What it does not do
//! It sends no definitions and no sequences, and fires no triggers.

mod applying;
pub(crate) mod calls;
mod end;
pub(crate) mod functions;
mod keeper;
mod reading;
mod repairs;
pub(crate) mod routines;
pub(crate) mod settling;
mod showing;
mod states;
pub(crate) mod stored;
mod sweep;
pub(crate) mod views;

pub(crate) use applying::{Applier, Window};
pub(crate) use end::End;
pub(crate) use states::{States, key_class};
