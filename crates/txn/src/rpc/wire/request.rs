//! What is asked.

use super::fields::*;
use super::{history, near};
use crate::history::HistoryRequest;
use crate::kv::{
    CommitRequest, Key, LockMode, Participants, ScanRequest, Staged, TxnId, Value, WaitPolicy,
};
use crate::near::{Announcement, FollowRequest, NearRequest};
use crate::part::Part;
use crate::shard_server::{ConfirmRequest, LeaseId, OpenRequest, SentCommit};
use crate::two_phase::HoldRequest;
use bytes::Bytes;
use sharding::ShardId;
use std::sync::Arc;
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

// The first bytes of requests and notices, within `Part::Outcomes` and `Part::Kv`.
const ADVANCE: u8 = 0x20;
const DECIDE: u8 = 0x21;
const INQUIRE: u8 = 0x22;
const FORGET: u8 = 0x23;
const WAITS: u8 = 0x24;
const NEAR_TIMESTAMP: u8 = 0x25;
const FOLLOW: u8 = 0x26;
const ANNOUNCE: u8 = 0x27;
const SEQUENCED: u8 = 0x28;
const HOLD: u8 = 0x2c;
const RECALL: u8 = 0x2f;
const READ_TIMESTAMP: u8 = 0x30;
const GET: u8 = 0x31;
const NEWEST_VERSION: u8 = 0x32;
const SCAN: u8 = 0x33;
const LOCK: u8 = 0x34;
const LOCK_FRESH: u8 = 0x35;
const CONFIRM: u8 = 0x36;
const COMMIT: u8 = 0x37;
const ROLL_CALL: u8 = 0x38;
const HISTORY: u8 = 0x39;
const STAGE: u8 = 0x2e;
const COMMIT_STAGED: u8 = 0x2d;
const OPEN: u8 = 0x3b;
const UNLOCK: u8 = 0x3c;
const UNLOCK_ALL: u8 = 0x3d;
const LEAVE: u8 = 0x3e;
const LOCK_ROWS: u8 = 0x3f;

const MODES: [LockMode; 6] = [
    LockMode::KeyShare,
    LockMode::Share,
    LockMode::NoKeyUpdate,
    LockMode::Update,
    LockMode::Probe,
    LockMode::Exclusive,
];

/// [`WaitPolicy`] with the time that is left in place of an instant of the asker's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    Wait { left_nanos: Option<u64> },
    NoWait,
    SkipLocked,
}

impl Patience {
    pub fn of(policy: WaitPolicy, now_nanos: u64) -> Self {
        match policy {
            WaitPolicy::Wait { deadline_nanos } => Patience::Wait {
                left_nanos: deadline_nanos.map(|deadline| deadline.saturating_sub(now_nanos)),
            },
            WaitPolicy::NoWait => Patience::NoWait,
            WaitPolicy::SkipLocked => Patience::SkipLocked,
        }
    }

    pub fn policy(self, now_nanos: u64) -> WaitPolicy {
        match self {
            Patience::Wait { left_nanos } => WaitPolicy::Wait {
                deadline_nanos: left_nanos.map(|left| now_nanos.saturating_add(left)),
            },
            Patience::NoWait => WaitPolicy::NoWait,
            Patience::SkipLocked => WaitPolicy::SkipLocked,
        }
    }
}

/// A call of [`crate::shard_server::ShardServer`]. The gateway is the node that sends it.
#[derive(Debug)]
pub enum Request {
    ReadTimestamp {
        shards: Vec<(ShardId, u64)>,
    },
    NearTimestamp {
        shard: ShardId,
        request: NearRequest,
    },
    Follow {
        shard: ShardId,
        request: FollowRequest,
    },
    Announce(Announcement),
    Get {
        shard: ShardId,
        key: Key,
        at: Timestamp,
    },
    NewestVersion {
        shard: ShardId,
        key: Key,
    },
    Scan {
        shard: ShardId,
        request: ScanRequest,
    },
    History {
        shard: ShardId,
        request: HistoryRequest,
    },
    Lock {
        /// Names this request among those of its gateway: see [`Notice::Leave`].
        call: u64,
        shard: ShardId,
        txn: TxnId,
        key: Key,
        mode: LockMode,
        patience: Patience,
    },
    LockFresh {
        call: u64,
        shard: ShardId,
        txn: TxnId,
        keys: Arc<[Key]>,
    },
    Confirm {
        shard: ShardId,
        request: ConfirmRequest,
    },
    Advance {
        shard: ShardId,
        txn: TxnId,
        span: (Key, Key),
        at: Timestamp,
    },
    Decide {
        shard: ShardId,
        txn: TxnId,
        span: (Key, Key),
        outcome: Option<Timestamp>,
    },
    Recall {
        shard: ShardId,
        commit: SentCommit,
    },
    Inquire {
        shard: ShardId,
        txn: TxnId,
        key: Key,
        refuse: bool,
    },
    Commit {
        shard: ShardId,
        request: CommitRequest,
        locked_under: Option<LeaseId>,
    },
    Stage {
        shard: ShardId,
        txn: TxnId,
        number: u64,
        part: Part,
    },
    Hold(HoldRequest),
    RollCall {
        live: Vec<TxnId>,
    },
    /// A node that does not know it refuses, and is passed over.
    Waits {
        of: Vec<TxnId>,
    },
    Open {
        /// As in [`Request::Lock`].
        call: u64,
        request: OpenRequest,
        patience: Patience,
    },
    /// A node that does not know it refuses, and is asked for one row after the other.
    LockRows {
        /// As in [`Request::Lock`].
        call: u64,
        shard: ShardId,
        txn: TxnId,
        keys: Vec<Key>,
        mode: LockMode,
    },
}

impl Request {
    /// Its name in a trace, and the shard if it is about one.
    pub fn subject(&self) -> (&'static str, Option<ShardId>) {
        match self {
            Request::ReadTimestamp { .. } => ("shard.read_timestamp", None),
            Request::NearTimestamp { shard, .. } => ("shard.near_timestamp", Some(*shard)),
            Request::Follow { shard, .. } => ("shard.follow", Some(*shard)),
            Request::Announce(_) => ("shard.announce", None),
            Request::Get { shard, .. } => ("shard.get", Some(*shard)),
            Request::NewestVersion { shard, .. } => ("shard.newest_version", Some(*shard)),
            Request::Scan { shard, .. } => ("shard.scan", Some(*shard)),
            Request::History { shard, .. } => ("shard.history", Some(*shard)),
            Request::Lock { shard, .. }
            | Request::LockFresh { shard, .. }
            | Request::LockRows { shard, .. } => ("shard.lock", Some(*shard)),
            Request::Confirm { shard, .. } => ("shard.confirm", Some(*shard)),
            Request::Advance { shard, .. } => ("shard.advance", Some(*shard)),
            Request::Decide { shard, .. } => ("shard.decide", Some(*shard)),
            Request::Recall { shard, .. } => ("shard.recall", Some(*shard)),
            Request::Inquire { shard, .. } => ("shard.inquire", Some(*shard)),
            Request::Commit { shard, request, .. } => match request.participants {
                Some(_) => ("shard.prepare", Some(*shard)),
                None => ("shard.commit", Some(*shard)),
            },
            Request::Stage { shard, .. } => ("shard.stage", Some(*shard)),
            Request::Hold(_) => ("shard.hold", None),
            Request::RollCall { .. } => ("shard.roll_call", None),
            Request::Waits { .. } => ("shard.waits", None),
            Request::Open { request, .. } => ("shard.open", request.point.as_ref().map(|it| it.0)),
        }
    }
}

/// What needs no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Unlock {
        /// Its number among the gateway's lock requests: those with greater ones may arrive before it.
        call: u64,
        shard: ShardId,
        txn: TxnId,
        keys: Vec<Key>,
    },
    UnlockAll {
        /// As that of [`Notice::Unlock`].
        call: u64,
        txn: TxnId,
        /// The gateway's clock, which has seen the commit: what the locks and promises held back commits above it.
        now: Timestamp,
    },
    /// See [`crate::shard_server::ShardServer::forget`].
    Forget { shard: ShardId, txn: TxnId },
    /// Nobody waits any more for what this [`Request::Lock`], [`Request::Open`] or [`Request::LockRows`] asked for.
    Leave { call: u64 },
    /// See [`crate::shard_server::ShardServer::sequenced`].
    Sequenced { name: u64, at: Timestamp },
}

/// `now`: the asker's hybrid logical time.
pub fn encode_request(now: Timestamp, request: &Request) -> Bytes {
    let mut out = Vec::with_capacity(room(request));
    out.push(kind(request));
    put_timestamp(&mut out, now);
    put_request(&mut out, request);
    out.into()
}

/// Keys and values share the frame's memory. `None`: malformed.
pub fn decode_request(frame: Bytes) -> Option<(Timestamp, Request)> {
    let mut reader = Reader::new(frame);
    let kind = reader.u8()?;
    let now = timestamp(&mut reader)?;
    let request = read_request(&mut reader, kind)?;
    (reader.left() == 0).then_some((now, request))
}

fn kind(request: &Request) -> u8 {
    match request {
        Request::ReadTimestamp { .. } => READ_TIMESTAMP,
        Request::NearTimestamp { .. } => NEAR_TIMESTAMP,
        Request::Follow { .. } => FOLLOW,
        Request::Announce(_) => ANNOUNCE,
        Request::Get { .. } => GET,
        Request::NewestVersion { .. } => NEWEST_VERSION,
        Request::Scan { .. } => SCAN,
        Request::History { .. } => HISTORY,
        Request::Lock { .. } => LOCK,
        Request::LockFresh { .. } => LOCK_FRESH,
        Request::Confirm { .. } => CONFIRM,
        Request::Advance { .. } => ADVANCE,
        Request::Decide { .. } => DECIDE,
        Request::Recall { .. } => RECALL,
        Request::Inquire { .. } => INQUIRE,
        Request::Commit { request, .. } if request.staged.is_empty() => COMMIT,
        Request::Commit { .. } => COMMIT_STAGED,
        Request::Stage { .. } => STAGE,
        Request::Hold(_) => HOLD,
        Request::RollCall { .. } => ROLL_CALL,
        Request::Waits { .. } => WAITS,
        Request::Open { .. } => OPEN,
        Request::LockRows { .. } => LOCK_ROWS,
    }
}

/// About how many bytes the frame takes, so that a large one is not copied while it grows.
fn room(request: &Request) -> usize {
    let keys = |keys: &[Key]| keys.iter().map(|key| key.len() + 4).sum();
    let written = |writes: &[(Key, Option<Value>)]| {
        let bytes = |(key, value): &(Key, Option<Value>)| {
            key.len() + value.as_ref().map_or(0, Bytes::len) + 8
        };
        writes.iter().map(bytes).sum()
    };
    let variable: usize = match request {
        Request::Commit { request, .. } => written(&request.writes),
        Request::Stage { part, .. } => part.first.len() + part.last.len() + part.body.len(),
        Request::LockFresh { keys: fresh, .. } => keys(fresh),
        Request::LockRows { keys: rows, .. } => keys(rows),
        Request::RollCall { live: all } | Request::Waits { of: all } => all.len() * 16,
        Request::Get { key, .. } | Request::Lock { key, .. } => key.len(),
        _ => 0,
    };
    variable + 64
}

fn put_request(out: &mut Vec<u8>, request: &Request) {
    match request {
        Request::ReadTimestamp { shards } => put_named(out, shards),
        Request::NearTimestamp { shard, request } => {
            put_varint(out, shard.0);
            near::put_request(out, request);
        }
        Request::Follow { shard, request } => {
            put_varint(out, shard.0);
            near::put_follow(out, request);
        }
        Request::Announce(announcement) => near::put_announcement(out, announcement),
        Request::Get { shard, key, at } => {
            put_varint(out, shard.0);
            put_bytes(out, key);
            put_timestamp(out, *at);
        }
        Request::NewestVersion { shard, key } => {
            put_varint(out, shard.0);
            put_bytes(out, key);
        }
        Request::History { shard, request } => {
            put_varint(out, shard.0);
            history::put_request(out, request);
        }
        Request::Scan { shard, request } => {
            put_varint(out, shard.0);
            put_scan(out, request);
        }
        Request::Lock {
            call,
            shard,
            txn,
            key,
            mode,
            patience,
        } => {
            put_varint(out, *call);
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_bytes(out, key);
            put_mode(out, *mode);
            put_patience(out, *patience);
        }
        Request::LockFresh {
            call,
            shard,
            txn,
            keys,
        } => {
            put_varint(out, *call);
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_keys(out, keys);
        }
        Request::Confirm { shard, request } => {
            put_varint(out, shard.0);
            put_txn(out, request.txn);
            put_option(out, request.locked_under, put_lease);
            put_timestamp(out, request.read_at);
            put_spans(out, &request.read_spans);
        }
        Request::Advance {
            shard,
            txn,
            span,
            at,
        } => {
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_ends(out, span);
            put_timestamp(out, *at);
        }
        Request::Decide {
            shard,
            txn,
            span,
            outcome,
        } => {
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_ends(out, span);
            put_option(out, *outcome, put_timestamp);
        }
        Request::Recall { shard, commit } => {
            put_varint(out, shard.0);
            put_txn(out, commit.txn);
            put_bytes(out, &commit.key);
            put_lease(out, commit.locked_under);
            put_timestamp(out, commit.sent);
        }
        Request::Inquire {
            shard,
            txn,
            key,
            refuse,
        } => {
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_bytes(out, key);
            out.push(u8::from(*refuse));
        }
        Request::Commit {
            shard,
            request,
            locked_under,
        } => {
            put_varint(out, shard.0);
            put_commit(out, request);
            put_option(out, *locked_under, put_lease);
            if let Some(staged) = request.staged.first() {
                put_bytes(out, &staged.first);
                put_bytes(out, &staged.last);
                put_varint(out, staged.parts);
            }
        }
        Request::Stage {
            shard,
            txn,
            number,
            part,
        } => {
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_varint(out, *number);
            part.put(out);
        }
        Request::Hold(request) => {
            put_txn(out, request.txn);
            put_txn(out, request.name);
            put_bytes(out, &request.record);
        }
        Request::RollCall { live: all } | Request::Waits { of: all } => put_txns(out, all),
        Request::Open {
            call,
            request,
            patience,
        } => {
            put_varint(out, *call);
            put_open(out, request);
            put_patience(out, *patience);
        }
        Request::LockRows {
            call,
            shard,
            txn,
            keys,
            mode,
        } => {
            put_varint(out, *call);
            put_varint(out, shard.0);
            put_txn(out, *txn);
            put_keys(out, keys);
            put_mode(out, *mode);
        }
    }
}

fn read_request(reader: &mut Reader, kind: u8) -> Option<Request> {
    Some(match kind {
        READ_TIMESTAMP => Request::ReadTimestamp {
            shards: named(reader)?,
        },
        NEAR_TIMESTAMP => Request::NearTimestamp {
            shard: shard(reader)?,
            request: near::request(reader)?,
        },
        FOLLOW => Request::Follow {
            shard: shard(reader)?,
            request: near::follow(reader)?,
        },
        ANNOUNCE => Request::Announce(near::announcement(reader)?),
        GET => Request::Get {
            shard: shard(reader)?,
            key: reader.bytes()?,
            at: timestamp(reader)?,
        },
        NEWEST_VERSION => Request::NewestVersion {
            shard: shard(reader)?,
            key: reader.bytes()?,
        },
        HISTORY => Request::History {
            shard: shard(reader)?,
            request: history::request(reader)?,
        },
        SCAN => Request::Scan {
            shard: shard(reader)?,
            request: scan(reader)?,
        },
        LOCK => Request::Lock {
            call: reader.varint()?,
            shard: shard(reader)?,
            txn: txn(reader)?,
            key: reader.bytes()?,
            mode: mode(reader)?,
            patience: patience(reader)?,
        },
        LOCK_FRESH => Request::LockFresh {
            call: reader.varint()?,
            shard: shard(reader)?,
            txn: txn(reader)?,
            keys: keys(reader)?.into(),
        },
        CONFIRM => Request::Confirm {
            shard: shard(reader)?,
            request: ConfirmRequest {
                txn: txn(reader)?,
                locked_under: option(reader, lease)?,
                read_at: timestamp(reader)?,
                read_spans: list(reader, 2, span)?,
            },
        },
        ADVANCE => Request::Advance {
            shard: shard(reader)?,
            txn: txn(reader)?,
            span: ends(reader)?,
            at: timestamp(reader)?,
        },
        DECIDE => Request::Decide {
            shard: shard(reader)?,
            txn: txn(reader)?,
            span: ends(reader)?,
            outcome: option(reader, timestamp)?,
        },
        RECALL => Request::Recall {
            shard: shard(reader)?,
            commit: SentCommit {
                txn: txn(reader)?,
                key: reader.bytes()?,
                locked_under: lease(reader)?,
                sent: timestamp(reader)?,
            },
        },
        INQUIRE => Request::Inquire {
            shard: shard(reader)?,
            txn: txn(reader)?,
            key: reader.bytes()?,
            refuse: flag(reader)?,
        },
        COMMIT | COMMIT_STAGED => {
            let (shard, mut request) = (shard(reader)?, commit(reader)?);
            let locked_under = option(reader, lease)?;
            if kind == COMMIT_STAGED {
                let ((first, last), parts) = (ends(reader)?, reader.varint()?);
                request.staged.push(Staged { first, last, parts });
            }
            Request::Commit {
                shard,
                request,
                locked_under,
            }
        }
        STAGE => Request::Stage {
            shard: shard(reader)?,
            txn: txn(reader)?,
            number: reader.varint()?,
            part: Part::read(reader)?,
        },
        HOLD => Request::Hold(HoldRequest {
            txn: txn(reader)?,
            name: txn(reader)?,
            record: reader.bytes()?,
        }),
        ROLL_CALL => Request::RollCall {
            live: txns(reader)?,
        },
        WAITS => Request::Waits { of: txns(reader)? },
        OPEN => Request::Open {
            call: reader.varint()?,
            request: open(reader)?,
            patience: patience(reader)?,
        },
        LOCK_ROWS => Request::LockRows {
            call: reader.varint()?,
            shard: shard(reader)?,
            txn: txn(reader)?,
            keys: keys(reader)?,
            mode: mode(reader)?,
        },
        _ => return None,
    })
}

pub fn encode_notice(notice: &Notice) -> Bytes {
    let mut out = Vec::with_capacity(32);
    match notice {
        Notice::Unlock {
            call,
            shard,
            txn,
            keys,
        } => {
            out.push(UNLOCK);
            put_varint(&mut out, *call);
            put_varint(&mut out, shard.0);
            put_txn(&mut out, *txn);
            put_keys(&mut out, keys);
        }
        Notice::UnlockAll { call, txn, now } => {
            out.push(UNLOCK_ALL);
            put_varint(&mut out, *call);
            put_txn(&mut out, *txn);
            put_varint(&mut out, now.0);
        }
        Notice::Forget { shard, txn } => {
            out.push(FORGET);
            put_varint(&mut out, shard.0);
            put_txn(&mut out, *txn);
        }
        Notice::Sequenced { name, at } => {
            out.push(SEQUENCED);
            put_varint(&mut out, *name);
            put_timestamp(&mut out, *at);
        }
        Notice::Leave { call } => {
            out.push(LEAVE);
            put_varint(&mut out, *call);
        }
    }
    out.into()
}

/// `None`: malformed.
pub fn decode_notice(frame: Bytes) -> Option<Notice> {
    let mut reader = Reader::new(frame);
    let notice = match reader.u8()? {
        UNLOCK => Notice::Unlock {
            call: reader.varint()?,
            shard: shard(&mut reader)?,
            txn: txn(&mut reader)?,
            keys: keys(&mut reader)?,
        },
        UNLOCK_ALL => Notice::UnlockAll {
            call: reader.varint()?,
            txn: txn(&mut reader)?,
            now: Timestamp(reader.varint()?),
        },
        FORGET => Notice::Forget {
            shard: shard(&mut reader)?,
            txn: txn(&mut reader)?,
        },
        SEQUENCED => Notice::Sequenced {
            name: reader.varint()?,
            at: timestamp(&mut reader)?,
        },
        LEAVE => Notice::Leave {
            call: reader.varint()?,
        },
        _ => return None,
    };
    (reader.left() == 0).then_some(notice)
}

fn put_named(out: &mut Vec<u8>, shards: &[(ShardId, u64)]) {
    put_varint(out, shards.len() as u64);
    for (shard, generation) in shards {
        put_varint(out, shard.0);
        put_varint(out, *generation);
    }
}

fn named(reader: &mut Reader) -> Option<Vec<(ShardId, u64)>> {
    list(reader, 2, |reader| Some((shard(reader)?, reader.varint()?)))
}

fn put_open(out: &mut Vec<u8>, request: &OpenRequest) {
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

fn open(reader: &mut Reader) -> Option<OpenRequest> {
    Some(OpenRequest {
        txn: txn(reader)?,
        tables: list(reader, 2, |reader| Some((shard(reader)?, reader.bytes()?)))?,
        snapshot: option(reader, named)?,
        point: option(reader, |reader| {
            Some((shard(reader)?, reader.bytes()?, option(reader, mode)?))
        })?,
    })
}

fn put_scan(out: &mut Vec<u8>, request: &ScanRequest) {
    put_span(out, &request.span);
    put_timestamp(out, request.at);
    out.push(u8::from(request.reverse));
    put_varint(out, request.limit as u64);
    put_varint(out, request.limit_bytes as u64);
}

fn scan(reader: &mut Reader) -> Option<ScanRequest> {
    Some(ScanRequest {
        span: span(reader)?,
        at: timestamp(reader)?,
        reverse: flag(reader)?,
        limit: size(reader)?,
        limit_bytes: size(reader)?,
    })
}

fn put_commit(out: &mut Vec<u8>, request: &CommitRequest) {
    put_txn(out, request.txn);
    put_timestamp(out, request.read_at);
    put_spans(out, &request.read_spans);
    put_timestamp(out, request.not_after);
    out.push(u8::from(request.reads_promised));
    put_option(out, request.participants.as_ref(), |out, all| {
        put_varint(out, all.spans.len() as u64);
        for span in &*all.spans {
            put_ends(out, span);
        }
        put_timestamp(out, all.begun);
    });
    put_writes(out, &request.writes);
}

pub(super) fn put_ends(out: &mut Vec<u8>, (first, last): &(Key, Key)) {
    put_bytes(out, first);
    put_bytes(out, last);
}

pub(super) fn ends(reader: &mut Reader) -> Option<(Key, Key)> {
    Some((reader.bytes()?, reader.bytes()?))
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

fn commit(reader: &mut Reader) -> Option<CommitRequest> {
    Some(CommitRequest {
        txn: txn(reader)?,
        read_at: timestamp(reader)?,
        read_spans: list(reader, 2, span)?,
        not_after: timestamp(reader)?,
        reads_promised: flag(reader)?,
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

fn put_patience(out: &mut Vec<u8>, patience: Patience) {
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

fn patience(reader: &mut Reader) -> Option<Patience> {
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
