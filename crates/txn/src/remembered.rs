//! Shards that keep the answers which had to be waited for.
//!
//! What is read as of a snapshot never changes. So searches that must run one after the other, between writes, can be run side by
//! side first: in their turn they find their reads here, and merge them with what their transaction has written by then.

use crate::kv::{
    CommitRequest, Committed, Key, LockMode, ReadScope, ScanPage, ScanRequest, Shards, Span, TxnId,
    Value, WaitPolicy,
};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use types::{MaybeReady, Result, Timestamp};

/// Answers beyond so many bytes are not kept: no budget counts them.
const MOST_BYTES: usize = 8 << 20;
/// Of an answer or a row, beside its key and value.
const ENTRY_BYTES: usize = 128;

/// See the module. Only for reads as of snapshots.
pub struct Remembered {
    shards: Arc<dyn Shards>,
    answers: Arc<Mutex<Answers>>,
}

#[derive(Default)]
struct Answers {
    values: FxHashMap<(Key, Timestamp), Option<(Value, Timestamp)>>,
    /// By span, snapshot and direction. A search that does not wait may ask for longer pages than it did side by side.
    pages: FxHashMap<(Span, Timestamp, bool), ScanPage>,
    bytes: usize,
}

impl Remembered {
    pub fn new(shards: Arc<dyn Shards>) -> Remembered {
        let answers = Arc::default();
        Remembered { shards, answers }
    }

    /// Whether it keeps no more.
    pub fn is_full(&self) -> bool {
        self.answers.lock().bytes > MOST_BYTES
    }
}

impl Answers {
    fn takes(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(ENTRY_BYTES + bytes);
        self.bytes <= MOST_BYTES
    }
}

impl Shards for Remembered {
    fn get(&self, key: &[u8], at: Timestamp) -> MaybeReady<Result<Option<(Value, Timestamp)>>> {
        let name = (Key::copy_from_slice(key), at);
        if let Some(known) = self.answers.lock().values.get(&name) {
            return MaybeReady::ready(Ok(known.clone()));
        }
        let answers = Arc::clone(&self.answers);
        if_awaited(self.shards.get(key, at), move |found| {
            let mut answers = answers.lock();
            if answers.takes(name.0.len() + found.as_ref().map_or(0, |it| it.0.len())) {
                answers.values.insert(name, found.clone());
            }
        })
    }

    fn scan(&self, request: ScanRequest) -> MaybeReady<Result<ScanPage>> {
        let name = (request.span.clone(), request.at, request.reverse);
        if let Some(known) = self.answers.lock().pages.get(&name)
            && known.rows.len() <= request.limit
        {
            return MaybeReady::ready(Ok(known.clone()));
        }
        let answers = Arc::clone(&self.answers);
        if_awaited(self.shards.scan(request), move |page| {
            let (mut answers, rows) = (answers.lock(), page.rows.iter());
            if answers.takes(rows.map(|it| ENTRY_BYTES + it.0.len() + it.1.len()).sum()) {
                answers.pages.insert(name, page.clone());
            }
        })
    }

    fn read_timestamp(&self, scope: ReadScope<'_>) -> MaybeReady<Result<Timestamp>> {
        self.shards.read_timestamp(scope)
    }

    fn catalog_changed(&self) -> Timestamp {
        self.shards.catalog_changed()
    }

    fn newest_version(&self, key: &[u8]) -> MaybeReady<Result<Option<Timestamp>>> {
        self.shards.newest_version(key)
    }

    fn lock(
        &self,
        txn: TxnId,
        key: &[u8],
        mode: LockMode,
        policy: WaitPolicy,
    ) -> MaybeReady<Result<bool>> {
        self.shards.lock(txn, key, mode, policy)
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

fn if_awaited<T: 'static>(
    answer: MaybeReady<Result<T>>,
    keep: impl FnOnce(&T) + Send + 'static,
) -> MaybeReady<Result<T>> {
    match answer {
        MaybeReady::Ready(_) => answer,
        MaybeReady::Pending(_) => answer.map(|answer| answer.inspect(keep)),
    }
}
