//! `mood('happy')`: the name of a user's or an extension's type, called with one value, is a cast (PostgreSQL's manual, section 4.2.9).

use super::binder::{Binder, unnested};
use super::expressions::Site;
use super::names::object_name;
use super::scope::Typed;
use super::type_names::kept_parts;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{NamedType, ObjectId};
use crate::functions::Registry;
use sqlparser::ast;
use std::sync::Arc;
use types::{Error, Result, SqlType};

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
    let found = match kept_parts(&name) {
        Some((name, oid)) => match catalog.extension(oid) {
            Some(extension) => extension.type_named(name),
            None => catalog.named_type(oid).cloned(),
        },
        None => catalog.resolve_type(database, search_path, schema.as_deref(), &name),
    }?;
    let is_composite = found.domain.is_none() && matches!(found.sql_type, SqlType::Composite(_));
    (found.database == database && !is_composite).then_some((found, value))
}

/// Whether a call of a type's name may mean this cast. No row becomes a string that way: `name(t)` is the column `t.name`.
pub(super) fn is_cast_by_call(from: &SqlType, to: &SqlType) -> bool {
    !from.is_record() || to.is_record()
}

fn is_built_in(name: &str) -> bool {
    name == "row"
        || !Registry::built_in().overloads(name).is_empty()
        || super::aggregates::is_aggregate(name)
        || super::set_functions::is_set_returning(name)
}

impl Binder<'_> {
    /// `f(t)` as the column `t.f` (manual, section 8.16.5), for a call that no function takes. `None`: there is no such column.
    pub(super) fn column_call(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let [row] = arguments else {
            return Ok(None);
        };
        if !matches!(&row.ty, SqlType::Composite(own) if own.position(name).is_some()) {
            return Ok(None);
        }
        // Its text would not follow the column when that is renamed.
        let around = &self.planner.surrounding;
        if around.is_definition || around.is_unchecked {
            let what = format!("the column {name} as a function of its row in a definition");
            return Err(Error::unsupported(what));
        }
        self.field(row.clone(), name).map(Some)
    }

    /// `None`: the call is of a function.
    pub(super) fn type_call(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let (planner, path) = (self.planner, &self.planner.settings.search_path);
        let Some((to, value)) = called_type(planner.catalog, planner.database, path, call) else {
            return Ok(None);
        };
        if let ast::Expr::Identifier(_)
        | ast::Expr::CompoundIdentifier(_)
        | ast::Expr::QualifiedWildcard(..) = unnested(value)
        {
            let row = self.expr(value, site)?;
            if !is_cast_by_call(&row.ty, &to.sql_type) {
                return self.call(&to.name, vec![row]).map(Some);
            }
        }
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
