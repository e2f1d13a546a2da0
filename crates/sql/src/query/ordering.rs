//! The end of a SELECT: projection, DISTINCT and DISTINCT ON, ORDER BY.

use super::after_sort::{ARRIVAL, arrival};
use super::aggregates::sort;
use super::binder::{Binder, Bound, OutputColumn, unnested};
use super::casts::one_of_several;
use super::equality::is_keyed_expr;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::names::fold;
use super::scope::Typed;
use super::select_list::Item;
use crate::walk::Walk;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::expr_rewriter::normalize_sorts;
use datafusion::logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, cast, lit};
use sqlparser::ast;
use std::collections::{BTreeMap, BTreeSet};
use types::{Error, Result, SqlState, SqlType};

/// A sort key: an output column, or an expression of its own.
#[derive(Clone)]
pub(super) enum SortKey {
    Output(usize),
    Extra(Typed),
}

/// What becomes of the rows of a select list.
pub(super) struct Ending<'a> {
    /// One for each item of `order`.
    pub keys: Vec<SortKey>,
    pub order: &'a [ast::OrderByExpr],
    pub distinct: bool,
    pub distinct_on: Vec<SortKey>,
    /// Sets in the list were taken apart.
    pub has_sets: bool,
    pub locks_rows: bool,
    /// The places of the items that are a `ctid`.
    pub ctids: Vec<usize>,
}

impl Binder<'_> {
    /// ORDER BY and DISTINCT ON take positions and output names before expressions.
    pub(super) fn sort_key(
        &mut self,
        expr: &ast::Expr,
        items: &[Item],
        site: &Site<'_>,
        clause: &'static str,
    ) -> Result<SortKey> {
        match unnested(expr) {
            ast::Expr::Value(value) => {
                if let Some(index) = ordinal(&value.value, items.len(), clause)? {
                    return Ok(SortKey::Output(index));
                }
            }
            ast::Expr::Identifier(identifier) => {
                let name = fold(identifier);
                let mut matching = items.iter().enumerate().filter(|(_, i)| i.name == name);
                if let Some((index, first)) = matching.next() {
                    if matching.any(|(_, other)| other.value.expr != first.value.expr) {
                        return Err(Error::new(
                            SqlState::AMBIGUOUS_COLUMN,
                            format!("{clause} \"{name}\" is ambiguous"),
                        ));
                    }
                    return Ok(SortKey::Output(index));
                }
            }
            _ => {}
        }
        let typed = self.expr(expr, &Site { clause, ..*site })?;
        let typed = self.settle(typed)?;
        if let Some(index) = items.iter().position(|i| i.value.expr == typed.expr) {
            return Ok(SortKey::Output(index));
        }
        Ok(SortKey::Extra(typed))
    }

    /// The rows that DISTINCT ON leaves, if it comes before the sets in the select list are taken apart. In PostgreSQL it does where
    /// there is an ORDER BY, and no key of either has a set.
    pub(super) fn distinct_before_sets(
        &mut self,
        plan: &LogicalPlan,
        items: &[Item],
        keys: &[SortKey],
        order: &[ast::OrderByExpr],
        on: &[SortKey],
    ) -> Result<Option<LogicalPlan>> {
        let value = |key: &SortKey| match key {
            SortKey::Output(index) => items[*index].value.clone(),
            SortKey::Extra(typed) => typed.clone(),
        };
        let is_set = |it: &Expr| Ok(matches!(it, Expr::Unnest(_)));
        let has_set = |it: &Typed| it.expr.exists(is_set).unwrap_or(true);
        if on.is_empty()
            || keys.is_empty()
            || !items.iter().any(|it| has_set(&it.value))
            || keys.iter().chain(on).any(|key| has_set(&value(key)))
        {
            return Ok(None);
        }
        let texts = self.text_order();
        let sorts = keys
            .iter()
            .zip(order)
            .map(|(key, item)| sort(value(key), &item.options, texts));
        let mut sorts: Vec<Sort> = sorts.collect::<Result<_>>()?;
        let on = in_sort_order(
            on.iter()
                .map(|key| value(key).ordered(texts).expr)
                .collect(),
            &mut sorts,
        )?;
        let name = self.qualifier("row#");
        let is_first = cast(
            Expr::Column(Column::new_unqualified(&name)),
            DataType::Int64,
        )
        .eq(lit(1_i64));
        let number = row_number().partition_by(on).order_by(sorts).build();
        let numbered =
            number.and_then(|it| LogicalPlanBuilder::from(plan.clone()).window([it.alias(name)]));
        let first = numbered.and_then(|it| it.filter(is_first)?.build());
        first.map(Some).map_err(from_datafusion)
    }

    /// Projection, DISTINCT and ORDER BY.
    pub(super) fn output(
        &mut self,
        plan: LogicalPlan,
        items: Vec<Item>,
        ending: Ending<'_>,
    ) -> Result<Bound> {
        let Ending {
            keys,
            order,
            distinct,
            distinct_on,
            has_sets,
            locks_rows,
            ctids,
        } = ending;
        let mut taken = BTreeSet::new();
        // By name, how many columns have it: 1,600 may be called `?column?`.
        let mut same: BTreeMap<String, usize> = BTreeMap::new();
        let mut columns = Vec::with_capacity(items.len());
        let mut exprs = Vec::with_capacity(items.len());
        for item in items {
            let mut internal = if self.unique_outputs {
                self.qualifier(&format!("{}#", item.name))
            } else {
                item.name.clone()
            };
            if !taken.insert(internal.clone()) {
                let suffix = same.entry(item.name.clone()).or_insert(1);
                while !taken.insert(internal.clone()) {
                    *suffix += 1;
                    internal = format!("{}#{suffix}", item.name);
                }
            }
            if ctids.contains(&columns.len()) {
                self.ctid_columns.insert(internal.clone());
            }
            let mut value = item.value.expr;
            // The result of an aggregate or of a set does not tell that it is a `bpchar`.
            if item.value.ty == SqlType::BPCHAR && !is_keyed_expr(&value, plan.schema()) {
                value = one_of_several(value, &item.value.ty);
            }
            exprs.push(value.alias(internal.clone()));
            columns.push(OutputColumn {
                name: item.name,
                internal,
                ty: item.value.ty,
                declared_modifier: item.declared_modifier,
                table: item.table,
                attribute: item.attribute,
                domain: item.domain,
            });
        }

        let texts = self.text_order();
        let mut extra = Vec::new();
        let mut sorts: Vec<Sort> = Vec::new();
        // What ORDER BY and DISTINCT ON both name is one column.
        let mut placed: Vec<(Expr, String)> = Vec::new();
        let mut place = |key: &SortKey, extra: &mut Vec<Expr>| -> Typed {
            match key {
                SortKey::Output(index) => {
                    let column = &columns[*index];
                    Typed::new(
                        Expr::Column(Column::new_unqualified(&column.internal)),
                        column.ty.clone(),
                    )
                }
                SortKey::Extra(typed) => {
                    let known = placed.iter().find(|(expr, _)| *expr == typed.expr);
                    let name = known.map(|(_, name)| name.clone()).unwrap_or_else(|| {
                        let mut name = format!("sort#{}", extra.len() + 1);
                        while !taken.insert(name.clone()) {
                            name.push('#');
                        }
                        extra.push(typed.expr.clone().alias(name.clone()));
                        placed.push((typed.expr.clone(), name.clone()));
                        name
                    });
                    Typed::new(
                        Expr::Column(Column::new_unqualified(name)),
                        typed.ty.clone(),
                    )
                }
            }
        };
        for (key, item) in keys.iter().zip(order) {
            let typed = place(key, &mut extra);
            let key = sort(typed, &item.options, texts)?;
            // Named again, it decides nothing.
            if sorts.iter().all(|earlier| earlier.expr != key.expr) {
                sorts.push(key);
            }
        }
        if distinct && !extra.is_empty() {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
            ));
        }
        let mut on = Vec::new();
        for key in &distinct_on {
            on.push(place(key, &mut extra).ordered(texts).expr);
        }
        let only_sorts = !sorts.is_empty() && !distinct && on.is_empty();
        if only_sorts && has_sets {
            let name = self.qualifier(ARRIVAL);
            extra.push(arrival().alias(&name));
            sorts.push(Expr::Column(Column::new_unqualified(name)).sort(true, false));
        }
        let mut hidden = !extra.is_empty();
        exprs.extend(extra);
        let mut shown = Vec::new();
        if hidden || only_sorts {
            let names = columns
                .iter()
                .map(|it| Column::new_unqualified(&it.internal));
            shown.extend(names.map(Expr::Column));
        }
        if only_sorts && !locks_rows {
            hidden |= self.postpone_calls(&mut exprs, &sorts, &mut shown)?;
        }
        let mut builder = LogicalPlanBuilder::from(plan)
            .project(exprs)
            .map_err(from_datafusion)?;
        if distinct {
            for column in &columns {
                if matches!(column.ty, SqlType::Json | SqlType::Packed(_))
                    && !column.ty.is_orderable()
                {
                    return Err(Error::new(
                        SqlState::UNDEFINED_FUNCTION,
                        format!(
                            "could not identify an equality operator for type {}",
                            column.ty.bare_name()
                        ),
                    ));
                }
            }
            builder = builder.distinct().map_err(from_datafusion)?;
        }
        if !on.is_empty() {
            let on = in_sort_order(on, &mut sorts)?;
            let outputs: Vec<Expr> = builder
                .schema()
                .columns()
                .into_iter()
                .map(Expr::Column)
                .collect();
            let by = (!sorts.is_empty()).then(|| sorts.clone());
            let plan = builder
                .distinct_on(on, outputs.clone(), None)
                .map_err(from_datafusion)
                .and_then(|b| b.build().map_err(from_datafusion))?;
            let plan = match (plan, by) {
                (LogicalPlan::Distinct(datafusion::logical_expr::Distinct::On(on)), Some(by)) => {
                    let on = on.with_sort_expr(by).map_err(from_datafusion)?;
                    LogicalPlan::Distinct(datafusion::logical_expr::Distinct::On(on))
                }
                (plan, _) => plan,
            };
            builder = LogicalPlanBuilder::from(plan);
        }
        if !sorts.is_empty() {
            builder = sorted(builder.build().map_err(from_datafusion)?, sorts)?.into();
        }
        if hidden {
            builder = builder.project(shown).map_err(from_datafusion)?;
        }
        let plan = builder.build().map_err(from_datafusion)?;
        Ok(Bound { plan, columns })
    }
}

/// By keys over its columns. DataFusion's builder takes a key for a column wherever the node below has the same expression.
pub(super) fn sorted(plan: LogicalPlan, keys: Vec<Sort>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Sort(datafusion::logical_expr::Sort {
        expr: normalize_sorts(keys, &plan).map_err(from_datafusion)?,
        input: plan.into(),
        fetch: None,
    }))
}

/// The expressions of DISTINCT ON, each once and in the order of ORDER BY, which they must lead. An ORDER BY that names only
/// some of them gets the others.
fn in_sort_order(on: Vec<Expr>, sorts: &mut Vec<Sort>) -> Result<Vec<Expr>> {
    let leading = sorts.iter().take_while(|sort| on.contains(&sort.expr));
    let mut ordered: Vec<Expr> = leading.map(|sort| sort.expr.clone()).collect();
    for expr in on {
        if ordered.contains(&expr) {
            continue;
        }
        if sorts.len() > ordered.len() {
            return Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
            ));
        }
        if !sorts.is_empty() {
            sorts.push(expr.clone().sort(true, false));
        }
        ordered.push(expr);
    }
    Ok(ordered)
}

/// A position in ORDER BY or GROUP BY. `None` if the value is no integer.
pub(super) fn ordinal(value: &ast::Value, count: usize, clause: &str) -> Result<Option<usize>> {
    match value {
        ast::Value::Number(text, _) => match text.parse::<usize>() {
            Ok(position) if (1..=count).contains(&position) => Ok(Some(position - 1)),
            _ if text.bytes().all(|b| b.is_ascii_digit()) => Err(Error::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                format!("{clause} position {text} is not in select list"),
            )),
            _ => Err(Error::syntax(format!("non-integer constant in {clause}"))),
        },
        ast::Value::SingleQuotedString(_) | ast::Value::Boolean(_) => {
            Err(Error::syntax(format!("non-integer constant in {clause}")))
        }
        _ => Ok(None),
    }
}
