//! How the cluster's backups stand, and the ids that they need too. Every node tells the same, read from the cluster when it is asked.

use super::gauges::{Labels, write_gauge};
use sql::backup::Standing;
use sql::instance::Instance;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// A node that cannot read its cluster for so long shows its other metrics without these.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

const IDS: (&str, &str) = (
    "phantomdb_ids_used_ratio",
    "The share of the cluster's object ids and data ids that is used",
);

type Value = fn(&Standing) -> Option<f64>;

const GAUGES: [(&str, &str, Value); 6] = [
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

/// See the module.
pub struct BackupMetrics {
    instance: Arc<Instance>,
    /// Anybody may ask for metrics: one reads at a time.
    turn: Mutex<()>,
}

impl BackupMetrics {
    pub fn new(instance: Arc<Instance>) -> Self {
        BackupMetrics {
            instance,
            turn: Mutex::new(()),
        }
    }

    pub async fn lines(&self) -> String {
        let read = async {
            let _turn = self.turn.lock().await;
            let ids = self.instance.ids.used_shares();
            futures::future::try_join(self.instance.backup_standings(), ids).await
        };
        let mut page = String::new();
        match tokio::time::timeout(READ_TIMEOUT, read).await {
            Ok(Ok((standings, ids))) => {
                write_gauge(
                    &mut page,
                    IDS,
                    &ids,
                    |it| vec![("kind", it.0)],
                    |it| Some(it.1),
                );
                for (name, help, value) in GAUGES {
                    write_gauge(&mut page, (name, help), &standings, labels, value);
                }
            }
            Ok(Err(error)) => tracing::debug!(%error, "no metrics of backups"),
            Err(_) => tracing::debug!("no metrics of backups within {READ_TIMEOUT:?}"),
        }
        page
    }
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
