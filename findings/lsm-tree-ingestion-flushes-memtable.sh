#!/usr/bin/env bash
# lsm-tree 3.1.10: each ingestion flushes the memtable, and enters at the first level, even if it shares no key with anything.
#
# One would expect ingested tables with disjoint keys to form one sorted run. They do only while nothing else is written. With
# two small writes before each, to keys below and above all ingested ones, every ingestion adds two runs to the first level,
# which a compaction then writes again as a whole.
#
# Seen, runs in the first level after eight ingestions: 1 alone, 16 beside those writes.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
lsm-tree = "=3.1.10"

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
use lsm_tree::{AbstractTree, Config, SequenceNumberCounter};

fn runs(folder: &str, others: &[&str]) -> lsm_tree::Result<usize> {
    let numbers = SequenceNumberCounter::default();
    let tree = Config::new(folder, numbers.clone(), SequenceNumberCounter::default()).open()?;
    for round in 0..8 {
        for key in others {
            tree.insert(*key, "small", numbers.next());
        }
        let mut ingestion = tree.ingestion()?;
        ingestion.write(format!("m{round}"), "ingested")?;
        ingestion.finish()?;
    }
    println!("{folder}: {} runs", tree.l0_run_count());
    Ok(tree.l0_run_count())
}

fn main() -> lsm_tree::Result<()> {
    assert_eq!(runs("alone", &[])?, 1);
    assert_eq!(runs("beside", &["a", "z"])?, 16);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
