#!/usr/bin/env bash
# lsm-tree 3.1.10: the bloom filter of an ingested table is not pinned, whatever the pinning policy says, until the tree is opened again.
#
# It goes through the block cache instead, which takes no block larger than one of its shards. Then each lookup reads the whole
# filter from the file, although that is smaller than the cache. The same rows flushed from a memtable cost no read.
# Partitioned filters for level 1, which ingestions count as, avoid it.
#
# Seen, kB read for each lookup of an absent key among 200,000, with a cache of 1 MiB: 250 ingested, 0 flushed, 0 opened again,
# 0 partitioned. Linux only.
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
use lsm_tree::config::PinningPolicy;
use lsm_tree::{AbstractTree, AnyTree, Cache, Config};

fn open(folder: &str) -> AnyTree {
    Config::new(folder, Default::default(), Default::default())
        .use_cache(Cache::with_capacity_bytes(1 << 20).into())
        .filter_block_pinning_policy(PinningPolicy::all(true))
        .filter_block_partitioning_policy(PinningPolicy::new([false, folder == "partitioned"]))
        .open()
        .unwrap()
}

fn keys() -> impl Iterator<Item = [u8; 4]> {
    (0..200_000u32).map(|it| (2 * it).to_be_bytes())
}

fn ingested(folder: &str) -> AnyTree {
    let tree = open(folder);
    let mut ingestion = tree.ingestion().unwrap();
    keys().for_each(|key| ingestion.write(key, "").unwrap());
    ingestion.finish().unwrap();
    tree
}

fn kilobytes(name: &str, tree: AnyTree) -> u64 {
    let read = || {
        let counts = std::fs::read_to_string("/proc/self/io").unwrap();
        counts.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
    };
    let before = read();
    for key in 0..100u32 {
        assert!(tree.get((2 * key + 1).to_be_bytes(), u64::MAX).unwrap().is_none());
    }
    let each = (read() - before) / 100 / 1000;
    println!("{name}: {each} kB");
    each
}

fn main() {
    assert_eq!(kilobytes("ingested", ingested("ingested")), 250);
    let tree = open("flushed");
    for key in keys() {
        tree.insert(key, "", 0);
    }
    tree.flush_active_memtable(0).unwrap();
    assert_eq!(kilobytes("flushed", tree), 0);
    assert_eq!(kilobytes("opened again", open("ingested")), 0);
    assert_eq!(kilobytes("partitioned", ingested("partitioned")), 0);
}
RUST
cargo run --quiet
echo "as described"
