//! Errors and notices as people read them.

use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::ErrorFields;
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::io;
use types::{Error, SqlState};

/// Most characters of the statement's line shown around an error's position.
const SHOWN_LINE: usize = 100;

/// Why there is no connection, or no result.
#[derive(Debug)]
pub enum Failure {
    /// The server has said so.
    Server(Report),
    /// Nobody answers there.
    Unreachable(String),
    /// The server asks for a password, and there is none.
    NoPassword,
    Other(String),
}

/// An error or a notice of the server: its fields by their letters (PostgreSQL manual, "Error and Notice Message Fields").
#[derive(Debug)]
pub struct Report(BTreeMap<u8, String>);

impl Failure {
    /// SQLSTATE, if the server has given one.
    pub fn state(&self) -> Option<&str> {
        match self {
            Failure::Server(report) => Some(report.field(b'C')),
            _ => None,
        }
    }

    /// With all that the server says about it; the place in the statement is shown by a caret.
    pub fn text(&self, statement: &str) -> String {
        match self {
            Failure::Server(report) => report.text(statement),
            Failure::Unreachable(text) | Failure::Other(text) => text.clone(),
            Failure::NoPassword => "the server asks for a password\n\
                 HINT: give it in ~/.pgpass, PGPASSWORD or the URL, or log in with sslcert and sslkey."
                .to_owned(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(""))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Other(error.to_string())
    }
}

impl Report {
    pub(super) fn read(fields: ErrorFields<'_>) -> io::Result<Report> {
        let fields = fields.map(|field| {
            let value = String::from_utf8_lossy(field.value_bytes());
            Ok((field.type_(), value.into_owned()))
        });
        fields.collect().map(Report)
    }

    /// Without severity, details and hints.
    pub fn message(&self) -> &str {
        self.field(b'M')
    }

    /// To be passed on to a client of this node.
    pub fn to_error(&self) -> Error {
        let state = self.field(b'C').as_bytes().try_into();
        let state = state.map_or(SqlState::PROTOCOL_VIOLATION, SqlState);
        let mut error = Error::new(state, self.message());
        error.fields.detail = self.0.get(&b'D').cloned();
        error.fields.hint = self.0.get(&b'H').cloned();
        error
    }

    fn field(&self, letter: u8) -> &str {
        self.0.get(&letter).map_or("", String::as_str)
    }

    /// See [`Failure::text`].
    pub fn text(&self, statement: &str) -> String {
        let (severity, message) = (self.field(b'S'), self.message());
        let mut text = match self.field(b'C') {
            "00000" => format!("{severity}: {message}"),
            state => format!("{severity} {state}: {message}"),
        };
        if let Ok(position) = self.field(b'P').parse()
            && let Some(place) = place(statement, position).filter(|_| !statement.is_empty())
        {
            text.push('\n');
            text.push_str(&place);
        }
        for (label, letter) in [("DETAIL", b'D'), ("HINT", b'H'), ("CONTEXT", b'W')] {
            // Where a notice was raised is of no interest.
            let is_shown = letter != b'W' || matches!(severity, "ERROR" | "FATAL");
            if let Some(value) = self.0.get(&letter).filter(|_| is_shown) {
                let _ = write!(text, "\n{label}: {value}");
            }
        }
        text
    }
}

/// The line of the statement that holds the `position`-th character (from 1), and a caret under it.
fn place(statement: &str, position: u32) -> Option<String> {
    let before: usize = usize::try_from(position).ok()?.checked_sub(1)?;
    let offset = statement
        .char_indices()
        .nth(before)
        .map_or(statement.len(), |(at, _)| at);
    let line_start = statement[..offset].rfind('\n').map_or(0, |at| at + 1);
    let line_number = statement[..offset].matches('\n').count() + 1;
    let line = statement[line_start..].lines().next().unwrap_or("");
    let column = statement[line_start..offset].chars().count();
    // Of a long line, the part around the place.
    let skipped = column.saturating_sub(SHOWN_LINE / 2);
    let shown: String = line
        .chars()
        .skip(skipped)
        .take(SHOWN_LINE)
        .map(|c| if c == '\t' { ' ' } else { c })
        .collect();
    let dots = if skipped > 0 { "…" } else { "" };
    let label = format!("LINE {line_number}: {dots}");
    let indent = label.chars().count() + column - skipped;
    Some(format!("{label}{shown}\n{}^", " ".repeat(indent)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caret_marks_the_place() {
        assert_eq!(
            place("select 1,\n  nope", 13).as_deref(),
            Some("LINE 2:   nope\n          ^")
        );
        let long = format!("select {} oops", "x,".repeat(200));
        let shown = place(&long, 409).expect("a place");
        let (line, caret) = shown.split_once('\n').expect("two lines");
        let at = caret.chars().count() - 1;
        assert_eq!(line.chars().nth(at), Some('o'));
        assert_eq!(place("x", 0), None);
    }
}
