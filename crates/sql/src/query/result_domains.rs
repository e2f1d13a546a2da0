//! Which columns of a result are of a domain, or are arrays of one.
//!
//! Plans know only base types, so the domain is read off the written expression, as [`super::modifiers`] are. It begins at a column
//! or a cast, and passes through subqueries, into and out of arrays, and through forms all of whose branches have it.

use super::binder::{Binder, unnested};
use super::modifiers::named_column;
use super::names::function_label;
use super::routine_calls::arguments_of;
use super::scope::Scope;
use crate::catalog::domains::DomainUse;
use sqlparser::ast;
use types::SqlType;

impl Binder<'_> {
    /// The domain of an expression that has been bound, and has got the type `ty`.
    pub(super) fn domain_of(
        &self,
        expr: &ast::Expr,
        ty: &SqlType,
        scope: &Scope<'_>,
    ) -> Option<DomainUse> {
        let domain = self.written_domain(expr, scope)?;
        let base = &self.planner.catalog.named_type(domain.oid)?.sql_type;
        let fits = match domain.array {
            true => ty.is_array() && ty.without_array().oid() == base.oid(),
            false => ty.oid() == base.oid(),
        };
        fits.then_some(domain)
    }

    fn written_domain(&self, expr: &ast::Expr, scope: &Scope<'_>) -> Option<DomainUse> {
        match unnested(expr) {
            ast::Expr::Cast { data_type, .. } => self.planner.domain(data_type).ok()?,
            ast::Expr::Subquery(query) => self.subquery_modifiers.domain(query),
            ast::Expr::Array(array) => self.common_domain(&array.elem, scope).map(array_of),
            ast::Expr::Case {
                conditions,
                else_result,
                ..
            } => {
                let results = conditions.iter().map(|it| &it.result);
                let common = self.common_domain(results.chain(else_result.as_deref()), scope)?;
                (common.array || else_result.is_some()).then_some(common)
            }
            ast::Expr::Function(call) => self.call_domain(call, scope),
            other => named_column(other, scope)?.domain,
        }
    }

    fn call_domain(&self, call: &ast::Function, scope: &Scope<'_>) -> Option<DomainUse> {
        if let ast::FunctionArguments::Subquery(query) = &call.args {
            return self.subquery_modifiers.domain(query).map(array_of);
        }
        let mut arguments = arguments_of(call).iter().filter_map(|it| match it {
            ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Some(value),
            _ => None,
        });
        match &*function_label(&call.name) {
            "coalesce" | "greatest" | "least" => self.common_domain(arguments, scope),
            "array_agg" => self.written_domain(arguments.next()?, scope).map(array_of),
            "unnest" => {
                let DomainUse { oid, array } = self.written_domain(arguments.next()?, scope)?;
                array.then_some(DomainUse { oid, array: false })
            }
            _ => None,
        }
    }

    /// A constant among the branches makes a domain its base type, but takes the type of an array.
    fn common_domain<'e>(
        &self,
        branches: impl IntoIterator<Item = &'e ast::Expr>,
        scope: &Scope<'_>,
    ) -> Option<DomainUse> {
        let (mut common, mut has_constant) = (None, false);
        for branch in branches {
            if matches!(unnested(branch), ast::Expr::Value(_)) {
                has_constant = true;
                continue;
            }
            let own = self.written_domain(branch, scope)?;
            if *common.get_or_insert(own) != own {
                return None;
            }
        }
        common.filter(|it| it.array || !has_constant)
    }
}

fn array_of(DomainUse { oid, .. }: DomainUse) -> DomainUse {
    DomainUse { oid, array: true }
}
