//! The program as its users meet it: a process with arguments, signals, ports and a folder.
//!
//! Every wait has a deadline and waits for a condition; nodes listen on ports that the system chooses
//! and end with the test that started them.

#![allow(
    clippy::disallowed_methods,
    reason = "tests run on the real clock and real sockets"
)]

mod access;
mod admission;
mod backups;
mod cluster;
mod clusters;
mod console;
mod corruption;
mod dblink;
mod deadlocks;
mod doors;
mod dumps;
mod files;
mod foreign_tables;
mod full_disk;
mod heavy;
mod host;
mod identity;
mod insights;
mod lifecycle;
mod limits;
mod login_rules;
mod memory;
mod monitoring;
mod node;
mod notifications;
mod numbers;
mod operate;
mod pipelines;
mod proxy;
mod recovery;
mod refusals;
mod regions;
mod repair;
mod sagas;
mod scaling;
mod scripts;
mod sessions;
mod shell;
mod spread;
mod streams;
mod subscriptions;
mod traces;
mod two_phase;
mod unlocks;
mod upserts;
mod workload;
