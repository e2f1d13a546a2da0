//! From a text to its lexemes.
//!
//! Each token ([`super::tokens`]) that the configuration has a dictionary for takes a position; a hyphenated word and a URL also give
//! their parts.

use super::Config;
use super::tokens::Tokens;
use crate::catalog::search::Token;
use std::borrow::Cow;
use std::ops::Range;
use types::Result;
use types::packed::tsvector::TsVector;

/// Longer words are not indexed, as in PostgreSQL.
const MAX_WORD_BYTES: usize = 2046;

/// The lexeme at each position; `None` for a stop word.
pub(super) fn lexemes(config: Config<'_>, text: &str) -> Result<Vec<Option<String>>> {
    let mut all = Vec::new();
    for ((token, bytes), done) in Tokens::new(text).zip(1..) {
        types::long_work::check(done)?;
        all.extend(lexeme(config, token, &text[bytes]));
    }
    Ok(all)
}

/// As [`Config::lexeme`], of a token as it is written.
pub(super) fn lexeme(config: Config<'_>, token: Token, written: &str) -> Option<Option<String>> {
    if token == Token::Blank || written.len() > MAX_WORD_BYTES {
        return None;
    }
    let may_change = |byte: u8| byte.is_ascii_uppercase() || !byte.is_ascii();
    let word = match written.bytes().any(may_change) {
        true => Cow::Owned(written.to_lowercase()),
        false => Cow::Borrowed(written),
    };
    // A few letters are longer in lower case.
    match word.len() > MAX_WORD_BYTES {
        true => None,
        false => config.lexeme(token, &word),
    }
}

/// Where things stand in a text.
#[derive(Default)]
pub(super) struct Places {
    /// Of a hyphenated word and of a URL only the parts.
    pub words: Vec<(Token, Range<usize>)>,
    pub tags: Vec<Range<usize>>,
}

pub(super) fn places(text: &str) -> Result<Places> {
    use Token as T;
    let mut places = Places::default();
    for ((token, bytes), done) in Tokens::new(text).zip(1..) {
        types::long_work::check(done)?;
        match token {
            T::Tag => places.tags.push(bytes),
            T::Blank | T::Protocol | T::Entity => {}
            T::Url | T::AsciiCompound | T::Compound | T::NumberedCompound => {}
            _ => places.words.push((token, bytes)),
        }
    }
    Ok(places)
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
