//! How many nodes the cluster should have, and which one may go.
//!
//! Each [`Policy`] looks at the nodes' [`Usage`] and wishes for a number of nodes, with a reason in words:
//!
//! | kind       | wishes for                                                                            |
//! | ---------- | ------------------------------------------------------------------------------------- |
//! | manual     | a given number; it overrules all other kinds                                          |
//! | threshold  | more if a metric was above one value for most of a window, fewer if below another     |
//! | scheduled  | a given number for some time after each moment of a cron pattern                      |
//! | predictive | enough for what came at the next moments of earlier seasons, while that proves right  |
//!
//! The highest wish wins, so a cluster grows if one policy says so and shrinks only if all do. [`Scaler::step`] turns it
//! into a [`Decision`]. All of this is pure: time is an argument, and an [`Actuator`] starts and stops the machines.
//!
//! **One change at a time.** Nothing is decided between a change and [`Scaler::end`]. A change adds as many nodes as
//! are missing, or removes one.
//!
//! **It does not flap.** Windows begin anew when the number of nodes changes, a policy wishes for no change during its
//! cool-down, and a threshold keeps a node whose load would push the others over the upper value.
//!
//! **It never makes things worse.** A node goes only if [`Removal::choose`] finds one that the copies, regions and disks
//! can do without, in a cluster that repairs nothing.
//!
//! What must outlive a cluster manager is a [`Memory`]. Windows are not in it: the next manager fills them again.

mod actuator;
mod arrivals;
mod definition;
mod forecast;
mod policy;
mod removal;
mod scaler;
mod schedule;
#[cfg(test)]
mod tests;
mod threshold;
mod usage;

pub use actuator::{Actuator, Member, Order};
pub use arrivals::Arrivals;
pub use forecast::{Forecast, Predictive};
pub use policy::{MAX_NODES, MAX_POLICIES, Policy, Rule};
pub use removal::{Removal, lacks_room};
pub use scaler::{Change, Decision, Memory, Scaler, Verdict};
pub use schedule::Schedule;
pub use threshold::Threshold;
pub use usage::{Metric, Usage};

/// `1 node`, `3 nodes`.
pub fn nodes_in_words(count: usize) -> String {
    match count {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    }
}

fn micros(duration: std::time::Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
