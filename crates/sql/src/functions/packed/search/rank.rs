//! `ts_rank`, with PostgreSQL's numbers: by how near the terms stand if the query needs them all, else by how often they occur.

use super::matching::entries;
use crate::functions::define::invalid;
use std::collections::BTreeMap;
use types::packed::tsquery::{Joint, TsQuery};
use types::packed::tsvector::TsVector;
use types::{Datum, Error, Result, SqlState};

/// Of the labels D, C, B and A.
const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];
/// The sum of 1/n², which the occurrences of a term approach.
const MOST_OF_A_TERM: f64 = 1.644_934_066_85;
/// Terms that are more positions apart count for next to nothing.
const NEAR: u16 = 100;

/// Position and weight of each occurrence of a lexeme. One without positions occurs once, far from all others.
type Occurrences = Vec<(Option<u16>, f32)>;

/// The weights that a call gives, and its other arguments.
pub(super) fn weights(args: &[Datum]) -> Result<([f32; 4], &[Datum])> {
    let mut weights = DEFAULT_WEIGHTS;
    let [Datum::Array(given), rest @ ..] = args else {
        return Ok((weights, args));
    };
    for (at, weight) in weights.iter_mut().enumerate() {
        match given.elements.get(at) {
            Some(Datum::Float4(own)) if *own > 1.0 => return Err(invalid("weight out of range")),
            Some(Datum::Float4(own)) if *own >= 0.0 => *weight = *own,
            Some(_) => {}
            None => {
                return Err(Error::new(
                    SqlState::ARRAY_SUBSCRIPT_ERROR,
                    "array of weight is too short",
                ));
            }
        }
    }
    Ok((weights, rest))
}

/// `method` has a bit for each way to allow for the document's length (manual, section 12.3.3).
pub(super) fn rank(weights: [f32; 4], vector: &TsVector, query: &TsQuery, method: i32) -> f32 {
    let occurrences = |positions: &BTreeMap<u16, u8>| match positions.is_empty() {
        true => vec![(None, weights[0])],
        false => positions
            .iter()
            .map(|(at, weight)| (Some(*at), weights[usize::from(*weight)]))
            .collect(),
    };
    let mut terms: BTreeMap<&str, Vec<Occurrences>> = BTreeMap::new();
    for node in query.nodes() {
        if let TsQuery::Term(term) = node {
            terms.insert(
                &term.lexeme,
                entries(vector, term).map(occurrences).collect(),
            );
        }
    }
    let mut rank = match query {
        _ if terms.is_empty() || vector.0.is_empty() => return 0.0,
        TsQuery::Pair(_, Joint::And | Joint::Phrase(_), _) if terms.len() > 1 => {
            by_distance(terms.values())
        }
        _ => {
            terms
                .values()
                .flatten()
                .fold(0.0, |sum, own| (f64::from(sum) + by_frequency(own)) as f32)
                / terms.len() as f32
        }
    };
    let (words, unique) = (
        vector
            .0
            .values()
            .map(|own| own.len().max(1) as f64)
            .sum::<f64>(),
        vector.0.len() as f64,
    );
    for (bit, divisor) in [
        (1, (words + 1.0).log2()),
        (2, words),
        (8, unique),
        (16, (unique + 1.0).log2()),
    ] {
        if method & bit != 0 {
            rank = (f64::from(rank) / divisor) as f32;
        }
    }
    if method & 32 != 0 {
        rank / (rank + 1.0)
    } else {
        rank
    }
}

/// The nth occurrence counts 1/n², but the heaviest one fully.
fn by_frequency(occurrences: &Occurrences) -> f64 {
    let (mut sum, mut heaviest) = (0.0, (-1.0, 0.0));
    for ((_, weight), n) in occurrences.iter().zip(1_u32..) {
        let share = weight / (n * n) as f32;
        sum += share;
        if *weight > heaviest.0 {
            heaviest = (*weight, share);
        }
    }
    f64::from(heaviest.0 + sum - heaviest.1) / MOST_OF_A_TERM
}

/// Each pair of occurrences of two terms is an independent chance.
fn by_distance<'a>(terms: impl Iterator<Item = &'a Vec<Occurrences>>) -> f32 {
    let (mut rank, mut earlier) = (None::<f32>, Vec::<&Occurrences>::new());
    for lexemes in terms {
        for (own, other) in lexemes
            .iter()
            .flat_map(|own| earlier.iter().map(move |other| (own, other)))
        {
            for (a, b) in own.iter().flat_map(|a| other.iter().map(move |b| (a, b))) {
                let nearness = match a.0.zip(b.0).map(|(a, b)| a.abs_diff(b)) {
                    Some(0) => continue,
                    Some(apart @ ..=NEAR) => {
                        (1.0 / (1.005 + 0.05 * (f64::from(apart) / 1.5 - 2.0).exp())) as f32
                    }
                    _ => 1e-30,
                };
                let chance = (a.1 * b.1 * nearness).sqrt();
                rank = Some(rank.map_or(chance, |rank| {
                    (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(chance))) as f32
                }));
            }
        }
        earlier.extend(lexemes.last());
    }
    rank.unwrap_or(1e-20)
}
