//! The same cluster and the same faults under a program that this crate does not link, such as SQL.
//!
//! ```text
//!   start ──► the guest runs on every node ──► faults strike ──► all faults end ──► the guest gives its verdict
//! ```

use super::{Fault, Options, SECOND, Violation, World};
use node::Store;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use txn::Coordinator;
use types::env::{Env, Peer, Transport};

/// After the last fault, the verdict must come within this virtual time.
pub(super) const VERDICT_NANOS: u64 = 120 * SECOND;

/// A program that runs on every node, in place of the world's own clients.
pub trait Guest: Send + Sync {
    /// A life of a node serves. What the guest spawns there ends with that life.
    fn start(self: Arc<Self>, seat: Seat);

    /// All faults have ended.
    fn wind_down(&self);

    /// `None`: not yet.
    fn verdict(&self) -> Option<Result<(), String>>;

    /// What it waits for, if no verdict comes.
    fn describe(&self) -> String;
}

/// One life of a node, as a guest sees it.
pub struct Seat {
    pub env: Env,
    pub store: Arc<Store>,
    pub coordinator: Coordinator,
    pub transport: Arc<dyn Transport>,
    /// Once set, it takes the messages and calls of [`types::service::Part::Sessions`].
    pub ears: Arc<OnceLock<Arc<dyn Peer>>>,
}

/// A run that found nothing wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stay {
    /// Equal for two runs of one seed.
    pub trace_hash: u64,
    /// What the faults were, as far as they did something.
    pub effects: BTreeMap<&'static str, u64>,
}

/// Runs the world of this seed with a guest. The leases are checked at every step; Raft's logs are left to [`super::run`].
pub fn run(seed: u64, options: &Options, guest: Arc<dyn Guest>) -> Result<Stay, Violation> {
    let mut world = World::with_guest(seed, options, &guest);
    match world.entertain(&*guest) {
        Ok(()) => Ok(Stay {
            trace_hash: world.executor.trace_hash(),
            effects: std::mem::take(&mut world.effects),
        }),
        Err(what) => Err(world.violation(what)),
    }
}

impl World {
    pub(super) fn with_guest(seed: u64, options: &Options, guest: &Arc<dyn Guest>) -> World {
        let mut world = World::new(seed, options);
        world.watch.ignores_logs = true;
        for (_, fault) in &mut world.faults {
            // Copies of disks try who a node is, which no guest can tell. A node that comes back from the dead tries the guest.
            if let Fault::Clone { node, age_nanos }
            | Fault::OldDisk {
                node, age_nanos, ..
            } = *fault
            {
                let nanos = SECOND + age_nanos;
                *fault = Fault::Stop { node, nanos };
            }
        }
        world.board.lock().guest = Some(Arc::clone(guest));
        world
    }

    fn entertain(&mut self, guest: &dyn Guest) -> Result<(), String> {
        self.set_clocks();
        for node in self.nodes() {
            self.start(node);
        }
        self.await_formation()?;
        self.suffer_faults()?;
        guest.wind_down();
        self.run_until_done(VERDICT_NANOS, |_| guest.verdict().is_some())?;
        guest.verdict().unwrap_or_else(|| {
            Err(format!(
                "{} s after the last fault: {}\n{}",
                VERDICT_NANOS / SECOND,
                guest.describe(),
                super::host::troubles(&self.hosts)
            ))
        })
    }
}
