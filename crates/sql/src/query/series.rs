//! `generate_series`: its elements one after the other, and the plan step that streams them.
//!
//! Set-returning functions are arrays that Unnest takes apart (see [`super::set_functions`]). A series may be longer
//! than memory, or have no end, of which LIMIT wants the beginning. So where a series of constants is all that an Unnest
//! is given, the physical optimiser puts a [`SeriesExec`] in its place.

use super::bounded::BATCH_ROWS;
use super::errors::external;
use super::functions::FunctionUdf;
use super::statement::Statement;
use crate::arrow_bridge::{array_from_datums, datum_at};
use crate::context::StatementContext;
use datafusion::arrow::array::{Int64Array, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use types::datetime_fn::{timestamp_plus_interval, timestamptz_plus_interval};
use types::timezone::TimeZone;
use types::{Datum, Error, Interval, Numeric, Result, SqlState, SqlType};

/// The registry-like name of the function.
pub(crate) const NAME: &str = "generate_series";

/// What is left of a series.
pub(crate) struct Series {
    /// The element given last; at first none.
    last: Option<Datum>,
    from: Datum,
    to: Datum,
    step: Step,
    ascending: bool,
}

enum Step {
    Integer(i64),
    Numeric(Numeric),
    Time(Interval),
    ZonedTime(Interval, TimeZone),
}

impl Series {
    /// The series of `from`, `to`, perhaps a step, and perhaps the zone in which days are counted.
    pub fn new(context: &StatementContext, arguments: &[Datum]) -> Result<Series> {
        let (from, to, step) = match arguments {
            [from, to] => (from, to, None),
            [from, to, step] | [from, to, step, _] => (from, to, Some(step)),
            _ => return Err(Error::internal("a series without bounds")),
        };
        let zone = || match arguments.get(3).and_then(Datum::as_str) {
            Some(name) => TimeZone::parse(name),
            None => Ok(super::casts::format_context(&context.settings).time_zone),
        };
        let step = match (from, step) {
            (Datum::Int4(_) | Datum::Int8(_), None) => Step::Integer(1),
            (Datum::Int4(_), Some(Datum::Int4(step))) => Step::Integer(i64::from(*step)),
            (Datum::Int8(_), Some(Datum::Int8(step))) => Step::Integer(*step),
            (Datum::Numeric(_), None) => Step::Numeric(Numeric::from(1i64)),
            (Datum::Numeric(_), Some(Datum::Numeric(step))) => Step::Numeric(step.clone()),
            (Datum::Timestamp(_), Some(Datum::Interval(step))) => Step::Time(*step),
            (Datum::TimestampTz(_), Some(Datum::Interval(step))) => Step::ZonedTime(*step, zone()?),
            _ => return Err(Error::internal("a series of mixed types")),
        };
        let finite = |datum: &Datum| match datum {
            Datum::Numeric(number) => number.is_finite(),
            _ => true,
        };
        let sign = match &step {
            Step::Integer(step) => step.signum(),
            Step::Numeric(step) if !step.is_finite() || !finite(from) || !finite(to) => 0,
            Step::Numeric(step) => i64::from(step.signum()),
            Step::Time(step) | Step::ZonedTime(step, _) if !step.is_finite() => {
                let message = "step size cannot be infinite";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            Step::Time(step) | Step::ZonedTime(step, _) => step.comparable_micros().signum() as i64,
        };
        if sign == 0 {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "step size cannot equal zero",
            ));
        }
        Ok(Series {
            last: None,
            from: from.clone(),
            to: to.clone(),
            step,
            ascending: sign > 0,
        })
    }

    /// The next element; `None` at the end.
    pub fn next(&mut self) -> Result<Option<Datum>> {
        let next = match &self.last {
            None => self.from.clone(),
            Some(last) => match self.after(last)? {
                Some(next) => next,
                None => return Ok(None),
            },
        };
        let order = match (&next, &self.to) {
            (Datum::Int4(next), Datum::Int4(to)) => next.cmp(to),
            (Datum::Int8(next), Datum::Int8(to)) => next.cmp(to),
            (Datum::Numeric(next), Datum::Numeric(to)) => next.cmp(to),
            (Datum::Timestamp(next), Datum::Timestamp(to))
            | (Datum::TimestampTz(next), Datum::TimestampTz(to)) => next.cmp(to),
            _ => return Err(Error::internal("a series of mixed types")),
        };
        let beyond = match self.ascending {
            true => Ordering::Greater,
            false => Ordering::Less,
        };
        if order == beyond {
            return Ok(None);
        }
        self.last = Some(next.clone());
        Ok(Some(next))
    }

    /// The next elements, at most so many, if they are integers.
    fn next_integers(&mut self, most: usize) -> Option<Vec<i64>> {
        let (Step::Integer(step), to) = (&self.step, self.to.as_i64()?) else {
            return None;
        };
        let first = match &self.last {
            Some(last) => last.as_i64()?.checked_add(*step),
            None => self.from.as_i64(),
        };
        let all = std::iter::successors(first, |it| it.checked_add(*step));
        let within = all.take_while(|it| if self.ascending { *it <= to } else { *it >= to });
        let values: Vec<i64> = within.take(most).collect();
        if let Some(&last) = values.last() {
            self.last = Some(match self.from {
                Datum::Int4(_) => Datum::Int4(last as i32),
                _ => Datum::Int8(last),
            });
        }
        Some(values)
    }

    /// An element's successor, unless an integer has none.
    fn after(&self, last: &Datum) -> Result<Option<Datum>> {
        Ok(match (last, &self.step) {
            (Datum::Int4(last), Step::Integer(step)) => {
                let next = i64::from(*last).checked_add(*step);
                next.and_then(|next| i32::try_from(next).ok())
                    .map(Datum::Int4)
            }
            (Datum::Int8(last), Step::Integer(step)) => last.checked_add(*step).map(Datum::Int8),
            (Datum::Numeric(last), Step::Numeric(step)) => Some(Datum::Numeric(last.add(step)?)),
            (Datum::Timestamp(last), Step::Time(step)) => {
                Some(Datum::Timestamp(timestamp_plus_interval(*last, step)?))
            }
            // Hours are hours also in the night in which clocks are moved; days and months are the calendar's.
            (Datum::TimestampTz(last), Step::ZonedTime(step, zone)) => {
                let next = timestamptz_plus_interval(*last, step, zone)?;
                Some(Datum::TimestampTz(next))
            }
            _ => return Err(Error::internal("a series of mixed types")),
        })
    }
}

/// Streams the series of constants that an Unnest would take apart.
#[derive(Debug)]
pub(super) struct SeriesExec {
    arguments: Vec<(Arc<dyn PhysicalExpr>, SqlType)>,
    element: SqlType,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl SeriesExec {
    /// The step that gives the same rows as `node`, if that takes apart one series and nothing else.
    pub fn instead_of(node: &dyn ExecutionPlan) -> Option<SeriesExec> {
        let unnest = node.downcast_ref::<UnnestExec>()?;
        let projection = unnest.input().downcast_ref::<ProjectionExec>()?;
        if !projection.input().is::<PlaceholderRowExec>()
            || !unnest.struct_column_indices().is_empty()
            || unnest.list_column_indices().len() != 1
        {
            return None;
        }
        let [only] = projection.expr() else {
            return None;
        };
        let list = only.expr.downcast_ref::<ScalarFunctionExpr>()?;
        let array = list
            .args()
            .first()
            .filter(|_| list.name() == super::array_forms::NAME)?;
        let call = array.downcast_ref::<ScalarFunctionExpr>()?;
        let function = FunctionUdf::of(call.fun())?;
        if function.function.name != NAME {
            return None;
        }
        let types = function.argument_types.iter().cloned();
        Some(SeriesExec {
            arguments: call.args().iter().cloned().zip(types).collect(),
            element: function.return_type.element_type()?,
            schema: unnest.schema(),
            properties: Arc::clone(unnest.properties()),
        })
    }

    /// `None`: an argument is NULL, and the series has no element.
    fn series(&self, context: &StatementContext) -> DfResult<Option<Series>> {
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one)?;
        let mut arguments = Vec::with_capacity(self.arguments.len());
        for (argument, sql_type) in &self.arguments {
            let value = argument.evaluate(&row)?.into_array(1)?;
            arguments.push(datum_at(&value, 0, sql_type).map_err(external)?);
        }
        if arguments.iter().any(Datum::is_null) {
            return Ok(None);
        }
        Series::new(context, &arguments).map(Some).map_err(external)
    }
}

impl DisplayAs for SeriesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SeriesExec")
    }
}

impl ExecutionPlan for SeriesExec {
    fn name(&self) -> &str {
        "SeriesExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        _partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let statement = Statement::of(context.session_config().options())?;
        let series = self.series(statement)?;
        let (schema, element) = (Arc::clone(&self.schema), self.element.clone());
        let batches = futures::stream::iter(series).flat_map(move |series| {
            let (schema, element) = (Arc::clone(&schema), element.clone());
            futures::stream::try_unfold(series, move |mut series| {
                let batch = batch(&mut series, &schema, &element);
                futures::future::ready(batch.map(|batch| batch.map(|batch| (batch, series))))
            })
        });
        let schema = Arc::clone(&self.schema);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}

/// The next elements; `None` at the end. What comes before an element that cannot be is given out first.
fn batch(
    series: &mut Series,
    schema: &SchemaRef,
    element: &SqlType,
) -> DfResult<Option<RecordBatch>> {
    if let Some(values) = series.next_integers(BATCH_ROWS) {
        let array = cast(&Int64Array::from(values), schema.field(0).data_type())?;
        let batch = RecordBatch::try_new(Arc::clone(schema), vec![array])?;
        return Ok((batch.num_rows() > 0).then_some(batch));
    }
    let mut values = Vec::new();
    while values.len() < BATCH_ROWS {
        match series.next() {
            Ok(Some(value)) => values.push(value),
            Ok(None) => break,
            Err(_) if !values.is_empty() => break,
            Err(error) => return Err(external(error)),
        }
    }
    if values.is_empty() {
        return Ok(None);
    }
    let array = array_from_datums(values.iter(), element).map_err(external)?;
    let batch = RecordBatch::try_new(Arc::clone(schema), vec![array]);
    batch.map(Some).map_err(DataFusionError::from)
}
