//! Which side of a join DataFusion keeps in memory: by the [facts](super::facts) of scans, which they tell only for this choice.

use super::join_costs::Chooser;
use super::scan::ScanExec;
use crate::cross_shard::SpreadExec;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_plan::joins::CrossJoinExec;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};
use std::sync::Arc;

/// DataFusion's rule that chooses joins, with the facts that scans have. Large joins are then chosen by [`super::join_costs`].
#[derive(Debug)]
pub(crate) struct JoinsByFacts(JoinSelection);

impl JoinsByFacts {
    /// Takes that rule's place.
    pub fn replace_in(rules: &mut [Arc<dyn PhysicalOptimizerRule + Send + Sync>]) {
        let own = JoinsByFacts(JoinSelection::new());
        let place = rules.iter_mut().find(|rule| rule.name() == own.name());
        *place.expect("DataFusion has the rule that is replaced") = Arc::new(own);
    }
}

impl PhysicalOptimizerRule for JoinsByFacts {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.children().len() > 1))? {
            return Ok(plan);
        }
        let chooser = Chooser::new(&plan, config)?;
        let chosen = self.0.optimize(telling(plan, true)?, config)?;
        let chosen = telling(single_rows_first(chosen)?, false)?;
        match chooser {
            Some(chooser) => chooser.choose(chosen),
            None => Ok(chosen),
        }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// DataFusion's guess, if it has one.
pub(super) fn expected_rows(plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let statistics = StatisticsContext::new().compute(&**plan, &StatisticsArgs::new());
    statistics.ok()?.num_rows.get_value().copied()
}

/// A cross join keeps its left side in memory, and gives a batch for each row of it. DataFusion swaps sides only if it knows both.
fn single_rows_first(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let swapped = plan.transform_up(|node| match node.downcast_ref::<CrossJoinExec>() {
        Some(join)
            if expected_rows(join.right()) == Some(1) && expected_rows(join.left()).is_none() =>
        {
            join.swap_inputs().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    });
    swapped.map(|done| done.data)
}

fn telling(plan: Arc<dyn ExecutionPlan>, tells: bool) -> Result<Arc<dyn ExecutionPlan>> {
    let told = plan.transform_up(|node| {
        if let Some(spread) = node.downcast_ref::<SpreadExec>() {
            return Ok(Transformed::yes(Arc::new(spread.telling_facts(tells)) as _));
        }
        Ok(match node.downcast_ref::<ScanExec>() {
            Some(scan) => Transformed::yes(Arc::new(scan.telling_facts(tells)) as _),
            None => Transformed::no(node),
        })
    });
    told.map(|done| done.data)
}
