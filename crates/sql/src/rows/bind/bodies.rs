//! The bodies of SQL functions in the place of their calls: see [`crate::query::routine_bodies`].
//!
//! A value becomes a subquery, and a set a LATERAL join. What is refused here makes the planner begin again, with calls.

use super::expressions::type_of;
use super::joins::restricted;
use super::{Bound, Computed};
use crate::direct::Scalar;
use crate::functions::Volatility;
use crate::query::routine_bodies::{Body, BodyCall};
use crate::rows::plan::{Limit, Step};
use crate::rows::planner::{Origin, Planned, Planner, Scope};
use crate::rows::relation::{Join, Kind, Relation};
use crate::rows::value::{Slot, Value};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, Projection, Unnest};
use std::mem::take;
use std::sync::Arc;
use types::Datum;

/// An argument that takes more work is computed once, and not wherever the body names it.
const MAX_REPEATED_WORK: f64 = 0.5;

pub(super) const NEEDS_CALL: &str = "a function that has to be called";

impl Planner<'_> {
    /// The function's rows. Their columns are its value, and then the [fields](Body::fields) of that.
    pub(super) fn body(&mut self, call: &BodyCall<'_>, scope: &Scope) -> Planned<Bound> {
        let (first, mut computed) = (self.next_slot(), Vec::new());
        let arguments = self.repeatable(|it| it.arguments(call.arguments, scope, &mut computed))?;
        let given = self.over(
            self.since(first, Kind::Join(Join::default())),
            Step::Compute(computed),
        );
        let strict = arguments.iter().filter(|_| call.routine.strict);
        let not_null = strict
            .map(|it| Arc::new(Value::new(it.clone().not_null(), Vec::new())))
            .collect();

        let made = &mut self.made;
        let around = (
            take(&mut made.scopes),
            take(&mut made.common),
            take(&mut made.repeated),
            take(&mut made.rounds),
            made.arguments.replace(arguments),
        );
        let bound = self.rows_of_body(call.body);
        let made = &mut self.made;
        (
            made.scopes,
            made.common,
            made.repeated,
            made.rounds,
            made.arguments,
        ) = around;

        let (mut rows, columns) = bound?;
        if !call.routine.returns_set {
            rows = self.over(rows, Step::Limit(Limit::one_row()));
        }
        // PostgreSQL calls these, so no condition that can fail sees rows which they do not return.
        if call.routine.strict || call.routine.volatility == Volatility::Volatile {
            rows = self.since(rows.slots.start, Kind::Barrier(Box::new(rows)));
        }
        let rows = self.joined(given, restricted(rows, not_null).0, Vec::new(), false);
        let rows = self.since(first, Kind::Join(rows));
        self.made.calls_routines = true;
        self.made.repeats_bodies |= !rows.reads.is_empty();
        Ok((rows, columns))
    }

    /// An Unnest step over `projection`, whose only set is this call at `place`.
    pub(super) fn joined_body(
        &mut self,
        unnest: &Unnest,
        projection: &Projection,
        (place, call): (usize, BodyCall<'_>),
    ) -> Planned<Bound> {
        let first = self.next_slot();
        let (input, scope) = self.scoped(&projection.input)?;
        let mut others = projection.expr.clone();
        others.remove(place);
        let (input, mut columns) = self.project(input, &others, &scope)?;
        let (rows, own) = self.body(&call, &scope)?;
        // The input must run once, and first: it gives the order.
        let comes_first =
            is_one_row(&input) || rows.reads.iter().any(|it| input.slots.contains(it));
        if self.is_volatile(&input) || !comes_first {
            return Err(NEEDS_CALL);
        }
        columns.insert(place, own[0]);
        self.made.fields = Some((own[0], own[1..].to_vec()));
        // A select list sees only the rows that FROM and WHERE give, in their order. So neither side is taken apart.
        let [input, rows] =
            [input, rows].map(|side| match call.body.is_in_from || is_one_row(&side) {
                true => side,
                false => whole(side),
            });
        let all = self.joined(input, rows, Vec::new(), unnest.options.preserve_nulls());
        Ok((self.since(first, Kind::Join(all)), columns))
    }

    /// The projection above an Unnest step. The fields of a body's rows keep their slots, so that conditions on them reach its tables.
    pub(super) fn spread(&mut self, projection: &Projection) -> Planned<Bound> {
        let (input, scope) = self.scoped(&projection.input)?;
        let (known, mut computed) = (self.made.fields.take(), Vec::new());
        let mut columns = self.slots_of(&projection.expr, &scope, &mut computed)?;
        if let Some((record, fields)) = known.filter(|_| matches!(input.kind, Kind::Join(_))) {
            computed.retain(|(slot, value)| {
                let field = field_of(&value.scalar, record).and_then(|at| fields.get(at));
                let column = columns.iter_mut().find(|it| **it == *slot);
                field
                    .zip(column)
                    .map(|(field, column)| *column = *field)
                    .is_none()
            });
        }
        Ok((self.over(input, Step::Compute(computed)), columns))
    }

    /// What `$n` stands for. `None`: outside of bodies it is a parameter of the statement.
    pub(super) fn argument(&self, name: &str) -> Planned<Option<Scalar>> {
        let find = |all: &[Scalar]| all.get(name[1..].parse::<usize>().ok()? - 1).cloned();
        let all = self.made.arguments.as_deref();
        all.map(|all| find(all).ok_or(NEEDS_CALL)).transpose()
    }

    fn arguments(
        &mut self,
        exprs: &[Expr],
        scope: &Scope,
        computed: &mut Computed,
    ) -> Planned<Vec<Scalar>> {
        let argument = |expr| {
            let value = self.value(expr, scope)?;
            if value.subqueries.is_empty() && value.work <= MAX_REPEATED_WORK {
                return Ok(value.scalar);
            }
            let slot = self.slot(type_of(expr, scope)?, Origin::Computed);
            computed.push((slot, Arc::new(value)));
            Ok(Scalar::Column(slot))
        };
        exprs.iter().map(argument).collect()
    }

    fn rows_of_body(&mut self, body: &Body) -> Planned<Bound> {
        let nothing = (Arc::new(DFSchema::empty()), Vec::new());
        let parameters = body.parameters.iter().map(|it| self.scalar(it, &nothing));
        self.made.arguments = Some(parameters.collect::<Planned<_>>()?);
        let (rows, scope) = self.scoped(&body.plan)?;
        let shown = [std::slice::from_ref(&body.value), &body.fields].concat();
        self.project(rows, &shown, &scope)
    }
}

/// As one member of the join that it becomes a part of.
fn whole(relation: Relation) -> Relation {
    let slots = relation.slots.clone();
    Relation::new(Kind::Join(Join::around(relation)), slots)
}

fn is_one_row(relation: &Relation) -> bool {
    matches!(&relation.kind, Kind::Join(join) if join.members.is_empty())
}

/// The place of the field, if the expression is one of this record's.
fn field_of(scalar: &Scalar, record: Slot) -> Option<usize> {
    if let Scalar::Call {
        function,
        arguments,
        ..
    } = scalar
        && function.name == "record field"
        && let [Scalar::Column(slot), Scalar::Constant(Datum::Int4(at))] = arguments[..]
    {
        return (slot == record).then_some(at as usize);
    }
    None
}
