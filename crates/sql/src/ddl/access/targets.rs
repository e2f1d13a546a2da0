//! The objects that GRANT and REVOKE name.

use crate::access::{ObjectKind, PUBLIC, Privileges};
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::lesser::LesserKind;
use crate::ddl::context::{DdlContext, is_built_in_schema, wrong_kind};
use crate::ddl::names::{ident, object_name, simple_name};
use crate::ddl::{built_in, extension, named_type, namespace};
use sqlparser::ast::ObjectName;
use syntax::RoutineName;
use syntax::access::{GrantedKind, GrantedObjects};
use types::routine::RoutineKind;
use types::{Error, Result, SqlState};

pub(super) enum Target {
    Stored(ObjectId),
    /// A server or a wrapper.
    Lesser(ObjectId),
    /// It has no descriptor; all roles have these privileges on it.
    BuiltIn(String, Privileges),
}

pub(super) fn object_kind(kind: GrantedKind) -> ObjectKind {
    match kind {
        GrantedKind::Table => ObjectKind::Relation,
        GrantedKind::Sequence => ObjectKind::Sequence,
        GrantedKind::Schema => ObjectKind::Schema,
        GrantedKind::Database => ObjectKind::Database,
        // A language has the same one privilege.
        GrantedKind::Type | GrantedKind::Language => ObjectKind::Type,
        GrantedKind::Wrapper => ObjectKind::Wrapper,
        GrantedKind::Server => ObjectKind::Server,
        GrantedKind::Function | GrantedKind::Procedure | GrantedKind::Routine => {
            ObjectKind::Routine
        }
    }
}

pub(super) fn find(
    d: &DdlContext<'_>,
    kind: GrantedKind,
    objects: &GrantedObjects,
) -> Result<Vec<Target>> {
    let schemas = match objects {
        GrantedObjects::Named(names) => {
            return names.iter().map(|name| named(d, kind, name)).collect();
        }
        GrantedObjects::Routines(names) => {
            return names.iter().map(|name| routine(d, name)).collect();
        }
        GrantedObjects::AllInSchemas(schemas) => schemas,
    };
    let mut found = Vec::new();
    for name in schemas.iter().map(ident) {
        if is_built_in_schema(&name) {
            let open = if name == "information_schema" {
                Privileges::SELECT
            } else {
                Privileges::EXECUTE
            };
            found.push(Target::BuiltIn(name, open));
            continue;
        }
        d.rights().use_schema(&name)?;
        let schema = d.require_schema(&name)?.oid;
        let within = d
            .catalog
            .objects()
            .filter(|it| it.schema == Some(schema) && it.kind == object_kind(kind))
            .filter(|it| {
                let is_procedure = d
                    .catalog
                    .routine(it.oid)
                    .is_some_and(|it| it.kind == RoutineKind::Procedure);
                kind == GrantedKind::Routine || is_procedure == (kind == GrantedKind::Procedure)
            });
        found.extend(within.map(|object| Target::Stored(object.oid)));
    }
    Ok(found)
}

fn named(d: &DdlContext<'_>, kind: GrantedKind, name: &ObjectName) -> Result<Target> {
    let lesser = |kind| {
        Ok(Target::Lesser(
            d.catalog
                .foreign_object(d.database, kind, &simple_name(name)?)?
                .oid,
        ))
    };
    Ok(Target::Stored(match kind {
        GrantedKind::Wrapper => return lesser(LesserKind::Wrapper),
        GrantedKind::Server => return lesser(LesserKind::Server),
        GrantedKind::Language => {
            let name = simple_name(name)?;
            extension::require_language(d, &name)?;
            if !matches!(&name[..], "sql" | "plpgsql") {
                let message = format!("language \"{name}\" is not trusted");
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            return Ok(Target::BuiltIn(name, Privileges::USAGE));
        }
        GrantedKind::Database => {
            let name = simple_name(name)?;
            d.catalog
                .database_by_name(&name)
                .ok_or_else(|| namespace::database_missing(&name))?
                .oid
        }
        GrantedKind::Schema => match simple_name(name)? {
            name if is_built_in_schema(&name) => {
                return Ok(Target::BuiltIn(name, Privileges::USAGE));
            }
            name => d.require_schema(&name)?.oid,
        },
        GrantedKind::Type => match named_type::require(d, name) {
            Err(_) if built_in::is_type(d, name) => {
                return Ok(Target::BuiltIn(name.to_string(), Privileges::USAGE));
            }
            named => named?.oid,
        },
        _ => return relation(d, kind, name),
    }))
}

fn routine(d: &DdlContext<'_>, wanted: &RoutineName) -> Result<Target> {
    match d.require_routine(wanted) {
        Err(error) if built_in::is_routine(d, wanted, &error)? => {
            let (_, name) = object_name(d, &wanted.name)?;
            Ok(Target::BuiltIn(name, Privileges::EXECUTE))
        }
        found => Ok(Target::Stored(found?.oid)),
    }
}

fn relation(d: &DdlContext<'_>, kind: GrantedKind, name: &ObjectName) -> Result<Target> {
    let (schema, name) = object_name(d, name)?;
    let built_in = crate::pg_catalog::virtual_tables();
    if let Some(table) = built_in.lookup(schema.as_deref().unwrap_or("pg_catalog"), &name) {
        let is_open = d
            .rights()
            .of(PUBLIC)
            .reads_built_in(table.schema, table.name);
        return Ok(Target::BuiltIn(
            name,
            if is_open {
                Privileges::SELECT
            } else {
                Privileges::NONE
            },
        ));
    }
    match d.require(schema.as_deref(), &name)? {
        Relation::Index(..) => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is an index"),
        )),
        Relation::Table(_) | Relation::View(_) if kind == GrantedKind::Sequence => {
            Err(wrong_kind(&name, "a sequence"))
        }
        relation => Ok(Target::Stored(relation.oid())),
    }
}
