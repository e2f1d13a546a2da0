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
    pub(super) fn lexeme(self, token: Token, word: &str) -> Option<Option<String>> {
        use Token as T;
        let (mapping, catalog) = match (self, token) {
            (Config::Own(mapping, catalog), _) => (mapping, catalog),
            (
                Config::BuiltIn(config),
                T::AsciiWord | T::AsciiPart | T::AsciiCompound | T::Word | T::Part | T::Compound,
            ) => return Some(languages::lexeme(config, word)),
            (_, T::Blank | T::Tag | T::Protocol | T::Entity) => return None,
            _ => return Some(Some(word.into())),
        };
        let mut word = Cow::Borrowed(word);
        for oid in mapping.get(&(token as u8))? {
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
