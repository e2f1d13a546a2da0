//! Types of times that keep fewer digits after the second's point than six: `timestamp(3)`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::datetime::{POSTGRES_EPOCH_MICROS, timestamp_is_finite};
use crate::{Datum, SqlType};

/// Microseconds are six digits after the second's point.
pub const MOST_DIGITS: u8 = 6;

impl Datum {
    /// Rounds a time to what its type keeps; other values stay as they are. Halves go away from zero, which for
    /// moments is the year 2000, as in PostgreSQL.
    pub fn fit_time(self, sql_type: &SqlType) -> Datum {
        if let (Datum::Interval(interval), SqlType::Interval(Some(modifier))) = (&self, sql_type) {
            return Datum::Interval(modifier.fit(*interval));
        }
        let (SqlType::Time(Some(digits))
        | SqlType::Timestamp(Some(digits))
        | SqlType::TimestampTz(Some(digits))) = sql_type
        else {
            return self;
        };
        let moment = |micros: i64| match timestamp_is_finite(micros) {
            true => round(micros.saturating_sub(POSTGRES_EPOCH_MICROS), *digits)
                .saturating_add(POSTGRES_EPOCH_MICROS),
            false => micros,
        };
        match self {
            Datum::Time(micros) => Datum::Time(round(micros, *digits)),
            Datum::Timestamp(micros) => Datum::Timestamp(moment(micros)),
            Datum::TimestampTz(micros) => Datum::TimestampTz(moment(micros)),
            other => other,
        }
    }
}

pub(crate) fn round(micros: i64, digits: u8) -> i64 {
    let unit = 10i64.pow(u32::from(MOST_DIGITS.saturating_sub(digits)));
    let half = unit / 2 * micros.signum();
    micros.saturating_add(half) / unit * unit
}

/// How types of times stand in descriptors: by their name alone, as before they had digits, or with them.
#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    // The frequent one first: each attempt that fails words an error, and planning reads types all the time.
    Other(#[serde(with = "SqlType")] SqlType),
    Bare(Bare),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Bare {
    Time,
    Timestamp,
    TimestampTz,
    Interval,
}

impl Serialize for SqlType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            SqlType::Time(None) => Bare::Time.serialize(serializer),
            SqlType::Timestamp(None) => Bare::Timestamp.serialize(serializer),
            SqlType::TimestampTz(None) => Bare::TimestampTz.serialize(serializer),
            SqlType::Interval(None) => Bare::Interval.serialize(serializer),
            other => SqlType::serialize(other, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for SqlType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SqlType, D::Error> {
        Ok(match Stored::deserialize(deserializer)? {
            Stored::Bare(Bare::Time) => SqlType::Time(None),
            Stored::Bare(Bare::Timestamp) => SqlType::Timestamp(None),
            Stored::Bare(Bare::TimestampTz) => SqlType::TimestampTz(None),
            Stored::Bare(Bare::Interval) => SqlType::Interval(None),
            Stored::Other(other) => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{Datum, FormatContext, SqlType};

    #[test]
    fn digits_are_rounded() {
        let context = FormatContext::default();
        for (name, text, kept) in [
            ("time(0)", "23:59:59.5", "24:00:00"),
            ("time(2)", "01:02:03.125", "01:02:03.13"),
            (
                "timestamp(0)",
                "2026-01-02 03:04:05.5",
                "2026-01-02 03:04:06",
            ),
            (
                "timestamp(0)",
                "1990-01-02 03:04:05.5",
                "1990-01-02 03:04:05",
            ),
            (
                "timestamp(3)",
                "1990-01-02 03:04:05.1236",
                "1990-01-02 03:04:05.124",
            ),
            ("timestamptz(1)", "infinity", "infinity"),
            ("interval(1)", "-1.25 seconds", "-00:00:01.3"),
            (
                "timestamp(3)[]",
                "{2026-01-02 03:04:05.1236}",
                "{\"2026-01-02 03:04:05.124\"}",
            ),
        ] {
            let sql_type = SqlType::parse(name).expect("a type");
            let value = Datum::parse_text(text, &sql_type, &context).expect("a value");
            assert_eq!(value.to_text(&sql_type, &context), kept, "{text}::{name}");
        }
    }
}
