//! Where the messages of `pg_logical_emit_message` are stored: in *lanes*, as notifications are (decision 18).
//!
//! A transaction writes all its messages into one of a few rows of the system shard, just before its commit. Streams read the
//! versions of these rows as they read those of tables, so a message is there exactly if its transaction is. One that is not
//! transactional has a commit of its own.
//!
//! A row: the database · for each message its length and its *record*. A record: whether it is transactional · prefix · 0 · content.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::store::{MESSAGES, span_of, system_key};
use crate::instance::Instance;
use crate::notify::lanes::lock_lane;
use logical::Emitted;
use txn::kv::Span;
use txn::{Isolation, Transaction};
use types::{Error, Result, SqlState, Timestamp};

/// Of one transaction's messages. The newest row of each lane stays in the system shard.
const MAX_BYTES: usize = 16 << 20;
/// What a row has for each message beside its prefix and content.
const FRAME_BYTES: usize = 6;
/// Times a message's own commit is tried again because a lease has moved.
const MAX_RETRIES: usize = 10;

/// What a message counts for [`check_bytes`].
pub(crate) fn bytes(emitted: &Emitted) -> usize {
    FRAME_BYTES + emitted.prefix.len() + emitted.content.len()
}

/// 54000 if they are too many for one transaction.
pub(crate) fn check_bytes(bytes: usize) -> Result<()> {
    if bytes > MAX_BYTES {
        let message = format!(
            "the messages of a transaction take more than {} MiB",
            MAX_BYTES >> 20
        );
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
            .hint("Write large contents into a table that the stream follows."));
    }
    Ok(())
}

/// The transaction keeps a lane from now on, and so is to commit at once.
pub(crate) async fn write(
    txn: &mut Transaction,
    database: ObjectId,
    pid: i32,
    messages: &[Emitted],
) -> Result<()> {
    let mut row = database.to_be_bytes().to_vec();
    for emitted in messages {
        let kind = [u8::from(emitted.is_transactional)];
        let record = [&kind[..], emitted.prefix.as_bytes(), &[0], &emitted.content].concat();
        row.extend((record.len() as u32).to_be_bytes());
        row.extend(record);
    }
    let lane = lock_lane(txn, pid.unsigned_abs(), lane_key).await?;
    txn.put(lane_key(lane), row)
}

/// Returns the timestamp of the message's commit.
pub(crate) async fn commit_alone(
    instance: &Instance,
    database: ObjectId,
    pid: i32,
    emitted: &Emitted,
) -> Result<Timestamp> {
    check_bytes(bytes(emitted))?;
    let mut retries = 0;
    loop {
        let mut txn = instance.coordinator.begin(Isolation::ReadCommitted, false);
        let committed = async {
            write(&mut txn, database, pid, std::slice::from_ref(emitted)).await?;
            txn.commit().await
        };
        match committed.await {
            Err(error)
                if error.state == SqlState::SERIALIZATION_FAILURE && retries < MAX_RETRIES =>
            {
                retries += 1
            }
            done => return done.map(|it| it.at),
        }
    }
}

pub(super) fn span() -> Span {
    span_of(&system_key(MESSAGES, &[]))
}

/// Those of a row; none if it is of another database.
pub(super) fn records(row: &[u8], database: ObjectId) -> Result<Vec<&[u8]>> {
    let mut rest = row
        .strip_prefix(&database.to_be_bytes())
        .unwrap_or_default();
    let mut records = Vec::new();
    while let Some((length, more)) = rest.split_first_chunk() {
        let parts = more.split_at_checked(u32::from_be_bytes(*length) as usize);
        let (record, more) = parts.ok_or_else(|| Error::corrupt("a message is cut short"))?;
        records.push(record);
        rest = more;
    }
    Ok(records)
}

pub(super) fn is_transactional(record: &[u8]) -> bool {
    record.starts_with(&[1])
}

pub(super) fn decode(record: &[u8]) -> Emitted {
    let mut parts = record.get(1..).unwrap_or_default().splitn(2, |it| *it == 0);
    Emitted {
        is_transactional: is_transactional(record),
        prefix: String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned(),
        content: parts.next().unwrap_or_default().to_vec(),
    }
}

fn lane_key(lane: u8) -> Vec<u8> {
    system_key(MESSAGES, &[lane])
}
