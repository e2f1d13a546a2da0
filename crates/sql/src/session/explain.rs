//! EXPLAIN: which executor would run a statement, and with which plan.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::utility::{rows, text_column, text_columns};
use crate::direct::DirectQuery;
use crate::direct::rivals::Wanted;
use crate::explain::{Explanation, Measured, PlanNode, Times};
use crate::query::{AnalyzedQuery, is_null_extended};
use crate::response::{Response, ResultColumn, RowsTag};
use crate::rows::Choice;
use datafusion::physical_plan::displayable;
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

impl Session {
    pub(super) async fn run_explain(
        &mut self,
        explain: &Prepared,
        options: ExplainOptions,
        statement: &Statement,
        params: &[Datum],
    ) -> Result<Response> {
        let began_nanos = self.instance.env.clock.monotonic_nanos();
        let (prepared, mut params) = match statement {
            Statement::Execute { name, arguments } => self.with_arguments(name, arguments).await?,
            other => (
                self.plan_explained(explain, options, other)?,
                params.to_vec(),
            ),
        };
        match options.generic && !matches!(statement, Statement::Execute { .. }) {
            true => params.clear(),
            false => params.resize(
                params.len().max(prepared.parameter_types.len()),
                Datum::Null,
            ),
        }
        let makes_table = matches!(statement, Statement::CreateTableAs { .. });
        let mut measured = None;
        if options.analyze && !makes_table {
            measured =
                Box::pin(self.measure_nodes(&prepared, &params, options, began_nanos)).await?;
        }
        let mut explanation = match measured {
            Some(measured) => measured,
            None => Box::pin(self.planned(&prepared, &params, options)).await?,
        };
        let own = prepared.parameter_types.len().min(params.len());
        let results = prepared.columns.clone().unwrap_or_default();
        if options.analyze && explanation.times.is_none() {
            let whole = match makes_table {
                true => {
                    Arc::new(self.plan("".into(), statement.clone(), explain.declared_types())?)
                }
                false => prepared,
            };
            Box::pin(self.measure_whole(whole, &params, began_nanos, &mut explanation)).await?;
        } else if let (Some(analyzed), true, ExplainFormat::Json) = (
            main_query(&prepared.plan),
            options.verbose && !options.analyze,
            options.format,
        ) {
            let columns = analyzed.columns.iter().enumerate();
            let columns =
                columns.map(|(at, it)| (it.name.clone(), is_null_extended(&analyzed.plan, at)));
            explanation.plan = explanation.plan.with_output(columns);
        }
        if options.verbose && explanation.plan.output.is_empty() {
            explanation.plan.output = results.iter().map(|it| it.name.clone()).collect();
        }
        let types = results.iter().map(|it| &it.sql_type);
        explanation.plan.set_width(types);
        let ctx = self.context_without_rows();
        explanation.plan.name_leaves(&params[..own], &ctx);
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

    /// EXPLAIN ANALYZE of the plan that a query shares with others of its shape, if the query alone would run with that.
    /// `text` is normalised, and the query begins at `from`.
    pub(super) fn explain_of_kept(&mut self, text: &str, from: usize) -> Option<Arc<Prepared>> {
        let query = self.kept_plan(&text[from..])?;
        if !query.is_small.load(Relaxed)
            || counted_query(&query).is_none()
            || !self.is_current(&query)
        {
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
                options.analyze && !options.generic && matches!(**statement, Statement::Query(_))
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

    async fn planned(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        options: ExplainOptions,
    ) -> Result<Explanation> {
        self.ensure_active();
        self.begin_in(ReadScope::Spans(prepared.spans())).await?;
        let (plan, executor) = match &prepared.plan {
            Plan::Query { analyzed, direct } => {
                self.query_plan(analyzed, direct.as_ref(), params, options)
                    .await?
            }
            Plan::Change(change) => match change.query() {
                Some(query) => {
                    let (input, executor) = self.query_plan(query, None, params, options).await?;
                    (
                        PlanNode {
                            inputs: vec![input],
                            ..change.explain()
                        },
                        executor,
                    )
                }
                None => {
                    let mut plan = change.explain();
                    if let Some(path) = change.path() {
                        let ctx = self.statement_context(false)?;
                        plan.inputs = vec![
                            path.cheapest(Wanted::default(), params, &ctx)
                                .await
                                .explain(),
                        ];
                    }
                    (plan, None)
                }
            },
            Plan::With(with) => {
                let mut plan = with.explain();
                for (place, locking) in with.direct_locks().into_iter().enumerate() {
                    let ctx = self.statement_context(false)?;
                    plan.inputs
                        .insert(place, locking.explain_for(params, &ctx).await?);
                }
                (plan, None)
            }
            Plan::Call(_) | Plan::Other => {
                return Err(Error::unsupported("EXPLAIN of this statement"));
            }
        };
        let facts = executor.map(|it| ("Executor", it)).into_iter().collect();
        Ok(Explanation {
            plan,
            facts,
            times: None,
        })
    }

    /// The plan, and its executor with the reason where there was a choice.
    async fn query_plan(
        &mut self,
        query: &AnalyzedQuery,
        direct: Option<&DirectQuery>,
        params: &[Datum],
        options: ExplainOptions,
    ) -> Result<(PlanNode, Option<String>)> {
        let ctx = Arc::new(self.statement_context(true)?);
        let runtime = &self.instance.runtime;
        let request = query.by_rows(params, &ctx, runtime);
        let choice = request.explain(false).await?;
        let why = choice.reason(options.costs);
        let estimated = choice.estimated();
        match (choice, direct) {
            (choice, Some(direct)) if direct.is_best() || matches!(choice, Choice::Refused(_)) => {
                Ok((
                    PlanNode {
                        estimated,
                        ..direct.explain_for(params, &ctx).await?
                    },
                    None,
                ))
            }
            (Choice::Rows { plan, .. }, _) => Ok((*plan, Some(format!("rows ({why})")))),
            _ => {
                let (text, inputs) = if params.len() < query.parameter_types.len() {
                    // DataFusion makes a physical plan only for values.
                    (query.plan.display_indent().to_string(), Vec::new())
                } else {
                    let (rest, inputs) = request.explain_subplans(false).await?;
                    let query = rest.as_ref().unwrap_or(query);
                    let state = runtime.query_state(&ctx, query, params, &Arc::default());
                    let plan = runtime.physical_plan(query, params, &state).await?;
                    let text = displayable(plan.as_ref())
                        .indent(options.verbose)
                        .to_string();
                    (text, inputs)
                };
                let notes = text.lines().map(str::to_string).collect();
                let plan = PlanNode {
                    estimated,
                    notes,
                    inputs,
                    ..PlanNode::new("DataFusion")
                };
                Ok((plan, Some(format!("DataFusion ({why})"))))
            }
        }
    }

    /// Runs a query on the row executor or DataFusion, which count for each node. `None`: it is not for them, and has not run.
    async fn measure_nodes(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        options: ExplainOptions,
        began_nanos: u64,
    ) -> Result<Option<Explanation>> {
        if counted_query(prepared).is_none() {
            return Ok(None);
        }
        self.ensure_active();
        self.choose_read_time_of(prepared);
        let (prepared, params) = self.begin_planned(Arc::clone(prepared), params).await?;
        let Some(query) = counted_query(&prepared) else {
            return Ok(None);
        };
        let ctx = self.statement_context(false)?;
        let runtime = &self.instance.runtime;
        let measured = async {
            let request = query.by_rows(&params, &ctx, runtime);
            let other = request.other_choice().await?;
            let planned_nanos = ctx.env.clock.monotonic_nanos();
            let has_other_way = other.is_none() || prepared.is_direct();
            let choice = match other {
                Some(choice) => choice,
                None => request.explain(true).await?,
            };
            let why = choice.reason(options.costs);
            let (plan, facts) = match choice {
                Choice::Rows {
                    plan, exchanges, ..
                } => {
                    let executor = ("Executor", format!("rows ({why})"));
                    (*plan, vec![executor, ("Exchanges", exchanges.to_string())])
                }
                // The direct executor runs it, or the row executor in stages.
                Choice::Refused(_) if has_other_way => return Ok(None),
                _ => {
                    let mut plan = PlanNode::new("DataFusion");
                    plan.estimated = choice.estimated();
                    Box::pin(runtime.measure(query, &params, &ctx, options.timing, &mut plan))
                        .await?;
                    (plan, vec![("Executor", format!("DataFusion ({why})"))])
                }
            };
            let times = Some(Times {
                planning_nanos: planned_nanos - began_nanos,
                execution_nanos: ctx.env.clock.monotonic_nanos() - planned_nanos,
            });
            Ok(Some(Explanation { plan, facts, times }))
        };
        let measured = measured.await;
        self.with_reads_noted(&ctx, measured)
    }

    /// Runs any statement, and counts for the top of its plan.
    async fn measure_whole(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        began_nanos: u64,
        explanation: &mut Explanation,
    ) -> Result<()> {
        let clock = Arc::clone(&self.instance.env.clock);
        let planned_nanos = clock.monotonic_nanos();
        let response = self.dispatch(prepared, params).await?;
        let mut rows = 0;
        match response {
            Response::Rows { set, .. } => rows = set.count().await? as u64,
            Response::Complete(tag) => explanation.facts.push(("Result", tag)),
            _ => {}
        }
        let nanos = clock.monotonic_nanos() - planned_nanos;
        explanation.plan.measured = Some(Measured {
            loops: 1,
            rows,
            nanos,
        });
        explanation.times = Some(Times {
            planning_nanos: planned_nanos - began_nanos,
            execution_nanos: nanos,
        });
        Ok(())
    }
}

/// The query, if its executor may be one that counts for each node.
fn counted_query(prepared: &Prepared) -> Option<&AnalyzedQuery> {
    let Plan::Query { analyzed, direct } = &prepared.plan else {
        return None;
    };
    let is_direct = direct.as_ref().is_some_and(DirectQuery::is_best);
    (!is_direct && !prepared.calls.needs_session && analyzed.locking.is_empty()).then_some(analyzed)
}

fn main_query(plan: &Plan) -> Option<&AnalyzedQuery> {
    match plan {
        Plan::Query { analyzed, .. } => Some(analyzed),
        Plan::With(parts) => parts.main_query(),
        _ => None,
    }
}
