//! Keeps DataFusion 55 from two mistakes about the results of windows (`findings/datafusion-limits-and-windows.sh`).
//!
//! It takes a running or moving `count`, `min` or `max` for sorted, whatever NULLs there are. And it takes a LIMIT below windows
//! with too few rows to spare for those that look ahead.

use super::one_input::{OneInput, Passing};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::windows::WindowUDFExpr;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties};
use std::sync::Arc;

/// These never fall, are never NULL, and need no later rows.
const NUMBERING: [&str; 3] = ["row_number", "rank", "dense_rank"];

type Step = Arc<dyn ExecutionPlan>;

/// The step that computes `windows`, behind a guard. `None` if it needs none.
pub(super) fn guarded(step: &Step, windows: &[Arc<dyn WindowExpr>]) -> Option<Step> {
    if windows.iter().all(numbers_rows) {
        return None;
    }
    let first = step.schema().fields().len() - windows.len();
    Some(Arc::new(OneInput::new(
        WindowResults { first },
        Arc::clone(step),
    )))
}

fn numbers_rows(window: &Arc<dyn WindowExpr>) -> bool {
    let standard = window.as_any().downcast_ref::<StandardWindowExpr>();
    standard
        .and_then(|it| {
            it.get_standard_func_expr()
                .as_any()
                .downcast_ref::<WindowUDFExpr>()
        })
        .is_some_and(|it| NUMBERING.contains(&it.fun().name()))
}

/// Gives the batches of its input, tells no order of the windows' results, and lets no limit pass.
#[derive(Clone, Debug)]
struct WindowResults {
    /// The results are the columns from this one on.
    first: usize,
}

impl Passing for WindowResults {
    const NAME: &'static str = "WindowResultsExec";

    fn properties(&self, input: &Step) -> Arc<PlanProperties> {
        let below = input.properties();
        let is_given = |key: &&PhysicalSortExpr| {
            collect_columns(&key.expr)
                .iter()
                .all(|it| it.index() < self.first)
        };
        let mut known = below.eq_properties.clone();
        known.clear_orderings();
        for order in below.eq_properties.oeq_class().iter() {
            known.add_ordering(order.iter().take_while(is_given).cloned());
        }
        Arc::new(PlanProperties::new(
            known,
            below.partitioning.clone(),
            below.emission_type,
            below.boundedness,
        ))
    }

    fn execute(
        &self,
        input: &Step,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        input.execute(partition, context)
    }
}
