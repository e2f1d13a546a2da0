//! What this node uses of its machine, measured once a second: for scaling policies, `phantom.node_usage` and metrics.
//!
//! Processor time and memory are the process's own, as shares of what its cgroup allows (`limits`). The disk is the file
//! system of the data folder, whatever fills it. Statements are timed from their message to their last row (`latency`).
//! Without Linux' `/proc`, processor time and memory are 0.

pub(crate) mod latency;
mod limits;

use crate::metrics::ProcessStat;
use cluster::scaling::{Metric, Usage};
use limits::Limits;
use metrics::{Gauge, describe_gauge, gauge};
use node::Store;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::{Duration, Instant};

/// As often as the cluster manager asks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Limits change when a container is resized, which is rare, and lie in a dozen files.
const LIMITS_INTERVAL: Duration = Duration::from_secs(30);

/// The memory of the machine, or what the process's cgroup allows of it, in bytes.
pub(crate) fn machine_memory() -> Option<u64> {
    Some(Limits::read().memory_bytes).filter(|bytes| *bytes > 0)
}

/// Ends with the store.
pub(crate) async fn measure(store: Weak<Store>, data: PathBuf) {
    let gauges = Metric::ALL.map(|metric| (metric, gauge_of(metric)));
    let (mut limits, mut limits_read) = (Limits::read(), Instant::now());
    let mut before = (Instant::now(), ProcessStat::read());
    loop {
        tokio::time::sleep(crate::env::shared_pause(INTERVAL)).await;
        if limits_read.elapsed() > LIMITS_INTERVAL {
            (limits, limits_read) = (Limits::read(), Instant::now());
        }
        let now = (Instant::now(), ProcessStat::read());
        let seconds = (now.0 - before.0).as_secs_f64();
        let cpu = |stat: &Option<ProcessStat>| stat.as_ref().map_or(0.0, |it| it.cpu_seconds);
        let (statements, p99_micros) = latency::take();
        let (disk_used_bytes, disk_bytes) = disk(&data).unwrap_or_default();
        let usage = Usage {
            cpu_millicores: ((cpu(&now.1) - cpu(&before.1)) / seconds * 1000.0) as u64,
            cpu_limit_millicores: limits.millicores,
            memory_bytes: now.1.as_ref().map_or(0, |stat| stat.resident_bytes),
            memory_limit_bytes: limits.memory_bytes,
            disk_used_bytes,
            disk_bytes,
            statements_per_second: (statements as f64 / seconds).round() as u64,
            p99_micros,
        };
        before = now;
        for (metric, (gauge, unit)) in &gauges {
            gauge.set(metric.of_node(&usage) * unit);
        }
        match store.upgrade() {
            Some(store) => store.set_usage(usage),
            None => return,
        }
    }
}

/// And the metric's unit in that of the gauge.
fn gauge_of(metric: Metric) -> (Gauge, f64) {
    let (name, unit, help) = match metric {
        Metric::Cpu => ("cpu_ratio", 1.0, "Processor time as a share of the cores"),
        Metric::Memory => ("memory_ratio", 1.0, "Resident memory as a share of all"),
        Metric::Disk => ("disk_ratio", 1.0, "How full the data folder's disk is"),
        Metric::Statements => ("statements_per_second", 1.0, "Of this node's clients"),
        Metric::P99 => ("p99_seconds", 0.001, "Of the last second's statements"),
    };
    let name = format!("phantomdb_node_{name}");
    describe_gauge!(name.clone(), help);
    (gauge!(name), unit)
}

/// Used and all bytes, without those that only root may use, as `df` counts.
fn disk(folder: &Path) -> Option<(u64, u64)> {
    let stat = rustix::fs::statvfs(folder).ok()?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree);
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Some((bytes(used), bytes(used.saturating_add(stat.f_bavail))))
}
