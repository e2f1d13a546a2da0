//! Aggregates over datums, for the row executor. Its caller sees to FILTER, DISTINCT and ORDER BY.

use super::collected::Collected;
use super::floats::FloatResult;
use super::fold::Fold;
use super::folded::{FoldKind, Folded};
use super::kind::Kind;
use super::pairs::{Formula, OfPairs, Sums};
use crate::functions::arithmetic::bigint_out_of_range;
use datafusion::logical_expr::AggregateUDF;
use std::cmp::Ordering;
use types::{Datum, Error, Result, Row, SqlType};

/// What an aggregate of a bound plan computes.
#[derive(Clone)]
pub struct RowAggregate {
    method: Method,
    returns: SqlType,
}

#[derive(Clone, Copy)]
enum Method {
    Count,
    Sum,
    Extreme(Ordering),
    Bits(fn(i64, i64) -> i64),
    Fold(FoldKind),
    Collect(Kind),
    Pairs(Formula),
}

/// What an aggregate keeps of the rows of one group.
pub struct Accumulator(State);

enum State {
    Count(i64),
    Value(Datum),
    Fold(Box<Fold>),
    Rows(Vec<Row>),
    Pairs(Box<Sums>),
    /// A sum of integers that rows can leave, and how many it has.
    Integers(i64, u64),
}

impl Accumulator {
    /// Whether rows can leave it, and the result is then exactly that of the others.
    pub fn can_remove(&self) -> bool {
        match &self.0 {
            State::Count(_) | State::Integers(..) => true,
            State::Fold(fold) => matches!(
                **fold,
                Fold::Numeric(_) | Fold::Interval { .. } | Fold::Spread(_)
            ),
            _ => false,
        }
    }

    /// Takes out a row that was added. See [`Self::can_remove`].
    pub fn remove(&mut self, arguments: &[Datum]) -> Result<()> {
        match (&mut self.0, arguments) {
            _ if arguments.iter().any(Datum::is_null) => {}
            (State::Count(count), _) => *count -= 1,
            (State::Fold(fold), [value]) => fold.remove(value)?,
            (State::Integers(sum, count), [Datum::Int8(value)]) => {
                *sum = sum.checked_sub(*value).ok_or_else(bigint_out_of_range)?;
                *count -= 1;
            }
            _ => return Err(Error::internal("an aggregate that gives no rows back")),
        }
        Ok(())
    }
}

impl RowAggregate {
    /// Whether its result may grow with its rows.
    pub fn collects(&self) -> bool {
        use SqlType::{Array, Bytea, Json, Jsonb, Text};
        matches!(self.method, Method::Collect(_) | Method::Fold(_))
            && matches!(self.returns, Array(_) | Bytea | Json | Jsonb | Text)
    }

    /// `None`: only DataFusion has it.
    pub fn of(function: &AggregateUDF, returns: SqlType) -> Option<RowAggregate> {
        let own = function.inner();
        let method = match (
            own.downcast_ref::<Folded>(),
            own.downcast_ref::<Collected>(),
            function.name(),
        ) {
            (Some(folded), _, _) => Method::Fold(folded.kind),
            (_, Some(collected), _) => Method::Collect(collected.kind),
            (_, _, "count") => Method::Count,
            (_, _, "sum") if returns.is_float() => {
                Method::Fold(FoldKind::Floats(FloatResult::Sum { single: false }))
            }
            (_, _, "sum") => Method::Sum,
            (_, _, "avg") => Method::Fold(FoldKind::Floats(FloatResult::Mean)),
            (_, _, "min" | "bool_and") => Method::Extreme(Ordering::Less),
            (_, _, "max" | "bool_or") => Method::Extreme(Ordering::Greater),
            (_, _, "bit_and") => Method::Bits(|a, b| a & b),
            (_, _, "bit_or") => Method::Bits(|a, b| a | b),
            (_, _, "bit_xor") => Method::Bits(|a, b| a ^ b),
            (_, _, "array_agg") => Method::Collect(Kind::Array),
            (_, _, "string_agg") => Method::Collect(Kind::Joined),
            _ => Method::Pairs(own.downcast_ref::<OfPairs>()?.formula()),
        };
        Some(RowAggregate { method, returns })
    }

    /// `Less` if it gives the least value, `Greater` if the greatest.
    pub fn extreme(&self) -> Option<Ordering> {
        match self.method {
            Method::Extreme(wanted) => Some(wanted),
            Method::Fold(FoldKind::Least) => Some(Ordering::Less),
            Method::Fold(FoldKind::Greatest) => Some(Ordering::Greater),
            _ => None,
        }
    }

    /// Whether its state grows with the rows.
    pub fn keeps_rows(&self) -> bool {
        matches!(self.method, Method::Collect(_))
    }

    pub fn start(&self) -> Accumulator {
        Accumulator(match self.method {
            Method::Count => State::Count(0),
            Method::Sum | Method::Extreme(_) | Method::Bits(_) => State::Value(Datum::Null),
            Method::Fold(kind) => State::Fold(Box::new(Fold::new(kind, false))),
            Method::Collect(_) => State::Rows(Vec::new()),
            Method::Pairs(_) => State::Pairs(Box::default()),
        })
    }

    /// For a frame whose start moves: a state that [can remove](Accumulator::can_remove) rows, if the aggregate has one.
    pub fn start_moving(&self) -> Accumulator {
        Accumulator(match (self.method, &self.returns) {
            (Method::Sum, SqlType::Int8) => State::Integers(0, 0),
            (Method::Sum, SqlType::Numeric(_)) => {
                State::Fold(Box::new(Fold::new(FoldKind::NumericSum, true)))
            }
            _ => return self.start(),
        })
    }

    pub fn add(&self, accumulator: &mut Accumulator, arguments: &[Datum]) -> Result<()> {
        match (&mut accumulator.0, self.method, arguments) {
            (State::Rows(rows), Method::Collect(kind), _) => {
                rows.extend((!kind.passes_over(arguments)).then(|| arguments.to_vec()))
            }
            _ if arguments.iter().any(Datum::is_null) => {}
            (State::Count(count), ..) => *count += 1,
            (State::Fold(fold), _, [value]) => fold.add(value.clone())?,
            (State::Pairs(sums), _, [Datum::Float8(y), Datum::Float8(x)]) => sums.add(*y, *x),
            (State::Integers(sum, count), _, [Datum::Int8(value)]) => {
                *sum = sum.checked_add(*value).ok_or_else(bigint_out_of_range)?;
                *count += 1;
            }
            (State::Value(first @ Datum::Null), _, [value]) => *first = value.clone(),
            (State::Value(best), Method::Extreme(wanted), [value]) => {
                if best.compare_typed(value, &self.returns) != wanted {
                    *best = value.clone();
                }
            }
            (State::Value(Datum::Int2(all)), Method::Bits(with), [Datum::Int2(value)]) => {
                *all = with((*all).into(), (*value).into()) as i16
            }
            (State::Value(Datum::Int4(all)), Method::Bits(with), [Datum::Int4(value)]) => {
                *all = with((*all).into(), (*value).into()) as i32
            }
            (State::Value(Datum::Int8(all)), Method::Bits(with), [Datum::Int8(value)]) => {
                *all = with(*all, *value)
            }
            (State::Value(Datum::Int8(sum)), _, [Datum::Int8(value)]) => {
                *sum = sum.checked_add(*value).ok_or_else(bigint_out_of_range)?
            }
            (State::Value(Datum::Numeric(sum)), _, [Datum::Numeric(value)]) => {
                *sum = sum.add(value)?
            }
            _ => return Err(Error::internal("an aggregate over another type")),
        }
        Ok(())
    }

    /// The result so far.
    pub fn finish(&self, accumulator: &Accumulator) -> Result<Datum> {
        match (&accumulator.0, self.method) {
            (State::Count(count), _) => Ok(Datum::Int8(*count)),
            (State::Value(value), _) => Ok(value.clone()),
            (State::Fold(fold), _) => fold.finish(),
            (State::Integers(_, 0), _) => Ok(Datum::Null),
            (State::Integers(sum, _), _) => Ok(Datum::Int8(*sum)),
            (State::Pairs(sums), Method::Pairs(formula)) => {
                Ok(sums.result(formula).map_or(Datum::Null, Datum::Float8))
            }
            (State::Rows(rows), Method::Collect(kind)) => {
                Ok(match kind.finish(rows, &self.returns)? {
                    // DataFusion's `string_agg` has the Arrow type of `json`, and a cast follows it.
                    Datum::Text(text) if self.returns == SqlType::Json => Datum::Json(text),
                    value => value,
                })
            }
            _ => Err(Error::internal("a state of another aggregate")),
        }
    }
}
