//! The direct executor: statements that touch a few rows, without a DataFusion plan.
//!
//! [`compile_query`] looks at an analysed plan. If it reads one table through a bounded part of its
//! primary key or of an index, or no table at all, the plan becomes a [`DirectQuery`]: an access path
//! ([`access`]), then a short list of steps over rows. Anything else is left to [`crate::rows`] or DataFusion.
//!
//! Expressions become [`Scalar`]s, trees over [`types::Datum`]. An expression that has no tree of its
//! own is evaluated by DataFusion on one row (`physical`), so the two roads have one meaning.
//!
//! Decisions that depend on values (which keys, NULL in a bound, LIMIT) are made at execution, since
//! plans are shared by executions with different parameters.

pub mod access;
pub(crate) mod bounds;
pub(crate) mod choice;
mod compile;
pub mod cursor;
pub mod derived;
mod describe;
mod estimate;
pub mod folding;
pub mod implication;
pub mod implied;
mod integers;
mod locking;
mod merge;
pub mod partitions;
mod physical;
pub(crate) mod points;
mod prefixes;
mod probing;
pub mod query;
mod queue;
pub mod regions;
pub mod rivals;
pub mod scalar;
mod scalar_compile;
mod scalar_eval;
pub(crate) mod sets;
pub(crate) mod skipping;
mod steps;
pub(crate) mod ties;

#[cfg(test)]
mod property_tests;

pub use access::{AccessPath, Locator};
pub use compile::{StepsOver, compile_query, compile_repeated};
pub use query::{DirectQuery, RowLock};
pub use scalar::{Input, Scalar};
pub(crate) use scalar_compile::comparison_of;
pub use scalar_eval::convert;
pub(crate) use scalar_eval::{copy, put, store};
pub use steps::limits;
