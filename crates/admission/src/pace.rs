//! Background work takes what statements leave.
//!
//! *Pressure* is 0 while statements leave room and 1 when they leave none. After each step, background work rests for a time
//! that grows with the pressure. Each kind keeps a part of its speed, so none starves.

use std::time::Duration;

/// The threads for short work are busy for this share of the time where pressure begins, and where it is full. Above four
/// fifths, the time that work waits for a thread rises steeply.
const PRESSED_FROM: f64 = 0.8;
const PRESSED_FULLY: f64 = 0.95;
/// The least time over which that share is taken: threads tell of their work only when they pause.
const WINDOW_NANOS: u64 = 200_000_000;
/// A step that took long because it waited does not earn a longer rest than this.
const MAX_REST: Duration = Duration::from_secs(1);

/// Kinds of background work, from the least important to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// A copy of a replica for a shard that has all its voters.
    Balance,
    /// A job that builds an index, checks a constraint or rewrites a table.
    Definition,
    /// Removing history and the rows of dropped tables.
    Collection,
    /// A copy of a replica for a shard that lacks one.
    Repair,
}

impl Chore {
    /// The share of its speed that it keeps under full pressure.
    fn floor(self) -> f64 {
        match self {
            Chore::Balance => 0.125,
            Chore::Definition | Chore::Collection => 0.25,
            Chore::Repair => 0.5,
        }
    }

    /// How much longer to rest after a step that takes `step` without pressure.
    pub fn rest(self, step: Duration, pressure: f64) -> Duration {
        let speed = 1.0 - pressure.clamp(0.0, 1.0) * (1.0 - self.floor());
        step.mul_f64(1.0 / speed - 1.0).min(MAX_REST)
    }
}

/// Makes the pressure of what a node's threads do. It is read when background work asks, and so costs an idle node nothing.
#[derive(Debug)]
pub struct Meter {
    cores: f64,
    /// When the window began, and how long the threads for short work had been busy then.
    since_nanos: u64,
    busy_nanos: u64,
    of_short_work: f64,
}

impl Meter {
    pub fn new(cores: usize) -> Meter {
        Meter {
            cores: cores.max(1) as f64,
            since_nanos: 0,
            busy_nanos: 0,
            of_short_work: 0.0,
        }
    }

    /// `busy_nanos`: of all threads for short work since the start; there is one for each core. `computing`: threads for long
    /// work that are busy now. Those press from one for each core on, and fully when statements begin to queue.
    pub fn pressure(&mut self, now_nanos: u64, busy_nanos: u64, computing: usize) -> f64 {
        let window = now_nanos.saturating_sub(self.since_nanos);
        if window >= WINDOW_NANOS {
            let busy = busy_nanos.saturating_sub(self.busy_nanos) as f64;
            let share = busy / (window as f64 * self.cores);
            self.of_short_work = (share - PRESSED_FROM) / (PRESSED_FULLY - PRESSED_FROM);
            (self.since_nanos, self.busy_nanos) = (now_nanos, busy_nanos);
        }
        let of_long_work = computing as f64 / self.cores - 1.0;
        self.of_short_work.max(of_long_work).clamp(0.0, 1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(16);
    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn the_least_important_work_slows_most_and_none_stops() {
        let chores = [Chore::Balance, Chore::Collection, Chore::Repair];
        let millis = |pressure| chores.map(|chore| chore.rest(STEP, pressure).as_millis());
        assert_eq!(millis(0.0), [0, 0, 0]);
        assert_eq!(millis(0.5), [12, 9, 5]);
        assert_eq!(millis(1.0), [112, 48, 16]);
        assert_eq!(millis(7.0), millis(1.0));
        assert_eq!(Chore::Definition.rest(1000 * STEP, 1.0), MAX_REST);
    }

    #[test]
    fn pressure_follows_either_kind_of_thread_and_ends_with_the_load() {
        let mut meter = Meter::new(2);
        assert_eq!(meter.pressure(SECOND, SECOND, 2), 0.0);
        assert_eq!(meter.pressure(2 * SECOND, 3 * SECOND, 0), 1.0);
        assert_eq!(meter.pressure(2 * SECOND + 1, 3 * SECOND, 0), 1.0);
        assert_eq!(meter.pressure(3 * SECOND, 3 * SECOND, 3), 0.5);
        assert_eq!(meter.pressure(3 * SECOND, 3 * SECOND, 30), 1.0);
        assert_eq!(meter.pressure(4 * SECOND, 3 * SECOND, 0), 0.0);
    }
}
