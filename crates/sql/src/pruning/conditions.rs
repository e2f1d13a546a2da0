//! What conditions say of partition keys.

use super::family::{Family, Key};
use super::regions::{Interval, Region, everything, intersection};
use crate::catalog::locale::{TextOrder, in_key_type};
use crate::context::StatementContext;
use crate::direct::bounds::{Converted, to_key_type};
use crate::direct::choice::plain_column;
use crate::direct::scalar::Truth;
use crate::direct::{Scalar, convert};
use crate::functions::comparison::Comparison;
use crate::query::casts::CastUdf;
use smallvec::{SmallVec, smallvec};
use types::interval::MICROS_PER_DAY;
use types::{Datum, SqlType};

/// Holds wherever its condition does.
pub(super) enum Test {
    /// Without any it says nothing.
    All(Vec<Test>),
    Any(Vec<Test>),
    Compare(Operand, Comparison, Scalar),
    /// `= ANY (array)`.
    Member(Operand, Scalar),
    /// IS NULL, or with `false` IS NOT NULL.
    Null(Operand, bool),
}

/// A partition key in a condition.
#[derive(Clone)]
pub(super) struct Operand {
    key: usize,
    /// It is the key only if the two values of each pair are equal: a literal of the key's expression is a parameter here.
    given: Vec<(Scalar, Scalar)>,
    /// It is converted to another type of times: the way back, and by how many days that may be off.
    back: Option<(CastUdf, i32)>,
}

/// One execution.
struct Values<'a> {
    family: &'a Family,
    params: &'a [Datum],
    ctx: &'a StatementContext,
    /// Rows also count where a condition is NULL.
    admits_null: bool,
}

type Intervals = SmallVec<[Interval; 2]>;

const VOID: Test = Test::All(Vec::new());

impl Test {
    pub fn of_all(family: &Family, conditions: &[Scalar]) -> Test {
        let tests = conditions.iter().map(|it| Test::of(family, it, false));
        Test::joined(tests, true)
    }

    pub fn is_void(&self) -> bool {
        matches!(self, Test::All(tests) if tests.is_empty())
    }

    /// Whether it leaves the key one value at most.
    pub fn fixes(&self, key: usize) -> bool {
        match self {
            Test::All(tests) => tests.iter().any(|it| it.fixes(key)),
            Test::Compare(on, Comparison::Eq, _) | Test::Null(on, true) => {
                on.key == key && on.given.is_empty() && on.back.is_none()
            }
            _ => false,
        }
    }

    pub fn reads_beyond(&self, parameters: usize) -> bool {
        match self {
            Test::All(tests) | Test::Any(tests) => {
                tests.iter().any(|it| it.reads_beyond(parameters))
            }
            Test::Compare(_, _, value) | Test::Member(_, value) => is_beyond(value, parameters),
            Test::Null(..) => false,
        }
    }

    /// Where the conditions may be true; with `admits_null`, where they need not be false.
    pub fn regions(
        &self,
        family: &Family,
        params: &[Datum],
        ctx: &StatementContext,
        admits_null: bool,
    ) -> Vec<Region> {
        let values = Values {
            family,
            params,
            ctx,
            admits_null,
        };
        let regions = values.regions(self);
        regions.unwrap_or_else(|| vec![everything(family.keys.len())])
    }

    /// `negated`: where the condition is false, which is not where it is NULL.
    fn of(family: &Family, condition: &Scalar, negated: bool) -> Test {
        let compared = |operand: &Scalar,
                        comparison: Comparison,
                        value: &Scalar,
                        blank_padded: bool,
                        negated: bool| {
            let comparison = if negated {
                opposite(comparison)
            } else {
                comparison
            };
            let is_equality = matches!(comparison, Comparison::Eq | Comparison::NotEq);
            let (operand, texts) = operand.ordered_value();
            // With its blanks a text may sort otherwise.
            let on = Operand::of(family, operand).filter(|on| {
                family.keys[on.key].padding.is_some() == blank_padded
                    && (is_equality
                        || !blank_padded && texts == TextOrder::of(&family.keys[on.key].sql_type))
                    && is_known(value)
            });
            on.map(|on| Test::Compare(on, comparison, value.clone()))
        };
        let test = match condition {
            Scalar::Not(operand) => return Test::of(family, operand, !negated),
            Scalar::And(terms) | Scalar::Or(terms) => {
                let tests = terms.iter().map(|it| Test::of(family, it, negated));
                return Test::joined(tests, matches!(condition, Scalar::And(_)) != negated);
            }
            Scalar::Compare {
                comparison,
                blank_padded,
                left,
                right,
            } => compared(left, *comparison, right, *blank_padded, negated)
                .or_else(|| compared(right, comparison.flipped(), left, *blank_padded, negated)),
            Scalar::Between {
                negated: own,
                blank_padded,
                operand,
                low,
                high,
            } => {
                let negated = negated != *own;
                let ends = [(Comparison::GtEq, low), (Comparison::LtEq, high)];
                let tests = ends.into_iter().map(|(comparison, end)| {
                    compared(operand, comparison, end, *blank_padded, negated).unwrap_or(VOID)
                });
                Some(Test::joined(tests, !negated))
            }
            Scalar::InList {
                negated: own,
                blank_padded,
                operand,
                list,
            } => {
                let negated = negated != *own;
                let tests = list.iter().map(|item| {
                    compared(operand, Comparison::Eq, item, *blank_padded, negated).unwrap_or(VOID)
                });
                Some(Test::joined(tests, negated))
            }
            Scalar::Is {
                truth: Truth::Null,
                negated: own,
                operand,
            } => Operand::of(family, operand).map(|on| Test::Null(on, negated == *own)),
            Scalar::Is {
                truth,
                negated: own,
                operand,
            } => (negated == *own).then(|| Test::of(family, operand, *truth == Truth::False)),
            Scalar::Call {
                function,
                arguments,
                ..
            } if function.name == "op = any" => match &arguments[..] {
                [operand, array] if !negated && is_known(array) => Operand::of(family, operand)
                    .filter(|on| family.keys[on.key].padding.is_none())
                    .map(|on| Test::Member(on, array.clone())),
                _ => None,
            },
            flag => {
                let value = Scalar::Constant(Datum::Bool(!negated));
                compared(flag, Comparison::Eq, &value, false, false)
            }
        };
        test.unwrap_or(VOID)
    }

    /// By AND if `all`, else by OR.
    fn joined(tests: impl Iterator<Item = Test>, all: bool) -> Test {
        let mut kept = Vec::new();
        for test in tests {
            match test.is_void() {
                true if all => {}
                true => return VOID,
                false => kept.push(test),
            }
        }
        if all {
            Test::All(kept)
        } else {
            Test::Any(kept)
        }
    }
}

impl Operand {
    fn of(family: &Family, scalar: &Scalar) -> Option<Operand> {
        if let Scalar::Cast { operand, cast } = scalar
            && cast.rules.is_none()
            && cast.to.typmod() == -1
            && let Some(days) = slack_days(&cast.from, &cast.to)
            && let Some(on) = Operand::plain(family, operand)
        {
            let back = CastUdf::new(cast.to.clone(), cast.from.without_typmod(), true);
            let back = Some((back, days));
            return Operand::plain(family, scalar).or(Some(Operand { back, ..on }));
        }
        Operand::plain(family, scalar)
    }

    fn plain(family: &Family, scalar: &Scalar) -> Option<Operand> {
        family.keys.iter().enumerate().find_map(|(key, own)| {
            let mut given = Vec::new();
            let is_key = match own.value {
                Scalar::Column(position) => {
                    let is_call = |part: &Scalar| matches!(part, Scalar::Call { .. });
                    plain_column(scalar) == Some(position)
                        && (own.padding.is_some() || !scalar.any(&mut |part| is_call(part)))
                }
                _ => is_same(scalar, &own.value, &mut given),
            };
            let back = None;
            is_key.then_some(Operand { key, given, back })
        })
    }
}

impl Values<'_> {
    /// `None`: nothing is known.
    fn regions(&self, test: &Test) -> Option<Vec<Region>> {
        let (on, mut intervals) = match test {
            Test::All(tests) => {
                let each = tests.iter().filter_map(|it| self.regions(it));
                return each.reduce(intersection);
            }
            Test::Any(tests) => {
                let mut all = Vec::new();
                for test in tests {
                    all.extend(self.regions(test)?);
                }
                return Some(all);
            }
            Test::Null(on, true) => (on, smallvec![Interval::at(Datum::Null)]),
            Test::Null(on, false) => (on, smallvec![Interval::not_null()]),
            Test::Compare(on, comparison, value) => {
                (on, self.compared(on, *comparison, self.eval(value)?)?)
            }
            Test::Member(on, array) => {
                let mut all = Intervals::new();
                if let Datum::Array(array) = self.eval(array)? {
                    for element in &array.elements {
                        all.extend(self.compared(on, Comparison::Eq, element.clone())?);
                    }
                } else if self.admits_null {
                    return None;
                }
                (on, all)
            }
        };
        if self.admits_null && !matches!(test, Test::Null(..)) {
            intervals.push(Interval::at(Datum::Null));
        }
        for (written, defined) in &on.given {
            // Equal values of other types may be told apart.
            let value = self.eval(written)?;
            let is_plain = matches!(value, Datum::Text(_)) || value.as_i64().is_some();
            if !is_plain || value != self.eval(defined)? {
                return None;
            }
        }
        let region = |interval: Interval| interval.of_key(on.key, self.family.keys.len());
        Some(intervals.into_iter().map(region).collect())
    }

    fn eval(&self, value: &Scalar) -> Option<Datum> {
        if is_beyond(value, self.params.len()) {
            return None;
        }
        value.eval(&[], self.params, self.ctx).ok()
    }

    /// The keys for which a comparison holds.
    fn compared(&self, on: &Operand, comparison: Comparison, value: Datum) -> Option<Intervals> {
        use Comparison::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if self.admits_null && value.is_null() {
            return None;
        }
        let Key {
            sql_type, padding, ..
        } = &self.family.keys[on.key];
        if let (Some((back, days)), false) = (&on.back, value.is_null()) {
            let near = convert(value, back, self.ctx).ok()?;
            let from = Interval::above(&shifted(&near, -days)?, true);
            let to = Interval::below(&shifted(&near, *days)?, true);
            return Some(match comparison {
                Eq => from.and(&to).into_iter().collect(),
                Gt | GtEq => smallvec![from],
                Lt | LtEq => smallvec![to],
                NotEq => smallvec![Interval::not_null()],
            });
        }
        let value = match padding {
            Some(padding) => convert(value, padding, self.ctx).ok()?,
            None => in_key_type(&value, sql_type).into_owned(),
        };
        Some(match (to_key_type(value, sql_type), comparison) {
            (Converted::Exact(value), Eq) => smallvec![Interval::at(value)],
            (Converted::Exact(value), NotEq) => {
                smallvec![
                    Interval::below(&value, false),
                    Interval::above(&value, false)
                ]
            }
            (Converted::Exact(value), Gt | GtEq) => {
                smallvec![Interval::above(&value, comparison == GtEq)]
            }
            (Converted::Exact(value), Lt | LtEq) => {
                smallvec![Interval::below(&value, comparison == LtEq)]
            }
            (Converted::Below, NotEq | Gt | GtEq) | (Converted::Above, NotEq | Lt | LtEq) => {
                smallvec![Interval::not_null()]
            }
            _ => Intervals::new(),
        })
    }
}

/// Whether it can be evaluated before any row is read, at once and as often as one likes.
fn is_known(value: &Scalar) -> bool {
    value.is_row_independent() && !value.is_volatile() && !value.waits() && !value.may_take_long()
}

fn is_beyond(value: &Scalar, parameters: usize) -> bool {
    value.any(&mut |part| matches!(part, Scalar::Parameter(number) if *number >= parameters))
}

fn opposite(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Eq => Comparison::NotEq,
        Comparison::NotEq => Comparison::Eq,
        Comparison::Lt => Comparison::GtEq,
        Comparison::LtEq => Comparison::Gt,
        Comparison::Gt => Comparison::LtEq,
        Comparison::GtEq => Comparison::Lt,
    }
}

/// Whether an expression is that of a key, `given` that some values are equal.
fn is_same(written: &Scalar, key: &Scalar, given: &mut Vec<(Scalar, Scalar)>) -> bool {
    match (written, key) {
        _ if is_known(written) && is_known(key) => {
            given.push((written.clone(), key.clone()));
            true
        }
        (Scalar::Column(a), Scalar::Column(b)) => a == b,
        (
            Scalar::Cast { operand, cast },
            Scalar::Cast {
                operand: inner,
                cast: own,
            },
        ) => (&cast.from, &cast.to) == (&own.from, &own.to) && is_same(operand, inner, given),
        (
            Scalar::Call {
                function,
                arguments,
                ..
            },
            Scalar::Call {
                function: own,
                arguments: inner,
                ..
            },
        ) => {
            let mut pairs = arguments.iter().zip(inner);
            // A key calls no routine, and arguments of the same types lead to the same one of a name's functions.
            (function.name, function.callee.is_none()) == (own.name, true)
                && arguments.len() == inner.len()
                && pairs.all(|(a, b)| is_same(a, b, given))
        }
        _ => false,
    }
}

/// Of a conversion between times that keeps their order, but for changes of a zone's clocks: those were of a day at most.
fn slack_days(from: &SqlType, to: &SqlType) -> Option<i32> {
    match (from, to) {
        (SqlType::Date, SqlType::Timestamp(_)) => Some(0),
        (SqlType::Date | SqlType::Timestamp(_), SqlType::TimestampTz(_)) => Some(1),
        _ => None,
    }
}

fn shifted(time: &Datum, days: i32) -> Option<Datum> {
    match time {
        Datum::Date(date) => Some(Datum::Date(date.saturating_add(days))),
        Datum::Timestamp(micros) => Some(Datum::Timestamp(
            micros.saturating_add(i64::from(days) * MICROS_PER_DAY),
        )),
        _ => None,
    }
}
