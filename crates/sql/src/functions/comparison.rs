//! Comparison on datums, and LIKE.
//!
//! DataFusion compares columns of equal types itself; the direct executor asks [`compare`]. Both
//! follow [`types::compare`].

use super::Registry;
use super::arithmetic::{add, wrong_arguments};
use super::strings::{map_case, one_case};
use crate::cancel::CancelToken;
use std::cmp::Ordering;
use types::{Datum, Error, Result, SqlState, SqlType};

/// The six comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
}

impl Comparison {
    pub fn holds(self, ordering: Ordering) -> bool {
        match self {
            Comparison::Eq => ordering == Ordering::Equal,
            Comparison::NotEq => ordering != Ordering::Equal,
            Comparison::Lt => ordering == Ordering::Less,
            Comparison::LtEq => ordering != Ordering::Greater,
            Comparison::Gt => ordering == Ordering::Greater,
            Comparison::GtEq => ordering != Ordering::Less,
        }
    }

    /// The one that holds where this one does not.
    pub fn negated(self) -> Comparison {
        match self {
            Comparison::Eq => Comparison::NotEq,
            Comparison::NotEq => Comparison::Eq,
            Comparison::Lt => Comparison::GtEq,
            Comparison::LtEq => Comparison::Gt,
            Comparison::Gt => Comparison::LtEq,
            Comparison::GtEq => Comparison::Lt,
        }
    }

    /// The same comparison with its sides exchanged.
    pub fn flipped(self) -> Comparison {
        match self {
            Comparison::Lt => Comparison::Gt,
            Comparison::LtEq => Comparison::GtEq,
            Comparison::Gt => Comparison::Lt,
            Comparison::GtEq => Comparison::LtEq,
            same => same,
        }
    }
}

/// SQL comparison: `None` if a side is NULL. `blank_padded` compares `char(n)`.
#[inline]
pub fn compare(a: &Datum, b: &Datum, blank_padded: bool) -> Option<Ordering> {
    match (a, b) {
        (Datum::Null, _) | (_, Datum::Null) => None,
        _ if blank_padded => Some(a.compare_typed(b, &SqlType::BPCHAR)),
        _ => Some(a.compare(b)),
    }
}

/// `IS NOT DISTINCT FROM`.
pub fn same(a: &Datum, b: &Datum, blank_padded: bool) -> bool {
    match (a.is_null(), b.is_null()) {
        (true, true) => true,
        (false, false) => compare(a, b, blank_padded) == Some(Ordering::Equal),
        _ => false,
    }
}

/// Whether `text` is LIKE `pattern`; `%` is any string, `_` any character, `escape` (none: no escape)
/// takes the next one literally.
pub fn like(text: &str, pattern: &str, escape: Option<char>, cancel: &CancelToken) -> Result<bool> {
    let pattern = compile_like(pattern, escape)?;
    match_like(text, &pattern, cancel)
}

/// As [`like`] with letter case ignored.
pub fn ilike(
    text: &str,
    pattern: &str,
    escape: Option<char>,
    cancel: &CancelToken,
) -> Result<bool> {
    let escape = escape.map(|c| one_case(c, false));
    like(
        &map_case(text, false),
        &map_case(pattern, false),
        escape,
        cancel,
    )
}

/// LIKE of a text with a nondeterministic collation. What stands between two wildcards matches all that is equal to it.
pub fn collated_like() -> super::ScalarFunction {
    super::ScalarFunction {
        evaluate: |context, args| {
            let [Datum::Packed(value), Datum::Text(pattern)] = args else {
                return Err(wrong_arguments("op ~~"));
            };
            let (Some(collation), Some(text)) = (value.kind.collation, value.collated_text())
            else {
                return Err(wrong_arguments("op ~~"));
            };
            let places: Vec<usize> = text
                .char_indices()
                .map(|(at, _)| at)
                .chain([text.len()])
                .collect();
            // The places up to which the pattern so far can match.
            let mut reached = vec![false; places.len()];
            reached[0] = true;
            let is_character = |token: &LikeToken| matches!(token, LikeToken::Character(_));
            for run in compile_like(pattern, Some('\\'))?
                .chunk_by(|a, b| is_character(a) && is_character(b))
            {
                let part: String = run
                    .iter()
                    .filter_map(|token| match token {
                        LikeToken::Character(c) => Some(*c),
                        _ => None,
                    })
                    .collect();
                let mut next = vec![false; places.len()];
                for from in (0..places.len()).filter(|from| reached[*from]) {
                    context.cancel.check()?;
                    match run[0] {
                        LikeToken::AnyString => {
                            next[from..].fill(true);
                            break;
                        }
                        LikeToken::AnyCharacter => next[from + 1..]
                            .iter_mut()
                            .take(1)
                            .for_each(|it| *it = true),
                        LikeToken::Character(_) => {
                            for (to, is_reached) in next.iter_mut().enumerate().skip(from) {
                                let piece = &text.as_bytes()[places[from]..places[to]];
                                *is_reached = *is_reached
                                    || collation.compare(piece, part.as_bytes()).is_eq();
                            }
                        }
                    }
                }
                reached = next;
            }
            Ok(Datum::Bool(reached.last() == Some(&true)))
        },
        ..super::define::constant("collated like(any, text) bool")
    }
}

enum LikeToken {
    AnyString,
    AnyCharacter,
    Character(char),
}

fn compile_like(pattern: &str, escape: Option<char>) -> Result<Vec<LikeToken>> {
    let mut tokens = Vec::with_capacity(pattern.len());
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        if Some(c) == escape {
            let literal = characters.next().ok_or_else(|| {
                Error::new(
                    SqlState::INVALID_ESCAPE_SEQUENCE,
                    "LIKE pattern must not end with escape character",
                )
            })?;
            tokens.push(LikeToken::Character(literal));
            continue;
        }
        match c {
            // A second % in a row adds nothing but work.
            '%' if matches!(tokens.last(), Some(LikeToken::AnyString)) => {}
            '%' => tokens.push(LikeToken::AnyString),
            '_' => tokens.push(LikeToken::AnyCharacter),
            c => tokens.push(LikeToken::Character(c)),
        }
    }
    Ok(tokens)
}

/// Steps of a match between two looks at the cancel token: about a tenth of a millisecond.
const CANCEL_CHECK_STEPS: u64 = 1 << 16;

/// Goes back to the last % only, so the time is at most length × tokens.
fn match_like(text: &str, tokens: &[LikeToken], cancel: &CancelToken) -> Result<bool> {
    let mut at = text.chars();
    let mut token = 0;
    let mut retry: Option<(usize, std::str::Chars<'_>)> = None;
    let mut steps = 0_u64;
    loop {
        steps += 1;
        if steps.is_multiple_of(CANCEL_CHECK_STEPS) {
            cancel.check()?;
        }
        match tokens.get(token) {
            Some(LikeToken::AnyString) => {
                token += 1;
                if token == tokens.len() {
                    return Ok(true);
                }
                retry = Some((token, at.clone()));
                continue;
            }
            Some(expected) => {
                let matched = match (expected, at.next()) {
                    (_, None) => return Ok(false),
                    (LikeToken::Character(want), Some(c)) => *want == c,
                    (_, Some(_)) => true,
                };
                if matched {
                    token += 1;
                    continue;
                }
            }
            None if at.as_str().is_empty() => return Ok(true),
            None => {}
        }
        match &mut retry {
            Some((from, rest)) => {
                if rest.next().is_none() {
                    return Ok(false);
                }
                token = *from;
                at = rest.clone();
            }
            None => return Ok(false),
        }
    }
}

fn like_operator(
    name: &'static str,
    args: &[Datum],
    matches: fn(&str, &str, Option<char>, &CancelToken) -> Result<bool>,
    negated: bool,
    cancel: &CancelToken,
) -> Result<Datum> {
    match args {
        [Datum::Text(text), Datum::Text(pattern)] => Ok(Datum::Bool(
            matches(text, pattern, Some('\\'), cancel)? != negated,
        )),
        [Datum::Bytea(bytes), Datum::Bytea(pattern)] => {
            let (text, pattern) = (as_characters(bytes), as_characters(pattern));
            Ok(Datum::Bool(
                matches(&text, &pattern, Some('\\'), cancel)? != negated,
            ))
        }
        _ => Err(wrong_arguments(name)),
    }
}

/// A character for each byte, for the patterns of `bytea`.
pub(super) fn as_characters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

pub(super) fn register(registry: &mut Registry) {
    let text = [SqlType::Text, SqlType::Text];
    for types in [&text, &[SqlType::Bytea, SqlType::Bytea]] {
        add(registry, "op ~~", types, SqlType::Bool, |ctx, args| {
            like_operator("op ~~", args, like, false, &ctx.cancel)
        });
        add(registry, "op !~~", types, SqlType::Bool, |ctx, args| {
            like_operator("op !~~", args, like, true, &ctx.cancel)
        });
    }
    add(registry, "op ~~*", &text, SqlType::Bool, |ctx, args| {
        like_operator("op ~~*", args, ilike, false, &ctx.cancel)
    });
    add(registry, "op !~~*", &text, SqlType::Bool, |ctx, args| {
        like_operator("op !~~*", args, ilike, true, &ctx.cancel)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn like_patterns() {
        let cancel = CancelToken::default();
        let like = |t: &str, p: &str, escape| like(t, p, escape, &cancel);
        let yes = |t: &str, p: &str| assert!(like(t, p, Some('\\')).unwrap(), "{t} LIKE {p}");
        let no = |t: &str, p: &str| assert!(!like(t, p, Some('\\')).unwrap(), "{t} NOT LIKE {p}");
        yes("", "");
        yes("", "%");
        no("", "_");
        no("a", "");
        yes("abc", "a%c");
        yes("abcabc", "%bc");
        yes("aXbXc", "a%b%c");
        no("aXbX", "a%b%c");
        yes("a%c", "a\\%c");
        no("abc", "a\\%c");
        yes("äö", "_ö");
        yes("mississippi", "%iss%pi");
        no("mississippi", "%iss_pi");
        assert!(like("abc", "abc\\", Some('\\')).is_err());
        assert!(ilike("ABC", "a%C", Some('\\'), &cancel).unwrap());
    }
}
