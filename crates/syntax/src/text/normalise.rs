//! Literals lifted out of statement text, so that `… WHERE id = 7` and `… WHERE id = 8` share a plan.
//!
//! A literal becomes a parameter only where a parameter means the same: not in ORDER BY, GROUP BY or DISTINCT ON
//! (where `1` is an ordinal) nor where it may repeat one of their expressions, not as a type modifier (`numeric(10,2)`), not in `DATE '…'`, not after
//! LIMIT or OFFSET. Those stay in the text and so in the cache key. Statements other than
//! SELECT, INSERT, UPDATE, DELETE, WITH and EXPLAIN of those, and such with parameters of their own or grouping sets, are left as they are.

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, Token, TokenKind, tokens};
use crate::literals;
use std::collections::BTreeSet;
use types::{Datum, Numeric, Result, SqlType};

/// A lifted literal.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// A number, with PostgreSQL's type for it: int4, int8 or numeric.
    Number(Datum, SqlType),
    /// A string, of unknown type until the plan decides.
    Text(String),
}

/// Statement text with `$n` for each literal.
#[derive(Debug, PartialEq)]
pub struct Normalised {
    /// Cache key: white space and comments folded, literals marked with their kind.
    pub key: String,
    pub literals: Vec<Literal>,
    /// Of EXPLAIN: where its statement begins in the text, and in the key.
    pub explained_from: Option<(usize, usize)>,
}

/// More literals than this are not lifted: long multi-row INSERTs are parsed as they are.
const MAX_LITERALS: usize = 256;

/// What follows the parameter of a lifted int4, int8, numeric and string. They also keep the key apart from the text of a client's
/// statement with parameters, which are not read quite as literals are.
pub(super) const MARKS: [&str; 4] = ["/*i4*/", "/*i8*/", "/*n*/", STRING_MARK];
const STRING_MARK: &str = "/*s*/";

/// `None` when nothing may be lifted from this text (or it holds several statements, or is broken).
pub fn normalise(sql: &str) -> Result<Option<Normalised>> {
    let (mut tokens, broken) = tokens(sql)?;
    tokens.pop();
    while tokens
        .last()
        .is_some_and(|t| t.kind == TokenKind::Symbol(Symbol::Semicolon))
    {
        tokens.pop();
    }
    let verbs = [K::Select, K::Insert, K::Update, K::Delete, K::With].map(TokenKind::Keyword);
    let verb = explain_tokens(&tokens);
    if broken.is_some() || !tokens.get(verb).is_some_and(|it| verbs.contains(&it.kind)) {
        return Ok(None);
    }
    let Some(keyed) = literals_of_keys(&tokens, sql) else {
        return Ok(None);
    };
    let mut explained_from = None;
    let mut key = String::with_capacity(sql.len() + 16);
    let mut literals = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let word = token.text(sql);
        let before = index.checked_sub(1).map(|i| tokens[i]);
        let liftable =
            || index > verb && !keyed.has(index, word) && may_be_parameter(&tokens, index);
        if before.is_some_and(|b| b.end() != token.start()) {
            key.push(' ');
        }
        if verb > 0 && index == verb {
            explained_from = Some((token.start(), key.len()));
        }
        match token.kind {
            TokenKind::Symbol(Symbol::Semicolon | Symbol::Foreign)
            | TokenKind::Parameter
            | TokenKind::EscapeString
            | TokenKind::UnicodeString
            | TokenKind::BitString
            | TokenKind::HexString
            | TokenKind::NationalString
            | TokenKind::DollarString => return Ok(None),
            // Literals that follow one another are the parser's.
            TokenKind::String if before.is_some_and(|b| b.kind == TokenKind::String) => {
                return Ok(None);
            }
            TokenKind::Integer | TokenKind::Decimal if liftable() => match number(word) {
                Some((value, sql_type, mark)) => {
                    literals.push(Literal::Number(value, sql_type));
                    push_parameter(&mut key, literals.len(), mark);
                }
                None => key.push_str(word),
            },
            TokenKind::String if liftable() => {
                let text = literals::text_of(*token, sql)?.unwrap_or_default();
                literals.push(Literal::Text(text.into_owned()));
                push_parameter(&mut key, literals.len(), STRING_MARK);
            }
            _ => key.push_str(word),
        }
        if literals.len() > MAX_LITERALS {
            return Ok(None);
        }
    }
    Ok(Some(Normalised {
        key,
        literals,
        explained_from,
    }))
}

/// How many of the first tokens are EXPLAIN and its options.
fn explain_tokens(tokens: &[Token]) -> usize {
    let mut kinds = tokens.iter().map(|it| it.kind).peekable();
    if kinds.next() != Some(TokenKind::Keyword(K::Explain)) {
        return 0;
    }
    if kinds.peek() == Some(&TokenKind::Symbol(Symbol::LeftParen)) {
        return 2 + kinds
            .take_while(|it| *it != TokenKind::Symbol(Symbol::RightParen))
            .count();
    }
    let options = [K::Analyze, K::Analyse, K::Verbose].map(TokenKind::Keyword);
    1 + kinds.take_while(|it| options.contains(it)).count()
}

/// Comments are white space to the parser, so the type mark may ride in one.
fn push_parameter(key: &mut String, number: usize, mark: &str) {
    key.push('$');
    key.push_str(&number.to_string());
    key.push_str(mark);
}

/// Reserved words that end ORDER BY and its like, outside of parentheses.
const ENDS_BY: &[K] = &[
    K::Limit,
    K::Offset,
    K::Having,
    K::Returning,
    K::Union,
    K::Intersect,
    K::Except,
    K::Where,
];

/// The literals in the lists of ORDER BY, GROUP BY, PARTITION BY and DISTINCT ON.
#[derive(Default)]
struct KeyLiterals<'s> {
    /// The places of integers that are whole items.
    ordinals: BTreeSet<usize>,
    /// The others, as written. The planner finds a key in the select list by equality, which two parameters do not have.
    words: BTreeSet<&'s str>,
}

impl KeyLiterals<'_> {
    fn has(&self, index: usize, word: &str) -> bool {
        self.ordinals.contains(&index) || self.words.contains(word)
    }
}

/// `None`: there are grouping sets. A key of those is NULL in some rows wherever it is written, also if an ordinal names it.
fn literals_of_keys<'s>(tokens: &[Token], sql: &'s str) -> Option<KeyLiterals<'s>> {
    use {Symbol as S, TokenKind as T};
    let kind = |at: usize| tokens.get(at).map_or(T::End, |token| token.kind);
    let mut found = KeyLiterals::default();
    // Within a list: the parentheses that have been opened since its beginning.
    let mut depth: Option<usize> = None;
    for (at, token) in tokens.iter().enumerate() {
        let (before, after) = (kind(at.wrapping_sub(1)), kind(at + 1));
        let Some(open) = depth else {
            let is_on = [kind(at.wrapping_sub(2)), before, token.kind]
                == [
                    T::Keyword(K::Distinct),
                    T::Keyword(K::On),
                    T::Symbol(S::LeftParen),
                ];
            depth = (is_on || token.kind == T::Keyword(K::By)).then_some(0);
            continue;
        };
        let ends_item = matches!(
            after,
            T::End | T::Keyword(_) | T::Symbol(S::Comma | S::RightParen)
        );
        let begins_item = matches!(
            before,
            T::Keyword(K::By) | T::Symbol(S::Comma | S::LeftParen)
        );
        match token.kind {
            T::Symbol(S::LeftParen) => depth = Some(open + 1),
            T::Symbol(S::RightParen) => depth = open.checked_sub(1),
            T::Keyword(_) if before == T::Symbol(S::Dot) => {}
            T::Keyword(K::Rollup | K::Cube | K::Sets) if after == T::Symbol(S::LeftParen) => {
                return None;
            }
            T::Keyword(word) if open == 0 && ENDS_BY.contains(&word) => depth = None,
            T::Integer if open == 0 && begins_item && ends_item => {
                found.ordinals.insert(at);
            }
            T::Integer | T::Decimal | T::String => {
                found.words.insert(token.text(sql));
            }
            _ => {}
        }
    }
    Some(found)
}

/// Words after which a literal is an ordinary expression. After any other word (`date '…'`,
/// `limit 5`, `interval '…'`) it stays.
const EXPRESSION_FOLLOWS: &[K] = &[
    K::Select,
    K::And,
    K::Or,
    K::Not,
    K::Like,
    K::Ilike,
    K::Between,
    K::Then,
    K::Else,
    K::When,
    K::Case,
    K::Values,
    K::Where,
    K::Returning,
    K::In,
    K::On,
    K::Distinct,
    K::All,
    K::Having,
    K::Escape,
    K::Set,
];

fn may_be_parameter(tokens: &[Token], index: usize) -> bool {
    let Some(before) = index.checked_sub(1).map(|i| tokens[i]) else {
        return false;
    };
    match before.kind {
        TokenKind::Keyword(keyword) => EXPRESSION_FOLLOWS.contains(&keyword),
        TokenKind::Symbol(symbol) => match symbol {
            Symbol::LeftParen | Symbol::Comma => !inside_type_modifier(tokens, index),
            Symbol::LeftBracket
            | Symbol::Dot
            | Symbol::DotDot
            | Symbol::Colon
            | Symbol::DoubleColon => false,
            _ => true,
        },
        _ => false,
    }
}

/// `x::numeric(10,2)` or `cast(x as varchar(5))`: the innermost open parenthesis belongs to a type.
fn inside_type_modifier(tokens: &[Token], index: usize) -> bool {
    let mut depth = 0usize;
    for open in (0..index).rev() {
        match tokens[open].kind {
            TokenKind::Symbol(Symbol::RightParen) => depth += 1,
            TokenKind::Symbol(Symbol::LeftParen) if depth > 0 => depth -= 1,
            TokenKind::Symbol(Symbol::LeftParen) => {
                let Some(lead) = open.checked_sub(2) else {
                    return false;
                };
                let name = tokens[open - 1].kind;
                return matches!(name, TokenKind::Name | TokenKind::Keyword(_))
                    && matches!(
                        tokens[lead].kind,
                        TokenKind::Symbol(Symbol::DoubleColon | Symbol::Dot)
                            | TokenKind::Keyword(K::As | K::Character)
                    );
            }
            _ => {}
        }
    }
    false
}

fn number(word: &str) -> Option<(Datum, SqlType, &'static str)> {
    let [int4, int8, numeric, _] = MARKS;
    if let Ok(value) = word.parse::<i32>() {
        return Some((Datum::Int4(value), SqlType::Int4, int4));
    }
    // `1_000` and `0x1F` are left to the parser.
    if word.contains(['_', 'x', 'X', 'o', 'O', 'b', 'B']) {
        return None;
    }
    // After a minus these are the least values of a narrower type.
    if matches!(word, "2147483648" | "9223372036854775808") {
        return None;
    }
    if let Ok(value) = word.parse::<i64>() {
        return Some((Datum::Int8(value), SqlType::Int8, int8));
    }
    let value = Numeric::parse(word)?;
    Some((Datum::Numeric(value), SqlType::Numeric(None), numeric))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(sql: &str) -> String {
        normalise(sql)
            .unwrap()
            .map_or_else(|| "-".into(), |n| n.key)
    }

    #[test]
    fn lifts_where_a_parameter_means_the_same() {
        let cases = [
            (
                "SELECT a FROM t WHERE id = 7;",
                "SELECT a FROM t WHERE id = $1/*i4*/",
            ),
            (
                "UPDATE t SET a = a + -3 WHERE id = 'x'",
                "UPDATE t SET a = a + -$1/*i4*/ WHERE id = $2/*s*/",
            ),
            (
                "INSERT INTO t VALUES (1, 'it''s')",
                "INSERT INTO t VALUES ($1/*i4*/, $2/*s*/)",
            ),
            (
                "SELECT 1 FROM t ORDER BY 1, 2 LIMIT 3",
                "SELECT $1/*i4*/ FROM t ORDER BY 1, 2 LIMIT 3",
            ),
            (
                "SELECT a % 2, 3 FROM t ORDER BY f(a FROM 2), 3",
                "SELECT a % 2, $1/*i4*/ FROM t ORDER BY f(a FROM 2), 3",
            ),
            (
                "SELECT DISTINCT ON (1) a, 1 FROM t",
                "SELECT DISTINCT ON (1) a, $1/*i4*/ FROM t",
            ),
            ("SELECT a % 2 FROM t GROUP BY ROLLUP (1)", "-"),
            (
                "SELECT a::numeric(10,2) FROM t",
                "SELECT a::numeric(10,2) FROM t",
            ),
            ("SELECT date '2020-01-01'", "SELECT date '2020-01-01'"),
            (
                "SELECT f(1, 5000000000, 1.5)",
                "SELECT f($1/*i4*/, $2/*i8*/, $3/*n*/)",
            ),
            ("SELECT $1", "-"),
            ("SELECT 1; SELECT 2", "-"),
            ("BEGIN", "-"),
            (
                "EXPLAIN (ANALYZE 1) SELECT 2",
                "EXPLAIN (ANALYZE 1) SELECT $1/*i4*/",
            ),
            ("EXPLAIN EXECUTE p(1)", "-"),
        ];
        for (sql, expected) in cases {
            assert_eq!(key(sql), expected, "{sql}");
        }
    }

    #[test]
    fn keeps_the_values() {
        let n = normalise("select 'a''b', 2").unwrap().unwrap();
        assert_eq!(
            n.literals,
            [
                Literal::Text("a'b".into()),
                Literal::Number(Datum::Int4(2), SqlType::Int4)
            ]
        );
    }
}
