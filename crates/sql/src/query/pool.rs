//! The one budget of all queries of a node, and of the columns that stay between them. The columns give way.
//!
//! **Guarantees:** the sum of what is granted stays within the budget, whether steps can go to disk or not. Its last
//! eighth is for steps that hold little, so a query that takes all it can get does not make its neighbours fail.
//!
//! DataFusion's steps report what they have collected, and not the copies that they make of it at the end or while a
//! table grows. So their bytes count several times ([`copies`]).

use super::columns::ColumnCache;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

/// Up to so many bytes a step holds little: some batches.
pub(super) const LITTLE_BYTES: usize = 8 << 20;
/// For a step that can go to disk, also up to this part (1/n) of the budget only.
const LITTLE_PART: usize = 32;

/// How often a step has its bytes at its worst moment, by the name that DataFusion gives it.
fn copies(step: &MemoryConsumer) -> usize {
    match step.name().split('[').next().unwrap_or_default() {
        // The states of the partitions, their union, and the result.
        "AggregateStream" => 3,
        // The batches of one side are made into one.
        "HashJoinInput" | "CrossJoinExec" | "NestedLoopJoinLoad" => 2,
        // Hash tables double, and say so afterwards.
        name if name.contains("Aggregate") || name == "RecursiveQueryHashTable" => 2,
        _ => 1,
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct QueryMemory {
    limit_bytes: usize,
    held: Mutex<Held>,
    columns: Arc<ColumnCache>,
}

#[derive(Debug, Default)]
struct Held {
    bytes: usize,
    /// Steps that can go to disk. Each has the same share, and at most half.
    spilling_steps: usize,
}

impl QueryMemory {
    pub fn new(limit_bytes: usize, columns: Arc<ColumnCache>) -> Self {
        QueryMemory {
            limit_bytes,
            held: Mutex::default(),
            columns,
        }
    }
}

impl fmt::Display for QueryMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes beside decoded columns", self.limit_bytes)
    }
}

impl MemoryPool for QueryMemory {
    fn name(&self) -> &str {
        "queries"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.held.lock().spilling_steps += usize::from(consumer.can_spill());
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.held.lock().spilling_steps -= usize::from(consumer.can_spill());
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.held.lock().bytes += additional * copies(reservation.consumer());
        self.columns.lend(self.reserved());
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.held.lock().bytes -= shrink * copies(reservation.consumer());
        self.columns.lend(self.reserved());
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let step = reservation.consumer();
        let copies = copies(step);
        let reported = reservation.size().saturating_add(additional);
        let own = reported.saturating_mul(copies);
        let for_large = self.limit_bytes / 8 * 7;
        let mut held = self.held.lock();
        let all = held.bytes.saturating_add(additional.saturating_mul(copies));
        let fits = if reported <= LITTLE_BYTES {
            // Of a small budget, a few steps that could go to disk would otherwise take all.
            let leaves_room = step.can_spill() && reported > self.limit_bytes / LITTLE_PART;
            all <= if leaves_room {
                for_large
            } else {
                self.limit_bytes
            }
        } else {
            let share = for_large / held.spilling_steps.max(2);
            all <= for_large && (!step.can_spill() || own <= share)
        };
        if !fits {
            return Err(DataFusionError::ResourcesExhausted(format!(
                "{} MiB are needed for {}; statements hold {} of {} MiB.",
                own.div_ceil(1 << 20),
                step.name(),
                held.bytes >> 20,
                self.limit_bytes >> 20
            )));
        }
        held.bytes = all;
        drop(held);
        self.columns.lend(all);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.held.lock().bytes
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.limit_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groupings_leave_room_in_a_small_budget() {
        let limit = 32 << 20;
        let columns = Arc::new(ColumnCache::new(0, limit));
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryMemory::new(limit, columns));
        let steps = [0, 1].map(|it| {
            MemoryConsumer::new(format!("HashAggregate[{it}]"))
                .with_can_spill(true)
                .register(&pool)
        });
        for memory in &steps {
            while memory.try_grow(1 << 20).is_ok() {}
        }
        assert_eq!(pool.reserved(), 28 << 20);
    }

    #[test]
    fn steps_that_come_one_after_the_other_stay_within_the_budget_and_leave_room() {
        let limit = 256 << 20;
        let columns = Arc::new(ColumnCache::new(0, limit));
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryMemory::new(limit, columns));
        let greedy = |name, spills| {
            let step = MemoryConsumer::new(name).with_can_spill(spills);
            let memory = step.register(&pool);
            while memory.try_grow(1 << 20).is_ok() {}
            memory
        };
        let steps = [
            greedy("sort", true),
            greedy("HashJoinInput[0]", false),
            greedy("sort", true),
            greedy("sort", true),
        ];
        assert_eq!(steps.each_ref().map(|m| m.size() >> 20), [112, 56, 8, 8]);
        assert_eq!(pool.reserved(), 240 << 20);
        drop(steps);
        assert_eq!(pool.reserved(), 0);
    }
}
