//! Which moments of a cron pattern are due.
//!
//! A [`Schedule`] remembers its next moment. A driver that stores it in the transaction that starts a moment's work has each moment
//! once. Patterns are as `croner` has them, and changes of summer time as in Vixie cron: a time of day comes once on those days too,
//! unless the pattern has a star or a step in it.

use crate::invalid;
use chrono::{DateTime, SecondsFormat};
use chrono_tz::Tz;
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use serde::{Deserialize, Serialize};
use types::Result;

/// A moment that is later than this is missed. The loss of a node takes far less, so it misses none.
const GRACE_MICROS: i64 = 60_000_000;
/// Bytes of a pattern: one that lists every value has fewer.
const MAX_PATTERN_BYTES: usize = 1000;
const SECOND_MICROS: i64 = 1_000_000;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub cron: String,
    pub time_zone: String,
    pub missed: Missed,
    /// `None`: the pattern has no more moments.
    pub next_micros: Option<i64>,
}

/// What becomes of moments that have passed while the cluster was down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missed {
    /// The last of them runs.
    Once,
    Skip,
}

impl Missed {
    /// 22023 unless it is a [`Missed::name`].
    pub fn parse(name: &str) -> Result<Missed> {
        let mut all = [Missed::Once, Missed::Skip].into_iter();
        all.find(|it| it.name() == name).ok_or_else(|| {
            invalid(format!("invalid value for missed: \"{name}\""))
                .hint("Use \"once\" or \"skip\".")
        })
    }

    /// As users write it.
    pub fn name(self) -> &'static str {
        match self {
            Missed::Once => "once",
            Missed::Skip => "skip",
        }
    }
}

impl Schedule {
    /// Its first moment is after `now`. 22023 for a pattern or a zone that is not known, or if there is no such moment.
    pub fn new(cron: &str, time_zone: &str, missed: Missed, now: i64) -> Result<Schedule> {
        let next_micros = Moments::new(cron, time_zone)?.after(now);
        if next_micros.is_none() {
            return Err(invalid(format!("cron pattern \"{cron}\" is never due")));
        }
        Ok(Schedule {
            cron: cron.into(),
            time_zone: time_zone.into(),
            missed,
            next_micros,
        })
    }

    /// Goes on past the next moment if that has come, and gives the moment whose work is to start. Further ones may be due at once.
    pub fn fire(&mut self, now: i64) -> Result<Option<i64>> {
        let Some(next) = self.next_micros.filter(|next| *next <= now) else {
            return Ok(None);
        };
        let moments = Moments::new(&self.cron, &self.time_zone)?;
        let is_missed = next <= now - GRACE_MICROS;
        let moment = match is_missed {
            true => moments.up_to(now - GRACE_MICROS).unwrap_or(next).max(next),
            false => next,
        };
        self.next_micros = moments.after(moment);
        Ok(Some(moment).filter(|_| !is_missed || self.missed == Missed::Once))
    }

    /// The key of the saga that the schedule of this name starts for a moment.
    pub fn key(name: &str, moment: i64) -> String {
        let time = DateTime::from_timestamp_micros(moment).unwrap_or_default();
        format!("{name} {}", time.to_rfc3339_opts(SecondsFormat::Secs, true))
    }
}

struct Moments(Cron, Tz);

impl Moments {
    fn new(cron: &str, time_zone: &str) -> Result<Moments> {
        let wrong = |why: String| {
            invalid(format!("invalid cron pattern \"{cron}\""))
                .detail(why)
                .hint("The fields are minute, hour, day, month and weekday, as in \"0 3 * * *\".")
        };
        if cron.len() > MAX_PATTERN_BYTES || !cron.is_ascii() {
            return Err(wrong(format!(
                "A pattern has at most {MAX_PATTERN_BYTES} characters of ASCII."
            )));
        }
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
        let pattern = parser.build().parse(cron);
        let pattern = pattern.map_err(|why| wrong(why.to_string()))?;
        let zone = time_zone.parse().map_err(|_| {
            invalid(format!("time zone \"{time_zone}\" not recognized"))
                .hint("Use a name of pg_timezone_names, such as \"Europe/Berlin\".")
        })?;
        Ok(Moments(pattern, zone))
    }

    fn after(&self, micros: i64) -> Option<i64> {
        let found = self.0.find_next_occurrence(&self.second(micros)?, false);
        Some(found.ok()?.timestamp_micros()).filter(|found| *found > micros)
    }

    fn up_to(&self, micros: i64) -> Option<i64> {
        let found = self.0.find_previous_occurrence(&self.second(micros)?, true);
        Some(found.ok()?.timestamp_micros()).filter(|found| *found <= micros)
    }

    fn second(&self, micros: i64) -> Option<DateTime<Tz>> {
        let time = DateTime::from_timestamp(micros.div_euclid(SECOND_MICROS), 0)?;
        Some(time.with_timezone(&self.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(time: &str) -> i64 {
        let time = DateTime::parse_from_rfc3339(&format!("2027-{time}Z"));
        time.unwrap().timestamp_micros()
    }

    /// All that is started when a driver looks at this time.
    fn fired(schedule: &mut Schedule, time: &str) -> Vec<String> {
        let mut keys = Vec::new();
        while schedule.next_micros.is_some_and(|next| next <= at(time)) {
            let moment = schedule.fire(at(time)).unwrap();
            keys.extend(moment.map(|moment| Schedule::key("", moment)[6..20].to_owned()));
        }
        keys
    }

    #[test]
    fn moments_that_are_a_little_late_all_run() {
        let mut it = Schedule::new(
            "*/20 * * * * *",
            "UTC",
            Missed::Skip,
            at("01-01T00:00:00.5"),
        )
        .unwrap();
        assert!(fired(&mut it, "01-01T00:00:19.9").is_empty());
        let both = ["01-01T00:00:20", "01-01T00:00:40"];
        assert_eq!(fired(&mut it, "01-01T00:00:59"), both);
        assert!(fired(&mut it, "01-01T00:00:59").is_empty());
    }

    #[test]
    fn missed_moments_run_once_or_not_at_all() {
        let nightly =
            |missed| Schedule::new("0 3 * * *", "UTC", missed, at("01-01T00:00:00")).unwrap();
        let (mut once, mut skip) = (nightly(Missed::Once), nightly(Missed::Skip));
        assert_eq!(fired(&mut once, "01-09T12:00:00"), ["01-09T03:00:00"]);
        assert!(fired(&mut skip, "01-09T12:00:00").is_empty());
        assert_eq!(once.next_micros, Some(at("01-10T03:00:00")));
        assert_eq!(skip.next_micros, once.next_micros);
    }

    #[test]
    fn a_nightly_moment_comes_once_when_summer_time_begins_and_ends() {
        for (from, expected) in [
            ("03-27T12:00:00", ["03-28T01:00:00", "03-29T00:30:00"]),
            ("10-30T12:00:00", ["10-31T00:30:00", "11-01T01:30:00"]),
        ] {
            let mut it =
                Schedule::new("30 2 * * *", "Europe/Berlin", Missed::Skip, at(from)).unwrap();
            for moment in expected {
                assert_eq!(fired(&mut it, moment), [moment]);
            }
        }
    }

    #[test]
    fn bad_schedules_are_refused() {
        let error = |cron, zone| {
            Schedule::new(cron, zone, Missed::Once, 0)
                .unwrap_err()
                .message
                .clone()
        };
        assert_eq!(
            error("0 25 * * *", "UTC"),
            "invalid cron pattern \"0 25 * * *\""
        );
        assert_eq!(
            error("0 0 30 2 *", "UTC"),
            "cron pattern \"0 0 30 2 *\" is never due"
        );
        assert_eq!(error("@daily", "Mars"), "time zone \"Mars\" not recognized");
    }

    proptest! {
        #[test]
        fn no_pattern_panics(cron in "([-0-9*/,LW#?+]{1,4} ){4,6}[*0-9L#]{1,3}") {
            let _ = cron.parse::<Cron>();
        }

        /// Around the end of summer time, where an hour comes twice.
        #[test]
        fn a_frequent_schedule_has_no_gap_and_no_double(minutes in 0..300_i64) {
            let now = at("10-30T22:00:00") + minutes * 60 * SECOND_MICROS;
            let mut it = Schedule::new("*/10 * * * *", "Europe/Berlin", Missed::Skip, now).unwrap();
            let next = it.next_micros.unwrap();
            prop_assert_eq!(it.fire(next).unwrap(), Some(next));
            prop_assert_eq!(it.next_micros, Some(next + 600 * SECOND_MICROS));
        }
    }
}
