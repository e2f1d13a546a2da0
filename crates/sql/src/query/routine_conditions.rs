//! Conditions that are written as functions.
//!
//! A call such as `covers(first, last, $1)`, or a user's operator, hides its comparisons from indexes, joins and the pruning of
//! partitions. So the body of a Boolean function that is one expression of SQL takes the place of its call. That happens wherever
//! the call stands, so that a query has the same form as the predicate of an index, and a column the same as its key in GROUP BY.
//!
//! **Guarantee:** an argument is repeated only if it is small and has the same value each time, and none is left out.

use super::failures::{fails_in_body, reads_rows};
use super::in_order::has_call;
use super::routine_calls::volatility;
use super::scope::Typed;
use crate::direct::Scalar;
use crate::functions::Volatility;
use crate::routines::Callee;
use crate::walk::Walk;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::Expr;
use types::SqlType;

/// Parts of a body with its arguments in place. Calls within each other would multiply them.
const MAX_PARTS: usize = 200;

/// The body of a function that is one expression. Its parameters are the function's.
pub(super) struct Inlined {
    /// `None`: it reads fields of them.
    pub bound: Option<Expr>,
    pub compiled: Scalar,
    pub volatility: Volatility,
}

impl Inlined {
    /// The body over these arguments; `None` if the call is to stay. `is_in_routine`: parameters may yet become columns.
    pub fn in_place(
        &self,
        callee: &Callee,
        arguments: &[Typed],
        is_in_routine: bool,
    ) -> Option<Typed> {
        let bound = self.bound.as_ref()?;
        let fits = |(at, it): (usize, &Typed)| {
            callee.types.get(at) == Some(&it.ty)
                && is_repeatable(&it.expr)
                && self
                    .compiled
                    .any(&mut |part| matches!(part, Scalar::Parameter(own) if *own == at))
        };
        if !(self.is_condition(bound, callee)
            && (is_in_routine || arguments.iter().any(|it| reads_rows(&it.expr)))
            && arguments.iter().enumerate().all(fits))
        {
            return None;
        }
        let mut is_whole = true;
        let placed = bound.clone().transform_up(|part| {
            let Expr::Placeholder(own) = &part else {
                return Ok(Transformed::no(part));
            };
            let number = own.id[1..].parse::<usize>().ok();
            let given = number.and_then(|it| arguments.get(it - 1));
            is_whole &= given.is_some();
            Ok(Transformed::yes(given.map_or(part, |it| it.expr.clone())))
        });
        let placed = placed.ok()?.data;
        (is_whole && is_small(&placed)).then(|| Typed::new(placed, SqlType::Bool))
    }

    fn is_condition(&self, bound: &Expr, callee: &Callee) -> bool {
        // A function that is IMMUTABLE by its word alone is there to hide its body from an index.
        let is_as_declared = self.volatility == Volatility::Immutable
            || callee.routine.volatility != Volatility::Immutable;
        let is_opaque = self.compiled.any(&mut |part| {
            matches!(
                part,
                Scalar::Case { .. } | Scalar::Member(_) | Scalar::Physical(_)
            )
        });
        callee.returns == SqlType::Bool
            && is_as_declared
            && !is_opaque
            && !may_have_guard(&self.compiled)
            && !matches!(self.compiled, Scalar::Parameter(_) | Scalar::Constant(_))
            && (!callee.routine.strict || is_strict(&self.compiled))
            && volatility(bound) != Volatility::Volatile
            && is_small(bound)
    }
}

/// Whether one term may be there to keep another from failing, as in `b <> 0 AND a / b > 1`. A call takes them in their order, and
/// DataFusion need not. Overflow of a sum counts only behind a comparison with a constant, as in `a < 1000 AND a + 1 > b`.
fn may_have_guard(body: &Scalar) -> bool {
    let is_constant = |it: &Scalar| !it.any(&mut |part| matches!(part, Scalar::Parameter(_)));
    let mut is_bound = |part: &Scalar| match part {
        Scalar::Compare { left, right, .. } => is_constant(left) || is_constant(right),
        _ => false,
    };
    body.any(&mut |part| match part {
        Scalar::And(terms) | Scalar::Or(terms) | Scalar::Coalesce(terms) => {
            let mut is_bounded = false;
            terms.windows(2).any(|pair| {
                is_bounded |= pair[0].any(&mut is_bound);
                pair[1].any(&mut |it| fails_in_body(it, is_bounded && !is_constant(it)))
            })
        }
        _ => false,
    })
}

/// Whether it is NULL if any of its parameters is.
fn is_strict(body: &Scalar) -> bool {
    !body.any(&mut |part| match part {
        Scalar::Call { function, .. } => !function.strict,
        Scalar::Parameter(_)
        | Scalar::Constant(_)
        | Scalar::Compare { .. }
        | Scalar::Cast { .. }
        | Scalar::Not(_) => false,
        _ => true,
    })
}

fn is_repeatable(argument: &Expr) -> bool {
    let has_other = argument.exists(|part| {
        Ok(match part {
            // ANY and ALL need the call.
            Expr::Column(column) => column.name == super::user_operators::ELEMENT,
            Expr::OuterReferenceColumn(..)
            | Expr::Literal(..)
            | Expr::Placeholder(_)
            | Expr::Cast(_)
            | Expr::BinaryExpr(_)
            | Expr::ScalarFunction(_) => false,
            _ => true,
        })
    });
    matches!(has_other, Ok(false))
        && is_small(argument)
        && !argument.is_volatile()
        && !has_call(argument, |it| it.waits())
}

fn is_small(expr: &Expr) -> bool {
    let mut parts = 0;
    let is_large = expr.exists(|_| {
        parts += 1;
        Ok(parts > MAX_PARTS)
    });
    matches!(is_large, Ok(false))
}
