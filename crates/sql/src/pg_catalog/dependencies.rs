//! What hangs on relations: pg_description, pg_depend.

use super::attributes::default_oid;
use super::belonging::columns_read;
use super::definitions::RowBuilder;
use super::listing::Listing;
use super::relations::*;
use super::rules::{PG_REWRITE, rule_oid};
use super::value::{character, int4, oid, text};
use crate::catalog::descriptor::*;
use crate::context::StatementContext;
use types::{Result, Row};

pub fn pg_description(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_description")?;
    let (database, unkeyed) = (database(ctx), ctx.without_lookup());
    let mut add = |object: ObjectId, class: u32, sub: usize, comment: &Option<String>| {
        let Some(comment) = comment.as_ref().filter(|_| ctx.wants(object)) else {
            return Ok(());
        };
        out.push(&[
            ("objoid", oid(object)),
            ("classoid", oid(class)),
            ("objsubid", int4(sub)),
            ("description", text(comment)),
        ])
    };
    for table in unkeyed.tables() {
        for policy in &table.row_security.policies {
            add(policy.oid, super::policies::PG_POLICY, 0, &policy.comment)?;
        }
    }
    for table in ctx.tables() {
        add(table.oid, PG_CLASS, 0, &table.comment)?;
        for (position, column) in table.live_columns() {
            add(table.oid, PG_CLASS, position + 1, &column.comment)?;
        }
        for index in &table.indexes {
            add(index.oid, PG_CLASS, 0, &index.comment)?;
        }
        for (part, comment) in &table.part_comments {
            let key = table.primary_key.as_ref().map(|key| key.oid);
            let class = match key == Some(*part) {
                true => PG_CLASS,
                false if *part == crate::catalog::row_types::row_type_oid(table.oid) => PG_TYPE,
                false => PG_CONSTRAINT,
            };
            add(*part, class, 0, &Some(comment.clone()))?;
        }
    }
    for view in unkeyed.views() {
        add(view.oid, PG_CLASS, 0, &view.comment)?;
        add(rule_oid(view.oid), PG_REWRITE, 0, &view.rule_comment)?;
        for (position, comment) in &view.column_comments {
            add(view.oid, PG_CLASS, position + 1, &Some(comment.clone()))?;
        }
    }
    for sequence in ctx.sequences() {
        add(sequence.oid, PG_CLASS, 0, &sequence.comment)?;
    }
    for named in unkeyed.named_types() {
        add(named.oid, PG_TYPE, 0, &named.comment)?;
        for (column, number) in named.attributes.iter().zip(1..) {
            add(
                named.class_oid().unwrap_or(0),
                PG_CLASS,
                number,
                &column.comment,
            )?;
        }
        if let Some(domain) = &named.domain {
            for check in &domain.checks {
                add(
                    check.oid,
                    PG_CONSTRAINT,
                    0,
                    &domain.check_comments.get(&check.oid).cloned(),
                )?;
            }
        }
    }
    for routine in ctx.routines() {
        add(routine.oid, super::routines::PG_PROC, 0, &routine.comment)?;
    }
    for (.., trigger) in unkeyed.triggers() {
        add(
            trigger.oid,
            super::routines::PG_TRIGGER,
            0,
            &trigger.comment,
        )?;
    }
    if !ctx.has_rest() {
        return Ok(out.rows);
    }
    for (_, rule) in ctx.catalog.rules(database) {
        add(rule.oid, PG_REWRITE, 0, &rule.comment)?;
    }
    for schema in ctx.catalog.schemas(database) {
        add(schema.oid, PG_NAMESPACE, 0, &schema.comment)?;
    }
    for own in ctx.catalog.publications(database) {
        add(own.oid, super::belonging::PG_PUBLICATION, 0, &own.comment)?;
    }
    for collation in ctx.catalog.collations(database) {
        add(
            collation.oid,
            super::collations::PG_COLLATION,
            0,
            &collation.comment,
        )?;
    }
    for own in ctx.catalog.lesser_objects(database) {
        add(
            own.oid,
            super::lesser::class_of(own.kind()).0,
            0,
            &own.comment,
        )?;
    }
    for extension in super::extensions::installed(ctx) {
        add(
            extension.oid,
            super::extensions::PG_EXTENSION,
            0,
            &extension.comment,
        )?;
    }
    let built_in = Some("system catalog schema".to_string());
    add(PG_CATALOG_OID, PG_NAMESPACE, 0, &built_in)?;
    Ok(out.rows)
}

/// The dependencies that reflection asks for: owned sequences, defaults that take values from sequences, and
/// the parts of tables. pg_dump orders what it writes by them.
pub fn pg_depend(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_depend")?;
    super::belonging::dependencies(ctx, &mut out)?;
    super::foreign::dependencies(ctx, &mut out)?;
    super::policies::dependencies(ctx, &mut out)?;
    super::references::dependencies(ctx, &mut out)?;
    super::user_types::dependencies(ctx, &mut out)?;
    super::routines::add_dependencies(ctx, &mut out)?;
    if ctx.has_rest() {
        super::extensions::dependencies(ctx, &mut out)?;
        super::rules::dependencies(ctx, &mut out)?;
        super::lesser::dependencies(ctx, &mut out)?;
    }
    for view in ctx.views() {
        view_dependencies(ctx, view, &mut out)?;
    }
    for sequence in ctx.sequences() {
        let Some((table, position)) = sequence.owned_by else {
            continue;
        };
        let identity = ctx
            .catalog
            .table(table)
            .and_then(|table| table.columns.get(position))
            .is_some_and(|column| column.identity.is_some());
        out.push(&[
            ("classid", oid(PG_CLASS)),
            ("objid", oid(sequence.oid)),
            ("refclassid", oid(PG_CLASS)),
            ("refobjid", oid(table)),
            ("refobjsubid", int4(position + 1)),
            ("deptype", character(if identity { 'i' } else { 'a' })),
        ])?;
    }
    for table in ctx.tables() {
        for (position, column) in table.live_columns() {
            let own = (position, if column.generated.is_some() { 'i' } else { 'a' });
            let own = column
                .default
                .as_ref()
                .or(column.generated.as_ref())
                .map(|_| own);
            let read = column
                .generated
                .iter()
                .flat_map(|it| columns_read(table, it));
            for (needed, kind) in own.into_iter().chain(read.map(|it| (it, 'n'))) {
                out.push(&[
                    ("classid", oid(PG_ATTRDEF)),
                    ("objid", oid(default_oid(table.oid, position))),
                    ("refclassid", oid(PG_CLASS)),
                    ("refobjid", oid(table.oid)),
                    ("refobjsubid", int4(needed + 1)),
                    ("deptype", character(kind)),
                ])?;
            }
        }
    }
    Ok(out.rows)
}

/// A view's rule needs the columns that it uses, the relations of which it uses none, and the primary keys that its GROUP BY relies on.
fn view_dependencies(ctx: &StatementContext, view: &View, out: &mut RowBuilder) -> Result<()> {
    let relations = view
        .depends_on
        .iter()
        .filter(|relation| view.used_columns.iter().all(|(of, _)| of != *relation))
        .map(|relation| (PG_CLASS, *relation, 0, 'n'));
    let columns = view.used_columns.iter();
    let columns = columns.map(|(relation, at)| (PG_CLASS, *relation, at + 1, 'n'));
    let keys = view.grouped_by_keys.iter().filter_map(|table| {
        let key = ctx.catalog.table(*table)?.primary_key.as_ref()?;
        Some((PG_CONSTRAINT, key.constraint_oid, 0, 'n'))
    });
    let own = (PG_CLASS, view.oid, 0, 'i');
    for (class, object, column, kind) in columns.chain(relations).chain(keys).chain([own]) {
        out.push(&[
            ("classid", oid(PG_REWRITE)),
            ("objid", oid(rule_oid(view.oid))),
            ("refclassid", oid(class)),
            ("refobjid", oid(object)),
            ("refobjsubid", int4(column)),
            ("deptype", character(kind)),
        ])?;
    }
    Ok(())
}
