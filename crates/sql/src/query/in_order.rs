//! Calls that must be made for row after row, and may have to be waited for: `nextval` and its kin
//! inside of plans ([`crate::waiting`]).
//!
//! DataFusion computes a column at a time, all branches of some expressions, and the rows on several
//! cores. So an expression with such a call becomes a part of an [`InOrder`], which runs all of them on
//! one row after the other with the direct executor's expressions, in a projection of its own:
//!
//! ```text
//! Projection: a, nextval('q') + 1           Projection: a, part 0 of "in order#1"
//!   Scan: t                                   Projection: *, in order(nextval('q') + 1) AS "in order#1"
//!                                               Scan: t
//! ```
//!
//! A plan with one runs on one core.

use super::errors::external;
use super::functions::FunctionUdf;
use super::nested_function::ListOf;
use super::scope::Typed;
use super::statement::Statement;
use crate::arrow_bridge::{BatchRows, array_from_datums, field, sql_type_of};
use crate::context::StatementContext;
use crate::direct::{Input, Scalar};
use crate::functions::ScalarFunction;
use crate::waiting::settled;
use async_trait::async_trait;
use datafusion::arrow::array::{ArrayRef, StructArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprFunctionExt, ExprSchemable, Filter, JoinType, LogicalPlan,
    LogicalPlanBuilder, Projection, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature,
    Sort, TypeSignature, Values, Volatility,
};
use datafusion::physical_plan::ExecutionPlan;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use types::{Datum, Error, Result, SqlType};

/// Whether an expression has a call that is to be waited for, outside of its subqueries.
pub(crate) fn has_waiting_call(expr: &Expr) -> bool {
    has_call(expr, ScalarFunction::waits)
}

pub(super) fn has_volatile_call(expr: &Expr) -> bool {
    has_call(expr, |it| {
        it.volatility == crate::functions::Volatility::Volatile
    })
}

fn has_call(expr: &Expr, test: fn(&ScalarFunction) -> bool) -> bool {
    let waits = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => {
            let rules = super::CastUdf::of(&call.func).and_then(|cast| cast.rules.as_ref());
            FunctionUdf::of(&call.func).is_some_and(|own| test(&own.function))
                || rules.is_some_and(|rules| rules.calls(test))
        }
        _ => false,
    };
    expr.exists(|expr| Ok(waits(expr))).unwrap_or(false)
}

/// See [`for_copies`].
pub(crate) const ONCE: &str = "once";

/// An operand that the binder is about to copy. A volatile one is evaluated row by row, where its copies are one call.
pub(super) fn for_copies(value: Typed) -> Typed {
    if !has_call(&value.expr, |it| {
        it.volatility == crate::functions::Volatility::Volatile
            && it.name != super::series::NAME
            && it.callee.is_none()
    }) {
        return value;
    }
    let function = ScalarFunction {
        evaluate: |_, arguments| Ok(arguments[0].clone()),
        ..crate::functions::signature(
            "once(anyelement) anyelement",
            crate::functions::Volatility::Volatile,
        )
    };
    Typed::new(
        FunctionUdf::new(Arc::new(function), vec![value.ty.clone()], value.ty.clone())
            .call(vec![value.expr]),
        value.ty,
    )
}

/// Whether a plan has calls that do more than give a value, so that it matters how often they are made.
pub(crate) fn has_effects(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| {
        it.waits() && it.volatility == crate::functions::Volatility::Volatile
    })
}

/// Whether a plan has calls that may give another value each time.
pub(super) fn is_volatile(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, |it| {
        it.volatility == crate::functions::Volatility::Volatile && it.name != super::series::NAME
    })
}

fn is_volatile_routine(function: &ScalarFunction) -> bool {
    function.callee.is_some()
        && function.waits()
        && function.volatility == crate::functions::Volatility::Volatile
}

/// Whether a query calls volatile routines, and can do so for one row at a time. The parts of a union run by themselves.
pub(crate) fn can_take_turns(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, is_volatile_routine)
        && !plan
            .exists(|node| Ok(matches!(node, LogicalPlan::Union(_))))
            .unwrap_or(true)
}

/// Whether LIMIT may end a query before a condition with a volatile routine has seen all rows.
pub(super) fn may_end_early(plan: &LogicalPlan) -> bool {
    let is_filter = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Filter(it) if has_call(&it.predicate, is_volatile_routine)))
    };
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Limit(_)) && node.exists(is_filter)?))
        .unwrap_or(false)
}

/// The physical plan, with such calls where they are waited for.
pub(super) async fn physical_plan(
    plan: LogicalPlan,
    state: &SessionState,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    super::nested::check_depth(&plan, 0)?;
    let plan = match Statement::of(state.config().options()) {
        Ok(context) => super::limit::with_constant_counts(plan, context)?,
        Err(_) => plan,
    };
    if !is_needed(&plan) {
        return state.create_physical_plan(&plan).await;
    }
    let mut one_core = state.clone();
    one_core
        .config_mut()
        .options_mut()
        .execution
        .target_partitions = 1;
    one_core.create_physical_plan(&place(plan)?).await
}

/// Whether [`place`] has something to do.
pub(super) fn is_needed(plan: &LogicalPlan) -> bool {
    plan_has_call(plan, ScalarFunction::waits)
}

fn plan_has_call(plan: &LogicalPlan, test: fn(&ScalarFunction) -> bool) -> bool {
    let mut found = false;
    let walked = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= has_call(expr, test);
            Ok(match found {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            })
        })
    });
    debug_assert!(walked.is_ok(), "the walk itself cannot fail");
    found
}

/// The plan with all calls that are to be waited for where that is done.
fn place(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut names = 0;
    // The subqueries that a LIMIT reaches. A condition would keep it out.
    let mut limited = Vec::new();
    let plan = plan.transform_down_with_subqueries(|node| match node {
        LogicalPlan::Limit(_) => {
            let mut below = node.inputs()[0];
            while let LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) = below {
                if let LogicalPlan::SubqueryAlias(alias) = below {
                    limited.push(alias.alias.clone());
                }
                below = below.inputs()[0];
            }
            Ok(Transformed::no(node))
        }
        LogicalPlan::Sort(sort) => after_sort(sort, &mut names),
        LogicalPlan::SubqueryAlias(mut alias)
            if !limited.contains(&alias.alias) && has_effects(&alias.input) =>
        {
            alias.input = Arc::new(all_columns_needed(alias.input)?);
            Ok(Transformed::yes(LogicalPlan::SubqueryAlias(alias)))
        }
        other => Ok(Transformed::no(other)),
    });
    plan.data().and_then(|plan| {
        let placed = plan.transform_up_with_subqueries(|node| {
            if !node.expressions().iter().any(has_waiting_call) {
                return Ok(Transformed::no(node));
            }
            place_node(node, &mut names).map(Transformed::yes)
        });
        placed.data()
    })
}

/// The same rows, under a condition that reads all columns. A volatile call is made even if its value is of no use.
pub(super) fn all_columns_needed(input: Arc<LogicalPlan>) -> DfResult<LogicalPlan> {
    let function = ScalarFunction {
        strict: false,
        evaluate: |_, _| Ok(Datum::Bool(true)),
        ..crate::functions::signature("needed() bool", crate::functions::Volatility::Volatile)
    };
    let columns = input
        .schema()
        .columns()
        .into_iter()
        .map(|it| Expr::Column(it).is_null())
        .collect::<Vec<_>>();
    let condition = FunctionUdf::new(
        Arc::new(function),
        vec![SqlType::Bool; columns.len()],
        SqlType::Bool,
    )
    .call(columns);
    Filter::try_new(condition, input).map(LogicalPlan::Filter)
}

fn place_node(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    match node {
        LogicalPlan::Projection(projection) => {
            let preserver = NamePreserver::new_for_projection();
            let saved: Vec<_> = projection.expr.iter().map(|e| preserver.save(e)).collect();
            let (waiting, _): (Vec<Expr>, Vec<Expr>) =
                projection.expr.iter().cloned().partition(has_waiting_call);
            let (input, values) = beside(projection.input, waiting, None, names)?;
            let mut values = values.into_iter();
            let exprs = projection.expr.into_iter().zip(saved).map(|(expr, name)| {
                let value = match has_waiting_call(&expr) {
                    true => values.next().unwrap_or(expr),
                    false => expr,
                };
                name.restore(value)
            });
            Projection::try_new(exprs.collect(), Arc::new(input)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Filter(filter) => place_filter(filter, names),
        LogicalPlan::Join(mut join)
            if join.join_type == JoinType::Inner
                && join.filter.as_ref().is_some_and(has_waiting_call) =>
        {
            match join.filter.take() {
                Some(condition) => {
                    let joined = Arc::new(LogicalPlan::Join(join));
                    place_filter(Filter::try_new(condition, joined)?, names)
                }
                None => Ok(LogicalPlan::Join(join)),
            }
        }
        LogicalPlan::Join(join) => place_outer_join(join, names),
        LogicalPlan::Values(values) => place_values(values, names),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Sort(_) => {
            place_below(node, names)
        }
        // The call itself refuses.
        other => Ok(other),
    }
}

/// Conditions are looked at in the order in which they are written, and only while they hold. Those with users' routines
/// come after the others, as the most expensive.
fn place_filter(filter: Filter, names: &mut usize) -> DfResult<LogicalPlan> {
    let mut has_waited = false;
    let (waiting, plain): (Vec<Expr>, Vec<Expr>) = split_conjunction_owned(filter.predicate)
        .into_iter()
        .partition(|condition| {
            has_waited |= has_call(condition, |function| {
                function.waits() && function.callee.is_none()
            });
            has_waited || has_waiting_call(condition)
        });
    let mut plan = filter.input;
    if let Some(plain) = conjunction(plain) {
        plan = Arc::new(LogicalPlan::Filter(Filter::try_new(plain, plan)?));
    }
    let Some(waiting) = conjunction(waiting) else {
        return Ok(Arc::unwrap_or_clone(plan));
    };
    let shown = plan.schema().columns().into_iter().map(Expr::Column);
    let shown: Vec<Expr> = shown.collect();
    let (input, values) = beside(plan, vec![waiting], None, names)?;
    LogicalPlanBuilder::from(input)
        .filter(conjunction(values).unwrap_or_else(|| datafusion::logical_expr::lit(true)))?
        .project(shown)?
        .build()
}

/// Routines in the condition of an outer join are called for each row of the side that they read. A call that reads both refuses.
fn place_outer_join(
    mut join: datafusion::logical_expr::Join,
    names: &mut usize,
) -> DfResult<LogicalPlan> {
    let shown: Vec<Expr> = join
        .schema
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let Some(condition) = join.filter.take() else {
        return Ok(LogicalPlan::Join(join));
    };
    let condition = condition.transform_down(|e| {
        let is_within = |side: &&mut Arc<LogicalPlan>| {
            e.column_refs()
                .iter()
                .all(|it| side.schema().has_column(it))
        };
        let side = [&mut join.left, &mut join.right]
            .into_iter()
            .find(is_within);
        let Some(side) = side.filter(|_| has_call(&e, |it| it.waits() && it.callee.is_some()))
        else {
            return Ok(Transformed::no(e));
        };
        let mut all: Vec<Expr> = side
            .schema()
            .columns()
            .into_iter()
            .map(Expr::Column)
            .collect();
        let (input, mut values) = beside(Arc::clone(side), vec![e], None, names)?;
        let name = format!("argument#{names}");
        all.push(values.remove(0).alias(&name));
        *side = Arc::new(LogicalPlan::Projection(Projection::try_new(
            all,
            Arc::new(input),
        )?));
        Ok(Transformed::yes(Expr::Column(Column::new_unqualified(
            name,
        ))))
    });
    join.filter = Some(condition.data()?);
    LogicalPlanBuilder::from(LogicalPlan::Join(join).recompute_schema()?)
        .project(shown)?
        .build()
}

/// Computes arguments, groups and sort keys before the step that needs them.
fn place_below(node: LogicalPlan, names: &mut usize) -> DfResult<LogicalPlan> {
    let [input] = node.inputs()[..] else {
        return Ok(node);
    };
    let input = Arc::new(input.clone());
    let preserver = NamePreserver::new(&node);
    let mut waiting: Vec<Expr> = Vec::new();
    let mut exprs = Vec::new();
    *names += 1;
    let prefix = format!("argument#{names}");
    for expr in node.expressions() {
        let name = preserver.save(&expr);
        let expr = expr.transform_down(|e| match e {
            // Not for the rows that FILTER leaves out.
            Expr::AggregateFunction(mut call) if call.params.filter.is_some() => {
                for argument in call
                    .params
                    .args
                    .iter_mut()
                    .filter(|it| has_waiting_call(it))
                {
                    let branch = call
                        .params
                        .filter
                        .clone()
                        .zip(Some(Box::new(argument.clone())));
                    *argument = Expr::Case(Case::new(None, Vec::from_iter(branch), None));
                }
                Ok(Transformed::yes(Expr::AggregateFunction(call)))
            }
            Expr::GroupingSet(_) => Ok(Transformed::new(e, false, TreeNodeRecursion::Jump)),
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Alias(_) => {
                Ok(Transformed::no(e))
            }
            e if has_waiting_call(&e) => {
                let column = Column::new_unqualified(format!("{prefix}.{}", waiting.len()));
                waiting.push(e);
                let column = Expr::Column(column);
                Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
            }
            e => Ok(Transformed::new(e, false, TreeNodeRecursion::Jump)),
        });
        exprs.push(name.restore(expr.data()?));
    }
    let mut all: Vec<Expr> = input
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let (input, values) = beside(input, waiting, None, names)?;
    let values = values.into_iter().enumerate();
    all.extend(values.map(|(number, value)| value.alias(format!("{prefix}.{number}"))));
    let input = Projection::try_new(all, Arc::new(input))?;
    node.with_new_exprs(exprs, vec![LogicalPlan::Projection(input)])
}

/// VALUES as a choice by the row's number.
fn place_values(values: Values, names: &mut usize) -> DfResult<LogicalPlan> {
    let number = |row: usize| Expr::Literal(ScalarValue::Int64(Some(row as i64)), None);
    let rows = (0..values.values.len()).map(|row| vec![number(row)]);
    let numbers = LogicalPlanBuilder::values(rows.collect())?.build()?;
    let Some(row) = numbers.schema().columns().into_iter().next() else {
        return Ok(LogicalPlan::Values(values));
    };
    let mut columns: Vec<Vec<(Box<Expr>, Box<Expr>)>> = Vec::new();
    columns.resize_with(values.schema.fields().len(), Vec::new);
    for (place, exprs) in values.values.into_iter().enumerate() {
        for (column, expr) in columns.iter_mut().zip(exprs) {
            column.push((Box::new(number(place)), Box::new(expr)));
        }
    }
    let choices = columns.into_iter().map(|branches| {
        let row = Expr::Column(row.clone());
        Expr::Case(Case::new(Some(Box::new(row)), branches, None))
    });
    let (input, parts) = beside(Arc::new(numbers), choices.collect(), None, names)?;
    let named = parts.into_iter().zip(values.schema.iter());
    let named = named.map(|(part, (table, own))| part.alias_qualified(table.cloned(), own.name()));
    Projection::try_new(named.collect(), Arc::new(input)).map(LogicalPlan::Projection)
}

/// A select list with such calls is computed on sorted rows, unless they are sorted by it. The calls take
/// the rows' number in that order, or the optimiser would see no use in it.
fn after_sort(sort: Sort, names: &mut usize) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    };
    let outputs = projection.schema.columns();
    let read = |column: &Column| {
        let mut keys = sort.expr.iter();
        keys.any(|key| key.expr.column_refs().contains(column))
    };
    let waiting: Vec<bool> = projection.expr.iter().map(has_waiting_call).collect();
    let mut items = waiting.iter().zip(&outputs);
    if !waiting.contains(&true) || items.any(|(waits, column)| *waits && read(column)) {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    *names += 1;
    let mut below: Vec<Expr> = Vec::new();
    let mut kept: Vec<(Column, Column)> = Vec::new();
    let mut moved = Vec::new();
    for (expr, waits) in projection.expr.iter().zip(&waiting) {
        if !waits {
            below.push(expr.clone());
            continue;
        }
        let above = expr.clone().transform_up(|e| {
            let Expr::Column(column) = e else {
                return Ok(Transformed::no(e));
            };
            if let Some((_, known)) = kept.iter().find(|(from, _)| *from == column) {
                return Ok(Transformed::yes(Expr::Column(known.clone())));
            }
            let alias = format!("unsorted#{names}.{}", kept.len());
            below.push(Expr::Column(column.clone()).alias(alias.clone()));
            let known = Column::new_unqualified(alias);
            kept.push((column, known.clone()));
            Ok(Transformed::yes(Expr::Column(known)))
        });
        moved.push(above.data()?);
    }
    if below.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    let below = Projection::try_new(below, projection.input.clone())?;
    let number = row_number().order_by(sort.expr).build()?;
    let place = Column::new_unqualified(number.schema_name().to_string());
    let below = LogicalPlan::Projection(below);
    let sorted = LogicalPlanBuilder::window_plan(below, vec![number])?;
    let (input, parts) = beside(Arc::new(sorted), moved, Some(place), names)?;
    let preserver = NamePreserver::new_for_projection();
    let mut parts = parts.into_iter();
    let above = projection.expr.iter().zip(outputs).zip(waiting);
    let above = above.map(|((expr, output), waits)| match waits {
        true => match parts.next() {
            Some(part) => preserver.save(expr).restore(part),
            None => Expr::Column(output),
        },
        false => Expr::Column(output),
    });
    let above = Projection::try_new(above.collect(), Arc::new(input))?;
    Ok(Transformed::yes(LogicalPlan::Projection(above)))
}

/// The rows of `input` with a column that holds all of `exprs`, and how each is taken out of it. `place`
/// is a column that the calls depend on without reading it.
fn beside(
    input: Arc<LogicalPlan>,
    exprs: Vec<Expr>,
    place: Option<Column>,
    names: &mut usize,
) -> DfResult<(LogicalPlan, Vec<Expr>)> {
    *names += 1;
    let shown: Vec<Expr> = input
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    // Subqueries are no part of a row's expression.
    let mut queries = shown.clone();
    let mut plain = Vec::with_capacity(exprs.len());
    for expr in exprs {
        let expr = expr.transform_down(|e| {
            let runs = match &e {
                Expr::ScalarFunction(call) => super::runs_a_query(&call.func),
                other => super::nested::subquery_in(other).is_some(),
            };
            if !runs {
                return Ok(Transformed::no(e));
            }
            let alias = format!("query#{names}.{}", queries.len());
            queries.push(e.alias(alias.clone()));
            let column = Expr::Column(Column::new_unqualified(alias));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        });
        plain.push(expr.data()?);
    }
    let input = match queries.len() > shown.len() {
        true => {
            let queries = Projection::try_new(queries, input)?;
            Arc::new(LogicalPlan::Projection(queries))
        }
        false => input,
    };
    let (call, fields) = InOrder::call(plain, place, input.schema())?;
    let name = format!("in order#{names}");
    let mut all = shown;
    all.push(call.alias(name.clone()));
    let parts = fields.iter().enumerate().map(|(number, part)| {
        let all = Expr::Column(Column::new_unqualified(name.clone()));
        ListOf::call(all, number, part.clone(), None)
    });
    let parts = parts.collect();
    let input = Projection::try_new(all, input)?;
    Ok((LogicalPlan::Projection(input), parts))
}

/// Several expressions as one function of the columns that they read; its value is a struct of theirs.
struct InOrder {
    exprs: Vec<Expr>,
    scalars: Vec<Scalar>,
    argument_types: Vec<SqlType>,
    result_types: Vec<SqlType>,
    returns: FieldRef,
    signature: Signature,
}

impl InOrder {
    fn call(
        exprs: Vec<Expr>,
        place: Option<Column>,
        schema: &DFSchema,
    ) -> DfResult<(Expr, Fields)> {
        let mut columns: Vec<Column> = Vec::new();
        for column in exprs.iter().flat_map(Expr::column_refs) {
            if !columns.contains(column) {
                columns.push(column.clone());
            }
        }
        // Their order is a set's.
        columns.sort();
        let mut narrow = Vec::with_capacity(columns.len());
        for column in &columns {
            let (table, own) = schema.qualified_field(schema.index_of_column(column)?);
            narrow.push((table.cloned(), own.clone()));
        }
        let argument_types = narrow.iter().map(|(_, own)| sql_type_of(own)).collect();
        let narrow = DFSchema::new_with_metadata(narrow, Default::default())?;
        let input = Input {
            schema: &narrow,
            places: None,
        };
        let mut scalars = Vec::with_capacity(exprs.len());
        let mut result_types = Vec::with_capacity(exprs.len());
        let mut fields = Vec::with_capacity(exprs.len());
        for (number, expr) in exprs.iter().enumerate() {
            let scalar = Scalar::compile(expr, &input);
            scalars.push(scalar.ok_or_else(|| {
                external(Error::unsupported(
                    "a sequence function or a user's function in this place",
                ))
            })?);
            let (_, own) = expr.to_field(&narrow)?;
            let sql_type = sql_type_of(&own);
            fields.push(match own.data_type() {
                // What Unnest takes apart stays a list.
                list @ DataType::List(_) => Field::new(number.to_string(), list.clone(), true),
                _ => field(&number.to_string(), &sql_type, true),
            });
            result_types.push(sql_type);
        }
        let fields = Fields::from(fields);
        let returns = Field::new("in order", DataType::Struct(fields.clone()), false);
        let function: Arc<dyn AsyncScalarUDFImpl> = Arc::new(InOrder {
            exprs,
            scalars,
            argument_types,
            result_types,
            returns: Arc::new(returns),
            // Volatile, so that no rule moves or copies the call.
            signature: Signature::one_of(
                vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
                Volatility::Volatile,
            ),
        });
        // Each twice: a projection whose column is read once is merged into this one, and a call that waits cannot be within another.
        let arguments = columns.iter().chain(&columns).cloned().chain(place);
        let arguments = arguments.map(Expr::Column).collect();
        let call = Arc::new(AsyncScalarUDF::new(function).into_scalar_udf()).call(arguments);
        Ok((call, fields))
    }
}

impl fmt::Debug for InOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "in order({:?})", self.exprs)
    }
}

impl PartialEq for InOrder {
    fn eq(&self, other: &Self) -> bool {
        self.exprs == other.exprs && self.returns == other.returns
    }
}

impl Eq for InOrder {}

impl Hash for InOrder {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.exprs.hash(state);
    }
}

impl ScalarUDFImpl for InOrder {
    fn name(&self) -> &str {
        "in order"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> DfResult<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Err(external(Error::unsupported(
            "a sequence function or a user's function in this place",
        )))
    }
}

/// Rows of a batch that are tried in vain before the rest is not.
const MISSES_OF_TRIALS: usize = 8;

#[async_trait]
impl AsyncScalarUDFImpl for InOrder {
    async fn invoke_async_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let context = Statement::of(&args.config_options)?.with_calls();
        let rows = args.number_rows;
        let arguments = args.args.into_iter().map(|value| value.into_array(rows));
        let arguments = arguments.collect::<DfResult<Vec<_>>>()?;
        let mut results: Vec<Vec<Datum>> = Vec::new();
        results.resize_with(self.scalars.len(), || Vec::with_capacity(rows));
        let mut source = BatchRows::new(&arguments, &self.argument_types, rows);
        let mut row = Vec::new();
        let is_repeatable = self.scalars.iter().all(Scalar::is_repeatable);
        let mut misses = 0;
        for number in 0..rows {
            context.pace().await.map_err(external)?;
            source.read_into(&mut row).map_err(external)?;
            let mut evaluate = |ctx: &StatementContext| -> Result<()> {
                for (column, scalar) in results.iter_mut().zip(&self.scalars) {
                    column.truncate(number);
                    column.push(scalar.eval(&row, &[], ctx)?);
                }
                Ok(())
            };
            // A row whose calls are all tried needs no notes of them.
            if is_repeatable && misses <= MISSES_OF_TRIALS {
                match context.try_all(|| evaluate(&context)) {
                    Some(()) => continue,
                    None => misses += 1,
                }
            }
            context.expect_rows(rows - number);
            settled(&context, evaluate).await.map_err(external)?;
        }
        let columns = results.iter().zip(&self.result_types);
        let columns = columns.map(|(values, ty)| array_from_datums(values.iter(), ty));
        let columns: Vec<ArrayRef> = columns.collect::<Result<_>>().map_err(external)?;
        let DataType::Struct(fields) = self.returns.data_type() else {
            return Err(super::functions::broken(
                "values in order that are no struct",
            ));
        };
        let columns = columns.into_iter().zip(fields.iter());
        let columns =
            columns.map(|(column, field)| super::kernels::as_type(column, field.data_type()));
        let columns = columns.collect::<Result<_>>().map_err(external)?;
        let all = StructArray::try_new_with_length(fields.clone(), columns, None, rows)?;
        Ok(ColumnarValue::Array(Arc::new(all)))
    }
}
