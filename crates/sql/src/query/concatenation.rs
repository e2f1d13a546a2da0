//! Long chains of `||`, such as those by which dbt makes a key of all columns of a table.
//!
//! A chain leans to the left, and is as deep as it is long. But texts can be joined in any grouping, so a long chain of them
//! becomes a tree whose depth grows with the logarithm of its length.

use super::binder::{Binder, MAX_NESTING, too_deep};
use super::expressions::Site;
use super::scope::Typed;
use sqlparser::ast::{BinaryOperator, Expr};
use types::packed::ltree::LTREE;
use types::{Result, SqlType};

/// A chain of up to so many operators is bound as it is written.
const MAX_PLAIN_LINKS: usize = 100;

/// The operands of each `||` down the left side of an expression, from the last operator to the first.
fn links<'e>(left: &'e Expr, right: &'e Expr) -> impl Iterator<Item = (&'e Expr, &'e Expr)> {
    std::iter::successors(Some((left, right)), |(left, _)| match left {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::StringConcat,
            right,
        } => Some((&**left, &**right)),
        _ => None,
    })
}

pub(crate) fn is_long_chain(left: &Expr, op: &BinaryOperator, right: &Expr) -> bool {
    *op == BinaryOperator::StringConcat && links(left, right).nth(MAX_PLAIN_LINKS).is_some()
}

impl Binder<'_> {
    /// `left || right`, where no user has made such an operator.
    pub(super) fn long_chain(
        &mut self,
        left: &Expr,
        right: &Expr,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut links = Vec::from_iter(links(left, right));
        let (first, second) = links.pop().expect("a chain has an operator");
        let (first, second) = (self.expr(first, site)?, self.expr(second, site)?);
        let start = self.operator("||", first, second)?;
        let rest = links.into_iter().rev().map(|(_, it)| self.expr(it, site));
        let rest = rest.collect::<Result<Vec<_>>>()?;
        let keeps_text = |it: &Typed| !it.ty.is_array() && !LTREE.is(&it.ty);
        if start.ty.uncollated().is_string() && rest.iter().all(keeps_text) {
            let texts = [start].into_iter().chain(rest);
            let texts = texts.map(|it| self.coerce(it, &SqlType::Text, true));
            let texts = texts.collect::<Result<_>>()?;
            return self.joined_by_halves(texts);
        }
        if self.depth + rest.len() >= MAX_NESTING {
            return Err(too_deep());
        }
        (rest.into_iter()).try_fold(start, |all, next| self.operator("||", all, next))
    }

    fn joined_by_halves(&mut self, mut texts: Vec<Typed>) -> Result<Typed> {
        if texts.len() == 1 {
            return Ok(texts.remove(0));
        }
        let back = texts.split_off(texts.len() / 2);
        let (front, back) = (self.joined_by_halves(texts)?, self.joined_by_halves(back)?);
        self.operator("||", front, back)
    }
}
