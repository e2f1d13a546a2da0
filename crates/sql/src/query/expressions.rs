//! Binding of expressions.

use super::binder::{Binder, literal, unnested};
use super::coerce::CastContext;
use super::literals::{string_value, text_literal, unknown_text};
use super::names::fold;
use super::scope::{Scope, Typed};
use crate::catalog::polymorphic::Polymorphic;
use crate::catalog::routines::pseudo;
use datafusion::logical_expr::expr::Exists;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::scalar::ScalarValue;
use sqlparser::ast;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Where an expression stands: the names it may use and what it may contain.
#[derive(Clone, Copy)]
pub(crate) struct Site<'s> {
    pub scope: &'s Scope<'s>,
    /// For errors: `WHERE`, `JOIN conditions` …
    pub clause: &'static str,
    pub aggregates: bool,
    pub windows: bool,
    /// Set-returning functions may stand here.
    pub sets: bool,
}

impl<'s> Site<'s> {
    /// A place without aggregates, windows and sets.
    pub fn plain(scope: &'s Scope<'s>, clause: &'static str) -> Self {
        Site {
            scope,
            clause,
            aggregates: false,
            windows: false,
            sets: false,
        }
    }
}

pub(crate) fn is_comparison(op: &ast::BinaryOperator) -> Option<Operator> {
    use ast::BinaryOperator as B;
    Some(match op {
        B::Eq => Operator::Eq,
        B::NotEq => Operator::NotEq,
        B::Lt => Operator::Lt,
        B::LtEq => Operator::LtEq,
        B::Gt => Operator::Gt,
        B::GtEq => Operator::GtEq,
        B::Custom(_) | B::PGCustomBinaryOperator(_) => {
            match super::operators::operator_symbol(op).ok()?.as_str() {
                "=" => Operator::Eq,
                "<>" | "!=" => Operator::NotEq,
                "<" | "~<~" => Operator::Lt,
                "<=" | "~<=~" => Operator::LtEq,
                ">" | "~>~" => Operator::Gt,
                ">=" | "~>=~" => Operator::GtEq,
                _ => return None,
            }
        }
        _ => return None,
    })
}

impl Binder<'_> {
    pub fn expr(&mut self, expr: &ast::Expr, site: &Site<'_>) -> Result<Typed> {
        // Chains of AND and OR come left-deep and long; they are walked, not recursed into.
        if let ast::Expr::BinaryOp { op, .. } = expr
            && matches!(op, ast::BinaryOperator::And | ast::BinaryOperator::Or)
        {
            let chain = self.logical_chain(expr, op, site)?;
            return Ok(site.scope.keys.value_of(expr, chain));
        }
        let typed =
            self.deeper(|binder| binder.deriving(expr, |binder| binder.expr_at_level(expr, site)))?;
        self.permission.uses_as(expr, &typed.expr)?;
        self.note_name_of_body(expr, &typed.expr);
        if let Some(met) = &mut self.names_met
            && super::permission::last_name(expr).is_some()
        {
            met.push((expr.clone(), typed.expr.clone()));
        }
        if let Some(types) = self.planner.surrounding.expression_types {
            types.note(expr, &typed.ty);
        }
        Ok(site.scope.keys.value_of(expr, typed))
    }

    /// An expression whose unknown type, if any, is settled as text.
    pub fn settled_expr(&mut self, expr: &ast::Expr, site: &Site<'_>) -> Result<Typed> {
        let typed = self.expr(expr, site)?;
        self.settle(typed)
    }

    /// A condition, which may be false where SQL says NULL; 42804 if it is not boolean.
    pub fn condition(&mut self, expr: &ast::Expr, site: &Site<'_>, what: &str) -> Result<Expr> {
        if let Some((row, subquery)) = row_among(expr) {
            // Here NULL is as good as false, and this DataFusion runs as a join.
            return Ok(self.row_matches(row, Operator::Eq, subquery, site)?.holds);
        }
        if let ast::Expr::BinaryOp {
            left,
            op: ast::BinaryOperator::And,
            right,
        } = unnested(expr)
            && has_row_among(expr)
        {
            let left = self.deeper(|binder| binder.condition(left, site, what))?;
            let right = self.deeper(|binder| binder.condition(right, site, what))?;
            return Ok(binary_expr(left, Operator::And, right));
        }
        let typed = self.expr(expr, site)?;
        self.boolean(typed, what)
    }

    /// A condition of WHERE, ON or HAVING.
    pub fn filter(&mut self, expr: &ast::Expr, site: &Site<'_>, what: &str) -> Result<Expr> {
        let condition = self.condition(expr, site, what)?;
        Ok(super::term_order::safe_terms_first(condition))
    }

    pub(super) fn boolean(&mut self, typed: Typed, what: &str) -> Result<Expr> {
        let typed = self.implicit(typed, &SqlType::Bool, |found| {
            Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "argument of {what} must be type boolean, not type {}",
                    found.bare_name()
                ),
            )
        })?;
        Ok(typed.expr)
    }

    fn logical_chain(
        &mut self,
        expr: &ast::Expr,
        op: &ast::BinaryOperator,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut operands = Vec::new();
        let mut rest = expr;
        while let ast::Expr::BinaryOp {
            left,
            op: own,
            right,
        } = rest
            && own == op
        {
            operands.push(right.as_ref());
            rest = left;
        }
        operands.push(rest);
        let (what, operator) = match op {
            ast::BinaryOperator::And => ("AND", Operator::And),
            _ => ("OR", Operator::Or),
        };
        let mut bound = Vec::with_capacity(operands.len());
        for operand in operands.into_iter().rev() {
            let typed = self.deeper(|binder| binder.expr(operand, site))?;
            bound.push(self.boolean(typed, what)?);
        }
        Ok(Typed::new(balanced(bound, operator), SqlType::Bool))
    }

    /// A column, a routine's variable, or a function of a row.
    fn qualified_name(&mut self, parts: &[ast::Ident], site: &Site<'_>) -> Result<Typed> {
        if let [relation, name] = parts
            && name.value == super::WITNESS
        {
            return self.named_witness(&fold(relation), site.scope);
        }
        let column = self.compound(parts, site);
        match (self.or_variable(parts, column), parts) {
            (Err(error), [relation, name]) if error.state == SqlState::UNDEFINED_COLUMN => {
                let row = format!("{}.*", crate::ddl::quote_ident(&fold(relation)));
                self.computed_column(&row, name, site)?.ok_or(error)
            }
            // Perhaps of a routine's parameter.
            (Err(error), [row, name])
                if error.state == SqlState::UNDEFINED_TABLE
                    && self.planner.surrounding.variables.is_some() =>
            {
                match self.computed_column(&row.to_string(), name, site) {
                    Err(refusal) if refusal.state == SqlState::FEATURE_NOT_SUPPORTED => {
                        Err(refusal)
                    }
                    call => call.ok().flatten().ok_or(error),
                }
            }
            (found, _) => found,
        }
    }

    fn expr_at_level(&mut self, expr: &ast::Expr, site: &Site<'_>) -> Result<Typed> {
        use ast::Expr as E;
        if let Some(key) = self.ctid(expr, site.scope).transpose() {
            return match expr {
                E::Identifier(name) => self.or_variable(std::slice::from_ref(name), key),
                E::CompoundIdentifier(parts) => self.or_variable(parts, key),
                _ => key,
            };
        }
        if super::system_columns::is_column(expr, super::TABLE_OID) {
            self.witnesses.ask_tables(site.scope);
        }
        if let Some(over_array) = self.with_subquery_as_array(expr, site)? {
            return Ok(over_array);
        }
        match expr {
            E::Nested(inner) => self.expr(inner, site),
            E::Identifier(identifier) => {
                let column = self.column(&fold(identifier), site);
                self.or_variable(std::slice::from_ref(identifier), column)
            }
            E::CompoundIdentifier(parts) => self.qualified_name(parts, site),
            E::Value(value) => self.value(&value.value),
            E::TypedString(typed) => {
                let text = string_value(&typed.value.value)
                    .ok_or_else(|| Error::syntax("a string literal was expected"))?;
                let ty = match typed.data_type {
                    // Before a literal these do not mean a length of 1.
                    ast::DataType::Bit(None) => types::packed::bits::BIT.sql_type(),
                    ast::DataType::Char(None) | ast::DataType::Character(None) => SqlType::BPCHAR,
                    _ => self.planner.sql_type(&typed.data_type)?,
                };
                let value = self.coerce(unknown_text(text), &ty, true)?;
                self.constrained(value, &typed.data_type)
            }
            E::Interval(interval) => self.interval(interval, site),
            E::Cast {
                expr,
                data_type,
                kind: ast::CastKind::Cast | ast::CastKind::DoubleColon,
                format: None,
                ..
            } => {
                if let Some(oid) = polymorphic_type(data_type) {
                    return as_polymorphic(self.expr(expr, site)?, oid, data_type);
                }
                let ty = self.planner.sql_type(data_type)?;
                self.expect_domain(expr, &ty, data_type, site)?;
                let value = self.cast(expr, &ty, site)?;
                self.constrained(value, data_type)
            }
            E::BinaryOp { left, op, right } => self.binary(left, op, right, site),
            E::UnaryOp { op, expr } => self.unary(op, expr, site),
            E::IsNormalized {
                expr,
                form,
                negated,
            } => {
                let form = form.map_or_else(|| "NFC".into(), |it| it.to_string());
                let form = E::value(ast::Value::SingleQuotedString(form));
                let arguments = vec![self.expr(expr, site)?, self.expr(&form, site)?];
                let holds = self.call("is_normalized", arguments)?;
                Ok(match negated {
                    true => Typed::new(!holds.expr, holds.ty),
                    false => holds,
                })
            }
            E::IsNull(inner) => self.null_test(inner, false, site),
            E::IsNotNull(inner) => self.null_test(inner, true, site),
            E::IsTrue(inner) => self.truth_test(inner, site, Expr::IsTrue),
            E::IsNotTrue(inner) => self.truth_test(inner, site, Expr::IsNotTrue),
            E::IsFalse(inner) => self.truth_test(inner, site, Expr::IsFalse),
            E::IsNotFalse(inner) => self.truth_test(inner, site, Expr::IsNotFalse),
            E::IsUnknown(inner) => self.truth_test(inner, site, Expr::IsUnknown),
            E::IsNotUnknown(inner) => self.truth_test(inner, site, Expr::IsNotUnknown),
            E::IsDistinctFrom(left, right) => {
                self.distinct_test(left, Operator::IsDistinctFrom, right, site)
            }
            E::IsNotDistinctFrom(left, right) => {
                self.distinct_test(left, Operator::IsNotDistinctFrom, right, site)
            }
            E::Between {
                expr,
                negated,
                low,
                high,
            } => self.between(expr, *negated, low, high, site),
            E::InList {
                expr,
                list,
                negated,
            } => self.in_list(expr, list, *negated, site),
            E::InSubquery {
                expr,
                subquery,
                negated,
            } => self.in_subquery(expr, subquery, *negated, site),
            E::Exists {
                subquery,
                negated: true,
            } if site.scope.keys.has_exists(subquery) => {
                let key = E::Exists {
                    subquery: subquery.clone(),
                    negated: false,
                };
                self.unary(&ast::UnaryOperator::Not, &key, site)
            }
            E::Exists { subquery, negated } => {
                let subquery = self.subquery(subquery, site)?.0;
                if super::decorrelation::has_one_row(&subquery.subquery) {
                    let there = literal(&Datum::Bool(!negated), &SqlType::Bool)?;
                    return Ok(Typed::new(there, SqlType::Bool));
                }
                let expr = Expr::Exists(Exists {
                    subquery,
                    negated: *negated,
                });
                Ok(Typed::new(expr, SqlType::Bool))
            }
            E::Subquery(query) => {
                let (subquery, columns) = self.subquery(query, site)?;
                let [ty] = columns.as_slice() else {
                    return Err(Error::syntax("subquery must return only one column"));
                };
                if let Some(value) = self.returned_value(&subquery.subquery, ty) {
                    return Ok(value);
                }
                let subquery = super::maybe_null::may_be_empty(subquery)?;
                Ok(Typed::new(Expr::ScalarSubquery(subquery), ty.clone()))
            }
            E::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => self.quantified(left, compare_op, right, false, site),
            E::AllOp {
                left,
                compare_op,
                right,
            } => self.quantified(left, compare_op, right, true, site),
            E::Like {
                negated,
                expr,
                pattern,
                escape_char,
                ..
            } => self.like(expr, pattern, escape_char.as_ref(), *negated, false, site),
            E::ILike {
                negated,
                expr,
                pattern,
                escape_char,
                ..
            } => self.like(expr, pattern, escape_char.as_ref(), *negated, true, site),
            E::SimilarTo {
                negated,
                expr,
                pattern,
                escape_char,
            } => {
                let value = self.settled_expr(expr, site)?;
                let pattern = self.settled_expr(pattern, site)?;
                let escape = match escape_char {
                    Some(escape) => self.value(&escape.value)?,
                    None => unknown_text("\\"),
                };
                let regex = self.call("similar_to_escape", vec![pattern, escape])?;
                let op = if *negated { "!~" } else { "~" };
                self.operator(op, value, regex)
            }
            E::Case {
                operand,
                conditions,
                else_result,
                ..
            } => self.case(operand.as_deref(), conditions, else_result.as_deref(), site),
            E::Function(function) => self.function(function, site),
            E::Array(array) => self.array(&array.elem, site),
            E::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain, site),
            E::Extract { field, expr, .. } => {
                let value = self.settled_expr(expr, site)?;
                let field = text_literal(&field.to_string().to_lowercase());
                self.call("extract", vec![field, value])
            }
            E::AtTimeZone {
                timestamp,
                time_zone,
            } => {
                let value = self.expr(timestamp, site)?;
                let zone = self.expr(time_zone, site)?;
                self.call("timezone", vec![zone, value])
            }
            E::Ceil { expr, .. } => {
                let value = self.expr(expr, site)?;
                self.call("ceil", vec![value])
            }
            E::Floor { expr, .. } => {
                let value = self.expr(expr, site)?;
                self.call("floor", vec![value])
            }
            E::Position { expr, r#in } => {
                let (needle, hay) = (self.expr(expr, site)?, self.expr(r#in, site)?);
                self.call("position", vec![hay, needle])
            }
            E::Substring {
                expr,
                substring_from,
                substring_for,
                shorthand,
                ..
            } => {
                let value = self.expr(expr, site)?;
                let mut arguments = vec![value];
                match (substring_from, substring_for) {
                    (Some(from), length) => {
                        arguments.push(self.expr(from, site)?);
                        if let Some(length) = length {
                            arguments.push(self.expr(length, site)?);
                        }
                    }
                    (None, Some(length)) => {
                        arguments.push(Typed::new(
                            literal(&Datum::Int4(1), &SqlType::Int4)?,
                            SqlType::Int4,
                        ));
                        arguments.push(self.expr(length, site)?);
                    }
                    (None, None) => {}
                }
                self.call(if *shorthand { "substr" } else { "substring" }, arguments)
            }
            E::Trim {
                trim_where,
                trim_what,
                expr,
                trim_characters,
            } => {
                let name = match trim_where {
                    Some(ast::TrimWhereField::Leading) => "ltrim",
                    Some(ast::TrimWhereField::Trailing) => "rtrim",
                    _ => "btrim",
                };
                let mut arguments = vec![self.expr(expr, site)?];
                if let Some(what) = trim_what {
                    arguments.push(self.expr(what, site)?);
                }
                for what in trim_characters.iter().flatten() {
                    arguments.push(self.expr(what, site)?);
                }
                self.call(name, arguments)
            }
            E::Overlay {
                expr,
                overlay_what,
                overlay_from,
                overlay_for,
            } => {
                let mut arguments = vec![
                    self.expr(expr, site)?,
                    self.expr(overlay_what, site)?,
                    self.expr(overlay_from, site)?,
                ];
                if let Some(length) = overlay_for {
                    arguments.push(self.expr(length, site)?);
                }
                self.call("overlay", arguments)
            }
            E::Collate { expr, collation } => self.collate(expr, collation, site),
            E::Tuple(items) => self.row(&items.iter().collect::<Vec<_>>(), None, site),
            E::QualifiedWildcard(name, _) => {
                let scalar = match &super::names::object_name(name)[..] {
                    [relation] => site.scope.scalar_row(relation),
                    _ => None,
                };
                match scalar {
                    Some(found) => Ok(found.value),
                    None => {
                        let relation = self.starred_row(name, site)?;
                        self.whole_row(relation)
                    }
                }
            }
            other => Err(Error::unsupported(format!("the expression {other}"))),
        }
    }

    pub fn column(&mut self, name: &str, site: &Site<'_>) -> Result<Typed> {
        if let Some(found) = site.scope.column(name)? {
            return Ok(found.value);
        }
        if let Some(found) = site.scope.scalar_row(name) {
            return Ok(found.value);
        }
        if let Some(relation) = site.scope.whole_row(name) {
            return self.whole_row(relation);
        }
        // Also in quotes, as dumps of earlier versions have them.
        if super::names::is_bare_function(name) && !self.planner.registry.overloads(name).is_empty()
        {
            return self.call(name, Vec::new());
        }
        if let Some(refusal) = super::missing::column(name) {
            return Err(refusal);
        }
        Err(Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" does not exist"),
        ))
    }

    pub fn compound(&mut self, parts: &[ast::Ident], site: &Site<'_>) -> Result<Typed> {
        let parts: Vec<String> = parts.iter().map(fold).collect();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let found = match parts.as_slice() {
            [relation, column] => site.scope.qualified_column(None, relation, column)?,
            [schema, relation, column] => {
                site.scope
                    .qualified_column(Some(schema), relation, column)?
            }
            [database, schema, relation, column] => {
                if *database != self.planner.settings.database.as_ref() {
                    return Err(Error::unsupported(format!(
                        "cross-database references are not implemented: {}",
                        parts.join(".")
                    )));
                }
                site.scope
                    .qualified_column(Some(schema), relation, column)?
            }
            _ => return Err(Error::syntax("improper qualified name")),
        };
        Ok(found.value)
    }

    pub fn cast(&mut self, inner: &ast::Expr, to: &SqlType, site: &Site<'_>) -> Result<Typed> {
        self.expect_fields(inner, to)?;
        if let SqlType::Composite(to) = to
            && let Some(items) = super::predicates::row_items(unnested(inner))
        {
            return self.row(&items, Some(to), site);
        }
        // ARRAY[] has a type only through its cast, which also holds for the constructors within it.
        if let (ast::Expr::Array(array), Some(element)) = (unnested(inner), to.element_type()) {
            let mut bound = Vec::new();
            for item in &array.elem {
                bound.push(match unnested(item) {
                    ast::Expr::Array(_) => self.deeper(|binder| binder.cast(item, to, site))?,
                    _ => self.expr(item, site)?,
                });
            }
            // Items that are arrays make one dimension more.
            let item_type = match bound.iter().any(|it| matches!(it.ty, SqlType::Array(_))) {
                true => to.clone(),
                false => element,
            };
            let items = bound
                .into_iter()
                .map(|value| self.explicit(value, &item_type))
                .collect::<Result<Vec<_>>>()?;
            let array = self.make_array(items, item_type)?;
            if matches!(to, SqlType::Array(_)) {
                return Ok(array);
            }
            // An `oidvector` or `int2vector` counts from 0, and no array is cast to one.
            let (blank, null) = (text_literal(" "), text_literal("NULL"));
            let text = self.call("array_to_string", vec![array, blank, null])?;
            return self.explicit(text, to);
        }
        let value = self.expr(inner, site)?;
        self.explicit(value, to)
    }

    pub fn explicit(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        if !self.can_cast(&value.ty, to, CastContext::Explicit) {
            if let Some(refusal) = super::missing::cast(&value.ty, to) {
                return Err(refusal);
            }
            return Err(Error::new(
                SqlState::CANNOT_COERCE,
                format!(
                    "cannot cast type {} to {}",
                    value.ty.bare_name(),
                    to.bare_name()
                ),
            ));
        }
        self.coerce(value, to, true)
    }
}

pub(crate) fn binary_expr(left: Expr, op: Operator, right: Expr) -> Expr {
    Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)))
}

/// Joins conditions by AND or OR into a tree of logarithmic depth, in order.
pub(crate) fn balanced(mut operands: Vec<Expr>, operator: Operator) -> Expr {
    // A short chain keeps its usual left-deep form.
    const LEFT_DEEP: usize = 32;
    if operands.len() <= LEFT_DEEP {
        let mut operands = operands.into_iter();
        let first = operands.next().unwrap_or_else(|| {
            Expr::Literal(ScalarValue::Boolean(Some(operator == Operator::And)), None)
        });
        return operands.fold(first, |left, right| binary_expr(left, operator, right));
    }
    let right = operands.split_off(operands.len() / 2);
    binary_expr(
        balanced(operands, operator),
        operator,
        balanced(right, operator),
    )
}

/// The object id of `anyelement` or one of its kin.
fn polymorphic_type(data_type: &ast::DataType) -> Option<u32> {
    let ast::DataType::Custom(name, _) = data_type else {
        return None;
    };
    let name = super::names::object_name(name).join(".");
    crate::pg_catalog::type_names::type_oid(&name).filter(|oid| pseudo::is_polymorphic(*oid))
}

/// A cast to such a type leaves a value that fits it as it is.
fn as_polymorphic(value: Typed, oid: u32, to: &ast::DataType) -> Result<Typed> {
    if Polymorphic::of([(oid, value.ty.clone())]).is_some() {
        return Ok(value);
    }
    let message = format!("cannot cast type {} to {to}", value.ty.bare_name());
    Err(Error::new(SqlState::CANNOT_COERCE, message))
}

/// The parts of `(a, b) IN (query)` or `(a, b) = ANY (query)`.
fn row_among(condition: &ast::Expr) -> Option<(&[ast::Expr], &ast::Query)> {
    let (row, query) = match unnested(condition) {
        ast::Expr::InSubquery {
            expr,
            subquery,
            negated: false,
        } => (expr, subquery),
        ast::Expr::AnyOp {
            left,
            compare_op: ast::BinaryOperator::Eq,
            right,
            ..
        } => match unnested(right) {
            ast::Expr::Subquery(query) => (left, query),
            _ => return None,
        },
        _ => return None,
    };
    match unnested(row) {
        ast::Expr::Tuple(row) => Some((row, query)),
        _ => None,
    }
}

/// Whether one of the terms that AND joins is such a comparison.
fn has_row_among(condition: &ast::Expr) -> bool {
    let mut terms = vec![condition];
    while let Some(term) = terms.pop() {
        match unnested(term) {
            ast::Expr::BinaryOp {
                left,
                op: ast::BinaryOperator::And,
                right,
            } => terms.extend([&**left, &**right]),
            other if row_among(other).is_some() => return true,
            _ => {}
        }
    }
    false
}
