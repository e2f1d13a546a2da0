//! RANGE frames of days or months over a `timestamptz`, in a session whose zone has summer time.
//!
//! Such a distance is counted on the wall clock, and DataFusion counts it in UTC. So the call becomes the window function of
//! [`super::frame_exclusion`], which then finds its frames here.

use super::errors::external;
use super::statement::Statement;
use crate::arrow_bridge::datum_from_scalar;
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::array::{Array, TimestampMicrosecondArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, WindowFrameBound, WindowFrameUnits,
};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use types::datetime_fn::timestamptz_plus_interval;
use types::timezone::TimeZone;
use types::{Datum, Interval, SqlType};

/// Gives the calls of a window step such frames where they need them.
pub(super) fn in_zone(step: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
    let (LogicalPlan::Window(window), Ok(context)) = (&step, Statement::of(options)) else {
        return Ok(step);
    };
    let zone @ TimeZone::Named(_) = &context.settings.time_zone.zone else {
        return Ok(step);
    };
    let (schema, names) = (Arc::clone(window.input.schema()), NamePreserver::new(&step));
    let changed = step.transform_expressions(|expr| {
        let name = names.save(&expr);
        let changed = expr.transform_up(|mut part| {
            if let Expr::WindowFunction(call) = &mut part
                && let Some(frame) = LocalFrame::of(&call.params, &schema, zone)
            {
                super::frame_exclusion::give_frame(call, frame);
                return Ok(Transformed::yes(part));
            }
            Ok(Transformed::no(part))
        });
        Ok(changed?.update_data(|expr| name.restore(expr)))
    });
    changed.data()
}

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LocalFrame {
    /// What is added to a row's key for the start and the end. `None`: UNBOUNDED.
    distances: [Option<Distance>; 2],
    ascending: bool,
    nulls_first: bool,
    zone: TimeZone,
}

/// Months, days and microseconds. As an [`Interval`], a month would be equal to 30 days.
type Distance = (i32, i32, i64);

impl Eq for LocalFrame {}

impl Hash for LocalFrame {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.distances.hash(state);
    }
}

impl LocalFrame {
    fn of(call: &WindowFunctionParams, schema: &DFSchema, zone: &TimeZone) -> Option<Self> {
        let (frame, [key]) = (&call.window_frame, &call.order_by[..]) else {
            return None;
        };
        if frame.units != WindowFrameUnits::Range
            || !matches!(
                key.expr.get_type(schema),
                Ok(DataType::Timestamp(_, Some(_)))
            )
        {
            return None;
        }
        let distance = |bound: &WindowFrameBound| {
            let (offset, is_later) = match bound {
                WindowFrameBound::CurrentRow => return Some(Some((0, 0, 0))),
                WindowFrameBound::Preceding(offset) => (offset, !key.asc),
                WindowFrameBound::Following(offset) => (offset, key.asc),
            };
            if offset.is_null() {
                return Some(None);
            }
            let Ok(Datum::Interval(it)) = datum_from_scalar(offset, &SqlType::Interval(None))
            else {
                return None;
            };
            let it = if is_later { it } else { it.checked_neg().ok()? };
            Some(Some((it.months, it.days, it.micros)))
        };
        let distances = [distance(&frame.start_bound)?, distance(&frame.end_bound)?];
        let has_days = distances.iter().flatten().any(|it| (it.0, it.1) != (0, 0));
        has_days.then(|| LocalFrame {
            distances,
            ascending: key.asc,
            nulls_first: key.nulls_first,
            zone: zone.clone(),
        })
    }

    /// Whether rows ever leave it.
    pub fn moves(&self) -> bool {
        self.distances[0].is_some()
    }

    /// The frame of a row, from that of the row before. As in PostgreSQL, neither end goes back, also where the clock does.
    pub fn of_row(
        &self,
        keys: &TimestampMicrosecondArray,
        row: usize,
        before: &Range<usize>,
    ) -> Result<Range<usize>> {
        let key = |at: usize| keys.is_valid(at).then(|| keys.value(at));
        let passed =
            |(months, days, micros): Distance, from: usize, passes: fn(Ordering) -> bool| {
                let distance = Interval {
                    months,
                    days,
                    micros,
                };
                let bound = key(row).map(|it| timestamptz_plus_interval(it, &distance, &self.zone));
                let bound = bound.transpose().map_err(external)?;
                let stop = (from..keys.len()).find(|at| !passes(self.compare(key(*at), bound)));
                Result::<usize>::Ok(stop.unwrap_or(keys.len()))
            };
        let [start, end] = self.distances;
        let start = start.map_or(Ok(0), |it| passed(it, before.start, Ordering::is_lt))?;
        let end = end.map_or(Ok(keys.len()), |it| passed(it, before.end, Ordering::is_le))?;
        Ok(start..end)
    }

    /// In the order of the window.
    fn compare(&self, a: Option<i64>, b: Option<i64>) -> Ordering {
        let is_in_order = match a.is_some() && b.is_some() {
            true => self.ascending,
            false => self.nulls_first,
        };
        if is_in_order { a.cmp(&b) } else { b.cmp(&a) }
    }
}
