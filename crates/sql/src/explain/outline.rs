//! The parts of a statement's plan, and what they look like in one execution.

use super::profile::{Counts, Part, QueryRun};
use super::{Estimated, Measured, PlanNode};
use crate::context::StatementContext;
use crate::direct::{AccessPath, DirectQuery};
use crate::query::measured::{Shown, describe};
use crate::query::{AnalyzedQuery, Runtime};
use futures::future::BoxFuture;
use std::sync::Arc;
use syntax::ExplainOptions;
use types::{Datum, Result};

/// A plan without what is chosen for each execution: executors, join orders and indexes.
pub enum Outline<'p> {
    /// With what is counted for it, and its inputs.
    Step(Box<PlanNode>, Option<Part>, Vec<Outline<'p>>),
    Query(&'p AnalyzedQuery, Option<&'p DirectQuery>),
    /// A query of which about so many rows are asked for.
    FirstRows(&'p AnalyzedQuery, usize),
    /// The way to the rows of a change.
    Scan(&'p AccessPath),
}

/// Completes an outline.
pub struct Explainer<'a> {
    pub ctx: &'a StatementContext,
    pub runtime: &'a Runtime,
    /// A generic plan has none.
    pub params: &'a [Datum],
    pub options: ExplainOptions,
    /// If the statement has run.
    pub counts: Option<Counts>,
    /// A query may read what another part of the statement returns.
    pub has_parts: bool,
}

/// `Executor` and its like, with their values.
pub type Facts = Vec<(&'static str, String)>;

impl<'p> Outline<'p> {
    /// Statements or parts of one that run one after the other.
    pub fn in_turn(parts: Vec<Outline<'p>>) -> Outline<'p> {
        Outline::Step(Box::new(PlanNode::new("Query")), None, parts)
    }

    /// Without planning anything. `of_query`: the plan that a query had last, unless that was the direct executor's.
    pub fn known(self, of_query: &dyn Fn(&AnalyzedQuery) -> Option<PlanNode>) -> Option<PlanNode> {
        match self {
            Outline::Step(mut node, _, inputs) => {
                node.inputs
                    .extend(inputs.into_iter().filter_map(|it| it.known(of_query)));
                Some(*node)
            }
            Outline::Query(query, direct) => of_query(query).or_else(|| Some(direct?.explain())),
            Outline::FirstRows(query, _) => of_query(query),
            Outline::Scan(path) => Some(path.explain_with_conditions(&[])),
        }
    }
}

impl Explainer<'_> {
    /// Facts come with the plan where it has no branches. Otherwise each branch shows its own.
    pub fn complete<'s>(
        &'s mut self,
        outline: Outline<'s>,
    ) -> BoxFuture<'s, Result<(PlanNode, Facts)>> {
        Box::pin(async move {
            match outline {
                Outline::Step(node, part, inputs) => self.step(*node, part, inputs).await,
                Outline::Query(query, direct) => self.query(query, direct, usize::MAX).await,
                Outline::FirstRows(query, rows) => self.query(query, None, rows).await,
                Outline::Scan(path) => Ok((path.explain_for(self).await, Facts::new())),
            }
        })
    }

    /// `None` unless the statement has run.
    pub fn measured(&self, part: Part) -> Option<Measured> {
        Some(self.counts.as_ref()?.of(part))
    }

    async fn step(
        &mut self,
        mut node: PlanNode,
        part: Option<Part>,
        inputs: Vec<Outline<'_>>,
    ) -> Result<(PlanNode, Facts)> {
        let (is_alone, mut facts) = (inputs.len() == 1, Facts::new());
        for input in inputs {
            let (mut input, own) = self.complete(input).await?;
            match is_alone {
                true => facts = own,
                false => input
                    .details
                    .extend(own.into_iter().map(|(name, it)| (name, it.into()))),
            }
            node.inputs.push(input);
        }
        node.measured = part.and_then(|it| self.measured(it));
        let mut all = node.inputs.iter().map(|it| it.estimated);
        let sum = all.try_fold(Estimated::default(), |sum, it| {
            Some(Estimated {
                total_cost: sum.total_cost + it?.total_cost,
                ..it?
            })
        });
        node.estimated = node.estimated.or(sum);
        Ok((node, facts))
    }

    async fn query(
        &mut self,
        query: &AnalyzedQuery,
        direct: Option<&DirectQuery>,
        rows: usize,
    ) -> Result<(PlanNode, Facts)> {
        let run = (self.counts.as_mut()).and_then(|it| it.queries.remove(&query.address()));
        let QueryRun {
            choice,
            has_fallen_back,
            batch_steps,
            subplans,
        } = run.unwrap_or_default();
        let was_offered = choice.is_some();
        let choice = match choice {
            Some(choice) => choice,
            None => {
                let request = query.by_rows(self.params, self.ctx, self.runtime);
                Box::pin(request.first(rows).explain()).await?
            }
        };
        let is_direct = |it: &&DirectQuery| match self.counts {
            Some(_) => batch_steps.is_none() && (!was_offered || choice.is_refused()),
            None => it.is_best() || choice.is_refused(),
        };
        if let Some(direct) = direct.filter(is_direct) {
            let mut plan = Box::pin(direct.explain_for(self)).await;
            if let Some((own, better)) = plan.estimated.as_mut().zip(choice.estimated()) {
                own.rows = better.rows;
            }
            return Ok((plan, Facts::new()));
        }
        let mut why = match has_fallen_back {
            true => "DataFusion had failed".into(),
            false => choice.reason(self.options.costs),
        };
        if let Some(mut plan) = choice.plan(query, self.params) {
            if batch_steps.is_none() {
                let mut facts = vec![("Executor", format!("rows ({why})"))];
                if self.counts.is_some() {
                    // A step that EXPLAIN does not show counts nothing.
                    let top = plan.measured.get_or_insert_default();
                    top.loops = top.loops.max(u64::from(was_offered));
                    facts.push(("Exchanges", choice.exchanges.to_string()));
                }
                return Ok((plan, facts));
            }
            why = "the direct executor met many rows or large values".into();
        }
        let (notes, inputs) = match batch_steps {
            Some(steps) => (steps.lines(), subplans),
            None if self.counts.is_some() => Default::default(),
            None => Box::pin(self.batch_plan(query)).await?,
        };
        let plan = PlanNode {
            estimated: choice.estimated(),
            measured: self.measured(Part::Batches(query.address())),
            notes,
            inputs,
            ..PlanNode::new("DataFusion")
        };
        Ok((plan, vec![("Executor", format!("DataFusion ({why})"))]))
    }

    /// DataFusion's steps, and the subplans that the row executor would run for them.
    async fn batch_plan(&self, query: &AnalyzedQuery) -> Result<(Vec<String>, Vec<PlanNode>)> {
        let Explainer {
            ctx,
            runtime,
            params,
            ..
        } = *self;
        // A physical plan takes values, and the rows of other parts.
        if params.len() < query.parameter_types.len() || self.has_parts {
            let text = query.plan.display_indent().to_string();
            return Ok((text.lines().map(str::to_owned).collect(), Vec::new()));
        }
        let (rest, inputs) = query
            .by_rows(params, ctx, runtime)
            .explain_subplans()
            .await?;
        let query = rest.as_ref().unwrap_or(query);
        let common_rows = Arc::default();
        let state = runtime.query_state(&Arc::new(ctx.clone()), query, params, &common_rows);
        let plan = runtime.physical_plan(query, params, &state).await?;
        let verbose = self.options.verbose;
        Ok((describe(plan.as_ref(), Shown::Plan { verbose }), inputs))
    }
}
