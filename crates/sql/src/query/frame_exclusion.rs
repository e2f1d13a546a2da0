//! `EXCLUDE CURRENT ROW`, `GROUP` and `TIES` in a window's frame (PostgreSQL's manual, section 4.2.8).
//!
//! DataFusion's frames have no holes. So such a call becomes a window function of our own, which is told each row's frame, cuts the
//! hole out, and computes the original function over what is left. As in PostgreSQL, an aggregate begins anew for each row.
//! The same function, without a hole, serves the aggregates that DataFusion has for no moving frame, and [`super::local_frames`].

use super::errors::{external, from_datafusion};
use super::local_frames::LocalFrame;
use crate::functions::aggregates::OfPairs;
use crate::walk::Walk;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::{filter, partition};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, Expr, PartitionEvaluator, Signature, Volatility, WindowFrame,
    WindowFunctionDefinition, WindowUDF, WindowUDFImpl, lit,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{Column, Literal};
use std::ops::Range;
use std::sync::Arc;
use syntax::FrameExclusion;
use types::{Error, Result, SqlState};

/// Makes the calls of one window in an expression leave rows out. Functions that look at no frame stay as they are.
pub(super) fn excluding(expr: Expr, exclusion: FrameExclusion) -> Result<Expr> {
    let changed = expr.transform_up(|part| {
        let Expr::WindowFunction(mut call) = part else {
            return Ok(Transformed::no(part));
        };
        let Some(function) = Function::of(&call) else {
            return Ok(Transformed::no(Expr::WindowFunction(call)));
        };
        make_own(&mut call, function, Some(exclusion));
        Ok(Transformed::yes(Expr::WindowFunction(call)))
    });
    changed.map(|it| it.data).map_err(from_datafusion)
}

/// The parts of a call as they were before [`excluding`].
pub(crate) struct Written<'c> {
    /// `None`: it looks at no frame.
    pub function: Option<Function>,
    pub arguments: &'c [Expr],
    pub filter: Option<&'c Expr>,
    pub exclusion: Option<FrameExclusion>,
}

pub(crate) fn written(call: &WindowFunction) -> Written<'_> {
    if let WindowFunctionDefinition::WindowUDF(udf) = &call.fun
        && let Some(own @ Excluding { frame: None, .. }) = udf.inner().downcast_ref()
        && let Some((filter, arguments)) = call.params.args.split_last()
    {
        return Written {
            function: Some(own.function.clone()),
            arguments,
            filter: Some(filter),
            exclusion: own.exclusion,
        };
    }
    Written {
        function: Function::of(call),
        arguments: &call.params.args,
        filter: call.params.filter.as_deref(),
        exclusion: None,
    }
}

/// Whether the aggregate cannot give back the rows that leave a frame. `bit_xor` would be 0 once only NULLs are left.
pub(super) fn only_adds(aggregate: &AggregateUDF) -> bool {
    let of_datafusion = [
        "bit_and",
        "bit_or",
        "bit_xor",
        "bool_and",
        "bool_or",
        "string_agg",
    ];
    of_datafusion.contains(&aggregate.name())
        || crate::functions::aggregates::is_collected(aggregate)
        || aggregate.inner().downcast_ref::<OfPairs>().is_some()
}

/// Makes such an aggregate begin anew for each row, if the start of its frame moves.
pub(super) fn let_move(call: &mut WindowFunction) {
    if let WindowFunctionDefinition::AggregateUDF(aggregate) = &call.fun
        && only_adds(aggregate)
        && !call.params.window_frame.start_bound.is_unbounded()
    {
        let function = Function::Aggregate(Arc::clone(aggregate));
        make_own(call, function, None);
    }
}

/// Puts such a frame in the place of a call's own. Functions that look at no frame stay as they are.
pub(super) fn give_frame(call: &mut WindowFunction, frame: LocalFrame) {
    if let Some(function) = Function::of(call) {
        make_own(call, function, None);
    }
    if let WindowFunctionDefinition::WindowUDF(udf) = &mut call.fun
        && let Some(own) = udf.inner().downcast_ref::<Excluding>()
    {
        *udf = Arc::new(WindowUDF::new_from_impl(Excluding {
            frame: Some(frame),
            ..own.clone()
        }));
        call.params.window_frame = WindowFrame::new(None);
    }
}

fn make_own(call: &mut WindowFunction, function: Function, exclusion: Option<FrameExclusion>) {
    let WindowFunction { fun, params } = call;
    let own = Excluding {
        name: match exclusion {
            Some(exclusion) => format!("{} {exclusion}", fun.name()),
            None => format!("{} anew", fun.name()),
        },
        signature: Signature::user_defined(Volatility::Immutable),
        function,
        exclusion,
        frame: None,
    };
    *fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(own)));
    params
        .args
        .push(params.filter.take().map_or(lit(true), |it| *it));
}

/// A function that looks at a frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Function {
    Aggregate(Arc<AggregateUDF>),
    First,
    Last,
    Nth,
}

impl Function {
    /// `None`: it looks at no frame, or is our own already.
    fn of(call: &WindowFunction) -> Option<Function> {
        Some(match (&call.fun, call.fun.name()) {
            (WindowFunctionDefinition::AggregateUDF(it), _) => Function::Aggregate(Arc::clone(it)),
            (_, "first_value") => Function::First,
            (_, "last_value") => Function::Last,
            (_, "nth_value") => Function::Nth,
            _ => return None,
        })
    }
}

/// Its arguments are those of the function, and then the call's FILTER.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Excluding {
    name: String,
    signature: Signature,
    function: Function,
    exclusion: Option<FrameExclusion>,
    frame: Option<LocalFrame>,
}

impl WindowUDFImpl for Excluding {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        let Function::Aggregate(aggregate) = &self.function else {
            return Ok(types.to_vec());
        };
        let own = types[..types.len() - 1].iter();
        let fields = Vec::from_iter(own.map(|it| Arc::new(Field::new("", it.clone(), true))));
        let fields = fields_with_udf(&fields, &**aggregate)?;
        let own = fields.iter().map(|it| it.data_type().clone());
        Ok(own.chain([DataType::Boolean]).collect())
    }

    fn field(&self, args: WindowUDFFieldArgs) -> DfResult<FieldRef> {
        let inputs = args.input_fields();
        let field = match &self.function {
            Function::Aggregate(it) => it.return_field(&inputs[..inputs.len() - 1])?,
            _ => Arc::clone(&inputs[0]),
        };
        let field = Field::clone(&field).with_name(args.name());
        Ok(Arc::new(field.with_nullable(true)))
    }

    fn partition_evaluator(
        &self,
        args: PartitionEvaluatorArgs,
    ) -> DfResult<Box<dyn PartitionEvaluator>> {
        let inputs = args.input_fields();
        let inputs = &inputs[..inputs.len() - 1];
        let aggregate = match &self.function {
            Function::Aggregate(aggregate) => {
                // `string_agg` wants to see its constant.
                let column = |at: usize| match &args.input_exprs()[at] {
                    constant if constant.is::<Literal>() => Arc::clone(constant),
                    _ => Arc::new(Column::new("", at)) as Arc<dyn PhysicalExpr>,
                };
                let columns = (0..inputs.len()).map(column).collect();
                let call = AggregateExprBuilder::new(Arc::clone(aggregate), columns);
                let schema = Arc::new(Schema::new(inputs.to_vec()));
                Some(call.schema(schema).alias(&self.name).build()?)
            }
            _ => None,
        };
        let state = match (&aggregate, &self.frame, self.exclusion) {
            (Some(it), Some(frame), None) if !frame.moves() => Some(it.create_accumulator()?),
            (Some(it), Some(_), None) if !only_adds(it.fun()) => {
                it.create_sliding_accumulator().ok()
            }
            _ => None,
        };
        Ok(Box::new(Evaluator {
            frame: self.frame.clone().map(|it| (it, 0..0)),
            running: state.map(|it| (it, 0..0)),
            function: self.function.clone(),
            exclusion: self.exclusion,
            aggregate,
            arguments: inputs.len(),
            row: 0,
            groups: Vec::new(),
        }))
    }
}

/// Of one partition, for whose rows it is called in their order.
#[derive(Debug)]
struct Evaluator {
    function: Function,
    exclusion: Option<FrameExclusion>,
    aggregate: Option<AggregateFunctionExpr>,
    /// With its rows for the row before.
    frame: Option<(LocalFrame, Range<usize>)>,
    /// The state of an aggregate that need not begin anew, and the rows that it has.
    running: Option<(Box<dyn Accumulator>, Range<usize>)>,
    /// How many the function has.
    arguments: usize,
    row: usize,
    /// The rows that sort alike.
    groups: Vec<Range<usize>>,
}

impl Evaluator {
    /// What is left of the present row's frame, in order.
    fn remaining(&self, frame: &Range<usize>) -> [Range<usize>; 3] {
        let own = self.row..self.row + 1;
        let peers = &self.groups[self.groups.partition_point(|it| it.end <= self.row)];
        let (hole, kept) = match self.exclusion {
            Some(FrameExclusion::CurrentRow) => (&own, 0..0),
            Some(FrameExclusion::Group) => (peers, 0..0),
            Some(FrameExclusion::Ties) => (peers, own.clone()),
            None => (&own, own.clone()),
        };
        [0..hole.start, kept, hole.end..usize::MAX]
            .map(|part| part.start.max(frame.start)..part.end.min(frame.end))
    }
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    /// `values`: of the whole partition, with the keys of its order behind the arguments.
    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> DfResult<ScalarValue> {
        crate::cancel::check().map_err(external)?;
        let (arguments, rest) = values.split_at(self.arguments);
        let (counts, keys) = (&rest[0], &rest[1..]);
        if self.groups.is_empty() {
            self.groups = match keys.is_empty() {
                true => Vec::from_iter(std::iter::once(0..counts.len())),
                false => partition(keys)?.ranges(),
            };
        }
        let mut frame = frame.clone();
        if let (Some((local, rows)), [key]) = (&mut self.frame, keys) {
            *rows = local.of_row(key.as_primitive(), self.row, rows)?;
            frame = rows.start..rows.end.max(rows.start);
        }
        let (parts, row) = (self.remaining(&frame), self.row);
        self.row += 1;
        let counted = |part: &Range<usize>| {
            let counts = counts.slice(part.start, part.len());
            let of =
                |all: &ArrayRef| filter(&all.slice(part.start, part.len()), counts.as_boolean());
            arguments.iter().map(of).collect::<Result<Vec<_>, _>>()
        };
        if let Some((state, held)) = self.running.as_mut().filter(|_| !frame.is_empty()) {
            if held.end < frame.end {
                state.update_batch(&counted(&(held.end..frame.end))?)?;
            }
            if held.start < frame.start {
                state.retract_batch(&counted(&(held.start..frame.start))?)?;
            }
            *held = frame;
            return state.evaluate();
        }
        if let Some(aggregate) = &self.aggregate {
            let mut state = aggregate.create_accumulator()?;
            for part in parts.iter().filter(|it| it.start < it.end) {
                state.update_batch(&counted(part)?)?;
            }
            return state.evaluate();
        }
        let mut rows = parts.into_iter().flatten();
        let found = match self.function {
            Function::Last => rows.next_back(),
            Function::Nth if arguments[1].is_null(row) => None,
            Function::Nth => {
                let number = arguments[1].as_primitive::<Int64Type>().value(row);
                let before = usize::try_from(number.saturating_sub(1)).map_err(|_| {
                    let message = "argument of nth_value must be greater than zero";
                    external(Error::new(SqlState(*b"22016"), message))
                })?;
                rows.nth(before)
            }
            _ => rows.next(),
        };
        match found {
            Some(at) => ScalarValue::try_from_array(&arguments[0], at),
            None => ScalarValue::try_from(arguments[0].data_type()),
        }
    }
}
