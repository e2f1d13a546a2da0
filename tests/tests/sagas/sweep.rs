//! The [`super::shop`] under the faults of many seeds. `SAGA_SEEDS=1..3001` chooses them; `cargo xtask sim --world sagas` sets that.

use super::node::simulate;
use super::shop::Shop;
use crate::seeds::{chosen, sweep};
use sim::cluster_world::guest::Stay;
use sim::cluster_world::{Options, Violation};
use std::sync::Arc;

/// Faults strike for so long, in virtual nanoseconds.
const FAULT_NANOS: u64 = 6_000_000_000;

fn run(seed: u64, has_broken_fence: bool) -> Result<Stay, Violation> {
    let options = Options {
        fault_nanos: FAULT_NANOS,
        ..Options::default()
    };
    let shop = Arc::new(Shop {
        has_broken_fence,
        ..Shop::default()
    });
    let mut stay = simulate(seed, &options, shop.clone())?;
    stay.effects.append(&mut shop.notes.lock().counts);
    Ok(stay)
}

#[test]
fn every_saga_ends_with_each_effect_once() {
    sweep(chosen("SAGA_SEEDS", 1..4), |seed| run(seed, false));
}

/// A shard was split while a reader waited there for a commit over shards, whose keys all went to the other half.
#[test]
fn seeds_that_once_failed() {
    for seed in [2394, 2579] {
        run(seed, false).unwrap_or_else(|violation| panic!("{violation}"));
    }
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    assert_eq!(run(5, false), run(5, false));
}

#[test]
fn steps_without_their_fence_are_found() {
    let found = chosen("SAGA_SEEDS", 1..200).find_map(|seed| run(seed, true).err());
    let found = found.expect("some seed finds it");
    println!("{found}");
    assert!(["trail", "ticked"].iter().any(|it| found.what.contains(it)));
}
