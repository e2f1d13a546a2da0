//! Sagas where `.slt` files cannot show them: with several sessions, and in a simulated cluster with all its faults.

pub mod node;
mod sessions;
mod shop;
mod sweep;
mod takeover;
mod verdict;
