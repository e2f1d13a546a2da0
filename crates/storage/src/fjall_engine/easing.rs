//! Compactions take their time while copies of replicas arrive.
//!
//! The rows of a copy enter the tree at its top, and are written again for each level. At full speed that takes several times
//! the processor and the disk that the copy itself does, although no statement waits for it. A slow compaction also lets more tables
//! gather for the next one, so the level below is written less often.
//!
//! fjall has no limit on their rate. It asks a filter about each row, and this one rests there and keeps them all.

#![expect(
    clippy::disallowed_methods,
    reason = "a real disk's own speed, on a thread of the engine"
)]

use fjall::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long after the last rows of a copy the next copy is expected.
const EASED_FOR: Duration = Duration::from_secs(60);
/// Rows between two looks at the clock.
const LOOK_ROWS: u32 = 128;
/// An eased compaction works and rests in turn, and has an eighth of its speed.
const WORK: Duration = Duration::from_millis(4);
const REST: Duration = Duration::from_millis(28);

/// See the module. One for a keyspace.
#[derive(Clone, Default)]
pub struct Easing(Arc<State>);

#[derive(Default)]
struct State {
    /// The standard library's lock, since a factory must be unwind safe.
    until: Mutex<Option<Instant>>,
    compactions: AtomicUsize,
}

impl Easing {
    pub fn factory(&self) -> Arc<dyn Factory> {
        Arc::new(self.clone())
    }

    /// Rows of a copy have arrived.
    pub fn extend(&self) {
        *self.until() = Some(Instant::now() + EASED_FOR);
    }

    /// Something waits for compactions.
    pub fn end(&self) {
        *self.until() = None;
    }

    /// Of two compactions neither rests: they hold most workers that other keyspaces could have.
    fn holds(&self, now: Instant) -> bool {
        self.0.compactions.load(Ordering::Relaxed) == 1 && Some(now) < *self.until()
    }

    fn until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Factory for Easing {
    fn name(&self) -> &str {
        "easing"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Compaction::of(self))
    }
}

struct Compaction {
    easing: Easing,
    rows: u32,
    rested: Instant,
}

impl Compaction {
    fn of(easing: &Easing) -> Compaction {
        easing.0.compactions.fetch_add(1, Ordering::Relaxed);
        Compaction {
            easing: easing.clone(),
            rows: 0,
            rested: Instant::now(),
        }
    }
}

impl CompactionFilter for Compaction {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        self.rows = (self.rows + 1) % LOOK_ROWS;
        if self.rows == 0 && self.rested.elapsed() >= WORK {
            if self.easing.holds(Instant::now()) {
                std::thread::sleep(REST);
            }
            self.rested = Instant::now();
        }
        Ok(Verdict::Keep)
    }
}

impl Drop for Compaction {
    fn drop(&mut self) {
        self.easing.0.compactions.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_compaction_rests_after_a_copy_until_it_is_waited_for() {
        let (easing, now) = (Easing::default(), Instant::now());
        let _first = Compaction::of(&easing);
        assert!(!easing.holds(now));
        easing.extend();
        assert!(easing.holds(now) && !easing.holds(Instant::now() + EASED_FOR));
        let second = Compaction::of(&easing);
        assert!(!easing.holds(now));
        drop(second);
        assert!(easing.holds(now));
        easing.end();
        assert!(!easing.holds(now));
    }
}
