//! The rows of streams. They lie under a data id of their own, away from the system's, which every statement depends on. Values are JSON.
//!
//! | index | key | value | written by |
//! | --- | --- | --- | --- |
//! | 1 | database, name | a [`Stream`] that this cluster runs | users |
//! | 2 | stream's id, [`Way`] | its [`Report`] | its keeper, about once a second |
//! | 3 | database, stream's id | the [`Progress`] of a stream to this cluster, whichever cluster runs it | each window |

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::span_of;
use replication::stream::Plan;
#[cfg(doc)]
use replication::{protocol::Progress, stream::Report};
use serde::{Deserialize, Serialize};
use txn::Transaction;
use txn::kv::{Key, LockMode, Span, WaitPolicy};
use types::{Result, key};

/// Just below that of sagas.
pub(crate) const DATA_ID: u32 = key::FIRST_SEPARATE_TABLE_ID - 9;
const STREAMS: u16 = 1;
const REPORTS: u16 = 2;
const PROGRESS: u16 = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Stream {
    pub database: ObjectId,
    pub plan: Plan,
    /// With its password.
    pub url: String,
    /// Without.
    pub peer: String,
    pub ways: Vec<Way>,
    pub is_paused: bool,
}

/// As the cluster that runs the stream sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Way {
    Pull,
    Push,
}

impl Way {
    pub fn name(self) -> &'static str {
        ["pull", "push"][self as usize]
    }
}

impl Stream {
    pub fn key(&self) -> Key {
        stream_key(self.database, &self.plan.name)
    }

    pub fn report_key(&self, way: Way) -> Key {
        joined(REPORTS, &[&self.plan.id.to_be_bytes(), &[way as u8]])
    }
}

pub(super) fn stream_key(database: ObjectId, name: &str) -> Key {
    joined(STREAMS, &[&database.to_be_bytes(), name.as_bytes()])
}

/// Of all databases.
pub(super) fn all_streams() -> Span {
    span_of(&joined(STREAMS, &[]))
}

pub(super) fn streams(database: ObjectId) -> Span {
    span_of(&stream_key(database, ""))
}

pub(super) fn progress_key(database: ObjectId, stream: u64) -> Key {
    joined(PROGRESS, &[&database.to_be_bytes(), &stream.to_be_bytes()])
}

pub(super) fn progresses(database: ObjectId) -> Span {
    span_of(&joined(PROGRESS, &[&database.to_be_bytes()]))
}

/// Deletes a stream, whose row is locked, and what this cluster knows of it.
pub(super) async fn delete(
    txn: &mut Transaction,
    stream: &Stream,
    policy: WaitPolicy,
) -> Result<()> {
    let reports = stream.ways.iter().map(|way| stream.report_key(*way));
    let progress = progress_key(stream.database, stream.plan.id);
    for key in Vec::from_iter(reports.chain([progress, stream.key()])) {
        txn.lock(&key, LockMode::Update, policy).await?;
        txn.delete(key)?;
    }
    Ok(())
}

fn joined(index: u16, parts: &[&[u8]]) -> Key {
    crate::json_rows::key(DATA_ID, index, parts)
}
