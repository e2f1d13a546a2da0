//! Definitions that `sqlparser`'s tree cannot say.

use super::alter_sequence::alter_sequence;
use super::context::{DdlContext, wrong_kind};
use super::names::{ident, object_name};
use super::role::{change_role, make_role};
use super::sequence::{CreateSequence, create_sequence};
use super::set_schema::set_schema;
use super::{alter_table, comment, named_type, namespace, regions, sharding};
use crate::catalog::descriptor::*;
use crate::catalog::locality::is_region_parameter;
use crate::catalog::store::NameKind;
use sqlparser::ast::{Ident, ObjectName, Owner};
use syntax::ExtraStatement;
use types::{Error, Result, SqlState};

/// Runs a statement and returns its command tag.
pub async fn execute(statement: &ExtraStatement, d: &mut DdlContext<'_>) -> Result<String> {
    let before = std::sync::Arc::clone(d.catalog);
    let tag = run(statement, d).await?;
    let only =
        matches!(statement, ExtraStatement::AlterRelation { name, .. } if syntax::is_only(name));
    Box::pin(super::trigger::follow(d)).await?;
    Box::pin(super::partition::follow(d, &before, only)).await?;
    Box::pin(super::rule::follow(d, &before)).await?;
    Box::pin(super::routine::body_columns::follow(d, &before)).await?;
    Ok(tag)
}

async fn run(statement: &ExtraStatement, d: &mut DdlContext<'_>) -> Result<String> {
    let tag = match statement {
        ExtraStatement::Routine(statement) => return super::routine::execute(d, statement).await,
        ExtraStatement::Lesser(it) => return Box::pin(super::lesser::execute(d, it)).await,
        ExtraStatement::Foreign(it) => Box::pin(super::foreign::execute(d, it)).await?,
        ExtraStatement::Trigger(statement) => super::trigger::execute(d, statement).await?,
        ExtraStatement::Rule(it) => Box::pin(super::rule::execute(d, it)).await?,
        ExtraStatement::Collation(it) => Box::pin(super::collation::execute(d, it)).await?,
        ExtraStatement::Publication(it) => Box::pin(super::publication::execute(d, it)).await?,
        ExtraStatement::CreateSequence {
            name,
            if_not_exists,
            data_type,
            options,
            owned_by,
        } => {
            let request = CreateSequence {
                name,
                temporary: false,
                if_not_exists: *if_not_exists,
                data_type: data_type.as_ref(),
                options,
                owned_by: owned_by.as_ref(),
            };
            create_sequence(d, request).await?
        }
        ExtraStatement::CreateSchema { .. } => {
            return Err(Error::internal("the session runs the elements of a schema"));
        }
        ExtraStatement::AlterSequence(alter) => alter_sequence(d, alter).await?,
        ExtraStatement::SetSchema {
            name,
            if_exists,
            schema,
            tag,
        } => {
            must_be_kind(d, name, tag)?;
            set_schema(d, name, *if_exists, &ident(schema)).await?;
            tag
        }
        ExtraStatement::AlterRelation {
            name,
            if_exists,
            changes,
            tag,
        } => {
            must_be_kind(d, name, tag)?;
            let changes = super::definition_types::bound_changes(d, changes);
            alter_table::alter_relation(d, name, *if_exists, &changes).await?;
            tag
        }
        ExtraStatement::CreatePartitioned { table, by, of } => {
            Box::pin(super::partition::create(d, table, by.as_ref(), of.as_ref())).await?;
            "CREATE TABLE"
        }
        ExtraStatement::AlterType { name, change } => {
            named_type::alter_type(d, name, change).await?
        }
        ExtraStatement::CreateComposite { name, attributes } => {
            super::composite::create(d, name, attributes).await?
        }
        ExtraStatement::CreateRange { name, options } => {
            super::range_type::create(d, name, options).await?
        }
        ExtraStatement::CreateDomain { name, value } => {
            super::domain::create(d, name, value).await?
        }
        ExtraStatement::AlterDomain { name, change } => {
            super::domain::alter(d, name, change).await?
        }
        ExtraStatement::AlterExtension { name, schema } => {
            super::extension::alter(d, name, schema.as_ref()).await?
        }
        ExtraStatement::AlterLanguage { name, owner } => {
            super::extension::alter_language(d, name, namespace::role_of(d, owner)?)?
        }
        ExtraStatement::DropDomain {
            names,
            if_exists,
            cascade,
        } => super::domain::drop(d, *if_exists, names, *cascade).await?,
        ExtraStatement::Comment {
            kind,
            name,
            comment,
        } => comment::comment_on(d, kind, name, comment.as_deref()).await?,
        ExtraStatement::CommentOnConstraint {
            constraint,
            table,
            comment,
        } => {
            comment::comment_on_constraint(d, &ident(constraint), table, comment.clone()).await?;
            "COMMENT"
        }

        ExtraStatement::CreateRole { name, change } => {
            make_role(d, ident(name), change).await?;
            "CREATE ROLE"
        }
        ExtraStatement::AlterRole { name, change } => {
            change_role(d, name, change).await?;
            "ALTER ROLE"
        }
        ExtraStatement::CreateDatabase {
            name,
            owner,
            template,
            options,
        } => {
            let owner = owner
                .as_ref()
                .map(|owner| d.require_role(&ident(owner)))
                .transpose()?;
            let template = template.as_ref().map(ident);
            Box::pin(super::database::create(
                d,
                ident(name),
                owner,
                template,
                options,
            ))
            .await?;
            "CREATE DATABASE"
        }
        ExtraStatement::DropDatabase {
            name,
            if_exists,
            force,
        } => {
            Box::pin(namespace::drop_database(
                d,
                &ident(name),
                *if_exists,
                *force,
            ))
            .await?;
            "DROP DATABASE"
        }
        ExtraStatement::AlterDatabase {
            name,
            rename,
            owner,
            options,
        } => {
            let (rename, owner) = (rename.as_ref(), owner.as_ref());
            alter_database(d, &ident(name), rename, owner, options).await?;
            "ALTER DATABASE"
        }
        ExtraStatement::AlterDatabaseOptions { name, options } => {
            let mut database = own_database(d, &ident(name)).await?;
            super::database::set_options(d, &mut database, options)?;
            d.put(Descriptor::Database(database))?;
            "ALTER DATABASE"
        }
        ExtraStatement::AlterLargeObject { oid, owner } => {
            super::large_objects::change_owner(d, *oid, namespace::role_of(d, owner)?).await?;
            "ALTER LARGE OBJECT"
        }
        ExtraStatement::Access(statement) => super::access::execute(d, statement).await?,
    };
    Ok(tag.to_string())
}

/// ALTER TABLE takes any relation, the others only their own kind; what is missing is said later.
fn must_be_kind(d: &DdlContext<'_>, name: &ObjectName, tag: &str) -> Result<()> {
    let (article, kind) = match tag {
        "ALTER VIEW" => ("a", "view"),
        "ALTER MATERIALIZED VIEW" => ("a", "materialized view"),
        "ALTER FOREIGN TABLE" => ("a", "foreign table"),
        "ALTER INDEX" => ("an", "index"),
        _ => return Ok(()),
    };
    let (schema, name) = object_name(d, name)?;
    match d.resolve(schema.as_deref(), &name) {
        Some(found) if found.kind() != kind => Err(wrong_kind(&name, &format!("{article} {kind}"))),
        _ => Ok(()),
    }
}

pub(super) async fn alter_database(
    d: &mut DdlContext<'_>,
    name: &str,
    rename: Option<&Ident>,
    owner: Option<&Ident>,
    options: &[(String, String)],
) -> Result<()> {
    let mut database = own_database(d, name).await?;
    let oid = database.oid;
    if let Some(new) = rename {
        if !d.rights().has_attribute(|role| role.create_database) {
            return Err(crate::access::denied(
                "permission denied to rename database",
            ));
        }
        if oid == d.database {
            return Err(Error::unsupported("renaming the current database"));
        }
        let new = ident(new);
        d.claim_name(NameKind::Database, 0, &new, oid).await?;
        Box::pin(super::database_use::require_unused(d, &database)).await?;
        d.free_name(NameKind::Database, 0, &database.name).await?;
        database.name = new;
    }
    if let Some(owner) = owner {
        database.owner = namespace::role_of(d, &Owner::Ident(owner.clone()))?;
    }
    let before = database.regions.clone();
    for (option, value) in options {
        if is_region_parameter(option) {
            regions::assign(&mut database.regions, option, value)?;
            continue;
        }
        if option != sharding::REPLICATION_FACTOR {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized parameter \"{option}\""),
            )
            .hint("A database has the parameters replication_factor, phantom.regions, phantom.primary_region and phantom.survive."));
        }
        database.replication_factor = sharding::replication_factor(value)?;
    }
    d.put(Descriptor::Database(database.clone()))?;
    if database.regions != before {
        Box::pin(regions::follow(d, &database)).await?;
    }
    if !options.is_empty() {
        // Its tables ask for the same, but for those that have a factor of their own.
        let tables: Vec<ObjectId> = d.catalog.tables(oid).map(|table| table.oid).collect();
        for table in tables {
            if let Some(table) = d.lock_definition(table).await? {
                d.rewrite_rule(&table)?;
            }
        }
    }
    Ok(())
}

/// Locks a database that the role owns, to change it.
async fn own_database(
    d: &mut DdlContext<'_>,
    name: &str,
) -> Result<crate::catalog::descriptor::Database> {
    let found = d.catalog.database_by_name(name).map(|found| found.oid);
    let oid = found.ok_or_else(|| namespace::database_missing(name))?;
    let database = (*d.lock_database(oid).await?).clone();
    d.must_own(database.owner, "database", name)?;
    Ok(database)
}
