//! What an object was made with, as SQL text.

use super::session::search_path;
use super::*;
use crate::ddl::short_names::with_short_names;
use crate::dml::updatable;
use crate::pg_catalog::expression_text::in_session_style;
use crate::pg_catalog::extension_names::Qualifier;
use crate::pg_catalog::rules::view_text_as;
use crate::pg_catalog::{expression_text, with_types};
use types::routine::Event;

/// Of `pg_relation_is_updatable`.
const EVENT_BITS: [(Event, i32); 3] = [(Event::Update, 4), (Event::Insert, 8), (Event::Delete, 16)];

fn type_name(ctx: &StatementContext, oid: u32, modifier: Option<i32>) -> String {
    let own = (ctx.catalog).modified_type_name(&ctx.settings, oid, modifier.unwrap_or(-1));
    own.unwrap_or_else(|| format_type(oid, modifier))
}

pub(super) fn definitions(to: &mut Register<'_>) {
    to.add("format_type", &[Oid, Int4], Text, |ctx, args| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let modifier = match args.get(1) {
            Some(Datum::Int4(modifier)) => Some(*modifier),
            _ => None,
        };
        Ok(text(&type_name(ctx, object_at(ctx, args, 0)?, modifier)))
    });
    to.add(
        "oidvectortypes",
        &[SqlType::OidVector],
        Text,
        |ctx, args| {
            let Some(Datum::Array(types)) = args.first() else {
                return Err(bad_call("oidvectortypes"));
            };
            let name = |at| Ok(type_name(ctx, object_at(ctx, &types.elements, at)?, None));
            let names: Result<Vec<String>> = (0..types.elements.len()).map(name).collect();
            Ok(text(&names?.join(", ")))
        },
    );
    to.add("pg_get_expr", &[Text, Oid], Text, expression);
    to.add("pg_get_expr", &[Text, Oid, Bool], Text, expression);
    to.add("pg_get_constraintdef", &[Oid], Text, constraint_definition);
    to.add(
        "pg_get_constraintdef",
        &[Oid, Bool],
        Text,
        constraint_definition,
    );
    to.add("pg_get_indexdef", &[Oid], Text, index_definition);
    to.add(
        "pg_get_indexdef",
        &[Oid, Int4, Bool],
        Text,
        index_definition,
    );
    to.add("pg_get_viewdef", &[Oid], Text, view_definition);
    for arguments in [&[Text][..], &[Text, Bool]] {
        to.add("pg_get_viewdef", arguments, Text, |ctx, args| {
            let (schema, name) = names::split_qualified(text_at(args, 0)?)?;
            let view =
                ctx.catalog
                    .require(database(ctx), &search_path(ctx), schema.as_deref(), &name)?;
            view_definition(ctx, &[Datum::Oid(view.oid()), Datum::Bool(is_pretty(args))])
        });
    }
    to.add("pg_get_viewdef", &[Oid, Bool], Text, view_definition);
    to.add("pg_get_viewdef", &[Oid, Int4], Text, view_definition);
    to.add("pg_get_userbyid", &[Oid], Name, |ctx, args| {
        let oid = oid_at(args, 0)?;
        Ok(match ctx.catalog.role(oid) {
            Some(role) => text(&role.name),
            None => text(&format!("unknown (OID={oid})")),
        })
    });
    to.add(
        "pg_get_serial_sequence",
        &[Text, Text],
        Text,
        serial_sequence,
    );
    to.add(
        "pg_relation_is_publishable",
        &[Regclass],
        Bool,
        |ctx, args| {
            let table = ctx.catalog.table(object_at(ctx, args, 0)?);
            Ok(Datum::Bool(table.is_some()))
        },
    );
    to.add(
        "pg_relation_is_updatable",
        &[Regclass, Bool],
        Int4,
        |ctx, args| {
            let (relation, with_triggers) =
                (object_at(ctx, args, 0)?, args[1] == Datum::Bool(true));
            let any = writable_columns(ctx, relation).contains(&true);
            let takes = |event| any || is_replaced(ctx, relation, event, with_triggers);
            let taken = EVENT_BITS.into_iter().filter(|(event, _)| takes(*event));
            Ok(Datum::Int4(taken.map(|(_, bit)| bit).sum()))
        },
    );
    to.add(
        "pg_column_is_updatable",
        &[Regclass, Int2, Bool],
        Bool,
        |ctx, args| {
            let (relation, number) = (object_at(ctx, args, 0)?, int4_at(args, 1)?);
            let replaces = |event| is_replaced(ctx, relation, event, args[2] == Datum::Bool(true));
            let all = replaces(Event::Update) && replaces(Event::Delete);
            let mut columns = (1..).zip(writable_columns(ctx, relation));
            Ok(Datum::Bool(columns.any(|(at, is_writable)| {
                at == number && (is_writable || all)
            })))
        },
    );
    to.immutable("quote_ident", &[Text], Text, |_, args| {
        Ok(text(&quote_ident(text_at(args, 0)?)))
    });
}

/// The type's SQL name: with its modifier, or, without one, as in error messages.
pub(super) fn format_type(oid: u32, modifier: Option<i32>) -> String {
    if oid == 0 {
        return "-".into();
    }
    let found = SqlType::from_oid_typmod(oid, modifier.unwrap_or(-1));
    match found {
        Some(found) if modifier.is_none() => found.bare_name(),
        Some(found) => found.name(),
        None => crate::pg_catalog::type_names::shown(oid).unwrap_or_else(|| "???".into()),
    }
}

fn expression(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (given, relation, pretty) = (text_at(args, 0)?, object_at(ctx, args, 1)?, is_pretty(args));
    // The bound of a default partition is no expression.
    if given == "DEFAULT" {
        return Ok(text(given));
    }
    let table = ctx.catalog.table(relation);
    let table = table
        .or_else(|| ctx.catalog.table_of_index(relation))
        .map(|it| &**it);
    let qualified = Qualifier::new(ctx).and_then(|it| it.expression(table, given));
    let named = qualified.as_deref().unwrap_or(given);
    // Only the conditions of policies read relations.
    let named = match table.is_some_and(|it| !it.row_security.policies.is_empty()) {
        true => with_short_names(ctx, named, syntax::expression),
        false => named.into(),
    };
    let shown = match named == given && !pretty {
        true => with_types(ctx, given),
        false => {
            let shown = expression_text::shown_again(&named, table, pretty);
            with_types(ctx, &syntax::readable(&shown))
        }
    };
    Ok(text(&in_session_style(ctx, shown)))
}

fn constraint_definition(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let oid = object_at(ctx, args, 0)?;
    let pretty = is_pretty(args);
    let shown = deparse::table_of_constraint(&ctx.catalog, database(ctx), oid)
        .and_then(|table| {
            let qualified = Qualifier::new(ctx).map(|it| it.part(table, oid));
            let table = qualified.as_ref().unwrap_or(table);
            deparse::constraint_definition(&ctx.catalog, &ctx.settings, table, oid, pretty)
        })
        .or_else(|| crate::pg_catalog::domains::check_definition(ctx, oid, pretty))
        .or_else(|| trigger_constraint(ctx, oid).map(String::from))
        .map(|shown| in_session_style(ctx, with_types(ctx, &shown)));
    Ok(optional_text(shown.as_deref()))
}

fn trigger_constraint(ctx: &StatementContext, oid: u32) -> Option<&'static str> {
    let mut triggers = ctx.catalog.triggers(database(ctx));
    let (.., trigger) = triggers.find(|(.., it)| it.oid == oid && it.is_constraint)?;
    Some(match trigger.deferred {
        None => "TRIGGER",
        Some(false) => "TRIGGER DEFERRABLE",
        Some(true) => "TRIGGER DEFERRABLE INITIALLY DEFERRED",
    })
}

/// Asked for by a last argument.
fn is_pretty(args: &[Datum]) -> bool {
    args.last() == Some(&Datum::Bool(true))
}

fn index_definition(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let oid = object_at(ctx, args, 0)?;
    let pretty = is_pretty(args);
    let Some(table) = ctx.catalog.table_of_index(oid) else {
        return Ok(Datum::Null);
    };
    let qualified = Qualifier::new(ctx).map(|it| it.part(table, oid));
    let table = qualified.as_ref().unwrap_or(table);
    let number = match args.get(1) {
        Some(_) => int4_at(args, 1)?,
        None => 0,
    };
    if number == 0 {
        let shown =
            deparse::index_definition(&ctx.catalog, &ctx.settings.search_path, table, oid, pretty);
        let shown = shown.map(|shown| with_types(ctx, &shown));
        return Ok(optional_text(shown.as_deref()));
    }
    let all = crate::pg_catalog::indexes::indexes(table);
    let shown = all.iter().find(|index| index.oid == oid).and_then(|index| {
        let at = usize::try_from(number - 1).ok()?;
        match index.columns.get(at) {
            Some(column) => Some(deparse::index_key(table, column, pretty)),
            // INCLUDE columns come after those of the key.
            None => {
                let include = index.index?.include.get(at - index.columns.len())?;
                Some(quote_ident(&table.columns[*include].name))
            }
        }
    });
    Ok(text(&with_types(ctx, &shown.unwrap_or_default())))
}

fn view_definition(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let view = ctx.catalog.stored_query(object_at(ctx, args, 0)?);
    // A column at which to wrap lines implies it.
    let pretty = is_pretty(args) || matches!(args, [_, Datum::Int4(_)]);
    Ok(view.map_or(Datum::Null, |it| text(&view_text_as(ctx, it, pretty))))
}

/// `pg_get_serial_sequence(table, column)`: the first is read as SQL, the second as it is.
fn serial_sequence(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (schema, name) = names::split_qualified(text_at(args, 0)?)?;
    let column = text_at(args, 1)?;
    let found = ctx
        .catalog
        .require(database(ctx), &search_path(ctx), schema.as_deref(), &name);
    if found.is_err() && super::lookups::composite_class(ctx, schema.as_deref(), &name).is_some() {
        return Ok(Datum::Null);
    }
    let Relation::Table(table) = found? else {
        return Ok(Datum::Null);
    };
    let position = table.column_position(column).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{name}\" does not exist"),
        )
    })?;
    let owned = table.columns[position].owned_sequence.or_else(|| {
        let mut all = ctx.catalog.sequences(table.database);
        all.find(|sequence| sequence.owned_by == Some((table.oid, position)))
            .map(|sequence| sequence.oid)
    });
    let Some(sequence) = owned.and_then(|oid| ctx.catalog.sequence(oid)) else {
        return Ok(Datum::Null);
    };
    let schema = crate::pg_catalog::relations::schema_name(&ctx.catalog, sequence.schema);
    Ok(text(&format!(
        "{}.{}",
        quote_ident(&schema),
        quote_ident(&sequence.name)
    )))
}

fn is_replaced(ctx: &StatementContext, relation: u32, event: Event, with_triggers: bool) -> bool {
    let view = ctx.catalog.view(relation);
    view.is_some_and(|view| updatable::is_replaced(view, event, with_triggers))
}

fn writable_columns(ctx: &StatementContext, relation: u32) -> Vec<bool> {
    match ctx.catalog.relation(relation) {
        Some(Relation::Table(table)) => vec![table.materialized.is_none(); table.columns.len()],
        Some(Relation::View(view)) => updatable::updatable_columns(&ctx.catalog, &view),
        _ => Vec::new(),
    }
}
