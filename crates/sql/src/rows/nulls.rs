//! What an expression gives where all slots of a relation are NULL, as a left join leaves them for a row without a partner.

use super::value::{Slot, Value};
use crate::direct::Scalar;
use crate::direct::scalar::Truth;
use std::ops::Range;

impl Value {
    /// Whether it cannot hold there. The left join is then an inner one, and may begin with either side.
    pub fn rejects_nulls(&self, own: &Range<Slot>) -> bool {
        is_never(true, &self.scalar, own)
    }

    /// Whether it is NULL there, and so is each of its parts that reads a slot: none of those can fail.
    pub fn only_passes_nulls(&self, own: &Range<Slot>) -> bool {
        let mut has_value = |part: &Scalar| !is_null(part, own) && !part.is_row_independent();
        self.subqueries.is_empty() && self.reads_any(own) && !self.scalar.any(&mut has_value)
    }
}

/// Whether the condition is NULL there, or the opposite of `value`.
fn is_never(value: bool, condition: &Scalar, own: &Range<Slot>) -> bool {
    match (condition, value) {
        (Scalar::And(terms), true) | (Scalar::Or(terms), false) => {
            terms.iter().any(|it| is_never(value, it, own))
        }
        (Scalar::And(terms), false) | (Scalar::Or(terms), true) => {
            terms.iter().all(|it| is_never(value, it, own))
        }
        (Scalar::Not(operand), _) => is_never(!value, operand, own),
        (
            Scalar::Is {
                truth,
                negated,
                operand,
            },
            _,
        ) => match truth {
            Truth::Null => *negated == value && is_null(operand, own),
            _ => *negated != value && is_never(*truth == Truth::True, operand, own),
        },
        (
            Scalar::Between {
                negated,
                operand,
                low,
                high,
                ..
            },
            _,
        ) if *negated != value => [operand, low, high].iter().any(|it| is_null(it, own)),
        // It is false for an empty array, and so not strict.
        (
            Scalar::Call {
                function,
                arguments,
                ..
            },
            true,
        ) if function.name == "op = any" => arguments.iter().any(|it| is_null(it, own)),
        _ => is_null(condition, own),
    }
}

fn is_null(value: &Scalar, own: &Range<Slot>) -> bool {
    let of = |part: &Scalar| is_null(part, own);
    match value {
        Scalar::Column(slot) => own.contains(slot),
        Scalar::Compare { left, right, .. } => of(left) || of(right),
        Scalar::Like { text, pattern, .. } => of(text) || of(pattern),
        Scalar::Not(operand) | Scalar::NullIf(operand, _) | Scalar::Between { operand, .. } => {
            of(operand)
        }
        Scalar::InList { operand, list, .. } => !list.is_empty() && of(operand),
        // A domain may refuse NULL.
        Scalar::Cast { operand, cast } => cast.rules.is_none() && of(operand),
        Scalar::Coalesce(values) => values.iter().all(of),
        Scalar::Call {
            function,
            arguments,
            ..
        } => function.strict && arguments.iter().any(of),
        _ => false,
    }
}
