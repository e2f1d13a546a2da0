//! One call of a routine: its variables, and what it has changed in its session.

use super::statements::Plans;
use crate::access::{Actor, Privileges};
use crate::catalog::Relation;
use crate::catalog::routines::Language;
use crate::context::StatementContext;
use crate::query::KeptRows;
use crate::query::domains::DomainRules;
use crate::routines::{Callee, Firing, Variables, program};
use crate::session::Session;
use crate::session::acting::Acting;
use crate::session::settings::Overridden;
use futures::future::BoxFuture;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use syntax::procedural::Program;
use types::{Array, Datum, Error, Result, SqlState, SqlType};

/// Calls within each other. Each takes some ten kilobytes.
const MAX_DEPTH: usize = 1000;
/// Stack that a routine may need before it calls the next one, and how much is added when less is left, in bytes.
const STACK_NEEDED_BYTES: usize = 1 << 20;
const STACK_ADDED_BYTES: usize = 8 << 20;
/// Sets of types for which one polymorphic routine is kept compiled.
const MAX_VARIANTS: usize = 16;

/// A body with the types of one kind of call.
pub(super) struct Compiled {
    pub callee: Arc<Callee>,
    pub program: Program,
    /// Of all variables.
    pub types: Vec<SqlType>,
    /// The variables that were declared with a domain.
    pub domains: Vec<(usize, DomainRules)>,
    /// For each fragment, its plans.
    pub plans: Vec<Plans>,
    signature: String,
}

/// A step's line and name.
pub(super) type Place = (u32, &'static str);

pub(super) struct Frame<'s> {
    pub session: &'s mut Session,
    pub code: &'s Compiled,
    /// For expressions that read no rows.
    pub ctx: StatementContext,
    pub values: Vec<Datum>,
    /// Transition tables.
    pub tables: Vec<(String, Datum)>,
    pub place: Place,
    /// What RETURN NEXT and RETURN QUERY have given.
    pub set: Vec<Datum>,
    pub memory: KeptRows,
    pub row_count: u64,
    /// The error whose handler runs, and where it was raised.
    pub caught: Option<(Error, Place)>,
    pub may_commit: bool,
}

/// What the session had before a call.
struct Entered<'s> {
    session: &'s mut Session,
    depth: usize,
    variables: Option<Arc<Variables>>,
    savepoints: usize,
    settings: Option<Overridden>,
    definer: Option<Acting>,
    is_trigger: bool,
}

impl Frame<'_> {
    /// Runs a routine. A set comes as an array.
    pub fn call(
        session: &mut Session,
        callee: Arc<Callee>,
        arguments: Vec<Datum>,
        firing: Option<Firing>,
        may_commit: bool,
    ) -> Deep<'_, Result<Datum>> {
        Deep::new(async move {
            if callee.routine.language == Language::Internal {
                let value = if crate::sagas::routines::has(&callee.routine) {
                    Box::pin(session.saga_call(&callee, &arguments)).await?
                } else if crate::replicated::routines::has(&callee.routine) {
                    Box::pin(session.replication_call(&callee, &arguments)).await?
                } else {
                    Box::pin(session.large_object_call(&callee.routine.name, &arguments)).await?
                };
                let is_void = callee.returns == types::SqlType::Void;
                return Ok(if is_void { Datum::void() } else { value });
            }
            let entered = Entered::new(session, &callee, firing.is_some())?;
            let session = &mut *entered.session;
            let code = session.compiled(&callee, firing.as_ref().map_or(0, |it| it.trigger.oid))?;
            session.routines.stack.push((Arc::clone(&code), (0, "")));
            let ctx = session.context_without_rows();
            let mut frame = Frame {
                session,
                code: &code,
                values: vec![Datum::Null; code.types.len()],
                tables: Vec::new(),
                place: (0, ""),
                set: Vec::new(),
                memory: ctx.large_values.kept_rows(),
                ctx,
                row_count: 0,
                caught: None,
                may_commit: may_commit
                    && entered.settings.is_none()
                    && entered.definer.is_none()
                    && callee.routine.language == Language::Plpgsql,
            };
            frame.set_found(false);
            match firing {
                Some(firing) => frame.take_firing(arguments, firing),
                None => frame.take_arguments(arguments),
            }
            frame.ctx.pace().await?;
            if crate::functions::extensions::tablefunc::has(&callee.routine) {
                let flow = Box::pin(frame.crosstab()).await?;
                return frame.result(flow);
            }
            let flow = frame.steps(&code.program.steps).await;
            flow.and_then(|flow| frame.result(flow))
                .map_err(|error| error.context(code.describe(frame.place)))
        })
    }

    pub fn set_found(&mut self, found: bool) {
        self.values[self.code.callee.types.len()] = Datum::Bool(found);
    }

    fn take_arguments(&mut self, arguments: Vec<Datum>) {
        let routine = &self.code.callee.routine;
        let places = (0..).filter(|at| {
            routine.language != Language::Plpgsql || routine.parameters[*at].mode.is_input()
        });
        for (argument, at) in arguments.into_iter().zip(places) {
            self.values[at] = argument;
        }
    }

    fn take_firing(&mut self, rows: Vec<Datum>, firing: Firing) {
        let (trigger, catalog) = (&firing.trigger, &self.ctx.catalog);
        let text = |text: &str| Datum::Text(text.into());
        let relation = || match catalog.relation(firing.relation)? {
            Relation::Table(it) => Some((it.schema, text(&it.name))),
            Relation::View(it) => Some((it.schema, text(&it.name))),
            _ => None,
        };
        let mut rows = rows.into_iter();
        let given = self
            .code
            .program
            .variables
            .iter()
            .take_while(|it| it.declared == syntax::procedural::Declared::Given);
        for (variable, value) in given.zip(&mut self.values).skip(1) {
            *value = match variable.name.as_str() {
                "new" | "old" => rows.next().unwrap_or(Datum::Null),
                name if crate::routines::XMIN_VARIABLES.contains(&name) => {
                    rows.next().unwrap_or(Datum::Null)
                }
                _ if !variable.is_read => continue,
                "tg_name" => text(&trigger.name),
                "tg_when" => text(trigger.timing.name()),
                "tg_level" => text(if trigger.for_each_row {
                    "ROW"
                } else {
                    "STATEMENT"
                }),
                "tg_op" => text(firing.event.name()),
                "tg_relid" => Datum::Oid(firing.relation),
                "tg_relname" | "tg_table_name" => relation().map_or(Datum::Null, |(_, name)| name),
                "tg_table_schema" => relation()
                    .and_then(|(oid, _)| catalog.schema(oid))
                    .map_or(Datum::Null, |it| text(&it.name)),
                "tg_nargs" => Datum::Int4(trigger.arguments.len() as i32),
                _ if trigger.arguments.is_empty() => Datum::Null,
                _ => {
                    let mut all = Array::from_elements(
                        SqlType::Text,
                        trigger.arguments.iter().map(|it| text(it)).collect(),
                    );
                    all.dims[0].lower_bound = 0;
                    Datum::Array(Arc::new(all))
                }
            };
        }
        self.tables = firing.tables;
    }
}

impl Compiled {
    /// A line of an error's context.
    pub fn describe(&self, (line, step): Place) -> String {
        let routine = &self.callee.routine;
        match (routine.language, line) {
            (Language::Plpgsql, 0) => format!("PL/pgSQL function {}", self.signature),
            (Language::Plpgsql, _) => {
                format!("PL/pgSQL function {} line {line} at {step}", self.signature)
            }
            _ => format!("SQL function \"{}\" statement {line}", routine.name),
        }
    }
}

impl Session {
    fn compiled(&mut self, callee: &Arc<Callee>, trigger: u32) -> Result<Arc<Compiled>> {
        if !self
            .routines
            .catalog
            .as_ref()
            .is_some_and(|it| self.sees_catalog(it))
        {
            self.routines.compiled.clear();
            self.routines.catalog = Some(self.catalog());
        }
        let (routine, key) = (&callee.routine, (callee.routine.oid, trigger));
        let fits = |it: &&Arc<Compiled>| {
            Arc::ptr_eq(&it.callee.routine, routine)
                && it.callee.types == callee.types
                && it.callee.returns == callee.returns
        };
        if let Some(known) = self
            .routines
            .compiled
            .get(&key)
            .and_then(|all| all.iter().find(fits))
        {
            return Ok(Arc::clone(known));
        }
        let (catalog, path) = (self.catalog(), &self.expr_settings.search_path);
        if routine.language == Language::Plpgsql && routine.aggregate.is_none() {
            catalog.require_plpgsql(self.database_oid)?;
        }
        let program = program(routine)?;
        let types = callee.variable_types(&program, &catalog, self.database_oid, path)?;
        let mut domains = Vec::new();
        for (id, (variable, sql_type)) in program.variables.iter().zip(&types).enumerate() {
            let domain = catalog.declared_domain(self.database_oid, path, &variable.declared);
            if domain.is_some() {
                let rules = self
                    .analyser()
                    .planner(&catalog)
                    .domain_rules(sql_type, domain)?;
                domains.extend(rules.map(|rules| (id, rules)));
            }
        }
        let is_anonymous = routine.oid == 0;
        let compiled = Arc::new(Compiled {
            callee: Arc::clone(callee),
            types,
            domains,
            plans: program.fragments.iter().map(|_| Plans::default()).collect(),
            program,
            signature: if is_anonymous {
                routine.name.clone()
            } else {
                catalog.routine_signature(path, routine)
            },
        });
        if !is_anonymous {
            let variants = self.routines.compiled.entry(key).or_default();
            variants.truncate(MAX_VARIANTS - 1);
            variants.insert(0, Arc::clone(&compiled));
        }
        Ok(compiled)
    }
}

impl<'s> Entered<'s> {
    fn new(session: &'s mut Session, callee: &Callee, is_trigger: bool) -> Result<Self> {
        let depth = session.routines.stack.len();
        if depth >= MAX_DEPTH {
            return Err(Error::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            )
            .hint(format!(
                "Functions and triggers may call each other {MAX_DEPTH} levels deep."
            )));
        }
        let savepoints = session.active_mut()?.savepoint_count();
        let routine = &callee.routine;
        if callee.may_be_denied {
            let catalog = session.catalog();
            session
                .expr_settings
                .authority
                .rights(&catalog)
                .require(routine.object(), Privileges::EXECUTE)?;
        }
        let own = &routine.settings;
        let settings = (!own.is_empty())
            .then(|| {
                let catalog = session.catalog();
                session
                    .shared
                    .with_settings(|it| it.override_with(&catalog, own))
            })
            .transpose()?;
        let definer = routine
            .security_definer
            .then(|| session.act_as(Actor::Role(routine.owner)));
        session.refresh_settings();
        session.is_alone = false;
        session
            .shared
            .trigger_depth
            .fetch_add(is_trigger.into(), Ordering::Relaxed);
        let variables = session.routines.variables.take();
        Ok(Entered {
            session,
            depth,
            variables,
            savepoints,
            settings,
            definer,
            is_trigger,
        })
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        let session = &mut *self.session;
        session.routines.stack.truncate(self.depth);
        session.routines.variables = self.variables.take();
        session
            .shared
            .trigger_depth
            .fetch_sub(self.is_trigger.into(), Ordering::Relaxed);
        if let Some(active) = &mut session.active {
            active.forget_savepoints_from(self.savepoints);
        }
        if let Some(before) = self.settings.take() {
            session.shared.with_settings(|it| it.restore(before));
        }
        self.definer = None;
        session.refresh_settings();
    }
}

/// A future that may contain others of its kind. It is polled and dropped on a stack that grows as needed.
pub(super) struct Deep<'a, T>(Option<BoxFuture<'a, T>>);

impl<'a, T> Deep<'a, T> {
    pub fn new(work: impl Future<Output = T> + Send + 'a) -> Self {
        Deep(Some(Box::pin(work)))
    }
}

impl<T> Future for Deep<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let work = self.0.as_mut().expect("it is taken only to be dropped");
        stacker::maybe_grow(STACK_NEEDED_BYTES, STACK_ADDED_BYTES, || {
            work.as_mut().poll(cx)
        })
    }
}

impl<T> Drop for Deep<'_, T> {
    fn drop(&mut self) {
        stacker::maybe_grow(STACK_NEEDED_BYTES, STACK_ADDED_BYTES, || self.0 = None);
    }
}
