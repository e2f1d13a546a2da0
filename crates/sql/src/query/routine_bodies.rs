//! The bodies of SQL functions as subqueries of those who call them.
//!
//! A function that is one query without effects is bound with its call, by a binder of its own: it knows nothing of the statement around
//! it, and has the rights of the session's role. The call stays in the plan and carries the [`Body`]. The row executor puts that in its
//! place (`rows::bind::bodies`); all other executors make the call.
//!
//! Most functions are VOLATILE because nothing else was said. Such a one takes a snapshot of its own. A statement that neither writes,
//! locks nor has other volatile calls cannot tell that from its own snapshot, so there the function counts as STABLE. One that calls
//! PL/pgSQL does not, unless that only reads (`query::routine_reads`): it may be there to raise an error, also where nothing reads its value.

use super::binder::{Binder, Bound, placeholder};
use super::coerce::can_cast;
use super::returned::Surrounding;
use super::scope::Typed;
use super::{CastContext, FunctionUdf, Planner};
use crate::catalog::routines::{Language, Routine};
use crate::functions::Volatility;
use crate::routines::{Callee, PlannedCalls, Variables, program};
use datafusion::logical_expr::{Expr, LogicalPlan};
use parking_lot::Mutex;
use std::sync::Arc;
use syntax::Statement;
use types::SqlType;

/// Levels of bodies within each other. Each multiplies the time for binding.
const MAX_LEVELS: usize = 3;
/// Bodies that are bound for one query, on all levels. The row executor would not plan many more.
const MAX_BODIES: usize = 64;

/// The query of a function.
pub struct Body {
    pub plan: LogicalPlan,
    /// What the plan's parameters stand for. The parameters of these expressions are the call's arguments.
    pub parameters: Vec<Expr>,
    /// The function's value for a row of the plan.
    pub value: Expr,
    /// Unless empty, the fields of that value.
    pub fields: Vec<Expr>,
    /// The call stands in FROM.
    pub is_in_from: bool,
}

/// The binder's state in this.
#[derive(Clone, Copy, Default)]
pub(super) struct Bodies {
    /// How many lie around what is being bound.
    pub level: usize,
    /// How many have been bound so far, whether or not they were of use.
    pub count: usize,
    /// What has been bound calls PL/pgSQL, perhaps in a body.
    pub may_raise: bool,
    /// The statement is assumed to have nothing volatile but such functions.
    pub may_be_volatile: bool,
    /// The plan relies on that.
    pub has_volatile: bool,
}

/// A call that has a body.
pub struct BodyCall<'a> {
    pub routine: &'a Routine,
    pub body: &'a Body,
    pub arguments: &'a [Expr],
}

impl BodyCall<'_> {
    pub fn of(expr: &Expr) -> Option<BodyCall<'_>> {
        let Expr::ScalarFunction(call) = expr else {
            return None;
        };
        let callee = FunctionUdf::of(&call.func)?.function.callee.as_ref()?;
        Some(BodyCall {
            routine: &callee.routine,
            body: callee.body.as_ref()?,
            arguments: &call.args,
        })
    }

    /// The same for what an Unnest step takes apart.
    pub fn of_set(expr: &Expr) -> Option<BodyCall<'_>> {
        Self::of(super::from_functions::bare_set(expr)).filter(|it| it.routine.returns_set)
    }
}

/// Whether a condition or a limit stands above the rows of a body, of which a call would make all.
pub fn takes_part_of_set(plan: &LogicalPlan) -> bool {
    let is_set = |expr| BodyCall::of_set(expr).is_some();
    std::iter::successors(Some(plan), |it| it.inputs().first().copied())
        .skip_while(|it| !matches!(it, LogicalPlan::Filter(_) | LogicalPlan::Limit(_)))
        .any(|it| matches!(it, LogicalPlan::Projection(it) if it.expr.iter().any(is_set)))
}

impl Binder<'_> {
    /// `None`: the function has to be called. What is wrong with a body is said then.
    pub(super) fn body_of(&mut self, callee: &Callee, is_in_from: bool) -> Option<Arc<Body>> {
        let (routine, around) = (&callee.routine, &self.planner.surrounding);
        let calls = around.calls.filter(|_| self.may_have_body(callee))?;
        let program = program(routine).ok()?;
        let [fragment] = program.fragments.as_slice() else {
            return None;
        };
        let mut variables = Variables::new(&program, &fragment.references, |at| {
            callee.types[at].clone()
        });
        variables.within = around
            .variables
            .map_or_else(Vec::new, |it| it.within.clone());
        variables.within.push(routine.oid);
        let Statement::Query(query) = variables.expand(&fragment.statement) else {
            return None;
        };
        let own_calls = Mutex::<PlannedCalls>::default();
        let planner = Planner {
            surrounding: Surrounding {
                variables: Some(&variables),
                calls: Some(&own_calls),
                context: around.context,
                ..Surrounding::default()
            },
            ..*self.planner
        };
        let bodies = Bodies {
            level: self.bodies.level + 1,
            count: self.bodies.count + 1,
            may_raise: false,
            ..self.bodies
        };
        // One that fails does not tell how many it has bound.
        self.bodies.count = MAX_BODIES;
        let (mut binder, bound) = planner.bind(&query, &variables.declared(), bodies).ok()?;
        self.bodies.count = binder.bodies.count;
        self.bodies.may_raise |= binder.bodies.may_raise;
        let body = binder.as_body(bound, callee, &variables, is_in_from)?;
        let must_run = binder.bodies.may_raise && routine.volatility == Volatility::Volatile;
        if must_run || binder.is_volatile() || !own_calls.lock().constants.is_empty() {
            return None;
        }
        let has_volatile = binder.bodies.has_volatile;
        let read = binder.finish().tables;
        // A statement has to prepare for reading these.
        let mut tables = read
            .iter()
            .filter_map(|(oid, _)| planner.catalog.table(*oid));
        if tables.any(|it| it.locality.is_some() || !it.is_populated()) {
            return None;
        }
        calls.lock().shares_snapshot |= own_calls.lock().shares_snapshot;
        self.bodies.has_volatile |= has_volatile;
        for (oid, version) in read {
            self.depends_on(oid, version);
        }
        Some(Arc::new(body))
    }

    /// Whether what was bound does more than read at a snapshot.
    pub(super) fn is_volatile(&self) -> bool {
        self.volatility == Volatility::Volatile
            || self.has_effects
            || self.locks_by_calls
            || self.acts.is_some()
            || !self.locking.is_empty()
    }

    fn may_have_body(&self, callee: &Callee) -> bool {
        let (routine, around) = (&callee.routine, &self.planner.surrounding);
        !matches!(routine.language, Language::Plpgsql | Language::Internal)
            && (routine.volatility != Volatility::Volatile || self.bodies.may_be_volatile)
            && routine.aggregate.is_none()
            && !routine.security_definer
            && routine.settings.is_empty()
            && self.planner.catalog.routine(routine.oid).is_some()
            && !callee.may_be_denied
            && !matches!(callee.returns, SqlType::Void | SqlType::Record)
            && !around.is_definition
            && !around.is_unchecked
            && self.bodies.level < MAX_LEVELS
            && self.bodies.count < MAX_BODIES
    }

    fn as_body(
        &mut self,
        bound: Bound,
        callee: &Callee,
        variables: &Variables,
        is_in_from: bool,
    ) -> Option<Body> {
        let bound = self.settle_unknowns(bound).ok()?;
        let columns = bound
            .plan
            .schema()
            .columns()
            .into_iter()
            .zip(&bound.columns);
        let columns = Vec::from_iter(
            columns.map(|(it, shown)| Typed::new(Expr::Column(it), shown.ty.clone())),
        );
        let (value, fields) = match (&columns[..], &callee.returns) {
            ([one], to) if callee.is_whole_result(&one.ty) => {
                (self.as_result(one, to)?, Vec::new())
            }
            (all, SqlType::Composite(row)) if all.len() == row.fields().len() => {
                let mut fields = Vec::new();
                for (column, (name, to)) in all.iter().zip(row.fields()) {
                    fields.push((name.clone(), self.as_result(column, to)?));
                }
                (self.record("record of", row, fields.clone()).ok()?, fields)
            }
            _ => return None,
        };
        let mut parameters = Vec::new();
        for (variable, field) in variables.sources() {
            let whole = placeholder(variable + 1, callee.types.get(variable)?.clone());
            parameters.push(match field {
                Some(at) => self.fields(&whole).ok()?.swap_remove(at).1.expr,
                None => whole.expr,
            });
        }
        Some(Body {
            plan: bound.plan,
            parameters,
            is_in_from,
            value: value.expr,
            fields: fields.into_iter().map(|(_, it)| it.expr).collect(),
        })
    }

    fn as_result(&mut self, column: &Typed, to: &SqlType) -> Option<Typed> {
        if column.ty == *to {
            return Some(column.clone());
        }
        // A call converts records by rules of its own.
        let fits = !to.is_record() && can_cast(&column.ty, to, CastContext::Assignment);
        fits.then(|| self.coerce_built_in(column.clone(), to, false).ok())?
    }
}
