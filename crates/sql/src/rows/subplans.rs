//! Indexes for queries that need DataFusion.
//!
//! A volatile call that the row executor cannot make leaves a query to DataFusion, which reads tables whole. But the joins and conditions
//! below that step may touch few rows. So each input of a refused step is offered to the row executor, and so on downwards.
//! DataFusion gets the rows of those that ran in their place:
//!
//! ```text
//! Projection: price(o.id)                      Projection: price(o.id)
//!   Filter: c.email = $1                         12 rows in memory
//!     Join: orders o, customers c
//! ```

use super::choice::{Executor, Purpose, Request, RowPlans, Verdict};
use crate::arrow_bridge::{arrow_type, sql_type_of};
use crate::explain::PlanNode;
use crate::query::after_sort::is_arrival;
use crate::query::errors::from_datafusion;
use crate::query::in_order::has_waiting_call;
use crate::query::{AnalyzedQuery, KeptRows, barrier, in_memory, nested};
use crate::walk::{Walk, WalkPlan};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::Result;

/// Each level plans what is below it again, so no more are tried.
const MAX_DEPTH: usize = 16;

/// A refused step, and what the row executor keeps of its inputs.
pub struct Subplans {
    step: LogicalPlan,
    /// `None`: nothing is to be gained.
    inputs: Vec<Option<RowPlans>>,
}

/// The replacement of subplans for one execution.
struct Replacement<'a> {
    request: Request<'a>,
    replaced: usize,
    /// For EXPLAIN.
    plans: Vec<PlanNode>,
}

impl Request<'_> {
    /// The query for this execution in DataFusion. `None`: the row executor has run nothing of it.
    pub async fn run_subplans(self) -> Result<Option<AnalyzedQuery>> {
        let (rest, plans) = self.replace_subplans().await?;
        if let Some(profile) = &self.ctx.profile {
            profile.note_query(self.query, |it| it.subplans = plans);
        }
        Ok(rest)
    }

    /// The same for EXPLAIN, with the subplans. They do not run, and have no rows.
    pub async fn explain_subplans(self) -> Result<(Option<AnalyzedQuery>, Vec<PlanNode>)> {
        self.explained().replace_subplans().await
    }

    async fn replace_subplans(self) -> Result<(Option<AnalyzedQuery>, Vec<PlanNode>)> {
        let mut replacement = Replacement {
            request: self,
            replaced: 0,
            plans: Vec::new(),
        };
        let plan = replacement.below(&self.query.row_plans, MAX_DEPTH).await?;
        let query = plan
            .map(nested::settle)
            .transpose()?
            .map(|plan| AnalyzedQuery {
                plan,
                ..self.query.clone()
            });
        Ok((query, replacement.plans))
    }
}

impl Replacement<'_> {
    /// A refused query with rows in the place of subplans. `None`: of none.
    async fn below(&mut self, query: &RowPlans, depth: usize) -> Result<Option<LogicalPlan>> {
        if query.refusal.get().is_none() && !query.calls_routines.load(Ordering::Relaxed)
            || self.request.ctx.settings.executor == Executor::DataFusion
        {
            return Ok(None);
        }
        self.of_inputs(query, depth).await
    }

    fn of_inputs<'s>(
        &'s mut self,
        query: &'s RowPlans,
        depth: usize,
    ) -> BoxFuture<'s, Result<Option<LogicalPlan>>> {
        Box::pin(async move {
            if depth == 0 {
                return Ok(None);
            }
            let Subplans { step, inputs } =
                query.subplans.get_or_init(|| Subplans::of(&query.bound));
            let mut found = Vec::new();
            for input in inputs {
                found.push(match input {
                    Some(input) => self.replace(input, depth - 1).await?,
                    None => None,
                });
            }
            if found.iter().all(Option::is_none) {
                return Ok(None);
            }
            let mut found = found.into_iter();
            let step = step.clone().map_children(|input| {
                Ok(found
                    .next()
                    .flatten()
                    .map_or(Transformed::no(input), Transformed::yes))
            });
            Ok(Some(step.map_err(from_datafusion)?.data))
        })
    }

    /// Whether a WITH query would run for this input and again for the rest, with other rows each time.
    fn splits_readers(&self, input: &RowPlans) -> bool {
        let all = &self.request.query.row_plans.tables().common;
        let mut differing = input.tables().common.iter().filter(|it| it.may_differ);
        differing.any(|own| {
            let whole = all.iter().find(|it| it.name == own.name);
            whole.is_none_or(|whole| whole.readers > own.readers)
        })
    }

    async fn replace(&mut self, input: &RowPlans, depth: usize) -> Result<Option<LogicalPlan>> {
        if self.splits_readers(input) {
            return self.of_inputs(input, depth).await;
        }
        let (kept, answer) = match Box::pin(input.decide(self.request)).await? {
            Verdict::Ran(kept, answer) => (kept, Some(answer)),
            Verdict::Chosen(kept) => (kept, None),
            Verdict::Refused(_) => return self.below(input, depth).await,
            Verdict::Costly(_) | Verdict::GivenUp => return Ok(None),
        };
        self.replaced += 1;
        let name = format!("Subplan {}", self.replaced);
        if self.request.purpose == Purpose::Explain || self.request.ctx.profile.is_some() {
            let mut plan = super::explain::tree(
                &kept.plan,
                &input.tables().catalogs,
                self.request.params,
                answer.as_ref().map_or(&[][..], |it| &it.measured[..]),
            );
            plan.label = format!("{name}: {}", plan.label);
            self.plans.push(plan);
        }
        let (rows, memory) =
            answer.map_or((Vec::new(), KeptRows::default()), |it| (it.rows, it.memory));
        in_memory::in_place_of(name, input.bound.schema(), rows, memory)
            .map(Some)
            .map_err(from_datafusion)
    }
}

impl Subplans {
    fn of(step: &LogicalPlan) -> Subplans {
        let step = with_calls_apart(step).unwrap_or_else(|| step.clone());
        let is_closed = !matches!(
            step,
            LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_)
        );
        let of_input = |input: &LogicalPlan| {
            let plans = RowPlans::new(input.clone(), false, has_calls(input) || !fits_arrow(input));
            (is_closed && chooses_rows(input) && !plans.tables().stored.is_empty()).then_some(plans)
        };
        Subplans {
            inputs: step.inputs().into_iter().map(of_input).collect(),
            step,
        }
    }
}

/// A filter as two, of which the lower has no calls. Only a harmless term passes one that was written before it.
fn with_calls_apart(step: &LogicalPlan) -> Option<LogicalPlan> {
    let LogicalPlan::Filter(filter) = step else {
        return None;
    };
    let mut is_behind_call = false;
    let (below, above): (Vec<_>, Vec<_>) = split_conjunction_owned(filter.predicate.clone())
        .into_iter()
        .partition(|term| {
            is_behind_call |= is_call(term);
            !is_behind_call || barrier::is_harmless(term)
        });
    let below = Filter::try_new(conjunction(below)?, Arc::clone(&filter.input)).ok()?;
    Filter::try_new(conjunction(above)?, Arc::new(LogicalPlan::Filter(below)))
        .ok()
        .map(LogicalPlan::Filter)
}

/// Whether it matters how often and when the expression is evaluated.
fn is_call(expr: &Expr) -> bool {
    expr.is_volatile() && !is_arrival(expr) || has_waiting_call(expr)
}

pub(super) fn has_calls(plan: &LogicalPlan) -> bool {
    let stop_if = |found| {
        Ok(if found {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    };
    let walked = plan.apply_throughout(|node| match nested::lateral_join_of(node) {
        Some((_, query, _)) if has_calls(query) => stop_if(true),
        _ => node.apply_to_expressions(|expr| stop_if(is_call(expr))),
    });
    !matches!(walked, Ok(TreeNodeRecursion::Continue))
}

/// Whether it has a step for which an index may be of use.
fn chooses_rows(plan: &LogicalPlan) -> bool {
    plan.exists(|node| {
        Ok(matches!(
            node,
            LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Limit(_)
        ))
    })
    .unwrap_or(false)
}

/// Whether arrays of its values have the types that the steps above expect.
fn fits_arrow(plan: &LogicalPlan) -> bool {
    let fields = plan.schema().fields();
    !fields.is_empty()
        && fields
            .iter()
            .all(|field| arrow_type(&sql_type_of(field)) == *field.data_type())
}
