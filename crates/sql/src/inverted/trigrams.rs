//! The terms of `pg_trgm`: the trigrams of a text's words.

use super::Operator;
use super::class::Show;
use super::query::{Builder, Query};
use crate::context::StatementContext;
use crate::functions::extensions::trigrams::{
    STRICT_WORD_THRESHOLD, THRESHOLD, Trigram, WORD_THRESHOLD, distinct, setting, trigrams,
};
use types::Result;

/// Similarities are rounded to `float4` before they meet their threshold.
const ROUNDING: f64 = 1e-6;

/// Room for a trigram in UTF-8.
type Buffer = [u8; 12];

fn term(trigram: Trigram, buffer: &mut Buffer) -> &[u8] {
    let mut length = 0;
    for c in trigram {
        // Which of the two a capital sigma becomes depends on what follows it.
        let c = if c == 'ς' { 'σ' } else { c };
        length += c.encode_utf8(&mut buffer[length..]).len();
    }
    &buffer[..length]
}

pub(super) fn terms(text: &str, show: Show<'_>) -> Result<()> {
    let mut buffer = Buffer::default();
    (trigrams(text).into_iter()).try_for_each(|trigram| show(term(trigram, &mut buffer)))
}

pub(super) fn query(
    operator: Operator,
    text: &str,
    builder: &mut Builder,
    ctx: &StatementContext,
) -> Query {
    builder.is_exact = false;
    let (found, threshold) = match operator {
        Operator::Like | Operator::LikeInAnyCase => (of_pattern(text), None),
        Operator::IsSimilar => (distinct(text), Some(THRESHOLD)),
        Operator::HasSimilarWord => (distinct(text), Some(WORD_THRESHOLD)),
        Operator::HasSimilarWholeWord => (distinct(text), Some(STRICT_WORD_THRESHOLD)),
        _ => (distinct(text), None),
    };
    let mut buffer = Buffer::default();
    let terms = found
        .into_iter()
        .map(|it| builder.term(term(it, &mut buffer)));
    let terms: Vec<Query> = terms.collect();
    let Some(threshold) = threshold else {
        return builder.all(terms);
    };
    // No similarity is greater than the share of these trigrams that the other text has.
    let least = (setting(ctx, threshold) - ROUNDING) * terms.len().max(1) as f64;
    builder.at_least(least.ceil() as usize, terms)
}

/// Trigrams of every text that is LIKE the pattern, in whichever case.
pub fn of_pattern(pattern: &str) -> Vec<Trigram> {
    /// Where the text may have any character. No text has this one.
    const UNKNOWN: char = '\0';
    let (mut found, mut last) = (Vec::new(), [' '; 2]);
    let mut add = |c: char| {
        let trigram = [last[0], last[1], c];
        if !trigram.contains(&UNKNOWN) && (c != ' ' || last[1] != ' ') {
            found.push(trigram);
        }
        last = if c == ' ' { [' '; 2] } else { [last[1], c] };
    };
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        let literal = match c {
            '%' | '_' => None,
            '\\' => characters.next(),
            c => Some(c),
        };
        match literal {
            Some(c) if c.is_alphanumeric() && c.to_lowercase().len() == 1 => {
                c.to_lowercase().for_each(&mut add);
            }
            Some(c) if c.is_ascii() => add(' '),
            // A letter may become a letter and a mark in lower case, and then match either way of writing it.
            _ => add(UNKNOWN),
        }
    }
    add(' ');
    found
}
