//! Privileges in the catalogs: columns of access control lists, the views of the information schema that list grants, and
//! which rows its other views show to a role.

use super::VirtualTable;
use super::definitions::RowBuilder;
use super::relations::{database, schema_name};
use super::value::*;
use crate::access::{Acl, Object, ObjectKind, PUBLIC, Privileges, Rights};
use crate::catalog::Catalog;
use crate::context::StatementContext;
use types::{Datum, Result, Row, SqlType};

pub(super) fn yes_no(value: bool) -> Datum {
    text(if value { "YES" } else { "NO" })
}

/// A list as an array of the texts of PostgreSQL's `aclitem`: `grantee=privileges/grantor`.
pub fn shown(catalog: &Catalog, acl: &Acl) -> Datum {
    let name = |role| match catalog.role_text(role) {
        _ if role == PUBLIC => String::new(),
        plain
            if plain
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') =>
        {
            plain
        }
        other => format!("\"{}\"", other.replace('"', "\"\"")),
    };
    let items = acl.0.iter().map(|item| {
        let letters = item
            .privileges
            .each()
            .flat_map(|one| [Some(one.letter()), item.options.has_any(one).then_some('*')]);
        let letters: String = letters.flatten().collect();
        text(&format!(
            "{}={letters}/{}",
            name(item.grantee),
            name(item.grantor)
        ))
    });
    array(SqlType::Text, items.collect())
}

/// The rows of any virtual table with their privileges filled in, and without those that the role is not shown.
pub fn complete(table: &VirtualTable, ctx: &StatementContext, mut rows: Vec<Row>) -> Vec<Row> {
    let place = |name: &str| table.columns.iter().position(|(own, _)| *own == name);
    let (column, kinds): (_, &[ObjectKind]) = match table.name {
        _ if table.schema == "information_schema" => {
            let rights = ctx.rights();
            if !rights.is_superuser {
                rows.retain(|row| {
                    is_visible(&rights, |name| row[place(name)?].as_str()).unwrap_or(true)
                });
            }
            return rows;
        }
        "pg_class" => ("relacl", &[ObjectKind::Relation, ObjectKind::Sequence]),
        "pg_attribute" => ("attacl", &[ObjectKind::Relation]),
        "pg_namespace" => ("nspacl", &[ObjectKind::Schema]),
        "pg_database" => ("datacl", &[ObjectKind::Database]),
        "pg_type" => ("typacl", &[ObjectKind::Type]),
        "pg_proc" => ("proacl", &[ObjectKind::Routine]),
        _ => return rows,
    };
    let (Some(column), number) = (place(column), place("attnum")) else {
        return rows;
    };
    for row in &mut rows {
        let Datum::Oid(oid) = row[0] else { continue };
        let Some(object) = ctx
            .catalog
            .object(oid)
            .filter(|it| kinds.contains(&it.kind))
        else {
            continue;
        };
        let acl = match number.map(|place| &row[place]) {
            Some(Datum::Int2(number)) => usize::try_from(number - 1)
                .ok()
                .and_then(|position| object.grants.columns.get(&position)),
            _ => object.grants.acl.as_ref(),
        };
        if let Some(acl) = acl {
            row[column] = shown(&ctx.catalog, acl);
        }
    }
    rows
}

/// Whether the role has anything to do with the schema, relation or column that a row is about. `None`: it is about none.
fn is_visible<'r>(rights: &Rights<'_>, value: impl Fn(&str) -> Option<&'r str>) -> Option<bool> {
    let catalog = rights.catalog;
    let schema = [
        "table_schema",
        "foreign_table_schema",
        "sequence_schema",
        "schema_name",
    ]
    .into_iter()
    .find_map(&value)?;
    let schema = catalog.schema_by_name(rights.authority.database, schema)?;
    let object = match ["table_name", "foreign_table_name", "sequence_name"]
        .into_iter()
        .find_map(&value)
    {
        Some(name) => catalog.object(catalog.relation_in(schema.oid, name)?.oid())?,
        None => schema.object(),
    };
    if rights.inherits(object.owner) || !rights.on(object).is_empty() {
        return Some(true);
    }
    let mut columns = catalog.column_names(object.oid).into_iter();
    let named = value("column_name");
    Some(columns.any(|(position, name)| {
        named.is_none_or(|named| named == name) && !rights.on_column(object, position).is_empty()
    }))
}

pub fn pg_default_acl(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_default_acl")?;
    for role in ctx.catalog.roles() {
        for entry in ctx
            .catalog
            .default_acls(role)
            .filter(|it| it.database == database(ctx))
        {
            let kind = match entry.kind {
                ObjectKind::Relation => 'r',
                ObjectKind::Sequence => 'S',
                ObjectKind::Routine => 'f',
                ObjectKind::Type => 'T',
                ObjectKind::Schema => 'n',
                ObjectKind::Database | ObjectKind::Wrapper | ObjectKind::Server => continue,
            };
            out.push(&[
                ("oid", oid(entry.oid)),
                ("defaclrole", oid(role.oid)),
                ("defaclnamespace", oid(entry.schema.unwrap_or(0))),
                ("defaclobjtype", character(kind)),
                ("defaclacl", shown(&ctx.catalog, &entry.acl)),
            ])?;
        }
    }
    Ok(out.rows)
}

/// Makes the rows of a view of grants. All have the grantor, the grantee, names, the privilege, and whether it is grantable.
struct Listing<'c> {
    ctx: &'c StatementContext,
    /// Grants to PUBLIC are shown to all roles.
    with_public: bool,
    rows: Vec<Row>,
}

impl Listing<'_> {
    fn of(
        ctx: &StatementContext,
        kind: ObjectKind,
        with_public: bool,
        add: impl Fn(&mut Listing<'_>, Object<'_>, Row),
    ) -> Vec<Row> {
        let (database, mut listing) = (
            database(ctx),
            Listing {
                ctx,
                with_public,
                rows: Vec::new(),
            },
        );
        for object in ctx
            .catalog
            .objects()
            .filter(|it| it.kind == kind && it.database == database)
            // The standard knows no materialized views.
            .filter(|it| {
                ctx.catalog
                    .table(it.oid)
                    .is_none_or(|it| it.materialized.is_none())
            })
        {
            let schema = schema_name(&ctx.catalog, object.schema.unwrap_or(0));
            add(
                &mut listing,
                object,
                vec![
                    text(&ctx.settings.database),
                    text(&schema),
                    text(object.name),
                ],
            );
        }
        listing.rows
    }

    fn add(&mut self, object: Object<'_>, acl: &Acl, listed: Privileges, names: &[Datum]) {
        let rights = self.ctx.rights();
        let name = |role| match role {
            PUBLIC => text("PUBLIC"),
            role => text(&rights.catalog.role_text(role)),
        };
        for item in &acl.0 {
            if !(rights.inherits(item.grantor)
                || rights.inherits(item.grantee)
                || self.with_public && item.grantee == PUBLIC)
            {
                continue;
            }
            let owns = rights.of(item.grantee).inherits(object.owner);
            for one in (item.privileges & listed).each() {
                let privilege = [text(one.name()), yes_no(owns || item.options.has_any(one))];
                self.rows
                    .push([&[name(item.grantor), name(item.grantee)], names, &privilege].concat());
            }
        }
    }
}

pub fn tables<const WITH_PUBLIC: bool>(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut rows = Listing::of(
        ctx,
        ObjectKind::Relation,
        WITH_PUBLIC,
        |listing, object, names| listing.add(object, &object.acl(), object.kind.all(), &names),
    );
    for row in &mut rows {
        let with_hierarchy = row[row.len() - 2].as_str() == Some("SELECT");
        row.push(yes_no(with_hierarchy));
    }
    Ok(rows)
}

pub fn columns<const WITH_PUBLIC: bool>(ctx: &StatementContext) -> Result<Vec<Row>> {
    Ok(Listing::of(
        ctx,
        ObjectKind::Relation,
        WITH_PUBLIC,
        |listing, object, names| {
            for (position, name) in ctx.catalog.column_names(object.oid) {
                listing.add(
                    object,
                    &object.acl_with(Some(position)),
                    Privileges::OF_COLUMNS,
                    &[&names[..], &[text(name)]].concat(),
                );
            }
        },
    ))
}

pub fn usage<const WITH_PUBLIC: bool>(ctx: &StatementContext) -> Result<Vec<Row>> {
    Ok(Listing::of(
        ctx,
        ObjectKind::Sequence,
        WITH_PUBLIC,
        |listing, object, mut names| {
            names.push(text("SEQUENCE"));
            listing.add(object, &object.acl(), Privileges::USAGE, &names);
        },
    ))
}

pub fn routines<const WITH_PUBLIC: bool>(ctx: &StatementContext) -> Result<Vec<Row>> {
    Ok(Listing::of(
        ctx,
        ObjectKind::Routine,
        WITH_PUBLIC,
        |listing, object, names| {
            let specific = [text(&format!("{}_{}", object.name, object.oid))];
            listing.add(
                object,
                &object.acl(),
                Privileges::EXECUTE,
                &[&names[..2], &specific, &names].concat(),
            );
        },
    ))
}
