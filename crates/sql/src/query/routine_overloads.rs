//! Which routine a call means, with arguments by position, by name, by default and in a variadic list (manual, section 10.3).

use super::binder::{Binder, unnested};
use super::expressions::Site;
use super::names::{fold, object_name};
use super::overload::undefined_function;
use super::predicates::row_items;
use super::scope::{Scope, Typed};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::polymorphic::{Polymorphic, Shape, kind_of};
use crate::catalog::routines::{Parameter, Routine, pseudo};
use crate::functions::extensions;
use crate::functions::{ArgType, ScalarFunction, Volatility, signature};
use crate::pg_catalog::function_names::aggregate_signatures;
use crate::routines::Callee;
use sqlparser::ast;
use std::sync::Arc;
use types::routine::{Mode, RoutineKind};
use types::{Error, Result, SqlState, SqlType};

/// These are syntax. A routine with such a name is called in quotes or with its schema.
pub(super) const KEYWORDS: [&str; 15] = [
    "coalesce",
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "greatest",
    "least",
    "localtime",
    "localtimestamp",
    "nullif",
    "row",
    "session_user",
    "user",
];

/// A call whose routine is chosen.
#[derive(Clone)]
pub(super) struct Resolved {
    pub callee: Callee,
    pub polymorphic: Polymorphic,
    /// One for each input parameter.
    pub arguments: Vec<Typed>,
    /// For each argument as written, its parameter's place.
    pub places: Vec<usize>,
}

enum Passed {
    ByPosition,
    ByName(String),
    /// `VARIADIC array`
    AsArray,
}

impl Binder<'_> {
    /// `None`: it is no call of a user's routine.
    pub(super) fn resolve_routine(
        &mut self,
        written: &ast::ObjectName,
        list: &[ast::FunctionArg],
        site: &Site<'_>,
    ) -> Result<Option<Resolved>> {
        let (planner, catalog) = (self.planner, self.planner.catalog);
        let full = object_name(written);
        let [schema @ .., name] = full.as_slice() else {
            return Ok(None);
        };
        if let [ast::ObjectNamePart::Identifier(word)] = &written.0[..]
            && word.quote_style.is_none()
            && KEYWORDS.contains(&name.as_str())
        {
            return Ok(None);
        }
        let within = schema.last().map(String::as_str);
        let built_in = crate::pg_catalog::routines::built_in()
            .chain([&*crate::functions::REWRITE_BY_QUERY])
            .chain(crate::functions::WORD_STATISTICS.iter())
            .chain(crate::functions::xml_rows::ROUTINES.iter())
            .filter(|it| it.name == *name && matches!(within, None | Some("pg_catalog")));
        let mut routines: Vec<_> = built_in.cloned().collect();
        if within == Some("phantom") {
            routines.extend(crate::sagas::routines::named(name).cloned());
            routines.extend(crate::replicated::routines::named(name).cloned());
        }
        let path = &planner.settings.search_path;
        let is_installed = |routine: &&Arc<Routine>| {
            name.starts_with(&routine.name)
                && super::extension_calls::find(catalog, planner.database, path, written)
                    .is_some_and(|it| it.name == routine.name)
        };
        routines.extend(extensions::routines().filter(is_installed).cloned());
        if catalog.has_routines() {
            routines.extend(self.visible_routines(written, within, name)?);
        }
        if routines.is_empty() {
            // A name with an object id does not go by its schema.
            if let (Some(schema), None) = (within, super::type_names::kept_parts(name)) {
                catalog.check_schema(planner.database, schema)?;
            }
            return Ok(None);
        }
        self.expect_rows(&routines, list)?;
        let Some((passed, values)) = self.passed_arguments(list, site)? else {
            return Ok(None);
        };
        let types: Vec<SqlType> = values.iter().map(|it| it.ty.clone()).collect();
        let is_plain = passed.iter().all(|it| matches!(it, Passed::ByPosition));
        let mut overloads = match is_plain && schema.is_empty() {
            true => {
                let functions = planner.registry.overloads(name).iter().cloned();
                Vec::from_iter(functions.chain(aggregate_signatures(name).map(overload)))
            }
            false => Vec::new(),
        };
        let mut built_in = overloads.len();
        routines.sort_by_key(|it| !self.hides_built_in(written, it));
        let mut fitting: Vec<_> = routines
            .iter()
            .filter_map(|it| Some((it, places(it, &passed)?)))
            .collect();
        fitting.sort_by_key(|(routine, _)| is_variadic(routine));
        let mut candidates: Vec<(&Arc<Routine>, Vec<usize>, bool)> = Vec::new();
        for (routine, places) in fitting {
            if Polymorphic::of(typed_arguments(routine, &places, &passed, &types)).is_none() {
                continue;
            }
            let inputs = routine.input_types();
            let wanted = places.iter().zip(&passed).map(|(at, how)| {
                let parameter = &routine.parameters[*at];
                self.wanted(parameter.type_oid, is_element(parameter, how), &inputs)
            });
            let arguments = wanted.collect::<Result<Vec<_>>>()?;
            let mut same = overloads.iter().position(|it| it.arguments == arguments);
            if let Some(hidden) =
                same.take_if(|at| *at < built_in && self.hides_built_in(written, routine))
            {
                overloads.remove(hidden);
                built_in -= 1;
            }
            match same.map(|at| at.checked_sub(built_in)) {
                Some(None) => {}
                Some(Some(earlier)) => {
                    let (other, _, is_ambiguous) = &mut candidates[earlier];
                    *is_ambiguous |= other.schema == routine.schema
                        && is_variadic(other) == is_variadic(routine);
                }
                None => {
                    overloads.push(overload(arguments));
                    candidates.push((routine, places, false));
                }
            }
        }
        let ambiguous = || {
            let call = super::overload::call_text(name, &types);
            Error::new(
                SqlState::AMBIGUOUS_FUNCTION,
                format!("function {call} is not unique"),
            )
            .hint("You might need to add explicit type casts.")
        };
        let note = |oid| {
            if let Some(calls) = planner.surrounding.calls {
                let call = (written.clone(), list.to_vec(), oid);
                calls.lock().resolved.push(call);
            }
        };
        let no_routine = || {
            note(None);
            Ok(None)
        };
        let chosen = match self
            .choose(&overloads, &types, false)
            .map_err(|_| ambiguous())?
        {
            Some(chosen) => chosen,
            None if is_plain => return no_routine(),
            None => return Err(undefined_function(&full.join("."), &types)),
        };
        let own = overloads[built_in..]
            .iter()
            .position(|it| std::ptr::eq(it, chosen.function));
        let (routine, places) = match own.map(|at| candidates.swap_remove(at)) {
            None => return no_routine(),
            Some((.., true)) => return Err(ambiguous()),
            Some((routine, places, _)) => (routine, places),
        };
        let mut typed = typed_arguments(routine, &places, &passed, &types);
        for (at, parameter) in routine.parameters.iter().enumerate() {
            if let Some(default) = &parameter.default
                && !places.contains(&at)
                && pseudo::is_polymorphic(parameter.type_oid)
            {
                typed.push((parameter.type_oid, self.default_argument(default)?.ty));
            }
        }
        let polymorphic = Polymorphic::of(typed).unwrap_or_default();
        let mut arguments = Vec::new();
        for (at, parameter) in routine.parameters.iter().enumerate() {
            let given = (0..places.len()).filter(|number| places[*number] == at);
            let given: Vec<_> = given
                .map(|number| (&passed[number], &values[number]))
                .collect();
            let value = self.argument_for(parameter, &given, &polymorphic)?;
            arguments.extend(value.filter(|_| parameter.mode.is_input()));
        }
        let is_built_in = routine.language == crate::catalog::routines::Language::Internal
            && !routine.is_member()
            || routine.schema == PG_CATALOG_OID
            || extensions::routines().any(|it| it.oid == routine.oid);
        note((!is_built_in).then_some(routine.oid));
        Ok(Some(Resolved {
            callee: Callee {
                may_be_denied: !is_built_in && !self.may_call(routine)?,
                ..Callee::new(catalog, routine, Some(&polymorphic))?
            },
            polymorphic,
            arguments,
            places,
        }))
    }

    /// Parameters in a `ROW(…)` among the arguments get the types of its fields, if all routines that take a row there take the same.
    fn expect_rows(&mut self, routines: &[Arc<Routine>], list: &[ast::FunctionArg]) -> Result<()> {
        for (number, argument) in list.iter().enumerate() {
            let (how, ast::FunctionArgExpr::Expr(value)) = passing(argument) else {
                continue;
            };
            if row_items(unnested(value)).is_none() {
                continue;
            }
            let mut rows = routines.iter().filter_map(|routine| {
                let passed = Vec::from_iter(list.iter().map(|it| passing(it).0));
                let parameter = &routine.parameters[places(routine, &passed)?[number]];
                match self.wanted(parameter.type_oid, is_element(parameter, &how), &[]) {
                    Ok(ArgType::Exact(row @ SqlType::Composite(_))) => Some(row),
                    _ => None,
                }
            });
            if let Some(row) = rows.next().filter(|first| rows.all(|it| it == *first)) {
                self.expect_fields(value, &row)?;
            }
        }
        Ok(())
    }

    /// `None`: the argument is `*`.
    fn passed_arguments(
        &mut self,
        list: &[ast::FunctionArg],
        site: &Site<'_>,
    ) -> Result<Option<(Vec<Passed>, Vec<Typed>)>> {
        let (mut passed, mut values) = (Vec::new(), Vec::new());
        for argument in list {
            let (how, ast::FunctionArgExpr::Expr(value)) = passing(argument) else {
                return Ok(None);
            };
            let mut value = self.expr(value, site)?;
            if value.stands_for_output() {
                if site.clause != "CALL arguments" {
                    continue;
                }
                value = self.expr(&ast::Expr::value(ast::Value::Null), site)?;
            }
            if let (Some(Passed::ByName(_)), Passed::ByPosition) = (passed.last(), &how) {
                return Err(Error::syntax(
                    "positional argument cannot follow named argument",
                ));
            }
            passed.push(how);
            values.push(value);
        }
        Ok(Some((passed, values)))
    }

    /// What overloads are compared by, of a type in a signature. `is_element`: the argument is one of a variadic list.
    pub(super) fn wanted(&self, oid: u32, is_element: bool, signature: &[u32]) -> Result<ArgType> {
        let Some((family, shape)) = kind_of(oid) else {
            let whole = self.planner.catalog.declared_type(oid, None)?;
            return Ok(ArgType::Exact(
                whole.element_type().filter(|_| is_element).unwrap_or(whole),
            ));
        };
        // Overloads know one family and no ranges. Whether the others fit is for `Polymorphic` to say.
        let first = signature.iter().find_map(|oid| kind_of(*oid));
        Ok(match shape {
            _ if first.is_some_and(|(other, _)| other != family) => ArgType::Any,
            Shape::Range | Shape::Multirange => ArgType::Any,
            Shape::Array if !is_element => ArgType::AnyArray,
            _ => ArgType::AnyElement,
        })
    }

    fn default_argument(&mut self, text: &str) -> Result<Typed> {
        let mut default = syntax::expression(text)?;
        let _ = syntax::walk::expressions_mut(&mut default, |part| {
            self.planner.mark_bound_call(part);
            std::ops::ControlFlow::<()>::Continue(())
        });
        self.expr(
            &default,
            &Site::plain(&Scope::default(), "DEFAULT expressions"),
        )
    }

    /// `None`: an output parameter of a function.
    fn argument_for(
        &mut self,
        parameter: &Parameter,
        given: &[(&Passed, &Typed)],
        polymorphic: &Polymorphic,
    ) -> Result<Option<Typed>> {
        let wanted = self
            .planner
            .catalog
            .declared_type(parameter.type_oid, Some(polymorphic))?;
        let value = match (given, &parameter.default, wanted.element_type()) {
            ([], None, _) => return Ok(None),
            ([], Some(default), _) => self.default_argument(default)?,
            ([(Passed::ByPosition, _), ..], _, Some(element))
                if parameter.mode == Mode::Variadic =>
            {
                let items = given
                    .iter()
                    .map(|(_, value)| self.coerce((*value).clone(), &element, false));
                let items = items.collect::<Result<_>>()?;
                self.make_array(items, element)?
            }
            ([(_, value), ..], ..) => (*value).clone(),
        };
        let value = self.coerce(value, &wanted, false)?;
        self.as_declared(value, parameter.type_oid).map(Some)
    }
}

/// What stands for a routine or an aggregate when overloads are compared.
fn overload(arguments: Vec<ArgType>) -> ScalarFunction {
    ScalarFunction {
        arguments,
        ..signature("routine() text", Volatility::Volatile)
    }
}

fn passing(argument: &ast::FunctionArg) -> (Passed, &ast::FunctionArgExpr) {
    match argument {
        ast::FunctionArg::Named { name, arg, .. } if syntax::is_variadic(name) => {
            (Passed::AsArray, arg)
        }
        ast::FunctionArg::Named { name, arg, .. } => (Passed::ByName(fold(name)), arg),
        ast::FunctionArg::Unnamed(arg) | ast::FunctionArg::ExprNamed { arg, .. } => {
            (Passed::ByPosition, arg)
        }
    }
}

/// Whether an argument is one of a variadic list.
fn is_element(parameter: &Parameter, how: &Passed) -> bool {
    parameter.mode == Mode::Variadic && matches!(how, Passed::ByPosition)
}

/// The polymorphic types of the parameters that have arguments, each with the type that its argument gives it.
fn typed_arguments(
    routine: &Routine,
    places: &[usize],
    passed: &[Passed],
    types: &[SqlType],
) -> Vec<(u32, SqlType)> {
    let all = places.iter().zip(passed).zip(types);
    let typed = all.filter_map(|((at, how), given)| {
        let parameter = &routine.parameters[*at];
        let oid = Some(parameter.type_oid).filter(|oid| pseudo::is_polymorphic(*oid))?;
        match is_element(parameter, how) && *given != SqlType::Unknown {
            true => Some((oid, SqlType::array_of(given.clone()))),
            false => Some((oid, given.clone())),
        }
    });
    typed.collect()
}

fn is_variadic(routine: &Routine) -> bool {
    routine.inputs().any(|it| it.mode == Mode::Variadic)
}

/// The parameter of each argument; `None` if the routine cannot be called so. A call of a procedure has its outputs, too.
fn places(routine: &Routine, passed: &[Passed]) -> Option<Vec<usize>> {
    let all = &routine.parameters;
    let taken: Vec<usize> = (0..all.len())
        .filter(|at| all[*at].mode.is_input() || routine.kind == RoutineKind::Procedure)
        .collect();
    let variadic = taken.last().filter(|at| all[**at].mode == Mode::Variadic);
    let mut places = Vec::with_capacity(passed.len());
    for (number, how) in passed.iter().enumerate() {
        let place = match how {
            Passed::ByPosition => taken.get(number).or(variadic),
            Passed::AsArray => taken.get(number),
            Passed::ByName(name) => taken
                .iter()
                .find(|at| all[**at].name == *name && !places.contains(*at)),
        };
        places.push(*place?);
    }
    taken
        .iter()
        .all(|at| places.contains(at) || all[*at].default.is_some())
        .then_some(places)
}
