//! Terms that an index can use, and that follow from one which it cannot. That one is still tested on the rows that they find.
//!
//! | Written | Implied |
//! | --- | --- |
//! | `a = 1 OR a = 2 AND …` | `a IN (1, 2)` |
//! | `a < x OR a = x AND b < y`, which is what `(a, b) < (x, y)` means | `a <= x` |
//! | a `timestamp` or `date` beside a later kind of time: `created_at < now()` | a bound of its own type |
//! | a `char(n)` equal to a `varchar`, as JDBC binds strings | equal as a `char(n)` |
//! | `starts_with(a, x)`, `a ~ x`, `a ~* x` | `a LIKE` or `ILIKE` a pattern |
//! | `a <<= x` and its kin, of networks | `a` lies between the first and the last address of `x` |
//! | `a <@ x`, of a range | `a` lies between the bounds of `x` |
//! | `(a = 1) = true`, `(a = 1) IS TRUE`, `NOT (a <> 1 OR …)` | `a = 1` |
//! | `CASE WHEN a = 1 THEN b = 2 END`, as in a change through a `security_barrier` view | `a = 1`, `b = 2` |

use super::access::conjuncts;
use super::choice::{plain_column, truth_test, widens};
use super::implication::is_written_alike;
use super::scalar::{LikeKind, Scalar};
use crate::context::StatementContext;
use crate::functions::comparison::Comparison::{self, Eq, Gt, GtEq, Lt, LtEq, NotEq};
use crate::functions::packed::network::{FIRST_ADDRESS, LAST_ADDRESS};
use crate::functions::packed::ranges::{GREATEST_ELEMENT, LEAST_ELEMENT};
use crate::functions::pattern::like_pattern;
use crate::functions::{ArgType, Evaluate, ScalarFunction};
use types::datetime::{
    DATE_INFINITY, DATE_NEG_INFINITY, MICROS_PER_SECOND, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY,
};
use types::interval::MICROS_PER_DAY;
use types::packed::inet::INET;
use types::packed::range::is_range;
use types::{Datum, Result, SqlType};

/// No zone has moved its clocks by more than a day, so only changes within so many days of an instant bear on what lies before it.
const NEAR_DAYS: i64 = 2;

/// `is_fixed`: whether a value is known before the rows are read.
pub fn terms(term: &Scalar, is_fixed: &dyn Fn(&Scalar) -> bool) -> Vec<Scalar> {
    if let Some(plain) = without_test(term).filter(|it| !it.is_volatile() && !it.waits()) {
        let of_part = |part: &Scalar| match terms(part, is_fixed) {
            further if further.is_empty() => vec![part.clone()],
            further => further,
        };
        return conjuncts(&plain).iter().flat_map(of_part).collect();
    }
    match term {
        Scalar::Or(alternatives) => {
            let Some(bound) = of_alternatives(alternatives, is_fixed) else {
                return Vec::new();
            };
            Some(terms(&bound, is_fixed))
                .filter(|it| !it.is_empty())
                .unwrap_or(vec![bound])
        }
        Scalar::Compare {
            comparison,
            left,
            right,
            ..
        } if is_fixed(right) => within_cast(left, *comparison, right),
        Scalar::Compare {
            comparison,
            left,
            right,
            ..
        } if is_fixed(left) => within_cast(right, comparison.flipped(), left),
        Scalar::Between {
            negated: false,
            operand,
            low,
            high,
            ..
        } if is_fixed(low) && is_fixed(high) => [
            within_cast(operand, GtEq, low),
            within_cast(operand, LtEq, high),
        ]
        .concat(),
        Scalar::Call {
            function,
            arguments,
            ..
        } => of_call(function, arguments, is_fixed),
        Scalar::Case {
            operand,
            branches,
            otherwise: None,
            ..
        } if branches.len() == 1
            && matches!(
                operand.as_deref(),
                None | Some(Scalar::Constant(Datum::Bool(true)))
            ) =>
        {
            let parts = [&branches[0].0, &branches[0].1].into_iter();
            let of_part = |part: &Scalar| match cannot_fail(part) {
                true => vec![part.clone()],
                false if matches!(part, Scalar::Case { .. }) => terms(part, is_fixed),
                false => Vec::new(),
            };
            parts.flat_map(conjuncts).flat_map(of_part).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether it only compares columns, constants and parameters, and so may be tested where a CASE would not come to it.
fn cannot_fail(term: &Scalar) -> bool {
    !term.any(&mut |part| match part {
        Scalar::Column(_)
        | Scalar::Constant(_)
        | Scalar::Parameter(_)
        | Scalar::Field(..)
        | Scalar::Compare { .. }
        | Scalar::Between { .. }
        | Scalar::InList { .. }
        | Scalar::Is { .. }
        | Scalar::And(_)
        | Scalar::Or(_)
        | Scalar::Not(_) => false,
        Scalar::Cast { cast, .. } => !widens(cast) && part.ordered_value().1.is_bytes(),
        Scalar::Call { function, .. } => function.name != "op = any",
        _ => true,
    })
}

fn of_call(
    function: &ScalarFunction,
    arguments: &[Scalar],
    is_fixed: &dyn Fn(&Scalar) -> bool,
) -> Vec<Scalar> {
    let ([operand, value], [ArgType::Exact(of), ArgType::Exact(other)]) =
        (arguments, &function.arguments[..])
    else {
        return Vec::new();
    };
    let (operand, of, value, other) = match function.name {
        "op >>" | "op >>=" | "op @>" => (value, other, operand, of),
        _ => (operand, of, value, other),
    };
    let is_element =
        || other.as_made_range().is_none() && is_range(other) && !matches!(of, SqlType::Packed(_));
    let is_usable = || is_fixed(value) && !operand.is_volatile();
    let like = |kind, name, evaluate: Evaluate| {
        vec![Scalar::Like {
            kind,
            negated: false,
            escape: Some('\\'),
            text: Box::new(operand.clone()),
            pattern: Box::new(value.clone().through(name, SqlType::Text, evaluate)),
        }]
    };
    let bound = |side, name, evaluate: Evaluate| {
        compare(
            operand,
            side,
            value.clone().through(name, of.clone(), evaluate),
            false,
        )
    };
    match (function.name, of) {
        ("starts_with" | "op ^@", _) if is_usable() => {
            like(LikeKind::Sensitive, "as prefix", as_prefix)
        }
        ("op ~", SqlType::Text) if is_usable() => {
            like(LikeKind::Sensitive, "as pattern", as_pattern::<false>)
        }
        ("op ~*", SqlType::Text) if is_usable() => like(
            LikeKind::Insensitive,
            "as pattern in any case",
            as_pattern::<true>,
        ),
        ("op <<" | "op <<=" | "op >>" | "op >>=", _) if INET.is(of) && is_usable() => vec![
            bound(GtEq, "first address", FIRST_ADDRESS),
            bound(LtEq, "last address", LAST_ADDRESS),
        ],
        ("op <@" | "op @>", _) if is_element() && is_usable() => vec![
            bound(GtEq, "least element", LEAST_ELEMENT),
            bound(LtEq, "greatest element", GREATEST_ELEMENT),
        ],
        _ => Vec::new(),
    }
}

/// A condition that holds in the same rows, if the term only asks whether another one is true, or false.
fn without_test(term: &Scalar) -> Option<Scalar> {
    match truth_test(term)? {
        // An index takes it as it is.
        (Scalar::Column(_), _) => None,
        (operand, true) => Some(operand.clone()),
        (operand, false) => opposite(operand),
    }
}

/// `NOT condition`, if that can be said without a NOT in front.
fn opposite(condition: &Scalar) -> Option<Scalar> {
    let negate = |it: &Scalar| opposite(it).unwrap_or_else(|| Scalar::Not(Box::new(it.clone())));
    let mut other = condition.clone();
    match &mut other {
        Scalar::Not(operand) => return Some((**operand).clone()),
        Scalar::And(all) => return Some(Scalar::Or(all.iter().map(negate).collect())),
        Scalar::Or(any) => return Some(Scalar::And(any.iter().map(negate).collect())),
        Scalar::Compare { comparison, .. } => *comparison = comparison.negated(),
        Scalar::Is { negated, .. }
        | Scalar::InList { negated, .. }
        | Scalar::Like { negated, .. } => *negated = !*negated,
        _ => return None,
    }
    Some(other)
}

/// If all of them begin with the same operand.
fn of_alternatives(alternatives: &[Scalar], is_fixed: &dyn Fn(&Scalar) -> bool) -> Option<Scalar> {
    let Scalar::Compare {
        left: operand,
        blank_padded,
        ..
    } = conjuncts(alternatives.first()?).first()?
    else {
        return None;
    };
    let firsts = alternatives.iter().map(|it| match conjuncts(it).first()? {
        Scalar::Compare {
            comparison,
            left,
            right,
            ..
        } if is_fixed(right) && is_same_value(left, operand) => {
            Some((*comparison, &**left, &**right))
        }
        _ => None,
    });
    let firsts: Vec<_> = firsts
        .collect::<Option<_>>()
        .filter(|_| !operand.is_volatile())?;
    let Some((unequal, operand, value)) = firsts.iter().find(|it| it.0 != Eq) else {
        return Some(Scalar::InList {
            negated: false,
            blank_padded: *blank_padded,
            operand: operand.clone(),
            list: firsts.into_iter().map(|it| it.2.clone()).collect(),
        });
    };
    let comparison = match unequal {
        Lt => LtEq,
        Gt => GtEq,
        _ => return None,
    };
    let is_within = |(own, left, other): &(Comparison, &Scalar, &Scalar)| {
        (*own == Eq || own == unequal && is_written_alike(left, operand))
            && is_same_value(other, value)
    };
    let bound = || compare(operand, comparison, (*value).clone(), *blank_padded);
    firsts.iter().all(is_within).then(bound)
}

/// Beside `<` a text has the order of its locale, and beside `=` it is plain.
pub(super) fn is_same_value(a: &Scalar, b: &Scalar) -> bool {
    match [a, b].map(|it| it.ordered_value().0) {
        [Scalar::Constant(a), Scalar::Constant(b)] if a.any_text().is_some() => {
            a.any_text() == b.any_text()
        }
        [a, b] => is_written_alike(a, b),
    }
}

/// What `operand comparison value` says of a column of which the operand is a cast.
fn within_cast(operand: &Scalar, comparison: Comparison, value: &Scalar) -> Vec<Scalar> {
    use SqlType::{Char, Date, Text, Timestamp, TimestampTz};
    let Scalar::Cast {
        operand: column,
        cast,
    } = operand
    else {
        return Vec::new();
    };
    // A cast to a precision rounds.
    if plain_column(column).is_none() || cast.rules.is_some() || cast.to.typmod() != -1 {
        return Vec::new();
    }
    let sides: &[Comparison] = match (&cast.from, &cast.to, comparison) {
        (Char(_), Text, Eq) => return vec![compare(column, Eq, value.clone(), true)],
        (Date, Timestamp(_), _) | (Date | Timestamp(_), TimestampTz(_), _) => match comparison {
            Eq => &[GtEq, LtEq],
            Gt | GtEq => &[GtEq],
            Lt | LtEq => &[LtEq],
            NotEq => &[],
        },
        _ => &[],
    };
    let bound = |side: &Comparison| {
        let mut time = match side {
            GtEq => {
                value
                    .clone()
                    .through("earliest local time", Timestamp(None), local_time::<false>)
            }
            _ => value
                .clone()
                .through("latest local time", Timestamp(None), local_time::<true>),
        };
        if cast.from == Date {
            time = time.through("day of", Date, day_of);
        }
        compare(column, *side, time, false)
    };
    sides.iter().map(bound).collect()
}

fn compare(left: &Scalar, comparison: Comparison, right: Scalar, blank_padded: bool) -> Scalar {
    Scalar::Compare {
        comparison,
        blank_padded,
        left: Box::new(left.clone()),
        right: Box::new(right),
    }
}

/// An instant by the least or the greatest offset that the session's zone has near it. Around a change of the clocks, local times are
/// not in the order of their instants.
fn local_time<const LATEST: bool>(ctx: &StatementContext, time: &[Datum]) -> Result<Datum> {
    let Datum::TimestampTz(micros) = time[0] else {
        return Ok(time[0].clone());
    };
    let zone = &ctx.settings.time_zone.zone;
    let days = (-NEAR_DAYS..=NEAR_DAYS)
        .filter(|_| ![TIMESTAMP_NEG_INFINITY, TIMESTAMP_INFINITY].contains(&micros));
    let offsets = days.map(|day| zone.offset_at(micros.saturating_add(day * MICROS_PER_DAY)));
    let seconds = if LATEST { offsets.max() } else { offsets.min() };
    Ok(Datum::Timestamp(micros.saturating_add(
        i64::from(seconds.unwrap_or(0)) * MICROS_PER_SECOND,
    )))
}

/// Unlike the cast it cannot fail.
fn day_of(_: &StatementContext, time: &[Datum]) -> Result<Datum> {
    Ok(match time[0] {
        Datum::Timestamp(TIMESTAMP_NEG_INFINITY) => Datum::Date(DATE_NEG_INFINITY),
        Datum::Timestamp(TIMESTAMP_INFINITY) => Datum::Date(DATE_INFINITY),
        Datum::Timestamp(micros) => Datum::Date(micros.div_euclid(MICROS_PER_DAY) as i32),
        ref other => other.clone(),
    })
}

fn as_prefix(_: &StatementContext, text: &[Datum]) -> Result<Datum> {
    let escaped = text[0]
        .as_str()
        .unwrap_or_default()
        .chars()
        .flat_map(|it| ['\\', it]);
    Ok(Datum::Text(String::from_iter(escaped.chain(['%'])).into()))
}

fn as_pattern<const IGNORE_CASE: bool>(_: &StatementContext, text: &[Datum]) -> Result<Datum> {
    let expression = text[0].as_str().unwrap_or_default();
    Ok(Datum::Text(like_pattern(expression, IGNORE_CASE).into()))
}
