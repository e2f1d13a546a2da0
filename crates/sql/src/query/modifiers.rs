//! Which columns of a result show the modifier of their type, as the 5 of `varchar(5)`.
//!
//! Within a plan a type keeps any modifier that holds for its values, since executors make use of that. A client, a view and
//! CREATE TABLE AS get only one that was *declared*, by a column or a cast. As in PostgreSQL it passes through subqueries and through
//! forms all of whose branches have it, and through no function or operator.

use super::binder::{Binder, Bound, unnested};
use super::names::{fold, object_name};
use super::scope::{Scope, Visible};
use crate::catalog::domains::DomainUse;
use sqlparser::ast;
use std::collections::BTreeMap;
use types::SqlType;

/// The modifiers and domains that the subqueries of expressions show, by the address of each in the statement's tree.
#[derive(Default)]
pub(super) struct SubqueryModifiers(BTreeMap<usize, (i32, Option<DomainUse>)>);

impl SubqueryModifiers {
    pub fn note(&mut self, query: &ast::Query, bound: &Bound) {
        if let [column] = &bound.columns[..] {
            let address = std::ptr::from_ref(query).addr();
            self.0
                .insert(address, (column.shown_type().typmod(), column.domain));
        }
    }

    fn shows(&self, query: &ast::Query, ty: &SqlType) -> bool {
        self.0
            .get(&std::ptr::from_ref(query).addr())
            .is_some_and(|it| it.0 == ty.typmod())
    }

    pub fn domain(&self, query: &ast::Query) -> Option<DomainUse> {
        self.0.get(&std::ptr::from_ref(query).addr())?.1
    }
}

impl Binder<'_> {
    /// Whether the modifier of `ty` was declared for an expression, which has been bound.
    pub(super) fn declares(&self, expr: &ast::Expr, ty: &SqlType, scope: &Scope<'_>) -> bool {
        use ast::Expr as E;
        let declares = |part: &ast::Expr| self.declares(part, ty, scope);
        match unnested(expr) {
            _ if ty.typmod() < 0 => false,
            E::Identifier(_) | E::CompoundIdentifier(_) => {
                named_column(expr, scope).map_or(!may_be_derived(ty), |it| it.declares(ty))
            }
            E::Cast { data_type, .. } | E::TypedString(ast::TypedString { data_type, .. }) => {
                (self.planner.sql_type(data_type)).is_ok_and(|it| it.typmod() == ty.typmod())
            }
            E::CompoundFieldAccess { root, access_chain } => {
                self.part_declares(root, access_chain, ty, scope)
            }
            E::Interval(_) => true,
            E::Collate { expr, .. } => declares(expr),
            E::Subquery(query) => self.subquery_modifiers.shows(query, ty),
            E::Array(array) => array.elem.iter().all(declares),
            E::Case {
                conditions,
                else_result: Some(otherwise),
                ..
            } => declares(otherwise) && conditions.iter().all(|it| declares(&it.result)),
            E::Function(call) => self.call_declares(call, ty, scope),
            _ => false,
        }
    }

    /// Elements and slices have the modifier of their array, and the fields of a named type their own.
    fn part_declares(
        &self,
        root: &ast::Expr,
        chain: &[ast::AccessExpr],
        ty: &SqlType,
        scope: &Scope<'_>,
    ) -> bool {
        let is_field = |it: &ast::AccessExpr| matches!(it, ast::AccessExpr::Dot(_));
        // In `t.a[1]` the column's name is a part of the chain.
        let qualified = match (unnested(root), chain.first()) {
            (
                ast::Expr::Identifier(relation),
                Some(ast::AccessExpr::Dot(ast::Expr::Identifier(name))),
            ) => (scope.qualified_column(None, &fold(relation), &fold(name))).ok(),
            _ => None,
        };
        let rest = &chain[usize::from(qualified.is_some())..];
        if !rest.iter().any(is_field) {
            return qualified.map_or_else(|| self.declares(root, ty, scope), |it| it.declares(ty));
        }
        let is_named = |column: Visible| match column.value.ty.without_array() {
            SqlType::Composite(own) => !own.is_anonymous(),
            _ => false,
        };
        !may_be_derived(ty)
            || (qualified.or_else(|| named_column(root, scope))).is_some_and(is_named)
    }

    fn call_declares(&self, call: &ast::Function, ty: &SqlType, scope: &Scope<'_>) -> bool {
        // These name the type of their result.
        if syntax::sql_json::Form::of(call).is_some() || syntax::xml::XmlForm::of(call).is_some() {
            return true;
        }
        let arguments = match &call.args {
            ast::FunctionArguments::List(list) => &list.args,
            ast::FunctionArguments::Subquery(query) => {
                return self.subquery_modifiers.shows(query, ty);
            }
            ast::FunctionArguments::None => return false,
        };
        let declares = |argument: &ast::FunctionArg| {
            matches!(argument, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value))
                if self.declares(value, ty, scope))
        };
        match object_name(&call.name).join(".").as_str() {
            "coalesce" | "greatest" | "least" => arguments.iter().all(declares),
            "nullif" => arguments.first().is_some_and(declares),
            "current_time" | "current_timestamp" | "localtime" | "localtimestamp" => true,
            _ => false,
        }
    }
}

impl Visible {
    /// Whether it was declared with the modifier of `ty`.
    pub(super) fn declares(&self, ty: &SqlType) -> bool {
        self.declared_modifier && self.value.ty.typmod() == ty.typmod()
    }
}

/// Whether the binder makes up modifiers for a type, as it does for numbers and their arithmetic. This decides for fields and variables.
pub(super) fn may_be_derived(ty: &SqlType) -> bool {
    matches!(ty.without_array(), SqlType::Numeric(_))
}

/// The column, of this query or one around it, whose name an expression is.
pub(super) fn named_column(expr: &ast::Expr, scope: &Scope<'_>) -> Option<Visible> {
    match unnested(expr) {
        ast::Expr::Identifier(name) => scope.column(&fold(name)).ok()?,
        ast::Expr::CompoundIdentifier(parts) => {
            let mut parts = parts.iter().rev().map(fold);
            let (name, relation, schema) = (parts.next()?, parts.next()?, parts.next());
            (scope.qualified_column(schema.as_deref(), &relation, &name)).ok()
        }
        _ => None,
    }
}
