//! One call of a routine in its session, and what it has changed there.

use super::code::Instruction;
use super::machine::Machine;
use super::row_types::Copies;
use super::statements::Plans;
use crate::access::{Actor, Privileges};
use crate::catalog::descriptor::Table;
use crate::catalog::editions::Edition;
use crate::catalog::routines::Language;
use crate::query::domains::DomainRules;
use crate::routines::{Callee, Firing, Variables};
use crate::session::Session;
use crate::session::acting::Acting;
use crate::session::settings::Overridden;
use futures::future::BoxFuture;
use std::borrow::Cow;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use syntax::procedural::Program;
use types::routine::RoutineKind;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Calls within each other. Each takes some ten kilobytes.
const MAX_DEPTH: usize = 1000;
/// Stack that a routine may need before it calls the next one, and how much is added when less is left, in bytes. Its statements may
/// be as deep as a client's, which have a worker's whole stack: a copy of the highest syntax tree takes 1 MiB, and 5 without optimisation.
const STACK_NEEDED_BYTES: usize = 6 << 20;
const STACK_ADDED_BYTES: usize = 16 << 20;
/// Sets of types for which one polymorphic routine is kept compiled.
const MAX_VARIANTS: usize = 16;
/// Fuel of a call up to its first pause. Until then it may be on a thread that answers others.
const FIRST_FUEL: i32 = 4096;

/// A body with the types of one kind of call.
pub(super) struct Compiled {
    pub callee: Arc<Callee>,
    /// Without its steps, which have become the instructions.
    pub program: Arc<Program>,
    pub instructions: Arc<[Instruction]>,
    /// Of all variables.
    pub types: Vec<SqlType>,
    /// The variables that were declared with a domain.
    pub domains: Arc<[(usize, DomainRules)]>,
    /// For each fragment, its plans.
    pub plans: Vec<Plans>,
    signature: String,
    /// That of the catalog when it was compiled.
    pub edition: Edition,
    /// Of a trigger: its table in that edition.
    table: Option<Arc<Table>>,
}

/// A step's line and name.
pub(super) type Place = (u32, &'static str);

pub(super) struct Frame<'s> {
    pub session: &'s mut Session,
    pub machine: Machine<'s>,
    /// Transition tables.
    pub tables: Vec<(String, Datum)>,
    pub row_count: u64,
    /// The error whose handler runs, and where it was raised.
    pub caught: Option<(Error, Place)>,
    pub may_commit: bool,
    /// The edition of the catalog whose row types the variables have.
    pub types_edition: Edition,
    /// Where the next copy of the code goes.
    pub copies: &'s Copies,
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
                let value = if callee.routine.is_member() {
                    Box::pin(session.member_call(&callee, &arguments)).await?
                } else if crate::sagas::routines::has(&callee.routine) {
                    Box::pin(session.saga_call(&callee, &arguments)).await?
                } else if crate::replicated::routines::has(&callee.routine) {
                    Box::pin(session.replication_call(&callee, &arguments)).await?
                } else if crate::files::has(&callee.routine) {
                    Box::pin(session.file_call(&callee, &arguments)).await?
                } else if crate::ddl::events::ROUTINES
                    .iter()
                    .any(|it| it.oid == callee.routine.oid)
                {
                    session.event_call(&callee)?
                } else {
                    Box::pin(session.large_object_call(&callee.routine.name, &arguments)).await?
                };
                let is_void = callee.returns == types::SqlType::Void;
                return Ok(if is_void { Datum::void() } else { value });
            }
            let entered = Entered::new(session, &callee, firing.is_some())?;
            let session = &mut *entered.session;
            let code = session.compiled(&callee, firing.as_ref())?;
            session.routines.stack.push((Arc::clone(&code), (0, "")));
            if let Some(firing) = firing.as_ref().filter(|it| !it.series.is_empty()) {
                let done = Box::pin(session.run_series(&code, firing)).await?;
                return Ok(Datum::Int4(done as i32));
            }
            let is_plain = entered.settings.is_none()
                && entered.definer.is_none()
                && callee.routine.language == Language::Plpgsql;
            let around = (
                Cow::Owned(session.context_without_rows()),
                session.kept.basis,
            );
            if is_plain
                && callee.routine.kind == RoutineKind::Function
                && !callee.routine.returns_set
            {
                session.kept.shortcuts.add(&callee, &code);
            }
            let copies = Copies::default();
            let machine = Machine::new(&code, around, &arguments, firing.as_ref(), FIRST_FUEL);
            // What nothing else shares is changed in place.
            drop(arguments);
            let mut frame = Frame {
                types_edition: code.edition,
                copies: &copies,
                session,
                machine,
                tables: firing.map_or_else(Vec::new, |it| it.tables),
                row_count: 0,
                caught: None,
                may_commit: may_commit && is_plain,
            };
            frame.ctx.pace().await?;
            if crate::functions::extensions::tablefunc::has(&callee.routine) {
                Box::pin(frame.crosstab()).await?;
                return frame.result(None);
            }
            let returned = frame.run(0..code.instructions.len()).await;
            returned
                .and_then(|returned| {
                    frame.close_loops(0)?;
                    frame.result(returned.flatten())
                })
                .map_err(|error| error.context(code.describe(frame.place)))
        })
    }
}

impl<'s> Deref for Frame<'s> {
    type Target = Machine<'s>;

    fn deref(&self) -> &Machine<'s> {
        &self.machine
    }
}

impl DerefMut for Frame<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.machine
    }
}

impl Compiled {
    pub fn without_plans(&self) -> Compiled {
        Compiled {
            callee: Arc::clone(&self.callee),
            program: Arc::clone(&self.program),
            instructions: Arc::clone(&self.instructions),
            types: self.types.clone(),
            domains: Arc::clone(&self.domains),
            plans: self.plans.iter().map(|_| Plans::default()).collect(),
            signature: self.signature.clone(),
            edition: self.edition,
            table: self.table.clone(),
        }
    }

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
    fn compiled(&mut self, callee: &Arc<Callee>, firing: Option<&Firing>) -> Result<Arc<Compiled>> {
        let edition = self.basis().edition;
        if self.routines.edition != edition {
            let catalog = self.catalog();
            let is_unchanged = |old: &Arc<Table>| {
                catalog
                    .table(old.oid)
                    .is_some_and(|it| Arc::ptr_eq(it, old))
            };
            (self.routines.compiled).retain(|(routine, trigger), variants| {
                variants.retain(|it| *trigger == 0 || it.table.as_ref().is_some_and(is_unchanged));
                !variants.is_empty() && catalog.routine(*routine).is_some()
            });
            self.routines.bodies.keep_those_of(&catalog);
            self.routines.edition = edition;
        }
        let trigger = firing.map_or(0, |it| it.trigger.oid);
        let (routine, key) = (&callee.routine, (callee.routine.oid, trigger));
        let fits = |it: &Compiled| {
            Arc::ptr_eq(&it.callee.routine, routine)
                && it.callee.types == callee.types
                && it.callee.returns == callee.returns
        };
        let variants = self.routines.compiled.get(&key);
        let known = variants.and_then(|all| all.iter().find(|it| fits(it)));
        if let Some(known) = known.filter(|it| it.edition == edition) {
            return Ok(Arc::clone(known));
        }
        let (catalog, path) = (self.catalog(), &self.expr_settings.search_path);
        if routine.language == Language::Plpgsql && routine.aggregate.is_none() {
            catalog.require_plpgsql(self.database_oid)?;
        }
        let (program, instructions) = self.routines.bodies.of(callee)?;
        let types = callee.variable_types(&program, &catalog, self.database_oid, path)?;
        let (mut declared, mut domains) = (Vec::new(), Vec::new());
        for (id, (variable, sql_type)) in program.variables.iter().zip(&types).enumerate() {
            let domain =
                catalog.variable_domain(self.database_oid, path, &variable.declared, &declared);
            declared.push(domain);
            if domain.is_some() {
                let rules = self
                    .analyser()
                    .planner(&catalog)
                    .domain_rules(sql_type, domain)?;
                domains.extend(rules.map(|rules| (id, rules)));
            }
        }
        let passed_on = |plans: &Plans| plans.passed_on(|it| self.is_current(it));
        let plans = match known.filter(|it| it.types == types) {
            Some(earlier) => earlier.plans.iter().map(passed_on).collect(),
            None => program.fragments.iter().map(|_| Plans::default()).collect(),
        };
        let is_anonymous = routine.oid == 0;
        let compiled = Arc::new(Compiled {
            callee: Arc::clone(callee),
            types,
            domains: domains.into(),
            plans,
            edition,
            table: firing.and_then(|it| catalog.table(it.relation).cloned()),
            instructions,
            program,
            signature: if is_anonymous {
                routine.name.clone()
            } else {
                catalog.routine_signature(path, routine)
            },
        });
        if !is_anonymous {
            let variants = self.routines.compiled.entry(key).or_default();
            variants.retain(|it| Arc::ptr_eq(&it.callee.routine, routine) && !fits(it));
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
