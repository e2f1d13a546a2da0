//! What literals and quoted names say.

use crate::lexer::{Token, TokenKind, error_near, position};
use std::borrow::Cow;
use types::{Error, Result, SqlState};

/// What stands between quotes, without the quotes and with doubled ones once. Literals may go on after a line's end; `escaped`
/// says that a backslash takes the character after it along.
fn body(text: &str, quote: char, escaped: bool) -> Cow<'_, str> {
    let inner = &text[1..text.len() - 1];
    if !inner.contains(quote) {
        return Cow::Borrowed(inner);
    }
    let mut value = String::with_capacity(text.len());
    let mut rest = &text[1..];
    loop {
        let special = rest.find(|c| c == quote || escaped && c == '\\');
        let Some(at) = special else {
            return Cow::Owned(value);
        };
        value.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(after) = rest.strip_prefix('\\') {
            let taken = after.chars().next().map_or(0, char::len_utf8);
            value.push_str(&rest[..1 + taken]);
            rest = &after[taken..];
            continue;
        }
        rest = &rest[1..];
        if rest.starts_with(quote) {
            value.push(quote);
            rest = &rest[1..];
        } else {
            rest = next_part(rest);
        }
    }
}

/// The text after the next opening quote; nothing if the literal is over.
fn next_part(mut rest: &str) -> &str {
    loop {
        rest = rest.trim_start();
        if rest.starts_with("--") {
            let line = rest.find(['\n', '\r']).unwrap_or(rest.len());
            rest = &rest[line..];
        } else {
            return rest.get(1..).unwrap_or_default();
        }
    }
}

/// The value of a literal of text, of whatever kind; `None` if the token is none.
pub(crate) fn text_of<'t>(token: Token, text: &'t str) -> Result<Option<Cow<'t, str>>> {
    let literal = token.text(text);
    Ok(Some(match token.kind {
        TokenKind::String => body(literal, '\'', false),
        TokenKind::NationalString | TokenKind::BitString | TokenKind::HexString => {
            body(&literal[1..], '\'', false)
        }
        TokenKind::EscapeString => {
            match body(&literal[1..], '\'', true) {
                plain if !plain.contains('\\') => plain,
                escaped => Cow::Owned(unescaped(&escaped).map_err(|(error, at)| {
                    error.position(position(text, token.start() + 2 + at))
                })?),
            }
        }
        TokenKind::UnicodeString => Cow::Owned(unicode_text(token, text, '\'')?),
        TokenKind::DollarString => Cow::Borrowed(dollar_quoted(literal).1),
        _ => return Ok(None),
    }))
}

/// The value of a quoted name.
pub(crate) fn quoted_name(token: Token, text: &str) -> Result<String> {
    let name = token.text(text);
    match name.starts_with('"') {
        true => Ok(body(name, '"', false).into_owned()),
        false => unicode_text(token, text, '"'),
    }
}

/// The tag and the text of `$tag$text$tag$`.
pub(crate) fn dollar_quoted(literal: &str) -> (&str, &str) {
    let tag = literal[1..].find('$').map_or(0, |end| end + 2);
    (&literal[1..tag - 1], &literal[tag..literal.len() - tag])
}

/// `E'…'` without its escapes (manual, section 4.1.2.2), or an error and where in the text it is.
fn unescaped(body: &str) -> Result<String, (Error, usize)> {
    let mut bytes = Vec::with_capacity(body.len());
    let mut surrogate = None;
    let mut rest = body;
    while let Some(c) = rest.chars().next() {
        let at = body.len() - rest.len();
        rest = &rest[c.len_utf8()..];
        if c != '\\' {
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            continue;
        }
        let Some(escape) = rest.chars().next() else {
            break;
        };
        rest = &rest[escape.len_utf8()..];
        let digits = |most: usize, radix: u32| {
            let found = rest.chars().take(most).take_while(|c| c.is_digit(radix));
            found.count()
        };
        match escape {
            'b' => bytes.push(8),
            'f' => bytes.push(12),
            'n' => bytes.push(b'\n'),
            'r' => bytes.push(b'\r'),
            't' => bytes.push(b'\t'),
            'v' => bytes.push(11),
            '0'..='7' => {
                let length = digits(2, 8);
                let code = format!("{escape}{}", &rest[..length]);
                // As PostgreSQL does: of more than eight bits the lower ones count.
                bytes.push(u32::from_str_radix(&code, 8).unwrap_or(0) as u8);
                rest = &rest[length..];
            }
            'x' if digits(2, 16) > 0 => {
                let length = digits(2, 16);
                bytes.push(u8::from_str_radix(&rest[..length], 16).unwrap_or(0));
                rest = &rest[length..];
            }
            'u' | 'U' => {
                let length = if escape == 'u' { 4 } else { 8 };
                if digits(length, 16) < length {
                    let error =
                        Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape")
                            .hint("Unicode escapes must be \\uXXXX or \\UXXXXXXXX.");
                    return Err((error, at));
                }
                let code = u32::from_str_radix(&rest[..length], 16).unwrap_or(0);
                rest = &rest[length..];
                if let Some(c) = joined(&mut surrogate, code).map_err(|error| (error, at))? {
                    bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
                continue;
            }
            other => bytes.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
        if surrogate.is_some() {
            return Err((invalid_pair(), at));
        }
    }
    if surrogate.is_some() {
        return Err((invalid_pair(), body.len()));
    }
    if bytes.contains(&0) {
        return Err((invalid_bytes(&[0]), 0));
    }
    String::from_utf8(bytes).map_err(|error| {
        let from = error.utf8_error().valid_up_to();
        let bytes = error.as_bytes();
        (invalid_bytes(&bytes[from..bytes.len().min(from + 1)]), 0)
    })
}

fn invalid_bytes(bytes: &[u8]) -> Error {
    let shown: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
    Error::new(
        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
        format!(
            "invalid byte sequence for encoding \"UTF8\": {}",
            shown.join(" ")
        ),
    )
}

fn invalid_pair() -> Error {
    Error::syntax("invalid Unicode surrogate pair")
}

/// The character with this code, or `None` for the first half of one, which is kept.
fn joined(first: &mut Option<u32>, code: u32) -> Result<Option<char>> {
    match (first.take(), code) {
        (None, 0xd800..=0xdbff) => {
            *first = Some(code);
            Ok(None)
        }
        (Some(high), 0xdc00..=0xdfff) => {
            let code = 0x10000 + ((high & 0x3ff) << 10) + (code & 0x3ff);
            Ok(char::from_u32(code))
        }
        (Some(_), _) | (None, 0xdc00..=0xdfff) => Err(invalid_pair()),
        (None, code) => match char::from_u32(code) {
            Some(c) if c != '\0' => Ok(Some(c)),
            _ => Err(Error::syntax("invalid Unicode escape value")),
        },
    }
}

/// The characters of `U&'…' [UESCAPE 'c']`: `\XXXX`, `\+XXXXXX` and the escape doubled.
fn unicode_text(token: Token, text: &str, quote: char) -> Result<String> {
    let literal = &token.text(text)[2..];
    let (quoted, escape) = match uescape(literal, quote) {
        Some((quoted, given)) => {
            let given = body(given, '\'', false);
            let mut chars = given.chars();
            match (chars.next(), chars.next()) {
                (Some(c), None)
                    if !c.is_ascii_hexdigit() && !"+'\"".contains(c) && !c.is_whitespace() =>
                {
                    (quoted, c)
                }
                _ => {
                    let start = token.end() - given.len() - 2;
                    let what = "invalid Unicode escape character";
                    return Err(error_near(text, start, token.end(), what));
                }
            }
        }
        None => (literal, '\\'),
    };
    let whole = body(quoted, quote, false);
    let mut place = token.start() + 3;
    let at = |error: Error, place: usize| error.position(position(text, place));
    let mut value = String::with_capacity(whole.len());
    let mut surrogate = None;
    let mut rest = whole.as_ref();
    while let Some(c) = rest.chars().next() {
        place = (token.start() + 3 + whole.len() - rest.len()).min(token.end() - 1);
        rest = &rest[c.len_utf8()..];
        if c != escape || rest.starts_with(escape) {
            if surrogate.is_some() {
                return Err(at(invalid_pair(), place));
            }
            value.push(c);
            rest = rest
                .strip_prefix(escape)
                .filter(|_| c == escape)
                .unwrap_or(rest);
            continue;
        }
        let (skip, length) = if rest.starts_with('+') {
            (1, 6)
        } else {
            (0, 4)
        };
        let digits = rest.get(skip..skip + length);
        let code = digits.filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        let Some(code) = code.and_then(|digits| u32::from_str_radix(digits, 16).ok()) else {
            let error = Error::syntax("invalid Unicode escape")
                .hint("Unicode escapes must be \\XXXX or \\+XXXXXX.");
            return Err(at(error, place));
        };
        rest = &rest[skip + length..];
        value.extend(joined(&mut surrogate, code).map_err(|error| at(error, place))?);
    }
    match surrogate {
        None => Ok(value),
        Some(_) => Err(at(invalid_pair(), place)),
    }
}

/// A literal and what its UESCAPE says, both with their quotes.
fn uescape(literal: &str, quote: char) -> Option<(&str, &str)> {
    let word = literal.to_ascii_lowercase().rfind("uescape")?;
    // The word may also stand inside of the quotes.
    let before = literal[..word].trim_end();
    let given = &literal[word + 7..];
    let given = &given[given.find('\'')?..];
    let closes = before.ends_with(quote) && before.len() > 1 && given.ends_with('\'');
    let quotes = before.matches(quote).count();
    (closes && quotes.is_multiple_of(2)).then_some((before, given))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lexer::tokenize;

    fn value(text: &str) -> String {
        let token = tokenize(text).unwrap()[0];
        match text_of(token, text) {
            Ok(value) => value.unwrap().into_owned(),
            Err(error) => error.message.clone(),
        }
    }

    #[test]
    fn literals_say_what_they_say_in_postgresql() {
        for (text, expected) in [
            ("'it''s'", "it's"),
            ("'a' -- it's\n 'b''c'\n'd'", "ab'cd"),
            ("E'a\\tb\\'c\\\\\\x41\\101\\u00e9'", "a\tb'c\\AAé"),
            ("E'a\\n'\n'b\\n'", "a\nb\n"),
            ("E'\\ud83d\\ude00'", "😀"),
            ("E'\\xc3\\xa9'", "é"),
            (
                "E'\\xc3'",
                "invalid byte sequence for encoding \"UTF8\": 0xc3",
            ),
            ("E'\\u00'", "invalid Unicode escape"),
            ("$x$ 'a' $x$", " 'a' "),
            ("$$$$", ""),
            ("U&'d\\0061t\\+000061 \\\\'", "data \\"),
            ("U&'d!0061t!+000061' UESCAPE '!'", "data"),
            ("U&'uescape ''!'''", "uescape '!'"),
            ("U&'\\d83d\\de00'", "😀"),
            ("U&'\\d83d'", "invalid Unicode surrogate pair"),
            (
                "U&'a' UESCAPE 'f'",
                "invalid Unicode escape character at or near \"'f'\"",
            ),
            ("N'é'", "é"),
            ("B'10'", "10"),
        ] {
            assert_eq!(value(text), expected, "{text}");
        }
        let name = "U&\"d\\0061t\"";
        assert_eq!(
            quoted_name(tokenize(name).unwrap()[0], name).unwrap(),
            "dat"
        );
    }
}
