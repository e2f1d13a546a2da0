//! `phantom.max_query_memory`: a session's part of the budget of all queries (`pool`).

use super::pool::LITTLE_BYTES;
use crate::admission::limits::MAX_QUERY_MEMORY;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// What [`MemoryPool::name`] says of it.
pub(super) const NAME: &str = "session";

/// Grants what the node's pool grants, up to a limit. Steps that can go to disk do so at half of it, and leave room for the others.
#[derive(Debug)]
pub(super) struct SessionMemory {
    all: Arc<dyn MemoryPool>,
    limit_bytes: usize,
    bytes: AtomicUsize,
}

impl SessionMemory {
    pub fn new(all: Arc<dyn MemoryPool>, limit_bytes: usize) -> Self {
        SessionMemory {
            all,
            limit_bytes,
            bytes: AtomicUsize::new(0),
        }
    }
}

impl fmt::Display for SessionMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes for one session", self.limit_bytes)
    }
}

impl MemoryPool for SessionMemory {
    fn name(&self) -> &str {
        NAME
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.all.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.all.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.bytes.fetch_add(additional, Relaxed);
        self.all.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.bytes.fetch_sub(shrink, Relaxed);
        self.all.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let step = reservation.consumer();
        let spills =
            step.can_spill() && reservation.size().saturating_add(additional) > LITTLE_BYTES;
        let most = self.limit_bytes >> u32::from(spills);
        let grown = |bytes: usize| bytes.checked_add(additional).filter(|all| *all <= most);
        if self.bytes.fetch_update(Relaxed, Relaxed, grown).is_err() {
            return Err(DataFusionError::ResourcesExhausted(format!(
                "More is needed for {} than {MAX_QUERY_MEMORY} leaves, which is {} kB.",
                step.name(),
                self.limit_bytes >> 10
            )));
        }
        let granted = self.all.try_grow(reservation, additional);
        if granted.is_err() {
            self.bytes.fetch_sub(additional, Relaxed);
        }
        granted
    }

    fn reserved(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        match self.all.memory_limit() {
            MemoryLimit::Finite(all) => MemoryLimit::Finite(all.min(self.limit_bytes)),
            _ => MemoryLimit::Finite(self.limit_bytes),
        }
    }
}
