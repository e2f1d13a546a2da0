//! When a lease ends, in a cell that leases with the same supporters share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::Timestamp;

/// How long a lease that was interrupted is waited for: some heartbeats.
pub const LAPSE_PATIENCE_MILLIS: u64 = 2_000;

/// When a lease ends. Its clones show the same cell.
#[derive(Clone, Debug, Default)]
pub struct LeaseEnd(pub(crate) Arc<AtomicU64>);

impl LeaseEnd {
    pub fn new(at: Timestamp) -> Self {
        LeaseEnd(Arc::new(AtomicU64::new(at.0)))
    }

    pub fn set(&self, at: Timestamp) {
        self.0.store(at.0, Ordering::SeqCst);
    }

    pub fn get(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::SeqCst))
    }

    /// A lease still looks at it.
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}
