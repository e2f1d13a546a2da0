//! COMMENT ON, read back.

use super::*;
use crate::pg_catalog::belonging::PG_PUBLICATION;
use crate::pg_catalog::extensions::{PG_EXTENSION, installed};
use crate::pg_catalog::policies::PG_POLICY;
use crate::pg_catalog::relations::{PG_CONSTRAINT, PG_TYPE};

pub(super) fn comments(to: &mut Register<'_>) {
    to.add(
        "pg_describe_object",
        &[Oid, Oid, Int4],
        Text,
        describe_object,
    );
    to.add("obj_description", &[Oid, Name], Text, |ctx, args| {
        let class = match text_at(args, 1)? {
            "pg_class" => PG_CLASS,
            "pg_namespace" => PG_NAMESPACE,
            "pg_constraint" => PG_CONSTRAINT,
            "pg_type" => PG_TYPE,
            "pg_proc" => crate::pg_catalog::routines::PG_PROC,
            "pg_trigger" => crate::pg_catalog::routines::PG_TRIGGER,
            "pg_rewrite" => crate::pg_catalog::rules::PG_REWRITE,
            "pg_policy" => PG_POLICY,
            "pg_extension" => PG_EXTENSION,
            "pg_publication" => PG_PUBLICATION,
            "pg_collation" => {
                let own = ctx.catalog.collation(
                    crate::pg_catalog::relations::database(ctx),
                    object_at(ctx, args, 0)?,
                );
                return Ok(optional_text(own.and_then(|own| own.comment.as_deref())));
            }
            other => {
                let own = ctx.catalog.lesser(object_at(ctx, args, 0)?);
                let own =
                    own.filter(|it| crate::pg_catalog::lesser::class_of(it.kind()).1 == other);
                return Ok(optional_text(own.and_then(|it| it.comment.as_deref())));
            }
        };
        Ok(comment_of(ctx, object_at(ctx, args, 0)?, class))
    });
    to.add("obj_description", &[Oid], Text, |ctx, args| {
        Ok(comment_of_any(ctx, object_at(ctx, args, 0)?))
    });
    to.add("col_description", &[Oid, Int4], Text, |ctx, args| {
        let relation = object_at(ctx, args, 0)?;
        let Ok(position) = usize::try_from(int4_at(args, 1)? - 1) else {
            return Ok(Datum::Null);
        };
        let comment = match ctx.catalog.relation(relation) {
            Some(Relation::Table(table)) => {
                let column = table.columns.get(position);
                column.and_then(|column| column.comment.clone())
            }
            Some(Relation::View(view)) => view.column_comments.get(&position).cloned(),
            _ => ctx
                .catalog
                .composite_of_class(relation)
                .and_then(|named| named.attributes.get(position)?.comment.clone()),
        };
        Ok(optional_text(comment.as_deref()))
    });
    to.add("shobj_description", &[Oid, Name], Text, |ctx, args| {
        let oid = object_at(ctx, args, 0)?;
        let class = match text_at(args, 1)? {
            "pg_database" => PG_DATABASE,
            "pg_authid" => PG_AUTHID,
            _ => return Ok(Datum::Null),
        };
        Ok(comment_of(ctx, oid, class))
    });
}

fn describe_object(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let key = (
        oid_at(args, 0)?,
        object_at(ctx, args, 1)?,
        int4_at(args, 2)?,
    );
    Ok(optional_text(
        crate::ddl::events::describe(ctx, key).as_deref(),
    ))
}

/// Of whatever in the database has this id.
fn comment_of_any(ctx: &StatementContext, oid: u32) -> Datum {
    if ctx.catalog.relation(oid).is_some() {
        return comment_of(ctx, oid, PG_CLASS);
    }
    if let Some(own) = ctx.catalog.collation(database(ctx), oid) {
        return optional_text(own.comment.as_deref());
    }
    if let Some(own) = ctx.catalog.lesser(oid) {
        return optional_text(own.comment.as_deref());
    }
    let classes = [
        PG_NAMESPACE,
        PG_TYPE,
        PG_EXTENSION,
        crate::pg_catalog::routines::PG_PROC,
        crate::pg_catalog::routines::PG_TRIGGER,
        crate::pg_catalog::rules::PG_REWRITE,
        PG_POLICY,
        PG_PUBLICATION,
        PG_CONSTRAINT,
    ];
    let mut comments = classes.into_iter().map(|class| comment_of(ctx, oid, class));
    let found = comments.find(|it| !matches!(it, Datum::Null));
    found.unwrap_or(Datum::Null)
}

fn comment_of(ctx: &StatementContext, oid: u32, class: u32) -> Datum {
    let catalog = &ctx.catalog;
    let found = match class {
        PG_NAMESPACE if oid == PG_CATALOG_OID => Some("system catalog schema"),
        PG_NAMESPACE => catalog.schema(oid).and_then(|s| s.comment.as_deref()),
        PG_CONSTRAINT => {
            let table = deparse::table_of_constraint(catalog, database(ctx), oid).or_else(|| {
                let mut triggers = catalog.triggers(database(ctx));
                catalog.table(triggers.find(|(.., it)| it.oid == oid)?.0)
            });
            let comments = table
                .map(|table| &table.part_comments)
                .or_else(|| Some(&catalog.domain_check(oid)?.0.domain.as_ref()?.check_comments));
            comments.and_then(|comments| comments.get(&oid).map(String::as_str))
        }
        PG_TYPE => match catalog.named_type(oid) {
            Some(named) => named.comment.as_deref(),
            None => (oid.checked_sub(crate::catalog::row_types::DERIVED_ID_STEP))
                .and_then(|table| catalog.table(table)?.part_comments.get(&oid))
                .map(String::as_str),
        },
        _ if catalog.routine(oid).is_some() => {
            catalog.routine(oid).and_then(|it| it.comment.as_deref())
        }
        crate::pg_catalog::routines::PG_TRIGGER => catalog
            .triggers(database(ctx))
            .find(|(.., it)| it.oid == oid)
            .and_then(|(.., it)| it.comment.as_deref()),
        crate::pg_catalog::rules::PG_REWRITE => catalog
            .rules(database(ctx))
            .find(|(_, it)| it.oid == oid)
            .and_then(|(_, it)| it.comment.as_deref())
            .or_else(|| {
                crate::pg_catalog::rules::view_of_rule(ctx, oid)?
                    .rule_comment
                    .as_deref()
            }),
        PG_POLICY => crate::pg_catalog::policies::all(ctx)
            .find(|(_, it)| it.oid == oid)
            .and_then(|(_, it)| it.comment.as_deref()),
        PG_PUBLICATION => (catalog.publications(database(ctx)).iter())
            .find(|it| it.oid == oid)
            .and_then(|it| it.comment.as_deref()),
        PG_EXTENSION => {
            let own = installed(ctx).find(|it| it.oid == oid);
            return optional_text(own.and_then(|it| it.comment).as_deref());
        }
        PG_DATABASE => catalog.database(oid).and_then(|d| d.comment.as_deref()),
        PG_AUTHID => catalog.role(oid).and_then(|r| r.comment.as_deref()),
        _ => {
            return match catalog.relation(oid) {
                Some(Relation::Table(table)) => optional_text(table.comment.as_deref()),
                Some(Relation::View(view)) => optional_text(view.comment.as_deref()),
                Some(Relation::Sequence(found)) => optional_text(found.comment.as_deref()),
                Some(Relation::Index(table, oid)) => {
                    let index = table.indexes.iter().find(|index| index.oid == oid);
                    let own = index.and_then(|index| index.comment.as_deref());
                    optional_text(own.or_else(|| table.part_comments.get(&oid).map(String::as_str)))
                }
                None => Datum::Null,
            };
        }
    };
    optional_text(found)
}
