//! Whether a part of a query is an expression of an index, and whether its conditions imply the predicate of one.
//!
//! Literals are lifted out of statements, so `data ->> 'name'` is `data ->> $1` here, and the answers depend on parameters. A [`Judge`]
//! answers for those of one execution, and notes what it has found of them. Whoever keeps a plan that rests on its answers tests these
//! [`Assumption`]s before each execution.

use super::choice::{is_bound_value, widens};
use super::scalar::{Scalar, Truth};
use crate::context::StatementContext;
use crate::functions::comparison::{Comparison, compare};
use std::borrow::Cow;
use std::mem::discriminant;
use std::sync::Arc;
use types::{Datum, Jsonb};

/// What a plan may assume. Further questions are answered with no, which only leaves an index unused.
const MAX_ASSUMPTIONS: usize = 256;
/// Of an array whose elements are compared with those of a predicate, each with each.
const MAX_ELEMENTS: usize = 100;

/// See the module.
pub struct Judge<'a> {
    pub params: &'a [Datum],
    /// `None` outside of an execution, where only constants have values.
    pub ctx: Option<&'a StatementContext>,
    pub assumed: &'a mut Vec<Assumption>,
}

/// A question about a value that is the same for all rows, and the answer.
pub struct Assumption {
    value: Scalar,
    question: Question,
    answer: bool,
}

#[derive(PartialEq)]
pub(super) enum Question {
    /// No function can tell it from this one.
    IsIdenticalTo(Datum),
    /// With whether blanks at the end do not count.
    Compares(Comparison, Datum, bool),
    /// It is a pattern whose matches lie in a range: see [`super::prefixes`].
    HasPrefix,
    /// It is a pattern for which an index of trigrams would give all its rows.
    LacksTrigrams,
    /// As a condition it holds, or does not.
    Holds(bool),
}

/// `operand comparison value`.
struct Fact<'s> {
    operand: &'s Scalar,
    comparison: Comparison,
    value: &'s Scalar,
    blank_padded: bool,
}

pub(super) static TRUE: Scalar = Scalar::Constant(Datum::Bool(true));
pub(super) static FALSE: Scalar = Scalar::Constant(Datum::Bool(false));

impl Assumption {
    /// Whether the answer is the same for these parameters.
    pub fn holds(&self, params: &[Datum], ctx: &StatementContext) -> bool {
        self.question.answer(&self.value, params, Some(ctx)) == self.answer
    }
}

impl Question {
    /// No, if the value is not known.
    fn answer(&self, value: &Scalar, params: &[Datum], ctx: Option<&StatementContext>) -> bool {
        let Some(value) = value_of(value, params, ctx) else {
            return false;
        };
        match self {
            Question::IsIdenticalTo(other) => is_identical(&value, other),
            Question::Compares(comparison, other, blank_padded) => {
                let ordering = match (value.as_i64(), other.as_i64()) {
                    (Some(own), Some(other)) => Some(own.cmp(&other)),
                    _ if discriminant(&*value) != discriminant(other) => None,
                    _ => compare(&value, other, *blank_padded),
                };
                ordering.is_some_and(|ordering| comparison.holds(ordering))
            }
            Question::Holds(holds) => (*value == Datum::Bool(true)) == *holds,
            Question::HasPrefix => super::prefixes::range_of(&value).is_some(),
            Question::LacksTrigrams => (value.as_str())
                .is_some_and(|it| crate::inverted::trigrams_of_pattern(it).is_empty()),
        }
    }
}

impl Judge<'_> {
    pub(super) fn ask(&mut self, value: &Scalar, question: Question) -> bool {
        if !is_known(value) || value.may_take_long() {
            return false;
        }
        let answer = question.answer(value, self.params, self.ctx);
        let is_noted =
            |it: &Assumption| it.question == question && is_written_alike(&it.value, value);
        if matches!(value, Scalar::Constant(_)) || self.assumed.iter().any(is_noted) {
            return answer;
        } else if self.assumed.len() == MAX_ASSUMPTIONS {
            return false;
        }
        self.assumed.push(Assumption {
            value: value.clone(),
            question,
            answer,
        });
        answer
    }

    /// The value of a part of an index's definition that reads no column.
    fn constant(&self, defined: &Scalar) -> Option<Datum> {
        is_known(defined).then(|| value_of(defined, &[], self.ctx).map(Cow::into_owned))?
    }

    /// Whether a part of a query has the value of an index's expression in every row.
    pub(super) fn is_same(&mut self, part: &Scalar, defined: &Scalar) -> bool {
        match self.constant(defined) {
            Some(value) => self.ask(part, Question::IsIdenticalTo(value)),
            None => pairs(part, defined)
                .is_some_and(|pairs| pairs.into_iter().all(|(part, own)| self.is_same(part, own))),
        }
    }

    /// Whether the predicate is true wherever the condition is. No may also mean that it cannot be seen.
    pub(super) fn implies(&mut self, condition: &Scalar, predicate: &Scalar) -> bool {
        match (condition, predicate) {
            (_, Scalar::And(all)) => all.iter().all(|it| self.implies(condition, it)),
            (Scalar::Or(any), _) => any.iter().all(|it| self.implies(it, predicate)),
            (Scalar::And(all), _) if all.iter().any(|it| self.implies(it, predicate)) => true,
            (_, Scalar::Or(any)) => any.iter().any(|it| self.implies(condition, it)),
            (
                _,
                Scalar::Is {
                    truth: Truth::Null,
                    negated: true,
                    operand,
                },
            ) if strict_operands(condition).any(|it| self.is_same(bare(it), bare(operand))) => true,
            _ if self.is_same(condition, predicate) => true,
            _ => {
                let listed = self.as_list(predicate).map(|(list, ..)| list);
                let wanted = facts_of(listed.as_ref().unwrap_or(predicate));
                let Some((list, array, value)) = self.as_list(condition) else {
                    return self.follows(&facts_of(condition), &wanted);
                };
                self.follows(&facts_of(&list), &wanted)
                    && self.ask(array, Question::IsIdenticalTo(value))
            }
        }
    }

    /// `operand = ANY (array)` as an IN list of this execution's elements; the array, and its value.
    fn as_list<'s>(&self, condition: &'s Scalar) -> Option<(Scalar, &'s Scalar, Datum)> {
        let Scalar::Call {
            function,
            arguments,
            ..
        } = condition
        else {
            return None;
        };
        let ("op = any", [operand, array]) = (function.name, &arguments[..]) else {
            return None;
        };
        let value = is_known(array)
            .then(|| value_of(array, self.params, self.ctx).map(Cow::into_owned))??;
        let list = match &value {
            Datum::Array(array) if (1..=MAX_ELEMENTS).contains(&array.elements.len()) => {
                Scalar::InList {
                    negated: false,
                    blank_padded: false,
                    operand: Box::new(operand.clone()),
                    list: array
                        .elements
                        .iter()
                        .cloned()
                        .map(Scalar::Constant)
                        .collect(),
                }
            }
            _ => return None,
        };
        Some((list, array, value))
    }

    fn follows(&mut self, known: &Facts<'_>, wanted: &Facts<'_>) -> bool {
        let mut implies = |fact: &Fact<'_>, goal: &Fact<'_>| self.fact_implies(fact, goal);
        let (facts, goals) = (&known.list, &wanted.list);
        match (known.is_any, wanted.is_any) {
            (false, false) => goals
                .iter()
                .all(|goal| facts.iter().any(|it| implies(it, goal))),
            (false, true) => goals
                .iter()
                .any(|goal| facts.iter().any(|it| implies(it, goal))),
            (true, false) => facts
                .iter()
                .all(|it| goals.iter().all(|goal| implies(it, goal))),
            (true, true) => facts
                .iter()
                .all(|it| goals.iter().any(|goal| implies(it, goal))),
        }
    }

    fn fact_implies(&mut self, fact: &Fact<'_>, goal: &Fact<'_>) -> bool {
        use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        // How the fact's value must compare with the goal's.
        let needed = match (fact.comparison, goal.comparison) {
            (Eq, wanted) => wanted,
            (NotEq, NotEq) => Eq,
            (Gt, Gt | GtEq | NotEq) | (GtEq, GtEq) => GtEq,
            (GtEq, Gt | NotEq) => Gt,
            (Lt, Lt | LtEq | NotEq) | (LtEq, LtEq) => LtEq,
            (LtEq, Lt | NotEq) => Lt,
            _ => return false,
        };
        fact.blank_padded == goal.blank_padded
            && self.is_same(bare(fact.operand), bare(goal.operand))
            && self.constant(goal.value).is_some_and(|bound| {
                self.ask(
                    fact.value,
                    Question::Compares(needed, bound, fact.blank_padded),
                )
            })
    }
}

/// Whether the predicate is true wherever the condition is, in any execution. No may also mean that it cannot be seen.
pub(crate) fn always_implies(condition: &Scalar, predicate: &Scalar) -> bool {
    let mut judge = Judge {
        params: &[],
        ctx: None,
        assumed: &mut Vec::new(),
    };
    judge.implies(condition, predicate)
}

fn value_of<'s>(
    scalar: &'s Scalar,
    params: &'s [Datum],
    ctx: Option<&StatementContext>,
) -> Option<Cow<'s, Datum>> {
    match scalar {
        Scalar::Constant(value) => Some(Cow::Borrowed(value)),
        _ => scalar.eval_ref(&[], params, ctx?).ok(),
    }
}

/// It can be evaluated before any row is read, as often as need be.
pub(super) fn is_known(scalar: &Scalar) -> bool {
    is_bound_value(scalar) && !scalar.waits()
}

/// Without the casts around it that keep its values' identity and order.
pub(super) fn bare(mut scalar: &Scalar) -> &Scalar {
    while let Scalar::Cast { operand, cast } = scalar
        && widens(cast)
    {
        scalar = operand;
    }
    scalar
}

/// A condition as comparisons of which all hold, or any. There is one at least.
struct Facts<'s> {
    list: Vec<Fact<'s>>,
    is_any: bool,
}

fn facts_of<'s>(condition: &'s Scalar) -> Facts<'s> {
    let fact = |operand: &'s Scalar, comparison, value: &'s Scalar, blank_padded| Fact {
        operand,
        comparison,
        value,
        blank_padded,
    };
    let list = match condition {
        Scalar::Compare {
            comparison,
            blank_padded,
            left,
            right,
        } => vec![match left.is_row_independent() {
            true => fact(right, comparison.flipped(), left, *blank_padded),
            false => fact(left, *comparison, right, *blank_padded),
        }],
        Scalar::Between {
            negated: false,
            blank_padded,
            operand,
            low,
            high,
        } => vec![
            fact(operand, Comparison::GtEq, low, *blank_padded),
            fact(operand, Comparison::LtEq, high, *blank_padded),
        ],
        Scalar::InList {
            negated,
            blank_padded,
            operand,
            list,
        } if !list.is_empty() => {
            let comparison = if *negated {
                Comparison::NotEq
            } else {
                Comparison::Eq
            };
            let list = list
                .iter()
                .map(|it| fact(operand, comparison, it, *blank_padded));
            return Facts {
                list: list.collect(),
                is_any: !negated,
            };
        }
        Scalar::Not(operand)
        | Scalar::Is {
            truth: Truth::False,
            negated: false,
            operand,
        } => vec![fact(operand, Comparison::Eq, &FALSE, false)],
        Scalar::Is {
            truth: Truth::True,
            negated: false,
            operand,
        } => vec![fact(operand, Comparison::Eq, &TRUE, false)],
        other => vec![fact(other, Comparison::Eq, &TRUE, false)],
    };
    Facts {
        list,
        is_any: false,
    }
}

/// What is not NULL where the condition holds.
fn strict_operands(condition: &Scalar) -> impl Iterator<Item = &Scalar> {
    let operands: Vec<&Scalar> = match condition {
        Scalar::Compare { left, right, .. } => vec![left, right],
        Scalar::Like { text, pattern, .. } => vec![text, pattern],
        Scalar::Between { operand, .. } | Scalar::Not(operand) => vec![operand],
        Scalar::InList { operand, list, .. } if !list.is_empty() => vec![operand],
        Scalar::Call {
            function,
            arguments,
            ..
        } if function.strict || function.name == "op = any" => arguments.iter().collect(),
        _ => Vec::new(),
    };
    operands.into_iter().chain([condition])
}

/// The parts of two expressions side by side, if both do the same with them.
fn pairs<'s>(a: &'s Scalar, b: &'s Scalar) -> Option<Vec<(&'s Scalar, &'s Scalar)>> {
    use Scalar::{
        And, Between, Call, Case, Cast, Coalesce, Column, Compare, Distinct, InList, Is, Like, Not,
        NullIf, Or,
    };
    let is_alike = match (a, b) {
        (Column(a), Column(b)) => a == b,
        (And(_), And(_)) | (Or(_), Or(_)) | (Not(_), Not(_)) => true,
        (Coalesce(_), Coalesce(_)) | (NullIf(..), NullIf(..)) => true,
        (Compare { comparison: a, .. }, Compare { comparison: b, .. }) => a == b,
        (Distinct { distinct: a, .. }, Distinct { distinct: b, .. })
        | (InList { negated: a, .. }, InList { negated: b, .. })
        | (Between { negated: a, .. }, Between { negated: b, .. }) => a == b,
        (
            Is { truth, negated, .. },
            Is {
                truth: other,
                negated: not,
                ..
            },
        ) => (truth, negated) == (other, not),
        (
            Like {
                kind,
                negated,
                escape,
                ..
            },
            Like {
                kind: other,
                negated: not,
                escape: by,
                ..
            },
        ) => (kind, negated, escape) == (other, not, by),
        (Case { operand: a, .. }, Case { operand: b, .. }) => a.is_some() == b.is_some(),
        (Cast { cast: a, .. }, Cast { cast: b, .. }) => {
            // Whether it was written matters only where there is a length to cut to.
            let cuts_alike = a.explicit == b.explicit || a.to.typmod() == -1;
            (&a.from, &a.to) == (&b.from, &b.to)
                && cuts_alike
                && a.rules.is_none()
                && b.rules.is_none()
        }
        (Call { function: a, .. }, Call { function: b, .. }) => {
            (a.label(), &a.arguments, &a.returns) == (b.label(), &b.arguments, &b.returns)
        }
        _ => false,
    };
    let (own, other) = is_alike.then(|| (parts_of(a), parts_of(b)))?;
    (own.1 == other.1 && own.0.len() == other.0.len())
        .then(|| own.0.into_iter().zip(other.0).collect())
}

/// With whether it compares them without their blanks.
fn parts_of(scalar: &Scalar) -> (Vec<&Scalar>, bool) {
    match scalar {
        Scalar::Compare {
            left,
            right,
            blank_padded,
            ..
        }
        | Scalar::Distinct {
            left,
            right,
            blank_padded,
            ..
        } => (vec![left, right], *blank_padded),
        Scalar::NullIf(left, right)
        | Scalar::Like {
            text: left,
            pattern: right,
            ..
        } => (vec![left, right], false),
        Scalar::And(list)
        | Scalar::Or(list)
        | Scalar::Coalesce(list)
        | Scalar::Call {
            arguments: list, ..
        } => (list.iter().collect(), false),
        Scalar::Not(operand) | Scalar::Is { operand, .. } | Scalar::Cast { operand, .. } => {
            (vec![operand], false)
        }
        Scalar::InList {
            operand,
            list,
            blank_padded,
            ..
        } => (
            [&**operand].into_iter().chain(list).collect(),
            *blank_padded,
        ),
        Scalar::Between {
            operand,
            low,
            high,
            blank_padded,
            ..
        } => (vec![operand, low, high], *blank_padded),
        Scalar::Case {
            operand,
            branches,
            otherwise,
            blank_padded,
        } => {
            let branches = branches.iter().flat_map(|(when, then)| [when, then]);
            let parts = operand.as_deref().into_iter().chain(branches);
            (parts.chain(otherwise.as_deref()).collect(), *blank_padded)
        }
        _ => (Vec::new(), false),
    }
}

/// Whether they are the same for any parameters.
pub(crate) fn is_written_alike(a: &Scalar, b: &Scalar) -> bool {
    match (a, b) {
        (Scalar::Parameter(a), Scalar::Parameter(b)) => a == b,
        (Scalar::Field(a, own), Scalar::Field(b, other)) => (a, own) == (b, other),
        (Scalar::Constant(a), Scalar::Constant(b)) => is_identical(a, b),
        _ => pairs(a, b).is_some_and(|pairs| pairs.iter().all(|(a, b)| is_written_alike(a, b))),
    }
}

/// Equal values may still differ in their digits, or in the sign of a zero.
pub(crate) fn is_identical(a: &Datum, b: &Datum) -> bool {
    // A large value is mostly compared with a copy of itself.
    match (a, b) {
        (Datum::Array(a), Datum::Array(b)) if Arc::ptr_eq(a, b) => return true,
        (Datum::Record(a), Datum::Record(b)) if Arc::ptr_eq(a, b) => return true,
        (Datum::Text(a), Datum::Text(b)) | (Datum::Json(a), Datum::Json(b))
            if Arc::ptr_eq(a, b) =>
        {
            return true;
        }
        (Datum::Jsonb(Jsonb::Array(a)), Datum::Jsonb(Jsonb::Array(b))) if Arc::ptr_eq(a, b) => {
            return true;
        }
        (Datum::Jsonb(Jsonb::Object(a)), Datum::Jsonb(Jsonb::Object(b))) if Arc::ptr_eq(a, b) => {
            return true;
        }
        _ => {}
    }
    let is_plain =
        matches!(a, Datum::Text(_) | Datum::Packed(_) | Datum::Bool(_)) || a.as_i64().is_some();
    a == b && (is_plain || format!("{a:?}") == format!("{b:?}"))
}
