//! Functions about routines, triggers and rules.

use super::{Register, object_at};
use crate::catalog::routines::Routine;
use crate::context::StatementContext;
use crate::pg_catalog::extension_functions;
use crate::pg_catalog::function_names::declaration_of;
use crate::pg_catalog::relations::database;
use crate::pg_catalog::routine_text as text;
use crate::pg_catalog::value::optional_text;
use types::{Datum, Result, SqlType};

pub(super) fn routines(to: &mut Register<'_>) {
    use SqlType::{Bool, Int4, Oid, Text};
    to.add(
        "pg_get_functiondef",
        &[Oid],
        Text,
        |ctx, args| match extension_functions::definition(
            object_at(ctx, args, 0)?,
            &ctx.catalog,
            &ctx.settings,
        ) {
            Some(definition) => Ok(Datum::Text(definition.into())),
            None => about(ctx, args, |it| text::definition(ctx, it)),
        },
    );
    to.add("pg_get_function_arguments", &[Oid], Text, |ctx, args| {
        arguments(ctx, args, true)
    });
    to.add(
        "pg_get_function_identity_arguments",
        &[Oid],
        Text,
        |ctx, args| arguments(ctx, args, false),
    );
    to.add(
        "pg_get_function_result",
        &[Oid],
        Text,
        |ctx, args| match declaration_of(object_at(ctx, args, 0)?, &ctx.catalog, &ctx.settings) {
            Some((_, result)) => Ok(Datum::Text(result.into())),
            None => about(ctx, args, |it| text::result(ctx, it)),
        },
    );
    to.add("pg_get_function_sqlbody", &[Oid], Text, |ctx, args| {
        about(ctx, args, |it| text::standard_body(ctx, it))
    });
    to.add(
        "pg_get_function_arg_default",
        &[Oid, Int4],
        Text,
        |ctx, args| {
            about(ctx, args, |it| {
                text::default_of(
                    ctx,
                    it.parameters
                        .get(usize::try_from(args[1].as_i64()? - 1).ok()?)?,
                )
            })
        },
    );
    to.add("pg_function_is_visible", &[Oid], Bool, |ctx, args| {
        let oid = object_at(ctx, args, 0)?;
        Ok(Datum::Bool(match ctx.catalog.routine(oid) {
            Some(it) => ctx
                .catalog
                .is_routine_visible(&ctx.settings.search_path, it),
            None => !extension_functions::is_hidden(oid, &ctx.catalog, &ctx.settings),
        }))
    });
    to.add("pg_get_ruledef", &[Oid], Text, rule_definition);
    to.add("pg_get_ruledef", &[Oid, Bool], Text, rule_definition);
    to.add("pg_get_triggerdef", &[Oid], Text, trigger_definition);
    to.add("pg_get_triggerdef", &[Oid, Bool], Text, trigger_definition);
    for (name, returns) in [
        ("to_regproc", SqlType::Regproc),
        ("to_regprocedure", SqlType::Regprocedure),
    ] {
        to.add(name, &[Text], returns, |ctx, args| {
            Ok(crate::query::object_names::parse(
                super::text_at(args, 0)?,
                &SqlType::Regproc,
                &ctx.catalog,
                &ctx.settings,
            )
            .unwrap_or(Datum::Null))
        });
    }
    to.add("current_query", &[], Text, |ctx, _| {
        Ok(optional_text(ctx.effects.current_query().as_deref()))
    });
    to.add("pg_trigger_depth", &[], Int4, |ctx, _| {
        Ok(Datum::Int4(ctx.effects.trigger_depth()))
    });
}

fn arguments(ctx: &StatementContext, args: &[Datum], with_defaults: bool) -> Result<Datum> {
    match declaration_of(object_at(ctx, args, 0)?, &ctx.catalog, &ctx.settings) {
        Some((arguments, _)) => Ok(Datum::Text(arguments.into())),
        None => about(ctx, args, |it| {
            Some(text::arguments(ctx, it, with_defaults))
        }),
    }
}

fn about(
    ctx: &StatementContext,
    args: &[Datum],
    say: impl FnOnce(&Routine) -> Option<String>,
) -> Result<Datum> {
    Ok(optional_text(
        ctx.catalog
            .routine(object_at(ctx, args, 0)?)
            .and_then(|it| say(it))
            .as_deref(),
    ))
}

fn rule_definition(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let found = crate::pg_catalog::rules::definition(ctx, object_at(ctx, args, 0)?);
    Ok(optional_text(found.as_deref()))
}

fn trigger_definition(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (oid, pretty) = (
        object_at(ctx, args, 0)?,
        args.get(1) == Some(&Datum::Bool(true)),
    );
    let found = ctx
        .catalog
        .triggers(database(ctx))
        .find(|(.., it)| it.oid == oid);
    Ok(optional_text(
        found
            .and_then(|(relation, _, it)| text::trigger_definition(ctx, relation, it, pretty))
            .as_deref(),
    ))
}
