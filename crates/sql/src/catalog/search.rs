//! Configurations and dictionaries of text search (PostgreSQL's manual, sections 12.6 and 12.7).
//!
//! A configuration maps each type of token to dictionaries, which are asked in turn. Each built-in configuration has a
//! dictionary of its own; that of the extension `unaccent` has the extension's object id. What users make is a [`Lesser`] object.

use super::Catalog;
use super::descriptor::ObjectId;
use super::lesser::{Definition, Lesser, LesserKind};
use crate::context::ExprSettings;
use crate::pg_catalog::names::split_qualified;
use crate::query::type_names::kept_id;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use types::packed::regconfig::SearchConfig;
use types::{Error, Result, SqlState};

pub const UNACCENT: &str = "unaccent";
const SIMPLE_DICTIONARY_OID: ObjectId = 3765;

/// From the number of a [`Token`] to dictionaries.
pub type Mapping = BTreeMap<u8, Vec<ObjectId>>;

macro_rules! tokens {
    ($($token:ident $number:literal $alias:literal $description:literal,)*) => {
        /// The types of tokens of PostgreSQL's default parser, with their numbers.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Token {
            $($token = $number),*
        }

        /// Each with its name and its description.
        pub const TOKENS: &[(Token, &str, &str)] = &[$((Token::$token, $alias, $description)),*];
    };
}

tokens! {
    AsciiWord 1 "asciiword" "Word, all ASCII",
    Word 2 "word" "Word, all letters",
    NumberedWord 3 "numword" "Word, letters and digits",
    Email 4 "email" "Email address",
    Url 5 "url" "URL",
    Host 6 "host" "Host",
    Scientific 7 "sfloat" "Scientific notation",
    Version 8 "version" "Version number",
    NumberedPart 9 "hword_numpart" "Hyphenated word part, letters and digits",
    Part 10 "hword_part" "Hyphenated word part, all letters",
    AsciiPart 11 "hword_asciipart" "Hyphenated word part, all ASCII",
    Blank 12 "blank" "Space symbols",
    Tag 13 "tag" "XML tag",
    Protocol 14 "protocol" "Protocol head",
    NumberedCompound 15 "numhword" "Hyphenated word, letters and digits",
    AsciiCompound 16 "asciihword" "Hyphenated word, all ASCII",
    Compound 17 "hword" "Hyphenated word, all letters",
    UrlPath 18 "url_path" "URL path",
    File 19 "file" "File or path name",
    Decimal 20 "float" "Decimal notation",
    Signed 21 "int" "Signed integer",
    Unsigned 22 "uint" "Unsigned integer",
    Entity 23 "entity" "XML entity",
}

/// One of the templates `simple` and `snowball`. Languages are the object ids of their built-in configurations.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Dictionary {
    /// `None`: the template is `simple`.
    pub stemmer: Option<u32>,
    pub stop_words: Option<u32>,
    /// `false`: what is no stop word goes on to the next dictionary.
    pub accepts: bool,
}

impl Dictionary {
    /// That of a built-in configuration.
    pub fn of(config: SearchConfig) -> Dictionary {
        let language = (config != SearchConfig::Simple).then_some(config as u32);
        Dictionary {
            stemmer: language,
            stop_words: language.filter(|_| crate::functions::has_stop_words(config)),
            accepts: true,
        }
    }
}

/// The object id of a built-in configuration's dictionary.
pub fn dictionary_oid(config: SearchConfig) -> ObjectId {
    match config {
        SearchConfig::Simple => SIMPLE_DICTIONARY_OID,
        language => language as u32 - 1,
    }
}

pub fn dictionary_name(config: SearchConfig) -> String {
    match config {
        SearchConfig::Simple => config.name().into(),
        language => format!("{}_stem", language.name()),
    }
}

/// The built-in configuration whose dictionary this is.
pub fn config_of_dictionary(oid: ObjectId) -> Option<SearchConfig> {
    let mut all = SearchConfig::ALL.iter().copied();
    all.find(|own| dictionary_oid(*own) == oid)
}

fn built_in_dictionary(name: &str) -> Option<ObjectId> {
    let mut all = SearchConfig::ALL.iter().copied();
    all.find(|own| dictionary_name(*own) == name)
        .map(dictionary_oid)
}

pub fn built_in_mapping(config: SearchConfig) -> Mapping {
    use Token as T;
    let mapped = TOKENS.iter().filter_map(|(token, ..)| {
        let language = match token {
            T::Blank | T::Tag | T::Protocol | T::Entity => return None,
            T::AsciiWord | T::AsciiPart | T::AsciiCompound if config == SearchConfig::Russian => {
                SearchConfig::English
            }
            T::AsciiWord | T::AsciiPart | T::AsciiCompound | T::Word | T::Part | T::Compound => {
                config
            }
            _ => SearchConfig::Simple,
        };
        Some((*token as u8, vec![dictionary_oid(language)]))
    });
    mapped.collect()
}

impl Lesser {
    /// Whether something in `pg_catalog` has its name.
    pub(super) fn is_hidden_by_built_in(&self) -> bool {
        match self.kind() {
            LesserKind::Configuration => SearchConfig::ALL.iter().any(|it| it.name() == self.name),
            LesserKind::Dictionary => built_in_dictionary(&self.name).is_some(),
            _ => false,
        }
    }
}

impl Catalog {
    /// The object id of the configuration that a string names; 42704 if there is none.
    pub fn resolve_config(&self, settings: &ExprSettings, text: &str) -> Result<ObjectId> {
        let (schema, name) = split_qualified(text)?;
        let schema = schema.as_deref();
        let is_in_catalog = matches!(schema, None | Some("pg_catalog"));
        let mut built_in = SearchConfig::ALL
            .iter()
            .filter(|it| is_in_catalog && it.name() == name);
        let found = built_in.next().map(|own| *own as u32);
        let found =
            found.or_else(|| self.named_by(settings, LesserKind::Configuration, schema, &name));
        found.map_or_else(|| SearchConfig::named(text).map(|own| own as u32), Ok)
    }

    /// The same for a dictionary.
    pub fn resolve_dictionary(&self, settings: &ExprSettings, text: &str) -> Result<ObjectId> {
        let (schema, name) = split_qualified(text)?;
        let schema = schema.as_deref();
        let built_in =
            built_in_dictionary(&name).filter(|_| matches!(schema, None | Some("pg_catalog")));
        let of_extension = || {
            let database = self.database_by_name(&settings.database)?.oid;
            let own = self.extension_by_name(database, UNACCENT)?;
            let is_meant = name == UNACCENT && self.reaches(own, &settings.search_path, schema);
            (is_meant || kept_id(&name) == Some(own.oid)).then_some(own.oid)
        };
        built_in
            .or_else(|| self.named_by(settings, LesserKind::Dictionary, schema, &name))
            .or_else(of_extension)
            .ok_or_else(|| {
                let message = format!("text search dictionary \"{text}\" does not exist");
                Error::new(SqlState::UNDEFINED_OBJECT, message)
            })
    }

    fn named_by(
        &self,
        settings: &ExprSettings,
        kind: LesserKind,
        schema: Option<&str>,
        name: &str,
    ) -> Option<ObjectId> {
        let database = self.database_by_name(&settings.database)?.oid;
        if let Some(oid) = kept_id(name) {
            let mut all = self.lesser_objects(database).iter();
            return all
                .any(|it| it.oid == oid && it.kind() == kind)
                .then_some(oid);
        }
        let found = self.resolve_lesser(database, &settings.search_path, kind, (schema, name));
        Some(found.first()?.oid)
    }

    /// Of a configuration that a user made.
    pub fn mapping(&self, oid: ObjectId) -> Option<&Mapping> {
        match &self.lesser(oid)?.definition {
            Definition::Configuration { mapping } => Some(mapping),
            _ => None,
        }
    }

    /// `None` for that of `unaccent`, too.
    pub fn dictionary(&self, oid: ObjectId) -> Option<Dictionary> {
        if let Some(config) = config_of_dictionary(oid) {
            return Some(Dictionary::of(config));
        }
        match self.lesser(oid)?.definition {
            Definition::Dictionary(own) => Some(own),
            _ => None,
        }
    }

    /// What `regdictionary` shows.
    pub fn shown_dictionary(&self, search_path: &[String], oid: ObjectId) -> Option<String> {
        config_of_dictionary(oid)
            .map(dictionary_name)
            .or_else(|| Some(self.lesser_name(search_path, self.lesser(oid)?)))
            .or_else(|| Some(self.member_name(self.extension(oid)?, search_path, UNACCENT)))
    }
}
