//! What is asked.

mod arguments;
mod codec;
mod notice;

pub use codec::{decode_request, encode_request};
pub use notice::{Notice, decode_notice, encode_notice};

use crate::history::HistoryRequest;
use crate::kv::{CommitRequest, Key, LockMode, ScanRequest, Span, TxnId, WaitPolicy};
use crate::lock_table::Waiting;
use crate::near::{Announcement, FollowRequest, NearRequest};
use crate::part::Part;
use crate::shard_server::{ConfirmRequest, InheritRequest, LeaseId, OpenRequest, SentCommit};
use crate::two_phase::HoldRequest;
use bytes::Bytes;
use sharding::ShardId;
use std::sync::Arc;
use types::Timestamp;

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
const INHERIT: u8 = 0x29;
const IS_UNWRITTEN: u8 = 0x2a;
const IS_UNCHANGED: u8 = 0x2b;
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
const CHANGES: u8 = 0x3a;
const STAGE: u8 = 0x2e;
const COMMIT_STAGED: u8 = 0x2d;
const OPEN: u8 = 0x3b;
const UNLOCK: u8 = 0x3c;
const UNLOCK_ALL: u8 = 0x3d;
const LEAVE: u8 = 0x3e;
const LOCK_ROWS: u8 = 0x3f;
// All are taken, but a notice is never read as a request, nor the other way round.
const WEAKEN: u8 = LOCK;
const LET_PASS: u8 = FORGET;
const CLAIM: u8 = UNLOCK;
const REPEAT: u8 = UNLOCK_ALL;
const REMIND: u8 = INHERIT;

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
    /// A node that does not know it refuses, which counts as no.
    IsUnwritten {
        shard: ShardId,
        span: Span,
    },
    /// As [`Request::IsUnwritten`].
    IsUnchanged {
        shard: ShardId,
        span: Span,
        after: Timestamp,
        upto: Timestamp,
    },
    /// A node that does not know it refuses, which counts as unknown.
    Changes {
        shard: ShardId,
        span: Span,
        after: Timestamp,
        upto: Timestamp,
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
    /// A node that does not know it refuses, and its gateways have no pools.
    Inherit {
        /// As in [`Request::Lock`].
        call: u64,
        shard: ShardId,
        request: InheritRequest,
    },
    Claim {
        /// As in [`Request::Lock`].
        call: u64,
        shard: ShardId,
        live: Vec<TxnId>,
    },
    /// The frame of a [`Notice`] that has been sent already, for an answer that tells of its arrival.
    Repeat {
        notice: Bytes,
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
    /// A node that does not know it refuses, and is given time to let them pass by itself.
    LetPass {
        waits: Vec<Waiting>,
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
            Request::Changes { shard, .. } => ("shard.changes", Some(*shard)),
            Request::IsUnchanged { shard, .. } => ("shard.is_unchanged", Some(*shard)),
            Request::IsUnwritten { shard, .. } => ("shard.is_unwritten", Some(*shard)),
            Request::Scan { shard, .. } => ("shard.scan", Some(*shard)),
            Request::History { shard, .. } => ("shard.history", Some(*shard)),
            Request::Lock { shard, .. }
            | Request::LockFresh { shard, .. }
            | Request::LockRows { shard, .. } => ("shard.lock", Some(*shard)),
            Request::Confirm { shard, .. } => ("shard.confirm", Some(*shard)),
            Request::Inherit { shard, .. } => ("shard.inherit", Some(*shard)),
            Request::Claim { shard, .. } => ("shard.claim", Some(*shard)),
            Request::Advance { shard, .. } => ("shard.advance", Some(*shard)),
            Request::Decide { shard, .. } => ("shard.decide", Some(*shard)),
            Request::Recall { shard, .. } => ("shard.recall", Some(*shard)),
            Request::Inquire { shard, .. } => ("shard.inquire", Some(*shard)),
            Request::Commit { shard, request, .. } => match request.participants {
                Some(_) => ("shard.prepare", Some(*shard)),
                None => ("shard.commit", Some(*shard)),
            },
            Request::Stage { shard, .. } => ("shard.stage", Some(*shard)),
            Request::Repeat { .. } => ("shard.unlock", None),
            Request::Hold(_) => ("shard.hold", None),
            Request::RollCall { .. } => ("shard.roll_call", None),
            Request::Waits { .. } => ("shard.waits", None),
            Request::LetPass { .. } => ("shard.let_pass", None),
            Request::Open { request, .. } => ("shard.open", request.point.as_ref().map(|it| it.0)),
        }
    }
}
