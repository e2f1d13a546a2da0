//! Binding of records: `ROW(…)`, whole rows of relations, `(r).field` and `(r).*`.
//!
//! The static type of a record says its fields wherever they are known, also of anonymous ones, so fields are found here and
//! read by position when the statement runs.

use super::binder::{Binder, literal, unnested};
use super::expressions::{Site, balanced};
use super::functions::FunctionUdf;
use super::later::later_name;
use super::literals::{string_value, text_literal};
use super::names::object_name;
use super::overload::undefined_function;
use super::predicates::row_items;
use super::scope::{Relation, Typed};
use crate::catalog::row_types::{built_in_row_type, row_type_oid};
use datafusion::logical_expr::{Expr, Operator};
use sqlparser::ast;
use std::sync::Arc;
use types::{CastContext, CompositeType, Datum, Error, FormatContext, Result, SqlState, SqlType};

/// Most fields of a record, as in PostgreSQL.
const MAX_FIELDS: usize = 1664;

/// Values with the names that they have as fields.
pub(super) type Fields = Vec<(String, Typed)>;

impl Binder<'_> {
    /// `ROW(a, t.*)`. `to` is the type of a cast around it, from which literals and parameters take theirs.
    pub(super) fn row(
        &mut self,
        items: &[&ast::Expr],
        to: Option<&CompositeType>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let values = self.row_values(items, site)?;
        let mut fields: Fields = (1..).map(|n| format!("f{n}")).zip(values).collect();
        let own = anonymous(&fields);
        if let Some(to) = to {
            to.check_cast(&own, CastContext::Explicit)?;
            for ((_, value), ty) in fields.iter_mut().zip(to.field_types()) {
                *value = self.coerce(value.clone(), ty, true)?;
            }
        }
        self.record("record of", to.unwrap_or(&own), fields)
    }

    /// The values of `ROW(a, t.*)`.
    pub(super) fn row_values(
        &mut self,
        items: &[&ast::Expr],
        site: &Site<'_>,
    ) -> Result<Vec<Typed>> {
        let mut values = Vec::with_capacity(items.len());
        for item in items {
            match self.expansion(item, site)? {
                Some(fields) => values.extend(fields.into_iter().map(|(_, value)| value)),
                None => values.push(self.expr(item, site)?),
            }
        }
        if values.len() > MAX_FIELDS {
            let message = format!("ROW expressions can have at most {MAX_FIELDS} entries");
            return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        Ok(values)
    }

    /// Before an expression is bound that will be converted to `to`: parameters that are fields of its `ROW(…)`, also within
    /// `ARRAY[…]` and other rows, get the types of those fields. Bound by itself, a row would make texts of them.
    /// Labels of enums there are checked now, which is also how RENAME VALUE finds them.
    pub(super) fn expect_fields(&mut self, expr: &ast::Expr, to: &SqlType) -> Result<()> {
        if !matches!(to.without_array(), SqlType::Composite(_)) {
            return Ok(());
        }
        let mut left = vec![(expr, to.clone())];
        while let Some((expr, to)) = left.pop() {
            match (unnested(expr), &to) {
                (ast::Expr::Value(value), _) => {
                    if let ast::Value::Placeholder(name) = &value.value {
                        let parameter = self.parameter(name)?;
                        if self.undeclared(&parameter).is_some() {
                            self.coerce(parameter, &to, false)?;
                        }
                    } else if let Some(text) = string_value(&value.value)
                        && matches!(to.without_array(), SqlType::Enum(_))
                    {
                        Datum::parse_text(text, &to, &FormatContext::default())?;
                    }
                }
                (ast::Expr::Array(array), SqlType::Array(element)) => {
                    for item in &array.elem {
                        let is_array = matches!(unnested(item), ast::Expr::Array(_));
                        left.push((
                            item,
                            SqlType::clone(if is_array { &to } else { &**element }),
                        ));
                    }
                }
                (expr, SqlType::Composite(row)) => {
                    let items = row_items(expr).unwrap_or_default();
                    if items.len() == row.fields().len() {
                        left.extend(items.into_iter().zip(row.field_types().cloned()));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// A record of these fields, of no named type.
    pub(super) fn anonymous_record(&mut self, fields: Fields) -> Result<Typed> {
        self.record("record of", &anonymous(&fields), fields)
    }

    pub(super) fn record(
        &mut self,
        function: &str,
        row_type: &CompositeType,
        fields: Fields,
    ) -> Result<Typed> {
        let mut arguments = vec![template(row_type)?];
        for (_, value) in fields {
            arguments.push(self.settle(value)?);
        }
        self.internal_call(function, arguments, SqlType::Composite(row_type.clone()))
    }

    /// A function of the registry that only syntax names, with the types that the caller has found.
    pub(super) fn internal_call(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        returns: SqlType,
    ) -> Result<Typed> {
        let function = self.planner.registry.overloads(name).first().cloned();
        let function = function.ok_or_else(|| Error::internal(format!("no function {name}")))?;
        self.saw_volatility(function.volatility);
        let (arguments, types) = arguments.into_iter().map(|a| (a.expr, a.ty)).unzip();
        let call = FunctionUdf::new(Arc::new(function), types, returns.clone());
        Ok(Typed::new(call.call(arguments), returns))
    }

    /// The row of a relation as one value.
    pub(super) fn whole_row(&mut self, relation: Relation) -> Result<Typed> {
        let named = match &relation.source {
            Some(table) => Some(table.row_type()),
            None => relation.row.view.as_ref().map(|view| view.row_type()),
        };
        let named = named.or_else(|| relation.row.returned.clone());
        let named =
            named.or_else(
                || match built_in_row_type(row_type_oid(relation.row.catalog?))? {
                    SqlType::Composite(row) => Some(row),
                    _ => None,
                },
            );
        self.witnesses.ask(&relation);
        let witness = relation.witness().cloned();
        let function = if relation.row.nullable && witness.is_none() {
            "record or null"
        } else {
            "record of"
        };
        let mut fields = Fields::new();
        for column in relation.columns {
            if let Some(name) = later_name(&column.name) {
                self.permission.uses(&column.value.expr)?;
                fields.push((name.to_owned(), column.value));
            } else if !column.hidden {
                fields.push((column.name, column.value));
            }
        }
        // A function has a column more WITH ORDINALITY.
        let named = named.filter(|named| named.fields().len() == fields.len());
        let row_type = named.unwrap_or_else(|| anonymous(&fields));
        let mut row = self.record(function, &row_type, fields)?;
        if let Some(witness) = &witness {
            row.expr = super::presence::if_present(witness, row.expr);
        }
        Ok(row)
    }

    /// `(record).name`
    pub(super) fn field(&mut self, record: Typed, name: &str) -> Result<Typed> {
        if let SqlType::Composite(own) = &record.ty
            && let Some(at) = own.position(name)
        {
            self.note_opened(own, false);
            let ty = own.fields()[at].1.clone();
            return self.field_at(record, at, ty);
        }
        let shown = record.ty.bare_name();
        let (state, message) = match &record.ty {
            ty if ty.same_base(&SqlType::Record) => (
                SqlState::UNDEFINED_COLUMN,
                format!("could not identify column \"{name}\" in record data type"),
            ),
            SqlType::Composite(_) => (
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{name}\" not found in data type {shown}"),
            ),
            _ => (
                SqlState::WRONG_OBJECT_TYPE,
                format!(
                    "column notation .{name} applied to type {shown}, which is not a composite type"
                ),
            ),
        };
        Err(Error::new(state, message))
    }

    fn field_at(&mut self, record: Typed, at: usize, ty: SqlType) -> Result<Typed> {
        let at = Typed::new(
            literal(&Datum::Int4(at as i32), &SqlType::Int4)?,
            SqlType::Int4,
        );
        let ty = if ty == SqlType::Unknown {
            SqlType::Text
        } else {
            ty
        };
        self.internal_call("record field", vec![record, at], ty)
    }

    /// All fields of a record, the [later](super::later) ones with their mark.
    pub(super) fn fields(&mut self, record: &Typed) -> Result<Fields> {
        let SqlType::Composite(own) = &record.ty else {
            let message = match &record.ty {
                SqlType::Record => "record type has not been registered".to_string(),
                other => format!("type {} is not composite", other.bare_name()),
            };
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        let mut fields = Vec::with_capacity(own.fields().len());
        self.note_opened(own, false);
        for (at, (_, ty)) in own.fields().iter().enumerate() {
            let name = self.field_name(own, at);
            fields.push((name, self.field_at(record.clone(), at, ty.clone())?));
        }
        Ok(fields)
    }

    /// The relation that `name.*` means. All its columns are used by that.
    pub(super) fn starred(&mut self, name: &ast::ObjectName, site: &Site<'_>) -> Result<Relation> {
        let found = Self::relation_of_star(name, site)?;
        self.permission.uses_row(&found)?;
        Ok(found)
    }

    /// The same where it is one value.
    pub(super) fn starred_row(
        &mut self,
        name: &ast::ObjectName,
        site: &Site<'_>,
    ) -> Result<Relation> {
        match self.permission.notes_for_definition() {
            true => Self::relation_of_star(name, site),
            false => self.starred(name, site),
        }
    }

    fn relation_of_star(name: &ast::ObjectName, site: &Site<'_>) -> Result<Relation> {
        let names = object_name(name);
        let found = match names.as_slice() {
            [relation] => site.scope.relation(None, relation),
            [schema, relation] => site.scope.relation(Some(schema), relation),
            _ => return Err(Error::syntax("improper qualified name")),
        };
        found.ok_or_else(|| {
            let message = format!(
                "missing FROM-clause entry for table \"{}\"",
                names.join(".")
            );
            Error::new(SqlState::UNDEFINED_TABLE, message)
        })
    }

    /// What `t.*` or `(r).*` stands for in a list; `None` for other expressions.
    pub(super) fn expansion(
        &mut self,
        expr: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Option<Fields>> {
        if let ast::Expr::QualifiedWildcard(name, _) = expr {
            return Ok(Some(fields_of(self.starred(name, site)?)));
        }
        if !expands(expr) {
            return Ok(None);
        }
        let record = self.expr(expr, site)?;
        let mut fields = self.fields(&record)?;
        fields.retain(|(name, _)| later_name(name).is_none());
        Ok(Some(fields))
    }

    /// `IS [NOT] DISTINCT FROM`. Two row constructors are compared field by field.
    pub(super) fn distinct_test(
        &mut self,
        left: &ast::Expr,
        operator: Operator,
        right: &ast::Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let rows = row_items(unnested(left)).zip(row_items(unnested(right)));
        let (left, right) = rows.unwrap_or_else(|| (vec![left], vec![right]));
        if left.len() != right.len() {
            return Err(Error::syntax(
                "unequal number of entries in row expressions",
            ));
        }
        let mut tests = Vec::with_capacity(left.len());
        for (left, right) in left.into_iter().zip(right) {
            let (left, right) = (self.expr(left, site)?, self.expr(right, site)?);
            tests.push(self.compare(left, operator, right)?.expr);
        }
        let joint = match operator {
            Operator::IsDistinctFrom => Operator::Or,
            _ => Operator::And,
        };
        Ok(Typed::new(balanced(tests, joint), SqlType::Bool))
    }

    /// `json_populate_record(base, document)` and its kin; a set comes as an array.
    pub(super) fn populate(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = arguments.iter().map(|a| a.ty.clone()).collect();
        let missing = || undefined_function(name, &types);
        let [base, document] = <[Typed; 2]>::try_from(arguments).map_err(|_| missing())?;
        let SqlType::Composite(row_type) = &base.ty else {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("first argument of {name} must be a row type"),
            ));
        };
        let kind = if name.starts_with("jsonb") {
            SqlType::Jsonb
        } else {
            SqlType::Json
        };
        let document = self.implicit(document, &kind, |_| missing())?;
        let document = self.coerce(document, &SqlType::Json, true)?;
        let (function, returns) = match name.ends_with("set") {
            true => ("records from json", SqlType::array_of(base.ty.clone())),
            false => ("record from json", base.ty.clone()),
        };
        // What a base has in the fields that the document lacks is not to be checked again.
        let is_new = is_null(&base.expr);
        let arguments = vec![template(row_type)?, base, document, text_literal(name)];
        let filled = self.internal_call(function, arguments, returns)?;
        match is_new {
            true => self.with_checked_fields(filled),
            false => Ok(filled),
        }
    }
}

/// Whether it is the constant NULL, perhaps under the checks of its type.
fn is_null(value: &Expr) -> bool {
    match value {
        Expr::ScalarFunction(call)
            if super::CastUdf::of(&call.func).is_some_and(|it| it.rules.is_some()) =>
        {
            call.args.iter().all(is_null)
        }
        other => matches!(other, Expr::Literal(value, _) if value.is_null()),
    }
}

/// Whether an expression ends with `.*`.
pub(crate) fn expands(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::QualifiedWildcard(..) => true,
        ast::Expr::CompoundFieldAccess { access_chain, .. } => matches!(
            access_chain.last(),
            Some(ast::AccessExpr::Dot(ast::Expr::Wildcard(_)))
        ),
        _ => false,
    }
}

/// The type that records of two types share, if there is one.
pub(super) fn common_record(left: &SqlType, right: &SqlType) -> Option<SqlType> {
    match (left.user_type(), right.user_type()) {
        (Some(a), Some(b)) if a != b => None,
        (Some(_), _) => Some(left.clone()),
        (_, Some(_)) => Some(right.clone()),
        _ if left == right => Some(left.clone()),
        _ => Some(SqlType::Record),
    }
}

/// Anonymous records are compared as they are, so their fields must have the same types; 42804 if not.
pub(super) fn check_comparable(left: &SqlType, right: &SqlType) -> Result<()> {
    let (SqlType::Composite(left), SqlType::Composite(right)) = (left, right) else {
        return Ok(());
    };
    let mismatch = |message: &str| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    for ((a, b), column) in left.field_types().zip(right.field_types()).zip(1..) {
        let alike =
            a.same_base(b) || (a.is_string() && b.is_string()) || (a.is_record() && b.is_record());
        if !alike && *a != SqlType::Unknown && *b != SqlType::Unknown {
            let (a, b) = (a.bare_name(), b.bare_name());
            return mismatch(&format!(
                "cannot compare dissimilar column types {a} and {b} at record column {column}"
            ));
        }
    }
    if left.fields().len() != right.fields().len() {
        return mismatch("cannot compare record types with different numbers of columns");
    }
    Ok(())
}

pub(super) fn template(row_type: &CompositeType) -> Result<Typed> {
    Ok(Typed::new(
        literal(&row_type.nulls(), &SqlType::Record)?,
        SqlType::Record,
    ))
}

fn fields_of(relation: Relation) -> Fields {
    let columns = relation.columns.into_iter().filter(|it| !it.hidden);
    columns.map(|column| (column.name, column.value)).collect()
}

/// Without the bounds that the binder derives for numerics.
pub(super) fn anonymous(fields: &Fields) -> CompositeType {
    let field = |(name, value): &(String, Typed)| match value.ty.without_array() {
        SqlType::Numeric(_) => (name.clone(), value.ty.without_typmod()),
        _ => (name.clone(), value.ty.clone()),
    };
    CompositeType::anonymous(fields.iter().map(field).collect())
}
