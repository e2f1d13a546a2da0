//! Metrics of the process and of its connections, in Prometheus' text form.

pub(crate) mod gauges;
mod of_cluster;

pub use of_cluster::ClusterMetrics;

use crate::usage::latency::Timed;
use membership::facts::NodeFacts;
use membership::service::State;
use metrics::{
    Counter, Gauge, counter, describe_counter, describe_gauge, describe_histogram, gauge,
};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use node::manager::Report;
use std::time::Instant;

/// Bounds of duration histograms, in seconds: from a cached point read to a long report.
const DURATION_BUCKETS: [f64; 13] = [
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 10.0,
];

/// Makes the process record metrics. Once per process, before anything takes a handle.
pub fn install() -> Result<PrometheusHandle, BuildError> {
    let powers = |base: f64, count: i32| Vec::from_iter((0..count).map(|power| base.powi(power)));
    let named = |name: &str| Matcher::Full(name.to_owned());
    let handle = PrometheusBuilder::new()
        .set_buckets(&DURATION_BUCKETS)?
        .set_buckets_for_metric(named("phantomdb_log_batch_commits"), &powers(2.0, 11))?
        .set_buckets_for_metric(named("phantomdb_log_batch_bytes"), &powers(8.0, 10))?
        .install_recorder()?;
    describe_store();
    Ok(handle)
}

/// What the crates below measure.
fn describe_store() {
    for (name, help) in [
        ("phantomdb_commits_total", "Commits that were acknowledged"),
        (
            "phantomdb_serialization_failures_total",
            "Commits that were refused because others had changed what they read",
        ),
        ("phantomdb_log_syncs_total", "Syncs of the Raft log"),
        (
            "phantomdb_read_lease_snapshots_total",
            "Snapshots given here of shards whose lease is elsewhere",
        ),
        (
            "phantomdb_standing_lease_snapshots_total",
            "Snapshots of global tables and the catalog given here without the lease",
        ),
        (
            "phantomdb_read_catch_ups_total",
            "Times that a replica without the lease caught up to answer a query",
        ),
        (
            "phantomdb_announcements_total",
            "Commits that were announced to other regions",
        ),
        (
            "phantomdb_lock_waits_total",
            "Locks that had to be waited for",
        ),
        ("phantomdb_deadlocks_total", "Deadlocks that were broken"),
        (
            "phantomdb_gc_versions_total",
            "Old versions of rows that were collected",
        ),
        (
            "phantomdb_gc_bytes_total",
            "Bytes of old versions that were collected",
        ),
        (
            "phantomdb_scrub_bytes_total",
            "Bytes whose checksums the scrub has compared",
        ),
        (
            "phantomdb_damaged_tables_total",
            "Damaged files of the store that were taken out of use",
        ),
        (
            "phantomdb_damaged_replicas_total",
            "Replicas that had rows in damaged files",
        ),
    ] {
        describe_counter!(name, help);
    }
    for (name, help) in [
        (
            "phantomdb_applied_index",
            "Index of the log entry that was applied last",
        ),
        ("phantomdb_log_bytes", "Bytes of Raft log that are kept"),
        (
            "phantomdb_locks_waiting",
            "Transactions that wait for a lock here",
        ),
        (
            "phantomdb_disk_sync_average_seconds",
            "How long syncs have taken of late",
        ),
        (
            "phantomdb_clock_ahead_seconds",
            "How far this node's clock is ahead of the others'",
        ),
        (
            "phantomdb_unfit",
            "1 while the node's disk or clock makes it unfit to hold leases",
        ),
    ] {
        describe_gauge!(name, help);
    }
    for (name, help) in [
        (
            "phantomdb_commit_seconds",
            "From the call of a commit to its acknowledgement",
        ),
        (
            "phantomdb_log_batch_commits",
            "Commits in one write of the Raft log",
        ),
        (
            "phantomdb_log_batch_bytes",
            "Bytes in one write of the Raft log",
        ),
        ("phantomdb_log_sync_seconds", "Syncs of the Raft log"),
        ("phantomdb_apply_seconds", "Applying a batch of log entries"),
    ] {
        describe_histogram!(name, help);
    }
}

/// Handles taken once, so that counting is an atomic addition.
pub struct WireMetrics {
    open: Gauge,
    opened: Counter,
    refused: Counter,
    statements: Counter,
}

impl Default for WireMetrics {
    fn default() -> Self {
        describe_gauge!("phantomdb_sql_connections", "Client sessions that are open");
        describe_counter!(
            "phantomdb_sql_connections_opened_total",
            "Client sessions since start"
        );
        describe_counter!(
            "phantomdb_sql_connections_refused_total",
            "Sessions refused because too many were open"
        );
        describe_counter!(
            "phantomdb_sql_statements_total",
            "Query and Execute messages since start"
        );
        WireMetrics {
            open: gauge!("phantomdb_sql_connections"),
            opened: counter!("phantomdb_sql_connections_opened_total"),
            refused: counter!("phantomdb_sql_connections_refused_total"),
            statements: counter!("phantomdb_sql_statements_total"),
        }
    }
}

impl WireMetrics {
    /// Counts a session as open for as long as the answer lives.
    pub fn connection_opened(&self) -> OpenConnection<'_> {
        self.opened.increment(1);
        self.open.increment(1.0);
        OpenConnection(self)
    }

    pub fn connection_refused(&self) {
        self.refused.increment(1);
    }

    /// Times a statement for as long as the answer lives.
    #[inline]
    pub(crate) fn statement(&self) -> Timed {
        self.statements.increment(1);
        Timed::begin()
    }
}

pub struct OpenConnection<'a>(&'a WireMetrics);

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.open.decrement(1.0);
    }
}

/// How a node stands in its cluster, as it tells the others.
pub struct NodeMetrics {
    replicas: Gauge,
    leading: Gauge,
    leases: Gauge,
    draining: Gauge,
    store_bytes: Gauge,
    /// By state; of a node where the cluster manager runs.
    nodes: Vec<(State, Gauge)>,
}

impl Default for NodeMetrics {
    fn default() -> Self {
        describe_gauge!("phantomdb_raft_replicas", "Replicas on this node");
        describe_gauge!("phantomdb_raft_leaders", "Raft groups that this node leads");
        describe_gauge!("phantomdb_leases", "Shards whose lease this node holds");
        describe_gauge!(
            "phantomdb_node_draining",
            "1 while the node gives leases and sessions away"
        );
        describe_gauge!("phantomdb_store_bytes", "Bytes of the store on disk");
        describe_gauge!(
            "phantomdb_membership_nodes",
            "Nodes of the cluster by state; 0 where the cluster manager does not run"
        );
        describe_counter!(
            "phantomdb_membership_changes_total",
            "Changes of nodes' states, counted where the cluster manager runs"
        );
        describe_gauge!(
            "phantomdb_recovery_point_timestamp_seconds",
            "Up to when this node is known to have all commits of all shards; 0 for never"
        );
        describe_gauge!(
            "phantomdb_manager_in_charge",
            "1 while the cluster manager runs on this node"
        );
        describe_counter!(
            "phantomdb_manager_moves_total",
            "Moves of replicas and leases that have ended"
        );
        describe_counter!(
            "phantomdb_scaling_decisions_total",
            "Decisions of scaling policies that have ended, counted where the cluster manager runs"
        );
        describe_histogram!(
            "phantomdb_manager_round_seconds",
            "Rounds of the cluster manager"
        );
        let nodes = State::ALL.map(|state| {
            (
                state,
                gauge!("phantomdb_membership_nodes", "state" => state.name()),
            )
        });
        NodeMetrics {
            replicas: gauge!("phantomdb_raft_replicas"),
            leading: gauge!("phantomdb_raft_leaders"),
            leases: gauge!("phantomdb_leases"),
            draining: gauge!("phantomdb_node_draining"),
            store_bytes: gauge!("phantomdb_store_bytes"),
            nodes: nodes.into(),
        }
    }
}

impl NodeMetrics {
    pub fn tell(&self, facts: &NodeFacts, report: &Report) {
        self.replicas.set(facts.replicas as f64);
        let leading = report.replicas.iter().filter(|replica| replica.leads);
        self.leading.set(leading.count() as f64);
        self.leases.set(facts.leases as f64);
        self.draining.set(f64::from(u8::from(facts.draining)));
        self.store_bytes.set(facts.used_bytes as f64);
        for (state, gauge) in &self.nodes {
            let nodes = report.judged.iter().filter(|(_, judged)| judged == state);
            gauge.set(nodes.count() as f64);
        }
    }
}

pub(crate) const LOST_LINES: &str = "phantomdb_log_lines_lost_total";
pub(crate) const PANICS: &str = "phantomdb_panics_total";

/// What the operating system knows of this process, read when metrics are asked for.
pub struct ProcessMetrics {
    started: Instant,
    uptime: Gauge,
    resident: Gauge,
    open_files: Gauge,
    threads: Gauge,
}

impl ProcessMetrics {
    pub fn new(started: Instant) -> Self {
        describe_gauge!("process_uptime_seconds", "Seconds since start");
        describe_gauge!("process_resident_memory_bytes", "Resident memory in bytes");
        describe_gauge!("process_open_fds", "Open file descriptors");
        describe_gauge!("process_threads", "Threads of the process");
        describe_counter!(
            LOST_LINES,
            "Lines that were not logged because stderr was not being read"
        );
        counter!(LOST_LINES).increment(0);
        describe_counter!(PANICS, "Bugs that have ended a session or a task");
        counter!(PANICS).increment(0);
        ProcessMetrics {
            started,
            uptime: gauge!("process_uptime_seconds"),
            resident: gauge!("process_resident_memory_bytes"),
            open_files: gauge!("process_open_fds"),
            threads: gauge!("process_threads"),
        }
    }

    /// Returns the lines of the processor's time: the recorder's counters have only whole numbers.
    pub fn update(&self) -> String {
        const CPU: &str = "process_cpu_seconds_total";
        let mut lines = String::new();
        self.uptime.set(self.started.elapsed().as_secs_f64());
        if let Some(stat) = ProcessStat::read() {
            self.resident.set(stat.resident_bytes as f64);
            let (help, seconds) = ("User and system CPU time in seconds", stat.cpu_seconds);
            lines = format!("# HELP {CPU} {help}\n# TYPE {CPU} counter\n{CPU} {seconds}\n");
            self.threads.set(stat.threads as f64);
        }
        if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
            self.open_files.set(files.count() as f64);
        }
        lines
    }
}

/// From Linux' `/proc/self/stat`; elsewhere there is none.
#[derive(Debug, PartialEq)]
pub(crate) struct ProcessStat {
    pub(crate) cpu_seconds: f64,
    threads: u64,
    pub(crate) resident_bytes: u64,
}

/// The kernel's clock ticks per second in `/proc`; fixed at 100 for user space on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// `/proc/self/stat` counts resident memory in pages, which have up to 64 KiB on arm64.
#[expect(
    unsafe_code,
    reason = "the standard library does not tell the size of a page"
)]
fn page_bytes() -> u64 {
    // SAFETY: it takes no pointer, and changes nothing.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as u64 }
}

impl ProcessStat {
    pub(crate) fn read() -> Option<Self> {
        Self::parse(&std::fs::read_to_string("/proc/self/stat").ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        // The program's name stands in brackets and may hold blanks.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_ascii_whitespace().collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        Some(ProcessStat {
            cpu_seconds: (number(11)? + number(12)?) as f64 / TICKS_PER_SECOND,
            threads: number(17)?,
            resident_bytes: number(21)? * page_bytes(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_kernels_line() {
        let line = "42 (a b) c) S 1 42 42 0 -1 4194304 100 0 0 0 150 50 0 0 20 0 7 0 100 1000000 \
                    256 18446744073709551615";
        assert_eq!(
            ProcessStat::parse(line),
            Some(ProcessStat {
                cpu_seconds: 2.0,
                threads: 7,
                resident_bytes: 256 * page_bytes()
            })
        );
        assert_eq!(ProcessStat::parse("nonsense"), None);
    }
}
