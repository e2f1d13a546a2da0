//! `fuzzystrmatch`: Levenshtein distance, and codes for the sound of words.

mod double_metaphone;
mod letter;
mod metaphone;

use crate::functions::define::*;
use crate::functions::typed::typed;
use types::Result;

/// Of either text, as in PostgreSQL: the work is the product of their lengths.
const MAX_CHARACTERS: usize = 255;
/// The Soundex digits of the letters A to Z.
const DIGITS: &[u8; 26] = b"01230120022455012623010202";

pub(super) fn register(d: &mut Definitions<'_>) {
    for signature in [
        "levenshtein(text, text) int4",
        "levenshtein_less_equal(text, text, int4) int4",
    ] {
        d.strict(
            signature,
            typed!(|a: &str, b: &str| distance(a, b, [1; 3])?),
        );
    }
    d.strict_all(
        &[
            "levenshtein(text, text, int4, int4, int4) int4",
            "levenshtein_less_equal(text, text, int4, int4, int4, int4) int4",
        ],
        typed!(
            |a: &str, b: &str, insert: i32, delete: i32, replace: i32| distance(
                a,
                b,
                [insert, delete, replace]
            )?
        ),
    );
    d.strict(
        "metaphone(text, int4) text",
        typed!(|a: &str, length: i32| metaphone::code(a, length)?),
    );
    d.strict(
        "dmetaphone(text) text",
        typed!(|a: &str| double_metaphone::codes(a)?.0),
    );
    d.strict(
        "dmetaphone_alt(text) text",
        typed!(|a: &str| double_metaphone::codes(a)?.1),
    );
    d.strict("soundex(text) text", typed!(|a: &str| soundex(a)));
    d.strict(
        "difference(text, text) int4",
        typed!(|a: &str, b: &str| difference(a, b)),
    );
}

/// In how many of their four places the codes agree. Two texts without a code agree in all.
fn difference(a: &str, b: &str) -> i32 {
    let (a, b) = (soundex(a), soundex(b));
    let agrees = |at: &usize| a.as_bytes().get(*at) == b.as_bytes().get(*at);
    (0..4).filter(agrees).count() as i32
}

fn distance(a: &str, b: &str, costs: [i32; 3]) -> Result<i32> {
    let (len, [insert, delete, replace]) = (b.chars().count(), costs.map(i64::from));
    if a.chars().count().max(len) > MAX_CHARACTERS {
        return Err(invalid(format!(
            "levenshtein argument exceeds maximum length of {MAX_CHARACTERS} characters"
        )));
    }
    let mut row: Vec<i64> = (0..=len as i64).map(|count| count * insert).collect();
    for from in a.chars() {
        let mut diagonal = row[0];
        row[0] += delete;
        for (at, to) in b.chars().enumerate() {
            let replaced = diagonal + replace * i64::from(from != to);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + delete).min(row[at] + insert);
        }
    }
    i32::try_from(row[len]).map_err(|_| out_of_range("integer out of range"))
}

fn soundex(text: &str) -> String {
    let text = text
        .trim_start_matches(|c: char| !c.is_ascii_alphabetic())
        .to_ascii_uppercase();
    let Some(first) = text.bytes().next() else {
        return text;
    };
    let digits: Vec<u8> = text
        .bytes()
        .map(|c| {
            *DIGITS
                .get(usize::from(c.wrapping_sub(b'A')))
                .unwrap_or(&b'0')
        })
        .collect();
    let kept = digits
        .windows(2)
        .filter(|pair| pair[1] != pair[0] && pair[1] != b'0')
        .map(|pair| pair[1]);
    [first]
        .into_iter()
        .chain(kept)
        .chain(*b"000")
        .take(4)
        .map(char::from)
        .collect()
}
