//! A model of a large cluster under the real planner and the real scaling policies: `phantomdb simulate`.
//!
//! Nodes and shards are numbers. Time passes in rounds; in each, copies advance, the [`Scenario`]'s events happen, every
//! shard's load is measured with some noise, and [`cluster::plan_moves`] is given the whole view, as the cluster manager
//! gives it. The run ends when the last event is over and the cluster has been left alone for a while. Its [`Outcome`] says
//! how long balance took, what was copied beside the least that would do, what was done twice, and how long plans took.
//!
//! It is pure: the same scenario gives the same moves, and the clock that times the plans is the caller's.
//!
//! It is not the simulator (`sim`), which runs whole nodes to find their faults. There is no Raft here and no network: a
//! copy takes its bytes divided by its part of two nodes' bandwidth, any other move takes one round, and a node that has
//! more load than cores carries it all the same. Shards are neither split nor merged.

mod chart;
mod moves;
mod outcome;
mod run;
mod scenario;
mod world;

pub use chart::svg;
pub use cluster::BalanceStrategy;
pub use outcome::{Outcome, Phase, Sample};
pub use run::{Observer, run};
pub use scenario::{Change, Event, Expectation, Machine, Scenario};

const MIB: f64 = (1 << 20) as f64;
