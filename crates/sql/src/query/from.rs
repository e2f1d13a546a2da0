//! Binding of FROM: items side by side and their joins.

use super::binder::Binder;
use super::common_rows::reads_working_table;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::from_lateral::{self, for_lateral_parts, for_other_parts, has_lateral};
use super::from_order;
use super::in_order::{is_routine_call, is_volatile, is_volatile_call};
use super::later::later_name;
use super::names::{fold, object_name};
use super::nested::{free_references, names_any, subquery_in};
use super::permission::Mark;
use super::scope::{Scope, Typed, Visible};
use crate::walk::Walk;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder, Operator};
use sqlparser::ast;
use types::{Error, Result, SqlState};

/// A FROM item: its plan and the names it brings, with no enclosing scope.
pub(super) struct Factor {
    pub plan: LogicalPlan,
    pub names: Scope<'static>,
    /// Its plan already contains the items to its left (a set made from their columns).
    pub absorbed_left: bool,
}

/// What stands to the left of an item, for LATERAL.
pub(super) struct Left<'l> {
    pub plan: &'l LogicalPlan,
    pub scope: &'l Scope<'l>,
}

/// The items of a FROM clause, side by side.
struct Items {
    plan: Option<LogicalPlan>,
    /// The names of each, in the order written.
    scopes: Vec<Scope<'static>>,
    /// Which are calls that have effects.
    acts: Vec<bool>,
}

impl Binder<'_> {
    pub fn from<'s>(
        &mut self,
        items: &[ast::TableWithJoins],
        parent: Option<&'s Scope<'s>>,
    ) -> Result<(LogicalPlan, Scope<'s>)> {
        let mut all = self.side_by_side(items, &Vec::from_iter(0..items.len()), parent)?;
        let order = from_order::with_calls_first(items, &all.scopes, &all.acts, false);
        if !order.is_sorted() {
            all = self.side_by_side(items, &order, parent)?;
        }
        let mut scope = Scope::nested_in(parent);
        for own in all.scopes {
            scope.append(own)?;
        }
        // Earlier versions have stored such views.
        if self.in_view.is_none() {
            scope.check_aliases()?;
        }
        let no_table = || {
            LogicalPlanBuilder::empty(true)
                .build()
                .map_err(from_datafusion)
        };
        Ok((all.plan.map_or_else(no_table, Ok)?, scope))
    }

    fn side_by_side(
        &mut self,
        items: &[ast::TableWithJoins],
        order: &[usize],
        parent: Option<&Scope<'_>>,
    ) -> Result<Items> {
        let mut all = Items {
            plan: None,
            scopes: vec![Scope::default(); items.len()],
            acts: vec![false; items.len()],
        };
        for (number, at) in order.iter().enumerate() {
            let item = &*from_lateral::opened(&items[*at]);
            let mut before = Scope::default();
            if from_lateral::parts(item).any(has_lateral) {
                for other in &order[..number] {
                    before.append(all.scopes[*other].clone())?;
                }
            }
            let (plan, scope) = match all.plan.take() {
                None => self.item_alone(item, parent)?,
                Some(plan) if looks_left(item) => {
                    let passed = from_order::passed_by(order, number).map(|it| &items[it].relation);
                    let scope = enclosed(before.clone(), parent);
                    let plan = self.having_rows_of(plan, passed, &scope)?;
                    let had_effects = std::mem::take(&mut self.has_effects);
                    let own = self.item_beside(plan, &before, item, parent);
                    all.acts[*at] = self.has_effects && from_order::is_call(item);
                    self.has_effects |= had_effects;
                    own?
                }
                Some(plan) if from_lateral::may_read(item, &before) => {
                    let left = for_lateral_parts(enclosed(before, parent));
                    let own = self.item_alone(item, Some(&left))?;
                    (from_lateral::beside(plan, own.0)?, own.1)
                }
                Some(plan) => {
                    let own = self.item_alone(item, parent)?;
                    let plan = LogicalPlanBuilder::from(plan)
                        .cross_join(own.0)
                        .and_then(|b| b.build())
                        .map_err(from_datafusion)?;
                    (plan, own.1)
                }
            };
            (all.plan, all.scopes[*at]) = (Some(plan), scope);
        }
        Ok(all)
    }

    /// An item and what it is joined with, by themselves.
    fn item_alone(
        &mut self,
        item: &ast::TableWithJoins,
        parent: Option<&Scope<'_>>,
    ) -> Result<(LogicalPlan, Scope<'static>)> {
        let first = self.factor(&item.relation, parent, None, JoinType::Inner)?;
        let own = (first.plan, first.names);
        self.joins(own, &Scope::default(), &item.joins, parent)
    }

    /// An item whose parts may be made from rows of the items before it. Its joins are among its own names, and
    /// each is of a row of those others.
    fn item_beside(
        &mut self,
        plan: LogicalPlan,
        before: &Scope<'static>,
        item: &ast::TableWithJoins,
        parent: Option<&Scope<'_>>,
    ) -> Result<(LogicalPlan, Scope<'static>)> {
        let first = {
            let scope = enclosed(before.clone(), parent);
            let left = Left {
                plan: &plan,
                scope: &scope,
            };
            self.factor(&item.relation, parent, Some(left), JoinType::Inner)?
        };
        let first = match needs_rows(&first.plan) {
            Some(_) => lateral_rows(&plan, first, false)?,
            None => first,
        };
        let beside = match first.absorbed_left {
            true => first.plan,
            false => LogicalPlanBuilder::from(plan)
                .cross_join(first.plan)
                .and_then(|b| b.build())
                .map_err(from_datafusion)?,
        };
        self.joins((beside, first.names), before, &item.joins, parent)
    }

    /// `before` are names of earlier items whose columns `left` has too: a lateral item sees them, the
    /// condition does not.
    pub(super) fn join(
        &mut self,
        left: (LogicalPlan, Scope<'static>),
        before: &Scope<'static>,
        join: &ast::Join,
        parent: Option<&Scope<'_>>,
    ) -> Result<(LogicalPlan, Scope<'static>)> {
        use ast::JoinOperator as J;
        let (kind, constraint) = match &join.join_operator {
            J::Join(c) | J::Inner(c) => (JoinType::Inner, c),
            J::CrossJoin(c) => (JoinType::Inner, c),
            J::Left(c) | J::LeftOuter(c) => (JoinType::Left, c),
            J::Right(c) | J::RightOuter(c) => (JoinType::Right, c),
            J::FullOuter(c) => (JoinType::Full, c),
            _ => return Err(Error::syntax("syntax error in the join")),
        };
        let cross = matches!(join.join_operator, J::CrossJoin(_));
        let (mut left_plan, mut left_names) = left;
        let mut right = {
            let mut seen = before.clone();
            seen.append(left_names.clone())?;
            let scope = enclosed(seen, parent);
            let lateral = matches!(kind, JoinType::Inner | JoinType::Left).then_some(Left {
                plan: &left_plan,
                scope: &scope,
            });
            let right = self.factor(&join.relation, parent, lateral, kind)?;
            let needs_query = !is_on_true(constraint) || self.witnesses.are_given_in(&right.names);
            match kind == JoinType::Left && right.absorbed_left && needs_query {
                true => self.as_lateral_query(&join.relation, &right.names, &scope)?,
                false => right,
            }
        };
        if matches!(kind, JoinType::Right | JoinType::Full) {
            left_plan = self.nullable_side(left_plan, &mut left_names)?;
        }
        if matches!(kind, JoinType::Left | JoinType::Full) {
            right.plan = self.nullable_side(right.plan, &mut right.names)?;
        }
        let mut right = match needs_rows(&right.plan) {
            Some(_) if kind == JoinType::Left => right,
            Some(_) if kind == JoinType::Inner => lateral_rows(&left_plan, right, false)?,
            _ => right,
        };
        let mut names = left_names.clone();
        names.append(right.names.clone())?;
        let (conditions, names) = match constraint {
            ast::JoinConstraint::None if cross => (Vec::new(), names),
            ast::JoinConstraint::None => {
                return Err(Error::syntax("syntax error: a join without a condition"));
            }
            ast::JoinConstraint::On(condition) => {
                let scope = enclosed(names.clone(), for_other_parts(parent));
                let site = Site::plain(&scope, "JOIN conditions");
                let condition = self.filter(condition, &site, "JOIN/ON")?;
                (vec![condition], names)
            }
            ast::JoinConstraint::Using(columns) => {
                let (columns, alias) = syntax::using_parts(columns);
                let mut shared = Vec::new();
                for column in columns {
                    shared.extend(object_name(column).pop());
                }
                let (conditions, mut names) =
                    self.using(&shared, kind, &left_names, &right.names, names)?;
                if let Some(alias) = alias {
                    names.name_first_columns(fold(alias), shared.len())?;
                }
                (conditions, names)
            }
            ast::JoinConstraint::Natural => {
                let mut shared = Vec::new();
                for visible in left_names.visible.iter().filter(|v| !v.hidden) {
                    let both = right
                        .names
                        .visible
                        .iter()
                        .any(|v| v.name == visible.name && !v.hidden);
                    if both && !shared.contains(&visible.name) {
                        shared.push(visible.name.clone());
                    }
                }
                self.using(&shared, kind, &left_names, &right.names, names)?
            }
        };
        let trivially = |e: &Expr| {
            matches!(
                e,
                Expr::Literal(datafusion::scalar::ScalarValue::Boolean(Some(true)), _)
            )
        };
        if matches!(
            join.relation,
            ast::TableFactor::NestedJoin { alias: None, .. }
        ) && from_lateral::reads(&right.plan, &left_plan)
        {
            let always = conditions
                .is_empty()
                .then(|| datafusion::logical_expr::lit(true));
            let condition =
                always.unwrap_or_else(|| super::expressions::balanced(conditions, Operator::And));
            let plan = match kind {
                JoinType::Left => super::nested::rows_that_meet(left_plan, right.plan, condition),
                _ => LogicalPlanBuilder::from(from_lateral::beside(left_plan, right.plan)?)
                    .filter(condition)
                    .and_then(|b| b.build()),
            };
            return Ok((plan.map_err(from_datafusion)?, names));
        }
        if kind == JoinType::Left
            && let (LogicalPlan::SubqueryAlias(alias), Some(query)) =
                (&right.plan, needs_rows(&right.plan))
        {
            if conditions.iter().all(trivially) {
                let right = lateral_rows(&left_plan, right, true)?;
                return Ok((right.plan, names));
            }
            let condition = super::expressions::balanced(conditions, Operator::And);
            let query = LogicalPlanBuilder::from(query.clone()).alias(alias.alias.clone());
            let plan = query
                .and_then(|b| b.build())
                .and_then(|query| super::nested::rows_that_meet(left_plan, query, condition));
            return Ok((plan.map_err(from_datafusion)?, names));
        }
        if right.absorbed_left {
            let rest: Vec<Expr> = conditions.into_iter().filter(|c| !trivially(c)).collect();
            if rest.is_empty() {
                return Ok((right.plan, names));
            }
            let filter = super::expressions::balanced(rest, Operator::And);
            let plan = LogicalPlanBuilder::from(right.plan)
                .filter(filter)
                .and_then(|b| b.build())
                .map_err(from_datafusion)?;
            return Ok((plan, names));
        }
        let sides = [&left_plan, &right.plan];
        let has_for_pairs = |is_one: fn(&Expr) -> bool| {
            let reads_both = |part: &Expr| sides.iter().all(|it| names_any(part, it.schema()));
            let is_for_pairs = |part: &Expr| Ok(is_one(part) && reads_both(part));
            matches!(kind, JoinType::Left | JoinType::Right)
                && (conditions.iter()).any(|it| it.exists(is_for_pairs).unwrap_or(false))
        };
        // A join cannot wait for such a call or subquery, so the side that may be missing is read for each row of the other.
        let mut waits = has_for_pairs(is_volatile_call);
        if waits || has_for_pairs(|it| subquery_in(it).is_some() || is_routine_call(it)) {
            let side = match kind {
                JoinType::Left => &mut right.plan,
                _ => &mut left_plan,
            };
            if is_volatile(side) {
                let stands_alone = free_references(side).is_empty() && !reads_working_table(side);
                match stands_alone && self.acts.is_none() {
                    true => *side = self.run_once(side.clone())?,
                    false => waits = false,
                }
            }
        }
        if waits {
            let condition = super::expressions::balanced(conditions, Operator::And);
            let plan = match kind {
                JoinType::Left => super::nested::rows_that_meet(left_plan, right.plan, condition),
                _ => super::nested::rows_that_meet(right.plan, left_plan, condition),
            };
            return Ok((plan.map_err(from_datafusion)?, names));
        }
        let builder = LogicalPlanBuilder::from(left_plan);
        let plan = if conditions.is_empty() && kind == JoinType::Inner {
            builder.cross_join(right.plan)
        } else if conditions.is_empty() {
            builder.join_on(right.plan, kind, [datafusion::logical_expr::lit(true)])
        } else {
            builder.join_on(right.plan, kind, conditions)
        }
        .and_then(|b| b.build())
        .map_err(from_datafusion)?;
        Ok((plan, names))
    }

    /// A function in FROM as `LATERAL (SELECT * FROM function)`, whose rows a condition can drop before a left join adds its NULLs.
    /// `names`: those that the function has by itself.
    fn as_lateral_query(
        &mut self,
        function: &ast::TableFactor,
        names: &Scope<'static>,
        left: &Scope<'_>,
    ) -> Result<Factor> {
        let mut query = syntax::query("SELECT * FROM f")?;
        let (ast::SetExpr::Select(select), [own]) = (query.body.as_mut(), &names.relations[..])
        else {
            return Err(Error::unsupported("LEFT JOIN LATERAL with a condition"));
        };
        select.from[0].relation = function.clone();
        for column in own
            .columns
            .iter()
            .filter(|it| later_name(&it.name).is_some())
        {
            let name = ast::Expr::Identifier(ast::Ident::with_quote('"', &column.name));
            select.projection.push(ast::SelectItem::UnnamedExpr(name));
        }
        let bound = self.deeper(|binder| binder.query(&query, Some(left)))?;
        let bound = self.settle_unknowns(bound)?;
        let mut factor = self.derived(bound, &own.alias, None, true)?;
        for relation in &mut factor.names.relations {
            (relation.scalar, relation.row) = (own.scalar, own.row.clone());
        }
        Ok(factor)
    }

    /// USING and NATURAL: equal columns, each visible once.
    fn using(
        &mut self,
        shared: &[String],
        kind: JoinType,
        left: &Scope<'static>,
        right: &Scope<'static>,
        mut names: Scope<'static>,
    ) -> Result<(Vec<Expr>, Scope<'static>)> {
        let mut conditions = Vec::new();
        let mut merged = Vec::new();
        for name in shared {
            let find = |scope: &Scope<'static>, side: &str| {
                let mut found = scope.visible.iter().filter(|v| v.name == *name);
                let first = found.next().cloned().ok_or_else(|| {
                    Error::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!(
                            "column \"{name}\" specified in USING clause does not exist in {side} table"
                        ),
                    )
                })?;
                if found.next().is_some() {
                    return Err(Error::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!(
                            "common column name \"{name}\" appears more than once in {side} table"
                        ),
                    ));
                }
                Ok(first)
            };
            let (l, r) = (find(left, "left")?, find(right, "right")?);
            let equal = self.compare(l.value.clone(), Operator::Eq, r.value.clone())?;
            self.permission.uses(&equal.expr)?;
            conditions.push(equal.expr);
            let common = super::coerce::common_type([&l.value.ty, &r.value.ty], "JOIN/USING")?;
            let declared_modifier = l.declares(&common) && r.declares(&common);
            let domain = l.domain.filter(|_| l.domain == r.domain);
            merged.push(match kind {
                JoinType::Right => Visible {
                    value: self.coerce(r.value.clone(), &common, false)?,
                    declared_modifier,
                    domain,
                    ..r
                },
                JoinType::Full => {
                    let lv = self.coerce_exactly(l.value.clone(), &common)?;
                    let rv = self.coerce_exactly(r.value.clone(), &common)?;
                    let [lv, rv] = [lv, rv].map(|it| Typed::new(it, common.clone()));
                    let value = super::formulas::first_not_null(vec![lv, rv], &common)?;
                    Visible {
                        name: name.clone(),
                        value: Typed::new(value, common),
                        declared_modifier,
                        domain,
                        table: 0,
                        attribute: 0,
                        hidden: l.hidden && r.hidden,
                    }
                }
                _ => Visible {
                    value: self.coerce(l.value.clone(), &common, false)?,
                    declared_modifier,
                    domain,
                    ..l
                },
            });
        }
        let others = left
            .visible
            .iter()
            .chain(&right.visible)
            .filter(|v| !shared.contains(&v.name))
            .cloned();
        merged.extend(others);
        names.visible = merged;
        Ok((conditions, names))
    }

    fn factor(
        &mut self,
        factor: &ast::TableFactor,
        parent: Option<&Scope<'_>>,
        left: Option<Left<'_>>,
        kind: JoinType,
    ) -> Result<Factor> {
        let bound = self.factor_by_kind(factor, parent, left, kind)?;
        self.note_call(factor, &bound.names);
        Ok(bound)
    }

    fn factor_by_kind(
        &mut self,
        factor: &ast::TableFactor,
        parent: Option<&Scope<'_>>,
        left: Option<Left<'_>>,
        kind: JoinType,
    ) -> Result<Factor> {
        match factor {
            ast::TableFactor::Table {
                name,
                alias,
                args: None,
                with_hints,
                version: None,
                with_ordinality: false,
                partitions,
                sample: None,
                ..
            } if partitions.is_empty() => {
                self.table(name, alias.as_ref(), &Mark::all_of(with_hints))
            }
            ast::TableFactor::Table {
                name,
                alias,
                args: Some(args),
                with_ordinality,
                ..
            } => self.function_factor(
                name,
                &args.args,
                *with_ordinality,
                alias.as_ref(),
                parent,
                left,
                kind,
            ),
            ast::TableFactor::Function {
                name,
                args,
                with_ordinality,
                alias,
                ..
            } => self.function_factor(
                name,
                args,
                *with_ordinality,
                alias.as_ref(),
                parent,
                left,
                kind,
            ),
            ast::TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset: false,
                with_ordinality,
                ..
            } => {
                let arrays: Vec<_> = array_exprs
                    .iter()
                    .cloned()
                    .map(ast::FunctionArgExpr::Expr)
                    .map(ast::FunctionArg::Unnamed)
                    .collect();
                self.function_factor(
                    &vec![ast::Ident::new("unnest")].into(),
                    &arrays,
                    *with_ordinality,
                    alias.as_ref(),
                    parent,
                    left,
                    kind,
                )
            }
            ast::TableFactor::Derived {
                lateral,
                subquery,
                alias,
                sample: None,
            } => {
                // Its own joins see all that it sees.
                let around = Scope::nested_in(parent);
                let outer = match (&left, lateral) {
                    (Some(left), true) => Some(left.scope),
                    (None, true) if parent.is_some_and(|it| it.is_lateral) => Some(&around),
                    _ => for_other_parts(parent),
                };
                let name = alias.as_ref().map(|alias| fold(&alias.name));
                let bound = self.within_item(name.as_deref(), |binder| {
                    binder.deeper(|binder| binder.query(subquery, outer))
                })?;
                let bound = self.settle_unknowns(bound)?;
                let name = name.unwrap_or_else(|| self.qualifier(super::UNNAMED_SUBQUERY));
                self.derived(bound, &name, alias.as_ref(), *lateral)
            }
            ast::TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => {
                let read = read_by(table_with_joins, left);
                let own = self.item_alone(table_with_joins, read.as_ref().or(parent))?;
                Ok(Factor {
                    plan: own.0,
                    names: own.1,
                    absorbed_left: false,
                })
            }
            ast::TableFactor::NestedJoin {
                table_with_joins,
                alias: Some(alias),
            } => {
                // Not by way of its text, which has neither the marks nor the places of its names.
                let mut query = syntax::query("SELECT *")?;
                if let ast::SetExpr::Select(select) = &mut *query.body {
                    select.from = vec![(**table_with_joins).clone()];
                }
                let read = read_by(table_with_joins, left);
                let outer = read.as_ref().or(parent);
                let bound = self.deeper(|binder| binder.query(&query, outer))?;
                self.derived(bound, &fold(&alias.name), Some(alias), read.is_some())
            }
            ast::TableFactor::Table {
                name,
                alias,
                sample: Some(ast::TableSampleKind::AfterTableAlias(sample)),
                with_hints,
                ..
            } => self.sampled(name, alias.as_ref(), Mark::all_of(with_hints), sample),
            other => Err(Error::unsupported(format!("the FROM item {other}"))),
        }
    }
}

pub(super) fn enclosed<'a>(names: Scope<'static>, parent: Option<&'a Scope<'a>>) -> Scope<'a> {
    Scope {
        relations: names.relations,
        visible: names.visible,
        parent,
        ..Scope::default()
    }
}

/// The names to the left of a join in parentheses, if a lateral part of it may read one.
fn read_by<'a>(join: &ast::TableWithJoins, left: Option<Left<'a>>) -> Option<Scope<'a>> {
    let left = left.filter(|it| from_lateral::may_read(join, it.scope))?;
    Some(for_lateral_parts(left.scope.clone()))
}

/// Whether an item may take from the items before it. With a RIGHT or FULL JOIN in it, it is not made row by row:
/// rows without a partner would come once for each row before them.
fn looks_left(item: &ast::TableWithJoins) -> bool {
    use ast::JoinOperator as J;
    let whole = |join: &ast::Join| {
        matches!(
            join.join_operator,
            J::Right(_) | J::RightOuter(_) | J::FullOuter(_)
        )
    };
    from_lateral::parts(item).any(has_lateral) && !item.joins.iter().any(whole)
}

pub(super) fn is_lateral(factor: &ast::TableFactor) -> bool {
    match factor {
        ast::TableFactor::Derived { lateral, .. } => *lateral,
        ast::TableFactor::Function { .. } | ast::TableFactor::UNNEST { .. } => true,
        ast::TableFactor::Table { args, .. } => args.is_some(),
        _ => false,
    }
}

fn is_on_true(constraint: &ast::JoinConstraint) -> bool {
    let ast::JoinConstraint::On(condition) = constraint else {
        return false;
    };
    matches!(super::binder::unnested(condition), ast::Expr::Value(it) if it.value == ast::Value::Boolean(true))
}

/// The lateral query of an item that DataFusion cannot turn into a join.
fn needs_rows(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::SubqueryAlias(alias) = plan else {
        return None;
    };
    match alias.input.as_ref() {
        LogicalPlan::Subquery(subquery) if !super::nested::joins_laterally(&subquery.subquery) => {
            Some(&subquery.subquery)
        }
        _ => None,
    }
}

/// The item to the left and, for each of its rows, the rows of the lateral query.
fn lateral_rows(left: &LogicalPlan, right: Factor, keep: bool) -> Result<Factor> {
    let (LogicalPlan::SubqueryAlias(alias), Some(query)) = (&right.plan, needs_rows(&right.plan))
    else {
        return Ok(right);
    };
    let plan = super::nested::rows_beside(left.clone(), query, &alias.schema, keep);
    Ok(Factor {
        plan: plan.map_err(from_datafusion)?,
        names: right.names,
        absorbed_left: true,
    })
}
