//! LIMIT, OFFSET and FETCH.

use super::binder::{Binder, Bound, literal};
use super::coerce::{CastContext, can_cast};
use super::errors::{external, from_datafusion};
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::in_order::{has_volatile_call, has_waiting_call};
use super::nested::subquery_in;
use super::routine_calls::without_rows;
use super::scope::Scope;
use crate::context::StatementContext;
use crate::functions::{ArgType, ReturnType, ScalarFunction, Volatility};
use crate::walk::{Walk, WalkPlan};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::functions_window::expr_fn::{rank, row_number};
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, SortExpr, cast, lit,
};
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// The name of the function of [`is_within`].
const WITHIN: &str = "within limit";

/// What [`numbered`] has made a plan of.
pub(crate) struct Numbered<'a> {
    pub input: &'a LogicalPlan,
    pub order: &'a [SortExpr],
    /// Of OFFSET and of LIMIT.
    pub counts: [Option<&'a Expr>; 2],
    pub with_ties: bool,
    pub shown: &'a [Expr],
}

/// `None` also if the numbers are shown.
pub(crate) fn numbered_of(plan: &LogicalPlan) -> Option<Numbered<'_>> {
    if let LogicalPlan::Projection(projection) = plan
        && let LogicalPlan::Sort(sort) = &*projection.input
        && let LogicalPlan::Filter(filter) = &*sort.input
        && let (Expr::ScalarFunction(call), LogicalPlan::Window(window)) =
            (&filter.predicate, &*filter.input)
        && FunctionUdf::of(&call.func)?.function.name == WITHIN
        && let [Expr::Alias(number), rank @ ..] = &window.window_expr[..]
        && let Expr::WindowFunction(function) = &*number.expr
    {
        let mut read = projection.expr.iter().flat_map(Expr::column_refs);
        let is_given = |it: &&Expr| !matches!(it, Expr::Literal(value, _) if value.is_null());
        return read
            .all(|it| window.input.schema().has_column(it))
            .then(|| Numbered {
                input: &window.input,
                order: &function.params.order_by,
                counts: [0, 1].map(|at| call.args.get(at).filter(is_given)),
                with_ties: !rank.is_empty(),
                shown: &projection.expr,
            });
    }
    None
}

impl Binder<'_> {
    pub(super) fn limit(
        &mut self,
        bound: Bound,
        query: &ast::Query,
        parent: Option<&Scope<'_>>,
    ) -> Result<Bound> {
        let (mut limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(ast::LimitClause::LimitOffset {
                limit,
                offset,
                limit_by,
            }) => {
                if !limit_by.is_empty() {
                    return Err(Error::syntax("syntax error at or near \"BY\""));
                }
                (limit.as_ref(), offset.as_ref().map(|o| &o.value))
            }
            Some(ast::LimitClause::OffsetCommaLimit { .. }) => {
                return Err(Error::syntax("LIMIT #,# syntax is not supported")
                    .hint("Use separate LIMIT and OFFSET clauses."));
            }
        };
        let one = ast::Expr::Value(ast::Value::Number("1".into(), false).into());
        if let Some(fetch) = &query.fetch {
            if fetch.percent {
                return Err(Error::syntax("syntax error at or near \"PERCENT\""));
            }
            limit = Some(fetch.quantity.as_ref().unwrap_or(&one));
        }
        if limit.is_none() && offset.is_none() {
            return Ok(bound);
        }
        let mut skip = self.row_count(offset, "OFFSET", parent, has_waiting_call)?;
        let mut fetch = self.row_count(limit, "LIMIT", parent, has_waiting_call)?;
        if skip.is_none() && fetch.is_none() {
            return Ok(bound);
        }
        let with_ties = query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
        if with_ties || skip.iter().chain(&fetch).any(has_subquery) {
            // Each row is compared with the counts.
            if skip.as_ref().is_some_and(has_volatile_call) {
                skip = self.row_count(offset, "OFFSET", parent, has_volatile_call)?;
            }
            if fetch.as_ref().is_some_and(has_volatile_call) {
                fetch = self.row_count(limit, "LIMIT", parent, has_volatile_call)?;
            }
            let plan = numbered(bound.plan, skip, fetch, with_ties)?;
            return Ok(Bound { plan, ..bound });
        }
        let plan = LogicalPlanBuilder::from(bound.plan)
            .limit_by_expr(skip, fetch)
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        Ok(Bound { plan, ..bound })
    }

    /// `is_apart`: whether it must become a subquery.
    fn row_count(
        &mut self,
        expr: Option<&ast::Expr>,
        clause: &'static str,
        parent: Option<&Scope<'_>>,
        is_apart: fn(&Expr) -> bool,
    ) -> Result<Option<Expr>> {
        let Some(expr) = expr else { return Ok(None) };
        let scope = Scope::nested_in(parent);
        let site = Site::plain(&scope, clause);
        let mut typed = self.expr(expr, &site)?;
        if is_apart(&typed.expr) {
            // As a subquery it is evaluated once, at a place where calls can be waited for.
            let item = ast::SelectItem::UnnamedExpr(expr.clone());
            let query = crate::dml::select(vec![item], Vec::new(), None)?;
            typed = self.expr(&ast::Expr::Subquery(Box::new(query)), &site)?;
        }
        if !can_cast(&typed.ty, &SqlType::Int8, CastContext::Assignment) {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "argument of {clause} must be type bigint, not type {}",
                    typed.ty.bare_name()
                ),
            ));
        }
        let typed = self.coerce(typed, &SqlType::Int8, false)?;
        match super::binder::constant(&typed) {
            Some(Datum::Null) => Ok(None),
            Some(Datum::Int8(n)) if n < 0 => Err(negative_row_count(clause)),
            _ => Ok(Some(typed.expr)),
        }
    }
}

/// The plan with values for its volatile counts, as in `OFFSET random() * 10`. DataFusion takes only those that it can fold.
pub(super) fn with_constant_counts(
    plan: LogicalPlan,
    ctx: &StatementContext,
) -> DfResult<LogicalPlan> {
    let constant = |count: Expr| match has_volatile_call(&count).then(|| without_rows(&count)) {
        Some(Some(scalar)) => {
            let value = scalar.eval(&[], &[], ctx);
            let value = value.and_then(|value| literal(&value, &SqlType::Int8));
            value.map(Transformed::yes).map_err(external)
        }
        _ => Ok(Transformed::no(count)),
    };
    let in_node = |node: LogicalPlan| match node {
        LogicalPlan::Limit(_) => node.transform_expressions(constant),
        _ => Ok(Transformed::no(node)),
    };
    plan.transform_up_throughout(in_node).data()
}

pub(super) fn negative_row_count(clause: &str) -> Error {
    let state = match clause {
        "OFFSET" => SqlState::INVALID_ROW_COUNT_IN_OFFSET,
        _ => SqlState::INVALID_ROW_COUNT_IN_LIMIT,
    };
    Error::new(state, format!("{clause} must not be negative"))
}

fn has_subquery(count: &Expr) -> bool {
    let found = count.exists(|part| Ok(subquery_in(part).is_some()));
    found.is_ok_and(|found| found)
}

/// The place of the last row that is skipped, and of the last one that is wanted. `counts`: of OFFSET and of LIMIT.
fn borders(counts: &[Datum]) -> Result<(i64, i64)> {
    let count = |at: usize, clause: &str| match counts[at].as_i64() {
        Some(count) if count < 0 => Err(negative_row_count(clause)),
        count => Ok(count),
    };
    let skip = count(0, "OFFSET")?.unwrap_or(0);
    let last = count(1, "LIMIT")?.map_or(i64::MAX, |fetch| skip.saturating_add(fetch));
    Ok((skip, last))
}

/// Whether a row is wanted. `arguments`: OFFSET, LIMIT, the row's number, and the place by which it counts for LIMIT.
fn is_within(arguments: Vec<Expr>) -> Expr {
    let function = ScalarFunction {
        name: WITHIN,
        arguments: vec![ArgType::Any; 4],
        variadic: false,
        returns: ReturnType::Exact(SqlType::Bool),
        volatility: Volatility::Immutable,
        strict: false,
        evaluate: |_, arguments| {
            let (skip, last) = borders(arguments)?;
            let [number, place] = [2, 3].map(|at| arguments[at].as_i64());
            Ok(Datum::Bool(number > Some(skip) && place <= Some(last)))
        },
        kernel: None,
        formula: None,
        callee: None,
    };
    FunctionUdf::new(Arc::new(function), vec![SqlType::Int8; 4], SqlType::Bool).call(arguments)
}

/// What a plan's own limit cannot do, by numbering the rows: counts that subqueries give, and WITH TIES. Then the rows are those
/// after the first `skip` whose rank is within the limit: the rank of the last one's equals is the same as its own.
fn numbered(
    plan: LogicalPlan,
    skip: Option<Expr>,
    fetch: Option<Expr>,
    with_ties: bool,
) -> Result<LogicalPlan> {
    let mut shown = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
    let (input, order) = match &plan {
        LogicalPlan::Sort(sort) => (&*sort.input, &sort.expr[..]),
        LogicalPlan::Projection(projection) => match &*projection.input {
            LogicalPlan::Sort(sort) => {
                shown.clone_from(&projection.expr);
                (&*sort.input, &sort.expr[..])
            }
            _ => (&plan, &[][..]),
        },
        _ => (&plan, &[][..]),
    };
    if with_ties && order.is_empty() {
        return Err(unordered());
    }
    let order = match with_ties {
        true => super::after_sort::without_arrival(order),
        false => order,
    };
    let mut functions = vec![row_number()];
    functions.extend(with_ties.then(rank));
    let mut places = Vec::new();
    for function in &mut functions {
        if !order.is_empty() {
            let built = function.clone().order_by(order.to_vec()).build();
            *function = built.map_err(from_datafusion)?;
        }
        let name = format!("{}limit {}", syntax::MARK, places.len());
        *function = function.clone().alias(&name);
        places.push(Expr::Column(Column::new_unqualified(name)));
    }
    let number = places[0].clone();
    let counts = [skip, fetch].map(|count| count.unwrap_or(lit(ScalarValue::Int64(None))));
    let places = [&number, &places[places.len() - 1]].map(|it| cast(it.clone(), DataType::Int64));
    let wanted = is_within(counts.into_iter().chain(places).collect());
    LogicalPlanBuilder::from(input.clone())
        .window(functions)
        .and_then(|b| b.filter(wanted))
        .and_then(|b| b.sort([number.sort(true, false)]))
        .and_then(|b| b.project(shown))
        .and_then(|b| b.build())
        .map_err(from_datafusion)
}

fn unordered() -> Error {
    Error::syntax("WITH TIES cannot be specified without ORDER BY clause")
}
