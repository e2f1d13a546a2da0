//! With which stores this one has had to do, and when last. A canvass goes by it (`gateway/canvass.rs`).

use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use types::StoreId;

/// See the module. All times are milliseconds of the hybrid logical clock, by which leases and horizons end: it stands still after
/// the wall clocks were set back.
#[derive(Default)]
pub(super) struct Contacts {
    last: RwLock<BTreeMap<StoreId, AtomicU64>>,
}

impl Contacts {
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

    /// In ascending order.
    pub fn since(&self, time: u64) -> Vec<StoreId> {
        let all = self.last.read();
        let recent = all.iter().filter(|it| it.1.load(Ordering::SeqCst) >= time);
        recent.map(|(store, _)| *store).collect()
    }
}
