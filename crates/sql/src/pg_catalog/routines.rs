//! Routines and triggers: pg_proc, pg_aggregate, pg_trigger, and their views in `information_schema`.

use super::definitions::{self, RowBuilder};
use super::listing::Listing;
use super::relations::database;
use super::type_usage::described;
use super::usage::{SPECIFIC, Values, named};
use super::value::*;
use super::{extension_functions, function_names, routine_text};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::routines::{Routine, pseudo};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::context::StatementContext;
use crate::query::type_names::kept_id;
use crate::session::settings_table::display_name;
use std::sync::{Arc, LazyLock};
use types::routine::{Event, Mode, RoutineKind, Timing, Volatility};
use types::{Datum, Result, Row, SqlType};

pub const PG_PROC: u32 = 1255;
pub const PG_TRIGGER: u32 = 2620;
const LANGUAGE_C: u32 = 13;
const PG_TYPE: u32 = 1247;

fn list(is_shown: bool, element: SqlType, values: impl Iterator<Item = Datum>) -> Datum {
    if is_shown {
        array(element, values.collect())
    } else {
        Datum::Null
    }
}

/// The functions of `pg_catalog` that are planned as routines.
pub(crate) fn built_in() -> impl Iterator<Item = &'static Arc<Routine>> {
    (crate::large_objects::routines::ALL.iter())
        .chain(crate::files::ROUTINES.iter())
        .chain(crate::ddl::events::ROUTINES.iter())
        .chain(crate::transaction_ids::routines::ALL.iter())
}

/// Whether one of those has this name. None is immutable.
pub(crate) fn is_built_in(name: &str) -> bool {
    built_in().any(|it| it.name == name)
}

pub fn pg_proc(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_proc")?;
    if ctx.has_rest() {
        static UNLISTED: LazyLock<Result<Vec<Row>>> = LazyLock::new(unlisted_rows);
        out.rows = definitions::pg_proc(ctx)?;
        out.rows.extend(UNLISTED.clone()?);
        for (extension, it) in extension_functions::listed(&ctx.catalog, database(ctx)) {
            let mut values = unlisted_values(it);
            values.extend([
                ("pronamespace", oid(extension.schema)),
                ("proowner", oid(extension.owner)),
                ("prolang", oid(LANGUAGE_C)),
                ("probin", text(&extension_functions::library(extension))),
            ]);
            out.push(&values)?;
        }
    }
    let built_in: Vec<&Arc<Routine>> = built_in().filter(|_| ctx.has_rest()).collect();
    for it in built_in.into_iter().chain(ctx.routines()) {
        let all = || it.parameters.iter();
        let has_modes = all().any(|it| it.mode != Mode::In);
        let variadic = all().find(|it| it.mode == Mode::Variadic).map(|it| {
            let element = ctx
                .catalog
                .sql_type(it.type_oid, -1)
                .and_then(|it| it.element_type());
            element.map_or(pseudo::ANY_ELEMENT, |it| it.oid())
        });
        let defaults: Vec<String> = all()
            .filter_map(|it| routine_text::default_of(ctx, it))
            .collect();
        let standard_body = routine_text::standard_body(ctx, it);
        let (language, source) = match routine_text::language(it) {
            "internal" if it.aggregate.is_none() => (12, &*it.body),
            "internal" => (12, "aggregate_dummy"),
            "sql" => (
                14,
                if standard_body.is_some() {
                    ""
                } else {
                    &it.body
                },
            ),
            _ => (13563, &*it.body),
        };
        out.push(&[
            ("oid", oid(it.oid)),
            ("proname", text(&it.name)),
            ("pronamespace", oid(it.schema)),
            ("proowner", oid(it.owner)),
            ("prolang", oid(language)),
            (
                "procost",
                Datum::Float4(it.cost.unwrap_or(routine_text::DEFAULT_COST)),
            ),
            (
                "prorows",
                Datum::Float4(it.rows.unwrap_or(if it.returns_set {
                    routine_text::DEFAULT_ROWS
                } else {
                    0.0
                })),
            ),
            ("provariadic", oid(variadic.unwrap_or(0))),
            ("prokind", text(&it.kind.name()[..1])),
            ("prosecdef", bool(it.security_definer)),
            ("proleakproof", bool(it.leakproof)),
            ("proisstrict", bool(it.strict)),
            ("proretset", bool(it.returns_set)),
            ("provolatile", volatility(it.volatility)),
            ("proparallel", character(it.parallel.unwrap_or('u'))),
            ("pronargs", int2(it.inputs().count())),
            ("pronargdefaults", int2(defaults.len())),
            ("prorettype", oid(it.returns)),
            ("proargtypes", oid_vector(it.input_types())),
            (
                "proallargtypes",
                list(has_modes, SqlType::Oid, all().map(|it| oid(it.type_oid))),
            ),
            (
                "proargmodes",
                list(
                    has_modes,
                    SqlType::InternalChar,
                    all().map(|it| character(mode_names(it.mode).0)),
                ),
            ),
            (
                "proargnames",
                list(
                    all().any(|it| !it.name.is_empty()),
                    SqlType::Text,
                    all().map(|it| text(&it.name)),
                ),
            ),
            (
                "proargdefaults",
                optional_text(Some(&*defaults.join(", ")).filter(|it| !it.is_empty())),
            ),
            ("prosrc", text(source)),
            ("prosqlbody", optional_text(standard_body.as_deref())),
            (
                "proconfig",
                list(
                    !it.settings.is_empty(),
                    SqlType::Text,
                    it.settings
                        .iter()
                        .map(|(name, value)| text(&format!("{}={value}", display_name(name)))),
                ),
            ),
        ])?;
    }
    Ok(out.rows)
}

/// Those of the built-in functions that can be called by their names: programs look there for what a server can do.
fn unlisted_rows() -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_proc")?;
    for it in (function_names::UNLISTED.iter()).filter(|it| !it.name.contains(' ')) {
        out.push(&unlisted_values(it))?;
    }
    Ok(out.rows)
}

fn unlisted_values(it: &function_names::Unlisted) -> Values {
    let types = it.argument_types();
    let rows = if it.returns_set {
        routine_text::DEFAULT_ROWS
    } else {
        0.0
    };
    vec![
        ("oid", oid(it.oid)),
        ("proname", text(it.name)),
        ("pronamespace", oid(PG_CATALOG_OID)),
        ("proowner", oid(BOOTSTRAP_ROLE_OID)),
        ("prolang", oid(12)),
        ("procost", Datum::Float4(1.0)),
        ("prorows", Datum::Float4(rows)),
        ("provariadic", oid(it.variadic_type())),
        ("prokind", text("f")),
        ("proisstrict", bool(it.function.strict)),
        ("proretset", bool(it.returns_set)),
        ("provolatile", volatility(it.function.volatility)),
        ("proparallel", character('s')),
        ("pronargs", int2(types.len())),
        ("prorettype", oid(it.result_type())),
        ("proargtypes", oid_vector(types)),
        ("prosrc", text(it.name)),
    ]
}

fn volatility(of: Volatility) -> Datum {
    character(match of {
        Volatility::Immutable => 'i',
        Volatility::Stable => 's',
        Volatility::Volatile => 'v',
    })
}

/// In pg_proc, and in the standard.
fn mode_names(mode: Mode) -> (char, &'static str) {
    match mode {
        Mode::In => ('i', "IN"),
        Mode::Out => ('o', "OUT"),
        Mode::InOut => ('b', "INOUT"),
        Mode::Variadic => ('v', "IN"),
        Mode::Table => ('t', "OUT"),
    }
}

pub fn pg_aggregate(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_aggregate")?;
    out.rows = definitions::pg_aggregate(ctx)?;
    let function = |name: &str| {
        kept_id(name.trim_matches('"')).or_else(|| function_names::built_in(name.trim_matches('"')))
    };
    for routine in ctx.catalog.routines(database(ctx)) {
        if let Some(it) = &routine.aggregate {
            out.push(&[
                ("aggfnoid", oid(routine.oid)),
                ("aggkind", character('n')),
                ("aggtransfn", oid(function(&it.transition).unwrap_or(0))),
                (
                    "aggfinalfn",
                    oid(it.finish.as_deref().and_then(function).unwrap_or(0)),
                ),
                ("aggfinalmodify", character('r')),
                ("aggmfinalmodify", character('r')),
                ("aggtranstype", oid(it.state)),
                ("agginitval", optional_text(it.initial.as_deref())),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn pg_trigger(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_trigger")?;
    for (relation, _, it) in ctx.triggers() {
        let timing = match it.timing {
            Timing::After => 0,
            Timing::Before => 2,
            Timing::InsteadOf => 64,
        };
        let events: usize = it.events.iter().map(|event| 4 << *event as usize).sum();
        out.push(&[
            ("oid", oid(it.oid)),
            ("tgrelid", oid(relation)),
            (
                "tgparentid",
                oid(ctx
                    .catalog
                    .table(relation)
                    .and_then(|table| table.original_of(it.oid))
                    .unwrap_or(0)),
            ),
            ("tgname", text(&it.name)),
            ("tgfoid", oid(it.function)),
            (
                "tgtype",
                int2(usize::from(it.for_each_row) + timing + events),
            ),
            ("tgenabled", character(it.enabled.code())),
            (
                "tgconstraint",
                oid(if it.is_constraint { it.oid } else { 0 }),
            ),
            ("tgconstrrelid", oid(it.referenced_table.unwrap_or(0))),
            ("tgdeferrable", bool(it.deferred.is_some())),
            ("tginitdeferred", bool(it.deferred == Some(true))),
            ("tgnargs", int2(it.arguments.len())),
            (
                "tgattr",
                int2_vector(it.columns.iter().map(|at| *at as i16 + 1).collect()),
            ),
            (
                "tgargs",
                Datum::Bytea(
                    it.arguments
                        .iter()
                        .flat_map(|it| it.bytes().chain([0]))
                        .collect(),
                ),
            ),
            ("tgqual", optional_text(it.when.as_deref())),
            ("tgoldtable", optional_text(it.old_table.as_deref())),
            ("tgnewtable", optional_text(it.new_table.as_deref())),
        ])?;
    }
    Ok(out.rows)
}

/// Rows of pg_depend, by which pg_dump puts a routine after its types and relations, and before its triggers.
pub(super) fn add_dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    use super::relations::PG_CLASS;
    let catalog = &ctx.catalog;
    let mut add = |class, object, needed_class, needed| {
        super::belonging::needs(out, (class, object), (needed_class, needed))
    };
    for routine in ctx.routines() {
        for needed in routine
            .types()
            .filter_map(|it| Some(catalog.listed_type(&ctx.settings, it)?.0.type_oids().0))
        {
            match needed.checked_sub(crate::catalog::row_types::DERIVED_ID_STEP) {
                Some(relation) => add(PG_PROC, routine.oid, PG_CLASS, relation)?,
                None => add(PG_PROC, routine.oid, PG_TYPE, needed)?,
            }
        }
        for relation in &routine.depends_on {
            add(PG_PROC, routine.oid, PG_CLASS, *relation)?;
        }
        for key in crate::ddl::constraints_of_body(catalog, routine) {
            add(PG_PROC, routine.oid, super::relations::PG_CONSTRAINT, key)?;
        }
    }
    ctx.triggers()
        .try_for_each(|(.., it)| add(PG_TRIGGER, it.oid, PG_PROC, it.function))
}

fn schema_name(ctx: &StatementContext, schema: u32) -> Datum {
    optional_text(ctx.catalog.schema(schema).map(|it| it.name.as_str()))
}

/// The name by which the standard's views tell overloads apart.
pub(super) fn specific_name(routine: &Routine) -> String {
    format!("{}_{}", routine.name, routine.oid)
}

fn specific(ctx: &StatementContext, routine: &Routine) -> Values {
    named(ctx, SPECIFIC, routine.schema, &specific_name(routine))
}

pub fn routines(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "routines")?;
    let yes = |is: bool| text(if is { "YES" } else { "NO" });
    for it in ctx.routines() {
        let mut row = specific(ctx, it);
        if it.kind != RoutineKind::Procedure {
            row.extend(
                [
                    "data_type",
                    "type_udt_catalog",
                    "type_udt_schema",
                    "type_udt_name",
                ]
                .into_iter()
                .zip(described(ctx, it.returns)),
            );
            row.push(("dtd_identifier", text("0")));
            row.push(("is_null_call", yes(it.strict)));
        }
        if it.kind != RoutineKind::Aggregate {
            row.extend([
                ("routine_type", text(&it.kind.name().to_uppercase())),
                (
                    "routine_definition",
                    text(routine_text::standard_body(ctx, it).map_or(&*it.body, |_| "")),
                ),
            ]);
        }
        let language = routine_text::language(it);
        row.extend([
            ("routine_catalog", text(&ctx.settings.database)),
            ("routine_schema", schema_name(ctx, it.schema)),
            ("routine_name", text(&it.name)),
            (
                "routine_body",
                text(if language == "sql" { "SQL" } else { "EXTERNAL" }),
            ),
            ("external_language", text(&language.to_uppercase())),
            ("schema_level_routine", yes(true)),
            ("max_dynamic_result_sets", int4(0)),
            ("as_locator", yes(false)),
            ("is_udt_dependent", yes(false)),
            ("parameter_style", text("GENERAL")),
            ("sql_data_access", text("MODIFIES")),
            (
                "is_deterministic",
                yes(it.volatility == Volatility::Immutable),
            ),
            (
                "security_type",
                text(if it.security_definer {
                    "DEFINER"
                } else {
                    "INVOKER"
                }),
            ),
        ]);
        out.push(&row)?;
    }
    Ok(out.rows)
}

pub fn parameters(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "parameters")?;
    for routine in ctx.routines() {
        for (number, it) in (1..).zip(&routine.parameters) {
            let mut row = specific(ctx, routine);
            row.extend(
                super::type_usage::TYPE
                    .into_iter()
                    .zip(described(ctx, it.type_oid)),
            );
            row.extend([
                ("dtd_identifier", text(&number.to_string())),
                ("is_result", text("NO")),
                ("as_locator", text("NO")),
                ("ordinal_position", int4(number)),
                ("parameter_mode", text(mode_names(it.mode).1)),
                (
                    "parameter_name",
                    optional_text(Some(&*it.name).filter(|it| !it.is_empty())),
                ),
                (
                    "parameter_default",
                    optional_text(routine_text::default_of(ctx, it).as_deref()),
                ),
            ]);
            out.push(&row)?;
        }
    }
    Ok(out.rows)
}

pub fn triggers(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("information_schema", "triggers")?;
    let mut counts = std::collections::BTreeMap::new();
    for (relation, name, it) in ctx.triggers() {
        let schema = ctx
            .catalog
            .table(relation)
            .map(|it| it.schema)
            .or(ctx.catalog.view(relation).map(|it| it.schema));
        let schema = schema_name(ctx, schema.unwrap_or(0));
        for event in it.events.iter().filter(|it| **it != Event::Truncate) {
            let order = counts
                .entry((relation, event, it.timing.name(), it.for_each_row))
                .or_insert(0);
            *order += 1;
            out.push(&[
                ("trigger_catalog", text(&ctx.settings.database)),
                ("trigger_schema", schema.clone()),
                ("trigger_name", text(&it.name)),
                ("event_manipulation", text(event.name())),
                ("event_object_catalog", text(&ctx.settings.database)),
                ("event_object_schema", schema.clone()),
                ("event_object_table", text(name)),
                ("action_order", int4(*order)),
                (
                    "action_condition",
                    optional_text(
                        routine_text::trigger_condition(ctx, relation, it, false).as_deref(),
                    ),
                ),
                (
                    "action_statement",
                    optional_text(routine_text::trigger_action(ctx, it).as_deref()),
                ),
                (
                    "action_orientation",
                    text(if it.for_each_row { "ROW" } else { "STATEMENT" }),
                ),
                ("action_timing", text(it.timing.name())),
                (
                    "action_reference_old_table",
                    optional_text(it.old_table.as_deref()),
                ),
                (
                    "action_reference_new_table",
                    optional_text(it.new_table.as_deref()),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}
