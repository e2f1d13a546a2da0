//! CREATE, ALTER, DROP and COMMENT ON COLLATION: changes of a list in the database's descriptor.

use super::DdlContext;
use super::drop::Plan;
use super::drop_type::OfTypes;
use super::names::{ident, object_name};
use crate::catalog::Catalog;
use crate::catalog::collations::{DEFAULT_COLLATION, NamedCollation, Provider};
use crate::catalog::descriptor::{Descriptor, ObjectId};
use sqlparser::ast::{ColumnOption, ColumnOptionDef, ObjectName, Owner};
use syntax::TypeChange;
use syntax::collation::{CollationSource, CollationStatement};
use types::collation::{Collation, language_tag};
use types::{Error, Result, SqlState, SqlType};

pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &CollationStatement,
) -> Result<&'static str> {
    match statement {
        CollationStatement::Create { .. } => d.lock_lists().await?,
        _ => d.lock_database(d.database).await?,
    };
    Ok(match statement {
        CollationStatement::Create {
            name,
            if_not_exists,
            source,
        } => {
            create(d, name, *if_not_exists, source).await?;
            "CREATE COLLATION"
        }
        CollationStatement::Alter { name, change } => {
            alter(d, name, change.as_ref()).await?;
            "ALTER COLLATION"
        }
        CollationStatement::Drop {
            names,
            if_exists,
            cascade,
        } => {
            for name in names {
                match owned(d, name) {
                    Err(missing) if *if_exists && missing.state == SqlState::UNDEFINED_OBJECT => {
                        d.notice(format!(
                            "collation \"{}\" does not exist, skipping",
                            object_name(d, name)?.1
                        ));
                    }
                    found => drop_one(d, &found?, *cascade).await?,
                }
            }
            "DROP COLLATION"
        }
        CollationStatement::Comment { name, comment } => {
            let own = owned(d, name)?;
            put(
                d,
                NamedCollation {
                    comment: comment.clone(),
                    ..own
                },
            )
            .await?;
            "COMMENT"
        }
    })
}

/// The one that a definition names.
pub(super) fn resolve<'d>(d: &'d DdlContext<'_>, name: &ObjectName) -> Result<&'d NamedCollation> {
    d.catalog
        .resolve_collation(d.database, &d.statement.settings.search_path, name)
}

/// The type of a column with the collation that is among its options.
pub(super) fn of_column(
    d: &DdlContext<'_>,
    sql_type: SqlType,
    options: &[ColumnOptionDef],
) -> Result<SqlType> {
    match among(options)? {
        Some(name) => resolve(d, name)?.applied_to(&sql_type, d.catalog.text_order(d.database)),
        None => Ok(sql_type),
    }
}

/// The name behind a column's COLLATE.
pub(super) fn among(options: &[ColumnOptionDef]) -> Result<Option<&ObjectName>> {
    let mut named = options.iter().filter_map(|it| match &it.option {
        ColumnOption::Collation(name) => Some(name),
        _ => None,
    });
    match (named.next(), named.next()) {
        (name, None) => Ok(name),
        _ => Err(Error::syntax("multiple COLLATE clauses not allowed")),
    }
}

/// Its object id, unless it is the default or the column's type keeps it.
pub(super) fn only_written(d: &DdlContext<'_>, name: &ObjectName) -> Result<Option<ObjectId>> {
    let own = resolve(d, name)?;
    Ok(Some(own.oid).filter(|oid| {
        *oid != DEFAULT_COLLATION && matches!(own.order(d.catalog.text_order(d.database)), Ok(None))
    }))
}

async fn create(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    if_not_exists: bool,
    source: &CollationSource,
) -> Result<()> {
    let (schema, name) = object_name(d, name)?;
    let schema = d.creation_schema(schema.as_deref()).await?.oid;
    if d.catalog.is_temporary_schema(schema) {
        return Err(Error::unsupported("a temporary collation"));
    }
    let (provider, locale, is_deterministic) = match source {
        CollationSource::Options(options) => read_options(d, options)?,
        CollationSource::From(other) => match resolve(d, other)? {
            other if other.oid == DEFAULT_COLLATION => {
                return Err(invalid("collation \"default\" cannot be copied"));
            }
            other => (other.provider, other.locale.clone(), other.is_deterministic),
        },
    };
    if is_taken(d, schema, &name) {
        let text = format!("collation \"{name}\" already exists");
        if !if_not_exists {
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
        }
        d.notice_of(SqlState::DUPLICATE_OBJECT, format!("{text}, skipping"));
        return Ok(());
    }
    Collation::check_room()?;
    let own = NamedCollation {
        oid: d.ids.object_id().await?,
        schema,
        name,
        owner: d.owner(),
        provider,
        locale,
        is_deterministic,
        comment: None,
    };
    own.order(d.catalog.text_order(d.database))?;
    put(d, own).await
}

/// The provider, the locale, and whether it is deterministic.
fn read_options(
    d: &mut DdlContext<'_>,
    options: &[(String, String)],
) -> Result<(Provider, String, bool)> {
    for (at, (name, _)) in options.iter().enumerate() {
        match name.as_str() {
            _ if options[..at].iter().any(|(other, _)| other == name) => {
                return Err(Error::syntax("conflicting or redundant options"));
            }
            "provider" | "locale" | "lc_collate" | "lc_ctype" | "deterministic" | "version" => {}
            "rules" => return Err(Error::unsupported("RULES of a collation")),
            _ => {
                return Err(Error::syntax(format!(
                    "collation attribute \"{name}\" not recognized"
                )));
            }
        }
    }
    let given = |name: &str| {
        options
            .iter()
            .find(|(own, _)| own == name)
            .map(|(_, value)| value.as_str())
    };
    let is_deterministic = crate::session::settings_units::boolean(
        &given("deterministic").unwrap_or("true").to_lowercase(),
    )
    .ok_or_else(|| Error::syntax("deterministic requires a Boolean value"))?;
    let required = |name: &str| {
        let found = given("locale").or(given(name));
        found.ok_or_else(|| invalid(format!("parameter \"{name}\" must be specified")))
    };
    let (provider, locale) = match given("provider").unwrap_or("libc").to_lowercase().as_str() {
        "icu" => {
            let (locale, tag) = (required("locale")?, language_tag(required("locale")?)?);
            if tag != locale {
                d.notice(format!(
                    "using standard form \"{tag}\" for ICU locale \"{locale}\""
                ));
            }
            (Provider::Icu, tag)
        }
        "libc" => {
            required("lc_ctype")?;
            (Provider::Libc, required("lc_collate")?.to_string())
        }
        // All of its locales order by code points.
        "builtin" => match required("locale")? {
            "C" => (Provider::Libc, "C".to_string()),
            "C.UTF-8" | "C.UTF8" | "PG_UNICODE_FAST" => (Provider::Libc, "C.utf8".to_string()),
            other => {
                return Err(Error::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("invalid locale name \"{other}\" for builtin provider"),
                ));
            }
        },
        other => return Err(invalid(format!("unrecognized collation provider: {other}"))),
    };
    if !is_deterministic && provider != Provider::Icu {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "nondeterministic collations not supported with this provider",
        ));
    }
    Ok((provider, locale, is_deterministic))
}

async fn alter(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    change: Option<&TypeChange>,
) -> Result<()> {
    let Some(change) = change else {
        resolve(d, name)?;
        d.notice("version has not changed");
        return Ok(());
    };
    let mut own = owned(d, name)?;
    let place = (own.schema, own.name.clone());
    match change {
        TypeChange::Rename(new) => own.name = ident(new),
        TypeChange::SetSchema(schema) => {
            own.schema = d.creation_schema(Some(&ident(schema))).await?.oid
        }
        TypeChange::SetOwner(role) => {
            own.owner = super::namespace::role_of(d, &Owner::Ident(role.clone()))?
        }
        _ => return Err(Error::unsupported("this form of ALTER COLLATION")),
    }
    if place != (own.schema, own.name.clone()) && is_taken(d, own.schema, &own.name) {
        let schema = crate::pg_catalog::relations::schema_name(d.catalog, own.schema);
        let message = format!(
            "collation \"{}\" already exists in schema \"{schema}\"",
            own.name
        );
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    put(d, own).await
}

async fn drop_one(d: &mut DdlContext<'_>, own: &NamedCollation, cascade: bool) -> Result<()> {
    let (mut plan, mut dependents) = (Plan::default(), OfTypes::default());
    dependents.add_collation(d, own, &mut plan)?;
    plan.execute(d, &format!("collation {}", own.name), cascade)
        .await?;
    dependents.drop(d).await
}

/// REASSIGN OWNED, or without a new owner DROP OWNED.
pub(super) async fn hand_over(
    d: &mut DdlContext<'_>,
    roles: &[ObjectId],
    to: Option<ObjectId>,
    cascade: bool,
) -> Result<()> {
    let theirs = d
        .catalog
        .collations(d.database)
        .iter()
        .filter(|own| roles.contains(&own.owner));
    for own in theirs.cloned().collect::<Vec<_>>() {
        match to {
            Some(owner) => put(d, NamedCollation { owner, ..own }).await?,
            None => drop_one(d, &own, cascade).await?,
        }
    }
    Ok(())
}

/// Lines for the detail of DROP ROLE's refusal.
pub(super) fn owned_by(catalog: &Catalog, role: ObjectId) -> impl Iterator<Item = String> {
    let all = catalog.databases().flat_map(|it| &it.collations);
    all.filter(move |it| it.owner == role)
        .map(|it| format!("owner of collation {}", it.name))
}

/// One that the role may change.
fn owned(d: &DdlContext<'_>, name: &ObjectName) -> Result<NamedCollation> {
    let own = resolve(d, name)?;
    d.must_own(own.owner, "collation", &own.name)?;
    match own.is_built_in() {
        true => Err(Error::unsupported("a change of a built-in collation")),
        false => Ok(own.clone()),
    }
}

fn is_taken(d: &DdlContext<'_>, schema: ObjectId, name: &str) -> bool {
    d.catalog
        .collations(d.database)
        .iter()
        .any(|own| own.schema == schema && own.name == name)
}

async fn put(d: &mut DdlContext<'_>, own: NamedCollation) -> Result<()> {
    replace(d, own.oid, Some(own)).await
}

pub(super) async fn replace(
    d: &mut DdlContext<'_>,
    oid: ObjectId,
    by: Option<NamedCollation>,
) -> Result<()> {
    let mut database = (*d.lock_lists().await?).clone();
    database.collations.retain(|own| own.oid != oid);
    database.collations.extend(by);
    d.put(Descriptor::Database(database))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(super::names::INVALID_OBJECT_DEFINITION, message)
}
