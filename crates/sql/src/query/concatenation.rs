//! Long chains of `||`, such as those by which dbt makes a key of all columns of a table.
//!
//! A chain leans to the left, and is as deep as it is long. But texts can be joined in any grouping, so a long chain of them
//! becomes a tree whose depth grows with the logarithm of its length. A long chain of anything else is too deep (54001).

use super::binder::{Binder, too_deep};
use super::expressions::Site;
use super::scope::Typed;
use sqlparser::ast::{BinaryOperator, Expr};
use types::packed::ltree::LTREE;
use types::{Result, SqlType};

/// A chain of up to so many operators is bound as it is written. That leaves some levels for its operands and the query around it.
const MAX_PLAIN_LINKS: usize = 128;
const CONCAT: BinaryOperator = BinaryOperator::StringConcat;

/// An operand, and all that stands in front of it.
pub(super) type Link<'e> = (Option<&'e Expr>, &'e Expr);

/// The operands of `left op right`, if that is a long chain. The first two count as one, whose type tells what is joined.
pub(super) fn long_chain<'e>(
    left: &'e Expr,
    op: &BinaryOperator,
    right: &'e Expr,
) -> Option<Vec<Link<'e>>> {
    let last = (*op == CONCAT).then_some((left, right));
    let pairs = std::iter::successors(last, |(left, _)| match left {
        Expr::BinaryOp { left, op, right } if *op == CONCAT => Some((&**left, &**right)),
        _ => None,
    });
    pairs.clone().nth(MAX_PLAIN_LINKS)?;
    let mut links = Vec::from_iter(pairs.map(|(left, right)| (Some(left), right)));
    links.pop();
    links.push((None, links.last()?.0?));
    links.reverse();
    Some(links)
}

impl Binder<'_> {
    pub(super) fn joined_by_halves(
        &mut self,
        links: &[Link<'_>],
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let [link] = links {
            return self.text_of_link(*link, site);
        }
        self.deeper(|binder| {
            let (front, back) = links.split_at(links.len() / 2);
            let front = binder.joined_by_halves(front, site)?;
            let back = binder.joined_by_halves(back, site)?;
            binder.operator("||", front, back)
        })
    }

    fn text_of_link(&mut self, (before, operand): Link<'_>, site: &Site<'_>) -> Result<Typed> {
        let value = self.expr(operand, site)?;
        let (written, types) = ((before, &CONCAT, operand), [&SqlType::Text, &value.ty]);
        let joins_texts = match before {
            None => value.ty.uncollated().is_string(),
            Some(_) if value.ty.is_array() || LTREE.is(&value.ty) => false,
            Some(_) => self
                .written_operator(written, &types, site.scope)?
                .is_none(),
        };
        match joins_texts {
            true => self.coerce(value, &SqlType::Text, true),
            false => Err(too_deep()),
        }
    }
}
