//! EXPLAIN.

use super::Session;
use super::prepared::{Plan, Prepared};
use super::utility::{rows, text_columns};
use crate::direct::DirectQuery;
use crate::query::AnalyzedQuery;
use crate::response::{Response, ResultColumn, RowsTag};
use datafusion::physical_plan::displayable;
use std::sync::Arc;
use syntax::Statement;
use types::{Datum, Error, Result, SqlType};

impl Session {
    pub(super) async fn run_explain(
        &mut self,
        analyze: bool,
        verbose: bool,
        json: bool,
        statement: &Statement,
        declared: Vec<Option<SqlType>>,
        params: &[Datum],
    ) -> Result<Response> {
        let inner = match (statement.explained(), statement) {
            (Some(inner), _) => inner,
            (None, Statement::Execute { name, .. }) => self.statement(name)?.statement.clone(),
            (None, other) => other.clone(),
        };
        let prepared = Arc::new(self.plan("".into(), inner, declared)?);
        let mut params = params.to_vec();
        params.resize(
            params.len().max(prepared.parameter_types.len()),
            Datum::Null,
        );
        let mut lines = Box::pin(self.explain_lines(&prepared, &params, verbose)).await?;
        if analyze {
            let started = self.instance.env.clock.monotonic_nanos();
            lines = Box::pin(self.measured_lines(prepared, &params, lines)).await?;
            let nanos = self.instance.env.clock.monotonic_nanos() - started;
            lines.push(format!("Execution Time: {:.3} ms", nanos as f64 / 1e6));
        }
        let tag = RowsTag::Fixed("EXPLAIN");
        if json {
            let plan =
                serde_json::json!([{ "Plan": { "Node Type": lines.first(), "Lines": lines } }]);
            let text = serde_json::to_string_pretty(&plan)
                .map_err(|error| Error::internal(format!("plan as JSON: {error}")))?;
            let column = ResultColumn {
                sql_type: SqlType::Json,
                ..super::utility::text_column("QUERY PLAN")
            };
            return Ok(rows(
                Arc::new([column]),
                vec![vec![Datum::Json(text.into())]],
                tag,
            ));
        }
        let lines = lines
            .into_iter()
            .map(|line| vec![Datum::Text(line.into())])
            .collect();
        Ok(rows(text_columns(&["QUERY PLAN"]), lines, tag))
    }

    /// Runs the statement, and says how many rows it gave.
    async fn run_for_explain(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
    ) -> Result<String> {
        let response = match &prepared.plan {
            Plan::Query { .. } => self.run_query(prepared, params).await?,
            Plan::Change(_) | Plan::With(_) => self.run_change(prepared, params).await?,
            Plan::Call(_) | Plan::Other => {
                return Err(Error::unsupported("EXPLAIN ANALYZE of this statement"));
            }
        };
        Ok(match response {
            Response::Rows { set, .. } => format!("Rows: {}", set.count().await?),
            Response::Complete(tag) => format!("Result: {tag}"),
            _ => String::new(),
        })
    }

    /// Runs the statement. The row executor counts for each node; `planned` is shown of the others.
    async fn measured_lines(
        &mut self,
        prepared: Arc<Prepared>,
        params: &[Datum],
        mut planned: Vec<String>,
    ) -> Result<Vec<String>> {
        if let Plan::Query { analyzed, direct } = &prepared.plan
            && !prepared.calls.needs_session
            && !direct.as_ref().is_some_and(DirectQuery::is_best)
        {
            let ctx = self.statement_context(false)?;
            let (lines, why) = analyzed
                .explain_rows(params, &ctx, &self.instance.runtime, true)
                .await?;
            self.note_reads(&ctx)?;
            if !lines.is_empty() {
                return Ok(with_executor(lines, "rows", &why));
            }
            if planned
                .last()
                .is_some_and(|line| line.starts_with("Executor: rows"))
            {
                planned = with_executor(planned, "then DataFusion", &why);
            }
        }
        planned.push(Box::pin(self.run_for_explain(prepared, params)).await?);
        Ok(planned)
    }

    async fn explain_lines(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        verbose: bool,
    ) -> Result<Vec<String>> {
        match &prepared.plan {
            Plan::Query {
                direct: Some(direct),
                ..
            } if direct.is_best() => Ok(direct.explain()),
            Plan::Query { analyzed, .. } => self.query_lines(analyzed, params, verbose).await,
            Plan::Change(plan) => {
                let mut lines = plan.explain();
                if let Some(query) = plan.query() {
                    lines.extend(
                        self.query_lines(query, params, verbose)
                            .await?
                            .iter()
                            .map(|line| format!("        {line}")),
                    );
                }
                Ok(lines)
            }
            Plan::With(plan) => Ok(plan.explain()),
            Plan::Call(_) | Plan::Other => Err(Error::unsupported("EXPLAIN of this statement")),
        }
    }

    async fn query_lines(
        &mut self,
        query: &AnalyzedQuery,
        params: &[Datum],
        verbose: bool,
    ) -> Result<Vec<String>> {
        self.ensure_active();
        self.begin_statement().await?;
        let ctx = Arc::new(self.statement_context(true)?);
        let runtime = &self.instance.runtime;
        let (lines, why) = query.explain_rows(params, &ctx, runtime, false).await?;
        if !lines.is_empty() {
            return Ok(with_executor(lines, "rows", &why));
        }
        let plan = runtime
            .physical_plan(
                query,
                params,
                &runtime.query_state(&ctx, query, params, &Arc::default()),
            )
            .await?;
        let text = displayable(plan.as_ref()).indent(verbose).to_string();
        Ok(with_executor(
            text.lines().map(str::to_string).collect(),
            "DataFusion",
            &why,
        ))
    }
}

fn with_executor(mut lines: Vec<String>, executor: &str, why: &str) -> Vec<String> {
    lines.push(format!("Executor: {executor} ({why})"));
    lines
}
