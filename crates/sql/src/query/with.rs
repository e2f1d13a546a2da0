//! WITH: common tables, also recursive ones.

use super::binder::{Binder, Bound, CommonTable, OutputColumn, unnested};
use super::coerce::{CastContext, can_cast};
use super::common_rows;
use super::errors::from_datafusion;
use super::in_order::is_volatile;
use super::names::{fold, object_name};
use super::nested::{any_step, lateral_join_of};
use super::output_columns::rename;
use super::routine_bodies::BodyCall;
use super::scope::Scope;
use super::set_operations::unequal_columns;
use super::traversal::{Added, Term};
use crate::functions::Volatility;
use crate::walk::Walk;
use datafusion::common::Column;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast;
use std::borrow::Cow;
use types::{Error, Result, SqlState, SqlType};

impl Binder<'_> {
    /// Binds WITH queries. `around` is the query that they stand in front of; `None`: a statement of
    /// several parts, of which this is one.
    pub(super) fn with(
        &mut self,
        with: &ast::With,
        parent: Option<&Scope<'_>>,
        around: Option<&ast::Query>,
    ) -> Result<()> {
        let outermost = match around {
            Some(_) => parent.is_none() && self.is_outermost(),
            None => true,
        };
        let first = self.common_tables.len();
        for cte in in_order(with)? {
            let name = fold(&cte.alias.name);
            if self.common_tables[first..].iter().any(|t| t.name == name) {
                return Err(Error::new(
                    SqlState::DUPLICATE_ALIAS,
                    format!("WITH query name \"{name}\" specified more than once"),
                ));
            }
            let aliases: Vec<String> = cte.alias.columns.iter().map(|c| fold(&c.name)).collect();
            let recursive = with.recursive && mentions(&cte.query, &name) > 0;
            let traversal = syntax::Traversal::of(cte)?;
            if traversal.is_some() && !recursive {
                return Err(Error::syntax("WITH query is not recursive"));
            }
            let volatility = std::mem::replace(&mut self.volatility, Volatility::Immutable);
            let is_part = self.is_part(&name, &cte.query);
            let bound = if is_part {
                let mut bound = self.returned_rows(&name)?;
                rename(&mut bound.columns, &aliases, &name)?;
                bound
            } else if recursive {
                self.recursive_table(&name, &aliases, &cte.query, traversal.as_ref(), parent)?
            } else {
                let bound = self.deeper(|binder| binder.query(&cte.query, parent))?;
                let mut bound = self.settle_unknowns(bound)?;
                rename(&mut bound.columns, &aliases, &name)?;
                bound
            };
            let volatile = self.volatility == Volatility::Volatile;
            self.saw_volatility(volatility);
            if around.is_some_and(|query| mentions(query, &name) > mentions(&cte.query, &name) + 1)
            {
                refuse_volatile_rounds(&bound.plan)?;
            }
            let once = match &cte.materialized {
                Some(ast::CteAsMaterialized::Materialized) => true,
                Some(ast::CteAsMaterialized::NotMaterialized) if !volatile && !recursive => false,
                _ => match around {
                    Some(query) => {
                        readers(query, &name) > readers(&cte.query, &name) + 1
                            || volatile && (parent.is_some() || has_repeated_parts(query))
                    }
                    // Readers that each ran it might get different rows. Else none are kept: a change may read any number.
                    None => {
                        let is_shared = self.planner.surrounding.shared.contains(&name);
                        volatile || is_shared && depends_on_order(&bound.plan)
                    }
                },
            };
            let bound = match once && !is_part && self.acts.is_none() {
                true => {
                    let qualifier = self.qualifier(&name);
                    let outermost = outermost.then_some(name.as_str());
                    common_rows::table(qualifier, bound, outermost, &mut self.ctid_columns)?
                }
                false => bound,
            };
            self.common_tables.push(CommonTable { name, bound });
        }
        Ok(())
    }

    fn recursive_table(
        &mut self,
        name: &str,
        aliases: &[String],
        query: &ast::Query,
        traversal: Option<&syntax::Traversal>,
        parent: Option<&Scope<'_>>,
    ) -> Result<Bound> {
        let wrong_form = || {
            Error::new(
                SqlState::INVALID_RECURSION,
                format!(
                    "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
                ),
            )
        };
        if query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some() {
            return Err(Error::unsupported("ORDER BY or LIMIT in a recursive query"));
        }
        if let Some(with) = &query.with {
            if (with.cte_tables.iter()).any(|it| mentions(&it.query, name) > 0) {
                return Err(Error::unsupported(
                    "a recursive reference in a WITH inside of its query",
                ));
            }
            let rest = ast::Query {
                with: None,
                ..query.clone()
            };
            let outer_tables = self.common_tables.len();
            let bound = self
                .deeper(|binder| binder.with(with, parent, Some(query)))
                .and_then(|()| self.recursive_table(name, aliases, &rest, traversal, parent));
            self.common_tables.truncate(outer_tables);
            return bound;
        }
        let ast::SetExpr::SetOperation {
            op: ast::SetOperator::Union,
            set_quantifier,
            left,
            right,
        } = query.body.as_ref()
        else {
            return Err(wrong_form());
        };
        if in_subquery(right, name) {
            return Err(Error::new(
                SqlState::INVALID_RECURSION,
                format!(
                    "recursive reference to query \"{name}\" must not appear within a subquery"
                ),
            ));
        }
        let distinct = !matches!(set_quantifier, ast::SetQuantifier::All);
        let start = self.deeper(|binder| binder.set_expr(left, parent))?;
        let start = self.settle_unknowns(start)?;
        let shown = self.recursive_types(left, &start.columns);
        let mut start = self.coerce_columns(start, &shown)?;
        rename(&mut start.columns, aliases, name)?;
        for column in &mut start.columns {
            (column.table, column.attribute) = (0, 0);
        }
        let mut right = Cow::Borrowed(&**right);
        let added = traversal.map(|it| Added::new(it, name, &start.columns));
        let added = added.transpose()?;
        if let Some(added) = &added {
            added.hand_on(right.to_mut(), name)?;
            start = self.with_added(start, added, Term::First)?;
        }
        // The working table: the rows that the last round added.
        let working = self.qualifier(name);
        let schema = std::sync::Arc::new(datafusion::arrow::datatypes::Schema::new(
            start
                .columns
                .iter()
                .map(|c| crate::arrow_bridge::field(&c.internal, &c.ty, true))
                .collect::<Vec<_>>(),
        ));
        start.plan = self.labelled(start.plan, &start.columns)?;
        let table = super::working_table::WorkingTable {
            name: working.clone(),
            schema,
        };
        let source = datafusion::datasource::provider_as_source(std::sync::Arc::new(table));
        let scan = LogicalPlanBuilder::scan(
            datafusion::common::TableReference::bare(working.clone()),
            source,
            None,
        )
        .and_then(|b| b.build())
        .map_err(from_datafusion)?;
        self.common_tables.push(CommonTable {
            name: name.to_string(),
            bound: Bound {
                plan: scan,
                columns: start.columns.clone(),
            },
        });
        let step = self.deeper(|binder| binder.set_expr(&right, parent));
        self.common_tables.pop();
        let step = step?;
        if step.columns.len() != start.columns.len() {
            return Err(unequal_columns("UNION"));
        }
        for (index, (s, r)) in start.columns.iter().zip(&step.columns).enumerate() {
            let loses_modifier = matches!(s.ty, SqlType::Numeric(Some(_)))
                && !matches!(r.ty, SqlType::Unknown)
                && r.shown_type() != s.ty;
            let overall = match loses_modifier {
                true => s.ty.without_typmod(),
                false => r.ty.clone(),
            };
            if loses_modifier || !can_cast(&r.ty, &s.ty, CastContext::Implicit) {
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "recursive query \"{name}\" column {} has type {} in non-recursive term but type {} overall",
                        index + 1,
                        s.ty.name(),
                        overall.name()
                    ),
                )
                .hint("Cast the output of the non-recursive term to the correct type."));
            }
        }
        let types: Vec<SqlType> = start.columns.iter().map(|c| c.ty.clone()).collect();
        let mut step = self.coerce_columns(step, &types)?;
        if let Some(added) = &added {
            step = self.with_added(step, added, Term::Recursive)?;
            step = self.coerce_columns(step, &types)?;
        }
        let mut step_columns = step.columns;
        for (column, ty) in step_columns.iter_mut().zip(&types) {
            column.ty = ty.clone();
        }
        let step_plan = self.labelled(step.plan, &step_columns)?;
        let plan = LogicalPlanBuilder::from(start.plan)
            .to_recursive_query(working, step_plan, distinct)
            .and_then(|b| b.build())
            .map_err(from_datafusion)?;
        Ok(Bound {
            plan,
            columns: start.columns,
        })
    }

    /// What bounds the first rows does not bound those that are computed from them. A `numeric` that keeps its modifier must have it
    /// in the recursive term too, so only a table's column and a cast keep it: stored views and bodies rely on that.
    fn recursive_types(&self, first: &ast::SetExpr, columns: &[OutputColumn]) -> Vec<SqlType> {
        let items = first.as_select().map(|it| &it.projection);
        let items = items.filter(|it| it.len() == columns.len());
        let is_cast = |at: usize| match items.map(|it| &it[at]) {
            Some(
                ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. },
            ) => {
                matches!(unnested(expr), ast::Expr::Cast { .. })
            }
            _ => false,
        };
        let type_of = |(at, column): (usize, &OutputColumn)| match column.shown_type() {
            SqlType::Numeric(_)
                if !is_cast(at) && self.planner.catalog.table(column.table).is_none() =>
            {
                SqlType::Numeric(None)
            }
            shown => shown,
        };
        columns.iter().enumerate().map(type_of).collect()
    }

    /// The plan with fields that all tell their SQL type, as both terms of a recursion must. All may be NULL: DataFusion fixes
    /// that before it simplifies the terms, and refuses one that comes out otherwise. A parameter may be NULL only until it has its value.
    fn labelled(&mut self, plan: LogicalPlan, columns: &[OutputColumn]) -> Result<LogicalPlan> {
        let is_parameter = |it: &Expr| Ok(matches!(it, Expr::Placeholder(_)));
        let names_one = |it: &Expr| it.exists(is_parameter).unwrap_or(true);
        let has_parameters = plan
            .exists(|step| Ok(step.expressions().iter().any(names_one)))
            .map_err(from_datafusion)?;
        let exprs: Vec<Expr> = columns
            .iter()
            .map(|c| {
                let told = crate::arrow_bridge::field(&c.internal, &c.ty, true);
                let column = Column::new_unqualified(&c.internal);
                let field = plan.schema().qualified_field_from_column(&column);
                let is_nullable = field.is_ok_and(|(_, field)| field.is_nullable());
                let value = match is_nullable && !has_parameters {
                    true => Expr::Column(column),
                    false => super::maybe_null::maybe_null(Expr::Column(column)),
                };
                value.alias_with_metadata(
                    c.internal.clone(),
                    Some(FieldMetadata::from(told.metadata().clone())),
                )
            })
            .collect();
        LogicalPlanBuilder::from(plan)
            .project(exprs)
            .and_then(|b| b.build())
            .map_err(from_datafusion)
    }
}

/// A WITH query over a working table runs for each of its readers, who must all get the same rows.
fn refuse_volatile_rounds(plan: &LogicalPlan) -> Result<()> {
    let mut is_volatile_lateral =
        |step: &LogicalPlan| lateral_join_of(step).is_some_and(|(_, it, _)| is_volatile(it));
    if common_rows::reads_working_table(plan)
        && (is_volatile(plan) || any_step(plan, &mut is_volatile_lateral))
    {
        return Err(Error::unsupported(
            "a volatile WITH query over a recursive reference that is read more than once",
        )
        .hint("Call the function in the select list of the recursive term."));
    }
    Ok(())
}

/// Whether a subquery of an expression names `table`.
fn in_subquery(body: &ast::SetExpr, table: &str) -> bool {
    // `WITH r AS (TABLE r)` hides the name from what follows it.
    if let ast::SetExpr::Query(query) = body
        && let Some(inner) = query.with.as_ref().map(|it| &it.cte_tables)
        && let Some(last) = inner.iter().position(|it| fold(&it.alias.name) == table)
    {
        return (inner[..=last].iter()).any(|it| in_subquery(&it.query.body, table));
    }
    let found = syntax::walk::expressions(body, |expr| {
        let named = match expr {
            ast::Expr::Subquery(query)
            | ast::Expr::Exists {
                subquery: query, ..
            }
            | ast::Expr::InSubquery {
                subquery: query, ..
            } => mentions(query, table) > 0,
            _ => false,
        };
        match named {
            true => std::ops::ControlFlow::Break(()),
            false => std::ops::ControlFlow::Continue(()),
        }
    });
    found.is_break()
}

/// The order in which WITH queries are bound. With RECURSIVE one may read a later one, which then goes first.
fn in_order(with: &ast::With) -> Result<Vec<&ast::Cte>> {
    if !with.recursive {
        return Ok(with.cte_tables.iter().collect());
    }
    let mut left = Vec::with_capacity(with.cte_tables.len());
    for cte in &with.cte_tables {
        let (own, mut read) = (fold(&cte.alias.name), std::collections::BTreeSet::new());
        let _ = syntax::walk::relations(&*cte.query, |name| {
            if let Ok([name]) = <[String; 1]>::try_from(object_name(name)) {
                read.insert(name);
            }
            std::ops::ControlFlow::<()>::Continue(())
        });
        read.remove(&own);
        left.push((cte, own, read));
    }
    let mut ordered = Vec::with_capacity(left.len());
    while !left.is_empty() {
        crate::cancel::check()?;
        let is_ready = |at: &usize| left.iter().all(|(_, name, _)| !left[*at].2.contains(name));
        // A cycle may be made of names that inner queries hide. If it is not, binding says what is missing.
        let next = (0..left.len()).find(is_ready).unwrap_or(0);
        ordered.push(left.remove(next).0);
    }
    Ok(ordered)
}

/// How often a query names `table` in its FROM clauses.
fn mentions(query: &ast::Query, table: &str) -> usize {
    let mut found = 0;
    let _ = syntax::walk::relations(query, |name| {
        found += usize::from(object_name(name).as_slice() == [table.to_string()]);
        std::ops::ControlFlow::<()>::Continue(())
    });
    found
}

/// The names of the WITH queries that a statement names more than once, in all its parts.
pub(crate) fn shared_queries(statement: &ast::Query) -> Vec<String> {
    let outermost = statement.with.iter().flat_map(|it| &it.cte_tables);
    let of_parts = outermost.clone().flat_map(|it| &it.query.with);
    let all = outermost.chain(of_parts.flat_map(|it| &it.cte_tables));
    let named = all.map(|cte| (fold(&cte.alias.name), &cte.query));
    let shared = named.filter(|(name, own)| mentions(statement, name) > mentions(own, name) + 1);
    shared.map(|(name, _)| name).collect()
}

/// How many read `table`: a subquery of an expression may do so many times.
fn readers(query: &ast::Query, table: &str) -> usize {
    let mut found = mentions(query, table);
    let _ = syntax::walk::expressions(query, |expr| {
        if let ast::Expr::Subquery(inner)
        | ast::Expr::Exists {
            subquery: inner, ..
        }
        | ast::Expr::InSubquery {
            subquery: inner, ..
        } = expr
        {
            found += mentions(inner, table);
        }
        std::ops::ControlFlow::<()>::Continue(())
    });
    found
}

/// Whether something in FROM may run more than once.
fn has_repeated_parts(query: &ast::Query) -> bool {
    use std::ops::ControlFlow::{self, Break, Continue};
    struct Finder;
    impl ast::Visitor for Finder {
        type Break = ();

        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            let inlined = Some(ast::CteAsMaterialized::NotMaterialized);
            let repeats = |with: &ast::With| {
                with.recursive || with.cte_tables.iter().any(|it| it.materialized == inlined)
            };
            match query.with.as_ref().is_some_and(repeats) {
                true => Break(()),
                false => Continue(()),
            }
        }

        fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
            match factor {
                ast::TableFactor::Derived { lateral: true, .. } => Break(()),
                _ => Continue(()),
            }
        }
    }
    syntax::walk::visit(query, &mut Finder).is_break()
}

/// Whether its rows may depend on the order in which they are read. Those of groups do by `array_agg`, by sums of floats, and by
/// keys that are equal without being alike.
pub(crate) fn depends_on_order(plan: &LogicalPlan) -> bool {
    let calls_one = |part: &Expr| {
        let call = BodyCall::of(part);
        Ok(call.is_some_and(|it| depends_on_order(&it.body.plan)))
    };
    any_step(plan, &mut |step| match step {
        LogicalPlan::Limit(_) => super::barrier::behind(step).is_none(),
        LogicalPlan::Window(_) | LogicalPlan::Distinct(_) | LogicalPlan::Aggregate(_) => true,
        _ if common_rows::is_inner(step) => true,
        _ => (step.expressions().iter()).any(|it| it.exists(calls_one).unwrap_or(true)),
    })
}
