//! One test binary for what no single crate can show.

#![allow(
    clippy::disallowed_methods,
    reason = "tests run on the real clock and real threads"
)]

mod abandoned;
mod actions;
mod births;
mod builds;
mod business;
mod clusters;
mod cron;
mod exchanges;
mod executors;
mod flat;
mod gateways;
mod histories;
mod interruptions;
mod kept_plans;
mod large;
mod loads;
mod locality;
mod locks;
mod lulls;
mod migrations;
mod notifications;
mod numbers;
mod outbox;
mod overlaps;
mod paths;
mod polls;
mod pools;
mod pruning;
mod queues;
mod races;
mod restarts;
mod retries;
mod row_locks;
mod sagas;
mod seeds;
mod sessions;
mod shaken;
mod slt;
mod spread;
mod stage;
mod survivors;
mod tenants;
mod two_phase;
mod upserts;
mod with_queries;
