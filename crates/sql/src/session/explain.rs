//! EXPLAIN: which executor would run a statement, and with which plan.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::utility::{rows, text_column, text_columns};
use crate::direct::DirectQuery;
use crate::direct::rivals::Wanted;
use crate::explain::{Explanation, Measured, PlanNode};
use crate::query::{AnalyzedQuery, is_null_extended};
use crate::response::{Response, ResultColumn, RowsTag};
use crate::rows::Choice;
use datafusion::physical_plan::displayable;
use std::sync::Arc;
use syntax::{ExplainFormat, ExplainOptions, Statement};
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
        options: ExplainOptions,
        statement: &Statement,
        declared: Vec<Option<SqlType>>,
        params: &[Datum],
    ) -> Result<Response> {
        let (prepared, mut params) = match statement {
            Statement::Execute { name, arguments } => self.with_arguments(name, arguments).await?,
            other => {
                let inner = other.explained().expect("it is no EXECUTE");
                (
                    Arc::new(self.plan("".into(), inner, declared.clone())?),
                    params.to_vec(),
                )
            }
        };
        match options.generic && !matches!(statement, Statement::Execute { .. }) {
            true => params.clear(),
            false => params.resize(
                params.len().max(prepared.parameter_types.len()),
                Datum::Null,
            ),
        }
        let mut explanation = Box::pin(self.planned(&prepared, &params, options)).await?;
        let own = prepared.parameter_types.len().min(params.len());
        let results = prepared.columns.clone().unwrap_or_default();
        if options.analyze {
            let whole = match statement {
                Statement::CreateTableAs { .. } => {
                    Arc::new(self.plan("".into(), statement.clone(), declared)?)
                }
                _ => prepared,
            };
            Box::pin(self.measure(whole, &params, options, &mut explanation)).await?;
        } else if let (Some(analyzed), true, ExplainFormat::Json) =
            (main_query(&prepared.plan), options.verbose, options.format)
        {
            let columns = analyzed.columns.iter().enumerate();
            let columns =
                columns.map(|(at, it)| (it.name.clone(), is_null_extended(&analyzed.plan, at)));
            explanation.plan = explanation.plan.with_output(columns);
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

    async fn planned(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        options: ExplainOptions,
    ) -> Result<Explanation> {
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
                        self.ensure_active();
                        self.begin_statement().await?;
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
                    self.ensure_active();
                    self.begin_statement().await?;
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
            nanos: None,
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
        self.ensure_active();
        self.begin_statement().await?;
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

    /// Runs the statement. The row executor and DataFusion count for each node of a query, the others for the whole.
    async fn measure(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        options: ExplainOptions,
        explanation: &mut Explanation,
    ) -> Result<()> {
        let clock = Arc::clone(&self.instance.env.clock);
        let started = clock.monotonic_nanos();
        if let Plan::Query { analyzed, direct } = &prepared.plan
            && !prepared.calls.needs_session
            && !direct.as_ref().is_some_and(DirectQuery::is_best)
        {
            let ctx = self.statement_context(false)?;
            let choice = analyzed
                .by_rows(params, &ctx, &self.instance.runtime)
                .explain(true)
                .await?;
            self.note_reads(&ctx)?;
            let why = choice.reason(options.costs);
            match choice {
                Choice::Rows {
                    plan, exchanges, ..
                } => {
                    let facts = vec![
                        ("Executor", format!("rows ({why})")),
                        ("Exchanges", exchanges.to_string()),
                    ];
                    *explanation = Explanation {
                        plan: *plan,
                        facts,
                        nanos: Some(clock.monotonic_nanos() - started),
                    };
                    return Ok(());
                }
                Choice::GivenUp => explanation
                    .facts
                    .push(("Then", format!("DataFusion ({why})"))),
                Choice::Costly { .. } | Choice::Refused(_) => {}
            }
            if explanation.plan.kind == "DataFusion" && analyzed.locking.is_empty() {
                let (runtime, plan) = (&self.instance.runtime, &mut explanation.plan);
                Box::pin(runtime.measure(analyzed, params, &ctx, options.timing, plan)).await?;
                explanation.nanos = Some(clock.monotonic_nanos() - started);
                return self.note_reads(&ctx);
            }
        }
        let response = self.dispatch(prepared, params).await?;
        let mut rows = 0;
        match response {
            Response::Rows { set, .. } => rows = set.count().await? as u64,
            Response::Complete(tag) => explanation.facts.push(("Result", tag)),
            _ => {}
        }
        let nanos = clock.monotonic_nanos() - started;
        explanation.plan.measured = Some(Measured {
            loops: 1,
            rows,
            nanos,
        });
        explanation.nanos = Some(nanos);
        Ok(())
    }
}

fn main_query(plan: &Plan) -> Option<&AnalyzedQuery> {
    match plan {
        Plan::Query { analyzed, .. } => Some(analyzed),
        Plan::With(parts) => parts.main_query(),
        _ => None,
    }
}
