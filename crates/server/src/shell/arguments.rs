//! The arguments of a backslash command, as psql reads them (PostgreSQL manual, "psql", "Meta-Commands").
//!
//! They end with their line, or at a backslash outside of quotes. Single quotes go, and have C's escapes within; double quotes
//! stay, for they belong to SQL's names. Backquotes give way to what their command prints, and `:name` to its value.

use crate::shell::variables::{Form, Reference, Variables};
use std::process::{Command, Stdio};

const UNTERMINATED: &str = "unterminated quoted string";

/// These take the rest of their line as it is.
const WHOLE_LINE: [&str; 5] = ["\\copy", "\\!", "\\sf", "\\sv", "\\h"];
/// So do these, from an argument on that begins with `|`.
const PIPING: [&str; 4] = ["\\o", "\\out", "\\g", "\\gx"];
/// For all others, a semicolon at the end is a habit and means nothing.
const OF_TEXTS: [&str; 7] = [
    "\\echo", "\\qecho", "\\warn", "\\set", "\\pset", "\\f", "\\C",
];

/// The arguments that `line` has for the command `name`, and how many of its bytes they take. Without variables nothing is
/// looked up, and no command is run.
pub fn read(
    name: &str,
    line: &str,
    variables: Option<&Variables>,
) -> Result<(Vec<String>, usize), String> {
    let whole = |rest: &str| rest.trim().trim_end_matches(';').trim_end().to_owned();
    if WHOLE_LINE.contains(&name.trim_end_matches('+')) {
        return Ok((vec![whole(line)], line.len()));
    }
    let (mut arguments, mut rest) = (Vec::new(), line.trim_start());
    while !rest.is_empty() && !rest.starts_with('\\') {
        if rest.starts_with('|') && PIPING.contains(&name) {
            arguments.push(whole(rest));
            return Ok((arguments, line.len()));
        }
        arguments.extend(argument(&mut rest, variables, OF_TEXTS.contains(&name))?);
        rest = rest.trim_start();
    }
    // Two backslashes end a command, and SQL may follow.
    let rest = rest.strip_prefix("\\\\").unwrap_or(rest);
    Ok((arguments, line.len() - rest.len()))
}

/// `None`: there were only semicolons.
fn argument(
    rest: &mut &str,
    variables: Option<&Variables>,
    keeps_semicolons: bool,
) -> Result<Option<String>, String> {
    let mut text = None::<String>;
    let is_end = |c: char| c.is_whitespace() || c == '\\';
    while let Some(c) = rest.chars().next().filter(|c| !is_end(*c)) {
        let beyond = rest.trim_start_matches(';');
        if c == ';' && !keeps_semicolons && beyond.chars().next().is_none_or(is_end) {
            *rest = beyond;
            break;
        }
        let (piece, len) = match (c, Reference::at(rest)) {
            (_, Some(reference)) => {
                let value = variables.and_then(|it| it.text(&reference));
                let written = || rest[..reference.len].to_owned();
                (value.unwrap_or_else(written), reference.len)
            }
            ('\'', _) => single_quoted(rest).ok_or(UNTERMINATED)?,
            ('"' | '`', _) => {
                let len = rest[1..].find(c).ok_or(UNTERMINATED)? + 2;
                match variables.filter(|_| c == '`') {
                    Some(variables) => (output_of(&rest[1..len - 1], variables)?, len),
                    None => (rest[..len].to_owned(), len),
                }
            }
            _ => (c.to_string(), c.len_utf8()),
        };
        text.get_or_insert_default().push_str(&piece);
        *rest = &rest[len..];
    }
    Ok(text)
}

/// What the quotes at the beginning of `text` hold, and their length.
fn single_quoted(text: &str) -> Option<(String, usize)> {
    let (mut value, mut rest) = (Vec::new(), &text.as_bytes()[1..]);
    loop {
        let (byte, len) = match rest {
            [] => return None,
            [b'\'', b'\'', ..] => (b'\'', 2),
            [b'\'', after @ ..] => {
                let value = String::from_utf8_lossy(&value).into_owned();
                return Some((value, text.len() - after.len()));
            }
            [b'\\', b'0'..=b'7', ..] => number(rest, 1, 8),
            [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => number(rest, 2, 16),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b'b', ..] => (0x08, 2),
            [b'\\', b'f', ..] => (0x0c, 2),
            [b'\\', other, ..] => (*other, 2),
            [other, ..] => (*other, 1),
        };
        value.push(byte);
        rest = &rest[len..];
    }
}

/// The byte of an escape whose digits begin at `start`, and the escape's length, which is at most four.
fn number(escape: &[u8], start: usize, radix: u32) -> (u8, usize) {
    let digits = escape.iter().take(4).skip(start);
    let digits = digits.map_while(|it| char::from(*it).to_digit(radix));
    let (value, len) = digits.fold((0, start), |(value, len), it| (value * radix + it, len + 1));
    (value as u8, len)
}

/// Runs a line in the system's shell. In it, `:'name'` is quoted for that shell.
fn output_of(written: &str, variables: &Variables) -> Result<String, String> {
    let (mut line, mut rest) = (String::new(), written);
    while let Some(c) = rest.chars().next() {
        let found = Reference::at(rest).and_then(|it| Some((variables.get(it.name)?, it)));
        let (piece, len) = match found {
            Some((value, it)) if it.form == Form::Plain => (value.to_owned(), it.len),
            Some((value, it)) if it.form == Form::Literal => {
                (format!("'{}'", value.replace('\'', "'\\''")), it.len)
            }
            _ => (c.to_string(), c.len_utf8()),
        };
        line.push_str(&piece);
        rest = &rest[len..];
    }
    let mut command = Command::new("sh");
    command.args(["-c", &line]);
    let output = command
        .stdin(Stdio::inherit())
        .stderr(Stdio::inherit())
        .output();
    let output = output.map_err(|error| format!("{line}: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.strip_suffix('\n').unwrap_or(&text).to_owned())
}

/// A name without its double quotes.
pub fn unquoted(name: &str) -> String {
    match name.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_line_is_a_panic(line in "[a1xé'\"`:;{?}\\\\ |]{0,20}") {
            if let Ok((_, len)) = read("\\g", &line, None) {
                prop_assert!(line.is_char_boundary(len));
            }
        }
    }
}
