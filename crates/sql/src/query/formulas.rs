//! Large operands stand in a plan once.
//!
//! BETWEEN, NULLIF, COALESCE and `CASE value WHEN` are bound as comparisons and CASEs with copies of an operand: those are what
//! indexes and DataFusion's kernels know. But copies within copies double with each level. So where the operand [`is_large`], it
//! becomes the argument of a function that is made for this place, a [`Formula`], which is evaluated row by row. BETWEEN does so
//! only around another BETWEEN, or if its operand is too large to be copied at all.

use super::binder::Binder;
use super::errors::{external, from_datafusion};
use super::functions::FunctionUdf;
use super::in_order::{for_copies, has_call, has_waiting_call, is_repeatable, runs_before};
use super::nested::contains_subquery;
use super::scope::Typed;
use super::subexpressions::{check_repeatable, has_more_parts, replace};
use crate::arrow_bridge::{field, sql_type_of};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::direct::scalar::Input;
use crate::functions::{ReturnType, ScalarFunction, Volatility, signature};
use crate::walk::Walk;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::{self as logical, Case, Expr, ExprSchemable};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

/// An operand of up to so many parts is copied. Few that have no copies within are larger.
const MAX_COPIED_PARTS: usize = 200;

const COALESCE: &str = "coalesce";

/// The name of what [`with_present_settings`] makes.
pub(super) const PRESENT: &str = "with present settings";

/// What a function computes.
pub struct Formula {
    /// Tells it from other formulas.
    pub label: String,
    /// Its columns are the arguments.
    body: Scalar,
    /// See [`with_present_settings`].
    renews_settings: bool,
}

impl Formula {
    pub fn evaluate(&self, arguments: &[Datum], ctx: &StatementContext) -> Result<Datum> {
        if !self.renews_settings {
            return self.body.eval(arguments, &[], ctx);
        }
        let mut present = ctx.clone();
        ctx.effects.renew(Arc::make_mut(&mut present.settings));
        self.body.eval(arguments, &[], &present)
    }
}

/// A call that reads the settings which the session has when it is made, and not those of its statement.
pub(super) fn with_present_settings(
    call: &logical::expr::ScalarFunction,
    types: &[SqlType],
    returns: &SqlType,
) -> DfResult<Expr> {
    let body = call.func.call((0..types.len()).map(argument).collect());
    let mut formula = as_call(PRESENT, body, returns, &schema_of(types.iter())?, None)?;
    if let Expr::ScalarFunction(own) = &mut formula {
        own.args.clone_from(&call.args);
    }
    Ok(formula)
}

pub(super) fn is_large(operand: &Typed) -> bool {
    has_more_parts(&operand.expr, MAX_COPIED_PARTS)
}

impl Binder<'_> {
    /// What `build` makes of operands, of which it copies the first `copied`. All may be evaluated. `name` is for EXPLAIN.
    pub(super) fn repeating(
        &mut self,
        name: &'static str,
        operands: Vec<Typed>,
        copied: usize,
        build: &dyn Fn(&mut Self, Vec<Typed>) -> Result<Typed>,
    ) -> Result<Typed> {
        if !operands[..copied].iter().any(is_large) {
            return build(self, operands);
        }
        if !operands.iter().any(|it| self.is_ctid(it)) {
            let (mut stand_ins, mut meant) = (operands.clone(), Vec::new());
            for (at, operand) in stand_ins.iter_mut().enumerate() {
                // These get their types from what they are compared with.
                if !matches!(operand.expr, Expr::Literal(..) | Expr::Placeholder(_)) {
                    meant.push((
                        argument(at),
                        std::mem::replace(&mut operand.expr, argument(at)),
                    ));
                }
            }
            let built = build(self, stand_ins)?;
            // The plan must show a user's operators and casts.
            if !has_call(&built.expr, |it| it.callee.is_some()) {
                let call = schema_of(operands.iter().map(|it| &it.ty))
                    .and_then(|schema| as_call(name, built.expr, &built.ty, &schema, None));
                let expr = replace(call.map_err(from_datafusion)?, &meant)?;
                return Ok(Typed { expr, ..built });
            }
        }
        operands[..copied]
            .iter()
            .try_for_each(|it| check_repeatable(&it.expr))?;
        build(self, operands)
    }
}

/// COALESCE of values that have been converted to `ty`.
pub(super) fn first_not_null(mut values: Vec<Typed>, ty: &SqlType) -> Result<Expr> {
    if is_better_called(&values) {
        let function = ScalarFunction {
            strict: false,
            evaluate: |_, values| {
                Ok(values
                    .iter()
                    .find(|it| !it.is_null())
                    .cloned()
                    .unwrap_or(Datum::Null))
            },
            ..signature(
                "coalesce(anyelement, anyelement) anyelement",
                Volatility::Immutable,
            )
        };
        let (values, types) = values.into_iter().map(|it| (it.expr, it.ty)).unzip();
        return Ok(FunctionUdf::new(Arc::new(function), types, ty.clone()).call(values));
    }
    let last = values
        .pop()
        .ok_or_else(|| Error::internal("COALESCE of nothing"))?;
    if values.is_empty() {
        return Ok(last.expr);
    }
    let mut branches = Vec::with_capacity(values.len());
    for value in values {
        check_repeatable(&value.expr)?;
        let value = for_copies(value).expr;
        branches.push((Box::new(value.clone().is_not_null()), Box::new(value)));
    }
    let case = Case::new(None, branches, Some(Box::new(last.expr)));
    Ok(super::casts::one_of_several(Expr::Case(case), ty))
}

/// Whether COALESCE of these is to be a call instead of a CASE.
fn is_better_called(values: &[Typed]) -> bool {
    let [first, .., last] = values else {
        return false;
    };
    // In a CASE, DataFusion would copy the subquery's value into every row.
    let is_query = |it: &Expr| Ok(matches!(it, Expr::ScalarSubquery(_)));
    if values.len() == 2
        && matches!(last.expr, Expr::Literal(..))
        && first.expr.exists(is_query).unwrap_or(false)
    {
        return true;
    }
    let (copied, later) = (&values[..values.len() - 1], &values[1..]);
    let has_query = |some: &[Typed]| some.iter().any(|it| contains_subquery(&it.expr));
    // Only a CASE keeps DataFusion from running a subquery, and only if no other one decides that.
    copied.iter().any(is_large)
        && later
            .iter()
            .all(|it| is_repeatable(&it.expr) && !has_waiting_call(&it.expr))
        && (!has_query(later) || has_query(copied) && is_repeatable(&first.expr))
}

/// DataFusion evaluates all arguments of a call. So a call of COALESCE becomes a formula if a later one may fail.
pub(super) fn lazily(expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &expr
        && call.name() == COALESCE
        && let Some(own) = FunctionUdf::of(&call.func)
        && !call.args[1..].iter().all(super::barrier::is_harmless)
    {
        return as_call(
            COALESCE,
            expr.clone(),
            &own.return_type,
            schema,
            call.args.first(),
        )
        .map(Transformed::yes);
    }
    Ok(Transformed::no(expr))
}

/// The call of a formula. Its arguments are the columns, parameters and subqueries of the expression, and its part `given`.
fn as_call(
    name: &'static str,
    expr: Expr,
    returns: &SqlType,
    schema: &DFSchema,
    given: Option<&Expr>,
) -> DfResult<Expr> {
    let (mut arguments, mut types) = (Vec::new(), Vec::new());
    let mut volatility = Volatility::Immutable;
    let body = expr.transform_down(|part| {
        let is_leaf = matches!(
            part,
            Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Placeholder(_)
        );
        if !(is_leaf || runs_before(&part) || given == Some(&part)) {
            if let Expr::ScalarFunction(call) = &part
                && call.func.signature().volatility != logical::Volatility::Immutable
            {
                volatility = Volatility::Stable;
            }
            return Ok(Transformed::no(part));
        }
        let at = arguments
            .iter()
            .position(|it| *it == part)
            .unwrap_or(arguments.len());
        if at == arguments.len() {
            types.push(sql_type_of(&part.to_field(schema)?.1));
            arguments.push(part);
        }
        Ok(Transformed::new(
            argument(at),
            true,
            TreeNodeRecursion::Jump,
        ))
    });
    let (body, schema) = (body?.data, schema_of(types.iter())?);
    // The text cuts constants short, and the hash does not tell all functions apart.
    let mut digest = DefaultHasher::new();
    (&body, body.to_string(), &types).hash(&mut digest);
    let too_deep = || {
        Error::new(
            SqlState::STATEMENT_TOO_COMPLEX,
            "stack depth limit exceeded",
        )
    };
    let formula = Formula {
        label: format!("{name}#{:x}", digest.finish()),
        renews_settings: name == PRESENT,
        body: Scalar::compile(
            &body,
            &Input {
                schema: &schema,
                places: None,
            },
        )
        .ok_or_else(|| external(too_deep()))?,
    };
    let function = ScalarFunction {
        name,
        returns: ReturnType::Exact(returns.clone()),
        strict: false,
        formula: Some(Arc::new(formula)),
        ..signature("formula() bool", volatility)
    };
    Ok(FunctionUdf::new(Arc::new(function), types, returns.clone()).call(arguments))
}

fn argument(at: usize) -> Expr {
    Expr::Column(Column::new_unqualified(name_of(at)))
}

fn name_of(argument: usize) -> String {
    format!("{}argument {argument}", syntax::MARK)
}

fn schema_of<'t>(types: impl Iterator<Item = &'t SqlType>) -> DfResult<DFSchema> {
    let fields = types
        .enumerate()
        .map(|(at, ty)| field(&name_of(at), ty, true));
    DFSchema::try_from(Schema::new(Vec::from_iter(fields)))
}
