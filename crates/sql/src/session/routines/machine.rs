//! The part of a call that needs no session: its variables, and the instructions that only compute.
//!
//! The machine runs until an instruction has to wait: for a plan, for rows, for a statement. Its [`super::frame::Frame`] carries
//! that one out, and lets the machine go on.

use super::code::{Instruction, Op};
use super::frame::{Compiled, Place};
use super::loops::Loop;
use super::statements::Planned;
use crate::catalog::Relation;
use crate::catalog::routines::{Language, pseudo};
use crate::context::StatementContext;
use crate::direct::{Scalar, copy};
use crate::query::KeptRows;
use crate::routines::{Firing, XMIN_VARIABLES, trial};
use crate::session::prepared::Basis;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use syntax::procedural::{Declared, FragmentId};
use types::{Array, CompositeType, Datum, Error, Result, SqlState, SqlType};

/// Fuel that an instruction takes. One on integers takes one unit, which so is some nanoseconds.
const INSTRUCTION_FUEL: i32 = 32;

pub(super) struct Machine<'c> {
    pub code: &'c Compiled,
    /// For expressions that read no rows.
    pub ctx: Cow<'c, StatementContext>,
    /// That of `ctx`.
    pub basis: Basis,
    pub values: Vec<Datum>,
    /// Those that are open, the innermost last.
    pub loops: Vec<Loop<'c>>,
    /// The instruction whose turn it is.
    pub next: usize,
    pub place: Place,
    /// What RETURN NEXT and RETURN QUERY have given, and its memory.
    pub set: Vec<Datum>,
    pub memory: Option<KeptRows>,
    /// What it may do before it stops as [`Stop::Tired`].
    pub fuel: i32,
    /// It may be given up and run again, so it does nothing that leaves a trace: see [`trial`].
    pub is_trial: bool,
}

/// Why the machine does not go on.
pub(super) enum Stop {
    /// The next instruction is none of those that it was to run.
    Left,
    /// With a value of the routine's type, if RETURN has an expression.
    Return(Option<Datum>),
    /// The next instruction needs the session. Nothing of it is done.
    Waits,
    Tired,
}

/// The value of an expression, and its type.
pub(super) type Operand<'c> = (Datum, Cow<'c, SqlType>);

impl<'c> Machine<'c> {
    /// At the start of a call. The arguments of a trigger's function are NEW and OLD.
    pub fn new(
        code: &'c Compiled,
        (ctx, basis): (Cow<'c, StatementContext>, Basis),
        arguments: &[Datum],
        firing: Option<&Firing>,
        fuel: i32,
    ) -> Self {
        let mut machine = Machine {
            code,
            ctx,
            basis,
            values: Vec::with_capacity(code.types.len()),
            loops: Vec::new(),
            next: 0,
            place: (0, ""),
            set: Vec::new(),
            memory: None,
            fuel,
            is_trial: false,
        };
        machine.values.resize_with(code.types.len(), || Datum::Null);
        machine.set_found(false);
        match firing {
            Some(firing) => machine.take_firing(arguments, firing),
            None => machine.take_arguments(arguments),
        }
        machine
    }

    pub fn run(&mut self, range: &Range<usize>) -> Result<Stop> {
        let instructions = &self.code.instructions[..];
        while range.contains(&self.next) {
            let instruction = &instructions[self.next];
            if self.fuel <= 0 {
                self.place = instruction.place;
                return Ok(Stop::Tired);
            }
            let planned = instruction.operands.first();
            let planned = planned.and_then(|id| self.computed(*id));
            if let Some(next) = self.on_numbers(instruction, planned) {
                self.fuel -= 1;
                self.next = next;
                continue;
            }
            self.place = instruction.place;
            self.fuel -= INSTRUCTION_FUEL;
            self.ctx.cancel.check()?;
            // Not by way of `apply`, whose answer is as large as a datum.
            if let Op::Turn(end) = instruction.op {
                self.next = match self.turn()? {
                    Some(true) => self.next + 1,
                    Some(false) => end,
                    None => return Ok(Stop::Waits),
                };
                continue;
            }
            if let Some(planned) = planned.filter(|it| it.is_repeatable && !it.may_take_long)
                && let Some(scalar) = &planned.scalar
            {
                let op = &instruction.op;
                if matches!(op, Op::Return) && *planned.value_type() == self.code.callee.returns {
                    let value = self.tried(planned, |it| scalar.eval(&[], &it.values, &it.ctx))?;
                    return Ok(value.map_or(Stop::Waits, |value| Stop::Return(Some(value))));
                }
                let is_done = match planned.calls_routines {
                    true => self.tried(planned, |it| it.on_one_value(op, planned, scalar))?,
                    // Not through a closure, which would be a call.
                    false => Some(self.on_one_value(op, planned, scalar)?),
                };
                match is_done {
                    Some(true) => continue,
                    Some(false) => {}
                    None => return Ok(Stop::Waits),
                }
            }
            if let Some(stop) = self.on_any_values(instruction)? {
                return Ok(stop);
            }
        }
        Ok(Stop::Left)
    }

    /// Carries out an instruction that makes no datum and cannot fail, and gives the next. `None`: it is no such one.
    /// `planned` is its first operand.
    #[inline(always)]
    fn on_numbers(
        &mut self,
        instruction: &Instruction,
        planned: Option<&Planned>,
    ) -> Option<usize> {
        match &instruction.op {
            Op::Jump(to) => return Some(*to),
            Op::JumpUnless(to) => {
                if !planned?.scalar.as_ref()?.integers_hold(&[], &self.values)? {
                    return Some(*to);
                }
            }
            Op::Assign(target) if target.path.is_empty() && self.code.domains.is_empty() => {
                let scalar = planned.filter(|it| it.is_integer)?.scalar.as_ref()?;
                let value = scalar.integer(&[], &self.values)?;
                let variable = target.variable;
                match (&mut self.values[variable], &self.code.types[variable]) {
                    (Datum::Int8(own), SqlType::Int8) => *own = value,
                    (Datum::Int4(own), SqlType::Int4) => *own = value.try_into().ok()?,
                    _ => return None,
                }
            }
            Op::Turn(end) => {
                if !self.count()? {
                    return Some(*end);
                }
            }
            _ => return None,
        }
        Some(self.next + 1)
    }

    /// Carries out the most frequent instructions without an operand, which would be copied several times on its way. `false`: it
    /// is another one.
    #[inline(always)]
    fn on_one_value(&mut self, op: &Op, planned: &Planned, scalar: &Scalar) -> Result<bool> {
        let of = planned.value_type();
        let mut next = self.next + 1;
        match op {
            Op::JumpUnless(to) if matches!(of, SqlType::Bool) => {
                if !scalar.holds(&[], &self.values, &self.ctx)? {
                    next = *to;
                }
            }
            Op::Assign(target) if self.code.takes_as_it_is(target, of) => {
                scalar.assign(&mut self.values, target.variable, &self.ctx)?
            }
            Op::Assign(target) if self.change_array(target, planned)? => {}
            Op::ReturnNext if *of == self.code.callee.returns => {
                self.add_to_set(scalar.eval(&[], &self.values, &self.ctx)?)?
            }
            _ => return Ok(false),
        }
        self.next = next;
        Ok(true)
    }

    /// Does work that evaluates `planned`, whose routines are only tried. `None`: it takes the session. If it has failed for a reason
    /// of its own, it does so again there.
    #[inline(always)]
    fn tried<T>(
        &mut self,
        planned: &Planned,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if !planned.calls_routines {
            return work(self).map(Some);
        }
        let mut fuel = self.fuel;
        let done = trial::with_fuel(&mut fuel, || work(self));
        self.fuel = fuel;
        Ok(done.ok())
    }

    #[inline(never)]
    fn on_any_values(&mut self, instruction: &'c Instruction) -> Result<Option<Stop>> {
        let op = &instruction.op;
        match instruction.operands[..] {
            [] => self.apply(op, &mut []),
            [id] => {
                let planned = self.computed(id);
                let Some(planned) = planned.filter(|it| it.is_repeatable || !self.is_trial) else {
                    return Ok(Some(Stop::Waits));
                };
                match self.compute(planned)? {
                    Some(value) => self.apply(op, &mut [(value, planned.operand_type())]),
                    None => Ok(Some(Stop::Waits)),
                }
            }
            ref several => {
                let mut operands = SmallVec::<[Operand<'c>; 3]>::new();
                for id in several {
                    // The session evaluates them all if one needs it.
                    let Some(planned) = self.computed(*id).filter(|it| it.is_repeatable) else {
                        return Ok(Some(Stop::Waits));
                    };
                    match self.compute(planned)? {
                        Some(value) => operands.push((value, planned.operand_type())),
                        None => return Ok(Some(Stop::Waits)),
                    }
                }
                self.apply(op, &mut operands)
            }
        }
    }

    /// The plan of an expression, if it has one that fits and reads nothing but the variables.
    #[inline(always)]
    pub fn computed(&self, id: FragmentId) -> Option<&'c Planned> {
        let planned = self.code.plans[id].first()?;
        let fits = planned.is_in_place
            && planned.prepared.holds(self.basis, &self.ctx.catalog)
            && planned.fits_records(&self.values);
        fits.then_some(planned)
    }

    /// The value of an expression that reads no rows. `None`: it takes the session.
    #[inline]
    pub fn compute(&mut self, planned: &Planned) -> Result<Option<Datum>> {
        let Some(scalar) = &planned.scalar else {
            return Ok(None);
        };
        let own: Option<Vec<Datum>> =
            (!planned.is_in_place).then(|| planned.variables.values(&self.values).collect());
        if planned.may_take_long && scalar.makes_large_value(own.as_ref().unwrap_or(&self.values)) {
            return Ok(None);
        }
        self.tried(planned, |it| {
            scalar.eval(&[], own.as_ref().unwrap_or(&it.values), &it.ctx)
        })
    }

    /// Carries out an instruction whose operands are evaluated.
    #[inline]
    pub fn apply(&mut self, op: &'c Op, operands: &mut [Operand<'_>]) -> Result<Option<Stop>> {
        let take = |value: &mut Datum| std::mem::replace(value, Datum::Null);
        let mut next = self.next + 1;
        match (op, operands) {
            (Op::Assign(target), [(value, from), subscripts @ ..]) => {
                self.assign_at(target, subscripts, take(value), from)?
            }
            (Op::Jump(to), _) => next = *to,
            (Op::JumpUnless(_), [(Datum::Bool(true), _)]) => {}
            (Op::JumpUnless(to), [(value, from)]) => {
                let value = self.convert(take(value), from, &SqlType::Bool)?;
                if !matches!(value, Datum::Bool(true)) {
                    next = *to;
                }
            }
            (Op::Declare(id), _) => {
                let variable = &self.code.program.variables[*id];
                self.values[*id] = match variable.cursor {
                    Some(_) => Datum::Text(variable.name.as_str().into()),
                    None => Datum::Null,
                };
            }
            (Op::Subject(record), [(value, of)]) => {
                let field = ("value".into(), SqlType::clone(of));
                let row = CompositeType::anonymous(vec![field]);
                self.values[*record] = row.record(vec![take(value)]);
            }
            (Op::CaseNotFound, _) => {
                return Err(Error::new(SqlState::CASE_NOT_FOUND, "case not found")
                    .hint("CASE statement is missing ELSE part."));
            }
            (Op::BeginIntegers { variable, reverse }, bounds) => {
                self.begin_integers(*variable, *reverse, bounds)?
            }
            (Op::BeginElements { targets, slice }, [(array, of)]) => {
                self.begin_elements(targets, *slice, take(array), of)?
            }
            (Op::End, _) if self.loops.last().and_then(Loop::cursor).is_none() => self.end_loop(),
            (Op::Return, []) => return Ok(Some(Stop::Return(None))),
            (Op::Return, [(value, from)]) => {
                let value = self.returned(take(value), from)?;
                return Ok(Some(Stop::Return(Some(value))));
            }
            (Op::ReturnNext, []) => self.add_to_set(self.outputs())?,
            (Op::ReturnNext, [(value, from)]) => {
                self.add_to_set(self.returned(take(value), from)?)?
            }
            // Any error ends a trial, so it needs no handlers.
            (Op::Guard(_), _) if self.is_trial => {}
            _ => return Ok(Some(Stop::Waits)),
        }
        self.next = next;
        Ok(None)
    }

    pub fn set_found(&mut self, found: bool) {
        match &mut self.values[self.code.callee.types.len()] {
            Datum::Bool(own) => *own = found,
            other => *other = Datum::Bool(found),
        }
    }

    fn take_arguments(&mut self, arguments: &[Datum]) {
        let routine = &self.code.callee.routine;
        if routine.returns == pseudo::EVENT_TRIGGER {
            // TG_EVENT and TG_TAG come behind FOUND.
            (self.values.iter_mut().skip(1).zip(arguments)).for_each(|(own, it)| copy(own, it));
            return;
        }
        // An aggregate gets its rows, also if it has no parameter.
        let places = (0..).filter(|at| {
            routine.language != Language::Plpgsql
                || (routine.parameters.get(*at)).is_none_or(|it| it.mode.is_input())
        });
        for (argument, at) in arguments.iter().zip(places) {
            copy(&mut self.values[at], argument);
        }
    }

    fn take_firing(&mut self, rows: &[Datum], firing: &Firing) {
        let mut rows = rows.iter().cloned();
        let (trigger, catalog) = (&firing.trigger, &self.ctx.catalog);
        let text = |text: &str| Datum::Text(text.into());
        let relation = || match catalog.relation(firing.relation)? {
            Relation::Table(it) => Some((it.schema, text(&it.name))),
            Relation::View(it) => Some((it.schema, text(&it.name))),
            _ => None,
        };
        let variables = self.code.program.variables.iter();
        let given = variables.take_while(|it| matches!(it.declared, Declared::Given));
        // FOUND comes first, then NEW and OLD.
        let mut given = given.zip(&mut self.values).skip(1);
        for (row, (_, value)) in rows.by_ref().take(2).zip(&mut given) {
            *value = row;
        }
        for (variable, value) in given {
            *value = match variable.name.as_str() {
                name if XMIN_VARIABLES.contains(&name) => rows.next().unwrap_or(Datum::Null),
                _ if !variable.is_read => continue,
                "tg_name" => text(&trigger.name),
                "tg_when" => text(trigger.timing.name()),
                "tg_level" if trigger.for_each_row => text("ROW"),
                "tg_level" => text("STATEMENT"),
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
    }
}
