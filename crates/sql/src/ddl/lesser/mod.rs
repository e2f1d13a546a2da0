//! CREATE, ALTER, DROP and COMMENT ON of lesser objects ([`crate::catalog::lesser`]): changes of a list in the database's descriptor.

mod cast;
mod event_trigger;
mod operator;
mod search;
pub(super) mod statistics;

use super::DdlContext;
use super::drop::Plan;
use super::names::{ident, object_name};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::lesser::{Definition, Lesser, LesserKind};
use crate::foreign::options::Place;
use crate::pg_catalog::relations::schema_name;
use sqlparser::ast::{DataType, ObjectName};
use syntax::TypeChange;
use syntax::lesser::{LesserAction, LesserChange, LesserName, LesserStatement, OptionValue};
use syntax::procedural::Declared;
use types::{Error, Result, SqlState};

/// What IF EXISTS passes over.
const MISSING: [SqlState; 3] = [
    SqlState::UNDEFINED_FUNCTION,
    SqlState::UNDEFINED_OBJECT,
    SqlState::INVALID_SCHEMA_NAME,
];

/// Returns the command tag.
pub(super) async fn execute(d: &mut DdlContext<'_>, statement: &LesserStatement) -> Result<String> {
    let (kind, action) = (statement.kind, &statement.action);
    match action {
        LesserAction::Alter { .. } | LesserAction::Drop { .. } if may_be_needed(kind) => {
            d.lock_database(d.database).await?
        }
        _ => d.lock_lists().await?,
    };
    match action {
        LesserAction::Create(name, options) => {
            let definition = match kind {
                LesserKind::Operator => operator::defined(d, options).await?,
                LesserKind::Configuration => search::configuration(d, options)?,
                _ => search::dictionary(options)?,
            };
            let (schema, name) = object_name(d, name)?;
            let own = placed(d, schema.as_deref(), name, definition).await?;
            put(d, own)?;
        }
        LesserAction::CreateCast {
            source,
            target,
            method,
            context,
        } => cast::create(d, [source, target], method, *context).await?,
        LesserAction::CreateStatistics {
            name,
            if_not_exists,
            kinds,
            keys,
            table,
        } => statistics::create(d, name.as_ref(), *if_not_exists, kinds, keys, table).await?,
        LesserAction::CreateEventTrigger {
            name,
            event,
            filters,
            function,
        } => event_trigger::create(d, ident(name), event, filters, function).await?,
        LesserAction::Alter {
            name,
            if_exists,
            change,
        } => {
            if let Some(own) = owned_if_exists(d, kind, name, *if_exists)? {
                alter(d, own, change).await?;
            }
        }
        LesserAction::Drop {
            names,
            if_exists,
            cascade,
        } => {
            let mut found = Vec::new();
            for name in names {
                found.extend(owned_if_exists(d, kind, name, *if_exists)?);
            }
            drop_all(d, &found, *cascade).await?;
        }
        LesserAction::Comment(name, comment) => {
            let mut own = match owned(d, kind, name) {
                Err(missing) if MISSING.contains(&missing.state) && is_built_in(d, name) => {
                    return Err(super::built_in::refused(kind.noun()));
                }
                found => found?,
            };
            own.comment = comment.clone().filter(|text| !text.is_empty());
            put(d, own)?;
        }
    }
    Ok(statement.tag())
}

/// Whether other definitions can rely on an object of this kind.
pub(super) fn may_be_needed(kind: LesserKind) -> bool {
    !matches!(
        kind,
        LesserKind::Statistics | LesserKind::EventTrigger | LesserKind::UserMapping
    )
}

/// REASSIGN OWNED, or without a new owner DROP OWNED.
pub(super) async fn hand_over(
    d: &mut DdlContext<'_>,
    roles: &[ObjectId],
    to: Option<ObjectId>,
    cascade: bool,
) -> Result<()> {
    let theirs = |d: &DdlContext<'_>| {
        let all = d.catalog.lesser_objects(d.database).iter();
        Vec::from_iter(
            all.filter(|it| roles.contains(&it.owner) && it.cast().is_none())
                .cloned(),
        )
    };
    if theirs(d).is_empty() {
        return Ok(());
    }
    d.lock_database(d.database).await?;
    let theirs = theirs(d);
    match to {
        // A user mapping stays with its role.
        Some(owner) => theirs
            .into_iter()
            .filter(|it| it.user_mapping().is_none())
            .try_for_each(|mut own| {
                own.change_owner(owner);
                put(d, own)
            }),
        // A wrapper goes only with its extension.
        None if theirs.iter().any(|it| it.wrapper().is_some()) => {
            Err(Error::unsupported("DROP OWNED of a foreign-data wrapper")
                .hint("Drop its extension, or use REASSIGN OWNED."))
        }
        None => drop_all(d, &theirs, cascade).await,
    }
}

/// Lines for the detail of DROP ROLE's refusal.
pub(super) fn owned_by(catalog: &Catalog, role: ObjectId) -> impl Iterator<Item = String> {
    let all = catalog
        .databases()
        .flat_map(|it| it.lesser.iter().map(|own| (it.oid, own)));
    all.filter_map(move |(database, it)| {
        let tie = match it.object(database) {
            _ if it.owner == role && it.cast().is_none() => "owner of",
            Some(object) if object.grants.names(role) => "privileges for",
            _ => return None,
        };
        Some(format!("{tie} {}", catalog.lesser_described(&[], it)))
    })
}

/// Changes the list of the current database.
pub(super) async fn change(
    d: &mut DdlContext<'_>,
    edit: impl FnOnce(&mut Vec<Lesser>) -> Result<()>,
) -> Result<()> {
    let mut database = (*d.lock_lists().await?).clone();
    edit(&mut database.lesser)?;
    d.put(Descriptor::Database(database))
}

pub(super) fn described(d: &DdlContext<'_>, own: &Lesser) -> String {
    d.catalog
        .lesser_described(&d.statement.settings.search_path, own)
}

impl Plan {
    /// Adds the lesser objects that `needs` picks, as dependent on `what`.
    pub fn add_lesser(&mut self, d: &DdlContext<'_>, what: &str, needs: impl Fn(&Lesser) -> bool) {
        for own in d.catalog.lesser_objects(d.database) {
            if needs(own) && self.lesser.insert(own.oid) {
                self.add_dependent(described(d, own), what);
            }
        }
    }
}

pub(super) async fn drop_all(d: &mut DdlContext<'_>, all: &[Lesser], cascade: bool) -> Result<()> {
    let mut plan = Plan::default();
    plan.lesser.extend(all.iter().map(|own| own.oid));
    let what = all.first().map(|own| described(d, own)).unwrap_or_default();
    plan.execute(d, &what, cascade).await
}

async fn alter(d: &mut DdlContext<'_>, mut own: Lesser, change: &LesserChange) -> Result<()> {
    match (change, &mut own.definition) {
        (LesserChange::Place(TypeChange::Rename(name)), _) => own.name = ident(name),
        (LesserChange::Place(TypeChange::SetSchema(schema)), _) => {
            own.schema = lasting_schema(d, Some(&ident(schema))).await?;
        }
        (LesserChange::Place(TypeChange::SetOwner(role)), _) => {
            let role = sqlparser::ast::Owner::Ident(role.clone());
            own.change_owner(super::namespace::role_of(d, &role)?);
            d.rights().must_become(own.owner)?;
            event_trigger::check_owner(d, &own)?;
            super::foreign::check_owner(d, &own)?;
        }
        (LesserChange::Server { version, options }, Definition::Server(server)) => {
            if let Some(version) = version {
                server.version.clone_from(version);
            }
            crate::foreign::options::change(
                &mut server.options,
                options,
                Place::Server,
                d.is_superuser(),
            )?;
        }
        (LesserChange::Enabled(letter), Definition::EventTrigger(trigger)) => {
            trigger.enabled = *letter;
        }
        (LesserChange::Options(options), Definition::Operator(operator)) => {
            operator::alter(operator, options)?;
        }
        (LesserChange::Options(options), Definition::Dictionary(dictionary)) => {
            search::set_options(dictionary, dictionary.stemmer.is_some(), options)?;
        }
        (LesserChange::Target(target), Definition::Statistics(statistics)) => {
            statistics.target = statistics::target(d, *target)?;
        }
        (change, Definition::Configuration { mapping }) => search::map(d, mapping, change)?,
        _ => return Err(Error::internal("a change of another kind of object")),
    }
    put(d, own)
}

/// A new object of the current role.
async fn placed(
    d: &mut DdlContext<'_>,
    schema: Option<&str>,
    name: String,
    definition: Definition,
) -> Result<Lesser> {
    Ok(Lesser {
        schema: lasting_schema(d, schema).await?,
        oid: d.ids.object_id().await?,
        name,
        owner: d.owner(),
        comment: None,
        definition,
    })
}

async fn lasting_schema(d: &mut DdlContext<'_>, name: Option<&str>) -> Result<ObjectId> {
    let schema = d.creation_schema(name).await?.oid;
    match d.catalog.is_temporary_schema(schema) {
        true => Err(Error::unsupported("such an object in a temporary schema")),
        false => Ok(schema),
    }
}

/// Adds an object or replaces it. The caller has locked the database.
pub(super) fn put(d: &mut DdlContext<'_>, own: Lesser) -> Result<()> {
    let database = d.catalog.database(d.database);
    let mut database = (**database.ok_or_else(|| super::context::gone(d.database))?).clone();
    if database.lesser.iter().any(|other| own.clashes_with(other)) {
        return Err(taken(d, &own));
    }
    match database.lesser.iter_mut().find(|it| it.oid == own.oid) {
        Some(before) => *before = own,
        None => database.lesser.push(own),
    }
    d.put(Descriptor::Database(database))
}

fn taken(d: &DdlContext<'_>, own: &Lesser) -> Error {
    let (noun, name) = (own.kind().noun(), &own.name);
    let is_new = d.catalog.lesser(own.oid).is_none();
    let (state, message) = match &own.definition {
        Definition::Cast(cast) => return cast::exists(d, cast),
        Definition::Operator(_) => (
            SqlState::DUPLICATE_FUNCTION,
            format!("operator {name} already exists"),
        ),
        // PostgreSQL leaves it to the index of its catalog.
        Definition::Configuration { .. } | Definition::Dictionary(_) if is_new => (
            SqlState::UNIQUE_VIOLATION,
            format!("{noun} \"{name}\" already exists"),
        ),
        _ if is_new || !own.kind().has_schema() => (
            SqlState::DUPLICATE_OBJECT,
            format!("{noun} \"{name}\" already exists"),
        ),
        _ => (
            SqlState::DUPLICATE_OBJECT,
            format!(
                "{noun} \"{name}\" already exists in schema \"{}\"",
                schema_name(d.catalog, own.schema)
            ),
        ),
    };
    Error::new(state, message)
}

fn owned_if_exists(
    d: &mut DdlContext<'_>,
    kind: LesserKind,
    name: &LesserName,
    if_exists: bool,
) -> Result<Option<Lesser>> {
    match owned(d, kind, name) {
        Err(missing) if if_exists && MISSING.contains(&missing.state) => {
            d.notice(format!("{}, skipping", missing.message));
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// One that the role may change.
fn owned(d: &DdlContext<'_>, kind: LesserKind, name: &LesserName) -> Result<Lesser> {
    let (name, types) = match name {
        LesserName::Cast(source, target) => return cast::owned(d, [source, target]),
        LesserName::Plain(name) if kind == LesserKind::EventTrigger => {
            return event_trigger::owned(d, name);
        }
        LesserName::Plain(name) if kind == LesserKind::Server => {
            return super::foreign::owned_server(d, &super::names::simple_name(name)?);
        }
        LesserName::Plain(name) => (name, Vec::new()),
        LesserName::Operator(name, left, right) => {
            let types = left.iter().chain([right]).map(|it| type_oid(d, it));
            (name, types.collect::<Result<_>>()?)
        }
    };
    let (schema, last) = object_name(d, name)?;
    d.missing_schema(schema.as_deref()).map_or(Ok(()), Err)?;
    let rights = d.rights();
    schema.iter().try_for_each(|it| rights.use_schema(it))?;
    let path = rights.usable(&d.statement.settings.search_path);
    let named = (d.catalog).resolve_lesser(d.database, &path, kind, (schema.as_deref(), &last));
    let Some(own) = named.into_iter().find(|it| it.signature() == types) else {
        return Err(missing(d, kind, name, &types));
    };
    d.must_own(own.owner, kind.noun(), &own.name)?;
    Ok(own.clone())
}

/// Of a cast or an operator that no user has made: whether PostgreSQL may have it.
fn is_built_in(d: &DdlContext<'_>, name: &LesserName) -> bool {
    let is_built_in = |it: &DataType| crate::query::type_names::sql_type(it).is_ok();
    match name {
        LesserName::Cast(source, target) => is_built_in(source) && is_built_in(target),
        LesserName::Operator(name, left, right) => {
            let is_known = |symbol: &str| {
                let planner = d.analyser.planner_for(d.catalog);
                let function = crate::functions::operator_function(symbol);
                matches!(symbol, "=" | "<>" | "<" | ">" | "<=" | ">=")
                    || planner.is_ok_and(|it| !it.registry.overloads(&function).is_empty())
            };
            left.iter().chain([right]).all(is_built_in)
                && object_name(d, name).is_ok_and(|(_, symbol)| is_known(&symbol))
        }
        LesserName::Plain(_) => false,
    }
}

fn missing(d: &DdlContext<'_>, kind: LesserKind, name: &ObjectName, types: &[u32]) -> Error {
    let (settings, written) = (&d.statement.settings, name.to_string());
    let is_built_in = match kind {
        LesserKind::Configuration => d.catalog.resolve_config(settings, &written).is_ok(),
        LesserKind::Dictionary => d.catalog.resolve_dictionary(settings, &written).is_ok(),
        _ => false,
    };
    if is_built_in {
        return super::built_in::refused(kind.noun());
    }
    let name = crate::query::names::object_name(name).join(".");
    let types = types.iter();
    let mut words =
        Vec::from_iter(types.map(|it| d.catalog.declared_name(&settings.search_path, *it)));
    if words.is_empty() {
        let message = format!("{} \"{name}\" does not exist", kind.noun());
        return Error::new(SqlState::UNDEFINED_OBJECT, message);
    }
    words.insert(words.len() - 1, name);
    let message = format!("operator does not exist: {}", words.join(" "));
    Error::new(SqlState::UNDEFINED_FUNCTION, message)
}

fn type_oid(d: &DdlContext<'_>, data_type: &DataType) -> Result<u32> {
    let (path, declared) = (
        &d.statement.settings.search_path,
        Declared::Named(data_type.clone()),
    );
    d.catalog.declared_oid(d.database, path, &declared)
}

/// The same of a type that is kept from being dropped meanwhile.
async fn held_type(d: &mut DdlContext<'_>, data_type: &DataType) -> Result<u32> {
    let oid = type_oid(d, data_type)?;
    if !crate::catalog::routines::pseudo::is_polymorphic(oid) {
        d.sql_type(data_type).await?;
        d.domain(data_type).await?;
    }
    Ok(oid)
}

/// The value of an option as SQL writes a name.
fn written(option: &str, value: &OptionValue) -> Result<String> {
    match value {
        OptionValue::Name(name) => Ok(name.to_string()),
        OptionValue::Text(text) => Ok(text.clone()),
        _ => Err(Error::syntax(format!("{option} requires a parameter"))),
    }
}

fn boolean(option: &str, value: &OptionValue) -> Result<bool> {
    if *value == OptionValue::Absent {
        return Ok(true);
    }
    crate::session::settings_units::boolean(&written(option, value)?.to_lowercase())
        .ok_or_else(|| Error::syntax(format!("{option} requires a Boolean value")))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}
