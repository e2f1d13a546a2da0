//! The fields that a template has read, and the date and time that they make together.

use super::bad_format;
use crate::datetime::*;
use crate::extract::iso_week_start;
use crate::timezone::TimeZone;
use crate::{Error, Result, SqlState};

/// As in PostgreSQL, a field that is zero counts as not given.
#[derive(Default)]
pub(super) struct Fields {
    /// Whether the date is by ISO weeks, once a pattern has said so.
    pub is_iso: Option<bool>,
    pub year: i64,
    /// The digits of the year's pattern.
    pub year_width: u8,
    pub century: i64,
    /// 1 for BC.
    pub era: i64,
    pub month: i64,
    pub day: i64,
    pub day_of_year: i64,
    /// From 1 for Sunday.
    pub day_of_week: i64,
    pub week: i64,
    pub week_of_month: i64,
    pub julian: i64,
    pub hour: i64,
    pub has_twelve_hours: bool,
    /// 1 for PM.
    pub meridiem: i64,
    pub minute: i64,
    pub second: i64,
    pub seconds_of_day: i64,
    pub millis: i64,
    pub micros: i64,
    /// The digits of a second that FF1 to FF6 keep.
    pub precision: Option<u8>,
    /// 1 or -1 if there is an offset.
    pub offset_sign: i64,
    pub offset_hour: i64,
    pub offset_minute: i64,
    pub named_zone: Option<TimeZone>,
}

/// What a text says.
pub(super) struct Moment {
    /// Since 1970.
    pub days: i64,
    /// Since midnight.
    pub micros: i64,
    pub zone: Option<TimeZone>,
}

impl Fields {
    /// `text` is for errors.
    pub fn moment(self, text: &str) -> Result<Moment> {
        let (micros, days) = (self.time()?, self.days()?);
        let (Some(micros), Some(days)) = (micros, days) else {
            let message = format!("date/time field value out of range: \"{text}\"");
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
        };
        if !(0..=15).contains(&self.offset_hour) || !(0..60).contains(&self.offset_minute) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(Error::new(SqlState(*b"22009"), message));
        }
        let east = self.offset_sign * (self.offset_hour * 3600 + self.offset_minute * 60);
        let zone = match self.offset_sign {
            0 => self.named_zone,
            _ => Some(TimeZone::Fixed(east as i32)),
        };
        Ok(Moment { days, micros, zone })
    }

    /// With 0 for 1 BC.
    fn full_year(&self) -> Option<i64> {
        let sign = if self.era == 1 { -1 } else { 1 };
        let (century, within) = (self.century * sign, self.year % 100);
        Some(match (self.year, century) {
            (0, 0) => return None,
            (0, 1..) => (century - 1) * 100 + 1,
            (0, _) => century * 100 + 1,
            (year, _) if century == 0 || self.year_width > 2 => {
                year * sign + i64::from(year * sign < 0)
            }
            _ if within == 0 => century * 100 + i64::from(century < 0),
            (_, 1..) => (century - 1) * 100 + within,
            _ => (century + 1) * 100 - within + 1,
        })
    }

    /// `None` if a field is out of range.
    fn days(&self) -> Result<Option<i64>> {
        let civil = |days: i64| {
            let (year, month, day) = civil_from_days(days);
            (Some(year), i64::from(month), i64::from(day))
        };
        let is_iso = self.is_iso == Some(true);
        let (mut year, mut month, mut day) = match self.julian {
            0 => (self.full_year(), 1, 1),
            julian => civil(julian - i64::from(JULIAN_UNIX_EPOCH)),
        };
        let mut day_of_year = self.day_of_year;
        if self.week != 0 && is_iso {
            let since_monday = match self.day_of_week {
                0 => 0,
                2.. => self.day_of_week - 2,
                _ => 6,
            };
            (year, month, day) = civil(iso_week_start(year.unwrap_or(0), self.week) + since_monday);
        } else if self.week != 0 {
            day_of_year = (self.week - 1) * 7 + 1;
        }
        month = given(self.month, month);
        day = match self.week_of_month {
            0 => given(self.day, day),
            week => (week - 1) * 7 + 1,
        };
        if day_of_year != 0 && (month <= 1 || day <= 1) {
            let known = year.unwrap_or(0);
            if known == 0 && self.era == 0 {
                return Err(bad_format(
                    "cannot calculate day of year without year information",
                ));
            }
            if is_iso {
                (year, month, day) = civil(iso_week_start(known, 1) + day_of_year - 1);
            } else {
                let found = civil(days_from_civil(known, 1, 1) + day_of_year - 1);
                if found.0 != Some(known) {
                    return Ok(None);
                }
                month = if month <= 1 { found.1 } else { month };
                day = if day <= 1 { found.2 } else { day };
            }
        }
        if !(1..=12).contains(&month) {
            return Ok(None);
        }
        let last = year.map_or(31, |year| days_in_month(year, month as u32));
        let first = days_from_civil(year.unwrap_or(0), month as u32, 1);
        Ok((1..=i64::from(last))
            .contains(&day)
            .then(|| first + day - 1))
    }

    /// `None` if a field is out of range.
    fn time(&self) -> Result<Option<i64>> {
        let mut hour = given(self.hour, self.seconds_of_day / 3600);
        let minute = given(self.minute, self.seconds_of_day / 60 % 60);
        let second = given(self.second, self.seconds_of_day % 60);
        if self.has_twelve_hours {
            if !(1..=12).contains(&hour) {
                let message = format!("hour \"{hour}\" is invalid for the 12-hour clock");
                return Err(bad_format(message)
                    .hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            hour = hour % 12 + 12 * self.meridiem;
        }
        let micros = self.millis * 1000 + self.micros;
        let bounds = [(hour, 24), (minute, 60), (second, 60), (micros, 1_000_000)];
        let fit = bounds.iter().all(|(value, end)| (0..*end).contains(value));
        Ok(fit.then(|| ((hour * 60 + minute) * 60 + second) * MICROS_PER_SECOND + micros))
    }
}

fn given(field: i64, otherwise: i64) -> i64 {
    if field == 0 { otherwise } else { field }
}
