//! `time with time zone`: CURRENT_TIME, AT TIME ZONE, EXTRACT, and sums with intervals and dates.

use crate::functions::datetime::interval_zone;
use crate::functions::define::*;
use crate::functions::typed::typed;
use types::datetime::{MICROS_PER_SECOND, check_timestamp, date_is_finite, date_to_timestamp};
use types::extract::extract_timetz;
use types::interval::MICROS_PER_DAY;
use types::packed::{Value, timetz::TimeTz};
use types::{Datum, Interval, Result, TimeZone};

pub(super) fn register(d: &mut Definitions<'_>) {
    d.strict(
        "extract(text, timetz) numeric",
        typed!(|field: &str, a: TimeTz| extract_timetz(field, &a)?.map(Datum::Numeric)),
    );
    d.strict(
        "date_part(text, timetz) float8",
        typed!(|field: &str, a: TimeTz| extract_timetz(field, &a)?.map(|part| part.to_f64())),
    );
    d.strict(
        "op +(timetz, interval) timetz",
        typed!(|a: TimeTz, by: Interval| later(a, by.around_the_clock()?)),
    );
    d.strict(
        "op +(interval, timetz) timetz",
        typed!(|by: Interval, a: TimeTz| later(a, by.around_the_clock()?)),
    );
    d.strict("op +(date, timetz) timestamptz", |_, args| {
        on_day(date(args, 0)?, &TimeTz::unpack(&args[1])?)
    });
    d.strict("op +(timetz, date) timestamptz", |_, args| {
        on_day(date(args, 1)?, &TimeTz::unpack(&args[0])?)
    });
    d.strict(
        "op -(timetz, interval) timetz",
        typed!(|a: TimeTz, by: Interval| later(a, -by.around_the_clock()?)),
    );
    d.strict(
        "timezone(interval, timetz) timetz",
        typed!(|offset: Interval, a: TimeTz| in_zone(a, &interval_zone(&offset)?, 0)),
    );
}

pub(super) fn register_stable(d: &mut Definitions<'_>) {
    for signature in ["current_time() timetz", "current_time(int4) timetz"] {
        d.strict(
            signature,
            typed!(context, |digits: Option<i32>| {
                let now = TimeTz::at(context.settings.transaction_micros, &zone(context));
                now.fit(digits.unwrap_or(6).clamp(0, 6) as u32, true)?
            }),
        );
    }
    d.strict(
        "timezone(text, timetz) timetz",
        typed!(context, |name: &str, a: TimeTz| {
            in_zone(
                a,
                &TimeZone::parse(name)?,
                context.settings.transaction_micros,
            )
        }),
    );
    d.strict(
        "timezone(timetz) timetz",
        typed!(context, |a: TimeTz| {
            in_zone(a, &zone(context), context.settings.transaction_micros)
        }),
    );
}

/// The same moment, with the offset that the zone has at `instant`.
fn in_zone(a: TimeTz, zone: &TimeZone, instant: i64) -> TimeTz {
    let east_seconds = zone.offset_at(instant);
    let by = i64::from(east_seconds - a.east_seconds) * MICROS_PER_SECOND;
    later(TimeTz { east_seconds, ..a }, by)
}

fn on_day(day: i32, time: &TimeTz) -> Result<Datum> {
    let midnight = date_to_timestamp(day)?;
    if !date_is_finite(day) {
        return Ok(Datum::TimestampTz(midnight));
    }
    let since = time.micros - i64::from(time.east_seconds) * MICROS_PER_SECOND;
    check_timestamp(midnight.saturating_add(since)).map(Datum::TimestampTz)
}

fn later(a: TimeTz, micros: i64) -> TimeTz {
    TimeTz {
        micros: (a.micros + micros).rem_euclid(MICROS_PER_DAY),
        ..a
    }
}
