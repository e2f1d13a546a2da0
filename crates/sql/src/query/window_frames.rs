//! The frames of windows.
//!
//! In a plan a frame's offsets are constants, so they are computed here. Where one has a parameter, as SQLAlchemy sends them, the statement is described with
//! a stand-in and planned again for each execution ([`crate::routines::PlannedCalls::needs_values`]).

use super::binder::Binder;
use super::coerce::numeric_of;
use super::expressions::Site;
use crate::direct::{Input, Scalar};
use crate::functions::Volatility;
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use types::{Datum, Error, Interval, Result, SqlState, SqlType};

/// Enough for the microseconds of two intervals.
const LENGTH_DIGITS: i32 = 24;

/// The value of an offset.
enum Distance {
    /// In decimal digits.
    Number(String),
    Interval(Interval),
}

impl Binder<'_> {
    /// `sorts`: the keys of `order_by`. An interval that offsets measure becomes its length, in microseconds as those do.
    pub(super) fn frame(
        &mut self,
        frame: &ast::WindowFrame,
        order_by: &[ast::OrderByExpr],
        sorts: &mut [Sort],
        site: &Site<'_>,
    ) -> Result<WindowFrame> {
        let (units, measured) = match frame.units {
            ast::WindowFrameUnits::Rows => (WindowFrameUnits::Rows, None),
            ast::WindowFrameUnits::Range => (WindowFrameUnits::Range, order_by.first()),
            ast::WindowFrameUnits::Groups => (WindowFrameUnits::Groups, None),
        };
        let has_offset = [Some(&frame.start_bound), frame.end_bound.as_ref()]
            .iter()
            .any(|it| {
                use ast::WindowFrameBound::{Following, Preceding};
                matches!(it, Some(Preceding(Some(_)) | Following(Some(_))))
            });
        let key = measured.filter(|_| has_offset);
        let key = key.map(|it| self.apart(|binder| binder.settled_expr(&it.expr, site)));
        let key = key.transpose()?;
        let measured = key.as_ref().map(|it| it.ty.clone());
        let is_by_length = matches!(measured, Some(SqlType::Interval(_)));
        if let Some(key) = key.filter(|_| is_by_length) {
            let length =
                self.internal_call("interval length", vec![key], SqlType::Numeric(None))?;
            sorts[0].expr = self
                .coerce(length, &numeric_of(LENGTH_DIGITS, 0), true)?
                .expr;
        }
        let mut bound = |bound: &ast::WindowFrameBound| -> Result<WindowFrameBound> {
            let mut offset = |expr: &Option<Box<ast::Expr>>| {
                let distance = expr
                    .as_ref()
                    .map(|it| self.distance(it, measured.as_ref(), site));
                let distance = distance.transpose()?.map(|distance| match distance {
                    Distance::Interval(it) if is_by_length => {
                        Distance::Number(it.comparable_micros().to_string())
                    }
                    other => other,
                });
                offset_value(distance, units)
            };
            Ok(match bound {
                ast::WindowFrameBound::CurrentRow => WindowFrameBound::CurrentRow,
                ast::WindowFrameBound::Preceding(it) => WindowFrameBound::Preceding(offset(it)?),
                ast::WindowFrameBound::Following(it) => WindowFrameBound::Following(offset(it)?),
            })
        };
        let start = bound(&frame.start_bound)?;
        let end = frame.end_bound.as_ref().map(bound).transpose()?;
        frame_in_order(&frame.start_bound, frame.end_bound.as_ref())?;
        let end = end.unwrap_or(WindowFrameBound::CurrentRow);
        Ok(WindowFrame::new_bounds(units, start, end))
    }

    /// `measured`: the type of the key in whose values a RANGE counts.
    fn distance(
        &mut self,
        offset: &ast::Expr,
        measured: Option<&SqlType>,
        site: &Site<'_>,
    ) -> Result<Distance> {
        // The parser takes any string here for an interval.
        let offset = match offset {
            ast::Expr::Interval(it) if it.leading_field.is_none() => &*it.value,
            other => other,
        };
        let key = measured.cloned().unwrap_or(SqlType::Int8);
        if matches!(key, SqlType::Packed(_)) {
            let key = key.bare_name();
            return Err(Error::unsupported(format!(
                "RANGE with an offset over type {key}"
            )));
        }
        let around = std::mem::replace(&mut self.volatility, Volatility::Immutable);
        let mut typed = self.expr(offset, site)?;
        let is_immutable = self.volatility == Volatility::Immutable;
        self.saw_volatility(around);
        if typed.is_unknown() {
            let distance = match &key {
                SqlType::Float4 => SqlType::Float8,
                number if number.is_numeric() => number.without_typmod(),
                _ => SqlType::Interval(None),
            };
            typed = self.coerce(typed, &distance, false)?;
        }
        // Drivers say a parameter's type by a cast, and declare the narrowest integer that holds its value.
        if let ast::Expr::Cast { expr, .. } = offset
            && typed.ty.is_integer()
        {
            let inner = self.expr(expr, site)?;
            if inner.ty.is_integer() {
                typed = inner;
            }
        }
        if measured.is_some() && !measures(&typed.ty, &key) {
            let (key, offset) = (key.bare_name(), typed.ty.bare_name());
            return Err(Error::unsupported(format!(
                "RANGE over type {key} with an offset of type {offset}"
            )));
        }
        if typed.ty.is_numeric() && !typed.ty.is_integer() && key.is_integer() {
            typed = self.coerce(typed, &SqlType::Int8, true)?;
        } else if typed.ty == SqlType::Float4 && key.is_float() {
            // Its shortest digits would be another `float8`.
            typed = self.coerce(typed, &SqlType::Float8, false)?;
        }
        let value = match super::binder::constant(&typed) {
            Some(value) => Some(value),
            None if is_immutable => self.computed(&typed.expr)?,
            None => return Err(unsupported()),
        };
        let infinite = || {
            let key = key.bare_name();
            Error::unsupported(format!("an infinite frame offset over type {key}"))
                .hint("Write UNBOUNDED PRECEDING or UNBOUNDED FOLLOWING.")
        };
        let value = match (value, &key) {
            // A time of day knows no days or months.
            (Some(Datum::Interval(it)), SqlType::Time(_)) if it.is_finite() => {
                Some(Datum::Interval(Interval::new(0, 0, it.micros)))
            }
            (value, _) => value,
        };
        match (value, &typed.ty) {
            (Some(Datum::Null), _) => Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "frame offset must not be null",
            )),
            (Some(Datum::Interval(it)), _) if it.comparable_micros() < 0 => Err(negative()),
            (Some(Datum::Interval(it)), _) if !it.is_finite() => Err(infinite()),
            (Some(Datum::Interval(it)), _) => Ok(Distance::Interval(it)),
            (None, SqlType::Interval(_)) => Ok(Distance::Interval(Interval::new(0, 1, 0))),
            (_, other) if !other.is_numeric() => Err(unsupported()),
            (Some(number), ty) => match number.to_text(ty, &Default::default()) {
                text if text.starts_with('-') || text == "NaN" => Err(negative()),
                // DataFusion's decimals have no such value.
                text if text == "Infinity" && matches!(key, SqlType::Numeric(_)) => Err(infinite()),
                // DataFusion tells windows apart by their text, and then takes equal frames for one.
                text if text.contains('.') && !text.contains('e') => {
                    let short = text.trim_end_matches('0').trim_end_matches('.');
                    Ok(Distance::Number(short.to_owned()))
                }
                text => Ok(Distance::Number(text)),
            },
            (None, _) => Ok(Distance::Number("1".to_owned())),
        }
    }

    /// `None`: its parameters are not known yet, and the statement will be planned again.
    fn computed(&self, offset: &Expr) -> Result<Option<Datum>> {
        let surrounding = &self.planner.surrounding;
        let input = Input {
            schema: &DFSchema::empty(),
            places: None,
        };
        let scalar = Scalar::compile(offset, &input).filter(|it| !it.waits());
        let (scalar, context) = scalar.zip(surrounding.context).ok_or_else(unsupported)?;
        let values = surrounding.values.unwrap_or_default();
        if !scalar.any(&mut |it| matches!(it, Scalar::Parameter(at) if *at >= values.len())) {
            return scalar.eval(&[], values, context).map(Some);
        }
        let calls = surrounding.values.and(surrounding.calls);
        calls.ok_or_else(unsupported)?.lock().needs_values = true;
        Ok(None)
    }
}

/// Whether distances between keys can be of this type.
fn measures(offset: &SqlType, key: &SqlType) -> bool {
    use SqlType as T;
    match key {
        T::Date | T::Time(_) | T::Timestamp(_) | T::TimestampTz(_) | T::Interval(_) => {
            matches!(offset, T::Interval(_))
        }
        _ if key.is_integer() => offset.is_integer(),
        _ => key.is_numeric() && offset.is_numeric(),
    }
}

/// `None`: UNBOUNDED.
fn offset_value(distance: Option<Distance>, units: WindowFrameUnits) -> Result<ScalarValue> {
    Ok(match (units, distance) {
        (WindowFrameUnits::Range, None) => ScalarValue::Utf8(None),
        // DataFusion reads it as the ordering column's type later.
        (WindowFrameUnits::Range, Some(Distance::Number(text))) => ScalarValue::Utf8(Some(text)),
        (WindowFrameUnits::Range, Some(Distance::Interval(it))) => {
            crate::arrow_bridge::scalar_value(&Datum::Interval(it), &SqlType::Interval(None))?
        }
        (_, None) => ScalarValue::UInt64(None),
        (_, Some(Distance::Number(text))) => {
            ScalarValue::UInt64(Some(text.parse().map_err(|_| negative())?))
        }
        (_, Some(Distance::Interval(_))) => return Err(negative()),
    })
}

fn negative() -> Error {
    Error::new(
        SqlState(*b"22013"),
        "frame starting offset must not be negative",
    )
}

fn unsupported() -> Error {
    Error::unsupported("this kind of frame offset")
}

/// 42P20 if a frame ends before it starts, whatever its offsets.
fn frame_in_order(
    start: &ast::WindowFrameBound,
    end: Option<&ast::WindowFrameBound>,
) -> Result<()> {
    use ast::WindowFrameBound as B;
    let end = end.unwrap_or(&B::CurrentRow);
    let what = match (start, end) {
        (B::Following(None), _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, B::Preceding(None)) => "frame end cannot be UNBOUNDED PRECEDING",
        (B::CurrentRow, B::Preceding(_)) => {
            "frame starting from current row cannot have preceding rows"
        }
        (B::Following(_), B::Preceding(_) | B::CurrentRow) => {
            "frame starting from following row cannot have preceding rows"
        }
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::WINDOWING_ERROR, what))
}
