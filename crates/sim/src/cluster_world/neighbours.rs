//! Several clusters at once, each a world of its own with its own faults and clocks, whose guests know of each other.
//!
//! The worlds take turns of a moment each. So a guest may wake a task of another world, which then runs within that moment.

use super::guest::{Guest, Stay, VERDICT_NANOS};
use super::{MILLI, Options, SECOND, Violation, World};
use crate::executor::mix;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One world's turn, in virtual nanoseconds.
const TURN_NANOS: u64 = 2 * MILLI;

/// One of the clusters.
pub struct Neighbour {
    pub options: Options,
    pub guest: Arc<dyn Guest>,
    /// By how much all of its clocks are ahead.
    pub ahead_nanos: u64,
}

/// As [`super::guest::run`]. The first neighbour says for how long faults strike, and its guest gives the verdict, at any time.
pub fn run(seed: u64, neighbours: &[Neighbour]) -> Result<Stay, Violation> {
    let worlds = (0..).zip(neighbours);
    let worlds = worlds
        .map(|(number, it)| World::with_guest(mix(mix(seed, 0), number), &it.options, &it.guest));
    let mut worlds: Vec<World> = worlds.collect();
    if let Err((number, what)) = play(&mut worlds, neighbours) {
        let violation = worlds[number].violation(format!("cluster {number}: {what}"));
        return Err(Violation { seed, ..violation });
    }
    let mut effects = BTreeMap::new();
    for (what, count) in worlds.iter().flat_map(|world| &world.effects) {
        *effects.entry(*what).or_default() += count;
    }
    let hashes = worlds.iter().map(|world| world.executor.trace_hash());
    Ok(Stay {
        trace_hash: hashes.fold(0, mix),
        effects,
    })
}

/// An error names its world.
fn play(worlds: &mut [World], neighbours: &[Neighbour]) -> Result<(), (usize, String)> {
    for (number, (world, neighbour)) in worlds.iter_mut().zip(neighbours).enumerate() {
        world
            .form(neighbour.ahead_nanos)
            .map_err(|what| (number, what))?;
    }
    let judge = &*neighbours[0].guest;
    worlds.iter_mut().for_each(World::begin_faults);
    take_turns(worlds, neighbours[0].options.fault_nanos, judge)?;
    worlds.iter_mut().for_each(World::end_faults);
    neighbours.iter().for_each(|it| it.guest.wind_down());
    take_turns(worlds, VERDICT_NANOS, judge)?;
    let late = || {
        format!(
            "{} s after the last fault: {}",
            VERDICT_NANOS / SECOND,
            judge.describe()
        )
    };
    judge
        .verdict()
        .unwrap_or_else(|| Err(late()))
        .map_err(|what| (0, what))
}

/// For so long, or until there is a verdict.
fn take_turns(worlds: &mut [World], nanos: u64, judge: &dyn Guest) -> Result<(), (usize, String)> {
    for _ in (0..nanos / TURN_NANOS).take_while(|_| judge.verdict().is_none()) {
        for (number, world) in worlds.iter_mut().enumerate() {
            (world.run_until(world.now() + TURN_NANOS)).map_err(|what| (number, what))?;
        }
    }
    Ok(())
}

impl World {
    /// Lets time pass, and then the nodes make a cluster, without faults.
    fn form(&mut self, ahead_nanos: u64) -> Result<(), String> {
        let faults = std::mem::take(&mut self.faults);
        self.run_until(self.now() + ahead_nanos)?;
        self.set_clocks();
        for node in self.nodes() {
            self.start(node);
        }
        self.await_formation()?;
        self.faults = faults;
        Ok(())
    }
}
