//! Sweeps of a simulated world over many seeds.

use sim::cluster_world::Violation;
use sim::cluster_world::guest::Stay;
use std::collections::BTreeMap;
use std::ops::Range;

/// The seeds that an environment variable names as `FIRST..END`.
pub fn chosen(variable: &str, otherwise: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var(variable) else {
        return otherwise;
    };
    let (first, end) = text.split_once("..").expect("seeds are FIRST..END");
    first.parse().expect("a seed")..end.parse().expect("a seed")
}

/// Runs all seeds and prints what happened in them; fails at the end if one had a violation.
pub fn sweep(seeds: Range<u64>, run: impl Fn(u64) -> Result<Stay, Violation>) {
    let (mut counts, mut violations) = (BTreeMap::new(), 0);
    for seed in seeds {
        match run(seed) {
            Ok(stay) => {
                for (what, count) in stay.effects.into_iter().chain([("runs", 1)]) {
                    *counts.entry(what).or_insert(0) += count;
                }
            }
            Err(violation) => {
                println!("{violation}\n");
                violations += 1;
            }
        }
    }
    println!("{counts:#?}");
    assert_eq!(violations, 0);
}
