//! The schedules of pg_cron, as patterns of [`saga::Schedule`].

use saga::{Missed, Schedule};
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

/// When a cron job is due.
pub(crate) enum Timing {
    Pattern(String),
    Seconds(i64),
    /// When a launcher goes on after the loss of its node.
    Restart,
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

    /// Its first moment after this one, in Unix microseconds. 22023 if it has none, or the zone has no name.
    pub(super) fn after(&self, micros: i64, time_zone: &str) -> Result<Option<i64>> {
        Ok(match self {
            Timing::Pattern(it) => Schedule::new(it, time_zone, Missed::Skip, micros)?.next_micros,
            Timing::Seconds(seconds) => Some(micros + seconds * SECOND_MICROS),
            Timing::Restart => None,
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
                let both = if day.starts_with('*') || weekday.starts_with('*') {
                    "+"
                } else {
                    ""
                };
                let day = if day == "$" {
                    "L".into()
                } else {
                    field(day, 2)?
                };
                let (minute, hour) = (field(minute, 0)?, field(hour, 1)?);
                let (month, weekday) = (field(month, 3)?, field(weekday, 4)?);
                Some(Timing::Pattern(format!(
                    "{minute} {hour} {day} {month} {both}{weekday}"
                )))
            }
            _ => None,
        }
    }
}

/// A list of values, ranges and steps, as a list of numbers.
fn field(text: &str, place: usize) -> Option<String> {
    let (least, most, names) = FIELDS[place];
    let value = |word: &str| {
        let named = names.split_whitespace().position(|it| it == word);
        let value = named.map(|it| least + it).or_else(|| word.parse().ok());
        value.filter(|it| (least..=most).contains(it))
    };
    let mut values = std::collections::BTreeSet::new();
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
    (!values.is_empty()).then(|| Vec::from_iter(values.iter().map(usize::to_string)).join(","))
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
        ] {
            let next = Timing::parse(text).and_then(|it| it.after(0, "GMT"));
            assert_eq!(next, Ok(Some((day - 1) * DAY_MICROS)), "{text}");
        }
    }
}
