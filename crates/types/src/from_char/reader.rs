//! Reads the field of one pattern from the beginning of a text.

use super::bad_format;
use super::fields::Fields;
use crate::timezone::TimeZone;
use crate::to_char::{DAYS, MONTHS, Pattern, Piece, ROMAN, starts_with_ignore_case};
use crate::{Error, Result, SqlState};

pub(super) struct Reader<'t> {
    pub rest: &'t str,
    pub fields: Fields,
    /// A separator of the template has taken a minus that an offset may need.
    pub passed_minus: bool,
    /// The pattern in hand, for errors.
    name: &'static str,
    /// Another number follows at once, so this one has the pattern's width.
    is_fixed: bool,
}

impl<'t> Reader<'t> {
    pub fn new(text: &'t str) -> Self {
        Reader {
            rest: text,
            fields: Fields::default(),
            passed_minus: false,
            name: "",
            is_fixed: false,
        }
    }

    /// Returns how many there were.
    pub fn skip_blanks(&mut self) -> usize {
        let before = self.rest.len();
        self.rest = self.rest.trim_ascii_start();
        before - self.rest.len()
    }

    pub fn skip_character(&mut self) -> Option<char> {
        let first = self.rest.chars().next()?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    /// Does nothing for a piece that is no pattern. `next`: the piece behind it.
    pub fn read(&mut self, piece: &Piece, next: Option<&Piece>) -> Result<()> {
        let Piece::Pattern {
            pattern,
            fill,
            ordinal,
            ..
        } = piece
        else {
            return Ok(());
        };
        self.name = pattern.name();
        self.is_fixed = !fill && ordinal.is_none() && next.is_some_and(is_number);
        if let Some(is_iso) = is_of_iso_weeks(*pattern)
            && *self.fields.is_iso.get_or_insert(is_iso) != is_iso
        {
            return Err(bad_format("invalid combination of date conventions").hint(
                "Do not mix Gregorian and ISO week date conventions in a formatting template.",
            ));
        }
        self.field(*pattern)?;
        if ordinal.is_some() && is_number(piece) {
            self.skip_character();
            self.skip_character();
        }
        Ok(())
    }

    fn field(&mut self, pattern: Pattern) -> Result<()> {
        use Pattern as P;
        let value = self.value(pattern)?;
        let fields = &mut self.fields;
        match pattern {
            P::Year(width) | P::IsoYear(width) => fields.year_width = width,
            P::YearComma => fields.year_width = 4,
            P::Meridiem { .. } | P::Hour12 => fields.has_twelve_hours = true,
            P::Fraction(digits) => fields.precision = Some(digits),
            P::ZoneMinute if fields.offset_sign == 0 => fields.offset_sign = 1,
            _ => {}
        }
        let field = match pattern {
            P::Year(_) | P::IsoYear(_) | P::YearComma => &mut fields.year,
            P::Century => &mut fields.century,
            P::Era { .. } => &mut fields.era,
            P::Meridiem { .. } => &mut fields.meridiem,
            P::MonthName | P::MonthShort | P::Month | P::MonthRoman => &mut fields.month,
            P::DayName | P::DayShort | P::DayOfWeek | P::IsoDayOfWeek => &mut fields.day_of_week,
            P::DayOfYear | P::IsoDayOfYear => &mut fields.day_of_year,
            P::Day => &mut fields.day,
            P::WeekOfMonth => &mut fields.week_of_month,
            P::Week | P::IsoWeek => &mut fields.week,
            P::Julian => &mut fields.julian,
            P::Hour12 | P::Hour24 => &mut fields.hour,
            P::Minute => &mut fields.minute,
            P::Second => &mut fields.second,
            P::SecondsOfDay => &mut fields.seconds_of_day,
            P::Millis => &mut fields.millis,
            P::Micros | P::Fraction(_) => &mut fields.micros,
            P::ZoneName | P::ZoneHour | P::ZoneOffset => &mut fields.offset_hour,
            P::ZoneMinute => &mut fields.offset_minute,
            P::Quarter => return Ok(()),
        };
        if *field != 0 && *field != value {
            let name = self.name;
            let message = format!("conflicting values for \"{name}\" field in formatting string");
            return Err(bad_format(message)
                .detail("This value contradicts a previous setting for the same field type."));
        }
        *field = value;
        Ok(())
    }

    /// In the unit of the pattern's field.
    fn value(&mut self, pattern: Pattern) -> Result<i64> {
        use Pattern as P;
        Ok(match pattern {
            P::Year(width) | P::IsoYear(width) => match self.number_and_length(width.into())? {
                (year, ..4) if width < 4 => near_2020(year),
                (year, _) => year,
            },
            P::YearComma => {
                self.is_fixed = false;
                let thousands = self.number(1)?;
                let units = self.rest.strip_prefix(',');
                self.rest = units.ok_or_else(|| self.bad_value(self.rest))?;
                self.is_fixed = self.rest.bytes().take_while(u8::is_ascii_digit).count() > 3;
                thousands * 1000 + self.number(3)?
            }
            P::Era { dots: true } => self.word(&["A.D.", "B.C."])?,
            P::Era { dots: false } => self.word(&["AD", "BC"])?,
            P::Meridiem { dots: true } => self.word(&["A.M.", "P.M."])?,
            P::Meridiem { dots: false } => self.word(&["AM", "PM"])?,
            P::MonthName => self.word(&MONTHS)? + 1,
            P::MonthShort => self.word(&MONTHS.map(|name| &name[..3]))? + 1,
            P::MonthRoman => self.word(&ROMAN)? + 1,
            P::DayName => self.word(&DAYS)? + 1,
            P::DayShort => self.word(&DAYS.map(|name| &name[..3]))? + 1,
            P::IsoDayOfWeek => match self.number(1)? {
                7.. => 1,
                day => day + 1,
            },
            P::DayOfWeek | P::WeekOfMonth | P::Quarter | P::Julian => self.number(1)?,
            P::DayOfYear | P::IsoDayOfYear => self.number(3)?,
            P::SecondsOfDay => self.number(5)?,
            P::Millis => self.fraction(3, 3)?,
            P::Micros => self.fraction(6, 6)?,
            P::Fraction(digits) => self.fraction(digits.into(), 6)?,
            P::ZoneName if self.rest.starts_with(char::is_alphabetic) => {
                self.zone_name()?;
                0
            }
            P::ZoneHour => self.offset_hour()?,
            P::ZoneName | P::ZoneOffset => {
                let hour = self.offset_hour()?;
                if let Some(minutes) = self.rest.strip_prefix(':') {
                    self.rest = minutes;
                    self.fields.offset_minute = self.number(2)?;
                }
                hour
            }
            _ => self.number(2)?,
        })
    }

    fn number(&mut self, width: usize) -> Result<i64> {
        Ok(self.number_and_length(width)?.0)
    }

    /// What stands behind the point, as a number of `scale` digits.
    fn fraction(&mut self, width: usize, scale: usize) -> Result<i64> {
        let (value, length) = self.number_and_length(width)?;
        Ok(value * 10i64.pow(scale.saturating_sub(length) as u32))
    }

    fn number_and_length(&mut self, width: usize) -> Result<(i64, usize)> {
        let (name, blanks) = (self.name, self.skip_blanks());
        let head: String = self.rest.chars().take(width).collect();
        let too_short = |message: String, count: usize, what: &str| {
            bad_format(message)
                .detail(format!(
                    "Field requires {width} characters, but only {count} {what}."
                ))
                .hint("If your source string is not fixed-width, try using the \"FM\" modifier.")
        };
        if self.is_fixed && head.len() < width {
            let message = format!("source string too short for \"{name}\" formatting field");
            return Err(too_short(message, head.len(), "remain"));
        }
        let within = if self.is_fixed { &head } else { self.rest };
        let sign = usize::from(within.starts_with(['-', '+']));
        let digits = within[sign..].bytes().take_while(u8::is_ascii_digit);
        let length = sign + digits.count();
        if length == sign {
            return Err(self.bad_value(&head).detail("Value must be an integer."));
        }
        if self.is_fixed && length < width {
            let message = format!("invalid value \"{head}\" for \"{name}\"");
            return Err(too_short(message, length, "could be parsed"));
        }
        let value = within[..length].parse::<i32>().map_err(|_| {
            let message = format!("value for \"{name}\" in source string is out of range");
            Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
        })?;
        self.rest = &self.rest[length..];
        Ok((value.into(), blanks + length))
    }

    /// The place of the longest of `words` that the text begins with.
    fn word(&mut self, words: &[&str]) -> Result<i64> {
        let found = (0..words.len()).filter(|at| starts_with_ignore_case(self.rest, words[*at]));
        let Some(at) = found.max_by_key(|at| words[*at].len()) else {
            let word = self.rest.split(char::is_whitespace).next();
            return Err(self.bad_value(word.unwrap_or_default()).detail(
                "The given value did not match any of the allowed values for this field.",
            ));
        };
        self.rest = &self.rest[words[at].len()..];
        Ok(at as i64)
    }

    fn offset_hour(&mut self) -> Result<i64> {
        let is_west = match self.rest.starts_with(['+', '-', ' ']) {
            true => self.skip_character() == Some('-'),
            false => self.passed_minus,
        };
        self.fields.offset_sign = if is_west { -1 } else { 1 };
        self.number(2)
    }

    fn zone_name(&mut self) -> Result<()> {
        let rest = self.rest.trim_start_matches(char::is_alphabetic);
        let name = &self.rest[..self.rest.len() - rest.len()];
        let zulu = name.eq_ignore_ascii_case("z").then_some(TimeZone::Utc);
        let zone = zulu.or_else(|| TimeZone::lookup(name)).ok_or_else(|| {
            self.bad_value(name)
                .detail("Time zone abbreviation is not recognized.")
        })?;
        (self.rest, self.fields.named_zone) = (rest, Some(zone));
        Ok(())
    }

    fn bad_value(&self, text: &str) -> Error {
        bad_format(format!("invalid value \"{text}\" for \"{}\"", self.name))
    }
}

/// A year of less than four digits.
fn near_2020(year: i64) -> i64 {
    match year {
        ..70 | 100..520 => year + 2000,
        70..100 => year + 1900,
        520..1000 => year + 1000,
        _ => year,
    }
}

/// Whether the piece stands for digits.
fn is_number(piece: &Piece) -> bool {
    use Pattern::*;
    match piece {
        Piece::Pattern { pattern, .. } => !matches!(
            pattern,
            Era { .. }
                | Meridiem { .. }
                | MonthName
                | MonthShort
                | MonthRoman
                | DayName
                | DayShort
                | ZoneName
                | ZoneHour
                | ZoneOffset
        ),
        Piece::Literal(c) | Piece::Quoted(c) => c.is_ascii_digit(),
        Piece::Exact => false,
    }
}

/// `None` for a pattern that goes with both calendars.
fn is_of_iso_weeks(pattern: Pattern) -> Option<bool> {
    use Pattern::*;
    match pattern {
        IsoYear(_) | IsoWeek | IsoDayOfWeek | IsoDayOfYear => Some(true),
        Year(_) | YearComma | MonthName | MonthShort | Month | MonthRoman | DayOfYear | Day
        | DayOfWeek | Week | WeekOfMonth => Some(false),
        _ => None,
    }
}
