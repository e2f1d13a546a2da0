//! A statement without its constants, as `pg_stat_statements` shows and counts it.
//!
//! Unlike [`super::normalise()`] this takes every constant out, since the result is never run. A text and its key in the plan cache
//! give the same. No string and no comment is left, and so no password.

use super::secrets::{has_settings, may_hold_secret, without_backup_options};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol as S, Token, TokenKind as T, tokenize};
use std::collections::BTreeMap;
use std::fmt::Write;
use types::Result;

/// Stands for the rest of a list, as in PostgreSQL 18.
const AND_SO_ON: &str = " /*, ... */";

/// See the module.
#[derive(Debug, Default, PartialEq)]
pub struct WithoutConstants {
    /// With `$n` for constants and parameters, numbered as they come.
    pub text: String,
    /// The same for all spellings of the statement: case and white space do not count.
    pub identity: String,
}

#[derive(Clone, Copy)]
struct Word {
    token: Token,
    is_value: bool,
    follows_space: bool,
}

/// What the numbers between a pair of parentheses are.
#[derive(Clone, Copy, PartialEq)]
enum Numbers {
    Values,
    /// Of ORDER BY and GROUP BY, if they stand alone.
    Ordinals,
    /// Of a type.
    Modifiers,
}

/// Lists of values, and rows of VALUES that are like the first, count as one whatever their length.
pub fn without_constants(sql: &str) -> Result<WithoutConstants> {
    let sql = &*without_backup_options(sql);
    let words = words(sql)?;
    let mut out = WithoutConstants::default();
    let (mut parameters, mut count) = (BTreeMap::new(), 0);
    // Where repetitions begin and end, the nearest last.
    let mut repetitions: Vec<(usize, usize)> = Vec::new();
    let mut at = 0;
    while let Some(word) = words.get(at) {
        if let Some((_, end)) = repetitions.pop_if(|(start, _)| *start == at) {
            out.text.push_str(AND_SO_ON);
            out.identity.push_str(AND_SO_ON);
            at = end;
            continue;
        }
        repetitions.extend(repetition(&words, at, sql));
        let text = word.token.text(sql);
        if word.follows_space && at > 0 {
            out.text.push(' ');
        }
        out.identity.push(' ');
        if word.is_value {
            let number = match word.token.kind {
                T::Parameter => *parameters.entry(text).or_insert(count + 1),
                _ => count + 1,
            };
            count = count.max(number);
            let _ = write!(out.text, "${number}");
            out.identity.push('$');
        } else {
            out.text.push_str(text);
            let start = out.identity.len();
            out.identity.push_str(text);
            if word.token.kind != T::QuotedName {
                out.identity[start..].make_ascii_lowercase();
            }
        }
        at += 1;
    }
    Ok(out)
}

pub(super) fn is_string(kind: T) -> bool {
    matches!(
        kind,
        T::String
            | T::EscapeString
            | T::UnicodeString
            | T::BitString
            | T::HexString
            | T::NationalString
            | T::DollarString
    )
}

fn words(sql: &str) -> Result<Vec<Word>> {
    let mut tokens = tokenize(sql)?;
    while (tokens.last()).is_some_and(|it| matches!(it.kind, T::End | T::Symbol(S::Semicolon))) {
        tokens.pop();
    }
    let kind = |at: usize| tokens.get(at).map_or(T::End, |token| token.kind);
    let is_definition = matches!(kind(0), T::Keyword(K::Create | K::Alter));
    // Drivers make up a new name for each of these.
    let ends_in_made_up_name = matches!(
        (kind(0), kind(1)),
        (T::Keyword(K::Savepoint | K::Release | K::Deallocate), _)
            | (T::Keyword(K::Rollback), T::Keyword(K::To))
    );
    // The value of a setting needs no quotes.
    let is_set = kind(0) == T::Keyword(K::Set) || is_definition && has_settings(kind(1));
    let sets_secret = is_set && may_hold_secret(sql);
    let mut words: Vec<Word> = Vec::with_capacity(tokens.len());
    let (mut numbers, mut outer) = (Numbers::Values, Vec::new());
    for (at, token) in tokens.iter().copied().enumerate() {
        let back = |steps: usize| kind(at.wrapping_sub(steps));
        let mut follows_space = at > 0 && has_space(sql, tokens[at - 1], token);
        let is_number = matches!(token.kind, T::Integer | T::Decimal);
        let is_value = match token.kind {
            T::Parameter => true,
            other if is_string(other) => true,
            _ if sets_secret && matches!(back(1), T::Symbol(S::Equal) | T::Keyword(K::To)) => true,
            _ if is_definition => false,
            _ if is_number => match numbers {
                Numbers::Values => true,
                Numbers::Ordinals => !matches!(back(1), T::Keyword(K::By) | T::Symbol(S::Comma)),
                Numbers::Modifiers => false,
            },
            T::Keyword(K::True | K::False | K::Null) => {
                !matches!(back(1), T::Keyword(K::Is | K::Not))
            }
            T::Name | T::QuotedName => ends_in_made_up_name && at + 1 == tokens.len(),
            _ => false,
        };
        // A lifted number is followed by the mark of its type.
        let is_lifted = token.kind == T::Parameter && sql[token.end()..].starts_with("/*");
        if (is_number && is_value || is_lifted)
            && back(1) == T::Symbol(S::Minus)
            && is_before_operand(back(2))
            && let Some(sign) = words.pop()
        {
            follows_space = sign.follows_space;
        }
        match token.kind {
            T::Symbol(S::LeftParen) => {
                outer.push(numbers);
                numbers = match back(2) {
                    T::Symbol(S::DoubleColon) | T::Keyword(K::As | K::Character)
                        if !matches!(back(1), T::Symbol(_) | T::Keyword(K::Materialized)) =>
                    {
                        Numbers::Modifiers
                    }
                    _ => Numbers::Values,
                };
            }
            T::Symbol(S::RightParen) => numbers = outer.pop().unwrap_or(Numbers::Values),
            T::Keyword(K::By) => numbers = Numbers::Ordinals,
            T::Keyword(K::Select | K::Values) => numbers = Numbers::Values,
            _ => {}
        }
        words.push(Word {
            token,
            is_value,
            follows_space,
        });
    }
    Ok(words)
}

/// The mark of a lifted literal is none.
fn has_space(sql: &str, before: Token, token: Token) -> bool {
    let between = &sql[before.end()..token.start()];
    let is_mark = before.kind == T::Parameter && super::normalise::MARKS.contains(&between);
    !between.is_empty() && !is_mark
}

/// Whether a minus after it is a sign.
fn is_before_operand(kind: T) -> bool {
    match kind {
        T::Symbol(symbol) => !matches!(symbol, S::RightParen | S::RightBracket),
        T::Keyword(word) => {
            [K::Select, K::And, K::Or, K::Between, K::Then, K::Else].contains(&word)
        }
        _ => false,
    }
}

/// If a list begins with the word at `at`: the words that only repeat its first item.
fn repetition(words: &[Word], at: usize, sql: &str) -> Option<(usize, usize)> {
    let kind = |at: usize| words.get(at).map_or(T::End, |word| word.token.kind);
    let first = match (kind(at), kind(at + 1)) {
        (T::Keyword(K::In), T::Symbol(S::LeftParen))
        | (T::Keyword(K::Array), T::Symbol(S::LeftBracket))
            if words.get(at + 2)?.is_value =>
        {
            at + 2..at + 3
        }
        (T::Keyword(K::Values), T::Symbol(S::LeftParen)) => {
            let mut depth = 0;
            let last = (at + 1..words.len()).find(|at| {
                depth += i32::from(kind(*at) == T::Symbol(S::LeftParen));
                depth -= i32::from(kind(*at) == T::Symbol(S::RightParen));
                depth == 0
            })?;
            at + 1..last + 1
        }
        _ => return None,
    };
    let is_same = |(a, b): (&Word, &Word)| match a.is_value {
        true => b.is_value,
        false => a.token.text(sql) == b.token.text(sql),
    };
    let (item, mut end) = (&words[first.clone()], first.end);
    while kind(end) == T::Symbol(S::Comma)
        && let Some(next) = words.get(end + 1..end + 1 + item.len())
        && item.iter().zip(next).all(is_same)
    {
        end += 1 + item.len();
    }
    let is_whole =
        item.len() > 1 || matches!(kind(end), T::Symbol(S::RightParen | S::RightBracket));
    (end > first.end && is_whole).then_some((first.end, end))
}
