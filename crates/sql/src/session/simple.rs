//! The simple protocol: a string of statements, run one after the other in one implicit
//! transaction unless they say BEGIN (manual, section 55.2.2.1).

use super::Session;
use super::prepared::{Prepared, same_columns};
use super::retry::Place;
use super::traces::Commented;
use crate::query::casts::is_read_by_the_clock;
use crate::query::object_names::follow_definitions;
use crate::response::Response;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use syntax::Statement;
use syntax::text::{Literal, Normalised, located, normalise, split_statements};
use types::trace::Parent;
use types::{Datum, Error, Result, SqlType};

/// A query string on its way. Parsed as a whole before anything runs.
pub struct SimpleQuery<'q> {
    text: &'q str,
    /// Of all its statements, once it is taken apart.
    parent: Option<Parent>,
    is_taken_apart: bool,
    steps: VecDeque<Step>,
    /// The plan of the text without its literals, if it is to hear how the statement has run.
    shape: Option<Arc<Prepared>>,
}

impl SimpleQuery<'_> {
    /// Whether all its statements have begun.
    pub fn is_done(&self) -> bool {
        self.is_taken_apart && self.steps.is_empty()
    }
}

/// Room that a session keeps for the text of its next statement.
const KEPT_TEXT_BYTES: usize = 4096;

/// The running statement as it was written, if its literals were lifted out. They were read for the types of one plan, and may have
/// lost what another type would keep. So a plan that turns out to be outdated gives way to that of this text.
#[derive(Default)]
pub(super) struct Lifted {
    /// The address of that plan, which lives as long as the statement runs.
    plan: Option<usize>,
    text: String,
}

impl Lifted {
    pub fn begin(&mut self, plan: &Arc<Prepared>, written: Option<&str>) {
        self.end();
        self.plan = written.map(|_| Arc::as_ptr(plan).addr());
        self.text.push_str(written.unwrap_or_default());
    }

    pub fn end(&mut self) {
        self.plan = None;
        self.text.clear();
        self.text.shrink_to(KEPT_TEXT_BYTES);
    }
}

enum Step {
    Ready(Arc<Prepared>, Vec<Datum>),
    /// Planned when its turn comes: earlier statements may make what it needs. It is parsed again then, since the trees of a
    /// long script would take a thousand times its text.
    Checked(Arc<str>),
}

impl Session {
    /// Begins a query string. Responses and errors come out of [`Session::next_simple`].
    pub fn simple<'q>(&self, sql: &'q str) -> SimpleQuery<'q> {
        SimpleQuery {
            text: sql,
            parent: None,
            is_taken_apart: false,
            steps: VecDeque::new(),
            shape: None,
        }
    }

    /// The next response, or `None` at the end. An error is the last.
    pub async fn next_simple(&mut self, query: &mut SimpleQuery<'_>) -> Option<Result<Response>> {
        let sql = query.text;
        if !std::mem::replace(&mut query.is_taken_apart, true) {
            // First, so that no cancel request is forgotten once the statement shows as active.
            self.end_limits();
            self.begin_limits();
            self.note_query(sql);
            let commented = Commented::of(sql);
            query.parent = commented.parent;
            self.begin_trace(query.parent);
            let mut limit = self.time_limit();
            let trace = self.tracing.last.clone();
            let steps = {
                let steps = pin!(self.simple_steps(sql, commented.bare, &mut query.shape));
                limit.run(trace.during(steps)).await
            };
            match steps {
                Ok(steps) if steps.is_empty() => {
                    self.end_limits();
                    return Some(Ok(Response::Empty));
                }
                Ok(steps) => query.steps = steps,
                Err(error) => {
                    self.fail();
                    return Some(Err(located(error, sql)));
                }
            }
        } else if !query.steps.is_empty() {
            self.begin_limits_in_script();
            self.begin_trace(query.parent);
        }
        let Some(step) = query.steps.pop_front() else {
            // Still open only if rows, or the data of COPY, have passed between two calls.
            return self.end_unwatched().await.err().map(Err);
        };
        let is_alike = |shape: &Arc<Prepared>| matches!(&step, Step::Ready(own, _) if same_columns(own.columns.as_deref(), shape.columns.as_deref()));
        let shape = query.shape.take().filter(is_alike);
        self.shared.used_batches.store(false, Relaxed);
        let result = self.run_step(step, sql, query.steps.is_empty()).await;
        if let (Some(shape), Ok(_)) = (shape, &result) {
            shape
                .is_small
                .store(!self.shared.used_batches.load(Relaxed), Relaxed);
        }
        if result.is_err() {
            query.steps.clear();
        }
        Some(result)
    }

    /// For tests: runs nothing, but lets a statement use the plan without its literals, as if another of its shape had run.
    pub async fn assume_shape_has_run(&mut self, sql: &str) {
        self.refresh_settings();
        let (mut shape, bare) = (None, Commented::of(sql).bare);
        if self.cached_step(sql, bare, &mut shape).await.is_ok()
            && let Some(shape) = shape
            && let Ok(own) = self.plan_text(sql.into()).await
        {
            let is_alike = same_columns(own.columns.as_deref(), shape.columns.as_deref());
            shape.is_small.store(is_alike, Relaxed);
        }
    }

    async fn run_step(&mut self, step: Step, sql: &str, last: bool) -> Result<Response> {
        let in_script = matches!(step, Step::Checked(_));
        let (prepared, params) = match step {
            Step::Ready(prepared, params) => (prepared, params),
            Step::Checked(text) => {
                self.came_micros = Some(self.instance.env.clock.wall_micros());
                let mut limit = self.time_limit();
                self.trace_text(&text);
                let trace = self.tracing.last.clone();
                let plan = self.plan_text(text);
                let plan = limit.run(trace.during(Box::pin(plan))).await;
                match plan {
                    Ok(prepared) => (Arc::new(prepared), Vec::new()),
                    Err(error) => {
                        self.fail_trace(error.state, None);
                        self.fail();
                        return Err(error);
                    }
                }
            }
        };
        if prepared.values_needed() > 0 && params.is_empty() {
            self.fail();
            return Err(Error::new(
                types::SqlState::UNDEFINED_PARAMETER,
                "there is no parameter $1",
            ));
        }
        let place = Place {
            in_script,
            last,
            described: false,
        };
        let written = (!params.is_empty()).then_some(sql);
        self.execute_prepared(prepared, &params, written, place)
            .await
    }

    /// `bare`: without the comments around it.
    async fn simple_steps(
        &mut self,
        sql: &str,
        bare: &str,
        shape: &mut Option<Arc<Prepared>>,
    ) -> Result<VecDeque<Step>> {
        self.refresh_settings();
        let escaped = self
            .kept
            .backslash_escapes
            .then(|| syntax::lexer::with_escape_strings(sql))
            .transpose()?;
        let sql = escaped.as_deref().unwrap_or(sql);
        let bare = escaped.as_deref().map_or(bare, |it| Commented::of(it).bare);
        if let Some(step) = self.cached_step(sql, bare, shape).await? {
            return Ok(VecDeque::from([step]));
        }
        if let Some(shape) = shape.as_deref() {
            // Planning is most of what a refused statement would cost.
            if !self.passes_gate(shape) {
                Box::pin(self.admit(shape)).await?;
            }
            self.admission.is_ahead = true;
        }
        Box::pin(self.planned_steps(sql)).await
    }

    async fn planned_steps(&mut self, sql: &str) -> Result<VecDeque<Step>> {
        // The text may have been read in vain because the statement is to end.
        crate::cancel::check()?;
        let ranges = split_statements(sql)?;
        let single = ranges.len() == 1;
        let mut steps = VecDeque::with_capacity(ranges.len());
        for range in ranges {
            let text = &sql[range];
            if single {
                let prepared = self.plan_cached(text).await?;
                steps.push_back(Step::Ready(prepared, Vec::new()));
            } else {
                self.parse_counted(text)?;
                steps.push_back(Step::Checked(text.into()));
            }
        }
        Ok(steps)
    }

    async fn plan_text(&mut self, text: Arc<str>) -> Result<Prepared> {
        let (statement, memory) = self.parse_counted(&text)?;
        // Planning would miss what the failed block has made, and hide the cause.
        self.refuse_in_failed_block(&statement)?;
        let mut prepared = self.plan_newest(text, statement, Vec::new()).await?;
        prepared.memory = memory;
        Ok(prepared)
    }

    /// Whether the parameters of this plan are the literals of the client's running statement.
    pub(super) fn is_lifted(&self, plan: &Arc<Prepared>) -> bool {
        self.lifted.plan == Some(Arc::as_ptr(plan).addr()) && !self.in_routine()
    }

    /// Plans that statement with its literals.
    pub(super) async fn plan_as_written(&mut self) -> Result<Arc<Prepared>> {
        let mut sql = self.lifted.text.clone();
        if self.kept.backslash_escapes {
            sql = syntax::lexer::with_escape_strings(&sql)?;
        }
        let range = split_statements(&sql)?.into_iter().next();
        let text = &sql[range.unwrap_or_default()];
        self.plan_text(text.into()).await.map(Arc::new)
    }

    /// Plans a statement without parameters, and keeps the plan.
    async fn plan_cached(&mut self, text: &str) -> Result<Arc<Prepared>> {
        let prepared = Arc::new(self.plan_text(text.into()).await?);
        if !prepared.has_inner_parameters() {
            self.keep_plan(text, &prepared);
        }
        Ok(prepared)
    }

    /// A step from the plan cache: by the text with its literals lifted out, or by the text itself without the comments around it.
    async fn cached_step(
        &mut self,
        sql: &str,
        exact: &str,
        shape: &mut Option<Arc<Prepared>>,
    ) -> Result<Option<Step>> {
        if exact.is_empty() {
            return Ok(None);
        }
        if let Some(plan) = self.kept_plan(exact) {
            let plan = self.cached(exact, plan).await?;
            return Ok(Some(Step::Ready(plan, Vec::new())));
        }
        let Some(normalised) = normalise(sql)? else {
            return Ok(None);
        };
        if normalised.literals.is_empty() {
            return Ok(None);
        }
        let plan = if let Some((in_text, in_key)) = normalised.explained_from {
            // The query has a plan for these very literals.
            if self
                .kept_plan(Commented::of(&sql[in_text..]).bare)
                .is_some()
            {
                return Ok(None);
            }
            self.explain_of_kept(&normalised.key, in_key)
        } else {
            let kept = self.kept_plan(&normalised.key);
            match kept.filter(|it| self.is_current(it)) {
                None => self.plan_normalised(&normalised)?,
                kept => kept,
            }
        };
        let Some(plan) = plan else {
            return Ok(None);
        };
        if !plan.is_direct() && plan.explained.is_none() {
            *shape = Some(Arc::clone(&plan)).filter(|it| super::run::is_planned(&it.statement));
            if !plan.is_small.load(Relaxed) {
                return Ok(None);
            }
        }
        if plan.parameter_types.iter().any(follow_definitions) {
            // Another gateway may have given a name to another object.
            Box::pin(self.see_definitions_for_query()).await?;
        }
        match self.bind_literals(&plan, normalised.literals) {
            Ok(params) => Ok(Some(Step::Ready(plan, params))),
            // The literal is at fault, or its place: planning the text itself words the error.
            Err(_) => Ok(None),
        }
    }

    /// A plan from the cache, made anew there if the catalog has changed under it.
    pub(super) async fn cached(
        &mut self,
        text: &str,
        plan: Arc<Prepared>,
    ) -> Result<Arc<Prepared>> {
        if self.is_current(&plan) {
            return Ok(plan);
        }
        let plan = self.current(plan).await?;
        self.keep_plan(text, &plan);
        Ok(plan)
    }

    /// Plans normalised text. Kept also when it is not direct, so that the next of its kind knows.
    fn plan_normalised(&mut self, normalised: &Normalised) -> Result<Option<Arc<Prepared>>> {
        let Ok(statement) = Statement::parse(&normalised.key) else {
            return Ok(None);
        };
        let declared = normalised.literals.iter().map(declared_type).collect();
        let prepared = self.plan(normalised.key.as_str().into(), statement, declared);
        let Some(prepared) = prepared.ok().filter(|it| !it.calls.needs_values) else {
            return Ok(None);
        };
        let prepared = Arc::new(prepared);
        self.keep_plan(&normalised.key, &prepared);
        Ok(Some(prepared))
    }

    fn bind_literals(&self, plan: &Prepared, literals: Vec<Literal>) -> Result<Vec<Datum>> {
        if plan.parameter_types.len() != literals.len() {
            return Err(Error::internal("literals and parameters do not pair"));
        }
        let mut params = Vec::with_capacity(literals.len());
        for (literal, sql_type) in literals.into_iter().zip(&plan.parameter_types) {
            params.push(match literal {
                Literal::Number(value, own) if own == *sql_type => value,
                Literal::Number(..) => {
                    return Err(Error::internal("a number's type was not kept"));
                }
                Literal::Text(text) if *sql_type == SqlType::Text => Datum::Text(text.into()),
                // The time of its transaction is not known yet.
                Literal::Text(text)
                    if is_read_by_the_clock(&text, sql_type, self.format_context()) =>
                {
                    return Err(Error::internal("a literal is read when its statement runs"));
                }
                Literal::Text(text) => self.read_text(&text, sql_type)?,
            });
        }
        Ok(params)
    }
}

fn declared_type(literal: &Literal) -> Option<SqlType> {
    match literal {
        Literal::Number(_, sql_type) => Some(sql_type.clone()),
        // Not undeclared, as a parameter can be: a literal may stay of unknown type.
        Literal::Text(_) => Some(SqlType::Unknown),
    }
}
