//! `ts_rank_cd`: ranking by cover density (Clarke, Cormack and Tudhope, 1999), with PostgreSQL's numbers.
//!
//! A cover is a shortest stretch of a document that satisfies the query. Each counts with the harmonic mean of the weights of
//! the query's words in it, divided by one more than the number of other words in it.

use super::matching::{matches, takes};
use std::collections::BTreeSet;
use types::Result;
use types::packed::tsquery::TsQuery;
use types::packed::tsvector::TsVector;

/// Position, label and lexeme of an occurrence of a word of the query.
type Hit<'a> = (u16, u8, &'a String);

/// `method` has a bit for each way to allow for the document's length (manual, section 12.3.3).
pub(super) fn rank(
    weights: [f32; 4],
    vector: &TsVector,
    query: &TsQuery,
    method: i32,
) -> Result<f32> {
    let hits = hits(vector, query);
    let (mut rank, mut middles, mut from) = (0.0, Vec::new(), 0);
    while let Some(count) = needed(hits[from..].iter(), query) {
        crate::cancel::check()?;
        let ahead = &hits[from..from + count];
        let length = needed(ahead.iter().rev(), query).unwrap_or(count);
        let cover = &ahead[count - length..];
        let (first, last) = (cover[0].0, cover[length - 1].0);
        let inverse: f64 = cover
            .iter()
            .map(|(_, label, _)| 1.0 / f64::from(weights[usize::from(*label)]))
            .sum();
        // Several lexemes may have one position.
        let others = usize::from(last - first)
            .checked_sub(length - 1)
            .unwrap_or((length - 1) / 2);
        rank += length as f64 / inverse / (1 + others) as f64;
        middles.push((f64::from(first) + f64::from(last)) / 2.0);
        from += count - length + 1;
    }
    let gaps = middles.windows(2).map(|pair| pair[1] - pair[0]);
    let nearness: f64 = gaps.filter(|gap| *gap > 0.0).map(f64::recip).sum();
    let words: f64 = vector.0.values().map(|own| own.len().max(1) as f64).sum();
    let unique = vector.0.len() as f64;
    for (bit, divisor) in [
        (1, (words + 1.0).ln()),
        (2, words),
        (4, middles.len() as f64 / nearness),
        (8, unique),
        (16, (unique + 1.0).log2()),
    ] {
        if method & bit != 0 && divisor.is_normal() {
            rank /= divisor;
        }
    }
    Ok(match method & 32 {
        0 => rank,
        _ => rank / (rank + 1.0),
    } as f32)
}

/// In the order of the document.
fn hits<'a>(vector: &'a TsVector, query: &TsQuery) -> Vec<Hit<'a>> {
    let mut hits = BTreeSet::new();
    for node in query.nodes() {
        let TsQuery::Term(term) = node else { continue };
        let lexemes = vector.0.range(term.lexeme.clone()..);
        for (lexeme, positions) in lexemes.take_while(|(own, _)| {
            **own == term.lexeme || term.prefix && own.starts_with(&term.lexeme)
        }) {
            let taken = positions.iter().filter(|(_, label)| takes(term, **label));
            hits.extend(taken.map(|(at, label)| (*at, *label, lexeme)));
        }
    }
    hits.into_iter().collect()
}

/// How many of the hits it takes to satisfy the query.
fn needed<'a>(mut hits: impl Iterator<Item = &'a Hit<'a>>, query: &TsQuery) -> Option<usize> {
    let mut seen = TsVector(Default::default());
    let last = hits.position(|(at, label, lexeme)| {
        seen.0
            .entry((*lexeme).clone())
            .or_default()
            .insert(*at, *label);
        matches(&seen, query)
    });
    Some(last? + 1)
}
