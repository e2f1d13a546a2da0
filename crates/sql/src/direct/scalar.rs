//! Compiled expressions: what an analysed DataFusion expression means, on datums.

use super::physical::PhysicalScalar;
use super::sets::Membership;
use crate::catalog::locale::TextOrder;
use crate::functions::comparison::Comparison;
use crate::functions::{Evaluate, ReturnType, ScalarFunction, Volatility};
use crate::query::casts::CastUdf;
use datafusion::common::{Column, DFSchema};
use std::sync::Arc;
use types::{Datum, SqlType};

/// What the columns of an expression refer to.
pub struct Input<'a> {
    pub schema: &'a DFSchema,
    /// Place in the executor's row of each column of the schema; `None`: the same place.
    pub places: Option<&'a [usize]>,
}

impl Input<'_> {
    pub(super) fn place(&self, column: &Column) -> Option<usize> {
        let index = self.schema.maybe_index_of_column(column)?;
        match self.places {
            Some(places) => places.get(index).copied(),
            None => Some(index),
        }
    }
}

/// Three-valued truth tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truth {
    Null,
    True,
    False,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LikeKind {
    Sensitive,
    Insensitive,
}

/// A compiled expression.
#[derive(Clone)]
pub enum Scalar {
    Column(usize),
    Constant(Datum),
    /// A parameter, from zero.
    Parameter(usize),
    /// A field of a parameter that is a record, in a routine.
    Field(usize, usize),
    Compare {
        comparison: Comparison,
        blank_padded: bool,
        left: Box<Scalar>,
        right: Box<Scalar>,
    },
    /// `IS [NOT] DISTINCT FROM`.
    Distinct {
        distinct: bool,
        blank_padded: bool,
        left: Box<Scalar>,
        right: Box<Scalar>,
    },
    And(Vec<Scalar>),
    Or(Vec<Scalar>),
    Not(Box<Scalar>),
    /// `IS [NOT] NULL | TRUE | FALSE`.
    Is {
        truth: Truth,
        negated: bool,
        operand: Box<Scalar>,
    },
    InList {
        negated: bool,
        blank_padded: bool,
        operand: Box<Scalar>,
        list: Vec<Scalar>,
    },
    /// A long list, for one execution.
    Member(Arc<Membership>),
    Between {
        negated: bool,
        blank_padded: bool,
        operand: Box<Scalar>,
        low: Box<Scalar>,
        high: Box<Scalar>,
    },
    Like {
        kind: LikeKind,
        negated: bool,
        escape: Option<char>,
        text: Box<Scalar>,
        pattern: Box<Scalar>,
    },
    Case {
        operand: Option<Box<Scalar>>,
        blank_padded: bool,
        branches: Vec<(Scalar, Scalar)>,
        otherwise: Option<Box<Scalar>>,
    },
    Coalesce(Vec<Scalar>),
    NullIf(Box<Scalar>, Box<Scalar>),
    Cast {
        operand: Box<Scalar>,
        cast: Arc<CastUdf>,
    },
    Call {
        function: Arc<ScalarFunction>,
        arguments: Vec<Scalar>,
        integers: Option<super::integers::IntegerOperator>,
    },
    /// By DataFusion, on a batch of one row.
    Physical(Arc<PhysicalScalar>),
}

/// Functions whose value can be much larger than their arguments, or whose work is, and the argument that says how large.
const MAKE_LARGE_VALUES: [(&str, usize); 6] = [
    ("array_fill", 1),
    ("factorial", 0),
    ("format", 0),
    ("lpad", 1),
    ("repeat", 1),
    ("rpad", 1),
];

/// Up to this argument they take less than a millisecond.
const SMALL_ARGUMENT: i64 = 1000;

/// Bytes of a value from which on a function of it may take more than some milliseconds.
pub(super) const LARGE_VALUE_BYTES: usize = 64 << 10;

/// A function that takes long whatever it is given.
const SLOW_BY_DESIGN: &str = "crypt";

fn size_argument(function: &str) -> Option<usize> {
    let named = |(name, size): &(&str, usize)| (*name == function).then_some(*size);
    MAKE_LARGE_VALUES.iter().find_map(named)
}

/// Whether it takes a while to compute something of the value.
pub fn is_large(value: &Datum) -> bool {
    let bytes = match value {
        Datum::Text(text) | Datum::Json(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Packed(value) => value.bytes.len(),
        _ => 0,
    };
    bytes >= LARGE_VALUE_BYTES
}

impl Scalar {
    /// `self IS NOT NULL`.
    pub fn not_null(self) -> Scalar {
        self.not(Truth::Null)
    }

    /// `self IS NOT TRUE`.
    pub fn not_true(self) -> Scalar {
        self.not(Truth::True)
    }

    fn not(self, truth: Truth) -> Scalar {
        Scalar::Is {
            truth,
            negated: true,
            operand: Box::new(self),
        }
    }

    /// A call with it of a strict function that only plans have.
    pub(super) fn through(
        self,
        name: &'static str,
        returns: SqlType,
        evaluate: Evaluate,
    ) -> Scalar {
        let function = ScalarFunction {
            name,
            arguments: Vec::new(),
            variadic: false,
            returns: ReturnType::Exact(returns),
            volatility: Volatility::Stable,
            strict: true,
            evaluate,
            kernel: None,
            formula: None,
            callee: None,
        };
        Scalar::Call {
            function: Arc::new(function),
            arguments: vec![self],
            integers: None,
        }
    }

    /// The value, if it stands somewhere already.
    #[inline]
    pub(super) fn standing<'a>(
        &'a self,
        row: &'a [Datum],
        params: &'a [Datum],
    ) -> Option<&'a Datum> {
        match self {
            Scalar::Column(place) => row.get(*place),
            Scalar::Constant(value) => Some(value),
            Scalar::Parameter(number) => params.get(*number),
            Scalar::Field(number, field) => match params.get(*number)? {
                Datum::Record(record) => record.values.get(*field),
                _ => Some(&Datum::Null),
            },
            _ => None,
        }
    }

    /// Whether the value is the same for all rows.
    pub fn is_row_independent(&self) -> bool {
        !self.any(&mut |node| matches!(node, Scalar::Column(_) | Scalar::Physical(_)))
    }

    /// Whether calls of the expression may give different values, or do more than give one.
    pub fn is_volatile(&self) -> bool {
        self.any(&mut |node| match node {
            Scalar::Call { function, .. } => function.volatility == Volatility::Volatile,
            Scalar::Physical(physical) => physical.is_volatile(),
            _ => false,
        })
    }

    /// Whether one value may take long to compute: a large one is given, or may come of small ones.
    pub fn may_take_long(&self) -> bool {
        self.any(&mut |node| match node {
            Scalar::Call { function, .. } => {
                function.name == SLOW_BY_DESIGN || size_argument(function.name).is_some()
            }
            Scalar::Constant(value) => is_large(value),
            _ => false,
        })
    }

    /// The same once the parameters are known.
    pub fn makes_large_value(&self, params: &[Datum]) -> bool {
        self.grows(params) || self.any(&mut |node| node.standing(&[], params).is_some_and(is_large))
    }

    /// Whether it makes much of little.
    pub fn grows(&self, params: &[Datum]) -> bool {
        self.any(&mut |node| match node {
            Scalar::Call { function, .. } if function.name == SLOW_BY_DESIGN => true,
            Scalar::Call {
                function,
                arguments,
                ..
            } => size_argument(function.name)
                .and_then(|size| arguments.get(size))
                .is_some_and(|size| !size.is_small(params)),
            _ => false,
        })
    }

    /// The memory of its large constants and parameters.
    pub fn large_bytes(&self, params: &[Datum]) -> usize {
        let mut bytes = 0;
        self.any(&mut |node| {
            let own = node.standing(&[], params).map(Datum::memory_size);
            bytes += own.filter(|it| *it >= LARGE_VALUE_BYTES).unwrap_or(0);
            false
        });
        bytes
    }

    /// Whether it holds each row against a large text or document. DataFusion would copy that for every few rows.
    pub fn repeats_large_value(&self, params: &[Datum]) -> bool {
        let is_copied = |value: &Datum| match value {
            Datum::Jsonb(document) => document.memory_size() >= LARGE_VALUE_BYTES,
            other => is_large(other),
        };
        !self.is_row_independent()
            && self.any(&mut |node| node.standing(&[], params).is_some_and(is_copied))
    }

    fn is_small(&self, params: &[Datum]) -> bool {
        if let Scalar::Cast { operand, .. } = self {
            return operand.is_small(params);
        }
        match self.standing(&[], params) {
            Some(Datum::Int4(number)) => i64::from(*number) <= SMALL_ARGUMENT,
            Some(Datum::Int8(number)) => *number <= SMALL_ARGUMENT,
            // A width in a format, of four digits at least.
            Some(Datum::Text(format)) => !format
                .as_bytes()
                .windows(4)
                .any(|four| four.iter().all(u8::is_ascii_digit)),
            Some(Datum::Null) => true,
            _ => false,
        }
    }

    /// Whether it has calls that are to be waited for: [`crate::waiting`].
    pub fn waits(&self) -> bool {
        self.any(&mut |node| match node {
            Scalar::Call { function, .. } => function.waits(),
            Scalar::Physical(physical) => physical.waits(),
            Scalar::Cast { cast, .. } => cast.rules.as_ref().is_some_and(|rules| rules.waits()),
            _ => false,
        })
    }

    /// Places of the row that the expression reads.
    pub fn collect_columns(&self, out: &mut Vec<usize>) {
        self.any(&mut |node| {
            match node {
                Scalar::Column(place) => out.push(*place),
                Scalar::Physical(physical) => out.extend_from_slice(physical.places()),
                _ => {}
            }
            false
        });
    }

    /// The value that it orders, and how: see [`crate::catalog::locale`].
    pub(crate) fn ordered_value(&self) -> (&Scalar, TextOrder) {
        if let Scalar::Cast { operand, cast } = self
            && let Some(texts) = cast.text_order()
        {
            return (operand, texts);
        }
        (self, TextOrder::default())
    }

    /// Whether it only compares these columns: it cannot fail on them, and cannot tell equal values apart.
    pub(crate) fn only_compares(&self, own: &std::ops::Range<usize>) -> bool {
        let reads_own = |scalar: &Scalar| {
            scalar.any(&mut |it| matches!(it, Scalar::Column(place) if own.contains(place)))
        };
        !self.any(&mut |part| match part {
            Scalar::Call { function, .. } if function.name == "op = any" => false,
            Scalar::Call { .. } | Scalar::Cast { .. } | Scalar::Like { .. } => {
                super::choice::ordered_column(part).is_none() && reads_own(part)
            }
            Scalar::Physical(physical) => physical.places().iter().any(|it| own.contains(it)),
            _ => false,
        })
    }

    /// Replaces the outermost parts for which `replace` has something.
    pub(crate) fn rewrite(&mut self, replace: &mut dyn FnMut(&Scalar) -> Option<Scalar>) {
        match replace(self) {
            Some(other) => *self = other,
            None => self
                .parts()
                .into_iter()
                .for_each(|part| part.rewrite(replace)),
        }
    }

    pub(crate) fn parts(&mut self) -> Vec<&mut Scalar> {
        match self {
            Scalar::Column(_)
            | Scalar::Constant(_)
            | Scalar::Parameter(_)
            | Scalar::Field(..)
            | Scalar::Physical(_)
            | Scalar::Member(_) => Vec::new(),
            Scalar::Compare { left, right, .. }
            | Scalar::Distinct { left, right, .. }
            | Scalar::NullIf(left, right) => vec![left, right],
            Scalar::And(list)
            | Scalar::Or(list)
            | Scalar::Coalesce(list)
            | Scalar::Call {
                arguments: list, ..
            } => list.iter_mut().collect(),
            Scalar::Not(operand) | Scalar::Is { operand, .. } | Scalar::Cast { operand, .. } => {
                vec![operand]
            }
            Scalar::InList { operand, list, .. } => {
                [&mut **operand].into_iter().chain(list).collect()
            }
            Scalar::Between {
                operand, low, high, ..
            } => vec![operand, low, high],
            Scalar::Like { text, pattern, .. } => vec![text, pattern],
            Scalar::Case {
                operand,
                branches,
                otherwise,
                ..
            } => {
                let branches = branches.iter_mut().flat_map(|(when, then)| [when, then]);
                branches
                    .chain(operand.as_deref_mut())
                    .chain(otherwise.as_deref_mut())
                    .collect()
            }
        }
    }

    pub(crate) fn any(&self, test: &mut dyn FnMut(&Scalar) -> bool) -> bool {
        if test(self) {
            return true;
        }
        match self {
            Scalar::Column(_)
            | Scalar::Constant(_)
            | Scalar::Parameter(_)
            | Scalar::Field(..)
            | Scalar::Physical(_) => false,
            Scalar::Compare { left, right, .. } | Scalar::Distinct { left, right, .. } => {
                left.any(test) || right.any(test)
            }
            Scalar::NullIf(left, right) => left.any(test) || right.any(test),
            Scalar::And(list) | Scalar::Or(list) | Scalar::Coalesce(list) => {
                list.iter().any(|item| item.any(test))
            }
            Scalar::Not(operand) | Scalar::Is { operand, .. } | Scalar::Cast { operand, .. } => {
                operand.any(test)
            }
            Scalar::InList { operand, list, .. } => {
                operand.any(test) || list.iter().any(|item| item.any(test))
            }
            Scalar::Member(member) => member.operands().iter().any(|item| item.any(test)),
            Scalar::Between {
                operand, low, high, ..
            } => operand.any(test) || low.any(test) || high.any(test),
            Scalar::Like { text, pattern, .. } => text.any(test) || pattern.any(test),
            Scalar::Case {
                operand,
                branches,
                otherwise,
                ..
            } => {
                operand.iter().any(|item| item.any(test))
                    || branches.iter().any(|(a, b)| a.any(test) || b.any(test))
                    || otherwise.iter().any(|item| item.any(test))
            }
            Scalar::Call { arguments, .. } => arguments.iter().any(|item| item.any(test)),
        }
    }
}
