//! Which values a setting takes, and the form in which they are stored.

use super::Settings;
use crate::session::read_time::AsOf;
use crate::session::settings_table::{Definition, Kind, display_name};
use crate::session::settings_units::{boolean, kilobytes, milliseconds, on_off, seconds};
use types::encoding::Encoding;
use types::packed::regconfig::SearchConfig;
use types::text::style::{DateStyleRefusal, parse_date_style, show_date_style};
use types::{Error, Result, SqlState};

impl Settings {
    /// The value as it is stored, or why it can't be.
    pub(super) fn checked(&self, definition: &Definition, value: &str) -> Result<String> {
        if definition.kind == Kind::PastTime && !value.is_empty() {
            let hint = "Give a negative interval such as '-5s', or a timestamp.";
            let time = AsOf::parse(value, self);
            let time = time.ok_or_else(|| invalid(definition, value).hint(hint))?;
            return Ok(time.shown(value));
        }
        if definition.kind != Kind::DateStyle {
            return checked(definition, value);
        }
        let current = self.style();
        match parse_date_style(value, (current.date, current.order)) {
            Ok((style, order)) => Ok(show_date_style(style, order)),
            Err(refusal) => Err(invalid(definition, value).detail(match refusal {
                DateStyleRefusal::UnknownWord(word) => {
                    format!("Unrecognized key word: \"{word}\".")
                }
                DateStyleRefusal::Conflict => {
                    "Conflicting \"datestyle\" specifications.".to_string()
                }
            })),
        }
    }
}

fn invalid(definition: &Definition, value: &str) -> Error {
    let name = display_name(definition.name);
    Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{name}\": \"{value}\""),
    )
}

/// The value as it is stored, or why it can't be.
fn checked(definition: &Definition, value: &str) -> Result<String> {
    let trimmed = value.trim();
    match definition.kind {
        Kind::DateStyle | Kind::PastTime | Kind::Text => Ok(value.to_string()),
        Kind::SearchConfig => Ok(match SearchConfig::ALL.iter().any(|it| it.name() == value) {
            true => format!("pg_catalog.{value}"),
            false => value.to_string(),
        }),
        Kind::Encoding => match Encoding::named(value)? {
            Some(encoding) => Ok(encoding.name.to_string()),
            None => Err(invalid(definition, value)),
        },
        Kind::Stays(words) => {
            let word = one_of(definition, words, trimmed)?;
            if word == definition.default {
                return Ok(word);
            }
            Err(Error::unsupported(format!("{} = {word}", definition.name)))
        }
        Kind::Memory(unit) => match kilobytes(trimmed, unit) {
            Some(size) => Ok(size.to_string()),
            None => Err(invalid(definition, value).hint(
                "Valid units for this parameter are \"B\", \"kB\", \"MB\", \"GB\", and \"TB\".",
            )),
        },
        Kind::Bool => boolean(trimmed).map(on_off).ok_or_else(|| {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("parameter \"{}\" requires a Boolean value", definition.name),
            )
        }),
        Kind::Integer(min, max) => match trimmed.parse::<i64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
            Ok(number) => Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!(
                    "{number} is outside the valid range for parameter \"{}\" ({min} .. {max})",
                    definition.name
                ),
            )),
            Err(_) => Err(invalid(definition, value)),
        },
        Kind::Real => match trimmed.parse::<f64>() {
            Ok(_) => Ok(trimmed.to_string()),
            Err(_) => Err(invalid(definition, value)),
        },
        Kind::Fraction => match trimmed.parse::<f64>() {
            Ok(number) if (0.0..=1.0).contains(&number) => Ok(number.to_string()),
            Ok(number) => Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!(
                    "{number} is outside the valid range for parameter \"{}\" (0 .. 1)",
                    definition.name
                ),
            )),
            Err(_) => Err(invalid(definition, value)),
        },
        Kind::Traceparent => match types::trace::Parent::parse(trimmed) {
            None if !trimmed.is_empty() => Err(invalid(definition, value).hint(
                "A traceparent looks like '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'.",
            )),
            _ => Ok(trimmed.to_string()),
        },
        Kind::Threshold | Kind::SizeLimit if trimmed == "-1" => Ok(trimmed.to_string()),
        Kind::SizeLimit => kilobytes(trimmed, 1)
            .map(|it| it.to_string())
            .ok_or_else(|| invalid(definition, value)),
        Kind::Seconds => seconds(trimmed)
            .map(|it| it.to_string())
            .ok_or_else(|| invalid(definition, value)),
        Kind::Milliseconds | Kind::Threshold => match milliseconds(trimmed) {
            Some(millis) => Ok(millis.to_string()),
            None => Err(invalid(definition, value).hint(
                "Valid units for this parameter are \"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\".",
            )),
        },
        Kind::Enum(words) => one_of(definition, words, trimmed),
        Kind::List(words) => {
            let given = trimmed.split(',').filter(|_| !trimmed.is_empty());
            let given = given.map(|word| one_of(definition, words, word.trim()));
            Ok(given.collect::<Result<Vec<_>>>()?.join(", "))
        }
        Kind::TimeZone => match types::timezone::TimeZone::of_setting(trimmed) {
            Ok(types::TimeZone::Fixed(_)) if trimmed.starts_with(char::is_alphabetic) => Ok(trimmed.to_ascii_uppercase()),
            Ok(zone) => Ok(zone.to_string()),
            Err(error) if error.state == SqlState::FEATURE_NOT_SUPPORTED => Err(error),
            Err(_) => Err(invalid(definition, value)),
        },
        Kind::Fixed => Err(Error::new(
            SqlState::CANT_CHANGE_RUNTIME_PARAM,
            format!("parameter \"{}\" cannot be changed", definition.name),
        )),
    }
}

fn one_of(definition: &Definition, words: &[&str], value: &str) -> Result<String> {
    let lower = value.to_ascii_lowercase();
    if words.contains(&lower.as_str()) {
        return Ok(lower);
    }
    match boolean(&lower).map(on_off) {
        Some(flag) if words.contains(&flag.as_str()) => Ok(flag),
        // Levels of messages that PostgreSQL takes and does not list.
        _ if lower == "info" && words.contains(&"debug2") => Ok(lower),
        _ if lower == "debug" && words.contains(&"debug2") => Ok("debug2".into()),
        _ => {
            Err(invalid(definition, value).hint(format!("Available values: {}.", words.join(", "))))
        }
    }
}
