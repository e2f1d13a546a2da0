//! Which routines a role finds, and which it may call.
//!
//! EXECUTE is asked of the session's role, also within a view or a policy. Their calls were bound when they were defined, so a
//! role cannot get at hidden values by giving a function of its own a built-in one's name.

use super::Planner;
use super::binder::Binder;
use crate::access::{Authority, Privileges, Rights};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::{Language, Routine, pseudo};
use crate::pg_catalog::relations::schema_name;
use sqlparser::ast;
use std::sync::Arc;
use types::Result;

/// Where no name of a statement's own text stands.
const BOUND_LINE: u64 = u64::MAX;

/// The same for [`mark_author`]. The column is the role.
const AUTHOR_LINE: u64 = u64::MAX - 2;

/// For a call in a rule, which is kept by name: it is looked up for the rule's owner.
pub(crate) fn mark_author(call: &mut ast::ObjectName, owner: ObjectId) {
    if let Some(ast::ObjectNamePart::Identifier(name)) = call.0.last_mut() {
        name.span.start = sqlparser::tokenizer::Location::new(AUTHOR_LINE, owner.into());
    }
}

fn marked_author(call: &ast::ObjectName) -> Option<ObjectId> {
    let place = call.0.last()?.as_ident()?.span.start;
    place
        .column
        .try_into()
        .ok()
        .filter(|_| place.line == AUTHOR_LINE)
}

/// For a call in a view's text that becomes a part of a statement.
pub(crate) fn mark_bound(catalog: &Catalog, database: ObjectId, call: &mut ast::ObjectName) {
    let [ast::ObjectNamePart::Identifier(name)] = &mut call.0[..] else {
        return;
    };
    let folded = super::names::fold(name);
    let is_trusted = |role| catalog.role(role).is_some_and(|role| role.superuser);
    let namesakes = || catalog.routines_named(database, &folded);
    if namesakes().any(|it| !is_trusted(it.owner)) {
        *call = vec![ast::Ident::new("pg_catalog"), name.clone()].into();
    } else if super::type_names::kept_id(&folded).is_some() || namesakes().next().is_some() {
        name.span.start.line = BOUND_LINE;
    }
}

impl<'a> Planner<'a> {
    /// The routine that the statement is of, if the names in its body were looked up when it was defined.
    pub(super) fn standard_body(&self) -> Option<&Arc<Routine>> {
        self.routine_around().filter(|it| {
            it.language == Language::StandardSql && !it.types().any(pseudo::is_polymorphic)
        })
    }

    /// Those that need USAGE on the schemas which the statement names: in a standard body, the owner's count too.
    pub(crate) fn author_rights(&self) -> Rights<'a> {
        match self.standard_body() {
            Some(routine) => self.rights().with(routine.owner),
            None => self.rights(),
        }
    }

    /// For a part of a parameter's default: a call with a schema, an id or a built-in name keeps its meaning.
    pub(crate) fn mark_bound_call(&self, part: &mut ast::Expr) {
        if let ast::Expr::Function(call) = part
            && let [schema @ .., ast::ObjectNamePart::Identifier(name)] = &mut call.name.0[..]
            && (!schema.is_empty() || self.needs_no_path(&super::names::fold(name)))
        {
            name.span.start.line = BOUND_LINE;
        }
    }

    /// Whether a function's name has an id, or is a built-in one.
    fn needs_no_path(&self, name: &str) -> bool {
        super::type_names::kept_id(name).is_some()
            || !self.registry.overloads(name).is_empty()
            || crate::pg_catalog::routines::is_built_in(name)
    }

    fn routine_around(&self) -> Option<&Arc<Routine>> {
        self.catalog
            .routine(*self.surrounding.variables?.within.last()?)
    }
}

impl<'p> Binder<'p> {
    /// Whether the search path has the schema before `pg_catalog`, which comes first unless it is named.
    pub(super) fn precedes_system_schema(&self, schema: ObjectId) -> bool {
        let path = &self.planner.settings.search_path;
        self.planner.catalog.precedes_system_schema(path, schema)
    }

    /// Whether the routine takes the place of a built-in one with its parameters. In a text of the catalog's it has its id if it does.
    pub(super) fn hides_built_in(&self, written: &ast::ObjectName, routine: &Routine) -> bool {
        let [ast::ObjectNamePart::Identifier(name)] = &written.0[..] else {
            return false;
        };
        let around = &self.planner.surrounding;
        self.precedes_system_schema(routine.schema)
            && routine.language != Language::Internal
            // Defaults keep these without a schema, and `serial` writes one.
            && !["currval", "nextval", "setval"].contains(&routine.name.as_str())
            && ![BOUND_LINE, AUTHOR_LINE].contains(&name.span.start.line)
            && !self.is_in_view_or_policy()
            && !around.is_stored
            && (around.is_unchecked || self.planner.standard_body().is_none())
    }

    pub(super) fn visible_routines(
        &self,
        written: &ast::ObjectName,
        schema: Option<&str>,
        name: &str,
    ) -> Result<Vec<Arc<Routine>>> {
        let (planner, around) = (self.planner, &self.planner.surrounding);
        let mut parts = written.0.iter().filter_map(ast::ObjectNamePart::as_ident);
        let is_bound = parts.any(|part| part.span.start.line == BOUND_LINE)
            || self.is_in_view_or_policy()
            || around.is_stored && !around.is_unchecked;
        let author = marked_author(written).or_else(|| Some(planner.standard_body()?.owner));
        let rights = if is_bound {
            Authority::SYSTEM.rights(planner.catalog)
        } else if let Some(author) = author {
            planner.rights().with(author)
        } else {
            self.caller()
        };
        if let Some(oid) = super::type_names::kept_id(name) {
            // A client can write such a name, too.
            let found = (planner.catalog.routine(oid)).filter(|it| it.database == planner.database);
            if let Some(routine) = found {
                rights.use_schema(&schema_name(planner.catalog, routine.schema))?;
            }
            return Ok(Vec::from_iter(found.cloned()));
        }
        schema.map_or(Ok(()), |schema| rights.use_schema(schema))?;
        let path = rights.usable(&planner.settings.search_path);
        let mut found = planner
            .catalog
            .resolve_routines(planner.database, &path, schema, name);
        if (is_bound || author.is_some() && planner.needs_no_path(name))
            && schema.is_none()
            && (!around.is_definition || planner.needs_no_path(name))
        {
            let author = author.filter(|_| !is_bound);
            found.retain(|it| Some(it.owner) == author || rights.of(it.owner).is_superuser);
        }
        Ok(found)
    }

    /// `false` instead of 42501 where a plan has calls that it may never make, such as a column's default.
    pub(super) fn may_call(&self, routine: &Routine) -> Result<bool> {
        let around = &self.planner.surrounding;
        match self.caller().require(routine.object(), Privileges::EXECUTE) {
            Err(_) if around.is_definition || around.is_unchecked => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// The parts of an aggregate are its owner's choice.
    fn caller(&self) -> Rights<'p> {
        let rights = self.planner.rights();
        let within = self.planner.routine_around();
        match within.filter(|routine| routine.aggregate.is_some()) {
            Some(aggregate) => rights.of(aggregate.owner),
            None => rights,
        }
    }
}
