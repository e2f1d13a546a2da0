//! Which expressions may fail for some rows.
//!
//! There are three answers, since a mistake costs something else in each place:
//!
//! | Test | Decides | Takes for safe |
//! | --- | --- | --- |
//! | [`has_failing_part`] | which terms are tested early | casts to text, and the functions by which rows are commonly picked |
//! | [`has_guarded_call`] | which terms DataFusion computes only behind their guards | what fails only by overflow |
//! | [`fails_in_body`] | whether the terms of a function may lose their order | containment, most sums, casts to strings and to `bigint` |
//!
//! None of them is fit to keep a secret. What may see hidden rows, or be copied to the other side of a join, is decided by
//! [`super::barrier::is_harmless`], which admits no function at all.

use super::CastUdf;
use super::functions::FunctionUdf;
use super::nested::subquery_in;
use crate::direct::Scalar;
use crate::functions::ReturnType;
use crate::walk::Walk;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use types::SqlType;

/// Operators that fail for no row.
const CONTAINMENT: [&str; 3] = ["op &&", "op <@", "op @>"];
/// Other built-in functions by which rows of one kind are commonly picked. They fail only for `bytea`, and for `\u0000` in a `json`.
const TOTAL: [&str; 16] = [
    "btrim",
    "cardinality",
    "char_length",
    "json_typeof",
    "jsonb_typeof",
    "length",
    "lower",
    "op #>",
    "op #>>",
    "op ->",
    "op ->>",
    "op <> all",
    "op = any",
    "op ?",
    "starts_with",
    "upper",
];
/// Those that fail only for a wrong pattern or type, which is their second argument.
const MATCHING: [&str; 5] = ["op !~", "op !~*", "op ~", "op ~*", "pg_input_is_valid"];
/// The same for LIKE ANY and its kin, whose patterns are the third.
const MATCHING_ANY: &str = "op pattern any";
/// Calls that fail only by overflow. They are computed for all rows, which is faster than to pick some.
const ARITHMETIC: [&str; 3] = ["op +", "op -", "op *"];

/// Whether it may fail for some rows. A subquery counts as such a part.
pub(super) fn has_failing_part(term: &Expr) -> bool {
    term.exists(|part| Ok(may_fail(part))).unwrap_or(true)
}

/// Whether it has a call that is worth a guard.
pub(super) fn has_guarded_call(term: &Expr) -> bool {
    let is_call = |part: &Expr| {
        Ok(matches!(part, Expr::ScalarFunction(call) if !ARITHMETIC.contains(&call.name())))
    };
    term.exists(is_call).unwrap_or(true)
}

/// Whether a part of a function's compiled body may fail by itself, whatever its operands do.
pub(super) fn fails_in_body(part: &Scalar, overflow_counts: bool) -> bool {
    match part {
        Scalar::Call {
            function,
            arguments,
            ..
        } => match (function.name, &function.returns) {
            (name, _) if CONTAINMENT.contains(&name) => false,
            ("op +" | "op -", ReturnType::Exact(sum)) => {
                overflow_counts || !(sum.is_numeric() || sum.is_datetime())
            }
            _ => function.callee.is_some() || !arguments.is_empty(),
        },
        Scalar::Cast { cast, .. } => {
            cast.rules.is_some()
                || !(cast.to.is_string() || cast.from.is_integer() && cast.to == SqlType::Int8)
        }
        _ => false,
    }
}

/// By itself, and for some rows only.
fn may_fail(part: &Expr) -> bool {
    match part {
        Expr::ScalarFunction(call) => !is_total(call) && reads_rows(part),
        Expr::Like(like) => reads_rows(&like.pattern),
        other => subquery_in(other).is_some(),
    }
}

pub(super) fn reads_rows(expr: &Expr) -> bool {
    expr.any_column_refs() || expr.contains_outer()
}

fn is_total(call: &ScalarFunction) -> bool {
    if let Some(cast) = CastUdf::of(&call.func) {
        let is_text = cast.to.uncollated().is_string() && cast.to.typmod() == -1;
        let widens = cast.from.is_numeric() && cast.to == SqlType::Numeric(None);
        return cast.rules.is_none() && (is_text || widens || cast.text_order().is_some());
    }
    FunctionUdf::of(&call.func).is_some_and(|own| {
        let name = &own.function.name;
        let is_fixed_from = |first: usize| !call.args[first..].iter().any(reads_rows);
        own.function.callee.is_none()
            && !own.argument_types.contains(&SqlType::Bytea)
            && (CONTAINMENT.contains(name)
                || TOTAL.contains(name)
                || MATCHING.contains(name) && is_fixed_from(1)
                || *name == MATCHING_ANY && is_fixed_from(2))
    })
}
