//! From a text to its lexemes.
//!
//! The tokens are those of PostgreSQL's default parser (manual, section 12.5) as far as one regular expression tells them. Each
//! token takes a position; a hyphenated word and a URL also give their parts.

use regex::Regex;
use std::sync::LazyLock;
use types::Result;
use types::packed::regconfig::SearchConfig;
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
pub(super) fn lexemes(config: SearchConfig, text: &str) -> Result<Vec<Option<String>>> {
    let of_word = |word: &str| super::languages::lexeme(config, word);
    let mut all = Vec::new();
    for (done, token) in TOKEN.captures_iter(&text.to_lowercase()).enumerate() {
        types::long_work::check(done)?;
        let whole = &token[0];
        if token.name("markup").is_some() || whole.len() > MAX_WORD_BYTES {
            continue;
        }
        if token.name("word").is_some() {
            all.extend(whole.contains('-').then(|| of_word(whole)));
            all.extend(whole.split('-').map(of_word));
        } else if token.name("path").is_some() {
            all.extend([whole, &token["host"], &token["path"]].map(|part| Some(part.to_string())));
        } else {
            all.push(Some(whole.to_string()));
        }
    }
    Ok(all)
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
pub(in crate::functions) fn vector(config: SearchConfig, text: &str) -> Result<TsVector> {
    let mut vector = TsVector::default();
    for (lexeme, position) in lexemes(config, text)?.iter().zip(1..) {
        if let Some(lexeme) = lexeme {
            vector.add(lexeme, [(position, 0)]);
        }
    }
    Ok(vector)
}
