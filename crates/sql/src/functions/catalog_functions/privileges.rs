//! Who may do what: `has_table_privilege` and its kin, and functions of access control lists.
//!
//! Roles, objects and columns are given by name or by number. A name that is not there is an error, a number gives NULL.

use super::{Register, bad_call, oid_at, text_at};
use crate::access::acl::AclItem;
use crate::access::{Acl, ObjectKind, PUBLIC, Privileges, Rights};
use crate::catalog::descriptor::{FIRST_USER_OBJECT_ID, ObjectId};
use crate::catalog::lesser::LesserKind;
use crate::context::StatementContext;
use crate::functions::Evaluate;
use crate::pg_catalog::value::{array, text};
use crate::pg_catalog::{grants, virtual_tables};
use crate::query::object_names;
use types::SqlType::{Bool, Int2, Name, Oid, Text};
use types::{Datum, Error, Result, SqlState, SqlType};

pub(super) fn privileges(to: &mut Register<'_>) {
    let of_objects: [(&str, Evaluate); 12] = [
        ("has_table_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Relation)
        }),
        ("has_sequence_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Sequence)
        }),
        ("has_schema_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Schema)
        }),
        ("has_database_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Database)
        }),
        ("has_function_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Routine)
        }),
        ("has_type_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Type)
        }),
        ("has_any_column_privilege", |ctx, args| {
            has_on_columns(ctx, args, 2)
        }),
        ("has_foreign_data_wrapper_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Wrapper)
        }),
        ("has_server_privilege", |ctx, args| {
            has(ctx, args, ObjectKind::Server)
        }),
        ("pg_has_role", has_role),
        // Nothing can be granted on these: languages are for all roles, tablespaces for superusers.
        ("has_language_privilege", |ctx, args| {
            asker(ctx, args, 2).map(|_| Datum::Bool(true))
        }),
        ("has_tablespace_privilege", is_superuser),
    ];
    for object in [Text, Oid] {
        for role in [&[][..], &[Name], &[Oid]] {
            for (name, evaluate) in of_objects {
                to.add(
                    name,
                    &[role, &[object.clone(), Text]].concat(),
                    Bool,
                    evaluate,
                );
            }
            for column in [Text, Int2] {
                to.add(
                    "has_column_privilege",
                    &[role, &[object.clone(), column, Text]].concat(),
                    Bool,
                    |ctx, args| has_on_columns(ctx, args, 3),
                );
            }
        }
        to.add("row_security_active", &[object], Bool, |ctx, args| {
            let table = ctx
                .catalog
                .table(object_id(ctx, &args[0], ObjectKind::Relation)?);
            Ok(Datum::Bool(
                table.is_some_and(|table| ctx.rights().is_restricted(table)),
            ))
        });
    }
    for role in [&[][..], &[Name], &[Oid]] {
        let arguments = [role, &[Text, Text]].concat();
        to.add("has_parameter_privilege", &arguments, Bool, is_superuser);
    }
    to.add(
        "acldefault",
        &[SqlType::InternalChar, Oid],
        SqlType::array_of(Text),
        initial_acl,
    );
    let exploded: [(&str, SqlType, Evaluate); 4] = [
        ("set aclexplode grantor", Oid, |ctx, args| {
            explode(ctx, args, Oid, |item| Datum::Oid(item.grantor))
        }),
        ("set aclexplode grantee", Oid, |ctx, args| {
            explode(ctx, args, Oid, |item| Datum::Oid(item.grantee))
        }),
        ("set aclexplode privilege_type", Text, |ctx, args| {
            explode(ctx, args, Text, |item| text(item.privileges.name()))
        }),
        ("set aclexplode is_grantable", Bool, |ctx, args| {
            explode(ctx, args, Bool, |item| {
                Datum::Bool(!item.options.is_empty())
            })
        }),
    ];
    for (name, sql_type, evaluate) in exploded {
        to.add(
            name,
            &[SqlType::array_of(Text)],
            SqlType::array_of(sql_type),
            evaluate,
        );
    }
}

fn missing(state: SqlState, noun: &str, name: &str) -> Error {
    Error::new(state, format!("{noun} \"{name}\" does not exist"))
}

fn role_id(ctx: &StatementContext, role: &Datum) -> Result<ObjectId> {
    match role {
        Datum::Oid(oid) => Ok(*oid),
        Datum::Text(name) if &**name == "public" => Ok(PUBLIC),
        Datum::Text(name) => ctx
            .catalog
            .role_by_name(types::text::fit_name(name))
            .map(|role| role.oid)
            .ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", name)),
        _ => Err(bad_call("a function of privileges")),
    }
}

/// The rights of the role that stands before the last `count` arguments, or else of the current one; and these arguments.
fn asker<'a>(
    ctx: &'a StatementContext,
    args: &'a [Datum],
    count: usize,
) -> Result<(Rights<'a>, &'a [Datum])> {
    Ok(match args.split_at(args.len() - count) {
        ([role], rest) => (ctx.rights().of(role_id(ctx, role)?), rest),
        (_, rest) => (ctx.rights(), rest),
    })
}

fn is_superuser(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(asker(ctx, args, 2)?.0.is_superuser))
}

fn object_id(ctx: &StatementContext, object: &Datum, kind: ObjectKind) -> Result<ObjectId> {
    let Some(name) = object.as_str() else {
        return super::object_at(ctx, std::slice::from_ref(object), 0);
    };
    let read = |name: &str, to| {
        oid_at(
            &[object_names::parse(name, &to, &ctx.catalog, &ctx.settings)?],
            0,
        )
    };
    let lesser = |kind| {
        Ok(ctx
            .catalog
            .foreign_object(ctx.settings.authority.database, kind, name)?
            .oid)
    };
    match kind {
        ObjectKind::Wrapper => lesser(LesserKind::Wrapper),
        ObjectKind::Server => lesser(LesserKind::Server),
        ObjectKind::Database => ctx
            .catalog
            .database_by_name(name)
            .map(|it| it.oid)
            .ok_or_else(|| missing(SqlState::INVALID_CATALOG_NAME, "database", name)),
        ObjectKind::Schema => read(&crate::ddl::quote_ident(name), SqlType::Regnamespace),
        ObjectKind::Relation | ObjectKind::Sequence => read(name, SqlType::Regclass),
        ObjectKind::Type => read(name, SqlType::Regtype),
        ObjectKind::Routine => read(name, SqlType::Regprocedure),
    }
}

/// Whether one in a list of privileges holds. `holds` gets a name in upper case and whether the option to grant it is meant.
fn any_of(list: &str, holds: impl Fn(&str, bool) -> Option<bool>) -> Result<Datum> {
    let mut any = false;
    for given in list.split(',').map(str::trim) {
        let upper = given.to_ascii_uppercase();
        let bare = upper
            .strip_suffix(" WITH GRANT OPTION")
            .or(upper.strip_suffix(" WITH ADMIN OPTION"));
        let unknown = || {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized privilege type: \"{given}\""),
            )
        };
        any |= holds(bare.unwrap_or(&upper), bare.is_some()).ok_or_else(unknown)?;
    }
    Ok(Datum::Bool(any))
}

/// `held`: privileges and their options, for each object or column that counts.
fn answer(list: &str, possible: Privileges, held: &[[Privileges; 2]]) -> Result<Datum> {
    let any = any_of(list, |name, option| {
        // A privilege of tables that nobody has any more.
        if name == "RULE" && possible.has_any(Privileges::TRIGGER) {
            return Some(false);
        }
        let wanted = Privileges::named(name).filter(|it| possible.has_any(*it))?;
        Some(
            held.iter()
                .any(|held| held[usize::from(option)].has_any(wanted)),
        )
    })?;
    Ok(if held.is_empty() { Datum::Null } else { any })
}

/// What the role has of an object without a descriptor; `None` if there is no such object.
fn of_built_in(rights: &Rights<'_>, oid: ObjectId, kind: ObjectKind) -> Option<[Privileges; 2]> {
    let open = match kind {
        ObjectKind::Relation => match virtual_tables().by_oid(oid) {
            Some(table) if rights.reads_built_in(table.schema, table.name) => Privileges::SELECT,
            Some(_) => Privileges::NONE,
            None if rights.catalog.composite_of_class(oid).is_some() => Privileges::NONE,
            None => rights
                .catalog
                .table_of_index(oid)
                .map(|_| Privileges::NONE)?,
        },
        ObjectKind::Type if rights.catalog.sql_type(oid, -1).is_some() => Privileges::USAGE,
        ObjectKind::Type | ObjectKind::Schema | ObjectKind::Routine
            if oid < FIRST_USER_OBJECT_ID =>
        {
            Privileges::USAGE | Privileges::EXECUTE
        }
        _ => return None,
    };
    let composite = rights.catalog.composite_of_class(oid);
    let is_owner = composite.is_some_and(|it| rights.inherits(it.owner));
    Some(if rights.is_superuser || is_owner {
        [Privileges::ANY; 2]
    } else {
        [open, Privileges::NONE]
    })
}

fn has(ctx: &StatementContext, args: &[Datum], kind: ObjectKind) -> Result<Datum> {
    let (rights, args) = asker(ctx, args, 2)?;
    let oid = object_id(ctx, &args[0], kind)?;
    let lesser = || {
        ctx.catalog
            .lesser(oid)?
            .object(ctx.settings.authority.database)
    };
    let held = match ctx.catalog.object(oid).or_else(lesser) {
        Some(it) if (kind, it.kind) == (ObjectKind::Sequence, ObjectKind::Relation) => {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{}\" is not a sequence", it.name),
            ));
        }
        Some(it)
            if it.kind == kind
                || (kind, it.kind) == (ObjectKind::Relation, ObjectKind::Sequence) =>
        {
            Some([rights.on(it), rights.options(it.owner, &it.acl())])
        }
        _ => of_built_in(&rights, oid, kind),
    };
    answer(text_at(args, 1)?, kind.possible(), held.as_slice())
}

/// `count`: 3 if a column is named between the relation and the privileges.
fn has_on_columns(ctx: &StatementContext, args: &[Datum], count: usize) -> Result<Datum> {
    let (rights, args) = asker(ctx, args, count)?;
    let (oid, list) = (
        object_id(ctx, &args[0], ObjectKind::Relation)?,
        text_at(args, count - 1)?,
    );
    let Some(object) = ctx.catalog.object(oid) else {
        return answer(
            list,
            Privileges::OF_COLUMNS,
            of_built_in(&rights, oid, ObjectKind::Relation).as_slice(),
        );
    };
    let mut columns = ctx.catalog.column_names(oid);
    match args {
        // Sequences, and tables without columns.
        _ if columns.is_empty() => columns.push((0, "")),
        [_, Datum::Int2(number), _] => {
            columns.retain(|(position, _)| Ok(position + 1) == usize::try_from(*number))
        }
        [_, Datum::Text(name), _] => {
            columns.retain(|(_, own)| **own == **name);
            if columns.is_empty() {
                return Err(missing(
                    SqlState::UNDEFINED_COLUMN,
                    &format!("column \"{name}\" of relation"),
                    object.name,
                ));
            }
        }
        _ => {}
    }
    let held = columns.iter().map(|(position, _)| {
        [
            rights.on_column(object, *position),
            rights.options(object.owner, &object.acl_with(Some(*position))),
        ]
    });
    answer(list, Privileges::OF_COLUMNS, &held.collect::<Vec<_>>())
}

fn has_role(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let (rights, args) = asker(ctx, args, 2)?;
    let role = role_id(ctx, &args[0])?;
    any_of(text_at(args, 1)?, |name, option| match name {
        "MEMBER" | "USAGE" | "SET" if option => Some(rights.administrator_of(role).is_some()),
        "MEMBER" => Some(rights.is_superuser || rights.is_member(role)),
        "USAGE" => Some(rights.inherits(role)),
        "SET" => Some(rights.can_become(role)),
        _ => None,
    })
}

fn initial_acl(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let owner = oid_at(args, 1)?;
    let of_owner = |letters| Acl::of(owner, &[(owner, Privileges::of(letters))]);
    let acl = match text_at(args, 0)? {
        "c" | "p" => Acl::default(),
        "r" => ObjectKind::Relation.initial_acl(owner),
        "s" => ObjectKind::Sequence.initial_acl(owner),
        "d" => ObjectKind::Database.initial_acl(owner),
        "f" => ObjectKind::Routine.initial_acl(owner),
        "l" | "T" => ObjectKind::Type.initial_acl(owner),
        "n" => ObjectKind::Schema.initial_acl(owner),
        "L" => of_owner("rw"),
        "t" => of_owner("C"),
        "F" | "S" => of_owner("U"),
        kind => {
            return Err(Error::internal(format!(
                "unrecognized objtype abbreviation: {kind}"
            )));
        }
    };
    Ok(grants::shown(&ctx.catalog, &acl))
}

/// One column of `aclexplode`, which has a row for each privilege of each item.
fn explode(
    ctx: &StatementContext,
    args: &[Datum],
    sql_type: SqlType,
    column: fn(AclItem) -> Datum,
) -> Result<Datum> {
    let [Datum::Array(items)] = args else {
        return Err(bad_call("aclexplode"));
    };
    let role = |name: &str| match name
        .strip_prefix('"')
        .and_then(|name| name.strip_suffix('"'))
    {
        Some(quoted) => role_id(ctx, &text(&quoted.replace("\"\"", "\""))),
        None if name.is_empty() => Ok(PUBLIC),
        None => role_id(ctx, &text(name)),
    };
    let mut values = Vec::new();
    for item in items.elements.iter().filter_map(Datum::as_str) {
        let mut is_quoted = false;
        let parts = item.split(|c| {
            is_quoted ^= c == '"';
            !is_quoted && matches!(c, '=' | '/')
        });
        let [grantee, letters, grantor] = parts.collect::<Vec<_>>()[..] else {
            return Err(Error::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid input syntax for type aclitem: \"{item}\""),
            ));
        };
        let (grantee, grantor) = (role(grantee)?, role(grantor)?);
        for privileges in Privileges::of(letters).each() {
            let is_grantable = letters.contains(&format!("{}*", privileges.letter()));
            values.push(column(AclItem {
                grantee,
                grantor,
                privileges,
                options: if is_grantable {
                    privileges
                } else {
                    Privileges::NONE
                },
            }));
        }
    }
    Ok(array(sql_type, values))
}
