//! The schedules of pg_cron, as patterns of [`saga::Schedule`].

use saga::{Missed, Schedule};
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

pub(super) const SECOND_MICROS: i64 = 1_000_000;
/// As in pg_cron.
const MAX_SCHEDULE_BYTES: usize = 999;

/// The least and the greatest value of each field, and the names of its values.
const FIELDS: [(usize, usize, &str); 5] = [
    (0, 59, ""),
    (0, 23, ""),
    (1, 31, ""),
    (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    (0, 7, "sun mon tue wed thu fri sat"),
];
const LONGEST_MONTHS_DAYS: [usize; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/// When a cron job is due.
#[derive(Default)]
pub(crate) enum Timing {
    Pattern(String),
    Seconds(i64),
    /// When a launcher goes on after the loss of its node.
    Restart,
    /// As the 30th of February, which the calendar would look for in thousands of years.
    #[default]
    Never,
}

impl Timing {
    /// Fails with 22023.
    pub fn parse(text: &str) -> Result<Timing> {
        let read = (text.len() <= MAX_SCHEDULE_BYTES).then(|| Timing::read(text));
        read.flatten().ok_or_else(|| {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid schedule: {text}"),
            )
            .hint("Use cron format (e.g. 5 4 * * *), or interval format '[1-59] seconds'")
        })
    }

    /// Its first moment after this one, in Unix microseconds. 22023 if the zone has no name.
    pub(super) fn after(&self, micros: i64, time_zone: &str) -> Result<Option<i64>> {
        Ok(match self {
            Timing::Pattern(it) => Schedule::new(it, time_zone, Missed::Skip, micros)?.next_micros,
            Timing::Seconds(seconds) => Some(micros + seconds * SECOND_MICROS),
            Timing::Restart | Timing::Never => None,
        })
    }

    fn read(text: &str) -> Option<Timing> {
        let text = text.to_ascii_lowercase();
        match Vec::from_iter(text.split_ascii_whitespace())[..] {
            ["@reboot" | "@restart"] => Some(Timing::Restart),
            ["@yearly" | "@annually"] => Timing::read("0 0 1 1 *"),
            ["@monthly"] => Timing::read("0 0 1 * *"),
            ["@weekly"] => Timing::read("0 0 * * 0"),
            ["@daily" | "@midnight"] => Timing::read("0 0 * * *"),
            ["@hourly"] => Timing::read("0 * * * *"),
            [count, "second" | "seconds"] => (count.parse().ok())
                .filter(|it| (1..60).contains(it))
                .map(Timing::Seconds),
            // pg_cron overlooks what follows the fifth field.
            [minute, hour, day, month, weekday, ..] => {
                // Either the day or the weekday must fit, unless one of them begins with a star.
                let needs_both = day.starts_with('*') || weekday.starts_with('*');
                let (minute, hour) = (of_clock(minute, 0)?, of_clock(hour, 1)?);
                let (months, weekday) = (field(month, 3)?, listed(&field(weekday, 4)?));
                let (first_day, day) = match day {
                    "$" => (1, "L".to_owned()),
                    _ => field(day, 2).and_then(|it| Some((*it.first()?, listed(&it))))?,
                };
                if needs_both
                    && months
                        .iter()
                        .all(|it| LONGEST_MONTHS_DAYS[it - 1] < first_day)
                {
                    return Some(Timing::Never);
                }
                let (month, both) = (listed(&months), if needs_both { "+" } else { "" });
                Some(Timing::Pattern(format!(
                    "{minute} {hour} {day} {month} {both}{weekday}"
                )))
            }
            _ => None,
        }
    }
}

/// The numbers in a list of values, ranges and steps.
fn field(text: &str, place: usize) -> Option<BTreeSet<usize>> {
    let (least, most, names) = FIELDS[place];
    let value = |word: &str| {
        let named = names.split_whitespace().position(|it| it == word);
        let value = named.map(|it| least + it).or_else(|| word.parse().ok());
        value.filter(|it| (least..=most).contains(it))
    };
    let mut values = BTreeSet::new();
    for part in text.split(',') {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let step: usize = step.parse().ok().filter(|it| (1..=most).contains(it))?;
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (value(first)?, value(last)?),
            None if range == "*" => (least, most),
            None => (value(part)?, value(part)?),
        };
        values.extend((first..=last).step_by(step));
    }
    (!values.is_empty()).then_some(values)
}

/// Minutes or hours. A star stays: it says that the job also runs in the hour that comes twice when summer time ends.
fn of_clock(text: &str, place: usize) -> Option<String> {
    let values = field(text, place)?;
    let is_star = text.starts_with('*') && !text.contains([',', '+']);
    Some(match is_star {
        true => text.to_owned(),
        false => listed(&values),
    })
}

fn listed(values: &BTreeSet<usize>) -> String {
    Vec::from_iter(values.iter().map(usize::to_string)).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_those_of_pg_cron() {
        const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
        // The first of January 1970 was a Thursday.
        for (text, day) in [
            ("0 0 $ * *", 31),
            ("@weekly", 4),
            ("0 0 * * 7", 4),
            ("0 0 9 * MON", 5),
            ("0 0 */2 * sun", 11),
            ("0 0 1 feb-dec/3 *", 32),
            ("0 0 30 2 mon", 33),
            ("0 0 29 2 *", 790),
        ] {
            let next = Timing::parse(text).and_then(|it| it.after(0, "GMT"));
            assert_eq!(next, Ok(Some((day - 1) * DAY_MICROS)), "{text}");
        }
        assert!(matches!(Timing::parse("0 0 31 2,4 *"), Ok(Timing::Never)));
    }

    #[test]
    fn a_job_with_a_star_runs_in_the_hour_that_comes_twice() {
        // 2027-10-31 00:59 UTC: the last minute of summer time.
        let last = 1_824_944_340 * SECOND_MICROS;
        for text in ["* * * * *", "*/10 2 * * *", "@hourly"] {
            let next = Timing::parse(text).and_then(|it| it.after(last, "Europe/Berlin"));
            assert_eq!(next, Ok(Some(last + 60 * SECOND_MICROS)), "{text}");
        }
    }
}
