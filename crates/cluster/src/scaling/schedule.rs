//! A number of nodes for some time after each moment of a cron pattern.
//!
//! It keeps no state: a cluster that was down at the moment still gets its nodes for the rest of the time.

use super::micros;
use super::policy::Wish;
use chrono::DateTime;
use chrono_tz::Tz;
use croner::Cron;
use humantime::format_duration;
use std::time::Duration;

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    pub(super) cron: Cron,
    /// As it was written.
    pub(super) pattern: String,
    pub(super) time_zone: Tz,
    pub(super) duration: Duration,
    pub(super) nodes: usize,
}

impl Schedule {
    /// Outside of its times it needs no nodes, so its policy wishes for its minimum.
    pub(super) fn wish(&self, now: i64) -> Wish {
        let (pattern, duration) = (&self.pattern, format_duration(self.duration));
        match self.is_on(now) {
            true => Wish::new(
                self.nodes,
                format!("it is within {duration} of \"{pattern}\""),
            ),
            false => Wish::new(0, format!("it is not within {duration} of \"{pattern}\"")),
        }
    }

    fn is_on(&self, now: i64) -> bool {
        let since = now.saturating_sub(micros(self.duration));
        self.first_after(since).is_some_and(|moment| moment <= now)
    }

    pub(super) fn first_after(&self, micros: i64) -> Option<i64> {
        let time = DateTime::from_timestamp(micros.div_euclid(1_000_000), 0)?;
        let time = time.with_timezone(&self.time_zone);
        let found = self.cron.find_next_occurrence(&time, false).ok()?;
        Some(found.timestamp_micros())
    }
}
