//! The record that keys may have lost commits, because their nodes were abandoned.
//!
//! Such rows vanish without a version that deletes them, so backups and change streams would not see it. The record is one row of the
//! system shard, with a version for each loss. It is committed before the keys are served again.

use crate::catalog::store::{LOSSES, system_key};
use crate::jobs::work::StoredKey;
use serde::{Deserialize, Serialize};
use sharding::LostSpan;
use txn::kv::{LockMode, Span, WaitPolicy};
use txn::{Coordinator, Isolation};
use types::{Error, Result, Timestamp};

/// The starts and ends of its spans.
#[derive(Serialize, Deserialize)]
pub(crate) struct Loss(Vec<(StoredKey, Option<StoredKey>)>);

impl Loss {
    pub fn decode(row: &[u8]) -> Result<Loss> {
        serde_json::from_slice(row).map_err(|error| {
            Error::corrupt(format!("the record of a loss cannot be read: {error}"))
        })
    }

    pub fn overlaps(&self, span: &Span) -> bool {
        self.0.iter().any(|(start, end)| {
            start.0 < span.end && end.as_ref().is_none_or(|end| span.start < end.0)
        })
    }
}

pub(crate) fn key() -> Vec<u8> {
    system_key(LOSSES, &[])
}

/// When the last one was recorded.
pub(crate) async fn last(coordinator: &Coordinator) -> Result<Option<Timestamp>> {
    let found = coordinator.shards().get(&key(), Timestamp::MAX).await?;
    Ok(found.map(|(_, at)| at))
}

pub(super) async fn record(coordinator: &Coordinator, spans: &[LostSpan]) -> Result<()> {
    if spans.is_empty() {
        return Ok(());
    }
    let stored = |it: &LostSpan| (StoredKey(it.start.clone()), it.end.clone().map(StoredKey));
    let row = serde_json::to_vec(&Loss(spans.iter().map(stored).collect()));
    let mut txn = coordinator.begin(Isolation::ReadCommitted, false);
    let wait = WaitPolicy::Wait {
        deadline_nanos: None,
    };
    txn.lock(&key(), LockMode::Update, wait).await?;
    txn.put(key(), row.expect("keys are plain data"))?;
    txn.commit().await.map(drop)
}
