//! A condition that may fail or is volatile is evaluated only where it was written.
//!
//! DataFusion copies each condition on a key of a join to the other side: `a.code = b.code AND a.code::int > 0` would convert all codes
//! of `b`, also those that join no row. It also copies parts of an OR to each side, so that a row would have to pass `random() < 0.5`
//! three times. Such copies are taken out again. The conditions that were written say all that they said.

use super::barrier::is_harmless;
use super::uniform_constants;
use crate::walk::Walk;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// One step of DataFusion's rule that pushes conditions down.
pub(super) fn push_down(
    mut plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    uniform_constants::in_filters(&mut plan, config)?;
    let written = Written::of(&plan);
    let pushed = PushDownFilter::new().rewrite(plan, config)?;
    match written {
        Some(written) => pushed.map_data(|plan| written.without_copies(plan)),
        None => Ok(pushed),
    }
}

/// A join before the step, and the terms in and above it that must not be copied.
struct Written {
    join: Join,
    terms: Vec<Expr>,
}

impl Written {
    fn of(mut plan: &LogicalPlan) -> Option<Written> {
        let mut conditions = Vec::new();
        while let LogicalPlan::Filter(filter) = plan {
            conditions.push(&filter.predicate);
            plan = &filter.input;
        }
        let LogicalPlan::Join(join) = plan else {
            return None;
        };
        conditions.extend(&join.filter);
        let terms = conditions.into_iter().flat_map(split_conjunction);
        let terms = Vec::from_iter(terms.filter(|it| must_stay_single(it, join)).cloned());
        (!terms.is_empty()).then(|| Written {
            join: join.clone(),
            terms,
        })
    }

    fn without_copies(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        Ok(match plan {
            LogicalPlan::Filter(mut filter) => {
                filter.input = Arc::new(self.without_copies(Arc::unwrap_or_clone(filter.input))?);
                LogicalPlan::Filter(filter)
            }
            LogicalPlan::Join(mut join) => {
                join.left = self.side(join.left, &self.join.left)?;
                join.right = self.side(join.right, &self.join.right)?;
                LogicalPlan::Join(join)
            }
            other => other,
        })
    }

    /// Only a filter that the step has put on what was there `before` has copies.
    fn side(&self, side: Arc<LogicalPlan>, before: &Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
        let mut terms = match &*side {
            LogicalPlan::Filter(new) if Arc::ptr_eq(&new.input, before) => {
                split_conjunction(&new.predicate)
            }
            _ => return Ok(side),
        };
        terms.retain(|it| !must_stay_single(it, &self.join) || self.terms.contains(it));
        let input = Arc::clone(before);
        Ok(match conjunction(terms.into_iter().cloned()) {
            Some(kept) => Arc::new(LogicalPlan::Filter(Filter::try_new(kept, input)?)),
            None => input,
        })
    }
}

fn must_stay_single(term: &Expr, join: &Join) -> bool {
    term.is_volatile() || may_fail_for_key(term, join)
}

fn may_fail_for_key(term: &Expr, join: &Join) -> bool {
    let is_key = |it: &Expr| {
        Ok(it.try_as_col().is_some() && join.on.iter().any(|(a, b)| it == a || it == b))
    };
    let fails = |part: &Expr| {
        let computes = match part {
            Expr::ScalarFunction(_) | Expr::Cast(_) => true,
            Expr::BinaryExpr(binary) => binary.op.is_numerical_operators(),
            _ => false,
        };
        Ok(computes && !is_harmless(part) && part.exists(is_key)?)
    };
    matches!(term.exists(fails), Ok(true))
}
