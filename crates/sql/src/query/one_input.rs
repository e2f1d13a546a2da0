//! Steps of a physical plan with one input, the input's columns, and no expressions for the optimiser to see.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use std::fmt;
use std::sync::Arc;

/// What such a step does.
pub(crate) trait Passing: Clone + fmt::Debug + Send + Sync + 'static {
    const NAME: &'static str;
    /// The rows of a partition come in the order in which the input gives them.
    const KEEPS_ORDER: bool = false;

    /// What EXPLAIN shows behind the name.
    fn detail(&self) -> Option<String> {
        None
    }

    /// A step that changes the order or the partitions has to say so here.
    fn properties(&self, input: &Arc<dyn ExecutionPlan>) -> Arc<PlanProperties> {
        Arc::clone(input.properties())
    }

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream>;
}

/// The step.
#[derive(Debug)]
pub(crate) struct OneInput<P> {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
    pub does: P,
}

impl<P: Passing> OneInput<P> {
    pub fn new(does: P, input: Arc<dyn ExecutionPlan>) -> Self {
        OneInput {
            properties: does.properties(&input),
            input,
            does,
        }
    }
}

impl<P: Passing> DisplayAs for OneInput<P> {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.does.detail() {
            Some(detail) => write!(f, "{}: {detail}", P::NAME),
            None => f.write_str(P::NAME),
        }
    }
}

impl<P: Passing> ExecutionPlan for OneInput<P> {
    fn name(&self) -> &str {
        P::NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![P::KEEPS_ORDER]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match children.pop() {
            Some(input) if children.is_empty() => {
                Ok(Arc::new(OneInput::new(self.does.clone(), input)))
            }
            _ => Err(DataFusionError::Internal(format!(
                "{} has one input",
                P::NAME
            ))),
        }
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.does.execute(&self.input, partition, context)
    }
}
