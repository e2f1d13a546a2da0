//! `to_date` and `to_timestamp`: reading text by a template. Templates are those of [`crate::to_char`].
//!
//! The rules are those of PostgreSQL's manual, section 9.8: a number is as long as its digits unless another follows at once,
//! and a separator stands for any one or for none, unless the template begins with `FX`.

use crate::datetime::*;
use crate::interval::MICROS_PER_DAY;
use crate::timezone::TimeZone;
use crate::to_char::{Piece, cut};
use crate::{Error, Result, SqlState};
use fields::Fields;
use reader::Reader;

mod exact;
mod fields;
mod reader;

pub use exact::Template;

/// `to_date(text, template)`.
pub fn to_date(text: &str, template: &str) -> Result<i32> {
    check_date(read(text, template)?.moment(text)?.days)
}

/// `to_timestamp(text, template)`: an instant, on the wall clock of `zone` unless the text has its own.
pub fn to_timestamp(text: &str, template: &str, zone: &TimeZone) -> Result<i64> {
    let fields = read(text, template)?;
    let unit = 10i64.pow(6 - u32::from(fields.precision.unwrap_or(6)));
    let moment = fields.moment(text)?;
    let micros = (moment.micros + unit / 2) / unit * unit;
    let local = moment.days.saturating_mul(MICROS_PER_DAY);
    let local = check_timestamp(local.saturating_add(micros))?;
    check_timestamp(moment.zone.as_ref().unwrap_or(zone).to_utc(local))
}

fn bad_format(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

fn read(text: &str, template: &str) -> Result<Fields> {
    let is_separator = |c: char| c.is_ascii_whitespace() || c.is_ascii_punctuation();
    let (pieces, mut reader) = (cut(template), Reader::new(text));
    let mut is_exact = false;
    // How many more characters than the template has were skipped since the last field.
    let mut ahead = 0;
    for (at, piece) in pieces.iter().enumerate() {
        if reader.rest.is_empty() {
            break;
        }
        is_exact |= matches!(piece, Piece::Exact);
        let is_pattern = matches!(piece, Piece::Pattern { .. });
        if !is_exact && (is_pattern || at == 0) {
            ahead += reader.skip_blanks() as isize;
        }
        match piece {
            Piece::Exact => {}
            Piece::Pattern { .. } => {
                let passed = &text[..text.len() - reader.rest.len()];
                reader.passed_minus = ahead > 0 && passed.ends_with('-');
                reader.read(piece, pieces.get(at + 1))?;
                if !is_exact {
                    ahead = reader.skip_blanks() as isize;
                }
            }
            Piece::Literal(c) if !is_exact && is_separator(*c) => {
                match reader.rest.starts_with(is_separator) {
                    true => _ = reader.skip_character(),
                    false => ahead -= 1,
                }
            }
            // Another character of the template stands for any, which may be a blank that is skipped already.
            _ if !is_exact && ahead > 0 => ahead -= 1,
            _ => _ = reader.skip_character(),
        }
    }
    Ok(reader.fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input() {
        let date = |text: &str, template: &str| {
            let mut out = Vec::new();
            write_date(to_date(text, template)?, &mut out);
            Ok::<_, Error>(String::from_utf8(out).unwrap())
        };
        for (text, template, expected) in [
            ("05 Dec 2000", "DD Mon YYYY", "2000-12-05"),
            ("20000512", "YYYYMMDD", "2000-05-12"),
            ("2024-185", "YYYY-DDD", "2024-07-03"),
            ("2024 27 3", "IYYY IW ID", "2024-07-03"),
            ("3 july 24", "DD month YY", "2024-07-03"),
        ] {
            assert_eq!(date(text, template).as_deref(), Ok(expected), "{text}");
        }
        assert!(date("2024-02-30", "YYYY-MM-DD").is_err());
        assert!(date("x", "YYYY").is_err());
        let stamp = |text: &str, template: &str| {
            let mut out = Vec::new();
            write_timestamptz(
                to_timestamp(text, template, &TimeZone::Utc)?,
                &TimeZone::Utc,
                &mut out,
            );
            Ok::<_, Error>(String::from_utf8(out).unwrap())
        };
        assert_eq!(
            stamp("2024-07-03 03:04:05.5 PM", "YYYY-MM-DD HH12:MI:SS.MS AM").as_deref(),
            Ok("2024-07-03 15:04:05.5+00")
        );
        assert_eq!(
            stamp("2024-07-03 15:04 +02:00", "YYYY-MM-DD HH24:MI TZH:TZM").as_deref(),
            Ok("2024-07-03 13:04:00+00")
        );
    }
}
