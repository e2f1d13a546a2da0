//! Reading by a template as the SQL standard has it, for `.datetime()` of paths: the text must fit to its end, and the template
//! says which type the value has.

use super::{Read, bad_value, read_pattern, take_number};
use crate::datetime::*;
use crate::interval::MICROS_PER_DAY;
use crate::packed::{Value, timetz::TimeTz};
use crate::timezone::{MAX_OFFSET_SECONDS, TimeZone};
use crate::to_char::{Pattern, Piece, cut};
use crate::{Datum, Error, Result, SqlState};

/// A template whose separators were checked.
pub struct Template {
    pieces: Vec<Piece>,
    has_date: bool,
    has_time: bool,
    has_zone: bool,
}

fn bad_format(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

impl Template {
    pub fn new(text: &str) -> Result<Template> {
        for piece in text.split('"').step_by(2).flat_map(cut) {
            if let Piece::Literal(c) = piece
                && !"-./,':; ".contains(c)
            {
                return Err(bad_format(format!(
                    "invalid datetime format separator: \"{c}\""
                )));
            }
        }
        let pieces = cut(text);
        let (mut has_date, mut has_time, mut has_zone) = (false, false, false);
        for piece in &pieces {
            use Pattern::*;
            let Piece::Pattern { pattern, .. } = piece else {
                continue;
            };
            match pattern {
                ZoneName | ZoneHour | ZoneMinute | ZoneOffset => has_zone = true,
                Meridiem { .. }
                | Hour12
                | Hour24
                | Minute
                | Second
                | SecondsOfDay
                | Millis
                | Micros
                | Fraction(_) => has_time = true,
                _ => has_date = true,
            }
        }
        Ok(Template {
            pieces,
            has_date,
            has_time,
            has_zone,
        })
    }

    /// A `date`, `time`, `timetz`, `timestamp` or `timestamptz`, and the seconds east of Greenwich that the text names.
    pub fn read(&self, text: &str) -> Result<(Datum, i32)> {
        let (mut read, mut zone) = (Read::default(), TimeZone::Utc);
        let mut rest = text;
        // `-00:30` has its sign in no number.
        let mut is_west = false;
        for (at, piece) in self.pieces.iter().enumerate() {
            if rest.is_empty() {
                return Err(bad_format("input string is too short for datetime format"));
            }
            match piece {
                Piece::Literal(c) => {
                    let unmatched = || bad_format(format!("unmatched format separator \"{c}\""));
                    rest = rest.strip_prefix(*c).ok_or_else(unmatched)?;
                }
                Piece::Pattern {
                    pattern: Pattern::ZoneName,
                    ..
                } if rest.starts_with(char::is_alphabetic) => {
                    let (name, tail) = rest.split_at(
                        rest.find(|c: char| !c.is_alphabetic())
                            .unwrap_or(rest.len()),
                    );
                    let named = name.eq_ignore_ascii_case("z").then_some(TimeZone::Utc);
                    zone = named
                        .or_else(|| TimeZone::lookup(name))
                        .ok_or_else(|| bad_value(name, "TZ"))?;
                    rest = tail;
                }
                Piece::Pattern {
                    pattern: pattern @ (Pattern::ZoneName | Pattern::ZoneOffset | Pattern::ZoneHour),
                    ..
                } => {
                    is_west = rest.trim_start().starts_with('-');
                    read.offset_hour = Some(take_number(&mut rest, 2, true, "TZH")?.0.abs());
                    if *pattern != Pattern::ZoneHour
                        && let Some(minutes) = rest.strip_prefix(':')
                    {
                        rest = minutes;
                        read.offset_minute = take_number(&mut rest, 2, false, "TZM")?.0;
                    }
                }
                Piece::Pattern { pattern, .. } => {
                    let glued = matches!(self.pieces.get(at + 1), Some(Piece::Pattern { .. }));
                    read_pattern(*pattern, glued, &mut rest, &mut read)?;
                }
            }
        }
        if !rest.trim_start().is_empty() {
            return Err(bad_format(
                "trailing characters remain in input string after datetime format",
            ));
        }
        if let Some(hours) = read.offset_hour {
            let seconds = (hours * 3600 + read.offset_minute * 60) as i32;
            if seconds > MAX_OFFSET_SECONDS || read.offset_minute > 59 {
                let message = format!("time zone displacement out of range: \"{text}\"");
                return Err(Error::new(SqlState(*b"22009"), message));
            }
            zone = TimeZone::Fixed(if is_west { -seconds } else { seconds });
        }
        self.value(&read, &zone, text)
    }

    fn value(&self, read: &Read, zone: &TimeZone, text: &str) -> Result<(Datum, i32)> {
        if read.hour > 23 || read.second > 59 {
            let message = format!("date/time field value out of range: \"{text}\"");
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
        }
        let (days, micros) = (read.days(text)?, read.time(text)?);
        let local = || check_timestamp(days.saturating_mul(MICROS_PER_DAY).saturating_add(micros));
        Ok(match (self.has_date, self.has_time, self.has_zone) {
            (true, true, true) => {
                let instant = check_timestamp(zone.to_utc(local()?))?;
                (Datum::TimestampTz(instant), zone.offset_at(instant))
            }
            (true, true, false) => (Datum::Timestamp(local()?), 0),
            (true, false, false) => (Datum::Date(check_date(days)?), 0),
            (false, true, true) => {
                let east_seconds = zone.offset_at(0);
                (
                    TimeTz {
                        micros,
                        east_seconds,
                    }
                    .pack(),
                    east_seconds,
                )
            }
            (false, true, false) => (Datum::Time(micros), 0),
            (true, false, true) => {
                return Err(bad_format("datetime format is zoned but not timed"));
            }
            (false, false, _) => {
                return Err(bad_format("datetime format is not dated and not timed"));
            }
        })
    }
}
