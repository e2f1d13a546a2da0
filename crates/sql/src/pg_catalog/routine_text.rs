//! Definitions of routines and triggers as text: what `pg_get_functiondef`, `pg_get_triggerdef` and their kin give.

use super::extension_names::Qualifier;
use super::relations::as_table;
use super::{deparse, expression_text, with_types};
use crate::catalog::routines::{Language, Parameter, Routine, Trigger};
use crate::context::StatementContext;
use crate::ddl::quote_ident;
use crate::functions::triggers::BuiltInTrigger;
use crate::session::settings_table::display_name;
use types::routine::{Event, Mode, RoutineKind, Volatility};

/// PostgreSQL's estimates where a definition gives none.
pub const DEFAULT_COST: f32 = 100.0;
pub const DEFAULT_ROWS: f32 = 1000.0;

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn named(ctx: &StatementContext, parameter: &Parameter) -> String {
    let shown = ctx.catalog.name_in_signature(
        super::relations::database(ctx),
        &ctx.settings.search_path,
        parameter.type_oid,
    );
    match parameter.name.as_str() {
        "" => shown,
        name => format!("{} {shown}", quote_ident(name)),
    }
}

pub fn default_of(ctx: &StatementContext, parameter: &Parameter) -> Option<String> {
    let text = parameter.default.as_ref()?;
    let is_untyped = matches!(syntax::expression(text), Ok(sqlparser::ast::Expr::Value(_)))
        && (text == "NULL" || text.ends_with('\''));
    let oid = parameter.type_oid;
    if !is_untyped || crate::catalog::routines::pseudo::is_polymorphic(oid) {
        return Some(with_types(ctx, &expression_text::shown(text, None)));
    }
    let database = super::relations::database(ctx);
    let name = (ctx.catalog).name_in_signature(database, &ctx.settings.search_path, oid);
    // In a cast, unlike in a signature, these two keywords mean a length of one.
    let name = match name.as_str() {
        "character" => "bpchar",
        "character[]" => "bpchar[]",
        "bit" => "\"bit\"",
        "bit[]" => "\"bit\"[]",
        other => other,
    };
    Some(format!("{text}::{name}"))
}

pub fn arguments(ctx: &StatementContext, routine: &Routine, with_defaults: bool) -> String {
    let one = |parameter: &Parameter| {
        let mode = match parameter.mode {
            Mode::In if routine.kind == RoutineKind::Procedure => "IN ",
            Mode::In => "",
            Mode::Out => "OUT ",
            Mode::InOut => "INOUT ",
            Mode::Variadic => "VARIADIC ",
            Mode::Table => return None,
        };
        let default = default_of(ctx, parameter)
            .filter(|_| with_defaults)
            .map(|it| format!(" DEFAULT {it}"));
        Some(format!(
            "{mode}{}{}",
            named(ctx, parameter),
            default.unwrap_or_default()
        ))
    };
    routine
        .parameters
        .iter()
        .filter_map(one)
        .collect::<Vec<_>>()
        .join(", ")
}

/// `None`: it is a procedure.
pub fn result(ctx: &StatementContext, routine: &Routine) -> Option<String> {
    let columns: Vec<String> = routine
        .parameters
        .iter()
        .filter(|it| it.mode == Mode::Table)
        .map(|it| named(ctx, it))
        .collect();
    let shown = ctx.catalog.name_in_signature(
        super::relations::database(ctx),
        &ctx.settings.search_path,
        routine.returns,
    );
    (routine.kind != RoutineKind::Procedure).then(|| {
        match (columns.is_empty(), routine.returns_set) {
            (false, _) => format!("TABLE({})", columns.join(", ")),
            (_, true) => format!("SETOF {shown}"),
            _ => shown,
        }
    })
}

/// `None`: its body is a string.
pub fn standard_body(ctx: &StatementContext, routine: &Routine) -> Option<String> {
    (routine.language == Language::StandardSql).then(|| {
        let qualified = Qualifier::new(ctx).and_then(|it| it.body(routine));
        let body = qualified.unwrap_or_else(|| routine.body.clone());
        let body = crate::ddl::body_with_short_names(ctx, routine, body);
        match with_types(ctx, &syntax::readable(&body)) {
            body if body.is_empty() || body.ends_with(';') => format!("BEGIN ATOMIC\n {body}\nEND"),
            body => body,
        }
    })
}

pub fn language(routine: &Routine) -> &'static str {
    match routine.language {
        _ if routine.aggregate.is_some() => "internal",
        Language::Plpgsql => "plpgsql",
        Language::Internal => "internal",
        Language::Sql | Language::StandardSql => "sql",
    }
}

/// `None`: it is an aggregate.
pub fn definition(ctx: &StatementContext, routine: &Routine) -> Option<String> {
    let (kind, name) = (routine.kind.name(), ctx.catalog.routine_name(&[], routine));
    let mut lines = vec![format!(
        "CREATE OR REPLACE {} {name}({})",
        kind.to_uppercase(),
        arguments(ctx, routine, true)
    )];
    lines.extend(result(ctx, routine).map(|it| format!(" RETURNS {it}")));
    lines.push(format!(" LANGUAGE {}", language(routine)));
    let flags = [
        (routine.volatility == Volatility::Immutable, " IMMUTABLE"),
        (routine.volatility == Volatility::Stable, " STABLE"),
        (routine.parallel == Some('s'), " PARALLEL SAFE"),
        (routine.parallel == Some('r'), " PARALLEL RESTRICTED"),
        (routine.strict, " STRICT"),
        (routine.security_definer, " SECURITY DEFINER"),
        (routine.leakproof, " LEAKPROOF"),
    ];
    let mut attributes: String = flags
        .into_iter()
        .filter_map(|(is_set, word)| is_set.then_some(word))
        .collect();
    attributes.extend(
        routine
            .cost
            .filter(|it| *it != DEFAULT_COST)
            .map(|it| format!(" COST {it}")),
    );
    attributes.extend(
        routine
            .rows
            .filter(|it| *it != DEFAULT_ROWS)
            .map(|it| format!(" ROWS {it}")),
    );
    lines.extend(Some(attributes).filter(|it| !it.is_empty()));
    for (name, value) in &routine.settings {
        let mut values = match name.as_str() {
            "search_path" => crate::session::settings::split_identifiers(value),
            _ => vec![value.clone()],
        };
        values.resize(values.len().max(1), String::new());
        lines.push(format!(
            " SET {} TO {}",
            quote_ident(display_name(name)),
            values
                .iter()
                .map(|it| literal(it))
                .collect::<Vec<_>>()
                .join(", ")
        ));
    }
    let mut quote = format!("${kind}");
    while routine.body.contains(&quote) {
        quote.push('x');
    }
    lines.push(
        standard_body(ctx, routine)
            .unwrap_or_else(|| format!("AS {quote}${}{quote}$", routine.body)),
    );
    routine.aggregate.is_none().then(|| lines.join("\n") + "\n")
}

pub fn trigger_condition(
    ctx: &StatementContext,
    relation: u32,
    trigger: &Trigger,
    pretty: bool,
) -> Option<String> {
    let text = trigger.when.as_ref()?;
    let table = as_table(ctx, relation);
    let qualified = Qualifier::new(ctx).and_then(|it| it.expression(table.as_deref(), text));
    Some(with_types(
        ctx,
        &expression_text::shown_as(qualified.as_ref().unwrap_or(text), table.as_deref(), pretty),
    ))
}

pub fn trigger_action(ctx: &StatementContext, trigger: &Trigger) -> Option<String> {
    let name = match BuiltInTrigger::by_oid(&ctx.catalog, trigger.function) {
        Some(own) => match ctx.catalog.extension(trigger.function) {
            Some(of) => ctx
                .catalog
                .member_name(of, &ctx.settings.search_path, own.name),
            None => own.name.to_string(),
        },
        None => ctx.catalog.routine_name(
            &ctx.settings.search_path,
            ctx.catalog.routine(trigger.function)?,
        ),
    };
    Some(format!(
        "EXECUTE FUNCTION {name}({})",
        trigger
            .arguments
            .iter()
            .map(|it| literal(it))
            .collect::<Vec<_>>()
            .join(", ")
    ))
}

/// `pretty`: the relation has its schema only if the search path does not find it.
pub fn trigger_definition(
    ctx: &StatementContext,
    relation: u32,
    trigger: &Trigger,
    pretty: bool,
) -> Option<String> {
    let table = as_table(ctx, relation)?;
    let on = match pretty {
        true => deparse::shown_name(
            &ctx.catalog,
            &ctx.settings,
            table.database,
            table.schema,
            &table.name,
            table.oid,
        ),
        false => format!(
            "{}.{}",
            quote_ident(&ctx.catalog.schema(table.schema)?.name),
            quote_ident(&table.name)
        ),
    };
    let columns: Vec<String> = trigger
        .columns
        .iter()
        .map(|at| quote_ident(&table.columns[*at].name))
        .collect();
    let events = trigger.events.iter().map(|event| match event {
        Event::Update if !columns.is_empty() => format!("UPDATE OF {}", columns.join(", ")),
        other => other.name().into(),
    });
    let kind = if trigger.is_constraint {
        "CONSTRAINT TRIGGER"
    } else {
        "TRIGGER"
    };
    let mut text = format!(
        "CREATE {kind} {} {} {} ON {on}",
        quote_ident(&trigger.name),
        trigger.timing.name(),
        events.collect::<Vec<_>>().join(" OR ")
    );
    if let Some(it) = trigger.referenced_table.and_then(|it| as_table(ctx, it)) {
        let (catalog, settings) = (&ctx.catalog, &ctx.settings);
        text += " FROM ";
        text += &deparse::shown_name(catalog, settings, it.database, it.schema, &it.name, it.oid);
    }
    text += match trigger.deferred {
        Some(true) => " DEFERRABLE INITIALLY DEFERRED",
        Some(false) => " DEFERRABLE INITIALLY IMMEDIATE",
        None if trigger.is_constraint => " NOT DEFERRABLE INITIALLY IMMEDIATE",
        None if trigger.old_table.is_some() || trigger.new_table.is_some() => " REFERENCING",
        None => "",
    };
    text.extend(
        trigger
            .old_table
            .as_ref()
            .map(|it| format!(" OLD TABLE AS {}", quote_ident(it))),
    );
    text.extend(
        trigger
            .new_table
            .as_ref()
            .map(|it| format!(" NEW TABLE AS {}", quote_ident(it))),
    );
    text += if trigger.for_each_row {
        " FOR EACH ROW "
    } else {
        " FOR EACH STATEMENT "
    };
    text.extend(
        trigger_condition(ctx, relation, trigger, pretty).map(|it| format!("WHEN ({it}) ")),
    );
    Some(text + &trigger_action(ctx, trigger)?)
}
