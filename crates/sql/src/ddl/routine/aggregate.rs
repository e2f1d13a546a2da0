//! CREATE AGGREGATE. An aggregate is kept as a function in PL/pgSQL that is given all rows of a group, and folds them.

use super::invalid;
use crate::catalog::polymorphic::Polymorphic;
use crate::catalog::routines::{Aggregate, Routine, pseudo};
use crate::ddl::{DdlContext, quote_ident};
use crate::query::FunctionUdf;
use crate::query::casts::CastUdf;
use crate::query::type_names::kept_name;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use sqlparser::ast::ObjectName;
use syntax::RoutineOption;
use types::routine::Volatility;
use types::{Error, Result, SqlState};

/// A transition or final function.
struct Part {
    /// As a definition's text has it.
    name: String,
    strict: bool,
    returns: u32,
}

/// Gives a routine that has its parameters the rest.
pub(super) fn complete(
    d: &DdlContext<'_>,
    routine: &mut Routine,
    options: &[RoutineOption],
) -> Result<()> {
    let (mut transition, mut finish, mut state, mut initial) = (None, None, None, None);
    for option in options {
        match option {
            RoutineOption::Transition(name) => transition = Some(name),
            RoutineOption::Final(name) => finish = Some(name),
            RoutineOption::State(declared) => state = Some(d.declared_oid(declared)?),
            RoutineOption::Initial(text) => initial = Some(text.clone()),
            _ => {}
        }
    }
    let state = state.ok_or_else(|| invalid("aggregate stype must be specified"))?;
    let transition = transition.ok_or_else(|| invalid("aggregate sfunc must be specified"))?;
    if routine
        .parameters
        .iter()
        .any(|it| it.mode != types::routine::Mode::In)
    {
        return Err(Error::unsupported(
            "an aggregate with VARIADIC or output parameters",
        ));
    }
    let transition = part(
        d,
        transition,
        &[vec![state], routine.input_types()].concat(),
    )?;
    if transition.returns != state && !pseudo::is_polymorphic(state) {
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "return type of transition function is not {}",
                d.catalog.declared_name(&[], state)
            ),
        ));
    }
    if transition.strict && initial.is_none() && routine.parameters.is_empty() {
        return Err(invalid(
            "must not omit initial value when transition function is strict and transition type is not compatible with input type",
        ));
    }
    let finish = finish.map(|name| part(d, name, &[state])).transpose()?;
    routine.volatility = Volatility::Immutable;
    routine.returns = finish.as_ref().map_or(state, |it| it.returns);
    let aggregate = Aggregate {
        transition: transition.name,
        finish: finish.map(|it| it.name),
        state,
        initial,
    };
    routine.body = body(routine, &aggregate, transition.strict, Results::One);
    routine.aggregate = Some(aggregate);
    Ok(())
}

/// What a body returns.
#[derive(Clone, Copy)]
enum Results {
    One,
    /// The same as the only row of an array.
    Last,
    /// An array with a place for each input, which has the result if a NULL follows that input.
    Each,
}

/// The routine of an aggregate for `query::running_aggregates`. `is_whole`: only the last result is wanted.
pub fn running(routine: &Routine, is_whole: bool) -> Routine {
    let aggregate = routine.aggregate.as_ref().expect("it is an aggregate");
    // Only its body has kept that of the transition function.
    let strict = routine.body.contains(&passing_over(true));
    let results = if is_whole {
        Results::Last
    } else {
        Results::Each
    };
    Routine {
        body: body(routine, aggregate, strict, results),
        returns: pseudo::ANY_ARRAY,
        strict: true,
        ..routine.clone()
    }
}

fn passing_over(strict: bool) -> String {
    format!("LOOP CONTINUE WHEN {strict} AND NOT input IS NOT NULL;")
}

/// A `strict` transition function passes over NULLs, and without an initial value begins with the first other one.
fn body(routine: &Routine, aggregate: &Aggregate, strict: bool, results: Results) -> String {
    let fields: String = (1..=routine.parameters.len())
        .map(|number| format!(", input.f{number}"))
        .collect();
    let Aggregate {
        transition,
        finish,
        initial,
        ..
    } = aggregate;
    let is_first = strict && initial.is_none();
    let start =
        (initial.clone()).map_or("NULL".into(), |it| syntax::string_constant(it).to_string());
    let result = (finish.as_ref()).map_or("state".into(), |it| format!("{it}(state)"));
    let step = format!(
        "IF is_first THEN state := input.f1; is_first := false; ELSE state := {transition}(state{fields}); END IF;"
    );
    let fold = format!(
        "IF inputs IS NOT NULL THEN FOREACH input IN ARRAY inputs {} {step} END LOOP; END IF;",
        passing_over(strict)
    );
    let (declared, steps) = match results {
        Results::One => ("", format!("{fold} RETURN {result};")),
        Results::Last => (
            " results ALIAS FOR $0;",
            format!("{fold} results[1] := ROW({result}); RETURN results;"),
        ),
        Results::Each => (
            " results ALIAS FOR $0; counted int := 0;",
            format!(
                "FOREACH input IN ARRAY inputs LOOP \
                 IF pg_catalog.num_nulls(input) = 1 THEN results[counted] := ROW({result}); CONTINUE; END IF; \
                 IF NOT {strict} OR input IS NOT NULL THEN {step} END IF; \
                 counted := counted + 1; results[counted] := NULL; END LOOP; RETURN results;"
            ),
        ),
    };
    format!("DECLARE is_first bool := {is_first};{declared} BEGIN state := {start}; {steps} END")
}

/// The function that a call with these types means. Polymorphic ones are tried with text.
fn part(d: &DdlContext<'_>, name: &ObjectName, types: &[u32]) -> Result<Part> {
    let mut declared = types
        .iter()
        .map(|oid| {
            d.catalog
                .declared_type(*oid, Some(&Polymorphic::stand_in()))
                .map(Some)
        })
        .collect::<Result<_>>()?;
    let parameters: Vec<String> = (1..=types.len())
        .map(|number| format!("${number}"))
        .collect();
    let call = syntax::expression(&format!("{name}({})", parameters.join(", ")))?;
    let (call, returns) = d.analyser.planner_for(d.catalog)?.typed_scalar(
        &call,
        &DFSchema::empty(),
        None,
        &mut declared,
    )?;
    // The check of a domain stands around a call that returns one.
    let call = match &call {
        Expr::ScalarFunction(check) if CastUdf::of(&check.func).is_some() => &check.args[0],
        call => call,
    };
    let function = match call {
        Expr::ScalarFunction(call) => FunctionUdf::of(&call.func).map(|it| &it.function),
        _ => None,
    };
    let function = function
        .ok_or_else(|| Error::unsupported(format!("{name} as a function of an aggregate")))?;
    let routine = function.callee.as_ref().map(|it| &it.routine);
    Ok(Part {
        name: routine.map_or_else(
            || quote_ident(function.name),
            |it| kept_name(&it.name, it.oid),
        ),
        strict: function.strict,
        returns: routine
            .filter(|it| pseudo::is_polymorphic(types[0]) || !pseudo::is_polymorphic(it.returns))
            .map_or(returns.oid(), |it| it.returns),
    })
}
