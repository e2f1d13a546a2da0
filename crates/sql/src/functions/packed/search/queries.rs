//! From a text to a query: `to_tsquery` and its kin. A stop word goes, and widens the phrase that it stood in.

use super::Config;
use super::words::lexemes;
use types::Result;
use types::packed::Value;
use types::packed::tsquery::{Joint, MAX_DISTANCE, TSQUERY, Term, TsQuery};

/// `to_tsquery`: the text has the syntax of a query.
pub(super) fn written(config: Config<'_>, text: &str) -> Result<TsQuery> {
    Ok(normalised(config, TsQuery::parse(text, &TSQUERY, &Default::default())?)?.1)
}

/// `plainto_tsquery`: all of the words.
pub(super) fn plain(config: Config<'_>, text: &str) -> Result<TsQuery> {
    let mut words = lexemes(config, text)?.into_iter().flatten();
    words.try_fold(TsQuery::Empty, |all, lexeme| {
        all.join(
            Joint::And,
            TsQuery::Term(Term {
                lexeme,
                ..Term::default()
            }),
        )
    })
}

/// `phraseto_tsquery`: the words in their order.
pub(super) fn phrase(config: Config<'_>, text: &str) -> Result<TsQuery> {
    phrase_like(config, text, &Term::default())
}

/// `websearch_to_tsquery`: words, phrases in quotes, `or`, and `-` for not. No text is an error of syntax.
pub(super) fn web(config: Config<'_>, mut text: &str) -> Result<TsQuery> {
    let separates = |c: char| c.is_whitespace() || "!&|()<".contains(c);
    let (mut any, mut all) = (TsQuery::Empty, None::<TsQuery>);
    while !text.is_empty() {
        if let Some(rest) = after_or(text.trim_start_matches(separates))
            && let Some(done) = all.take()
        {
            (any, text) = (any.join(Joint::Or, done)?, rest);
        }
        let start = text.trim_start_matches(|c| separates(c) || c == '-');
        let negations = text[..text.len() - start.len()].matches('-').count();
        let words;
        (words, text) = match start.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => {
                // A colon ends a word, and begins the next one.
                let mut ends = start.match_indices(|c| separates(c) || c == '"' || c == ':');
                start.split_at(
                    ends.find(|(at, _)| *at > 0)
                        .map_or(start.len(), |(at, _)| at),
                )
            }
        };
        let operand = (0..negations).try_fold(phrase(config, words)?, |own, _| own.negated())?;
        all = Some(all.unwrap_or_default().join(Joint::And, operand)?);
    }
    any.join(Joint::Or, all.unwrap_or_default())
}

/// What follows the operator `or`. That is a word if it goes on as one, or if nothing comes after the sign that ends it.
fn after_or(text: &str) -> Option<&str> {
    let (word, rest) = text.split_at_checked(2)?;
    let behind = rest.strip_prefix(|c: char| !c.is_alphanumeric() && c != '-' && c != '_')?;
    (word.eq_ignore_ascii_case("or") && !behind.trim_start().is_empty()).then_some(rest)
}

fn phrase_like(config: Config<'_>, text: &str, like: &Term) -> Result<TsQuery> {
    let (mut all, mut distance) = (TsQuery::Empty, 0);
    for lexeme in lexemes(config, text)? {
        distance = MAX_DISTANCE.min(distance + 1);
        if let Some(lexeme) = lexeme {
            all = all.join(
                Joint::Phrase(std::mem::take(&mut distance)),
                TsQuery::Term(Term { lexeme, ..*like }),
            )?;
        }
    }
    Ok(all)
}

/// The query with lexemes for its words, between the distances that it has lost at its left and at its right end.
fn normalised(config: Config<'_>, query: TsQuery) -> Result<(u16, TsQuery, u16)> {
    let (left, joint, right) = match query {
        TsQuery::Empty => return Ok((0, query, 0)),
        TsQuery::Term(term) => return Ok((0, phrase_like(config, &term.lexeme, &term)?, 0)),
        TsQuery::Not(inner) => {
            let (before, inner, after) = normalised(config, *inner)?;
            return Ok((before, inner.negated()?, after));
        }
        TsQuery::Pair(left, joint, right) => (
            normalised(config, *left)?,
            joint,
            normalised(config, *right)?,
        ),
    };
    let Joint::Phrase(distance) = joint else {
        return Ok((0, left.1.join(joint, right.1)?, 0));
    };
    let gap = MAX_DISTANCE.min(left.2 + distance + right.0);
    let outer = |side: &TsQuery, own| {
        if matches!(side, TsQuery::Empty) {
            gap
        } else {
            own
        }
    };
    let (before, after) = (outer(&left.1, left.0), outer(&right.1, right.2));
    Ok((before, left.1.join(Joint::Phrase(gap), right.1)?, after))
}
