//! Waiting in vain has to be cheap: under overload it is what most statements do, on the threads that go first.

use std::time::Duration;

/// Between two looks of a waiting statement at what changes without an event: slots that expire, memory.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Pauses end at ticks of the clock, so that a thread wakes once for many statements. So many ticks make the time between two
/// looks, or a statement's patience if that is shorter.
const TICKS: u32 = 10;
/// Enough to see who is refused what. The metrics count all.
const LOGGED_PER_SECOND: u32 = 10;

/// How long a waiting statement sleeps before its next look. `None`: its patience is over.
pub(super) fn next_pause(
    came_nanos: u64,
    patience: Option<Duration>,
    now_nanos: u64,
) -> Option<Duration> {
    let patience = patience.unwrap_or(Duration::MAX);
    let left = patience.saturating_sub(Duration::from_nanos(now_nanos - came_nanos));
    if left.is_zero() {
        return None;
    }
    let tick_nanos = (patience.min(LOOK_PAUSE) / TICKS).as_nanos().max(1) as u64;
    let end_nanos = now_nanos + left.min(LOOK_PAUSE).as_nanos() as u64;
    Some(Duration::from_nanos(
        end_nanos.next_multiple_of(tick_nanos) - now_nanos,
    ))
}

/// Those of the last second in which there were any.
#[derive(Default)]
pub(super) struct LoggedRefusals {
    second: u64,
    count: u32,
}

impl LoggedRefusals {
    /// `false`: there were enough in this second.
    pub fn add(&mut self, now_nanos: u64) -> bool {
        let second = Duration::from_nanos(now_nanos).as_secs();
        if second > self.second {
            *self = LoggedRefusals { second, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count <= LOGGED_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: u64 = 1_000_000;

    #[test]
    fn statements_that_came_close_together_are_refused_together_and_none_early() {
        let patience = Some(Duration::from_millis(100));
        for came in [1, 3 * MILLI, 10 * MILLI] {
            let pause = Duration::from_nanos(110 * MILLI - came);
            assert_eq!(next_pause(came, patience, came), Some(pause));
            assert!(next_pause(came, patience, came + 99 * MILLI).is_some());
            assert_eq!(next_pause(came, patience, 110 * MILLI), None);
        }
        let hasty = next_pause(1, Some(Duration::from_millis(1)), 1);
        assert!(hasty.is_some_and(|pause| pause < Duration::from_micros(1100)));
        assert_eq!(next_pause(0, None, 3_600_000 * MILLI), Some(LOOK_PAUSE));
    }

    #[test]
    fn a_flood_of_refusals_leaves_a_few_lines_in_each_second() {
        let mut logged = LoggedRefusals::default();
        let lines = (0..3000).filter(|millis| logged.add(millis * MILLI));
        assert_eq!(lines.count(), 3 * LOGGED_PER_SECOND as usize);
    }
}
