//! What passes between nodes, and the calls of [`ShardServer`] over the network.
//!
//! - [`wire`]: questions and answers as bytes.
//! - [`RemoteShards`]: another node's store as a [`ShardServer`]: the asking end.
//! - [`Service`]: the answering end, before this node's own store.
//!
//! [`ShardServer`]: crate::shard_server::ShardServer

mod holders;
mod long_scans;
mod opening;
mod remote;
mod service;
#[cfg(test)]
mod tests;
pub mod wire;

pub use remote::RemoteShards;
pub use service::{EXPEL_AFTER, Service};

/// Longest request in bytes. Commits travel in parts, so it has at most one long row beside some MiB of others.
pub const REQUEST_BYTES: usize = types::row::MAX_ROW_BYTES + (8 << 20);

/// Longest answer in bytes: what a scan's page is kept to. A single row that is larger is sent all the same.
pub const ANSWER_BYTES: usize = 8 << 20;
