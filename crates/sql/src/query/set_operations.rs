//! UNION, INTERSECT and EXCEPT, VALUES, and the order of their rows.

use super::aggregates::sort;
use super::binder::{Binder, Bound, OutputColumn, unnested};
use super::coerce::common_type;
use super::constant_rows::constant_row;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::names::fold;
use super::ordering::ordinal;
use super::output_columns::{output, unqualified};
use super::row_order;
use super::scope::{Scope, Typed};
use super::select::parse_query;
use crate::walk::Walk;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Union, lit,
};
use sqlparser::ast;
use std::collections::VecDeque;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// So many constant rows behind each other in a union become a list: see [`super::constant_rows`].
const MANY_ROWS: usize = 16;

/// UNION, INTERSECT or EXCEPT, with or without ALL.
#[derive(Clone, Copy, PartialEq)]
struct Operator {
    op: ast::SetOperator,
    all: bool,
}

impl Operator {
    fn of(op: ast::SetOperator, quantifier: ast::SetQuantifier) -> Result<Operator> {
        let all = match quantifier {
            ast::SetQuantifier::All => true,
            ast::SetQuantifier::Distinct | ast::SetQuantifier::None => false,
            _ => return Err(Error::unsupported(format!("{op} BY NAME"))),
        };
        Ok(Operator { op, all })
    }
}

impl Binder<'_> {
    pub fn set_expr(&mut self, body: &ast::SetExpr, parent: Option<&Scope<'_>>) -> Result<Bound> {
        match body {
            ast::SetExpr::Select(select) => self.select(select, &[], parent, &[]),
            ast::SetExpr::Query(query) => self.deeper(|binder| binder.query(query, parent)),
            ast::SetExpr::SetOperation {
                op,
                set_quantifier,
                left,
                right,
            } => {
                let operator = Operator::of(*op, *set_quantifier)?;
                let (mut first, mut others) = (left, vec![right]);
                // Programs write rows as chains of hundreds of unions, which become one step.
                while let ast::SetExpr::SetOperation {
                    op: op @ ast::SetOperator::Union,
                    set_quantifier,
                    left,
                    right,
                } = &**first
                    && Operator::of(*op, *set_quantifier)? == operator
                {
                    first = left;
                    others.push(right);
                }
                let mut bind = |part| self.deeper(|binder| binder.set_expr(part, parent));
                let first = bind(first)?;
                let others = others.into_iter().rev().map(|part| bind(part));
                let others = others.collect::<Result<_>>()?;
                self.set_operation(operator, first, others)
            }
            ast::SetExpr::Values(values) => self.values(values, parent),
            ast::SetExpr::Table(table) => {
                let name = table.table_name.clone().unwrap_or_default();
                let text = match &table.schema_name {
                    Some(schema) => format!("SELECT * FROM {schema}.{name}"),
                    None => format!("SELECT * FROM {name}"),
                };
                let query = parse_query(&text)?;
                self.deeper(|binder| binder.query(&query, parent))
            }
            _ => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "WITH clause containing a data-modifying statement must be at the top level",
            )),
        }
    }

    /// Types are matched pair by pair from the left, as in PostgreSQL. Only a union has several `others`.
    fn set_operation(
        &mut self,
        operator: Operator,
        first: Bound,
        mut others: VecDeque<Bound>,
    ) -> Result<Bound> {
        let Some(second) = others.front() else {
            return Ok(first);
        };
        let common = self.common_types(operator, &first, second)?;
        let mut parts = vec![self.coerce_columns(first, &common)?];
        while let Some(next) = others.front()
            && (parts.len() == 1 || self.common_types(operator, &parts[0], next)? == common)
            && let Some(next) = others.pop_front()
        {
            parts.push(self.coerce_columns(next, &common)?);
        }
        let mut columns = parts[0].columns.clone();
        for (at, column) in columns.iter_mut().enumerate() {
            column.declared_modifier = parts.iter().all(|it| it.columns[at].declared_modifier);
            column.domain = column
                .domain
                .filter(|own| parts.iter().all(|it| it.columns[at].domain == Some(*own)));
            column.table = 0;
            column.attribute = 0;
        }
        let plan = match operator.op {
            ast::SetOperator::Union => union(parts, &columns, operator.all)?,
            _ => compared(operator, parts.remove(0), parts.remove(0))?,
        };
        let plan = unqualified(plan, &columns)?;
        self.deeper(|binder| binder.set_operation(operator, Bound { plan, columns }, others))
    }

    fn common_types(
        &self,
        operator: Operator,
        left: &Bound,
        right: &Bound,
    ) -> Result<Vec<SqlType>> {
        let word = &operator.op.to_string();
        let compares = !operator.all || operator.op != ast::SetOperator::Union;
        if left.columns.len() != right.columns.len() {
            return Err(unequal_columns(word));
        }
        let mut common = Vec::with_capacity(left.columns.len());
        for (l, r) in left.columns.iter().zip(&right.columns) {
            common.push(common_type([&l.ty, &r.ty], word)?);
            if let (Some(a), Some(b)) = (l.ty.collation(), r.ty.collation())
                && a != b
                && compares
            {
                return Err(self.mismatch("implicit", [a.oid, b.oid]));
            }
        }
        let has_no_equality =
            |it: &&SqlType| **it == SqlType::Json || types::packed::xml::XML.is(it);
        if let Some(ty) = common.iter().find(has_no_equality).filter(|_| compares) {
            let message = format!(
                "could not identify an equality operator for type {}",
                ty.bare_name()
            );
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        Ok(common)
    }

    fn values(&mut self, values: &ast::Values, parent: Option<&Scope<'_>>) -> Result<Bound> {
        let scope = Scope::nested_in(parent);
        let site = Site::plain(&scope, "VALUES");
        let mut rows: Vec<Vec<Typed>> = Vec::with_capacity(values.rows.len());
        // The expression that each value comes from: a star gives several.
        let mut written = Vec::new();
        for row in &values.rows {
            let mut bound = Vec::new();
            let before = written.len();
            for expr in &row.content {
                match self.expansion(expr, &site)? {
                    Some(fields) => bound.extend(fields.into_iter().map(|(_, value)| value)),
                    None => bound.push(self.expr(expr, &site)?),
                }
                written.resize(before + bound.len(), expr);
            }
            if rows.first().is_some_and(|first| first.len() != bound.len()) {
                return Err(Error::syntax("VALUES lists must all be the same length"));
            }
            rows.push(bound);
        }
        let width = rows.first().map_or(0, Vec::len);
        let mut columns = Vec::with_capacity(width);
        for index in 0..width {
            let ty = common_type(rows.iter().map(|row| &row[index].ty), "VALUES")?;
            let mut column = output(format!("column{}", index + 1), ty);
            column.declared_modifier =
                (written.chunks(width)).all(|row| self.declares(row[index], &column.ty, &scope));
            columns.push(column);
        }
        let mut exprs = Vec::with_capacity(rows.len());
        for row in rows {
            let mut converted = Vec::with_capacity(width);
            for (value, column) in row.into_iter().zip(&columns) {
                converted.push(self.coerce_exactly(value, &column.ty)?);
            }
            exprs.push(converted);
        }
        let plan = rows_plan(exprs, &columns).map_err(from_datafusion)?;
        Ok(Bound { plan, columns })
    }

    /// ORDER BY over a set operation or VALUES: output columns by name or position.
    pub(super) fn order_output(
        &mut self,
        bound: Bound,
        order: &[ast::OrderByExpr],
    ) -> Result<Bound> {
        if order.is_empty() {
            return Ok(bound);
        }
        let bound = self.settle_unknowns(bound)?;
        let mut sorts = Vec::with_capacity(order.len());
        for item in order {
            let index = match unnested(&item.expr) {
                ast::Expr::Value(value) => ordinal(&value.value, bound.columns.len(), "ORDER BY")?,
                ast::Expr::Identifier(identifier) => {
                    let name = fold(identifier);
                    bound.columns.iter().position(|c| c.name == name)
                }
                _ => None,
            };
            let Some(index) = index else {
                return match unnested(&item.expr) {
                    ast::Expr::Identifier(identifier) => Err(Error::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column \"{}\" does not exist", fold(identifier)),
                    )),
                    _ => Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
                    )
                    .detail("Only result column names can be used, not expressions or functions.")
                    .hint("Add the expression/function to every SELECT, or move the UNION into a FROM clause.")),
                };
            };
            let column = &bound.columns[index];
            let value = Expr::Column(Column::new_unqualified(&column.internal));
            sorts.push(sort(
                Typed::new(value, column.ty.clone()),
                &item.options,
                self.text_order(),
            )?);
        }
        let plan = super::ordering::sorted(bound.plan, sorts)?;
        Ok(Bound { plan, ..bound })
    }
}

pub(super) fn unequal_columns(word: &str) -> Error {
    Error::syntax(format!(
        "each {word} query must have the same number of columns"
    ))
}

/// All parts get the same names: DataFusion 55 moves a projection from above a union into its parts, and keeps the names in it.
fn union(parts: Vec<Bound>, columns: &[OutputColumn], all: bool) -> Result<LogicalPlan> {
    let inputs = with_lists(parts, columns)?.into_iter().map(|part| {
        let rows = match all {
            true => row_order::kept(part, "part row#")?,
            false => part,
        };
        unqualified(rows, columns).map(Arc::new)
    });
    let mut inputs: Vec<_> = inputs.collect::<Result<_>>()?;
    let rows = match inputs.len() {
        1 => Arc::unwrap_or_clone(inputs.remove(0)),
        _ => LogicalPlan::Union(Union::try_new_with_loose_types(inputs).map_err(from_datafusion)?),
    };
    Ok(match all {
        true => rows,
        false => LogicalPlan::Distinct(Distinct::All(Arc::new(rows))),
    })
}

/// The parts of a union, with one list in the place of many constant rows.
fn with_lists(parts: Vec<Bound>, columns: &[OutputColumn]) -> Result<Vec<LogicalPlan>> {
    let mut left = VecDeque::from_iter(parts.into_iter().map(|it| it.plan));
    let mut plans = Vec::new();
    while left.len() >= MANY_ROWS && !columns.is_empty() {
        let rows = Vec::from_iter(left.iter().map_while(constant_row));
        let taken = left.drain(..rows.len().max(1));
        match rows.len() < MANY_ROWS {
            true => plans.extend(taken),
            false => plans.push(rows_plan(rows, columns).map_err(from_datafusion)?),
        }
    }
    plans.extend(left);
    Ok(plans)
}

/// INTERSECT and EXCEPT.
fn compared(operator: Operator, left: Bound, right: Bound) -> Result<LogicalPlan> {
    let compare = match operator.op {
        ast::SetOperator::Intersect => LogicalPlanBuilder::intersect,
        _ => LogicalPlanBuilder::except,
    };
    if !operator.all {
        return compare(left.plan, right.plan, false).map_err(from_datafusion);
    }
    let left_plan = numbered(left.plan, &left.columns)?;
    let right_plan = numbered(right.plan, &right.columns)?;
    let plan = compare(left_plan, right_plan, false).map_err(from_datafusion)?;
    let shown = plan.schema().columns().into_iter().take(left.columns.len());
    LogicalPlanBuilder::from(plan)
        .project(shown.map(Expr::Column))
        .and_then(|b| b.build())
        .map_err(from_datafusion)
}

/// The rows of a VALUES list.
fn rows_plan(rows: Vec<Vec<Expr>>, columns: &[OutputColumn]) -> DfResult<LogicalPlan> {
    let needs_step =
        |it| super::nested::contains_subquery(it) || super::in_order::has_blocking_call(it);
    if !rows.iter().flatten().any(needs_step) {
        // What a value tells about its type must be the same in all rows.
        let nothing = DFSchema::empty();
        let telling = |expr: &Expr| expr.metadata(&nothing).ok();
        let is_parameter = |expr: &Expr| matches!(expr, Expr::Placeholder(_));
        let has_parameter = |expr: &Expr| expr.exists(|it| Ok(is_parameter(it))).unwrap_or(true);
        let alike = |at: usize| {
            let column = || rows.iter().map(move |row| &row[at]);
            // The value of a parameter will tell less than the parameter does.
            if column().any(has_parameter) {
                return column().all(is_parameter);
            }
            let mut all = column().map(telling);
            let first = all.next();
            all.all(|other| Some(other) == first)
        };
        let alike: Vec<bool> = (0..columns.len()).map(alike).collect();
        let rows = rows.into_iter().map(|row| {
            let values = row.into_iter().zip(columns).zip(&alike);
            let told = values.map(|((value, column), alike)| match alike {
                true => value,
                false => typed_output(value, column),
            });
            told.collect()
        });
        return LogicalPlanBuilder::values(rows.collect())?.build();
    }
    // Subqueries and such calls need a step that can run them: a projection for each row, and the rows in order.
    let number = Column::new_unqualified("row#");
    let mut parts = Vec::with_capacity(rows.len());
    for (index, row) in rows.into_iter().enumerate() {
        let values = row.into_iter().zip(columns);
        let mut outputs: Vec<Expr> = values.map(|(v, column)| typed_output(v, column)).collect();
        outputs.push(lit(index as i64).alias(&number.name));
        let one = LogicalPlanBuilder::empty(true).project(outputs)?.build()?;
        parts.push(Arc::new(one));
    }
    let shown = columns
        .iter()
        .map(|column| Expr::Column(Column::new_unqualified(&column.internal)));
    let all = match parts.len() {
        1 => Arc::unwrap_or_clone(parts.remove(0)),
        _ => LogicalPlan::Union(Union::try_new(parts)?),
    };
    LogicalPlanBuilder::from(all)
        .sort(vec![Expr::Column(number).sort(true, false)])?
        .project(shown)?
        .build()
}

/// A value under its column's name, with what the column's field tells about its type.
fn typed_output(value: Expr, column: &OutputColumn) -> Expr {
    let told = crate::arrow_bridge::field(&column.internal, &column.ty, true);
    let told = FieldMetadata::from(told.metadata().clone());
    value.alias_with_metadata(column.internal.clone(), Some(told))
}

/// The rows with a number among their equals, by which INTERSECT ALL and EXCEPT ALL pair them.
fn numbered(plan: LogicalPlan, columns: &[OutputColumn]) -> Result<LogicalPlan> {
    let plan = unqualified(plan, columns)?;
    let shown: Vec<Expr> = plan
        .schema()
        .columns()
        .into_iter()
        .map(Expr::Column)
        .collect();
    let number = row_number()
        .partition_by(shown.clone())
        .build()
        .map_err(from_datafusion)?;
    let mut all = shown;
    all.push(Expr::Column(Column::new_unqualified(number.schema_name().to_string())).alias("row#"));
    LogicalPlanBuilder::window_plan(plan, vec![number])
        .and_then(|plan| LogicalPlanBuilder::from(plan).project(all))
        .and_then(|b| b.build())
        .map_err(from_datafusion)
}
