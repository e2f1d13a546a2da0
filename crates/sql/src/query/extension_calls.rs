//! Calls of the functions of installed extensions.

use super::binder::Binder;
use super::expressions::Site;
use super::names::object_name;
use super::overload::{choose, undefined_function};
use super::scope::Typed;
use super::type_names::kept_parts;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::functions::extensions::{AGGREGATES, Available, OVERLOADS};
use datafusion::logical_expr::{Expr, expr::Unnest};
use sqlparser::ast;
use types::packed::citext::CITEXT;
use types::{Error, Result, SqlState, SqlType};

/// A name that an installed extension has functions of.
pub(crate) struct Found {
    pub extension: ObjectId,
    pub schema: ObjectId,
    pub name: String,
    available: &'static Available,
}

impl Found {
    /// There are built-in functions of the name, too.
    pub fn is_overload(&self) -> bool {
        OVERLOADS.contains(&self.name.as_str())
    }
}

pub(crate) fn find(
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
    written: &ast::ObjectName,
) -> Option<Found> {
    catalog.extensions(database).iter().find_map(|extension| {
        let parts = object_name(written);
        let (last, schema) = parts.split_last()?;
        let (name, reached) = match kept_parts(last) {
            Some((name, oid)) => (name, oid == extension.oid),
            None => (
                last.as_str(),
                catalog.reaches(extension, search_path, schema.last().map(String::as_str)),
            ),
        };
        let available = Available::named(&extension.name)
            .ok()
            .filter(|own| reached && own.has(name))?;
        Some(Found {
            extension: extension.oid,
            schema: extension.schema,
            name: name.into(),
            available,
        })
    })
}

impl Binder<'_> {
    /// Whether a name with a schema means an aggregate that an extension has in PostgreSQL, and that is built in here.
    pub(super) fn is_aggregate_of_extension(&self, written: &ast::ObjectName) -> bool {
        let (catalog, parts) = (self.planner.catalog, object_name(written));
        let [schema, name] = &parts[..] else {
            return false;
        };
        AGGREGATES.contains(&name.as_str())
            && catalog.extensions(self.planner.database).iter().any(|it| {
                catalog.reaches(it, &[], Some(schema))
                    && Available::named(&it.name).is_ok_and(|it| it.has_member(name))
            })
    }

    /// `None`: the function is none of an extension.
    pub(super) fn extension_in_expression(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let (ast::FunctionArguments::List(list), None, None) =
            (&call.args, &call.over, &call.filter)
        else {
            return Ok(None);
        };
        match self.extension_call(&call.name, &list.args, site)? {
            Some((_, true)) if !site.sets => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("set-returning functions are not allowed in {}", site.clause),
            )),
            Some((set, true)) => Ok(Some(Typed::new(
                Expr::Unnest(Unnest::new(super::array_forms::to_unnest(
                    set.expr, &set.ty,
                ))),
                set.ty.element_type().unwrap_or(set.ty),
            ))),
            value => Ok(value.map(|(value, _)| value)),
        }
    }

    /// The value of a call, and whether that is an array that stands for a set.
    pub(super) fn extension_call(
        &mut self,
        written: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
        site: &Site<'_>,
    ) -> Result<Option<(Typed, bool)>> {
        let planner = self.planner;
        let Some(found) = find(
            planner.catalog,
            planner.database,
            &planner.settings.search_path,
            written,
        ) else {
            return Ok(None);
        };
        let name = found.name.as_str();
        let (overloads, is_set) = found.available.overloads(name);
        if overloads.is_empty() {
            return Err(Error::unsupported(format!(
                "{name} of extension {}",
                found.available.name
            )));
        }
        let mut bound = Vec::with_capacity(arguments.len());
        for argument in arguments {
            let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(argument)) = argument else {
                return Ok(None);
            };
            bound.push(self.expr(argument, site)?);
        }
        // The name of its type, called with a literal or a string, is a cast.
        if let ([only], Some(kind)) = (&bound[..], types::packed::Kind::by_name(name))
            && (only.is_unknown() || only.ty.is_string())
        {
            let value = self.coerce(only.clone(), &kind.sql_type(), true)?;
            return Ok(Some((value, false)));
        }
        let types: Vec<SqlType> = bound.iter().map(|own| own.ty.clone()).collect();
        if let ("populate_record", [_, _]) | ("hstore", [_]) = (name, &types[..]) {
            bound[0] = self.with_fields(bound[0].clone())?;
        }
        let chosen = choose(overloads, &types, false)?
            .filter(|_| !found.is_overload() || types.iter().any(|ty| CITEXT.is(ty)));
        let value = match chosen {
            Some(chosen) => {
                self.invoke(chosen.function, chosen.arguments, chosen.returns, bound)?
            }
            None if found.is_overload() && is_set => return Ok(None),
            None if found.is_overload() => self.call(name, bound)?,
            None => return Err(undefined_function(name, &types)),
        };
        Ok(Some((value, is_set)))
    }

    /// A row of NULLs in the place of a NULL, which has no fields for `hstore` to fill or to name. Other types stay.
    pub(super) fn with_fields(&mut self, row: Typed) -> Result<Typed> {
        let SqlType::Composite(own) = &row.ty else {
            return Ok(row);
        };
        let nulls = Typed::new(super::records::template(own)?.expr, row.ty.clone());
        self.special_or_call("coalesce", vec![row, nulls])
    }
}
