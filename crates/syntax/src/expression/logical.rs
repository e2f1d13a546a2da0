//! Chains of AND and of OR, which programs write with tens of thousands of operands.
//!
//! A short chain is the usual tree that leans to the left. A long one is made of such runs, so its height grows with the
//! logarithm of its length. It is printed as it was written, and its operands keep their order.

use super::Form;
use super::operators::Bind;
use crate::keywords::Keyword as K;
use crate::parser::Parser;
use sqlparser::ast::{BinaryOperator, Expr};
use types::Result;

/// Most operands of a run.
const RUN_OPERANDS: usize = 64;

impl Parser<'_> {
    /// The operands behind `first`, as long as `word` stands between them: AND or OR.
    pub(super) fn logical_chain(&mut self, first: Expr, word: K) -> Result<Expr> {
        let (op, bind) = match word {
            K::And => (BinaryOperator::And, Bind::And),
            _ => (BinaryOperator::Or, Bind::Or),
        };
        let mut operands = vec![first];
        while self.eat(word) {
            operands.push(self.expression_above(bind.above(), Form::Full)?);
        }
        let count = operands.len();
        let (tree, height) = joined(&mut operands.into_iter(), count, &op);
        self.rise(height)?;
        Ok(tree)
    }
}

/// The tree of the next `count` operands, one at least, and the levels above them.
fn joined(
    operands: &mut impl Iterator<Item = Expr>,
    count: usize,
    op: &BinaryOperator,
) -> (Expr, usize) {
    let join = |left, right| Expr::BinaryOp {
        left: Box::new(left),
        op: op.clone(),
        right: Box::new(right),
    };
    if count <= RUN_OPERANDS {
        let run = operands.take(count).reduce(join);
        return (run.expect("the operands were counted"), count - 1);
    }
    let (left, left_height) = joined(operands, count / 2, op);
    let (right, right_height) = joined(operands, count - count / 2, op);
    (join(left, right), left_height.max(right_height) + 1)
}
