//! With which stores this one has had to do, and when last. A canvass goes by it (`gateway/canvass.rs`).

use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use types::StoreId;

/// See the module. All times are milliseconds of the monotonic clock.
pub(super) struct Contacts {
    started: u64,
    last: RwLock<BTreeMap<StoreId, AtomicU64>>,
}

impl Contacts {
    pub fn new(now: u64) -> Contacts {
        Contacts {
            started: now,
            last: RwLock::default(),
        }
    }

    pub fn note(&self, peer: StoreId, now: u64) {
        if let Some(last) = self.last.read().get(&peer) {
            last.fetch_max(now, Ordering::SeqCst);
            return;
        }
        let mut all = self.last.write();
        all.entry(peer)
            .or_default()
            .fetch_max(now, Ordering::SeqCst);
    }

    /// In ascending order. `None`: this process has started later, and does not know those of the one before.
    pub fn since(&self, time: u64) -> Option<Vec<StoreId>> {
        let all = self.last.read();
        let recent = all.iter().filter(|it| it.1.load(Ordering::SeqCst) >= time);
        (self.started <= time).then(|| recent.map(|(store, _)| *store).collect())
    }
}
