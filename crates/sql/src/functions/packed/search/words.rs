//! From a text to its lexemes.
//!
//! The tokens are those of PostgreSQL's default parser (manual, section 12.5) as far as one regular expression tells them. Each
//! token takes a position; a hyphenated word and a URL also give their parts.

use regex::Regex;
use rust_stemmers::{Algorithm, Stemmer};
use std::sync::LazyLock;
use types::packed::regconfig::SearchConfig;
use types::packed::tsvector::TsVector;
use types::{Jsonb, Result};

/// Longer words are not indexed, as in PostgreSQL.
const MAX_WORD_BYTES: usize = 2046;

/// The English stop words of the Snowball project.
const STOP_WORDS: &str = "a about above after again against all am an and any are as at be because been before being \
    below between both but by can did do does doing don down during each few for from further had has have having he her \
    here hers herself him himself his how i if in into is it its itself just me more most my myself no nor not now of off \
    on once only or other our ours ourselves out over own s same she should so some such t than that the their theirs \
    them themselves then there these they this those through to too under until up very was we were what when where \
    which while who whom why will with you your yours yourself yourselves";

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
    static STOP: LazyLock<Vec<&str>> = LazyLock::new(|| STOP_WORDS.split(' ').collect());
    let stemmer = Stemmer::create(Algorithm::English);
    let of_word = |word: &str| match config == SearchConfig::Simple
        || word.contains(|c: char| c.is_ascii_digit())
    {
        true => Some(word.to_string()),
        false => STOP
            .binary_search(&word)
            .is_err()
            .then(|| stemmer.stem(word).into_owned()),
    };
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

/// `to_tsvector` of the strings among a document's values. A position is left free between two, so that no phrase spans them.
pub(super) fn of_strings(config: SearchConfig, document: &Jsonb) -> Result<TsVector> {
    let (mut vector, mut position, mut left) = (TsVector::default(), 0, vec![document]);
    while let Some(value) = left.pop() {
        match value {
            Jsonb::Array(items) => left.extend(items.iter().rev()),
            Jsonb::Object(members) => left.extend(members.iter().rev().map(|(_, value)| value)),
            Jsonb::String(text) => {
                let words = lexemes(config, text)?;
                for lexeme in &words {
                    position += 1;
                    if let Some(lexeme) = lexeme {
                        vector.add(lexeme, [(position, 0)]);
                    }
                }
                if words.iter().any(Option::is_some) {
                    position += 1;
                }
            }
            _ => {}
        }
    }
    Ok(vector)
}
