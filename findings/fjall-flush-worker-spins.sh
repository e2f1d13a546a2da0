#!/usr/bin/env bash
# fjall 3.1.13: while all other workers compact, the first one takes a whole core to do nothing.
#
# One would expect an idle worker to sleep. The first worker is kept for flushes: it takes a request to compact out of the queue and
# puts it back at once. Each flush queues one such request for every worker, so with the two workers of a machine with two cores, one
# long compaction is enough. Here the compaction sleeps in a filter, so all processor time is the idle worker's.
#
# Seen, the process's processor time in one second of that compaction: about 1 s with two workers, 0 s with three.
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
cpu-time = "=1.0.0"

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
use fjall::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

/// The first row of the first compaction takes three seconds.
#[derive(Clone, Default)]
struct Slow(Arc<AtomicBool>);

impl Factory for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for Slow {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if !self.0.swap(true, SeqCst) {
            sleep(Duration::from_secs(3));
        }
        Ok(Verdict::Keep)
    }
}

fn busy_seconds(workers: usize) -> fjall::Result<f64> {
    let slow = Slow::default();
    let factory: Arc<dyn Factory> = Arc::new(slow.clone());
    let database = fjall::Database::builder(workers.to_string())
        .worker_threads(workers)
        .with_compaction_filter_factories(Arc::new(move |_| Some(factory.clone())))
        .open()?;
    let rows = database.keyspace("rows", Default::default)?;
    while !slow.0.load(SeqCst) {
        rows.insert("key", "value")?;
        rows.rotate_memtable_and_wait()?;
        sleep(Duration::from_millis(50));
    }
    let began = cpu_time::ProcessTime::now();
    sleep(Duration::from_secs(1));
    let seconds = began.elapsed().as_secs_f64();
    println!("{workers} workers: {seconds:.2} s");
    Ok(seconds)
}

fn main() -> fjall::Result<()> {
    assert!(busy_seconds(2)? > 0.3);
    assert!(busy_seconds(3)? < 0.1);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
