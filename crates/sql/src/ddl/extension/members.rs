//! Members: the ordinary schemas, tables, sequences and functions that the script of an extension makes.
//!
//! They are granted, backed up and listed like any others, and are dropped only with their extension. A function of a script has
//! no body: it is built in, and is found by its extension and its name.

use crate::access::{PUBLIC, Privileges, denied};
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::extensions::Member;
use crate::catalog::store::NameKind;
use crate::ddl::built_in::required_by_extension;
use crate::ddl::{self, DdlContext, quote_ident};
use crate::pg_catalog::relations::schema_name;
use futures::future::BoxFuture;
use std::sync::Arc;
use syntax::text::split_statements;
use syntax::{ExtraStatement, RoutineStatement, Statement};
use types::{Error, Result};

/// Runs a script, in which `@schema` stands for the extension's schema.
pub(super) fn create<'a>(
    d: &'a mut DdlContext<'_>,
    extension: &'a str,
    script: &'a str,
    schema: ObjectId,
) -> BoxFuture<'a, Result<Vec<Member>>> {
    Box::pin(async move {
        if !d.is_superuser() {
            let message = format!("permission denied to create extension \"{extension}\"");
            return Err(denied(message).hint("Must be superuser to create this extension."));
        }
        let before = Arc::clone(d.catalog);
        let script = script.replace("@schema", &quote_ident(&schema_name(&before, schema)));
        for range in split_statements(&script)? {
            match Statement::parse(&script[range])? {
                Statement::Define(it) => _ = Box::pin(ddl::execute(&it, d)).await?,
                Statement::DefineExtra(it) => Box::pin(define(d, &it, extension)).await?,
                _ => return Err(Error::internal("a script has only definitions")),
            }
        }
        let mut members = Vec::new();
        for object in d.changed_since(&before) {
            if let (None, Some(made)) = (before.object(object), d.catalog.object(object)) {
                let acl = made.acl();
                let public = acl.0.iter().find(|it| it.grantee == PUBLIC);
                let public = public.map_or(Privileges::NONE, |it| it.privileges);
                members.push(Member { object, public });
            }
        }
        Ok(members)
    })
}

async fn define(d: &mut DdlContext<'_>, statement: &ExtraStatement, extension: &str) -> Result<()> {
    if let ExtraStatement::Routine(routine) = statement
        && let RoutineStatement::Create(create) = &**routine
    {
        return ddl::routine::create::create(d, create, Some(extension)).await;
    }
    ddl::extra::execute(statement, d).await.map(drop)
}

/// Of an extension that has only functions.
pub(super) async fn relocate(
    d: &mut DdlContext<'_>,
    members: &[Member],
    schema: ObjectId,
) -> Result<()> {
    for member in members {
        // Not `pg_catalog`.
        d.require_schema(&schema_name(d.catalog, schema))?;
        let mut routine = d.lock_own_routine(member.object).await?;
        let identity = routine.identity();
        d.free_name(NameKind::Routine, routine.schema, &identity)
            .await?;
        d.claim_name(NameKind::Routine, schema, &identity, routine.oid)
            .await?;
        routine.schema = schema;
        d.put(Descriptor::Routine(routine))?;
    }
    Ok(())
}

/// After every definition. Built-in code finds members by their names, and writes their tables with the owner's rights.
pub(crate) fn check(d: &DdlContext<'_>) -> Result<()> {
    let before = &d.statement.catalog;
    for extension in d.catalog.extensions(d.database) {
        for old in extension
            .members
            .iter()
            .filter_map(|it| before.object(it.object))
        {
            let (noun, name, whole) = (old.noun, old.name, &extension.name);
            let Some(new) = d.catalog.object(old.oid) else {
                return Err(required_by_extension(noun, name, whole));
            };
            if new.name != name || ![old.schema, Some(extension.schema)].contains(&new.schema) {
                return Err(Error::unsupported(format!(
                    "renaming or moving {noun} {name} of extension {whole}"
                )));
            }
            if let (Some(old), Some(new)) = (before.table(old.oid), d.catalog.table(old.oid))
                && new.triggers.iter().any(|it| !old.triggers.contains(it))
            {
                // The privilege TRIGGER comes with GRANT ALL, and would lend the owner's rights.
                d.must_own(new.owner, noun, name)?;
            }
        }
    }
    Ok(())
}
