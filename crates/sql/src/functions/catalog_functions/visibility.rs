//! Whether a name without schema finds an object.

use super::session::search_path;
use super::*;
use crate::catalog::row_types::DERIVED_ID_STEP;

pub(super) fn visibility(to: &mut Register<'_>) {
    to.add("pg_table_is_visible", &[Oid], Bool, |ctx, args| {
        relation_is_visible(ctx, object_at(ctx, args, 0)?)
    });
    to.add("pg_type_is_visible", &[Oid], Bool, |ctx, args| {
        let oid = object_at(ctx, args, 0)?;
        Ok(Datum::Bool(
            match ctx.catalog.listed_type(&ctx.settings, oid) {
                Some((named, _)) => {
                    let path = search_path(ctx);
                    let first = ctx
                        .catalog
                        .resolve_type(named.database, &path, None, &named.name);
                    first.is_some_and(|first| first.oid == named.oid)
                }
                None if oid >= DERIVED_ID_STEP => definition_by_oid(oid % DERIVED_ID_STEP)
                    .is_some_and(|it| it.schema == "pg_catalog"),
                None => SqlType::from_oid(oid).is_some(),
            },
        ))
    });
    to.add("pg_collation_is_visible", &[Oid], Bool, |ctx, args| {
        let (catalog, database) = (&ctx.catalog, crate::pg_catalog::relations::database(ctx));
        let own = catalog.collation(database, object_at(ctx, args, 0)?);
        Ok(own.map_or(Datum::Null, |own| {
            Datum::Bool(catalog.is_collation_visible(database, &search_path(ctx), own))
        }))
    });
    // What these are about is all in pg_catalog.
    for name in [
        "pg_opclass_is_visible",
        "pg_opfamily_is_visible",
        "pg_conversion_is_visible",
        "pg_ts_parser_is_visible",
        "pg_ts_template_is_visible",
    ] {
        to.add(name, &[Oid], Bool, |_, _| Ok(Datum::Bool(true)));
    }
}

fn relation_is_visible(ctx: &StatementContext, oid: u32) -> Result<Datum> {
    if let Some(built_in) = definition_by_oid(oid) {
        let visible = built_in.schema == "pg_catalog"
            || ctx
                .settings
                .search_path
                .iter()
                .any(|s| s == built_in.schema);
        return Ok(Datum::Bool(visible));
    }
    if let Some(named) = ctx.catalog.composite_of_class(oid) {
        let first = ctx
            .catalog
            .resolve_type(named.database, &search_path(ctx), None, &named.name);
        return Ok(Datum::Bool(
            first.is_some_and(|first| first.oid == named.oid),
        ));
    }
    let Some((database, _, name)) = relation_place(ctx, oid) else {
        return Ok(Datum::Null);
    };
    let found = ctx
        .catalog
        .resolve(database, &search_path(ctx), None, &name);
    Ok(Datum::Bool(found.is_some_and(|found| found.oid() == oid)))
}

/// Database, schema and name of a relation.
pub(super) fn relation_place(
    ctx: &StatementContext,
    oid: u32,
) -> Option<(ObjectId, ObjectId, String)> {
    Some(match ctx.catalog.relation(oid)? {
        Relation::Table(table) => (table.database, table.schema, table.name.clone()),
        Relation::View(view) => (view.database, view.schema, view.name.clone()),
        Relation::Sequence(found) => (found.database, found.schema, found.name.clone()),
        Relation::Index(table, oid) => {
            let mut all = crate::catalog::table_index_names(&table);
            let name = all.find(|(_, index)| *index == oid)?.0.to_string();
            (table.database, table.schema, name)
        }
    })
}
