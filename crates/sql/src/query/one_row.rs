//! Aggregates without GROUP BY, which give one row whatever they are over.
//!
//! DataFusion puts a condition below an aggregate if all columns that it names are group keys. A condition that
//! names no column (`HAVING random() < 0.5`, `WHERE (SELECT count(*) FROM u) = 2`) always passes that test, and below
//! an aggregate without groups it leaves out the rows that are counted, not the row that counts them. So
//! [`KeepOneRow`] puts `LIMIT 1`, which changes nothing there and lets no condition through, between the two.

use crate::walk::WalkPlan;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Filter, Limit, LogicalPlan, lit};
use datafusion::optimizer::analyzer::AnalyzerRule;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct KeepOneRow;

impl AnalyzerRule for KeepOneRow {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_throughout(|node| match node {
            LogicalPlan::Filter(filter) if names_no_column(&filter) => {
                let input = Arc::new(guarded(filter.input.as_ref())?);
                let filter = Filter::try_new(filter.predicate, input)?;
                Ok(Transformed::yes(LogicalPlan::Filter(filter)))
            }
            other => Ok(Transformed::no(other)),
        })
        .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "keep_one_row"
    }
}

fn names_no_column(filter: &Filter) -> bool {
    let conditions = split_conjunction(&filter.predicate);
    conditions.iter().any(|part| part.column_refs().is_empty())
}

/// The plan with a limit above the aggregate that a condition on its rows could reach.
fn guarded(plan: &LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
            Ok(LogicalPlan::Limit(Limit {
                skip: None,
                fetch: Some(Box::new(lit(1_i64))),
                input: Arc::new(plan.clone()),
            }))
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_) => {
            let inputs = plan.inputs().into_iter().map(guarded);
            plan.with_new_exprs(plan.expressions(), inputs.collect::<Result<_>>()?)
        }
        other => Ok(other.clone()),
    }
}

/// Whether a query has one row, whatever the rows that it reads.
pub(crate) fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::Projection(projection) => has_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_one_row(&alias.input),
        LogicalPlan::Sort(sort) => has_one_row(&sort.input),
        _ => false,
    }
}
