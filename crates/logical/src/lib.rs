//! What is said on a connection for logical replication (PostgreSQL's manual, sections 55.4, 55.5 and 55.9). Nothing here
//! knows where changes come from: that is `sql::streams`.
//!
//! - [`Command`]: the grammar of `START_REPLICATION` and its kin.
//! - [`position`]: commit timestamps as log sequence numbers.
//! - [`Encoder`]: transactions as messages of an output [`Plugin`]; [`Feedback`]: what the client answers.
//! - [`Received`]: those messages as a subscription reads them.

mod command;
mod decoder;
mod encoder;
mod frames;
mod pgoutput;
mod plugin;
pub mod position;
mod test_decoding;
pub mod wal2json;

pub use command::{Command, CreateSlot, SnapshotUse, StartReplication};
pub use decoder::{Change, Field, PublishedTable, Received};
pub use encoder::{Column, Declaration, Emitted, Encoder, Relation, UserType};
pub use frames::{Feedback, Messages};
pub use plugin::{Format, Plugin};
