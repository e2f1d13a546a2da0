//! Keeps a query's own conditions away from rows that a policy or a `security_barrier` view hides.
//!
//! A condition that fails, or calls a function, tells of every row that it is evaluated on. No rule of DataFusion takes a
//! condition through a LIMIT, so the barrier is a LIMIT that is never reached. [`PassHarmless`] lets those through that cannot
//! tell anything, so that keys are still used. The direct executor keeps filters in their order, but for such conditions.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, Limit, LogicalPlan, Operator, lit};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// More rows than any query gives, with room for an OFFSET to be added.
pub(crate) const UNREACHED_ROWS: i64 = 1 << 61;

pub(super) fn barrier(plan: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Limit(Limit {
        skip: None,
        fetch: Some(Box::new(lit(UNREACHED_ROWS))),
        input: Arc::new(plan),
    })
}

/// What is behind it, if the plan is a barrier.
pub(crate) fn behind(plan: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    let LogicalPlan::Limit(limit) = plan else {
        return None;
    };
    let skips = limit
        .skip
        .as_deref()
        .is_some_and(|skip| *skip != lit(0_i64));
    (!skips && limit.fetch.as_deref() == Some(&lit(UNREACHED_ROWS))).then_some(&limit.input)
}

/// Whether it can neither fail nor have an effect, whatever the row.
pub(crate) fn is_harmless(expr: &Expr) -> bool {
    use Operator::*;
    match super::text_order::ordered_value(expr).0 {
        Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) => true,
        Expr::BinaryExpr(binary) => {
            matches!(binary.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or)
                && is_harmless(&binary.left)
                && is_harmless(&binary.right)
        }
        Expr::Not(operand) | Expr::IsNull(operand) | Expr::IsNotNull(operand) => {
            is_harmless(operand)
        }
        Expr::InList(list) => is_harmless(&list.expr) && list.list.iter().all(is_harmless),
        // The binder makes these only of conversions that cannot fail.
        Expr::Cast(cast) => cast.field.data_type().is_integer() && is_harmless(&cast.expr),
        _ => false,
    }
}

/// DataFusion's rule that pushes conditions down, with this step after it: plans are walked no more often for it.
#[derive(Debug)]
pub(super) struct PassHarmless;

impl OptimizerRule for PassHarmless {
    fn name(&self) -> &str {
        "push_down_filter"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if let Some(kept) = kept_above(&plan)? {
            let is_changed = kept != plan;
            return Ok(Transformed::new_transformed(kept, is_changed));
        }
        let pushed = super::copied_terms::push_down(plan, config)?;
        (pushed.transform_data(super::passed_terms::pass))?.transform_data(Self::pass)
    }
}

/// Filters over an aggregate that have terms which must stay there, with only the others ready to go down. DataFusion 55 takes a term
/// below the aggregate if it names no aggregate, also `random() < 0.5`, and also a constant where the aggregate makes a row of
/// no rows (`findings/datafusion-constant-below-aggregate.sh`).
/// The same over a join, a set or a window, for a volatile term without columns: below a set it would keep all elements or none.
fn kept_above(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let (mut input, mut terms) = (plan, Vec::new());
    while let LogicalPlan::Filter(filter) = input {
        terms.splice(0..0, split_conjunction(&filter.predicate));
        input = &filter.input;
    }
    let stays: fn(&&Expr) -> bool = match input {
        LogicalPlan::Aggregate(aggregate) => match aggregate.group_expr.first() {
            // None could go down, and two that contradict each other would become a constant on the way.
            None | Some(Expr::GroupingSet(_)) => |_| true,
            _ => |term| term.is_volatile(),
        },
        LogicalPlan::Join(_) | LogicalPlan::Unnest(_) | LogicalPlan::Window(_) => {
            |term| term.is_volatile() && !term.any_column_refs()
        }
        _ => return Ok(None),
    };
    let (kept, others): (Vec<&Expr>, Vec<&Expr>) = terms.into_iter().partition(stays);
    let Some(kept) = conjunction(kept.into_iter().cloned()) else {
        return Ok(None);
    };
    let mut input = input.clone();
    if let Some(others) = conjunction(others.into_iter().cloned()) {
        input = LogicalPlan::Filter(Filter::try_new(others, Arc::new(input))?);
    }
    Ok(Some(LogicalPlan::Filter(Filter::try_new(
        kept,
        Arc::new(input),
    )?)))
}

impl PassHarmless {
    fn pass(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Filter(filter) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let Some(hidden) = behind(&filter.input) else {
            return Ok(Transformed::no(plan));
        };
        let conditions = split_conjunction_owned(filter.predicate.clone());
        let (harmless, others): (Vec<_>, Vec<_>) = conditions.into_iter().partition(is_harmless);
        let Some(harmless) = conjunction(harmless) else {
            return Ok(Transformed::no(plan));
        };
        let passed = barrier(LogicalPlan::Filter(Filter::try_new(
            harmless,
            Arc::clone(hidden),
        )?));
        Ok(Transformed::yes(match conjunction(others) {
            Some(others) => LogicalPlan::Filter(Filter::try_new(others, Arc::new(passed))?),
            None => passed,
        }))
    }
}
