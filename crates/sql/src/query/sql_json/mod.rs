//! Binding of the forms of SQL/JSON ([`syntax::sql_json`]): constructors, aggregates and IS JSON here, those with paths in
//! `queries`.
//!
//! A constructor makes `jsonb` if it is to return that, or if nothing is said and it is given one. Otherwise it makes `json`,
//! which is then converted.

mod queries;

use super::aggregates::Form as Place;
use super::binder::{Binder, literal};
use super::calls::CallParts;
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::literals::text_literal;
use super::scope::Typed;
use crate::functions::Volatility;
use crate::functions::sql_json::{ABSENT, BINARY, NO_ARRAY, NO_OBJECT, NO_SCALAR, UNIQUE};
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use syntax::sql_json::{Clause, Form, Kind, type_in};
use types::{Datum, Error, Result, SqlState, SqlType};

/// Some of a form's clauses, with their operands.
#[derive(Clone, Copy)]
struct Clauses<'a>(&'a [(Clause, &'a ast::Expr)]);

impl<'a> Clauses<'a> {
    fn position(self, wanted: Clause) -> Option<usize> {
        self.0.iter().position(|(own, _)| *own == wanted)
    }

    fn get(self, wanted: Clause) -> Option<&'a ast::Expr> {
        self.position(wanted).map(|at| self.0[at].1)
    }

    fn has(self, wanted: Clause) -> bool {
        self.position(wanted).is_some()
    }

    fn flag(self, wanted: Clause, flag: i32) -> i32 {
        if self.has(wanted) { flag } else { 0 }
    }

    /// The keys and values, each with whether FORMAT JSON follows it.
    fn values(self) -> impl Iterator<Item = (&'a ast::Expr, bool)> {
        let values = self
            .0
            .iter()
            .enumerate()
            .filter(|(_, (own, _))| matches!(own, Clause::Value | Clause::Member));
        values.map(move |(at, (_, value))| {
            (
                *value,
                matches!(self.0.get(at + 1), Some((Clause::Format, _))),
            )
        })
    }
}

/// The grammar makes no such form, but its function can be called by its name.
fn incomplete() -> Error {
    Error::syntax("a form of SQL/JSON is incomplete")
}

fn constant_of(value: Datum, ty: SqlType) -> Result<Typed> {
    Ok(Typed::new(literal(&value, &ty)?, ty))
}

fn flags_of(flags: i32) -> Result<Typed> {
    constant_of(Datum::Int4(flags), SqlType::Int4)
}

fn is_document(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Json | SqlType::Jsonb)
}

/// Whether a value's JSON may depend on the session's settings.
fn is_written_by_settings(value: &Typed) -> bool {
    let ty = value.ty.without_array();
    matches!(ty, SqlType::TimestampTz(_) | SqlType::Interval(_)) || super::casts::holds_times(ty)
}

impl Binder<'_> {
    /// `call`: the tree of the form, unless it stands in FROM.
    pub(super) fn json_form(
        &mut self,
        call: Option<&ast::Function>,
        form: &Form<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let clauses = Clauses(&form.clauses);
        let first = || clauses.values().next().ok_or_else(incomplete);
        let call = || {
            call.ok_or_else(|| Error::unsupported("an aggregate or a query of SQL/JSON in FROM"))
        };
        match form.kind {
            Kind::Exists | Kind::Value | Kind::Query => self.json_query(form.kind, clauses, site),
            Kind::Array if clauses.has(Clause::Query) => {
                self.json_array_of_query(call()?, clauses, site)
            }
            Kind::Array | Kind::Object => self.json_constructor(form.kind, clauses, site),
            Kind::ArrayAgg | Kind::ObjectAgg => {
                // Any aggregate's name takes the call to `json_aggregate`, with the checks that all of them have.
                let parts = CallParts {
                    schema: String::new(),
                    name: "json_agg".into(),
                    arguments: Vec::new(),
                    star: false,
                    distinct: false,
                    order_by: &[],
                };
                let call = call()?;
                match call.over {
                    Some(_) => self.window_call(call, &parts, site),
                    None => self.aggregate_call(call, &parts, site),
                }
            }
            Kind::Is => self.json_test(first()?.0, clauses, site),
            Kind::Scalar => {
                let value = self.settled_expr(first()?.0, site)?;
                self.call("to_json", vec![value])
            }
            Kind::Json => {
                let value = self.json_input(first()?, site)?;
                let value = self.explicit(value, &SqlType::Json)?;
                match clauses.has(Clause::Unique) {
                    true => self.call("json with unique keys", vec![value]),
                    false => Ok(value),
                }
            }
            Kind::Serialize => self.json_serialize(first()?, clauses, site),
            Kind::Table => Err(incomplete()),
        }
    }

    /// A function of `functions::sql_json`.
    fn json_call(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        returns: SqlType,
        is_stable: bool,
    ) -> Result<Typed> {
        let function = self.planner.registry.overloads(name).first().cloned();
        let mut function =
            function.ok_or_else(|| Error::internal(format!("no function {name}")))?;
        if is_stable {
            function.volatility = Volatility::Stable;
        }
        self.saw_volatility(function.volatility);
        let (arguments, types) = arguments.into_iter().map(|a| (a.expr, a.ty)).unzip();
        let call = FunctionUdf::new(Arc::new(function), types, returns.clone());
        Ok(Typed::new(call.call(arguments), returns))
    }

    /// Bytes as the text that they hold; any other value as it is.
    fn decoded(&mut self, value: Typed) -> Result<Typed> {
        match value.ty {
            SqlType::Bytea => self.call("convert_from", vec![value, text_literal("UTF8")]),
            _ => Ok(value),
        }
    }

    /// A value, which is `json` or `jsonb` if it has FORMAT JSON.
    fn json_operand(
        &mut self,
        (operand, is_formatted): (&ast::Expr, bool),
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.settled_expr(operand, site)?;
        if is_formatted && !is_document(&value.ty) {
            let value = self.decoded(value)?;
            if !value.ty.is_string() {
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    "cannot use non-string types with explicit FORMAT JSON clause",
                ));
            }
            return self.explicit(value, &SqlType::Json);
        }
        // Only its type tells a `regclass` from an `oid`.
        match super::object_names::are_read_for(&value.ty) && !value.ty.is_array() {
            true => self.explicit(value, &SqlType::Text),
            false => Ok(value),
        }
    }

    /// What is taken for a document also without FORMAT JSON.
    fn json_input(&mut self, operand: (&ast::Expr, bool), site: &Site<'_>) -> Result<Typed> {
        let value = self.json_operand(operand, site)?;
        self.decoded(value)
    }

    /// The type that a clause names.
    fn json_type(&self, clauses: Clauses<'_>, clause: Clause) -> Result<Option<SqlType>> {
        let Some(data_type) = clauses.get(clause).and_then(type_in) else {
            return Ok(None);
        };
        if self.planner.domain(data_type)?.is_some() {
            return Err(Error::unsupported(
                "a domain as the type of a result of SQL/JSON",
            ));
        }
        match self.planner.sql_type(data_type)? {
            SqlType::Record | SqlType::Void | SqlType::Unknown => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "returning pseudo-types is not supported in SQL/JSON functions",
            )),
            ty => Ok(Some(ty)),
        }
    }

    /// A document as a value of the type after RETURNING.
    fn json_returned(&mut self, document: Typed, returning: Option<SqlType>) -> Result<Typed> {
        match returning {
            None => Ok(document),
            Some(SqlType::Bytea) => {
                let text = self.explicit(document, &SqlType::Text)?;
                self.call("convert_to", vec![text, text_literal("UTF8")])
            }
            // What is too long is not cut.
            Some(ty) if ty.is_string() => {
                let text = self.explicit(document, &SqlType::Text)?;
                self.coerce(text, &ty, false)
            }
            Some(ty) => self.explicit(document, &ty),
        }
    }

    /// The keys and values of a constructor, its flags, and the type after RETURNING.
    fn json_parts(
        &mut self,
        kind: Kind,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<(Vec<Typed>, i32, Option<SqlType>)> {
        let values = clauses.values().map(|value| self.json_operand(value, site));
        let values = values.collect::<Result<Vec<_>>>()?;
        let returning = self.json_type(clauses, Clause::Returning)?;
        let is_binary = match &returning {
            Some(ty) => *ty == SqlType::Jsonb,
            None => values.iter().any(|value| value.ty == SqlType::Jsonb),
        };
        let absent = match kind {
            Kind::Array | Kind::ArrayAgg => ABSENT - clauses.flag(Clause::NullOnNull, ABSENT),
            _ => clauses.flag(Clause::AbsentOnNull, ABSENT),
        };
        let flags =
            absent | clauses.flag(Clause::Unique, UNIQUE) | if is_binary { BINARY } else { 0 };
        Ok((values, flags, returning))
    }

    fn json_constructor(
        &mut self,
        kind: Kind,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let (mut arguments, flags, returning) = self.json_parts(kind, clauses, site)?;
        let is_stable = arguments.iter().any(is_written_by_settings);
        arguments.insert(0, flags_of(flags)?);
        let name = if kind == Kind::Array {
            "json array of"
        } else {
            "json object of"
        };
        let made = if flags & BINARY == 0 {
            SqlType::Json
        } else {
            SqlType::Jsonb
        };
        let document = self.json_call(name, arguments, made, is_stable)?;
        self.json_returned(document, returning)
    }

    /// JSON_ARRAYAGG and JSON_OBJECTAGG are `json_agg_strict` and its kin.
    pub(super) fn json_aggregate(
        &mut self,
        form: &Form<'_>,
        site: &Site<'_>,
        filter: Option<Expr>,
        place: &Place<'_>,
    ) -> Result<Typed> {
        let (values, flags, returning) =
            self.json_parts(form.kind, Clauses(&form.clauses), site)?;
        let word = |flag: i32, word: &'static str| if flags & flag == 0 { "" } else { word };
        let object = if form.kind == Kind::ObjectAgg {
            "_object"
        } else {
            ""
        };
        let name = format!(
            "json{}{object}_agg{}{}",
            word(BINARY, "b"),
            word(UNIQUE, "_unique"),
            word(ABSENT, "_strict")
        );
        let mut arguments = Vec::with_capacity(values.len());
        for (value, function) in values
            .into_iter()
            .zip(crate::functions::aggregates::preparation(&name))
        {
            arguments.push(self.call(function.ok_or_else(incomplete)?, vec![value])?);
        }
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let resolved = super::aggregate_types::resolve(&name, &types, false)?;
        let order_by = self.sort_list(form.order_by, site)?;
        let document = self.aggregate_expr(resolved, arguments, false, filter, order_by, place)?;
        self.json_returned(document, returning)
    }

    /// `JSON_ARRAY(query)` is `(SELECT JSON_ARRAYAGG(a) FROM (query) AS q (a))`.
    fn json_array_of_query(
        &mut self,
        call: &ast::Function,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut whole = syntax::query("SELECT JSON_ARRAYAGG(a) FROM (SELECT 1) AS q (a)")?;
        if let ast::SetExpr::Select(select) = &mut *whole.body
            && let [ast::SelectItem::UnnamedExpr(ast::Expr::Function(aggregate))] =
                select.projection.as_mut_slice()
            && let (ast::FunctionArguments::List(own), ast::FunctionArguments::List(given)) =
                (&mut aggregate.args, &call.args)
            && let ast::TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
            && let Some(ast::Expr::Subquery(query)) = clauses.get(Clause::Query)
        {
            own.args.extend(given.args.iter().skip(1).cloned());
            subquery.clone_from(query);
            if let ast::SetExpr::Select(inner) = &*query.body
                && inner.projection.len() > 1
            {
                return Err(Error::syntax("subquery must return only one column"));
            }
        }
        self.expr(&ast::Expr::Subquery(whole), site)
    }

    fn json_test(
        &mut self,
        operand: &ast::Expr,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut value = self.json_input((operand, false), site)?;
        if value.ty.is_string() {
            value = self.explicit(value, &SqlType::Text)?;
        } else if !is_document(&value.ty) {
            let message = format!(
                "cannot use type {} in IS JSON predicate",
                value.ty.bare_name()
            );
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let flags = clauses.flag(Clause::Unique, UNIQUE)
            | clauses.flag(Clause::Scalar, NO_ARRAY | NO_OBJECT)
            | clauses.flag(Clause::Array, NO_SCALAR | NO_OBJECT)
            | clauses.flag(Clause::Object, NO_SCALAR | NO_ARRAY);
        let holds = self.json_call(
            "json test",
            vec![flags_of(flags)?, value],
            SqlType::Bool,
            false,
        )?;
        Ok(match clauses.has(Clause::IsNot) {
            true => Typed::new(!holds.expr, holds.ty),
            false => holds,
        })
    }

    fn json_serialize(
        &mut self,
        operand: (&ast::Expr, bool),
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.json_input(operand, site)?;
        if !value.ty.is_string() && !is_document(&value.ty) {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                "cannot use non-string types with implicit FORMAT JSON clause",
            ));
        }
        let returning = self
            .json_type(clauses, Clause::Returning)?
            .unwrap_or(SqlType::Text);
        if !returning.is_string() && returning != SqlType::Bytea {
            let message = format!(
                "cannot use type {} in RETURNING clause of JSON_SERIALIZE()",
                returning.bare_name()
            );
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message)
                .hint("Try returning a string type or bytea."));
        }
        let document = self.explicit(value, &SqlType::Json)?;
        self.json_returned(document, Some(returning))
    }
}
