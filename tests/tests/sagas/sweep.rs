//! The [`super::shop`] under the faults of many seeds. `SAGA_SEEDS=1..3001` chooses them; `cargo xtask sim --world sagas` sets that.

use super::shop::{Orders, Shop};
use crate::seeds::{chosen, sweep};
use sim::cluster_world::Violation;
use sim::cluster_world::guest::Stay;

fn run(seed: u64) -> Result<Stay, Violation> {
    Shop::run(seed, Orders::default())
}

#[test]
fn every_saga_ends_with_each_effect_once() {
    sweep(chosen("SAGA_SEEDS", 1..1 + sim::share_of(3)), run);
}

/// A shard was split while a reader waited there for a commit over shards, whose keys all went to the other half.
#[test]
fn seeds_that_once_failed() {
    for seed in [2394, 2579] {
        run(seed).unwrap_or_else(|violation| panic!("{violation}"));
    }
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    assert_eq!(run(5), run(5));
}

#[test]
fn steps_without_their_fence_are_found() {
    let found = chosen("SAGA_SEEDS", 1..200)
        .find_map(|seed| Shop::run(seed, Orders::with_broken_fence()).err());
    let found = found.expect("some seed finds it");
    println!("{found}");
    assert!(["trail", "ticked"].iter().any(|it| found.what.contains(it)));
}
