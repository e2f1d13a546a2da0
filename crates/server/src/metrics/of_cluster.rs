//! How the cluster's backups, subscriptions, slots, prepared transactions and ids stand. Every node tells the same, read from the cluster when it is asked.

use super::gauges::{Labels, write_gauge};
use sql::backup::Standing;
use sql::instance::Instance;
use sql::subscriptions;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// A node that cannot read its cluster for so long shows its other metrics without these.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

const IDS: (&str, &str) = (
    "phantomdb_ids_used_ratio",
    "The share of the cluster's object ids and data ids that is used",
);

const SLOTS: (&str, &str) = (
    "phantomdb_replication_slot_confirmed_timestamp_seconds",
    "The moment up to which the slot's client has confirmed all changes",
);

const PREPARED: (&str, &str) = (
    "phantomdb_oldest_prepared_transaction_timestamp_seconds",
    "When the oldest prepared transaction was prepared; 0 if there is none",
);

/// Name, help and value.
type Gauge<T> = (&'static str, &'static str, fn(&T) -> Option<f64>);

const BACKUPS: [Gauge<Standing>; 6] = [
    (
        "phantomdb_backup_last_success_timestamp_seconds",
        "The moment that the newest good backup holds; 0 if there is none",
        |it| Some(it.good.map_or(0.0, |good| seconds(good.as_of_micros))),
    ),
    (
        "phantomdb_backup_last_success_duration_seconds",
        "How long the newest good backup took; 0 if there is none",
        |it| Some(it.good.map_or(0.0, |good| seconds(good.took_micros))),
    ),
    (
        "phantomdb_backup_last_success_bytes",
        "Bytes in the files of the newest good backup; 0 if there is none",
        |it| Some(it.good.map_or(0.0, |good| good.bytes as f64)),
    ),
    (
        "phantomdb_backup_failure_timestamp_seconds",
        "When the last backup failed; 0 if none has, or one has succeeded since",
        |it| Some(it.failed_micros.map_or(0.0, seconds)),
    ),
    (
        "phantomdb_backup_due_timestamp_seconds",
        "The first moment of a schedule that has no good backup yet",
        |it| it.due_micros.map(seconds),
    ),
    ("phantomdb_backups_running", "Backups that run now", |it| {
        Some(it.running as f64)
    }),
];

const SUBSCRIPTIONS: [Gauge<subscriptions::Standing>; 5] = [
    (
        "phantomdb_subscription_enabled",
        "1 if the subscription is enabled",
        |it| Some(it.is_enabled.into()),
    ),
    (
        "phantomdb_subscription_retrying",
        "1 if its last attempt has failed, as when the publisher is out of reach",
        |it| Some(it.is_retrying.into()),
    ),
    (
        "phantomdb_subscription_errors",
        "Failures of its copies and changes since it was made",
        |it| Some(it.errors as f64),
    ),
    (
        "phantomdb_subscription_missing_rows",
        "Updates and deletions that found no row",
        |it| Some(it.missing_rows as f64),
    ),
    (
        "phantomdb_subscription_last_commit_timestamp_seconds",
        "When the publisher committed the last transaction that is applied",
        |it| it.commit_micros.map(seconds),
    ),
];

/// See the module.
pub struct ClusterMetrics {
    instance: Arc<Instance>,
    /// Anybody may ask for metrics: one reads at a time.
    turn: Mutex<()>,
}

impl ClusterMetrics {
    pub fn new(instance: Arc<Instance>) -> Self {
        ClusterMetrics {
            instance,
            turn: Mutex::new(()),
        }
    }

    pub async fn lines(&self) -> String {
        let read = async {
            let _turn = self.turn.lock().await;
            let ids = self.instance.ids.used_shares();
            let subscriptions = self.instance.subscription_standings();
            let (backups, left) = (
                self.instance.backup_standings(),
                self.instance.left_behind(),
            );
            futures::future::try_join4(backups, subscriptions, ids, left).await
        };
        let mut page = String::new();
        match tokio::time::timeout(READ_TIMEOUT, read).await {
            Ok(Ok((backups, subscriptions, ids, left))) => {
                write_left_behind(&mut page, &left);
                write_gauge(
                    &mut page,
                    IDS,
                    &ids,
                    |it| vec![("kind", it.0)],
                    |it| Some(it.1),
                );
                for (name, help, value) in BACKUPS {
                    write_gauge(&mut page, (name, help), &backups, labels, value);
                }
                for (name, help, value) in SUBSCRIPTIONS {
                    write_gauge(
                        &mut page,
                        (name, help),
                        &subscriptions,
                        |it| vec![("database", &it.database), ("name", &it.name)],
                        value,
                    );
                }
            }
            Ok(Err(error)) => tracing::debug!(%error, "no metrics of the cluster"),
            Err(_) => tracing::debug!("no metrics of the cluster within {READ_TIMEOUT:?}"),
        }
        page
    }
}

fn write_left_behind(page: &mut String, left: &sql::monitor::left_behind::LeftBehind) {
    write_gauge(
        page,
        SLOTS,
        &left.slots,
        |it| vec![("database", &it.database), ("name", &it.name)],
        |it| Some(seconds(it.confirmed_micros)),
    );
    let oldest = [left.prepared_micros.map_or(0.0, seconds)];
    write_gauge(page, PREPARED, &oldest, |_| Vec::new(), |it| Some(*it));
}

fn labels(standing: &Standing) -> Labels<'_> {
    vec![
        ("schedule", standing.schedule.as_deref().unwrap_or_default()),
        ("database", standing.database.as_deref().unwrap_or_default()),
    ]
}

fn seconds(micros: i64) -> f64 {
    micros as f64 / 1e6
}
