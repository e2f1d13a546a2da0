//! Intervals in the styles other than `postgres`.

use super::style::IntervalStyle;
use crate::Result;
use crate::datetime::{MICROS_PER_HOUR, MICROS_PER_MINUTE, MICROS_PER_SECOND, push_fraction};
use crate::interval::Interval;
use crate::interval_parse::parse_interval;
use crate::numeric::is_sql_space;

/// In the standard's style one sign at the beginning is that of all fields.
pub(super) fn read_interval(text: &str, style: IntervalStyle) -> Result<Interval> {
    let trimmed = text.trim_matches(is_sql_space);
    if style == IntervalStyle::SqlStandard
        && let Some(rest) = trimmed.strip_prefix('-')
        && !rest
            .split(is_sql_space)
            .any(|word| word.starts_with(['+', '-']))
    {
        return parse_interval(rest)?.checked_neg();
    }
    parse_interval(text)
}

/// An interval's fields. All of one part (months, microseconds) have the same sign.
struct Fields {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    /// Microseconds below a minute.
    rest: i64,
}

impl Fields {
    fn of(value: &Interval) -> Fields {
        Fields {
            years: i64::from(value.months / 12),
            months: i64::from(value.months % 12),
            days: i64::from(value.days),
            hours: value.micros / MICROS_PER_HOUR,
            minutes: value.micros / MICROS_PER_MINUTE % 60,
            rest: value.micros % MICROS_PER_MINUTE,
        }
    }
}

pub(super) fn write_interval(value: &Interval, style: IntervalStyle, out: &mut Vec<u8>) {
    match style {
        _ if !value.is_finite() => value.write_to(out),
        IntervalStyle::Postgres => value.write_to(out),
        IntervalStyle::PostgresVerbose => verbose(value, out),
        IntervalStyle::SqlStandard => sql_standard(value, out),
        IntervalStyle::Iso8601 => iso_8601(value, out),
    }
}

fn number(value: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Seconds with their fraction, without a sign.
fn seconds(rest: i64, width: usize, out: &mut Vec<u8>) {
    let rest = rest.unsigned_abs();
    let whole = rest / MICROS_PER_SECOND as u64;
    out.extend_from_slice(format!("{whole:0width$}").as_bytes());
    push_fraction((rest % MICROS_PER_SECOND as u64) as u32, out);
}

/// `@ 1 year 2 mons ago`: the first field's sign is told at the end and turns the others around.
fn verbose(value: &Interval, out: &mut Vec<u8>) {
    let f = Fields::of(value);
    let parts = [
        (f.years, "year"),
        (f.months, "mon"),
        (f.days, "day"),
        (f.hours, "hour"),
        (f.minutes, "min"),
    ];
    out.push(b'@');
    let mut first = parts.iter().map(|(n, _)| *n).chain([f.rest]);
    let Some(first) = first.find(|n| *n != 0) else {
        return out.extend_from_slice(b" 0");
    };
    let ago = first < 0;
    for (value, unit) in parts.into_iter().filter(|(n, _)| *n != 0) {
        let value = if ago { -value } else { value };
        out.push(b' ');
        number(value, out);
        out.push(b' ');
        out.extend_from_slice(unit.as_bytes());
        if value != 1 {
            out.push(b's');
        }
    }
    if f.rest != 0 {
        out.push(b' ');
        if (f.rest < 0) != ago {
            out.push(b'-');
        }
        seconds(f.rest, 1, out);
        out.extend_from_slice(b" sec");
        if f.rest.abs() != MICROS_PER_SECOND {
            out.push(b's');
        }
    }
    if ago {
        out.extend_from_slice(b" ago");
    }
}

/// `1-2`, `3 4:05:06`, and where the standard has no form for a value `+1-2 +3 +4:05:06`.
fn sql_standard(value: &Interval, out: &mut Vec<u8>) {
    let parts = [i64::from(value.months), i64::from(value.days), value.micros];
    let negative = parts.iter().any(|part| *part < 0);
    let positive = parts.iter().any(|part| *part > 0);
    if !negative && !positive {
        return out.push(b'0');
    }
    let f = Fields::of(value);
    let has_time = value.days != 0 || value.micros != 0;
    let year_month = |out: &mut Vec<u8>| {
        number(f.years.abs(), out);
        out.push(b'-');
        number(f.months.abs(), out);
    };
    let clock = |out: &mut Vec<u8>| {
        number(f.hours.abs(), out);
        out.extend_from_slice(format!(":{:02}:", f.minutes.abs()).as_bytes());
        seconds(f.rest, 2, out);
    };
    if negative && positive || value.months != 0 && has_time {
        let sign = |part: i64| if part < 0 { b'-' } else { b'+' };
        out.push(sign(parts[0]));
        year_month(out);
        out.extend_from_slice(&[b' ', sign(parts[1])]);
        number(f.days.abs(), out);
        out.extend_from_slice(&[b' ', sign(parts[2])]);
        return clock(out);
    }
    if negative {
        out.push(b'-');
    }
    if value.months != 0 {
        return year_month(out);
    }
    if value.days != 0 {
        number(f.days.abs(), out);
        out.push(b' ');
    }
    clock(out);
}

/// `P1Y2M3DT4H5M6S`, with a sign at each negative field.
fn iso_8601(value: &Interval, out: &mut Vec<u8>) {
    if value.months == 0 && value.days == 0 && value.micros == 0 {
        return out.extend_from_slice(b"PT0S");
    }
    let f = Fields::of(value);
    let field = |value: i64, unit: u8, out: &mut Vec<u8>| {
        if value != 0 {
            number(value, out);
            out.push(unit);
        }
    };
    out.push(b'P');
    field(f.years, b'Y', out);
    field(f.months, b'M', out);
    field(f.days, b'D', out);
    if value.micros != 0 {
        out.push(b'T');
        field(f.hours, b'H', out);
        field(f.minutes, b'M', out);
        if f.rest != 0 {
            if f.rest < 0 {
                out.push(b'-');
            }
            seconds(f.rest, 1, out);
            out.push(b'S');
        }
    }
}
