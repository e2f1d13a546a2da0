//! A column of dates that is compared with a constant time is compared with a date instead.
//!
//! `day < date '2026-01-01' + interval '1 month'` and `day > now() - interval '7 days'` convert each row's date to a time. Without
//! that call the condition is quicker, needs no guard ([`super::short_circuit`]), narrows a scan by its key and has an estimate.

use super::casts::CastUdf;
use super::statement::Statement;
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use types::SqlType;
use types::datetime::{date_to_timestamp, timestamp_is_finite, timestamp_to_date};
use types::timezone::TimeZone;

/// No zone is so many days away from UTC.
const NEAR_DAYS: i32 = 9;

/// The rule.
#[derive(Debug)]
pub(super) struct DateBounds;

impl OptimizerRule for DateBounds {
    fn name(&self) -> &str {
        "date_bounds"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let options = config.options();
        let (LogicalPlan::Filter(_), Ok(context)) = (&plan, Statement::of(&options)) else {
            return Ok(Transformed::no(plan));
        };
        let zone = &context.settings.time_zone.zone;
        plan.transform_expressions(|condition| {
            condition.transform_up(|part| {
                let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &part else {
                    return Ok(Transformed::no(part));
                };
                let by_dates = by_dates(left, *op, right, zone)
                    .or_else(|| by_dates(right, op.swap()?, left, zone));
                Ok(by_dates.map_or(Transformed::no(part), Transformed::yes))
            })
        })
    }
}

fn by_dates(converted: &Expr, op: Operator, constant: &Expr, zone: &TimeZone) -> Option<Expr> {
    let (Expr::ScalarFunction(call), Expr::Literal(ScalarValue::TimestampMicrosecond(time, _), _)) =
        (converted, constant)
    else {
        return None;
    };
    let (cast, time) = CastUdf::of(&call.func).zip(time.filter(|it| timestamp_is_finite(*it)))?;
    let (column, zone) = match (&call.args[..], &cast.from, &cast.to) {
        ([it @ Expr::Column(_)], SqlType::Date, SqlType::Timestamp(_)) => {
            (it.clone(), &TimeZone::Utc)
        }
        ([it @ Expr::Column(_)], SqlType::Date, SqlType::TimestampTz(_)) => (it.clone(), zone),
        _ => return None,
    };
    let (from, after) = (first_day_from(time, zone)?, first_day_from(time + 1, zone)?);
    Some(match op {
        Operator::Lt => column.lt(from),
        Operator::LtEq => column.lt(after),
        Operator::GtEq => column.gt_eq(from),
        Operator::Gt => column.gt_eq(after),
        _ => return None,
    })
}

/// The first day that begins at this time or later. `None` at the ends of the range of times.
fn first_day_from(time: i64, zone: &TimeZone) -> Option<Expr> {
    let near = timestamp_to_date(time);
    for day in near - NEAR_DAYS..=near + NEAR_DAYS {
        if zone.to_utc(date_to_timestamp(day).ok()?) >= time {
            return Some(lit(ScalarValue::Date32(Some(day))));
        }
    }
    None
}
