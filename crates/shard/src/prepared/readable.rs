//! Transactions that are known to commit, before their outcome is applied (decision 59).
//!
//! ```text
//!   prepared ─────────────► told that it commits ─────────────► outcome applied
//!   its keys are            READABLE: reads find its writes     the engine has them
//!   waited for              here, and commits follow it
//! ```
//! **Why reads are right.** The prepares alone say whether a transaction is committed, and when. If the outcome's entry is lost, the
//! next lease holder finds the same outcome. A read takes the versions from here before it looks at the engine, and they leave
//! here after the engine has them.
//!
//! **Why commits are right.** A commit that writes one of its keys *follows* it: it gets a higher timestamp, and is queued behind
//! the outcome. The log-writer refuses it unless that outcome has entered the log ([`crate::Proposal::follows`]). So every replica
//! applies the versions of a key in the order of their timestamps, and only a lease holder has two open transactions for one key.
//!
//! A transaction with more than 1,024 keys here is not readable. Nor is a definition, of which gateways hear when it is applied.

use super::{Keys, Open, Prepared, end_bound, touches};
use crate::command::CommitName;
use sharding::ShardDescriptor;
use std::ops::Bound;
use std::sync::Arc;
use storage::mvcc::Unapplied;
use txn::kv::{Key, Write};
use types::Timestamp;

/// With more keys, a sync is a small part of what an outcome costs.
const FEW_KEYS: usize = 256;
/// A cursor searches the writes of each open transaction for each of its reads. With more, it would save no time.
const FEW_TRANSACTIONS: usize = 16;

/// How long a transaction over several shards is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// Or applied. The caller reads through [`Prepared::versions`].
    Readable,
    Applied,
}

impl Open {
    /// Its commit timestamp and writes.
    fn readable(&self) -> Option<(Timestamp, &[Write])> {
        match &self.keys {
            Keys::Single(writes) if self.is_durable && !self.writes_catalog => {
                Some((self.commit_ts?, writes))
            }
            _ => None,
        }
    }

    pub fn is_readable(&self) -> bool {
        self.readable().is_some()
    }

    /// It is readable, and its outcome is queued.
    pub fn can_be_followed(&self) -> bool {
        self.is_decided && self.is_readable()
    }

    /// Whether its outcome may wait for another commit's syncs. The pieces of a share that was split are told one after the other.
    pub fn may_be_deferred(&self, shard: &ShardDescriptor) -> bool {
        let mut here = self.shards.iter().filter(|ends| touches(ends, shard));
        self.readable().is_some_and(|(_, it)| it.len() <= FEW_KEYS)
            && here.all(|(_, last)| shard.holds(last))
    }
}

impl Prepared {
    /// The newest that readable transactions have written up to `at`: of a key, or of each from one to below another, ascending.
    pub fn versions(&self, start: &[u8], end: Option<&[u8]>, at: Timestamp) -> Vec<Unapplied> {
        let Some(end) = end_bound(start, end) else {
            return Vec::new();
        };
        let keys = self.keys.range::<[u8], _>((Bound::Included(start), end));
        keys.filter_map(|(key, names)| self.version(key, names, at))
            .collect()
    }

    fn version(&self, key: &Key, names: &[CommitName], at: Timestamp) -> Option<Unapplied> {
        let mut readable = names.iter().filter_map(|name| self.open[name].readable());
        let (written, writes) = readable.rfind(|(written, _)| *written <= at)?;
        let place = writes.binary_search_by(|it| it.0.cmp(key));
        let (key, value) = writes[place.expect("it is listed by its sorted writes")].clone();
        Some((key, value, written))
    }

    /// The writes of all open transactions that may count as of `at`. `None`: they are many, or one of them is large.
    pub fn writes_up_to(&self, at: Timestamp) -> Option<Vec<Arc<[Write]>>> {
        if self.open.len() > FEW_TRANSACTIONS {
            return None;
        }
        let writes = |open: &Open| match &open.keys {
            Keys::Single(writes) => Some(Arc::clone(writes)),
            Keys::Between(..) | Keys::Staged => None,
        };
        let open = self.open.values().filter(|open| open.at <= at);
        open.map(writes).collect()
    }
}
