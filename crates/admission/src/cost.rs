//! What a plan costs, learnt from its executions.
//!
//! A measured time is the cost plus whatever else kept the thread, and under overload that is most of it. So the estimate is a
//! minimum that forgets: it falls to a quicker execution at once, and rises only as long as all executions are slower.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A statement below this runs on the threads that also serve heartbeats and point reads, which wait for it. Without
/// optimisation everything takes ten times as long.
const SHORT_NANOS: u64 = 500_000 * SLOWDOWN;
/// A statement below this is one that a person does not wait for.
const MEDIUM_NANOS: u64 = 10_000_000 * SLOWDOWN;
const SLOWDOWN: u64 = if cfg!(debug_assertions) { 10 } else { 1 };

/// By how much an estimate may rise with one execution: by this factor while it is short, by this fraction of it afterwards.
const SHORT_GROWTH: u64 = 4;
const GROWTH_DIVISOR: u64 = 16;
/// And by no more than this, so that one interruption does not make a statement of middling length move.
const SHORT_STEP_NANOS: u64 = SHORT_NANOS / 4;

/// Statements by their cost, from the most important to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    Short,
    Medium,
    Long,
}

impl Class {
    pub const ALL: [Class; 3] = [Class::Short, Class::Medium, Class::Long];

    pub fn name(self) -> &'static str {
        match self {
            Class::Short => "short",
            Class::Medium => "medium",
            Class::Long => "long",
        }
    }
}

/// The estimate for one plan, shared by all sessions that run it.
#[derive(Debug, Default)]
pub struct Cost {
    /// 0 before the first execution.
    nanos: AtomicU64,
    /// It has been half as much as a medium statement's, and not surely short since.
    was_high: AtomicBool,
}

impl Cost {
    /// `None` before the first execution.
    #[inline]
    pub fn class(&self) -> Option<Class> {
        match self.nanos.load(Relaxed) {
            0 => None,
            1..SHORT_NANOS => Some(Class::Short),
            SHORT_NANOS..MEDIUM_NANOS => Some(Class::Medium),
            _ => Some(Class::Long),
        }
    }

    /// No single execution can make it more than short, so it is enough to measure one now and then.
    #[inline]
    pub fn is_surely_short(&self) -> bool {
        (1..SHORT_NANOS / SHORT_GROWTH).contains(&self.nanos.load(Relaxed))
    }

    /// Short, but by so little that a flood of it would fill the threads of point reads as a medium one would.
    pub fn is_nearly_medium(&self) -> bool {
        self.was_high.load(Relaxed) && self.class() == Some(Class::Short)
    }

    /// Medium, but no longer than two short statements may be.
    pub fn is_barely_medium(&self) -> bool {
        (SHORT_NANOS..2 * SHORT_NANOS).contains(&self.nanos.load(Relaxed))
    }

    /// An execution has kept its session's thread for so long. The first one also plans, and proves little.
    pub fn note_thread_time(&self, nanos: u64) {
        let most = self.ceiling().unwrap_or(SHORT_NANOS - 1);
        self.set(nanos.clamp(1, most));
    }

    /// An execution that needed the threads for long work has ended after so long.
    pub fn note_elapsed(&self, nanos: u64) {
        let most = self.ceiling().unwrap_or(u64::MAX);
        self.set(nanos.min(most).max(SHORT_NANOS));
    }

    fn set(&self, nanos: u64) {
        self.nanos.store(nanos, Relaxed);
        // With one border, each quick execution of a plan that lies on it would let a crowd pass the queue.
        let is_high = nanos >= SHORT_NANOS / 2;
        if is_high || self.is_surely_short() {
            self.was_high.store(is_high, Relaxed);
        }
    }

    fn ceiling(&self) -> Option<u64> {
        match self.nanos.load(Relaxed) {
            0 => None,
            known @ 1..SHORT_NANOS => Some((known * SHORT_GROWTH).min(known + SHORT_STEP_NANOS)),
            known => Some(known.saturating_add(known / GROWTH_DIVISOR)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POINT_READ: u64 = SHORT_NANOS / 25;

    #[test]
    fn a_point_read_stays_short_although_its_thread_is_interrupted() {
        let cost = Cost::default();
        for nanos in [MEDIUM_NANOS, POINT_READ, MEDIUM_NANOS, MEDIUM_NANOS] {
            cost.note_thread_time(nanos);
            assert_eq!(cost.class(), Some(Class::Short));
        }
        assert!(!cost.is_surely_short());
        cost.note_thread_time(POINT_READ);
        assert!(cost.is_surely_short());
    }

    #[test]
    fn one_interruption_does_not_change_the_class_of_a_longer_statement() {
        let cost = Cost::default();
        cost.note_thread_time(SHORT_NANOS / 2);
        cost.note_thread_time(MEDIUM_NANOS);
        assert_eq!(cost.class(), Some(Class::Short));
    }

    #[test]
    fn a_medium_query_that_was_quick_once_is_nearly_medium_and_an_interrupted_point_read_is_not() {
        let (query, read) = (Cost::default(), Cost::default());
        query.note_elapsed(SHORT_NANOS);
        query.note_thread_time(SHORT_NANOS * 3 / 8);
        assert!(query.is_nearly_medium());
        query.note_thread_time(POINT_READ);
        assert!(!query.is_nearly_medium());
        for nanos in [POINT_READ, MEDIUM_NANOS, MEDIUM_NANOS] {
            read.note_thread_time(nanos);
            assert!(!read.is_nearly_medium());
        }
    }

    #[test]
    fn a_plan_whose_table_grows_changes_its_class() {
        let cost = Cost::default();
        assert_eq!(cost.class(), None);
        cost.note_thread_time(POINT_READ);
        (0..5).for_each(|_| cost.note_thread_time(3 * SHORT_NANOS));
        assert_eq!(cost.class(), Some(Class::Medium));
        (0..60).for_each(|_| cost.note_elapsed(5 * MEDIUM_NANOS));
        assert_eq!(cost.class(), Some(Class::Long));
    }

    #[test]
    fn a_medium_query_is_not_long_because_others_keep_the_processor() {
        let cost = Cost::default();
        for _ in 0..10 {
            cost.note_elapsed(MEDIUM_NANOS / 4);
            (0..20).for_each(|_| cost.note_elapsed(10 * MEDIUM_NANOS));
            assert_eq!(cost.class(), Some(Class::Medium));
        }
    }
}
