//! EXPLAIN: which executor would run a statement, and with which plan.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::utility::{rows, text_column, text_columns};
use crate::explain::outline::{Explainer, Outline};
use crate::explain::profile::{Counts, Part, Profile};
use crate::explain::{Explanation, Measured, Times};
use crate::query::{AnalyzedQuery, is_null_extended};
use crate::response::{Response, ResultColumn, RowsTag};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use syntax::{ExplainFormat, ExplainOptions, Statement};
use txn::kv::ReadScope;
use types::{Datum, Error, Result, SqlType};

/// The one column of its answer.
pub(super) fn columns(options: ExplainOptions) -> Arc<[ResultColumn]> {
    match options.format {
        ExplainFormat::Json => Arc::new([ResultColumn {
            sql_type: SqlType::Json,
            ..text_column("QUERY PLAN")
        }]),
        _ => text_columns(&["QUERY PLAN"]),
    }
}

impl Prepared {
    /// How many parameters must have values. A generic plan is made without any.
    pub(super) fn values_needed(&self) -> usize {
        match &self.statement {
            Statement::Explain { options, .. } if options.generic => 0,
            _ => self.parameter_types.len(),
        }
    }
}

impl Plan {
    pub(super) fn outline(&self) -> Result<Outline<'_>> {
        match self {
            Plan::Query { analyzed, direct } => Ok(Outline::Query(analyzed, direct.as_ref())),
            Plan::Change(change) => Ok(change.outline()),
            Plan::With(with) => Ok(with.outline()),
            Plan::Call(_) | Plan::Other => Err(Error::unsupported("EXPLAIN of this statement")),
        }
    }
}

/// What has come of running a statement.
struct Ran {
    counts: Counts,
    whole: Measured,
    /// Of a statement that returns no rows.
    tag: Option<String>,
    times: Times,
}

impl Session {
    pub(super) async fn run_explain(
        &mut self,
        explain: &Prepared,
        options: ExplainOptions,
        statement: &Statement,
        params: &[Datum],
    ) -> Result<Response> {
        let began_nanos = self.instance.env.clock.monotonic_nanos();
        let (prepared, params) = match statement {
            // Its arguments are computed once, when it runs.
            Statement::CreateTableAsExecute { name, .. } if options.analyze => {
                (self.current_statement(name).await?, Vec::new())
            }
            Statement::Execute { name, arguments }
            | Statement::CreateTableAsExecute {
                name, arguments, ..
            } => self.with_arguments(name, arguments).await?,
            other => {
                let prepared = self.plan_explained(explain, options, other)?;
                let count = params.len().max(prepared.parameter_types.len());
                let mut params = params.to_vec();
                params.resize(if options.generic { 0 } else { count }, Datum::Null);
                (prepared, params)
            }
        };
        let explanation = if options.analyze {
            let profile = Profile::new(Arc::clone(&self.instance.env.clock), options.timing);
            let mut whole = Arc::clone(&prepared);
            if let Statement::CreateTableAs { .. }
            | Statement::CreateTableAsExecute { .. }
            | Statement::CreateMaterializedView { .. } = statement
            {
                let mut plan = self.plan("".into(), statement.clone(), explain.declared_types())?;
                plan.profile = Some(Arc::clone(&profile));
                whole = Arc::new(plan);
            } else if matches!(prepared.plan, Plan::Call(_) | Plan::Other) {
                return Err(Error::unsupported("EXPLAIN of this statement"));
            }
            let mut ran = self
                .run_profiled(whole, &params, &profile, began_nanos)
                .await?;
            let (prepared, params) = ran.counts.statement.take().unwrap_or((prepared, params));
            let mut explanation = self
                .explanation(&prepared, &params, options, Some(ran.counts))
                .await?;
            explanation.plan.measured.get_or_insert(ran.whole);
            explanation.facts.extend(ran.tag.map(|it| ("Result", it)));
            explanation.times = Some(ran.times);
            explanation
        } else {
            self.ensure_active();
            self.begin_in(ReadScope::Spans(prepared.spans())).await?;
            self.explanation(&prepared, &params, options, None).await?
        };
        let values = match options.format {
            ExplainFormat::Json => vec![Datum::Json(explanation.json(options).into())],
            ExplainFormat::Yaml => vec![Datum::Text(explanation.yaml(options).into())],
            ExplainFormat::Xml => vec![Datum::Text(explanation.xml(options).into())],
            ExplainFormat::Text => explanation
                .lines(options)
                .into_iter()
                .map(|line| Datum::Text(line.into()))
                .collect(),
        };
        let values = values.into_iter().map(|value| vec![value]).collect();
        Ok(rows(columns(options), values, RowsTag::Fixed("EXPLAIN")))
    }

    /// EXPLAIN ANALYZE of the plan that a statement shares with others of its shape, if the statement alone would run with that.
    /// `text` is normalised, and the statement begins at `from`.
    pub(super) fn explain_of_kept(&mut self, text: &str, from: usize) -> Option<Arc<Prepared>> {
        let query = self.kept_plan(&text[from..])?;
        if !(query.is_direct() || query.is_small.load(Relaxed)) || !self.is_current(&query) {
            return None;
        }
        let key = format!("{text}\0");
        if let Some(kept) = self.kept_plan(&key)
            && kept
                .explained
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it, &query))
        {
            return Some(kept);
        }
        let statement = Statement::parse(text).ok().filter(|it| match it {
            Statement::Explain { options, statement } => {
                options.analyze && !options.generic && super::run::is_planned(statement)
            }
            _ => false,
        })?;
        let mut explain = self
            .plan(text.into(), statement, query.declared.clone())
            .ok()?;
        explain.explained = Some(query);
        let explain = Arc::new(explain);
        self.keep_plan(&key, &explain);
        Some(explain)
    }

    /// A plan that runs is kept, as it would be without EXPLAIN.
    fn plan_explained(
        &mut self,
        explain: &Prepared,
        options: ExplainOptions,
        statement: &Statement,
    ) -> Result<Arc<Prepared>> {
        if let Some(query) = &explain.explained {
            return Ok(Arc::clone(query));
        }
        self.refresh_settings();
        let declared = explain.declared_types();
        // In a routine a name may be a variable's. No client can send a text with a zero byte.
        let key = (options.analyze && !self.in_routine()).then(|| format!("\0{}", explain.text));
        let kept = key.as_ref().and_then(|key| self.kept_plan(key));
        if let Some(kept) = kept.filter(|it| it.declared == declared && self.is_current(it)) {
            return Ok(kept);
        }
        let inner = statement.explained().expect("it is no EXECUTE");
        let plan = Arc::new(self.plan("".into(), inner, declared)?);
        if let Some(key) = key {
            self.keep_plan(&key, &plan);
        }
        Ok(plan)
    }

    /// Runs a statement and drops its rows. `began_nanos`: when its planning began.
    async fn run_profiled(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        profile: &Arc<Profile>,
        began_nanos: u64,
    ) -> Result<Ran> {
        let planning_nanos = self.instance.env.clock.monotonic_nanos() - began_nanos;
        let timer = profile.timer();
        let response = match &prepared.plan {
            Plan::Query { .. } => Box::pin(self.run_query(prepared, params, Some(profile))).await,
            Plan::Change(_) | Plan::With(_) => {
                Box::pin(self.run_change(prepared, params, Some(profile))).await
            }
            Plan::Call(_) | Plan::Other => self.dispatch(prepared, params).await,
        };
        let (rows, tag) = match response? {
            Response::Rows { set, .. } => (set.count().await?, None),
            Response::Complete(tag) => (0, Some(tag)),
            _ => (0, None),
        };
        let (nanos, counts) = (timer.nanos(), profile.finish());
        // The queries of a change, and the subplans of DataFusion, are planned within the time of a node.
        let is_query =
            matches!(&counts.statement, Some((it, _)) if matches!(it.plan, Plan::Query { .. }));
        let in_batches = counts.queries.values().any(|it| !it.subplans.is_empty());
        let late_nanos = if is_query && !in_batches {
            counts.of(Part::Planning).nanos
        } else {
            0
        };
        Ok(Ran {
            counts,
            whole: Measured::once(rows, nanos),
            tag,
            times: Times {
                planning_nanos: planning_nanos + late_nanos,
                execution_nanos: nanos.saturating_sub(late_nanos),
            },
        })
    }

    /// The statement has its snapshot. `counts`: if it has run.
    async fn explanation(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        options: ExplainOptions,
        counts: Option<Counts>,
    ) -> Result<Explanation> {
        let ctx = self.statement_context(counts.is_none())?;
        let params = &params[..prepared.parameter_types.len().min(params.len())];
        let mut explainer = Explainer {
            ctx: &ctx,
            runtime: &self.instance.runtime,
            params,
            options,
            counts,
            has_parts: matches!(&prepared.plan, Plan::With(it) if it.has_parts()),
        };
        let (mut plan, facts) = explainer.complete(prepared.plan.outline()?).await?;
        if let (Some(analyzed), true, ExplainFormat::Json) = (
            main_query(&prepared.plan),
            options.verbose && !options.analyze,
            options.format,
        ) {
            let columns = analyzed.columns.iter().enumerate();
            plan = plan.with_output(
                columns.map(|(at, it)| (it.name.clone(), is_null_extended(&analyzed.plan, at))),
            );
        }
        let results = prepared.columns.as_deref().unwrap_or_default();
        if options.verbose && plan.output.is_empty() {
            plan.output = results.iter().map(|it| it.name.clone()).collect();
        }
        plan.set_width(results.iter().map(|it| &it.sql_type));
        plan.name_leaves(params, &ctx);
        let triggers = explainer
            .counts
            .into_iter()
            .flat_map(|it| it.triggers.into_values());
        Ok(Explanation {
            plan,
            facts,
            triggers: triggers.collect(),
            times: None,
        })
    }
}

fn main_query(plan: &Plan) -> Option<&AnalyzedQuery> {
    match plan {
        Plan::Query { analyzed, .. } => Some(analyzed),
        Plan::With(parts) => parts.main_query(),
        _ => None,
    }
}
