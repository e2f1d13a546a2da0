//! Lets conditions on the keys of DISTINCT ON reach its input.
//!
//! DataFusion makes a grouping of it in which every column is a `first_value`, also a key. A condition passes a grouping only if it reads
//! nothing but keys. So `first_value(k) … GROUP BY k` becomes `k`. Types whose equal values differ are grouped by an expression
//! ([`super::equality`]), and stay as they are.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule of DataFusion behind which this one belongs.
pub(super) const AFTER: &str = "replace_distinct_aggregate";

#[derive(Debug)]
pub(super) struct DistinctKeys;

impl OptimizerRule for DistinctKeys {
    fn name(&self) -> &str {
        "distinct_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(groups) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let keys = &groups.group_expr;
        let (same, kept): (Vec<_>, Vec<_>) =
            (groups.aggr_expr.iter().cloned()).partition(|it| key_in(it, keys).is_some());
        if same.is_empty() {
            return Ok(Transformed::no(plan));
        }
        let mut shown = Vec::from_iter(groups.schema.columns().into_iter().map(Expr::Column));
        for (at, aggregate) in (keys.len()..).zip(&groups.aggr_expr) {
            if let Some(key) = key_in(aggregate, keys) {
                let (relation, field) = groups.schema.qualified_field(at);
                shown[at] = key.clone().alias_qualified(relation.cloned(), field.name());
            }
        }
        let fewer = Aggregate::try_new(Arc::clone(&groups.input), keys.clone(), kept)?;
        let all = Projection::try_new(shown, Arc::new(LogicalPlan::Aggregate(fewer)))?;
        Ok(Transformed::yes(LogicalPlan::Projection(all)))
    }
}

/// The column among the keys of which this is the first value.
fn key_in<'k>(aggregate: &Expr, keys: &'k [Expr]) -> Option<&'k Expr> {
    let Expr::AggregateFunction(call) = aggregate else {
        return None;
    };
    let is_first = call.func.name() == "first_value" && call.params.filter.is_none();
    let is_shown =
        |key: &&Expr| matches!(key, Expr::Column(_)) && call.params.args == [(*key).clone()];
    keys.iter().find(is_shown).filter(|_| is_first)
}
