//! Large queries over all nodes: a scan, and the steps right above it, run where the rows are.
//!
//! # Words
//! - A *fragment* is what a node does with rows of one table: scan some columns, leave out rows by the keys of joins
//!   ([`crate::query::join_keys`]), filter, project, aggregate partially, keep the first rows of an order ([`fragment`]).
//! - A *slice* is one run of a fragment: from a key on, within one shard, until the span ends or a [`Quota`] of rows, time or
//!   output is spent. Its answer is all of its output, and the key at which the next slice begins ([`mod@slice`]).
//! - A *tail* is what the gateway does next with a fragment's rows, and a node can do as well if it is sent the build sides: hash
//!   joins, and the steps between and above them ([`tail`]).
//! - A shard's *scanner* is the replica that runs its slices: the lease holder, but for large tables ([`txn::kv::Shards::scanners`]).
//!
//! # How it works
//! ```text
//!            gateway                                    scanner
//!   Aggregate (final)
//!     Spread: lineitem ── fragment, span, timestamp ──►  Aggregate (partial)
//!                                                          Filter
//!                      ◄──── batches, next key ────────      Scan (its own column cache)
//! ```
//! 1. [`place`] gives the planner a [`SpreadExec`] in place of a scan if the scan is large and other nodes hold its shards.
//! 2. [`PushToNodes`] moves the steps above it into its fragment, as far as other nodes can evaluate them ([`expression`]).
//! 3. [`BroadcastJoins`] gives it a tail. Whether that is sent is decided for each slice.
//! 4. [`gather`] asks for a few slices at a time, and for the next slice of a span when it takes the one before.
//!    [`service`] answers; [`wire`] has the bytes.
//!
//! # What it guarantees
//! - **Each row once.** Every step of a fragment gives a valid result for any part of the rows, and a slice is answered whole or
//!   not at all. A slice without an answer (the node died, was out of memory, met an error) is run by the lease holder, and
//!   at last by the gateway itself, which so raises an error of the query with its own words.
//! - **One snapshot.** Every slice reads at the statement's timestamp through its node's [`txn::kv::Shards`], like any other scan.
//!   Where a slice runs is a matter of speed only: a shard that has split or moved is followed there. Other nodes keep the
//!   snapshot's history ([`crate::peers::snapshots`]).
//! - **Own writes.** The gateway runs the slices of shards that the transaction has written. SERIALIZABLE notes all spans at once.
//! - **Rights.** Privileges are checked, and policies made filters, when the gateway plans. Functions that need the session or
//!   the catalog stay there; the others get the session's time zone and styles.
//! - **No state between calls.** A node holds nothing of a query but the slices that it is running. A client that reads no more
//!   rows stops all work; a canceled statement cancels its slices; those of a gateway that is gone end by their quota.
//!
//! # What it does not do
//! Joins of two large sides, final aggregates, windows and sorts run at the gateway; nodes never exchange rows with each other.
//! Decisions 21 and 76 say why.

mod broadcast;
mod build_side;
mod counts;
mod exec;
mod expression;
mod fragment;
mod gather;
mod join;
mod placement;
mod pushdown;
mod service;
mod silence;
mod slice;
mod tail;
mod wire;

pub(crate) use broadcast::{BroadcastJoins, is_within_tail};
pub(crate) use exec::SpreadExec;
pub(crate) use placement::{Placement, place};
pub(crate) use pushdown::PushToNodes;
pub(crate) use service::{SliceService, apart};
pub(crate) use silence::SilentNodes;
pub(crate) use slice::Quota;

type Plan = std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan>;
