//! The classes of characters that the parser of text search tells apart, as PostgreSQL has them in a UTF-8 locale of glibc.

use regex::Regex;
use std::sync::LazyLock;

/// The standard library knows neither of these categories of Unicode.
static DIGIT: LazyLock<Regex> = LazyLock::new(|| class(r"\p{Nd}"));
static MARK: LazyLock<Regex> = LazyLock::new(|| class(r"[\p{M}\p{Cf}]"));

/// The digits of other scripts are among these, and count as letters.
pub(super) fn is_letter_or_digit(it: char) -> bool {
    match it.is_ascii() {
        true => it.is_ascii_alphanumeric(),
        false => it.is_alphabetic() || it.is_numeric() && is_of(&DIGIT, it),
    }
}

/// Accents and characters without width go on with a word, but begin none.
pub(super) fn is_in_word(it: char) -> bool {
    is_letter_or_digit(it) || !it.is_ascii() && is_of(&MARK, it)
}

/// Spaces at which no line is broken are none.
pub(super) fn is_space(it: char) -> bool {
    it.is_whitespace() && !matches!(it, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Whether the name of a file may begin with it.
pub(super) fn is_name_byte(it: u8) -> bool {
    it.is_ascii_alphanumeric() || it == b'_'
}

/// RFC 3986, section 2.
pub(super) fn is_url_byte(it: &u8) -> bool {
    it.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(it)
}

fn class(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is a constant")
}

fn is_of(class: &Regex, it: char) -> bool {
    class.is_match(it.encode_utf8(&mut [0; 4]))
}
