//! The fields that frames are made of. Everything that reads is `None` where the bytes are malformed.

use crate::kv::{Key, LockMode, Span, TxnId};
use crate::lock_table::{Ticket, Waiting};
use crate::shard_server::LeaseId;
use bytes::Bytes;
use sharding::ShardId;
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

/// Bytes that a wait takes at least: transaction, mode, ticket.
const LEAST_WAIT: usize = 18;

const MODES: [LockMode; 6] = [
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Probe,
    LockMode::Exclusive,
];

pub(super) fn put_timestamp(out: &mut Vec<u8>, at: Timestamp) {
    out.extend_from_slice(&at.0.to_le_bytes());
}

pub(super) fn timestamp(reader: &mut Reader) -> Option<Timestamp> {
    reader.u64().map(Timestamp)
}

pub(super) fn put_txn(out: &mut Vec<u8>, txn: TxnId) {
    out.extend_from_slice(&txn.0.to_le_bytes());
}

pub(super) fn txn(reader: &mut Reader) -> Option<TxnId> {
    let low = u128::from(reader.u64()?);
    let high = u128::from(reader.u64()?);
    Some(TxnId(high << 64 | low))
}

pub(super) fn put_txns(out: &mut Vec<u8>, all: &[TxnId]) {
    put_varint(out, all.len() as u64);
    for txn in all {
        put_txn(out, *txn);
    }
}

pub(super) fn txns(reader: &mut Reader) -> Option<Vec<TxnId>> {
    list(reader, 16, txn)
}

pub(super) fn put_waits(out: &mut Vec<u8>, all: &[Waiting]) {
    put_varint(out, all.len() as u64);
    for waiting in all {
        put_txn(out, waiting.txn);
        put_mode(out, waiting.mode);
        put_varint(out, waiting.ticket.0);
    }
}

pub(super) fn waits(reader: &mut Reader) -> Option<Vec<Waiting>> {
    list(reader, LEAST_WAIT, |reader| {
        Some(Waiting {
            txn: txn(reader)?,
            mode: mode(reader)?,
            ticket: Ticket(reader.varint()?),
        })
    })
}

pub(super) fn shard(reader: &mut Reader) -> Option<ShardId> {
    reader.varint().map(ShardId)
}

pub(super) fn size(reader: &mut Reader) -> Option<usize> {
    usize::try_from(reader.varint()?).ok()
}

pub(super) fn flag(reader: &mut Reader) -> Option<bool> {
    match reader.u8()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

pub(super) fn put_option<T>(
    out: &mut Vec<u8>,
    value: Option<T>,
    put: impl FnOnce(&mut Vec<u8>, T),
) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

pub(super) fn option<T>(
    reader: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Option<T>,
) -> Option<Option<T>> {
    Some(match flag(reader)? {
        true => Some(read(reader)?),
        false => None,
    })
}

/// A list whose items take at least `least` bytes each, so that a wrong count cannot ask for much memory.
pub(super) fn list<T>(
    reader: &mut Reader,
    least: usize,
    mut read: impl FnMut(&mut Reader) -> Option<T>,
) -> Option<Vec<T>> {
    let count = size(reader)?;
    if count > reader.left() / least {
        return None;
    }
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        items.push(read(reader)?);
    }
    Some(items)
}

pub(super) fn put_keys(out: &mut Vec<u8>, keys: &[Key]) {
    put_varint(out, keys.len() as u64);
    for key in keys {
        put_bytes(out, key);
    }
}

pub(super) fn keys(reader: &mut Reader) -> Option<Vec<Key>> {
    list(reader, 1, Reader::bytes)
}

pub(super) fn put_span(out: &mut Vec<u8>, span: &Span) {
    put_bytes(out, &span.start);
    put_bytes(out, &span.end);
}

pub(super) fn put_spans(out: &mut Vec<u8>, spans: &[Span]) {
    put_varint(out, spans.len() as u64);
    for span in spans {
        put_span(out, span);
    }
}

pub(super) fn span(reader: &mut Reader) -> Option<Span> {
    Some(Span {
        start: reader.bytes()?,
        end: reader.bytes()?,
    })
}

pub(super) fn text(reader: &mut Reader) -> Option<String> {
    let bytes: Bytes = reader.bytes()?;
    String::from_utf8(bytes.to_vec()).ok()
}

pub(super) fn put_ends(out: &mut Vec<u8>, (first, last): &(Key, Key)) {
    put_bytes(out, first);
    put_bytes(out, last);
}

pub(super) fn ends(reader: &mut Reader) -> Option<(Key, Key)> {
    Some((reader.bytes()?, reader.bytes()?))
}

pub(super) fn put_mode(out: &mut Vec<u8>, mode: LockMode) {
    out.push(match mode {
        LockMode::KeyShare => 0,
        LockMode::Share => 1,
        LockMode::NoKeyUpdate => 2,
        LockMode::Update => 3,
        LockMode::Probe => 4,
        LockMode::Exclusive => 5,
    });
}

pub(super) fn mode(reader: &mut Reader) -> Option<LockMode> {
    MODES.get(usize::from(reader.u8()?)).copied()
}

pub(super) fn put_lease(out: &mut Vec<u8>, lease: LeaseId) {
    put_varint(out, lease.group.0);
    put_varint(out, lease.term);
    put_varint(out, lease.confirmed);
}

pub(super) fn lease(reader: &mut Reader) -> Option<LeaseId> {
    Some(LeaseId {
        group: ShardId(reader.varint()?),
        term: reader.varint()?,
        confirmed: reader.varint()?,
    })
}
