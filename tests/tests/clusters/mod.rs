//! Clusters that replicate to each other, in the simulator: stories without faults, and many seeds with all of them.

mod constraints;
mod functions;
mod net;
mod rules;
mod stage;
mod streams;
mod sweep;
mod xmin;
