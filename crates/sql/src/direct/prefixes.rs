//! `LIKE 'abc%'` as bounds on a key: its matches are from `abc` on and before `abd`, because keys order texts by their characters.

use super::implication::{Judge, Question};
use super::scalar::{LikeKind, Scalar};
use crate::functions::Evaluate;
use crate::functions::comparison::Comparison;
use types::{Datum, SqlType};

/// The text and the pattern, if the condition is a LIKE that may have a prefix.
pub(super) fn like_of(condition: &Scalar) -> Option<(&Scalar, &Scalar)> {
    match condition {
        Scalar::Like {
            kind: LikeKind::Sensitive,
            negated: false,
            escape: Some('\\'),
            text,
            pattern,
        } => match &**text {
            // LIKE takes its operand without the collation.
            Scalar::Cast { operand, cast }
                if cast.from.collation().is_some() && cast.from.uncollated() == cast.to =>
            {
                Some((operand, pattern))
            }
            _ => Some((text, pattern)),
        },
        _ => None,
    }
}

/// Two comparisons that hold where the LIKE does, if its pattern has a prefix in this execution.
pub(super) fn bounds(
    text: &Scalar,
    pattern: &Scalar,
    judge: &mut Judge<'_>,
) -> Option<[Scalar; 2]> {
    let bound = |comparison, name, evaluate: Evaluate| Scalar::Compare {
        comparison,
        blank_padded: false,
        left: Box::new(text.clone()),
        right: Box::new(pattern.clone().through(name, SqlType::Text, evaluate)),
    };
    judge.ask(pattern, Question::HasPrefix).then(|| {
        [
            bound(Comparison::GtEq, "first match", |_, pattern| {
                Ok(range_of(&pattern[0]).map_or(Datum::Null, |(start, _)| start))
            }),
            bound(Comparison::Lt, "end of matches", |_, pattern| {
                Ok(range_of(&pattern[0]).map_or(Datum::Null, |(_, end)| end))
            }),
        ]
    })
}

/// What all matches of a pattern begin with, and the first text behind them. `None`: they may be anywhere.
pub(super) fn range_of(pattern: &Datum) -> Option<(Datum, Datum)> {
    let (mut characters, mut start) = (pattern.as_str()?.chars(), String::new());
    while let Some(c) = characters.next().filter(|c| !matches!(c, '%' | '_')) {
        start.push(if c == '\\' { characters.next()? } else { c });
    }
    let mut end = start.trim_end_matches(char::MAX).to_string();
    let last = end.pop()?;
    end.push((last..=char::MAX).nth(1)?);
    Some((Datum::Text(start.into()), Datum::Text(end.into())))
}
