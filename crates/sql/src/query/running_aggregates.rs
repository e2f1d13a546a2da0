//! Users' aggregates over frames that begin with their partition.
//!
//! Such an aggregate is a routine that folds an array of all its rows (`ddl::routine::aggregate`). An array for each frame would take
//! quadratic time and memory, so the routine runs once for each partition:
//!
//! ```text
//!   gather: all inputs, at the partition's first row ──► routine: the result where a frame ends ──► deal: to each row that of its frame
//! ```
//! A frame is known by how many rows it counts. Among the gathered inputs a NULL marks its end, so the final function sees no other state.

use super::binder::Binder;
use super::errors::external;
use super::expressions::Site;
use super::routine_overloads::Resolved;
use super::scope::Typed;
use crate::arrow_bridge::{array_from_datums, datum_at, field};
use crate::walk::Walk;
use datafusion::arrow::array::{Array as _, ArrayRef};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Case, Expr, PartitionEvaluator, Signature, Volatility, WindowFrame, WindowFrameBound,
    WindowFunctionDefinition, WindowUDF, WindowUDFImpl, lit,
};
use rustc_hash::FxHashSet;
use sqlparser::ast;
use std::sync::Arc;
use types::{Array, CompositeType, Datum, Result, SqlType};

/// The names by which the row executor knows the two steps.
pub(crate) const GATHER: &str = "gather";
pub(crate) const DEAL: &str = "deal";

impl Binder<'_> {
    /// The rows that each frame of the call counts, if it has such frames.
    pub(super) fn running_count(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<WindowFunction>> {
        let is_plain = matches!(&call.args, ast::FunctionArguments::List(list)
            if list.clauses.is_empty() && list.duplicate_treatment.is_none());
        if call.over.is_none() || !is_plain || !call.within_group.is_empty() {
            return Ok(None);
        }
        let Ok(ast::Expr::Function(count)) = syntax::expression("pg_catalog.count(*)") else {
            return Ok(None);
        };
        let (over, filter) = (call.over.clone(), call.filter.clone());
        let count = self
            .function(
                &ast::Function {
                    over,
                    filter,
                    ..count
                },
                site,
            )?
            .expr;
        let is_repeatable = !count.is_volatile() && !super::nested::contains_subquery(&count);
        let Expr::WindowFunction(count) = count else {
            return Ok(None);
        };
        let start = &count.params.window_frame.start_bound;
        let is_running = matches!(start, WindowFrameBound::Preceding(it) if it.is_null())
            && matches!(count.fun, WindowFunctionDefinition::AggregateUDF(_))
            && super::frame_exclusion::written(&count).exclusion.is_none();
        Ok((is_running && is_repeatable).then_some(*count))
    }

    /// `resolved` is the aggregate with the types of its routine, and `row` its arguments as one.
    pub(super) fn running_aggregate(
        &mut self,
        mut resolved: Resolved,
        row: Typed,
        count: WindowFunction,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let (inputs, returns) = (
            resolved.callee.types[0].clone(),
            resolved.callee.returns.clone(),
        );
        let end = &count.params.window_frame.end_bound;
        let is_whole = matches!(end, WindowFrameBound::Following(it) if it.is_null())
            || matches!(end, WindowFrameBound::CurrentRow) && !is_ordered(&count.params);
        let may_be_empty =
            count.params.filter.is_some() || matches!(end, WindowFrameBound::Preceding(_));

        let mut over_none = resolved.clone();
        let null = crate::arrow_bridge::scalar_value(&Datum::Null, &inputs)?;
        over_none.arguments = vec![Typed::new(Expr::Literal(null, None), inputs.clone())];
        let declared = resolved.callee.routine.returns;

        let row = match &count.params.filter {
            Some(filter) => Typed::new(super::aggregates::null_unless(filter, row.expr), row.ty),
            None => row,
        };
        let params = count.params.clone();
        let count = Expr::WindowFunction(Box::new(count));
        let end = if is_whole { lit(0_i64) } else { count.clone() };
        let gathered = Step::Gather.call(vec![row.expr, end], (row.ty, inputs.clone()), &params);
        let result = CompositeType::anonymous(vec![("f1".into(), returns.clone())]);
        let callee = &mut resolved.callee;
        callee.routine = Arc::new(crate::ddl::running_aggregate(&callee.routine, is_whole));
        callee.returns = SqlType::array_of(SqlType::Composite(result));
        callee.label = format!(
            "{} {}",
            callee.label,
            if is_whole { "whole" } else { "running" }
        );
        resolved.arguments = vec![Typed::new(gathered, inputs)];
        let results = self.routine_call(resolved, site)?;

        let place = if is_whole { lit(1_i64) } else { count.clone() };
        let dealt = Step::Deal.call(
            vec![results.expr, place],
            (results.ty, returns.clone()),
            &params,
        );
        let dealt = self.as_declared(Typed::new(dealt, returns), declared)?;
        if !may_be_empty {
            return Ok(dealt);
        }
        let over_none = self.routine_call(over_none, site)?.expr;
        let empty = (Box::new(count.eq(lit(0_i64))), Box::new(over_none));
        let value = Case::new(None, vec![empty], Some(Box::new(dealt.expr)));
        Ok(Typed::new(Expr::Case(value), dealt.ty))
    }
}

/// Whether the frame that ends with the current row differs from row to row.
fn is_ordered(params: &WindowFunctionParams) -> bool {
    params.window_frame.units == datafusion::logical_expr::WindowFrameUnits::Rows
        || (params.order_by.iter()).any(|it| !matches!(it.expr, Expr::Literal(..)))
}

/// Whether it is a call over a window that needs no other one.
pub(super) fn is_innermost_window(expr: &Expr) -> bool {
    let has_window = |it: &Expr| {
        it.exists(|it| Ok(matches!(it, Expr::WindowFunction(_))))
            .unwrap_or(true)
    };
    matches!(expr, Expr::WindowFunction(call) if !call.params.args.iter().any(has_window))
}

/// What [`GATHER`] gives at the first row. Rows that the filter has left out are NULL. `ends`: how many rows the frames count.
pub(crate) fn gathered(
    rows: impl Iterator<Item = Datum>,
    ends: impl Iterator<Item = Datum>,
    array: &SqlType,
) -> Datum {
    let element = array.element_type().unwrap_or(SqlType::Record);
    let ends = FxHashSet::from_iter(ends.filter_map(|it| it.as_i64()));
    let marked =
        |(count, row)| std::iter::once(row).chain(ends.contains(&count).then_some(Datum::Null));
    let rows = (1..).zip(rows.filter(|it| !it.is_null())).flat_map(marked);
    Datum::Array(Arc::new(Array::from_elements(element, rows.collect())))
}

/// What [`DEAL`] gives at a row.
pub(crate) fn dealt(results: &Datum, place: &Datum) -> Datum {
    let (Datum::Array(results), Some(place)) = (results, place.as_i64()) else {
        return Datum::Null;
    };
    match usize::try_from(place - 1)
        .ok()
        .and_then(|at| results.elements.get(at))
    {
        Some(Datum::Record(result)) => result.values[0].clone(),
        _ => Datum::Null,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Gather,
    Deal,
}

impl Step {
    /// `types`: of its first argument, and its own. It sorts as `window` does, so that rows keep their order.
    fn call(
        self,
        args: Vec<Expr>,
        types: (SqlType, SqlType),
        window: &WindowFunctionParams,
    ) -> Expr {
        let signature = Signature::any(args.len(), Volatility::Immutable);
        let function = WindowUDF::new_from_impl(Function {
            step: self,
            types,
            signature,
        });
        Expr::WindowFunction(Box::new(WindowFunction {
            fun: WindowFunctionDefinition::WindowUDF(Arc::new(function)),
            params: WindowFunctionParams {
                args,
                window_frame: WindowFrame::new(None),
                filter: None,
                ..window.clone()
            },
        }))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Function {
    step: Step,
    types: (SqlType, SqlType),
    signature: Signature,
}

impl Function {
    fn values(&self, arguments: &[ArrayRef]) -> Result<Vec<Datum>> {
        let (first, rows) = (&arguments[0], 0..arguments[0].len());
        let value = |row| datum_at(first, row, &self.types.0);
        let count = |row| datum_at(&arguments[1], row, &SqlType::Int8);
        if self.step == Step::Gather {
            let inputs = rows.clone().map(value).collect::<Result<Vec<_>>>()?;
            let ends = rows.clone().map(count).collect::<Result<Vec<_>>>()?;
            let all = gathered(inputs.into_iter(), ends.into_iter(), &self.types.1);
            let others = std::iter::repeat(Datum::Null);
            return Ok(std::iter::once(all)
                .chain(others)
                .take(rows.len())
                .collect());
        }
        // Rows that sort alike may have changed places.
        let results = rows.clone().find(|row| first.is_valid(*row));
        let results = results.map_or(Ok(Datum::Null), value)?;
        rows.map(|row| Ok(dealt(&results, &count(row)?))).collect()
    }
}

impl WindowUDFImpl for Function {
    fn name(&self) -> &str {
        match self.step {
            Step::Gather => GATHER,
            Step::Deal => DEAL,
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::new(field(args.name(), &self.types.1, true)))
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs,
    ) -> DfResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }
}

impl PartitionEvaluator for Function {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> DfResult<ArrayRef> {
        let values = self.values(arguments).map_err(external)?;
        array_from_datums(values.iter(), &self.types.1).map_err(external)
    }
}
