//! The shell of a node: sockets, clocks, configuration, metrics, and the command line.
//!
//! Invariant: no other crate of the product opens a socket, reads a clock or starts a thread on
//! its own (the disk engine's excepted).

#![allow(
    clippy::disallowed_methods,
    reason = "this crate owns the real clocks, sockets, threads and tasks"
)]

pub mod allocator;
mod backup_locations;
pub mod cert;
pub mod cli;
pub mod client;
pub mod cluster;
mod cluster_actions;
mod cluster_views;
mod compactions;
pub mod compute;
pub mod config;
mod console;
pub mod demo;
pub mod discovery;
pub mod env;
pub mod event_feed;
mod file_folder;
pub mod hba;
pub mod http;
mod link_client;
pub mod listener;
pub mod logging;
mod lone_session;
pub mod memory;
pub mod metrics;
pub mod node_list;
mod open_files;
pub mod operate;
pub mod otlp;
mod panics;
pub mod phase;
pub mod proxy;
mod publisher_client;
pub mod reference;
pub mod rpc;
pub mod scaling;
mod shared_loop;
pub mod shell;
pub mod simulate;
pub mod start;
mod step_client;
mod stop_signals;
mod stream_client;
pub mod tls;
mod usage;
pub mod wire;
