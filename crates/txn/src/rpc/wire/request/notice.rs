//! Messages that need no answer, and their bytes.

use super::{FORGET, LEAVE, REMIND, SEQUENCED, UNLOCK, UNLOCK_ALL, WEAKEN};
use crate::kv::{Key, LockMode, TxnId};
use crate::rpc::wire::fields::*;
use bytes::Bytes;
use sharding::ShardId;
use types::Timestamp;
use types::codec::{Reader, put_varint};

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
    /// See [`crate::kv::Shards::weaken`].
    Weaken {
        /// As that of [`Notice::Unlock`].
        call: u64,
        txn: TxnId,
        keys: Vec<Key>,
        mode: LockMode,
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
    /// The gateway no longer waits for what this `Request::Lock`, `Request::Open` or `Request::LockRows` asked for.
    Leave { call: u64 },
    /// See [`crate::shard_server::ShardServer::sequenced`].
    Sequenced { name: u64, at: Timestamp },
    /// From a store to a gateway: see [`crate::shard_server::ShardServer::remind`].
    Remind { shard: ShardId },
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
        Notice::Weaken {
            call,
            txn,
            keys,
            mode,
        } => {
            out.push(WEAKEN);
            put_varint(&mut out, *call);
            put_txn(&mut out, *txn);
            put_keys(&mut out, keys);
            put_mode(&mut out, *mode);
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
        Notice::Remind { shard } => {
            out.push(REMIND);
            put_varint(&mut out, shard.0);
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
        WEAKEN => Notice::Weaken {
            call: reader.varint()?,
            txn: txn(&mut reader)?,
            keys: keys(&mut reader)?,
            mode: mode(&mut reader)?,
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
        REMIND => Notice::Remind {
            shard: shard(&mut reader)?,
        },
        LEAVE => Notice::Leave {
            call: reader.varint()?,
        },
        _ => return None,
    };
    (reader.left() == 0).then_some(notice)
}
