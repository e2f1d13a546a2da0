//! Routines that are VOLATILE only because nothing else was said (decision 91).
//!
//! One *only reads* if its body is made of queries and of steps that choose among them, and neither raises errors of its own nor calls
//! what is volatile and does more. That is told from its text and from the catalog: the types of its records are not known before it
//! runs. It then counts as STABLE under the rule of [`super::routine_bodies`], so its calls may be made later or less often, and indexes
//! choose its rows.
//!
//! The same search tells whether an INSERT may make the calls of many rows before it writes the first. A VOLATILE routine must then
//! name no table, but may draw values, as makers of keys do.
//!
//! A name counts with all its overloads, and one that is not known counts as having effects. Users' operators and casts are not looked at.

use super::binder::Binder;
use super::names::object_name;
use super::routine_overloads::KEYWORDS;
use super::{Planner, aggregates, set_functions, windows};
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Routine};
use crate::functions::{Volatility, WITHOUT_EFFECTS};
use crate::routines::{Callee, program};
use crate::session::settings::split_identifiers;
use sqlparser::ast;
use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use syntax::Statement;
use types::SqlType;

/// Routines, views and tables that are looked at for one call.
const MAX_OBJECTS: usize = 64;

impl Binder<'_> {
    /// Whether the call of a VOLATILE routine may be planned as that of a STABLE one.
    pub(super) fn counts_as_stable(&self, callee: &Callee) -> bool {
        let around = &self.planner.surrounding;
        let mut search = Search::new(self.planner, Allowed::Reads);
        self.bodies.may_be_volatile
            && around.calls.is_some()
            && !around.is_definition
            && !callee.may_be_denied
            && callee.returns != SqlType::Void
            && self.planner.catalog.routine(callee.routine.oid).is_some()
            && search.routine(&callee.routine).is_continue()
    }
}

impl Planner<'_> {
    /// Whether a call that has been bound may depend on the rows that its statement has written, or change them.
    pub(crate) fn calls_may_see_writes(&self) -> bool {
        let Some(calls) = self.surrounding.calls else {
            return true;
        };
        let routines = calls.lock().in_expressions.clone();
        let mut search = Search::new(self, Allowed::ReadsAndDraws);
        routines.iter().any(|it| search.routine(it).is_break())
    }
}

/// What a routine may do besides computing. It *draws* random values, the time, and the values of sequences.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Allowed {
    Reads,
    /// Until a VOLATILE routine is entered, whose reads would see the statement's writes.
    ReadsAndDraws,
    Draws,
}

/// Breaks at the first thing that may do more than is allowed.
struct Search<'a> {
    planner: &'a Planner<'a>,
    allowed: Allowed,
    /// Of the routine that is being looked at.
    path: Vec<String>,
    seen: BTreeSet<(ObjectId, Vec<String>, Allowed)>,
}

impl<'a> Search<'a> {
    fn new(planner: &'a Planner<'a>, allowed: Allowed) -> Self {
        Search {
            planner,
            allowed,
            path: planner.settings.search_path.to_vec(),
            seen: BTreeSet::new(),
        }
    }

    /// Of a function that has no body.
    fn allows(&self, name: &str, volatility: Volatility) -> bool {
        volatility != Volatility::Volatile
            || self.allowed != Allowed::Reads
                && (WITHOUT_EFFECTS.contains(&name)
                    || matches!(name, "gen_random_bytes" | "nextval"))
    }

    /// `false`: it has been looked at, or is being looked at.
    fn is_new(&mut self, object: ObjectId) -> ControlFlow<(), bool> {
        require(self.seen.len() < MAX_OBJECTS)?;
        Continue(self.seen.insert((object, self.path.clone(), self.allowed)))
    }

    /// Those that are declared STABLE are looked at, too: they may call others.
    fn routine(&mut self, routine: &Routine) -> ControlFlow<()> {
        if routine.language == Language::Internal {
            return require(self.allows(&routine.name, routine.volatility));
        } else if !self.is_new(routine.oid)? {
            return Continue(());
        }
        require(routine.aggregate.is_none())?;
        for default in routine.parameters.iter().flat_map(|it| &it.default) {
            syntax::walk::visit(&present(syntax::expression(default).ok())?, self)?;
        }
        let program = present(program(routine).ok())?;
        require(program.steps.iter().all(|step| step.action.is_silent()))?;
        let around = (self.path.clone(), self.allowed);
        if self.allowed == Allowed::ReadsAndDraws && routine.volatility == Volatility::Volatile {
            self.allowed = Allowed::Draws;
        }
        if let Some((_, path)) = routine.settings.iter().find(|it| it.0 == "search_path") {
            require(!path.contains("$user"))?;
            self.path = split_identifiers(path);
        }
        for fragment in &program.fragments {
            let Statement::Query(query) = &fragment.statement else {
                return Break(());
            };
            syntax::walk::visit(query, self)?;
        }
        (self.path, self.allowed) = around;
        Continue(())
    }

    fn call(&mut self, written: &ast::ObjectName) -> ControlFlow<()> {
        let (planner, full) = (self.planner, object_name(written));
        let (name, schema) = present(full.split_last())?;
        let schema = schema.last().map(String::as_str);
        let own = (planner.catalog).resolve_routines(planner.database, &self.path, schema, name);
        own.iter().try_for_each(|it| self.routine(it))?;
        if !own.is_empty() && schema.is_some_and(|it| it != "pg_catalog") {
            return Continue(());
        }
        let built_in = planner.registry.overloads(name);
        let is_known = !own.is_empty()
            || !built_in.is_empty()
            || KEYWORDS.contains(&name.as_str())
            || name == "array"
            || aggregates::is_aggregate(name)
            || windows::is_window_only(name)
            || set_functions::is_set_returning(name);
        require(is_known && built_in.iter().all(|it| self.allows(name, it.volatility)))
    }

    /// A name that is not found is that of a WITH query or a system catalog.
    fn relation(&mut self, written: &ast::ObjectName) -> ControlFlow<()> {
        require(self.allowed != Allowed::Draws)?;
        let (planner, full) = (self.planner, object_name(written));
        let (name, schema) = present(full.split_last())?;
        let schema = schema.last().map(String::as_str);
        match (planner.catalog).resolve(planner.database, &self.path, schema, name) {
            Some(Relation::View(view)) if self.is_new(view.oid)? => {
                syntax::walk::visit(&present(syntax::query(&view.query).ok())?, self)
            }
            Some(Relation::Table(table))
                if table.row_security.enabled && self.is_new(table.oid)? =>
            {
                let policies = table.row_security.policies.iter();
                policies.flat_map(|it| &it.using).try_for_each(|text| {
                    syntax::walk::visit(&present(syntax::expression(text).ok())?, self)
                })
            }
            _ => Continue(()),
        }
    }
}

impl ast::Visitor for Search<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let makes_table = matches!(&*query.body, ast::SetExpr::Select(it) if it.into.is_some());
        require(query.locks.is_empty() && !syntax::changes_rows(query) && !makes_table)
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        use ast::TableFactor::{Derived, Function, NestedJoin, Table, UNNEST};
        match factor {
            Table {
                sample: Some(_), ..
            } => Break(()),
            Table {
                name, args: None, ..
            } => self.relation(name),
            Table { name, .. } | Function { name, .. } => self.call(name),
            Derived { .. } | NestedJoin { .. } | UNNEST { .. } => Continue(()),
            _ => Break(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        match expr {
            ast::Expr::Function(call) => self.call(&call.name),
            _ => Continue(()),
        }
    }
}

fn require(holds: bool) -> ControlFlow<()> {
    present(holds.then_some(()))
}

fn present<T>(value: Option<T>) -> ControlFlow<(), T> {
    value.map_or(Break(()), Continue)
}
