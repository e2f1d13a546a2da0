//! Binding of subqueries in expressions, and of IN, ANY and ALL over a subquery or an array.

use super::binder::{Binder, Bound, literal, unnested};
use super::coerce::{comparison_type, membership_type};
use super::expressions::{Site, balanced, binary_expr, is_comparison};
use super::in_order;
use super::maybe_null::maybe_null;
use super::predicates::compared_row;
use super::scope::{Scope, Typed};
use super::text_order::{ordered_records, ordered_type};
use datafusion::common::Column;
use datafusion::logical_expr::expr::{
    Case, Exists, InList, InSubquery, SetComparison, SetQuantifier,
};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, Operator, Subquery};
use datafusion::logical_expr::{LogicalPlan, Projection};
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// A row value against the rows of a subquery.
pub(super) struct RowMatch {
    /// A comparison with a row is true.
    pub holds: Expr,
    /// A comparison with a row is NULL.
    pub unknown: Expr,
}

impl RowMatch {
    /// That of ANY, or its negation.
    fn value(self, negated: bool) -> Result<Typed> {
        let unknown = Expr::Case(Case::new(
            None,
            vec![(
                Box::new(self.unknown),
                Box::new(literal(&Datum::Null, &SqlType::Bool)?),
            )],
            Some(Box::new(literal(&Datum::Bool(false), &SqlType::Bool)?)),
        ));
        let holds = binary_expr(self.holds, Operator::Or, unknown);
        let expr = match negated {
            true => Expr::Not(Box::new(holds)),
            false => holds,
        };
        Ok(Typed::new(expr, SqlType::Bool))
    }
}

/// Whether one of the rows meets the condition.
fn exists(rows: &LogicalPlan, condition: Expr) -> Result<Expr> {
    let plan = LogicalPlanBuilder::from(rows.clone())
        .filter(condition)
        .and_then(|b| b.build())
        .map_err(super::errors::from_datafusion)?;
    Ok(Expr::Exists(Exists {
        subquery: subquery_of(plan),
        negated: false,
    }))
}

fn not_boolean() -> Error {
    Error::new(
        SqlState::DATATYPE_MISMATCH,
        "row comparison operator must yield type boolean",
    )
}

impl Binder<'_> {
    pub fn subquery(
        &mut self,
        query: &ast::Query,
        site: &Site<'_>,
    ) -> Result<(Subquery, Vec<SqlType>)> {
        let bound = self.expression_query(query, site.scope)?;
        let bound = self.settle_unknowns(bound)?;
        self.subquery_modifiers.note(query, &bound);
        let types = bound.columns.iter().map(|c| c.ty.clone()).collect();
        Ok((subquery_of(bound.plan), types))
    }

    pub fn in_subquery(
        &mut self,
        value: &ast::Expr,
        query: &ast::Query,
        negated: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let Some(row) = compared_row(value) {
            return self.row_with_any(row, Operator::Eq, query, negated, site);
        }
        let value = self.expr(value, site)?;
        let bound = self.expression_query(query, site.scope)?;
        let [column] = bound.columns.as_slice() else {
            return Err(Error::syntax(if bound.columns.len() > 1 {
                "subquery has too many columns"
            } else {
                "subquery has too few columns"
            }));
        };
        let value = self.beside_varchar(value, &column.ty, &SqlType::Text)?;
        let common = match membership_type(&value.ty, &beside(&value, &column.ty)) {
            Some(common) => common,
            None => {
                return Err(super::overload::undefined_operator(
                    "=",
                    Some(&value.ty),
                    &column.ty,
                ));
            }
        };
        if let Some(list) = self.returned_array(&bound.plan, &column.ty) {
            let list = self.coerce(list, &SqlType::Array(Box::new(common.clone())), false)?;
            let value = Typed::new(self.coerce_exactly(value, &common)?, common);
            let (operator, all) = match negated {
                false => (Operator::Eq, false),
                true => (Operator::NotEq, true),
            };
            return self.array_comparison(value, operator, list, all);
        }
        let (value, subquery) = self.comparable(value, bound, &common)?;
        let expr = Expr::InSubquery(InSubquery {
            expr: Box::new(value),
            subquery,
            negated,
        });
        Ok(Typed::new(expr, SqlType::Bool))
    }

    /// `row operator ANY (query)`, or its negation.
    fn row_with_any(
        &mut self,
        row: &[ast::Expr],
        operator: Operator,
        query: &ast::Query,
        negated: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        self.row_matches(row, operator, query, site)?.value(negated)
    }

    /// `left op ANY | ALL (rows)`, where the rows are arrays. Collected into one array, they could not be told apart.
    fn with_rows_of_arrays(
        &mut self,
        (left, op): (&ast::Expr, &ast::BinaryOperator),
        rows: Bound,
        all: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let [column] = rows.columns.as_slice() else {
            return Err(Error::syntax("subquery has too many columns"));
        };
        let inside = Scope::nested_in(Some(site.scope));
        let value = self.expr(left, &Site::plain(&inside, site.clause))?;
        // It would be computed for each of the rows.
        if value.expr.is_volatile() {
            let what = format!("a volatile value before {op} ANY or ALL of a subquery of arrays");
            return Err(Error::unsupported(what).hint("Compute it in a subquery in FROM."));
        }
        let array = Expr::Column(Column::new_unqualified(&column.internal));
        let symbol = super::operators::operator_symbol(op)?;
        let test = self.operator(&symbol, value, Typed::new(array, column.ty.clone()))?;
        if test.ty != SqlType::Bool {
            return Err(not_boolean());
        }
        let plan = super::output_columns::unqualified(rows.plan, &rows.columns)?;
        let unknown = exists(&plan, test.expr.clone().is_null())?;
        // It holds for all rows if its opposite holds for none.
        let holds = exists(&plan, if all { !test.expr } else { test.expr })?;
        RowMatch { holds, unknown }.value(all)
    }

    /// A value and the one column of a subquery, both in the type in which they are compared.
    fn comparable(
        &mut self,
        mut value: Typed,
        mut rows: Bound,
        common: &SqlType,
    ) -> Result<(Expr, Subquery)> {
        super::collations::check_determined(common)?;
        let written = rows.columns[0].ty.clone();
        // Beside a `char(n)`, the blanks at the end of a `varchar` do not count.
        match (&value.ty, &written) {
            (SqlType::Varchar(_), SqlType::Char(_)) => {
                value = self.coerce(value, &SqlType::BPCHAR, false)?
            }
            (SqlType::Char(_), SqlType::Varchar(_)) => {
                rows = self.coerce_columns(rows, &[SqlType::BPCHAR])?
            }
            _ => {}
        }
        let mut plan = self
            .coerce_columns(rows, std::slice::from_ref(common))?
            .plan;
        // DataFusion shows the column that is converted beside the result, so they must differ in their names.
        if written != *common
            && let LogicalPlan::Projection(projection) = &plan
        {
            let renamed = projection.expr[0].clone().unalias().alias("compared#");
            let renamed = Projection::try_new(vec![renamed], projection.input.clone());
            plan = LogicalPlan::Projection(renamed.map_err(super::errors::from_datafusion)?);
        }
        Ok((self.coerce_exactly(value, common)?, subquery_of(plan)))
    }

    /// The columns of a subquery of one row, each as a subquery of its own.
    pub(super) fn row_of_subquery(
        &mut self,
        query: &ast::Query,
        width: usize,
        site: &Site<'_>,
    ) -> Result<Vec<Typed>> {
        let bound = self.expression_query(query, site.scope)?;
        let bound = self.settle_unknowns(bound)?;
        if bound.columns.len() != width {
            return Err(Error::syntax(match bound.columns.len() > width {
                true => "subquery has too many columns",
                false => "subquery has too few columns",
            }));
        }
        let mut columns = Vec::with_capacity(width);
        for column in &bound.columns {
            let value = Expr::Column(Column::new_unqualified(&column.internal));
            let plan = LogicalPlanBuilder::from(bound.plan.clone())
                .project([value])
                .and_then(|b| b.build())
                .map_err(super::errors::from_datafusion)?;
            let subquery = super::maybe_null::may_be_empty(subquery_of(plan))?;
            columns.push(Typed::new(
                Expr::ScalarSubquery(subquery),
                column.ty.clone(),
            ));
        }
        Ok(columns)
    }

    /// Whether the row value compares so with a row of the subquery, and whether it may.
    pub(super) fn row_matches(
        &mut self,
        row: &[ast::Expr],
        operator: Operator,
        query: &ast::Query,
        site: &Site<'_>,
    ) -> Result<RowMatch> {
        let bound = self.expression_query(query, site.scope)?;
        let bound = self.settle_unknowns(bound)?;
        if bound.columns.len() != row.len() {
            return Err(Error::syntax(match bound.columns.len() > row.len() {
                true => "subquery has too many columns",
                false => "subquery has too few columns",
            }));
        }
        // It is read for each outer row, and up to three times. Sequences and routines must stay where the plan around them sees them.
        let draws = in_order::is_volatile(&bound.plan)
            && in_order::site_of_call(&bound.plan, |it| it.waits() && !it.blocks()).is_none();
        let bound = match draws && self.acts.is_none() {
            true => super::common_rows::table(
                self.qualifier("compared rows"),
                bound,
                None,
                &mut self.ctid_columns,
            )?,
            false => bound,
        };
        // The row's parts are seen from inside of the subquery.
        let inside = Scope::nested_in(Some(site.scope));
        let within = Site::plain(&inside, site.clause);
        let mut pairs = Vec::with_capacity(row.len());
        for (part, column) in row.iter().zip(&bound.columns) {
            let mut part = match self.expr(part, &within) {
                // An aggregate without columns, as `count(*)`, would belong to the subquery.
                Err(error) if error.state == SqlState::GROUPING_ERROR && site.aggregates => {
                    let value = self.expr(part, site)?;
                    self.computed_by(site.scope, value)
                }
                part => part?,
            };
            // It would be computed for the subquery's rows, and not for the outer one.
            if in_order::has_call(&part.expr, |it| {
                matches!(it.name, "nextval" | "random" | "random_normal")
            }) {
                let what = "a sequence or random number in a row that is compared with a subquery";
                return Err(Error::unsupported(what).hint("Compute it in a subquery in FROM."));
            }
            if part.is_unknown()
                && let Some(common) = comparison_type(&part.ty, &column.ty)
            {
                part = self.coerce(part, &common.without_typmod(), false)?;
            }
            let value = Expr::Column(Column::new_unqualified(&column.internal));
            let value = Typed::new(value, column.ty.clone());
            pairs.push((part, value));
        }
        let test = self.row_comparison(&pairs, operator)?;
        let plan = super::output_columns::unqualified(bound.plan, &bound.columns)?;
        // A comparison is NULL only where a side has a NULL. Said by an equality and by a filter, that spares a join all other pairs.
        let (mut in_row, mut in_query) = (Vec::new(), Vec::new());
        for (part, value) in pairs {
            in_row.push(part.expr.is_null());
            // As a constant it would be no key.
            in_query.push(maybe_null(value.expr).is_null());
        }
        let [in_row, in_query] = [in_row, in_query].map(|it| balanced(it, Operator::Or));
        let in_one_side = in_row.eq(!in_query.clone());
        let unknown_where = |nulls: Expr| exists(&plan, nulls.and(test.clone().is_null()));
        Ok(RowMatch {
            holds: exists(&plan, test.clone())?,
            unknown: unknown_where(in_one_side)?.or(unknown_where(in_query)?),
        })
    }

    pub fn quantified(
        &mut self,
        left: &ast::Expr,
        op: &ast::BinaryOperator,
        right: &ast::Expr,
        all: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let Some(value) = self.quantified_by_user((left, op, right), all, site)? {
            return Ok(value);
        }
        if let ast::Expr::Subquery(query) = unnested(right) {
            let Some(operator) = is_comparison(op) else {
                let value = self.expr(left, site)?;
                let bound = self.expression_query(query, site.scope)?;
                if bound.columns.iter().any(|it| it.ty.is_array()) {
                    return self.with_rows_of_arrays((left, op), bound, all, site);
                }
                let list = self.array_of_rows(query, bound)?;
                let element = list.ty.without_array().clone();
                let tested = self.operator_on_elements(op, value, list, element, all);
                return tested.map_err(|error| match error.state {
                    SqlState::WRONG_OBJECT_TYPE => not_boolean(),
                    _ => error,
                });
            };
            match (operator, all) {
                (Operator::Eq, false) => return self.in_subquery(left, query, false, site),
                (Operator::NotEq, true) => return self.in_subquery(left, query, true, site),
                _ => {}
            }
            if let Some(row) = compared_row(left) {
                // It holds for all rows if its opposite holds for none.
                let opposite = operator.negate().filter(|_| all);
                return self.row_with_any(row, opposite.unwrap_or(operator), query, all, site);
            }
            let value = self.expr(left, site)?;
            let bound = self.expression_query(query, site.scope)?;
            let [column] = bound.columns.as_slice() else {
                return Err(Error::syntax("subquery has too many columns"));
            };
            let common =
                membership_type(&value.ty, &beside(&value, &column.ty)).ok_or_else(|| {
                    super::overload::undefined_operator(
                        &op.to_string(),
                        Some(&value.ty),
                        &column.ty,
                    )
                })?;
            let common = ordered_type(self.text_order_of(operator), &common).unwrap_or(common);
            let (value, subquery) = self.comparable(value, bound, &common)?;
            let expr = Expr::SetComparison(SetComparison {
                expr: Box::new(value),
                subquery,
                op: operator,
                quantifier: if all {
                    SetQuantifier::All
                } else {
                    SetQuantifier::Any
                },
            });
            return Ok(Typed::new(expr, SqlType::Bool));
        }
        let mut value = self.expr(left, site)?;
        let list = self.expr(right, site)?;
        let mut list = self.beside_ctid(&value, list, SqlType::array_of)?;
        if is_comparison(op).is_some() {
            list =
                self.beside_varchar(list, &value.ty, &SqlType::Array(Box::new(SqlType::Text)))?;
        }
        self.collate_alike([&mut value, &mut list])?;
        let element = match list.ty.element_type() {
            Some(element) => element,
            None if list.is_unknown() && value.is_unknown() => SqlType::Text,
            // The operator tells: beside a `jsonb`, `?` takes texts.
            None if list.is_unknown() && is_comparison(op).is_none() => SqlType::Unknown,
            None if list.is_unknown() => value.ty.without_typmod(),
            None => {
                return Err(Error::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    "op ANY/ALL (array) requires array on right side",
                ));
            }
        };
        if let Some(operator) = is_comparison(op) {
            let common = membership_type(&value.ty, &element).ok_or_else(|| {
                super::overload::undefined_operator(&op.to_string(), Some(&value.ty), &element)
            })?;
            if common == SqlType::Record {
                [value, list] = ordered_records(self.text_order_of(operator), [value, list]);
            }
            let is_padded = matches!(
                (&value.ty, &element),
                (_, SqlType::Char(_)) | (SqlType::Char(_), SqlType::Varchar(_))
            );
            // The elements get the blanks of a `char(n)`, which stays as it is. So its indexes serve.
            if let SqlType::Char(length @ 1..) = value.ty
                && is_padded
                && matches!(operator, Operator::Eq | Operator::NotEq)
            {
                let list = self.padded_to(list, length)?;
                return self.array_comparison(value, operator, list, all);
            }
            let value = match (&value.ty, &element) {
                (SqlType::Varchar(_), SqlType::Char(_)) => {
                    self.coerce(value, &SqlType::BPCHAR, false)?
                }
                _ => value,
            };
            let (common, list) = match common {
                // Elements are read as `char(n)` too, so that they lose their blanks.
                SqlType::Char(_) | SqlType::Text if is_padded => {
                    let padded = SqlType::Array(Box::new(SqlType::BPCHAR));
                    (SqlType::Text, self.coerce(list, &padded, false)?)
                }
                common => (common, list),
            };
            let value = Typed::new(self.coerce_exactly(value, &common)?, common);
            let list_type = SqlType::Array(Box::new(value.ty.clone()));
            // Its elements are texts as they are. In a join, the cast would copy the array for each pair of rows.
            let has_texts = value.ty == SqlType::Text
                && matches!(list.ty.without_array(), SqlType::Varchar(_))
                && matches!(list.expr, Expr::Column(_));
            let list = match has_texts {
                true => list,
                false => self.coerce(list, &list_type, false)?,
            };
            return self.array_comparison(value, operator, list, all);
        }
        self.operator_on_elements(op, value, list, element, all)
    }

    /// `None`: the operator is none of a user's.
    fn quantified_by_user(
        &mut self,
        (left, op, right): (&ast::Expr, &ast::BinaryOperator, &ast::Expr),
        all: bool,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        if self.lesser.is_empty() || compared_row(left).is_some() {
            return Ok(None);
        }
        let symbol = super::operators::operator_symbol(op)?;
        if self.lesser.iter().all(|own| own.name != symbol) {
            return Ok(None);
        }
        let value = self.expr(left, site)?;
        let list = match unnested(right) {
            ast::Expr::Subquery(query) => self.array_subquery(query, site),
            _ => self.expr(right, site),
        };
        // What is wrong with it is said on the other way.
        let Some(list) = list.ok().filter(|it| it.is_unknown() || it.ty.is_array()) else {
            return Ok(None);
        };
        let element = list.ty.element_type().unwrap_or(SqlType::Unknown);
        let (written, types) = ((Some(left), op, right), [&value.ty, &element]);
        let Some(found) = self.written_operator(written, &types, site.scope)? else {
            return Ok(None);
        };
        let one = self.apply_to_element(found, value)?;
        self.for_elements(&symbol, one, list, all).map(Some)
    }

    /// `value op ANY | ALL (list)` with a pattern's operator, or one of the registry.
    fn operator_on_elements(
        &mut self,
        op: &ast::BinaryOperator,
        value: Typed,
        list: Typed,
        element: SqlType,
        all: bool,
    ) -> Result<Typed> {
        let symbol = super::operators::operator_symbol(op)?;
        let is_path = types::packed::ltree::LTREE.is(&value.ty);
        if super::comparisons::is_pattern_operator(&symbol) && !is_path {
            let value = super::operators::with_blanks(value);
            return self.matches_elements(value, list, &symbol, all);
        }
        let one = Typed::new(literal(&Datum::Null, &element)?, element);
        let one = self.operator(&symbol, value, one)?;
        self.for_elements(&symbol, one, list, all)
    }

    /// The call for one element tells which operator is meant.
    fn for_elements(&mut self, symbol: &str, one: Typed, list: Typed, all: bool) -> Result<Typed> {
        use super::functions::FunctionUdf;
        use crate::functions::quantified;
        if one.ty != SqlType::Bool {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                "op ANY/ALL (array) requires operator to yield boolean",
            ));
        }
        let refused = || Error::unsupported(format!("{symbol} ANY or ALL of an array"));
        let Expr::ScalarFunction(call) = &one.expr else {
            return Err(refused());
        };
        let chosen = FunctionUdf::of(&call.func).ok_or_else(refused)?;
        let applied = match super::user_operators::over_elements(chosen, all) {
            Some(function) => Some((function, Vec::new())),
            None => quantified::of(&chosen.function, all)
                .map(|(it, constants)| (it, Vec::from(constants))),
        };
        let (Some((function, constants)), [value, _], [left, right]) =
            (applied, &call.args[..], &chosen.argument_types[..])
        else {
            return Err(refused());
        };
        if right.is_array() {
            return Err(refused());
        }
        let list = self.coerce(list, &SqlType::array_of(right.clone()), false)?;
        let mut types = vec![left.clone(), list.ty];
        let mut arguments = vec![value.clone(), list.expr];
        for (constant, sql_type) in constants {
            arguments.push(literal(&constant, &sql_type)?);
            types.push(sql_type);
        }
        let call = FunctionUdf::new(Arc::new(function), types, SqlType::Bool);
        Ok(Typed::new(call.call(arguments), SqlType::Bool))
    }

    fn array_comparison(
        &mut self,
        value: Typed,
        operator: Operator,
        list: Typed,
        all: bool,
    ) -> Result<Typed> {
        let [value, list] = [value, list].map(|it| it.ordered(self.text_order_of(operator)));
        // A constant list is what IN means, which DataFusion can hash and push down.
        if let Some(Datum::Array(array)) = super::binder::constant(&list)
            && ((operator == Operator::Eq && !all) || (operator == Operator::NotEq && all))
        {
            let mut items = Vec::with_capacity(array.elements.len());
            for element in &array.elements {
                items.push(literal(element, &value.ty)?);
            }
            let expr = Expr::InList(InList {
                expr: Box::new(value.expr),
                list: items,
                negated: all,
            });
            return Ok(Typed::new(expr, SqlType::Bool));
        }
        let function = super::comparisons::array_comparison(operator, all);
        let call = super::functions::FunctionUdf::new(
            Arc::new(function),
            vec![value.ty, list.ty],
            SqlType::Bool,
        );
        Ok(Typed::new(
            call.call(vec![value.expr, list.expr]),
            SqlType::Bool,
        ))
    }
}

/// The type of a subquery's column as a value is compared with it: an explicit collation goes before the column's.
fn beside(value: &Typed, column: &SqlType) -> SqlType {
    match value.explicit {
        Some(_) => column.uncollated(),
        None => column.clone(),
    }
}

/// A query as the subquery of an expression.
pub(crate) fn subquery_of(plan: datafusion::logical_expr::LogicalPlan) -> Subquery {
    // With those that only a query further in refers to.
    let outer_ref_columns = super::nested::free_references(&plan);
    Subquery {
        subquery: Arc::new(plan),
        outer_ref_columns,
        spans: Default::default(),
    }
}
