//! Extensions: pg_extension, and those that can be installed.

use super::definitions::RowBuilder;
use super::relations::{PG_CLASS, PG_NAMESPACE, PG_TYPE, database};
use super::routines::PG_PROC;
use super::value::{array, bool, character, int4, oid, optional_text, text};
use crate::access::{Acl, ObjectKind, PUBLIC};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::extensions::{Extension, extension_classes};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::context::StatementContext;
use crate::functions::extensions::{AVAILABLE, Available, PLPGSQL};
use types::{Datum, Result, Row, SqlType};

/// The catalog's own object id.
pub const PG_EXTENSION: u32 = 3079;
const PG_OPCLASS: u32 = 2616;
const PLPGSQL_OID: u32 = 13562;

/// Those of the session's database, after the one that every database begins with.
pub(crate) fn installed(ctx: &StatementContext) -> impl Iterator<Item = Extension> {
    let database = database(ctx);
    let plpgsql = Extension {
        oid: PLPGSQL_OID,
        database,
        schema: PG_CATALOG_OID,
        name: PLPGSQL.into(),
        owner: BOOTSTRAP_ROLE_OID,
        comment: Available::named(PLPGSQL).ok().map(|own| own.comment.into()),
        members: Vec::new(),
    };
    ctx.catalog
        .require_plpgsql(database)
        .map(|()| plpgsql)
        .into_iter()
        .chain(ctx.catalog.extensions(database).iter().cloned())
}

pub fn pg_extension(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_extension")?;
    for own in installed(ctx) {
        // pg_dump writes the rows and values of these.
        let ids = own.members.iter().map(|it| it.object);
        let dumped = Vec::from_iter(ids.filter(|it| ctx.catalog.relation(*it).is_some()));
        let list = |element, value: fn(u32) -> Datum| match dumped.is_empty() {
            true => Datum::Null,
            false => array(element, dumped.iter().copied().map(value).collect()),
        };
        out.push(&[
            ("oid", oid(own.oid)),
            ("extname", text(&own.name)),
            ("extowner", oid(own.owner)),
            ("extnamespace", oid(own.schema)),
            (
                "extrelocatable",
                bool(Available::named(&own.name)?.is_relocatable()),
            ),
            ("extversion", text(Available::named(&own.name)?.version)),
            ("extconfig", list(SqlType::Oid, oid)),
            ("extcondition", list(SqlType::Text, |_| text(""))),
        ])?;
    }
    Ok(out.rows)
}

/// The privileges that members began with.
pub fn pg_init_privs(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_init_privs")?;
    for member in installed(ctx).flat_map(|it| it.members) {
        let Some(it) = ctx
            .catalog
            .object(member.object)
            .filter(|it| it.grants.acl.is_some())
        else {
            continue;
        };
        let mut acl = Acl::of(
            it.owner,
            &[(it.owner, it.kind.all()), (PUBLIC, member.public)],
        );
        acl.0.retain(|item| !item.privileges.is_empty());
        out.push(&[
            ("objoid", oid(it.oid)),
            ("classoid", oid(class_of(it.kind))),
            ("objsubid", int4(0)),
            ("privtype", character('e')),
            ("initprivs", super::grants::shown(&ctx.catalog, &acl)),
        ])?;
    }
    Ok(out.rows)
}

/// The catalog that lists a member.
fn class_of(kind: ObjectKind) -> u32 {
    match kind {
        ObjectKind::Schema => PG_NAMESPACE,
        ObjectKind::Routine => PG_PROC,
        _ => PG_CLASS,
    }
}

/// The access methods that are built in, and those of installed extensions.
pub fn pg_am(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_am")?;
    out.rows = super::definitions::pg_am(ctx)?;
    if installed(ctx).any(|own| own.name == "vector") {
        for (name, id) in super::operator_classes::VECTOR_METHODS {
            out.push(&[
                ("oid", oid(id)),
                ("amname", text(name)),
                ("amhandler", oid(0)),
                ("amtype", character('i')),
            ])?;
        }
    }
    Ok(out.rows)
}

/// The same for operator classes. Those of extensions have no family.
pub fn pg_opclass(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_opclass")?;
    out.rows = super::definitions::pg_opclass(ctx)?;
    for own in installed(ctx) {
        for class in extension_classes().filter(|it| it.extension == own.name) {
            let method = super::operator_classes::method_oid(class.method);
            out.push(&[
                ("oid", oid(class.oid)),
                ("opcmethod", oid(method.unwrap_or(0))),
                ("opcname", text(class.name)),
                ("opcnamespace", oid(own.schema)),
                ("opcowner", oid(own.owner)),
                ("opcintype", oid(class.input)),
                ("opcdefault", bool(class.is_default)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn available(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_available_extensions")?;
    for own in AVAILABLE {
        let there = installed(ctx).any(|other| other.name == own.name);
        out.push(&[
            ("name", text(own.name)),
            ("default_version", text(own.version)),
            (
                "installed_version",
                optional_text(there.then_some(own.version)),
            ),
            ("comment", text(own.comment)),
        ])?;
    }
    Ok(out.rows)
}

pub fn versions(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_available_extension_versions")?;
    for own in AVAILABLE {
        out.push(&[
            ("name", text(own.name)),
            ("version", text(own.version)),
            (
                "installed",
                bool(installed(ctx).any(|other| other.name == own.name)),
            ),
            ("superuser", bool(true)),
            ("trusted", bool(own.script().is_none())),
            ("relocatable", bool(own.is_relocatable())),
            ("comment", text(own.comment)),
        ])?;
    }
    Ok(out.rows)
}

/// Their rows of `pg_depend`. pg_dump leaves out the types that belong to an extension.
pub(super) fn dependencies(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    let mut add = |(class, object), (on_class, on), kind| {
        out.push(&[
            ("classid", oid(class)),
            ("objid", oid(object)),
            ("refclassid", oid(on_class)),
            ("refobjid", oid(on)),
            ("deptype", character(kind)),
        ])
    };
    for (own, it) in super::extension_functions::listed(&ctx.catalog, database(ctx)) {
        add((PG_PROC, it.oid), (PG_EXTENSION, own.oid), 'e')?;
    }
    for own in ctx.catalog.extensions(database(ctx)) {
        add((PG_EXTENSION, own.oid), (PG_NAMESPACE, own.schema), 'n')?;
        let required = Available::named(&own.name)?.required();
        if let Some(it) = required.and_then(|it| ctx.catalog.extension_by_name(own.database, it)) {
            add((PG_EXTENSION, own.oid), (PG_EXTENSION, it.oid), 'n')?;
        }
        for class in extension_classes().filter(|it| it.extension == own.name) {
            add((PG_OPCLASS, class.oid), (PG_EXTENSION, own.oid), 'e')?;
        }
        for it in own
            .members
            .iter()
            .filter_map(|it| ctx.catalog.object(it.object))
        {
            add((class_of(it.kind), it.oid), (PG_EXTENSION, own.oid), 'e')?;
        }
        for named in own.types() {
            add(
                (PG_TYPE, named.sql_type.oid()),
                (PG_EXTENSION, own.oid),
                'e',
            )?;
        }
    }
    Ok(())
}
