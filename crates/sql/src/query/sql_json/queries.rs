//! Binding of JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE, to the arguments that
//! [`crate::functions::sql_json::queries`] describes.

use super::{Clauses, constant_of, flags_of, incomplete, is_document, is_written_by_settings};
use crate::functions::sql_json::queries::*;
use crate::query::binder::{Binder, constant};
use crate::query::coerce::{CastContext, can_cast};
use crate::query::expressions::Site;
use crate::query::records::{Fields, template};
use crate::query::scope::Typed;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use syntax::sql_json::{Clause, Form, Kind, name_in};
use types::packed::Value;
use types::packed::jsonpath::{Expr as PathExpr, JSONPATH, JsonPath, Step};
use types::{CompositeType, Datum, Error, Jsonb, Result, SqlState, SqlType};

/// Most columns of a JSON_TABLE, as of any list of values in PostgreSQL.
const MAX_COLUMNS: usize = 1664;

/// The results of a form, and the arguments of its parts.
#[derive(Default)]
struct Parts {
    fields: Vec<(String, SqlType)>,
    arguments: Vec<Typed>,
}

/// A value that a part does not have.
fn nothing() -> Result<Typed> {
    constant_of(Datum::Null, SqlType::Text)
}

/// What stands before ON EMPTY or ON ERROR.
fn behavior(clauses: Clauses<'_>, on: Clause) -> Option<(Clause, &ast::Expr)> {
    clauses
        .0
        .get(clauses.position(on)?.checked_sub(1)?)
        .copied()
}

/// A constant, or a parameter, which the constants of a statement's text become.
fn is_given(path: &Typed) -> bool {
    matches!(path.expr, Expr::Literal(..) | Expr::Placeholder(_))
}

/// Whether a value is a path that may have dates or times in it.
fn may_use_zone(value: &Typed) -> bool {
    let reads_times =
        |path: Datum| JsonPath::unpack(&path).is_ok_and(|path| path.expr.reads_times());
    JSONPATH.is(&value.ty) && (!is_given(value) || constant(value).is_some_and(reads_times))
}

impl Binder<'_> {
    pub(super) fn json_query(
        &mut self,
        kind: Kind,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let (document, path, passing) = self.json_context(clauses, site)?;
        let ty = self
            .json_type(clauses, Clause::Returning)?
            .unwrap_or(match kind {
                Kind::Exists => SqlType::Bool,
                Kind::Value => SqlType::Text,
                _ => SqlType::Jsonb,
            });
        let parts = Parts {
            arguments: self.json_part(kind, "", &ty, path, clauses, site)?,
            fields: vec![(String::new(), ty.clone())],
        };
        self.json_call_with_paths("json query", document, passing, parts, |_| ty)
    }

    /// All rows of a JSON_TABLE, as an array of records.
    pub(in crate::query) fn json_table(
        &mut self,
        form: &Form<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let all = Clauses(&form.clauses);
        let (head, mut rest) = all
            .0
            .split_at(all.position(Clause::Columns).ok_or_else(incomplete)?);
        let (document, path, passing) = self.json_context(Clauses(head), site)?;
        let flags = match all.0 {
            [.., (Clause::Error, _), (Clause::OnError, _)] => BEGIN | ERROR_ON_ERROR,
            [.., (Clause::End | Clause::EmptyArray, _)]
            | [.., (Clause::EmptyArray, _), (Clause::OnError, _)] => BEGIN,
            _ => {
                return Err(Error::syntax("invalid ON ERROR behavior").detail(
                    "Only EMPTY [ ARRAY ] or ERROR is allowed in the top-level ON ERROR clause.",
                ));
            }
        };
        if !is_given(&path) {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let parts = self.json_columns(flags, path, &mut rest, site)?;
        if parts.fields.len() > MAX_COLUMNS {
            let message = format!("functions in FROM can return at most {MAX_COLUMNS} columns");
            return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        self.json_call_with_paths("json table", document, passing, parts, |row| {
            SqlType::array_of(SqlType::Composite(row))
        })
    }

    fn json_call_with_paths(
        &mut self,
        name: &str,
        document: Typed,
        passing: Vec<(String, Typed)>,
        parts: Parts,
        returns: impl FnOnce(CompositeType) -> SqlType,
    ) -> Result<Typed> {
        let is_stable = parts.arguments.iter().any(may_use_zone)
            || passing
                .iter()
                .any(|(_, value)| is_written_by_settings(value));
        let row = CompositeType::anonymous(parts.fields);
        let passing = match passing.is_empty() {
            true => nothing()?,
            false => self.anonymous_record(passing)?,
        };
        let mut arguments = vec![template(&row)?, document, passing];
        arguments.extend(parts.arguments);
        self.json_call(name, arguments, returns(row), is_stable)
    }

    /// The document, the path, and the variables of PASSING.
    fn json_context(
        &mut self,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<(Typed, Typed, Fields)> {
        let mut values = clauses.values();
        let document = self.json_operand(values.next().ok_or_else(incomplete)?, site)?;
        let document = self.explicit(document, &SqlType::Jsonb)?;
        let path = self.json_path(values.next().ok_or_else(incomplete)?.0, site)?;
        let behind = &clauses.0[clauses.position(Clause::Passing).unwrap_or(clauses.0.len())..];
        let names = behind.iter().filter(|(clause, _)| *clause == Clause::As);
        let mut passing = Vec::new();
        for (value, (_, name)) in values.zip(names) {
            passing.push((name_in(name).to_string(), self.json_operand(value, site)?));
        }
        Ok((document, path, passing))
    }

    fn json_path(&mut self, path: &ast::Expr, site: &Site<'_>) -> Result<Typed> {
        let (path, ty) = (self.expr(path, site)?, JSONPATH.sql_type());
        if !can_cast(&path.ty, &ty, CastContext::Explicit) {
            let message = format!(
                "JSON path expression must be of type jsonpath, not of type {}",
                path.ty.bare_name()
            );
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        self.coerce(path, &ty, true)
    }

    /// Takes a list of columns from the beginning of `rest`.
    fn json_columns(
        &mut self,
        flags: i32,
        path: Typed,
        rest: &mut &[(Clause, &ast::Expr)],
        site: &Site<'_>,
    ) -> Result<Parts> {
        let (mut own, mut nested) = (Parts::default(), Parts::default());
        own.arguments = vec![flags_of(flags)?, path, nothing()?, nothing()?];
        loop {
            let begins = |(clause, _): &(Clause, _)| {
                matches!(clause, Clause::Column | Clause::Nested | Clause::End)
            };
            let at = rest.iter().position(begins).ok_or_else(incomplete)?;
            let (clause, operand) = rest[at];
            *rest = &rest[at + 1..];
            match clause {
                Clause::End => break,
                Clause::Nested => {
                    let path = self.json_path(operand, site)?;
                    let list =
                        self.deeper(|binder| binder.json_columns(flags, path, rest, site))?;
                    nested.fields.extend(list.fields);
                    nested.arguments.extend(list.arguments);
                }
                _ => {
                    let clauses = Clauses(&rest[..rest.iter().position(begins).unwrap_or(0)]);
                    self.json_column(name_in(operand), clauses, &mut own, site)?;
                }
            }
        }
        own.fields.extend(nested.fields);
        own.arguments.extend(nested.arguments);
        own.arguments
            .extend([flags_of(END)?, nothing()?, nothing()?, nothing()?]);
        Ok(own)
    }

    fn json_column(
        &mut self,
        name: &str,
        clauses: Clauses<'_>,
        parts: &mut Parts,
        site: &Site<'_>,
    ) -> Result<()> {
        let Some(ty) = self.json_type(clauses, Clause::Type)? else {
            parts.fields.push((name.into(), SqlType::Int4));
            parts
                .arguments
                .extend([flags_of(ORDINALITY)?, nothing()?, nothing()?, nothing()?]);
            return Ok(());
        };
        let path = match clauses.get(Clause::Path) {
            Some(path) => self.json_path(path, site)?,
            None => {
                let expr =
                    PathExpr::Access(Box::new(PathExpr::Root), vec![Step::Member(name.into())]);
                constant_of(
                    JsonPath {
                        strict: false,
                        expr,
                    }
                    .pack(),
                    JSONPATH.sql_type(),
                )?
            }
        };
        use Clause::{ConditionalWrapper, Format, KeepQuotes, OmitQuotes, WithoutWrapper, Wrapper};
        let of_query = [
            Format,
            WithoutWrapper,
            ConditionalWrapper,
            Wrapper,
            KeepQuotes,
            OmitQuotes,
        ];
        let kind = if clauses.has(Clause::Exists) {
            Kind::Exists
        } else if is_document(&ty)
            || ty.is_array()
            || ty.is_record()
            || of_query.into_iter().any(|own| clauses.has(own))
        {
            Kind::Query
        } else {
            Kind::Value
        };
        parts
            .arguments
            .extend(self.json_part(kind, name, &ty, path, clauses, site)?);
        parts.fields.push((name.into(), ty));
        Ok(())
    }

    /// The four arguments of a part. Only a column has a name.
    fn json_part(
        &mut self,
        kind: Kind,
        name: &str,
        ty: &SqlType,
        path: Typed,
        clauses: Clauses<'_>,
        site: &Site<'_>,
    ) -> Result<Vec<Typed>> {
        let mut flags = clauses.flag(Clause::Wrapper, WRAP_ALL)
            | clauses.flag(Clause::ConditionalWrapper, WRAP_SEVERAL)
            | clauses.flag(Clause::OmitQuotes, OMIT_QUOTES)
            | match kind {
                Kind::Exists => EXISTS,
                Kind::Query => QUERY,
                _ => 0,
            };
        let json = |value: Jsonb| constant_of(Datum::Jsonb(value), SqlType::Jsonb);
        let mut values = Vec::with_capacity(2);
        for (on, raises) in [
            (Clause::OnEmpty, ERROR_ON_EMPTY),
            (Clause::OnError, ERROR_ON_ERROR),
        ] {
            values.push(match (behavior(clauses, on), kind) {
                (Some((Clause::Error, _)), _) => {
                    flags |= raises;
                    nothing()?
                }
                (None | Some((Clause::False, _)), Kind::Exists) => json(Jsonb::Bool(false))?,
                (Some((Clause::True, _)), Kind::Exists) => json(Jsonb::Bool(true))?,
                (Some((Clause::Unknown, _)), Kind::Exists) => nothing()?,
                (None | Some((Clause::Null, _)), Kind::Value | Kind::Query) => nothing()?,
                (Some((Clause::Default, value)), Kind::Value | Kind::Query) => {
                    self.json_default(value, ty, site)?
                }
                (Some((Clause::EmptyArray, _)), Kind::Query) => json(Jsonb::array(Vec::new()))?,
                (Some((Clause::EmptyObject, _)), Kind::Query) => json(Jsonb::object(Vec::new()))?,
                _ => return Err(invalid_behavior(kind, name, on)),
            });
        }
        Ok([flags_of(flags)?, path].into_iter().chain(values).collect())
    }

    fn json_default(&mut self, value: &ast::Expr, ty: &SqlType, site: &Site<'_>) -> Result<Typed> {
        let value = self.expr(value, site)?;
        if value.expr.any_column_refs() {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                "DEFAULT expression must not contain column references",
            ));
        }
        if !can_cast(&value.ty, ty, CastContext::Explicit) {
            let message = format!(
                "cannot cast behavior expression of type {} to {}",
                value.ty.bare_name(),
                ty.bare_name()
            );
            return Err(Error::new(SqlState::CANNOT_COERCE, message));
        }
        // A string that is too long is not cut.
        let value = self.coerce(value, &ty.without_typmod(), true)?;
        self.coerce(value, ty, false)
    }
}

fn invalid_behavior(kind: Kind, column: &str, on: Clause) -> Error {
    let (allowed, columns) = match kind {
        Kind::Exists => ("ERROR, TRUE, FALSE, or UNKNOWN", "EXISTS"),
        Kind::Value => ("ERROR, NULL, or DEFAULT expression", "scalar"),
        _ => (
            "ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression",
            "formatted",
        ),
    };
    let (of_column, place) = match column {
        "" => (
            String::new(),
            format!("{}()", kind.text().to_ascii_uppercase()),
        ),
        _ => (
            format!(" for column \"{column}\""),
            format!("{columns} columns"),
        ),
    };
    let on = on.text();
    Error::syntax(format!("invalid {on} behavior{of_column}"))
        .detail(format!("Only {allowed} is allowed in {on} for {place}."))
}
