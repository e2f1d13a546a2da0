//! From the binder's plan, in which columns have names, to relations over slots.
//!
//! A column that is only handed on keeps its slot. So a condition means the same above and below a step that does not set
//! what it reads, and nested joins and subqueries in FROM flatten into one [`Join`].

mod bodies;
mod expressions;
mod full_joins;
mod groups;
mod guards;
mod joins;
mod repeated;
mod rounds;
mod sources;
mod unions;
mod volatile;
mod windows;

use super::calls::has_acting_call;
use super::plan::{Limit, Order, Step};
use super::planner::{Origin, Planned, Planner, Scope, TOO_LARGE};
use super::relation::{Join, Kind, Relation};
use super::value::{Computed, Slot, Value};
use crate::direct::Scalar;
use crate::query::text_order::ordered_value;
use crate::query::{barrier, common_rows, limit, nested};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, SortExpr};
pub(super) use guards::guarded;
pub(super) use repeated::Repeated;
pub(super) use rounds::{ROUNDS, Round};
use std::sync::Arc;
use types::SqlType;
pub(super) use volatile::REPEATED;

/// Bounds the depth of the stack, the time for planning, and what an execution allocates.
const MAX_STEPS: usize = 2000;
const MAX_SLOTS: usize = 20_000;

/// A relation, and the slot of each column of its bound plan.
pub type Bound = (Relation, Vec<Slot>);

impl Planner<'_> {
    pub fn relation(&mut self, plan: &LogicalPlan) -> Planned<Bound> {
        self.made.steps += 1;
        if self.made.steps > MAX_STEPS
            || self.next_slot() + plan.schema().fields().len() > MAX_SLOTS
        {
            return Err(TOO_LARGE);
        }
        super::with_stack(|| self.step_of(plan))
    }

    fn step_of(&mut self, plan: &LogicalPlan) -> Planned<Bound> {
        let first = self.next_slot();
        if let Some(hidden) = barrier::behind(plan) {
            let (input, columns) = self.relation(hidden)?;
            return Ok((self.since(first, Kind::Barrier(Box::new(input))), columns));
        }
        if let Some((left, right, is_left)) = nested::lateral_join_of(plan) {
            return self.lateral_join(left, right, is_left);
        }
        if let Some(query) = common_rows::repeated(plan) {
            return self.repeated(query);
        }
        if let Some(limit) = limit::numbered_of(plan) {
            let (input, scope) = self.scoped(limit.input)?;
            let (sorted, keys) = self.sort(input, limit.order, &scope)?;
            let ties = limit.with_ties.then_some(keys);
            let limited = self.limit(sorted, limit.counts, ties, &scope)?;
            return self.project(limited, limit.shown, &scope);
        }
        match plan {
            LogicalPlan::SubqueryAlias(alias) => {
                self.relation(&alias.input).map(|it| self.fenced(it))
            }
            LogicalPlan::Subquery(lateral) => self.relation(&lateral.subquery),
            LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => {
                Ok((self.since(first, Kind::Join(Join::default())), Vec::new()))
            }
            LogicalPlan::TableScan(scan) => self.table(scan),
            LogicalPlan::Values(values) => self.values(values),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::RecursiveQuery(query) => self.recursion(query),
            LogicalPlan::Unnest(unnest) => self.unnest(unnest),
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Aggregate(aggregate) => self.group(aggregate),
            LogicalPlan::Window(window) => self.windows(window),
            LogicalPlan::Projection(it) if matches!(*it.input, LogicalPlan::Unnest(_)) => {
                self.spread(it)
            }
            LogicalPlan::Projection(projection) => {
                let (input, scope) = self.scoped(&projection.input)?;
                let is_list = !input.has_table() && self.made.sorts == 0;
                let before = self.made.correlated;
                let bound = self.project(input, &projection.expr, &scope);
                self.made.shows_order |= is_list && self.made.correlated > before;
                bound
            }
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
                self.made.sorts += 1;
                let (input, scope) = self.scoped(&sort.input)?;
                self.made.sorts -= 1;
                Ok((self.sort(input, &sort.expr, &scope)?.0, scope.1))
            }
            LogicalPlan::Limit(limit) => {
                self.made.limits += 1;
                let (input, scope) = self.scoped(&limit.input)?;
                self.made.limits -= 1;
                let counts = [limit.skip.as_deref(), limit.fetch.as_deref()];
                Ok((self.limit(input, counts, None, &scope)?, scope.1))
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let (input, columns) = self.relation(input)?;
                Ok((self.over(input, Step::Distinct(columns.clone())), columns))
            }
            LogicalPlan::Distinct(Distinct::On(on)) => {
                let (input, scope) = self.scoped(&on.input)?;
                let (sorted, _) =
                    self.sort(input, on.sort_expr.as_deref().unwrap_or_default(), &scope)?;
                let plain = Vec::from_iter(on.on_expr.iter().map(|it| ordered_value(it).0.clone()));
                let (keyed, keys) = self.project(sorted, &plain, &scope)?;
                let first_rows = self.over(keyed, Step::Distinct(keys));
                self.without_acts(|it| it.project(first_rows, &on.select_expr, &scope))
            }
            _ => Err("a step of another kind"),
        }
    }

    fn scoped(&mut self, plan: &LogicalPlan) -> Planned<(Relation, Scope)> {
        let (relation, columns) = self.relation(plan)?;
        match columns.len() == plan.schema().fields().len() {
            true => Ok((relation, (Arc::clone(plan.schema()), columns))),
            false => Err("hidden columns"),
        }
    }

    /// A query that may name the columns of `scope`.
    fn inside(&mut self, plan: &LogicalPlan, scope: &Scope) -> Planned<Bound> {
        self.made.scopes.push(scope.clone());
        let bound = self.relation(plan);
        self.made.scopes.pop();
        bound
    }

    /// `counts`: of OFFSET and of LIMIT.
    fn limit(
        &mut self,
        input: Relation,
        counts: [Option<&Expr>; 2],
        ties: Option<Vec<Slot>>,
        scope: &Scope,
    ) -> Planned<Relation> {
        let mut inputs = Vec::new();
        let mut count = |expr: &Expr| -> Planned<Scalar> {
            let value = self.value(expr, scope)?;
            if value.subqueries.is_empty() {
                return Ok(value.scalar);
            }
            let slot = self.slot(SqlType::Int8, Origin::Computed);
            inputs.push((slot, Arc::new(value)));
            Ok(Scalar::Column(slot))
        };
        let [skip, fetch] = counts.map(|it| it.map(&mut count).transpose());
        let (skip, fetch) = (skip?, fetch?);
        let limit = Limit {
            skip,
            fetch,
            inputs,
            ties,
            gives_skipped: false,
        };
        let input = match input.acts {
            true => input,
            false => self.with_limited_parts(input, &limit),
        };
        Ok(self.over(input, Step::Limit(limit)))
    }

    /// A relation of all slots from `first` on.
    fn since(&self, first: Slot, kind: Kind) -> Relation {
        Relation::new(kind, first..self.next_slot())
    }

    fn over(&self, input: Relation, step: Step) -> Relation {
        match step {
            Step::Compute(values) if values.is_empty() => input,
            Step::Filter(conditions) if conditions.is_empty() => input,
            step => self.since(input.slots.start, Kind::Step(step, Box::new(input))),
        }
    }

    fn project(&mut self, input: Relation, exprs: &[Expr], scope: &Scope) -> Planned<Bound> {
        let mut computed = Vec::new();
        let columns = self.slots_of(exprs, scope, &mut computed)?;
        Ok((self.over(input, Step::Compute(computed)), columns))
    }

    /// `known`: expressions that have their slots already.
    fn order_of(
        &mut self,
        keys: &[SortExpr],
        known: &[(&Expr, Slot)],
        scope: &Scope,
        computed: &mut Computed,
    ) -> Planned<Vec<Order>> {
        let order = |key: &SortExpr| {
            let (value, texts) = ordered_value(&key.expr);
            Ok(Order {
                texts,
                slot: match known.iter().find(|it| it.0 == value && value.is_volatile()) {
                    Some((_, slot)) => *slot,
                    None => self.slot_of(value, scope, computed)?,
                },
                ascending: key.asc,
                nulls_first: key.nulls_first,
            })
        };
        keys.iter().map(order).collect()
    }

    /// What the keys do not need is computed after the sort, and so only for the rows that a LIMIT lets through.
    /// Returns the slots of the keys too.
    fn sort(
        &mut self,
        input: Relation,
        keys: &[SortExpr],
        scope: &Scope,
    ) -> Planned<(Relation, Vec<Slot>)> {
        if keys.is_empty() {
            return Ok((input, Vec::new()));
        }
        let mut computed = Vec::new();
        let mut order = self.order_of(keys, &[], scope, &mut computed)?;
        // The select list would lie below the keys, and so below the sort.
        let acts = |(_, it): &(Slot, Arc<Value>)| it.acts;
        let list_acts =
            matches!(&input.kind, Kind::Step(Step::Compute(list), _) if list.iter().any(acts));
        if list_acts && !computed.is_empty() {
            return Err(REPEATED);
        }
        let input = self.over(input, Step::Compute(computed));
        let (input, later) = match input.kind {
            Kind::Step(Step::Compute(values), below) => {
                order.retain_mut(|key| self.fold_key(key, &values, &below));
                // PostgreSQL does not look into subqueries for calls that must follow the sort.
                let calls = |(_, it): &(Slot, Arc<Value>)| it.scalars().any(has_acting_call);
                let is_early = self.made.limits == 0 && !values.iter().any(calls);
                let (before, later) = values.into_iter().partition(|(slot, value)| {
                    is_early && value.acts || order.iter().any(|key| key.slot == *slot)
                });
                (self.over(*below, Step::Compute(before)), later)
            }
            _ => (input, Vec::new()),
        };
        let slots = input.slots.clone();
        let keys = order.iter().map(|key| key.slot).collect();
        let sorted = match order.is_empty() {
            true => input,
            false => Relation::new(Kind::Ordered(order, Box::new(input)), slots),
        };
        Ok((self.over(sorted, Step::Compute(later)), keys))
    }

    /// `CASE WHEN $1 = 'name' THEN name END` sorts by a column, or not at all. `false`: the latter.
    fn fold_key(&mut self, key: &mut Order, computed: &Computed, input: &Relation) -> bool {
        let found = computed.iter().find(|(slot, _)| *slot == key.slot);
        let Some((_, value)) = found.filter(|(_, it)| it.subqueries.is_empty() && !it.acts) else {
            return true;
        };
        match self.judge().value(&value.scalar) {
            Scalar::Constant(_) => return false,
            Scalar::Column(slot)
                if input.slots.contains(&slot)
                    && self.made.types[slot] == self.made.types[key.slot] =>
            {
                key.slot = slot
            }
            Scalar::Column(_) => {}
            expression => drop(self.made.sorted.insert(key.slot, expression)),
        }
        true
    }
}
