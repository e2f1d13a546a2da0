//! Rows of the system whose values are JSON: those of streams between clusters, and of subscriptions.

use crate::context::ReadView;
use crate::dml::writer::found;
use futures::TryStreamExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use txn::Transaction;
use txn::kv::{Key, LockMode, Shards, Span, WaitPolicy};
use types::{Error, Result, Timestamp};

pub(crate) fn key(data_id: u32, index: u16, parts: &[&[u8]]) -> Key {
    let mut key = types::key::index_prefix(data_id, index).to_vec();
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key.into()
}

/// The rows of a span, with their keys and commit timestamps.
pub(crate) async fn all<T: DeserializeOwned>(
    view: &ReadView,
    span: Span,
) -> Result<Vec<(Key, T, Timestamp)>> {
    let (mut rows, mut pages) = (Vec::new(), view.clone().pages([span]));
    while let Some(page) = pages.try_next().await? {
        for (key, row, at) in page.rows {
            rows.push((key, decode(&row)?, at));
        }
    }
    Ok(rows)
}

/// The newest committed value of a row, without a lock or a snapshot.
pub(crate) async fn newest<T: DeserializeOwned>(
    shards: &dyn Shards,
    key: &[u8],
) -> Result<Option<T>> {
    let found = shards.get(key, Timestamp::MAX).await?;
    found.map(|(row, _)| decode(&row)).transpose()
}

pub(crate) async fn lock<T: DeserializeOwned>(
    txn: &mut Transaction,
    key: &[u8],
    policy: WaitPolicy,
) -> Result<Option<T>> {
    let row = found(txn.lock_and_get(key, LockMode::Update, policy).await?);
    row.map(|row| decode(&row)).transpose()
}

pub(crate) fn put(txn: &mut Transaction, key: Key, row: &impl Serialize) -> Result<()> {
    txn.put(
        key,
        serde_json::to_vec(row).expect("rows of the system are plain data"),
    )
}

pub(crate) fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T> {
    serde_json::from_slice(row)
        .map_err(|error| Error::corrupt(format!("a row of the system cannot be read: {error}")))
}
