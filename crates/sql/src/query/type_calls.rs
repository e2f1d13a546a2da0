//! `mood('happy')`: the name of a user's type, called with one value, is a cast (PostgreSQL's manual, section 4.2.9).

use super::binder::Binder;
use super::expressions::Site;
use super::names::object_name;
use super::scope::Typed;
use super::type_names::kept_id;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{NamedType, ObjectId};
use crate::functions::Registry;
use sqlparser::ast;
use std::sync::Arc;
use types::{Result, SqlType};

/// The type and the value, if a call is such a cast where no routine takes it. Composite types are never called.
pub(crate) fn called_type<'c>(
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
    call: &'c ast::Function,
) -> Option<(Arc<NamedType>, &'c ast::Expr)> {
    let (ast::FunctionArguments::List(list), None, None) = (&call.args, &call.over, &call.filter)
    else {
        return None;
    };
    let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value))] = &list.args[..] else {
        return None;
    };
    let is_plain = list.clauses.is_empty()
        && list.duplicate_treatment.is_none()
        && call.within_group.is_empty();
    let mut parts = object_name(&call.name);
    let (name, schema) = (parts.pop()?, parts.pop());
    if !is_plain || schema.is_none() && is_built_in(&name) {
        return None;
    }
    let found = match kept_id(&name) {
        Some(oid) => catalog.named_type(oid).cloned(),
        None => catalog.resolve_type(database, search_path, schema.as_deref(), &name),
    }?;
    let is_composite = found.domain.is_none() && matches!(found.sql_type, SqlType::Composite(_));
    let is_own = found.database == database && catalog.extension(found.oid).is_none();
    (is_own && !is_composite).then_some((found, value))
}

fn is_built_in(name: &str) -> bool {
    name == "row"
        || !Registry::built_in().overloads(name).is_empty()
        || super::aggregates::is_aggregate(name)
        || super::set_functions::is_set_returning(name)
}

impl Binder<'_> {
    /// `None`: the call is of a function.
    pub(super) fn type_call(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let (planner, path) = (self.planner, &self.planner.settings.search_path);
        let Some((_, value)) = called_type(planner.catalog, planner.database, path, call) else {
            return Ok(None);
        };
        let cast = ast::Expr::Cast {
            kind: ast::CastKind::Cast,
            expr: Box::new(value.clone()),
            data_type: ast::DataType::Custom(call.name.clone(), Vec::new()),
            array: false,
            format: None,
        };
        self.expr(&cast, site).map(Some)
    }
}
