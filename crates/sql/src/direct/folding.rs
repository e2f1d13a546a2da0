//! What is left of a condition once the parameters are known.
//!
//! `$1 IS NULL OR customer = $1`, as programs write a filter that may be absent, has no use for an index. But in each execution it is
//! either `customer = $1` or no condition. What a [`Judge`] finds out about the parameters for that, it notes as assumptions.
//!
//! **Guarantee:** the terms that are left stay in their order, which policies rely on. A part that fails stays as it is.

use super::access::conjuncts;
use super::implication::{Judge, Question, is_known};
use super::scalar::Scalar;
use crate::functions::comparison::Comparison;
use types::Datum;

/// Whether [`Judge::condition`] or [`Judge::value`] may make something else of it.
pub fn may_fold(scalar: &Scalar) -> bool {
    let has_choice = match scalar {
        Scalar::And(terms) | Scalar::Or(terms) => {
            terms.iter().any(|it| is_known(it) || may_fold(it))
        }
        Scalar::Compare { left, right, .. } => may_fold(left) || may_fold(right),
        Scalar::Cast { operand, .. } => may_fold(operand),
        Scalar::Coalesce(values) => values.first().is_some_and(is_known),
        Scalar::Case {
            operand, branches, ..
        } => {
            let first = branches.first().map(|(when, _)| when);
            operand.as_deref().into_iter().chain(first).all(is_known)
        }
        _ => false,
    };
    has_choice && !scalar.is_row_independent()
}

impl Judge<'_> {
    /// Terms that all hold in just the rows in which the condition does. `None`: it holds in no row.
    pub fn condition(&mut self, condition: &Scalar) -> Option<Vec<Scalar>> {
        if let Some(holds) = self.holds(condition) {
            return holds.then(Vec::new);
        }
        match condition {
            Scalar::And(terms) => {
                let terms: Option<Vec<_>> = terms.iter().map(|it| self.condition(it)).collect();
                Some(terms?.into_iter().flatten().collect())
            }
            Scalar::Or(alternatives) => {
                let mut left = Vec::new();
                for mut terms in alternatives.iter().filter_map(|it| self.condition(it)) {
                    match terms.len() {
                        0 => return Some(terms),
                        1 => left.append(&mut terms),
                        _ => left.push(Scalar::And(terms)),
                    }
                }
                match &left[..] {
                    [] => None,
                    [only] => Some(conjuncts(only).to_vec()),
                    _ => Some(vec![Scalar::Or(left)]),
                }
            }
            other => match self.branch(other) {
                Some(taken) => self.condition(&taken),
                None => Some(vec![self.value(other)]),
            },
        }
    }

    /// An expression with the same value in each row.
    pub fn value(&mut self, scalar: &Scalar) -> Scalar {
        if let Some(taken) = self.branch(scalar) {
            return self.value(&taken);
        }
        let mut scalar = scalar.clone();
        if matches!(scalar, Scalar::Compare { .. } | Scalar::Cast { .. }) && may_fold(&scalar) {
            for part in scalar.parts() {
                *part = self.value(part);
            }
        }
        scalar
    }

    /// The branch that a CASE or COALESCE takes in all rows.
    fn branch(&mut self, scalar: &Scalar) -> Option<Scalar> {
        match scalar {
            _ if !may_fold(scalar) => None,
            Scalar::Coalesce(values) => {
                let (last, others) = values.split_last()?;
                for value in others {
                    if self.holds(&value.clone().not_null())? {
                        return Some(value.clone());
                    }
                }
                Some(last.clone())
            }
            Scalar::Case {
                operand,
                blank_padded,
                branches,
                otherwise,
            } => {
                for (when, then) in branches {
                    let test = operand.clone().map(|left| Scalar::Compare {
                        comparison: Comparison::Eq,
                        blank_padded: *blank_padded,
                        left,
                        right: Box::new(when.clone()),
                    });
                    if self.holds(test.as_ref().unwrap_or(when))? {
                        return Some(then.clone());
                    }
                }
                Some(
                    otherwise
                        .as_deref()
                        .cloned()
                        .unwrap_or(Scalar::Constant(Datum::Null)),
                )
            }
            _ => None,
        }
    }

    /// `None`: it depends on the row, or fails.
    fn holds(&mut self, condition: &Scalar) -> Option<bool> {
        [false, true]
            .into_iter()
            .find(|it| self.ask(condition, Question::Holds(*it)))
    }
}
