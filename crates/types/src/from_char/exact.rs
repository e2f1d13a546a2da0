//! Reading by a template as the SQL standard has it, for `.datetime()` of paths: the text must fit to its end, and the template
//! says which type the value has.

use super::bad_format;
use super::fields::Moment;
use super::reader::Reader;
use crate::datetime::*;
use crate::interval::MICROS_PER_DAY;
use crate::packed::{Value, timetz::TimeTz};
use crate::timezone::TimeZone;
use crate::to_char::{Pattern, Piece, cut};
use crate::{Datum, Result};

/// A template whose separators were checked.
pub struct Template {
    pieces: Vec<Piece>,
    has_date: bool,
    has_time: bool,
    has_zone: bool,
}

impl Template {
    pub fn new(text: &str) -> Result<Template> {
        let pieces = cut(text);
        for piece in &pieces {
            if let Piece::Literal(c) = *piece
                && !"-./,':; ".contains(c)
            {
                return Err(bad_format(format!(
                    "invalid datetime format separator: \"{c}\""
                )));
            }
        }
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
        let mut reader = Reader::new(text);
        for (at, piece) in self.pieces.iter().enumerate() {
            if reader.rest.is_empty() {
                return Err(bad_format("input string is too short for datetime format"));
            }
            if let Piece::Literal(c) | Piece::Quoted(c) = piece
                && reader.skip_character() != Some(*c)
            {
                return Err(bad_format(format!("unmatched format separator \"{c}\"")));
            }
            reader.read(piece, self.pieces.get(at + 1))?;
        }
        if !reader.rest.trim_start().is_empty() {
            return Err(bad_format(
                "trailing characters remain in input string after datetime format",
            ));
        }
        self.value(reader.fields.moment(text)?)
    }

    fn value(&self, Moment { days, micros, zone }: Moment) -> Result<(Datum, i32)> {
        let zone = zone.unwrap_or(TimeZone::Utc);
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
