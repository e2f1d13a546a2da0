//! CREATE, ALTER and DROP PUBLICATION: changes of a list in the database's descriptor. And REPLICA IDENTITY.

mod narrowing;
pub(super) mod parts;

use super::DdlContext;
use super::names::{ident, object_name};
use crate::access::{Privileges, denied};
use crate::catalog::descriptor::{Descriptor, IndexKey, ObjectId, Table};
use crate::catalog::publications::{Actions, Member, Publication, ReplicaIdentity};
use crate::catalog::{Catalog, Relation};
use crate::pg_catalog::indexes::indexes;
use crate::session::settings_units::boolean;
use sqlparser::ast::{self, CreateTableOptions, ObjectName, SqlOption};
use syntax::publication::{self as said, PublicationChange, PublicationStatement};
use types::{Error, Result, SqlState};

pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &PublicationStatement,
) -> Result<&'static str> {
    let mut database = (*d.lock_lists().await?).clone();
    let all = &mut database.publications;
    let tag = match statement {
        PublicationStatement::Create {
            name,
            all_tables,
            members,
            options,
        } => {
            d.rights().require_on(d.database, Privileges::CREATE)?;
            if *all_tables && !d.is_superuser() {
                return Err(denied(
                    "must be superuser to create FOR ALL TABLES publication",
                ));
            }
            let mut made = Publication {
                name: free_name(d, ident(name))?,
                oid: d.ids.object_id().await?,
                owner: d.owner(),
                all_tables: *all_tables,
                members: Vec::new(),
                actions: Actions::ALL,
                via_root: false,
                comment: None,
            };
            set_options(&mut made, options)?;
            add(d, &mut made, members).await?;
            all.push(made);
            "CREATE PUBLICATION"
        }
        PublicationStatement::Alter { name, change } => {
            let oid = owned(d, &ident(name))?;
            for publication in all.iter_mut().filter(|it| it.oid == oid) {
                let before = publication.clone();
                alter(d, publication, change).await?;
                narrowing::refuse_after_writes(d, &before, publication).await?;
            }
            match change {
                PublicationChange::Comment(_) => "COMMENT",
                _ => "ALTER PUBLICATION",
            }
        }
        PublicationStatement::Drop { names, if_exists } => {
            for name in names {
                match owned(d, &ident(name)) {
                    Err(missing) if *if_exists && missing.state == SqlState::UNDEFINED_OBJECT => {
                        d.notice(format!("{}, skipping", missing.message));
                    }
                    found => {
                        let oid = found?;
                        all.retain(|it| it.oid != oid);
                    }
                }
            }
            "DROP PUBLICATION"
        }
    };
    d.put(Descriptor::Database(database))?;
    Ok(tag)
}

/// REASSIGN OWNED, or without a new owner DROP OWNED.
pub(super) async fn hand_over(
    d: &mut DdlContext<'_>,
    roles: &[ObjectId],
    to: Option<ObjectId>,
) -> Result<()> {
    let is_theirs = |publication: &Publication| roles.contains(&publication.owner);
    if !d.catalog.publications(d.database).iter().any(is_theirs) {
        return Ok(());
    }
    let mut database = (*d.lock_lists().await?).clone();
    database.publications.retain_mut(|publication| {
        let stays = !is_theirs(publication) || to.is_some();
        if let Some(to) = to.filter(|_| is_theirs(publication)) {
            publication.owner = to;
        }
        stays
    });
    d.put(Descriptor::Database(database))
}

/// Lines for the detail of DROP ROLE's refusal.
pub(super) fn owned_by(catalog: &Catalog, role: ObjectId) -> impl Iterator<Item = String> {
    let all = catalog.databases().flat_map(|it| &it.publications);
    all.filter(move |it| it.owner == role)
        .map(|it| format!("owner of publication {}", it.name))
}

/// 55000 if a publication names the table: streams leave unlogged tables out.
pub(super) fn refuse_unlogged(catalog: &Catalog, table: &Table) -> Result<()> {
    let mut all = catalog.publications(table.database).iter();
    if !all.any(|it| it.names(table.oid)) {
        return Ok(());
    }
    let message = format!(
        "cannot change table \"{}\" to unlogged because it is part of a publication",
        table.name
    );
    Err(
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .detail("Unlogged relations cannot be replicated."),
    )
}

/// ALTER TABLE … REPLICA IDENTITY.
pub(super) fn set_identity(
    d: &mut DdlContext<'_>,
    table: &Table,
    identity: &ast::ReplicaIdentity,
) -> Result<()> {
    let mut changed = table.clone();
    changed.streamed.identity = match identity {
        ast::ReplicaIdentity::Default => ReplicaIdentity::Default,
        ast::ReplicaIdentity::Nothing => ReplicaIdentity::Nothing,
        ast::ReplicaIdentity::Full => ReplicaIdentity::Full,
        ast::ReplicaIdentity::Index(name) => {
            ReplicaIdentity::Index(identity_index(table, &ident(name))?)
        }
    };
    d.put_table(changed).map(drop)
}

fn identity_index(table: &Table, name: &str) -> Result<ObjectId> {
    let found = indexes(table).into_iter().find(|index| index.name == name);
    let found = found.ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!(
                "index \"{name}\" for table \"{}\" does not exist",
                table.name
            ),
        )
    })?;
    let refuse = |state, kind: &str| {
        let message = format!("cannot use {kind} index \"{name}\" as replica identity");
        Err(Error::new(state, message))
    };
    match found.index {
        Some(index) if found.unique && index.deferral().is_some() => {
            return refuse(SqlState::FEATURE_NOT_SUPPORTED, "non-immediate");
        }
        _ if !found.unique => return refuse(SqlState::WRONG_OBJECT_TYPE, "non-unique"),
        Some(index) if index.predicate.is_some() => {
            return refuse(SqlState::FEATURE_NOT_SUPPORTED, "partial");
        }
        Some(index) if !index.valid => return refuse(SqlState::FEATURE_NOT_SUPPORTED, "invalid"),
        _ => {}
    }
    for column in &found.columns {
        let IndexKey::Column(position) = column.key else {
            return refuse(SqlState::FEATURE_NOT_SUPPORTED, "expression");
        };
        if !table.columns[position].not_null {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!(
                    "index \"{name}\" cannot be used as replica identity because column \"{}\" is nullable",
                    table.columns[position].name
                ),
            ));
        }
    }
    Ok(found.oid)
}

async fn alter(
    d: &mut DdlContext<'_>,
    publication: &mut Publication,
    change: &PublicationChange,
) -> Result<()> {
    publication
        .members
        .retain(|it| d.catalog.table(it.object).is_some() || d.catalog.schema(it.object).is_some());
    match change {
        PublicationChange::Options(options) => {
            set_options(publication, options)?;
            parts::check_options(d.catalog, publication)?;
        }
        PublicationChange::Comment(comment) => {
            publication.comment = comment.clone().filter(|text| !text.is_empty());
        }
        PublicationChange::Rename(name) => {
            d.rights().require_on(d.database, Privileges::CREATE)?;
            publication.name = free_name(d, ident(name))?;
        }
        PublicationChange::Owner(owner) => {
            let owner = super::namespace::role_of(d, owner)?;
            if !d.is_superuser() {
                d.rights().must_become(owner)?;
                let theirs = d.rights().of(owner);
                theirs.require_on(d.database, Privileges::CREATE)?;
            }
            if publication.all_tables && !d.rights().of(owner).is_superuser {
                let name = &publication.name;
                return Err(crate::access::denied(format!(
                    "permission denied to change owner of publication \"{name}\""
                ))
                .hint("The owner of a FOR ALL TABLES publication must be a superuser."));
            }
            publication.owner = owner;
        }
        _ if publication.all_tables => {
            return Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!(
                    "publication \"{}\" is defined as FOR ALL TABLES",
                    publication.name
                ),
            )
            .detail("Tables cannot be added to or dropped from FOR ALL TABLES publications."));
        }
        PublicationChange::Add(members) => add(d, publication, members).await?,
        PublicationChange::Set(members) => {
            publication.members.clear();
            add(d, publication, members).await?;
        }
        PublicationChange::Drop(members) => {
            for member in members {
                let (object, shown) = resolve(d, member)?;
                parts::refuse_in_drop(member)?;
                if !publication.names(object) {
                    return Err(Error::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("{shown} is not part of the publication"),
                    ));
                }
                publication.members.retain(|it| it.object != object);
            }
        }
    }
    Ok(())
}

async fn add(
    d: &mut DdlContext<'_>,
    publication: &mut Publication,
    members: &[said::Member],
) -> Result<()> {
    let before = publication.clone();
    for member in members {
        let (object, shown) = resolve(d, member)?;
        match d.catalog.table(object) {
            Some(table) => d.must_own(table.owner, "table", &table.name)?,
            None if d.is_superuser() => {}
            None => return Err(denied("must be superuser to add or set schemas")),
        }
        if before.names(object) {
            return Err(Error::new(
                SqlState::DUPLICATE_OBJECT,
                format!(
                    "{shown} is already member of publication \"{}\"",
                    publication.name
                ),
            ));
        }
        let mut new = Member {
            oid: d.ids.object_id().await?,
            object,
            columns: Vec::new(),
            filter: None,
        };
        if let said::Member::Table {
            columns, filter, ..
        } = member
        {
            let table = d.hold_table(object).await?;
            parts::define(d, &table, &mut new, columns, filter.as_deref())?;
        }
        if parts::admits(d.catalog, publication, &before, &new)? {
            publication.members.push(new);
        }
    }
    Ok(())
}

/// The object id, and what messages call it.
fn resolve(d: &DdlContext<'_>, member: &said::Member) -> Result<(ObjectId, String)> {
    let name = match member {
        said::Member::Table { name, .. } => return resolve_table(d, name),
        said::Member::Schema(Some(name)) => ident(name),
        said::Member::Schema(None) => {
            let mut path = d.statement.settings.search_path.iter();
            let current = path.find(|name| {
                let found = d.catalog.schema_by_name(d.database, name);
                found.is_some_and(|it| !d.catalog.is_temporary_schema(it.oid))
            });
            current.cloned().ok_or_else(|| {
                Error::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    "no schema has been selected for CURRENT_SCHEMA",
                )
            })?
        }
    };
    Ok((d.require_schema(&name)?.oid, format!("schema \"{name}\"")))
}

fn resolve_table(d: &DdlContext<'_>, name: &ObjectName) -> Result<(ObjectId, String)> {
    let only = syntax::is_only(name);
    let (schema, name) = object_name(d, name)?;
    let kind = match d.require(schema.as_deref(), &name)? {
        Relation::Table(table) if table.is_inherited() && !only => {
            return Err(Error::unsupported(
                "publishing a table together with those that inherit from it",
            )
            .hint("Name each of them, with ONLY."));
        }
        Relation::Table(table) if d.catalog.is_temporary_schema(table.schema) => "temporary table",
        Relation::Table(table) if table.unlogged => "unlogged table",
        Relation::Table(table) if table.is_ordinary() => {
            return Ok((table.oid, format!("relation \"{name}\"")));
        }
        other => other.kind(),
    };
    Err(Error::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("cannot add relation \"{name}\" to publication"),
    )
    .detail(format!(
        "It is of the kind {kind}; only permanent tables are published."
    )))
}

fn set_options(publication: &mut Publication, options: &[SqlOption]) -> Result<()> {
    for (name, value) in
        super::create_table::table_options(&CreateTableOptions::With(options.to_vec()))?
    {
        match name.as_str() {
            "publish" => publication.actions = actions(&value)?,
            "publish_via_partition_root" => {
                publication.via_root = boolean(&value.to_lowercase())
                    .ok_or_else(|| Error::syntax(format!("{name} requires a Boolean value")))?;
            }
            "publish_generated_columns" if value == "none" => {}
            "publish_generated_columns" => return Err(Error::unsupported(name)),
            _ => {
                return Err(Error::syntax(format!(
                    "unrecognized publication parameter: \"{name}\""
                )));
            }
        }
    }
    Ok(())
}

fn actions(list: &str) -> Result<Actions> {
    let mut actions = Actions::default();
    for word in list.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        match word.to_lowercase().as_str() {
            "insert" => actions.insert = true,
            "update" => actions.update = true,
            "delete" => actions.delete = true,
            "truncate" => actions.truncate = true,
            _ => {
                return Err(Error::syntax(format!(
                    "unrecognized value for publication option \"publish\": \"{word}\""
                )));
            }
        }
    }
    Ok(actions)
}

/// A publication of the current role.
fn owned(d: &DdlContext<'_>, name: &str) -> Result<ObjectId> {
    let found = d.catalog.publication(d.database, name)?;
    d.must_own(found.owner, "publication", name)?;
    Ok(found.oid)
}

fn free_name(d: &DdlContext<'_>, name: String) -> Result<String> {
    match d.catalog.publication(d.database, &name) {
        Ok(_) => Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!("publication \"{name}\" already exists"),
        )),
        Err(_) => Ok(name),
    }
}
