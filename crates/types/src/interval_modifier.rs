//! What an interval's type keeps: `interval(3)`, `interval day to minute` (manual, section 8.5).

use crate::Interval;
use crate::interval_parse::cut_after;
use crate::time_precision::{MOST_DIGITS, round};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The bits that PostgreSQL has for fields in the upper half of a modifier.
const BITS: [(&str, i32); 6] = [
    ("year", 1 << 2),
    ("month", 1 << 1),
    ("day", 1 << 3),
    ("hour", 1 << 10),
    ("minute", 1 << 11),
    ("second", 1 << 12),
];
/// All fields, in that half.
const ALL_FIELDS: i32 = 0x7fff;
/// In the lower half, where digits are not said.
const ANY_DIGITS: i32 = 0xffff;

/// The first and last fields that SQL allows, as places in [`BITS`]. Descriptors have places in this list.
const RANGES: [(usize, usize); 13] = [
    (0, 0),
    (1, 1),
    (2, 2),
    (3, 3),
    (4, 4),
    (5, 5),
    (0, 1),
    (2, 3),
    (2, 4),
    (2, 5),
    (3, 4),
    (3, 5),
    (4, 5),
];
/// The low bits of an [`IntervalModifier`], where digits are not said.
const NO_DIGITS: u8 = 7;

/// Three bits of digits, and above them the place of the fields in a list, from 1. Without fields it is the number of digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IntervalModifier(u8);

impl IntervalModifier {
    /// `None` if neither is said.
    fn new(range: Option<usize>, digits: Option<u8>) -> Option<IntervalModifier> {
        let digits = digits.map_or(NO_DIGITS, |digits| digits.min(MOST_DIGITS));
        let both = (range.map_or(0, |at| at as u8 + 1) << 3) | digits;
        (both != NO_DIGITS).then_some(IntervalModifier(both))
    }

    /// All fields, and so many digits after the second's point.
    pub fn of_digits(digits: Option<u8>) -> Option<IntervalModifier> {
        Self::new(None, digits)
    }

    /// `fields` as SQL has them in lower case: `day to second`. `None` if there are no such.
    pub fn of_fields(fields: &str, digits: Option<u8>) -> Option<IntervalModifier> {
        let wanted = fields.split_once(" to ").unwrap_or((fields, fields));
        let mut ranges = RANGES.iter();
        let range = ranges.position(|(first, last)| (BITS[*first].0, BITS[*last].0) == wanted)?;
        Self::new(Some(range), digits)
    }

    /// From PostgreSQL's type modifier.
    pub fn of_typmod(typmod: i32) -> Option<IntervalModifier> {
        let range = RANGES.iter().position(|it| bits(*it) == typmod >> 16);
        Self::new(range, u8::try_from(typmod & ANY_DIGITS).ok())
    }

    /// PostgreSQL's type modifier.
    pub fn typmod(self) -> i32 {
        (self.range().map_or(ALL_FIELDS, bits) << 16) | self.digits().map_or(ANY_DIGITS, i32::from)
    }

    /// After the second's point.
    pub fn digits(self) -> Option<u8> {
        Some(self.0 & NO_DIGITS).filter(|digits| *digits != NO_DIGITS)
    }

    /// The first and the last, in lower case. They say what numbers without units mean.
    pub fn fields(self) -> Option<(&'static str, &'static str)> {
        let (first, last) = self.range()?;
        Some((BITS[first].0, BITS[last].0))
    }

    /// Cuts off what is finer than the last field, and rounds to the digits.
    pub fn fit(self, mut interval: Interval) -> Interval {
        if let Some(digits) = self.digits().filter(|_| interval.is_finite()) {
            interval.micros = round(interval.micros, digits);
        }
        self.fields()
            .map_or(interval, |(_, last)| cut_after(interval, last))
    }

    fn range(self) -> Option<(usize, usize)> {
        RANGES
            .get(usize::from(self.0 >> 3).checked_sub(1)?)
            .copied()
    }
}

fn bits((first, last): (usize, usize)) -> i32 {
    BITS[first..=last].iter().map(|(_, bit)| bit).sum()
}

/// What follows the word `interval`.
impl fmt::Display for IntervalModifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fields() {
            Some((first, last)) if first == last => write!(f, " {first}")?,
            Some((first, last)) => write!(f, " {first} to {last}")?,
            None => {}
        }
        self.digits().map_or(Ok(()), |it| write!(f, "({it})"))
    }
}

#[cfg(test)]
mod tests {
    use crate::SqlType;

    #[test]
    fn modifiers_are_those_of_postgresql() {
        for (name, typmod) in [
            ("interval", -1),
            ("interval(2)", 2_147_418_114),
            ("interval year", 327_679),
            ("interval year to month", 458_751),
            ("interval day to second(3)", 470_286_339),
        ] {
            let sql_type = SqlType::parse(name).expect("a type");
            assert_eq!((&*sql_type.name(), sql_type.typmod()), (name, typmod));
            assert_eq!(SqlType::Interval(None).with_typmod(typmod), sql_type);
        }
    }
}
