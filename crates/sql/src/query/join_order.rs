//! Inner joins in an order that has keys.
//!
//! `from a, b, c where a.id = c.a and b.id = c.b`, joined as it is written, begins with every pair of rows of `a`
//! and `b`. This rule takes the tables and the conditions of such inner joins apart, and joins to what it has the
//! first table that an equality leads to. Tables that no condition ties to those are joined by themselves, and the products come last.
//!
//! It stands in the place of DataFusion's `eliminate_cross_join`, which forgets an equality of ON when one side
//! needs several tables and those are not joined first. Here no condition can get lost: each is a key of one
//! join, or stays in the filter above them all, from where `push_down_filter` takes it to its place.

use super::barrier::PassHarmless;
use super::decorrelation::LateralJoins;
use super::distinct_keys;
use super::errors::external;
use super::separate_lists::SeparateLists;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{NullEquality, Result};
use datafusion::logical_expr::utils::{
    can_hash, conjunction, find_valid_equijoin_key_pair, split_conjunction_owned,
};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, Filter, Join, JoinConstraint, JoinType, LogicalPlan, Operator,
    Projection,
};
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// DataFusion's rule for the same end.
const REPLACED: &str = "eliminate_cross_join";

/// The rule.
#[derive(Debug)]
pub(crate) struct JoinOrder;

/// DataFusion's rules, with ours in their places. They end with their statement.
pub(crate) fn optimizer_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mut rules = Optimizer::new().rules;
    super::checked_rules::check(&mut rules);
    let own: [(&str, Arc<dyn OptimizerRule + Send + Sync>); 4] = [
        (LateralJoins.name(), Arc::new(LateralJoins)),
        (REPLACED, Arc::new(JoinOrder)),
        (PassHarmless.name(), Arc::new(PassHarmless)),
        (SeparateLists.name(), Arc::new(SeparateLists)),
    ];
    for (name, rule) in own {
        let place = rules.iter_mut().find(|it| it.name() == name);
        *place.expect("DataFusion has the rule that is replaced") = rule;
    }
    let added: [(&str, Arc<dyn OptimizerRule + Send + Sync>); 2] = [
        (
            SeparateLists.name(),
            Arc::new(super::date_bounds::DateBounds),
        ),
        (distinct_keys::AFTER, Arc::new(distinct_keys::DistinctKeys)),
    ];
    for (after, rule) in added {
        let place = rules.iter().position(|it| it.name() == after);
        rules.insert(place.expect("the rule before it is there") + 1, rule);
    }
    let ending = |rule| -> Arc<dyn OptimizerRule + Send + Sync> { Arc::new(Ending(rule)) };
    rules.into_iter().map(ending).collect()
}

/// A rule that does nothing more once the statement is to end.
#[derive(Debug)]
struct Ending(Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for Ending {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        crate::cancel::check().map_err(external)?;
        self.0.rewrite(plan, config)
    }
}

impl OptimizerRule for JoinOrder {
    fn name(&self) -> &str {
        "join_order"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let joins = match &plan {
            LogicalPlan::Filter(filter) => filter.input.as_ref(),
            other => other,
        };
        if !has_product(joins) {
            return match plan {
                LogicalPlan::Filter(filter) => with_keys_below(filter),
                other => Ok(Transformed::no(other)),
            };
        }
        let schema = plan.schema().clone();
        let mut parts = Parts::default();
        match plan {
            LogicalPlan::Filter(filter) => {
                parts.take(Arc::unwrap_or_clone(filter.input));
                parts
                    .conditions
                    .extend(split_conjunction_owned(filter.predicate));
            }
            joins => parts.take(joins),
        }
        let mut groups = parts.groups()?;
        let mut joined = groups.remove(0);
        while !groups.is_empty() {
            joined = parts.join_next(joined, &mut groups)?;
        }
        if joined.schema() != &schema {
            joined = LogicalPlan::Projection(Projection::new_from_schema(Arc::new(joined), schema));
        }
        if let Some(rest) = conjunction(parts.conditions) {
            joined = LogicalPlan::Filter(Filter::try_new(rest, Arc::new(joined))?);
        }
        Ok(Transformed::yes(joined))
    }
}

/// Subqueries of WHERE have become joins between that filter and its tables. Its equalities pass those, so that the rule finds them
/// when it comes to the tables.
fn with_keys_below(filter: Filter) -> Result<Transformed<LogicalPlan>> {
    use JoinType as J;
    let (mut passed, mut tables) = (Vec::new(), &filter.input);
    while let LogicalPlan::Join(join) = tables.as_ref()
        && matches!(
            join.join_type,
            J::Left | J::LeftSemi | J::LeftAnti | J::LeftMark
        )
    {
        passed.push(join);
        tables = &join.left;
    }
    if !has_product(tables) {
        return Ok(Transformed::no(LogicalPlan::Filter(filter)));
    }
    let may_be_key = |term: &Expr| {
        let columns = term.column_refs();
        matches!(term, Expr::BinaryExpr(it) if it.op == Operator::Eq)
            && !term.is_volatile()
            && columns.len() > 1
            && columns.iter().all(|it| tables.schema().has_column(it))
    };
    let terms = split_conjunction_owned(filter.predicate.clone());
    let (keys, rest): (Vec<_>, Vec<_>) = terms.into_iter().partition(may_be_key);
    let Some(keys) = conjunction(keys) else {
        return Ok(Transformed::no(LogicalPlan::Filter(filter)));
    };
    let mut plan = LogicalPlan::Filter(Filter::try_new(keys, Arc::clone(tables))?);
    for join in passed.into_iter().rev() {
        plan = LogicalPlan::Join(Join {
            left: Arc::new(plan),
            ..join.clone()
        });
    }
    if let Some(rest) = conjunction(rest) {
        plan = LogicalPlan::Filter(Filter::try_new(rest, Arc::new(plan))?);
    }
    Ok(Transformed::yes(plan))
}

/// Whether a join may be taken apart: then its keys are plain equalities.
fn is_inner(join: &Join) -> bool {
    join.join_type == JoinType::Inner
        && (join.on.is_empty() || join.null_equality == NullEquality::NullEqualsNothing)
}

/// Whether a join without keys is among the inner joins at the top of `plan`.
fn has_product(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Join(join) if is_inner(join) => {
            join.on.is_empty() || has_product(&join.left) || has_product(&join.right)
        }
        _ => false,
    }
}

/// Inner joins, taken apart.
#[derive(Default)]
struct Parts {
    /// As they are written.
    tables: Vec<LogicalPlan>,
    /// What all rows fulfil, less what joins made so far see to.
    conditions: Vec<Expr>,
}

impl Parts {
    fn take(&mut self, plan: LogicalPlan) {
        match plan {
            LogicalPlan::Join(join) if is_inner(&join) => {
                self.take(Arc::unwrap_or_clone(join.left));
                self.take(Arc::unwrap_or_clone(join.right));
                let keys = join.on.into_iter().map(|(left, right)| left.eq(right));
                self.conditions.extend(keys);
                let filter = join.filter.into_iter().flat_map(split_conjunction_owned);
                self.conditions.extend(filter);
            }
            table => self.tables.push(table),
        }
    }

    /// The tables, joined as far as conditions tie them together.
    fn groups(&mut self) -> Result<Vec<LogicalPlan>> {
        let mut tables = std::mem::take(&mut self.tables);
        let mut groups = Vec::new();
        while !tables.is_empty() {
            let mut group = tables.remove(0);
            while self.ties(&group, &tables) {
                group = self.join_next(group, &mut tables)?;
            }
            groups.push(group);
        }
        Ok(groups)
    }

    /// Whether a condition reads both `group` and one of `tables`.
    fn ties(&self, group: &LogicalPlan, tables: &[LogicalPlan]) -> bool {
        self.conditions.iter().any(|condition| {
            let columns = condition.column_refs();
            let reads = |plan: &LogicalPlan| columns.iter().any(|it| plan.schema().has_column(it));
            reads(group) && tables.iter().any(reads)
        })
    }

    /// Joins the first of `tables` that has a key with `left`, or else the first.
    fn join_next(
        &mut self,
        left: LogicalPlan,
        tables: &mut Vec<LogicalPlan>,
    ) -> Result<LogicalPlan> {
        let (mut at, mut keys) = (0, Vec::new());
        for (index, right) in tables.iter().enumerate() {
            let found = self
                .conditions
                .iter()
                .map(|condition| key(condition, &left, right))
                .collect::<Result<Vec<_>>>()?;
            if found.iter().any(Option::is_some) {
                (at, keys) = (index, found);
                break;
            }
        }
        let mut is_key = keys.iter().map(Option::is_some);
        self.conditions.retain(|_| !is_key.next().unwrap_or(false));
        Ok(LogicalPlan::Join(Join::try_new(
            Arc::new(left),
            Arc::new(tables.remove(at)),
            keys.into_iter().flatten().collect(),
            None,
            JoinType::Inner,
            JoinConstraint::On,
            NullEquality::NullEqualsNothing,
            false,
        )?))
    }
}

/// The two sides of an equality by which the plans can be joined.
fn key(condition: &Expr, left: &LogicalPlan, right: &LogicalPlan) -> Result<Option<(Expr, Expr)>> {
    let Expr::BinaryExpr(BinaryExpr {
        left: one,
        op: Operator::Eq,
        right: other,
    }) = condition
    else {
        return Ok(None);
    };
    let Some(pair) = find_valid_equijoin_key_pair(one, other, left.schema(), right.schema())?
    else {
        return Ok(None);
    };
    let hashed =
        can_hash(&pair.0.get_type(left.schema())?) && can_hash(&pair.1.get_type(right.schema())?);
    Ok(hashed.then_some(pair))
}
