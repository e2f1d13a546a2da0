#!/usr/bin/env bash
# fjall 3.1.13 (lsm-tree 3.1.10): a value that `remove_weak` has deleted comes back with a flush.
#
# The function is marked as experimental. Its documentation allows one write of a key between two such removals, so one would expect
# insert, remove, insert, remove to leave nothing. But when a flush cancels the second removal against the second insert, it also drops
# the first removal, which still hides the first value in an older table. A log whose keys are used again cannot be truncated that way.
#
# Seen, the key before and after the second flush: absent and absent with `remove`; absent and "first" with `remove_weak`.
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
use fjall::{Database, Keyspace, Result, Slice};

fn around_flush(name: &str, remove: fn(&Keyspace) -> Result<()>) -> Result<[Option<Slice>; 2]> {
    let database = Database::builder(name).open()?;
    let log = database.keyspace("log", Default::default)?;
    let other = database.keyspace("other", Default::default)?;
    log.insert("key", "first")?;
    log.rotate_memtable_and_wait()?;
    remove(&log)?;
    log.insert("key", "second")?;
    remove(&log)?;
    // With any flush the database notes that no snapshot needs those versions.
    other.insert("key", "value")?;
    other.rotate_memtable_and_wait()?;
    let before = log.get("key")?;
    log.rotate_memtable_and_wait()?;
    let seen = [before, log.get("key")?];
    println!("{name}: {seen:?}");
    Ok(seen)
}

fn main() -> Result<()> {
    assert_eq!(around_flush("remove", |log| log.remove("key"))?, [None, None]);
    assert_eq!(around_flush("remove_weak", |log| log.remove_weak("key"))?, [None, Some("first".into())]);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
