//! Replication slots: how far each client has confirmed its stream.
//!
//! A slot is a row of the system shard, so it is the same at every node and survives what commits survive. The row names the
//! session that *holds* the slot. Another session may take it once that one is gone or its node does not answer; the former holder
//! finds that out the next time it saves its position, and ends its stream.
//!
//! A slot does not hold back the collection of history: one that is older than `--gc-ttl` is *lost*. Until then it keeps the rows of
//! tables that were dropped, emptied or rewritten behind its position.

mod holding;

pub(crate) use holding::Slots;

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::{SLOTS, for_each_row, span_of, system_key};
use crate::instance::Instance;
use crate::peers::survey::Survey;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use txn::ReadScope;
use txn::history::HistoryRequest;
use txn::kv::Shards;
use types::{Error, Result, SqlState, Timestamp, key};

const MAX_NAME_BYTES: usize = 63;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub name: String,
    pub database: ObjectId,
    pub plugin: String,
    /// It ends with its holder.
    pub temporary: bool,
    /// The commits up to this timestamp need not be sent again.
    pub confirmed: u64,
    /// The timestamp at which it began, if SET TRANSACTION SNAPSHOT may ask for that.
    pub exported: Option<u64>,
    pub holder: Option<Holder>,
}

/// A session. Its start tells it from one with the same process id after a restart of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holder {
    pub pid: i32,
    start_micros: i64,
}

impl Holder {
    fn lives(self, survey: &Survey) -> bool {
        let session = survey.session(self.pid);
        session.is_some_and(|it| it.activity.session_start == self.start_micros)
    }
}

impl Slot {
    pub fn live_holder(&self, survey: &Survey) -> Option<Holder> {
        self.holder.filter(|holder| holder.lives(survey))
    }

    /// Whether its row is only left over from a session or a database.
    pub fn is_over(&self, instance: &Instance, survey: &Survey) -> bool {
        self.temporary && self.live_holder(survey).is_none()
            || instance.catalog.current().database(self.database).is_none()
    }
}

/// As they are now, also those that are left over.
pub(crate) async fn all(shards: &Arc<dyn Shards>) -> Result<Vec<Slot>> {
    let at = shards.read_timestamp(ReadScope::system()).await?;
    let mut slots = Vec::new();
    let span = span_of(&key::table_prefix(SLOTS));
    for_each_row(shards, span, at, |_, value, _| {
        slots.push(decode(value)?);
        Ok(())
    })
    .await?;
    Ok(slots)
}

/// What it takes to judge slots that were read before: the catalog is made as new as they are, and their holders are looked for.
pub(crate) async fn survey_for(instance: &Arc<Instance>, slots: &[Slot]) -> Result<Survey> {
    instance.see_definitions().await?;
    Ok(match slots.iter().any(|slot| slot.holder.is_some()) {
        true => instance.survey(false).await,
        false => Survey::default(),
    })
}

/// Whether a slot may still send changes of rows that were given up at `dropped`.
pub(crate) async fn need_rows(shards: &Arc<dyn Shards>, dropped: Timestamp) -> Result<bool> {
    let positions = all(shards).await?.into_iter().map(|slot| slot.confirmed);
    // If the newest of them is lost, all are.
    match positions.filter(|at| *at < dropped.0).max() {
        Some(newest) => is_kept(shards, Timestamp(newest)).await,
        None => Ok(false),
    }
}

/// Whether the changes above a timestamp are kept.
pub(crate) async fn is_kept(shards: &Arc<dyn Shards>, after: Timestamp) -> Result<bool> {
    match require_history(shards, after).await {
        Err(error) if error.state == SqlState::SNAPSHOT_TOO_OLD => Ok(false),
        known => known.map(|()| true),
    }
}

/// 72000 unless they are.
pub(crate) async fn require_history(shards: &Arc<dyn Shards>, after: Timestamp) -> Result<()> {
    // No slot has such a name.
    let request = HistoryRequest::new(vec![span_of(&slot_key("?"))], after, after);
    shards.history(&request).await.map(drop)
}

async fn read(shards: &Arc<dyn Shards>, name: &str) -> Result<Option<Slot>> {
    check_name(name).map_err(|_| missing(name))?;
    let found = shards.get(&slot_key(name), Timestamp::MAX).await?;
    found.map(|(value, _)| decode(&value)).transpose()
}

fn slot_key(name: &str) -> Vec<u8> {
    system_key(SLOTS, name.as_bytes())
}

fn decode(bytes: &[u8]) -> Result<Slot> {
    serde_json::from_slice(bytes)
        .map_err(|error| Error::corrupt(format!("a replication slot cannot be read: {error}")))
}

fn check_name(name: &str) -> Result<()> {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let (state, fault) = match name.len() {
        0 => (SqlState::INVALID_NAME, "is too short"),
        length if length > MAX_NAME_BYTES => (SqlState::NAME_TOO_LONG, "is too long"),
        _ if name.chars().all(fits) => return Ok(()),
        _ => (SqlState::INVALID_NAME, "contains invalid character"),
    };
    Err(
        Error::new(state, format!("replication slot name \"{name}\" {fault}")).hint(
            "Replication slot names have 1 to 63 lower case letters, numbers and underscores.",
        ),
    )
}

fn missing(name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("replication slot \"{name}\" does not exist"),
    )
}
