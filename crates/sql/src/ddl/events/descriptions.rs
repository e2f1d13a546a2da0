//! Objects in words, as `pg_describe_object` has them. Unlike in an address, names on the search path have no schema.

use super::addresses::find;
use crate::context::StatementContext;
use crate::pg_catalog::definitions::definition_by_oid;
use crate::pg_catalog::relations::{
    PG_ATTRDEF, PG_AUTHID, PG_CLASS, PG_DATABASE, PG_NAMESPACE, PG_TYPE, database,
};
use crate::pg_catalog::routines::PG_PROC;
use crate::query::object_names;
use types::SqlType;

/// By the id of its catalog, its own id, and the number of a column. `None`: there is no such object.
pub(crate) fn describe(ctx: &StatementContext, key: (u32, u32, i32)) -> Option<String> {
    let (class, oid, column) = key;
    Some(match class {
        PG_CLASS => relation(ctx, oid, column)?,
        PG_TYPE => format!("type {}", name(ctx, oid, &SqlType::Regtype)?),
        PG_PROC => format!("function {}", name(ctx, oid, &SqlType::Regprocedure)?),
        PG_NAMESPACE => match ctx.catalog.schema(oid) {
            Some(schema) => format!("schema {}", schema.name),
            None => format!("schema {}", name(ctx, oid, &SqlType::Regnamespace)?),
        },
        PG_AUTHID => format!("role {}", ctx.catalog.role(oid)?.name),
        PG_DATABASE => format!("database {}", ctx.catalog.database(oid)?.name),
        _ => lesser(ctx, class, oid).or_else(|| by_address(ctx, key))?,
    })
}

fn name(ctx: &StatementContext, oid: u32, of: &SqlType) -> Option<String> {
    object_names::known_name(oid, of, &ctx.catalog, &ctx.settings)
}

fn relation(ctx: &StatementContext, oid: u32, column: i32) -> Option<String> {
    let at = usize::try_from(column).ok()?.checked_sub(1);
    let (kind, column) = if let Some(own) = definition_by_oid(oid) {
        let kind = if own.kind == 'v' { "view" } else { "table" };
        (
            kind,
            at.and_then(|at| Some(own.columns.get(at)?.name.to_owned())),
        )
    } else if let Some(own) = ctx.catalog.composite_of_class(oid) {
        (
            "composite type",
            at.and_then(|at| Some(own.attributes.get(at)?.name.clone())),
        )
    } else {
        let address = |column| find(&ctx.catalog, database(ctx), (PG_CLASS, oid, column));
        (
            address(0)?.kind,
            at.and_then(|_| address(column)?.path.pop()),
        )
    };
    let whole = format!("{kind} {}", name(ctx, oid, &SqlType::Regclass)?);
    Some(match at {
        Some(_) => format!("column {} of {whole}", column?),
        None => whole,
    })
}

fn lesser(ctx: &StatementContext, class: u32, oid: u32) -> Option<String> {
    let own = ctx
        .catalog
        .lesser_objects(database(ctx))
        .iter()
        .find(|it| it.oid == oid)?;
    (crate::pg_catalog::lesser::class_of(own.kind()).0 == class)
        .then(|| ctx.catalog.lesser_described(&ctx.settings.search_path, own))
}

fn by_address(ctx: &StatementContext, key: (u32, u32, i32)) -> Option<String> {
    let own = find(&ctx.catalog, database(ctx), key)?;
    if let Some((_, check)) = ctx.catalog.domain_check(key.1) {
        return Some(format!("constraint {}", check.name));
    }
    let (kind, name) = (own.kind.trim_start_matches("table "), own.path.last()?);
    let Some(whole) = own.whole else {
        return Some(format!("{kind} {name}"));
    };
    let whole = relation(ctx, whole, 0)?;
    Some(match key.0 {
        PG_ATTRDEF => format!("{kind} for column {name} of {whole}"),
        _ => format!("{kind} {name} on {whole}"),
    })
}
