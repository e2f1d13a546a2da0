//! Window functions and their frames.

use super::expressions::type_of;
use super::{Bound, Computed};
use crate::arrow_bridge::datum_from_scalar;
use crate::functions::aggregates::RowAggregate;
use crate::query::frame_exclusion::{self, Function};
use crate::query::running_aggregates::{DEAL, GATHER};
use crate::rows::plan::{FrameEnd, Order, Step, Window, WindowFunction};
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{self as logical, Expr, WindowFrameBound, WindowFrameUnits};
use std::sync::Arc;
use types::{Datum, Numeric, SqlType};

const UNKNOWN: &str = "a window function or frame of another kind";

impl Planner<'_> {
    pub(super) fn windows(&mut self, windows: &logical::Window) -> Planned<Bound> {
        let (mut relation, scope) = self.scoped(&windows.input)?;
        let mut columns = scope.1.clone();
        for expr in &windows.window_expr {
            let mut computed = Vec::new();
            // Functions over the same window would each draw its keys.
            let window = match windows.window_expr.len() {
                1 => self.window(expr, &scope, &mut computed)?,
                _ => self.repeatable(|planner| planner.window(expr, &scope, &mut computed))?,
            };
            columns.push(window.slot);
            relation = self.over(
                self.over(relation, Step::Compute(computed)),
                Step::Window {
                    window: Arc::new(window),
                    is_presorted: false,
                },
            );
        }
        Ok((relation, columns))
    }

    fn window(&mut self, expr: &Expr, scope: &Scope, computed: &mut Computed) -> Planned<Window> {
        let call = match expr {
            Expr::Alias(alias) => return self.window(&alias.expr, scope, computed),
            Expr::WindowFunction(call) if call.params.null_treatment.is_none() => call,
            _ => return Err(UNKNOWN),
        };
        let (returns, written) = (type_of(expr, scope)?, frame_exclusion::written(call));
        let function = match (&written.function, call.fun.name()) {
            (Some(Function::Aggregate(it)), _) => {
                WindowFunction::Aggregate(RowAggregate::of(it, returns.clone()).ok_or(UNKNOWN)?)
            }
            (Some(Function::First), _) => WindowFunction::First,
            (Some(Function::Last), _) => WindowFunction::Last,
            (Some(Function::Nth), _) => WindowFunction::Nth,
            (_, "row_number") => WindowFunction::RowNumber,
            (_, "rank") => WindowFunction::Rank,
            (_, "dense_rank") => WindowFunction::DenseRank,
            (_, "percent_rank") => WindowFunction::PercentRank,
            (_, "cume_dist") => WindowFunction::CumulativeDistribution,
            (_, "ntile") => WindowFunction::Tile,
            (_, GATHER) => WindowFunction::Gather,
            (_, DEAL) => WindowFunction::Deal,
            (_, "lag") => WindowFunction::Shift(-1),
            (_, "lead") => WindowFunction::Shift(1),
            _ => return Err(UNKNOWN),
        };
        let (params, frame) = (&call.params, &call.params.window_frame);
        let mut order: Vec<Order> = self
            .slots_of(&params.partition_by, scope, computed)?
            .into_iter()
            .map(Order::ascending)
            .collect();
        order.extend(self.order_of(&params.order_by, &[], scope, computed)?);
        let (partition_keys, sort_keys) = order.split_at(params.partition_by.len());
        let origin = match (&function, partition_keys) {
            (WindowFunction::RowNumber | WindowFunction::Rank, [key]) => {
                self.rows_per_value(key.slot)
            }
            _ => None,
        };
        let origin = origin.map_or(Origin::Computed, Origin::Number);
        let end = |bound| self.frame_end(bound, frame.units, sort_keys).ok_or(UNKNOWN);
        let frame = [end(&frame.start_bound)?, end(&frame.end_bound)?];
        Ok(Window {
            function,
            arguments: self.slots_of(written.arguments, scope, computed)?,
            filter: (written.filter)
                .map(|it| self.slot_of(it, scope, computed))
                .transpose()?,
            partition_keys: params.partition_by.len(),
            order,
            frame,
            exclusion: written.exclusion,
            gives_places: crate::query::row_order::is_place(expr),
            slot: self.slot(returns, origin),
        })
    }

    /// `order`: that of the rows within a partition.
    fn frame_end(
        &self,
        bound: &WindowFrameBound,
        units: WindowFrameUnits,
        order: &[Order],
    ) -> Option<FrameEnd> {
        use WindowFrameUnits::{Groups, Range, Rows};
        let (sign, offset) = match bound {
            WindowFrameBound::CurrentRow if units == Rows => return Some(FrameEnd::Rows(0)),
            WindowFrameBound::CurrentRow => return Some(FrameEnd::Groups(0)),
            WindowFrameBound::Preceding(offset) => (-1, offset),
            WindowFrameBound::Following(offset) => (1, offset),
        };
        let count = |it: u64| sign * it.min(FrameEnd::UNBOUNDED as u64) as i64;
        Some(match (units, offset, order) {
            _ if offset.is_null() => FrameEnd::Rows(sign * FrameEnd::UNBOUNDED),
            (Rows, ScalarValue::UInt64(Some(it)), _) => FrameEnd::Rows(count(*it)),
            (Groups, ScalarValue::UInt64(Some(it)), _) => FrameEnd::Groups(count(*it)),
            (Range, _, [key]) => {
                let is_added = (sign > 0) == key.ascending;
                FrameEnd::Value(distance(offset, is_added, &self.made.types[key.slot])?)
            }
            _ => return None,
        })
    }
}

/// What is added to a key of this type, for an offset as `query::window_frames` has written it.
fn distance(offset: &ScalarValue, is_added: bool, key: &SqlType) -> Option<Datum> {
    let ScalarValue::Utf8(Some(digits)) = offset else {
        return match datum_from_scalar(offset, &SqlType::Interval(None)).ok()? {
            Datum::Interval(it) if !is_added => it.checked_neg().ok().map(Datum::Interval),
            it => Some(it),
        };
    };
    let number = format!("{}{digits}", if is_added { "" } else { "-" });
    match key {
        SqlType::Numeric(_) => Numeric::parse(&number).map(Datum::Numeric),
        _ if key.is_float() => number.parse().ok().map(Datum::Float8),
        _ if key.is_integer() => number.parse().ok().map(Datum::Int8),
        _ => None,
    }
}
