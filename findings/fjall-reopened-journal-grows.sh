#!/usr/bin/env bash
# fjall 3.1.13: a journal has its length in advance only until the database is opened again.
#
# A new journal is a file of 64 MiB, so that a sync need not write a new length. One would expect that of every journal. But opening
# cuts the active one at its last batch and appends to it from there, also after a clean close. So until 64 MB have been
# written, each durable write changes the file's length, and a measurement on a database that was just made is not one of a restarted one.
#
# Seen, the journal's length before and after a write: 67108864 both times when new; under 200 and growing when opened again.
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
fn lengths() -> fjall::Result<(u64, u64)> {
    let length = || std::fs::metadata("database/0.jnl").map(|it| it.len());
    let database = fjall::Database::builder("database").open()?;
    let rows = database.keyspace("rows", Default::default)?;
    let before = length()?;
    rows.insert("key", "value")?;
    database.persist(fjall::PersistMode::SyncData)?;
    println!("{before} bytes, then {}", length()?);
    Ok((before, length()?))
}

fn main() -> fjall::Result<()> {
    assert_eq!(lengths()?, (64 << 20, 64 << 20));
    let (before, after) = lengths()?;
    assert!(before < after && after < 200);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
