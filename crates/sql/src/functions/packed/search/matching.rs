//! `@@`. Within a phrase, the operators work on sets of positions instead of truth values.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use types::packed::tsquery::{Joint, Term, TsQuery};
use types::packed::tsvector::TsVector;

pub(super) fn matches(vector: &TsVector, query: &TsQuery) -> bool {
    match query {
        TsQuery::Empty => false,
        TsQuery::Term(term) => entries(vector, term)
            .any(|own| own.is_empty() || own.values().any(|weight| takes(term, *weight))),
        TsQuery::Not(inner) => !matches(vector, inner),
        TsQuery::Pair(left, Joint::And, right) => matches(vector, left) && matches(vector, right),
        TsQuery::Pair(left, Joint::Or, right) => matches(vector, left) || matches(vector, right),
        TsQuery::Pair(..) => places(vector, query).is_some_and(|it| it.any()),
    }
}

/// The positions of each lexeme that a term stands for.
pub(super) fn entries<'a>(
    vector: &'a TsVector,
    term: &Term,
) -> impl Iterator<Item = &'a BTreeMap<u16, u8>> {
    let from = vector
        .0
        .range::<String, _>((Bound::Included(&term.lexeme), Bound::Unbounded));
    from.take_while(|(own, _)| {
        **own == term.lexeme || (term.prefix && own.starts_with(&term.lexeme))
    })
    .map(|(_, positions)| positions)
}

pub(super) fn takes(term: &Term, weight: u8) -> bool {
    term.weights == 0 || term.weights >> weight & 1 == 1
}

/// Where the matches of a query begin.
#[derive(Default)]
struct Places {
    listed: BTreeSet<i64>,
    /// At all positions but those listed.
    inverted: bool,
    /// From the first word of a match to its last.
    width: i64,
}

impl Places {
    fn any(&self) -> bool {
        self.inverted || !self.listed.is_empty()
    }

    fn has(&self, position: i64) -> bool {
        self.listed.contains(&position) != self.inverted
    }
}

/// `None`: they depend on a lexeme that has no positions. Such a phrase does not match.
fn places(vector: &TsVector, query: &TsQuery) -> Option<Places> {
    let (left, joint, right) = match query {
        TsQuery::Empty => return Some(Places::default()),
        TsQuery::Term(term) => {
            if entries(vector, term).any(BTreeMap::is_empty) {
                return None;
            }
            let found = entries(vector, term)
                .flatten()
                .filter(|(_, weight)| takes(term, **weight));
            return Some(Places {
                listed: found.map(|(at, _)| i64::from(*at)).collect(),
                ..Places::default()
            });
        }
        TsQuery::Not(inner) => {
            let inner = places(vector, inner)?;
            return Some(Places {
                inverted: !inner.inverted,
                ..inner
            });
        }
        TsQuery::Pair(left, joint, right) => (places(vector, left), *joint, places(vector, right)),
    };
    let is_nowhere = |side: &Option<Places>| side.as_ref().is_some_and(|it| !it.any());
    if joint != Joint::Or && (is_nowhere(&left) || is_nowhere(&right)) {
        return Some(Places::default());
    }
    let (left, right) = (left?, right?);
    let shift = match joint {
        Joint::Phrase(distance) => left.width + i64::from(distance),
        _ => 0,
    };
    let join = |a: bool, b: bool| if joint == Joint::Or { a || b } else { a && b };
    let inverted = join(left.inverted, right.inverted);
    let candidates = left
        .listed
        .iter()
        .copied()
        .chain(right.listed.iter().map(|at| at - shift));
    let listed = candidates
        .filter(|at| join(left.has(*at), right.has(at + shift)) != inverted)
        .collect();
    let found = Places {
        listed,
        inverted,
        width: left.width.max(shift + right.width),
    };
    Some(Some(found).filter(Places::any).unwrap_or_default())
}
