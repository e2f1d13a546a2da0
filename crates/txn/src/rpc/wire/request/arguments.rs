//! The larger fields of requests as bytes.

use super::Patience;
use crate::kv::{CommitRequest, Isolation, Key, Participants, ScanRequest, Value};
use crate::rpc::wire::fields::*;
use crate::shard_server::OpenRequest;
use sharding::ShardId;
use types::codec::{Reader, put_bytes, put_varint};

pub(super) fn put_named(out: &mut Vec<u8>, shards: &[(ShardId, u64)]) {
    put_varint(out, shards.len() as u64);
    for (shard, generation) in shards {
        put_varint(out, shard.0);
        put_varint(out, *generation);
    }
}

pub(super) fn named(reader: &mut Reader) -> Option<Vec<(ShardId, u64)>> {
    list(reader, 2, |reader| Some((shard(reader)?, reader.varint()?)))
}

pub(super) fn put_open(out: &mut Vec<u8>, request: &OpenRequest) {
    put_txn(out, request.txn);
    put_varint(out, request.tables.len() as u64);
    for (shard, key) in &request.tables {
        put_varint(out, shard.0);
        put_bytes(out, key);
    }
    put_option(out, request.snapshot.as_deref(), put_named);
    put_option(out, request.point.as_ref(), |out, (shard, key, lock)| {
        put_varint(out, shard.0);
        put_bytes(out, key);
        put_option(out, *lock, put_mode);
    });
}

pub(super) fn open(reader: &mut Reader) -> Option<OpenRequest> {
    Some(OpenRequest {
        txn: txn(reader)?,
        tables: list(reader, 2, |reader| Some((shard(reader)?, reader.bytes()?)))?,
        snapshot: option(reader, named)?,
        point: option(reader, |reader| {
            Some((shard(reader)?, reader.bytes()?, option(reader, mode)?))
        })?,
    })
}

pub(super) fn put_scan(out: &mut Vec<u8>, request: &ScanRequest) {
    put_span(out, &request.span);
    put_timestamp(out, request.at);
    out.push(u8::from(request.reverse));
    put_varint(out, request.limit as u64);
    put_varint(out, request.limit_bytes as u64);
}

pub(super) fn scan(reader: &mut Reader) -> Option<ScanRequest> {
    Some(ScanRequest {
        span: span(reader)?,
        at: timestamp(reader)?,
        reverse: flag(reader)?,
        limit: size(reader)?,
        limit_bytes: size(reader)?,
    })
}

/// By their codes. With the first, a frame is one that release 0.1 reads.
const ISOLATIONS: [Option<Isolation>; 4] = [
    None,
    Some(Isolation::ReadCommitted),
    Some(Isolation::RepeatableRead),
    Some(Isolation::Serializable),
];

fn isolation_code(isolation: Option<Isolation>) -> u8 {
    let place = ISOLATIONS.iter().position(|it| *it == isolation);
    place.expect("all levels are listed") as u8
}

/// The last byte of its frame, which is left out for `None`.
pub(super) fn put_last_isolation(out: &mut Vec<u8>, isolation: Option<Isolation>) {
    out.extend(isolation.is_some().then(|| isolation_code(isolation)));
}

pub(super) fn last_isolation(reader: &mut Reader) -> Option<Option<Isolation>> {
    match reader.u8() {
        None => Some(None),
        Some(code) => (*ISOLATIONS.get(usize::from(code))?).map(Some),
    }
}

pub(super) fn put_commit(out: &mut Vec<u8>, request: &CommitRequest) {
    put_txn(out, request.txn);
    put_timestamp(out, request.read_at);
    put_spans(out, &request.read_spans);
    put_timestamp(out, request.not_after);
    out.push(isolation_code(request.isolation) << 1 | u8::from(request.reads_promised));
    put_option(out, request.participants.as_ref(), |out, all| {
        put_varint(out, all.spans.len() as u64);
        for span in &*all.spans {
            put_ends(out, span);
        }
        put_timestamp(out, all.begun);
    });
    put_writes(out, &request.writes);
}

fn put_writes(out: &mut Vec<u8>, writes: &[(Key, Option<Value>)]) {
    put_varint(out, writes.len() as u64);
    for (key, value) in writes {
        put_bytes(out, key);
        put_option(out, value.as_deref(), put_value);
    }
}

fn put_value(out: &mut Vec<u8>, value: &[u8]) {
    put_bytes(out, value);
}

pub(super) fn commit(reader: &mut Reader) -> Option<CommitRequest> {
    let (txn, read_at) = (txn(reader)?, timestamp(reader)?);
    let (read_spans, not_after) = (list(reader, 2, span)?, timestamp(reader)?);
    let flags = reader.u8()?;
    Some(CommitRequest {
        txn,
        read_at,
        read_spans,
        isolation: *ISOLATIONS.get(usize::from(flags >> 1))?,
        not_after,
        reads_promised: flags & 1 == 1,
        participants: option(reader, |reader| {
            Some(Participants {
                spans: list(reader, 2, ends)?.into(),
                begun: timestamp(reader)?,
            })
        })?,
        writes: writes(reader)?,
        staged: Vec::new(),
    })
}

fn writes(reader: &mut Reader) -> Option<Vec<(Key, Option<Value>)>> {
    list(reader, 2, |reader| {
        Some((reader.bytes()?, option(reader, Reader::bytes)?))
    })
}

pub(super) fn put_patience(out: &mut Vec<u8>, patience: Patience) {
    match patience {
        Patience::Wait { left_nanos: None } => out.push(0),
        Patience::Wait {
            left_nanos: Some(left),
        } => {
            out.push(1);
            put_varint(out, left);
        }
        Patience::NoWait => out.push(2),
        Patience::SkipLocked => out.push(3),
    }
}

pub(super) fn patience(reader: &mut Reader) -> Option<Patience> {
    Some(match reader.u8()? {
        0 => Patience::Wait { left_nanos: None },
        1 => Patience::Wait {
            left_nanos: Some(reader.varint()?),
        },
        2 => Patience::NoWait,
        3 => Patience::SkipLocked,
        _ => return None,
    })
}
