//! SQL's equality and order for types where Arrow's are others.
//!
//! `1.5` and `1.50`, `1 day` and `24 hours`, `0.0` and `-0.0` are equal in SQL and differ in their
//! Arrow form. Bound plans compare them as if that were no matter, which suits the direct road, whose
//! datums compare as SQL does. For DataFusion this rule, the first of its analysis, puts
//! [`sort_key`] around such values wherever a plan compares:
//!
//! - operands of comparisons, IN lists and IN subqueries, join conditions (hash joins stay),
//! - keys of ORDER BY, PARTITION BY and of ORDER BY inside aggregates,
//! - arguments of DISTINCT aggregates,
//! - GROUP BY and DISTINCT: groups are made by key, and each shows the first of its values.
//!
//! Names and types of all plan steps stay as they were. A RANGE frame without distances becomes a
//! GROUPS frame, which is the same and asks nothing of the key's type.

use super::casts::CastUdf;
use super::functions::FunctionUdf;
use super::key_function::{is_keyed, is_keyed_field, sort_key};
use super::local_frames::in_zone;
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::arrow::temporal_conversions::MICROSECONDS_IN_DAY;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_aggregate::grouping::grouping_udaf;
use datafusion::logical_expr::expr::{
    AggregateFunction, Between, Case, InList, InSubquery, SetComparison, Sort, WindowFunction,
    WindowFunctionParams,
};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, DistinctOn, Expr, ExprSchemable, GroupingSet, Join,
    LogicalPlan, LogicalPlanBuilder, Projection, Subquery, Window, WindowFrame, WindowFrameBound,
    WindowFrameUnits, cast, lit,
};
use datafusion::optimizer::analyzer::AnalyzerRule;
use datafusion::scalar::ScalarValue;
use std::sync::Arc;
use types::SqlType;

/// Digits of the decimal in which a RANGE frame with a distance measures numerics: half of a
/// Decimal256 before the point, half after it.
const RANGE_DECIMAL: (u16, i16) = (76, 38);

/// From 1970 to where such a frame has infinite dates and times: 200,000 years. Arrow's calendar ends 60,000 years later.
const FARTHEST_DAYS: i32 = 73_000_000;

/// What the rows of a subquery are called where their keys are made.
const ROWS: &str = "keyed rows";

/// How the aggregate begins that shows the value of a group by key.
const FIRST: &str = "first#";

/// The rule.
#[derive(Debug)]
pub(crate) struct SqlEquality;

impl AnalyzerRule for SqlEquality {
    fn analyze(&self, plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_throughout(|node| step(in_zone(node, options)?).map(Transformed::yes))
            .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "sql_equality"
    }
}

fn step(plan: LogicalPlan) -> Result<LogicalPlan> {
    let schema = input_schema(&plan);
    match plan {
        LogicalPlan::Distinct(Distinct::All(input)) => {
            if !input.schema().fields().iter().any(|f| is_keyed_field(f)) {
                return Ok(LogicalPlan::Distinct(Distinct::All(input)));
            }
            let columns = input.schema().columns().into_iter().map(Expr::Column);
            let groups = Aggregate::try_new(input.clone(), columns.collect(), Vec::new())?;
            grouped(groups)
        }
        LogicalPlan::Distinct(Distinct::On(on)) => distinct_on(on, &schema),
        LogicalPlan::Aggregate(aggregate) => grouped(aggregate),
        LogicalPlan::Sort(mut sort) => {
            sort.expr = sort_keys(sort.expr, &schema)?;
            Ok(LogicalPlan::Sort(sort))
        }
        LogicalPlan::Join(join) => joined(join, &schema),
        LogicalPlan::Window(_) => match expressions(plan, &schema)? {
            LogicalPlan::Window(window) => by_order(window),
            other => Ok(other),
        },
        other => expressions(other, &schema),
    }
}

/// What the expressions of a step refer to.
fn input_schema(plan: &LogicalPlan) -> DFSchema {
    match plan {
        LogicalPlan::TableScan(scan) => scan.projected_schema.as_ref().clone(),
        other => merge_schema(&other.inputs()),
    }
}

/// A step with comparisons in its expressions.
fn expressions(plan: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let names = NamePreserver::new(&plan);
    plan.transform_expressions(|expr| {
        let name = names.save(&expr);
        Ok(compared(expr, schema)?.update_data(|expr| name.restore(expr)))
    })
    .map(|done| done.data)
}

fn joined(join: Join, schema: &DFSchema) -> Result<LogicalPlan> {
    let (left, right) = (join.left.schema().clone(), join.right.schema().clone());
    let on = join
        .on
        .into_iter()
        .map(|(l, r)| {
            let l = keyed(compared(l, &left)?.data, &left);
            let r = keyed(compared(r, &right)?.data, &right);
            Ok((l, r))
        })
        .collect::<Result<Vec<_>>>()?;
    let filter = match join.filter {
        Some(filter) => Some(compared(filter, schema)?.data),
        None => None,
    };
    Ok(LogicalPlan::Join(Join { on, filter, ..join }))
}

fn distinct_on(on: DistinctOn, schema: &DFSchema) -> Result<LogicalPlan> {
    let keys = on
        .on_expr
        .into_iter()
        .map(|expr| Ok(keyed(compared(expr, schema)?.data, schema)))
        .collect::<Result<Vec<_>>>()?;
    let order = match on.sort_expr {
        Some(order) => Some(sort_keys(order, schema)?),
        None => None,
    };
    let on = DistinctOn::try_new(keys, on.select_expr, order, on.input)?;
    Ok(LogicalPlan::Distinct(Distinct::On(on)))
}

/// Groups by key, and above them a projection that has the columns of `aggregate` again.
fn grouped(aggregate: Aggregate) -> Result<LogicalPlan> {
    let Aggregate {
        input,
        group_expr,
        aggr_expr,
        schema: shown,
        ..
    } = aggregate;
    let schema = input.schema().clone();
    let names = NamePreserver::new_for_projection();
    let preserved = |expr: Expr| -> Result<Expr> {
        let name = names.save(&expr);
        Ok(name.restore(compared(expr, &schema)?.data))
    };
    let mut aggregates = aggr_expr
        .into_iter()
        .map(preserved)
        .collect::<Result<Vec<_>>>()?;
    let groups: Vec<Expr> = grouping_set_to_exprlist(&group_expr)?
        .into_iter()
        .cloned()
        .collect();
    let has_sets = matches!(group_expr.first(), Some(Expr::GroupingSet(_)));
    // A set has no place for the names that its items had before.
    let renamed = |group: &Expr| {
        let group = compared(group.clone(), &schema);
        group.is_ok_and(|group| has_sets && group.transformed)
    };
    if !groups
        .iter()
        .any(|g| is_keyed_expr(g, &schema) || renamed(g))
    {
        let groups = group_expr
            .into_iter()
            .map(preserved)
            .collect::<Result<Vec<_>>>()?;
        let aggregate = Aggregate::try_new(input, groups, aggregates)?;
        return Ok(LogicalPlan::Aggregate(aggregate));
    }
    let shown_aggregates = aggregates.len();
    // Where the columns of each keyed group are among the aggregates.
    let mut carried: Vec<Option<usize>> = Vec::with_capacity(groups.len());
    for group in &groups {
        if !is_keyed_expr(group, &schema) {
            carried.push(None);
            continue;
        }
        carried.push(Some(aggregates.len()));
        let at = aggregates.len();
        let value = compared(group.clone(), &schema)?.data;
        let first = first_value_udaf().call(vec![value]);
        aggregates.push(first.alias(format!("{FIRST}{at}")));
        if has_sets {
            let absent = grouping_udaf().call(vec![group_key(group.clone(), &schema)?]);
            aggregates.push(absent.alias(format!("grouping#{at}")));
        }
    }
    let keys = group_expr
        .into_iter()
        .map(|group| group_key(group, &schema))
        .collect::<Result<Vec<_>>>()?;
    let aggregate = Aggregate::try_new(input, keys, aggregates)?;
    let columns = aggregate.schema.columns();
    let first_aggregate = groups.len() + usize::from(has_sets);
    let mut outputs = Vec::with_capacity(first_aggregate + shown_aggregates);
    for (at, (qualifier, field)) in shown.iter().enumerate() {
        let column = |index: usize| Expr::Column(columns[index].clone());
        let value = match carried.get(at).copied().flatten() {
            // Which set a row is of: GROUPING is resolved below this step, and nobody else asks.
            None if has_sets && at == groups.len() => {
                Expr::Literal(ScalarValue::new_zero(field.data_type())?, None)
            }
            None => column(at),
            Some(carrier) => {
                let first = column(first_aggregate + carrier);
                if has_sets {
                    // A column that the row's grouping set lacks is NULL.
                    let present = column(first_aggregate + carrier + 1).eq(lit(0));
                    let branches = vec![(Box::new(present), Box::new(first))];
                    Expr::Case(Case::new(None, branches, None))
                } else {
                    first
                }
            }
        };
        let same = value == Expr::Column(Column::new(qualifier.cloned(), field.name()));
        outputs.push(if same {
            value
        } else {
            value.alias_qualified(qualifier.cloned(), field.name())
        });
    }
    let input = Arc::new(LogicalPlan::Aggregate(aggregate));
    Ok(LogicalPlan::Projection(Projection::try_new(
        outputs, input,
    )?))
}

/// The value, if this is the aggregate by which [`grouped`] shows one that is grouped by its key.
pub(super) fn first_of_group(aggregate: &Expr) -> Option<&Expr> {
    match aggregate {
        Expr::Alias(alias) if alias.name.starts_with(FIRST) => match &*alias.expr {
            Expr::AggregateFunction(call) if *call.func == *first_value_udaf() => {
                call.params.args.first()
            }
            _ => None,
        },
        _ => None,
    }
}

/// A GROUP BY item over keys.
fn group_key(group: Expr, schema: &DFSchemaRef) -> Result<Expr> {
    let list = |exprs: Vec<Expr>| -> Result<Vec<Expr>> {
        exprs
            .into_iter()
            .map(|expr| Ok(keyed(compared(expr, schema)?.data, schema)))
            .collect()
    };
    Ok(match group {
        Expr::GroupingSet(GroupingSet::Rollup(exprs)) => {
            Expr::GroupingSet(GroupingSet::Rollup(list(exprs)?))
        }
        Expr::GroupingSet(GroupingSet::Cube(exprs)) => {
            Expr::GroupingSet(GroupingSet::Cube(list(exprs)?))
        }
        Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => Expr::GroupingSet(
            GroupingSet::GroupingSets(sets.into_iter().map(list).collect::<Result<_>>()?),
        ),
        plain => keyed(compared(plain, schema)?.data, schema),
    })
}

pub(super) fn is_keyed_expr(expr: &Expr, schema: &DFSchema) -> bool {
    match expr.get_type(schema) {
        Ok(DataType::Utf8) => expr
            .to_field(schema)
            .is_ok_and(|(_, field)| is_keyed_field(&field)),
        other => other.is_ok_and(|ty| is_keyed(&ty)),
    }
}

/// The value's key if its type has one of its own.
fn keyed(expr: Expr, schema: &DFSchema) -> Expr {
    if is_keyed_expr(&expr, schema) {
        sort_key(expr)
    } else {
        expr
    }
}

fn sort_keys(order: Vec<Sort>, schema: &DFSchema) -> Result<Vec<Sort>> {
    order
        .into_iter()
        .map(|sort| {
            let expr = keyed(compared(sort.expr, schema)?.data, schema);
            Ok(Sort { expr, ..sort })
        })
        .collect()
}

/// An expression whose comparisons are made by keys, but for those that move into a formula.
fn compared(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let lazy = expr.transform_down(|expr| super::formulas::lazily(expr, schema))?;
    lazy.transform_data(|expr| by_keys(expr, schema))
}

fn by_keys(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_up(|expr| {
        Ok(match listed(expr, schema)? {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() => {
                if !(is_keyed_expr(&left, schema) || is_keyed_expr(&right, schema)) {
                    return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr {
                        left,
                        op,
                        right,
                    })));
                }
                let (left, right) = (keyed(*left, schema), keyed(*right, schema));
                Transformed::yes(Expr::BinaryExpr(BinaryExpr::new(
                    Box::new(left),
                    op,
                    Box::new(right),
                )))
            }
            Expr::InList(list) if is_keyed_expr(&list.expr, schema) => {
                let items = list.list.into_iter().map(|item| keyed(item, schema));
                Transformed::yes(Expr::InList(InList {
                    expr: Box::new(keyed(*list.expr, schema)),
                    list: items.collect(),
                    negated: list.negated,
                }))
            }
            Expr::Between(between) if is_keyed_expr(&between.expr, schema) => {
                Transformed::yes(Expr::Between(Between {
                    expr: Box::new(keyed(*between.expr, schema)),
                    negated: between.negated,
                    low: Box::new(keyed(*between.low, schema)),
                    high: Box::new(keyed(*between.high, schema)),
                }))
            }
            Expr::InSubquery(membership) if is_keyed_expr(&membership.expr, schema) => {
                Transformed::yes(Expr::InSubquery(InSubquery {
                    expr: Box::new(keyed(*membership.expr, schema)),
                    subquery: keys_of_rows(membership.subquery)?,
                    negated: membership.negated,
                }))
            }
            Expr::SetComparison(comparison) if is_keyed_expr(&comparison.expr, schema) => {
                Transformed::yes(Expr::SetComparison(SetComparison {
                    expr: Box::new(keyed(*comparison.expr, schema)),
                    subquery: keys_of_rows(comparison.subquery)?,
                    ..comparison
                }))
            }
            Expr::AggregateFunction(call) => aggregate_call(call, schema)?,
            Expr::WindowFunction(call) => {
                Transformed::yes(Expr::WindowFunction(Box::new(window_call(*call, schema)?)))
            }
            other => Transformed::no(other),
        })
    })
}

/// `value = ANY (array)` of a known array as the IN list that it is: DataFusion looks that up in a set.
fn listed(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let Expr::ScalarFunction(call) = &expr else {
        return Ok(expr);
    };
    let negated = match FunctionUdf::of(&call.func).map(|own| own.function.name) {
        Some("op = any") => false,
        Some("op <> all") => true,
        _ => return Ok(expr),
    };
    let [value, Expr::Literal(ScalarValue::Struct(whole), _)] = call.args.as_slice() else {
        return Ok(expr);
    };
    let Some(array) = crate::arrow_bridge::arrays::lists(whole.as_ref()).as_list_opt::<i32>()
    else {
        return Ok(expr);
    };
    if whole.is_null(0) || array.value_type() != value.get_type(schema)? {
        return Ok(expr);
    }
    let elements = array.value(0);
    let items = (0..elements.len())
        .map(|index| {
            Ok(Expr::Literal(
                ScalarValue::try_from_array(&elements, index)?,
                None,
            ))
        })
        .collect::<Result<Vec<_>>>()?;
    if items.is_empty() {
        return Ok(lit(negated));
    }
    Ok(Expr::InList(InList {
        expr: Box::new(value.clone()),
        list: items,
        negated,
    }))
}

fn aggregate_call(mut call: AggregateFunction, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let params = &mut call.params;
    params.order_by = sort_keys(std::mem::take(&mut params.order_by), schema)?;
    if params.distinct || call.func.name() == "grouping" {
        let arguments = std::mem::take(&mut params.args);
        params.args = arguments.into_iter().map(|a| keyed(a, schema)).collect();
    }
    // DataFusion computes these for all rows, also for those that the filter is to keep from failing.
    if let Some(filter) = params.filter.as_deref().filter(|it| is_plain(it)) {
        let keys = params.order_by.iter_mut().map(|it| &mut it.expr);
        for value in params.args.iter_mut().chain(keys) {
            if value.any_column_refs() && is_plain(value) {
                *value = super::aggregates::only_where(filter, std::mem::take(value));
            }
        }
    }
    Ok(Transformed::yes(Expr::AggregateFunction(call)))
}

/// Whether it may be copied or skipped, and is computed where it stands.
fn is_plain(expr: &Expr) -> bool {
    !expr.is_volatile() && !super::in_order::has_waiting_call(expr)
}

fn window_call(mut call: WindowFunction, schema: &DFSchema) -> Result<WindowFunction> {
    super::frame_exclusion::let_move(&mut call);
    let params = &mut call.params;
    let partitions = std::mem::take(&mut params.partition_by);
    params.partition_by = partitions.into_iter().map(|p| keyed(p, schema)).collect();
    let frame = &params.window_frame;
    let has_distance = |bound: &WindowFrameBound| match bound {
        WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) => {
            !offset.is_null()
        }
        WindowFrameBound::CurrentRow => false,
    };
    let ranges = frame.units == WindowFrameUnits::Range;
    let distances = has_distance(&frame.start_bound) || has_distance(&frame.end_bound);
    if ranges && distances {
        for sort in &mut params.order_by {
            sort.expr = measurable(std::mem::take(&mut sort.expr), schema)?;
        }
        return Ok(call);
    }
    params.order_by = sort_keys(std::mem::take(&mut params.order_by), schema)?;
    let unranged = match params.order_by.first() {
        Some(first) => !has_ranges(&first.expr.get_type(schema)?),
        None => false,
    };
    if ranges && unranged {
        params.window_frame = WindowFrame::new_bounds(
            WindowFrameUnits::Groups,
            frame.start_bound.clone(),
            frame.end_bound.clone(),
        );
    }
    Ok(call)
}

/// The key of a RANGE frame with a distance, in a form that DataFusion can add the distance to. After a sum that overflows, its
/// frames are wrong also for other rows.
fn measurable(key: Expr, schema: &DFSchema) -> Result<Expr> {
    let within = |key: Expr, [least, greatest]: [ScalarValue; 2]| {
        let ends = [
            (key.clone().lt(lit(least.clone())), least),
            (key.clone().gt(lit(greatest.clone())), greatest),
        ];
        let ends = ends.map(|(is_beyond, end)| (Box::new(is_beyond), Box::new(lit(end))));
        Expr::Case(Case::new(None, ends.into(), Some(Box::new(key))))
    };
    let days = [-FARTHEST_DAYS, FARTHEST_DAYS];
    Ok(match key.get_type(schema)? {
        DataType::BinaryView => {
            let decimal = SqlType::Numeric(Some(RANGE_DECIMAL));
            CastUdf::new(SqlType::Numeric(None), decimal, false).call(key)
        }
        // The distance gets the key's type, and would be rounded to its scale.
        DataType::Decimal128(..) => {
            let (precision, scale) = RANGE_DECIMAL;
            cast(key, DataType::Decimal256(precision as u8, scale as i8))
        }
        DataType::Int16 | DataType::Int32 => cast(key, DataType::Int64),
        DataType::Float32 | DataType::Float64 => sort_key(cast(key, DataType::Float64)),
        // As a timestamp of the first day, so that an hour after 23:30 is not 0:30.
        DataType::Time64(_) => cast(
            cast(key, DataType::Int64),
            DataType::Timestamp(TimeUnit::Microsecond, None),
        ),
        // As a timestamp, so that an hour before a day is not in that day.
        DataType::Date32 => {
            let day = within(key, days.map(|it| ScalarValue::Date32(Some(it))));
            cast(day, DataType::Timestamp(TimeUnit::Microsecond, None))
        }
        DataType::Timestamp(_, zone) => {
            let micros = days.map(|it| Some(i64::from(it) * MICROSECONDS_IN_DAY));
            within(
                key,
                micros.map(|it| ScalarValue::TimestampMicrosecond(it, zone.clone())),
            )
        }
        _ => key,
    })
}

/// A step for each order of its windows. They had one order before a distance gave its column another form.
fn by_order(window: Window) -> Result<LogicalPlan> {
    let mut steps: Vec<(Option<&WindowFunctionParams>, Vec<Expr>)> = Vec::new();
    for expr in &window.window_expr {
        let params = match expr {
            Expr::WindowFunction(call) => Some(&call.params),
            Expr::Alias(alias) => match alias.expr.as_ref() {
                Expr::WindowFunction(call) => Some(&call.params),
                _ => None,
            },
            _ => None,
        };
        let order = |params: &WindowFunctionParams| params.order_by.clone();
        let same = |step: &&mut (Option<&WindowFunctionParams>, Vec<Expr>)| {
            step.0.map(order) == params.map(order)
        };
        match steps.iter_mut().find(same) {
            Some((_, exprs)) => exprs.push(expr.clone()),
            None => steps.push((params, vec![expr.clone()])),
        }
    }
    if steps.len() < 2 {
        return Ok(LogicalPlan::Window(window));
    }
    let mut input = Arc::clone(&window.input);
    for (_, exprs) in steps {
        input = Arc::new(LogicalPlan::Window(Window::try_new(exprs, input)?));
    }
    let columns = window.schema.columns().into_iter().map(Expr::Column);
    let columns = Projection::try_new(columns.collect(), input)?;
    Ok(LogicalPlan::Projection(columns))
}

/// Whether DataFusion has RANGE frames over values of this type.
fn has_ranges(data_type: &DataType) -> bool {
    data_type.is_numeric()
        || data_type.is_string()
        || matches!(
            data_type,
            DataType::Boolean | DataType::Date32 | DataType::Timestamp(..)
        )
}

/// A subquery of one column that gives the keys of its values.
fn keys_of_rows(subquery: Subquery) -> Result<Subquery> {
    // Under a name of their own: DataFusion mistakes an unqualified column for one of the join it makes.
    let plan = LogicalPlanBuilder::from(subquery.subquery.as_ref().clone())
        .alias(ROWS)?
        .build()?;
    let outputs = plan
        .schema()
        .iter()
        .map(|(qualifier, field)| {
            let column = Expr::Column(Column::new(qualifier.cloned(), field.name()));
            if is_keyed_field(field) {
                sort_key(column).alias(field.name())
            } else {
                column
            }
        })
        .collect();
    let keys = Projection::try_new(outputs, Arc::new(plan))?;
    Ok(Subquery {
        subquery: Arc::new(LogicalPlan::Projection(keys)),
        ..subquery
    })
}
