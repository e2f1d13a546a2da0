//! What a run is given, and what comes of it.

use super::{Fault, SECOND};
use crate::checker::Checked;
use crate::network;
use std::collections::BTreeMap;
use std::fmt;

/// What a run is made of, apart from its seed.
#[derive(Clone, Debug)]
pub struct Options {
    pub nodes: u32,
    /// Faults strike for so long, in virtual nanoseconds.
    pub fault_nanos: u64,
    /// Instead of faults drawn from the seed: when, and what.
    pub faults: Option<Vec<(u64, Fault)>>,
    /// Clients that do nothing but transfer money, so that they meet all the time; beside the others.
    pub payers: u64,
    /// The nodes lie in three regions, in turn, and tables have homes there.
    pub regions: bool,
    /// Clients race for ranges of rows and for unique values, beside lists and accounts; the shards of those are split and merged.
    pub races: bool,
    /// What is wrong with the program on purpose.
    pub bug: Bug,
}

/// Bugs that must be found: what this world is worth is proven by them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    #[default]
    None,
    /// Commits are acknowledged, votes are cast and support is promised before they are on disk.
    SkipSync,
    /// Leases end when support ends by the holder's own clock, as if all clocks showed the same.
    SkipOffset,
    /// Commits are acknowledged before other stores have stopped to answer what was newest before them.
    SkipReaders,
    /// A copy of a node's disk counts as the node.
    TrustCopies,
    /// Replicas in other regions go on answering for keys that are being written.
    SkipAnnouncements,
    /// SERIALIZABLE transactions commit although a range that they have read has changed.
    SkipValidation,
    /// A unique value is taken without the lock of its entry.
    SkipEntryLocks,
}

impl Bug {
    /// Those that are bugs.
    pub const ALL: [Bug; 7] = [
        Bug::SkipSync,
        Bug::SkipOffset,
        Bug::SkipReaders,
        Bug::TrustCopies,
        Bug::SkipAnnouncements,
        Bug::SkipValidation,
        Bug::SkipEntryLocks,
    ];
}

impl Default for Options {
    fn default() -> Self {
        Options {
            nodes: 3,
            fault_nanos: 12 * SECOND,
            faults: None,
            payers: 0,
            regions: false,
            races: false,
            bug: Bug::None,
        }
    }
}

/// What happened in a run that found nothing wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// Equal for two runs of one seed.
    pub trace_hash: u64,
    pub steps: u64,
    pub virtual_nanos: u64,
    pub faults: u64,
    /// What the faults were, as far as they did something.
    pub effects: BTreeMap<&'static str, u64>,
    pub lives: u64,
    pub acknowledged: u64,
    pub refused: u64,
    pub unknown: u64,
    /// By SQLSTATE.
    pub errors: BTreeMap<String, u64>,
    /// From the end of all faults until every client had committed something.
    pub recovery_nanos: u64,
    pub network: network::Stats,
    /// By checker: what it has checked.
    pub checked: Vec<(&'static str, Checked)>,
}

/// What must not be, and the run to see it again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub seed: u64,
    pub at_nanos: u64,
    pub what: String,
    /// The faults that had struck.
    pub faults: Vec<(u64, Fault)>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = |nanos: u64| nanos as f64 / 1e6;
        write!(
            f,
            "seed {}, at {:.3} ms: {}",
            self.seed,
            millis(self.at_nanos),
            self.what
        )?;
        for (at, fault) in &self.faults {
            write!(f, "\n  {:.3} ms: {fault}", millis(*at))?;
        }
        Ok(())
    }
}

impl std::error::Error for Violation {}
