//! The order of the terms of WHERE, ON and HAVING.
//!
//! PostgreSQL tests cheap terms first (`order_qual_clauses`). So `value::int > 5 AND kind = 'number'` converts only numbers there, and
//! programs rely on that without knowing. Here the terms that cannot fail come first.
//! Those that read a `json`, and fail only for `\u0000` in it, come next.
//!
//! **Guarantee:** the other terms that may fail stay in the order written. Only the terms of one written condition change places,
//! so none overtakes a policy.

use super::expressions::balanced;
use super::failures::has_failing_part;
use super::functions::FunctionUdf;
use super::in_order::is_repeatable;
use crate::walk::Walk;
use datafusion::logical_expr::utils::{split_binary, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Operator};
use std::borrow::Cow;
use types::SqlType;

/// So many terms of an OR's first alternative are looked for in the others.
const MAX_SHARED: usize = 16;

/// For which rows a term may fail, in the order in which terms are tested.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    None,
    ZeroInJson,
    Any,
}

impl Risk {
    pub(crate) fn of(term: &Expr) -> Risk {
        let reads_json = |part: &Expr| {
            let Expr::ScalarFunction(call) = part else {
                return Ok(false);
            };
            let own = FunctionUdf::of(&call.func);
            Ok(own.is_some_and(|it| it.argument_types.contains(&SqlType::Json)))
        };
        if has_failing_part(term) {
            Risk::Any
        } else if term.exists(reads_json).unwrap_or(true) {
            Risk::ZeroInJson
        } else {
            Risk::None
        }
    }
}

/// The same condition, with its terms in the order in which they are to be tested. One with a volatile call stays as it is.
pub(crate) fn safe_terms_first(condition: Expr) -> Expr {
    let terms = split_conjunction(&condition);
    if terms.len() < 2 || terms.into_iter().map(Risk::of).is_sorted() || !is_repeatable(&condition)
    {
        return condition;
    }
    let mut terms = split_conjunction_owned(condition);
    terms.sort_by_cached_key(Risk::of);
    balanced(terms, Operator::And)
}

/// `a AND b OR a AND c` as the terms `a` and `b OR c`, if `a` cannot fail. It may be the condition of a join, or one that an index has.
pub(crate) fn factored(term: &Expr) -> Vec<Cow<'_, Expr>> {
    let alternatives = split_binary(term, Operator::Or).into_iter();
    let mut alternatives = Vec::from_iter(alternatives.map(split_conjunction));
    let [first, others @ ..] = &alternatives[..] else {
        unreachable!("a term is its own only alternative");
    };
    let is_shared =
        |it: &&Expr| others.iter().all(|other| other.contains(it)) && !has_failing_part(it);
    let candidates = first
        .iter()
        .copied()
        .take(MAX_SHARED)
        .filter(|_| !others.is_empty());
    let shared = Vec::from_iter(candidates.filter(is_shared));
    if shared.is_empty() || !is_repeatable(term) {
        return vec![Cow::Borrowed(term)];
    }
    alternatives
        .iter_mut()
        .for_each(|own| own.retain(|it| !shared.contains(it)));
    let all = |own: &Vec<&Expr>| balanced(own.iter().copied().cloned().collect(), Operator::And);
    let rest = (!alternatives.iter().any(Vec::is_empty))
        .then(|| balanced(alternatives.iter().map(all).collect(), Operator::Or));
    let shared = shared.into_iter().map(Cow::Borrowed);
    shared.chain(rest.map(Cow::Owned)).collect()
}
