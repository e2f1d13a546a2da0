//! A [`Request`] as bytes.

use super::arguments::{
    commit, last_isolation, named, open, patience, put_commit, put_last_isolation, put_named,
    put_open, put_patience, put_scan, scan,
};
use super::{
    ADVANCE, ANNOUNCE, CHANGES, CLAIM, COMMIT, COMMIT_STAGED, CONFIRM, DECIDE, FOLLOW, GET,
    HISTORY, HOLD, INHERIT, INQUIRE, IS_UNCHANGED, IS_UNWRITTEN, LET_PASS, LOCK, LOCK_FRESH,
    LOCK_ROWS, NEAR_TIMESTAMP, NEWEST_VERSION, OPEN, READ_TIMESTAMP, RECALL, REPEAT, ROLL_CALL,
    Request, SCAN, STAGE, WAITS,
};
use crate::kv::{Key, Staged, TxnId, Value};
use crate::part::Part;
use crate::rpc::wire::fields::*;
use crate::rpc::wire::{history, near};
use crate::shard_server::{ConfirmRequest, InheritRequest, SentCommit};
use crate::two_phase::HoldRequest;
use bytes::Bytes;
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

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
        Request::IsUnwritten { .. } => IS_UNWRITTEN,
        Request::IsUnchanged { .. } => IS_UNCHANGED,
        Request::Changes { .. } => CHANGES,
        Request::Scan { .. } => SCAN,
        Request::History { .. } => HISTORY,
        Request::Lock { .. } => LOCK,
        Request::LockFresh { .. } => LOCK_FRESH,
        Request::Confirm { .. } => CONFIRM,
        Request::Inherit { .. } => INHERIT,
        Request::Claim { .. } => CLAIM,
        Request::Repeat { .. } => REPEAT,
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
        Request::LetPass { .. } => LET_PASS,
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
        Request::IsUnwritten { shard, span } => {
            put_varint(out, shard.0);
            put_span(out, span);
        }
        Request::Changes {
            shard,
            span,
            after,
            upto,
        }
        | Request::IsUnchanged {
            shard,
            span,
            after,
            upto,
        } => {
            put_varint(out, shard.0);
            put_span(out, span);
            put_timestamp(out, *after);
            put_timestamp(out, *upto);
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
            put_last_isolation(out, request.isolation);
        }
        Request::Inherit {
            call,
            shard,
            request,
        } => {
            put_varint(out, *call);
            put_varint(out, shard.0);
            put_txn(out, request.pool);
            put_lease(out, request.locked_under);
            put_varint(out, request.heirs.len() as u64);
            for (heir, keys) in &request.heirs {
                put_txn(out, *heir);
                put_keys(out, keys);
            }
        }
        Request::Claim { call, shard, live } => {
            put_varint(out, *call);
            put_varint(out, shard.0);
            put_txns(out, live);
        }
        Request::Repeat { notice } => put_bytes(out, notice),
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
        Request::LetPass { waits } => put_waits(out, waits),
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
        IS_UNWRITTEN => Request::IsUnwritten {
            shard: shard(reader)?,
            span: span(reader)?,
        },
        IS_UNCHANGED => Request::IsUnchanged {
            shard: shard(reader)?,
            span: span(reader)?,
            after: timestamp(reader)?,
            upto: timestamp(reader)?,
        },
        CHANGES => Request::Changes {
            shard: shard(reader)?,
            span: span(reader)?,
            after: timestamp(reader)?,
            upto: timestamp(reader)?,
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
                isolation: last_isolation(reader)?,
            },
        },
        INHERIT => Request::Inherit {
            call: reader.varint()?,
            shard: shard(reader)?,
            request: InheritRequest {
                pool: txn(reader)?,
                locked_under: lease(reader)?,
                heirs: list(reader, size_of::<TxnId>(), |reader| {
                    Some((txn(reader)?, keys(reader)?))
                })?,
            },
        },
        CLAIM => Request::Claim {
            call: reader.varint()?,
            shard: shard(reader)?,
            live: txns(reader)?,
        },
        REPEAT => Request::Repeat {
            notice: reader.bytes()?,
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
                request.staged.push(Staged {
                    first,
                    last,
                    parts,
                    layout: Default::default(),
                });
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
        LET_PASS => Request::LetPass {
            waits: waits(reader)?,
        },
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
