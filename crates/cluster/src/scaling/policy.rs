//! A policy: a rule, and the bounds within which it may change the cluster.

use super::{Predictive, Schedule, Threshold};
use std::time::Duration;

/// Policies of one cluster: each is evaluated every second, and their forecasts share a row.
pub const MAX_POLICIES: usize = 16;
/// The most nodes that a policy may ask for.
pub const MAX_NODES: usize = 10_000;

/// See the module. [`Policy::parse`] makes one of its definition.
#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    pub name: String,
    pub rule: Rule,
    /// Bounds of this policy's wishes; another policy may wish for more.
    pub min_nodes: usize,
    pub max_nodes: usize,
    /// From the end of any change until this policy wishes for the next.
    pub cooldown: Duration,
    /// Its wishes are written down, and have no say.
    pub dry_run: bool,
}

/// The kinds of policies: see [`crate::scaling`].
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    Manual { nodes: usize },
    Threshold(Threshold),
    Scheduled(Box<Schedule>),
    Predictive(Predictive),
}

impl Rule {
    /// As definitions say it.
    pub fn kind(&self) -> &'static str {
        match self {
            Rule::Manual { .. } => "manual",
            Rule::Threshold(_) => "threshold",
            Rule::Scheduled(_) => "scheduled",
            Rule::Predictive(_) => "predictive",
        }
    }
}

/// How many nodes a rule wants.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Wish {
    pub(super) nodes: usize,
    pub(super) reason: String,
}

impl Wish {
    pub(super) fn new(nodes: usize, reason: impl Into<String>) -> Wish {
        let reason = reason.into();
        Wish { nodes, reason }
    }
}

impl Policy {
    /// The wish within the bounds, for a cluster of `size` nodes.
    pub(super) fn bound(&self, wish: Wish, size: usize) -> Wish {
        let (min, max) = (self.min_nodes, self.max_nodes);
        if size < min && wish.nodes < min {
            return Wish::new(min, format!("min_nodes is {min}"));
        }
        if size > max && wish.nodes > max {
            return Wish::new(max, format!("max_nodes is {max}"));
        }
        Wish::new(wish.nodes.min(max).max(min), wish.reason)
    }
}
