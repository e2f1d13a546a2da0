//! Change streams: what commits have done to tables, in their order (`docs/change-streams.md`,
//! `docs/decisions/0023-change-streams.md`).
//!
//! # What it guarantees
//! - A stream from a position has every change that was committed above it, once, in the order of commit timestamps. A
//!   transaction comes whole, over however many shards it wrote.
//! - The same position gives the same stream at every node, as long as the history is kept. Else it is an error, never a gap.
//! - Rows are read with the definitions that their tables had at their commit.
//!
//! # How it works
//! Nothing is written for a stream: old versions of rows are its log. A [`Feed`] goes through time in *windows*. For each it reads
//! the changes of the catalog, then those of the followed tables ([`txn::kv::Shards::history`]), and sorts them.
//!
//! ```text
//!                                      ┌─► changes ─► rows of phantom.changes()
//!   Shards::history ─► Window ─► Feed ─┤
//!                                      └─► ChangeStream ─► logical::Encoder ─► client ─► slots
//! ```
//!
//! # What it does not do
//! Versions are all that is known of a transaction. So a row that it changed twice has one change, and the order of its statements
//! is lost; transactions that were given the same timestamp in different shards come as one.

pub(crate) mod changes;
mod definitions;
mod feed;
mod filter;
pub(crate) mod messages;
pub(crate) mod poll;
mod relation;
mod sender;
pub(crate) mod slots;
mod source;
mod swaps;
pub(crate) mod taken;
pub(crate) mod views;
mod window;

pub use feed::Feed;
pub use logical::Messages;
pub use sender::{ChangeStream, Progress};
pub use source::{Named, Published, Selection, Source};
pub use window::Event;

use crate::catalog::publications::RowsDigest;
use crate::context::ReadView;
use crate::instance::Instance;
use crate::table_codec::{Access, TableCodec};
use filter::Evaluator;
use futures::TryStreamExt;
use std::sync::Arc;
use txn::ReadScope;
use types::{Result, Timestamp};

/// How far the end of an idle stream stays behind the clock: more than clocks differ.
const IDLE_LAG_MILLIS: u64 = 1000;

/// A timestamp that holds all commits acknowledged in the scope. It moves on without commits too, so that the position of an idle
/// stream does not grow older than the history.
pub async fn present(instance: &Instance, scope: ReadScope<'_>) -> Result<Timestamp> {
    let lately = instance.physical_time().minus_millis(IDLE_LAG_MILLIS);
    let newest = instance.coordinator.read_timestamp(scope).await?;
    Ok(newest.max(lately))
}

/// What was committed up to `at`.
pub(crate) fn view(instance: &Instance, at: Timestamp) -> ReadView {
    ReadView::committed(Arc::clone(instance.coordinator.shards()), at)
}

/// Of all rows that a view has of a table.
pub(crate) async fn digest(view: &ReadView, codec: &TableCodec) -> Result<RowsDigest> {
    let mut digest = RowsDigest::default();
    let mut pages = view.clone().pages(codec.spans(Access::Primary));
    while let Some(page) = pages.try_next().await? {
        for (key, value, _) in &page.rows {
            digest.add(key, value);
        }
    }
    Ok(digest)
}
