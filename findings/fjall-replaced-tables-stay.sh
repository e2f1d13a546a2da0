#!/usr/bin/env bash
# fjall 3.1.13: the tables that a compaction has replaced stay on the disk, uncounted, until a memtable is closed.
#
# One would expect them to go with the compaction, when no snapshot is open. Old versions of the tree are given up only behind a
# watermark, and that moves when a memtable is closed. Small writes do not move it. So a store that falls idle after a compaction takes
# twice what `disk_space` says, and one whose writes are refused for lack of space never gets that space back.
#
# Seen, after four overlapping tables of 1 MB: `disk_space` 4 MB, in the folder 8 MB, also after 100 small writes; 4 MB once the
# memtable of another keyspace is closed.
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

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
use lsm_tree::AbstractTree;
use std::thread::sleep;
use std::time::Duration;

fn megabytes(rows: &fjall::Keyspace) -> fjall::Result<(u64, u64)> {
    sleep(Duration::from_secs(2));
    let mut bytes = 0;
    for file in rows.path().join("tables").read_dir()? {
        bytes += file?.metadata()?.len();
    }
    let both = (rows.disk_space() / 1_000_000, bytes / 1_000_000);
    println!("disk_space {} MB, in the folder {} MB", both.0, both.1);
    Ok(both)
}

fn main() -> fjall::Result<()> {
    let database = fjall::Database::builder("store").open()?;
    let rows = database.keyspace("rows", Default::default)?;
    let other = database.keyspace("other", Default::default)?;
    let mut noise = 1u64;
    let mut byte = || {
        noise = noise.wrapping_mul(6364136223846793005).wrapping_add(1);
        (noise >> 56) as u8
    };
    // The first table moves to the last level as it is. The next four are merged with it.
    rows.insert(2000u32.to_be_bytes(), "")?;
    rows.rotate_memtable_and_wait()?;
    sleep(Duration::from_secs(1));
    for table in 0..4 {
        for row in 0..1000u32 {
            rows.insert((4 * row + table).to_be_bytes(), Vec::from_iter((0..1000).map(|_| byte())))?;
        }
        rows.rotate_memtable_and_wait()?;
    }
    while rows.tree.l0_run_count() > 0 {
        sleep(Duration::from_millis(50));
    }
    assert_eq!(megabytes(&rows)?, (4, 8));
    for _ in 0..100 {
        other.insert("key", "value")?;
    }
    assert_eq!(megabytes(&rows)?, (4, 8));
    other.rotate_memtable_and_wait()?;
    assert_eq!(megabytes(&rows)?, (4, 4));
    Ok(())
}
RUST
timeout 900 cargo run --quiet
echo "as described"
