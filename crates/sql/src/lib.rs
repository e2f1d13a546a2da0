//! SQL: from statement text to rows.
//!
//! Three executors, one semantics. Every statement is analysed once, by our own binder, into a typed
//! DataFusion `LogicalPlan` with PostgreSQL's rules ([`query`]). Reads by key and single-table changes then run on the
//! [`direct`] executor. Other queries run on the row executor ([`rows`]) if [`statistics`] say that they touch few rows, and
//! else as a DataFusion physical plan. All evaluate the same analysed expressions.

pub mod access;
mod admission;
pub mod arrow_bridge;
pub mod backup;
pub mod cancel;
pub mod catalog;
pub mod cluster;
pub mod context;
pub mod copy;
mod cron;
mod cross_shard;
pub mod dblink;
pub mod ddl;
pub mod direct;
pub mod dml;
pub mod explain;
pub mod files;
mod foreign;
pub mod functions;
pub mod instance;
pub mod inverted;
pub mod jobs;
mod json_rows;
mod large_objects;
pub mod monitor;
pub mod notify;
pub mod overlap;
pub mod peers;
pub mod pg_catalog;
pub mod plan_cache;
pub mod pruning;
pub mod query;
pub mod reference;
mod replicated;
pub mod response;
pub mod routines;
pub mod rows;
mod sagas;
pub mod session;
mod spool;
pub mod statistics;
pub mod streams;
pub mod subscriptions;
pub mod table_codec;
mod transaction_ids;
pub mod vectors;
pub mod waiting;
mod walk;

#[cfg(test)]
mod test_effects;
#[cfg(test)]
mod test_world;
