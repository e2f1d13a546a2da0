//! Admission control: which work goes first when a node has more than it can do (`docs/admission.md`).
//!
//! - [`Cost`] learns from the executions of a plan whether it is short, medium or long.
//! - [`Controller`] says when a statement starts. Short ones start at once.
//! - [`Meter`] tells how much of the processor statements leave, and [`Chore`] how long background work rests therefore.
//!
//! Invariant: nothing here reads a clock or waits. Time and load are arguments; `sql::admission` and `server::compute` drive it.

mod controller;
#[cfg(test)]
mod controller_tests;
mod cost;
mod pace;

pub use controller::{Controller, Load, Obstacle, Priority, Quota, Request, Standing, Ticket};
pub use cost::{Class, Cost};
pub use pace::{Chore, Meter};
