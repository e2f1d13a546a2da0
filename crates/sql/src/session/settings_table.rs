//! The run-time parameters that exist, with their kinds and defaults.

use super::traces::{SAMPLE_RATE, TRACEPARENT};
use crate::admission::limits::{MAX_QUERY_MEMORY, MAX_QUEUE_TIME, MAX_STATEMENTS, PRIORITY};
use crate::monitor::log::{AUDIT_SETTING, CLASS_NAMES, LONG_TRANSACTION_TIME, SLOW_STATEMENT_TIME};
use rustc_hash::FxHashMap;
use std::sync::LazyLock;

/// What values a parameter takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    /// Whole number within bounds.
    Integer(i64, i64),
    /// Milliseconds by default; takes units.
    Milliseconds,
    /// The same, or -1 for never.
    Threshold,
    /// Seconds by default; takes units.
    Seconds,
    Real,
    /// From 0 to 1.
    Fraction,
    Text,
    /// One of these words.
    Enum(&'static [&'static str]),
    /// Some of these words, between commas.
    List(&'static [&'static str]),
    TimeZone,
    /// A configuration of text search. A built-in one is shown with its schema.
    SearchConfig,
    DateStyle,
    /// A negative interval or a timestamp; empty: none.
    PastTime,
    /// As in W3C's Trace Context; empty: none.
    Traceparent,
    /// Of the client.
    Encoding,
    /// One of these words, of which only the default is supported.
    Stays(&'static [&'static str]),
    /// Kilobytes; a bare number counts this many of them.
    Memory(u32),
    /// Kilobytes, or -1 for no limit.
    SizeLimit,
    /// Can be shown only (55P02).
    Fixed,
}

pub struct Definition {
    pub name: &'static str,
    pub kind: Kind,
    pub default: &'static str,
    /// Told to the client in ParameterStatus when it changes.
    pub reported: bool,
}

pub(super) const fn silent(name: &'static str, kind: Kind, default: &'static str) -> Definition {
    Definition {
        name,
        kind,
        default,
        reported: false,
    }
}

const fn reported(name: &'static str, kind: Kind, default: &'static str) -> Definition {
    Definition {
        name,
        kind,
        default,
        reported: true,
    }
}

const ISOLATION_LEVELS: Kind = Kind::Enum(&[
    "read uncommitted",
    "read committed",
    "repeatable read",
    "serializable",
]);
const INTERVAL_STYLES: Kind =
    Kind::Enum(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]);
const MESSAGE_LEVELS: Kind = Kind::Enum(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error",
]);
const LOG_LEVELS: Kind = Kind::Enum(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "info", "notice", "warning", "error", "log",
    "fatal", "panic",
]);
const CONNECTION_ASPECTS: Kind = Kind::List(&[
    "receipt",
    "authentication",
    "authorization",
    "setup_durations",
    "all",
    "on",
    "off",
    "true",
    "false",
    "yes",
    "no",
    "1",
    "0",
]);

/// Those that change what this program does.
const EFFECTIVE: &[Definition] = &[
    silent("cron.database_name", Kind::Text, ""),
    silent("cron.enable_superuser_jobs", Kind::Bool, "on"),
    silent("cron.launch_active_jobs", Kind::Bool, "on"),
    silent("cron.log_run", Kind::Bool, "on"),
    silent("cron.log_statement", Kind::Bool, "on"),
    silent("cron.max_running_jobs", Kind::Integer(0, 1000), "32"),
    silent("cron.timezone", Kind::TimeZone, "GMT"),
    silent("hnsw.ef_search", Kind::Integer(1, 1000), "40"),
    silent("ivfflat.probes", Kind::Integer(1, 32768), "1"),
    reported("application_name", Kind::Text, ""),
    silent("bytea_output", Kind::Enum(&["escape", "hex"]), "hex"),
    reported("client_encoding", Kind::Encoding, "UTF8"),
    silent(
        "phantom.executor",
        Kind::Enum(&["auto", "rows", "datafusion"]),
        "auto",
    ),
    silent(
        "phantom.spread",
        Kind::Enum(&["auto", "always", "off"]),
        "auto",
    ),
    silent(PRIORITY, Kind::Enum(&["low", "normal", "high"]), "normal"),
    silent(MAX_QUEUE_TIME, Kind::Milliseconds, "60000"),
    silent(MAX_STATEMENTS, Kind::Integer(0, i32::MAX as i64), "0"),
    silent(MAX_QUERY_MEMORY, Kind::Memory(1), "0"),
    silent("phantom.as_of", Kind::PastTime, ""),
    silent("phantom.max_staleness", Kind::Milliseconds, "10000"),
    silent(
        "phantom.read_from",
        Kind::Enum(&["lease_holder", "nearest"]),
        "lease_holder",
    ),
    silent("client_min_messages", MESSAGE_LEVELS, "notice"),
    silent(
        "default_transaction_isolation",
        ISOLATION_LEVELS,
        "read committed",
    ),
    reported("default_transaction_read_only", Kind::Bool, "off"),
    reported("datestyle", Kind::DateStyle, "ISO, MDY"),
    silent("extra_float_digits", Kind::Integer(-15, 3), "1"),
    silent(
        "idle_in_transaction_session_timeout",
        Kind::Milliseconds,
        "0",
    ),
    silent("idle_session_timeout", Kind::Milliseconds, "0"),
    reported("intervalstyle", INTERVAL_STYLES, "postgres"),
    silent("lock_timeout", Kind::Milliseconds, "0"),
    silent("log_connections", CONNECTION_ASPECTS, ""),
    silent("log_disconnections", Kind::Bool, "off"),
    silent("log_duration", Kind::Bool, "off"),
    silent("log_min_duration_statement", Kind::Threshold, "-1"),
    silent("log_min_error_statement", LOG_LEVELS, "error"),
    silent("log_min_messages", LOG_LEVELS, "warning"),
    silent(
        "log_statement",
        Kind::Enum(&["none", "ddl", "mod", "all"]),
        "none",
    ),
    silent(AUDIT_SETTING, Kind::List(CLASS_NAMES), "none"),
    silent(LONG_TRANSACTION_TIME, Kind::Threshold, "60000"),
    silent(SLOW_STATEMENT_TIME, Kind::Threshold, "1000"),
    silent(TRACEPARENT, Kind::Traceparent, ""),
    silent(SAMPLE_RATE, Kind::Fraction, "0"),
    silent("row_security", Kind::Bool, "on"),
    reported("search_path", Kind::Text, "\"$user\", public"),
    silent("statement_timeout", Kind::Milliseconds, "0"),
    silent("temp_file_limit", Kind::SizeLimit, "-1"),
    reported("timezone", Kind::TimeZone, "Etc/UTC"),
    silent("transaction_isolation", ISOLATION_LEVELS, "read committed"),
    silent("transaction_read_only", Kind::Bool, "off"),
];

/// Those that tell a fact.
const FIXED: &[Definition] = &[
    silent("block_size", Kind::Fixed, "8192"),
    silent("fsync", Kind::Fixed, "on"),
    reported("in_hot_standby", Kind::Fixed, "off"),
    reported("integer_datetimes", Kind::Fixed, "on"),
    reported("is_superuser", Kind::Fixed, "on"),
    // These two have rules of their own: see `Settings::set`.
    silent("role", Kind::Fixed, "none"),
    reported("session_authorization", Kind::Fixed, ""),
    silent("lc_collate", Kind::Fixed, "C"),
    silent("lc_ctype", Kind::Fixed, "C.UTF-8"),
    // Of the node: see `Settings::new`.
    silent("listen_addresses", Kind::Fixed, ""),
    silent("max_connections", Kind::Fixed, "0"),
    silent("port", Kind::Fixed, "0"),
    silent("ssl", Kind::Fixed, "off"),
    silent("unix_socket_directories", Kind::Fixed, ""),
    silent("hba_file", Kind::Fixed, ""),
    silent("ident_file", Kind::Fixed, ""),
    silent("max_function_args", Kind::Fixed, "100"),
    silent("max_identifier_length", Kind::Fixed, "63"),
    silent("max_index_keys", Kind::Fixed, "32"),
    silent("max_prepared_transactions", Kind::Fixed, "1000"),
    reported("server_encoding", Kind::Fixed, "UTF8"),
    reported("server_version", Kind::Fixed, "15.0"),
    silent("server_version_num", Kind::Fixed, "150000"),
    silent("superuser_reserved_connections", Kind::Fixed, "0"),
    silent("wal_level", Kind::Fixed, "logical"),
    silent("max_replication_slots", Kind::Fixed, "256"),
    silent("max_wal_senders", Kind::Fixed, "256"),
    // Monitors ask for these before they look for what they tell of.
    silent(
        "shared_preload_libraries",
        Kind::Fixed,
        "pg_stat_statements",
    ),
    silent("pg_stat_statements.max", Kind::Fixed, "5000"),
    silent("track_activity_query_size", Kind::Fixed, "1024"),
    silent("data_checksums", Kind::Fixed, "on"),
    silent("log_destination", Kind::Fixed, "stderr"),
    // `pg_recvlogical` asks for it, and makes its files alike.
    silent("data_directory_mode", Kind::Fixed, "0700"),
];

/// Those that clients send and that change nothing here: their one sensible value is what this
/// program does anyway, or they steer a planner that it does not have.
const ACCEPTED: &[Definition] = &[
    silent("array_nulls", Kind::Stays(&["on", "off"]), "on"),
    silent("backslash_quote", Kind::Text, "safe_encoding"),
    silent("check_function_bodies", Kind::Bool, "on"),
    silent("event_triggers", Kind::Bool, "on"),
    silent("constraint_exclusion", Kind::Text, "partition"),
    silent("cron.host", Kind::Text, "localhost"),
    silent("cron.log_min_messages", LOG_LEVELS, "warning"),
    silent("cron.match_dom_and_dow", Kind::Stays(&["on", "off"]), "off"),
    silent("cron.use_background_workers", Kind::Bool, "off"),
    silent("cursor_tuple_fraction", Kind::Real, "0.1"),
    silent("default_table_access_method", Kind::Text, "heap"),
    silent("default_tablespace", Kind::Text, ""),
    silent(
        "default_text_search_config",
        Kind::SearchConfig,
        "pg_catalog.english",
    ),
    silent("default_with_oids", Kind::Stays(&["on", "off"]), "off"),
    silent("default_toast_compression", Kind::Text, "pglz"),
    silent("default_transaction_deferrable", Kind::Bool, "off"),
    silent("effective_cache_size", Kind::Memory(8), "4194304"),
    silent("enable_bitmapscan", Kind::Bool, "on"),
    silent("enable_hashagg", Kind::Bool, "on"),
    silent("enable_hashjoin", Kind::Bool, "on"),
    silent("enable_indexonlyscan", Kind::Bool, "on"),
    silent("enable_indexscan", Kind::Bool, "on"),
    silent("enable_material", Kind::Bool, "on"),
    silent("enable_mergejoin", Kind::Bool, "on"),
    silent("enable_nestloop", Kind::Bool, "on"),
    silent("enable_seqscan", Kind::Bool, "on"),
    silent("enable_sort", Kind::Bool, "on"),
    silent("escape_string_warning", Kind::Bool, "on"),
    silent("force_parallel_mode", Kind::Text, "off"),
    silent("geqo", Kind::Bool, "on"),
    silent("jit", Kind::Bool, "off"),
    silent("lc_messages", Kind::Text, "C"),
    silent("lc_monetary", Kind::Text, "C"),
    silent("lc_numeric", Kind::Text, "C"),
    silent("lc_time", Kind::Text, "C"),
    silent("maintenance_work_mem", Kind::Memory(1), "65536"),
    silent(
        "max_parallel_workers_per_gather",
        Kind::Integer(0, 1024),
        "2",
    ),
    silent(
        "password_encryption",
        Kind::Stays(&["md5", "scram-sha-256"]),
        "scram-sha-256",
    ),
    silent("plan_cache_mode", Kind::Text, "auto"),
    silent("quote_all_identifiers", Kind::Bool, "off"),
    silent("random_page_cost", Kind::Real, "4"),
    silent(
        "session_replication_role",
        Kind::Enum(&["origin", "replica", "local"]),
        "origin",
    ),
    reported("standard_conforming_strings", Kind::Bool, "on"),
    silent("synchronize_seqscans", Kind::Bool, "on"),
    silent("synchronous_commit", Kind::Text, "on"),
    silent("temp_buffers", Kind::Memory(8), "8192"),
    silent("transaction_deferrable", Kind::Bool, "off"),
    silent("transform_null_equals", Kind::Stays(&["on", "off"]), "off"),
    silent("transaction_timeout", Kind::Milliseconds, "0"),
    silent("vacuum_freeze_min_age", Kind::Text, "50000000"),
    silent("work_mem", Kind::Memory(1), "4096"),
    silent("xmlbinary", Kind::Text, "base64"),
    silent("xmloption", Kind::Text, "content"),
];

pub fn definitions() -> impl Iterator<Item = &'static Definition> {
    EFFECTIVE
        .iter()
        .chain(FIXED)
        .chain(ACCEPTED)
        .chain(super::settings_foreign::FOREIGN)
        .chain(super::settings_foreign::ABSENT)
}

/// Whether it changes what this program does.
pub fn is_effective(definition: &Definition) -> bool {
    EFFECTIVE.iter().any(|it| it.name == definition.name)
}

/// Finds a parameter by its lower-case name.
pub fn definition(name: &str) -> Option<&'static Definition> {
    static BY_NAME: LazyLock<FxHashMap<&str, &Definition>> = LazyLock::new(|| {
        let mut by_name = FxHashMap::default();
        for definition in definitions() {
            by_name.entry(definition.name).or_insert(definition);
        }
        by_name
    });
    BY_NAME.get(name).copied()
}

/// PostgreSQL spells three of them with capitals.
pub fn display_name(name: &str) -> &str {
    match name {
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        "timezone" => "TimeZone",
        other => other,
    }
}
