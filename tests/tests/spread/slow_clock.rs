//! A clock by which all time limits are longer.

use std::sync::Arc;
use std::time::Duration;
use types::env::{BoxFuture, Clock};

const FACTOR: u32 = 20;

pub(super) struct SlowClock(pub Arc<dyn Clock>);

impl Clock for SlowClock {
    fn wall_micros(&self) -> i64 {
        self.0.wall_micros()
    }

    fn monotonic_nanos(&self) -> u64 {
        self.0.monotonic_nanos() / u64::from(FACTOR)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        self.0.sleep(duration.saturating_mul(FACTOR))
    }
}
