//! Users' functions as conflict rules. One takes the earlier and the later value of a column, or row of a table, and gives the one that
//! is to be. Every cluster calls it with the same arguments, so it must depend on nothing else.

use super::states::States;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::replicated::ChosenRule;
use crate::catalog::routines::Routine;
use crate::context::StatementContext;
use crate::functions::Registry;
use crate::query::type_names;
use crate::routines::Callee;
use replication::{Cell, Resolution, Rule, State};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::lexer::{Symbol, TokenKind, tokenize};
use types::routine::{RoutineKind, Volatility};
use types::{Datum, Error, Result, Row, SqlState, SqlType};
use xxhash_rust::xxh3::xxh3_64;

/// Words that give other values in other places although they are no calls, or that run any statement.
const UNSTABLE_WORDS: [&str; 13] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "execute",
    "localtime",
    "localtimestamp",
    "session_user",
    "system_user",
    "user",
];

pub(super) fn are_used(states: &States) -> bool {
    let mut rules = states.rules.columns.values().chain([&states.rules.row]);
    rules.any(|rule| *rule == Rule::Function)
}

/// A rule as clusters compare it, and as views show it. 55000 if its function is gone.
pub(super) fn words(catalog: &Catalog, chosen: ChosenRule) -> Result<String> {
    let Some(oid) = chosen.function else {
        return Ok(chosen.rule.name().to_owned());
    };
    let routine = routine(catalog, oid)?;
    let digest = xxh3_64(body_of(catalog, routine).as_bytes()) as u32 ^ u32::from(routine.strict);
    Ok(format!("function {} (body {digest:08x})", routine.name))
}

/// Whether a function can be the rule of a table, or of the column at `position`.
pub(crate) fn check(
    ctx: &StatementContext,
    catalog: &Catalog,
    oid: ObjectId,
    table: &Table,
    position: Option<usize>,
) -> Result<()> {
    let invalid = |message| Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message);
    let own = catalog
        .routine(oid)
        .filter(|it| it.kind == RoutineKind::Function);
    let routine = own.ok_or_else(|| invalid("a conflict rule must be a user's function".into()))?;
    let (name, wanted) = (&routine.name, value_type(table, position));
    if !fits(catalog, routine, &wanted) {
        let message = format!(
            "function {name} must take two arguments of type {0} and return {0}",
            wanted.bare_name()
        );
        return Err(invalid(message).hint("The earlier value comes first."));
    }
    let (instance, _) = ctx.effects.session()?;
    let (mut seen, mut left) = (BTreeSet::new(), vec![Arc::clone(routine)]);
    while let Some(routine) = left.pop() {
        if seen.insert(routine.oid)
            && let Some(flaw) = flaw(&routine, catalog, &instance.registry, &mut left)?
        {
            return Err(invalid(format!("function {name} is not deterministic"))
                .detail(format!("Function {} {flaw}.", routine.name))
                .hint("All clusters must get the same result of the same arguments."));
        }
    }
    Ok(())
}

/// The cells of a state's row once the functions have decided; `None`: there is no row. `shown` is what the other rules say.
pub(super) async fn decide(
    states: &States,
    ctx: &StatementContext,
    state: &State,
    shown: Option<&Resolution<'_>>,
) -> Result<Option<Vec<Cell>>> {
    let (table, replicated) = (&states.table, states.replicated());
    let blank = states.key_row(&state.versions()[0].cells)?;
    let mut cells = shown.map(|it| it.cells.to_vec());
    if let Some(function) = replicated.rule.function {
        let live = Vec::from_iter(table.live_columns().map(|(position, _)| position));
        let mut records = Vec::new();
        for version in state
            .rivals()
            .filter(|it| it.is_live() || !states.rules.keeps_updates())
        {
            let mut row = blank.clone();
            states.fill(&mut row, &version.cells)?;
            records.push(match version.is_live() {
                true => table
                    .row_type()
                    .record(live.iter().map(|at| row[*at].clone()).collect()),
                false => Datum::Null,
            });
        }
        records.dedup();
        if records.len() > 1 {
            let ruled = cells.take().unwrap_or_default();
            if let Datum::Record(record) =
                fold(ctx, function, value_type(table, None), records).await?
            {
                let mut row = blank.clone();
                let values = live.iter().zip(&record.values);
                values
                    .filter(|(at, _)| blank[**at].is_null())
                    .for_each(|(at, it)| row[*at] = it.clone());
                let own = |cell: &Cell| {
                    Cell::find(&ruled, cell.column)
                        .filter(|it| states.rules.columns.contains_key(&it.column))
                };
                cells = Some(Vec::from_iter(
                    states
                        .cells(&row)
                        .into_iter()
                        .map(|it| own(&it).cloned().unwrap_or(it)),
                ));
            }
        }
    }
    for (column, values) in shown.map_or(&[][..], |it| &it.disputes) {
        let Some(position) = states.position(*column) else {
            continue;
        };
        let function = replicated.columns[&position]
            .rule
            .and_then(|it| it.function);
        let cell = cells.iter_mut().flatten().find(|it| it.column == *column);
        if let Some((function, cell)) = function.zip(cell) {
            let values: Row = values
                .iter()
                .map(|it| states.datum(it, position))
                .collect::<Result<_>>()?;
            let value = fold(ctx, function, value_type(table, Some(position)), values).await?;
            cell.value = states.value(&value, position);
        }
    }
    Ok(cells)
}

/// Calls a function with the first two values, then with its result and the next one.
async fn fold(
    ctx: &StatementContext,
    function: ObjectId,
    sql_type: SqlType,
    values: Row,
) -> Result<Datum> {
    let routine = routine(&ctx.catalog, function)?;
    if !fits(&ctx.catalog, routine, &sql_type) {
        let message = format!(
            "function {} does not take {}",
            routine.name,
            sql_type.bare_name()
        );
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let callee = Arc::new(Callee::new(&ctx.catalog, routine, None)?);
    let mut values = values.into_iter();
    let mut result = values.next().unwrap_or(Datum::Null);
    for later in values {
        result = match routine.strict && (result.is_null() || later.is_null()) {
            true => Datum::Null,
            false => ctx.call(&callee, vec![result, later], None).await?,
        };
    }
    Ok(result)
}

fn routine(catalog: &Catalog, oid: ObjectId) -> Result<&Arc<Routine>> {
    let found = catalog
        .routine(oid)
        .filter(|it| it.volatility == Volatility::Immutable);
    found.ok_or_else(|| {
        let message = "the function of a conflict rule was dropped, or is not immutable any more";
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("Choose another rule with phantom.set_conflict_rule().")
    })
}

/// With names in the place of object ids, which differ between clusters.
fn body_of(catalog: &Catalog, routine: &Routine) -> String {
    type_names::shown(&routine.body, catalog, routine.database, &[])
}

fn value_type(table: &Table, position: Option<usize>) -> SqlType {
    match position {
        Some(position) => table.columns[position].sql_type.clone(),
        None => SqlType::Composite(table.row_type()),
    }
}

fn fits(catalog: &Catalog, routine: &Routine, wanted: &SqlType) -> bool {
    let is_wanted = |oid| {
        catalog
            .declared_type(oid, None)
            .is_ok_and(|it| it.oid() == wanted.oid())
    };
    let inputs = routine.input_types();
    inputs.len() == 2
        && !routine.returns_set
        && inputs.into_iter().chain([routine.returns]).all(is_wanted)
}

/// Why a routine may give different results, as far as the words of its body tell. Adds the routines that it may call.
fn flaw(
    routine: &Routine,
    catalog: &Catalog,
    registry: &Registry,
    called: &mut Vec<Arc<Routine>>,
) -> Result<Option<String>> {
    if routine.volatility != Volatility::Immutable {
        return Ok(Some("is not declared IMMUTABLE".into()));
    }
    let body = body_of(catalog, routine);
    let tokens = tokenize(&body)?;
    let word = |at: usize| match (tokens[at].kind, tokens[at].text(&body)) {
        (TokenKind::Name | TokenKind::Keyword(_), text) => text.to_ascii_lowercase(),
        (TokenKind::QuotedName, text) => text.trim_matches('"').to_owned(),
        _ => String::new(),
    };
    let is = |at: usize, symbol| {
        tokens
            .get(at)
            .is_some_and(|it| it.kind == TokenKind::Symbol(symbol))
    };
    for at in 0..tokens.len() {
        let name = word(at);
        if is(at + 1, Symbol::LeftParen) {
            let overloads = registry.overloads(&name);
            if (!overloads.is_empty() || crate::pg_catalog::routines::is_built_in(&name))
                && overloads
                    .iter()
                    .all(|it| it.volatility != Volatility::Immutable)
            {
                return Ok(Some(format!("calls {name}(), which is not immutable")));
            }
            called.extend(
                catalog
                    .routines(routine.database)
                    .filter(|it| it.name == name)
                    .cloned(),
            );
        } else if tokens[at].kind != TokenKind::QuotedName && UNSTABLE_WORDS.contains(&&name[..]) {
            return Ok(Some(format!("uses {}", name.to_uppercase())));
        } else if ["from", "join"].contains(&&name[..]) && at + 1 < tokens.len() {
            let last = if is(at + 2, Symbol::Dot) {
                at + 3
            } else {
                at + 1
            };
            let name = word(last.min(tokens.len() - 1));
            let mut schemas = catalog.schemas(routine.database);
            if schemas.any(|it| catalog.relation_in(it.oid, &name).is_some()) {
                return Ok(Some(format!("reads relation {name}")));
            }
        }
    }
    Ok(None)
}
