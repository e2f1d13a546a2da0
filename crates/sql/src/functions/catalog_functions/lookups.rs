//! From names to object ids.

use super::session::search_path;
use super::*;
use crate::query::object_names::{self, written_oid};
use types::packed::Value;
use types::packed::cstring::{CSTRING, CString};

pub(super) fn lookups(to: &mut Register<'_>) {
    text_forms(to);
    to.add("to_regclass", &[Text], Regclass, |ctx, args| {
        if let Some(oid) = written_oid(text_at(args, 0)?) {
            return Ok(Datum::Oid(oid));
        }
        let Ok((schema, name)) = names::split_qualified(text_at(args, 0)?) else {
            return Ok(Datum::Null);
        };
        let found = ctx
            .catalog
            .resolve(database(ctx), &search_path(ctx), schema.as_deref(), &name)
            .map(|found| found.oid())
            .or_else(|| composite_class(ctx, schema.as_deref(), &name))
            .or_else(|| {
                let schema = schema.as_deref().unwrap_or("pg_catalog");
                definition(schema, &name).map(|found| found.oid)
            });
        Ok(found.map_or(Datum::Null, Datum::Oid))
    });
    to.add("to_regtype", &[Text], SqlType::Regtype, |ctx, args| {
        let name = text_at(args, 0)?;
        let found = written_oid(name)
            .or_else(|| crate::pg_catalog::type_names::type_oid(name))
            .or_else(|| {
                let own =
                    crate::query::type_names::oid_from_text(name, &ctx.catalog, &ctx.settings);
                own.ok()
            });
        Ok(found.map_or(Datum::Null, Datum::Oid))
    });
    to.add("to_regtypemod", &[Text], Int4, |ctx, args| {
        let (path, name) = (search_path(ctx), syntax::data_type(text_at(args, 0)?)?);
        match crate::query::type_names::in_catalog(&name, &ctx.catalog, database(ctx), &path) {
            Ok(found) => Ok(Datum::Int4(found.typmod())),
            Err(error)
                if [SqlState::UNDEFINED_OBJECT, SqlState::INVALID_SCHEMA_NAME]
                    .contains(&error.state) =>
            {
                Ok(Datum::Null)
            }
            Err(error) => Err(error),
        }
    });
    to.add(
        "to_regnamespace",
        &[Text],
        SqlType::Regnamespace,
        |ctx, args| {
            if let Some(oid) = written_oid(text_at(args, 0)?) {
                return Ok(Datum::Oid(oid));
            }
            let Ok((None, name)) = names::split_qualified(text_at(args, 0)?) else {
                return Ok(Datum::Null);
            };
            let found = match name.as_str() {
                "pg_catalog" => Some(PG_CATALOG_OID),
                "information_schema" => Some(INFORMATION_SCHEMA_OID),
                name => ctx
                    .catalog
                    .schema_by_name(database(ctx), name)
                    .map(|schema| schema.oid),
            };
            Ok(found.map_or(Datum::Null, Datum::Oid))
        },
    );
    to.add("to_regrole", &[Text], SqlType::Regrole, |ctx, args| {
        if let Some(oid) = written_oid(text_at(args, 0)?) {
            return Ok(Datum::Oid(oid));
        }
        let Ok((None, name)) = names::split_qualified(text_at(args, 0)?) else {
            return Ok(Datum::Null);
        };
        let found = ctx.catalog.role_by_name(&name);
        Ok(found.map_or(Datum::Null, |role| Datum::Oid(role.oid)))
    });
}

/// A composite type is a relation, too.
pub(super) fn composite_class(
    ctx: &StatementContext,
    schema: Option<&str>,
    name: &str,
) -> Option<u32> {
    let found = ctx
        .catalog
        .resolve_type(database(ctx), &search_path(ctx), schema, name);
    found?.class_oid()
}

/// The functions for input and output of these types, which older programs call where a cast would do.
fn text_forms(to: &mut Register<'_>) {
    macro_rules! forms {
        ($($name:literal $own:ident)*) => {$(
            to.add(concat!($name, "in"), &[CSTRING.sql_type()], SqlType::$own, |ctx, args| {
                object_names::parse(&CString::unpack(&args[0])?.0, &SqlType::$own, &ctx.catalog, &ctx.settings)
            });
            to.add(concat!($name, "out"), &[SqlType::$own], CSTRING.sql_type(), |ctx, args| {
                Ok(CString(object_names::show(oid_at(args, 0)?, &SqlType::$own, &ctx.catalog, &ctx.settings)).pack())
            });
        )*};
    }
    forms! { "regclass" Regclass "regtype" Regtype "regproc" Regproc "regprocedure" Regprocedure }
}
