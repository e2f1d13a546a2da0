//! From a text to its lexemes.
//!
//! The tokens are those of PostgreSQL's default parser (manual, section 12.5) as far as one regular expression tells them. Each
//! token takes a position; a hyphenated word and a URL also give their parts.

use super::Config;
use super::config::Shape;
use crate::catalog::search::Token;
use regex::Regex;
use std::sync::LazyLock;
use types::Result;
use types::packed::tsvector::TsVector;

/// Longer words are not indexed, as in PostgreSQL.
const MAX_WORD_BYTES: usize = 2046;

static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let label = "[a-z0-9]+(?:[-_][a-z0-9]+)*";
    let host = format!(r"(?:{label}\.)+[a-z]{{2,}}(?-u:\b)(?::[0-9]+)?");
    let word = r"[0-9]*\p{Alphabetic}[\p{Alphabetic}\p{M}0-9]*";
    let kinds = [
        "(?<markup></?[a-z!][^<>]*>|&#?[a-z0-9]+;|[a-z]+://)",
        &format!(r"{label}(?:\.{label})*@{host}"),
        &format!("(?<host>{host})(?<path>/[!#-;=?-_a-z~]+)?"),
        // Versions, decimals and signed integers.
        r"[0-9]+(?:\.[0-9]+){2,}|[-+]?[0-9]+\.[0-9]+(?:e[-+]?[0-9]+)?|[-+][0-9]+",
        // Paths of files.
        r"(?:[a-z0-9]*/|[a-z][a-z0-9]*\.)[a-z0-9_][-a-z0-9_]*(?:[./][a-z0-9_][-a-z0-9_]*)*",
        &format!("(?<word>{word}(?:-{word})*)"),
        "[0-9]+",
    ];
    Regex::new(&kinds.join("|")).expect("the pattern is a constant")
});

/// The lexeme at each position; `None` for a stop word.
pub(super) fn lexemes(config: Config<'_>, text: &str) -> Result<Vec<Option<String>>> {
    let (text, mut at, mut all) = (text.to_lowercase(), 0, Vec::new());
    for done in 1.. {
        types::long_work::check(done)?;
        if let Some(word) = plain_word(&text, at) {
            at = word.end;
            all.extend(config.lexeme(&text[word], Shape::Word));
            continue;
        }
        let Some(token) = TOKEN.captures_at(&text, at) else {
            break;
        };
        at = token.get(0).map_or(text.len(), |whole| whole.end());
        let whole = &token[0];
        let mut add = |part: &str, shape| all.extend(config.lexeme(part, shape));
        let has = |name: &str| token.name(name).is_some();
        match whole {
            _ if whole.len() > MAX_WORD_BYTES => {}
            _ if has("markup") => add(whole, Shape::Markup),
            _ if has("word") && whole.contains('-') => {
                add(whole, Shape::Compound);
                whole.split('-').for_each(|part| add(part, Shape::Part));
            }
            _ if has("word") => add(whole, Shape::Word),
            _ if has("path") => {
                add(whole, Shape::Is(Token::Url));
                add(&token["host"], Shape::Is(Token::Host));
                add(&token["path"], Shape::Is(Token::UrlPath));
            }
            _ if has("host") => add(whole, Shape::Is(Token::Host)),
            _ => add(whole, Shape::Other),
        }
    }
    Ok(all)
}

/// The next token if it is a word of ASCII letters and digits that no other kind of token can begin with. Most are, and the regular
/// expression is slow to tell which kind a token is.
fn plain_word(text: &str, from: usize) -> Option<std::ops::Range<usize>> {
    let bytes = text.as_bytes();
    let is_gap = |byte: &u8| byte.is_ascii_whitespace() || b",;!?()\"'".contains(byte);
    let ends_word = |at: usize| match bytes.get(at) {
        Some(b'.') => bytes.get(at + 1).is_none_or(is_gap),
        other => other.is_none_or(is_gap),
    };
    let start = (from..bytes.len()).find(|at| !ends_word(*at))?;
    let length = bytes[start..]
        .iter()
        .take_while(|it| it.is_ascii_alphanumeric())
        .count();
    let is_plain = (1..=MAX_WORD_BYTES).contains(&length) && ends_word(start + length);
    is_plain.then_some(start..start + length)
}

/// The bytes of each word of a text, with the parts of a hyphenated one by themselves, and those of each tag.
pub(super) fn places(text: &str) -> (Vec<std::ops::Range<usize>>, Vec<std::ops::Range<usize>>) {
    let (mut words, mut tags) = (Vec::new(), Vec::new());
    for token in TOKEN.captures_iter(&text.to_ascii_lowercase()) {
        let bytes = token.get(0).map_or(0..0, |whole| whole.range());
        if token.name("word").is_some() {
            let mut at = bytes.start;
            for part in token[0].split('-') {
                words.push(at..at + part.len());
                at += part.len() + 1;
            }
        } else if token.name("markup").is_none() {
            words.push(bytes);
        } else if token[0].starts_with('<') {
            tags.push(bytes);
        }
    }
    (words, tags)
}

/// `to_tsvector`.
pub(in crate::functions) fn vector(config: Config<'_>, text: &str) -> Result<TsVector> {
    let mut vector = TsVector::default();
    for (lexeme, position) in lexemes(config, text)?.iter().zip(1..) {
        if let Some(lexeme) = lexeme {
            vector.add(lexeme, [(position, 0)]);
        }
    }
    Ok(vector)
}
