//! Keeps DataFusion from taking for constant what grouping sets make NULL.
//!
//! In `WHERE a = 1 GROUP BY ROLLUP (a, b) ORDER BY a, b` the column `a` is 1 below the aggregate, and 1 or NULL above it.
//! DataFusion 55 takes it for 1 above, too: it sorts by `b` alone, and ends groups of the final aggregate where it should
//! not. This rule, the first of the physical optimiser's, puts a [`GroupedExec`] above each such aggregate, which says
//! nothing of its columns.
//!
//! [`NamedKeys`] keeps it from losing the names of their keys.

use super::one_input::{OneInput, Passing};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::analyzer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties};
use std::sync::Arc;

/// Gives each computed key of grouping sets its name as an alias.
///
/// DataFusion's coercion of types may change the name of an expression, as it makes `a NOT LIKE b` of `NOT a LIKE b`. It then puts
/// the old name around the whole set, which is no set any more.
#[derive(Debug)]
pub(super) struct NamedKeys;

impl NamedKeys {
    /// Takes its place just before that coercion: until then, GROUPING finds keys by their equality.
    pub fn insert_in(rules: &mut Vec<Arc<dyn AnalyzerRule + Send + Sync>>) {
        let place = rules
            .iter()
            .position(|it| it.name() == TypeCoercion::new().name());
        let place = place.expect("DataFusion has the rule that coerces types");
        rules.insert(place, Arc::new(NamedKeys));
    }
}

impl AnalyzerRule for NamedKeys {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let named = |key: Expr| {
            Ok(match key {
                Expr::Column(_) | Expr::Alias(_) => Transformed::no(key),
                _ => {
                    let name = key.schema_name().to_string();
                    Transformed::yes(key.alias(name))
                }
            })
        };
        let changed = plan.transform_up_throughout(|step| match step {
            LogicalPlan::Aggregate(_) => step.transform_expressions(|expr| match expr {
                Expr::GroupingSet(_) => expr.map_children(named),
                _ => Ok(Transformed::no(expr)),
            }),
            _ => Ok(Transformed::no(step)),
        });
        changed.map(|done| done.data)
    }

    fn name(&self) -> &str {
        "named_keys"
    }
}

/// The rule.
#[derive(Debug)]
pub(crate) struct GroupingSets;

impl PhysicalOptimizerRule for GroupingSets {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let has_sets = |node: &Arc<dyn ExecutionPlan>| {
            let aggregate = node.downcast_ref::<AggregateExec>();
            aggregate.is_some_and(|aggregate| aggregate.group_expr().has_grouping_set())
        };
        plan.transform_up(|node| {
            Ok(match has_sets(&node) {
                true => Transformed::yes(Arc::new(OneInput::new(Grouped, node))),
                false => Transformed::no(node),
            })
        })
        .map(|done| done.data)
    }

    fn name(&self) -> &str {
        "grouping_sets"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Gives its input's batches.
#[derive(Clone, Debug)]
struct Grouped;

impl Passing for Grouped {
    const NAME: &'static str = "GroupedExec";

    fn properties(&self, input: &Arc<dyn ExecutionPlan>) -> Arc<PlanProperties> {
        let below = input.properties();
        Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            below.partitioning.clone(),
            below.emission_type,
            below.boundedness,
        ))
    }

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        input.execute(partition, context)
    }
}
