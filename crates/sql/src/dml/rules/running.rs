//! The statements that rules have made of one, run one after the other.

use crate::context::StatementContext;
use crate::dml::images::Changed;
use crate::dml::insert::Rows;
use crate::dml::writer::Writer;
use crate::dml::{DmlPlan, DmlResult};
use crate::explain::PlanNode;
use crate::explain::outline::Outline;
use crate::query::Runtime;
use crate::query::planner::AnalyzedQuery;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use txn::Transaction;
use types::{Datum, Result};

pub(in crate::dml) struct Rewritten {
    pub(super) steps: Vec<Step>,
    /// Those of the actions.
    lock_keys: BTreeSet<Vec<u8>>,
}

pub(super) struct Step {
    pub work: Work,
    /// The command tag has the number of its rows, unless a later one counts.
    pub counts: bool,
    /// RETURNING is made of its rows.
    pub returns: bool,
}

pub(super) enum Work {
    /// The plan that has the steps.
    Original,
    Change(Box<DmlPlan>),
    /// One that runs for its effects, with what EXPLAIN calls it.
    Query(&'static str, Box<AnalyzedQuery>),
}

impl Step {
    pub const ORIGINAL: Step = Step {
        work: Work::Original,
        counts: true,
        returns: true,
    };

    pub fn query(kind: &'static str, query: AnalyzedQuery) -> Step {
        Step {
            work: Work::Query(kind, Box::new(query)),
            counts: false,
            returns: false,
        }
    }
}

impl Rewritten {
    /// The plan that runs these steps.
    pub(super) fn around(mut plan: DmlPlan, steps: Vec<Step>) -> DmlPlan {
        let mut lock_keys = BTreeSet::new();
        for step in &steps {
            match &step.work {
                Work::Original => {}
                Work::Query(_, query) => plan.tables.extend(&query.tables),
                Work::Change(action) => {
                    lock_keys.extend(action.lock_keys().map(<[u8]>::to_vec));
                    plan.tables.extend(&action.tables);
                }
            }
        }
        plan.tables.sort_unstable();
        plan.tables.dedup();
        plan.pruned = None;
        let has_several = steps.len() > 1;
        plan.rules = Some(Box::new(Rewritten { steps, lock_keys }));
        if has_several {
            mark_steps(&mut plan);
        }
        plan
    }

    pub fn lock_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.lock_keys.iter().map(Vec::as_slice)
    }

    pub fn outline<'p>(&'p self, plan: &'p DmlPlan) -> Outline<'p> {
        let steps = self.steps.iter().map(|step| match &step.work {
            Work::Original => plan.own_outline(),
            Work::Change(action) => action.outline(),
            Work::Query(kind, query) => Outline::Step(
                Box::new(PlanNode::new(kind)),
                None,
                vec![Outline::Query(query, None)],
            ),
        });
        Outline::in_turn(steps.collect())
    }

    /// Boxed, since an action may have steps of its own.
    pub fn run<'a>(
        &'a self,
        plan: &'a DmlPlan,
        txn: &'a mut Transaction,
        ctx: &'a StatementContext,
        runtime: &'a Runtime,
        params: &'a [Datum],
    ) -> BoxFuture<'a, Result<DmlResult>> {
        Box::pin(async move {
            let (mut ctx, mut result) = (ctx.clone(), DmlResult::default());
            for (at, step) in self.steps.iter().enumerate() {
                if at > 0 {
                    // A step sees what the earlier ones have written, and so do its stable calls.
                    ctx.view.overlay = txn.overlay();
                    Box::pin(ctx.compute_constants(params)).await;
                }
                let mut done = match &step.work {
                    Work::Original => Box::pin(plan.run(txn, &ctx, runtime, params)).await?,
                    Work::Change(action) => {
                        let done = Box::pin(action.execute(txn, &ctx, runtime, params)).await?;
                        match step.returns {
                            true => returned_by(plan, done, txn, &ctx, runtime, params).await?,
                            false => done,
                        }
                    }
                    Work::Query(_, query) => {
                        let mut rows = Rows::of(query, params, &ctx, txn, runtime).await?;
                        while rows.next().await?.is_some() {}
                        DmlResult::default()
                    }
                };
                result.deferred.append(std::mem::take(&mut done.deferred));
                result.unfinished.append(&mut done.unfinished);
                if step.counts {
                    result.affected = done.affected;
                }
                if step.returns {
                    (result.rows, result.memory) = (done.rows, done.memory);
                }
            }
            Ok(result)
        })
    }
}

/// Sets [`DmlPlan::is_step`] of a plan, of its actions, and of theirs.
fn mark_steps(plan: &mut DmlPlan) {
    plan.is_step = true;
    for step in plan.rules.iter_mut().flat_map(|it| &mut it.steps) {
        if let Work::Change(action) = &mut step.work {
            mark_steps(action);
        }
    }
}

/// The statement's RETURNING over the rows that an action has returned for its relation.
async fn returned_by(
    plan: &DmlPlan,
    action: DmlResult,
    txn: &mut Transaction,
    ctx: &StatementContext,
    runtime: &Runtime,
    params: &[Datum],
) -> Result<DmlResult> {
    let mut result = DmlResult {
        deferred: action.deferred,
        unfinished: action.unfinished,
        ..DmlResult::default()
    };
    let mut writer = Writer::new(&plan.set, txn, ctx);
    for values in action.rows.into_vec() {
        ctx.pace().await?;
        let mut row = vec![Datum::Null; plan.target.table.columns.len()];
        for (position, value) in plan.target.shown.iter().zip(values) {
            row[*position] = value;
        }
        let changed = Changed::inserted(&row);
        plan.give(&mut result, changed, &[], params, &mut writer)
            .await?;
    }
    drop(writer);
    if let Some(returned) = &plan.returned {
        result
            .finish_returning(returned, txn, ctx, runtime, params)
            .await?;
    }
    Ok(result)
}
