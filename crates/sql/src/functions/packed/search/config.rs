//! What a configuration makes of a token. Those of users ask their dictionaries in turn ([`crate::catalog::search`]).

use super::languages;
use crate::catalog::Catalog;
use crate::catalog::search::{Dictionary, Mapping, Token};
use crate::context::StatementContext;
use crate::functions::extensions::unaccent::unaccent;
use crate::functions::typed::Argument;
use std::borrow::Cow;
use types::packed::regconfig::{ConfigId, SearchConfig};
use types::{Datum, Error, Result, SqlState};

#[derive(Clone, Copy)]
pub(in crate::functions) enum Config<'c> {
    BuiltIn(SearchConfig),
    Own(&'c Mapping, &'c Catalog),
}

/// What the parser has found, as far as a built-in configuration asks.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Word,
    /// Words with hyphens between them, and one of those.
    Compound,
    Part,
    Markup,
    Is(Token),
    /// A number, an address of e-mail or the path of a file.
    Other,
}

impl<'c> Config<'c> {
    pub fn of(context: &'c StatementContext, ConfigId(oid): ConfigId) -> Result<Self> {
        let own = || Some(Config::Own(context.catalog.mapping(oid)?, &context.catalog));
        SearchConfig::by_oid(oid)
            .map(Config::BuiltIn)
            .or_else(own)
            .ok_or_else(|| {
                let message = format!("text search configuration with OID {oid} does not exist");
                Error::new(SqlState::UNDEFINED_OBJECT, message)
            })
    }

    pub fn named(context: &'c StatementContext, name: &str) -> Result<Self> {
        let oid = context.catalog.resolve_config(&context.settings, name)?;
        Config::of(context, ConfigId(oid))
    }

    /// The one that the first argument is.
    pub fn first(context: &'c StatementContext, args: &[Datum]) -> Result<Self> {
        Config::of(context, ConfigId::read(args, 0)?)
    }

    /// `None` for a token in lower case that takes no position, else its lexeme unless it is a stop word.
    pub(super) fn lexeme(self, token: &str, shape: Shape) -> Option<Option<String>> {
        let (mapping, catalog) = match (self, shape) {
            (Config::Own(mapping, catalog), _) => (mapping, catalog),
            (Config::BuiltIn(config), Shape::Word | Shape::Compound | Shape::Part) => {
                return Some(languages::lexeme(config, token));
            }
            (_, Shape::Markup) => return None,
            _ => return Some(Some(token.into())),
        };
        let mut word = Cow::Borrowed(token);
        for oid in mapping.get(&(type_of(token, shape) as u8))? {
            match catalog.dictionary(*oid) {
                Some(dictionary) => match answer(dictionary, &word) {
                    None => {}
                    known => return known,
                },
                None => word = Cow::Owned(unaccent(&word).to_lowercase()),
            }
        }
        None
    }
}

/// `ts_lexize`: the word's lexemes, or `None` if the dictionary does not know it.
pub(super) fn lexize(
    catalog: &Catalog,
    oid: u32,
    word: &str,
) -> Result<Option<Vec<Option<String>>>> {
    let found = match (catalog.dictionary(oid), catalog.extension(oid)) {
        (Some(dictionary), _) => answer(dictionary, &word.to_lowercase()),
        (None, Some(_)) => Some(unaccent(word)).filter(|it| it != word).map(Some),
        (None, None) => {
            let message = format!("text search dictionary with OID {oid} does not exist");
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        }
    };
    Ok(found.map(|lexeme| lexeme.into_iter().map(Some).collect()))
}

/// As [`Config::lexeme`].
fn answer(dictionary: Dictionary, word: &str) -> Option<Option<String>> {
    let stop_words = dictionary.stop_words.and_then(SearchConfig::by_oid);
    if word.is_empty() || stop_words.is_some_and(|it| languages::is_stop_word(it, word)) {
        return Some(None);
    }
    let language = dictionary.stemmer.and_then(SearchConfig::by_oid);
    let lexeme = || {
        Some(languages::stemmed(
            language.unwrap_or(SearchConfig::Simple),
            word,
        ))
    };
    dictionary.accepts.then(lexeme)
}

fn type_of(token: &str, shape: Shape) -> Token {
    use Token as T;
    let is_digit = |it: char| it.is_ascii_digit();
    let by_letters = |numbered, ascii, other| match token.contains(is_digit) {
        true => numbered,
        false if token.is_ascii() => ascii,
        false => other,
    };
    let unsigned = token.trim_start_matches(['+', '-']);
    let is_number = unsigned.starts_with(is_digit)
        && unsigned
            .chars()
            .all(|it| is_digit(it) || ".e+-".contains(it));
    match shape {
        Shape::Is(known) => known,
        _ if token.chars().all(is_digit) => T::Unsigned,
        Shape::Word => by_letters(T::NumberedWord, T::AsciiWord, T::Word),
        Shape::Compound => by_letters(T::NumberedCompound, T::AsciiCompound, T::Compound),
        Shape::Part => by_letters(T::NumberedPart, T::AsciiPart, T::Part),
        Shape::Markup if token.starts_with('<') => T::Tag,
        Shape::Markup if token.starts_with('&') => T::Entity,
        Shape::Markup => T::Protocol,
        Shape::Other if token.contains('@') => T::Email,
        Shape::Other if !is_number => T::File,
        Shape::Other if token.contains('e') => T::Scientific,
        Shape::Other => match token.matches('.').count() {
            0 => T::Signed,
            1 => T::Decimal,
            _ => T::Version,
        },
    }
}
