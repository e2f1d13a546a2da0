//! Time zones: fixed offsets and the IANA zones.

use crate::numeric::is_sql_space;
use crate::{Error, Result, SqlState};
use chrono::{DateTime, Datelike, NaiveDateTime, Offset, TimeZone as _};
use std::fmt;
use std::sync::LazyLock;

const MICROS_PER_SECOND: i64 = 1_000_000;
/// The widest offset from UTC that may be written, in seconds.
pub const MAX_OFFSET_SECONDS: i32 = 15 * 3600 + 59 * 60 + 59;

/// The zone in which `timestamptz` values are read and shown.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum TimeZone {
    #[default]
    Utc,
    /// Seconds east of Greenwich.
    Fixed(i32),
    Named(chrono_tz::Tz),
}

/// A short name for an offset, such as `CEST`.
pub struct Abbreviation {
    pub name: &'static str,
    /// Seconds east of Greenwich.
    pub offset: i32,
    pub is_summer_time: bool,
}

/// Those that PostgreSQL 18 knows by default, with the offsets that they have today.
pub static ABBREVIATIONS: LazyLock<Vec<Abbreviation>> = LazyLock::new(|| {
    let read = |line: &'static str| {
        let mut words = line.split(' ');
        Some(Abbreviation {
            name: words.next()?,
            offset: words.next()?.parse().ok()?,
            is_summer_time: words.next()? == "summer",
        })
    };
    let lines = include_str!("timezone_abbreviations.txt").lines();
    Vec::from_iter(lines.map(|line| read(line).expect("a line has a name, seconds and a season")))
});

impl TimeZone {
    /// An abbreviation or IANA name, in any case; `None` if unknown.
    pub fn lookup(name: &str) -> Option<TimeZone> {
        let is_it = |it: &&Abbreviation| it.name.eq_ignore_ascii_case(name);
        match ABBREVIATIONS.iter().find(is_it).map(|it| it.offset) {
            Some(0) => Some(TimeZone::Utc),
            Some(seconds) => Some(TimeZone::Fixed(seconds)),
            None => TimeZone::named(name),
        }
    }

    /// Whether its offset is zero at all times.
    pub fn is_utc(&self) -> bool {
        match self {
            TimeZone::Utc => true,
            TimeZone::Fixed(seconds) => *seconds == 0,
            TimeZone::Named(zone) => matches!(
                zone.name().trim_start_matches("Etc/"),
                "UTC"
                    | "UCT"
                    | "Universal"
                    | "Zulu"
                    | "GMT"
                    | "GMT0"
                    | "GMT+0"
                    | "GMT-0"
                    | "Greenwich"
            ),
        }
    }

    fn named(name: &str) -> Option<TimeZone> {
        // The exact name first: the search through all six hundred is for odd spellings only.
        name.parse::<chrono_tz::Tz>()
            .ok()
            .or_else(|| {
                let same = |z: &&chrono_tz::Tz| z.name().eq_ignore_ascii_case(name);
                chrono_tz::TZ_VARIANTS.iter().find(same).copied()
            })
            .map(TimeZone::Named)
    }

    /// What a name such as `IST` stands for in this zone, within half a year of an instant.
    pub(crate) fn own_abbreviation(&self, name: &str, utc_micros: i64) -> Option<TimeZone> {
        let TimeZone::Named(_) = self else {
            return None;
        };
        let near = [0, -91, 91, -182, 182];
        let near =
            near.map(|days| utc_micros.saturating_add(days * crate::interval::MICROS_PER_DAY));
        let at = (near.into_iter()).find(|at| self.abbreviation(*at).eq_ignore_ascii_case(name))?;
        Some(TimeZone::Fixed(self.offset_at(at)))
    }

    /// Reads the setting `TimeZone`. As in PostgreSQL it takes no abbreviations, so `CET` is the zone of that name, which has summer
    /// time; and a bare number is hours east.
    pub fn of_setting(text: &str) -> Result<TimeZone> {
        let text = text.trim_matches(is_sql_space);
        match text.parse::<f64>() {
            Ok(hours) if hours.abs() < 16.0 => Ok(TimeZone::Fixed((hours * 3600.0).round() as i32)),
            _ if text.eq_ignore_ascii_case("utc") => Ok(TimeZone::Utc),
            _ => TimeZone::named(text).map_or_else(|| TimeZone::posix(text), Ok),
        }
    }

    /// Reads a zone as `AT TIME ZONE` takes it: a name, or an offset such as `+05:30` that counts westwards. 22023 if unknown.
    pub fn parse(text: &str) -> Result<TimeZone> {
        let text = text.trim_matches(is_sql_space);
        TimeZone::lookup(text).map_or_else(|| TimeZone::posix(text), Ok)
    }

    /// The same as `make_timestamptz` takes it: a bare offset counts eastwards.
    pub fn parse_iso(text: &str) -> Result<TimeZone> {
        parse_offset(text).map_or_else(|| TimeZone::parse(text), |east| Ok(TimeZone::Fixed(east)))
    }

    /// A zone as POSIX writes it, without summer time.
    fn posix(text: &str) -> Result<TimeZone> {
        // `<-05>+05`: a name, and how far west it is. That is how offsets are shown.
        let posix = text.strip_prefix('<').and_then(|rest| rest.split_once('>'));
        // `UTC+3` is the same without brackets.
        let unnamed = text.trim_start_matches(|c: char| c.is_ascii_alphabetic());
        let offset = posix.map_or(unnamed, |(_, offset)| offset);
        let is_in_offset = |c: char| matches!(c, '0'..='9' | ':' | '+' | '-');
        let (offset, summer) =
            offset.split_at(offset.find(|c| !is_in_offset(c)).unwrap_or(offset.len()));
        // A POSIX zone string counts westwards, and needs no sign for that.
        let west = parse_offset(offset).or_else(|| parse_offset(&format!("+{offset}")));
        // JavaScript's `GMT+0500` counts eastwards, and is refused as in PostgreSQL.
        let is_packed = offset.split(['+', '-', ':']).any(|digits| digits.len() > 2);
        if let Some(west) = west.filter(|_| !is_packed) {
            if summer.is_empty() {
                return Ok(TimeZone::Fixed(-west));
            }
            if summer.starts_with(|c: char| c.is_ascii_alphabetic() || c == '<') {
                let what = format!("a time zone with its own rule for summer time ({text})");
                return Err(Error::unsupported(what).hint("Name the zone, as in Europe/Berlin."));
            }
        }
        Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("time zone \"{text}\" not recognized"),
        ))
    }

    /// Seconds east of Greenwich at an instant (microseconds since 1970 UTC).
    pub fn offset_at(&self, utc_micros: i64) -> i32 {
        match self {
            TimeZone::Utc | TimeZone::Named(chrono_tz::Etc::UTC | chrono_tz::UTC) => 0,
            TimeZone::Fixed(seconds) => *seconds,
            TimeZone::Named(zone) => zone
                .offset_from_utc_datetime(&naive(utc_micros))
                .fix()
                .local_minus_utc(),
        }
    }

    /// Seconds east for a wall-clock time. In a gap the offset before it holds, in an overlap the
    /// one after it, as in PostgreSQL.
    pub fn offset_of_local(&self, local_micros: i64) -> i32 {
        match self {
            TimeZone::Utc | TimeZone::Named(chrono_tz::Etc::UTC | chrono_tz::UTC) => 0,
            TimeZone::Fixed(seconds) => *seconds,
            TimeZone::Named(zone) => {
                let east =
                    |o: &<chrono_tz::Tz as chrono::TimeZone>::Offset| o.fix().local_minus_utc();
                match zone.offset_from_local_datetime(&naive(local_micros)) {
                    chrono::LocalResult::Single(o) => east(&o),
                    chrono::LocalResult::Ambiguous(_, after) => east(&after),
                    chrono::LocalResult::None => {
                        const DAY: i64 = 86_400 * MICROS_PER_SECOND;
                        self.offset_at(local_micros.saturating_sub(DAY))
                    }
                }
            }
        }
    }

    /// The wall-clock time at an instant. Infinities stay.
    pub fn to_local(&self, utc_micros: i64) -> i64 {
        if utc_micros == i64::MAX || utc_micros == i64::MIN {
            return utc_micros;
        }
        utc_micros.saturating_add(i64::from(self.offset_at(utc_micros)) * MICROS_PER_SECOND)
    }

    /// The instant of a wall-clock time. Infinities stay.
    pub fn to_utc(&self, local_micros: i64) -> i64 {
        if local_micros == i64::MAX || local_micros == i64::MIN {
            return local_micros;
        }
        local_micros
            .saturating_sub(i64::from(self.offset_of_local(local_micros)) * MICROS_PER_SECOND)
    }

    /// What `TZ` prints in `to_char`: the zone's abbreviation at an instant.
    pub fn abbreviation(&self, utc_micros: i64) -> String {
        match self {
            TimeZone::Utc => "UTC".into(),
            TimeZone::Fixed(seconds) => {
                let mut out = Vec::new();
                write_offset(*seconds, &mut out);
                String::from_utf8(out).unwrap_or_default()
            }
            // Its offset, such as `+0545`, where it has no letters.
            TimeZone::Named(zone) => zone
                .offset_from_utc_datetime(&naive(utc_micros))
                .to_string(),
        }
    }

    /// Whether clocks are set forward at an instant.
    pub fn is_summer_time(&self, utc_micros: i64) -> bool {
        use chrono_tz::OffsetComponents;
        let TimeZone::Named(zone) = self else {
            return false;
        };
        let offset = zone.offset_from_utc_datetime(&naive(utc_micros));
        !offset.dst_offset().is_zero()
    }
}

/// What `SHOW timezone` prints.
impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TimeZone::Utc => f.write_str("UTC"),
            TimeZone::Named(zone) => f.write_str(zone.name()),
            TimeZone::Fixed(seconds) => {
                let mut east = Vec::new();
                write_offset(*seconds, &mut east);
                let mut west = Vec::new();
                write_offset(-*seconds, &mut west);
                write!(
                    f,
                    "<{}>{}",
                    String::from_utf8_lossy(&east),
                    String::from_utf8_lossy(&west)
                )
            }
        }
    }
}

/// The calendar library's range is narrower than SQL's; outside it zones no longer change anyway.
fn naive(micros: i64) -> NaiveDateTime {
    DateTime::from_timestamp_micros(micros.clamp(-NAIVE_LIMIT, NAIVE_LIMIT))
        .map(|d| within_tables(d.naive_utc()))
        .unwrap_or_default()
}

/// A zone's last rules hold for ever, and its table ends with 2099. A later year is read as the last one before that has
/// the same calendar.
fn within_tables(time: NaiveDateTime) -> NaiveDateTime {
    const LAST_YEAR: i32 = 2099;
    /// Within a century, every calendar comes up in so many years.
    const CYCLE_YEARS: i32 = 28;
    if time.year() <= LAST_YEAR {
        return time;
    }
    let calendar = |time: &NaiveDateTime| (time.weekday(), time.date().leap_year());
    (0..CYCLE_YEARS)
        .filter_map(|back| time.with_year(LAST_YEAR - back))
        .find(|earlier| calendar(earlier) == calendar(&time))
        .unwrap_or(time)
}

/// About 200,000 years.
const NAIVE_LIMIT: i64 = 200_000 * 365 * 86_400 * MICROS_PER_SECOND;

/// Reads `+hh`, `+hhmm`, `+hh:mm`, `+hh:mm:ss` as seconds east.
pub(crate) fn parse_offset(text: &str) -> Option<i32> {
    let (sign, digits) = match text.as_bytes().first()? {
        b'+' => (1, &text[1..]),
        b'-' => (-1, &text[1..]),
        _ => return None,
    };
    let number = |s: &str| {
        (!s.is_empty() && s.len() <= 2 && s.bytes().all(|b| b.is_ascii_digit()))
            .then(|| s.parse::<i32>().ok())
            .flatten()
    };
    let mut parts = digits.split(':');
    let first = parts.next()?;
    let (hours, mut minutes) = match first.len() {
        1 | 2 => (number(first)?, 0),
        3 | 4 if first.is_ascii() => {
            let (h, m) = first.split_at(first.len() - 2);
            (number(h)?, number(m)?)
        }
        _ => return None,
    };
    if let Some(m) = parts.next() {
        minutes = number(m)?;
    }
    let seconds = match parts.next() {
        Some(s) => number(s)?,
        None => 0,
    };
    if parts.next().is_some() || minutes > 59 || seconds > 59 {
        return None;
    }
    let total = hours * 3600 + minutes * 60 + seconds;
    (total <= MAX_OFFSET_SECONDS).then_some(sign * total)
}

/// Appends `+hh`, `+hh:mm` or `+hh:mm:ss`.
pub(crate) fn write_offset(seconds: i32, out: &mut Vec<u8>) {
    out.push(if seconds < 0 { b'-' } else { b'+' });
    let s = seconds.unsigned_abs();
    crate::datetime::push2(s / 3600, out);
    if !s.is_multiple_of(3600) {
        out.push(b':');
        crate::datetime::push2(s / 60 % 60, out);
        if !s.is_multiple_of(60) {
            out.push(b':');
            crate::datetime::push2(s % 60, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_can_be_read() {
        for text in ["-5", "+02:00", "Europe/Berlin", "utc", "5.5"] {
            let zone = TimeZone::of_setting(text).unwrap();
            let shown = zone.to_string();
            assert_eq!(TimeZone::parse(&shown).as_ref(), Ok(&zone), "{text}");
        }
    }
}
