//! The functions and operators of range types that users made: those of `int4range` with other types, and a constructor.

use super::binder::{Binder, literal};
use super::expressions::Site;
use super::from_functions::plain_arguments;
use super::names::object_name;
use super::overload::undefined_function;
use super::routine_calls::arguments_of;
use super::scope::Typed;
use super::type_names::kept_id;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{NamedType, ObjectId};
use crate::functions::{ArgType, ReturnType, ScalarFunction};
use sqlparser::ast;
use std::borrow::Cow;
use std::sync::Arc;
use types::packed::range::INT4RANGE;
use types::{CastContext, Datum, FormatContext, Result, SqlType};

/// The overloads of a name, with those for the made range that is among the types of a call.
pub(super) fn with_made_range<'a>(
    mut overloads: Cow<'a, [ScalarFunction]>,
    types: &[SqlType],
) -> Cow<'a, [ScalarFunction]> {
    let Some((range, made)) = types.iter().find_map(|it| Some((it, it.as_made_range()?))) else {
        return overloads;
    };
    // `None` for a multirange, which it has not.
    let in_place_of = |own: &SqlType| match own {
        _ if INT4RANGE.is(own) => Some(range.clone()),
        SqlType::Int4 => Some(made.subtype.clone()),
        SqlType::Bool => Some(SqlType::Bool),
        _ => None,
    };
    let like = |function: &ScalarFunction| {
        let arguments = function.arguments.iter().map(|it| match it {
            ArgType::Exact(own) => in_place_of(own).map(ArgType::Exact),
            _ => None,
        });
        let ReturnType::Exact(returns) = &function.returns else {
            return None;
        };
        Some(ScalarFunction {
            arguments: arguments.collect::<Option<_>>()?,
            returns: ReturnType::Exact(in_place_of(returns)?),
            ..function.clone()
        })
    };
    let model = ArgType::Exact(INT4RANGE.sql_type());
    let more = Vec::from_iter(
        overloads
            .iter()
            .filter(|it| it.arguments.contains(&model))
            .filter_map(like),
    );
    overloads.to_mut().extend(more);
    overloads
}

/// The made range whose constructor has this name.
pub(crate) fn constructed(
    catalog: &Catalog,
    database: ObjectId,
    search_path: &[String],
    name: &ast::ObjectName,
) -> Option<Arc<NamedType>> {
    let is_made = |it: &NamedType| it.domain.is_none() && it.sql_type.as_made_range().is_some();
    if !catalog.named_types(database).any(|it| is_made(it)) {
        return None;
    }
    let mut parts = object_name(name);
    let (name, schema) = (parts.pop()?, parts.pop());
    let found = match kept_id(&name) {
        Some(oid) => catalog.named_type(oid).cloned(),
        None => catalog.resolve_type(database, search_path, schema.as_deref(), &name),
    };
    found.filter(|it| is_made(it) && it.database == database)
}

impl Binder<'_> {
    /// `None`: the call is of another function.
    pub(super) fn range_constructor(
        &mut self,
        call: &ast::Function,
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let planner = self.planner;
        let Some(named) = constructed(
            planner.catalog,
            planner.database,
            &planner.settings.search_path,
            &call.name,
        ) else {
            return Ok(None);
        };
        let is_built_in = matches!(&object_name(&call.name)[..], [name] if !planner.registry.overloads(name).is_empty());
        let (range, Some(made), false) =
            (&named.sql_type, named.sql_type.as_made_range(), is_built_in)
        else {
            return Ok(None);
        };
        let values = plain_arguments(arguments_of(call))?.into_iter();
        let values = values
            .map(|it| self.expr(it, site))
            .collect::<Result<Vec<_>>>()?;
        let wanted = [&made.subtype, &made.subtype, &SqlType::Text];
        let fits =
            |(value, to): (&Typed, &SqlType)| self.can_cast(&value.ty, to, CastContext::Implicit);
        if !(2..=wanted.len()).contains(&values.len()) || !values.iter().zip(wanted).all(fits) {
            return Err(undefined_function(
                &named.name,
                &Vec::from_iter(values.into_iter().map(|it| it.ty)),
            ));
        }
        let empty = Datum::parse_text("empty", range, &FormatContext::default())?;
        let mut arguments = vec![Typed::new(literal(&empty, range)?, range.clone())];
        for (value, to) in values.into_iter().zip(wanted) {
            arguments.push(self.coerce(value, to, false)?);
        }
        self.internal_call("range like", arguments, range.clone())
            .map(Some)
    }
}
