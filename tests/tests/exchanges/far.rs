//! Shards of one store that pass for those of other nodes, and count how often they are waited for.

use sharding::ShardId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use txn::kv::{
    Changes, CommitRequest, Committed, Key, LockMode, ReadScope, ScanPage, ScanRequest, Shards,
    Span, TxnId, Value, Version, WaitPolicy,
};
use types::{MaybeReady, Result, Timestamp};

/// Keys are dealt to so many shards, of which the first is near.
const SHARDS: u64 = 4;

pub struct Far {
    pub shards: Arc<dyn Shards>,
    /// The longest chain of calls of which each was sent after the answer to the last.
    pub exchanges: Arc<AtomicUsize>,
    /// So many neighbouring keys are dealt to one shard.
    pub neighbours: Arc<AtomicU64>,
    pub catalog_scans: Arc<AtomicUsize>,
}

impl Far {
    fn call<T: Send + Unpin + 'static>(&self, key: &[u8], answer: MaybeReady<T>) -> MaybeReady<T> {
        if !self.is_elsewhere(key) {
            return answer;
        }
        let exchanges = Arc::clone(&self.exchanges);
        MaybeReady::pending(async move {
            let before = exchanges.load(Relaxed);
            tokio::task::yield_now().await;
            exchanges.fetch_max(before + 1, Relaxed);
            answer.await
        })
    }
}

impl Shards for Far {
    fn far_shard(&self, key: &[u8]) -> Option<ShardId> {
        let sum: u64 = key.iter().map(|it| u64::from(*it)).sum();
        let shard = sum / self.neighbours.load(Relaxed) % SHARDS;
        (shard > 0 && types::key::is_user_key(key)).then_some(ShardId(shard))
    }

    fn is_elsewhere(&self, key: &[u8]) -> bool {
        self.far_shard(key).is_some()
    }

    fn is_any_elsewhere(&self, _: &Span) -> bool {
        true
    }

    fn lock_rows(
        &self,
        txn: TxnId,
        keys: &[Key],
        mode: LockMode,
    ) -> Option<MaybeReady<Result<Vec<Version>>>> {
        assert!(
            keys.iter()
                .all(|it| self.far_shard(it) == self.far_shard(&keys[0]))
        );
        let (shards, all) = (Arc::clone(&self.shards), keys.to_vec());
        let rows = async move {
            let mut rows = Vec::new();
            for key in all {
                if !shards.lock(txn, &key, mode, WaitPolicy::SkipLocked).await? {
                    break;
                }
                let value = shards.get(&key, Timestamp::MAX).await?.map(|it| it.0);
                let at = shards.newest_version(&key).await?;
                rows.push(Version { value, at });
            }
            Ok(rows)
        };
        Some(self.call(&keys[0], MaybeReady::pending(rows)))
    }

    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        self.call(key, self.shards.get(key, at))
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.call(key, self.shards.newest_version(key))
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        let is_catalog = types::key::is_catalog_key(&request.span.start);
        self.catalog_scans.fetch_add(is_catalog.into(), Relaxed);
        self.call(&request.span.start, self.shards.scan(request.clone()))
    }

    fn ask_changes(&self, span: &Span, after: Timestamp, upto: Timestamp) -> MaybeReady<Changes> {
        match types::key::is_catalog_key(&span.start) {
            true => self.shards.ask_changes(span, after, upto),
            false => MaybeReady::ready(Changes::Unknown),
        }
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        self.call(key, self.shards.lock(txn, key, mode, policy))
    }

    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shards.read_timestamp(scope)
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shards.catalog_changed()
    }

    fn unlock(&self, txn: TxnId, keys: &[Key]) {
        self.shards.unlock(txn, keys);
    }

    fn unlock_all(&self, txn: TxnId) {
        self.shards.unlock_all(txn);
    }

    fn commit(&self, request: CommitRequest) -> MaybeReady<Result<Committed>> {
        self.shards.commit(request)
    }
}
