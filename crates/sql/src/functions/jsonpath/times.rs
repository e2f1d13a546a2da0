//! Dates and times as items of a path: how they are read from strings, converted, compared and written.

use super::evaluation::{Evaluation, Outcome};
use super::methods::{integer_argument, not_applicable};
use super::{Fault, Item};
use crate::functions::define::format_context;
use crate::functions::operators::type_of_datum;
use std::cmp::Ordering;
use std::sync::LazyLock;
use types::from_char::Template;
use types::packed::Value;
use types::packed::jsonpath::Method;
use types::packed::timetz::{TIMETZ, TimeTz};
use types::time_precision::MOST_DIGITS;
use types::{CastContext, Datum, Error, FormatContext, Jsonb, Result, SqlState, SqlType, TimeZone};

/// The SQLSTATE of what is no date or time.
const NOT_A_TIME: &[u8; 5] = b"22031";

/// The forms of ISO 8601 that are tried in this order where there is no template.
static ISO_FORMS: LazyLock<Vec<Template>> = LazyLock::new(|| {
    let mut forms = vec!["YYYY-MM-DD".to_string()];
    for date in ["", "YYYY-MM-DD ", "YYYY-MM-DD\"T\""] {
        forms.extend([".USTZ", "TZ", ".US", ""].map(|end| format!("{date}HH24:MI:SS{end}")));
    }
    let templates = forms.iter().map(|form| Template::new(form));
    templates
        .collect::<Result<_>>()
        .expect("the forms are constants")
});

/// A value of one of the five types of dates and times.
#[derive(Clone)]
pub(in crate::functions) struct Moment {
    pub value: Datum,
    /// The offset with which a `timestamptz` is written.
    east_seconds: i32,
}

impl Moment {
    /// `None` for a value of another type.
    pub fn of(value: &Datum, zone: &TimeZone) -> Option<Moment> {
        let east_seconds = match value {
            Datum::TimestampTz(at) if types::datetime::timestamp_is_finite(*at) => {
                zone.offset_at(*at)
            }
            Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) | Datum::TimestampTz(_) => 0,
            Datum::Packed(packed) if *packed.kind == TIMETZ => 0,
            _ => return None,
        };
        let value = value.clone();
        Some(Moment {
            value,
            east_seconds,
        })
    }

    pub fn sql_type(&self) -> SqlType {
        type_of_datum(&self.value)
    }

    /// As JSON has it.
    pub fn text(&self) -> String {
        let format = FormatContext {
            time_zone: TimeZone::Fixed(self.east_seconds),
            ..FormatContext::default()
        };
        let written = Jsonb::from_datum(&self.value, &self.sql_type(), &format);
        let text = written
            .ok()
            .and_then(|own| own.as_text())
            .unwrap_or_default();
        match TimeTz::unpack(&self.value) {
            Ok(time) if time.east_seconds % 3600 == 0 => text + ":00",
            _ => text,
        }
    }
}

fn has_zone(ty: &SqlType) -> bool {
    matches!(ty, SqlType::TimestampTz(_)) || TIMETZ.is(ty)
}

fn has_date(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Date | SqlType::Timestamp(_) | SqlType::TimestampTz(_)
    )
}

impl Evaluation<'_> {
    /// `argument`: the template of `.datetime()`, or the precision of the others.
    pub(super) fn read_time(
        &self,
        item: &Item,
        method: Method,
        argument: Option<&Jsonb>,
    ) -> Outcome<Moment> {
        let Item::Json(Jsonb::String(text)) = item else {
            return Err(not_applicable(NOT_A_TIME, method, "a string"));
        };
        if let Some(Jsonb::String(template)) = argument {
            let (value, east_seconds) =
                Template::new(template)?
                    .read(text)
                    .map_err(|error| match error.state {
                        SqlState::FEATURE_NOT_SUPPORTED => Fault::Fatal(error),
                        _ => Fault::Data(error),
                    })?;
            return Ok(Moment {
                value,
                east_seconds,
            });
        }
        let digits =
            argument.map(|own| integer_argument(own, NOT_A_TIME, "time precision", method));
        let digits = digits.transpose()?;
        let unrecognized = || {
            let message = format!("{} format is not recognized: \"{text}\"", method.text());
            let error = Error::new(SqlState(*NOT_A_TIME), message);
            Fault::Data(match method {
                Method::Datetime => {
                    error.hint("Use a datetime template argument to specify the input data format.")
                }
                _ => error,
            })
        };
        let read = ISO_FORMS.iter().find_map(|form| form.read(text).ok());
        let (value, east_seconds) = read.ok_or_else(unrecognized)?;
        let moment = Moment {
            value,
            east_seconds,
        };
        let from = moment.sql_type();
        let is_timestamp = matches!(from, SqlType::Timestamp(_));
        let (to, fits) = match method {
            Method::Date => (SqlType::Date, has_date(&from)),
            Method::Time => (SqlType::Time(None), from != SqlType::Date),
            Method::TimeTz => (TIMETZ.sql_type(), from != SqlType::Date && !is_timestamp),
            Method::Timestamp => (SqlType::Timestamp(None), has_date(&from)),
            Method::TimestampTz => (SqlType::TimestampTz(None), has_date(&from)),
            _ => return Ok(moment),
        };
        if !fits {
            return Err(unrecognized());
        }
        let mut moment = self.convert(&moment, &to)?;
        if let Some(digits) = digits {
            let rounded = to.clone().with_typmod(digits.min(MOST_DIGITS.into()));
            moment.value = types::cast(
                moment.value,
                &to,
                &rounded,
                CastContext::Explicit,
                &FormatContext::default(),
            )?;
        }
        Ok(moment)
    }

    fn convert(&self, moment: &Moment, to: &SqlType) -> Result<Moment> {
        let from = moment.sql_type();
        if from == *to {
            return Ok(moment.clone());
        }
        if has_zone(&from) != has_zone(to) && !self.with_zone {
            let (from, to) = (from.internal_name(), to.internal_name());
            let message =
                format!("cannot convert value from {from} to {to} without time zone usage");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Use *_tz() function for time zone support."));
        }
        let format = format_context(self.context);
        let value = types::cast(
            moment.value.clone(),
            &from,
            to,
            CastContext::Explicit,
            &format,
        )?;
        Moment::of(&value, &format.time_zone)
            .ok_or_else(|| Error::internal("a time has become something else"))
    }

    /// `None`: only one of them has a date.
    pub(super) fn compare_times(&self, a: &Moment, b: &Moment) -> Result<Option<Ordering>> {
        let (of_a, of_b) = (a.sql_type(), b.sql_type());
        let common = match (&a.value, &b.value) {
            _ if has_date(&of_a) != has_date(&of_b) => return Ok(None),
            (Datum::Date(a), Datum::Timestamp(b)) => {
                return Ok(Some(types::datetime::compare_date_timestamp(*a, *b)));
            }
            (Datum::Timestamp(a), Datum::Date(b)) => {
                return Ok(Some(
                    types::datetime::compare_date_timestamp(*b, *a).reverse(),
                ));
            }
            _ if has_zone(&of_a) => of_a,
            _ => of_b,
        };
        let (a, b) = (self.convert(a, &common)?, self.convert(b, &common)?);
        Ok(Some(a.value.compare(&b.value)))
    }
}
