//! Rules of DataFusion 55's logical optimiser that are wrong for some plans, and are kept from those.
//!
//! Most of that is about keys. If `a` was unique before a join, DataFusion takes it for the key of a `GROUP BY a, b` after the join
//! (`findings/datafusion-false-key-of-groups.sh`). It would then drop `b` from sorts and groupings, and whole DISTINCTs and joins.
//! Keys are derived anew whenever a step is rebuilt, so they cannot be put right once: each rule that reads them is dealt with.

use crate::walk::WalkPlan;
use datafusion::common::cse::NormalizeEq;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, FunctionalDependencies, Result};
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;
type Rewritten = Result<Transformed<LogicalPlan>>;
/// Gets a plan, and what the rule would do with it.
type Check = fn(LogicalPlan, &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten;

const CHECKS: [(&str, Check); 6] = [
    ("replace_distinct_aggregate", distinct),
    ("eliminate_duplicated_expr", repeated_keys),
    ("eliminate_join", needless_joins),
    ("optimize_projections", needless_columns),
    ("common_sub_expression_eliminate", common_parts),
    ("single_distinct_aggregation_to_group_by", distinct_values),
];

/// Puts the checks around their rules.
pub(super) fn check(rules: &mut [Rule]) {
    for (name, check) in CHECKS {
        let rule = rules.iter_mut().find(|it| it.name() == name);
        let rule = rule.expect("DataFusion has the rule that is checked");
        *rule = Arc::new(Checked(Arc::clone(rule), check));
    }
}

#[derive(Debug)]
struct Checked(Rule, Check);

impl OptimizerRule for Checked {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten {
        self.1(plan, &|plan| self.0.rewrite(plan, config))
    }
}

/// DISTINCT is a grouping, whatever the keys of its rows.
fn distinct(step: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    match step {
        LogicalPlan::Distinct(Distinct::All(input))
            if !input.schema().functional_dependencies().is_empty() =>
        {
            let columns = input.schema().columns().into_iter().map(Expr::Column);
            let groups = Aggregate::try_new(input, columns.collect(), Vec::new())?;
            Ok(Transformed::yes(LogicalPlan::Aggregate(groups)))
        }
        other => rule(other),
    }
}

/// A sort keeps what stands behind a key. The physical plan leaves out what is repeated.
fn repeated_keys(step: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    match step {
        LogicalPlan::Sort(_) => Ok(Transformed::no(step)),
        other => rule(other),
    }
}

/// Under DISTINCT the rule drops a join that only repeats rows, also if a volatile call makes them differ.
fn needless_joins(plan: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    let is_volatile = |step: &LogicalPlan| match step {
        LogicalPlan::Projection(it) => it.expr.iter().any(Expr::is_volatile),
        LogicalPlan::Aggregate(it) => it.group_expr.iter().any(Expr::is_volatile),
        LogicalPlan::Filter(it) => it.predicate.is_volatile(),
        _ => false,
    };
    match has_step(&plan, is_volatile)? {
        true => Ok(Transformed::no(plan)),
        false => rule(without_false_keys(plan)?),
    }
}

fn needless_columns(plan: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    rule(without_false_keys(plan)?)
}

/// The rule would move equal calls of a window function into a projection, where they cannot be computed. And it gives its columns
/// names that a user's may have.
fn common_parts(plan: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    match has_step(&plan, |it| repeats_window(it) || has_name_of_part(it))? {
        true => Ok(Transformed::no(plan)),
        false => rule(plan),
    }
}

/// The rule groups twice for one DISTINCT aggregate. A sum beside it becomes a sum of sums, which for decimals has more digits than
/// the steps above were planned with. And it fails if a key has the name of one of its own columns, such as `alias1`.
fn distinct_values(step: LogicalPlan, rule: &dyn Fn(LogicalPlan) -> Rewritten) -> Rewritten {
    let LogicalPlan::Aggregate(groups) = &step else {
        return Ok(Transformed::no(step));
    };
    let twice = match rule(step.clone()) {
        Ok(twice) => twice,
        Err(error) => {
            tracing::debug!(%error, "a DISTINCT aggregate is not made a grouping");
            return Ok(Transformed::no(step));
        }
    };
    let mut fields = (groups.schema.fields().iter()).zip(twice.data.schema().fields());
    match fields.all(|(before, after)| before.data_type() == after.data_type()) {
        true => Ok(twice),
        false => Ok(Transformed::no(step)),
    }
}

/// Users' columns get their names from tables and from subqueries in FROM.
fn has_name_of_part(step: &LogicalPlan) -> bool {
    let mut columns = step.schema().fields().iter();
    matches!(
        step,
        LogicalPlan::TableScan(_) | LogicalPlan::SubqueryAlias(_)
    ) && columns.any(|it| it.name().starts_with("__common_expr_"))
}

fn repeats_window(mut step: &LogicalPlan) -> bool {
    let mut calls = Vec::new();
    while let LogicalPlan::Window(window) = step {
        for mut call in &window.window_expr {
            while let Expr::Alias(alias) = call {
                call = &alias.expr;
            }
            if calls.iter().any(|it: &&Expr| call.normalize_eq(it)) {
                return true;
            }
            calls.push(call);
        }
        step = &window.input;
    }
    false
}

/// No step has keys any more if a grouping claims a shorter one than it groups by.
fn without_false_keys(plan: LogicalPlan) -> Result<LogicalPlan> {
    let claims_short_key = |step: &LogicalPlan| {
        let mut keys = step.schema().functional_dependencies().iter();
        match step {
            LogicalPlan::Aggregate(groups) => {
                keys.any(|it| it.source_indices.len() < groups.group_expr.len())
            }
            _ => false,
        }
    };
    match has_step(&plan, claims_short_key)? {
        true => plan.transform_up_throughout(without_keys).data(),
        false => Ok(plan),
    }
}

fn without_keys(mut step: LogicalPlan) -> Rewritten {
    let schema = match &mut step {
        LogicalPlan::Aggregate(it) => &mut it.schema,
        LogicalPlan::Distinct(Distinct::On(it)) => &mut it.schema,
        LogicalPlan::Join(it) => &mut it.schema,
        LogicalPlan::Projection(it) => &mut it.schema,
        LogicalPlan::SubqueryAlias(it) => &mut it.schema,
        LogicalPlan::Union(it) => &mut it.schema,
        LogicalPlan::Unnest(it) => &mut it.schema,
        LogicalPlan::Window(it) => &mut it.schema,
        _ => return Ok(Transformed::no(step)),
    };
    let none = FunctionalDependencies::empty();
    *schema = Arc::new(DFSchema::clone(schema).with_functional_dependencies(none)?);
    Ok(Transformed::yes(step))
}

/// Those of subqueries count too.
fn has_step(plan: &LogicalPlan, fits: fn(&LogicalPlan) -> bool) -> Result<bool> {
    let end = plan.apply_throughout(|step| {
        Ok(match fits(step) {
            true => TreeNodeRecursion::Stop,
            false => TreeNodeRecursion::Continue,
        })
    })?;
    Ok(end == TreeNodeRecursion::Stop)
}
