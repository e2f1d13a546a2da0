//! Any node may be the only one that is left, at any moment: see [`node::recovery`].
//!
//! Under the usual clients and faults, disks are copied and recovered, with interruptions. The cluster goes on, and in the end knows all
//! that was ever committed. Each recovered disk must have exactly what the cluster shows at that disk's recovery point.

use super::guest::Stay;
use super::{MILLI, Manners, Options, SECOND, Violation, World, operator};
use crate::executor::NodeId;
use node::recovery::{Survivor, recover};
use std::sync::Arc;
use std::time::Duration;
use storage::{Engine, SimDisk, mvcc};
use types::key::table_prefix;
use types::{SqlState, Timestamp};

/// Among the effects: copies that were no snapshot of the cluster before their recovery. A run without one proves little.
pub const TORN: &str = "disks that were torn";

/// Between two copies, in virtual nanoseconds.
const PAUSE_NANOS: u64 = 270 * MILLI;
const FIRST: NodeId = NodeId(1);

/// The rows of a disk, and as of when they should be.
type Contents = (Vec<mvcc::Row>, Timestamp);

/// Runs the world of this seed.
pub fn run(seed: u64, options: &Options) -> Result<Stay, Violation> {
    let mut world = World::of_run(seed, options);
    world.watch.ignores_logs = true;
    match world.try_survivors().and_then(|()| world.sweep_alone()) {
        Ok(()) => Ok(Stay {
            trace_hash: world.executor.trace_hash(),
            effects: std::mem::take(&mut world.effects),
        }),
        Err(what) => Err(world.violation(what)),
    }
}

impl World {
    fn try_survivors(&mut self) -> Result<(), String> {
        self.form_with_shards()?;
        let manners = |pays| Manners {
            pause_nanos: 50 * MILLI,
            reads_percent: 0,
            patience_nanos: 5 * SECOND,
            pays,
        };
        for pays in [false, true] {
            self.start_client(manners(pays));
        }
        self.begin_faults();
        let mut recovered = Vec::new();
        while self.now() < self.began_nanos + self.fault_nanos {
            self.run_until(self.now() + PAUSE_NANOS)?;
            let node = NodeId(1 + self.dice.below(self.hosts.len() as u64) as u32);
            recovered.extend(self.recover_copy(node).map_err(|error| error.to_string())?);
        }
        self.end_faults();
        self.await_progress()?;
        self.stop_clients(manners(false))?;
        self.await_equal_replicas()?;
        // For outcomes that gateways have left, and for a last recovery point.
        self.run_until(self.now() + 2 * SECOND)?;
        let all = self.host(FIRST).copy_disk();
        for [(before, newest), (after, point)] in recovered {
            *self.effects.entry(TORN).or_insert(0) += u64::from(Ok(before) != rows(&all, newest));
            if Ok(after) != rows(&all, point) {
                return Err(format!(
                    "a recovered disk differs from the cluster at {point}"
                ));
            }
        }
        let checked = self.board.lock().history.check();
        checked.map(drop).map_err(|broken| broken.to_string())
    }

    fn form_with_shards(&mut self) -> Result<(), String> {
        let faults = std::mem::take(&mut self.faults);
        self.set_clocks();
        for node in self.nodes() {
            self.start(node);
        }
        self.await_formation()?;
        for at in ["account/2", "list/0"] {
            let gateway = self.board.lock().gateways[&FIRST].clone();
            operator::split(gateway, at.to_owned(), Arc::clone(&self.board));
            self.run_until(self.now() + SECOND / 2)?;
        }
        self.faults = faults;
        Ok(())
    }

    /// What the copy has before and after. `None`: it is refused.
    fn recover_copy(&mut self, node: NodeId) -> types::Result<Option<[Contents; 2]>> {
        let disk = self.host(node).copy_disk();
        let env = self.executor.machines().env(node);
        let mut count = |what| *self.effects.entry(what).or_insert(0) += 1;
        let checked = Survivor::examine(&disk, false).and_then(|it| Ok((it.check()?, it)));
        let (point, mut survivor) = match checked {
            Err(error) if error.state == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                count("disks that were refused");
                return Ok(None);
            }
            checked => checked?,
        };
        count("disks that were recovered");
        let before = (rows(&disk, Timestamp::MAX)?, survivor.newest());
        let mut room_bytes = 1 + self.dice.below(16_000);
        loop {
            disk.set_faults(|faults| faults.full_after_bytes = Some(room_bytes));
            match recover(&disk, &survivor, &*env.rng, Timestamp::ZERO, "") {
                Err(error) if error.state == SqlState::DISK_FULL => room_bytes *= 3,
                ended => break ended?,
            }
            count("recoveries that were interrupted");
            disk.crash(|| self.dice.next_u64());
            survivor = Survivor::examine(&disk, false)?;
        }
        Ok(Some([before, (rows(&disk, Timestamp::MAX)?, point)]))
    }

    /// A survivor that waits for the others for longer than history is kept does not lose its point.
    fn sweep_alone(&mut self) -> Result<(), String> {
        for node in self.nodes() {
            self.crash(node, true, 3600 * SECOND, false);
        }
        let point = |world: &World| {
            let survivor = Survivor::examine(&world.hosts[0].copy_disk(), false);
            survivor
                .and_then(|it| it.check())
                .map_err(|it| it.to_string())
        };
        let before = point(self)?;
        self.options.gc_ttl = Duration::ZERO;
        self.start(FIRST);
        self.run_until(self.now() + 2 * SECOND)?;
        let gateway = self.board.lock().gateways[&FIRST].clone();
        let sweep = async move { drop(gateway.store.collect_garbage().await) };
        gateway.env.spawn.spawn("sweep", Box::pin(sweep));
        self.run_until(self.now() + SECOND)?;
        match point(self) {
            Ok(after) if after == before => Ok(()),
            after => Err(format!("a sweep has made {after:?} of the recovery point")),
        }
    }
}

/// Without those that the cluster keeps about itself.
fn rows(disk: &SimDisk, at: Timestamp) -> storage::Result<Vec<mvcc::Row>> {
    let (start, end, all) = (table_prefix(1), table_prefix(u32::MAX), usize::MAX);
    Ok(mvcc::scan(&*disk.snapshot(), &start, &end, at, false, all, all)?.rows)
}
