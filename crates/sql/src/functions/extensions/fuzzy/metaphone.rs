//! Metaphone (Lawrence Philips, Computer Language 7(12), 1990): the consonants of an English word as they are spoken.
//!
//! Where variants differ, as for WH and TCH, the codes are those of PostgreSQL.

use super::MAX_CHARACTERS;
use super::letter::Letter;
use crate::functions::define::invalid;
use types::{Error, Result, SqlState};

const VOWELS: &str = "A|E|I|O|U";
const SOFTENING: &str = "E|I|Y";

/// The code, of at most `length` letters.
pub(super) fn code(text: &str, length: i32) -> Result<String> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let length = usize::try_from(length).unwrap_or(0);
    for (what, bytes) in [("argument", text.len()), ("output", length)] {
        if bytes > MAX_CHARACTERS {
            return Err(invalid(format!(
                "{what} exceeds the maximum length of {MAX_CHARACTERS} bytes"
            )));
        }
    }
    if length == 0 {
        return Err(Error::new(
            SqlState(*b"2200F"),
            "output cannot be empty string",
        ));
    }
    let word = text
        .trim_start_matches(|c: char| !c.is_ascii_alphabetic())
        .to_ascii_uppercase();
    let (mut code, mut at) = (String::new(), 0);
    while at < word.len() {
        let (spoken, letters) = sound(&word, at);
        code.push_str(spoken);
        at += letters;
    }
    code.truncate(length);
    Ok(code)
}

/// What is spoken at a place, and how many letters spell it.
fn sound(word: &str, at: usize) -> (&str, usize) {
    let l = Letter {
        word: word.as_bytes(),
        at,
    };
    let itself = || (&word[at..=at], 1);
    match l.get(0) {
        _ if at == 0 && l.has(0, "AE|GN|KN|PN|WH|WR") => (&word[1..2], 2),
        _ if at == 0 && l.has(0, VOWELS) => itself(),
        b'X' if at == 0 => ("S", 1),
        own if own != b'C' && own == l.get(-1) => ("", 1),
        _ if l.has(-1, "MB|CK") || l.has(0, "GNED") => ("", 1),
        b'C' if l.has(1, "IA") => ("X", 2),
        b'C' if l.has(1, SOFTENING) => (if l.has(-1, "S") { "" } else { "S" }, 1),
        b'C' if l.has(1, "HR") || l.has(-1, "SCH") => ("K", 2),
        b'C' | b'S' if l.has(1, "H") => ("X", 2),
        b'D' if l.has(1, "GE|GI|GY") => ("J", 2),
        b'G' if l.has(1, "H") && (l.has(-3, "B|D|H") || l.has(-4, "H")) => ("", 1),
        b'G' | b'P' if l.has(1, "H") => ("F", 2),
        b'G' if l.has(1, "N") && !l.get(2).is_ascii_alphabetic() => ("", 1),
        b'G' if l.has(1, SOFTENING) => ("J", 1),
        b'C' | b'G' | b'Q' => ("K", 1),
        b'H' if l.has(-1, "C|G|P|S|T") => ("", 1),
        b'H' | b'W' | b'Y' if l.has(1, VOWELS) => itself(),
        b'S' | b'T' if l.has(1, "IA|IO") => ("X", 1),
        b'S' if l.has(1, "CHW") => ("X", 3),
        b'T' if l.has(1, "H") => ("0", 2),
        b'D' => ("T", 1),
        b'V' => ("F", 1),
        b'X' => ("KS", 1),
        b'Z' => ("S", 1),
        b'B' | b'F' | b'J'..=b'N' | b'P' | b'R'..=b'T' => itself(),
        _ => ("", 1),
    }
}
