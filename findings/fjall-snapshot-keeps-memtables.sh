#!/usr/bin/env bash
# fjall 3.1.13: an open snapshot keeps in memory all that is written after it, flushed or not.
#
# In LSM engines a snapshot usually costs disk: old versions stay in the tables. In fjall it also keeps every memtable that is
# flushed while it is open, though it can read none of them. 100 MiB are written under new keys, with a flush after each 2 MiB;
# the snapshot was taken of the empty database. An iterator that is left open does the same. Memtable sizes do not bound it.
#
# Seen, heap in use after the last flush: 2 MiB with nothing open, 110 MiB with a snapshot, 110 MiB with an iterator.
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
use fjall::{Database, KeyspaceCreateOptions};

#[global_allocator]
static HEAP: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;

fn heap_after_writes(open: &str) -> fjall::Result<usize> {
    let database = Database::builder(open).open()?;
    let rows = database.keyspace("rows", KeyspaceCreateOptions::default)?;
    let _snapshot = (open == "snapshot").then(|| database.snapshot());
    let _iterator = (open == "iterator").then(|| rows.iter());
    for key in 1..=100 * 1024u32 {
        rows.insert(key.to_be_bytes(), [7; 1024])?;
        if key % 2048 == 0 {
            rows.rotate_memtable_and_wait()?;
        }
    }
    let mib = HEAP.current_usage() >> 20;
    println!("{open} open: {mib} MiB");
    Ok(mib)
}

fn main() -> fjall::Result<()> {
    assert!(heap_after_writes("nothing")? < 25);
    assert!(heap_after_writes("snapshot")? >= 100);
    assert!(heap_after_writes("iterator")? >= 100);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
