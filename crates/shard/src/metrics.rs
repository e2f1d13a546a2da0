//! What a store measures. Handles are made once; recording is a few nanoseconds.

use ::metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

pub struct Metrics {
    /// Commits acknowledged.
    pub commits: Counter,
    /// From the call of commit to its acknowledgement.
    pub commit_seconds: Histogram,
    /// Commits in one write and sync.
    pub batch_commits: Histogram,
    pub batch_bytes: Histogram,
    pub syncs: Counter,
    pub sync_seconds: Histogram,
    pub apply_seconds: Histogram,
    pub applied_index: Gauge,
    pub log_bytes: Gauge,
    pub validation_failures: Counter,
    /// Snapshots of shards whose lease is elsewhere.
    pub read_lease_snapshots: Counter,
    pub standing_lease_snapshots: Counter,
    /// Of replicas without the lease, for queries with many reads.
    pub catch_ups: Counter,
    /// Of commits, to holders of standing leases.
    pub announcements: Counter,
    pub locks_waiting: Gauge,
    pub lock_waits: Counter,
    pub deadlocks: Counter,
    pub gc_versions: Counter,
    pub gc_bytes: Counter,
    /// Bytes of tables whose checksums were compared.
    pub scrub_bytes: Counter,
    /// Damaged tables that were taken out of use.
    pub damaged_tables: Counter,
    /// Replicas that had rows in them.
    pub damaged_replicas: Counter,
}

#[expect(
    clippy::new_without_default,
    reason = "it registers what it measures: not a value to make by the way"
)]
impl Metrics {
    pub fn new() -> Self {
        Metrics {
            commits: counter!("phantomdb_commits_total"),
            commit_seconds: histogram!("phantomdb_commit_seconds"),
            batch_commits: histogram!("phantomdb_log_batch_commits"),
            batch_bytes: histogram!("phantomdb_log_batch_bytes"),
            syncs: counter!("phantomdb_log_syncs_total"),
            sync_seconds: histogram!("phantomdb_log_sync_seconds"),
            apply_seconds: histogram!("phantomdb_apply_seconds"),
            applied_index: gauge!("phantomdb_applied_index"),
            log_bytes: gauge!("phantomdb_log_bytes"),
            validation_failures: counter!("phantomdb_serialization_failures_total"),
            read_lease_snapshots: counter!("phantomdb_read_lease_snapshots_total"),
            standing_lease_snapshots: counter!("phantomdb_standing_lease_snapshots_total"),
            catch_ups: counter!("phantomdb_read_catch_ups_total"),
            announcements: counter!("phantomdb_announcements_total"),
            locks_waiting: gauge!("phantomdb_locks_waiting"),
            lock_waits: counter!("phantomdb_lock_waits_total"),
            deadlocks: counter!("phantomdb_deadlocks_total"),
            gc_versions: counter!("phantomdb_gc_versions_total"),
            gc_bytes: counter!("phantomdb_gc_bytes_total"),
            scrub_bytes: counter!("phantomdb_scrub_bytes_total"),
            damaged_tables: counter!("phantomdb_damaged_tables_total"),
            damaged_replicas: counter!("phantomdb_damaged_replicas_total"),
        }
    }
}

pub fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}
