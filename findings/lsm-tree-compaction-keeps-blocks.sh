#!/usr/bin/env bash
# lsm-tree 3.1.10 (under fjall 3.1.13): whether a compaction streams depends on how many rows fit into a block.
#
# The index of the table being written holds the last key of each block until the table is finished. A key that its source
# block stores whole (each 16th here) is a slice of that block and keeps all of it in memory, uncompressed. With rows of one size,
# 17 to a block, that is every block; with 16 to a block, none. Tables end by their compressed size, so that is no bound.
# It holds where the index is in one piece, as by default in the first three levels; a partitioned index lets go early.
# Keys here have 24 bytes; both runs compact the same number of rows, about 100 MiB.
#
# Seen, growth of the heap during the compaction: 4 MiB with values of 232 bytes (16 rows), 96 MiB with 231 bytes (17 rows).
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
fjall = "=3.1.13"
lsm-tree = "=3.1.10"
peak_alloc = "=0.2.1"

[profile.dev]
opt-level = 1
debug = false
TOML
cat >src/main.rs <<'RUST'
use fjall::config::{CompressionPolicy, PartitioningPolicy, RestartIntervalPolicy};
use fjall::{CompressionType, Database, KeyspaceCreateOptions};

#[global_allocator]
static HEAP: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;

fn heap_of_compaction(value_bytes: usize) -> fjall::Result<usize> {
    let database = Database::builder(value_bytes.to_string()).open()?;
    let rows = database.keyspace("rows", || {
        KeyspaceCreateOptions::default()
            .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(16))
            .index_block_partitioning_policy(PartitioningPolicy::all(false))
    })?;
    let mut table = rows.start_ingestion()?;
    for key in 0..400_000 {
        table.write(format!("{key:024}"), vec![7; value_bytes])?;
    }
    table.finish()?;
    HEAP.reset_peak_usage();
    let before = HEAP.current_usage();
    rows.major_compact()?;
    let mib = (HEAP.peak_usage() - before) >> 20;
    println!("values of {value_bytes} bytes: {mib} MiB");
    Ok(mib)
}

fn main() -> fjall::Result<()> {
    assert!(heap_of_compaction(232)? < 25);
    assert!(heap_of_compaction(231)? > 80);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
