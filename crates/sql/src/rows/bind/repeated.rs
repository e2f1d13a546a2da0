//! WITH queries that run again, and have the same rows for all their readers in between: in each round of a recursion, or for each row
//! of a query around them.

use super::Bound;
use crate::rows::optimize::Demand;
use crate::rows::plan::Output;
use crate::rows::planner::{Planned, Planner};
use crate::rows::value::Slot;
use datafusion::logical_expr::LogicalPlan;
use std::sync::Arc;

/// Such a query that has had a reader. The binder may change a query for one reader, which then has its own.
pub struct Repeated {
    query: Arc<LogicalPlan>,
    /// What it read as it was bound. The query around it may be bound twice, with other slots.
    reads: Vec<Slot>,
    output: Arc<Output>,
}

impl Planner<'_> {
    /// A reader of a query that [`crate::query::common_rows::repeated`] has found.
    pub(super) fn repeated(&mut self, query: &Arc<LogicalPlan>) -> Planned<Bound> {
        // Without binding it again: a chain of them would double with each link.
        if let Some(output) = self.repeated_before(query, |reads| self.are_of_rounds(reads)) {
            return Ok(self.reader(&output, false));
        }
        let bound = self.relation(query)?;
        let reads = bound.0.reads.clone();
        if let Some(output) = self.repeated_before(query, |own| *own == reads) {
            return Ok(self.reader(&output, false));
        }
        if bound.0.acts || self.is_volatile(&bound.0) {
            return Ok(self.fenced(bound));
        }
        let output = self.run_again(bound, Demand::ALL)?;
        self.made.repeated.push(Repeated {
            query: Arc::clone(query),
            reads,
            output: Arc::clone(&output),
        });
        Ok(self.reader(&output, true))
    }

    fn repeated_before(
        &self,
        query: &Arc<LogicalPlan>,
        fits: impl Fn(&[Slot]) -> bool,
    ) -> Option<Arc<Output>> {
        let mut all = self.made.repeated.iter();
        let found = all.rfind(|it| fits(&it.reads) && it.query == *query)?;
        Some(Arc::clone(&found.output))
    }
}
