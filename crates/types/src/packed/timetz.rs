//! `time with time zone`: a time of day and a distance from UTC (PostgreSQL's manual, section 8.5.1.2).

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::{Assignment, Implicit};
use crate::datetime::MICROS_PER_SECOND;
use crate::interval::MICROS_PER_DAY;
use crate::time_precision::{MOST_DIGITS, round};
use crate::{Datum, FormatContext, Result, SqlType};
use crate::{TimeZone, datetime, datetime_parse, timezone};

pub static TIMETZ: Kind = Kind {
    display: "time with time zone",
    len: 12,
    modifier: Some(|digits| Ok(digits.clamp(0, MOST_DIGITS.into()) as u32)),
    casts,
    ..Kind::of::<TimeTz>("timetz", 1266, 1270, 'D')
};

/// As far from UTC as a session's time zone may be.
const MAX_OFFSET_SECONDS: u32 = 168 * 3600;

pub struct TimeTz {
    /// Since midnight, local time.
    pub micros: i64,
    pub east_seconds: i32,
}

impl TimeTz {
    /// The time of day of a finite instant.
    pub fn at(instant: i64, zone: &TimeZone) -> TimeTz {
        TimeTz {
            micros: zone.to_local(instant).rem_euclid(MICROS_PER_DAY),
            east_seconds: zone.offset_at(instant),
        }
    }

    /// Since midnight in UTC; it may be in the day before or after.
    pub fn utc_micros(&self) -> i64 {
        self.micros - i64::from(self.east_seconds) * MICROS_PER_SECOND
    }
}

impl Value for TimeTz {
    fn kind(&self) -> &'static Kind {
        &TIMETZ
    }

    fn parse(text: &str, _: &'static Kind, format: &FormatContext) -> Result<Self> {
        let (micros, east_seconds) = datetime_parse::parse_timetz(text, format.parsing())?;
        Ok(TimeTz {
            micros,
            east_seconds,
        })
    }

    fn show(&self, _: &FormatContext) -> String {
        let mut out = Vec::new();
        datetime::write_time(self.micros, &mut out);
        timezone::write_offset(self.east_seconds, &mut out);
        String::from_utf8(out).unwrap_or_default()
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let (micros, west) = (bytes.i64()?, bytes.i32()?);
        if !(0..=MICROS_PER_DAY).contains(&micros) || west.unsigned_abs() > MAX_OFFSET_SECONDS {
            return Err(kind.malformed());
        }
        Ok(TimeTz {
            micros,
            east_seconds: -west,
        })
    }

    fn encode(&self) -> Vec<u8> {
        [
            &self.micros.to_be_bytes()[..],
            &(-self.east_seconds).to_be_bytes(),
        ]
        .concat()
    }

    /// The same moment in two zones is two values.
    fn key(&self) -> Vec<u8> {
        [
            &(self.utc_micros() ^ i64::MIN).to_be_bytes()[..],
            &(self.east_seconds ^ i32::MAX).to_be_bytes(),
        ]
        .concat()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let (utc, east_seconds) = (key.i64()? ^ i64::MIN, key.i32()? ^ i32::MAX);
        Ok(TimeTz {
            micros: utc + i64::from(east_seconds) * MICROS_PER_SECOND,
            east_seconds,
        })
    }

    fn fit(self, digits: u32, _: bool) -> Result<Self> {
        Ok(TimeTz {
            micros: round(self.micros, digits as u8),
            ..self
        })
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    let in_zone: super::Convert = |value, _, format| {
        Ok(match *value {
            Datum::Time(micros) => TimeTz {
                micros,
                ..TimeTz::at(format.now, &format.time_zone)
            }
            .pack(),
            Datum::TimestampTz(at) if datetime::timestamp_is_finite(at) => {
                TimeTz::at(at, &format.time_zone).pack()
            }
            _ => Datum::Null,
        })
    };
    Some(match (from, to) {
        (SqlType::Time(_), _) => (Implicit, in_zone),
        (SqlType::TimestampTz(_), _) => (Assignment, in_zone),
        (_, SqlType::Time(_)) => (Assignment, |value, _, _| {
            Ok(Datum::Time(TimeTz::unpack(value)?.micros))
        }),
        _ => return None,
    })
}
