//! Operator classes: which terms a value has, and what an operator asks of them.

use super::query::{Builder, Query};
use super::{json, jsonpath, trigrams};
use crate::catalog::descriptor::{Index, Table};
use crate::catalog::locale::is_bytewise;
use crate::context::StatementContext;
use types::packed::Value;
use types::packed::hstore::{HSTORE, Hstore};
use types::packed::jsonpath::JsonPath;
use types::packed::query_int::{QueryInt, Step};
use types::packed::tsquery::{Joint, TsQuery};
use types::packed::tsvector::TSVECTOR;
use types::{Array, Datum, Error, Result, SqlType, key};

/// The term of an array that has nothing but NULLs, or nothing at all.
const NO_ELEMENTS: &[u8] = &[];

/// A longer `query_int` reads the table: a search recurses as deep as its query nests.
const MAX_QUERY_INT_STEPS: usize = 512;

/// Is shown each term of a value.
pub(super) type Show<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// What a column of an inverted index is searched for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// `jsonb_ops`: the terms of the next one, and the keys at the top.
    Json,
    /// `jsonb_path_ops`.
    JsonPaths,
    Array,
    Lexemes,
    Trigrams,
    Hstore,
}

/// With the indexed value on its left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Contains,
    IsContained,
    Overlaps,
    Equals,
    HasKey,
    HasAnyKey,
    HasAllKeys,
    Matches,
    HasItem,
    Like,
    LikeInAnyCase,
    IsSimilar,
    HasSimilarWord,
    HasSimilarWholeWord,
}

impl Operator {
    /// That of a function of the registry. `is_left`: the indexed value is its first argument.
    pub fn named(function: &str, is_left: bool) -> Option<Operator> {
        Some(match (function.strip_prefix("op ")?, is_left) {
            ("@>", true) | ("<@", false) => Operator::Contains,
            ("<@", true) | ("@>", false) => Operator::IsContained,
            ("=", _) => Operator::Equals,
            ("&&", _) => Operator::Overlaps,
            ("?", true) => Operator::HasKey,
            ("?|", true) => Operator::HasAnyKey,
            ("?&", true) => Operator::HasAllKeys,
            ("@?", true) => Operator::HasItem,
            ("@@", _) => Operator::Matches,
            ("~~", true) => Operator::Like,
            ("~~*", true) => Operator::LikeInAnyCase,
            ("%", _) => Operator::IsSimilar,
            ("%>", true) | ("<%", false) => Operator::HasSimilarWord,
            ("%>>", true) | ("<<%", false) => Operator::HasSimilarWholeWord,
            _ => return None,
        })
    }
}

impl Class {
    /// `name`: the operator class, unless it is the type's default. `None`: values have no terms.
    pub fn of(method: &str, name: Option<&str>, sql_type: &SqlType) -> Option<Class> {
        if !matches!(method, "gin" | "gist") {
            return None;
        }
        Some(match (sql_type, name) {
            (SqlType::Jsonb, Some("jsonb_path_ops")) => Class::JsonPaths,
            (SqlType::Jsonb, _) => Class::Json,
            (SqlType::Array(_), Some("gist__ltree_ops")) => return None,
            (SqlType::Array(_), _) => Class::Array,
            (_, Some("gin_trgm_ops" | "gist_trgm_ops")) if is_bytewise(sql_type) => Class::Trigrams,
            _ if TSVECTOR.is(sql_type) => Class::Lexemes,
            _ if HSTORE.is(sql_type) => Class::Hstore,
            _ => return None,
        })
    }

    /// For each column of an index.
    pub fn of_columns(table: &Table, index: &Index) -> Vec<Option<Class>> {
        let columns = index.columns.iter().enumerate();
        let classes = columns.map(|(at, column)| {
            let sql_type = column.sql_type(table);
            let name = index.tuning.classes.get(&at);
            Class::of(&index.method, name.map(String::as_str), sql_type)
        });
        classes.collect()
    }

    pub fn serves(self, operator: Operator) -> bool {
        use Operator::*;
        match self {
            Class::Json => Class::JsonPaths.serves(operator) || Class::Hstore.serves(operator),
            Class::JsonPaths => matches!(operator, Contains | Matches | HasItem),
            Class::Hstore => matches!(operator, Contains | HasKey | HasAnyKey | HasAllKeys),
            Class::Array => matches!(
                operator,
                Contains | IsContained | Overlaps | Equals | Matches
            ),
            Class::Lexemes => operator == Matches,
            Class::Trigrams => matches!(
                operator,
                Equals | Like | LikeInAnyCase | IsSimilar | HasSimilarWord | HasSimilarWholeWord
            ),
        }
    }

    /// NULL has none.
    pub(super) fn terms(self, value: &Datum, show: Show<'_>) -> Result<()> {
        match (self, value) {
            (_, Datum::Null) => Ok(()),
            (Class::Json, Datum::Jsonb(document)) => {
                json::keys(document, &mut |key| show(&key_term(key)))?;
                json::terms(document, show)
            }
            (Class::JsonPaths, Datum::Jsonb(document)) => json::terms(document, show),
            (Class::Array, Datum::Array(array)) => {
                match array.elements.iter().all(Datum::is_null) {
                    true => show(NO_ELEMENTS),
                    false => elements(array).try_for_each(|term| show(&term)),
                }
            }
            (Class::Lexemes, Datum::Packed(vector)) => lexemes(&vector.bytes, show),
            (Class::Trigrams, _) => trigrams::terms(value.as_str().unwrap_or_default(), show),
            (Class::Hstore, _) => Hstore::unpack(value)?
                .0
                .iter()
                .try_for_each(|(key, value)| {
                    show(&key_term(key))?;
                    show(&pair_term(key, value.as_deref()))
                }),
            _ => Err(Error::internal(format!(
                "a value that is not of class {self:?}"
            ))),
        }
    }

    /// What the terms of a value meet for which the operator holds. The argument is not NULL.
    pub(super) fn query(
        self,
        operator: Operator,
        argument: &Datum,
        builder: &mut Builder,
        ctx: &StatementContext,
    ) -> Result<Query> {
        Ok(match (self, operator, argument) {
            (_, Operator::HasKey, Datum::Text(key)) => builder.term(&key_term(key)),
            (_, Operator::HasAnyKey | Operator::HasAllKeys, Datum::Array(keys)) => {
                let keys = keys.elements.iter().filter_map(Datum::as_str);
                let terms = keys.map(|key| builder.term(&key_term(key))).collect();
                match operator {
                    Operator::HasAnyKey => builder.any(terms),
                    _ => builder.all(terms),
                }
            }
            (Class::Json | Class::JsonPaths, Operator::Contains, Datum::Jsonb(part)) => {
                json::containing(part, builder)?
            }
            (Class::Json | Class::JsonPaths, Operator::Matches | Operator::HasItem, _) => {
                jsonpath::query(operator, &JsonPath::unpack(argument)?, builder)
            }
            (Class::Array, _, Datum::Array(array)) => of_array(operator, array, builder),
            (Class::Array, Operator::Matches, _) => {
                satisfying(&QueryInt::unpack(argument)?, builder)
            }
            (Class::Lexemes, _, _) => matching(&TsQuery::unpack(argument)?, builder),
            (Class::Trigrams, _, _) => {
                let text = argument.as_str().unwrap_or_default();
                trigrams::query(operator, text, builder, ctx)
            }
            (Class::Hstore, Operator::Contains, _) => {
                let pairs = Hstore::unpack(argument)?.0.into_iter();
                let terms =
                    pairs.map(|(key, value)| builder.term(&pair_term(&key, value.as_deref())));
                let terms = terms.collect();
                builder.all(terms)
            }
            _ => builder.unknown(),
        })
    }
}

fn key_term(key: &str) -> Vec<u8> {
    [b"k", key.as_bytes()].concat()
}

/// No text has a zero byte.
fn pair_term(key: &str, value: Option<&str>) -> Vec<u8> {
    match value {
        Some(value) => [b"v", key.as_bytes(), b"\0", value.as_bytes()].concat(),
        None => [b"n", key.as_bytes()].concat(),
    }
}

/// The terms of the elements that are not NULL.
fn elements(array: &Array) -> impl Iterator<Item = Vec<u8>> {
    let elements = array.elements.iter().filter(|element| !element.is_null());
    elements.map(element_term)
}

fn element_term(element: &Datum) -> Vec<u8> {
    let mut term = Vec::new();
    // Integers are equal whatever their widths.
    let wide = element.as_i64().map(Datum::Int8);
    key::encode(&mut term, wide.as_ref().unwrap_or(element), false, false);
    term
}

fn satisfying(query: &QueryInt, builder: &mut Builder) -> Query {
    if query.steps() > MAX_QUERY_INT_STEPS {
        return builder.unknown();
    }
    query.fold(|step| match step {
        Step::Has(number) => builder.term(&element_term(&Datum::Int4(number))),
        Step::Not(_) => builder.unknown(),
        Step::And(one, other) => builder.all(vec![one, other]),
        Step::Or(one, other) => builder.any(vec![one, other]),
    })
}

fn of_array(operator: Operator, array: &Array, builder: &mut Builder) -> Query {
    let mut terms: Vec<Query> = elements(array).map(|term| builder.term(&term)).collect();
    builder.is_exact &= matches!(operator, Operator::Contains | Operator::Overlaps);
    match operator {
        Operator::Contains if terms.len() < array.elements.len() => Query::NOTHING,
        Operator::Equals if terms.is_empty() => builder.term(NO_ELEMENTS),
        Operator::Contains | Operator::Equals => builder.all(terms),
        Operator::IsContained => {
            terms.push(builder.term(NO_ELEMENTS));
            builder.any(terms)
        }
        _ => builder.any(terms),
    }
}

/// Those of a packed `tsvector`: a count, then each lexeme with a zero byte, a count of positions, and these.
fn lexemes(vector: &[u8], show: Show<'_>) -> Result<()> {
    fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let end = memchr::memchr(0, bytes)?;
        let (count, rest) = bytes[end + 1..].split_first_chunk::<2>()?;
        let positions = usize::from(u16::from_be_bytes(*count)) * size_of::<u16>();
        Some((&bytes[..end], rest.get(positions..)?))
    }
    let mut left = vector.get(size_of::<i32>()..).unwrap_or_default();
    while !left.is_empty() {
        let (lexeme, rest) = split(left).ok_or_else(|| Error::corrupt("malformed tsvector"))?;
        show(lexeme)?;
        left = rest;
    }
    Ok(())
}

/// Terms have neither positions nor weights.
fn matching(query: &TsQuery, builder: &mut Builder) -> Query {
    match query {
        TsQuery::Empty => Query::NOTHING,
        TsQuery::Not(_) => builder.unknown(),
        TsQuery::Term(term) => {
            builder.is_exact &= term.weights == 0;
            match term.prefix {
                true => builder.prefix(term.lexeme.as_bytes()),
                false => builder.term(term.lexeme.as_bytes()),
            }
        }
        TsQuery::Pair(left, joint, right) => {
            builder.is_exact &= !matches!(joint, Joint::Phrase(_));
            let parts = vec![matching(left, builder), matching(right, builder)];
            match joint {
                Joint::Or => builder.any(parts),
                Joint::And | Joint::Phrase(_) => builder.all(parts),
            }
        }
    }
}
