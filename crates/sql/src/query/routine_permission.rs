//! Which routines a role finds, and which it may call.
//!
//! EXECUTE is asked of the session's role, also within a view or a policy. Their calls were bound when they were defined, so a
//! role cannot get at hidden values by giving a function of its own a built-in one's name.

use super::binder::Binder;
use crate::access::{Authority, Privileges, Rights};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::Routine;
use crate::pg_catalog::relations::schema_name;
use sqlparser::ast;
use std::sync::Arc;
use types::Result;

/// Where no name of a statement's own text stands.
const BOUND_LINE: u64 = u64::MAX;

/// For a call in a view's text that becomes a part of a statement.
pub(crate) fn mark_bound(catalog: &Catalog, database: ObjectId, call: &mut ast::ObjectName) {
    let [ast::ObjectNamePart::Identifier(name)] = &mut call.0[..] else {
        return;
    };
    let folded = super::names::fold(name);
    let is_trusted = |role| catalog.role(role).is_some_and(|role| role.superuser);
    if super::type_names::kept_id(&folded).is_some() {
        name.span.start.line = BOUND_LINE;
    } else if catalog
        .routines(database)
        .any(|it| it.name == folded && !is_trusted(it.owner))
    {
        *call = vec![ast::Ident::new("pg_catalog"), name.clone()].into();
    }
}

impl<'p> Binder<'p> {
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
        let rights = if is_bound {
            Authority::SYSTEM.rights(planner.catalog)
        } else {
            self.caller()
        };
        if let Some(oid) = super::type_names::kept_id(name) {
            // A client can write such a name, too.
            let found = planner.catalog.routine(oid);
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
        if is_bound
            && schema.is_none()
            && (!around.is_definition || !planner.registry.overloads(name).is_empty())
        {
            found.retain(|routine| rights.of(routine.owner).is_superuser);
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
        let within = self
            .planner
            .surrounding
            .variables
            .and_then(|it| self.planner.catalog.routine(*it.within.last()?));
        match within.filter(|routine| routine.aggregate.is_some()) {
            Some(aggregate) => rights.of(aggregate.owner),
            None => rights,
        }
    }
}
